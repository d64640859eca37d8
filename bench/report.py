"""Formats the outcomes of a run as Markdown."""
from collections.abc import Iterator
from math import isnan, nan
from statistics import median, quantiles

from systems import WRITE_BEHIND, System
from trial import COUNT, SHARE_OF_LINK, Row
from turns import Figures, Outcome

QUARTILES_MIN = 4  # pairs


def number(value: float) -> str:
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"


def counted(n: int, noun: str) -> str:
    return f"{n:,} {noun}{'' if n == 1 else 's'}"


def ratio(value: float) -> str:
    return number(value) if value >= 0.1 else f"{value:.2g}"


def summary(row: Row, rounds: list[Figures]) -> float | None:
    """The median, or the sum of a count. Returns None unless every round has the row, and NaN if one failed."""
    if not rounds or not all(row in figures for figures in rounds):
        return None
    values = [value for figures in rounds for value in figures[row]]
    if any(map(isnan, values)):
        return nan
    return sum(values) if row[1] == COUNT else median(values)


def advantage(row: Row, base: float, value: float) -> float:
    """How many times better base is."""
    more_is_better = row[1].endswith("/s") or row[1] == SHARE_OF_LINK
    return base / value if more_is_better else value / base


def paired_advantage(row: Row, baseline: list[Outcome], rounds: list[Outcome]) -> str:
    """The median over the pairs of neighbouring slices, and its quartiles."""
    ratios = [advantage(row, base, value) for first, other in zip(baseline, rounds)
              for base, value in zip(first.figures[row], other.figures[row]) if base and value]
    if len(ratios) < QUARTILES_MIN:
        return "too few pairs"
    low, middle, high = quantiles(ratios, method="inclusive")
    return f"{ratio(middle)}x, {ratio(low)}-{ratio(high)}"


def cell(row: Row, rounds: list[Outcome], baseline: list[Outcome], *, paired: bool) -> str:
    """A system's median, that without the barrier, and how many times better the baseline is."""
    value, base = (summary(row, [outcome.figures for outcome in outcomes]) for outcomes in (rounds, baseline))
    if value is None:
        return "failed" if any(outcome.errors for outcome in rounds) else "n/a"
    if isnan(value):
        return "failed"
    if row[1] == COUNT:
        return f"{value:,.0f}"
    text = number(value)
    if before_barrier := summary(row, [outcome.before_barrier for outcome in rounds]):
        text += f" [{number(before_barrier)}]"
    if rounds is baseline or not base or not value or isnan(base):
        return text
    if paired:
        return f"{text} ({paired_advantage(row, baseline, rounds)})"
    return f"{text} ({ratio(advantage(row, base, value))}x)"


def table_row(*cells: str) -> str:
    return f"| {' | '.join(cells)} |"


def legend(systems: dict[str, System], *, paired: bool) -> Iterator[str]:
    yield f"Medians. In parentheses: how many times better {next(iter(systems))} is; below 1 it loses."
    if paired:
        yield "That ratio is the median over pairs of slices, followed by its quartiles."
    if any(WRITE_BEHIND in name for name in systems):
        yield "With `writebehind`, a row that writes ends with a barrier. In square brackets: the figure without it."
    yield ""
    for name, system in systems.items():
        yield f"- **{name}** {system.version()}. Replicates {system.replicates}. Syncs {system.syncs}."


def table(group: str, by_system: dict[str, list[Outcome]], *, paired: bool) -> Iterator[str]:
    """One group's table, and its failures. The first system is the baseline."""
    baseline = next(iter(by_system.values()))
    yield table_row("work", "unit", *by_system)
    yield table_row("---", "---", *("---:" for _ in by_system))
    yield table_row(f"**{group}** (rounds: {max(map(len, by_system.values()))})", "", *("" for _ in by_system))
    for row in dict.fromkeys(row for rounds in by_system.values() for outcome in rounds for row in outcome.figures):
        yield table_row(*row, *(cell(row, rounds, baseline, paired=paired) for rounds in by_system.values()))
    if failures := dict.fromkeys(f"- {name}: {' '.join(error.split())}" for name, rounds in by_system.items()
                                 for outcome in rounds for error in outcome.errors + outcome.notes):
        yield "\nFailures:\n"
        yield from failures
