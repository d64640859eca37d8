"""test_entry_point.py - the container's entry point, run in namespaces. test_container.py runs the image itself."""
import os
import subprocess

import pytest

from kvtest import BUILD, ROOT

pytestmark = pytest.mark.root

# The first process gets the node's arguments, which are none.
CONTAINER = """
ip link set lo up; mount --bind volume /var/lib; mkdir -p /var/lib/kvfs/config; log=$PWD/log; cd /var/lib/kvfs/config
kvfs-container node >>"$log" 2>&1 &
until kvfs-container health >/dev/null 2>&1; do kill -0 $!; sleep 0.1; done
kvfs-container credentials
eval "$(kvfs-container credentials 2>/dev/null)"
curl -sf --noproxy '*' -o /dev/null -H "Authorization: Bearer $KVFS_ADMIN_TOKEN" localhost:8081/kv
curl -sf --noproxy '*' -o /dev/null --aws-sigv4 aws:amz:region:s3 localhost:9081/ \
    --user "${AWS_ACCESS_KEY_ID:-kvfs}:${AWS_SECRET_ACCESS_KEY:-$KVFS_S3_SECRET_KEY}"
"""


def run_container(directory, **variables):
    """Starts the node, and uses the credentials. Returns those that were shown, by name."""
    (directory / "volume").mkdir(exist_ok=True)
    path = f"{ROOT}/packaging/container:{BUILD}/node:{BUILD}/ctl:{os.environ['PATH']}"
    done = subprocess.run(["unshare", "--net", "--pid", "--kill-child", "--mount-proc", "bash", "-e"], input=CONTAINER,
                          cwd=directory, env={**os.environ, "PATH": path, **variables}, stdout=subprocess.PIPE,
                          text=True, timeout=120, check=True)
    return dict(word.split("=") for word in done.stdout.split() if word != "export")


def test_the_log_names_the_command_that_shows_the_credentials(tmp_path):
    shown = run_container(tmp_path)
    assert run_container(tmp_path) == shown
    log = (tmp_path / "log").read_text()
    assert shown["KVFS_ADMIN_TOKEN"] not in log and shown["AWS_SECRET_ACCESS_KEY"] not in log
    assert "kvfs-container credentials" in log
    assert {path.stat().st_mode & 0o777 for path in (tmp_path / "volume/kvfs/config").iterdir()} == {0o600}


def test_given_credentials_are_not_logged(tmp_path):
    token, secret = "t" * 32, "5" * 40
    assert run_container(tmp_path, KVFS_ADMIN_TOKEN=token, KVFS_S3_SECRET_KEY=secret) == {"KVFS_ADMIN_TOKEN": token}
    log = (tmp_path / "log").read_text()
    assert token not in log and secret not in log
