"""test_log_events.py - the check of the log events' reference fails for each kind of disagreement."""
import pathlib
import subprocess
import sys

import pytest

SCRIPT = pathlib.Path(__file__).resolve().parents[2] / "packaging/reference/log_events.py"
TABLE, PAGE, SOURCE = "packaging/reference/log-events.toml", "docs/operations/log-events.md", "node/a.c"
HEADER = "common/base/log_events.h"
FILES = {
    PAGE: "",
    TABLE: """introduction = "Text."
[[subject]]
title = "Disks"
full = {level = "warn", cause = "It is full.", remedy = "Free space."}
info = {room = "It has room."}
""",
    HEADER: 'X(EVENT_FULL, WARN, "full")\nX(EVENT_ROOM, INFO, "room")\n',
    SOURCE: 'log_event(ok ? EVENT_ROOM : EVENT_FULL, "a=b");',
}


def check(root, *options):
    return subprocess.run([sys.executable, "-B", SCRIPT, *options, root], stdout=subprocess.PIPE, text=True)


@pytest.fixture
def tree(tmp_path):
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(text)
    result = check(tmp_path, "--update")
    assert result.returncode == 0, result.stdout
    return tmp_path


def test_a_generated_page_passes(tree):
    assert check(tree).returncode == 0
    assert "| `full` (warn) | It is full. | Free space. |" in (tree / PAGE).read_text()
    assert "| `room` | It has room. |" in (tree / PAGE).read_text()


@pytest.mark.parametrize("name, old, new, message", [
    (HEADER, '"full"', '"new"', "new (warn) is missing"),
    (HEADER, "WARN", "ERROR", "full (error) is missing"),
    (SOURCE, "EVENT_ROOM", "EVENT_FULL", "nothing logs EVENT_ROOM"),
    (TABLE, "info = {", 'info = {old = "It is gone.", ', "nothing logs old (info)"),
    (TABLE, '"warn"', '"warn, error"', "nothing logs full (error)"),
    (TABLE, "Free space.", "", "full needs exactly a level, a cause and a remedy"),
    (TABLE, "It has room.", "", "room needs a meaning"),
    (TABLE, '"Disks"', "Disks", "line 3"),
    (TABLE, "Free space.", "Add a disk.", "is stale"),
    (PAGE, "Free space.", "Add a disk.", "is stale"),
])
def test_a_disagreement_fails(tree, name, old, new, message):
    (tree / name).write_text((tree / name).read_text().replace(old, new))
    result = check(tree)
    assert result.returncode == 1
    assert message in result.stdout
