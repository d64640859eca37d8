"""conftest.py - pytest fixtures for clusters and mounts, and the collection of the test scripts.

    def test_a_file_is_a_key(cluster, mount):
        (mount.path / "a").write_text("hello")
        assert cluster.http("GET", "/kv/a").body == b"hello"

Each test gets its own nodes on free ports. A failed test's report ends with the logs of its nodes and mounts.
The programs are those in build/, or in the directory that KVTEST_BUILD names."""
import contextlib
import itertools
import os
import re
import signal
import subprocess
import sys

import pytest

import elapsed
import kvtest
import platforms
from host.browser import chromium
from ports import free_ports

LOG_TAIL_LINES = 25
CLUSTERS = pytest.StashKey()


@pytest.fixture
def make_cluster(request):
    """make_cluster(kind=Cluster, **arguments) starts a cluster. kind: Cluster or one of its subclasses in tests/lib."""
    with contextlib.ExitStack() as cleanup:
        def make(kind=kvtest.Cluster, **arguments):
            made = cleanup.enter_context(kind(**{"fsync": "never", **arguments}))
            request.node.stash.setdefault(CLUSTERS, []).append(made)
            return made

        yield make


@pytest.fixture
def cluster(make_cluster):
    """Three running nodes. A test file may override this fixture; the mounts then use its cluster."""
    return make_cluster()


@pytest.fixture
def no_quiet_time(monkeypatch):
    """Nodes that start later delegate a directory even if another client has just used it."""
    monkeypatch.setenv("KVFS_NO_QUIET_TIME", "1")


@pytest.fixture
def make_mount(request):
    """make_mount(*options) mounts the cluster on a new directory."""
    def make(*options):
        made = mounted.mount(next(names), options)
        made.status()  # waits for FUSE's handshake, before which the kernel allows only one lookup at a time
        return made

    kvtest.need_fuse()
    mounted = request.getfixturevalue("cluster")
    names = itertools.chain(["mnt"], (f"mnt{i}" for i in itertools.count(2)))
    return make


@pytest.fixture
def mount(make_mount):
    """A mount with default options."""
    return make_mount()


@pytest.fixture
def stack(make_mount):
    """Closes files and ends programs before the mounts go."""
    with contextlib.ExitStack() as made:
        yield made


@pytest.fixture(scope="module")
def browser():
    with chromium(free_ports()) as started:
        yield started


@pytest.fixture
def page(browser):
    """The browser, which must meet no error. It is signed out afterwards."""
    yield browser
    browser.eval("sessionStorage.clear()")
    browser.open("about:blank")
    assert browser.errors() == []


def pytest_sessionstart():
    kvtest.prepare()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that fixtures clean up


def pytest_itemcollected(item):
    if elapsed.is_declared(item.path):
        item.add_marker("real_time")


def pytest_runtest_setup(item):
    if item.get_closest_marker("root") or platforms.NEEDS_ROOT:
        kvtest.need_root()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    report = (yield).get_result()
    if report.failed:
        for used in item.stash.get(CLUSTERS, []):
            for log in sorted(used.dir.glob("*.log")):
                lines = log.read_text(errors="replace").splitlines()
                report.sections.append((f"end of {log.name}", "\n".join(lines[-LOG_TAIL_LINES:])))


def pytest_pycollect_makemodule(module_path, parent):
    """A file without test functions is a script, and importing it would run it. discover.sh has the same rule."""
    if not re.search(r"^(def test_|class Test)", module_path.read_text(), re.M):
        return ScriptFile.from_parent(parent, path=module_path)
    return None


class ScriptFile(pytest.File):
    def collect(self):
        yield Script.from_parent(self, name=self.path.stem)


class Script(pytest.Item):
    """A program that prints "ok", "not ok" or "# skipped:" for each of its cases; see tests/lib/kvtest.py."""

    def runtest(self):
        lines = []
        variables = os.environ | {"PYTHONPATH": ":".join(map(str, self.config.getini("pythonpath")))}
        with subprocess.Popen([sys.executable, self.path], cwd=kvtest.ROOT, env=variables, stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace") as script:
            try:
                for line in script.stdout:
                    print(line, end="")
                    lines.append(line.rstrip())
                script.wait()
            finally:
                script.terminate()
        passed, failed, skipped = ([line.removeprefix(start) for line in lines if line.startswith(start)]
                                   for start in ("ok ", "not ok ", "# skipped: "))
        if failed or script.returncode not in (0, kvtest.EXIT_SKIPPED):
            pytest.fail("\n".join(failed) or f"exit status {script.returncode}", pytrace=False)
        if not passed and not skipped:
            pytest.fail("the script reported no result", pytrace=False)
        if not passed:
            pytest.skip("; ".join(skipped))

    def reportinfo(self):
        return self.path, 0, self.name
