"""bystanders.py - clients of a fault run that check their own results: of expiry, S3 uploads and kvctl watch."""
import collections
import contextlib
import datetime
import http.client
import itertools
import random
import threading
import time
from xml.etree import ElementTree

from clusters.keys import entries
from kvtest import Threads, eq, soon, wait_until
from clusters.s3 import MIB, Client, md5_etag, texts
from features.watching import Watch
from faultrun.world import GATE

PAUSE_S = 0.1
SETTLE_LIMIT_S = 60
NO_RESPONSE = (OSError, http.client.HTTPException)


class Bystander:
    """Calls step(n) again and again on a thread. Any request may fail amid the faults."""

    def __init__(self, world, seed):
        self.world, self.rng = world, random.Random(seed)
        self.counts, self.stopping = collections.Counter(), threading.Event()
        self.thread = Threads(1, self.work)

    def step(self, n):
        raise NotImplementedError

    def some_server(self):
        return self.rng.choice([GATE, *self.world.nodes()])

    def work(self, _):
        for n in itertools.count():
            if self.stopping.wait(PAUSE_S):
                break
            with contextlib.suppress(*NO_RESPONSE):
                self.step(n)

    def stop(self):
        self.stopping.set()
        self.thread.join(SETTLE_LIMIT_S)


class Expirer(Bystander):
    """No key goes early while the clocks are right, each goes in the end, and one that lost its expiry stays."""

    FOLDER = "beside-expiry/"

    def __init__(self, world, seed):
        self.expiring = {}  # key: the monotonic time before which it must not go
        self.kept, self.gone = set(), set()
        self.clocks_have_jumped = False
        super().__init__(world, seed)

    def call(self, method, target, body=None, headers=None):
        return self.world.http(method, f"/kv/{target}", body, headers, node=self.some_server())

    def step(self, n):
        key, ttl_s, began = f"{self.FOLDER}{n}", self.rng.choice((1, 2, 5)), time.monotonic()
        stored = self.call("PUT", f"{key}?ttl={ttl_s}", key.encode())
        if stored.status == 201 and "ETag" in stored.headers and self.rng.random() < 0.3:
            time.sleep(self.rng.choice((0, 0, ttl_s == 1)))  # sometimes it races with the expiry
            if self.call("PUT", key, key.encode(), {"If-Match": stored.headers["ETag"]}).status == 200:
                self.kept.add(key)
        elif stored.status == 201:
            self.expiring[key] = began + ttl_s
        for key in list(self.expiring)[-20::5]:
            self.look_at(key)

    def look_at(self, key):
        was_gone, answer = key in self.gone, self.call("GET", key)
        self.clocks_have_jumped |= any(self.world.clocks.off.values())
        if answer.status == 200:
            eq((answer.body, was_gone), (key.encode(), False), f"{key}, and whether it had been gone")
        elif answer.status == 404:
            self.gone.add(key)
            assert self.clocks_have_jumped or time.monotonic() >= self.expiring[key], f"{key} went early"

    def listed(self):
        return {entry["key"]: entry.get("expires") for entry in entries(self.world, self.FOLDER, GATE)}

    def overdue(self):
        """Most clocks may have been ahead together, which dates a key in the future for good."""
        horizon = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(seconds=5)
        return [key for key, expires in self.listed().items() if expires and expires < horizon.isoformat()]

    def check(self):
        """Call it after the faults, with the clocks right."""
        self.stop()
        wait_until(lambda: not self.overdue(), SETTLE_LIMIT_S, "all keys that are due have expired")
        found = self.listed()
        eq([key for key in self.kept if found.get(key, "gone") is not None], [], "keys that had lost their expiry")
        eq([key for key in self.expiring if key in found and (key in self.gone or not found[key])], [],
           "keys that are back, or lack their expiry")
        self.counts.update(expired=len(self.expiring.keys() - found.keys()), kept=len(self.kept))


class Uploader(Bystander):
    """An object is whole or absent: whole with its ETag if its upload succeeded, and absent if that was aborted."""

    BUCKET = "beside-s3"
    N_KEPT = 12
    SIZES = (0, 1000, 1000, 100_000, 100_000, MIB)

    def __init__(self, world, seed):
        self.objects = {}  # path: its bytes and ETag; that is None if the outcome is unknown, "" if it is absent
        eq(self.client(world, GATE).put(self.BUCKET).status, 200)
        super().__init__(world, seed)

    @staticmethod
    def client(world, i):
        return Client(world.s3_port(i), "any", "secret", host=world.host(i), timeout_s=15)

    def s3(self):
        return self.client(self.world, self.some_server())

    @staticmethod
    def field(answer, name):
        """Returns None after an error, which may follow a status of 200."""
        return ElementTree.fromstring(answer.body).findtext("{*}" + name) if answer.status == 200 else None

    def upload_parts(self, path, parts):
        """Each request goes to another server. Returns an ETag as in self.objects."""
        upload = self.field(self.s3().call("POST", path, uploads=""), "UploadId")
        if upload is None:
            return ""
        answers = {n: self.s3().put(path, part, partNumber=n, uploadId=upload) for n, part in enumerate(parts, 1)}
        if any(answer.status != 200 for answer in answers.values()) or self.rng.random() < 0.2:
            self.counts["aborted"] += self.s3().call("DELETE", path, uploadId=upload).status == 204
            return ""
        etag = self.field(self.s3().complete(path, upload, {n: a.headers["ETag"] for n, a in answers.items()}), "ETag")
        self.counts["multipart"] += etag is not None
        return etag

    def step(self, n):
        while len(self.objects) > self.N_KEPT and self.verify(self.s3(), oldest := next(iter(self.objects))):
            del self.objects[oldest]
            self.s3().call("DELETE", oldest)
        path = f"{self.BUCKET}/{n}"
        parts = [self.rng.randbytes(size) for size in [5 * MIB] * (n % 20 == 1) + [self.rng.choice(self.SIZES)]]
        data = b"".join(parts)
        self.objects[path] = data, None
        if n % 2 == 1:
            self.objects[path] = data, self.upload_parts(path, parts)
        elif self.s3().put(path, data).status == 200:
            self.objects[path] = data, md5_etag(data)
            self.counts["plain"] += 1

    def unfinished(self):
        """Returns the keys of the uploads that were neither completed nor aborted."""
        return [f"{self.BUCKET}/{key}" for key in texts(self.s3().get(self.BUCKET, uploads=""), "Upload/Key")]

    def verify(self, s3, path):
        """Returns False if it cannot be read now."""
        (data, etag), answer = self.objects[path], s3.get(path)
        if answer.status == 404 and b"NoSuchKey" in answer.body:
            assert not etag, f"{path} is lost"
        elif answer.status == 200:
            assert answer.body == data, f"{path} has other bytes"
            assert etag in (None, answer.headers["ETag"]), f"{path} has the ETag {answer.headers['ETag']}, not '{etag}'"
        else:
            return False
        self.counts["verified"] += 1
        return True

    def check(self):
        """Call it after the faults, with the clocks right."""
        self.stop()
        s3 = self.client(self.world, GATE)
        for path in self.objects:
            wait_until(lambda path=path: self.verify(s3, path), SETTLE_LIMIT_S, f"a read of {path}")


class WatchedWriter(Bystander):
    """kvctl watch reports each key's last change, or else prints a gap soon after that change."""

    FOLDER = "beside-watched/"
    CHANGES_PER_KEY = 2

    def __init__(self, world, seed):
        self.watch = Watch(world, self.FOLDER)
        self.last = {}  # key: when its last change began, and its size (None: deleted)
        self.uncertain = set()
        super().__init__(world, seed)

    def step(self, n):
        key, began = f"{self.FOLDER}{n // self.CHANGES_PER_KEY}", time.monotonic()
        if key in self.uncertain:
            return
        size = None if key in self.last and self.rng.random() < 0.3 else n % 1000
        method, body = ("DELETE", None) if size is None else ("PUT", bytes(size))
        self.uncertain.add(key)
        if self.world.http(method, f"/kv/{key}", body, node=self.some_server()).status < 300:
            self.last[key] = began, size
            self.uncertain.remove(key)

    def unreported(self):
        events = list(self.watch.events)
        sizes = {event.get("key"): event.get("size") for event in events}
        gaps = [event["at"] for event in events if event["kind"] == "gap"]
        certain = self.last.keys() - self.uncertain
        missed = [key for key in certain if sizes.get(key, -1) != self.last[key][1]]
        self.counts = {"reported": len(certain) - len(missed), "missed": len(missed), "gaps": len(gaps)}
        return [key for key in missed if not any(0 < at - self.last[key][0] < SETTLE_LIMIT_S for at in gaps)]

    def check(self):
        self.stop()
        eq(self.world.http("PUT", f"/kv/{self.FOLDER}last", b"", node=GATE).status, 201)
        self.watch.wait_for(f"put {self.FOLDER}last")
        soon(self.unreported, [], SETTLE_LIMIT_S)
        assert self.counts["reported"] > self.counts["missed"], self.counts

    def close(self):
        self.stopping.set()
        self.watch.close()
