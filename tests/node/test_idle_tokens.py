"""test_idle_tokens.py - tokens in a cluster so large that idle nodes let their copies of the table expire."""
from kvctl import kvctl
from kvtest import Claims, eq
from clusters.tokens import TokenCluster


def statuses(c):
    return {c.call("team", "GET", "/kv/absent", node=i).status for i in c.nodes()}


with Claims() as t, TokenCluster(n=12, store="memory") as cluster:
    cluster.start()
    with t.claim("every node accepts a new token at once"):
        cluster.create("team")
        eq(statuses(cluster), {404})
    with t.claim("every node refuses it as soon as it is revoked"):
        kvctl(cluster, "token", "revoke", "team")
        eq(statuses(cluster), {401})
