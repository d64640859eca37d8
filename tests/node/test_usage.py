"""test_usage.py - kvctl du and the counters of quotas equal a listing, whatever happens to nodes and ring."""
import random

from clusters.elastic import join, owners, refusal
from kvctl import kvctl, run
from clusters.kvredis import RedisCluster
from kvtest import Claims, eq, soon
from features.quotas import by_prefix, du, set_quota, total, use

PREFIXES = "", "a/", "a/in/", "b/"
sizes, rng = {}, random.Random(1)


def write(c, n):
    for _ in range(n):
        key = rng.choice(("a/", "a/in/", "a/in/deep/", "ab/", "b/", "")) + str(rng.randrange(8))
        if key in sizes and rng.random() < 0.3:
            eq(c.http("DELETE", f"/kv/{key}", node=min(c.procs)).status // 100, 2)
            del sizes[key]
        else:
            sizes[key] = rng.choice((0, 10, 5000, 100_000))
            eq(c.http("PUT", f"/kv/{key}", b"x" * sizes[key], node=min(c.procs)).status // 100, 2)


def check_counters(c):
    want = {prefix: total(sizes, prefix) for prefix in PREFIXES}
    for i in c.procs:
        soon(lambda: by_prefix(c.http("GET", "/quotas", node=i).json().get("quotas", [])), want)
    soon(lambda: du(c, "--depth", "2"), {prefix: total(sizes, prefix) for prefix in (*PREFIXES, "ab/")})


def check_limit(c):
    """Leaves room for one key, which any node then refuses to exceed."""
    set_quota(c, "b", "--keys", str(total(sizes, "b/")[1] + 1))
    eq(c.http("PUT", "/kv/b/last", b"", node=min(c.procs)).status, 201)
    sizes["b/last"] = 0
    check_counters(c)
    for i in c.procs:
        eq(c.http("PUT", f"/kv/b/over-{i}", b"", node=i).status, 507)
    eq(c.http("DELETE", "/kv/b/last", node=min(c.procs)).status // 100, 2)
    del sizes["b/last"]
    set_quota(c, "b", "--keys", "none")


def commands(t, c):
    with t.claim("sizes are read as people type them, and printed back exactly"):
        for text, want in {"20G": "20.0 GiB (21,474,836,480 bytes)", "20GB": "18.6 GiB (20,000,000,000 bytes)"}.items():
            eq(set_quota(c, "a/", "--bytes", text, "--keys", "1M"), f"Quota of a/: {want}, 1,000,000 keys\n")
        assert "'20X' is not a size" in refusal(c, "quota", "set", "a/", "--bytes", "20X", code=2)
        assert "--bytes, --keys" in refusal(c, "quota", "set", "a/", code=2)
    with t.claim("a limit that is left out stays"):
        [quota] = run(c, "quota", "set", "a", "--keys", "5k")["quotas"]
        eq((quota["max_bytes"], quota["max_keys"]), (20 * 10**9, 5000))
    with t.claim("there may be 1,000 quotas, and a command that fails changes none"):
        many = [f"many/{n}" for n in range(999)]
        set_quota(c, *many, "--keys", "1")
        assert "at most 1000" in refusal(c, "quota", "set", "more", "--keys", "1")
        assert "no quota for more/" in refusal(c, "quota", "remove", "a", "more")
        eq(len(use(c)), 1000)
        kvctl(c, "quota", "remove", *many)
        eq(list(use(c)), ["a/"])
    with t.claim("du lists the largest directory first, and says what it leaves out"):
        found = du(c, "a", "--depth", "9")
        eq(list(found.items()), [(prefix, total(sizes, prefix)) for prefix in ("a/", "a/in/", "a/in/deep/")])
        short = run(c, "du", "--limit", "1")
        eq(([row["prefix"] for row in short["directories"]], short["more"]), (["a/"], True))
        assert "no file or directory" in refusal(c, "du", "nothing")


with Claims() as t, RedisCluster(n=4, on=[1], fsync="never", config={"hash": "fnv1a-mix"}) as c:
    write(c, 60)
    commands(t, c)
    with t.claim("quotas count the keys that were there before them, and those that come later"):
        set_quota(c, "/", *PREFIXES[1:], "--bytes", "1G")
        write(c, 60)
        check_counters(c)
    with t.claim("they count and hold with a node down"):
        c.kill9(2)
        write(c, 30)
        check_limit(c)
    with t.claim("a replica that missed a write takes it although the quota is full, so the key stays readable"):
        key = next(key for key in map("a/late-{}".format, range(99)) if {2, 3} < owners(c, key))
        eq(c.http("PUT", f"/kv/{key}", b"x" * 200_000).status, 201)
        sizes[key] = 200_000
        set_quota(c, "a", "--bytes", "1")
        c.start(2)
        set_quota(c, "a", "--bytes", "2")
        c.kill9(3)
        eq(len(c.http("GET", f"/kv/{key}").body), 200_000)
        c.start(3)
        set_quota(c, "a", "--bytes", "1G")
    with t.claim("they survive a restart of all nodes"):
        c.restart()
        check_counters(c)
    with t.claim("they survive a change of the ring"):
        run(c, "node", "add", *join(c, 5))
        write(c, 20)
        check_limit(c)
