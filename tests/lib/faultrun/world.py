"""world.py - the cluster of a fault run: nodes, a gateway and mounts, on machines whose networks, wall clocks and
processes can be disturbed (nemesis.py)."""

from clusters.clocks import WALL_CLOCK, WallClocks
from clusters.disks import SHIM
from clusters.elastic import address, numbers
from kvtest import KVNODE, START_LIMIT_S, Cluster, Mount, request, wait_until

MOUNT_TIMEOUTS = (5, 0.4, 1.5)  # seconds: with the short ones more calls end without a known outcome
S3_OFFSET = 50  # from a process's own port
N_SPARES = 2  # machines for nodes that are added
GATE = 0  # the gateway's number among the processes of the cluster
# Short enough to scrub, drop tombstones and collect blocks during a run; tombstones still outlive any message under way.
REPAIR_OPTIONS = ("--scrub-period", "5", "--tombstone-age", "15", "--block-lease", "4", "--clock-wait", "1")


class World(Cluster):
    """Nodes 1..n, each on its own machine, and on the machines of clients a mount each and the gateway GATE."""

    def __init__(self, machines, n, n_clients):
        self.machines, self.clocks = machines, None
        self.running = set(range(1, n + 1))  # the nodes, but for faults
        hosts = {i: machines[self.machine_of(i)].address for i in [GATE, *range(1, n + N_SPARES + 1)]}
        super().__init__(n=n, start=False, hosts=hosts, args=REPAIR_OPTIONS, trash=False)  # it would keep tombstones
        self.keep_always, self.keep = self.keep, True  # until the run has succeeded
        self.clocks = WallClocks(self.dir)
        try:
            self.start(*self.nodes())
            self.start(GATE)
            for k in range(1, n_clients + 1):
                patience = MOUNT_TIMEOUTS[k % len(MOUNT_TIMEOUTS)]
                self.mounts.append(Mount(self.config_path, self.dir / f"mnt-{k}", [f"timeout={patience}", "lock_lease=1.5"],
                                         prefix=machines[f"client-{k}"].prefix() + self.clocks.prefix(f"mnt-{k}")))
        except BaseException:
            self.close()
            raise

    def __exit__(self, kind, *_):
        if kind is SystemExit:  # the run was told to stop
            self.keep = self.keep_always
        self.close()

    @staticmethod
    def machine_of(i):
        return "client-1" if i == GATE else f"node-{i}"

    @staticmethod
    def machine_names(n, n_clients):
        return [f"node-{i}" for i in range(1, n + N_SPARES + 1)] + [f"client-{k}" for k in range(1, n_clients + 1)]

    def nodes(self):
        return sorted(self.running)

    def spares(self):
        return sorted(set(self.hosts) - self.running - {GATE})

    def machines_in_use(self):
        return [name for name in self.machines.all if name not in map(self.name, self.spares())]

    def net_of_mount(self, mount):
        return self.machines[f"client-{self.mounts.index(mount) + 1}"].net

    def name(self, i):
        return "gate" if i == GATE else f"node-{i}"

    def s3_port(self, i):
        return self.port(i) + S3_OFFSET

    def set_full(self, i, is_full):
        """Takes effect at once (disk_shim.c)."""
        (self.dir / f"fault-{i}").write_text("room reserve 28\n" if is_full else "")

    def command(self, i, extra=()):
        s3 = ["--s3", f"{self.host(i)}:{self.s3_port(i)}"]
        prefix = self.machines[self.machine_of(i)].prefix() + self.clocks.prefix(self.name(i))
        if i != GATE:
            join = [] if i in numbers(self.config["nodes"]) else ["--join", address(self, i)]
            disk = ["env", f"LD_PRELOAD={WALL_CLOCK} {SHIM}", f"DISK_DIR={self.data_dir(i)}",
                    f"DISK_FAULT={self.dir / f'fault-{i}'}"]
            return prefix + disk + super().command(i, [*extra, *join, *s3])
        return [*prefix, KVNODE, "--config", str(self.config_path), "--gateway", f"{self.host(GATE)}:{self.port(GATE)}",
                *s3]

    def start(self, *which, wait=True, extra=()):
        super().start(*which, wait=False, extra=extra)
        if wait:
            for i in which or self.nodes():
                self.wait_ready(i)
            self.wait_alive()

    def wait_alive(self):
        """Unlike kvctl, this asks the gateway too, and accepts a node that recovers."""
        nodes = {f"node-{k}" for k in self.procs if k != GATE and k not in self.frozen}

        def alive(i):
            status = request(self.port(i), "GET", "/status", timeout=5, host=self.host(i)).json()
            return nodes <= {n["id"] for n in status["nodes"] if n["alive"]}

        for i in set(self.procs) - self.frozen:
            wait_until(lambda i=i: alive(i), START_LIMIT_S, f"{self.name(i)} sees the others")
