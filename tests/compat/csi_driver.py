"""A release's Kubernetes driver, and what it has stored: fixtures/COMMIT-csi.tar.xz, with its objects in the JSON."""
import contextlib
from unittest import mock

import archive
import kubelet
import provisioning
from dataset import single_node
from fake_kube import CLAIMS, VOLUMES
from kubelet import MANY, ONCE, SHORT_LEASE, Volume, Worker, crash, write_durably
from kvtest import eq, unavailable

PORT = 32500
PLUGIN, PROVISIONER = "csi/kvfs-csi-plugin", "csi/kvfs-csi-provisioner"
CLAIM_MODES = {"once": ("ReadWriteOnce", ONCE), "many": ("ReadWriteMany", MANY)}


def has_ledger(release):
    return release.is_at_least("0.7.0")


@contextlib.contextmanager
def running_worker(cluster, name, *arguments, plugin=kubelet.PLUGIN):
    if not plugin.exists():
        unavailable(f"{plugin}, from a build with -Dcsi=enabled")
    with contextlib.closing(Worker(cluster, name, *arguments)) as worker:
        worker.command[0] = plugin
        worker.start()
        yield worker


def write(release):
    """Leaves two volumes whose worker has died, and each kind of record in the ledger."""
    build = release.build(PLUGIN, PROVISIONER)
    old_kvfs = "--kvfs", build / "fs/kvfs"
    with (single_node(PORT, build) as c, mock.patch.object(provisioning, "PROVISIONER", build / PROVISIONER),
          provisioning.Site(c) as site):
        c.start()
        site.start(*old_kvfs)
        claims = {name: site.claim(metadata={"name": name}, accessModes=[mode]).recorded()
                  for name, (mode, _) in CLAIM_MODES.items()}
        site.stop()  # or it would remove the record of the loss
        with running_worker(c, "w1", *old_kvfs, plugin=build / PLUGIN) as worker:
            volumes = {name: Volume(worker, mode, SHORT_LEASE, handle=claims[name].handle)
                       for name, (_, mode) in CLAIM_MODES.items()}
            for name, volume in volumes.items():
                write_durably(volume.up() / "file", name)
            worker.restart("--kvfs", "/bin/false")  # so that no new mount cleans up after the crash
            crash(volumes["once"])
            provisioning.until(lambda: any(key.startswith("loss:") for key in site.records()), "the loss is recorded")
        eq([key.split(":")[0] for key in site.records()], ["claim", "claim", "holder", "loss", "user"])
        eq(c.stop(), [0])
        archive.save(c, release.commit, "csi")
        archive.describe(release.commit, "csi", {kind: site.kube.all(kind) for kind in (CLAIMS, VOLUMES)})
