"""What a release stored with Debian 13's RocksDB opens whole, also after a crash. So it does the other way round."""
import pytest

import archive
import other_rocksdb
from cases import with_data_of, with_previous_release
from dataset import single_node
from mixed import Mixed
from other_rocksdb import ENDINGS, FIXTURE_KEYS, FIXTURE_ROUNDS, change, check, end, rocksdb_version

N_KEYS = 40
ROUNDS_TO_COMPACT = 13  # each writes a table, and those of blocks are merged by the dozen


def has_fixtures(release):
    return other_rocksdb in release.extras


@with_data_of(has_fixtures)
@pytest.mark.parametrize("ending", ENDINGS)
def test_a_store_from_debian_13_opens_whole(release, ending):
    with single_node(other_rocksdb.PORT) as c:
        archive.restore(c, release.commit, f"debian13-{ending}")
        assert rocksdb_version(c) >= (9, 10) and list(c.data_dir(1).rglob("*.sst"))
        for number in FIXTURE_ROUNDS, FIXTURE_ROUNDS + 1:
            c.start()
            check(c, number, FIXTURE_KEYS)
            change(c, number, FIXTURE_KEYS)
            end(c, ending)


@pytest.mark.root
@pytest.mark.soak
@with_previous_release
@pytest.mark.parametrize("ending", ENDINGS)
@pytest.mark.parametrize("founder", ["debian-13", "tested"])
def test_a_store_passes_back_and_forth(make_cluster, tmp_path, release, ending, founder):
    """Each program first has enough rounds to compact the other's tables. Then they take turns."""
    c = make_cluster(Mixed, old_build=other_rocksdb.build_on_debian_13(release, tmp_path), n=1, rf=1, fsync="always",
                     start=False)
    versions = set()
    for number, is_founder in enumerate([True] * ROUNDS_TO_COMPACT + [False] * ROUNDS_TO_COMPACT + [True, False] * 2):
        c.upgraded = {1} if is_founder == (founder == "tested") else set()
        c.start()
        check(c, number, N_KEYS)
        change(c, number, N_KEYS)
        end(c, ending)
        versions.add(rocksdb_version(c))
    assert len(versions) == 2, "both programs have the same RocksDB"
