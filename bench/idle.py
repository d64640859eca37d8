"""The `idle` group: what a node costs while nothing happens, in a small and a large cluster."""
import json
import statistics
import time
from pathlib import Path

from sandbox import run
from systems import fetch
from trial import Trial

CLUSTER_SIZES = (3, 30)


def cpu_ms(pid: int, thread: str = "") -> float:
    """Of the threads whose names begin so."""
    return sum(int(path.read_text().split()[0])
               for path in Path(f"/proc/{pid}/task").glob("*/schedstat")
               if not thread or path.with_name("comm").read_text().startswith(thread)) / 1e6


def start_cluster(t: Trial, kvnode: Path, size: int) -> list[str]:
    """Starts a cluster like the trial's own, secured if that is. Returns its daemons' names."""
    home = t.box.mkdir(f"idle-{size}")
    config = home / "cluster.json"
    ports = {f"idle-{size}-{n}": 9000 + 100 * size + n for n in range(size)}
    secured = "auth" in json.loads((t.box.dir / "cluster.json").read_text())
    if secured:
        run(t.box.dir / "kvctl", "init", home,
            *(f"{name}=127.0.0.1:{port}" for name, port in ports.items()))
    else:
        nodes = [{"id": name, "addr": f"127.0.0.1:{port}"} for name, port in ports.items()]
        config.write_text(json.dumps(
            {"nodes": nodes, "replication_factor": 3, "hash": "fnv1a-mix"}))
    for name in ports:
        t.box.spawn(name, kvnode, "--config", config, "--id", name, "--data", home / f"{name}.db")
    if secured:
        t.box.wait_for("healthy nodes",
                       lambda: run(t.box.dir / "kvctl", "--config", config, "status"))
    else:
        t.box.wait_for("healthy nodes",
                       lambda: all(fetch(port, "/health") for port in ports.values()))
    return list(ports)


def idle(t: Trial) -> None:
    kvnode = Path(f"/proc/{t.box.daemons['node-1'].pid}/exe").resolve()
    seconds = t.sizes.quiet_s / 3
    for size in CLUSTER_SIZES:
        names = start_cluster(t, kvnode, size)
        pids = [t.box.daemons[name].pid for name in names]
        time.sleep(seconds)  # the work of starting up is not idle cost
        before = {pid: cpu_ms(pid) for pid in pids}
        time.sleep(seconds)
        used = [(cpu_ms(pid) - before[pid]) * 60 / seconds for pid in pids]
        t.record(f"CPU time a minute, mean of {size} nodes", "ms", statistics.mean(used))
        t.record(f"CPU time a minute, busiest of {size} nodes", "ms", max(used))
        t.record(f"open descriptors, mean of {size} nodes", "count", statistics.mean(
            len(list(Path(f"/proc/{pid}/fd").iterdir())) for pid in pids))
        for name in names:
            t.box.daemons[name].kill()
            t.box.daemons.pop(name).wait()
