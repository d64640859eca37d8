"""photographer.py - the snapshots of a fault run. Each that succeeds must show a whole bank, with every transfer that
was committed before, and each of the moving files under one name."""
import collections
import itertools
import pathlib
import subprocess
import tempfile
import threading

from workloads import bank
from faultrun import moving_files
from features.backups import files_of
from kvctl import KVCTL
from kvtest import Threads

BANK_FOLDER = "beside-bank/"
BANK = f"{BANK_FOLDER}db"
FOLDERS = [BANK_FOLDER, moving_files.FOLDER]
N_KEPT = 6
LIMIT_S = 300
EXIT_FAILED, EXIT_UNAVAILABLE = 1, 3


def check(files, prefix, committed):
    """files: the values of a snapshot, by key. sqlite recovers a copy of the database by its journal."""
    if BANK.startswith(prefix):
        with tempfile.TemporaryDirectory(prefix="kvtest-") as folder:
            for key in {BANK, f"{BANK}-journal"} & set(files):
                pathlib.Path(folder, pathlib.Path(key).name).write_bytes(files[key])
            bank.audit(pathlib.Path(folder, pathlib.Path(BANK).name), committed)
    if moving_files.FOLDER.startswith(prefix):
        moving_files.check_names({key.removeprefix(moving_files.FOLDER): value for key, value in files.items()
                                  if key.startswith(moving_files.FOLDER)})


class Photographer:
    """Takes, checks and deletes snapshots on a thread. Any command may fail amid the faults."""

    def __init__(self, cluster, tellers, prefixes=("", *FOLDERS)):
        self.cluster, self.tellers, self.prefixes = cluster, tellers, prefixes
        self.kept = {}  # name: its prefix, and the transfers that were committed before it
        self.counts, self.stopping = collections.Counter(), threading.Event()
        self.thread = Threads(1, self.work)

    def attempt(self, *args):
        done = subprocess.run([KVCTL, "--config", self.cluster.config_path, *args], capture_output=True, check=False,
                              timeout=LIMIT_S)
        assert done.returncode in (0, EXIT_FAILED, EXIT_UNAVAILABLE), done.stderr
        return done if done.returncode == 0 else None

    def check_archives(self, name):
        """Returns False if the snapshot cannot be read now."""
        prefix, committed = self.kept[name]
        archives = [self.attempt("backup", "-", f"--snapshot={name}", f"--prefix={part}")
                    for part in FOLDERS if part.startswith(prefix)]
        if all(archives):
            check({key: value for done in archives for key, value in files_of(done.stdout).items()}, prefix, committed)
        return all(archives)

    def work(self, _):
        for n, prefix in enumerate(itertools.cycle(self.prefixes)):
            if self.stopping.wait(0.3):
                break
            name, committed = f"s{n}", self.tellers.committed()
            if not self.attempt("snapshot", "create", name, f"--prefix={prefix}"):
                self.counts["failed"] += 1
                continue
            self.kept[name] = prefix, committed
            self.counts["taken"] += 1
            oldest = next(iter(self.kept))
            if len(self.kept) > N_KEPT and self.check_archives(oldest):
                del self.kept[oldest]
                self.attempt("snapshot", "delete", oldest)

    def stop(self):
        self.stopping.set()
        self.thread.join(LIMIT_S)

    def check_kept(self, mount):
        """Reads those that are left through a mount, after the faults."""
        assert self.kept, "no snapshot was taken"
        for name, (prefix, committed) in self.kept.items():
            root = mount / ".kvfs/snapshots" / name
            check({str(path.relative_to(root)): path.read_bytes()
                   for part in FOLDERS if part.startswith(prefix) for path in (root / part).iterdir()},
                  prefix, committed)
