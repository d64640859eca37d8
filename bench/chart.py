"""Draws the first results table of a Markdown file as SVG: python3 chart.py <README.md >chart.svg."""
import sys
from collections.abc import Iterable, Iterator
from html import escape
from itertools import dropwhile, takewhile

ROWS = ("create, 1 thread", "overwrite, 1 thread", "create, 8 threads", "first read, 8 threads",
        "read again, 1 thread", "untar", "git add", "rm -r", "mv of",
        "pgbench -N", "8 KiB random write + fdatasync, 1 ",
        "PUT, 1 ", "PUT, 8 ", "PUT, 64 ", "GET, 1 ", "GET, 8 ", "GET, 64 ")
COLUMNS, PANEL_WIDTH, LINE, NAME_WIDTH, BAR_WIDTH = 3, 300, 17, 112, 128


def read_table(lines: Iterable[str]) -> list[list[str]]:
    rest = dropwhile(lambda line: not line.startswith("| work | unit |"), lines)
    return [[cell.strip() for cell in line.split("|")[1:-1]]
            for line in takewhile(lambda line: line.startswith("|"), rest)]


def panel(header: list[str], row: list[str]) -> Iterator[str]:
    """Yields a title, and a bar for each system that has a figure."""
    figures = {name: cell.split()[0] for name, cell in zip(header[2:], row[2:]) if cell[0].isdigit()}
    values = {name: float(text.replace(",", "")) for name, text in figures.items()}
    yield f'<text font-weight="bold">{escape(row[0])} ({escape(row[1])})</text>'
    for n, (name, value) in enumerate(values.items(), 1):
        y, width = n * LINE, max(1, round(BAR_WIDTH * value / max(values.values())))
        color = "#1f6feb" if name.split("+")[0] == "kvfs" else "#afb8c1"
        yield (f'<text y="{y}">{escape(name)}</text>'
               f'<rect x="{NAME_WIDTH}" y="{y - 10}" width="{width}" height="12" fill="{color}"/>'
               f'<text x="{NAME_WIDTH + width + 4}" y="{y}">{figures[name]}</text>')


def main() -> None:
    table = read_table(sys.stdin)
    panels = [list(panel(table[0], row)) for name in ROWS for row in table if row[0].startswith(name)]
    if not panels:
        sys.exit("chart: the input has no results of the groups small, tree, commits or http")
    y, body = 3 * LINE, []
    for start in range(0, len(panels), COLUMNS):
        line = panels[start:start + COLUMNS]
        for n, parts in enumerate(line):
            body += [f'<g transform="translate({12 + n * PANEL_WIDTH} {y})">', *parts, "</g>"]
        y += (max(map(len, line)) + 1) * LINE
    print(f'<svg xmlns="http://www.w3.org/2000/svg" width="{COLUMNS * PANEL_WIDTH + 12}" '
          f'height="{y - LINE}" font-family="sans-serif" font-size="12">',
          '<rect width="100%" height="100%" fill="white"/>',
          '<text x="12" y="20">ops/s: longer is better. ms: shorter is better.</text>',
          *body, "</svg>", sep="\n")


if __name__ == "__main__":
    main()
