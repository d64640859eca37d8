"""test_runner.py - a hang and a sanitizer's report fail a run, and the pool keeps the load on its jobs fixed."""
import os
import shutil
import signal
import subprocess
import sys

import pytest

import kvtest
from pool import TIMED_OUT, Job, Lane, Pool, Run
from report import Report
from sanitizers import OPTIONS

# Each fault comes before "ready". The process then waits, as a node does until its test kills it.
PLANTED = r"""
#include <limits.h>
#include <pthread.h>
#include <signal.h>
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
    for (int i = 0; strcmp(argv[1], "leak") == 0 && i < 100; i++)
        freed = malloc(1);
    if (strcmp(argv[1], "leak") == 0 || strcmp(argv[1], "exit") == 0)
        return signal(SIGCHLD, SIG_IGN) == SIG_ERR;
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


def job(directory, label, command, **how):
    return Job(label, command, directory / f"{label}.log", **how)


def run_all(directory, on_result, *jobs):
    pool = Pool(directory, on_result)
    pool.add(*jobs)
    pool.run()


def run(directory, command, limit_s=300):
    report = Report()
    run_all(directory, report.add, job(directory, "test", command, limit_s=limit_s))
    return report


def planted_node(directory, sanitizers, fault, name="node"):
    if not shutil.which("clang-22"):
        kvtest.unavailable("clang-22")
    subprocess.run(["clang-22", "-x", "c", "-", f"-fsanitize={sanitizers}", "-o", directory / name], input=PLANTED,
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


@pytest.mark.parametrize("fault, n_failures", [("exit", 0), ("leak", 1)])
def test_a_program_that_ignores_sigchld_fails_only_if_it_leaks(tmp_path, fault, n_failures):
    failures = run(tmp_path, planted_node(tmp_path, "address,undefined", fault)).failures
    assert ["leaked in" in failure for failure in failures] == [True] * n_failures


def test_a_node_under_tsan_starts_no_symbolizer_and_its_report_names_functions(tmp_path, monkeypatch):
    symbolizer = tmp_path / "llvm-symbolizer"
    symbolizer.write_text(f'#!/bin/sh\ntouch "{tmp_path}/started"\nexec llvm-symbolizer-22 "$@"\n')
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


@pytest.mark.real_time
def test_a_hang_is_a_failure_even_if_the_test_then_exits_as_passed(tmp_path):
    report = run(tmp_path, ["sh", "-c", "trap 'exit 0' TERM; echo ok it works; sleep 300"], limit_s=0.5)
    assert "test: timed out" in report.failures[0]
    assert report.finish() == 1


# Its kvfs is in another session, and stopped. No signal ends the wait for the flush of a file that is being closed.
STUCK_TEST = """
import pathlib, sys
import kvtest
config, path = sys.argv[1:]
mount = kvtest.Mount(config, path, prefix=["setsid"])
pathlib.Path("pid").write_text(str(mount.proc.pid))
with open(mount.path / "file", "wb", buffering=0) as file:
    file.write(b"data")
    mount.sigstop()
    kvtest.wait_until(lambda: kvtest.is_frozen(mount.proc.pid), 60, "kvfs has stopped")
    pathlib.Path("stuck").touch()
"""


@pytest.mark.root
def test_a_job_that_waits_for_its_own_mount_is_ended_and_other_mounts_stay(cluster, mount, tmp_path, monkeypatch):
    monkeypatch.setattr("pool.GRACE_S", 0.2)
    monkeypatch.setenv("PYTHONPATH", os.path.dirname(kvtest.__file__))
    own = tmp_path / "mnt"
    stuck = Run(job(tmp_path, "test", [sys.executable, "-c", STUCK_TEST, cluster.config_path, own]), tmp_path, False)
    try:
        kvtest.wait_until((tmp_path / "stuck").exists, 60, "the job closes its file")
        stuck.deadline = 0
        assert kvtest.wait_until(stuck.poll, 60, "the job has ended").error == TIMED_OUT
    finally:
        os.kill(int((tmp_path / "pid").read_text()), signal.SIGKILL)
        subprocess.run(["umount", "--lazy", own], check=True)
    (mount.path / "other").write_text("still mounted")


@pytest.mark.real_time
def test_a_spare_job_yields_to_timed_ones_and_its_limit_begins_after_them(tmp_path):
    results = []
    run_all(tmp_path, results.append,
            job(tmp_path, "timed", ["sh", "-c", "until [ -e begun ]; do sleep 0.05; done; sleep 1; nice"]),
            job(tmp_path, "spare", ["sh", "-c", "nice; touch begun; sleep 300"], limit_s=0.3, lane=Lane.SPARE))
    assert [(result.job.label, result.error) for result in results] == [("timed", ""), ("spare", "timed out")]
    assert [int(result.output) for result in results] == [os.nice(0), min(os.nice(0) + 10, 19)]


@pytest.mark.parametrize("n_timed", [0, 1])
def test_a_build_yields_only_to_timed_jobs(tmp_path, n_timed):
    run_all(tmp_path, lambda _: None, job(tmp_path, "build", ["nice"], lane=Lane.BUILD),
            *[job(tmp_path, "timed", ["true"])] * n_timed)
    assert int((tmp_path / "build.log").read_text()) == min(os.nice(0) + 10 * n_timed, 19)


def waves(directory, **jobs):
    """Returns the names of the jobs that start together, if they also end together. jobs: (lane, width, seconds)."""
    pool, found = Pool(directory, None), []
    pool.add(*(job(directory, name, ["sleep", "300"], lane=lane, width=width, expected_s=seconds)
               for name, (lane, width, seconds) in jobs.items()))
    while pool.waiting:
        pool.start_jobs()
        found.append("".join(sorted(run.job.label for run in pool.running)))
        pool.abandon()
    return found


def test_each_job_limits_the_width_of_its_lane_and_the_longest_start_first(tmp_path):
    assert waves(tmp_path, **{name: (Lane.TIMED, 3, i) for i, name in enumerate("abcde")}) == ["cde", "ab"]
    assert waves(tmp_path, a=(Lane.TIMED, 2, 9), b=(Lane.TIMED, 2, 8), c=(Lane.TIMED, 6, 7), d=(Lane.TIMED, 6, 6),
                 e=(Lane.SPARE, 2, 1)) == ["cde", "ab"]


def test_spare_jobs_start_after_the_builds_and_some_jobs_run_alone(tmp_path):
    assert waves(tmp_path, a=(Lane.ALONE, 2, 99), b=(Lane.ALONE, 1, 98), c=(Lane.ALONE, 2, 97), s=(Lane.SPARE, 2, 9),
                 t=(Lane.TIMED, 6, 1), x=(Lane.BUILD, 1, 1), y=(Lane.BUILD, 1, 1)) == ["tx", "y", "s", "ac", "b"]
