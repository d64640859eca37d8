"""kvnode --upgrade converts the stores of formats 1 and 2, and nothing else runs them. Needs no released program."""
import json
import re
import tarfile

import pytest

import archive
import dataset
import mixed
import wide_rings
from cases import with_data_of
from clusters import elastic
from features import wire
from kvctl import kvctl
from kvtest import ROOT, need_fuse
from release import RELEASES, number_in_header

WIDE = with_data_of(lambda release: wide_rings in release.extras, stores=lambda _: mixed.CLUSTERS)


@pytest.fixture
def wide(make_cluster, release, store):
    """A stopped cluster on the release's stores, and the description of its keys."""
    c = make_cluster(mixed.CLUSTERS[store], n=wide_rings.N_NODES, start=False)
    return c, wide_rings.restore(c, release, store)


def check_whole(c, expected, name):
    dataset.compare(dataset.describe_keys(c), expected["keys"])
    with c.mount(name) as mount:
        assert wide_rings.missing_directories(mount) == []
        assert {key: (mount.path / key).read_bytes() for key in wide_rings.VALUES} == wide_rings.VALUES


@WIDE
def test_directories_without_parent_records_are_found_at_every_stage(wide):
    need_fuse()
    c, expected = wide
    c.start(extra=["--upgrade"])
    cluster_id = mixed.wait_cluster_id(c)
    check_whole(c, expected, "at-once")
    for i in c.nodes():
        elastic.wait_status(c, i, epoch=3, phase="stable")
    check_whole(c, expected, "indexed")

    c.stop()
    c.wipe(1)
    if 1 in getattr(c, "redis", ()):
        c.redis[1].ask("FLUSHALL")
    c.start(1, 2, wait=False, extra=["--upgrade"])  # it does nothing to a new or converted store
    c.start(3, 4, 5, wait=False)
    c.wait("started")
    assert mixed.wait_cluster_id(c) == cluster_id
    check_whole(c, expected, "recovered")
    c.check_stores_kept()


@WIDE
def test_an_old_store_needs_the_option_and_its_own_ring(wide, release):
    c, expected = wide
    assert re.search(f"is in format {release.format}. Stop all nodes.* --upgrade", c.refused_start(1))
    c.config_path.write_text(json.dumps({**c.config, "replication_factor": 2}))
    assert "has another ring than this store's data" in c.refused_start(1, "--upgrade")
    c.config_path.write_text(json.dumps(c.config))
    assert f"is in format {release.format}" in c.refused_start(1)
    c.start(extra=["--upgrade"])
    dataset.compare(dataset.describe_keys(c), expected["keys"])


@with_data_of(lambda release: release.format == 1)
def test_an_old_store_is_salvaged(make_cluster, release):
    old = make_cluster(mixed.Mixed, start=False)
    archive.restore(old, release.commit, "rocksdb")
    new = make_cluster(n=1, rf=1, args=["--salvage", str(old.data_dir(1))])
    kvctl(new, "backup", new.dir / "all.tar")
    with tarfile.open(new.dir / "all.tar") as tar:
        large = "data/files/large"
        want = archive.description(release.commit, "rocksdb")["keys"][large]["sha256"]
        assert dataset.digest(tar.extractfile(large).read()) == want


@pytest.mark.parametrize("frame", [1, 2])
def test_a_program_of_an_old_format_is_refused_and_logged_once(make_cluster, frame):
    c = make_cluster(n=1, rf=1, store="memory")
    head = bytearray(wire.message(0, "HELLO")[:-8])
    head[3] = frame
    for _ in range(3):
        answer = c.http("POST", "/replica", bytes(head) + wire.checksum(bytes(head)))
        assert answer.status == 405 and b"0.2.0 or older: update it" in answer.body
    assert len(re.findall(r"warn peer-too-old addr=127\.0\.0\.1 reason=.*update it", c.log(1))) == 1


def test_the_programs_know_which_release_is_the_previous_one():
    def numbers(name):
        return tuple(map(int, name.split(".")[:2]))

    this, previous = (numbers(number_in_header(f"RELEASE_{name}")) for name in ("THIS", "PREVIOUS"))
    version = re.search(r'KVFS_VERSION "(.*)"', (ROOT / "common/proto/version.h").read_text())[1]
    before, latest = (numbers(release.name) for release in RELEASES[-2:])
    # A release joins this suite first, and both numbers are raised afterwards.
    assert latest == previous < this or (before, latest) == (previous, this)
    assert numbers(version) in (previous, this)
