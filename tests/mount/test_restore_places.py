"""No restore hides a file behind a directory, or a directory's symlink. Imports are as with tar in other ways too."""
import io
import json
import os
import pathlib
import random
import re
import subprocess
import tarfile

import pytest

from clusters.keys import delete, get, put_each
from clusters.tokens import TokenCluster
from features.backups import tar_of
from features.offsite import keys_of
from features.offsite_fixtures import empty_repository, one_node, own_repository  # noqa: F401
from kvctl import KVCTL, kvctl
from kvtest import eq

pytestmark = pytest.mark.root


def tar(*args, **how):
    return subprocess.run(["tar", *args], stdin=subprocess.DEVNULL, capture_output=True, check=True, **how).stdout


@pytest.fixture(name="save", params=["archive", "snapshot", "offsite"])
def saver(request, cluster):
    """save() makes a backup, and returns a function that restores it."""
    def save():
        if request.param == "archive":
            archive = kvctl(cluster, "backup", "-").stdout
            return lambda *options, code=0: kvctl(cluster, "restore", "-", *options, input=archive, code=code)
        if request.param == "snapshot":
            kvctl(cluster, "snapshot", "create", "s")
            return lambda *options, code=0: kvctl(cluster, "snapshot", "restore", "s", "--yes", code=code,
                                                  *(o for o in options if o not in ("--overwrite", "--delete")))
        repository = request.getfixturevalue("repository")
        repository.offsite(cluster, "run")
        return lambda *options, code=0: repository.offsite(cluster, "restore", *options, code=code)
    save.kind = request.param
    return save


# --- names of another type ---

@pytest.mark.parametrize("options", [[], ["--overwrite"], ["--delete"], ["--dry-run"]])
def test_one_file_is_not_restored_through_a_symlink(cluster, mount, save, options):
    data, moved = mount.path / "app/data", mount.path / "big/data"
    data.mkdir(parents=True)
    moved.parent.mkdir()
    for name in "report", "b", "c":
        (data / name).write_text(name)
    restore = save()
    data.rename(moved)
    data.symlink_to("../big/data")
    (data / "report").unlink()
    before = keys_of(cluster)
    said = restore("--path=app/data/report", *options, code=1).stderr
    assert "'app/data/report': the key would hide a symlink" in os.fsdecode(said)
    eq(keys_of(cluster), before)


def test_a_file_is_not_hidden_by_a_restored_directory(cluster, save):
    put_each(cluster, "d/x/f")
    restore = save()
    delete(cluster, "d/x/f")
    put_each(cluster, "d/x")
    assert "'d/x' is a file" in os.fsdecode(restore("--path=d/x/f", "--overwrite", code=1).stderr)
    eq(keys_of(cluster), ["d/x"])
    restore("--path=d", "--delete")
    eq(keys_of(cluster), ["d/x/f"])


def test_a_restored_file_is_not_hidden_by_a_directory(cluster, save):
    put_each(cluster, "d/x", "d/y")
    restore = save()
    delete(cluster, "d/x")
    put_each(cluster, "d/x/new")
    if save.kind != "snapshot":
        restore("--path=d", code=5)
        assert "refused 'd/x'" in os.fsdecode(restore("--path=d", "--overwrite", code=1).stderr)
        eq(keys_of(cluster), ["d/x/new", "d/y"])
    restore("--path=d", "--delete")
    eq(keys_of(cluster), ["d/x", "d/y"])


@pytest.mark.parametrize("value", [b"", b"text"])
@pytest.mark.parametrize("lost", [["d/x"], ["d/x/f"], ["d/x", "d/x/f"]])
def test_a_backup_brings_back_the_hidden_key_that_it_had(cluster, save, lost, value):
    put_each(cluster, "d/x", "d/x/f", value=value)
    restore = save()
    delete(cluster, *lost)
    restore("--path=d", code=0 if save.kind == "snapshot" or len(lost) == 2 else 5)
    eq(keys_of(cluster), ["d/x", "d/x/f"])


def test_a_file_is_withdrawn_if_delete_leaves_its_directory(cluster):
    put_each(cluster, "x/uncovered")
    done = kvctl(cluster, "restore", "-", "--delete", "--json", input=tar_of(("x", b"file"), ("y", b"")), code=1)
    assert b"refused 'x'" in done.stderr
    eq([json.loads(done.stdout)[field] for field in ("keys", "refused")], [1, 1])
    eq(keys_of(cluster), ["x/uncovered", "y"])


def test_names_are_found_among_many_keys_in_any_order(cluster):
    names = [f"d/{n:04}" for n in range(3000)]
    kvctl(cluster, "restore", "-", input=tar_of(*((name + "/f" * (n % 100 == 0), b"") for n, name in enumerate(names))))
    before, directories = keys_of(cluster, "d/0"), names[::100]
    random.Random(1).shuffle(names)
    done = kvctl(cluster, "restore", "-", "--overwrite", "--dry-run", input=tar_of(*((name, b"") for name in names)),
                 code=1)
    eq(sorted(set(names) - set(done.stdout.decode().split())), directories)
    eq(keys_of(cluster, "d/0"), before)


def test_a_token_needs_to_see_only_its_own_prefix(make_cluster):
    cluster = make_cluster(TokenCluster, n=1, rf=1, store="memory")
    cluster.start()
    cluster.create("team", "--prefix=org/team/")
    token = f"--token-file={cluster.file('team')}"
    kvctl(cluster, token, "restore", "-", input=tar_of(("org/team/x", b"file")))
    done = kvctl(cluster, token, "restore", "-", input=tar_of(("org/team/x/f", b""), ("org/team/y", b"")), code=1)
    assert b"refused 'org/team/x/f'" in done.stderr and b"Restored 1 key" in done.stdout


def test_looking_for_names_takes_a_request_for_each_page_of_keys(cluster):
    def n_requests():
        text = cluster.http("GET", "/metrics").body.decode()
        return sum(map(int, re.findall(r'^kvfs_http_requests_total{route="replica".* (\d+)$', text, re.M)))

    archive = tar_of(*((f"d/{n:04}/f", b"") for n in range(2000)))
    kvctl(cluster, "restore", "-", input=archive)
    before = n_requests()
    kvctl(cluster, "restore", "-", input=archive, code=5)
    assert 4 <= n_requests() - before <= 20


# --- archives ---

def test_a_file_that_is_continued_from_another_volume_is_refused(cluster, tmp_path):
    (tmp_path / "d").mkdir()
    (tmp_path / "d/big").write_bytes(whole := random.randbytes(600_000))
    (tmp_path / "d/last").write_text("last")
    tar("--format=gnu", "--sort=name", "-M", "-L400", "-c", "-f1.tar", "-f2.tar", "d", cwd=tmp_path)
    put_each(cluster, "d/big", value=whole)
    kvctl(cluster, "restore", "--overwrite", tmp_path / "1.tar", code=1)
    for command in ["verify"], ["restore"], ["restore", "--overwrite"]:
        assert b"'d/big': it is continued" in kvctl(cluster, *command, tmp_path / "2.tar", code=1).stderr
    assert (get(cluster, "d/big"), get(cluster, "d/last")) == (whole, b"last")


def test_imported_files_inherit_a_default_acl(cluster, make_mount, tmp_path):
    team = make_mount().path / "team"
    team.mkdir()
    subprocess.run(["setfacl", "-m", "d:u:61001:rx", team], check=True)
    (tmp_path / "team/new").mkdir(parents=True)
    (tmp_path / "team/exact").mkdir()
    subprocess.run(["setfacl", "-m", "u:7:rx", tmp_path / "team/exact"], check=True)
    for name in "f", "new/f", "exact/f":
        (tmp_path / "team" / name).touch(0o640)
    kvctl(cluster, "restore", "-", input=tar("-c", "--acls", "team/f", "team/new", "team/exact", cwd=tmp_path))
    team = make_mount().path / "team"
    acls = {name: subprocess.check_output(["getfacl", "-ne", team / name], text=True)
            for name in ("f", "new/f", "exact/f")}
    eq([name for name, acl in acls.items() if "user:61001:r-x\t#effective:r--" in acl], ["f", "new/f"])
    assert "61001" not in acls["exact/f"]


def test_a_later_member_replaces_a_hard_link_of_the_same_run(cluster, tmp_path):
    for directory in tmp_path / "d", tmp_path / "e":
        directory.mkdir()
        (directory / "a").write_text("old")
        os.link(directory / "a", directory / "b")
    kvctl(cluster, "restore", "-", input=tar("-c", "d", "d/a", "d/b", cwd=tmp_path))
    tar("--sort=name", "-cf", "e.tar", "e", cwd=tmp_path)
    (tmp_path / "e/b").unlink()
    (tmp_path / "e/b").write_text("new")
    tar("-rf", "e.tar", "e/b", cwd=tmp_path)
    kvctl(cluster, "restore", tmp_path / "e.tar")
    eq([get(cluster, key) for key in ("d/a", "d/b", "e/a", "e/b")], [b"old", b"old", b"old", b"new"])


def test_a_backup_with_renamed_members_stores_nothing(cluster):
    put_each(cluster, "team/a")
    saved, renamed = kvctl(cluster, "backup", "--prefix=team/", "-").stdout, io.BytesIO()
    put_each(cluster, "team/a", value=b"live")
    with tarfile.open(fileobj=io.BytesIO(saved)) as old, \
            tarfile.open(fileobj=renamed, mode="w", format=tarfile.PAX_FORMAT) as new:
        for member in old:
            data = old.extractfile(member)
            member.name = f"rescued/{member.name}"
            member.pax_headers.pop("path", None)
            new.addfile(member, data)
    said = kvctl(cluster, "restore", "--overwrite", "-", input=renamed.getvalue(), code=1).stderr
    assert b"'rescued/team/a' was saved as 'team/a'" in said
    eq((keys_of(cluster), get(cluster, "team/a")), (["team/a"], b"live"))


@pytest.mark.parametrize("block", [10240, 1 << 20, 999])
def test_a_backup_may_be_padded_with_zeros(cluster, tmp_path, block):
    put_each(cluster, "d/a", "d/b", value=b"the text")
    saved = kvctl(cluster, "backup", "-").stdout
    (tmp_path / "padded").write_bytes(padded := saved + bytes(-len(saved) % block))
    delete(cluster, "d/a", "d/b")
    kvctl(None, "verify", "-", input=padded)
    damaged = padded.replace(b"the text", b"the test", 1)
    assert b"damaged keys: 1" in kvctl(None, "verify", "-", input=damaged, code=1).stderr
    kvctl(None, "verify", "-", input=padded + b"x", code=1)
    kvctl(cluster, "restore", tmp_path / "padded")
    eq(keys_of(cluster), ["d/a", "d/b"])
    kvctl(cluster, "restore", "-", input=tar_of(("inner.tar", saved)))  # ends in a trailer and zeros too
    eq(get(cluster, "inner.tar"), saved)


def test_a_header_that_is_too_large_for_libarchive_is_not_called_corrupt():
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.PAX_FORMAT) as archive:
        photos = tarfile.TarInfo("photos")
        photos.type = tarfile.DIRTYPE
        names = "".join(f"NIMG_2026_01_05_{n:08}_thumbnail_large.jpeg\0" for n in range(26000))
        photos.pax_headers = {"GNU.dumpdir": names + "\0"}
        archive.addfile(photos)
    done = subprocess.run([KVCTL, "verify", "-"], input=out.getvalue(), capture_output=True, check=False)
    assert done.returncode == 0 or (b"over 1 MiB" in done.stderr and b"--format=gnu" in done.stderr), done.stderr


def test_times_before_1970_are_exact_and_those_after_2262_are_reported(cluster, mount):
    times, out = {"a": "-1.75", "b": "-0.5", "c": "-86400", "late": "10413792000"}, io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.PAX_FORMAT) as archive:
        for name, text in times.items():
            member = tarfile.TarInfo(f"d/{name}")
            member.pax_headers = {"mtime": text}
            archive.addfile(member)
    said = kvctl(cluster, "restore", "-", input=out.getvalue(), code=5).stderr
    assert b"'d/late': cannot restore a time" in said and said.count(b"cannot restore") == 1
    eq([(mount.path / "d" / name).stat().st_mtime_ns for name in "abc"], [-1_750_000_000, -500_000_000, -86400 * 10**9])


def test_a_backup_holds_the_links_of_a_file_only_once(cluster, tmp_path):
    def peak_kib(prefix):
        command = [KVCTL, "--config", cluster.config_path, "backup", f"--prefix={prefix}", "-"]
        env = {**os.environ, "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":quarantine_size_mb=0"}
        with subprocess.Popen(command, stdout=subprocess.PIPE, env=env) as backup:
            backup.stdout.read(1)  # it has its first page, and waits for the pipe
            status = pathlib.Path(f"/proc/{backup.pid}/status").read_text()
            backup.stdout.read()
        eq(backup.returncode, 0)
        return int(re.search(r"VmHWM:\s*(\d+)", status)[1])

    n = 2000
    with tarfile.open(tmp_path / "links.tar", "w") as archive:
        for i in range(n):
            link = tarfile.TarInfo(f"links/{i}")
            link.type, link.linkname = (tarfile.LNKTYPE, "links/0") if i else (tarfile.REGTYPE, "")
            archive.addfile(link)
            archive.addfile(tarfile.TarInfo(f"files/{i}"))
    kvctl(cluster, "restore", tmp_path / "links.tar")
    assert peak_kib("links/") - peak_kib("files/") < 8 * n * 1000 / 1024 / 2  # a page has 1000 names
