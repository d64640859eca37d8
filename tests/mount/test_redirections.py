"""`script > file` keeps the old contents until the script has written something, or has ended."""
import subprocess

import pytest

import platforms

pytestmark = pytest.mark.skipif(platforms.BLIND, reason="only /proc shows that the script still has the file open")


@pytest.mark.parametrize("shell", ["sh", "bash"])
@pytest.mark.parametrize("output", ["new", ""])
def test_a_silent_child_does_not_publish_an_empty_file(cluster, mount, shell, output):
    (mount.path / "f").write_text("old")
    command = f"(/bin/true; v=$(true); echo >&2; read x; printf '{output}') >f"
    with subprocess.Popen([shell, "-c", command], cwd=mount.path, stdin=subprocess.PIPE,
                          stderr=subprocess.PIPE) as script:
        script.stderr.readline()
        assert cluster.http("GET", "/kv/f").body == b"old"
    assert cluster.http("GET", "/kv/f").body == output.encode()
