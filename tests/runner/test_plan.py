"""test_plan.py - each test belongs to a tier, no run of 0.8.0's CI is lost, and a release needs both tiers."""
import collections
import fnmatch
import json
import os
import re
import subprocess
import sys

import pytest

import elapsed
import kvtest
import plan
import release
import scratch
import sources
import tiers
from builds import PLAIN, ROOT
from times import UNKNOWN, Row

UNDIVIDED_CI = "9cf2ea96"  # 0.8.0, whose CI ran everything for every change
LIST_ITS_RUNS = """
import json, plan, sys
print(json.dumps([(phase.label, test, phase.variables) for phase in (*plan.default(), *plan.rest())
                  for test in phase.select(sys.argv[1:], "")]))
"""


@pytest.fixture(scope="module")
def tests():
    """Those of the plain build, as meson lists them."""
    return list(PLAIN.tests())


def runs(phases, tests):
    """Returns the phase of each label."""
    found = [(phase.label_of(test), phase) for phase in phases
             for test in phase.select(phase.build.test_names(tests), "")]
    assert [label for label, n in collections.Counter(label for label, _ in found).items() if n > 1] == []
    return dict(found)


def with_one_seed(variables):
    """KVTEST_SEED has replaced SEED, and four variables that 0.8.0 always set to 1."""
    variables = dict(variables)
    for name in "NEMESIS_SEED", "BANK_SEED", "RENAME_SEED", "DISK_SEED":
        assert variables.pop(name, 1) == 1
    if "SEED" in variables:
        variables["KVTEST_SEED"] = variables.pop("SEED")
    return variables


def test_each_test_runs_in_a_tier_or_only_on_request(tests):
    covered = {label.partition("/")[2] for label in runs([*plan.default(), *tiers.both()], tests)}
    assert set(tests) - covered == set(plan.ON_REQUEST)
    assert {str(path.relative_to(ROOT / "tests")) for path in ROOT.glob("tests/*/test_*.py")} <= set(tests)


def test_each_run_of_the_undivided_ci_belongs_to_a_tier_or_repeats_one_under_asan(tests, tmp_path):
    if not release.in_history(UNDIVIDED_CI):
        kvtest.unavailable(f"commit {UNDIVIDED_CI} in git history")
    archive = subprocess.check_output(["git", "archive", f"{UNDIVIDED_CI}:tests/runner"], cwd=ROOT)
    subprocess.run(["tar", "-x"], input=archive, cwd=tmp_path, check=True)
    old_runs = json.loads(subprocess.check_output([sys.executable, "-c", LIST_ITS_RUNS, *plan.ASAN.test_names(tests)],
                                                  cwd=tmp_path))
    first = runs(tiers.first_with_real_time(), tests)  # the next test shows that the tiers share these
    now = runs([plan.QUICK, *tiers.second()], tests) | first
    lost = []
    for name, test, old_variables in old_runs:
        variables = with_one_seed(old_variables)
        if name == "plain" and plan.matches(test, ("fuzz/*", *plan.UPGRADES, plan.DOWNLOAD)):
            continue  # that build had no fuzzers, and that plan does not know of newer tests with a release's programs
        if test == "mount/test_parity_faults.py":
            continue  # it is newer too, and has cases only for the soak
        if name == "upgrade":  # from 0.7.0 then, and from the previous release now
            variables = plan.FIXED_SEEDS
        is_repeat = name == "plain" and plan.matches(test, ("unit/*", *plan.SHORT)) and f"asan/{test}" in first
        phase = now.get(f"{name}/{test}")
        if not (variables.items() <= phase.variables.items() if phase else is_repeat):
            lost.append(f"{name}/{test}")
    assert len(old_runs) > len(tests) and lost == []


def test_what_needs_real_time_runs_in_the_second_tier_on_the_same_build_and_all_else_in_the_first(tests):
    def collected(options):
        command = [sys.executable, "-m", "pytest", "--collect-only", "-q", *(f"tests/{test}" for test in partly)]
        output = subprocess.check_output(command, cwd=ROOT, env=os.environ | {"PYTEST_ADDOPTS": options}, text=True)
        return re.findall(r"^tests/(\S+)::(.*)", output, re.M)

    def cases(phase, test):
        options = phase.variables.get("PYTEST_ADDOPTS", plan.WITHOUT_SOAK)
        variables = str({**phase.variables, "PYTEST_ADDOPTS": ""})
        names = [name for file, name in selected[options] if file == test] if test in partly else ["all"]
        assert names, f"pytest would find nothing to run in {test}"
        return [(phase.label.removesuffix(plan.REAL_TIME), phase.build.directory, variables, test, it) for it in names]

    def all_cases(phases):
        return sorted(case for label, phase in runs(phases, tests).items()
                      for case in cases(phase, label.partition("/")[2]))

    whole, partly = elapsed.declared()
    selected = {it: collected(it) for it in (plan.WITHOUT_SOAK, plan.WITHOUT_REAL_TIME, plan.ONLY_REAL_TIME)}
    first = all_cases([*plan.default(), *tiers.first()])
    moved = all_cases([phase for phase in tiers.second() if phase.label.endswith(plan.REAL_TIME)])
    assert sorted(first + moved) == all_cases([plan.QUICK, *tiers.first_with_real_time()])
    assert moved and not [case for case in first if case[3] in whole or case[3:] in selected[plan.ONLY_REAL_TIME]]


def test_no_test_builds_a_release_within_its_own_time_limit():
    """It would wait for the queue's build of that release, which has a low priority."""
    outside_soak = re.compile(r"(?<!mark\.soak\n)@with_previous_release|pytestmark = .*with_previous_release")
    with_release = [f"compat/{path.name}" for path in ROOT.glob("tests/compat/test_*.py")
                    if outside_soak.search(path.read_text())]
    without_build = [test for phase in tiers.both() if not phase.before for test in phase.select(with_release, "")]
    assert len(with_release) > 0 and without_build == []


def test_the_parts_of_the_seeds_leave_none_out():
    commands = [test["cmd"] for name, test in PLAIN.tests().items() if name == plan.FIRST_SEEDS or
                plan.matches(name, (plan.MORE_SEEDS,))]
    seeds = sorted(seed for _, first, count, *_ in commands for seed in range(int(first), int(first) + int(count)))
    last = re.search(r"^LAST_SEED = (\d+)", (ROOT / "tests/whole/test_planted.py").read_text(), re.M)[1]
    assert seeds == list(range(1, int(last) + 1))


def test_a_version_that_is_no_release_yet_needs_both_tiers(monkeypatch):
    assert list(sources.releases().items()) == [(known.name, known.commit) for known in release.RELEASES]
    assert subprocess.check_output([kvtest.KVNODE, "--version"], text=True).split()[1] == sources.version()
    for version, tier in (release.RELEASES[-1].name, "1"), ("99.0.0", "both"):
        monkeypatch.setattr(sources, "version", lambda version=version: version)
        assert tiers.due() == tier


def test_the_first_tier_adds_the_most_recently_changed_tests_that_fit_and_need_no_real_time(tests, monkeypatch):
    changed = ["mount/test_basic.py", "lib/kvtest.py", "node/test_expiry.py", "node/test_watch.py", "node/test_big.py",
               "node/test_cli.py", "node/test_disk.py"]
    monkeypatch.setattr(elapsed, "findings", lambda path: ["it sleeps"] * (path.name == "test_expiry.py"))
    monkeypatch.setattr(sources, "changed_tests", lambda: changed)
    times = {"plain/node/test_watch.py": Row(0, tiers.RECENT_CPU_S - UNKNOWN.cpu_seconds),
             "plain/node/test_big.py": Row(0, UNKNOWN.cpu_seconds + 1)}
    added = runs([*plan.default(), *tiers.first_alone(tests, times)], tests).keys()
    assert added - runs([*plan.default(), *tiers.first()], tests).keys() == {
        "changed/lint/lint", "plain/node/test_watch.py", "plain/node/test_cli.py"}


def test_the_jobs_of_the_workflow_add_up_to_both_tiers(tests):
    parts = re.search(r"part: \[(.*)\]", (ROOT / ".github/workflows/ci.yml").read_text())[1].split(", ")
    parts.remove("default")
    phases = [phase for part in parts for phase in tiers.both(part)]
    assert runs(phases, tests).keys() == runs(tiers.both(), tests).keys()


def test_the_default_run_names_only_tests_that_exist(tests):
    assert [pattern for pattern in (*plan.DEFAULT, *plan.LONG_UNIT) if not fnmatch.filter(tests, pattern)] == []


def test_the_soak_runs_the_cases_sanitized_and_on_other_platforms(tests, tmp_path):
    labels = runs(plan.soak(1, 60, tmp_path), tests)
    for name in "asan", "tsan", "user", "six-nodes", "linux-6.1":
        assert f"{name}/cases/test_cases.py" in labels


@pytest.mark.parametrize("is_usable", [True, False])
def test_only_the_added_tests_that_need_no_disk_run_in_memory(tmp_path, monkeypatch, is_usable):
    def in_memory(phases):
        tests = "node/test_disk.py", "node/test_kv.py", "node/test_watch.py", plan.FAULT_RUN
        return {phase.label_of(test) for phase in phases for test in phase.select(tests, "")
                if "TMPDIR" in phase.variables_of(test)}

    monkeypatch.setattr(scratch, "is_usable", lambda _: is_usable)
    assert in_memory(tiers.both()) == ({"plain/node/test_watch.py", "asan/node/test_kv.py"} if is_usable else set())
    soak_checks = [phase for phase in plan.soak(1, 60, tmp_path) if phase.label != "coverage"]
    assert in_memory([*plan.default(), *soak_checks]) == set()


def test_a_machine_with_little_memory_or_no_tmpfs_uses_its_disk(tmp_path, monkeypatch):
    assert not scratch.is_usable(tmp_path / "missing")
    monkeypatch.setattr(scratch, "available_memory", lambda: scratch.MIN_FREE_BYTES - 1)
    assert scratch.in_memory() == {}
