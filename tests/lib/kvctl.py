"""kvctl.py - runs kvctl in tests."""
import contextlib
import json
import subprocess

from kvtest import KVCTL, eq


def kvctl(cluster, *args, code=0, **how):
    """Runs kvctl on the cluster (None: without --config), and returns the CompletedProcess.

    code: the exit code that it must have; None for any."""
    config = ["--config", cluster.config_path] if cluster else []
    how = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "timeout": 200, **how}
    done = subprocess.run([KVCTL, *config, *args], check=False, **how)
    if code is not None:
        eq(done.returncode, code, f"exit code of kvctl {args}, with {done.stderr}")
    return done


def run(cluster, *args, **how):
    """Like kvctl(), but returns what it prints with --json."""
    return json.loads(kvctl(cluster, "--json", *args, **how).stdout)


def problems(cluster, *options, code=None):
    """Returns the kinds of those that `kvctl status` reports."""
    return [problem["kind"] for problem in run(cluster, *options, "status", code=code)["problems"]]


def create_token(cluster, name, *options):
    return kvctl(cluster, "token", "create", name, *options, text=True).stdout.strip()


def backup(cluster, *options):
    return kvctl(cluster, "backup", "-", *options).stdout


def restore(cluster, archive, *options, code=0):
    return kvctl(cluster, "restore", "-", *options, input=archive, code=code)


@contextlib.contextmanager
def background(cluster, *args, **how):
    """Yields a running kvctl, and kills it if it outlasts the block."""
    with subprocess.Popen([KVCTL, "--config", cluster.config_path, *args], **how) as process:
        try:
            yield process
        finally:
            process.kill()
