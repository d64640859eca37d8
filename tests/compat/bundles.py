"""The output of a release's `kvctl bundle`, for a node and for a client: fixtures/COMMIT-bundles.json."""
import json
import os
import time

import archive
import mixed
from clusters.aging import DAY_S, AgingCluster
from clusters.clocks import WallClocks
from host.install_target import OWN_NETWORK, Machine
from kvctl import kvctl
from kvtest import eq
from clusters.secured import SecuredCluster

NAMES = "node-1", "client"


class WithTls(mixed.Mixed, SecuredCluster):
    pass


def write(release):
    with mixed.kvctl_of(release.build()), WithTls(release.build(), n=1) as c:
        texts = {name: kvctl(c, "bundle", name, text=True).stdout for name in NAMES}
    archive.describe(release.commit, "bundles", {"written": int(time.time()), "texts": texts})


def check(release, name, directory):
    """Installs the bundle on the day after it was written, since its certificates expire."""
    stored, machine, clocks = archive.description(release.commit, "bundles"), Machine(directory), WallClocks(directory)
    clocks.set("machine", stored["written"] + DAY_S - time.time())
    machine.install(stored["texts"][name], prefix=[*OWN_NETWORK, *clocks.prefix("machine")])
    bundle = json.loads(stored["texts"][name])
    eq({path.name: path.read_text() for path in machine.etc.iterdir()}, bundle["files"])
    units = [f"{verb} kvnode@{name}.service" for verb in ("enable", "start")] if "addr" in bundle else []
    eq(sorted(os.listdir(directory / "units")), units)


def check_renewals(release):
    """Runs a node with the bundle's key file, years after its first certificate has expired."""
    stored = archive.description(release.commit, "bundles")
    files, day = json.loads(stored["texts"]["node-1"])["files"], (stored["written"] - time.time()) / DAY_S + 3000
    with AgingCluster() as c:
        for name in "ca.pem", "node-1.pem", "node-1.key":
            (c.dir / name).write_text(files[name])
        c.set_day(day)
        c.start(wait=False)
        c.wait_logged(1, " listening ")
        assert c.is_accepted_on(day) and c.served() in files["node-1.key"]
