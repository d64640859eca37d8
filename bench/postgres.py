"""pgbench against a PostgreSQL server whose data directory is on the mount."""
import math
import os
import signal
from pathlib import Path

from sandbox import Failure, expect, run
from trial import Trial

# PostgreSQL refuses to run as root. In this user namespace, root appears as postgres.
# The IPC namespace frees the shared memory of a server that is killed.
AS_POSTGRES = ("unshare", "--ipc", "--map-user=postgres", "--map-group=postgres")
CLIENTS = {1: "1 client", 8: "8 clients"}


def program(name: str) -> Path:
    """Finds a program of the newest installed server; Debian keeps these off PATH."""
    servers = list(Path("/usr/lib/postgresql").glob("*/bin/postgres"))
    if not servers:
        raise Failure("PostgreSQL is not installed in /usr/lib/postgresql")
    return max(servers, key=lambda path: float(path.parts[-3])).with_name(name)


def start_server(t: Trial, data: Path) -> None:
    t.box.spawn("postgres", *AS_POSTGRES, program("postgres"), "-D", data, "-k", "", "-h", "127.0.0.1",
                "-c", "dynamic_shared_memory_type=sysv")
    t.box.wait_for("PostgreSQL", lambda: run(program("pg_isready")))


def stop_server(t: Trial) -> None:
    server = t.box.daemons.pop("postgres")
    server.send_signal(signal.SIGINT)
    if server.wait() != 0:
        raise Failure(f"postgres exited with {server.returncode}")


def query(sql: str) -> int:
    return int(run(program("psql"), "--no-psqlrc", "--tuples-only", "--command", sql))


def pgbench(t: Trial, clients: int) -> int:
    """Records the rate of transactions, and returns their number."""
    report = run(program("pgbench"), "-N", "--no-vacuum", "--client", clients,
                 "--time", math.ceil(5 * t.sizes.seconds))
    t.record(f"pgbench -N, {CLIENTS[clients]}", "ops/s", float(report.split("tps = ")[1].split()[0]))
    return int(report.split("actually processed: ")[1].split()[0])


def initdb(data: Path, *options: str) -> None:
    run(*AS_POSTGRES, program("initdb"), "--data-checksums", "--auth=trust", *options, data)


def measure_and_check(t: Trial, data: Path) -> None:
    os.environ.update(PGHOST="127.0.0.1", PGUSER="postgres", PGDATABASE="postgres")
    start_server(t, data)
    t.time("pgbench -i", lambda _: run(program("pgbench"), "-i", "--scale", t.sizes.pgbench_scale), 1)
    committed = sum(pgbench(t, clients) for clients in CLIENTS for _ in range(t.sizes.slices))
    stop_server(t)

    start_server(t, data)  # with empty buffers, so that the checks read the files
    expect(query("SELECT count(*) FROM pgbench_history") == committed, "pgbench_history")
    expect(query("SELECT sum(abalance) FROM pgbench_accounts") == query("SELECT sum(delta) FROM pgbench_history"),
           "pgbench_accounts")
    stop_server(t)


def transactions(t: Trial) -> None:
    """The group without its slowest step: initdb runs on the local disk."""
    template, data = t.box.dir / "pg", t.box.mount / "pg"
    initdb(template, "--no-sync")
    run("cp", "-r", "--sparse=never", template, data)
    run("sync", "--file-system", t.box.dir)
    measure_and_check(t, data)


def postgres(t: Trial) -> None:
    data = t.box.mount / "pg"
    t.time("initdb", lambda _: initdb(data), 1)
    measure_and_check(t, data)
