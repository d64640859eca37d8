"""test_elapsed.py - the linter refuses a test of the first tier that depends on elapsed time without saying so."""
import pytest

import elapsed
import tiers

HELPERS = {"lib/naps.py": "import time\ndef nap(): time.sleep(1)\ndef fast(): pass\nclass Slow:\n def a(self): nap()",
           "conftest.py": "import naps\ndef rested(): naps.nap()",
           "lib/naps.h": "poll(NULL, 0, 20);"}
REFUSED = ("time.sleep(0.1)", "began = time.monotonic()", "t = time.time(); took = f() - t; assert took < 5", "nap()",
           "naps.Slow()", "done.wait(0.5)", "wait_until(f, 2, 'it')", "run(timeout=1)", "run('sleep 1')",
           "run(['sleep', '1'])", "mount('timeout=1')", "start(['--block-lease', '2'])", "sleep(1)  # any speed:")
ACCEPTED = ("wait_until(f, 30, 'it')", "naps.fast()", "put(date=time.time())", "run('sleep 300')",
            "run('until f; do sleep 1; done')", "sleep(1)  # any speed: why", "# Any speed: why\n sleep(1)")


@pytest.fixture
def is_refused(tmp_path, monkeypatch, capsys):
    def lint(name, text):
        for path, source in {**HELPERS, name: text}.items():
            (tmp_path / path).parent.mkdir(exist_ok=True)
            (tmp_path / path).write_text(source + "\n")
        elapsed.declared.cache_clear()
        status = tiers.lint()
        assert (name in capsys.readouterr().out) == status
        return status

    monkeypatch.setattr(elapsed, "TESTS", tmp_path)
    yield lint
    elapsed.declared.cache_clear()


@pytest.mark.parametrize("head", ["def test_it():", "with Claims():"])
@pytest.mark.parametrize("body", REFUSED + ACCEPTED)
def test_python(is_refused, head, body):
    assert is_refused("node/test_kv.py", f"import naps\nfrom naps import nap\n{head}\n {body}") == (body in REFUSED)


@pytest.mark.parametrize("refused, name, text", [
    (True, "node/test_kv.py", "def test_it(rested): pass"),
    (False, "node/test_kv.py", "@pytest.mark.real_time\ndef test_it(rested): pass"),
    (True, "node/test_kv.py", "@pytest.mark.real_time\ndef test_it(): pass\ndef test_next(): sleep(1)"),
    (False, "node/test_kv.py", "# Needs real time: why\nsleep(1)"),
    (False, "node/test_of_the_second_tier.py", "sleep(1)"),
    (False, "compat/test_new.py", "sleep(1)"),
    (True, "unit/test_new.c", "nanosleep(&pause, NULL);"),
    (True, "unit/test_new.c", "assert_true(clock_now_us() < limit);"),
    (True, "unit/test_new.c", '#include "tests/lib/naps.h"'),
    (False, "unit/test_new.c", "while (!done)\n    poll(NULL, 0, 1);"),
    (False, "unit/test_new.c", '#include "tests/lib/testbed/testbed.h"\nnanosleep(&pause, NULL);'),
    (False, "unit/test_new.c", "/* Needs real time: why */\nnanosleep(&pause, NULL);")])
def test_files(is_refused, refused, name, text):
    assert is_refused(name, text) == refused


def test_a_new_case_is_checked(is_refused):
    assert not is_refused("cases/test_cases.py", "")
    assert is_refused("cases/new.py", "time.sleep(1)")
