"""The `failover` group: how soon a standby has mounted the tree of an exclusive mount."""
import signal
import time

from trial import Trial

POLL_S = 0.01
MODES = "exclusive", "exclusive,writebehind"


def fail_over_twice(t: Trial, mode: str) -> None:
    def time_takeover(holder: str, standby: str, ending: signal.Signals) -> float:
        path = t.box.spawn_mount(standby, *options)
        t.box.wait_for(standby, lambda: "waiting-for-tree" in (t.box.dir / f"{standby}.log").read_text())
        with t.box.daemons.pop(holder) as process:
            began = time.perf_counter()
            process.send_signal(ending)
            while not (path / ".kvfs").exists():
                time.sleep(POLL_S)
            return time.perf_counter() - began

    tree = mode.replace(",", "-")
    options = "-o", f"{mode},exclusive=wait,hard,subdir={tree}"
    first, second, third = (f"{tree}-{n}" for n in range(3))
    (t.box.mount / tree).mkdir()
    t.box.wait_for(first, t.box.spawn_mount(first, *options).is_mount)
    t.record(f"takeover after a clean stop, {mode}", "s", time_takeover(first, second, signal.SIGTERM))
    t.record(f"takeover after SIGKILL, {mode}", "s", time_takeover(second, third, signal.SIGKILL))


def failover(t: Trial) -> None:
    for mode in MODES:
        fail_over_twice(t, mode)
