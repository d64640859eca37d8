"""links.py - checks the links and anchors in the manual and in the source, the code that the manual names, and the
tables of contents."""
import collections
import functools
import os
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[1]
INDEX = ROOT / "docs/index.md"
SOURCE_DIRS = ["bench", "common", "csi", "ctl", "docs", "fs", "node", "packaging", "tests"]
SOURCE_SUFFIXES = {"", ".build", ".c", ".h", ".html", ".in", ".js", ".json", ".py", ".service", ".sh", ".yaml", ".yml"}


def prose(page):
    """Returns a page without its fenced code blocks."""
    return re.sub(r"^```.*?^```", "", page.read_text(), flags=re.M | re.S)


@functools.cache
def anchors(page):
    """Returns the anchors that GitHub generates for a page's headings."""
    headings = re.findall(r"^#+ (.*)", prose(page), re.M)
    uses = collections.Counter(re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings)
    return {f"{anchor}-{i}" if i else anchor for anchor, count in uses.items() for i in range(count)}


def link_targets(page):
    """Returns a page's anchors, including those that it keeps for sections that have moved."""
    return anchors(page) | set(re.findall(r'<a id="([^"]+)">', prose(page)))


def links(page):
    """Yields (file, anchor) for each link that stays within the repository."""
    for target in re.findall(r"\]\(([^)\s]+)\)", prose(page)):
        if "://" not in target:
            path, _, anchor = target.partition("#")
            yield (page.parent / path).resolve() if path else page, anchor


def mentions(source):
    """Yields (file, anchor) for each page that a source file names, with or without the leading docs/."""
    pattern = r"\b(?:docs/|(?=guide/|operations/|internals/))([\w/-]+\.md)\b(?:#([\w-]+))?"
    for path, anchor in re.findall(pattern, source.read_text(errors="replace")):
        yield ROOT / "docs" / path, anchor


def broken(references, sources):
    for source in sources:
        for file, anchor in references(source):
            if not file.exists():
                yield f"{source.relative_to(ROOT)}: {file} does not exist"
            elif anchor and anchor not in link_targets(file):
                yield f"{source.relative_to(ROOT)}: {file.name} has no heading #{anchor}"


@functools.cache
def definitions(source):
    """Returns the identifiers that a source file defines. A header also defines the functions that it declares."""
    prototypes = ["--kinds-C=+p"] if source.suffix == ".h" else []
    tags = subprocess.check_output(["ctags-universal", "--options=NONE", "--quiet", "--langmap=C:+.h", *prototypes,
                                    "-f", "-", source], text=True, stderr=subprocess.DEVNULL)
    return {line.split("\t")[0] for line in tags.splitlines()}


def missing_code(page, files):
    """Yields a complaint for each `FILE` or `PATH:IDENTIFIER` in a page that the source lacks.

    A FILE may omit leading folders. One with a placeholder, such as test_NAME.c, is not checked."""
    for span in re.findall(r"`([^`\s]+)`", prose(page)):
        if match := re.fullmatch(r"([\w/.-]+\.(?:c|h|py|sh|js)):(\S+)", span):
            source, identifier = ROOT / match[1], match[2]
            if not source.is_file():
                yield f"{page.relative_to(ROOT)}: {match[1]} does not exist"
            elif identifier not in definitions(source):
                yield f"{page.relative_to(ROOT)}: {match[1]} does not define {identifier}"
        elif re.fullmatch(r"[a-z][a-z0-9_/-]*\.(?:c|h|py|sh|patch)", span):
            if not any(str(file).endswith(f"/{span}") for file in files):
                yield f"{page.relative_to(ROOT)}: {span} does not exist"


def unlisted_pages(references):
    listed = {INDEX, *(file for file, _ in references)}
    return [page.relative_to(ROOT) for page in sorted(ROOT.glob("docs/**/*.md")) if page not in listed]


def main():
    paths = [*ROOT.iterdir(), *(path for top in SOURCE_DIRS for path in (ROOT / top).rglob("*"))]
    files = sorted(filter(os.path.isfile, paths))  # Path.is_file() would raise on a dead ./mnt
    pages = [file for file in files if file.suffix == ".md"]
    checks = {
        "every link leads to a file and a heading": list(broken(links, pages)),
        "every source file and identifier that a page names exists":
            [complaint for page in pages for complaint in missing_code(page, files)],
        "every page and heading that the source mentions exists":
            list(broken(mentions, (f for f in files if f.suffix in SOURCE_SUFFIXES))),
        "docs/index.md links to every page": unlisted_pages(links(INDEX)),
        "the navigation in mkdocs.yml lists every page": unlisted_pages(mentions(ROOT / "mkdocs.yml")),
    }
    for name, violations in checks.items():
        print(f"{'not ok' if violations else 'ok'} {name}", *violations, sep="\n    ")
    return int(any(checks.values()))


if __name__ == "__main__":
    sys.exit(main())
