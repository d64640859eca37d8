"""gocryptfs on two mounts, as docs/operations/security.md advises."""
import os
import subprocess

from kvtest import wait_until


def test_two_machines_append_in_turn_and_the_nodes_see_no_plain_text(cluster, make_mount, stack):
    vaults = [make_mount("attr_timeout=0").path / "vault" for _ in range(2)]
    gocryptfs = "gocryptfs", "-q", "-extpass", "echo password"
    vaults[0].mkdir()
    subprocess.run([*gocryptfs, "-init", "-scryptn", "10", vaults[0]], check=True)
    logs = []
    for i, vault in enumerate(vaults):
        plain = cluster.dir / f"plain{i}"
        plain.mkdir()
        layer = stack.enter_context(subprocess.Popen([*gocryptfs, "-fg", "-sharedstorage", vault, plain]))
        stack.callback(layer.terminate)
        wait_until(lambda: os.path.ismount(plain), 30, "gocryptfs has mounted")
        logs.append(plain / "secret")
    lines = [f"secret {i}\n" for i in range(60)]
    for i, line in enumerate(lines):
        with open(logs[i % 2], "a") as log:
            log.write(line)
    assert logs[0].read_text() == "".join(lines)
    stored = list(vaults[1].iterdir())
    assert stored and not any(b"secret" in bytes(path) + path.read_bytes() for path in stored)
