"""What the rules for buckets cost: append-only credentials, and expiry by age."""
import json
import struct
import time
from pathlib import Path
from statistics import median

from sandbox import expect, run
from snapshots import kvctl
from systems import NODES, S3_PORT, fetch, use_s3_credentials
from trees import make_source, rate
from trial import UNLIMITED_S, Trial

N_TURNS = 7
N_CONNECTIONS = 8
DAY_NS = 86_400 * 10**9


def append_only(t: Trial) -> None:
    def put(name: str) -> float:
        """Such credentials can store only new keys."""
        run(*kvctl(t, "remove", "bench", "--yes"))
        run(*kvctl(t, "copy", "empty", "bench"))
        use_s3_credentials(credentials[name]["access_key"], credentials[name]["secret_key"])
        return t.load("kvbench", "s3", S3_PORT, "PUT", count, N_CONNECTIONS, count, seconds=UNLIMITED_S).rate

    assert t.box.start_s3
    t.box.start_s3()
    t.box.mkdir("mnt/empty")
    count = t.sizes.keys[0] // 2
    options: dict[str, list[str]] = {"ordinary": [], "appender": ["--append-only"]}
    credentials = {name: json.loads(run(*kvctl(t, "token", "create", name, "--s3", *options[name])))
                   for name in options}
    turns = [{name: put(name) for name in list(options)[::1 if n % 2 else -1]} for n in range(N_TURNS)]
    t.record("S3 PUT with append-only credentials: rate", "x ordinary",
             median(turn["appender"] / turn["ordinary"] for turn in turns))


def let_days_pass(t: Trial, days: int) -> None:
    """Restarts the nodes with clocks that are ahead, by the tests' library."""
    root, library = Path(__file__).resolve().parents[1], t.box.dir / "wall_clock.so"
    run("cc", "-shared", "-fPIC", "-O2", "-D_GNU_SOURCE", "-o", library, root / "tests/lib/preload/wall_clock.c")
    (offset := t.box.dir / "offset").write_bytes(struct.pack("<q", days * DAY_NS))
    daemons = {f"node-{n}": t.box.daemons.pop(f"node-{n}") for n in NODES}
    for daemon in daemons.values():
        daemon.terminate()
        daemon.wait()
    for name, daemon in daemons.items():
        assert isinstance(daemon.args, list)
        t.box.spawn(name, "env", f"LD_PRELOAD={library}", f"KVTEST_WALL_CLOCK={offset}", *daemon.args,
                    "--clock-wait", 1)
    run(*kvctl(t, "wait", "repaired"))


def n_expired(t: Trial) -> int:
    return sum(task["done"] for port in t.box.ports for task in fetch(port, "/status")["tasks"]
               if task["name"] == "lifecycle")


def await_expired(t: Trial, count: int) -> None:
    while n_expired(t) < count:
        time.sleep(0.2)


def expiry(t: Trial) -> None:
    def puts_per_s() -> float:
        return t.kvbench("PUT", N_CONNECTIONS, t.sizes.files).rate

    count = t.sizes.unpacked_files[1]
    source = make_source(t, count)
    for name in "removed", "expired":
        run(*kvctl(t, "copy", source, name))
    let_days_pass(t, 3)
    run(*kvctl(t, "expire", "set", source, "100d"))
    run(*kvctl(t, "wait", "lifecycle"))
    removed_per_s, _ = rate(t, count, *kvctl(t, "remove", "removed", "--yes"))

    run("sync", "--file-system", t.box.dir)
    expect(json.loads(run(*kvctl(t, "expire", "set", "expired", "1d", "--yes")))["due"] == count, "the due files")
    began = time.perf_counter()
    await_expired(t, count)
    expired_per_s = count / (time.perf_counter() - began)
    t.record(f"expiry of {count:,} files", "files/s", expired_per_s)
    t.record(f"expiry of {count:,} files: rate", "x kvctl remove", expired_per_s / removed_per_s)

    alone, beside = [puts_per_s() for _ in range(N_TURNS // 2)], []
    run(*kvctl(t, "expire", "set", source, "1d", "--yes"))
    while n_expired(t) < 2 * count:
        beside.append(puts_per_s())
    alone += [puts_per_s() for _ in range(N_TURNS // 2)]
    t.record("PUT during an expiry: rate", "x idle", median(beside) / median(alone))
