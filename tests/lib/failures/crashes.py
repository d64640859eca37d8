"""crashes.py - programs whose mount is killed, each with the states that it may leave.

A workload has N_STEPS steps. has_done() tells on the running mount whether one is complete. check() fails unless a
tree is one that the program passes through, and returns how many steps that has."""
import subprocess
import tarfile

from kvtest import eq
from features.writebehind import contents

SIZES = 0, 1, 100, 700, 3000, 5000, 30_000, 100_000
LARGE = 1_300_000  # too large for a batch


def make_tree(root, rng, n):
    files = {f"d{i // 8:02}/f{i:03}": rng.randbytes(LARGE if i == n // 2 else rng.choice(SIZES)) + b"."
             for i in range(n)}
    for name, data in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(data)
    return files


class Tar:
    N_STEPS = 80

    def __init__(self, scratch, rng):
        self.files = make_tree(scratch / "tar", rng, self.N_STEPS + 1)
        self.names = list(self.files)
        with tarfile.open(scratch / "files.tar", "w") as archive:
            archive.add(scratch / "tar", ".")  # sorted
        self.mtimes = {name: int((scratch / "tar" / name).stat().st_mtime) for name in self.names}
        self.command = ["tar", "xf", scratch / "files.tar"]

    def prepare(self, root):
        pass

    def has_done(self, root, step):
        return (root / self.names[step]).exists()

    def check(self, root):
        found = contents(root)
        eq(sorted(found), self.names[:len(found)], "the names")
        for name in self.names[:max(len(found) - 1, 0)]:
            eq((found[name], int((root / name).stat().st_mtime)), (self.files[name], self.mtimes[name]), name)
        if found:
            assert self.files[max(found)].startswith(found[max(found)]), f"{max(found)} has other bytes"
        return max(len(found) - 1, 0)


class Rsync:
    """Replaces each file of an older tree through a temporary one."""
    N_STEPS = 48

    def __init__(self, scratch, rng):
        self.files = make_tree(scratch / "rsync", rng, self.N_STEPS)
        self.names = list(self.files)
        self.command = ["rsync", "-a", "--ignore-times", f"{scratch}/rsync/", "."]

    def prepare(self, root):
        for name in self.names:
            (root / name).parent.mkdir(exist_ok=True)
            (root / name).write_bytes(b"")

    def has_done(self, root, step):
        return (root / self.names[step - 1]).stat().st_size > 0

    def check(self, root):
        found = contents(root)
        temporary = [name for name in found if name not in self.files]
        n_new = sum(found.get(name) == data for name, data in self.files.items())
        for i, name in enumerate(self.names):
            eq(found.get(name), self.files[name] if i < n_new else b"", name)
        for name in temporary:
            eq(name.replace("/.", "/").split(".")[0], self.names[n_new], "the temporary file")
            assert self.files[self.names[n_new]].startswith(found[name]), f"{name} has other bytes"
        return n_new


class Git:
    """Commit N has the text N in each file. One step packs the repository."""
    N_STEPS = 5
    NAMES = "a", "b", "d/c", "d/e"
    command = ["sh", "-ec", f"""
        for i in $(seq {N_STEPS}); do
            for name in {' '.join(NAMES)}; do echo $name $i >$name; done
            git add .
            git -c user.name=n -c user.email=n@example.org commit -qm $i
            [ $i != 3 ] || git repack -qad
            : >.git/done-$i
        done"""]

    def __init__(self, scratch, rng):
        pass

    @staticmethod
    def git(root, *args):
        done = subprocess.run(["git", "-c", "safe.directory=*", *args], cwd=root, capture_output=True, text=True,
                              timeout=100)
        eq(done.returncode, 0, f"git {args[0]}: {done.stdout}{done.stderr}")
        return done.stdout

    def prepare(self, root):
        self.git(root, "init", "-q", "--template=")
        (root / "d").mkdir()

    def has_done(self, root, step):
        return (root / f".git/done-{step}").exists()

    def check(self, root):
        self.git(root, "fsck", "--full", "--strict")
        n_commits = int(self.git(root, "rev-list", "--all", "--count"))
        n_done = len(list(root.glob(".git/done-*")))
        assert n_commits in (n_done, n_done + 1), f"{n_commits} commits after {n_done} steps"
        texts = [(root / name).read_text() if (root / name).exists() else "" for name in self.NAMES]
        n_ahead = sum(text == f"{name} {n_commits + 1}\n" for name, text in zip(self.NAMES, texts))
        for name, text in list(zip(self.NAMES, texts))[n_ahead:]:
            is_being_written = name == self.NAMES[n_ahead] and not text
            assert is_being_written or text == (f"{name} {n_commits}\n" if n_commits else ""), (n_commits, texts)
        return n_done
