"""Draws the main results in a Markdown file as SVG: python3 chart.py <README.md >chart.svg."""
import sys
from collections.abc import Iterable, Iterator
from html import escape

ROWS = ("create, 1 thread", "create, 8 threads", "read again, 1 thread", "untar", "git add", "rm -r",
        "pgbench -N, 1 ", "8 KiB random write + fdatasync, 1 ", "stream write", "mv of", "PUT, 8 ", "GET, 8 ")
COLUMNS, PANEL_WIDTH, LINE, NAME_WIDTH, BAR_WIDTH = 3, 300, 17, 112, 128


def read_rows(lines: Iterable[str]) -> Iterator[tuple[list[str], list[str]]]:
    """Yields each row of results, after its table's header."""
    header: list[str] = []
    for line in lines:
        cells = [cell.strip() for cell in line.split("|")[1:-1]]
        if not cells or cells[:2] == ["work", "unit"]:
            header = cells
        elif header:
            yield header, cells


def panel(header: list[str], row: list[str]) -> Iterator[str]:
    """Yields a title, and a bar for each system that has a figure."""
    figures = {name: cell.split()[0] for name, cell in zip(header[2:], row[2:]) if cell[0].isdigit()}
    values = {name: float(text.replace(",", "")) for name, text in figures.items()}
    yield f'<text font-weight="bold">{escape(row[0].removesuffix(", 1 job"))} ({escape(row[1])})</text>'
    for n, (name, value) in enumerate(values.items(), 1):
        y, width = n * LINE, max(1, round(BAR_WIDTH * value / max(values.values())))
        color = "#1f6feb" if name.split("+")[0] == "kvfs" else "#afb8c1"
        yield (f'<text y="{y}">{escape(name)}</text>'
               f'<rect x="{NAME_WIDTH}" y="{y - 10}" width="{width}" height="12" fill="{color}"/>'
               f'<text x="{NAME_WIDTH + width + 4}" y="{y}">{figures[name]}</text>')


def main() -> None:
    rows = list(read_rows(sys.stdin))
    matches = [[(header, row) for header, row in rows if row[0].startswith(name)] for name in ROWS]
    panels = [list(panel(*found[0])) for found in matches if found]
    if not panels:
        sys.exit("chart: the input has no results of the groups small, tree, commits, streams or http")
    y, body = 3 * LINE, []
    for start in range(0, len(panels), COLUMNS):
        line = panels[start:start + COLUMNS]
        for n, parts in enumerate(line):
            body += [f'<g transform="translate({12 + n * PANEL_WIDTH} {y})">', *parts, "</g>"]
        y += (max(map(len, line)) + 1) * LINE
    print(f'<svg xmlns="http://www.w3.org/2000/svg" width="{COLUMNS * PANEL_WIDTH + 12}" '
          f'height="{y - LINE}" font-family="sans-serif" font-size="12">',
          '<rect width="100%" height="100%" fill="white"/>',
          '<text x="12" y="20">ops/s and %: longer is better. ms: shorter is better.</text>',
          *body, "</svg>", sep="\n")


if __name__ == "__main__":
    main()
