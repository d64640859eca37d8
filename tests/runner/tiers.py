"""tiers.py - what CI adds to the default run. The first tier runs for every change, and both before a release.

As a program, it checks that no test of the first tier depends on elapsed time. tests/lint.sh runs it."""
import dataclasses
import sys

import elapsed
import plan
import scratch
import sources
from builds import ASAN, PLAIN, TSAN
from plan import (CASES, DEFAULT, DOWNLOAD, EXPLORER, FAULT_RUN, FIRST_SEEDS, ON_REQUEST, SHORT_SCRIPTS, UPGRADES,
                  WITHOUT_SOAK, Phase, mount_tests, on_platform, sanitized, tests_of, with_variables)
from times import UNKNOWN

LINT = "lint/lint"
# Where the mount would like to know its callers.
IN_CONTAINER = (EXPLORER, *mount_tests("identity coherence hard_links append writeback failed_writes locks acl"),
                *mount_tests("async_dio open_files preimages"))
# Where threads hand work to each other: requests, locks, write-behind, exclusive mounts, reloads and transfers.
# The transfers are those of multipart and patches. node/test_big.py would nearly double the slice's processor time.
THREADED = (*tests_of("node", "key_operations"), *tests_of("s3", "multipart small_nodes"),
            *mount_tests("basic exclusive locks patches queued_calls random_reads restart writebehind"))
# Each takes half a minute or more there, and is left to the soak. CI runs them on the plain build.
LONG_UNDER_ASAN = "unit/test_power", "unit/test_repair", *mount_tests("files hard_links")
# Each runs the Kubernetes plugin and provisioner together. The soak sanitizes all of csi/.
DRIVER_SLICE = tests_of("csi", "random volumes")
# The part of the first tier that needs no phase of its own.
ALWAYS_PLAIN = ("compat/*", "runner/*", "whole/*", "node/test_power_cut.py", "package/test_installers.py",
                "lint/tidy", "lint/layers", "lint/test_*")
# They stay in the first tier, although they depend on elapsed time.
MAY_TAKE_TIME = FAULT_RUN, "node/test_power_cut.py", "unit/test_power", "compat/*"
SAMPLES = "lint/test_elapsed.py"  # its texts are meant to be found
ROLLING_UPGRADES = tests_of("compat", "upgrade reload compressed features sharded wait_upgrade")
EXPLORER_MODES = {"behind": ("behind", 4), "race-behind": ("race-behind", 4),
                  "hard": ("hard", 2), "restart": ("restart", 2),
                  "exclusive": ("exclusive exclusive-behind", 2), "evict": ("turns+evict", 2)}  # with their sequences
RECENT_CPU_S = 400  # what the first tier spends on tests of the second, if it runs without that


def due():
    """Raising the version begins a release, and adding it to the compatibility tests ends that."""
    return "1" if sources.version() in sources.releases() else "both"


def plain(patterns, excluded):
    return Phase("plain", PLAIN, patterns, (*DEFAULT, *ON_REQUEST, *excluded),
                 with_variables(EXPLORE_SEQUENCES=6, PYTEST_ADDOPTS=WITHOUT_SOAK))


def upgrades(patterns, excluded=()):
    return Phase("upgrade", PLAIN, patterns, excluded, with_variables(PYTEST_ADDOPTS=WITHOUT_SOAK),
                 before=plan.BUILD_RELEASE)


def in_memory(*phases):
    variables = scratch.in_memory()
    return [dataclasses.replace(phase, scratch_variables=variables) for phase in phases]


def first_with_real_time():
    return in_memory(
        plain(ALWAYS_PLAIN, UPGRADES),
        upgrades(ROLLING_UPGRADES),
        sanitized("asan", ASAN, ("unit/*", "fuzz/*", FIRST_SEEDS, *SHORT_SCRIPTS, *DRIVER_SLICE), LONG_UNDER_ASAN,
                  FUZZ_RUNS=2000, FUZZ_SECONDS=0, KVFS_SIM_COUNT=4),
        Phase("plain", PLAIN, (FAULT_RUN,), variables=with_variables(NEMESIS_SECONDS=40, NEMESIS_PAUSE_MS=150)),
        *(on_platform(name, (CASES,), PYTEST_ADDOPTS=WITHOUT_SOAK) for name in ("host", "container")))


def first():
    return [plan.without_real_time(phase) for phase in first_with_real_time()]


def second():
    """A test that is named nowhere runs here on the plain build, so no new one is left out."""
    not_under_asan = Phase("plain", PLAIN, LONG_UNDER_ASAN, plan.QUICK.select(LONG_UNDER_ASAN, ""),
                           jobs=plan.SHORT_JOBS)
    return [not_under_asan, *map(plan.only_real_time, (plan.QUICK, *first_with_real_time())), *in_memory(
        plain(("*",), (*ALWAYS_PLAIN, *SHORT_SCRIPTS, "unit/*", FAULT_RUN, CASES, DOWNLOAD)),
        upgrades((*UPGRADES, DOWNLOAD), ROLLING_UPGRADES),
        *(Phase(label, PLAIN, (EXPLORER,), variables=with_variables(EXPLORE_MODE=mode, EXPLORE_SEQUENCES=n))
          for label, (mode, n) in EXPLORER_MODES.items()),
        on_platform("container", IN_CONTAINER, KVTEST_SEED=2, EXPLORE_SEQUENCES=3),
        on_platform("writebehind", (CASES,), PYTEST_ADDOPTS=WITHOUT_SOAK),
        sanitized("asan", ASAN, (FAULT_RUN,)),
        sanitized("tsan", TSAN, (*THREADED, *DRIVER_SLICE)))]


def both(part=None):
    return [dataclasses.replace(phase, parts=(part,) if part else plan.PARTS) for phase in (*first(), *second())]


def quick_lint():
    return Phase("changed", PLAIN, (LINT,), variables={"LINT_TIDY_SINCE": sources.last_release()[1]})


def uses_of_time(test):
    """Returns why the first tier cannot run it. The cases are programs of their own."""
    paths = sorted(elapsed.TESTS.glob("cases/*.py")) if plan.matches(test, (CASES,)) else [elapsed.path_of(test)]
    return [found for path in paths if not plan.matches(test, (*MAY_TAKE_TIME, SAMPLES)) and path.name != "common.py"
            for found in elapsed.findings(path)]


def first_alone(tests, times):
    """Adds a quicker lint, and the most recently changed of the second tier's tests that need neither a further build
    nor real time."""
    phases = [plan.without_real_time(phase) for phase in second() if phase.label in ("plain", "upgrade")]
    labels = {test: phase.label_of(test) for phase in phases for test in phase.select(tests, "")}
    recent, left_s = [], RECENT_CPU_S
    for test in sources.changed_tests():
        cost_s = times.get(labels.get(test), UNKNOWN).cpu_seconds
        needs_build = plan.matches(test, ("sim/*", DOWNLOAD))
        if test in labels and not needs_build and cost_s <= left_s and not uses_of_time(test):
            recent.append(test)
            left_s -= cost_s
    return [*first(), quick_lint(),
            *(dataclasses.replace(phase, patterns=tuple(phase.select(recent, ""))) for phase in phases)]


def lint():
    tests = {test for phase in (*plan.default(), *first()) for test in phase.select(elapsed.all_tests(), "")}
    found = [line for test in sorted(tests) for line in uses_of_time(test)]
    print(f"{'not ok' if found else 'ok'} no test of the first tier depends on elapsed time", *found, sep="\n    ")
    return bool(found)


if __name__ == "__main__":
    sys.exit(lint())
