"""test_backup_restart.py - a backup to a file starts again when the nodes lose the instant that it was saving."""
import contextlib
import random
import signal
import subprocess

from features.backups import MIB, files_of, tar_of
from kvctl import KVCTL, kvctl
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
            command = [KVCTL, "--config", relay.config_path, "backup", file]
            backup = cleanup.enter_context(subprocess.Popen(command, stderr=subprocess.PIPE))
            cleanup.callback(backup.kill)
            assert held.wait(30)
            partial, = cluster.dir.glob("backup.tar.partial-*")
            wait_until(lambda: partial.stat().st_size > MIB, 30, "the first attempt writes the large key")
            backup.send_signal(signal.SIGSTOP)
            cluster.stop()
            cluster.start()
            assert cluster.http("DELETE", "/kv/a-large").status == 204
            assert cluster.http("PUT", "/kv/z-last", b"new").status == 200
        backup.send_signal(signal.SIGCONT)
        warnings = backup.communicate(timeout=120)[1]
    assert backup.returncode == 0 and b"starting again" in warnings, warnings
    assert files_of(file.read_bytes()) == {**small, "z-last": b"new"}
    assert file.read_bytes() == kvctl(cluster, "backup", "-").stdout
