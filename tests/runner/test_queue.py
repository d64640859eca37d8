"""test_queue.py - jobs wait for what they need, a run resumes, and the soak begins with what has waited longest."""
import dataclasses
import os
import time

import pytest

import reach
import runner
import sources
import times
from builds import Build
from plan import Phase
from pool import Job
from record import Record
from soak import Soak


@dataclasses.dataclass(frozen=True)
class ShellBuild(Build):
    """Its compiler and its tests are shell commands, which note in the file `ran` that they have started."""
    scripts: tuple = ()  # pairs of a test and its command
    compiler: str = "true"

    def noting(self, name, script):
        return ["sh", "-c", f"cd '{self.path.parent}'; echo {name} >>ran; {script}"]

    def setup_command(self):
        return ["true"]

    def compile_command(self, tests):
        return self.noting(f"+{self.path.name}", self.compiler)

    def test_names(self, plain_tests):
        return list(dict(self.scripts))

    def tests(self):
        return {name: {"name": name, "cmd": self.noting(name, f"{script} && echo ok it works"), "env": {},
                       "timeout": 60, "programs": []} for name, script in self.scripts}


class Machine:
    def __init__(self, directory):
        self.directory = directory

    def phase(self, label, scripts, compiler="true", **how):
        build = ShellBuild(str(self.directory / label), (), scripts=tuple(scripts.items()), compiler=compiler)
        return Phase(label, build, ("*",), jobs=1, **how)

    def runner(self, inputs="1"):
        (self.directory / "ran").write_text("")
        made = runner.Runner(Record(self.directory / "record"), lambda *_: inputs)
        made.plain_tests = []
        return made

    def ran(self):
        return (self.directory / "ran").read_text().split()

    def run(self, *phases, inputs="1", installs=False, **again):
        made = self.runner(inputs)
        made.run([(phase, made.select(phase)) for phase in phases], installs, **again)
        return made.report

    def soak(self, *phases, tree_id="1", minutes=0):
        """Returns the tests that it has started, and its exit status."""
        soak = Soak(self.runner(tree_id), tree_id, self.directory, lambda *_: phases, lambda *_: [])
        soak.run(minutes)
        soak.summarize("0.1", 0)
        return [name for name in self.ran() if name[0] != "+"], soak.runner.report.finish(not soak.is_complete())


@pytest.fixture
def machine(tmp_path, monkeypatch):
    monkeypatch.setattr(runner, "LOGS", tmp_path)
    return Machine(tmp_path)


@pytest.mark.parametrize("compiler, n_passed, failures", [("true", 2, []),
                                                          ("false", 1, ["FAILED build/second/programs"])])
def test_a_build_runs_beside_tests_and_its_failure_counts_once(machine, compiler, n_passed, failures):
    report = machine.run(
        machine.phase("first", {"a": "until grep -q second ran; do sleep 0.05; done"}),
        machine.phase("second", {"b": "true"}, f"until grep -qx a ran; do sleep 0.05; done; {compiler}"))
    assert (report.n_passed, report.failures) == (n_passed, failures)


@pytest.mark.parametrize("installer, n_passed", [("true", 3), ("false", 1)])
@pytest.mark.real_time
def test_only_the_simulations_run_beside_the_installation(machine, monkeypatch, installer, n_passed):
    plain = machine.phase("plain", {"sim/a": "touch simulated", "b": "test -e installed"})
    script = f"until [ -e simulated ]; do sleep 0.05; done; sleep 0.3; touch installed; {installer}"
    monkeypatch.setattr(runner, "PLAIN", plain.build)
    monkeypatch.setattr(runner, "INSTALLATION",
                        Job("build/packages", plain.build.noting("+", script), machine.directory / "log", limit_s=60))
    report = machine.run(machine.phase("other", {"c": "true"}, "test -e installed"), plain, installs=True)
    assert (report.n_passed, len(report.failures)) == (n_passed, installer == "false")


@pytest.mark.real_time
def test_the_reach_of_the_seeds_is_checked_after_all_of_them(machine):
    report = machine.run(machine.phase("plain", {"whole/more_seeds_reach": "test -e 1 -a -e 2",
                                                 "whole/more_seeds_1": "touch 1",
                                                 "whole/more_seeds_2": "sleep 0.3; touch 2"}))
    assert (report.n_passed, report.failures) == (3, [])


def report_of(unreached, **sections):
    lines = [line for title, counters in sections.items()
             for line in (f"{title:52} {'times':>12} {'seeds':>7} first seed",
                          *(f"  {name:50} {n:12} {n:7} {n:10}" for name, n in counters.items()))]
    return "\n".join([*lines, *(f"unreached: {name}" for name in unreached), "end"])


def test_a_name_is_reached_if_any_process_reaches_it_under_the_same_title():
    first = report_of(["a 1", "b", "c"], faults={"a 1": 0, "b": 0, "c": 0}, events={"optional": 0})
    second = report_of(["d"], faults={"a 1": 2, "d": 0}, events={"b": 1})
    assert reach.unreached([first, second]) == [("faults", "b"), ("faults", "c"), ("faults", "d")]
    for bad in first.removesuffix("end"), report_of(["e"], faults={}):
        with pytest.raises(AssertionError):
            reach.unreached([bad])


def test_a_resumed_run_repeats_what_has_failed_or_changed(machine):
    phase = machine.phase("plain", {"a": "true", "b": "test -e fixed"})
    assert machine.run(phase).finish() == 1
    (machine.directory / "fixed").touch()
    for how, ran in [({"resumes": runner.SAME_INPUTS}, ["b"]), ({"resumes": runner.SAME_INPUTS}, []), ({}, ["a", "b"]),
                     ({"resumes": runner.ANY_INPUTS, "inputs": "2"}, []),
                     ({"resumes": runner.SAME_INPUTS, "inputs": "2"}, ["a", "b"])]:
        report = machine.run(phase, **how)
        assert (machine.ran(), report.n_passed, report.finish()) == (["+plain", *ran], 2, 0)


FILES = {"tests/mount/test_a.py": "", "tests/mount/test_b.py": "from test_a import x", "tests/lib/helper.py": "",
         "tests/mount/test_c.py": 'read("README.md", environ["ROUNDS"])', "README.md": "", "fs/main.c": "",
         "tests/golden/a.bin": "", "tests/runner/plan.py": "", "build/program": "", "build/log": ""}
TESTS = {"a": "mount/test_a.py", "b": "mount/test_b.py", "c": "mount/test_c.py", "u": "unit/test_u", "l": "lint/lint"}


@pytest.mark.parametrize("change, repeated", [
    ("tests/mount/test_a.py", "abl"), ("tests/mount/test_b.py", "bl"), ("tests/lib/helper.py", "abcl"),
    ("README.md", "cl"), ("fs/main.c", "l"), ("tests/golden/a.bin", "abcul"), ("tests/runner/plan.py", "l"),
    ("build/program", "abcul"), ("build/log", ""), ("ROUNDS", "abcul"), ("UNREAD", "")])
def test_the_inputs_of_a_test_are_what_it_may_read(tmp_path, monkeypatch, change, repeated):
    def inputs():
        tree = sources.Tree(tmp_path)
        return {name: tree.inputs(test, ["command"], [tmp_path / "build/program"]) for name, test in TESTS.items()}

    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
        os.utime(tmp_path / name, (1, 1))
    before = inputs()
    if change in FILES:
        (tmp_path / change).write_text(FILES[change] + "\n")
    else:
        monkeypatch.setenv(change, "another value")
    assert "".join(name for name, after in inputs().items() if after != before[name]) == repeated


@pytest.mark.real_time
def test_the_table_of_times_takes_passes_and_keeps_other_rows(machine, capsys):
    path = machine.directory / "times.tsv"
    path.write_text("1\t1\tplain/gone\n2\t2\tplain/fails\n99\t99\tplain/passes\n")
    report = machine.run(machine.phase("plain", {"passes": "sleep 0.3", "fails": "false", "new": "false"}))
    labels = {"plain/passes", "plain/fails", "plain/new"}
    assert times.write(Record(machine.directory / "record"), labels, path) == ["plain/new"]
    rows = times.read(path)
    assert list(rows) == ["build/plain/programs", "plain/fails", "plain/passes"]
    assert rows["plain/fails"] == (2, 2) and 0.3 <= rows["plain/passes"].seconds < 99

    for result in report.results:
        result.cpu_seconds = 14 if result.job.label == "plain/fails" else 9
    report.print_costs(rows)
    assert capsys.readouterr().out.endswith("Tests without a row in times.tsv: 1. The costliest: plain/new\n"
                                            "Slower than in times.tsv: plain/fails, 14 s CPU instead of 2\n")


@pytest.mark.real_time
def test_the_soak_lets_a_test_finish_names_the_rest_and_continues(machine, monkeypatch, capsys):
    real_time = time.monotonic
    monkeypatch.setattr(time, "monotonic", lambda: real_time() + 40 * (machine.directory / "late").exists())
    phases = (machine.phase("one", {"a": "touch late; sleep 0.3", "b": "true"}, slowdown=10),
              machine.phase("two", {"c": "true", "d": "echo '# skipped: d'; exit"}))

    assert machine.soak(*phases, minutes=0.5) == (["a"], 0)
    assert ("one: 1 of 2 files passed\n  no pass since 0.1: b\n"
            "two: 0 of 2 files passed\n  no pass since 0.1: all\n") in capsys.readouterr().out
    assert machine.soak(*phases) == (["b", "c", "d"], 0)
    assert "one: 2 of 2 files passed\ntwo: 1 of 2 files passed\n  skipped: d\n" in capsys.readouterr().out
    assert machine.soak(*phases) == ([], 0)


def test_the_soak_repeats_a_failure_last_and_remembers_it(machine, capsys):
    flaky = machine.phase("one", {"a": "test -e fixed", "b": "true"})
    assert machine.soak(flaky) == (["a", "b"], 1)
    assert "  failed: a\n" in capsys.readouterr().out
    assert machine.soak(flaky, machine.phase("two", {"c": "true"})) == (["c", "a"], 1)

    (machine.directory / "fixed").touch()
    assert machine.soak(flaky) == (["a"], 0)
    assert "  passed after a failure: a\n" in capsys.readouterr().out


def test_after_a_change_the_soak_begins_with_what_has_gone_longest_without_a_pass(machine):
    a, b, c, d = (machine.phase(name, {name: "false" if name == "c" else "true"}) for name in "abcd")
    machine.soak(b, tree_id="1")
    machine.soak(a, c, tree_id="2")
    assert machine.soak(a, b, c, d, tree_id="3")[0] == ["c", "d", "b", "a"]
