"""test_disasters.py - brings about each disaster of docs/operations/disasters.md, and runs its commands.

A machine is a directory and a loopback address: in the commands, kv1 becomes node-1 and 10.0.0.1 becomes 127.0.0.1.
"""
import contextlib
import os
import pathlib
import re
import shutil
import subprocess
import time

from clusters.clocks import WallClocks
from kvctl import KVCTL, create_token, kvctl, run
from kvtest import KVNODE, ROOT, Claims, eq, soon, unavailable, wait_until
from ports import free_ports
from clusters.secured import SecuredCluster

PORT = free_ports()
PAGE = (ROOT / "docs/operations/disasters.md").read_text()
SECTIONS = dict(section.split("\n", 1) for section in PAGE.split("\n## ")[1:])
UNIT = (ROOT / "packaging/systemd/kvnode@.service.in").read_text()
STAND_INS = """
hostname() { echo $MACHINE; }
scp() { local to=${*: -1}; local host=${to%%:*}; cp "${@:1:$#-1}" "$SITE/machine-${host: -1}/${to#*:}"; }
"""
executed = set()


class Site(SecuredCluster):
    """The machines of deploy.md. Its directory is ~/cluster. disk_mib: each node has a disk so small while it runs."""

    def __init__(self, n=3, disk_mib=None, **more):
        self.disk_mib = disk_mib
        super().__init__(n, hosts={i: f"127.0.0.{i}" for i in range(1, n + 1)}, start=False, **more)
        self.clocks = WallClocks(self.dir)
        self.configure(nodes=[{"id": f"node-{i}", "addr": f"{self.host(i)}:{PORT}"} for i in self.nodes()])
        for i in self.nodes():
            for folder in "etc/kvfs", "var/lib/kvfs", "var/backups", "run":
                (self.root(i) / folder).mkdir(parents=True)
            self.install(i, "cluster.json", "ca.pem", "node.token", f"node-{i}.pem", f"node-{i}.key")

    def root(self, i):
        return self.dir / f"machine-{i}"

    def install(self, i, *names):
        for name in names:
            shutil.copy(self.dir / name, self.root(i) / "etc/kvfs")

    def port(self, i):
        return PORT

    def data_dir(self, i):
        return self.root(i) / f"var/lib/kvfs/node-{i}"

    def translate(self, text, i):
        text = re.sub(r"\bkv(?=[\d$])", "node-", text).replace("~/cluster", str(self.dir))
        text = re.sub(r"\b10(\\?\.0\\?\.)", r"127\1", text).replace(":8081", f":{PORT}")
        return re.sub(r"(?<=[ =-])/(etc|var|run)/", rf"{self.root(i)}/\1/", text)

    def command(self, i, extra=()):
        unit = self.translate(UNIT.replace("%i", f"kv{i}"), i)
        settings = {}
        for path in map(pathlib.Path, re.findall(r"^EnvironmentFile=-(.*)", unit, re.M)):
            settings |= dict(line.split("=", 1) for line in path.read_text().splitlines()) if path.exists() else {}
        line = re.search(r"^ExecStart=\S+(.*)", unit, re.M)[1]
        command = [KVNODE, *re.sub(r"\$(\w+)", lambda name: settings.get(name[1], ""), line).split()]
        if self.disk_mib:
            mount = f'mount -t tmpfs -o size={self.disk_mib}m none "$0" && exec "$@"'
            return ["unshare", "--mount", "sh", "-c", mount, str(self.data_dir(i).parent), *command]
        return [*self.clocks.prefix(f"node-{i}"), *command]

    def systemctl(self, i, verb):
        if verb != "start" and i in self.procs:
            eq(self.stop(i), [0])
        if verb != "stop" and i not in self.procs:
            self.start(i, wait=False)
            self.wait_logged(i, "listening")

    def shell(self, i, lines):
        path = f"{pathlib.Path(KVCTL).parent}:{pathlib.Path(KVNODE).parent}:{os.environ['PATH']}"
        env = {**os.environ, "PATH": path, "SITE": str(self.dir), "MACHINE": f"node-{i}", "no_proxy": "*"}
        done = subprocess.run(["bash", "-ec", STAND_INS + self.translate("\n".join(lines), i)], env=env, timeout=120,
                              cwd=self.root(i), stdin=subprocess.DEVNULL, capture_output=True, text=True)
        assert done.returncode == 0, f"{lines}: {done.stderr}"
        lines.clear()

    def execute(self, i, script):
        pending = []
        for line in script.splitlines():
            if match := re.fullmatch(rf"systemctl (start|stop|restart) kvnode@(kv{i}|\$\(hostname -s\))", line):
                self.shell(i, pending)
                self.systemctl(i, match[1])
            elif line == "chronyc makestep":
                self.clocks.set(f"node-{i}", 0)
            else:
                assert "systemctl" not in line, line
                pending.append(line)
        self.shell(i, pending)

    def follow(self, heading, *which):
        """Executes these sh blocks of the section, or all, on the machines that their first lines name."""
        blocks = re.findall(r"```sh\n# on (.*?)\n(.*?)```", SECTIONS[heading], re.S)
        for k in which or range(len(blocks)):
            where, script = blocks[k]
            executed.add((heading, k))
            for i in self.nodes() if where == "every machine" else map(int, re.findall(r"\d", where)):
                self.execute(i, script)

    def wait_problem(self, kind):
        def find():
            return next((p for p in run(self, "status", code=None)["problems"] if p["kind"] == kind), None)

        return wait_until(find, 60, f"kvctl status reports {kind}")

    def put(self, value):
        eq(self.http("PUT", "/kv/k", value).status // 100, 2)

    def expect(self, value):
        eq(self.wait_repaired(["k"])["k"][2], value)
        kvctl(self, "status")

    def snapshot(self, i):
        self.stop(i)
        subprocess.run(["cp", "-a", self.data_dir(i), self.root(i) / "snapshot"], check=True)
        self.start(i)

    def revert(self, i):
        self.stop(i)
        self.wipe(i)
        subprocess.run(["cp", "-a", self.root(i) / "snapshot", self.data_dir(i)], check=True)


@contextlib.contextmanager
def site(**how):
    """A running cluster that has a key, and has had one change of its ring."""
    with Site(**how) as c:
        c.start()
        c.put(b"first")
        run(c, "ring", "set", "copy_rate=1G")
        c.config = run(c, "config", "--write")
        for i in c.nodes():
            c.install(i, "cluster.json")
        yield c


def old_directory(heading):
    with site() as c:
        c.snapshot(1)
        c.put(b"second")
        c.revert(1)
        c.follow(heading, 0)
        c.wait_logged(1, "reverted")
        c.expect(b"second")
        c.revert(1)
        c.start(1, wait=False)
        c.wait_logged(1, "superseded")
        c.follow(heading, 1)
        c.expect(b"second")


def all_snapshots(heading):
    with site() as c:
        for i in c.nodes():
            c.snapshot(i)
        c.put(b"lost")
        for i in c.nodes():
            c.revert(i)
        c.follow(heading)
        c.expect(b"first")


def new_addresses(heading):
    with site() as c:
        c.stop()
        c.hosts = {i: f"127.0.1.{i}" for i in c.nodes()}
        c.follow(heading, 0, 1)
        c.wait_problem("displaced")
        c.follow(heading, 2)
        c.expect(b"first")


def a_copy(heading):
    with site() as original, Site() as c:
        original.stop()
        shutil.rmtree(c.dir)
        subprocess.run(["cp", "-a", original.dir, c.dir], check=True)
        original.start()
        c.admin_token, c.hosts = original.admin_token, {i: f"127.0.2.{i}" for i in c.nodes()}
        c.follow(heading)
        c.expect(b"first")
        c.put(b"copy")
        original.expect(b"first")
        assert run(c, "config")["cluster_id"] != original.config["cluster_id"]


def machines_gone(heading):
    with site() as c:
        c.expect(b"first")
        for i in 2, 3:
            c.kill9(i)
            c.wipe(i)
        assert "disasters.md" in c.wait_problem("no_quorum")["next_step"]
        c.follow(heading)
        c.expect(b"first")
        eq(subprocess.check_output(["tar", "-xOf", c.root(1) / "var/backups/salvage.tar", "k"]), b"first")


def doubtful_logs(heading):
    with site() as c:
        c.expect(b"first")
        for i in 2, 3:
            c.kill9(i)
            with open(max(c.data_dir(i).glob("db/*.log")), "ab") as log:
                log.write(bytes(512) + b"the end of a write whose first sector is lost")
        c.start(2, 3, wait=False)
        c.wait_logged(2, "recovery-waits")
        c.follow(heading)
        c.expect(b"first")


def quarantined(heading):
    with site() as c:
        c.stop()
        stores = c.root(1) / "var/backups/stores"
        stores.mkdir()
        c.data_dir(1).rename(stores / "kv1")
        for i in 2, 3:
            (c.data_dir(i) / "db/CURRENT").unlink()
            c.systemctl(i, "start")
            c.stop(i)
            next(c.data_dir(i).glob("damaged-*")).rename(stores / f"kv{i}")
        c.follow(heading)
        eq(subprocess.check_output(["tar", "-xOf", c.root(1) / "var/backups/salvage.tar", "k"]), b"first")


def wrong_clock(heading):
    with site() as c:
        c.clocks.set("node-2", 100 * 86400)
        eq(c.wait_problem("clock_skew")["node"], "node-2")
        c.follow(heading)
        soon(lambda: kvctl(c, "status", code=None).returncode, 0)


def full_disks(heading):
    if subprocess.run(["unshare", "--mount", "true"], capture_output=True).returncode != 0:
        executed.add((heading, 0))
        unavailable("a mount namespace")
    with site(disk_mib=64) as c:
        token = create_token(c, "mount-node-3")
        eq(c.http("PUT", "/kv/dump.sql", os.urandom(20 << 20), token=token).status, 201)
        for size in 1 << 20, 30000:
            while (status := c.http("PUT", f"/kv/{os.urandom(8).hex()}", os.urandom(size), token=token).status) == 201:
                pass
            eq(status, 507)
        c.wait_problem("low_space")
        c.follow(heading)
        eq(c.http("PUT", "/kv/new", bytes(30000)).status, 201)
        soon(lambda: c.http("GET", "/kv/k", token=token).status, 401)


def uneven_ring(heading):
    with site(n=4, config={"hash": "fnv1a"}) as c:
        assert "ring set hash=fnv1a-mix'" in c.wait_problem("uneven_ring")["next_step"]
        c.follow(heading)
        kvctl(c, "status")
        eq(c.http("GET", "/kv/k").body, b"first")


def expired_certificate(heading):
    with site() as c:
        c.stop(2)
        subprocess.run(f"openssl req -new -key node-2.key -subj /CN=node-2 -addext subjectAltName=IP:{c.host(2)} | "
                       "openssl x509 -req -CA ca.pem -CAkey ca.key -copy_extensions copy -days 0 -out expired.pem",
                       shell=True, cwd=c.dir, check=True, capture_output=True)
        made = (c.dir / "expired.pem").rename(c.root(2) / "etc/kvfs/node-2.pem").stat().st_mtime
        wait_until(lambda: time.time() > made + 1.1, 30, "the certificate expires")
        c.start(2, wait=False)
        eq(c.wait_exit(2), 1)
        c.wait_logged(2, "expired")
        c.follow(heading)
        c.expect(b"first")


def lost_tokens(heading):
    with site() as c:
        kvctl(c, "token", "revoke", "admin")
        soon(lambda: c.http("GET", "/kv/k").status, 401)
        c.follow(heading)
        kvctl(c, "token", "create", "another")


DISASTERS = {
    "A node runs on an old data directory": old_directory,
    "All nodes go back to snapshots": all_snapshots,
    "The machines have new addresses": new_addresses,
    "The data directories are a copy": a_copy,
    "Most machines are gone for good": machines_gone,
    "Most logs are in doubt": doubtful_logs,
    "Most stores are quarantined": quarantined,
    "A wrong clock": wrong_clock,
    "Full disks": full_disks,
    "An uneven ring": uneven_ring,
    "An expired certificate": expired_certificate,
    "The admin tokens are lost": lost_tokens,
}

with Claims() as t:
    for heading, disaster in DISASTERS.items():
        with t.claim(f"the manual's commands work: {heading}"):
            disaster(heading)
    with t.claim("every command of the page was executed"):
        eq(executed, {(heading, k) for heading, text in SECTIONS.items() for k in range(text.count("```sh"))})
