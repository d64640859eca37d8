"""test_checks.py - the checks that guard other tests notice a planted fault."""
import types

import pytest

import limits
import platforms
from findings import Finding, Invariant
from platform_marks import CONTAINER, fails_on


@pytest.mark.parametrize("result, is_forgiven", [("ESTALE", True), ("EIO", False), ("ENOENT", False), ("ok", False)])
def test_a_deleted_file_excuses_only_estale(result, is_forgiven):
    run = types.SimpleNamespace(handle=object(), races=False, is_gone=lambda handle: True)
    assert limits.file_is_gone(run, Finding(Invariant.RESULT, "result", (), result)) == is_forgiven


@pytest.mark.parametrize("mode, broken", [("turns", "link"), ("behind", "rename"), ("behind", "recall from N"),
                                          ("hard", "mkdir_in_outage")])
def test_a_batch_fails_if_a_main_step_never_succeeds(monkeypatch, mode, broken):
    pytest.importorskip("hypothesis")
    import search

    def take_all_but_one(self, sequence):
        search.tally.update(("step", name) for name in (*search.STEPS, *search.RECALLS) if name != broken)

    monkeypatch.setattr(search, "EXTRA_SEQUENCES_MAX", 2)
    monkeypatch.setattr(search.Search, "take_turns", take_all_but_one)
    with pytest.raises(AssertionError, match=rf"never succeeded .*\['{broken}'\]"):
        search.Search(types.SimpleNamespace(mode=mode, evicts=False)).explore(seed=1, n_sequences=1, shrink_s=0)


@pytest.fixture
def mark(monkeypatch):
    monkeypatch.setattr(platforms, "NAME", "container")
    return fails_on(CONTAINER, "^OSError: expected", "a reason")


def test_a_mark_reports_its_failure_as_a_skip(mark, capsys):
    with mark:
        raise OSError("expected")
    assert capsys.readouterr().out.startswith("# skipped:")


def test_a_mark_does_not_excuse_another_failure(mark):
    with pytest.raises(OSError), mark:
        raise OSError("unexpected")


def test_a_mark_does_not_excuse_another_platform(mark, monkeypatch):
    monkeypatch.setattr(platforms, "NAME", "host")
    with pytest.raises(OSError), mark:
        raise OSError("expected")


def test_a_mark_notices_an_unexpected_pass(mark):
    with pytest.raises(AssertionError, match="passed on the platform"), mark:
        pass
