"""backup_table.py - writes the cluster's record of off-site backups directly, to give it any dates and texts."""
import json
import struct
import time

from features.wire import sized
from kvctl import kvctl

HOUR_S = 3600
KEY = b"\0backups"


def date(age_s):
    return 0 if age_s is None else int((time.time() - age_s) * 1e6)


def job(prefix=b"", age_s=3 * HOUR_S, enabled=True, failure=b"", renewed_s=None, repository=b"/vault", host=b"saver"):
    """age_s: of the last good backup. renewed_s: the age of a run's lease. None: there is none."""
    return (sized(repository, "H") + sized(prefix, "H") + struct.pack("<5Q", enabled, 1, date(age_s), 20, 2048)
            + sized(failure, "H") + struct.pack("<4Q", renewed_s is not None, 1, 1, date(renewed_s)) + sized(host, "H"))


def store(cluster, *jobs, version=1):
    """Replaces the table of a TokenCluster."""
    value, counter = struct.pack("<BQB", version, 1, len(jobs)) + b"".join(jobs), date(0)
    answers = [cluster.send("admin", "ACCEPT", KEY, to=i, value=value, counter=counter) for i in cluster.nodes()]
    assert 200 in [answer.status for answer in answers], answers


def status(cluster, *options, token="admin", code=0):
    return kvctl(cluster, "--token-file", cluster.file(token), "status", *options, code=code).stdout.decode()


def report(cluster, **how):
    return json.loads(status(cluster, "--json", **how))
