"""As test_fixtures.py, for Redis. Both grow with each release, so they run side by side."""
import archive
from cases import with_data_of


@with_data_of(lambda release: release.format > 1, stores=lambda data: [s for s in data.clusters if s == "redis"])
def test_the_stores_open_whole(release, store):
    archive.check_stores(release, store)
