"""test_deploy.py - builds the Debian package, and follows docs/operations/deploy.md on fresh machines.

KVTEST_DEPLOY=1 builds a clone of HEAD; KVTEST_DEPLOY=FILE.deb uses that package. See docs/internals/testing.md.
"""
import json
import os
import pathlib
import random
import re
import shutil
import sys
import tempfile

from containers import download, run
from deployment import (ADDRESSES, MOUNT_CLIENT, MOUNT_NODES, START_NODES, blocks_of, deployment, execute, follow,
                        get_package, image_for)
from kvtest import EXIT_SKIPPED, ROOT, Claims, eq, need_root, soon
from clusters.machines import Machines

ALL_ADDRESSES = {**ADDRESSES, "kv4": "10.0.0.4", "web1": "10.0.0.10"}
FIRST_DAY = [*START_NODES, MOUNT_CLIENT]
BACKUP = "var/backups/kvfs.tar"
# Covers names, contents, owners, modes, modification times and extended attributes.
DIGEST = "tar -c --sort=name --xattrs --pax-option=delete=atime,delete=ctime -C {} tree | sha256sum"


def make_tree(tree):
    shutil.copytree(ROOT / "common", tree)
    (tree / "empty").mkdir(0o700)
    (tree / "link").symlink_to("large")
    (tree / "naïve + 100%\n").touch()
    with open(tree / "large", "wb") as f:
        f.seek(20 << 20)
        f.write(random.Random(1).randbytes(10 << 20))
    os.chown(tree / "large", 1234, 5678)
    os.setxattr(tree / "large", "user.colour", b"blue")


def prometheus(machine, path):
    return json.loads(machine.sh(f"curl -sf --retry 9 --retry-connrefused 127.0.0.1:9090/api/v1/{path}"))["data"]


def count_commands(blocks):
    """Each line must be one command or pipeline, typed on one machine."""
    assert all(where == "kv1" and not re.search(r"[;&$`]|\|\|", script) for where, script in blocks), blocks
    return sum(len(script.splitlines()) for _, script in blocks)


def states(machine):
    return [node["state"] for node in json.loads(machine.sh("kvctl --json status || true"))["nodes"]]


def check_first_day(t, web1):
    with t.claim("three secured nodes and a mounted client take five commands"):
        eq(count_commands(FIRST_DAY), 5)
        eq(web1.sh("findmnt -no FSTYPE /mnt/kv; echo hello >/mnt/kv/first; sync -d /mnt/kv/first"), "fuse.kvfs\n")
        soon(lambda: states(web1), ["up"] * 3)
    with t.claim("a client has no credentials of a node, and reaches a node by its id"):
        eq(web1.sh("ls /etc/kvfs").split(), ["ca.pem", "cluster.json", "mount.token"])
        eq(web1.sh("""cd /etc/kvfs
                      curl -f --cacert ca.pem --oauth2-bearer $(cat mount.token) https://kv2:8081/kv/first"""),
           "hello\n")


def check_growth(t, machines, digest):
    kv1, kv4, web1 = machines["kv1"], machines["kv4"], machines["web1"]
    with t.claim("repeating a client's line changes nothing"):
        eq(kv1.sh("cd cluster; " + MOUNT_CLIENT[1]), "This machine is up to date.\n")
    with t.claim("adding a node takes two commands"):
        eq(count_commands(blocks_of("Add a machine")), 2)
        follow("Add a machine", machines)
        kv4.sh("systemctl restart kvnode@kv4")
        soon(lambda: states(web1), ["up"] * 4)
        eq(web1.sh(DIGEST.format("/mnt/kv")), digest)
    with t.claim("renewing its certificate takes one, and no restart"):
        eq(count_commands(blocks_of("Renew")), 1)
        kept = "systemctl show -P MainPID kvnode@kv4; cat /etc/kvfs/mount.token"
        before, old = kv4.sh(kept), kv4.sh("cat /etc/kvfs/kv4.pem")
        follow("Renew", machines)
        new = kv4.sh("cat /etc/kvfs/kv4.pem")
        assert new != old
        soon(lambda: new in web1.sh("curl -so /dev/null -w '%{certs}' --cacert /etc/kvfs/ca.pem https://kv4:8081/"),
             True)
        eq(kv4.sh(kept), before)
    with t.claim("the same line replaces a machine that has lost everything"):
        kv4.sh("systemctl disable --now kvnode@kv4; rm -r /etc/kvfs /var/lib/kvfs")
        follow("Renew", machines)
        soon(lambda: states(web1), ["up"] * 4, 120)


def check_mistakes(t, kv1, web1):
    with t.claim("a node's bundle is refused on another machine, unless the node has --listen there"):
        line = "cd cluster; kvctl bundle kv2 | kvctl install"
        assert "Is this the right machine?" in kv1.sh(line + " 2>&1 || [ ! -e /etc/kvfs/kv2.key ]")
        kv1.sh(f"""echo KVNODE_OPTIONS=--listen 0.0.0.0:8082 >/etc/kvfs/kv2.env
                   {line} --dry-run; rm /etc/kvfs/kv2.env""")
    with t.claim("ssh -tt shows nothing of a bundle"):
        shown = kv1.sh("cd cluster; kvctl bundle kv2 | ssh -tt kv2 kvctl install || [ $? = 2 ]")
        assert "without -t" in shown and "kvfs_" not in shown and "-----" not in shown
    with t.claim("repeating a client's line repairs its dead mount"):
        status = json.loads(web1.sh("cat /mnt/kv/.kvfs/status"))
        web1.sh(f"""kill -STOP {status['pid']}; kill -KILL {status['restart']['supervisor_pid']} {status['pid']}
                    while cat /mnt/kv/.kvfs/status; do sleep 0.1; done""")
        eq(kv1.sh("cd cluster; " + MOUNT_CLIENT[1]), "restart /mnt/kv\n")
        eq(web1.sh("cat /mnt/kv/first"), "hello\n")


def check_security(t, kv2):
    with t.claim("a machine has only its own credentials, and other users cannot read them"):
        eq(kv2.sh("ls /etc/kvfs").split(), "ca.pem cluster.json kv2.key kv2.pem mount.token node.token".split())
        eq(kv2.sh("cd /etc/kvfs; stat -c %a:%G kv2.key node.token mount.token").split(),
           ["640:kvfs", "640:kvfs", "600:root"])
    with t.claim("the node runs as its own user, in its sandbox"):
        process = "/proc/" + kv2.sh("systemctl show -P MainPID kvnode@kv2").strip()
        eq(kv2.sh(f"stat -c %U {process}"), "kvfs\n")
        kv2.sh(f"grep -P '^CapBnd:\\t0+$' {process}/status; grep ' / / ro,' {process}/mountinfo")
    with t.claim("the status page is served, and keys need TLS and a token"):
        for url, status in {"https://10.0.0.1:8081/": "200", "https://10.0.0.1:8081/kv": "401",
                            "http://10.0.0.1:8081/kv": "426"}.items():
            eq(kv2.sh("curl -so /dev/null -w '%{http_code}' --cacert /etc/kvfs/ca.pem " + url), status, url)


def check_maintenance(t, kv3, digest):
    with t.claim("the node and the mount return after a reboot, which stores the data of an open file"):
        kv3.sh("""echo old >/mnt/kv/log; systemd-run sh -c 'exec >/mnt/kv/log; echo new; exec sleep infinity'
                  until grep -q new /mnt/kv/log; do sleep 0.1; done""")
        kv3.power_off()
        kv3.boot()
        eq(kv3.sh("systemctl is-active kvnode@kv3; cat /mnt/kv/log"), "active\nnew\n")
    with t.claim("the example unit mounts"):
        kv3.sh("""systemctl stop /mnt/kv; sed -i /kvfs/d /etc/fstab
                  cp /usr/share/doc/kvfs/examples/mnt-kv.mount /etc/systemd/system; systemctl daemon-reload
                  systemctl enable --now mnt-kv.mount""")
        eq(kv3.sh(DIGEST.format("/mnt/kv")), digest)
    pid = "systemctl show -P MainPID kvnode@kv3"
    with t.claim("a node takes options from its .env file"):
        kv3.sh("echo KVNODE_OPTIONS=--fsync everysec >/etc/kvfs/kv3.env; systemctl restart kvnode@kv3")
        assert kv3.sh(f"cat /proc/$({pid})/cmdline").endswith("\0--fsync\0everysec\0")
    with t.claim("an update leaves the node running; a purge stops it and keeps its data"):
        before = kv3.sh(pid)
        kv3.sh("dpkg -i kvfs_*.deb")
        eq(kv3.sh(pid), before)
        kv3.sh("umount /mnt/kv; apt-get purge -y kvfs; ls /var/lib/kvfs/kv3/node-id /etc/kvfs/kv3.key")
        eq(kv3.sh(pid), "0\n")


if not os.environ.get("KVTEST_DEPLOY"):
    print("# skipped: all tests: needs KVTEST_DEPLOY=1")
    sys.exit(EXIT_SKIPPED)

with Claims() as t, tempfile.TemporaryDirectory() as tmp:
    work = pathlib.Path(tmp)
    package = get_package()
    with t.claim("lintian finds no errors or warnings"):
        run("lintian", "--fail-on", "error,warning", package)

    need_root()
    image = image_for(package)
    download(image, ["--no-install-recommends", "prometheus"])
    network = Machines(ALL_ADDRESSES, {})

    with deployment(network, image, package, work, FIRST_DAY, ALL_ADDRESSES) as machines:
        kv1, kv2, kv3, _, web1 = machines.values()
        check_first_day(t, web1)
        check_mistakes(t, kv1, web1)
        execute([MOUNT_NODES, *blocks_of("5.")], machines)
        check_security(t, kv2)
        make_tree(kv2.root / "root/tree")
        digest = kv2.sh(DIGEST.format("/root"))
        with t.claim("a tree copied on one machine is the same on another"):
            kv2.sh("cp -a tree /mnt/kv/")
            soon(lambda: kv3.sh(DIGEST.format("/mnt/kv")), digest)
        with t.claim("Prometheus scrapes all nodes, and has the alert rules"):
            soon(lambda: [s["value"][1] for s in prometheus(kv1, "query?query=kvfs_store_healthy")["result"]],
                 ["1"] * 3, 120)
            assert "kvfs" in [group["name"] for group in prometheus(kv1, "rules")["groups"]]
        check_growth(t, machines, digest)
        follow("6.", machines)
        with t.claim("only root can read the backup"):
            eq((kv1.root / BACKUP).stat().st_mode & 0o077, 0)
        shutil.copy(kv1.root / BACKUP, work / "backup")

    with deployment(network, image, package, work) as machines:
        kv1, kv2, kv3 = machines.values()
        with t.claim("after all machines are destroyed, the backup alone restores the tree"):
            eq(kv2.sh("ls -A /mnt/kv"), "")
            shutil.copy(work / "backup", kv1.root / BACKUP)
            follow("Restore", machines)
            soon(lambda: kv2.sh(DIGEST.format("/mnt/kv")), digest)
        check_maintenance(t, kv3, digest)
