"""reshaping.py - the operator of a fault run: begins random changes of the ring, and retires the nodes that left."""
import collections
import json
import subprocess
import time

from clusters.elastic import address, names, numbers, status
from kvctl import KVCTL
from kvtest import START_LIMIT_S, wait_until

NODES_MIN = 3
DISTURBED_S = 60  # a change that is older gets to finish without faults
END_LIMIT_S = 300
EXIT_UNAVAILABLE = 3


class Operator:
    """A change goes on during the faults that follow. note(text) records an event."""

    def __init__(self, world, clients, rng, note):
        self.world, self.clients, self.rng, self.note = world, clients, rng, note
        self.kind, self.began = None, None  # of the change that is under way
        self.counts = collections.Counter()

    def attempt(self, *args):
        return subprocess.run([KVCTL, "--config", self.world.config_path, "--json", *args], capture_output=True,
                              text=True, timeout=END_LIMIT_S)

    def kvctl(self, *args):
        """Waits for a quorum, since the last fault may have only just ended."""
        done = wait_until(lambda: (done := self.attempt(*args)).returncode != EXIT_UNAVAILABLE and done,
                          START_LIMIT_S, f"a quorum for kvctl {args}")
        assert done.returncode == 0, f"kvctl {args}: {done.stderr}"
        return json.loads(done.stdout)

    def some(self, nodes, most):
        return self.rng.sample(nodes, self.rng.randint(1, min(most, len(nodes))))

    def add(self, _):
        new = self.some(self.world.spares(), 2)
        self.world.running |= set(new)
        self.world.start(*new, wait=False)
        wait_until(lambda: all(status(self.world, i) for i in new), START_LIMIT_S, f"the nodes {new} respond")
        return ["node", "add", *(f"node-{i}={address(self.world, i)}" for i in new)]

    def remove(self, _):
        old = self.some(self.world.nodes(), min(2, len(self.world.nodes()) - NODES_MIN))
        return ["node", "remove", *names(*old), "--replication-factor=3"]

    def factor(self, layout):
        return ["ring", "set", f"replication_factor={3 if layout['ring']['replication_factor'] == 5 else 5}"]

    def rehash(self, layout):
        return ["ring", "set", f"hash={'fnv1a-mix' if layout['ring']['hash'] == 'fnv1a' else 'fnv1a'}"]

    def reweigh(self, layout):
        node = self.rng.choice(layout["nodes"])
        return ["node", "set", f"{node['id']},weight={node['weight'] % 3 + 1},zone={self.rng.choice(['a', 'b', ''])}"]

    def begin(self):
        n = len(self.world.nodes())
        odds = {self.add: 4 * bool(self.world.spares()), self.remove: 4 * (n > NODES_MIN), self.factor: 2 * (n >= 5),
                self.rehash: 1, self.reweigh: 1}
        prepare, = self.rng.choices(list(odds), odds.values())
        args = prepare(self.kvctl("ring", "status"))
        self.note(f"kvctl {' '.join(args)}")
        self.clients.use_servers()
        self.kvctl(*args, "--no-wait")
        self.kind, self.began = prepare.__name__, time.monotonic()

    def abort(self):
        """It may come too late, or find no quorum."""
        done = self.attempt("ring", "abort", "--no-wait")
        self.note(f"kvctl ring abort: {done.returncode} {done.stderr.strip()}")
        assert done.returncode in (0, 1, EXIT_UNAVAILABLE), done

    def poll(self, wait=False):
        """Call it between faults."""
        if self.kind is None:
            return
        layout = self.kvctl("ring", "status")
        if wait or time.monotonic() - self.began > DISTURBED_S:
            layout = wait_until(self.stable_layout, END_LIMIT_S, f"the change ends: {layout}")
        if layout["phase"] == "stable":
            self.conclude(layout)

    def stable_layout(self):
        layout = json.loads(self.attempt("ring", "status", "--wait").stdout or "{}")
        return layout.get("phase") == "stable" and layout

    def conclude(self, layout):
        outcome = f"{self.kind} {'aborted' if layout['aborted'] else 'done'}"
        self.note(f"{outcome} in epoch {layout['epoch']}, after {time.monotonic() - self.began:.1f} s")
        self.counts[outcome] += 1
        self.kind = None
        self.world.config = self.kvctl("config", "--write")
        for i in self.world.running - numbers(layout["nodes"]):
            self.world.running.remove(i)
            self.world.kill9(i)
            self.world.wipe(i)
        self.clients.use_servers()
