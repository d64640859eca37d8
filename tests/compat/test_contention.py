"""Old mounts and nodes share a log and a lock with new ones through a rolling upgrade."""
import pytest

import mixed
from workloads import sharing
from cases import with_previous_release

N_OLD, N_NEW, N_LINES = 2, 4, 5


@pytest.fixture
def cluster(make_cluster, release):
    return make_cluster(mixed.Mixed, old_build=release.build())


@with_previous_release
def test_old_and_new_share_a_log_and_a_lock(cluster, make_mount):
    mounts = [make_mount() for _ in range(N_NEW)] + [cluster.old_mount(f"old{i}") for i in range(N_OLD)]
    top = mounts[0].path
    for n_upgraded in range(cluster.n + 1):
        if n_upgraded > 0:
            cluster.upgrade_node(n_upgraded)
            for mount in mounts:
                mount.wait_alive(*cluster.nodes())
        log, counter = f"log{n_upgraded}", f"counter{n_upgraded}"
        (top / log).touch()
        sharing.make_counter(top, counter)
        sharing.append_lines(mounts, lambda _, name=log: name, N_LINES)
        sharing.count_up(mounts, lambda _, name=counter: name)
        for reader in mounts[0].path, mounts[-1].path:
            sharing.check_lines((reader / log).read_text(), len(mounts), N_LINES)
            assert (reader / f"{counter}.count").read_text() == str(len(mounts))
    assert sum(cluster.metric(i, "kvfs_turns_total") for i in cluster.nodes()) > 0
