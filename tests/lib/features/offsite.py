"""offsite.py - a restic repository for `kvctl offsite`, and runs that can be held before restic reads the files."""
import base64
import contextlib
import hashlib
import json
import os
import shutil
import subprocess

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

    def restic(self, *args):
        return subprocess.check_output(["restic", *args], env=self.variables, timeout=LIMIT_S)

    def offsite(self, cluster, *args, code=0, **variables):
        return kvctl(cluster, "offsite", *args, code=code, env={**self.variables, **variables}, errors="replace")

    def json(self, cluster, *args, code=0):
        return json.loads(self.offsite(cluster, *args, "--json", code=code).stdout)

    def backups(self):
        return self.json(None, "list")["backups"]

    def packs(self):
        return {path for path in (self.path / "data").rglob("*") if path.is_file()}

    @contextlib.contextmanager
    def running(self, cluster, *args, **variables):
        command = [KVCTL, "--config", cluster.config_path, "offsite", "run", *args]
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


def snapshot_names(cluster):
    return [snapshot["name"] for snapshot in cluster.http("GET", "/snapshots").json()["snapshots"]]


def job_states(cluster):
    """What kvctl status says of each job. Its exit code also depends on the nodes."""
    done = subprocess.run([KVCTL, "--config", cluster.config_path, "--json", "status"], stdout=subprocess.PIPE,
                          timeout=LIMIT_S, check=False)
    return [job["state"] for job in json.loads(done.stdout).get("backups", [])]
