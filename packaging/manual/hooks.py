"""MkDocs hooks that turn Markdown written for GitHub into a site that needs no server.

Files outside docs/ that the manual links to, such as the changelog, become part of the site below source/.
"""
import collections
import json
import os
import re
from pathlib import Path
from typing import Any

from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
DOCS = ROOT / "docs"
LINK_PATH = re.compile(r"(?<=\]\()[^)#:\s]+(?=[)#])")
# Source maps, and the search's support for languages other than English.
UNUSED_ASSET = re.compile(r"assets/.*(\.map$|/lunr/)")
# Release 8 of the theme reads __search. Release 9 reads __index, from search/search_index.js.
SEARCH_SCRIPT = """var __index = %(index)s;
var __search = {index: Promise.resolve(__index)};
{
  const config = document.getElementById("__config");
  const search = URL.createObjectURL(new Blob([%(worker)s], {type: "text/javascript"}));
  config.textContent = JSON.stringify({...JSON.parse(config.textContent), search});
}
"""


def site_path(source: Path) -> str:
    """Returns where a file of the repository lies in the site."""
    if source.is_relative_to(DOCS):
        return str(source.relative_to(DOCS))
    # Browsers would download source code instead of showing it.
    suffix = "" if source.suffix in (".md", ".png", ".svg") else ".txt"
    return f"source/{source.relative_to(ROOT)}{suffix}"


def link_target(page: Path, path: str) -> Path | None:
    """Returns the file of the repository that a link leads to. MkDocs reports the links that have none."""
    target = (page.parent / path).resolve()
    return target if target.is_file() and target.is_relative_to(ROOT) else None


class GitHubAnchors:
    """Names the headings of one page as GitHub does, which numbers repeated ones."""

    def __init__(self) -> None:
        self.uses: collections.Counter[str] = collections.Counter()

    def __call__(self, heading: str, separator: str) -> str:
        anchor = re.sub(r"[^\w -]", "", heading.lower()).replace(" ", separator)
        earlier = self.uses[anchor]
        self.uses[anchor] += 1
        return f"{anchor}-{earlier}" if earlier else anchor


def on_files(files: Files, config: Any) -> Files:
    """Adds the stylesheet and all files that links lead to, and drops the theme's unused files."""
    files = Files([file for file in files if not UNUSED_ASSET.match(file.src_uri)])
    files.append(File("manual.css", str(HERE), config.site_dir, config.use_directory_urls))
    unread = sorted(DOCS.rglob("*.md"))
    while unread:
        page = unread.pop()
        for path in LINK_PATH.findall(page.read_text(encoding="utf-8")):
            target = link_target(page, path)
            if target is None or files.get_file_from_path(site_path(target)):
                continue
            file = File(site_path(target), str(ROOT), config.site_dir, config.use_directory_urls)
            file.abs_src_path = str(target)
            files.append(file)
            if target.suffix == ".md":
                unread.append(target)
    return files


def on_page_markdown(markdown: str, page: Page, config: Any, files: Files) -> str:
    """Gives a page GitHub's anchors, and points its links at their places in the site."""
    def relocate(link: re.Match[str]) -> str:
        target = link_target(Path(page.file.abs_src_path), link[0])
        return os.path.relpath(site_path(target), Path(page.file.src_uri).parent) if target else link[0]

    config.mdx_configs["toc"]["slugify"] = GitHubAnchors()
    return LINK_PATH.sub(relocate, markdown)


def on_page_content(html: str, page: Page, config: Any, files: Files) -> str:
    """Unescapes | within code in tables. GitHub requires the backslash, and Python-Markdown would show it."""
    return re.sub(r"<table>.*?</table>", lambda table: table[0].replace("\\|", "|"), html, flags=re.S)


def on_post_page(html: str, page: Page, config: Any) -> str:
    """Loads the script that on_post_build() writes, before the theme's own."""
    return re.sub(r'<script src="([./]*)assets/javascripts/bundle',
                  r'<script src="\1search/search_index.js"></script>\g<0>', html)


def on_post_build(config: Any) -> None:
    """Wraps the search's index and worker in a script, because a file:// page may load neither directly."""
    site = Path(config.site_dir)
    index = (site / "search/search_index.json").read_text(encoding="utf-8")
    worker = next(site.glob("assets/javascripts/workers/search.*.js")).read_text(encoding="utf-8")
    (site / "search/search_index.js").write_text(
        SEARCH_SCRIPT % {"index": index, "worker": json.dumps(worker)}, encoding="utf-8")
