"""Writes fixtures/ with the programs of the release. Run it after a change to what dataset.py writes or describes."""
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import archive
import dataset
import release
from kvtest import eq

for store, cluster in release.CLUSTERS.items():
    with cluster(release.build(), base_port=27100) as c:
        dataset.populate(c)
        eq(c.stop(), [0, 0, 0])
        # The restart moves RocksDB's records into tables; the tombstones go to its write-ahead log.
        # Node 3 misses the deletes, so only those tombstones keep its values from coming back.
        c.start(1, 2)
        dataset.delete_keys(c)
        expected = dataset.describe(c)
        eq(c.stop(), [0, 0])
        archive.save(c, store, expected)
