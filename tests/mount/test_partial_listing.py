"""With read=one, a listing without a quorum gives the names that live nodes have, and then its error."""
import errno
import os

import pytest

from clusters.elastic import owners, status
from host.files import fails, opened
from kvtest import soon


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(n=5, config={"hash": "fnv1a-mix"})


def listing(path):
    """Returns the sorted names, and the error that followed them."""
    names = []
    try:
        with os.scandir(path) as entries:
            names.extend(entry.name for entry in entries)
    except OSError as error:
        return sorted(names), error.errno
    return sorted(names), None


def store(cluster, *keys):
    for key in keys:
        assert cluster.http("PUT", f"/kv/{key}", b"x").status == 201


@pytest.mark.parametrize("n_files, options", [(1010, []), (10, ["nocto"])], ids=["two_pages", "nocto"])
def test_live_names_come_before_the_error(cluster, make_mount, n_files, options):
    files = [f"f{i}" for i in range(n_files)]
    dirs = [f"d{i}" for i in range(20)]
    gone = [f"gone{i}{below}" for i in range(10) for below in ("", "d/f")]
    store(cluster, *files, *(f"{name}/f" for name in dirs), *gone)
    for key in gone:
        assert cluster.http("DELETE", f"/kv/{key}").status // 100 == 2
    cluster.wait("repaired")
    assert sum(status(cluster, i)["live_keys"] for i in cluster.nodes()) == 3 * len(files + dirs)
    one, strict = make_mount("read=one", "timeout=2", *options), make_mount("timeout=1", *options)
    late = next(key for key in (f"late{i}" for i in range(100)) if not {4, 5} & owners(cluster, key))

    cluster.kill9(4, 5)
    assert listing(one.path) == (sorted(files + dirs), errno.EHOSTDOWN)
    assert listing(strict.path) == ([], errno.EHOSTDOWN)
    store(cluster, late)
    assert listing(one.path) == (sorted([*files, *dirs, late]), errno.EHOSTDOWN)

    cluster.start(4, 5)
    soon(lambda: listing(one.path), (sorted([*files, *dirs, late]), None))


def test_a_directory_whose_files_are_out_of_reach_is_not_empty(cluster, make_mount):
    one = make_mount("read=one", "timeout=1")
    dead = {1, 2, 3}
    name = next(name for name in (f"d{i}" for i in range(200)) if {4, 5} <= owners(cluster, f"{name}/"))
    (one.path / name).mkdir()
    store(cluster, next(key for key in (f"{name}/f{i}" for i in range(200)) if owners(cluster, key) == dead))
    with opened(one.path / name, os.O_RDONLY) as directory:
        cluster.kill9(*dead)
        assert listing(directory) == ([], errno.EHOSTDOWN)
        fails(errno.EHOSTDOWN, os.rmdir, one.path / name)
        cluster.start(*dead)
        soon(lambda: len(listing(one.path / name)[0]), 1)
