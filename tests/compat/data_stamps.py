"""From 0.11 on, a node stores a directory's times a moment after it has deleted a key below it."""
import datetime

import dataset
from data_tenancies import Tenancies
from kvtest import eq, wait_until


class StampedDirectories(Tenancies):
    def delete_keys(self, c):
        def mtime():
            marker, = c.http("GET", "/kv?prefix=data/&limit=1").json()["keys"]
            return datetime.datetime.fromisoformat(marker["mtime"][:26] + "+00:00")

        dataset.delete_keys(c)
        eq(c.http("PUT", "/kv/data/http/last", b"").status, 201)
        before = datetime.datetime.now(datetime.timezone.utc)
        eq(c.http("DELETE", "/kv/data/http/last").status, 204)
        wait_until(lambda: mtime() >= before, 60, "the directory has the time of the last deletion")
