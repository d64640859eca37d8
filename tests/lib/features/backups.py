"""Archives, and backups that are held up while the cluster changes."""
import contextlib
import io
import random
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
    files = {**{f"live/{n}": rng.randbytes(3 * MIB) for n in range(4)},
             **{f"live/k{n:04}": b"before" for n in range(1100)},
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
