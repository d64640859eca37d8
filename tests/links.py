"""links.py - checks the links and anchors of the manual, and the paths of its pages that the source mentions."""
import functools
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[1]
SOURCE_DIRS = ["bench", "common", "ctl", "docs", "fs", "node", "packaging", "tests"]
SOURCE_SUFFIXES = {".c", ".h", ".html", ".js", ".json", ".py", ".sh", ".yml"}


def prose(page):
    """Returns a page without its fenced code blocks."""
    return re.sub(r"^```.*?^```", "", page.read_text(), flags=re.M | re.S)


@functools.cache
def anchors(page):
    """Returns the anchors that GitHub generates for a page's headings."""
    headings = re.findall(r"^#+ (.*)", prose(page), re.M)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def links(page):
    """Yields (file, anchor) for each link that stays within the repository."""
    for target in re.findall(r"\]\(([^)\s]+)\)", prose(page)):
        if "://" not in target:
            path, _, anchor = target.partition("#")
            yield (page.parent / path).resolve() if path else page, anchor


def broken_links(pages):
    for page in pages:
        for file, anchor in links(page):
            if not file.exists():
                yield f"{page.relative_to(ROOT)}: {file} does not exist"
            elif anchor and anchor not in anchors(file):
                yield f"{page.relative_to(ROOT)}: {file.name} has no heading #{anchor}"


def broken_mentions(sources):
    for source in sources:
        for path in re.findall(r"\bdocs/[\w/-]+\.md\b", source.read_text(errors="replace")):
            if not (ROOT / path).exists():
                yield f"{source.relative_to(ROOT)}: {path} does not exist"


def unlisted_pages():
    listed = {file for file, _ in links(ROOT / "README.md")}
    return [page.relative_to(ROOT) for page in sorted(ROOT.glob("docs/**/*.md")) if page not in listed]


def main():
    files = sorted([*ROOT.iterdir(), *(path for top in SOURCE_DIRS for path in (ROOT / top).rglob("*"))])
    checks = {
        "every link leads to a file and a heading": list(broken_links(f for f in files if f.suffix == ".md")),
        "every page that the source mentions exists":
            list(broken_mentions(f for f in files if f.suffix in SOURCE_SUFFIXES)),
        "the README links to every page": unlisted_pages(),
    }
    for name, violations in checks.items():
        print(f"{'not ok' if violations else 'ok'} {name}", *violations, sep="\n    ")
    return int(any(checks.values()))


if __name__ == "__main__":
    sys.exit(main())
