"""make_fixtures.py COMMIT - writes a release's fixtures with its programs. It needs root, and a Python with grpc.

Run it for a new release. The fixtures of earlier ones stay as they are."""
import pathlib
import socket
import sys

sys.path[:0] = [str(pathlib.Path(__file__).resolve().parents[1] / folder) for folder in ("lib", "csi")]
import archive
import csi_driver
import platforms
from release import RELEASES

CLONE_NEWUTS = 0x4000000

releases = {release.commit: release for release in RELEASES}
if len(sys.argv) != 2 or sys.argv[1] not in releases:
    sys.exit(f"usage: make_fixtures.py {' | '.join(releases)}")
release = releases[sys.argv[1]]
platforms.unshare(CLONE_NEWUTS)
socket.sethostname("fixture")  # locks, tenancies and RocksDB's tables record it
for store in release.data.clusters:
    with release.data.fixture_cluster(store, release.build()) as c:
        expected, backup = release.data.make_fixture(c)
        archive.save(c, release.commit, store)
        archive.describe(release.commit, store, expected)
        if backup and store == "rocksdb":
            archive.backup_path(release.commit).write_bytes(backup)
for extra in release.extras:
    extra.write(release)
if csi_driver.has_ledger(release):
    csi_driver.write(release)
