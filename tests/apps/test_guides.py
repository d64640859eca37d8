"""Executes the manual's pages on combining kvfs with other programs: shell loops, nginx and Samba."""
import contextlib
import fcntl
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess
import time
from urllib.parse import quote

import pytest

from clusters.s3 import MIB, Client, SecuredS3, fails
from failures.tripwire import Tripwire
from host.manual import shell_blocks
from kvctl import KVCTL, kvctl
from kvtest import ROOT, Mount, connect, soon, unavailable, wait_until

LIMIT_S = 60
PATH = f"{pathlib.Path(KVCTL).parent}:{os.environ['PATH']}:/usr/sbin"


def need(*programs):
    for program in programs:
        if not shutil.which(program, path=PATH):
            unavailable(program)


def shell(cluster, script, stdin="", code=0):
    done = subprocess.run(["bash", "-eo", "pipefail", "-c", script], cwd=cluster.dir, env={"PATH": PATH}, input=stdin,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=LIMIT_S)
    assert done.returncode == code, done.stdout
    return done.stdout


@contextlib.contextmanager
def running(cluster, script):
    with subprocess.Popen(["bash", "-c", script], cwd=cluster.dir, env={"PATH": PATH}, stdin=subprocess.DEVNULL,
                          start_new_session=True) as process:
        try:
            yield
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def on(mount, text):
    return text.replace("/mnt/kv", str(mount.path))


class TestWatching:
    PAGE = "guide/watching.md"

    def test_a_service_is_reloaded_at_the_start_and_after_a_change(self, cluster, mount, stack):
        loop, writer = shell_blocks(self.PAGE, "Reload a service when a file changes")
        loaded = cluster.dir / "loaded"
        loaded.touch()
        cluster.http("PUT", "/kv/config/app.conf", b"first")
        stub = on(mount, "systemctl() { cat /mnt/kv/config/app.conf >loaded; }\n")
        stack.enter_context(running(cluster, stub + loop))
        soon(loaded.read_text, "first")
        cluster.http("PUT", "/kv/config/app.conf", b"second")
        soon(loaded.read_text, "second")
        shell(cluster, "generate-config() { printf third; }\n" + on(mount, writer))
        soon(loaded.read_text, "third")

    def test_a_service_is_not_reloaded_between_a_truncation_and_its_write(self, cluster, mount, make_mount, stack):
        loop, _ = shell_blocks(self.PAGE, "Reload a service when a file changes")
        loaded = cluster.dir / "loaded"
        loaded.touch()
        cluster.http("PUT", "/kv/config/app.conf", b"first")
        stub = on(mount, 'systemctl() { echo "[$(cat /mnt/kv/config/app.conf)]" >>loaded; }\n')
        stack.enter_context(running(cluster, stub + loop))
        soon(loaded.read_text, "[first]\n")
        with open(make_mount("overwrite=follow").path / "config/app.conf", "w") as file:
            soon(lambda: cluster.http("GET", "/kv/config/app.conf").body, b"")
            time.sleep(1)  # the writer's pause
            file.write("second")
        soon(loaded.read_text, "[first]\n[second]\n")

    def test_two_workers_run_each_job_once(self, cluster, make_mount, stack):
        producer, worker = shell_blocks(self.PAGE, "Share a queue between machines")
        mounts, processed = [make_mount("hard"), make_mount("hard")], cluster.dir / "processed"
        processed.touch()
        shell(cluster, on(mounts[0], producer))
        for i, mount in enumerate(mounts):
            stubs = f'HOSTNAME=web{i}; process-job() {{ cat "$1" >>processed; }}\n'
            stack.enter_context(running(cluster, stubs + on(mount, worker)))
        soon(processed.read_text, "resize photo 7\n")
        names = ["../../x.job", "%20a%0A*%FF.job", *(f"n{i}.job" for i in range(10))]
        for name in "unfinished.tmp", *names:
            cluster.http("PUT", f"/kv/queue/{name}", f"{name}\n".encode())
        soon(lambda: sorted(processed.read_text().splitlines()), sorted(["resize photo 7", *names]))
        soon(lambda: list(mounts[0].path.glob("taken/*/*")), [])


class Proxy:
    """nginx with the page's configuration, on loopback. Clients choose a server by name, as they would through DNS."""

    PAGE = "operations/nginx.md"
    DEBIAN_CONF = pathlib.Path("/etc/nginx/nginx.conf")

    def __init__(self, cluster, read_timeout_s):
        self.cluster, self.port, self.read_timeout_s = cluster, cluster.base_port + 50, read_timeout_s
        kvctl(cluster, "cert", "example", "kv.example.org", "s3.example.org", "box.s3.example.org", "localhost")
        shutil.copy(cluster.dir / "ca.pem", cluster.dir / "kvfs-ca.pem")
        shared, servers = map(self.localize, shell_blocks(self.PAGE, "Configure nginx", "nginx"))
        temp_paths = "".join(f"{use}_temp_path temp;" for use in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        (cluster.dir / "kvfs-proxy.conf").write_text(shared)
        (cluster.dir / "kvfs.conf").write_text(temp_paths + servers)
        (cluster.dir / "nginx.conf").write_text(self.debian_conf())

    def debian_conf(self):
        """Changes only the user and the paths, and leaves out the default site, which listens on port 80."""
        text = self.DEBIAN_CONF.read_text()
        for old, new in ((r"^user .*", "daemon off;"), (r"/run/|/var/log/nginx/", f"{self.cluster.dir}/"),
                         (r"/etc/nginx/conf\.d/\*\.conf", "kvfs.conf"), (r"include /etc/nginx/sites-enabled/.*", "")):
            text, n = re.subn(old, new, text, flags=re.M)
            if n == 0:
                unavailable("Debian's nginx.conf")
        return text

    def localize(self, text):
        ports = {"8081": self.cluster.port, "9081": self.cluster.s3_port}
        text = re.sub(r"10\.0\.0\.(\d):(\d+)", lambda m: f"127.0.0.1:{ports[m[2]](int(m[1]))}", text)
        text = text.replace("proxy_read_timeout 60s", f"proxy_read_timeout {self.read_timeout_s}s")
        return text.replace("listen 443", f"listen 127.0.0.1:{self.port}").replace("/etc/nginx", str(self.cluster.dir))

    def connect(self):
        conn = connect(self.port, LIMIT_S)
        conn.host = "kv.example.org"
        conn.sock = self.cluster.context.wrap_socket(conn.sock, server_hostname=conn.host)
        return contextlib.closing(conn)

    def http(self, method, path, body=None, **more):
        with self.connect() as conn:
            return self.cluster.http(method, path, body, conn=conn, **more)

    def s3(self):
        client = Client(self.port, *self.cluster.credentials("s3"), self.cluster.context)
        client.authority = f"s3.example.org:{self.port}"
        client.store("box")
        return client

    def watch(self, conn, query):
        conn.request("GET", f"/watch?{query}", headers={"Authorization": f"Bearer {self.cluster.admin_token}"})
        return map(json.loads, conn.getresponse())


class TestNginx:
    @pytest.fixture
    def cluster(self, make_cluster):
        need("nginx")
        made = make_cluster(SecuredS3, n=3, start=False, args=["--s3-domain", "s3.example.org"])
        shell(made, re.sub(r"\bkv(\d)", r"node-\1", shell_blocks(Proxy.PAGE, "Prepare the nodes")[0]))
        made.start()
        return made

    @pytest.fixture
    def proxy(self, cluster, request):
        made = Proxy(cluster, read_timeout_s=getattr(request, "param", 60))
        with running(cluster, 'exec nginx -e stderr -p "$PWD" -c nginx.conf'):
            wait_until(lambda: is_listening(made.port), LIMIT_S, "nginx listens")
            yield made

    def test_tokens_signatures_odd_keys_and_large_values_pass(self, cluster, proxy):
        curl = f'curl() {{ command curl -q --cacert ca.pem --connect-to ::127.0.0.1:{proxy.port} "$@"; }}\n'
        assert shell(cluster, curl + shell_blocks(Proxy.PAGE, "Try it")[0]).endswith("hello\n")
        assert proxy.http("GET", "/kv/team/greeting", token="").status == 401
        ticket = proxy.http("POST", "/tickets?key=team/greeting", b"").json()["ticket"]
        assert proxy.http("GET", f"/download/{ticket}", token="").body == b"hello\n"

        s3 = proxy.s3()
        for key in "box/a//b", "box/a/../c", "box/ +%2F?#\n", "box/" + "é" * 2046:
            s3.store(key, b"S3", {"x-amz-meta-taken_by": "Ada"})
            assert proxy.http("POST", f"/kv/{quote(key)}?append", b" HTTP").status == 200
            assert cluster.http("GET", f"/kv/{quote(key)}").body == b"S3 HTTP"
        assert proxy.http("GET", "/kv/..%2F..%2Fx").status == 400

        parts, upload = {1: os.urandom(5 * MIB), 2: b"end"}, s3.begin_upload("box/large")
        etags = {n: s3.store("box/large", part, partNumber=n, uploadId=upload).headers["ETag"]
                 for n, part in parts.items()}
        assert s3.complete("box/large", upload, etags).status == 200
        assert s3.send("GET", s3.presign("GET", "box/large")).body == parts[1] + parts[2]
        s3.secret = "wrong"
        fails(s3.get("box/large"), 403, "SignatureDoesNotMatch")

    def test_clients_go_on_when_their_node_dies(self, cluster, proxy):
        s3 = proxy.s3()
        with proxy.connect() as conn:
            first = next(proxy.watch(conn, "prefix=box/"))
        cluster.kill9(int(first["node"].removeprefix("node-")))
        for i in cluster.nodes():  # S3 requests take turns among the nodes
            value = os.urandom(MIB)
            s3.store(f"box/{i}", value)
            assert proxy.http("GET", f"/kv/box/{i}").body == value
        with proxy.connect() as conn:
            lines = proxy.watch(conn, f"prefix=box/&after={first['position']}")
            assert "gap" in next(lines) or "gap" in next(lines)
            s3.store("box/new")
            wait_until(lambda: next(lines).get("key") == "box/new", LIMIT_S, "the stream reports the key")

    def test_a_bucket_may_be_in_the_host_name(self, cluster, proxy):
        s3 = proxy.s3()
        s3.authority = f"box.{s3.authority}"
        s3.store("folder/key", b"hosted")
        assert cluster.http("GET", "/kv/box/folder/key").body == b"hosted"

    def test_a_client_that_accepts_gzip_can_write_conditionally(self, proxy):
        page = b"<p>text</p>" * 100
        proxy.http("PUT", "/kv/page.html", page, headers={"Content-Type": "text/html"})
        etag = proxy.http("GET", "/kv/page.html", headers={"Accept-Encoding": "gzip"}).headers["ETag"]
        assert proxy.http("PUT", "/kv/page.html", page, headers={"If-Match": etag}).status < 300

    def test_asking_for_a_dead_nodes_status_disturbs_nobody(self, cluster, proxy):
        proxy.http("PUT", "/kv/key", b"value")
        own = proxy.http("GET", "/status").json()["node"]
        dead = next(i for i in cluster.nodes() if own != f"node-{i}")
        cluster.kill9(dead)
        for _ in range(4):
            assert proxy.http("GET", f"/status/node-{dead}").status == 503
            assert proxy.http("GET", "/kv/key").body == b"value"
            assert proxy.http("GET", "/status").json()["node"] == own

    @pytest.mark.parametrize("proxy", [4], indirect=True)
    def test_clients_go_on_when_their_node_freezes(self, cluster, proxy):
        proxy.http("PUT", "/kv/key", b"value")
        own = proxy.http("GET", "/status").json()["node"]
        cluster.sigstop(int(own.removeprefix("node-")))
        try:
            for _ in range(10):
                assert proxy.http("GET", "/kv/key").body == b"value"
        finally:
            cluster.sigcont(int(own.removeprefix("node-")))
        assert (cluster.dir / "error.log").read_text().count("timed out") < 5, "nginx avoids the node"

    def test_a_rolling_restart_fails_no_request(self, cluster, proxy):
        s3 = proxy.s3()

        def use():
            for i in cluster.nodes():  # S3 requests take turns among the nodes
                s3.store(f"box/{i}", b"value")
                assert proxy.http("POST", f"/kv/box/{i}?append", b"!").status == 200
                assert proxy.http("GET", f"/kv/box/{i}").body == b"value!"

        for i in cluster.nodes():
            cluster.stop(i)
            use()
            cluster.start(i)
            use()


@pytest.mark.soak
@pytest.mark.root
class TestSamba:
    PAGE = "guide/samba.md"
    USER = "daemon"  # an account that every Debian has; its password is only in this Samba's own database

    @pytest.fixture
    def wire(self, cluster, stack):
        return stack.enter_context(contextlib.closing(Tripwire(cluster)))

    @pytest.fixture
    def smb(self, cluster, wire, stack, request):
        """Follows the page's first section, and the one that a parameter names. smb(commands) then runs smbclient."""
        need("smbd", "smbpasswd", "smbclient")
        options = re.search(r"`(allow_other,\S+)`", (ROOT / "docs" / self.PAGE).read_text())[1]
        mount = stack.enter_context(Mount(wire.config_path, cluster.dir / "shared", [options]))
        port = cluster.base_port + 50
        cluster.dir.chmod(0o755)
        state = cluster.dir / "samba"
        state.mkdir()
        sections = "Share a directory", *getattr(request, "param", ())
        directories = "private dir", "lock dir", "state directory", "cache directory", "pid directory", "ncalrpc dir"
        (cluster.dir / "smb.conf").write_text("\n".join([
            "[global]", "interfaces = 127.0.0.1", "bind interfaces only = yes", f"smb ports = {port}",
            "netbios name = localhost", "disable netbios = yes", "multicast dns register = no", "load printers = no",
            f"log file = {cluster.dir}/samba.log", *(f"{name} = {state}" for name in directories),
            *(on(mount, shell_blocks(self.PAGE, section, "ini")[0]) for section in sections)]))
        tools = f"""smbpasswd() {{ command smbpasswd -c smb.conf -s "$@"; }}
                    smbclient() {{ PASSWD=secret command smbclient -s smb.conf -I 127.0.0.1 -p {port} "$@"; }}\n"""
        prepare, try_it = (tools + on(mount, re.sub(r"\bada\b", self.USER, block))
                           for block in shell_blocks(self.PAGE, "Share a directory"))
        shell(cluster, prepare, stdin="secret\nsecret\n")
        stack.enter_context(running(cluster, 'exec smbd --foreground --no-process-group -s "$PWD/smb.conf"'))
        wait_until(lambda: is_listening(port), LIMIT_S, "smbd listens")
        assert shell(cluster, try_it).endswith("hello\n")
        return lambda commands, code=0: shell(
            cluster, f"{tools}smbclient //localhost/team -U {self.USER} -c '{commands}'", code=code)

    def test_a_client_reads_a_file_that_another_machine_has_just_saved(self, wire, smb, mount):
        for name in map(str, range(5)):
            (mount.path / "team" / name).write_text("old contents")
            assert "old contents" in smb(f"get {name} -")
            with wire.holding_feed():
                (mount.path / "team/draft").write_text("new contents")
                (mount.path / "team/draft").rename(mount.path / "team" / name)
                assert "new contents" in smb(f"get {name} -")

    def test_contents_streams_and_locks_are_shared_with_another_mount(self, smb, mount):
        report = mount.path / "team/Report.txt"
        report.write_text("from Linux")
        assert "from Linux" in smb("get REPORT.TXT -")
        smb("put Report.txt Report.txt:note")
        soon(lambda: "user.DosStream.note:$DATA" in os.listxattr(report), True)
        assert "hello" in smb("get Report.txt:note -")
        with open(report, "r+") as file:
            fcntl.lockf(file, fcntl.LOCK_EX)
            assert "NT_STATUS_FILE_LOCK_CONFLICT" in smb("get Report.txt -", code=1)
        assert "from Linux" in smb("get Report.txt -")

    @pytest.mark.parametrize("smb", [["Previous Versions"]], indirect=True)
    def test_an_hourly_snapshot_is_a_previous_version(self, cluster, smb, mount):
        shell(cluster, shell_blocks(self.PAGE, "Previous Versions")[0])
        hourly = wait_until(lambda: list(mount.path.glob(".kvfs/snapshots/hourly-*")), LIMIT_S, "a snapshot is taken")
        version = time.strftime("@GMT-%Y.%m.%d-%H.00.00", time.strptime(hourly[0].name, "hourly-%Y-%m-%dT%H"))
        (mount.path / "team/Report.txt").write_text("from Linux")
        wait_until(lambda: version in smb("allinfo Report.txt"), LIMIT_S, "Samba lists the version")
        assert "from Linux" in smb("get Report.txt -")
        assert "hello" in smb(f"get {version}/Report.txt -")
        assert "NT_STATUS" in smb(f"put smb.conf {version}/Report.txt", code=1)
        smb("put Report.txt Report.txt:note; del Report.txt")
        assert "Report.txt" in smb(f"ls {version}/*")
        assert "hello" in smb(f"get {version}/Report.txt -")

    def test_new_files_get_the_users_group_after_chmod(self, cluster, smb, mount):
        shell(cluster, on(mount, re.search(r"`(chmod g\+s .*?)`", (ROOT / "docs" / self.PAGE).read_text())[1]))
        cluster.http("PUT", "/kv/team/uploaded", b"over HTTP")
        smb("put Report.txt saved; put Report.txt uploaded")
        for path in mount.path / "team/saved", mount.path / "team/uploaded":
            assert (path.owner(), path.group(), path.read_text()) == (self.USER, self.USER, "hello\n")
