"""busy.py - applications that hardly ever pause, and so leave a reload no quiet moment."""
import platforms
from application import run
from embedded import SqliteWal
from file_users import Service, save
from servers import POSTGRES_BIN, Postgres


class Pgbench(Postgres):
    name = "pgbench"
    pause_s = 0

    def pgbench(self, *arguments):
        run(POSTGRES_BIN / "pgbench", "-h", self.scratch, "-U", "test", *arguments, "postgres")

    def write(self, n):
        if n == 0:
            self.pgbench("--initialize", "--quiet")
        self.pgbench("--no-vacuum", "--skip-some-updates", "--client=4", "--time=2")
        super().write(n)


class BusySqliteWal(SqliteWal):
    name = "sqlite_busy"
    pause_s = 0


class Volume(Service):
    """Like a container, it sees its directory through a bind mount in a namespace of its own."""

    name = "volume"
    pause_s = 0.02

    def start(self):
        platforms.unshare(platforms.CLONE_NEWNS)
        run("mount", "--bind", self.directory, self.scratch)

    def write(self, n):
        save(self.scratch, n)
