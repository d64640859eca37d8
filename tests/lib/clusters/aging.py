"""aging.py - a node with TLS whose certificates a test lets grow old."""
import os
import ssl
import subprocess
import time

from clusters.clocks import WallClocks
from clusters.secured import SecuredCluster
from kvctl import run

DAY_S = 86400
EXPIRY = "kvfs_certificate_expiry_timestamp_seconds"
ASAN = {"ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"}


class AgingCluster(SecuredCluster):
    """One node, whose date a test sets."""

    def __init__(self, **how):
        super().__init__(n=1, store="memory", start=False, **how)
        self.clocks = WallClocks(self.dir)
        self.pem, self.key = self.dir / "node-1.pem", self.dir / "node-1.key"

    def command(self, i, extra=()):
        return [*self.clocks.prefix("node"), *map("=".join, ASAN.items()), *super().command(i, extra)]

    def set_day(self, day):
        self.clocks.set("node", day * DAY_S)

    def served(self):
        return ssl.get_server_certificate(("127.0.0.1", self.port(1)))

    def is_accepted_on(self, day):
        """By a client whose clock shows that day."""
        at = str(int(time.time() + day * DAY_S))
        return subprocess.run(["openssl", "verify", "-x509_strict", "-purpose", "sslserver", "-attime", at, "-CAfile",
                               self.dir / "ca.pem", "-verify_hostname", "localhost"],
                              input=self.served(), text=True, capture_output=True).returncode == 0

    def renewal(self):
        """Returns how the certificate is renewed, and on which day the last one expires."""
        node, = run(self, "status")["nodes"]
        expires = self.metric(1, EXPIRY)
        assert node["certificate_expires"].startswith(time.strftime("%FT%T", time.gmtime(expires)))
        return node.get("certificate_renewal"), round((expires - time.time()) / DAY_S)

    def openssl(self, words):
        subprocess.run(["openssl", *words.split()], cwd=self.dir, capture_output=True, check=True)
