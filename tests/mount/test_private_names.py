"""The status files show the names of files only to root and the mounting user."""
import fcntl
import json
import os

import pytest

from failures.outages import opened
from host.users import BOB, as_file_user
from kvtest import not_on

pytestmark = pytest.mark.root


def as_bob(call):
    with as_file_user(BOB):
        return call()


def test_another_user_sees_no_name(cluster, make_mount, stack):
    not_on("container", "kvfs cannot see which thread asks")
    cluster.dir.chmod(0o755)
    here, there = (make_mount("allow_other", "writeback=3600") for _ in range(2))
    (here.path / "home/dismissals").mkdir(0o700, parents=True)
    make_mount("subdir=home/dismissals", "exclusive")
    notice = opened(stack, here.path / "home/dismissal", "ab")
    fcntl.flock(notice, fcntl.LOCK_EX)
    notice.write(b"x")
    os.chmod(here.path / "home", 0o700)
    status, locks, far_locks = here.path / ".kvfs/status", here.path / ".kvfs/locks", there.path / ".kvfs/locks"
    for file in status, locks, far_locks:
        assert "dismissal" in file.read_text()
        assert "dismissal" not in as_bob(file.read_text)
    assert json.loads(as_bob(status.read_text))["files"]["n_dirty"] == 1
    assert [lock["pid"] for lock in json.loads(as_bob(far_locks.read_text))["locks"]] == [os.getpid()]
    replicas = here.path / ".kvfs/replicas/home"
    assert as_bob((replicas / "dismissals").is_dir) == as_bob((replicas / "other").is_dir)
    assert json.loads(as_bob((replicas / "other").read_text))
