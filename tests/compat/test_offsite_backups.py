"""Off-site backups and snapshot mounts work on released nodes, and with the snapshots that a released kvctl takes."""
import os
import subprocess

import mixed
from cases import with_previous_release
from features.offsite import Repository, put, stored


@with_previous_release
def test_old_nodes_and_snapshots_serve_backups(make_cluster, release, tmp_path):
    cluster = make_cluster(mixed.Mixed, old_build=release.build())
    old = cluster.old_mount().path
    for name in "file", "linked":
        (old / name).write_text(name * 10)
    os.link(old / "linked", old / "link")
    numbers = []
    for name in "first", "second":
        subprocess.run([release.build() / "ctl/kvctl", "--config", cluster.config_path, "snapshot", "create", name],
                       check=True)
        top = cluster.mount(name, [f"snapshot={name}"]).path
        assert (top / "link").samefile(top / "linked")
        numbers.append((top / "file").stat().st_ino)
    assert numbers[0] == numbers[1]

    repository = Repository(tmp_path).create()
    repository.offsite(cluster, "enable", "--no-timer")
    repository.offsite(cluster, "run")
    repository.offsite(cluster, "restore", "--into=back")
    for top in old / "back", next(old.glob(".kvfs/snapshots/offsite-*")):
        assert ((top / "file").read_text(), (top / "link").samefile(top / "linked")) == ("file" * 10, True)


@with_previous_release
def test_an_old_kvctl_restores_new_backups_and_shares_their_job(make_cluster, release, tmp_path):
    cluster = make_cluster(mixed.Mixed, old_build=release.build(), n=1, rf=1)
    repository, files = Repository(tmp_path).create(), {"a": b"a" * 100_000, "z": b"z"}
    put(cluster, files)
    repository.offsite(cluster, "enable", "--no-timer")
    repository.offsite(cluster, "run")
    with cluster.old_kvctl():
        repository.offsite(cluster, "restore", "--into=back")
        repository.offsite(cluster, "run")
    assert (stored(cluster, "back/"), len(repository.backups())) == (files, 2)
