"""A mount never changes to another cluster than the one that it has mounted."""
import json
import os
import subprocess
import sys

import pytest

from failures import restarts
from host.users import ALICE, failure
from kvtest import KVFS, SHORT_TIMEOUT, not_on, soon

# Listens at a port until its input ends, and then prints whether anybody has connected.
LISTENER = """
import select, socket, sys
listener = socket.create_server(("127.0.0.1", int(sys.argv[1])))
print(flush=True)
sys.stdin.read()
print(bool(select.select([listener], [], [], 0)[0]))
"""


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(n=1, rf=1)


@pytest.mark.parametrize("crashes", [False, True])
def test_nodes_on_empty_disks_are_not_its_cluster(cluster, make_mount, crashes):
    mount = make_mount(SHORT_TIMEOUT, "restart")
    (mount.path / "file").write_text("kept")
    cluster.stop(1)
    disk = cluster.data_dir(1).rename(cluster.dir / "disk")
    cluster.start(1)
    assert not crashes or restarts.crash(mount)
    mount.wait_logged("belongs to another cluster")
    assert failure(os.listdir, mount.path) == failure((mount.path / "new").mkdir) == "EHOSTDOWN"
    assert cluster.http("GET", "/kv").json()["keys"] == []
    cluster.stop(1)
    cluster.wipe(1)
    disk.rename(cluster.data_dir(1))
    cluster.start(1)
    soon(lambda: os.listdir(mount.path), ["file"])


@pytest.fixture
def stranger(cluster, stack):
    """Returns a function that gives the node's port to another user."""
    def listen():
        cluster.stop(1)
        listener = stack.enter_context(subprocess.Popen(
            [sys.executable, "-Ic", f"import os, select, socket; os.setuid({ALICE})\n{LISTENER}", str(cluster.port(1))],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        assert listener.stdout.readline() == "\n"
        return listener

    not_on("container", "its nodes are not on loopback")
    return listen


@pytest.mark.root
def test_it_does_not_connect_to_the_listener_of_another_user(cluster, make_mount, stranger):
    mount = make_mount(SHORT_TIMEOUT)
    listener = stranger()
    mount.wait_logged("its port is not known to belong")
    assert failure((mount.path / "secret").mkdir) == "EHOSTDOWN"
    (cluster.dir / "second").mkdir()
    done = subprocess.run([KVFS, cluster.config_path, cluster.dir / "second", "-o", SHORT_TIMEOUT],
                          capture_output=True, text=True, check=False)
    assert done.returncode == 32 and "add cluster_id" in done.stderr
    assert listener.communicate()[0] == "False\n"


@pytest.mark.root
def test_with_a_cluster_id_it_does(cluster, make_mount, stranger):
    config = json.loads(cluster.config_path.read_text())
    config["cluster_id"] = cluster.http("GET", "/status").json()["cluster_id"]
    cluster.config_path.write_text(json.dumps(config))
    listener = stranger()
    make_mount(SHORT_TIMEOUT, "hard")
    assert listener.communicate()[0] == "True\n"
