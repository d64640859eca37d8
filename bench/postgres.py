"""pgbench against a PostgreSQL server whose data directory is on the mount."""
import math
import os
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from sandbox import Failure, expect, run
from trial import Trial

# PostgreSQL refuses to run as root. In this user namespace, root appears as postgres.
# The IPC namespace frees the shared memory of a server that is killed.
AS_POSTGRES = ("unshare", "--ipc", "--map-user=postgres", "--map-group=postgres")
CLIENTS = {1: "1 client", 8: "8 clients"}
COPIERS = 8


def program(name: str) -> Path:
    """Finds a program of the newest installed server; Debian keeps these off PATH."""
    servers = list(Path("/usr/lib/postgresql").glob("*/bin/postgres"))
    if not servers:
        raise Failure("PostgreSQL is not installed in /usr/lib/postgresql")
    return max(servers, key=lambda path: float(path.parts[-3])).with_name(name)


def start_server(t: Trial, data: Path) -> None:
    os.environ.update(PGHOST="127.0.0.1", PGUSER="postgres", PGDATABASE="postgres")
    t.box.spawn("postgres", *AS_POSTGRES, program("postgres"), "-D", data, "-k", "", "-h", "127.0.0.1",
                "-c", "dynamic_shared_memory_type=sysv")
    t.box.wait_for("PostgreSQL", lambda: run(program("pg_isready")))


def stop_server(t: Trial) -> None:
    server = t.box.daemons.pop("postgres")
    server.send_signal(signal.SIGINT)
    if server.wait() != 0:
        raise Failure(f"postgres exited with {server.returncode}")


def query(sql: str) -> int:
    return int(run(program("psql"), "--no-psqlrc", "--quiet", "--tuples-only", "--command", sql))


def pgbench(clients: int, seconds: int) -> tuple[float, int]:
    """Returns the rate and the number of transactions."""
    report = run(program("pgbench"), "-N", "--no-vacuum", "--client", clients, "--time", seconds)
    count = int(report.split("actually processed: ")[1].split()[0])
    return float(report.split("tps = ")[1].split()[0]) if count else 0, count  # it gives no rate for none


def record_pgbench(t: Trial, clients: int) -> int:
    """Returns the number of transactions."""
    committed = 0
    for _ in range(t.sizes.slices):
        rate, count = pgbench(clients, math.ceil(5 * t.sizes.seconds))
        t.record(f"pgbench -N, {CLIENTS[clients]}", "ops/s", rate)
        committed += count
    return committed


def initdb(data: Path, *options: str) -> None:
    run(*AS_POSTGRES, program("initdb"), "--data-checksums", "--auth=trust", *options, data)


def create_tables(t: Trial) -> None:
    run(program("pgbench"), "-i", "--scale", t.sizes.pgbench_scale)


def copy_tree(source: Path, target: Path) -> None:
    """Copies several files at a time, and leaves no holes."""
    def copy(path: Path) -> None:
        (target / path.relative_to(source)).write_bytes(path.read_bytes())

    paths = sorted(source.rglob("*"))
    target.mkdir(0o700)
    for path in filter(Path.is_dir, paths):
        (target / path.relative_to(source)).mkdir()
    with ThreadPoolExecutor(COPIERS) as pool:
        list(pool.map(copy, filter(Path.is_file, paths)))


def install(t: Trial, *, with_tables: bool) -> Path:
    """Copies a data directory to the mount, and returns it. The original is made once a run, on the local disk."""
    template, data = t.shared / ("pg-tables" if with_tables else "pg-empty"), t.box.mount / "pg"
    if not template.exists():
        draft = t.box.dir / "pg"
        initdb(draft, "--no-sync")
        if with_tables:
            start_server(t, draft)
            create_tables(t)
            stop_server(t)
        draft.rename(template)
    with t.unlimited(), t.nearby_mount():
        copy_tree(template, data)
    return data


def stop_and_check(t: Trial, data: Path, committed: int) -> None:
    with t.unlimited():
        stop_server(t)
        start_server(t, data)  # with empty buffers, so that the checks read the files
        expect(query("SELECT count(*) FROM pgbench_history") == committed, "pgbench_history")
        expect(query("SELECT sum(abalance) FROM pgbench_accounts") == query("SELECT sum(delta) FROM pgbench_history"),
               "pgbench_accounts")
        stop_server(t)


def measure_and_check(t: Trial, data: Path) -> None:
    start_server(t, data)
    t.time("pgbench -i", lambda _: create_tables(t), 1)
    stop_and_check(t, data, sum(record_pgbench(t, clients) for clients in CLIENTS))


def transactions(t: Trial) -> None:
    """The group without its slowest step: initdb runs on the local disk."""
    measure_and_check(t, install(t, with_tables=False))


def one_client(t: Trial, warm_up_s: int) -> None:
    """Only pgbench with one client, on tables that the server has in its buffers."""
    data = install(t, with_tables=True)
    with t.unlimited():
        start_server(t, data)
        query("CREATE EXTENSION pg_prewarm;"
              "SELECT pg_prewarm('pgbench_accounts') + pg_prewarm('pgbench_accounts_pkey')")
    t.end_turn()
    _, warming = pgbench(1, warm_up_s)
    stop_and_check(t, data, warming + record_pgbench(t, 1))


def postgres(t: Trial) -> None:
    data = t.box.mount / "pg"
    t.time("initdb", lambda _: initdb(data), 1)
    measure_and_check(t, data)
