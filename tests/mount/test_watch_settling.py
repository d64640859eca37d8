"""An exclusive mount settles each key that it reads while a node is down. That is no change for `kvctl watch`."""
import contextlib
import os

from features.watching import Watch

NAMES = [f"f{i}" for i in range(20)]


def test_reading_reports_nothing_and_later_changes_are_reported(cluster, make_mount, stack):
    with make_mount() as writer:
        for name in *NAMES, "deleted":
            (writer.path / name).write_text("old")
        os.link(writer.path / "f9", writer.path / "link")
        (writer.path / "deleted").unlink()
    cluster.stop(3)
    with make_mount("exclusive") as earlier:  # so that both remaining replicas have the last write of each key
        assert all((earlier.path / name).exists() for name in (*NAMES, "link"))
        assert not (earlier.path / "deleted").exists()
    holder = make_mount("exclusive").path
    watch = stack.enter_context(contextlib.closing(Watch(cluster)))
    version = cluster.http("GET", "/kv/f0").headers["etag"]

    assert [entry.stat().st_size for entry in holder.iterdir()] == [3] * (len(NAMES) + 1)
    assert not (holder / "deleted").exists() and not (holder / "never").exists()
    assert cluster.http("GET", "/kv/f0").headers["etag"] != version

    (holder / "f0").write_text("new")
    (holder / "f1").chmod(0o600)
    (holder / "f2").unlink()
    changes = {"put f0", "put f1", "delete f2"}
    watch.wait_for(*changes)
    assert set(watch.lines()) - {"gap"} == changes
