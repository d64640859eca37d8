"""Archives, and backups that are held up while the cluster changes."""
import contextlib
import io
import random
import shutil
import subprocess
import tarfile

from kvctl import KVCTL, kvctl
from kvtest import eq

MIB = 1 << 20


def tar_of(*files):
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as tar:
        for name, data in files:
            info = tarfile.TarInfo(name)
            info.size = len(data)
            tar.addfile(info, io.BytesIO(data))
    return out.getvalue()


def files_of(archive):
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        return {member.name: tar.extractfile(member).read() for member in tar if member.isfile() or member.islnk()}


@contextlib.contextmanager
def paused_backup(cluster, prefix, result, *options):
    """Runs the block while a backup waits for its reader. Then appends its exit code and output to result."""
    command = [KVCTL, "--config", cluster.config_path, "backup", "-", "--prefix", prefix, *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        first = process.stdout.read(1)
        yield
        archive = first + process.stdout.read()
    result += [process.returncode, archive]


def check_one_instant(cluster):
    """Replaces, deletes and creates keys of each size ahead of a backup, which must show none of that."""
    rng = random.Random(1)
    files = {"live/0": rng.randbytes(12 * MIB), **{f"live/k{n:04}": b"before" for n in range(1100)},
             "live/large": rng.randbytes(3 * MIB), "live/large-gone": rng.randbytes(100_000)}
    kvctl(cluster, "restore", "-", input=tar_of(*files.items()))
    result = []
    with paused_backup(cluster, "live/", result):
        for key in ("0", "k0500", "k1050", "k1050", "large", "new"):
            assert cluster.http("PUT", f"/kv/live/{key}", b"after").status in (200, 201)
        for key in ("k0600", "k1060", "large-gone"):
            eq(cluster.http("DELETE", f"/kv/live/{key}").status, 204)
    eq(result[0], 0)
    saved = files_of(result[1])
    eq([key for key in {*files, *saved} if saved.get(key) != files.get(key)], [])


def check_without_cuts(cluster, mount):
    """On nodes of an old version, a backup survives writes, and fails rather than omit a file that was renamed."""
    files = {"old/m": random.Random(1).randbytes(4 * MIB), **{f"old/z-inbox/{n}": b"mail" for n in range(20)}}
    (mount.path / "old/z-inbox").mkdir(parents=True)
    for name, data in files.items():
        (mount.path / name).write_bytes(data)
    result = []
    with paused_backup(cluster, "old/", result):
        (mount.path / "old/z-inbox/0").write_bytes(b"mail")
        (mount.path / "old/a-new").touch()
    eq(result[0], 0)
    assert files_of(result[1]) == files
    with paused_backup(cluster, "old/", result):
        (mount.path / "old/z-inbox").rename(mount.path / "old/a-done")
    eq(result[2], 1)
    kvctl(None, "verify", "-", input=result[3], code=1)
    assert b"not of one instant" in kvctl(cluster, "backup", "-", "--prefix=old/").stderr
    shutil.rmtree(mount.path / "old")
