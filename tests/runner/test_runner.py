"""test_runner.py - a hang and a sanitizer's report fail a run, and the soak continues where it has stopped."""
import dataclasses
import fnmatch
import os
import re
import shutil
import subprocess
import sys
import time

import pytest

import kvtest
import plan
import scratch
import soak
from builds import Build
from plan import Phase
from pool import Job, Lane, Pool
from report import Report
from runner import Runner
from sanitizers import OPTIONS

# Each fault comes before "ready". The process then waits, as a node does until its test kills it.
PLANTED = r"""
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* TSan remembers four accesses to each 8 bytes, so those to a neighbour could displace the racing one. */
static _Alignas(8) int shared, order;

static void *count(void *unused)
{
    shared++;
    __atomic_store_n(&order, 1, __ATOMIC_RELAXED); /* which does not order the accesses to `shared` */
    return unused;
}

int main(int argc, char **argv)
{
    char *volatile freed = malloc(1);
    pthread_t thread;

    free(freed);
    if (strcmp(argv[1], "use-after-free") == 0)
        *freed = 1;
    if (strcmp(argv[1], "overflow") == 0)
        shared = INT_MAX - 1 + argc;
    if (strcmp(argv[1], "race") == 0 && pthread_create(&thread, NULL, count, NULL) == 0) {
        while (__atomic_load_n(&order, __ATOMIC_RELAXED) == 0)
            usleep(1000);
        shared++;
    }
    puts("ready");
    fflush(stdout);
    pause();
}
"""
# Like most tests, it neither reads its node's log nor checks how the node has ended.
CARELESS_TEST = """
import subprocess, sys
node = subprocess.Popen(sys.argv[1:], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
node.stdout.readline()
node.kill()
print("ok it works")
"""


def job(directory, label, command, limit_s=300, lane=Lane.TIMED):
    return Job(label, command, "", directory / f"{label}.log", 0, limit_s, lane)


def run(directory, command, limit_s=300):
    report = Report()
    Pool(directory, 1, report.add).run([job(directory, "test", command, limit_s)])
    return report


def planted_node(directory, sanitizers, fault, name="node"):
    if not shutil.which("clang"):
        kvtest.unavailable("clang")
    subprocess.run(["clang", "-x", "c", "-", f"-fsanitize={sanitizers}", "-o", directory / name], input=PLANTED,
                   text=True, check=True)
    return [sys.executable, "-c", CARELESS_TEST, directory / name, fault]


@pytest.mark.parametrize("sanitizers, fault, finding", [("address,undefined", "use-after-free", "heap-use-after-free"),
                                                        ("address,undefined", "overflow", "undefined-behavior"),
                                                        ("thread", "race", "data race")])
def test_a_report_fails_a_test_that_has_passed(tmp_path, sanitizers, fault, finding):
    report = run(tmp_path, planted_node(tmp_path, sanitizers, fault))
    assert report.n_passed == 1
    assert len(report.failures) == 1 and finding in report.failures[0]
    assert finding in (tmp_path / "test.log").read_text()
    assert report.finish() == 1


@pytest.mark.parametrize("sanitizers", ["address,undefined", "thread"])
def test_a_killed_process_without_a_report_is_no_failure(tmp_path, sanitizers):
    assert run(tmp_path, planted_node(tmp_path, sanitizers, "none")).finish() == 0


def test_a_node_under_tsan_starts_no_symbolizer_and_its_report_names_functions(tmp_path, monkeypatch):
    symbolizer = tmp_path / "llvm-symbolizer"
    symbolizer.write_text(f'#!/bin/sh\ntouch "{tmp_path}/started"\nexec llvm-symbolizer "$@"\n')
    symbolizer.chmod(0o755)
    monkeypatch.setitem(OPTIONS, "TSAN_OPTIONS", f"{OPTIONS['TSAN_OPTIONS']}:external_symbolizer_path='{symbolizer}'")
    for name, starts_symbolizer in ("kvnode", False), ("kvfs", True):
        report = run(tmp_path, planted_node(tmp_path, "thread", "race", name))
        assert (tmp_path / "started").exists() == starts_symbolizer
        assert "data race" in report.failures[0] and " main" in report.failures[0]
        assert "#0 count " in (tmp_path / "test.log").read_text()


def test_an_unfinished_report_is_a_failure(tmp_path):
    report = run(tmp_path, ["sh", "-c", 'echo "==1==ERROR: Addr" >"${ASAN_OPTIONS##*log_path=}.1"; echo ok it works'])
    assert "an unfinished sanitizer report: 1 ERROR: Addr" in report.failures[0]


def test_a_hang_is_a_failure_even_if_the_test_then_exits_as_passed(tmp_path):
    report = run(tmp_path, ["sh", "-c", "trap 'exit 0' TERM; echo ok it works; sleep 300"], limit_s=0.5)
    assert "test: timed out" in report.failures[0]
    assert report.finish() == 1


def test_timed_jobs_run_a_fixed_number_at_a_time(tmp_path, monkeypatch):
    """Each waits until the pool has started all that it allows, and has looked for more."""
    report, counts = Report(), []
    pool = Pool(tmp_path, 2, report.add)
    collect = pool.collect

    def count_and_collect():
        counts.append(len(pool.running))
        if len(counts) == 30:
            (tmp_path / "go").touch()
        return collect()

    monkeypatch.setattr(pool, "collect", count_and_collect)
    pool.run(job(tmp_path, str(i), ["sh", "-c", "until [ -e go ]; do sleep 0.05; done; echo ok"]) for i in range(5))
    assert counts[:30] == [2] * 30 and max(counts) == 2


def test_a_spare_job_yields_to_timed_ones_and_its_limit_begins_after_them(tmp_path):
    results = []
    Pool(tmp_path, 1, results.append).run([
        job(tmp_path, "timed", ["sh", "-c", "until [ -e begun ]; do sleep 0.05; done; sleep 1; nice"]),
        job(tmp_path, "spare", ["sh", "-c", "nice; touch begun; sleep 300"], limit_s=0.3, lane=Lane.SPARE)])
    assert [(result.job.label, result.error) for result in results] == [("timed", ""), ("spare", "timed out")]
    assert [int(result.output) for result in results] == [os.nice(0), min(os.nice(0) + 10, 19)]


@dataclasses.dataclass(frozen=True)
class ShellBuild(Build):
    """Has one test, and notes in a file when it is compiled."""
    compiler: str = "true"
    test: str = "true"

    def setup_command(self):
        return ["true"]

    def compile_command(self, tests):
        return ["sh", "-c", f"touch '{self.path}.built'; {self.compiler}"]

    def tests(self):
        return {"unit/a": {"name": "a", "cmd": ["sh", "-c", f"{self.test}; echo ok a"], "env": {}, "priority": 0,
                           "timeout": 60}}


@pytest.mark.parametrize("compiler, n_passed, failures", [("true", 2, []),
                                                          ("false", 1, ["FAILED the build for second"])])
def test_the_next_build_begins_beside_the_tests_and_its_failure_counts_once(tmp_path, compiler, n_passed, failures):
    first = ShellBuild(str(tmp_path / "first"), (), test=f"until [ -e '{tmp_path}/second.built' ]; do sleep 0.05; done")
    second = ShellBuild(str(tmp_path / "second"), (), compiler=compiler)
    runner = Runner("", "--full")
    runner.run([Phase("first", first, ("*",), jobs=2), Phase("second", second, ("*",), jobs=1)])
    assert (runner.report.n_passed, runner.report.failures) == (n_passed, failures)


@dataclasses.dataclass
class ShellPhase:
    label: str
    scripts: dict
    jobs: int = 1
    after: tuple = ()


class ShellRunner:
    """Stands in for the builds: its tests are shell commands, which note in `ran` that they have started."""

    def __init__(self, directory):
        self.directory, self.report = directory, Report()

    @staticmethod
    def select(phase):
        return list(phase.scripts)

    def prepare(self, phase, tests):
        return [job(self.directory, f"{phase.label}/{test}",
                    ["sh", "-c", f"cd '{self.directory}'; echo {test} >>ran; {phase.scripts[test]}"]) for test in tests]


def run_soak(directory, phases, minutes=0):
    """Returns the tests that it has started, its exit status and its seed."""
    (directory / "ran").write_text("")
    runner, record = ShellRunner(directory), soak.Record(directory / "record")
    one = soak.Soak(runner, record, lambda *_: phases, lambda *_: [])
    one.run(minutes)
    status = runner.report.finish(is_anything_due=not one.is_complete())
    return (directory / "ran").read_text().split(), status, record.seed


def test_the_soak_lets_a_test_finish_names_the_rest_and_continues(tmp_path, monkeypatch, capsys):
    real_time = time.monotonic
    monkeypatch.setattr(time, "monotonic", lambda: real_time() + 120 * (tmp_path / "late").exists())
    phases = [ShellPhase("one", {"a": "touch late; sleep 0.3; echo ok a", "b": "echo ok b"}),
              ShellPhase("two", {"c": "echo ok c", "d": "echo '# skipped: d'"})]

    ran, status, seed = run_soak(tmp_path, phases, minutes=1)
    assert (ran, status) == (["a"], 0)
    assert ("one: 1 of 2 files passed\n  not run yet: b\n"
            "two: 0 of 2 files passed\n  not run yet: all\n") in capsys.readouterr().out

    assert run_soak(tmp_path, phases) == (["b", "c", "d"], 0, seed)
    assert "one: 2 of 2 files passed\ntwo: 1 of 2 files passed\n  skipped: d\n" in capsys.readouterr().out
    assert run_soak(tmp_path, phases) == ([], 0, seed)


def test_the_soak_repeats_a_failure_last_and_remembers_it(tmp_path, capsys):
    flaky = ShellPhase("one", {"a": "test -e fixed && echo ok a", "b": "echo ok b"})
    assert run_soak(tmp_path, [flaky])[:2] == (["a", "b"], 1)
    assert "  failed: a\n" in capsys.readouterr().out
    assert run_soak(tmp_path, [flaky, ShellPhase("two", {"c": "echo ok c"})])[:2] == (["c", "a"], 1)

    (tmp_path / "fixed").touch()
    assert run_soak(tmp_path, [flaky])[:2] == (["a"], 0)
    assert "  passed after a failure: a\n" in capsys.readouterr().out


def test_every_change_of_the_sources_has_its_own_record(tmp_path):
    def commit():
        for words in ["add", "."], ["-c", "user.name=test", "-c", "user.email=test@example.org", "commit", "-m", "x"]:
            subprocess.run(["git", *words], cwd=tmp_path, check=True, capture_output=True)

    subprocess.run(["git", "init", tmp_path], check=True, capture_output=True)
    source = tmp_path / "a.c"
    source.write_text("1")
    commit()
    ids = []
    for change in (lambda: None, lambda: source.write_text("2"), lambda: source.write_text("3"),
                   lambda: (tmp_path / "new.c").write_text("1"), lambda: (tmp_path / "new.c").write_text("2"), commit):
        change()
        ids.append(soak.working_tree_id(tmp_path))
        assert soak.working_tree_id(tmp_path) == ids[-1]
    assert len(set(ids)) == len(ids)


@pytest.mark.parametrize("is_usable", [True, False])
def test_only_the_added_tests_that_need_no_disk_run_in_memory(tmp_path, monkeypatch, is_usable):
    def in_memory(phases):
        tests = "node/test_disk.py", "node/test_kv.py", "node/test_watch.py", plan.FAULT_RUN
        return {f"{phase.label}/{test}" for phase in phases for test in phase.select(tests, "")
                if "TMPDIR" in phase.variables_of(test)}

    monkeypatch.setattr(scratch, "is_usable", lambda _: is_usable)
    assert in_memory(plan.rest()) == ({"plain/node/test_watch.py", "asan/node/test_kv.py"} if is_usable else set())
    soak_checks = [phase for phase in plan.soak(1, 60, tmp_path) if phase.label != "coverage"]
    assert in_memory([*plan.default(), *soak_checks]) == set()


def all_tests():
    top = plan.ROOT / "tests"
    return [*(str(path.relative_to(top)).removesuffix(".c") for pattern in ("*/test_*.py", "unit/test_*.c", "sim/*.c")
              for path in top.glob(pattern)), "whole/quick_seeds", plan.FIRST_SEEDS, "whole/more_seeds", "lint/lint"]


def selected(phases):
    return sorted((phase.label, test) for phase in phases for test in phase.select(all_tests(), ""))


def test_the_full_run_has_each_test_once_on_the_plain_build():
    full = [test for label, test in selected([*plan.default(), *plan.rest()]) if label in ("plain", "host", "upgrade")]
    assert sorted(full) == sorted(set(all_tests()) - set(plan.ON_REQUEST))


def test_the_default_run_names_only_tests_that_exist():
    assert [pattern for pattern in (*plan.DEFAULT, *plan.LONG_UNIT) if not fnmatch.filter(all_tests(), pattern)] == []


def test_the_jobs_of_the_workflow_add_up_to_the_rest():
    parts = re.search(r"part: \[(.*)\]", (plan.ROOT / ".github/workflows/ci.yml").read_text())[1].split(", ")
    parts.remove("default")
    assert selected(phase for part in parts for phase in plan.rest((part,))) == selected(plan.rest())


def test_a_machine_with_little_memory_or_no_tmpfs_uses_its_disk(tmp_path, monkeypatch):
    assert not scratch.is_usable(tmp_path / "missing")
    monkeypatch.setattr(scratch, "available_memory", lambda: scratch.MIN_FREE_BYTES - 1)
    assert scratch.in_memory() == {}
