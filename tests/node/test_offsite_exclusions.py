"""What `kvctl offsite` leaves out of a backup, and that a restore deletes none of it."""
import json
import os
import random
import urllib.parse

import pytest

from features.offsite import keys_of, put, status, stored
from features.offsite_fixtures import empty_repository, one_node, own_repository  # noqa: F401

pytestmark = pytest.mark.root

TAG = b"Signature: 8a477f597d28d172789f06886806bc55\n# a comment\n"
SAVED = {"home/ada/notes": b"notes", "home/ada/sub/.npm/kept": b"not at the top", "home/ada/keep.tmp": b"kept",
         "home/ada/c[1]/CACHEDIR.TAG": TAG, "home/ada/false/CACHEDIR.TAG": b"no signature", "home/ada/false/f": b"f"}
LEFT_OUT = {"home/ada/.npm/a/b": b"npm", "home/ada/x.tmp": b"tmp", "home/ada/c[1]/.early": b"early",
            "home/ada/c[1]/deep/late": b"late"}
OPTIONS = "--exclude=/home/*/.npm", "--exclude", "*.tmp", "--exclude=!keep.tmp", "--exclude-caches"


def make_directories(cluster, *keys):
    for key in keys:
        assert cluster.http("PUT", f"/kv/{urllib.parse.quote(key)}", b"").status == 201


def files_in_restic(repository):
    nodes = [json.loads(line) for line in repository.restic("ls", "--json", "latest").splitlines()]
    return {node["path"].removeprefix("/files/") for node in nodes
            if node.get("type") == "file" and node["path"].startswith("/files/")}


def files_in_manifest(repository):
    lines = [line.split() for line in repository.restic("dump", "latest", "/kvfs/keys").decode().splitlines()]
    return {urllib.parse.unquote(line[0]) for line in lines if line[1] == "f"}


def test_a_scheduled_run_follows_the_recorded_exclusions_until_they_are_changed(cluster, repository):
    put(cluster, SAVED | LEFT_OUT)
    make_directories(cluster, "home/ada/.npm/", "home/ada/c[1]/", "home/ada/c[1]/deep/")
    assert "--exclude '*.tmp'" in repository.offsite(cluster, "enable", "--no-timer", *OPTIONS).stdout
    job = repository.json(cluster, "enable", "--keep=all")
    assert [found["pattern"] for found in job["exclude"]] == ["/home/*/.npm", "*.tmp", "!keep.tmp"]
    assert job["exclude_caches"]

    done = repository.json(cluster, "run", "--scheduled")
    assert files_in_restic(repository) == files_in_manifest(repository) == SAVED.keys()
    assert done["keys"] + done["excluded_keys"] == len(keys_of(cluster))
    assert done["excluded_keys"] == len(LEFT_OUT) + 2
    assert done["bytes"] == sum(map(len, SAVED.values()))
    backup, = repository.backups()
    assert backup["complete"] and all(backup[name] == done[name] for name in ("keys", "bytes", "excluded_keys"))
    assert status(cluster)["backups"][0]["last_good_keys"] == done["keys"]

    assert "excluded_keys" not in repository.json(cluster, "run", "--exclude-nothing")
    assert files_in_restic(repository) == (SAVED | LEFT_OUT).keys()
    job = repository.json(cluster, "enable", "--exclude=notes")
    assert (job["exclude"], job["exclude_caches"]) == ([{"pattern": "notes"}], True)
    assert not {"exclude", "exclude_caches"} & repository.json(cluster, "enable", "--exclude-nothing").keys()


@pytest.mark.parametrize("into", ["", "back/"])
def test_delete_spares_what_the_backup_would_leave_out_and_its_directories(cluster, repository, into):
    put(cluster, SAVED | LEFT_OUT)
    repository.offsite(cluster, "run", *OPTIONS)
    later = {"home/bob/.npm/new": b"new", "home/ada/new/deep/y.tmp": b"y", "home/ada/c[1]/new": b"new"}
    put(cluster, {into + key: data for key, data in (LEFT_OUT | later | {"home/ada/stray/file": b"stray"}).items()})
    make_directories(cluster, *(f"{into}home/{path}/" for path in ("ada/stray", "ada/new", "ada/new/deep", "bob/.npm")))
    before, restore = set(keys_of(cluster, into)), ("restore", "--delete", *([f"--into={into}"] if into else []))
    strays = {f"{into}home/ada/stray/", f"{into}home/ada/stray/file"}

    plan = repository.offsite(cluster, *restore, "--dry-run").stdout.splitlines()
    assert {line.removeprefix("Would delete ") for line in plan if f"delete {into}home" in line} == strays
    assert repository.offsite(cluster, *restore).stderr == ""
    assert before - set(keys_of(cluster, into)) == strays
    assert stored(cluster, into) == SAVED | LEFT_OUT | later


def test_a_database_is_not_put_beside_an_excluded_log(cluster, repository):
    put(cluster, {"app/db": b"old", "app/other": b"other"})
    repository.offsite(cluster, "run", "--prefix=app/", "--exclude=/app/*-wal")
    newer = {"app/db": b"newer", "app/db-wal": bytes.fromhex("377f0682") + bytes(28)}
    for key, data in newer.items():
        cluster.http("PUT", f"/kv/{key}", data)
    for options in ["--dry-run"], []:
        said = repository.offsite(cluster, "restore", "--path=app", "--delete", *options, code=1).stderr
        assert "'app/db-wal' would stay" in said and "spares what the backup excludes" in said
    assert stored(cluster) == newer | {"app/other": b"other"}
    for options in [], ["--into=back"]:
        said = repository.offsite(cluster, "restore", "--path=app/db-wal", *options, code=1).stderr
        assert "it excludes that path" in said


def test_a_run_keeps_the_larger_backup_that_it_points_to(cluster, repository):
    put(cluster, {"a": b"a"} | {f"big/{n}": b"x" for n in range(5)})
    full = repository.json(cluster, "run", "--keep=last=1")["id"]
    said = repository.offsite(cluster, "run", "--keep=last=1", "--exclude=/big").stderr
    assert f"restore with --backup {full[:8]}" in said
    assert full in [backup["id"] for backup in repository.backups()]
    last = repository.json(cluster, "run", "--keep=last=1", "--exclude=/big")["id"]
    assert [backup["id"] for backup in repository.backups()] == [last]


def test_a_path_on_a_mount_is_refused_as_a_pattern(cluster, repository, mount):
    (mount.path / "home").mkdir()
    said = repository.offsite(cluster, "enable", "--no-timer", f"--exclude={mount.path}/home/*/.npm", code=2).stderr
    assert "write '/home/*/.npm'" in said
    repository.offsite(cluster, "enable", "--no-timer", f"--exclude=/\\{str(mount.path)[1:]}/home")


def test_delete_deletes_nothing_without_the_record_of_exclusions(cluster, repository):
    put(cluster, SAVED | LEFT_OUT)
    repository.offsite(cluster, "run", *OPTIONS)
    with repository.rewriting() as tree:
        (tree / "kvfs/exclusions").write_text("")
    put(cluster, {"home/ada/notes": b"changed"})
    assert "which paths the backup leaves out" in repository.offsite(cluster, "restore", "--delete", code=1).stderr
    assert stored(cluster) == SAVED | LEFT_OUT


def test_a_release_that_ignores_the_new_tags_deletes_nothing(cluster, repository):
    put(cluster, SAVED | LEFT_OUT)
    repository.offsite(cluster, "run", *OPTIONS)
    new = [tag for tag in repository.snapshots()[-1]["tags"] if tag.startswith(("exclu", "included"))]
    repository.restic("tag", "--remove", ",".join(new), "latest")
    assert "nothing was restored" in repository.offsite(cluster, "restore", "--delete", code=1).stderr
    assert "deletes nothing" in repository.offsite(cluster, "restore", "--delete", "--salvage", code=1).stderr
    assert stored(cluster) == SAVED | LEFT_OUT


def test_links_hidden_keys_and_odd_tags_are_saved(cluster, mount, repository):
    (mount.path / "a.tmp").write_bytes(b"linked")
    os.link(mount.path / "a.tmp", mount.path / "b")
    (mount.path / "fifo").mkdir()
    os.mkfifo(mount.path / "fifo/CACHEDIR.TAG")
    files = {"fifo/f": b"f", "both": b"hidden", "both/in": b"in", "files/kvfs": b"only below the root"}
    for key, data in files.items():
        cluster.http("PUT", f"/kv/{key}", data)
    repository.offsite(cluster, "run", "--exclude=*.tmp", "--exclude=both/*", "--exclude=files/b", "--exclude=keys",
                       "--exclude=/kvfs", "--exclude-caches")
    repository.offsite(cluster, "restore", "--into=back")
    del files["both/in"]
    assert stored(cluster, "back/") == files | {"b": b"linked", "fifo/CACHEDIR.TAG": b""}


def test_restic_and_the_manifest_leave_out_the_same_files(cluster, repository):
    names = ["a", "b", "ab", "é", "a*", "[a]", "!a", "€b"]
    globs = ["a", "b", "*", "?", "??", "*b", "a*", "[a-b]", "[^a]", "[à-ü]", r"a\*", r"\[a]", r"\!a", "**", "**", "*??"]
    rng = random.Random(1)
    put(cluster, {"/".join([*rng.choices(names, k=rng.randrange(4)), "end", rng.choice(names)]): b"x"
                  for _ in range(150)} | {"always/saved": b"x"})
    sizes = set()
    for _ in range(6):
        patterns = [rng.choice(["", "", "/", "!", "!/"])
                    + "/".join(rng.sample([*rng.choices(globs, k=rng.randrange(1, 4)), rng.choice("ab")], k=2)
                               + rng.choices([*globs, "end"], k=rng.randrange(3))) for _ in range(4)]
        repository.offsite(cluster, "run", *(f"--exclude={pattern}" for pattern in [*patterns, "a/**/end/**/b"]),
                           "--exclude=!/always")
        saved = files_in_restic(repository)
        assert saved == files_in_manifest(repository), patterns
        sizes.add(len(saved))
    assert len(sizes) >= 4


def test_bad_exclusions_are_refused(cluster, repository):
    for pattern, cause in [("", "needs a name"), ("/**", "needs a name"), ("a[", "must begin a class"),
                           ("[a-]", "must begin a class"), ("a\\/b", "lone"), ("./a", "without . and .."),
                           ("**/a/**/b/**/c/**", "at most 3")]:
        said = repository.offsite(cluster, "enable", "--no-timer", "--exclude=ok", "--exclude", pattern, code=2).stderr
        assert f"--exclude '{pattern}': " in said and cause in said
    assert "over 4096 bytes" in repository.offsite(cluster, "run", *["--exclude=" + "a" * 99] * 41, code=2).stderr
    put(cluster, {"d/a": b"a"})
    assert "leave no file to save" in repository.offsite(cluster, "run", "--exclude=d/*", code=1).stderr
    assert repository.backups() == []
