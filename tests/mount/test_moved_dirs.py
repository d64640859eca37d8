"""test_moved_dirs.py - a directory keeps its identity, and other mounts see its move as one step."""
import concurrent.futures
import contextlib
import itertools
import os
import subprocess

from clusters.keys import keys_below
from kvtest import Claims, Cluster, Mount, Threads, eq, meanwhile, need_root, soon, wait_feed, wait_until
from host.renames import EXCHANGE, renameat2
from failures.tripwire import Tripwire
from host.users import ALICE, acting_as, failure

FILES = ["1", "2", "sub/3"]


def make_tree(path, files=FILES):
    for name in files:
        (path / name).parent.mkdir(parents=True, exist_ok=True)
        (path / name).write_text(name)


def files_in(path):
    return sorted(str(p.relative_to(path)) for p in path.rglob("*") if p.is_file())


@contextlib.contextmanager
def working_in(path):
    before = os.getcwd()
    os.chdir(path)
    try:
        yield
    finally:
        os.chdir(before)


def begin_file(directory):
    directory.mkdir(0o700)
    fd = os.open(directory / "result", os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
    os.write(fd, b"private")
    return fd


def identity(t, m, n, tag, has_feed):
    """Programs work on m, and n interferes."""
    def settled(old):
        if has_feed:
            soon(lambda: (m / old).exists(), False)

    for inside in "", "sub":
        with t.claim(f"{tag}: a working directory follows a move of {'its parent' if inside else 'itself'}"):
            old, new = f"{tag}-cwd{inside}", f"{tag}-cwd{inside}.1"
            make_tree(m / old)
            with working_in(m / old / inside):
                mine = sorted(os.listdir("."))
                os.rename(n / old, n / new)
                make_tree(n / old, ["new", "sub/new"])
                soon(lambda: sorted(os.listdir(".")), mine)
                soon(lambda: failure(os.getcwd) or os.getcwd(), str(m / new / inside))
                subprocess.run("rm -r ./*; touch made; chmod 700 .", shell=True, check=True)
            eq(files_in(m / old), ["new", "sub/new"])
            eq(os.listdir(n / new / inside), ["made"])
            soon(lambda: (n / new / inside).stat().st_mode & 0o777, 0o700)

    with t.claim(f"{tag}: the old name does not lead to a moved directory that is open"):
        make_tree(m / f"{tag}-out")
        fd = os.open(m / f"{tag}-out", os.O_DIRECTORY)
        os.rename(n / f"{tag}-out", n / f"{tag}-out.1")
        os.rename(n / f"{tag}-out.1", n / f"{tag}-out.2")
        os.stat("1", dir_fd=fd)
        settled(f"{tag}-out")
        eq(failure(os.unlink, m / f"{tag}-out/2"), "ENOENT")
        os.unlink("1", dir_fd=fd)
        eq(os.fstat(fd).st_ino, (m / f"{tag}-out.2").stat().st_ino)
        os.close(fd)
        eq(keys_below(c, f"{tag}-out.2/"), ["", "2", "sub/", "sub/3"])

    with t.claim(f"{tag}: an open directory follows a move into the next one of its name"):
        make_tree(m / f"{tag}-nest")
        fd = os.open(m / f"{tag}-nest", os.O_DIRECTORY)
        os.rename(n / f"{tag}-nest", n / f"{tag}-aside")
        (n / f"{tag}-nest").mkdir()
        os.rename(n / f"{tag}-aside", n / f"{tag}-nest/sub")
        Threads(1, lambda _: soon(lambda: os.listdir(m / f"{tag}-nest"), ["sub"])).join(60)
        eq(files_in(m / f"{tag}-nest/sub"), FILES)
        soon(lambda: sorted(os.listdir(fd)), ["1", "2", "sub"])
        os.close(fd)

    with t.claim(f"{tag}: a removed directory does not come back, or become the next one of its name"):
        (m / f"{tag}-gone").mkdir()
        with working_in(m / f"{tag}-gone"):
            (n / f"{tag}-gone").rmdir()
            failure(os.chmod, ".", 0o777)
            eq(keys_below(c, f"{tag}-gone"), [])
            make_tree(n / f"{tag}-gone", ["new"])
            eq([failure(call, "new") for call in (os.unlink, os.mkdir)], ["ENOENT"] * 2)
        eq(keys_below(c, f"{tag}-gone/"), ["", "new"])

    with t.claim(f"{tag}: a file that is not stored yet moves with its directory"), acting_as(ALICE):
        fd = begin_file(m / f"{tag}-job")
        os.rename(n / f"{tag}-job", n / f"{tag}-done")
        os.close(fd)
        soon(lambda: (keys_below(c, f"{tag}-job"), keys_below(c, f"{tag}-done/")), ([], ["", "result"]))
        eq((n / f"{tag}-done/result").read_bytes(), b"private")

    with t.claim(f"{tag}: a file that is not stored yet outlives the rmdir of its directory"), acting_as(ALICE):
        fd = begin_file(m / f"{tag}-tmp")
        assert failure(os.rmdir, n / f"{tag}-tmp") in (None, "ENOTEMPTY")  # write-back may be faster
        os.close(fd)
        soon(lambda: keys_below(c, f"{tag}-tmp/"), ["", "result"])
        eq((n / f"{tag}-tmp/result").read_bytes(), b"private")

    with t.claim(f"{tag}: what is created in a directory while it keeps moving ends up in it"):
        (m / f"{tag}-race0").mkdir()
        fd = os.open(m / f"{tag}-race0", os.O_DIRECTORY)
        made = []

        def create(i, k):
            name = f"{i}.{k}"
            if i == 0:
                os.mkdir(name, dir_fd=fd)
            else:
                os.close(os.open(name, os.O_WRONLY | os.O_CREAT | (os.O_EXCL if i == 1 else 0), dir_fd=fd))
            made.append(name)

        with meanwhile(3, create):
            for i in range(5):
                wait_until(lambda: len(made) > 3 * i, 60, "files are made")
                os.rename(n / f"{tag}-race{i}", n / f"{tag}-race{i + 1}")
        os.close(fd)
        soon(lambda: sorted(k.rstrip("/") for k in keys_below(c, f"{tag}-race")),
             sorted(["5"] + [f"5/{k}" for k in made]))


def old_or_new(folder):
    """Returns the one name that the tree has, as soon as the mount answers."""
    seen = {name: files_in(folder / name) for name in ("new", "old") if (folder / name).exists()}
    if len(seen) == 2:  # the mover's last requests came between the two looks
        seen = {name: files_in(folder / name) for name in seen if (folder / name).exists()}
    elif not seen:
        seen = {"new": files_in(folder / "new")}
    eq(list(seen.values()), [FILES])
    return next(iter(seen))


def kill_at(step, folder):
    """Has a mount die before its step-th write of a move. False: the move has fewer."""
    make_tree(n / folder / "old")
    wire.arm(step)
    with subprocess.Popen(["mv", "old", "new"], cwd=victim.path / folder, stderr=subprocess.DEVNULL) as mv:
        wait_until(lambda: wire.tripped.is_set() or mv.poll() is not None, 60, "the move goes on")
        cut = wire.tripped.is_set()
        victim.kill9()
    wire.arm(None)
    victim.start()
    return cut


def kill_exchange_at(step, folder):
    """The same for an exchange of a directory and a file."""
    make_tree(n / folder / "a", ["inner"])
    (n / folder / "b").write_text("file")
    wire.arm(step)
    call = Threads(1, lambda _: failure(renameat2, victim.path / folder / "a", victim.path / folder / "b", EXCHANGE))
    wait_until(lambda: wire.tripped.is_set() or not call.running(), 60, "the exchange goes on")
    cut = wire.tripped.is_set()
    victim.kill9()
    call.join()
    wire.arm(None)
    victim.start()
    return cut


def files_below(path):
    return {str(p.relative_to(path)): p.stat().st_nlink for p in path.rglob("*") if p.is_file()}


with Claims() as t, Cluster(fsync="never", args=["--open"]) as c:  # ALICE lists keys too
    need_root()
    os.umask(0o022)
    os.chmod(c.dir, 0o755)
    options = ["allow_other", "umask=0", "timeout=30"]
    m, n = (c.mount(name, options).path for name in "mn")
    for mount in m, n:
        wait_feed(mount, c.n)
    identity(t, m, n, "feed", True)
    identity(t, c.mount("blind", [*options, "attr_timeout=0"]).path, n, "no-feed", False)

    with t.claim("a directory that is published by a rename is seen whole, and under one name"):
        parts = sorted(f"part-{i}" for i in range(100))
        for i in range(2):
            make_tree(m / f"release{i}/tmp", ["_SUCCESS", *parts])
            soon(lambda: os.listdir(n / f"release{i}"), ["tmp"])
            with subprocess.Popen(["mv", "tmp", "out"], cwd=m / f"release{i}"):
                if i == 0:
                    wait_until((n / "release0/out/_SUCCESS").exists, 60, "it is published")
                else:
                    eq(wait_until(lambda: (s := os.listdir(n / "release1")) != ["tmp"] and s, 60, "it moves"), ["out"])
                eq(sorted(os.listdir(n / f"release{i}/out")), ["_SUCCESS", *parts])

    with (contextlib.closing(Tripwire(c)) as wire,
          Mount(wire.config_path, c.dir / "victim") as victim):
        reader = c.mount("reader", ["ro", "attr_timeout=0", "timeout=30"]).path
        writer = c.mount("writer", ["attr_timeout=0", "timeout=30"]).path

        with t.claim("after a mount is killed at any step of a move, others see the old tree or the new one"):
            with concurrent.futures.ThreadPoolExecutor(64) as pool:
                looks = []
                for step in itertools.count(1):
                    if not kill_at(step, f"kill{step}"):
                        break
                    looks.append(pool.submit(old_or_new, (reader, writer)[step % 2] / f"kill{step}"))
                names = [look.result() for look in looks]
            eq((names[0], names[-1], len(names) > 8), ("old", "new", True))
            for step, name in enumerate(names, 1):
                soon(lambda: keys_below(c, f"kill{step}/"),
                     ["", *(f"{name}/{k}" for k in ("", "1", "2", "sub/", "sub/3"))])

        with t.claim("after a kill at any step of an exchange with a file, both are swapped or neither is"):
            steps = list(itertools.takewhile(lambda step: kill_exchange_at(step, f"swap{step}"), itertools.count(1)))
            assert len(steps) > 4, steps
            for step in steps:
                soon(lambda: files_below(reader / f"swap{step}") in ({"a/inner": 1, "b": 1}, {"a": 1, "b/inner": 1}),
                     True)

        with t.claim("a file beside a directory can be read while the directory's keys move"):
            chain = "d/" * 80  # one level moves at a time, so with the delay the move far outlasts a read
            (n / "beside/old" / chain).mkdir(parents=True)
            (n / "beside/file").write_text("v")
            wire.write_delay_s = 0.05  # a mover that is much slower would be taken over
            with subprocess.Popen(["mv", "old", "new"], cwd=victim.path / "beside") as mv:
                wait_until(lambda: c.replica(1, "beside/new/")[0] == 200, 60, "the move begins")
                eq((victim.path / "beside/file").read_text(), "v")
                eq(c.replica(1, "beside/old/")[0], 200, "the move goes on")
                wire.write_delay_s = 0
            eq((mv.returncode, os.listdir(victim.path / "beside/new" / chain)), (0, []))

        with t.claim("the nodes complete a move that no mount looks at, also after they restart"):
            eq(kill_at(7, "alone"), True)
            for node in c.nodes():
                c.kill9(node)
            c.start()
            soon(lambda: c.http("GET", "/kv?prefix=alone/").json().get("keys", [{}])[-1].get("key"), "alone/new/sub/3")
            soon(lambda: keys_below(c, "alone/new/"), ["", "1", "2", "sub/", "sub/3"])
