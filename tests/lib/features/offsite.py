"""offsite.py - a restic repository for `kvctl offsite`, and ways to hold or disturb what restic does in it."""
import base64
import contextlib
import hashlib
import json
import os
import pathlib
import shutil
import subprocess
import urllib.parse

from features.backups import tar_of
from kvctl import KVCTL, kvctl
from kvtest import wait_until

LIMIT_S = 200
HELD_RESTIC = """#!/bin/sh
case " $* " in *' backup '*)
    pwd >"$GATE.new" && mv "$GATE.new" "$GATE"
    while [ -e "$GATE" ]; do sleep 0.05; done
esac
exec {restic} "$@"
"""


def aes(mode, key, data, *more):
    return subprocess.check_output(["openssl", "enc", f"-aes-{mode}", "-nopad", "-K", key.hex(), *more], input=data)


def cheap_key(master_key, password):
    """Returns a key file with a quick scrypt. restic's own costs half a second for each command."""
    salt, nonce, cost = os.urandom(64), os.urandom(16), {"n": 2, "r": 1, "p": 1}
    keys = hashlib.scrypt(password, salt=salt, **cost)
    sealed = aes("256-ctr", keys[:32], master_key, "-iv", nonce.hex())
    mac_key = keys[48:] + aes("128-ecb", keys[32:48], nonce)
    mac = subprocess.check_output(["openssl", "mac", "-binary", "-macopt", f"hexkey:{mac_key.hex()}", "Poly1305"],
                                  input=sealed)
    return json.dumps({"kdf": "scrypt", "N": cost["n"], "r": cost["r"], "p": cost["p"],
                       "salt": base64.b64encode(salt).decode(),
                       "data": base64.b64encode(nonce + sealed + mac).decode()}).encode()


class Repository:
    def __init__(self, work, path=None, password_file=None):
        self.work, self.path = work, path or work / "repository"
        self.password_file, self.scratch = password_file or work / "password", work / "scratch"
        self.scratch.mkdir()
        self.variables = {"PATH": os.environ["PATH"], "TMPDIR": str(self.scratch),
                          "RESTIC_REPOSITORY": str(self.path), "RESTIC_PASSWORD_FILE": str(self.password_file),
                          "RESTIC_CACHE_DIR": str(work / "cache"),
                          **{name: value for name, value in os.environ.items()
                             if name.endswith(("SAN_OPTIONS", "LLVM_PROFILE_FILE", "KVFS_FATAL_TRANSITIONS"))}}

    def create(self):
        self.password_file.write_text("secret\n")
        self.restic("init")
        self.cheapen()
        return self

    def cheapen(self):
        key = cheap_key(self.restic("--quiet", "cat", "masterkey"), self.password_file.read_bytes().strip())
        for old in (self.path / "keys").iterdir():
            old.unlink()
        (self.path / "keys" / hashlib.sha256(key).hexdigest()).write_bytes(key)

    def restic(self, *args, cwd=None):
        return subprocess.check_output(["restic", *args], env=self.variables, timeout=LIMIT_S, cwd=cwd)

    def offsite(self, cluster, *args, code=0, **variables):
        return kvctl(cluster, "offsite", *args, code=code, env={**self.variables, **variables}, errors="replace")

    def json(self, cluster, *args, code=0):
        return json.loads(self.offsite(cluster, *args, "--json", code=code).stdout)

    def backups(self):
        return self.json(None, "list")["backups"]

    def packs(self):
        return {path for path in (self.path / "data").rglob("*") if path.is_file()}

    def has_command(self, *words):
        """Tells what this release of restic can do."""
        usage = subprocess.run(["restic", *words[:-1], "--help"], env=self.variables, capture_output=True, text=True,
                               timeout=LIMIT_S, check=False).stdout
        return f"restic {' '.join(words[:-1])}".strip() + " [command]" in usage and f"\n  {words[-1]} " in usage

    def snapshots(self):
        return json.loads(self.restic("snapshots", "--json"))

    def blobs(self):
        """Yields the id, pack and byte range of each blob in the index."""
        for index in self.restic("list", "index", "--quiet").split():
            for pack in json.loads(self.restic("cat", "index", index))["packs"]:
                for blob in pack["blobs"]:
                    yield (blob["id"], self.path / "data" / pack["id"][:2] / pack["id"],
                           slice(blob["offset"], blob["offset"] + blob["length"]))

    def blobs_by_path(self, tree, path="", above=()):
        """Maps each path in the tree to the blobs that it needs, from the root's tree to its own."""
        found = {path: [*above, tree]}
        for node in json.loads(self.restic("cat", "blob", tree))["nodes"]:
            if node["type"] == "dir":
                found |= self.blobs_by_path(node["subtree"], f"{path}/{node['name']}", found[path])
            else:
                found[f"{path}/{node['name']}"] = found[path] + (node["content"] or [])
        return found

    @contextlib.contextmanager
    def rewriting(self):
        """Replaces the last backup by the tree that the block leaves, as `repair snapshots --forget` would.

        Debian 12's restic lacks that command."""
        old, tree = self.snapshots()[-1], self.work / "rewritten"
        self.restic("restore", old["id"], "--target", tree)
        yield tree
        tags = ",".join(tag for tag in old["tags"] if tag != "kvfs-complete")
        self.restic("backup", "--tag", tags, "files", "kvfs", cwd=tree)
        self.restic("forget", old["id"])
        self.restic("tag", "--add", "kvfs-complete", "latest")
        shutil.rmtree(tree)

    def ids(self):
        return [backup["id"] for backup in self.backups()]

    @contextlib.contextmanager
    def running(self, cluster, *args, command="run", **variables):
        command = [KVCTL, "--config", cluster.config_path, "offsite", command, *args]
        with subprocess.Popen(command, env={**self.variables, **variables}, stdout=subprocess.DEVNULL,
                              stderr=subprocess.PIPE, errors="replace") as run:
            try:
                yield run
            finally:
                run.terminate()

    @contextlib.contextmanager
    def held_run(self, cluster, *args, code=0, error=""):
        """Runs the block once the snapshot is mounted, with the run and its mount point. Then awaits the run."""
        gate, program = self.work / "gate", self.work / "held/restic"
        program.parent.mkdir(exist_ok=True)
        program.write_text(HELD_RESTIC.format(restic=shutil.which("restic")))
        program.chmod(0o755)
        with self.running(cluster, *args, GATE=str(gate), PATH=f"{program.parent}:{os.environ['PATH']}") as run:
            wait_until(lambda: gate.exists() or run.poll() is not None, LIMIT_S, "restic starts")
            assert gate.exists(), run.stderr.read()
            yield run, self.work / gate.read_text().strip() / "files"
            gate.unlink()
            errors = run.communicate(timeout=LIMIT_S)[1]
        assert (run.returncode, error in errors) == (code, True), errors


class Proxy:
    """Puts restic_proxy.py in the place of restic and ssh, for one repository."""

    def __init__(self, repository):
        self.repository, self.control = repository, repository.work / "proxy"
        self.control.mkdir()
        (self.control / "restic-path").write_text(shutil.which("restic"))
        for name in "restic", "ssh":
            (self.control / name).symlink_to(pathlib.Path(__file__).with_name("restic_proxy.py"))
        self.variables = {"PROXY_CONTROL": str(self.control), "PATH": f"{self.control}:/usr/bin:/bin"}
        self.sftp = {**self.variables, "RESTIC_REPOSITORY": f"sftp:vault:{repository.path}"}

    def commands(self, word):
        return [line.split() for line in (self.control / "log").read_text().splitlines() if word in line.split()]

    def drop_after(self, n_bytes, how="close"):
        (self.control / "drop").write_text(f"{n_bytes} {how}")

    def has_dropped(self):
        return not (self.control / "drop").exists()

    @contextlib.contextmanager
    def held(self, cluster, command, *args, at):
        """Runs the block while restic is about to start with an argument that ends in `at`. Then awaits the command."""
        hold, held = self.control / "hold", self.control / "held"
        hold.write_text(at)
        with self.repository.running(cluster, *args, command=command, **self.variables) as process:
            try:
                wait_until(lambda: held.exists() or process.poll() is not None, LIMIT_S, f"restic gets {at}")
                assert held.exists(), process.stderr.read()
                yield process
            finally:
                hold.unlink()
            process.errors = process.communicate(timeout=LIMIT_S)[1]
        held.unlink()


def put(cluster, files):
    kvctl(cluster, "restore", "--overwrite", "-", input=tar_of(*files.items()))


def keys_of(cluster, prefix=""):
    return [entry["key"] for entry in cluster.http("GET", f"/kv?prefix={prefix}").json()["keys"]]


def stored(cluster, prefix=""):
    return {key.removeprefix(prefix): cluster.http("GET", f"/kv/{urllib.parse.quote(key)}").body
            for key in keys_of(cluster, prefix) if key[-1] != "/"}


def delete(cluster, prefix=""):
    for key in reversed(keys_of(cluster, prefix)):
        assert cluster.http("DELETE", f"/kv/{urllib.parse.quote(key)}").status == 204


def snapshot_names(cluster):
    return [snapshot["name"] for snapshot in cluster.http("GET", "/snapshots").json()["snapshots"]]


def status(cluster):
    """Its exit code also depends on the nodes."""
    done = subprocess.run([KVCTL, "--config", cluster.config_path, "--json", "status"], stdout=subprocess.PIPE,
                          timeout=LIMIT_S, check=False)
    return json.loads(done.stdout)


def job_states(cluster):
    return [job["state"] for job in status(cluster).get("backups", [])]


def unfinished_restores(cluster):
    """Maps each one's --path and --into to its backup."""
    return {(restore["path"], restore["into"]): restore["backup"]
            for restore in status(cluster).get("unfinished_restores", [])}
