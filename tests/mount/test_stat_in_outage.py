"""In an outage, stat of a bind-mounted directory returns its last attributes. A kubelet would stall otherwise."""
import stat

import pytest

from failures import restarts
from host.bind_mounts import bound
from kvtest import Threads, soon, wait_feed
from failures.outages import outage
from host.users import ALICE, as_file_user, failure

pytestmark = pytest.mark.root
LIMIT_S = 60


def bind_volume(cluster, mount, stack):
    wait_feed(mount.path, cluster.n)
    (mount.path / "volume").mkdir(0o700)
    return stack.enter_context(bound(mount.path / "volume"))


def mode_of(path):
    return stat.S_IMODE(Threads(1, lambda _: path.stat()).join(LIMIT_S)[0].st_mode)


@pytest.mark.parametrize("options", ["timeout=600", "hard,allow_other", "hard,writebehind", "hard,exclusive"])
def test_stat_does_not_wait_and_is_current_afterwards(cluster, make_mount, stack, options):
    mount, other = make_mount(options), make_mount("hard")
    volume = bind_volume(cluster, mount, stack)
    soon((other.path / "volume").exists, True)
    with outage(cluster):
        soon(lambda: mount.status()["feed_live"], False)
        assert [mode_of(volume) for _ in range(3)] == [0o700] * 3
    (other.path / "volume").chmod(0o750)
    soon(lambda: mode_of(volume), 0o750)


def test_nor_does_it_wait_for_a_new_worker_to_join(cluster, make_mount, stack):
    mount = make_mount("hard", "restart")
    volume = bind_volume(cluster, mount, stack)
    with outage(cluster):
        assert restarts.crash(mount)
        assert mode_of(volume) == 0o700


def test_old_attributes_decide_no_users_access(cluster, make_mount, stack):
    def read_as_alice(_):
        with as_file_user(ALICE):
            return failure((volume / "file").read_text)

    mount = make_mount("hard", "allow_other", "attr_timeout=0")
    (mount.path / "volume").mkdir(0o711)
    volume = stack.enter_context(bound(mount.path / "volume"))
    (make_mount("hard").path / "volume").chmod(0o700)
    with outage(cluster):
        reader = Threads(1, read_as_alice)
        soon(lambda: any(call["call"] == "getattr" for call in mount.status()["calls"]), True)
        assert [mode_of(volume) for _ in range(2)] == [0o711] * 2
    assert reader.join() == ["EACCES"]
