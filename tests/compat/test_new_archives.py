"""A released kvctl and today's read each other's archives. None passes one that is damaged or has gaps."""
import random
import subprocess

from cases import with_previous_release
from clusters.kvredis import RedisCluster
from features.backups import MIB, files_of, tar_of
from kvctl import kvctl


@with_previous_release
def test_a_release_accepts_only_whole_archives(make_cluster, release, tmp_path):
    source, target = make_cluster(RedisCluster, n=1, rf=1), make_cluster(n=1, rf=1, store="memory")

    def released(*command, archive):
        return subprocess.run([release.build() / "ctl/kvctl", "--config", target.config_path, *command, "-"],
                              input=archive, capture_output=True, check=False).returncode

    def backup(cluster, *options, code=0):
        return kvctl(cluster, "backup", *options, "-", code=code).stdout

    (tmp_path / "d").mkdir()
    for name, size in ("a", 2 * MIB), ("b", 10), ("c", 2 * MIB):
        (tmp_path / "d" / name).write_bytes(random.Random(name).randbytes(size))
    subprocess.run(["setfacl", "-m", "u:7:rx,d:u:7:rx", tmp_path, tmp_path / "d"], check=True)
    kvctl(source, "restore", "-", input=subprocess.check_output(["tar", "--acls", "-C", tmp_path, "-c", "."]))
    assert source.http("PUT", "/kv/d/", b"a directory's value").status == 200

    assert released("restore", archive=backup(source, "--prefix=d/")) == 0
    root = target.http("GET", "/kv/.kvfs-root")
    assert (root.status, root.body) == (200, b"")
    whole = backup(source)
    assert released("restore", "--overwrite", archive=whole) == 0
    assert backup(target) == whole and len(files_of(whole)) == 4

    assert released("verify", archive=whole[:MIB] + bytes(8) + whole[MIB + 8:]) == 1
    source.redis[1].ask("SETRANGE", "kvfs:r:d/b", 20, "garbage")
    with_gaps = backup(source, "--keep-going", code=5)
    assert released("verify", archive=with_gaps) == 5


@with_previous_release
def test_delete_stays_within_the_prefix_of_a_released_backup(make_cluster, release):
    c = make_cluster(n=1, rf=1, store="memory")
    kvctl(c, "restore", "-", input=tar_of(("app/a", b""), ("app/z", b""), ("other", b"")))
    backup = subprocess.check_output([release.build() / "ctl/kvctl", "--config", c.config_path, "backup", "-",
                                      "--prefix=app/"])
    kvctl(c, "restore", "-", input=tar_of(("app/new", b""), ("app2", b"")))
    kvctl(c, "restore", "-", "--delete", input=backup)
    assert set(files_of(kvctl(c, "backup", "-").stdout)) == {"app/a", "app/z", "app2", "other"}
