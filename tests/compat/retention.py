"""retention.py - the trash with its policy, expiry rules, and S3 credentials of the kinds that are a feature.

The cluster has one node, so no repair can hide what its store has lost. The trash keeps its entries for ten years,
by when the fixture must be written again."""
import contextlib
import lzma
import os

import archive
from clusters.s3 import fails
from data_links import OnRocksDB
from dataset import MIB, back_up, fixed_ports, pattern
from kvctl import kvctl, run
from kvtest import eq
from mixed import own_status

STORE, BACKUP, PORT = "retention", "retention-backup", 32750
# In a record, in a row that the entry inherits or has copied, and in blocks.
DELETED = {"docs/tiny": b"tiny", "docs/sub/small": pattern(60_000), "docs/large": pattern(MIB + 1)}
OVERWRITTEN, FIRST, SECOND = "docs/overwritten", pattern(3000), b"second"
LINKED = "docs/linked", "docs/sub/link"
EXCLUDED = "scratch/file"
APPENDER = "laptop", "a chosen secret"
RULES = ("<Rule><ID>off</ID><Prefix>logs/</Prefix><Status>Disabled</Status>"
         "<Expiration><Days>1</Days></Expiration></Rule>"
         "<Rule><ID>dated</ID><Prefix>plans/</Prefix><Status>Enabled</Status>"
         "<Expiration><Date>2200-01-01T00:00:00.000Z</Date></Expiration></Rule>")


@contextlib.contextmanager
def cluster(old_build=None):
    """It has not started."""
    with fixed_ports(PORT), OnRocksDB(old_build, n=1, rf=1, base_port=PORT) as c:
        yield c


def settings(c):
    trash = run(c, "trash")
    return {"keep_s": trash["keep_s"], "excluded": trash["excluded"], "rules": run(c, "expire", "list")["rules"]}


def removals(c):
    return sorted([e["key"], e["action"], e["kind"], e["token"], e["uid"], e["pid"]]
                  for e in run(c, "deletions", "--list", "--since=3650d")["events"])


def set_rules(c):
    for key in EXCLUDED, "vault/old", "second/old":
        eq(c.http("PUT", f"/kv/{key}", b"old").status, 201)
    kvctl(c, "trash", "keep", "10y")
    kvctl(c, "trash", "exclude", "scratch", "--yes")
    created = run(c, "token", "create", "owner", "--s3")
    owner = c.s3((created["access_key"], created["secret_key"]))
    owner.store("vault", f"<LifecycleConfiguration>{RULES}</LifecycleConfiguration>".encode(), lifecycle="")
    kvctl(c, "expire", "set", "second", "36500d", "--yes")
    kvctl(c, "token", "create", APPENDER[0], "--s3", "--from-env", "--append-only", "--prefix=vault/",
          "--prefix=second/", "--except=vault/locks/",
          env={**os.environ, "AWS_ACCESS_KEY_ID": APPENDER[0], "AWS_SECRET_ACCESS_KEY": APPENDER[1]})


def remove_files(c):
    with c.old_mount() as mount:
        (mount.path / "docs/sub").mkdir(parents=True)
        for key, data in {**DELETED, OVERWRITTEN: FIRST, LINKED[0]: b"linked"}.items():
            (mount.path / key).write_bytes(data)
        os.link(*(mount.path / key for key in LINKED))
        for key in *DELETED, *LINKED, EXCLUDED:
            (mount.path / key).unlink()
        (mount.path / "docs/sub").rmdir()
        eq(mount.stop(), 0)
    eq(c.http("PUT", f"/kv/{OVERWRITTEN}", SECOND).status, 200)


def write(release):
    with cluster(release.build()) as c, c.old_kvctl():
        c.start()
        set_rules(c)
        remove_files(c)
        expected = {"settings": settings(c), "removals": removals(c), "features": own_status(c, 1)["features"],
                    "tokens": {name: token for name, token in c.tokens.items() if token}}
        archive.path(release.commit, BACKUP, "tar.xz").write_bytes(back_up(c))
        c.kill9()
        archive.save(c, release.commit, STORE)
        archive.describe(release.commit, STORE, expected)


def check_undo(c):
    kvctl(c, "undo", "docs", "--all", "--overwritten", "--since=3649d", "--yes")
    top = c.mount().path
    for key, data in {**DELETED, OVERWRITTEN: FIRST, **dict.fromkeys(LINKED, b"linked")}.items():
        eq((top / key).read_bytes(), data, key)
    assert os.path.samefile(*(top / key for key in LINKED))


def check_appender(s3):
    for bucket in "vault", "second":
        s3.store(f"{bucket}/new")
        fails(s3.put(f"{bucket}/old", b"other"), 403, "AccessDenied")
        fails(s3.call("DELETE", f"{bucket}/old"), 403, "AccessDenied")
    s3.store("vault/locks/a")
    eq(s3.call("DELETE", "vault/locks/a").status, 204)
    fails(s3.get(OVERWRITTEN), 403, "AccessDenied")


def check_store(release):
    expected = archive.description(release.commit, STORE)
    with cluster() as c:
        archive.restore(c, release.commit, STORE)
        c.adopt_tokens(expected["tokens"])
        c.start()
        c.check_stores_kept()
        eq((own_status(c, 1)["features"], settings(c), removals(c)),
           (expected["features"], expected["settings"], expected["removals"]))
        assert RULES.encode() in c.s3(APPENDER).get("vault", lifecycle="").body
        check_appender(c.s3(APPENDER))
        check_undo(c)


def check_backup(release, c):
    (backup := c.dir / "backup.tar").write_bytes(
        lzma.decompress(archive.path(release.commit, BACKUP, "tar.xz").read_bytes()))
    kvctl(c, "restore", backup)
    eq(settings(c), archive.description(release.commit, STORE)["settings"])
