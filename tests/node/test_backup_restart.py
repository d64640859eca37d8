"""test_backup_restart.py - a backup to a file starts again when the nodes lose the instant that it was saving."""
import contextlib
import os
import random
import signal
import subprocess

from features.backups import MIB, files_of, tar_of
from kvctl import background, kvctl
from kvtest import wait_until
from failures.tripwire import Tripwire


def test_the_second_attempt_leaves_nothing_of_the_first(make_cluster):
    cluster = make_cluster(n=1, rf=1)
    small = {f"k{n:03}": b"small" for n in range(200)}  # more than the backup reads ahead
    kvctl(cluster, "restore", "-",
          input=tar_of(("a-large", random.Random(1).randbytes(2 * MIB)), *small.items(), ("z-last", b"old")))
    file = cluster.dir / "backup.tar"
    with contextlib.ExitStack() as cleanup:
        relay = cleanup.enter_context(contextlib.closing(Tripwire(cluster)))
        with relay.holding(b"z-last", reads_too=True) as held:
            backup = cleanup.enter_context(background(relay, "backup", file, stderr=subprocess.PIPE))
            assert held.wait(30)
            partial, = cluster.dir.glob("backup.tar.partial-*")
            wait_until(lambda: partial.stat().st_size > MIB, 30, "the first attempt writes the large key")
            backup.send_signal(signal.SIGSTOP)
            cluster.restart()
            assert cluster.http("DELETE", "/kv/a-large").status == 204
            assert cluster.http("PUT", "/kv/z-last", b"new").status == 200
        backup.send_signal(signal.SIGCONT)
        warnings = backup.communicate(timeout=120)[1]
    assert backup.returncode == 0 and b"starting again" in warnings, warnings
    assert files_of(file.read_bytes()) == {**small, "z-last": b"new"}
    assert file.read_bytes() == kvctl(cluster, "backup", "-").stdout


def test_the_next_backup_names_the_file_that_a_killed_one_has_left(make_cluster):
    def warnings(name):
        return kvctl(cluster, "backup", cluster.dir / name).stderr.decode()

    cluster = make_cluster(n=1, rf=1)
    cluster.http("PUT", "/kv/held-key", b"value")
    with contextlib.closing(Tripwire(cluster)) as relay, relay.holding(b"held-key", reads_too=True) as held, \
            background(relay, "backup", cluster.dir / "monday.tar"):
        held.wait(30)
    partial, = cluster.dir.glob("monday.tar.partial-*")
    assert str(partial) in warnings("monday.tar")
    assert warnings("tuesday.tar") == ""  # it could be running side by side
    os.utime(partial, (0, partial.stat().st_mtime - 86400))
    assert partial.name in warnings("tuesday.tar")
    partial.unlink()
    assert warnings("monday.tar") == ""
