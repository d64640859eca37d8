"""test_links.py - hard links over HTTP, for tokens, and in backups. A restore makes the links."""
import json
import os
import random
import subprocess

from clusters.keys import tar_of_links, watching
from features import wire
from features.backups import files_of
from kvctl import kvctl
from kvtest import Claims, eq, wait_until
from ports import free_ports
from clusters.tokens import TokenCluster, bearer

BASE = free_ports()
LARGE = random.Random(1).randbytes(3 << 20)


def settle(name):
    """A failed write clears the intent that kvctl may have left, which would otherwise change the ETag later."""
    eq(call("PUT", name, b"", **{"If-None-Match": "*"}).status, 412)


def make(*files):
    kvctl(c, "restore", "-", input=tar_of_links(*files))
    for _, name, *_ in files:
        settle(name)


def call(method, key, body=None, token="admin", **headers):
    return c.http(method, f"/kv/{key}", body, bearer(c.tokens[token]) | headers)


def listed(prefix, token="admin"):
    return {entry.pop("key"): entry for entry in c.call(token, "GET", f"/kv?prefix={prefix}").json()["keys"]}


def groups(prefix):
    """Returns the names below the prefix, sorted into files."""
    files = {}
    for key, entry in listed(prefix).items():
        files.setdefault(entry.get("link_id", key), []).append(key)
    return sorted(files.values())


def check_one_file(names, value):
    answers = [call("GET", name) for name in names]
    eq({(a.status, a.body == value, a.headers["ETag"], a.headers["Kvfs-Links"]) for a in answers},
       {(200, True, answers[0].headers["ETag"], str(len(names)))})
    eq(call("GET", names[0] + "?read=one").body, value)
    eq(call("HEAD", names[0]).headers["Content-Length"], str(len(value)))


def is_tidy(files):
    """True once no name is left with the value that a link has moved away. Reading the names brings that about.

    With tokens, a file that is linked across directories lives under none of its names."""
    return not any(c.call("admin", "GET", f"/replica/{name}").body for names in files for name in names)


with Claims() as t:
    with TokenCluster(base_port=BASE, store="memory") as c:
        c.start()
        c.create("team", "--prefix", "team/")

        for name, value in ("small", b"v"), ("large", LARGE):
            names = [f"{name}/a", f"{name}/b", f"{name}/c"]
            with t.claim(f"all names of a {name} file have one value, version and link count"):
                make((value, *names))
                check_one_file(names, value)
                entries = list(listed(f"{name}/").values())
                eq(entries, entries[:1] * 3)
                eq((entries[0]["size"], entries[0]["links"]), (len(value), 3))
                eq(entries[0]["link_id"], call("HEAD", names[1]).headers["Kvfs-Link-Id"])

            with t.claim(f"a PUT or append through any name changes the {name} file, under its conditions"):
                for through, other in zip(names, names[1:] + names):
                    etag = call("HEAD", other).headers["ETag"]
                    eq(call("GET", through, **{"If-None-Match": etag}).status, 304)
                    eq(call("PUT", through, b"", **{"If-None-Match": "*"}).status, 412)
                    stored = call("PUT", through, value[::-1], **{"If-Match": etag})
                    eq((stored.status, len(stored.json()["replications"])), (200, 2))
                    eq(call("PUT", other, b"", **{"If-Match": etag}).status, 412)
                    eq(call("POST", other + "?append", b"+").status, 200)
                    check_one_file(names, value[::-1] + b"+")

        for order in "abc", "bac", "cba":
            with t.claim(f"DELETE of {order} in turn removes one name each, under its conditions"):
                names = [f"{order}/{letter}" for letter in order]
                make((b"v", *sorted(names)))
                while names:
                    etag = call("HEAD", names[-1]).headers["ETag"]
                    eq(call("DELETE", names[0], **{"If-Match": '"1-1"'}).status, 412)
                    eq(call("DELETE", names[0], **{"If-Match": etag}).status, 204)
                    eq(call("GET", names.pop(0)).status, 404)
                    eq([(key, e.get("links", 1), e["size"]) for key, e in listed(f"{order}/").items()],
                       [(key, len(names), 1) for key in sorted(names)])

        with t.claim("a watcher of any prefix learns of a linked file's changes by its link id"):
            make((b"v", "seen/a", "unseen/b", "unseen/c"))
            link_id = listed("seen/")["seen/a"]["link_id"]
            for deleted in "unseen/c", "unseen/b":  # the second moves the file to an internal key
                eq(call("DELETE", deleted).status, 204)
                with watching(c, "seen/", bearer(c.tokens["admin"])) as changes:
                    version = call("PUT", "seen/a", b"w").json()["version"]
                    line = next(line for line in changes if line["version"] == version)
                eq((line["link_id"], line["kind"], line.get("key")), (link_id, "put", None))

        # This is the first use of team/, so that the watcher sees no background write of an earlier case.
        with t.claim("a prefix token learns nothing of a file beyond its prefix, and cannot change it"):
            make((b"secret", "other/a", "other/hidden", "team/window"))
            with watching(c, "team/", bearer(c.tokens["team"])) as changes:
                eq(call("POST", "other/a?append", b"!").status, 200)
                eq(call("PUT", "team/last", b"").status, 201)
                eq(next(line for line in changes if line.get("key") != "team/window").get("key"), "team/last")
            for method, body in ("GET", None), ("HEAD", None), ("PUT", b"x"), ("DELETE", None):
                eq(call(method, "team/window", body, token="team").status, 403)
            eq(set(listed("team/window", "team")["team/window"]), {"size", "version", "mtime"})
            eq(listed("team/window", "team")["team/window"]["size"], 0)
            assert b"other/hidden" in c.send("admin", "READ", b"team/window").body
            for kind, flag in ("READ", None), ("READ", "SETTLE"), ("PREPARE", None):
                answer = c.send("team", kind, b"team/window", flag)
                eq((answer.status, b"other/" in answer.body), (403, False))
            said = kvctl(c, "--token-file", c.file("team"), "backup", "--prefix=team/", "-", code=4).stderr
            assert b"team/window" in said and b"beyond" in said, said
            eq(call("GET", "other/a").body, b"secret!")

        with t.claim("it uses the links within its prefix"):
            kvctl(c, "--token-file", c.file("team"), "restore", "-",
                  input=tar_of_links((b"v", "team/a", "team/b", "team/c")))
            eq(call("DELETE", "team/b", token="team").status, 204)
            eq(call("PUT", "team/a", b"w", token="team").status, 200)
            eq(call("GET", "team/c", token="team").body, b"w")

        with t.claim("it cannot store an alias of a file beyond it, and one with a wrong id leads nowhere"):
            group = int(listed("other/")["other/a"]["link_id"], 16)
            for home in b"other/hidden", b"\0home/%016x/other/hidden" % group:
                eq(c.send("team", "ACCEPT", b"team/forged", links=wire.alias(group, home)).status, 403)
            group = int(listed("team/a")["team/a"]["link_id"], 16)
            for node in c.nodes():
                eq(c.send("team", "ACCEPT", b"team/forged", links=wire.alias(group, b"team/b"), to=node).status, 200)
            eq(call("GET", "team/forged").status, 404)
            eq(call("HEAD", "team/a").headers["Kvfs-Links"], "2")

        many = [(b"%d" % n, *(f"day/{day}/{n}" for day in range(3))) for n in range(150)]
        make((LARGE, "day/0/large", "day/1/large", "day/2/large"), *many)
        for n in range(5):
            eq(call("DELETE", f"day/1/{n}").status, 204)
        before, path = groups("day/"), c.dir / "days.tar"

        with t.claim("a backup holds a linked file once, and tar unpacks it with its links"):
            kvctl(c, "backup", "--prefix", "day/", path)
            eq(json.loads(kvctl(None, "verify", "--json", path).stdout)["keys"], sum(map(len, before)))
            assert path.stat().st_size < 2 * len(LARGE)
            subprocess.run(["tar", "-C", c.dir, "-xf", path], check=True)
            eq([{os.stat(c.dir / name).st_nlink for name in names} for names in before], [{len(n)} for n in before])
            eq((c.dir / "day/2/large").read_bytes(), LARGE)

        with t.claim("a backup of some of the names has their files"):
            eq(files_of(kvctl(c, "backup", "--prefix", "day/2/", "-").stdout),
               {"day/2/large": LARGE, **{names[-1]: value for value, *names in many}})

        with t.claim("restore --overwrite replaces names, and writes through none"):
            eq(call("PUT", "day/0/large", b"newer").status, 200)
            kvctl(c, "restore", "--overwrite", "--key-prefix", "day/2/l", path)
            eq([call("GET", f"day/{day}/large").body for day in range(3)], [b"newer", b"newer", LARGE])
            kvctl(c, "restore", "--overwrite", path)
            eq(groups("day/"), before)
            settle("day/0/large")
            check_one_file(["day/0/large", "day/1/large", "day/2/large"], LARGE)

        with t.claim("a salvage keeps the links"):
            wait_until(lambda: groups("day/") and is_tidy(before), 60, "node 1 has only aliases")
            c.kill9(2, 3)
            salvaged = kvctl(c, "backup", "--without-quorum", "--prefix", "day/", "-").stdout
            eq(files_of(salvaged), files_of(path.read_bytes()))
            assert len(salvaged) < 2 * len(LARGE)
        archive = path.read_bytes()
