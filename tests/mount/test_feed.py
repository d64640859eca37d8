"""test_feed.py - what mounts cache while the nodes report changes: that the changes of another mount show, which calls
cost no request, and what is always up to date."""
import errno
import itertools
import os
import pathlib
import stat
import subprocess
import threading

from clusters.costs import entered
from failures.outages import error_of, outage
from host.files import opened
from kvtest import Claims, Cluster, cost, eq, requests_sent, soon, wait_feed, wait_until, with_steady_feed

SHOWS_LIMIT_S = 30  # less than the minute after which the kernel drops a name by itself
N = 300
MANY = 400  # more entries than the kernel asks for at once
OPENS = 100
MIB = 1 << 20
ROUNDS = int(os.environ.get("FEED_ROUNDS", 100 if os.environ.get("KVFS_TEST_SANITIZED") else 400))


def keeps(mount, name):
    """Waits until the mount follows all running nodes, and has it cache the attributes of a file."""
    wait_feed(mount, len(c.procs))
    os.stat(mount / name)


def costs_less(mount, n, call, times):
    requests = with_steady_feed(mount, len(c.procs), lambda: cost(mount, call, times))
    assert requests < n, f"{requests:.2f} requests per call, want less than {n}"


def shows(steps, rounds):
    """Runs the steps (change, call, want) in turn: after each change, call() must come to return want."""
    for change, call, want in steps * rounds:
        change()
        soon(call, want, SHOWS_LIMIT_S)


def hammer(c, a, b, rounds):
    """Writes through one mount and opens through the other, in both directions: each open must see the last close."""
    for i in range(rounds):
        w, r = (a, b) if i % 2 else (b, a)
        data = b"%d " % i * (1 + i % 50)
        (w / "hammered").write_bytes(data)
        with open(r / "hammered", "rb") as f:
            size = os.fstat(f.fileno()).st_size
            got = f.read()
        eq((size, got == data), (len(data), True), f"round {i}")


def cost_of_listing(a, b, change):
    """Returns how many requests `ls -l` of many/ costs b, after it got the names, if a changes f010 then."""
    def size(mount):
        try:
            return os.stat(mount / "many/f010").st_size
        except FileNotFoundError:
            return None

    with os.scandir(b / "many") as entries:
        sizes = {next(entries).name: None}
        change(a / "many/f010")
        soon(lambda: size(b), size(a), SHOWS_LIMIT_S)
        # If that stat met a stale name, the mount lets the kernel cache none of this thread's lookups for a moment.
        soon(lambda: cost(b, (b / "many").stat, 1), 0, SHOWS_LIMIT_S)
        before = requests_sent(b)
        sizes.update((e.name, os.lstat(e.path).st_size) for e in entries if e.name != "f010")
        n = requests_sent(b) - before
    assert len(sizes) in (MANY, MANY - 1), len(sizes)
    return n


def calls(status_files, name):
    """How many calls of this kind the kernel has made to the mount."""
    lines = (status_files / "metrics").read_text().splitlines()
    return sum(int(line.rsplit(" ", 1)[1]) for line in lines if line.startswith(f'kvfs_call_seconds_count{{call="{name}"}}'))


def read_at_once(path):
    """Reads what is there, without waiting for a writer or following a symlink. ENXIO: it is no regular file."""
    with opened(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW) as fd:
        if not stat.S_ISREG(os.fstat(fd).st_mode):
            raise OSError(errno.ENXIO, "no regular file")
        return os.read(fd, 100)


class Tail:
    def __init__(self, path, *options):
        self.p = subprocess.Popen(["tail", *options, "-n", "+1", "-f", path], stdout=subprocess.PIPE)
        self.got = b""
        self.reader = threading.Thread(target=self.read)
        self.reader.start()

    def read(self):
        while part := os.read(self.p.stdout.fileno(), 65536):
            self.got += part

    def stop(self):
        self.p.terminate()
        self.p.wait()
        self.reader.join()
        self.p.stdout.close()


with Claims() as t, Cluster() as c:
    ma, mb = c.mount("a"), c.mount("b")
    a, b = ma.path, mb.path
    os.mkdir(a / "d")
    for i in range(N):
        c.http("PUT", f"/kv/d/f{i:03}", b"hello")
    keeps(a, "d/f000")
    keeps(b, "d/f000")
    kept = c.mount("kept", ["attr_timeout=3600"]).path  # nothing expires while requests are counted
    keeps(kept, "d/f000")

    # The fractions are for a refill after a late change event.
    with t.claim("listing and stat of cached entries cost no request"), entered(kept / "d") as d:
        listed = os.open(d, os.O_DIRECTORY)
        costs_less(kept, 0.2, lambda: os.listdir(listed), 100)
        os.close(listed)
        costs_less(kept, 0.2, lambda: os.stat(d / "f007"), 300)
        costs_less(kept, 0.2, lambda: os.path.isfile(d / "f008"), 300)

    with t.claim("ls and ls -l cost one round, in which opendir checks the directory"), entered(kept / "d") as d:
        costs_less(kept, c.n + 0.2, lambda: os.listdir(d), 100)
        costs_less(kept, c.n + 1, lambda: subprocess.run(["ls", "-l"], cwd=d, stdout=subprocess.DEVNULL, check=True), 20)

    with t.claim("what one mount creates, changes, renames or removes soon shows on the other"):
        f = "d/new"
        shows([
            (lambda: (a / f).write_bytes(b"1"), lambda: "new" in os.listdir(b / "d"), True),
            (lambda: (a / f).write_bytes(b"123"), lambda: os.stat(b / f).st_size, 3),
            (lambda: os.system(f"echo x >> {a / f}"), lambda: os.stat(b / f).st_size, 5),
            (lambda: os.chmod(a / f, 0o600), lambda: os.stat(b / f).st_mode & 0o777, 0o600),
            (lambda: os.rename(a / f, a / "d/moved"), lambda: (os.path.exists(b / f), os.path.exists(b / "d/moved")),
             (False, True)),
            (lambda: os.unlink(a / "d/moved"), lambda: os.path.exists(b / "d/moved"), False),
            (lambda: os.mkdir(a / "d/sub"), lambda: os.path.isdir(b / "d/sub"), True),
            (lambda: os.rmdir(a / "d/sub"), lambda: "sub" in os.listdir(b / "d"), False),
        ], 15)

    with t.claim("a mount's own changes show on it at once"):
        for i in range(30):
            p = a / f"d/own{i % 3}"
            p.write_bytes(b"x" * i)
            eq((os.stat(p).st_size, p.name in os.listdir(a / "d")), (i, True))
            os.chmod(p, 0o640)
            eq(os.stat(p).st_mode & 0o777, 0o640)
            os.rename(p, a / "d/own-moved")
            eq((p.name in os.listdir(a / "d"), "own-moved" in os.listdir(a / "d"), p.exists()), (False, True, False))
            os.unlink(a / "d/own-moved")
            eq(("own-moved" in os.listdir(a / "d"), os.path.exists(a / "d/own-moved")), (False, False))

    with t.claim(f"each of {ROUNDS} opens sees the size and contents that the other mount has just closed"):
        hammer(c, a, b, ROUNDS)

    with t.claim("opening a file while its directory is being listed sees what another mount has just closed"):
        os.mkdir(a / "many")
        for i in range(MANY):
            c.http("PUT", f"/kv/many/f{i:03}", b"")
        keeps(b, "many/f000")
        with os.scandir(b / "many") as entries:
            got = b""
            for entry in entries:
                if entry.name == "f000":
                    (a / f"many/f{MANY - 1}").write_bytes(b"written meanwhile")
                elif entry.name == f"f{MANY - 1}":
                    got = pathlib.Path(entry.path).read_bytes()
        eq(got, b"written meanwhile")

    with t.claim("an `ls -l` during which another mount changes one file does not ask for all the others again"):
        cost_of = [with_steady_feed(kept, c.n, lambda: cost_of_listing(a, kept, change)) for change in (
            lambda p: p.write_bytes(b"changed"), lambda p: p.unlink(missing_ok=True), lambda p: p.write_bytes(b"new"))]
        assert max(cost_of) < MANY / 4, cost_of  # asking again costs two requests an entry
        print(f"# requests for {MANY} entries, one of which changed:", *cost_of)

    with t.claim("open with O_EXCL, mkdir and rmdir go by what exists now, not by what is cached"):
        for i in range(40):
            (a / "lock").write_bytes(b"")
            os.stat(b / "lock")
            os.unlink(a / "lock")
            os.close(os.open(b / "lock", os.O_CREAT | os.O_EXCL | os.O_WRONLY))
            os.unlink(b / "lock")
            os.mkdir(a / "mk")
            os.stat(b / "mk")
            os.rmdir(a / "mk")
            os.mkdir(b / "mk")
            os.rmdir(b / "mk")

    with t.claim("in a directory that another mount removed, calls fail with ENOENT, or follow the symlink in its place"):
        (a / "d/there").write_bytes(b"behind the symlink")
        for call in (os.mkdir, lambda p: open(p, "x").close(), lambda p: open(p, "w").close(), lambda p: os.symlink("to", p),
                     lambda p: os.rename(b / "d/f001", p), os.stat):
            os.mkdir(a / "goes")
            os.stat(b / "goes")
            with opened(b / "goes", os.O_PATH) as fd:
                os.rmdir(a / "goes")
                wait_until(lambda fd=fd: os.fstat(fd).st_nlink == 0, 30, "the mount hears of the removal")
            eq((error_of(call, b / "goes/new"), os.path.exists(a / "goes")), (errno.ENOENT, False))
        os.mkdir(a / "goes")
        os.stat(b / "goes")
        os.rmdir(a / "goes")
        os.symlink("d", a / "goes")
        soon(lambda: error_of((b / "goes/there").read_bytes), 0)
        eq((b / "goes/there").read_bytes(), b"behind the symlink")
        os.unlink(a / "goes")

    with t.claim("if another mount replaced a directory, creating a name in it follows the new symlink, or fails with ENOTDIR"):
        makers = (os.mkdir, lambda p: os.symlink("to", p), os.mkfifo, lambda p: open(p, "x").close())
        replacements = ((lambda p: os.symlink("d", p), 0), (lambda p: p.write_bytes(b""), errno.ENOTDIR))
        for i, (make, (replace, want)) in enumerate(itertools.product(makers, replacements)):
            name = f"goes{i}"  # a new name each time: the kernel may go on taking the last one for a file
            os.mkdir(a / name)
            os.stat(b / name)
            with opened(b / name, os.O_PATH) as fd:
                os.rmdir(a / name)
                replace(a / name)
                wait_until(lambda fd=fd: os.fstat(fd).st_nlink == 0, 30, "the mount hears of the replacement")
            eq((error_of(make, b / name / "new"), os.path.lexists(a / "d/new")), (want, want == 0))
            subprocess.run(["rm", "-rf", a / name, a / "d/new"], check=True)

    with t.claim("when another mount replaces a file by a directory, or a directory by a file, either can soon be used"):
        steps = [(lambda: os.mkdir(a / "turns"), lambda: (b / "turns/in").write_bytes(b"x"), lambda: os.unlink(b / "turns/in")),
                 (lambda: (a / "turns").write_bytes(b""), lambda: open(b / "turns", "ab").close(), lambda: None),
                 (lambda: os.mkdir(a / "turns"), lambda: os.rmdir(b / "turns"), lambda: os.mkdir(a / "turns")),
                 (lambda: (a / "turns").write_bytes(b""), lambda: os.unlink(b / "turns"), lambda: (a / "turns").write_bytes(b"")),
                 (lambda: os.mkfifo(a / "turns"), lambda: os.stat(b / "turns"), lambda: None),
                 (lambda: (a / "turns").write_bytes(b""), lambda: read_at_once(b / "turns"), lambda: None),
                 (lambda: os.symlink("x", a / "turns"), lambda: os.lstat(b / "turns"), lambda: None),
                 (lambda: (a / "turns").write_bytes(b""), lambda: read_at_once(b / "turns"), lambda: None)]
        (a / "turns").write_bytes(b"")
        for make, use, clean in steps * 3:
            wait_until(lambda: os.path.lexists(b / "turns"), SHOWS_LIMIT_S, "the name shows")
            (os.rmdir if os.path.isdir(a / "turns") else os.unlink)(a / "turns")
            make()
            soon(lambda: error_of(use), 0, SHOWS_LIMIT_S)
            clean()
        os.unlink(a / "turns")

    with t.claim("where another mount has replaced a file by a symlink, chmod and attributes are those of its target"):
        (a / "target").write_bytes(b"")
        (a / "linked").write_bytes(b"")
        soon(lambda: os.path.exists(b / "linked"), True)
        os.symlink("target", a / "link")
        os.rename(a / "link", a / "linked")
        os.chmod(b / "linked", 0o600)
        os.setxattr(b / "linked", "user.x", b"1")
        eq((stat.S_IMODE(os.stat(b / "target").st_mode), os.listxattr(b / "target")), (0o600, ["user.x"]))

    with t.claim("a file can soon be created where another mount has removed or renamed a directory"):
        for remove in (lambda: os.rmdir(a / "was"), lambda: os.rename(a / "was", a / "now")):
            os.mkdir(a / "was")
            wait_until(lambda: os.path.isdir(b / "was"), SHOWS_LIMIT_S, "the directory shows")
            remove()
            soon(lambda: error_of(lambda: (b / "was").write_bytes(b"x")), 0, SHOWS_LIMIT_S)
            os.unlink(b / "was")
        for n in (1, 3, 5, 20):  # the mount may look while the next key is being deleted
            for i in range(n):
                c.http("PUT", f"/kv/keys{n}/{i}", b"")
            soon(lambda: os.path.isdir(b / f"keys{n}"), True)
            keeps(b, f"keys{n}")
            for i in range(n):
                c.http("DELETE", f"/kv/keys{n}/{i}")
            soon(lambda: error_of(lambda: (b / f"keys{n}").write_bytes(b"x")), 0, SHOWS_LIMIT_S)

    with t.claim("a file that was hidden by a directory can soon be used when another mount has removed that"):
        for i in range(3):
            os.mkdir(a / "hides")
            os.stat(b / "hides")
            eq(c.http("PUT", "/kv/hides", b"hidden").status // 100, 2)
            os.rmdir(a / "hides")
            soon(lambda: error_of(lambda: open(b / "hides", "ab").close()), 0, SHOWS_LIMIT_S)
            os.unlink(b / "hides")

    with t.claim("`tail -f` of a file that another mount appends to shows each line"):
        for options in ((), ("---disable-inotify",)):
            (a / "log").write_bytes(b"first\n")
            tail = Tail(b / "log", *options)
            try:
                want = b"first\n"
                for i in range(3):
                    wait_until(lambda: tail.got == want, 30, f"{want} is shown")
                    with open(a / "log", "ab") as f:
                        f.write(b"line %d\n" % i)
                    want += b"line %d\n" % i
                wait_until(lambda: tail.got == want, 30, f"{want} is shown")
            finally:
                tail.stop()

    with t.claim("a program that reads on at the end of a file gets what another mount has appended"):
        (a / "log2").write_bytes(b"first\n")
        with open(b / "log2", "rb") as f:
            eq(f.read(8192), b"first\n")
            with open(a / "log2", "ab") as g:
                g.write(b"second\n")
            got = []
            wait_until(lambda: got.append(f.read(8192)) or got[-1], 30, "the second line is read")
            eq(got[-1], b"second\n")

    with t.claim("copy_file_range and sendfile copy all of a file that another mount has just extended"):
        copies = (lambda i, o: os.copy_file_range(i, o, MIB), lambda i, o: os.sendfile(o, i, None, MIB))
        (a / "grows").write_bytes(b"")
        for i in range(20):
            os.stat(b / "grows")  # from here on the kernel trusts the name, and the size that it got with it
            with open(a / "grows", "ab") as f:
                f.write(b"%05d\n" % i * 1000)
            source, target = os.open(b / "grows", os.O_RDONLY), os.open(b / "copy", os.O_CREAT | os.O_TRUNC | os.O_WRONLY)
            try:
                while copies[i % 2](source, target):
                    pass
            finally:
                os.close(source)
                os.close(target)
            eq((b / "copy").read_bytes() == (a / "grows").read_bytes(), True, f"copy {i}")

    with t.claim("a file to which another mount appends without a pause can always be opened"):
        done, errors = threading.Event(), []

        def grow():
            while not done.is_set():
                with open(a / "grows", "ab") as f:
                    f.write(b"more\n")

        def open_often():
            for _ in range(OPENS):
                errors.append(error_of(lambda: os.close(os.open(b / "grows", os.O_RDONLY))))

        grower, openers = threading.Thread(target=grow), [threading.Thread(target=open_often) for _ in range(4)]
        for thread in (grower, *openers):
            thread.start()
        for thread in openers:
            thread.join()
        done.set()
        grower.join()
        eq((len(errors), set(errors)), (4 * OPENS, {0}))

    with t.claim("a large file that is being read can be opened again after a chmod, setxattr or rename on this mount"):
        big, text = a / "big", os.urandom(3 * MIB)
        big.write_bytes(text)
        for change in (lambda: os.chmod(big, 0o600), lambda: os.setxattr(big, "user.x", b"y"), lambda: os.rename(big, a / "big2")):
            with open(big, "rb") as f:
                eq(f.read(100), text[:100])
                change()
                p = a / "big2" if not big.exists() else big
                eq(subprocess.run(["cat", p], stdout=subprocess.PIPE, timeout=20, check=True).stdout == text, True)

    with t.claim("the kernel does not cache the attributes that it gets back from a chmod of a directory"):
        with opened(a / "d", os.O_RDONLY) as fd:
            os.fstat(fd)
            os.fchmod(fd, 0o755)
            with entered(a / ".kvfs") as status_files:  # a walk through the root may add one
                counts = [calls(status_files, "getattr") for _ in range(2)]  # reading the counter adds some itself
                os.fstat(fd)
                eq(calls(status_files, "getattr") - counts[1] - (counts[1] - counts[0]), 1)

    with t.claim("with one node dead, mounts go on caching, and still see each other's changes"):
        resets = wait_feed(b, 3)
        c.kill9(3)
        wait_until(lambda: wait_feed(b, 2) > resets, 30, "what the dead node answered is invalidated")
        keeps(b, "d/f003")
        hammer(c, a, b, 60)
        (a / "d/f003").write_bytes(b"with two nodes")
        soon(lambda: os.stat(b / "d/f003").st_size, 14)
        costs_less(b, 0.5, lambda: os.stat(b / "d/f003"), 300)

    with t.claim("cat costs one round"):  # counted now, when there is no third node for a hedged request
        keeps(kept, "d/f007")
        costs_less(kept, 3, (kept / "d/f007").read_bytes, 200)

    with t.claim("a mount that was frozen, and missed changes, opens the current contents at once, and soon caches again"):
        keeps(b, "d/f004")
        with mb.frozen():
            (a / "d/f004").write_bytes(b"changed while it slept")
            threading.Event().wait(1.5)  # a feed counts as broken after a second of silence
        eq((b / "d/f004").read_bytes(), b"changed while it slept")
        soon(lambda: os.stat(b / "d/f004").st_size, 22)
        soon(lambda: cost(b, lambda: os.stat(b / "d/f004"), 300), 0)

    with t.claim("without a majority, open fails even for a file whose attributes are cached"):
        eq(os.stat(b / "d/f005").st_size, 5)
        with outage(c, [1]):
            assert error_of((b / "d/f005").read_bytes), "it was opened"
        for m in (ma, mb):
            m.wait_alive(1, 2)
        eq((b / "d/f005").read_bytes(), b"hello")
        hammer(c, a, b, 20)
        eq([m.stop() for m in (ma, mb)], [0, 0])
