"""moving_files.py - the rename workload of a fault run: all mounts keep renaming the same few files, each time to a new
name. No name may be renamed twice, and in the end each file must have exactly one."""
import collections
import contextlib
import os

FOLDER = "moving/"
FILES = {"small": b"small", "large": b"large" * 30_000}


class Mover:
    pause_s = 0.03

    def __init__(self, name, mount, moved):
        """moved: a list that gets the old name of each successful rename."""
        self.name, self.folder, self.moved = name, mount / FOLDER, moved
        self.serial = 0

    def step(self, rng):
        self.serial += 1
        with contextlib.suppress(FileNotFoundError):
            names = os.listdir(self.folder)
            for old in rng.sample(names, len(names)):
                os.rename(self.folder / old, self.folder / f"{old.partition('.')[0]}.{self.name}.{self.serial}")
                self.moved.append(old)


def check(moved, values):
    """values: of all files in FOLDER at the end, by name."""
    assert moved, "no rename succeeded"
    twice = [name for name, n in collections.Counter([*moved, *values]).items() if n > 1]
    assert not twice, f"renamed twice, or still there after a rename: {twice}"
    check_names(values)


def check_names(values):
    found = sorted((name.partition(".")[0], value) for name, value in values.items())
    assert found == sorted(FILES.items()), f"not exactly one name for each file: {sorted(values)}"
