"""kvctl offsite restore from a repository that has lost data, and has been repaired as restic's manual says.

KVTEST_SEED is the first seed, and OFFSITE_RUNS their number.
Put a restic of 0.17 or later on the PATH to test all its repairs."""
import os
import random
import re
import shutil

import pytest

from features.backups import MIB
from features.offsite import Proxy, put, stored, unfinished_restores
from features.offsite_fixtures import empty_repository, one_node, own_repository  # noqa: F401
from kvctl import kvctl

pytestmark = pytest.mark.root

FIRST_SEED = int(os.environ.get("KVTEST_SEED", 1))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("OFFSITE_RUNS", 4)))
FILES = {"a/cut": b"c" * 3000, "a/emptied": b"e", "a/empty": b"", "b/gone": b"g", "z": b"z"}
LIVE = dict.fromkeys([*FILES, "extra"], b"live")


def named(errors):
    return set(re.findall(r"cannot restore '(.*?)': ", errors))


def forget_sums(repository):
    """Leaves the last backup only the tags that 0.9.0 gave it."""
    sums = [tag for tag in repository.snapshots()[-1]["tags"] if "-sum=" in tag]
    repository.restic("tag", "--remove", ",".join(sums), "latest")


def pack_of(repository, path):
    """Takes a small file of the last backup."""
    wanted = repository.blobs_by_path(repository.snapshots()[-1]["tree"])[path][-1]
    return next(pack for blob, pack, _ in repository.blobs() if blob == wanted)


# --- what a repair leaves ---

@pytest.fixture
def saved(cluster, repository):
    """The repository has a backup of FILES, and the cluster has LIVE."""
    put(cluster, FILES)
    repository.offsite(cluster, "run")
    put(cluster, LIVE)
    return repository


def cut_files(tree):
    os.truncate(tree / "files/a/cut", 2000)
    os.truncate(tree / "files/a/emptied", 0)
    (tree / "files/b/gone").unlink()


def assert_refused(cluster, repository, reason, *options):
    errors = repository.offsite(cluster, "restore", "--delete", *options, code=1).stderr
    assert "nothing was restored" in errors and reason in errors
    assert (stored(cluster), unfinished_restores(cluster)) == (LIVE, {})


def test_a_cut_file_is_named_and_replaces_nothing(cluster, saved):
    with saved.rewriting() as tree:
        cut_files(tree)
    for options in ["--dry-run"], []:
        errors = saved.offsite(cluster, "restore", "--delete", *options, code=1).stderr
        assert named(errors) == {"a/cut", "a/emptied", "b/gone"} and "2000 of its 3000 bytes" in errors
    assert stored(cluster) == {**LIVE, "a/empty": b"", "z": b"z"}
    assert saved.json(cluster, "restore", "--path=a/cut", "--overwrite", code=1)["damaged"] == 1
    saved.offsite(cluster, "restore", "--path=z", "--overwrite")


@pytest.mark.parametrize("has_sums", [True, False])
def test_a_list_of_keys_that_lacks_a_line_changes_nothing(cluster, saved, has_sums):
    if not has_sums:
        forget_sums(saved)
    with saved.rewriting() as tree:
        lines = (tree / "kvfs/keys").read_bytes().splitlines(keepends=True)
        (tree / "kvfs/keys").write_bytes(b"".join(line for line in lines if not line.startswith(b"a/empty ")))
    assert_refused(cluster, saved, "list of keys")


@pytest.mark.parametrize("has_sums", [True, False])
def test_without_sizes_a_cut_backup_needs_a_flag(cluster, saved, has_sums):
    if not has_sums:
        forget_sums(saved)
    with saved.rewriting() as tree:
        os.truncate(tree / "kvfs/sizes", 0)
    saved.offsite(cluster, "restore", "--path=a", "--overwrite", "--dry-run")
    with saved.rewriting() as tree:
        cut_files(tree)
    for options in [], ["--path=a/emptied"]:
        assert_refused(cluster, saved, "--salvage", *options)
    saved.offsite(cluster, "restore", "--path=a", "--delete", "--salvage", code=1)
    assert stored(cluster) == {**LIVE, "a/cut": b"c" * 2000, "a/emptied": b"", "a/empty": b""}


def test_lost_settings_are_reported(cluster, repository):
    put(cluster, FILES)
    kvctl(cluster, "snapshot", "schedule", "daily=3")
    repository.offsite(cluster, "run")
    with repository.rewriting() as tree:
        os.truncate(tree / "kvfs/settings", 0)
    assert "cannot restore the quotas" in repository.offsite(cluster, "restore", "--overwrite", code=1).stderr


def test_an_old_backup_shows_by_its_summary_that_it_has_lost_its_settings(cluster, repository):
    put(cluster, FILES)
    repository.offsite(cluster, "run")
    if "summary" not in repository.snapshots()[-1]:
        pytest.skip("needs restic 0.17")
    forget_sums(repository)
    repository.offsite(cluster, "restore", "--overwrite")
    kvctl(cluster, "snapshot", "schedule", "daily=3")
    repository.offsite(cluster, "run")
    forget_sums(repository)
    pack_of(repository, "/kvfs/settings").unlink()
    repository.restic("repair", "index")
    repository.restic("repair", "snapshots", "--forget")
    assert "cannot restore the quotas" in repository.offsite(cluster, "restore", "--overwrite", code=1).stderr


# --- blobs that the index lacks ---

@pytest.mark.parametrize("n_lost", [4, 300])
def test_lost_files_take_few_starts_of_restic(cluster, mount, repository, n_lost):
    odd = [b"new\nline", b"\xfe", b'" blob ']
    lost = [b"%03d-lost" % i for i in range(n_lost - len(odd))] + odd
    intact = [b"%03d-intact" % i for i in range(0, n_lost, 3)] + [b"\xff"]

    def save(names):
        for name in names:
            (mount.path / os.fsdecode(name)).write_bytes(name)
        repository.offsite(cluster, "run")

    save(lost)
    pack = pack_of(repository, "/files/000-lost")
    save(intact)
    pack.unlink()
    repository.restic("rebuild-index")

    proxy = Proxy(repository)
    errors = repository.offsite(cluster, "restore", "--into=back", code=1, **proxy.variables).stderr
    assert named(errors) == {"back/" + name.decode(errors="backslashreplace").replace("\n", r"\x0a") for name in lost}
    with cluster.mount("fresh") as fresh:
        assert {os.fsencode(path.name): path.read_bytes() for path in (fresh.path / "back").iterdir()} == \
            {name: name for name in intact}
    assert [len(proxy.commands(word)) for word in ("check", "find")] == [1, 1]
    assert len(proxy.commands("restore")) <= 5  # the lists, and two batches twice


def test_a_lost_directory_costs_only_its_files(cluster, repository):
    put(cluster, {f"{directory}/{name}": name.encode() for directory in "abc" for name in "xy"})
    repository.offsite(cluster, "run")
    backup, tree = repository.snapshots()[-1], repository.work / "tree"
    repository.restic("restore", backup["id"], "--target", tree)
    old_packs = repository.packs()
    repository.restic("backup", "files/b", cwd=tree)  # gives that directory a pack without the others
    packs = repository.packs() - old_packs
    repository.restic("backup", "--tag", ",".join(backup["tags"]), "files", "kvfs", cwd=tree)
    for pack in packs:
        pack.unlink()
    repository.restic("rebuild-index")
    options = "--into=back", f"--backup={repository.snapshots()[-1]['id']}"
    assert named(repository.offsite(cluster, "restore", *options, code=1).stderr) == {"back/b/x", "back/b/y"}
    assert stored(cluster, "back/") == {"a/x": b"x", "a/y": b"y", "c/x": b"x", "c/y": b"y"}


# --- random damage ---

class Accident:
    """Damages the repository, and knows from its bytes and its index which blobs are left."""

    def __init__(self, cluster, repository, seed):
        self.cluster, self.repository, self.random, self.files = cluster, repository, random.Random(seed), {}
        for night in range(3):
            self.write(night)
            repository.offsite(cluster, "run")
        self.has_sums = seed % 4 != 0
        if not self.has_sums:
            forget_sums(repository)
        self.backup = repository.snapshots()[-1]
        self.needs = repository.blobs_by_path(self.backup["tree"])
        self.packs = {pack: pack.read_bytes() for pack in repository.packs()}

    def write(self, night):
        """Each night changes fewer directories, and extends the large file. So the backup needs packs of each."""
        names = [f"{directory}/{i}" for directory in ("c", "a/sub", "a", "b") for i in range(5)]
        new = {name: self.random.randbytes(self.random.choice([0, 10, 3000, 3000]))
               for name in self.random.sample(names[5 * night:], 20 - 7 * night)}
        new["b/large"] = self.files.get("b/large", b"") + self.random.randbytes((3 - night) * MIB)
        put(self.cluster, new)
        self.files |= new

    def is_own(self, path):
        """False for an empty file, which has only its directory's blob."""
        return not path or self.needs[path] != self.needs[path.rpartition("/")[0]]

    def damage(self):
        """Returns the pack. The blob is one that the backup needs: the last of a file, or a directory's."""
        blob = self.needs[self.random.choice(list(filter(self.is_own, self.needs)))][-1]
        pack, place = next((pack, place) for found, pack, place in self.repository.blobs() if found == blob)
        how, data = self.random.choice(["remove", "truncate", "flip"]), bytearray(self.packs[pack])
        print(how, [path for path, blobs in self.needs.items() if blobs[-1] == blob])
        data[place.start + 20] ^= 1
        pack.unlink(missing_ok=True)
        if how != "remove":
            pack.write_bytes(data[:place.start + 20] if how == "truncate" else data)
        shutil.rmtree(self.repository.variables["RESTIC_CACHE_DIR"])
        return pack

    def repairs(self, packs):
        yield ["rebuild-index"]
        if self.repository.has_command("repair", "packs") and (left := [pack.name for pack in packs if pack.exists()]):
            yield ["repair", "packs", *left]
        if self.repository.has_command("repair", "snapshots"):
            yield ["repair", "snapshots"]
            yield ["repair", "snapshots", "--forget"]

    def damaged_paths(self):
        left = {blob for blob, pack, place in self.repository.blobs()
                if pack not in self.packs or pack.read_bytes()[place] == self.packs[pack][place]}
        return {path for path, blobs in self.needs.items() if not left.issuperset(blobs)}

    def check_restore(self, snapshot):
        paths = self.damaged_paths()
        damaged = {name for name in self.files if f"/files/{name}" in paths}
        lacks_sizes = not self.has_sums or "/kvfs/sizes" in paths
        is_cut = snapshot["tree"] != self.backup["tree"] and any(self.files[name] for name in damaged)
        refusal = "list of keys" if "/kvfs/keys" in paths else "--salvage" if lacks_sizes and is_cut else None
        print(f"  {snapshot['short_id']}: {len(damaged)} of {len(self.files)} damaged; refusal: {refusal}")

        live = dict.fromkeys([*self.files, "extra"], b"live")
        put(self.cluster, live)
        errors = self.repository.offsite(self.cluster, "restore", f"--backup={snapshot['id']}", "--delete",
                                         code=int(bool(refusal or damaged))).stderr
        if refusal:
            assert refusal in errors and stored(self.cluster) == live
        else:
            assert named(errors) == damaged
            assert stored(self.cluster) == (live if damaged else {}) | {
                name: data for name, data in self.files.items() if name not in damaged}
        assert unfinished_restores(self.cluster) == {}


@pytest.mark.parametrize("seed", SEEDS)
def test_each_file_is_restored_or_named_after_each_repair(cluster, repository, seed):
    accident = Accident(cluster, repository, seed + 2)  # by default, the accidents 3 to 6
    packs = {accident.damage() for _ in range(accident.random.randint(1, 2))}
    run, = (tag for tag in accident.backup["tags"] if tag.startswith("run="))
    for repair in accident.repairs(packs):
        print(*repair)
        repository.restic(*repair, cwd=repository.work)
        copies = [snapshot for snapshot in repository.snapshots() if run in snapshot["tags"]]
        assert copies or "" in accident.damaged_paths()  # restic removes a snapshot that has lost its root
        for snapshot in copies:
            accident.check_restore(snapshot)
