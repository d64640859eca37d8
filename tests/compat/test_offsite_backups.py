"""Off-site backups and snapshot mounts work on released nodes, and with the snapshots that a released kvctl takes."""
import os
import shutil
import subprocess

import mixed
from cases import with_programs_of
from clusters.tokens import TokenCluster
from features.offsite import Repository, put, stored
from features.offsite_site import Site
from kvctl import KVCTL


@with_programs_of(lambda release: release.is_at_least("0.7.0"))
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


class MixedWithTokens(mixed.Mixed, TokenCluster):
    pass


since_jobs = with_programs_of(lambda release: release.is_at_least("0.8.0"))
without_records = with_programs_of(lambda release: release.name == "0.8.0")


@since_jobs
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


@with_programs_of(lambda release: release.name in ("0.8.0", "0.9.0"))
def test_an_old_backup_is_restored_whole_or_refused_once_it_is_cut(make_cluster, release, tmp_path):
    cluster = make_cluster(mixed.Mixed, old_build=release.build(), n=1, rf=1)
    repository, files = Repository(tmp_path).create(), {"team/a": b"a" * 100_000, "team/z": b"z"}
    put(cluster, files)
    assert cluster.http("PUT", "/kv/team/", b"a directory's value").status == 201
    with cluster.old_kvctl():
        repository.offsite(cluster, "run")
    assert repository.offsite(cluster, "restore", "--into=back").stderr == ""
    assert stored(cluster, "back/") == files

    with repository.rewriting() as tree:
        os.truncate(tree / "files/team/a", 99_999)
    assert "--salvage" in repository.offsite(cluster, "restore", "--path=team/a", "--overwrite", code=1).stderr
    assert cluster.http("GET", "/kv/team/a").body == files["team/a"]


@without_records
def test_an_old_kvctl_names_a_sparse_file_that_it_cannot_restore(make_cluster, release, tmp_path):
    cluster = make_cluster(mixed.Mixed, old_build=release.build(), n=1, rf=1)
    repository = Repository(tmp_path).create()
    put(cluster, {"image": b"data", "z": b"z"})
    os.truncate(cluster.old_mount().path / "image", 1 << 40)
    repository.offsite(cluster, "run", "--sparse")
    with cluster.old_kvctl():
        assert "cannot restore 'back/image'" in repository.offsite(cluster, "restore", "--into=back", code=1).stderr
    assert stored(cluster, "back/") == {"z": b"z"}


@without_records
def test_old_nodes_cost_a_narrow_token_only_the_record_of_its_restore(make_cluster, release, tmp_path):
    cluster = make_cluster(MixedWithTokens, old_build=release.build())
    cluster.start()
    cluster.create("team", "--prefix", "team/")
    repository = Repository(tmp_path).create()
    put(cluster, {"team/a": b"a"})
    repository.offsite(cluster, "run")
    restore = "restore", "--path=team/a", "--overwrite"
    assert "cannot record" in repository.offsite(cluster, *restore, "--token-file", cluster.file("team")).stderr
    assert repository.offsite(cluster, *restore).stderr == ""


@without_records
def test_only_the_unit_of_an_old_job_prunes_by_the_default(make_cluster, release, tmp_path):
    cluster = make_cluster(mixed.Mixed, old_build=release.build(), n=1, rf=1)
    site = Site(tmp_path, cluster)
    repository, installed = site.repository.create(), tmp_path / "installed"
    put(cluster, {"a": b"a"})
    shutil.copy(release.build() / "ctl/kvctl", installed)
    (tmp_path / "kvfs").symlink_to(release.build() / "fs/kvfs")
    site.sh(f"{installed} offsite enable --at 4:00")
    installed.unlink()
    installed.symlink_to(KVCTL)  # the upgrade

    for _ in range(5):
        assert "no recorded rule" in site.sh(f"kvctl --config {cluster.config_path} offsite run")
    assert len(repository.backups()) == 6
    assert "Removed the backup" in site.sh("systemctl --quiet -- start $(cd /etc/systemd/system; echo *.service)")
    assert "at 04:00" in (said := site.sh("kvctl offsite enable")) and "backups: last=3,daily=7" in said

    site.sh(f"kvctl offsite disable; {release.build()}/ctl/kvctl offsite enable --keep all")
    assert "no recorded rule" in site.sh("kvctl offsite run")
    assert "backups: all." in site.sh("kvctl offsite enable --at 5:00")
