"""sharded.py - three stores with shards in use, retired ones, and a pack that waits to be sharded."""
import contextlib
import hashlib

import archive
import mixed
from clusters.keys import delete, put_all
from dataset import fixed_ports
from features.parity import MIB, SHORT_LEASE, figures, store_sharded, turn_on
from kvctl import kvctl
from kvtest import wait_until

STORE, PORT = "sharded", 32550


def value(name, size):
    """No block compresses, but the archive does."""
    return (hashlib.shake_128(name.encode()).digest(40_000) * (size // 40_000 + 1))[:size]


SHARDED = {"even": value("even", MIB), "odd": value("odd", MIB + 1001)}
RETIRED = {"deleted": value("deleted", MIB)}
WAITING = {"young": value("young", MIB)}


@contextlib.contextmanager
def cluster(old_build=None):
    """It has not started."""
    with fixed_ports(PORT), mixed.Mixed(old_build, n=3, base_port=PORT, args=SHORT_LEASE, start=False) as c:
        yield c


def write(release):
    with cluster(release.build()) as c, c.old_kvctl():
        c.start()
        kvctl(c, "trash", "off")
        store_sharded(c, SHARDED | RETIRED)
        turn_on(c, "10y")
        put_all(c, WAITING)
        c.wait("repaired")
        c.stop(3)
        delete(c, *RETIRED)
        wait_until(lambda: figures(c)["retired_bytes"] > MIB, 60, "two nodes have retired their shards")
        c.kill9()
        archive.save(c, release.commit, STORE)
