"""test_clients.py - the aws CLI, rclone and restic on an open and a secured cluster that loses a node meanwhile.

KVTEST_AWS selects another aws CLI than Debian's.
"""
import contextlib
import hashlib
import os
import random
import shutil
import subprocess

from kvtest import Claims, Threads, eq, need_fuse, soon, wait_until
from clusters.keys import list_keys
from clusters.s3 import MIB, OpenS3, SecuredS3, enter_own_network

AWS = os.environ.get("KVTEST_AWS") or shutil.which("aws", path="/usr/bin") or "aws"


def make_tree(top):
    draw = random.Random(1)
    sizes = {"empty": 0, "a b+c%20 é&<>": 10, "dir/large": 11 * MIB + 5, "dir/sub/medium": 300_000,
             **{f"many/{i}": draw.randrange(5000) for i in range(40)}}
    for name, size in sizes.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_bytes(draw.randbytes(size))
    return top


def contents(top):
    return {str(path.relative_to(top)): hashlib.sha256(path.read_bytes()).hexdigest()
            for path in top.rglob("*") if path.is_file()}


class Tools:
    """The three clients, set up as in docs/guide/s3.md, for node 1 and with nothing of the user's environment."""

    def __init__(self, c, name="tools", *options):
        access_key, secret = c.credentials(name, *options)
        secured = isinstance(c, SecuredS3)
        self.endpoint = f"{'https' if secured else 'http'}://localhost:{c.s3_port(1)}"
        self.env = {
            "PATH": os.environ["PATH"], "HOME": str(c.dir), "LC_ALL": "C.UTF-8", "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_ACCESS_KEY_ID": access_key, "AWS_SECRET_ACCESS_KEY": secret, "AWS_DEFAULT_REGION": "us-east-1",
            "RCLONE_CONFIG_KVFS_TYPE": "s3", "RCLONE_CONFIG_KVFS_PROVIDER": "Other",
            "RCLONE_CONFIG_KVFS_ENDPOINT": self.endpoint, "RCLONE_CONFIG_KVFS_ACCESS_KEY_ID": access_key,
            "RCLONE_CONFIG_KVFS_SECRET_ACCESS_KEY": secret,
            "RESTIC_REPOSITORY": f"s3:{self.endpoint}/restic", "RESTIC_PASSWORD": "test",
        }
        self.ca = str(c.dir / "ca.pem") if secured else None

    def run(self, program, ca_option, *args):
        command = [program, *([ca_option, self.ca] if self.ca else []), *args]
        done = subprocess.run(command, env=self.env, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=200, check=False)
        eq(done.returncode, 0, done.stderr[-300:] + done.stdout[-100:])
        return done.stdout + done.stderr

    def aws(self, *args):
        return self.run(AWS, "--ca-bundle", "--endpoint-url", self.endpoint, "s3", *args)

    def rclone(self, *args):
        return self.run("rclone", "--ca-cert", "--retries=1", "--s3-upload-cutoff=6M", *args)

    def restic(self, *args):
        return self.run("restic", "--cacert", "--no-cache", *args)


@contextlib.contextmanager
def losing_a_node(c, victim):
    """Kills a node that is not the endpoint once the block's data begins to arrive, and restarts it afterwards."""
    def received():
        return c.metric(1, 'kvfs_http_received_bytes_total{route="s3"}')

    def kill(_):
        wait_until(lambda: received() > before, 60, "the client sends data")
        c.kill9(victim)

    before = received()
    killer = Threads(1, kill)
    try:
        yield
    finally:
        killer.join()
        c.start(victim)


def use_aws(c, tools, tree, mnt):
    tools.aws("mb", "s3://cli")
    with losing_a_node(c, 2):
        tools.aws("sync", tree, "s3://cli/tree")
    soon(lambda: contents(mnt / "cli/tree"), contents(tree))
    (mnt / "cli/tree/made").mkdir()
    (mnt / "cli/tree/made/by a mount").write_bytes(os.urandom(9 * MIB))
    tools.aws("mv", "s3://cli/tree/dir/large", "s3://cli/tree/moved")
    tools.aws("sync", "s3://cli/tree", c.dir / "fetched")
    soon(lambda: contents(mnt / "cli/tree"), contents(c.dir / "fetched"))
    eq(contents(c.dir / "fetched")["moved"], contents(tree)["dir/large"])
    tools.aws("rb", "--force", "s3://cli")
    soon((mnt / "cli").exists, False)


def use_rclone(c, tools, tree, mnt):
    with losing_a_node(c, 3):
        tools.rclone("sync", tree, "kvfs:rclone")
    report = tools.rclone("check", tree, "kvfs:rclone")
    assert "0 differences" in report and "could not be checked" not in report, report
    soon(lambda: contents(mnt / "rclone"), contents(tree))
    for name in "dir/large", "many/1":
        with open(mnt / "rclone" / name, "r+b") as f:
            f.write(b"changed")
    tools.rclone("sync", "kvfs:rclone", c.dir / "synced")  # would report a stale MD5 as corruption
    eq(contents(c.dir / "synced"), contents(mnt / "rclone"))
    (mnt / "rclone/extra").write_bytes(b"to be deleted")
    tools.rclone("sync", tree, "kvfs:rclone")
    soon(lambda: contents(mnt / "rclone"), contents(tree))


def use_restic(c, tools, tree, mnt):
    tools.restic("init")
    with losing_a_node(c, 2):
        tools.restic("backup", tree)
    (tree / "dir/large").unlink()
    tools.restic("backup", tree)
    tools.restic("forget", "--keep-last=1", "--prune")
    assert "no errors were found" in tools.restic("check", "--read-data")
    soon(lambda: sum(path.stat().st_size for path in (mnt / "restic/data").glob("*/*")) < MIB, True)
    tools.restic("--repo", mnt / "restic", "--no-lock", "restore", "latest", "--target", c.dir / "restored")
    eq(contents(c.dir / "restored" / tree.relative_to("/")), contents(tree))


def use_append_only_restic(c, tree):
    tools = Tools(c, "laptop", "--prefix=vault/", "--append-only", "--except=vault/locks/")
    tools.env["RESTIC_REPOSITORY"] = f"s3:{tools.endpoint}/vault"
    tools.restic("init")
    tools.restic("backup", tree)
    tools.restic("backup", tree / "many")
    stored = list_keys(c, "prefix=vault/")
    for words in ["delete", "kvfs:vault"], ["purge", "kvfs:vault"], ["move", "kvfs:vault/config", "kvfs:vault/locks"]:
        with contextlib.suppress(AssertionError):  # what matters is what is left
            tools.rclone("--low-level-retries=1", *words)
    eq([key for key in list_keys(c, "prefix=vault/") if not key.startswith("vault/locks/")], stored)
    tools.rclone("delete", "kvfs:vault/locks")
    assert "no errors were found" in tools.restic("check", "--read-data")


enter_own_network()
with Claims() as t:
    need_fuse()
    for kind, adjective in (OpenS3, "an open"), (SecuredS3, "a secured"):
        with kind(fsync="never") as cluster:
            shared = cluster, Tools(cluster), make_tree(cluster.dir / "tree"), cluster.mount().path
            with t.claim(f"the aws CLI syncs, moves and removes a tree on {adjective} cluster"):
                use_aws(*shared)
            with t.claim(f"rclone syncs and checks a tree that a mount changes, on {adjective} cluster"):
                use_rclone(*shared)
            with t.claim(f"restic backs up, prunes and checks on {adjective} cluster; the mount has its repository"):
                use_restic(*shared)
            if kind is SecuredS3:
                with t.claim("restic backs up with append-only credentials, with which rclone deletes nothing"):
                    use_append_only_restic(cluster, shared[2])
