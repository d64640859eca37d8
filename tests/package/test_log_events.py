"""test_log_events.py - the check of the log events' reference fails for each kind of disagreement."""
import pathlib
import subprocess
import sys

import pytest

SCRIPT = pathlib.Path(__file__).resolve().parents[2] / "packaging/reference/log_events.py"
TABLE, PAGE, SOURCE = "packaging/reference/log-events.toml", "docs/operations/log-events.md", "node/a.c"
FILES = {
    PAGE: "",
    TABLE: """introduction = "Text."
[[subject]]
title = "Disks"
full = {level = "warn", cause = "It is full.", remedy = "Free space."}
info = {room = "It has room."}
""",
    "common/report.c": """void report(const char *event, int err)
{
    log_event(err < 0 ? LOG_LEVEL_WARN : LOG_LEVEL_INFO, event, "a=b");
}
""",
    SOURCE: """static enum log_level level_of(int err)
{
    return LOG_LEVEL_WARN;
}

static void succeed(const char *event)
{
    report(event, 0);
}

void run(struct pass *p)
{
    /* log_event(LOG_LEVEL_ERROR, "comment", "a=b"); */
    log_event(p->ok ? LOG_LEVEL_INFO : LOG_LEVEL_WARN, p->ok ? "room" : "full", "a=\\"(, /*\\"");
    log_event(level_of(1), "full", "a=b");
    succeed("room");
    p->failure = "full";
    report(p->failure, -ENOSPC);
    MORE;
}
""",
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
    (SOURCE, "MORE", 'log_event(LOG_LEVEL_WARN,\n "new", "a=b")', "node/a.c:19: new (warn) is missing"),
    (SOURCE, "MORE", 'log_event(LOG_LEVEL_ERROR, "full", "a=b")', "full (error) is missing"),
    (SOURCE, "MORE", 'succeed(p->ok ? "room" : "new")', "new (info) is missing"),
    (SOURCE, "MORE", 'report("room", p->err)', "room (warn) is missing"),
    (SOURCE, "MORE", 'p->failure = "new"', "new (warn) is missing"),
    (SOURCE, "MORE", '*p = (struct pass){.failure = "new"}', "new (warn) is missing"),
    (SOURCE, 'p->ok ? "room"', 'p->other ? "room"', "full (info) is missing"),
    (SOURCE, "return LOG_LEVEL_WARN", "return LOG_LEVEL_DEBUG", "full (debug) is missing"),
    (SOURCE, "MORE", "succeed(names[i])", "node/a.c:19: cannot tell which event or level names[i] is"),
    (SOURCE, "MORE", 'succeed("room" SUFFIX)', "cannot tell"),
    (SOURCE, "MORE", "p->failure = text", "cannot tell"),
    (SOURCE, "MORE", "p->done = succeed", "cannot follow succeed"),
    (SOURCE, "void run", '#define SAY(e) log_event(LOG_LEVEL_INFO, e, "")\nvoid run', "cannot follow log_event"),
    (SOURCE, "report(event", 'event = "new";\n    report(event', "succeed changes it"),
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
