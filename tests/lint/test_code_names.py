"""test_code_names.py - links.py refuses a page that names a missing source file or identifier."""
import runpy

import pytest

from kvtest import ROOT

missing_code = runpy.run_path(ROOT / "tests/links.py")["missing_code"]
SOURCES = {
    "lib/a.h": "struct pair { int left; };\nenum side { SIDE_LEFT };\n#define LIMIT 3\nint declared(void);\n",
    "lib/a.c": "/* commented() */\nstatic int forward(void);\nint defined_here(void)\n{\n    return called();\n}\n",
    "lib/test_a.py": "def test_one():\n    helper()\n",
}


@pytest.fixture
def complaints(tmp_path, monkeypatch):
    monkeypatch.setitem(missing_code.__globals__, "ROOT", tmp_path)
    (tmp_path / "lib").mkdir()
    for name, text in SOURCES.items():
        (tmp_path / name).write_text(text)

    def check(span):
        page = tmp_path / "page.md"
        page.write_text(f"| a rule | `{span}` |\n")
        return list(missing_code(page, [tmp_path / name for name in SOURCES]))
    return check


@pytest.mark.parametrize("span", ["lib/a.c", "a.c", "lib/a.c:defined_here", "lib/a.h:pair", "lib/a.h:left",
                                  "lib/a.h:SIDE_LEFT", "lib/a.h:LIMIT", "lib/a.h:declared", "lib/test_a.py:test_one",
                                  "lib/test_NAME.py"])
def test_what_the_source_defines_is_accepted(complaints, span):
    assert complaints(span) == []


@pytest.mark.parametrize("span", ["lib/b.c", "ib/a.c", "lib/b.c:defined_here", "a.c:defined_here"])
def test_a_missing_file_is_refused(complaints, span):
    assert complaints(span) == [f"page.md: {span.partition(':')[0]} does not exist"]


@pytest.mark.parametrize("span", ["lib/a.c:called", "lib/a.c:commented", "lib/a.c:forward", "lib/a.c:defined",
                                  "lib/a.c:3", "lib/test_a.py:helper"])
def test_an_identifier_that_the_file_only_mentions_is_refused(complaints, span):
    assert complaints(span) == ["page.md: {} does not define {}".format(*span.split(":"))]
