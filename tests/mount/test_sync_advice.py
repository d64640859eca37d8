"""test_sync_advice.py - the manual's and the scripts' sync commands work with GNU's sync and with that of uutils."""
import re
import shutil
import subprocess

import pytest

from features.writebehind import hold, peek
from kvtest import ROOT, unavailable


@pytest.mark.parametrize("program", [["sync"], ["coreutils", "sync"]], ids=["default", "uutils"])
def test_the_command_that_ends_a_job_stores_its_files(cluster, make_mount, program):
    if not shutil.which(program[0]):
        unavailable("rust-coreutils")
    advice = re.search("end a job with `sync ([^`]*)", (ROOT / "docs/operations/kubernetes.md").read_text())[1]
    assert cluster.http("PUT", "/kv/volume/sub/f", b"x").status == 201
    mount = make_mount("exclusive,writebehind,subdir=volume,writeback=600")
    (hold(mount) / "sub/result").write_text("done")
    subprocess.run([*program, *(mount.path if word == "/data" else word for word in advice.split())], check=True)
    assert peek(cluster, "volume/sub/result") == b"done"


def test_nothing_gives_sync_a_path_without_an_option():
    found = subprocess.run(["grep", "-rnIE", r"""(^|[`;&'"]) *sync +["$/.~{A-Z]""", "README.md", "quickstart.sh",
                            "docs", "packaging", "debian", "csi", "ctl", "fs", "node", "bench"],
                           cwd=ROOT, capture_output=True, text=True, check=False)
    assert (found.stdout, found.returncode) == ("", 1)
