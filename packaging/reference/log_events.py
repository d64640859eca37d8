"""log_events.py - checks that the enum, the table of log events and the manual's page agree."""
import argparse
import dataclasses
import pathlib
import re
import sys
import tomllib
from collections.abc import Iterator

SOURCE_DIRS = "common", "csi", "ctl", "fs", "node"
HEADER = "common/base/log_events.h"
TABLE = "packaging/reference/log-events.toml"
PAGE = "docs/operations/log-events.md"


class TableError(Exception):
    """An entry of the table is malformed."""


@dataclasses.dataclass(frozen=True)
class Problem:
    name: str
    level: str  # several are separated by ", "
    cause: str
    remedy: str


@dataclasses.dataclass(frozen=True)
class Subject:
    title: str
    introduction: str
    problems: list[Problem]
    meanings: dict[str, str]  # of the informational events, by name


def read_problem(name: str, fields: dict[str, str]) -> Problem:
    if set(fields) != {"level", "cause", "remedy"} or not all(fields.values()):
        raise TableError(f"{name} needs exactly a level, a cause and a remedy")
    return Problem(name, **fields)


def read_table(path: pathlib.Path) -> tuple[str, list[Subject]]:
    """Returns the page's introduction and its subjects."""
    table = tomllib.loads(path.read_text())
    subjects = []
    for fields in table["subject"]:
        title, introduction, meanings = fields.pop("title"), fields.pop("introduction", ""), fields.pop("info", {})
        for name, meaning in meanings.items():
            if not meaning:
                raise TableError(f"{name} needs a meaning")
        subjects.append(Subject(title, introduction, [read_problem(*entry) for entry in fields.items()], meanings))
    return table["introduction"], subjects


def markdown_table(heads: list[str], rows: list[list[str]]) -> str:
    lines = [heads, ["---"] * len(heads), *sorted(rows, key=lambda row: row[0].lower())] if rows else []
    return "\n".join(f"| {' | '.join(cells)} |" for cells in lines)


def render(introduction: str, subjects: list[Subject]) -> str:
    blocks = ["# Log events", f"<!-- Do not edit: `ninja -C build reference` generates this page from {TABLE}. -->",
              introduction]
    for subject in subjects:
        problems = [[f"`{p.name}` ({p.level})", p.cause, p.remedy] for p in subject.problems]
        meanings = [[f"`{name}`", meaning] for name, meaning in subject.meanings.items()]
        blocks += [f"## {subject.title}", subject.introduction, markdown_table(["event", "cause", "remedy"], problems),
                   markdown_table(["informational event", "meaning"], meanings)]
    return "\n\n".join(block.strip() for block in blocks if block) + "\n"


def find_violations(root: pathlib.Path, updates: bool) -> Iterator[str]:
    introduction, subjects = read_table(root / TABLE)
    page, text = root / PAGE, render(introduction, subjects)
    if updates:
        page.write_text(text)
    elif not page.exists() or page.read_text() != text:
        yield f"{PAGE} is stale; run `ninja -C build reference`"

    rows = re.findall(r'X\((\w+), (\w+), "(.+)"\)', (root / HEADER).read_text())
    used = {word for top in SOURCE_DIRS for path in (root / top).rglob("*.c")
            for word in re.findall(r"EVENT_\w+", path.read_text())}
    yield from (f"{HEADER}: nothing logs {event}" for event, _, _ in rows if event not in used)
    logged = {(name, level.lower()) for _, level, name in rows}
    listed = {(name, "info") for subject in subjects for name in subject.meanings}
    listed |= {(p.name, level) for subject in subjects for p in subject.problems for level in p.level.split(", ")}
    for name, level in sorted(logged - listed):
        yield f"{HEADER}: {name} ({level}) is missing from {TABLE}"
    for name, level in sorted(listed - logged):
        yield f"{TABLE}: nothing logs {name} ({level})"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--update", action="store_true", help="generate the page first")
    parser.add_argument("root", type=pathlib.Path, help="the top of the source tree")
    arguments = parser.parse_args()
    try:
        violations = list(find_violations(arguments.root, arguments.update))
    except (TableError, tomllib.TOMLDecodeError) as error:
        violations = [f"{TABLE}: {error}"]
    except OSError as error:
        violations = [str(error)]
    print(f"{'not ok' if violations else 'ok'} the reference of log events is current", *violations, sep="\n    ")
    return int(bool(violations))


if __name__ == "__main__":
    sys.exit(main())
