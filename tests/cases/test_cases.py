"""Runs each program of this folder on two mounts of a new cluster. common.py describes their interface.

A case is the whole sequence that has once shown a bug. Never shorten one: what an earlier round leaves in the mount
can be what the bug needs."""
import os
import pathlib
import subprocess
import sys

import pytest

import elapsed
import kvtest
import platforms
from features.writebehind import hold
from ports import free_ports
from rig import Proxy

pytestmark = pytest.mark.root
HERE = pathlib.Path(__file__).parent
LIMIT_S = 300  # only catches a hang
EXIT_WRONG = 1


class WrongResult(AssertionError):
    pass


def kernel_limit(reason):
    return pytest.mark.xfail(raises=WrongResult, reason=reason)


MARKS = {
    "rwf_append": kernel_limit("the kernel does not pass RWF_APPEND and RWF_NOAPPEND on"),
    "writev_interleave": kernel_limit("the kernel splits a synchronous writev, and does not mark its last part"),
    "sigstop": pytest.mark.soak,
}
CASES = [pytest.param(path, id=path.stem,
                      marks=MARKS.get(path.stem, pytest.mark.real_time if elapsed.is_declared(path) else ()))
         for path in sorted(HERE.glob("*.py")) if path.stem not in ("common", "test_cases")]


def run_case(program, cluster, m, n):
    cluster.dir.chmod(0o755)  # some cases act as other users
    for mount in m, n:
        kvtest.wait_feed(mount.path, cluster.n)  # until then the kernel caches no names
    top = ""
    if platforms.NAME == "writebehind" and m in cluster.mounts:  # M defers until the case's first call on N recalls
        hold(m, top := "top")
    variables = {**os.environ, "M": str(m.path / top), "N": str(n.path / top), "M_PID": str(m.proc.pid)}
    run = subprocess.run([sys.executable, "-B", program], env=variables, stdin=subprocess.DEVNULL,
                         stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=LIMIT_S)
    if run.returncode == kvtest.EXIT_SKIPPED:
        kvtest.unavailable(run.stdout.strip())
    if run.returncode == EXIT_WRONG:
        raise WrongResult(run.stdout)
    assert run.returncode == 0, run.stdout


@pytest.mark.parametrize("program", CASES)
def test_case(cluster, make_mount, program):
    run_case(program, cluster, make_mount("allow_other"), make_mount("allow_other"))


def test_stale_name_after_link_with_a_late_feed(cluster, mount):
    """A busy machine hides that bug with either feed, so the cases run alone."""
    with Proxy(cluster, free_ports()) as proxy, kvtest.Mount(proxy.config_path, cluster.dir / "late") as late:
        run_case(HERE / "stale_name_after_link.py", cluster, late, mount)
