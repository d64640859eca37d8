"""The RocksDB stores that the releases with format 2 or 3 wrote (make_fixtures.py) open whole, and can be changed."""
import archive
from cases import with_data_of


@with_data_of(lambda release: release.format > 1, stores=lambda data: [s for s in data.clusters if s != "redis"])
def test_the_stores_open_whole(release, store):
    archive.check_stores(release, store)
