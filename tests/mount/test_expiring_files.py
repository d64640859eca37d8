"""test_expiring_files.py - what a mount does to a key's expiry, and what the expiry does to the mount."""
# Needs real time: files must be read within the two seconds that they live.
import contextlib
import errno
import http.client
import json
import os

from features.writebehind import workplace
from kvtest import Claims, Cluster, eq, soon, wait_feed
from ports import free_ports

BASE = free_ports()


def put(key, ttl):
    return c.http("PUT", f"/kv/{key}?ttl={ttl}", b"value").json()["expires"]


def expires(name):
    try:
        return os.getxattr(root / name, "user.kvfs.expires").decode()
    except OSError as e:
        eq(e.errno, errno.ENODATA)
        return None


with Claims() as t, Cluster(base_port=BASE, store="memory") as c:
    root = c.mount().path
    wait_feed(root, 3)

    with t.claim("user.kvfs.expires shows the expiry, and is not listed"):
        when = put("d/f", 100000)
        (root / "plain").write_text("x")
        eq((expires("d/f"), expires("plain"), expires("d"), os.listxattr(root / "d/f")), (when, None, None, []))

    with t.claim("appends, patches, shortening and changes of attributes keep it"):
        for mode in "ab", "r+b":
            with open(root / "d/f", mode) as f:
                f.write(b"x" * 100000)
            eq(expires("d/f"), when, mode)
        os.truncate(root / "d/f", 1)
        os.chmod(root / "d/f", 0o600)
        os.setxattr(root / "d/f", "user.a", b"b")
        eq(expires("d/f"), when)

    with t.claim("so do renames, directory moves and hard links"):
        marker_when = put("d/", 200000)
        os.rename(root / "d/f", root / "d/g")
        os.rename(root / "d", root / "e")
        os.link(root / "e/g", root / "h")
        eq([expires(name) for name in ("e/g", "h", "e")], [when, when, marker_when])
        eq([e.get("expires") for e in c.http("GET", "/kv?prefix=e/").json()["keys"]], [marker_when, when])
        os.unlink(root / "h")
        eq(expires("e/g"), when)

    for options in [], ["overwrite=follow"], ["writebehind"], ["exclusive"], ["exclusive", "writebehind"]:
        top = "-".join(["kind", *options]).replace("=", "-")
        with t.claim(f"an overwrite removes it, and an append does not: {' '.join(options) or 'default'}"):
            times = {name: put(f"{top}/{name}", 100000) for name in ("appended", "emptied", "large", "small")}
            with c.mount(top, [f"subdir={top}", *options]) as mount:
                workplace(mount)
                for name, mode, size in ("appended", "ab", 3), ("large", "wb", 3 << 20), ("small", "wb", 3):
                    with open(mount.path / name, mode) as f:
                        f.write(b"x" * size)
                os.truncate(mount.path / "emptied", 0)
                eq(mount.stop(), 0)
            eq([c.http("HEAD", f"/kv/{top}/{name}").headers.get("Kvfs-Expires") for name in times],
               [times["appended"], None, None, None])

    with t.claim("a file that is renamed over it does not inherit it"):
        os.rename(root / "plain", root / "e/g")
        eq(expires("e/g"), None)

    with t.claim("an expired file vanishes under all its names, and watchers of any name hear of it"):
        os.mkdir(root / "gone")
        names = ["single", "a1", "a2", "a3", "b1", "b3"]
        for first in "single", "a1", "b1":
            (root / "gone" / first).write_text("x")
        for name in "a2", "a3", "b2", "b3":
            os.link(root / f"gone/{name[0]}1", root / "gone" / name)
        os.unlink(root / "gone/b2")  # moves that file to an internal key
        link_ids = {c.http("HEAD", f"/kv/gone/{name}").headers["Kvfs-Link-Id"] for name in ("a1", "b1")}
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", c.port(1), timeout=30)) as connection:
            connection.request("GET", "/watch?prefix=elsewhere")
            lines = map(json.loads, connection.getresponse())
            for first in "single", "a1", "b1":
                put(f"gone/{first}", 2)
            eq([(root / "gone" / name).read_text() for name in names], ["value"] * len(names))
            eq(sorted(os.listdir(root / "gone")), sorted(names))
            for _, line in zip(range(200), lines):  # heartbeats come four times a second
                link_ids -= {line["link_id"]} if line.get("kind") == "delete" else set()
                if not link_ids:
                    break
        eq(link_ids, set())
        soon(lambda: [name for name in names if (root / "gone" / name).exists()], [])
        eq(os.listdir(root / "gone"), [])
