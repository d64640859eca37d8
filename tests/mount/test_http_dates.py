"""test_http_dates.py - HTTP date conditions follow when a value changed, whatever its mtime is."""
import os
import shutil
import time

from kvtest import Claims, Cluster, eq, wait_until


def last_modified(c):
    return c.http("HEAD", "/kv/f").headers["Last-Modified"]


def validating_date(c):
    """Waits until the last write is old enough for its date to give 304."""
    def validates():
        date = last_modified(c)
        return c.http("GET", "/kv/f", headers={"If-Modified-Since": date}).status == 304 and date

    return wait_until(validates, 30, "an unchanged value gives 304")


def assert_changed(c, date, value):
    a = c.http("GET", "/kv/f", headers={"If-Modified-Since": date})
    eq((a.status, a.body), (200, value))


def old_file(path, value):
    path.write_bytes(value)
    os.utime(path, (1e9, 1e9))
    return path


with Claims() as t, Cluster(1, rf=1, store="memory") as c:
    mnt = c.mount().path
    with t.claim("each of several writes within a second is a change"):
        c.http("PUT", "/kv/f", b"first")
        for value in (b"1", b"2", b"3"):
            date = last_modified(c)
            c.http("PUT", "/kv/f", value)
            assert_changed(c, date, value)
    with t.claim("renaming an older file onto a key is a change"):
        source = old_file(mnt / "old", b"renamed")
        date = validating_date(c)
        source.rename(mnt / "f")
        assert_changed(c, date, b"renamed")
        eq(c.http("PUT", "/kv/f", b"lost update", {"If-Unmodified-Since": date}).status, 412)
    with t.claim("cp -p of an older file is a change"):
        date = last_modified(c)
        shutil.copy2(old_file(c.dir / "old", b"copied"), mnt / "f")
        assert_changed(c, date, b"copied")
    with t.claim("a file that was stored long after its last write gives 304"):
        with open(mnt / "f", "wb", buffering=0) as f:
            f.write(b"late")
            # Any speed: it waits for a date.
            wait_until(lambda: time.time() > os.fstat(f.fileno()).st_ctime + 2, 30, "its ctime is old")
        validating_date(c)
    with t.claim("a future mtime does not hide the next write"):
        os.utime(mnt / "f", (time.time() + 86400,) * 2)
        date = validating_date(c)
        eq(c.http("PUT", "/kv/f", b"next", {"If-Unmodified-Since": date}).status, 200)
        assert_changed(c, date, b"next")
        eq(c.http("PUT", "/kv/f", b"lost update", {"If-Unmodified-Since": date}).status, 412)
