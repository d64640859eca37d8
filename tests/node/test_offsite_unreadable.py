"""`kvctl offsite` concludes nothing from a list of restic's that may lack a snapshot, and takes a piped password."""
import os
import shutil

import pytest

from features.offsite import put, stored
from features.offsite_fixtures import empty_repository, one_node, own_repository  # noqa: F401
from kvctl import kvctl

pytestmark = pytest.mark.root

# Stands for releases of restic that fail where older ones skip.
STRICT_RESTIC = """#!/bin/sh
case " $* " in *' --json snapshots '*)
    errors=$(mktemp); {restic} "$@" 2>"$errors" >"$errors.out"; status=$?
    if [ -s "$errors" ]; then echo 'Fatal: failed to load snapshot' >&2; status=1; else cat "$errors.out"; fi
    rm "$errors" "$errors.out"; exit $status
esac
exec {restic} "$@"
"""


@pytest.fixture(name="variables", params=["skipping", "strict"])
def restic_release(request, tmp_path):
    if request.param == "skipping":
        return {}
    program = tmp_path / "strict/restic"
    program.parent.mkdir()
    program.write_text(STRICT_RESTIC.format(restic=shutil.which("restic")))
    program.chmod(0o755)
    return {"PATH": f"{program.parent}:{os.environ['PATH']}"}


def overwrite(path, data):
    path.chmod(0o600)
    path.write_bytes(data)


def test_a_restore_does_not_take_the_night_before_for_the_last(cluster, repository, variables):
    put(cluster, {"app/db": b"monday"})
    monday = repository.json(cluster, "run")["id"]
    put(cluster, {"app/db": b"tuesday", "app/new": b"new"})
    last = repository.path / "snapshots" / repository.json(cluster, "run")["id"]
    overwrite(last, last.read_bytes()[:-1] + b"?" * 2)
    shutil.rmtree(repository.work / "cache")

    said = repository.offsite(cluster, "restore", "--path=app", "--delete", code=1, **variables).stderr
    assert "--backup" in said and f"snapshot {last.name[:8]}" in said
    assert stored(cluster) == {"app/db": b"tuesday", "app/new": b"new"}
    listed = repository.offsite(None, "list", code=5, **variables)
    assert monday[:8] in listed.stdout and "may lack backups" in listed.stderr
    repository.offsite(cluster, "restore", "--path=app", "--overwrite", "--backup", monday, **variables)
    assert stored(cluster) == {"app/db": b"monday", "app/new": b"new"}


def test_a_run_keeps_the_sparse_files_of_a_backup_that_it_cannot_see(cluster, mount, repository, variables):
    with open(mount.path / "image", "wb") as image:
        image.truncate(3 << 30)
        image.write(b"monday")
    repository.offsite(cluster, "enable", "--no-timer", "--sparse", "--keep=last=5")
    monday = repository.json(cluster, "run")["id"]
    repository.offsite(cluster, "run")
    (cached,) = (repository.work / "cache").rglob(monday)
    overwrite(cached, bytes(cached.stat().st_size))  # as after a power cut
    with repository.running(cluster, **variables) as run:
        errors = run.communicate()[1]
    # Newer restic repairs its cache.
    assert run.returncode == 0 or f"cannot read its snapshot {monday[:8]}" in errors, errors

    shutil.rmtree(repository.work / "cache")
    repository.offsite(cluster, "restore", "--backup", monday, "--path=image", "--into=back")
    assert cluster.http("GET", "/kv/back/image", headers={"Range": "bytes=0-5"}).body == b"monday"


def test_a_password_may_come_from_a_pipe_except_for_later_runs(cluster, repository):
    def piped(*args, code=0):
        env = {name: value for name, value in repository.variables.items() if name != "RESTIC_PASSWORD_FILE"}
        return kvctl(cluster, "offsite", *args, "--password-file=/dev/stdin", code=code, env=env,
                     input=repository.password_file.read_bytes()).stderr

    put(cluster, {"a": b"saved"})
    piped("run")
    put(cluster, {"a": b"changed"})
    piped("restore", "--overwrite")
    assert stored(cluster) == {"a": b"saved"}
    assert b"regular file" in piped("enable", "--no-timer", code=2)
