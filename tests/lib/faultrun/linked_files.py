"""linked_files.py - the hard link workload of a fault run. All mounts keep handing the same few files on to new names
by link and unlink, as git does. One file also keeps its first name, and so always has several."""
import collections
import contextlib
import os

FOLDER = "linking/"
FILES = {"small": b"small", "large": b"large" * 30_000, "kept": b"kept"}


class Linker:
    pause_s = 0.05

    def __init__(self, name, mount, log):
        """log: a list that gets (event, name) before each link and unlink, and after each that succeeds."""
        self.name, self.folder, self.log = name, mount / FOLDER, log
        self.serial = 0

    def unlink(self, name):
        """False if the name was gone."""
        self.log.append(("unlinking", name))
        try:
            os.unlink(self.folder / name)
        except FileNotFoundError:
            return False
        self.log.append(("unlinked", name))
        return True

    def step(self, rng):
        self.serial += 1
        names = os.listdir(self.folder)
        old = rng.choice(names or ["kept"])
        file = old.partition(".")[0]
        new = f"{file}.{self.name}.{self.serial}"
        self.log.append(("linking", new))
        with contextlib.suppress(FileNotFoundError):
            os.link(self.folder / old, self.folder / new)
            self.log.append(("linked", new))
            # Whoever removed the old name first has made a new one, so the file does not need ours.
            if old != "kept" and not self.unlink(old) or file == "kept" and len(names) > 2 * len(FILES):
                self.unlink(new)


def check(log, found):
    """found: the value and link count of each name in FOLDER at the end."""
    names = collections.defaultdict(set)
    for event, name in log:
        assert event != "unlinked" or name not in names[event], f"unlinked twice: {name}"
        names[event].add(name)
    assert names["unlinked"], "no link and unlink succeeded"
    assert not (back := names["unlinked"] & set(found)), f"still there after an unlink: {back}"
    assert not (lost := (names["linked"] | set(FILES)) - names["unlinking"] - set(found)), f"names were lost: {lost}"
    assert not (strange := set(found) - names["linking"] - set(FILES)), f"nobody made these names: {strange}"
    counts = collections.Counter(name.partition(".")[0] for name in found)
    assert set(counts) == set(FILES), f"a file has no name left: {sorted(found)}"
    for name, (value, n_links) in found.items():
        file = name.partition(".")[0]
        assert value == FILES[file], f"{name} has another value"
        assert n_links == counts[file], f"{name} has {n_links} links, and its file {counts[file]} names"


def check_checker(log, found):
    """Requires check() to refuse a lost name, one that is back, a wrong value and a wrong count."""
    value, n_links = found["kept"]
    gone = next(name for event, name in log if event == "unlinked")
    for wrong in ({name: file for name, file in found.items() if name != "kept"}, found | {gone: (value, n_links)},
                  found | {"kept": (b"", n_links)}, found | {"kept": (value, n_links + 1)}):
        with contextlib.suppress(AssertionError):
            check(log, wrong)
            raise RuntimeError(f"the checker accepts {sorted(wrong)}")
