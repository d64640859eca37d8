"""servers.py - PostgreSQL, MariaDB, Redis and nginx. Clients are imported late, so that a missing one is a skip."""
import http.client
import pathlib
import shutil
import signal
import socket

from application import Server, record, run

POSTGRES_BIN = max(pathlib.Path("/usr/lib/postgresql").glob("*/bin/postgres"), default=pathlib.Path("postgres")).parent
NOBODY = 65534


class SqlServer(Server):
    def sql(self, statement, *values):
        with self.client.cursor() as cursor:
            cursor.execute(statement, values)
            return cursor.fetchall() if cursor.description else None

    def start(self):
        super().start()
        self.sql("create table if not exists records (n int primary key, body text)")

    def write(self, n):
        self.sql("insert into records values (%s, %s)", n, record(n))

    def read_back(self):
        return [body for body, in self.sql("select body from records")]


class Postgres(SqlServer):
    name = "postgres"
    needs = str(POSTGRES_BIN / "postgres"), "python3-psycopg2"
    user = f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"
    crash_signal = signal.SIGQUIT

    @classmethod
    def prepare(cls, template):
        shutil.chown(template, NOBODY)
        run("setpriv", *cls.user, POSTGRES_BIN / "initdb", "--data-checksums", "--no-sync", "--no-locale",
            "--wal-segsize=1", "--username=test", "--auth=trust", template, cwd="/")
        # The template databases are two thirds of the files.
        run("setpriv", *cls.user, POSTGRES_BIN / "postgres", "--single", "-F", "-D", template, "-c", "max_wal_size=2",
            "-c", "min_wal_size=2", "postgres", cwd="/",
            input="update pg_database set datistemplate = false\ndrop database template0\ndrop database template1\n"
                  "create extension amcheck\n")

    def command(self):
        return [POSTGRES_BIN / "postgres", "-D", self.directory, "-h", "", "-k", self.scratch, "-B", "8MB",
                "-c", "log_checkpoints=off", "-c", "log_min_error_statement=panic"]

    def connect(self):
        import psycopg2
        client = psycopg2.connect(host=str(self.scratch), user="test", dbname="postgres")
        client.autocommit = True
        return client

    def write(self, n):
        if n % 10 == 3:
            self.sql("checkpoint")
        super().write(n)
        for _ in range(5):  # more commits, so that a signal is likely to arrive during one
            self.sql("update records set n = n where n = %s", n // 2)

    def read_back(self):
        self.sql("select bt_index_parent_check('records_pkey', true)")
        damage = self.sql("select * from verify_heapam('records', check_toast => true)")
        assert not damage, damage
        records = super().read_back()
        self.process.send_signal(signal.SIGINT)  # pg_checksums needs a clean shutdown
        self.process.wait()
        run(POSTGRES_BIN / "pg_checksums", "--check", self.directory)
        return records


class MariaDb(SqlServer):
    name = "mariadb"
    needs = "mariadbd", "python3-pymysql"
    lock_file = "ibdata1"
    reload_interval_s = 0.5  # each one flushes all tables and prints a report

    @classmethod
    def prepare(cls, template):
        (template / "test").mkdir()

    def command(self):
        # The low share of dirty pages makes it write table pages all the time, and not only its log.
        return ["mariadbd", "--no-defaults", "--user=root", "--skip-grant-tables", "--skip-networking",
                f"--datadir={self.directory}", f"--socket={self.scratch}/socket", "--skip-stack-trace",
                "--innodb-buffer-pool-size=16M", "--innodb-log-file-size=4M", "--innodb-max-dirty-pages-pct=0.1"]

    def connect(self):
        import pymysql
        return pymysql.connect(unix_socket=f"{self.scratch}/socket", database="test", autocommit=True)

    def read_back(self):
        verdict = self.sql("check table records extended")
        assert [row[-1] for row in verdict] == ["OK"], verdict
        return super().read_back()


class Redis(Server):
    name = "redis"
    needs = "redis-server", "python3-redis"

    def command(self):
        return ["redis-server", "--port", "0", "--unixsocket", self.scratch / "socket", "--dir", self.directory,
                "--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-min-size", "16kb", "--save", ""]

    def connect(self):
        import redis
        client = redis.Redis(unix_socket_path=f"{self.scratch}/socket", decode_responses=True, socket_timeout=None)
        client.dbsize()  # fails while the server is loading
        return client

    def write(self, n):
        self.client.rpush("records", record(n))

    def read_back(self):
        run("redis-check-aof", self.directory / "appendonlydir/appendonly.aof.manifest")
        return self.client.lrange("records", 0, -1)


class Nginx(Server):
    """Takes uploads over WebDAV, and serves them from its cache of open files."""

    name = "nginx"
    needs = "nginx",
    syncs = False
    survives_errors = True
    reload_signal = signal.SIGUSR1  # reopens the log

    def command(self):
        config = self.scratch / "nginx.conf"
        config.write_text(f"""
            daemon off; master_process off; user root; pid {self.scratch}/pid;
            events {{}}
            http {{
                access_log {self.directory}/access.log; client_body_temp_path {self.directory}/uploads;
                client_header_timeout 1d; client_body_timeout 1d; send_timeout 1d;
                sendfile on; open_file_cache max=20; open_file_cache_valid 1s;
                server {{ listen unix:{self.scratch}/socket; root {self.directory}; dav_methods PUT; }}
            }}""")
        (self.scratch / "socket").unlink(missing_ok=True)
        return ["nginx", "-e", "stderr", "-c", config]

    def connect(self):
        client = http.client.HTTPConnection("localhost")
        client.sock = socket.socket(socket.AF_UNIX)
        client.sock.connect(f"{self.scratch}/socket")
        return client

    def request(self, method, name, body=None):
        client = self.connect()
        client.request(method, f"/{name}", body, {"Connection": "close"})
        with client.getresponse() as response:
            if response.status >= 300:
                raise OSError(f"{method} /{name}: status {response.status}")
            return response.read().decode()

    def write(self, n):
        if n > 0:
            assert self.request("GET", "0") == record(0), "nginx served a wrong page"
        self.request("PUT", n, record(n))

    def read_back(self):
        return [self.request("GET", path.name) for path in self.directory.glob("[0-9]*")]
