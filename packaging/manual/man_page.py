"""man_page.py LOWDOWN PAGE - prints a page of the manual as kvfs(7)."""
import os
import re
import subprocess
import sys
from pathlib import Path

DOCS = Path(__file__).resolve().parents[2] / "docs"
# Hyphenation and justification would distort the names of options and files.
HEADER = r""".TH KVFS 7 "" kvfs
.nr HY 0
.nh
.ds AD l
.ad l
.SH NAME
kvfs \- how a kvfs mount differs from a local file system
.SH DESCRIPTION
"""
FOOTER = """.SH SEE ALSO
.BR kvctl (1),
.BR kvfs (1),
.BR kvnode (1),
and the manual in
.IR /usr/share/doc/kvfs ,
which has the pages that are named above in brackets.
"""


def table_as_list(table: re.Match[str]) -> str:
    """Turns a table into a definition list, which fits a terminal of any width."""
    header, _, *rows = ([cell.strip().replace("\\|", "|") for cell in re.split(r"(?<!\\)\|", line)[1:-1]]
                        for line in table[0].splitlines())
    entries = []
    for term, *cells in rows:
        if len(cells) > 1:
            cells = [f"{name}: {cell}" for name, cell in zip(header[1:], cells) if cell]
        entries.append(f"{term}\n: " + "  \n    ".join(cells) + "\n")
    return "\n".join(entries)


def link_as_text(page: Path, text: str, path: str) -> str:
    """Names the page that a link leads to, if that is installed with the manual."""
    target = (page.parent / path).resolve()
    return f"{text} \\[{os.path.relpath(target, DOCS)}\\]" if path and target.is_relative_to(DOCS) else text


def adapt_prose(page: Path, prose: str) -> str:
    prose = re.sub(r"!?\[([^\[\]]+)\]\(([^)#:]*)(#[^)]*)?\)", lambda m: link_as_text(page, m[1], m[2]), prose)
    prose = re.sub(r"^## (.*)", lambda heading: f"## {heading[1].upper()}", prose, flags=re.M)
    prose = re.sub(r"^#(?=#)", "", prose, flags=re.M)
    return re.sub(r"(^\|.*\n)+", table_as_list, prose, flags=re.M)


def main(lowdown: str, page: Path) -> None:
    _title, body = page.read_text(encoding="utf-8").split("\n", 1)
    parts = re.split(r"(^```.*?^```)", body, flags=re.M | re.S)
    markdown = "".join(part if part.startswith("```") else adapt_prose(page, part) for part in parts)
    roff = subprocess.run([lowdown, "-Tman", "--out-no-smarty", "--parse-no-metadata"], input=markdown,
                          stdout=subprocess.PIPE, encoding="utf-8", check=True).stdout
    # A terminal has no separate font for code, so man pages use bold.
    roff = re.sub(r"\\f(C|\(C[RB]|\[C[RB]?\])", r"\\fB", roff)
    # groff prints a bare - as a typographic hyphen, which a shell does not accept.
    roff = re.sub(r"^[^.\n].*", lambda line: re.sub(r"(?<!\\)-", r"\\-", line[0]), roff, flags=re.M)
    roff = re.sub(r"^\.EX$.*?^\.EE$", r".RS 4\n\g<0>\n.RE", roff, flags=re.M | re.S)
    sys.stdout.write(HEADER + roff + FOOTER)


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
