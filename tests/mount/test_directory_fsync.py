"""test_directory_fsync.py - the fsync of a directory makes the names in it durable."""
import pytest

from failures.outages import opened
from features.writebehind import barrier as fsync_directory


@pytest.mark.parametrize("key", ["log", "d/log"])
def test_a_new_file_that_is_still_open_is_stored(cluster, make_mount, stack, key):
    path = make_mount("writeback=600").path / key
    path.parent.mkdir(exist_ok=True)
    opened(stack, path, "ab")
    fsync_directory(path.parent)
    assert cluster.http("GET", f"/kv/{key}").status == 200
