"""conftest.py - fixtures for the tests of the node plugin."""
import contextlib

import pytest

from kubelet import Worker
from kvtest import need_fuse
from clusters.tokens import TokenCluster


@pytest.fixture
def cluster_with_volumes(make_cluster):
    """One node with the directories of the volumes a and b, and the token of a worker."""
    need_fuse()
    made = make_cluster(TokenCluster, n=1, rf=1)
    made.start()
    made.create("csi", "--prefix", "volumes/")
    with made.mount() as mount:
        for handle in "ab":
            (mount.path / "volumes" / handle).mkdir(parents=True)
    return made


@pytest.fixture
def make_worker(cluster):
    """make_worker(name, *arguments) starts a plugin."""
    need_fuse()
    with contextlib.ExitStack() as cleanup:
        def make(name, *arguments):
            made = cleanup.enter_context(contextlib.closing(Worker(cluster, name, *arguments)))
            made.start()
            return made

        yield make


@pytest.fixture
def worker(make_worker):
    return make_worker("w1")
