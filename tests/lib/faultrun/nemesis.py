"""nemesis.py - the faults of a fault run. Each starts, lasts a while, and is healed; the seed decides which and where."""
import collections
import contextlib
import http.client
import os
import shutil
import subprocess
import threading
import time

from clusters.elastic import numbers, status
from kvtest import START_LIMIT_S, eq, request, wait_until
from faultrun.reshaping import Operator
from faultrun.sparing import Sparing
from faultrun.world import GATE

WHOLE_LIMIT_S = 300  # for a node that lost data to recover while nothing disturbs it
P_CHANGE = 0.6  # that a change of the ring begins before a fault, unless one is under way
P_SPARE = 0.25  # that kvctl status is put to the test after a fault; during a full disk it always is
FLIPS_MAX = 4
FLIPPED = os.environ.get("NEMESIS_FLIPPED", "values/**/*,db/*.sst,db/*.log,db/MANIFEST*").split(",")  # in a data directory


class Fault:
    """parts: what it affects; two faults at the same time have none in common. clients: are told when a mount ends."""

    parts = ()

    def __init__(self, world, clients, rng):
        self.world, self.clients, self.rng = world, clients, rng
        self.pick()

    def pick(self):
        raise NotImplementedError

    def start(self):
        pass

    def heal(self):
        pass

    def __str__(self):
        return f"{type(self).__name__.lower()} {', '.join(sorted(self.parts))}"


class _OfProcess(Fault):
    with_gate = True

    def pick(self):
        self.i = self.rng.choice([*([GATE] if self.with_gate else []), *self.world.nodes()])
        self.parts = {self.world.name(self.i)}


class Kill(_OfProcess):
    def start(self):
        self.world.kill9(self.i)

    def heal(self):
        self.world.start(self.i, wait=False)


class Restart(_OfProcess):
    """Stops a process, which must exit with 0, and starts it again at once."""

    def start(self):
        eq(self.world.stop(self.i), [0], f"the exit code of {self.world.name(self.i)}")
        self.world.start(self.i, wait=False)


class Freeze(Fault):
    """Suspends a node, the gateway or a mount."""

    def pick(self):
        self.i = self.rng.choice([GATE, *self.world.nodes(), *self.world.mounts])
        self.is_mount = self.i in self.world.mounts
        self.parts = {self.i.path.name if self.is_mount else self.world.name(self.i)}

    def start(self):
        if self.is_mount:
            self.i.sigstop()
        else:
            self.world.sigstop(self.i)

    def heal(self):
        if self.is_mount:
            self.i.sigcont()
        else:
            self.world.sigcont(self.i)


class Mount(Fault):
    """Kills the process of a mount while clients use it."""

    def pick(self):
        self.mount = self.rng.choice(self.world.mounts)
        self.parts = {self.mount.path.name}

    def start(self):
        self.clients.shut(self.mount.path.name)
        self.mount.proc.kill()
        self.clients.drain(self.mount.path.name)
        self.mount.kill9()

    def starts(self):
        """Returns False if the mount does not start, because other faults leave it without a quorum."""
        try:
            self.mount.start()
        except AssertionError as e:
            if "not enough nodes for a quorum" not in str(e):
                raise
            self.mount.proc = None
            return False
        return True

    def heal(self):
        wait_until(self.starts, WHOLE_LIMIT_S, f"{self.mount.path} starts")
        self.clients.open(self.mount.path.name)


class Unplug(Fault):
    """Cuts the machine of a node or a client off the network."""

    def pick(self):
        self.name = self.rng.choice(self.world.machines_in_use())
        self.parts = {"net", self.name}

    def start(self):
        self.world.machines.unplug(self.name)

    def heal(self):
        self.world.machines.plug(self.name)


class _Cut(Fault):
    """pairs: (from, to) between which all packets are dropped."""

    def heal(self):
        self.world.machines.restore(self.pairs)

    def start(self):
        self.world.machines.lose(self.pairs)

    def __str__(self):
        return f"{type(self).__name__.lower()} {', '.join(f'{a}>{b}' for a, b in sorted(self.pairs))}"


class Oneway(_Cut):
    """One machine cannot reach some others, although they reach it; or the other way round."""

    def pick(self):
        names = self.world.machines_in_use()
        a, *others = self.rng.sample(names, self.rng.randint(2, len(names)))
        self.pairs = [(a, b) for b in others]
        if self.rng.random() < 0.5:
            self.pairs = [(b, a) for a, b in self.pairs]
        self.parts = {"net"}


class Partial(_Cut):
    """Two nodes cannot reach each other, while all others reach both; or the machines are split into two groups."""

    def pick(self):
        names = self.world.machines_in_use()
        if self.rng.random() < 0.5:
            left, right = ([x] for x in self.rng.sample([n for n in names if n.startswith("node")], 2))
        else:
            left = self.rng.sample(names, self.rng.randint(1, len(names) - 1))
            right = [n for n in names if n not in left]
        self.pairs = [(a, b) for a in left for b in right] + [(b, a) for a in left for b in right]
        self.parts = {"net"}


class Clock(Fault):
    """The wall clocks of some processes jump by up to a minute, two days or a year, and stay there."""

    def pick(self):
        names = list(self.world.clocks.off)
        most = self.rng.choice((60, 2 * 86400, 365 * 86400))
        self.jumps = {n: self.rng.uniform(-most, most) for n in self.rng.sample(names, self.rng.randint(1, len(names)))}
        self.parts = {"clocks"}

    def start(self):
        for name, off in self.jumps.items():
            self.world.clocks.set(name, off)

    def __str__(self):
        return "clock " + ", ".join(f"{n} {off / 3600:+.1f} h" for n, off in sorted(self.jumps.items()))


class Fill(Fault):
    """A node's disk is full, and then has room again."""

    def pick(self):
        self.i = self.rng.choice(self.world.nodes())
        self.parts = {"disk", self.world.name(self.i)}

    def start(self):
        self.world.set_full(self.i, True)

    def heal(self):
        self.world.set_full(self.i, False)


class _Loss(Fault):
    """A node loses data. No other one does until it has recovered, so a majority of each key's replicas is intact."""

    def pick(self):
        self.i = self.rng.choice(list(self.world.nodes()))
        self.parts = {self.world.name(self.i)}

    def start(self):
        self.world.kill9(self.i)
        self.lose()

    def lose(self):
        raise NotImplementedError

    def heal(self):
        self.world.start(self.i, wait=False)


class Wipe(_Loss):
    """Its data directory is deleted."""

    def lose(self):
        self.world.wipe(self.i)


class Flip(_Loss):
    """Some bits in its files flip."""

    flipped = ""

    def lose(self):
        folder, at = self.world.data_dir(self.i), []
        for aside in folder.glob("damaged*"):  # as an operator would: with a recent one there, the node would stop
            shutil.rmtree(aside) if aside.is_dir() else aside.unlink()
        kinds = [[f for f in sorted(folder.glob(p)) if f.is_file() and f.stat().st_size > 0] for p in FLIPPED]
        kinds = [files for files in kinds if files]
        packs = [files for files in kinds if folder / "values" in files[0].parents]
        if packs and self.rng.random() < 0.5:  # a damaged database is quarantined, and no block is repaired then
            kinds = packs
        for _ in range(self.rng.randint(1, FLIPS_MAX) if kinds else 0):
            file = self.rng.choice(self.rng.choice(kinds))
            at.append(flip(file, self.rng))
        self.flipped = ", ".join(at)

    def __str__(self):
        return f"{super().__str__()} {self.flipped}"


class Revert(_Loss):
    """Its data directory is put back to a copy that was made while it ran. Only peers that it reaches can tell, so no
    other fault begins until they have."""

    def pick(self):
        """Prefers a node that holds keys: one that joins or leaves has no witnesses."""
        self.incarnation = None
        for self.i in self.rng.sample(self.world.nodes(), len(self.world.nodes())):
            if self.holds_keys(self.own_entry()):
                break
        self.parts = {self.world.name(self.i)}

    @staticmethod
    def holds_keys(entry):
        return entry and entry["membership"] == "active" and not entry["recovering"]

    def own_entry(self):
        """Returns what the node says about itself as a member; {} if it is none, and None while it does not respond."""
        report = status(self.world, self.i)
        return next((n for n in report["nodes"] if n.get("self")), {}) if report else None

    def has_noticed(self):
        entry = self.own_entry()
        return entry is not None and entry.get("incarnation") != self.incarnation

    def start(self):
        folder = self.world.data_dir(self.i)
        copy = folder.with_name("snapshot")
        before = self.own_entry()
        self.world.sigstop(self.i)
        subprocess.run(["cp", "-a", folder, copy], check=True)
        self.world.kill9(self.i)
        self.world.start(self.i, wait=False)  # its peers note each start
        self.world.wait_ready(self.i)
        time.sleep(self.rng.uniform(0, 2))  # for writes that it will lose
        after = self.own_entry()
        self.world.kill9(self.i)
        if self.holds_keys(before) and self.holds_keys(after):
            self.incarnation = after["incarnation"]
            self.world.wipe(self.i)
            copy.rename(folder)
        else:
            shutil.rmtree(copy)

    def heal(self):
        super().heal()
        if self.incarnation:
            wait_until(self.has_noticed, WHOLE_LIMIT_S, f"node-{self.i} notices that it was reverted")

    def __str__(self):
        return super().__str__() + ("" if self.incarnation else " (only killed)")


def flip(file, rng):
    """Flips one bit, often near the end of the file, where the newest data is. Returns where."""
    size = file.stat().st_size
    offset = rng.randrange(size) if rng.random() < 0.5 else max(0, size - 1 - int(rng.expovariate(1 / 300)))
    with open(file, "r+b", buffering=0) as f:
        with contextlib.suppress(OSError):  # the collected blocks of a pack are holes
            offset = f.seek(offset, os.SEEK_DATA)
        f.seek(offset)
        byte = f.read(1)[0]
        f.seek(offset)
        f.write(bytes([byte ^ 1 << rng.randrange(8)]))
    return f"{file.name}[{offset} of {size}]"


FAULTS = {f.__name__.lower(): f for f in (Kill, Restart, Freeze, Mount, Unplug, Oneway, Partial, Clock, Fill, Wipe,
                                          Flip, Revert)}
CHANGES = {"change": 2, "abort": 1}  # of the ring, with their odds: they go on during the faults that follow
LOSSES = {"wipe", "flip", "revert"}  # only if nodes can repair themselves
OF_MACHINES = {"unplug", "oneway", "partial"}  # only if each has a machine of its own


class Nemesis:
    """kinds: names of FAULTS and CHANGES. events: a file that records what happened when."""

    def __init__(self, world, clients, rng, kinds, events, brief):
        self.world, self.clients, self.rng, self.kinds, self.events = world, clients, rng, [k for k in kinds if k in FAULTS], events
        self.changes = [k for k in kinds for _ in range(CHANGES.get(k, 0))]
        self.operator = Operator(world, clients, rng, self.note)
        self.sparing = Sparing(world, self.operator, rng, self.note)
        self.durations = (0.1, 0.5, 1, 1, 2, 3) if brief else (0.1, 0.1, 0.5, 1, 1, 2, 3, 8)
        self.deck, self.counts = [], collections.Counter()
        self.pause = threading.Event()  # never set
        self.lost, self.lost_at = None, None
        self.last_repair, self.recoveries = None, []
        self.spans = []  # (began, healed, faults, the node that has not recovered yet)

    def note(self, text):
        self.events.write(f"{time.monotonic():.6f} {text}\n")
        self.events.flush()

    def next_kind(self):
        """Every kind has its turn before any is repeated."""
        if not self.deck:
            self.deck = self.rng.sample(self.kinds, len(self.kinds))
        return self.deck[-1]

    def make(self):
        kind = self.next_kind()
        self.deck.pop()
        if kind in LOSSES:
            self.wait_whole()
        return FAULTS[kind](self.world, self.clients, self.rng)

    def change_ring(self):
        """May begin a change; the first fault always has one. Returns True if it is to be aborted during the fault."""
        if not self.changes or self.operator.kind or (self.counts and self.rng.random() > P_CHANGE):
            return False
        kind = self.rng.choice(self.changes)
        self.wait_whole()
        self.operator.begin()
        self.counts[kind] += 1
        return kind == "abort"

    def once(self):
        """Starts one fault, or two at a time, and heals them. A node that lost data may still be recovering then."""
        aborting = self.change_ring()
        faults = [self.make()]
        alone = isinstance(faults[0], Revert) or self.next_kind() == "revert"
        if self.rng.random() < 0.25 and not alone and not (isinstance(faults[0], _Loss) and self.next_kind() in LOSSES):
            second = self.make()
            if not set(second.parts) & set(faults[0].parts):
                faults.append(second)
        began, healed = time.monotonic(), []
        try:
            for f in faults:
                healed.append(f)
                if isinstance(f, _Loss):
                    self.lost, self.lost_at = f.i, began
                f.start()
                self.note(f"start {f}")
                self.counts[type(f).__name__.lower()] += 1
            if aborting:
                self.pause.wait(self.rng.choice((0, 0.1, 0.5)))
                self.operator.abort()
            self.pause.wait(self.rng.choice(self.durations) * self.rng.uniform(0.5, 1))
            if len(faults) == 1 and isinstance(faults[0], Fill):
                self.spare(full=faults[0].i)
        finally:
            # Mounts come last: they start only if they reach enough nodes.
            for f in sorted(healed, key=lambda f: isinstance(f, Mount)):
                self.note(f"heal  {f}")
                f.heal()
        self.spans.append((began, time.monotonic(), faults, self.lost))
        self.wait_healed()
        if self.rng.random() < P_SPARE:
            self.spare()
        self.operator.poll()
        self.pause.wait(self.rng.uniform(0, 0.5))

    def spare(self, **how):
        """No status can know of flipped bits before the scrub has found them."""
        if self.lost is None or self.says_whole():
            self.sparing.check(**how)
            self.wait_healed()

    # --- recovery ---

    def wait_healed(self):
        for m in self.world.mounts:
            eq(m.proc.poll(), None, f"the exit code of {m.path.name}: {m.log()[-600:]}")
        for i in list(self.world.procs):
            if i == self.lost or self.operator.kind:
                wait_until(lambda i=i: self.health(i) in (200, 503), START_LIMIT_S, f"node-{i} answers")
            else:
                self.world.wait_ready(i)

    def health(self, i):
        code = self.world.procs[i].poll()
        if code is not None:
            raise AssertionError(f"{self.world.name(i)} ended with {code}: {self.world.log(i)[-600:]}")
        with contextlib.suppress(OSError, http.client.HTTPException):
            return request(self.world.port(i), "GET", "/health", timeout=2, host=self.world.host(i)).status
        return None

    def says_whole(self):
        if self.lost not in self.world.running or status(self.world, self.lost).get("state") in ("removed", "waiting"):
            return self.lost not in numbers(self.operator.kvctl("ring", "status")["nodes"])
        if self.health(self.lost) != 200:
            return False
        with contextlib.suppress(OSError, http.client.HTTPException):
            response = request(self.world.port(self.lost), "GET", "/status", timeout=2, host=self.world.host(self.lost))
            repair = self.last_repair = response.json()["repair"]
            return not repair["recovering"] and repair["damaged"] == 0 and repair["scrub"]["passes"] > 0
        return False

    def wait_whole(self):
        """Waits until the node that lost data has recovered, and has scrubbed all of it."""
        if self.lost is None:
            return
        try:
            wait_until(self.says_whole, WHOLE_LIMIT_S, f"node-{self.lost}, which lost data, is whole again")
        except AssertionError as e:
            raise AssertionError(f"{e}: {self.last_repair}") from None
        took = time.monotonic() - self.lost_at
        self.recoveries.append(took)
        self.note(f"node-{self.lost} is whole again, after {took:.1f} s")
        self.lost = None
