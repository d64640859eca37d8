"""A key that was stored without an owner gets one only from chown, chmod or setfacl."""
import os
import shutil
import subprocess
import sys

import pytest

from host.users import ALICE, BOB
from features.writebehind import workplace
from kvtest import unavailable_on_host

pytestmark = pytest.mark.root
KEYS = "in/1", "in/2", "in/sub/1"


def owners_after(cluster, make_mount, script, mode="rw"):
    """Runs it where the keys show as Alice's, and returns the paths that then do so where Bob is the default."""
    for key in KEYS:
        cluster.http("PUT", f"/kv/{key}", b"x")
    with make_mount(f"uid={ALICE}", "allow_other", mode) as first:
        workplace(first, "in")
        subprocess.run(["sh", "-ec", script], cwd=first.path, check=True)
    top = make_mount(f"uid={BOB}", "allow_other").path
    return sorted(str(path.relative_to(top)) for path in top.rglob("*") if path.lstat().st_uid == ALICE), top


@pytest.mark.parametrize("mode", ["rw", "writebehind"])
def test_other_changes_give_none(cluster, make_mount, mode):
    mark = f"{sys.executable} -c 'import os, sys; os.setxattr(sys.argv[1], \"user.a\", b\"b\")'"
    script = f"""rm in/sub/1; rmdir in/sub; ln in/1 in/link; mv in/2 in/3; echo >>in/3; truncate -s1 in/3
                 (echo; touch -a -) >>in/1; {mark} in; {mark} in/3; mv in out; touch -d @1000 out out/3"""
    owned, top = owners_after(cluster, make_mount, script, mode)
    assert owned == []
    for path in top / "out", top / "out/3":
        assert (path.stat().st_atime, path.stat().st_mtime, os.getxattr(path, "user.a")) == (1000, 1000, b"b")


@pytest.mark.parametrize("command", ["chmod go-r", f"chgrp {BOB}", f"setfacl -m u:{BOB}:r"])
def test_these_do(cluster, make_mount, command):
    if shutil.which("setfacl") is None:
        unavailable_on_host("setfacl")
    assert owners_after(cluster, make_mount, f"{command} in/1 in/sub")[0] == ["in/1", "in/sub"]
