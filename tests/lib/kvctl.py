"""kvctl.py - runs kvctl in tests."""
import subprocess

from kvtest import KVCTL, eq


def kvctl(cluster, *args, code=0, **how):
    """Runs kvctl on the cluster (None: without --config), checks its exit code, and returns the CompletedProcess."""
    config = ["--config", cluster.config_path] if cluster else []
    how = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "timeout": 200, **how}
    done = subprocess.run([KVCTL, *config, *args], check=False, **how)
    eq(done.returncode, code, f"exit code of kvctl {args}, with {done.stderr}")
    return done
