"""kvctl restore leaves the tree that GNU tar leaves on a mount, for random archives and random existing trees.

KVTEST_SEED sets the first seed, and KVTEST_SEEDS their number."""
import contextlib
import copy
import io
import os
import random
import re
import stat
import subprocess
import tarfile

import pytest

from kvctl import KVCTL

pytestmark = pytest.mark.root

FIRST_SEED = int(os.environ.get("KVTEST_SEED", "1"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("KVTEST_SEEDS", "40")))
LINK_TARGETS = "a", "b", "c", ".", "../outside"
OLD_TIME = 1_000_000_000


def random_path(rng):
    return "/".join(rng.choices("abc", k=rng.choice((1, 1, 2, 2, 2, 3, 4))))


def parents(path):
    return [path[:match.start()] for match in re.finditer("/", path)]


def is_behind_link(top, path):
    return any((top / parent).is_symlink() for parent in parents(path))


def plant(top, seed):
    """Makes the tree that exists before the restore."""
    rng, files = random.Random(seed), []
    top.mkdir(parents=True)
    (top.parent / "outside").mkdir()
    for path in [".", *(random_path(rng) for _ in range(rng.randrange(10)))]:
        kind, place = "dir" if path == "." else rng.choice(("dir", "dir", "file", "symlink", "link")), top / path
        if is_behind_link(top, path) or (path != "." and os.path.lexists(place)) or any(
                (top / parent).is_file() for parent in parents(path)):
            continue
        place.parent.mkdir(parents=True, exist_ok=True)
        if kind == "dir":
            place.mkdir(exist_ok=True)
            os.chown(place, 0, rng.choice((0, 70)))
            place.chmod(rng.choice((0o755, 0o750, 0o2775)))
            os.setxattr(place, "user.old", b"kept")
            if acl := rng.choice(("", "d:u:61:rx", "u:62:r,d:g:63:rwx,d:o::-", "d:u::rx,d:o::-")):
                subprocess.run(["setfacl", "-m", acl, place], check=True)
            continue
        if kind == "symlink":
            place.symlink_to(rng.choice(LINK_TARGETS))
        elif kind == "link" and files:
            os.link(rng.choice(files), place)
        else:
            place.write_text(f"old {path}")
            files.append(place)
        os.utime(place, (OLD_TIME, OLD_TIME), follow_symlinks=False)


def random_members(rng, repeats):
    """tar --skip-old-files also skips what it has made itself, unlike kvctl. Without `repeats`, it never has to."""
    members, taken = [], set()
    for n in range(rng.randrange(1, 14)):
        m = tarfile.TarInfo(random_path(rng))
        if m.name in taken and not repeats:
            continue
        taken |= {m.name, *parents(m.name)}
        m.type = rng.choice((tarfile.REGTYPE,) * 4 + (tarfile.DIRTYPE,) * 3 + (tarfile.LNKTYPE,) * 2
                            + (tarfile.SYMTYPE, tarfile.FIFOTYPE))
        m.mode = 0o777 if m.issym() else rng.choice((0o640, 0o600, 0o755, 0o2750, 0o664))
        m.uid, m.gid, m.mtime = rng.choice((0, 61)), rng.choice((0, 71)), 1_500_000_000 + n
        files = [other.name for other in members if not other.isdir() and other.name != m.name]
        if m.islnk() and not files:
            m.type = tarfile.REGTYPE
        if m.islnk() or m.issym():
            m.linkname = rng.choice(files if m.islnk() else LINK_TARGETS[:-1])
        m.size = n if m.isreg() else 0
        members.append(m)
    return members


def archive_of(members, prefix=""):
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.GNU_FORMAT) as tar:
        for m in members:
            moved = copy.copy(m)
            moved.name, moved.linkname = prefix + m.name, prefix * m.islnk() + m.linkname
            tar.addfile(moved, io.BytesIO(str(m.mtime).encode() * 2))
    return out.getvalue()


def untar(top, members, overwrite):
    """Without the delay, the group of a parent that is no member would depend on the order of the members."""
    command = ["tar", "-C", top, "--numeric-owner", "--delay-directory-restore", "-x",
               *["--skip-old-files"] * (not overwrite)]
    return subprocess.run(command, input=archive_of(members), capture_output=True, check=False, umask=0o022)


def sort_out(top, members, overwrite):
    """Tries each member with tar. Returns those that kvctl must take as tar does, and the names that it must refuse."""
    taken, refused, restored = [], [], set()
    for m in members:
        follows = is_behind_link(top, m.name)
        skips = not follows and not overwrite and os.path.lexists(top / m.name)
        has_other_file = m.islnk() and m.linkname not in restored
        if follows or (not skips and (has_other_file or untar(top, [m], overwrite).returncode != 0)):
            refused.append(m.name)
        elif not (skips and has_other_file):
            taken.append(m)
            if not skips:
                (restored.discard if m.isdir() else restored.add)(m.name)
    return taken, refused


def describe(top):
    found, first_names = {}, {}
    for directory, subdirectories, files in os.walk(top):
        assert not os.path.lexists(f"{directory}/%00key")
        subdirectories.sort()
        for path in sorted(os.path.join(directory, name) for name in (*subdirectories, *files)):
            st, name = os.lstat(path), os.path.relpath(path, top)
            found[name] = [oct(st.st_mode), st.st_uid, st.st_gid, first_names.setdefault(st.st_ino, name)]
            if not stat.S_ISDIR(st.st_mode):
                found[name] += st.st_mtime_ns, st.st_nlink
            if stat.S_ISLNK(st.st_mode):
                found[name].append(os.readlink(path))
            else:
                found[name].append({attr: os.getxattr(path, attr).hex() for attr in os.listxattr(path)})
            if stat.S_ISREG(st.st_mode):
                with open(path, "rb") as file:
                    found[name].append(file.read())
    return found


@contextlib.contextmanager
def usual_umask():
    before = os.umask(0o022)
    try:
        yield
    finally:
        os.umask(before)


@pytest.fixture(name="cluster")
def one_node(make_cluster):
    return make_cluster(n=1, rf=1, store="memory")


@pytest.mark.parametrize("overwrite", [False, True])
def test_a_restore_leaves_what_tar_leaves(cluster, make_mount, tmp_path, overwrite):
    mount, listings = make_mount(), {}
    for seed in SEEDS:
        members = random_members(random.Random(f"members {seed}"), repeats=overwrite)
        listings[seed] = f"seed {seed}: {[(m.name, m.type.decode(), m.linkname) for m in members]}"
        trial = tmp_path / f"{seed}/top"
        by_tar, by_kvctl = (mount.path / f"{by}/{seed}/top" for by in ("tar", "kvctl"))
        with usual_umask():
            for top in trial, by_tar, by_kvctl:
                plant(top, seed)
        taken, refused = sort_out(trial, members, overwrite)
        done = untar(by_tar, taken, overwrite)
        assert done.returncode == 0, (listings[seed], done.stderr)

        prefix = f"kvctl/{seed}/top/"
        command = [KVCTL, "--config", cluster.config_path, "restore", "-", *["--overwrite"] * overwrite]
        previews, done = (subprocess.run(command + more, input=archive_of(members, prefix), capture_output=True,
                                         check=False) for more in (["--dry-run"], []))
        said = done.stderr.decode()
        assert re.findall(f"(?:refused|skipped) '{prefix}([^']*?)/?'", said) == refused, (listings[seed], said)
        assert done.returncode in ((1, 5) if refused else (0,) if overwrite else (0, 5)), (listings[seed], said)
        if not any(m.islnk() for m in members):  # a dry run does not read the files of hard links
            assert previews.returncode == done.returncode, (listings[seed], previews.stderr)

    fresh = make_mount().path
    for seed in SEEDS:
        got, want = describe(fresh / f"kvctl/{seed}"), describe(fresh / f"tar/{seed}")
        if got == want:
            del listings[seed]
        else:
            print(listings[seed], *(f"{name}: {got.get(name)}, but with tar {want.get(name)}"
                                    for name in {*got, *want} if got.get(name) != want.get(name)), sep="\n    ")
    assert not list(listings), "seeds whose trees differ"
