"""test_tutorial.py - runs the console examples of the tutorial and the README, and compares their output."""
import contextlib
import os
import pathlib
import re
import shutil
import socket
import subprocess
import tempfile

import pytest

import platforms
from host.sandbox import WITHOUT_SOCK_DIAG
from host.users import ALICE, as_file_user
from kvtest import KVNODE, ROOT, need_fuse, request
from ports import free_ports

S3_PORT_OFFSET = 50  # instead of the quick start's 1000, to stay within the reserved ports
PROGRAMS = "node/kvnode fs/kvfs ctl/kvctl"
SEPARATOR = "--- end of command ---"


class Checkout:
    """The real quickstart.sh on free ports, with the programs under test and nothing to install or compile."""

    def __init__(self, path):
        self.path, self.base = path, free_ports()
        self.prefix = []  # words to put before each shell
        (path / "build").mkdir(parents=True)
        for folder in "ctl", "fs", "node":
            (path / "build" / folder).symlink_to(pathlib.Path(KVNODE).resolve().parents[1] / folder)
        (path / "build/build.ninja").write_text(f"build {PROGRAMS}: phony\n")
        (path / "deps.sh").touch()
        (path / "cluster.json").write_text(self.read("cluster.json"))
        (path / "quickstart.sh").write_text(self.read("quickstart.sh").replace("+ 1000", f"+ {S3_PORT_OFFSET}"))
        (path / "quickstart.sh").chmod(0o755)

    def give_to(self, uid):
        """That user may be unable to reach the build."""
        for program in PROGRAMS.split():
            source = (copy := self.path / "build" / program).resolve()
            copy.parent.unlink()
            copy.parent.mkdir()
            shutil.copy(source, copy)
        subprocess.run(["chown", "-R", f"{uid}:{uid}", self.path], check=True)
        self.prefix = ["setpriv", f"--reuid={uid}", f"--regid={uid}", "--clear-groups", "--reset-env",
                       "env", "LC_ALL=C"]

    def read(self, name):
        """Returns a file of the repository, with the ports 808N and 908N replaced."""
        return re.sub(r":([89])08(\d)", lambda m: f":{self.base + int(m[2]) + S3_PORT_OFFSET * (m[1] == '9')}",
                      (ROOT / name).read_text())

    def shell(self, script):
        done = subprocess.run([*self.prefix, "bash", "-c", script], cwd=self.path, env={**os.environ, "LC_ALL": "C"},
                              text=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              timeout=180)
        assert done.returncode == 0, done.stdout
        return done.stdout

    def follow(self, page):
        """Runs a page's commands in one shell, and returns the output of the last."""
        blocks = "".join(re.findall(r"^```console\n(.*?)^```", self.read(page), re.M | re.S))
        steps = [step.split("\n", 1) for step in re.split(r"^\$ ", blocks, flags=re.M)[1:]]
        outputs = self.shell("".join(f"{command}\necho {SEPARATOR}\n" for command, _ in steps)).split(SEPARATOR)[:-1]
        for (command, shown), output in zip(steps, outputs, strict=True):
            assert matches(shown, output), f"$ {command}\nprinted:\n{output}\nbut {page} shows:\n{shown}"
        return outputs[-1]


def matches(shown, output):
    """Compares two texts regardless of spacing. In the first, ... stands for anything."""
    pattern = ".*".join(re.escape(" ".join(part.split())) for part in shown.split("..."))
    return re.fullmatch(pattern, " ".join(output.split())) is not None


@pytest.fixture
def checkout(tmp_path):
    need_fuse()
    made = Checkout(tmp_path / "kvfs (1)")  # as a browser names a second download
    yield made
    made.shell("fusermount3 -quz data/mnt2; ./quickstart.sh stop")


def test_the_tutorial_works_and_ends_with_a_healthy_cluster(checkout):
    assert "No problems found." in checkout.follow("docs/guide/tutorial.md")


@pytest.mark.root
def test_the_tutorial_works_for_another_user_and_serves_no_third():
    need_fuse()
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as stack:
        os.chmod(directory, 0o755)
        if platforms.NAME != "user":
            platforms.open_fuse_to_users()
            stack.callback(subprocess.run, ["umount", "-l", "/dev/fuse", "/etc/fuse.conf"], check=True)
        checkout = Checkout(pathlib.Path(directory, "kvfs"))
        checkout.give_to(platforms.MOUNT_USER)
        stack.callback(checkout.shell, "fusermount3 -quz data/mnt2; ./quickstart.sh stop")
        assert "No problems found." in checkout.follow("docs/guide/tutorial.md")
        assert checkout.follow("README.md").split() == ["hello"]
        with as_file_user(ALICE):
            assert request(checkout.base + 2, "GET", "/kv/greeting").status == 403


def test_the_quick_start_prints_what_the_readme_shows(checkout):
    checkout.shell("./quickstart.sh")
    assert checkout.follow("README.md").split() == ["hello"]


def test_the_quick_start_starts_and_stops_after_a_taken_port_is_changed(checkout):
    taken, free = checkout.base + 2, checkout.base + 12
    with socket.create_server(("127.0.0.1", taken)):
        assert "Give node-2 another port" in checkout.shell("! ./quickstart.sh")
        output = checkout.shell(f"sed -i s/{taken}/{free}/ cluster.json; ./quickstart.sh")
    assert f"curl localhost:{free}/kv/greeting" in output
    assert checkout.shell("./quickstart.sh stop").count("has stopped") == 3


@pytest.mark.root
def test_in_a_sandbox_the_quick_start_requires_a_token(checkout, monkeypatch):
    monkeypatch.delenv("KVNODE_OPEN", raising=False)
    checkout.prefix = WITHOUT_SOCK_DIAG
    output = checkout.shell("./quickstart.sh")
    assert "will require a token" in output and "mnt is mounted" in output
    assert request(checkout.base + 2, "GET", "/kv").status == 401
    for name in "admin.token", "node.token", "header":
        assert (checkout.path / "data" / name).stat().st_mode & 0o077 == 0
    printed = checkout.shell("\n".join(re.findall(r"^    (.*)", output, re.M)))
    assert "hello\n" in printed and printed.count("has stopped") == 3
    assert checkout.shell("./quickstart.sh >/dev/null; cat mnt/greeting") == "hello\n"


def check_ending_without_mount(checkout, output):
    """Runs the commands that the quick start suggests."""
    checkout.shell("! echo hello > mnt/greeting")
    printed = checkout.shell("\n".join(re.findall(r"^    (.*)", output.partition("Nothing is mounted")[2], re.M)))
    assert "hello\n" in printed and checkout.read("cluster.json") in printed
    assert printed.count("has stopped") == 3


@pytest.mark.root
@pytest.mark.parametrize("command, reason", [
    ("unshare -m sh -c 'mount --bind deps.sh /dev/fuse && ./quickstart.sh'", "/dev/fuse is missing"),
    ("unshare -m sh -c 'mount --bind -o nodev /dev/fuse /dev/fuse && ./quickstart.sh'", "may not open /dev/fuse"),
    ("setpriv --bounding-set -sys_admin ./quickstart.sh", "SYS_ADMIN")], ids=["device", "access", "capability"])
def test_without_fuse_the_quick_start_says_so_first_and_shows_what_works(checkout, command, reason):
    (checkout.path / "deps.sh").write_text("echo Installing")
    (checkout.path / "mnt").mkdir()
    output = checkout.shell(command)
    first, second = output.splitlines()[:2]
    assert reason in first and "--device /dev/fuse" in second
    check_ending_without_mount(checkout, output)


def test_after_a_failed_mount_the_quick_start_says_that_the_nodes_run(checkout):
    (checkout.path / "mnt").touch()
    check_ending_without_mount(checkout, checkout.shell("! ./quickstart.sh"))


def test_into_a_pipe_the_quick_start_prints_errors_but_no_build_steps(checkout):
    (checkout.path / "build/build.ninja").write_text(
        "rule cc\n command = $run\n description = Compiling\nbuild a: cc\n run = true\n"
        f"build b: cc a\n run = echo no such header; false\nbuild {PROGRAMS}: phony b\n")
    output = checkout.shell("! ./quickstart.sh")
    assert "no such header" in output and "Compiling" not in output
