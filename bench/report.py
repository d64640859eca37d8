"""Formats the outcomes of a run as Markdown."""
from collections.abc import Iterator
from statistics import median

from systems import System
from trial import SHARE_OF_LINK, Outcome, Row

Results = dict[str, dict[str, list[Outcome]]]  # by group, system and round


def number(value: float) -> str:
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"


def ratio(value: float) -> str:
    return number(value) if value >= 0.1 else f"{value:.2g}"


def median_of(row: Row, rounds: list[dict[Row, float]]) -> float | None:
    """Returns None unless every round has the row."""
    values = [figures[row] for figures in rounds if row in figures]
    return median(values) if values and len(values) == len(rounds) else None


def cell(row: Row, rounds: list[Outcome], baseline: list[Outcome]) -> str:
    """A system's median, that without the barrier, and how many times better the baseline's median is."""
    value, base = (median_of(row, [outcome.figures for outcome in outcomes]) for outcomes in (rounds, baseline))
    if value is None:
        return "failed" if any(outcome.errors for outcome in rounds) else "n/a"
    text = number(value)
    if before_barrier := median_of(row, [outcome.before_barrier for outcome in rounds]):
        text += f" [{number(before_barrier)}]"
    if rounds is baseline or not base or not value:
        return text
    more_is_better = row[1].endswith("/s") or row[1] == SHARE_OF_LINK
    return f"{text} ({ratio(base / value if more_is_better else value / base)}x)"


def table_row(*cells: str) -> str:
    return f"| {' | '.join(cells)} |"


def markdown(systems: dict[str, System], results: Results) -> Iterator[str]:
    first = next(iter(systems))
    yield f"Medians. In parentheses: how many times better {first} is; below 1 it loses."
    if any(outcome.before_barrier for by_system in results.values()
           for rounds in by_system.values() for outcome in rounds):
        yield "With `writebehind`, a row that writes ends with a barrier. In square brackets: the figure without it."
    yield ""
    yield table_row("work", "unit", *systems)
    yield table_row("---", "---", *("---:" for _ in systems))
    failures = []
    for group, by_system in results.items():
        errors = {name: [error for outcome in rounds for error in outcome.errors]
                  for name, rounds in by_system.items()}
        failures += [f"- {name}, {group}: {' '.join(error.split())}"
                     for name in systems for error in dict.fromkeys(errors[name])]
        yield table_row(f"**{group}** (rounds: {max(map(len, by_system.values()))})", "",
                        *("see failures" if errors[name] else "" for name in systems))
        for row in dict.fromkeys(row for rounds in by_system.values()
                                 for outcome in rounds for row in outcome.figures):
            yield table_row(*row, *(cell(row, by_system[s], by_system[first]) for s in systems))
    yield ""
    for name, system in systems.items():
        yield (f"- **{name}** {system.version()}. Replicates {system.replicates}. "
               f"Syncs {system.syncs}.")
    if failures:
        yield "\nFailures:\n"
        yield from failures
