"""kvctl clients and the nodes' metrics show the delegations, and who recalls them."""
import base64
import socket

from features.writebehind import hold
from kvctl import kvctl, run
from kvtest import soon

NAME = "<b>\x1b[2J\udcff"  # markup, a terminal's command, and no UTF-8


def test_each_delegation_and_each_recall_shows_once(cluster, make_mount):
    holder, reader = make_mount("writebehind"), make_mount()
    holder_name, reader_name = (f"{socket.gethostname()}:{mount.path}" for mount in (holder, reader))
    assert b"DELEGATED" not in kvctl(cluster, "clients").stdout
    for directory in "work", NAME:
        (hold(holder, directory) / "f").write_text("closed")

    odd, plain = sorted(run(cluster, "clients")["delegations"], key=lambda d: "prefix" in d)
    assert plain == {"prefix": "work/", "holder": holder_name, "age_s": plain["age_s"], "state": "held",
                     "recalled_by": None}
    assert base64.b64decode(odd["prefix_base64"]) == b"<b>\x1b[2J\xff/"
    text = kvctl(cluster, "clients", text=True).stdout
    assert [line.split()[:2] for line in text.split("\n\n")[1].splitlines()[1:]] == [
        ["/<b>\\x1b[2J\\xff/", holder_name], ["/work/", holder_name]]
    assert [cluster.metric(i, "kvfs_grants") for i in cluster.nodes()] == [2, 2, 2]

    assert (reader.path / "work/f").read_text() == "closed"
    soon(lambda: [d.get("prefix") for d in run(cluster, "clients")["delegations"]], [None])
    assert [(c["client"], c["recalls"]) for c in run(cluster, "clients")["recalled_by"]] == [(reader_name, 1)]
    assert kvctl(cluster, "clients", text=True).stdout.splitlines()[-1].split() == [reader_name, "-", "1"]
    assert max(cluster.metric(i, "kvfs_grants_recalled_total") for i in cluster.nodes()) == 1

    holder.kill9()
    for i in cluster.nodes():
        cluster.wait_metric(i, "kvfs_grants_expired_total", 1)
    soon(lambda: run(cluster, "clients")["delegations"], [])
