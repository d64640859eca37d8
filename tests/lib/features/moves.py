"""moves.py - a directory's rename that has stopped half way."""
import contextlib
import subprocess

from failures.tripwire import Tripwire
from kvtest import Mount


@contextlib.contextmanager
def mover(cluster):
    """Yields abandon(old, new, before), which renames a directory, and kills its mount before it moves that name."""
    def abandon(old, new, before):
        with wire.holding(f"{new}/{before}".encode()) as held, \
                subprocess.Popen(["mv", mount.path / old, mount.path / new], stderr=subprocess.DEVNULL):
            try:
                assert held.wait(60)
            finally:
                wire.tripped.set()
                mount.kill9()

    with contextlib.closing(Tripwire(cluster)) as wire, Mount(wire.config_path, cluster.dir / "mover") as mount:
        yield abandon
