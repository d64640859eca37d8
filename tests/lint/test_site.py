"""test_site.py - the manual builds strictly as a site, renders as it does on GitHub, and works without a server."""
import html.parser
import os
import runpy
import shutil
import subprocess
import urllib.parse

import pytest

from host.browser import LIMIT_S, chromium
from kvtest import ROOT, unavailable, wait_until
from ports import free_ports

github_anchors = runpy.run_path(ROOT / "tests/links.py")["anchors"]
HEADINGS = {"h1", "h2", "h3", "h4", "h5", "h6"}
BLOCKS = HEADINGS | {"blockquote", "li", "ol", "pre", "table", "td", "th", "ul"}


class Page(html.parser.HTMLParser):
    """The URLs and ids of an HTML page, and the blocks and text of its <article>."""

    def __init__(self, text):
        super().__init__()
        self.urls, self.ids, self.anchors, self.content = [], set(), set(), ""
        self.feed(text)
        self.outline = self.content.partition("<article>")[2].partition("</article>")[0]

    def handle_starttag(self, tag, attrs):
        attrs = dict(attrs)
        self.urls += [(tag, attrs[name]) for name in ("href", "src") if name in attrs]
        self.ids.add(attrs.get("id"))
        if tag in HEADINGS:
            self.anchors.add(attrs.get("id"))
        if tag in BLOCKS or tag == "article":
            self.content += f"<{tag}>"

    def handle_endtag(self, tag):
        if tag in BLOCKS or tag == "article":
            self.content += f"</{tag}>"

    def handle_data(self, data):
        self.content += "".join(data.replace("¶", "").split())


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    if not shutil.which("mkdocs") or not shutil.which("cmark-gfm"):
        unavailable("mkdocs, mkdocs-material and cmark-gfm")
    path = tmp_path_factory.mktemp("site").resolve()
    subprocess.run(["mkdocs", "build", "--strict", "--site-dir", path], cwd=ROOT, check=True,
                   env={**os.environ, "PYTHONDONTWRITEBYTECODE": "1"})
    return path


@pytest.fixture(scope="module")
def pages(site):
    """Maps each HTML file to its Page. Only a web server shows 404.html."""
    return {path: Page(path.read_text()) for path in site.rglob("*.html") if path.name != "404.html"}


@pytest.fixture(scope="module")
def rendered(site, pages):
    """Maps each Markdown file to its Page."""
    def source(path):
        name = str(path.relative_to(site).with_suffix(".md"))
        if name.startswith("source/"):
            return ROOT / name.removeprefix("source/").replace("index.md", "README.md")
        return ROOT / "docs" / name

    found = {source(path): page for path, page in pages.items()}
    assert set(found) >= {ROOT / "CHANGELOG.md", *ROOT.glob("docs/**/*.md")}
    return found


def test_tables_lists_and_text_are_the_same_as_on_github(rendered):
    differences = []
    for source, page in rendered.items():
        body = subprocess.check_output(["cmark-gfm", "--unsafe", "--extension", "table", source], text=True)
        github, ours = Page(f"<article>{body}</article>").outline, page.outline
        assert github, source
        if ours != github:
            start = max(0, len(os.path.commonprefix([github, ours])) - 60)
            differences.append(f"{source}\n  GitHub: {github[start:][:120]}\n  site:   {ours[start:][:120]}")
    assert not differences, "\n".join(differences)


def test_anchors_are_the_same_as_on_github(rendered):
    for source, page in rendered.items():
        assert page.anchors == github_anchors(source), source


def test_links_resolve_and_pages_load_nothing_from_other_hosts(site, pages):
    for path, page in pages.items():
        for tag, text in page.urls:
            url = urllib.parse.urlsplit(text)
            if url.scheme or url.netloc:
                assert tag == "a", f"{path} loads {text}"
                continue
            target = (path.parent / url.path).resolve() if url.path else path
            assert target.is_file() and target.is_relative_to(site), f"{path}: {text}"
            assert not url.fragment or url.fragment in pages[target].ids, f"{path}: {text}"


def test_search_works_without_a_server(site):
    results = "[...document.querySelectorAll('.md-search-result__link')].map(a => a.href.split(/[?#]/)[0])"
    with chromium(free_ports()) as browser:
        browser.open((site / "guide/tutorial.html").as_uri() + "?q=nocto")
        wait_until(lambda: (site / "guide/caching.html").as_uri() in browser.eval(results), LIMIT_S, "a result")
        assert browser.errors() == []
        requests = browser.eval("performance.getEntriesByType('resource').map(entry => entry.name)")
        assert [url for url in requests if url.startswith("http")] == []
