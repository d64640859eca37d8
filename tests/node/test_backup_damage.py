"""Damage in the cluster or in an archive costs one key, and kvctl says which, and what to do."""
import io
import json
import random
import subprocess
import tarfile

import pytest

from clusters.elastic import owners
from clusters.kvredis import RedisCluster
from features.backups import MIB, files_of, tar_of
from kvctl import backup, kvctl

rng = random.Random(1)
FILES = {"a": b"first", "dir/image": rng.randbytes(3 * MIB), "dir/small": b"balance: 100", "z": rng.randbytes(2 * MIB)}


@pytest.fixture
def target(make_cluster):
    return make_cluster(n=1, rf=1, store="memory")


def filled(cluster):
    head = b""
    for name in ".", "dir":
        info = tarfile.TarInfo(name)
        info.type, info.mode = tarfile.DIRTYPE, 0o750
        head += info.tobuf()
    kvctl(cluster, "restore", "-", input=head + tar_of(*FILES.items()))
    return cluster


def check_lacks_only(archive, *lost):
    """A lost directory is closed to other users."""
    assert files_of(archive) == {key: value for key, value in FILES.items() if key not in lost}
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        for name, key in (".", ".kvfs-root"), ("dir", "dir/"):
            assert tar.getmember(name).mode == (0o700 if key in lost else 0o750)


def check_backups_skip(cluster, target, key, *source):
    file, named = cluster.dir / "saved.tar", f"'{key}'".encode()
    file.write_bytes(b"the last good backup")
    said = kvctl(cluster, "backup", *source, file, code=1).stderr
    assert named in said and b"--keep-going" in said
    assert file.read_bytes() == b"the last good backup"
    kvctl(None, "verify", "-", input=kvctl(cluster, "backup", *source, "-", code=1).stdout, code=1)

    for option in ["--keep-going"] if source else ["--keep-going", "--without-quorum"]:
        done = kvctl(cluster, "--json", "backup", *source, option, file, code=5)
        assert named in done.stderr and json.loads(done.stdout)["skipped"] == 1
        check_lacks_only(file.read_bytes(), key)
        assert kvctl(cluster, "backup", *source, option, "-", code=5).stdout == file.read_bytes()
    for command in "verify", "restore":
        done = kvctl(target, "--json", command, file, code=5)
        assert named in done.stderr and json.loads(done.stdout)["missing"] == 1
    check_lacks_only(backup(target), key)


@pytest.mark.parametrize("key, offset", [("dir/image", 0), ("dir/image", 2 * MIB), ("z", MIB)])
def test_a_bad_block_costs_one_key(make_cluster, target, key, offset):
    cluster = filled(make_cluster(n=1, rf=1))
    cluster.stop()
    sector = FILES[key][offset:offset + 512]
    pack, = (path for path in cluster.data_dir(1).glob("values/**/*") if path.is_file() and sector in path.read_bytes())
    pack.write_bytes(pack.read_bytes().replace(sector, bytes(512)))
    cluster.start()
    check_backups_skip(cluster, target, key)


@pytest.mark.parametrize("key, source", [("dir/small", []), ("dir/", []), (".kvfs-root", []),
                                         ("dir/", ["--snapshot=s"])])
def test_a_bad_record_costs_one_key(make_cluster, target, key, source):
    cluster = filled(make_cluster(RedisCluster, n=1, rf=1))
    kvctl(cluster, "snapshot", "create", "s")
    for record in cluster.redis[1].ask("KEYS", f"kvfs:r:*{key}"):
        cluster.redis[1].ask("SETRANGE", record, 20, "garbage")
    check_backups_skip(cluster, target, key, *source)


def test_a_directory_whose_replicas_are_all_gone_is_closed(make_cluster):
    cluster = make_cluster(n=2, rf=1, store="memory", config={"hash": "fnv1a-mix"})
    gone, = owners(cluster, ".kvfs-root")
    kept = [f"d{n}" for n in range(40) if gone not in owners(cluster, f"d{n}/f")]
    closed = [name for name in kept if gone in owners(cluster, f"{name}/")]
    assert 0 < len(closed) < len(kept)
    kvctl(cluster, "restore", "-", input=tar_of(*((f"{name}/f", b"") for name in kept)))
    cluster.kill9(gone)
    with tarfile.open(fileobj=io.BytesIO(kvctl(cluster, "backup", "--without-quorum", "-", code=5).stdout)) as tar:
        assert {member.name: member.mode for member in tar if member.isdir()} == dict.fromkeys([".", *closed], 0o700)


@pytest.mark.parametrize("from_stdin", [False, True])
@pytest.mark.parametrize("key, needle", [("dir/small", b"balance"), ("dir/image", FILES["dir/image"][-20:]),
                                         ("dir/", b"\0dir/\0"), (".kvfs-root", b"PaxHeader")],
                         ids=["small", "large", "directory", "root"])
def test_a_wrong_byte_in_an_archive_costs_one_key(make_cluster, target, key, needle, from_stdin):
    archive = bytearray(backup(filled(make_cluster(n=1, rf=1, store="memory"))))
    archive[archive.index(needle) + 1] ^= 1
    file, named = target.dir / "saved.tar", f"'{key}'".encode()
    file.write_bytes(archive)
    for command in "verify", "restore":
        said = kvctl(target, command, file, code=1).stderr
        assert named in said and b"--keep-going" in said
    assert files_of(backup(target)) == {}

    done = kvctl(target, "--json", "restore", *(["-"] if from_stdin else ["--keep-going", file]), input=archive, code=1)
    assert named in done.stderr and json.loads(done.stdout)["damaged"] == 1
    check_lacks_only(backup(target), key)


def test_a_lost_range_of_an_archive_opens_no_directory(make_cluster, target):
    archive = backup(filled(make_cluster(n=1, rf=1, store="memory")))
    assert b"damaged keys: 4" in kvctl(target, "restore", "-", input=bytes(MIB) + archive[MIB:], code=1).stderr
    check_lacks_only(backup(target), ".kvfs-root", "a", "dir/", "dir/image")


def test_tar_sees_nothing_of_the_checksums(target):
    listed = subprocess.check_output(["tar", "-t"], input=backup(filled(target)), stderr=subprocess.STDOUT)
    assert listed.decode().split() == sorted(["./", "dir/", *FILES])


def test_a_restore_that_matches_nothing_says_so(target):
    archive = tar_of(("export/file", b"text"))
    said = kvctl(target, "restore", "--prefix=team/", "-", input=archive, code=1).stderr
    assert b"begins with 'team/'" in said and b"'export/file'" in said
    assert b"has no keys" in kvctl(target, "restore", "-", input=tar_of()).stderr
    assert kvctl(target, "restore", "--prefix=export/", "-", input=archive).stderr == b""
