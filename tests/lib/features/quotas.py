"""quotas.py - sets quotas in tests, and compares what the nodes count with a listing."""
import json

from kvctl import kvctl


def set_quota(c, *args):
    return kvctl(c, "quota", "set", *args).stdout.decode()


def by_prefix(rows):
    return {row["prefix"]: (row["bytes"], row["keys"]) for row in rows}


def use(c):
    """Returns (bytes, keys) by the prefix of each quota."""
    return by_prefix(json.loads(kvctl(c, "--json", "quota", "list").stdout)["quotas"])


def du(c, *args):
    """The same by directory, the whole prefix first."""
    report = json.loads(kvctl(c, "--json", "du", *args).stdout)
    return by_prefix([report, *report["directories"]])


def total(sizes, prefix):
    """sizes: by key."""
    below = [size for key, size in sizes.items() if key.startswith(prefix)]
    return sum(below), len(below)
