"""The `reload` group: for how long calls pause while a mount with many inodes gets a new worker."""
import json
import os
import signal
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from sandbox import run
from trial import Trial

SETTLE_S = 1  # the new worker revokes the kernel's names meanwhile


def longest_call_ms(file: Path, disturb: Callable[[], object]) -> float:
    def disturb_and_settle() -> None:
        disturb()
        time.sleep(SETTLE_S)

    with ThreadPoolExecutor(1) as thread:
        disturbance, longest = thread.submit(disturb_and_settle), 0.0
        while not disturbance.done():
            began = time.perf_counter()
            file.read_bytes()
            longest = max(longest, time.perf_counter() - began)
        disturbance.result()
    return 1000 * longest


def reload(t: Trial) -> None:
    def worker() -> int:
        status = json.loads((t.box.mount / ".kvfs/status").read_text())
        assert "restart" in status, "this group needs the system kvfs+restart"
        return int(status["pid"])

    kvfs, n_files = Path(f"/proc/{worker()}/exe").resolve(), 10 * t.sizes.keys[0]
    t.fill(n_files)
    file = t.box.write("mnt/probe", "text")
    t.barrier()
    for entry in os.scandir(t.box.mount):
        entry.stat()
    metrics = (t.box.mount / ".kvfs/metrics").read_text()
    assert float(metrics.split("\nkvfs_inodes ")[1].split()[0]) >= n_files, "inodes were evicted; raise max_names"
    t.record(f"longest call in a reload, {n_files:,} inodes", "ms",
             longest_call_ms(file, lambda: run(kvfs, "--reload", t.box.mount)))
    t.record(f"longest call in a crash, {n_files:,} inodes", "ms",
             longest_call_ms(file, lambda: os.kill(worker(), signal.SIGKILL)))
