"""file_users.py - applications that work on plain files: a careful service, ext4 in an image, git, and shell jobs."""
import os

import platforms
from application import Application, record, run
from contract import Discard
from features.writebehind import barrier as fsync_directory

# It pauses without a child process, whose exit would flush the file.
PRODUCE = 'produce() { echo; echo -n "${record::1000}"; read -t 0.5 || :; echo "${record:1000}"; }; '


def save(directory, n):
    """Writes a file durably, and checks every call."""
    with open(directory / f"new-{n}", "w") as file:
        file.write(record(n))
        file.flush()
        os.fsync(file.fileno())
    os.rename(file.name, directory / str(n))
    fsync_directory(directory)


def numbered_files(directory):
    return {int(path.name): path.read_text(errors="replace") for path in directory.glob("[0-9]*")}


def load_saved(directory):
    files = numbered_files(directory)
    damaged = [n for n, text in files.items() if text != record(n)]
    assert not damaged, f"files that were renamed after fsync are damaged: {damaged}"
    return files.values()


class Service(Application):
    name = "service"
    survives_errors = True

    def write(self, n):
        save(self.directory, n)

    def read_back(self):
        return load_saved(self.directory)


class Ext4(Application):
    name = "ext4"
    needs = "mkfs.ext4", "/dev/loop-control"
    pause_s = 0.4

    @classmethod
    def prepare(cls, template):
        run("mkfs.ext4", "-q", "-b", "4096", "-E", "lazy_itable_init=0", template / "image", "32M")

    def start(self):
        with open(f"/proc/{os.getppid()}/ns/mnt", "rb") as host:  # an earlier start's namespace may have a dead mount
            assert platforms.libc.setns(host.fileno(), platforms.CLONE_NEWNS) == 0
        platforms.unshare(platforms.CLONE_NEWNS)  # the loop device is then released even if the worker is killed
        run("mount", "-o", "loop,errors=remount-ro", self.directory / "image", self.scratch)

    def write(self, n):
        save(self.scratch, n)

    def read_back(self):
        records = load_saved(self.scratch)
        run("mount", "-o", "remount,ro", self.scratch)
        run("e2fsck", "-f", "-n", self.directory / "image")
        return records

    def stop(self):
        run("umount", self.scratch)


class Git(Application):
    name = "git"
    needs = "git",
    syncs = False
    pause_s = 0.5

    def git(self, *arguments):
        return run("git", "-C", self.directory, "-c", "user.name=Test", "-c", "user.email=test@example.org",
                   "-c", "maintenance.auto=false", *arguments, env={**os.environ, "GIT_CONFIG_GLOBAL": os.devnull})

    @classmethod
    def prepare(cls, template):
        run("git", "init", "--template=", template)

    def start(self):
        """git tells its user to remove the lock files of a command that has failed."""
        for lock in (self.directory / ".git").glob("**/*.lock"):
            lock.unlink()

    def write(self, n):
        self.path_of(n).write_text(record(n))
        self.git("add", str(n))
        self.git("commit", "-m", f"Add record {n}")

    def read_back(self):
        self.git("fsck", "--full", "--strict")
        return self.git("grep", "-h", "", "HEAD").split()


class ShellJob(Application):
    """Like any shell script, it ignores errors from close. Its file is open most of the time, so events hit it."""

    name = "shell_create"
    survives_errors = True
    pause_s = 0.05
    script = 'produce >"$file"'
    wrapper = ()
    syncs = False
    discards = Discard.CRASH,

    def start(self):
        self.silent_input, _ = os.pipe()

    def write(self, n):
        run(*self.wrapper, "bash", "-ec", PRODUCE + self.script, cwd=self.directory, stdin=self.silent_input,
            env={**os.environ, "file": self.path_of(n), "record": record(n)})

    def read_back(self):
        return [text.strip() for text in numbered_files(self.directory).values()]


class ShellOverwrite(ShellJob):
    name = "shell_overwrite"

    @classmethod
    def prepare(cls, template):
        for n in range(60):
            (template / str(n)).write_text("yesterday")


class ShellReplace(ShellJob):
    name = "shell_replace"
    script = 'new=$(mktemp "${file%/*}/new-XXXXXX"); produce >"$new"; mv "$new" "$file"'


class ShellLog(ShellJob):
    name = "shell_log"
    script = 'produce >>"$file"'

    def path_of(self, n):
        return self.directory / "log"

    def read_back(self):
        lines = (self.directory / "log").read_text().split()
        assert len(lines) == len(set(lines)), "a line was appended twice"
        return lines


class ShellLocked(ShellJob):
    name = "shell_flock"
    lock_file = "lock"
    wrapper = "flock", lock_file
    discards = Discard.LOCK_REVOKED, Discard.CRASH
