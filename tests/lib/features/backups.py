"""Archives, and backups that are held up while the cluster changes."""
import contextlib
import io
import random
import shutil
import subprocess
import tarfile

from kvctl import KVCTL, kvctl
from kvtest import eq, meanwhile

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


def check_without_cuts(cluster, mount, has_forwards):
    """On nodes of an old version, a backup has each file that existed throughout, whatever happens to the names."""
    top = mount.path / "old"
    files = {"log": b"newest", "log.1": b"older", "m": random.Random(1).randbytes(4 * MIB), "y-gone": b"gone",
             "z-file": b"file", **{f"z-inbox/{n}": b"mail %d" % n for n in range(20)}}
    (top / "z-inbox").mkdir(0o700, parents=True)
    for name, data in files.items():
        (top / name).write_bytes(data)
    # These push the last files beyond the first page of the listing.
    kvctl(cluster, "restore", "-", input=tar_of(*((f"old/n{n:04}", b"") for n in range(1000))))
    result = []
    with paused_backup(cluster, "old/", result):
        (top / "y-gone").unlink()
        for old, new in (("z-inbox", "a-done"), ("z-file", "b-stop"), ("b-stop", "a-file"), ("log.1", "a-log.2"),
                         ("log", "log.1")):
            (top / old).rename(top / new)
        (top / "log").write_bytes(b"")
    eq(result[0], 0)
    kvctl(None, "verify", "-", input=result[1])
    saved = {name.removeprefix("old/"): data for name, data in files_of(result[1]).items() if data}
    assert saved == {"a-log.2": b"older", "log.1": b"newest", "m": files["m"], "a-file": b"file",
                     **{f"a-done/{n}": b"mail %d" % n for n in range(20)}}, sorted(saved)
    with tarfile.open(fileobj=io.BytesIO(result[1])) as tar:
        eq(tar.getmember("old/a-done").mode, 0o700)
    with meanwhile(1, lambda *_: churn(top)):
        done = subprocess.run([KVCTL, "--config", cluster.config_path, "backup", "-", "--prefix=old/"],
                              capture_output=True, check=False)
    if has_forwards or done.returncode == 0:
        assert b"not of one instant" in done.stderr, done.stderr
        assert b"file" in files_of(done.stdout).values()
    else:
        assert b"faster than the backup" in done.stderr, done.stderr
    for path in top.glob("n*"):
        eq(cluster.http("DELETE", f"/kv/old/{path.name}").status, 204)
    shutil.rmtree(top)


def churn(top):
    """Deletes a file, and takes another from one end of the listing to the other and back."""
    (top / "temporary").touch()
    (top / "temporary").unlink()
    (top / "a-file").rename(top / "z-file")
    (top / "z-file").rename(top / "a-file")
