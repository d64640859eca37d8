"""Seeded sequences of runs and restores with real restic, which are interrupted, overlapped and repeated.

After each step: only a chosen rule has removed a backup, every unfinished restore is shown and has its backup, and an
emptied cluster has displaced nothing. KVTEST_SEED is the first seed, and OFFSITE_RUNS their number."""
import os
import random
import signal

import pytest

from features.offsite import LIMIT_S, Proxy, delete, put, snapshot_names, stored, unfinished_restores
from features.offsite_fixtures import empty_repository, one_node, own_repository  # noqa: F401

pytestmark = pytest.mark.root

FIRST_SEED = int(os.environ.get("KVTEST_SEED", 1))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("OFFSITE_RUNS", 2)))
N_STEPS = 14
DIRECTORIES = "a", "b"
RULES = {"all": None, "last=1": 1, "last=2": 2}
RUN_STAGES = "--with-atime", "--add", "check", "--dry-run"  # of restic's backup, tag, check and forget
RESTORE_STAGES = "/0/1", "/1/1", "/2/1"             # the manifest, and the first two batches


class World:
    def __init__(self, cluster, repository, seed):
        self.cluster, self.repository, self.proxy = cluster, repository, Proxy(repository)
        self.random = random.Random(seed)
        self.rule = None      # that `enable` has recorded
        self.backups = {}     # the files of each complete one, by id and oldest first
        self.unfinished = {}  # the backup of each restore, by its path

    # --- the model ---

    def note_backup(self, files):
        new, = set(self.complete()) - set(self.backups)
        self.backups[new] = files

    def note_run(self, files, rule):
        """Returns the backups that the run must have removed."""
        self.note_backup(files)
        n_kept = RULES[rule or self.rule or "all"]
        due = [id for id in list(self.backups)[:-n_kept] if id not in self.unfinished.values()] if n_kept else []
        for id in due:
            del self.backups[id]
        return due

    def complete(self):
        return [backup["id"] for backup in self.repository.backups() if backup["complete"]]

    def check(self):
        assert self.complete() == list(self.backups)
        assert unfinished_restores(self.cluster) == {(path, ""): id for path, id in self.unfinished.items()}
        assert set(self.unfinished.values()) <= set(self.backups)

    def files_in(self, backup, path):
        return {key: value for key, value in self.backups[backup].items() if key.startswith(f"{path}/")}

    def choose_restore(self):
        """Returns its path, its backup and its options; or None if that backup lacks the path."""
        path = self.random.choice([*DIRECTORIES, *self.unfinished, *self.unfinished])
        backup, options = self.unfinished.get(path, list(self.backups)[-1]), [f"--path={path}", "--delete"]
        if self.random.random() < 0.3:
            backup = self.random.choice(list(self.backups))
            options.append(f"--backup={backup}")
        return (path, backup, options) if self.files_in(backup, path) else None

    def note_restored(self, path, backup):
        self.unfinished.pop(path, None)
        assert {f"{path}/{key}": value for key, value in stored(self.cluster, f"{path}/").items()} == \
            self.files_in(backup, path)

    # --- steps ---

    def write(self, directory=None):
        directory = directory or self.random.choice(DIRECTORIES)
        put(self.cluster, {f"{directory}/{i}": self.random.randbytes(20) for i in self.random.sample(range(30), 24)})

    def remove(self):
        delete(self.cluster, self.random.choice(["a/", "b/", ""]))

    def enable(self):
        rule = self.random.choice([*RULES, None] if self.rule else list(RULES))
        self.repository.offsite(self.cluster, "enable", "--no-timer", *[f"--keep={rule}"] * bool(rule))
        self.rule = rule or self.rule

    def run(self):
        rule = self.random.choice([*RULES, None, None, None])
        options, files, names = [f"--keep={rule}"] * bool(rule), stored(self.cluster), snapshot_names(self.cluster)
        if files:
            removed = self.repository.json(self.cluster, "run", *options)["removed"]
            listed = set(self.backups)
            assert [id for id in removed if id in listed] == self.note_run(files, rule)
        else:
            assert "no keys to save" in self.repository.offsite(self.cluster, "run", *options, code=1).stderr
            assert snapshot_names(self.cluster) == names

    def interrupt_run(self):
        files, stage = stored(self.cluster), self.random.choice(RUN_STAGES)
        if files:
            with self.proxy.held(self.cluster, "run", "--keep=last=1", at=stage) as run:
                run.terminate()
                assert run.wait(LIMIT_S) == 1
            if RUN_STAGES.index(stage) > RUN_STAGES.index("--add"):
                self.note_backup(files)

    def restore(self):
        if chosen := self.choose_restore():
            self.repository.offsite(self.cluster, "restore", *chosen[2])
            self.note_restored(*chosen[:2])

    def interrupt_restore(self):
        if chosen := self.choose_restore():
            path, self.unfinished[path], options = chosen
            stage = self.random.choice(RESTORE_STAGES[:2 + (len(self.files_in(chosen[1], path)) > 16)])
            with self.proxy.held(self.cluster, "restore", *options, at=stage) as restore:
                restore.send_signal(self.random.choice([signal.SIGINT, signal.SIGKILL]))
                assert restore.wait(LIMIT_S) != 0

    def run_during_restore(self):
        if chosen := self.choose_restore():
            path, self.unfinished[path], options = chosen
            with self.proxy.held(self.cluster, "restore", *options, at=RESTORE_STAGES[0]) as restore:
                self.run()
                self.check()
            assert restore.returncode == 0, restore.errors
            self.note_restored(*chosen[:2])

    def restore_during_run(self):
        files = stored(self.cluster)
        if files and (chosen := self.choose_restore()):
            with self.proxy.held(self.cluster, "run", at=RUN_STAGES[0]) as run:
                self.repository.offsite(self.cluster, "restore", *chosen[2])
                self.note_restored(*chosen[:2])
            assert run.returncode == 0, run.errors
            self.note_run(files, None)

    def give_up(self):
        path = self.random.choice(DIRECTORIES)
        code = 0 if self.unfinished.pop(path, None) else 1
        self.repository.offsite(self.cluster, "restore", f"--path={path}", "--give-up", code=code)


STEPS = {World.write: 2, World.remove: 2, World.enable: 2, World.run: 5, World.interrupt_run: 1, World.restore: 2,
         World.interrupt_restore: 3, World.run_during_restore: 1, World.restore_during_run: 1, World.give_up: 1}


@pytest.mark.parametrize("seed", SEEDS)
def test_no_sequence_costs_a_backup(cluster, repository, seed):
    world = World(cluster, repository, seed)
    for directory in DIRECTORIES:
        world.write(directory)
    world.run()
    for step in world.random.choices(list(STEPS), list(STEPS.values()), k=N_STEPS):
        print(step.__name__)
        step(world)
        world.check()
    for backup in world.backups:
        repository.offsite(cluster, "restore", f"--backup={backup}", f"--into={backup}")
        assert stored(cluster, f"{backup}/") == world.backups[backup]
