"""tokens.py - a cluster that requires tokens, without TLS."""
import hashlib
import secrets

from features import wire
from kvctl import create_token
from kvtest import Cluster


def new_token():
    return "kvfs_" + secrets.token_hex(32)


def bearer(token):
    return {"Authorization": f"Bearer {token}"} if token else {}


class TokenCluster(Cluster):
    """Not started. Each token is in self.tokens[NAME] and in the file NAME.token."""

    def __init__(self, **how):
        admin = new_token()
        auth = {"admin_sha256": hashlib.sha256(admin.encode()).hexdigest(),
                "node_token_file": "node.token", "token_file": "admin.token"}
        super().__init__(config={"auth": auth}, start=False, **how)
        self.tokens = {"nobody": None}
        self.save("admin", admin)
        self.save("node", new_token())

    def file(self, name):
        return self.dir / f"{name}.token"

    def save(self, name, *lines):
        self.tokens[name] = lines[0]
        self.file("next").write_text("".join(line + "\n" for line in lines))
        self.file("next").rename(self.file(name))

    def create(self, name, *options):
        self.save(name, create_token(self, name, *options))

    def call(self, name, method, path, body=None, node=1):
        return self.http(method, path, body, bearer(self.tokens[name]), node)

    def send(self, name, *message, to=1, **fields):
        return self.call(name, "POST", "/replica", wire.message(self.ring, *message, **fields), to)

    def wait(self, *what, **how):
        super().wait(*what, **how)
        status = self.call("node", "GET", "/status", node=min(set(self.procs) - self.frozen)).json()
        self.ring = int(status["ring"]["fingerprint"], 16)
