"""secured.py - a cluster as `kvctl init` makes it: TLS on every connection, and tokens."""
import contextlib
import json
import ssl

from kvctl import kvctl
from kvtest import Cluster, connect, request


class SecuredCluster(Cluster):
    """Takes the arguments of Cluster. http() speaks TLS and sends the admin token; so do mounts and kvctl."""

    def __init__(self, n=3, base_port=None, rf=3, config=None, start=True, **more):
        super().__init__(n, base_port, rf, start=False, **more)
        try:
            self.config_path.unlink()
            kvctl(None, "init", self.dir, *(f"{node['id']}={node['addr']}" for node in self.config["nodes"]))
            self.config = json.loads(self.config_path.read_text())
            self.configure(replication_factor=min(rf, n), **(config or {}))
            self.admin_token = (self.dir / "admin.token").read_text().strip()
            if start:
                self.start()
        except BaseException:
            self.close()
            raise

    def configure(self, **fields):
        """Replaces fields of cluster.json; None removes one."""
        self.config = {name: value for name, value in {**self.config, **fields}.items() if value is not None}
        staged = self.dir / "cluster.json.new"
        staged.write_text(json.dumps(self.config))
        staged.replace(self.config_path)

    @property
    def context(self):
        context = ssl.create_default_context(cafile=self.dir / "ca.pem")
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    def url(self, i, path=""):
        return f"https://{self.hosts.get(i, 'localhost')}:{self.port(i)}{path}"

    def connect(self, node=1, timeout=15):
        conn = connect(self.port(node), timeout, self.host(node))
        if "tls" in self.config:
            conn.sock = self.context.wrap_socket(conn.sock, server_hostname=self.hosts.get(node, "localhost"))
        return conn

    def http(self, method, path, body=None, headers=None, node=1, timeout=15, conn=None, token=None):
        """token: None for the admin token, "" for none."""
        if token != "":
            headers = {"Authorization": f"Bearer {token or self.admin_token}", **(headers or {})}
        with contextlib.nullcontext(conn) if conn else contextlib.closing(self.connect(node, timeout)) as c:
            return request(None, method, path, body, headers, conn=c)
