"""manual.py - takes commands from the manual, so that tests run what readers will."""
import re

from kvtest import ROOT


def shell_blocks(page, heading, language="sh"):
    """Returns the code blocks of one section of a page in docs/."""
    section = (ROOT / "docs" / page).read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall(rf"^```{language}\n(.*?)^```", section, re.M | re.S)
