"""Unit costs, from which the least possible time of an operation follows."""
import resource
from pathlib import Path

from trial import Trial

SERVER_PORT, CURL_PORT = 7198, 7199


def cpu_us(t: Trial, daemon: str | None) -> float:
    """The processor time of all finished load generators, and of a daemon."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    total = (usage.ru_utime + usage.ru_stime) * 1e6
    if daemon:
        tasks = Path(f"/proc/{t.box.daemons[daemon].pid}/task").glob("*/schedstat")
        total += sum(int(task.read_text().split()[0]) for task in tasks) / 1000
    return total


def measure(t: Trial, row: str, program: str, *args: object, threads: int = 1,
            daemon: str | None = None) -> None:
    before = cpu_us(t, daemon)
    load = t.load(program, *args, threads, 10_000_000)
    t.record(row, "µs", threads * 1e6 / load.rate)
    t.record(f"{row}: CPU", "µs", (cpu_us(t, daemon) - before) / load.count)


def floor(t: Trial) -> None:
    measure(t, "libcurl to libmicrohttpd", "floorbench", "curl", CURL_PORT)
    t.box.spawn("server", t.shared / "floorbench", "serve", SERVER_PORT)
    t.box.wait_for_port(SERVER_PORT)
    for row, threads in (("", 1), (", 64 at once", 64)):
        measure(t, f"kvbench to libmicrohttpd{row}", "kvbench", "kvnode", SERVER_PORT, "PUT", 1,
                threads=threads, daemon="server")
    measure(t, "synced append", "floorbench", "sync", t.box.dir)
    for logs in (2, 3):
        measure(t, f"synced append, {logs} logs at once", "floorbench", "sync", t.box.dir, threads=logs)
    measure(t, "FUSE call", "floorbench", "fuse", t.box.write("mnt/file", "x"), daemon="mount")
