"""The `failover` group: how soon a standby has mounted the tree of an exclusive mount."""
import signal
import time

from trial import Trial

POLL_S = 0.01
OPTIONS = "-o", "exclusive=wait,hard"


def failover(t: Trial) -> None:
    def time_takeover(holder: str, standby: str, ending: signal.Signals) -> float:
        path = t.box.spawn_mount(standby, *OPTIONS)
        t.box.wait_for(standby, lambda: "waiting-for-tree" in (t.box.dir / f"{standby}.log").read_text())
        with t.box.daemons.pop(holder) as process:
            began = time.perf_counter()
            process.send_signal(ending)
            while not (path / ".kvfs").exists():
                time.sleep(POLL_S)
            return time.perf_counter() - began

    t.box.wait_for("first", t.box.spawn_mount("first", *OPTIONS).is_mount)
    t.record("takeover after a clean stop", "s", time_takeover("first", "second", signal.SIGTERM))
    t.record("takeover after SIGKILL", "s", time_takeover("second", "third", signal.SIGKILL))
