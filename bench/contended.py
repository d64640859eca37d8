"""What the clients of the `clients` group share: how each changes it, and how the result is checked."""
import base64
import fcntl
import json
import os
import ssl
import time
from abc import ABC, abstractmethod
from collections import Counter
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from typing import Any

from sandbox import Failure
from workers import POLL_S, Call, End

LINE_BYTES = 100
COUNTER = b"%012d"

Calls = list[list[Call]]  # by client


def counter_error(value: int, calls: Calls) -> int:
    """How far the value is from what the calls allow. One that failed or hung may have counted."""
    ends = Counter(call.end for own in calls for call in own)
    return max(0, ends[End.DONE] - value, value - ends[End.DONE] - ends[End.FAILED] - ends[End.HUNG])


def line_of(client: int, number: int) -> bytes:
    """The label fills the line, so that the pieces of two lines never make a valid one."""
    return ((b"%d-%d " % (client, number)) * LINE_BYTES)[:LINE_BYTES - 1] + b"\n"


class Files(ABC):
    """Files in a new directory. Each method gets that directory on the caller's mount."""
    title: str
    faults: tuple[str, ...]  # what check() counts
    initial: dict[str, bytes] = {}

    def create(self, directory: Path) -> None:
        directory.mkdir()
        for name, content in self.initial.items():
            with open(directory / name, "wb", buffering=0) as file:
                file.write(content)
                os.fsync(file)

    def await_creation(self, directory: Path) -> None:
        while not (directory.exists() and all((directory / name).exists() for name in self.initial)):
            time.sleep(POLL_S)

    @abstractmethod
    def change(self, directory: Path, client: int, number: int) -> End: ...

    @abstractmethod
    def check(self, directory: Path, calls: Calls) -> list[int]: ...


class Log(Files):
    title = "one log"
    faults = ("lost lines", "mixed or repeated lines")
    initial = {"log": b""}

    def change(self, directory: Path, client: int, number: int) -> End:
        with open(directory / "log", "ab", buffering=0) as log:
            if log.write(line_of(client, number)) != LINE_BYTES:
                raise Failure("short write")
        return End.DONE

    def check(self, directory: Path, calls: Calls) -> list[int]:
        ends = {line_of(client, call.number): call.end for client, own in enumerate(calls) for call in own}
        found = Counter((directory / "log").read_bytes().splitlines(keepends=True))
        return [sum(end is End.DONE and line not in found for line, end in ends.items()),
                sum(count - (line in ends) for line, count in found.items())]


class Lock(Files):
    title = "one lock"
    faults = ("error of the counter",)
    initial = {"lock": b"", "counter": COUNTER % 0}

    def change(self, directory: Path, client: int, number: int) -> End:
        """Opens the counter under the lock, so that close-to-open consistency is enough."""
        with open(directory / "lock", "r+b", buffering=0) as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            with open(directory / "counter", "r+b", buffering=0) as counter:
                os.pwrite(counter.fileno(), COUNTER % (int(counter.read()) + 1), 0)
                os.fsync(counter)
        return End.DONE

    def check(self, directory: Path, calls: Calls) -> list[int]:
        return [counter_error(int((directory / "counter").read_bytes()), calls)]


class Directory(Files):
    title = "one directory"
    faults = ("lost names",)

    def change(self, directory: Path, client: int, number: int) -> End:
        (directory / f"{client}-{number}").write_bytes(line_of(client, number))
        return End.DONE

    def check(self, directory: Path, calls: Calls) -> list[int]:
        made = {f"{client}-{call.number}" for client, own in enumerate(calls) for call in own if call.end is End.DONE}
        return [len(made - set(os.listdir(directory)))]


class Key(ABC):
    """One client's connection to a counter in a key. It is opened by the first request."""

    def __init__(self, port: int, name: str) -> None:
        self.name, self.headers = name, {}
        self.connection = HTTPConnection("127.0.0.1", port)
        if token := os.environ.get("KVBENCH_TOKEN"):  # as kvbench, it trusts any certificate
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            self.connection = HTTPSConnection("127.0.0.1", port, context=context)
            self.headers["Authorization"] = f"Bearer {token}"

    def request(self, method: str, path: str, body: bytes | None = None,
                headers: dict[str, str] | None = None) -> tuple[int, str, bytes]:
        """Returns the status, ETag and body. Raises Failure for any error but 412."""
        try:
            self.connection.request(method, path, body, self.headers | (headers or {}))
            response = self.connection.getresponse()
            content = response.read()
        except Exception:
            self.connection.close()
            raise
        if response.status >= 300 and response.status != 412:
            raise Failure(f"{method}: status {response.status}")
        return response.status, response.getheader("ETag", ""), content

    def increment(self, _: int) -> End:
        value, version = self.read()
        return End.DONE if self.swap(version, value + 1) else End.DECLINED

    @abstractmethod
    def read(self) -> tuple[int, str]:
        """Returns the counter and its version."""

    @abstractmethod
    def swap(self, version: str | None, value: int) -> bool:
        """Stores the value if the key has that version; with None, if it does not exist."""


class KvnodeKey(Key):
    def read(self) -> tuple[int, str]:
        _, etag, body = self.request("GET", f"/kv/{self.name}")
        return int(body), etag

    def swap(self, version: str | None, value: int) -> bool:
        condition = {"If-Match": version} if version else {"If-None-Match": "*"}
        return self.request("PUT", f"/kv/{self.name}", COUNTER % value, condition)[0] != 412


class EtcdKey(Key):
    @property
    def key(self) -> str:
        return base64.b64encode(self.name.encode()).decode()

    def post(self, call: str, **fields: object) -> Any:
        return json.loads(self.request("POST", f"/v3/kv/{call}", json.dumps(fields).encode())[2])

    def read(self) -> tuple[int, str]:
        found = self.post("range", key=self.key)["kvs"][0]
        return int(base64.b64decode(found["value"])), found["mod_revision"]

    def swap(self, version: str | None, value: int) -> bool:
        put = {"key": self.key, "value": base64.b64encode(COUNTER % value).decode()}
        return bool(self.post("txn", compare=[{"key": self.key, "target": "MOD", "mod_revision": version or "0"}],
                              success=[{"request_put": put}]).get("succeeded"))


KEYS: dict[str, type[KvnodeKey] | type[EtcdKey]] = {"kvnode": KvnodeKey, "etcd": EtcdKey}  # by protocol
