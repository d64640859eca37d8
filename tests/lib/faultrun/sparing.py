"""sparing.py - holds kvctl status to its word in a fault run: stops a node that may be stopped, and reads every key."""
import concurrent.futures
import json
import urllib.parse

from clusters.elastic import numbers, status
from kvtest import START_LIMIT_S, eq, wait_until

READ_LIMIT_S = 30  # clients go on writing, so single reads may time out
ALLOWED_LIMIT_S = 120
FILLING_WRITES = 50
N_READERS = 16


class Sparing:
    """operator: that of the run, which runs kvctl. note(text) records an event."""

    def __init__(self, world, operator, rng, note):
        self.world, self.operator, self.rng, self.note = world, operator, rng, note
        self.n_stopped = self.n_refused = 0

    def allowed(self):
        """Returns the nodes that are up and may be stopped. One that joins or leaves may lose its place meanwhile."""
        nodes = json.loads(self.operator.attempt("status").stdout or "{}").get("nodes", [])
        return sorted(numbers(n for n in nodes if n["may_stop"] and n["state"] == "up" and n["membership"] == "active"))

    def get(self, path, node):
        responses = []

        def served():
            responses.append(self.world.http("GET", path, node=node, timeout=READ_LIMIT_S))
            return responses[-1].status not in (503, 504) and responses[-1]

        try:
            response = wait_until(served, READ_LIMIT_S, f"node-{node} serves {path}")
        except AssertionError as e:
            raise AssertionError(f"{e}: {responses[-1].body}") from None
        assert response.status in (200, 404), f"{path}: {response}"
        return response

    def read_everything(self, node):
        after = ""
        while after is not None:
            page = self.get(f"/kv?limit=1000&start_after={after}", node).json()
            with concurrent.futures.ThreadPoolExecutor(N_READERS) as readers:
                list(readers.map(lambda entry: self.get(f"/kv/{urllib.parse.quote(entry['key'])}", node), page["keys"]))
            after = page.get("next")

    def overflow(self, node):
        """A node learns that its disk is full from the first write that does not fit."""
        for k in range(FILLING_WRITES):
            if status(self.world, node).get("repair", {}).get("disk_full"):
                return
            self.world.http("PUT", f"/kv/beside-filling-{k}", b"x", node=node)

    def check(self, full=None, wait=False):
        """No fault may be in effect, except the full disk of the node `full`. wait: until a node may be stopped."""
        if full is not None:
            self.overflow(full)
        nodes = wait_until(self.allowed, ALLOWED_LIMIT_S, "a node may be stopped", 0.2) if wait else self.allowed()
        if not nodes:
            self.n_refused += 1
            return
        node = self.rng.choice([i for i in nodes if i != full] or nodes)
        self.note(f"stop  node-{node}, of {nodes} that may be stopped")
        eq(self.world.stop(node), [0], f"the exit code of node-{node}")
        try:
            self.read_everything(self.rng.choice([i for i in self.world.nodes() if i != node and self.votes(i)]))
        finally:
            self.note(f"start node-{node}")
            self.world.start(node, wait=False)
        wait_until(lambda: status(self.world, node), START_LIMIT_S, f"node-{node} responds")
        self.n_stopped += 1

    def votes(self, i):
        return any(n.get("self") and not n["recovering"] for n in status(self.world, i).get("nodes", []))
