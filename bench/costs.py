"""Runs a workload to count what it costs kvfs, instead of timing it."""
import re
from collections.abc import Callable
from dataclasses import dataclass, field

from trial import REPEATS_MAX, Load, Trial

METRICS = {
    "FUSE calls": "kvfs_call_seconds_count",
    "messages": "kvfs_peer_requests_total",
    "HTTP requests": "kvfs_peer_http_requests_total",
}


@dataclass(frozen=True)
class CountingTrial(Trial):
    """Records the costs of one fsbench operation, or of a whole command, in place of each row."""
    latest: dict[str, float] = field(default_factory=dict)  # by unit

    def record(self, row: str, unit: str, value: float, before_barrier: float | None = None) -> None:
        for counted, cost in self.latest.items():
            super().record(row, counted, cost)

    def time(self, row: str, action: Callable[[int], object], repeats: int = REPEATS_MAX, *,
             writes: bool = False, until_return: bool = False) -> None:
        before = self._totals()
        action(0)
        if writes:
            self.barrier()
        self._note(before, 1)
        self.record(row, "", 0)

    def fsbench(self, directory: str, operation: str, threads: int, count: int) -> Load:
        before = self._totals()
        load = super().fsbench(directory, operation, threads, count)
        self._note(before, load.count)
        return load

    def _totals(self) -> dict[str, float]:
        text = (self.box.mount / ".kvfs/metrics").read_text()
        return {unit: sum(map(float, re.findall(rf"^{name}\S* (\S+)", text, re.MULTILINE)))
                for unit, name in METRICS.items() if name in text}

    def _note(self, before: dict[str, float], operations: int) -> None:
        for unit, total in self._totals().items():
            self.latest[unit] = (total - before[unit]) / operations
