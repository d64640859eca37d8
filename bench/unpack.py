"""Whether the mount's rate and memory hold while it unpacks a large tree."""
import json
import random
import time
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

from sandbox import expect, run
from source_tree import write_archive
from trial import Trial

FILES_PER_DIRECTORY = 100
FILE_SIZE_MAX = 4096
N_SAMPLES = 100


def member(n: int) -> tuple[str, bytes]:
    rng = random.Random(n)
    return f"{n // FILES_PER_DIRECTORY}/{n}", rng.randbytes(rng.randrange(FILE_SIZE_MAX) + 1)


def archive_of(t: Trial, count: int) -> Path:
    """Made once a run."""
    path, draft = t.shared / f"{count}.tar", t.box.dir / "draft.tar"
    if not path.exists():
        write_archive(draft, map(member, range(count)))
        draft.rename(path)
    return path


def count_keys(t: Trial, prefix: str) -> int:
    """A listing asks a quorum. `kvctl du` asks one replica, which may be behind."""
    host = json.loads((t.box.dir / "cluster.json").read_text())["nodes"][0]["addr"]
    n_keys, cursor = 0, ""
    with closing(HTTPConnection(host, timeout=60)) as connection:
        while True:
            connection.request("GET", f"/kv?prefix={prefix}&limit=10000{cursor}")
            page = json.load(connection.getresponse())
            n_keys += len(page["keys"])
            if page["cursor"] is None:
                return n_keys
            cursor = f"&cursor={page['cursor']}"


def check(t: Trial, directory: Path, count: int) -> None:
    """The nodes count the keys, since the mount would also show what it has not stored."""
    expect(count_keys(t, f"{directory.name}/") == count + count // FILES_PER_DIRECTORY + 1, "the count of keys")
    for name, data in map(member, range(0, count, count // N_SAMPLES)):
        expect((directory / name).read_bytes() == data, name)


def unpack(t: Trial) -> None:
    rates = []
    for count in t.sizes.unpacked_files:
        archive, directory = archive_of(t, count), t.box.mkdir(f"mnt/{count}")
        run("sync", "--file-system", t.box.dir)
        began = time.perf_counter()
        run("tar", "--no-same-owner", "-xf", archive, cwd=directory)
        took = time.perf_counter() - began
        rates.append(count / (took + t.barrier()))
        t.record(f"untar {count:,} files", "files/s", rates[-1], count / took)
        t.record(f"untar {count:,} files: peak memory of the mount", "MiB", t.peak_mib("mount"))
        check(t, directory, count)
    few, many = t.sizes.unpacked_files
    t.record(f"untar {many:,} files: rate", f"x {few:,} files", rates[1] / rates[0])
