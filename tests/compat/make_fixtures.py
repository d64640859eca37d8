"""make_fixtures.py COMMIT - writes a release's fixtures with its programs.

Run it after a change to what the data sets write or describe."""
import functools
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import archive
import dataset
import fourth_dataset
import release
import second_dataset
import third_dataset
from kvtest import eq


def first(build):
    for store, cluster in release.CLUSTERS.items():
        with cluster(build, base_port=27100) as c:
            dataset.populate(c)
            eq(c.stop(), [0, 0, 0])
            # The restart moves RocksDB's records into tables; the tombstones go to its write-ahead log.
            # Node 3 misses the deletes, so only those tombstones keep its values from coming back.
            c.start(1, 2)
            dataset.delete_keys(c)
            expected = dataset.describe(c)
            eq(c.stop(), [0, 0])
            archive.save(c, release.FIRST, store, expected)


def with_backup(commit, data, build, **how):
    for store in release.SECURED_CLUSTERS:
        with data.open_cluster(store, build) as c:
            expected, backup = data.populate(c, **how)
            archive.save(c, commit, store, expected)
            if store == "rocksdb":
                archive.backup_path(commit).write_bytes(backup)


makers = {release.FIRST: first, release.SECOND: functools.partial(with_backup, release.SECOND, second_dataset),
          release.THIRD: functools.partial(with_backup, release.THIRD, third_dataset),
          release.FOURTH: functools.partial(with_backup, release.FOURTH, fourth_dataset),
          release.FIFTH: functools.partial(with_backup, release.FIFTH, fourth_dataset, killed=(1, 2))}
if len(sys.argv) != 2 or sys.argv[1] not in makers:
    sys.exit(f"usage: make_fixtures.py {' | '.join(makers)}")
makers[sys.argv[1]](release.build(sys.argv[1]))
