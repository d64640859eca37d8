"""Executes docs/operations/backups.md with real restic, TLS and tokens, through failed runs and a fire.

A local directory stands for the other site, and scripts for systemctl and ssh. test_systemd.py has the real timer."""
import json
import os
import pathlib
import random
import shutil
import stat
import subprocess
import urllib.parse

import pytest

from clusters.s3 import SecuredS3
from features.backups import MIB
from features.offsite import LIMIT_S, job_states, put, snapshot_names
from features.offsite_site import PAGE, Site
from host.manual import shell_blocks
from host.users import ALICE, BOB
from kvctl import kvctl
from kvtest import soon, wait_until

pytestmark = pytest.mark.root

ODD_KEYS = ["odd/both", "odd/both/child", "odd/a//b", "odd/..", "odd/value/", "odd/" + "n" * 300, ".kvfs/x",
            "deep/" + "/".join(["d" * 200] * 20) + "/" + "e" * 71]
HEADERS = "Content-Type", "Content-Length", "Cache-Control", "x-amz-meta-colour"


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(SecuredS3)


@pytest.fixture
def site(cluster, tmp_path):
    made = Site(tmp_path, cluster)
    subprocess.run(["mount", "-t", "tmpfs", "vault", tmp_path / "vault"], check=True)
    yield made
    subprocess.run(["umount", "--lazy", tmp_path / "vault"], check=True)


def make_tree(top):
    (top / "private").mkdir(0o700, parents=True)
    files = {"report.odt": b"report", "empty": b"", "private/large": random.randbytes(5 * MIB + 3), "wages": b"secret",
             os.fsdecode(b"not UTF-8 \xff\n"): b"odd"}
    for name, data in files.items():
        (top / name).write_bytes(data)
    with open(top / "sparse", "wb") as f:
        f.truncate(16 * MIB)
        os.pwrite(f.fileno(), b"data", MIB)
    (top / "symlink").symlink_to("private/../a target that is long enough for a block")
    os.link(top / "wages", top / "private/link")
    os.chown(top / "wages", BOB, BOB)
    (top / "wages").chmod(0o600)
    (top / "empty").chmod(0o4755)
    subprocess.run(["setfacl", "-m", f"u:{ALICE}:rw", top / "wages"], check=True)
    os.setxattr(top / "report.odt", "user.note", b"\0binary")


def make_oddities(cluster, top):
    for key in ODD_KEYS:
        value = random.randbytes(2 * MIB + 1 if key.endswith("/") else 100)
        assert cluster.http("PUT", f"/kv/{key}", value, {"Content-Type": "text/x-odd"}).status == 201
    assert cluster.http("PUT", "/kv/odd/expiring?ttl=86400", b"soon").status == 201
    for kind in stat.S_IFIFO, stat.S_IFSOCK, stat.S_IFCHR:
        os.mknod(top / f"odd/special-{kind}", kind | 0o640, os.makedev(1, 3))
    os.symlink(b"\xff", top / "odd/symlink")
    (top / "odd/old").write_bytes(b"old")
    os.utime(top / "odd/old", ns=(0, -1_500_000_000))
    subprocess.run(["setfacl", "-m", f"u:{ALICE}:rx,d:u:{ALICE}:r,o::-", top], check=True)
    kvctl(cluster, "quota", "set", "team/", "--bytes=1G")
    kvctl(cluster, "snapshot", "schedule", "weekly=2")


def make_objects(cluster, top):
    s3 = cluster.s3(cluster.credentials("writer"))
    s3.store("box")
    for name, size in ("tiny", 3), ("small", 5000), ("large", 2 * MIB), ("edited", 5000):
        s3.store(f"box/{name}", random.randbytes(size), {"x-amz-meta-colour": "red", "Cache-Control": "no-cache"})
    upload = s3.begin_upload("box/parts")
    etags = {n: s3.put("box/parts", random.randbytes(size), uploadId=upload, partNumber=str(n)).headers["ETag"]
             for n, size in ((1, 5 * MIB), (2, 10))}
    assert s3.complete("box/parts", upload, etags).status == 200
    outdated = s3.get("box/edited").headers["ETag"]
    with open(top / "box/edited", "r+b") as f:
        f.write(b"on the mount")
    return outdated


def describe(path):
    st = path.lstat()
    xattrs = {name: os.getxattr(path, name) for name in os.listxattr(path, follow_symlinks=False)}
    if stat.S_ISDIR(st.st_mode):
        entries = {entry.name: describe(entry) for entry in path.iterdir() if entry.name != "deep"}
        return st.st_mode, st.st_uid, st.st_gid, xattrs, entries
    read = {stat.S_IFREG: pathlib.Path.read_bytes, stat.S_IFLNK: os.readlink}.get(stat.S_IFMT(st.st_mode))
    return st.st_mode, st.st_uid, st.st_gid, xattrs, st.st_nlink, st.st_rdev, st.st_mtime_ns, read and hash(read(path))


def seen(answer, *more_headers):
    assert answer.status == 200
    return hash(answer.body), [answer.headers.get(name) for name in (*HEADERS, *more_headers)]


def everything(cluster):
    s3 = cluster.s3(cluster.credentials("reader"))
    quotas = json.loads(kvctl(cluster, "--json", "quota", "list").stdout)["quotas"]
    with cluster.mount("inspected") as mount:
        return {"mount": describe(mount.path),
                "times": [(st.st_atime_ns, st.st_ctime_ns, st.st_mtime_ns)
                          for st in (os.stat(mount.path / name) for name in ("team", "team/wages", "odd/old"))],
                "expiry": os.getxattr(mount.path / "odd/expiring", "user.kvfs.expires"),
                "is sparse": (mount.path / "team/sparse").stat().st_blocks * 512 < 4 * MIB,
                "keys": [entry.get("key") for entry in cluster.http("GET", "/kv").json()["keys"]],
                "http": [seen(cluster.http("GET", f"/kv/{urllib.parse.quote(key)}")) for key in ODD_KEYS],
                "s3": [seen(s3.get(f"box/{name}"), "ETag", "Last-Modified")
                       for name in ("tiny", "small", "large", "parts")],
                "quotas": [quota["prefix"] for quota in quotas],
                "schedule": cluster.http("GET", "/snapshots").json()["schedule"]}


def kill_a_run(cluster, repository):
    with repository.running(cluster, "--restic-options=--limit-upload=10") as run:
        packs = repository.packs()
        wait_until(lambda: repository.packs() != packs, LIMIT_S, "the upload begins")
        run.kill()
    soon(lambda: str(repository.scratch) in pathlib.Path("/proc/self/mounts").read_text(), False)


def fill_the_repository(cluster, repository):
    def resize(size):
        subprocess.run(["mount", "-o", f"remount,size={size}", repository.path.parent], check=True)

    resize(shutil.disk_usage(repository.path).used + MIB)
    assert "is full" in repository.offsite(cluster, "run", code=1).stderr
    soon(lambda: job_states(cluster), ["failed"])
    assert b"is full" in kvctl(cluster, "status", code=5).stdout
    resize(shutil.disk_usage(repository.path).used)
    repository.offsite(cluster, "restore", "--path=team/report.odt", "--overwrite")
    resize(1024 * MIB)


def overlap_two_runs_and_stop_a_node(cluster, repository):
    (repository.work / "elsewhere").symlink_to(repository.path)  # another machine's name for it
    with repository.held_run(cluster):
        names = snapshot_names(cluster)
        for location in repository.path, repository.work / "elsewhere":
            assert "still running" in repository.offsite(cluster, "run", location, code=1).stderr
        assert set(names) <= set(snapshot_names(cluster))
        cluster.kill9(2)
    soon(lambda: job_states(cluster), ["ok"])


def burn(cluster):
    cluster.kill9(*cluster.procs)
    for i in cluster.nodes():
        cluster.wipe(i)


def rebuild(site):
    """Follows the manual until the new nodes are up, and returns its remaining commands."""
    prepare, remaining = shell_blocks(PAGE, "Rebuild after a fire")
    site.sh(prepare)
    site.cluster.admin_token = (site.cluster.dir / "admin.token").read_text().strip()
    site.cluster.start()
    return remaining.splitlines()


def test_backups_survive_failed_runs_and_a_fire(cluster, mount, site):
    repository = site.repository
    make_tree(mount.path / "team")
    outdated_etag = make_objects(cluster, mount.path)
    make_oddities(cluster, mount.path)
    site.follow("Set it up")
    assert (site.home / "calls").read_text() == "enable timer\nrestart timer\nstart service\n"
    assert [stat.S_IMODE(path.stat().st_mode) for path in (site.home / "etc/kvfs").iterdir()] == [0o600]
    subprocess.run(["systemd-analyze", "verify", "--man=no", *(site.home / "etc/systemd/system").iterdir()], check=True)
    soon(lambda: job_states(cluster), ["ok"])
    repository.cheapen()
    assert "Would restore" in site.follow("Rehearse")
    (mount.path / "team/report.odt").write_bytes(b"a mistake")
    site.follow("Get a file back")
    assert (mount.path / "team/report.odt").read_bytes() == b"report"

    (mount.path / "latest").write_bytes(random.randbytes(4 * MIB))
    mount.close()
    good = repository.backups()
    kill_a_run(cluster, repository)
    fill_the_repository(cluster, repository)
    assert [backup for backup in repository.backups() if backup["complete"]] == good
    overlap_two_runs_and_stop_a_node(cluster, repository)
    assert sum(name.startswith("offsite-") for name in snapshot_names(cluster)) == 1

    before, good = everything(cluster), repository.backups()
    kvctl(cluster, "config", "--write")  # as each kvctl bundle does
    burn(cluster)
    shutil.rmtree(site.home / "cache")
    restore, enable = rebuild(site)
    site.sh(restore)
    assert job_states(cluster) == []
    for name, after in everything(cluster).items():
        assert after == before[name], name
    assert cluster.s3(cluster.credentials("late")).get("box/edited").headers["ETag"] != outdated_etag
    site.sh(enable)
    assert repository.backups()[:-1] == good
    site.sh("kvctl offsite disable")
    assert list((site.home / "etc").rglob("kvfs-*")) == []


@pytest.mark.parametrize("copied", ["before", "after"])
def test_a_rebuild_after_a_change_of_the_admin_token(cluster, site, copied):
    """The safe copy of ~/cluster is made before or after that change."""
    def copy():
        return {path: path.read_bytes() for path in (cluster.config_path, *cluster.dir.glob("*.token"))}

    assert cluster.http("PUT", "/kv/report", b"saved").status == 201
    site.repository.create().offsite(cluster, "run")
    kvctl(cluster, "bundle", "web1")
    copies = {"before": copy()}
    site.sh("""kvctl token create admin2 --role admin > new; mv new admin.token; kvctl token revoke admin
               jq 'del(.auth.admin_sha256)' cluster.json > new; mv new cluster.json""")
    copies["after"] = copy()
    burn(cluster)
    for path, data in copies[copied].items():
        path.write_bytes(data)

    site.sh(rebuild(site)[0])
    assert cluster.http("GET", "/kv/report").body == b"saved"
    assert b"created the token mount-web1" in kvctl(cluster, "bundle", "web1").stderr
    assert {stat.S_IMODE(path.stat().st_mode) for path in cluster.dir.glob("*.token")} == {0o600}
    old = {data.decode().strip() for files in copies.values() for path, data in files.items() if ".token" in path.name}
    assert [cluster.http("GET", "/kv/report", token=token).status for token in old] == [401] * 4


def test_a_refused_admin_is_told_how_to_get_a_token(cluster, site):
    (cluster.dir / "admin.token").write_text("0" * 64)
    for command in ["token", "list"], ["bundle", "web1"]:
        error = kvctl(cluster, *command, code=4).stderr.decode()
        assert "auth.admin_sha256" in error
    site.sh(error.split("'")[-2] + " > new; mv new admin.token; kvctl token list")


def test_moving_in_and_leaving(mount, site):
    make_tree(site.home / "srv/projects")
    site.follow("Move in from another server")
    site.repository.create().offsite(site.cluster, "run")
    site.follow("Leave kvfs")
    for top in mount.path, site.home / "srv/export", site.home / "srv/recovered/files":
        assert describe(top / "projects") == describe(site.home / "srv/projects"), top


def unit_text(site, suffix):
    path, = (site.home / "etc/systemd/system").glob(f"kvfs-offsite-{'?' * 16}{suffix}")
    return path.read_text()


def test_a_second_enable_keeps_the_units_other_options(cluster, site):
    put(cluster, {"a": b"a"})
    site.repository.create()
    site.sh("GOGC='1\"0' kvctl offsite enable --keep all --at 3:15 --restic-options '--limit-upload=99999 --no-cache'")
    before = [unit_text(site, suffix) for suffix in (".service", ".timer", "-retry.timer")]
    variables, = (site.home / "etc/kvfs").iterdir()
    saved = sorted(variables.read_text().splitlines())
    assert "these backups: all." in site.sh("unset RESTIC_PASSWORD_FILE; kvctl offsite enable")
    assert [unit_text(site, suffix) for suffix in (".service", ".timer", "-retry.timer")] == before
    assert sorted(variables.read_text().splitlines()) == saved and "03:15" in before[1]
    site.sh("kvctl offsite enable --no-timer")
    assert list((site.home / "etc").rglob("kvfs-*")) == []
    assert "--no-cache" in next(cluster.dir.glob("offsite-*.json")).read_text()


def test_restic_alone_restores_a_sparse_file_and_thins_out_a_repository(mount, site):
    with open(mount.path / "disk.raw", "wb") as image:
        image.truncate(1 << 40)
        os.pwrite(image.fileno(), b"data", 1 << 39)
    site.repository.create()
    enable, by_hand = shell_blocks(PAGE, "Sparse files")
    site.sh(enable)
    site.sh(shell_blocks(PAGE, "Protect the backups from ransomware")[-1].replace("/srv/kvfs", "$RESTIC_REPOSITORY"))
    site.sh(shell_blocks(PAGE, "Leave kvfs")[-1] + by_hand)
    with open(site.home / "srv/recovered/files/disk.raw", "rb") as image:
        assert (os.fstat(image.fileno()).st_size, os.pread(image.fileno(), 4, 1 << 39)) == (1 << 40, b"data")
