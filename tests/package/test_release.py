"""A release's package and archive replace the last release on minimal Debian systems, and serve a mixed cluster.

KVTEST_RELEASE names a directory from packaging/release.sh. Otherwise repack.sh makes the files from the build."""
import os
import pathlib
import platform
import re
import shutil
import socket
import sys
import types

import pytest

import dataset
import plan
from containers import run
from kvtest import BUILD, ROOT, eq, need_fuse, need_programs, need_root, unavailable
from minimal import System
from mixed import Mixed
from release import PREVIOUS
from sources import version

pytestmark = pytest.mark.root

on_each_system = pytest.mark.parametrize("system", ["12", "13", pytest.param("unstable", marks=pytest.mark.soak)],
                                         indirect=True)
BUILD_PATHS = "node/kvnode", "fs/kvfs", "ctl/kvctl"
CSI_PROGRAMS = "kvfs-csi-plugin", "kvfs-csi-provisioner", "kvfs-csi-volumes"
# The default build needs these. A later Debian has them only if it was upgraded from 12.
OLD_LIBRARIES = "librocksdb7.8 libhiredis0.14 libfuse3-3"
LINKED = {"kvnode": ["RocksDB", "Snappy", "LZ4", "zlib", "bzip2", "hiredis", "ISA-L"], "kvfs": ["libfuse"],
          "kvctl": [], **dict.fromkeys(CSI_PROGRAMS, ["protobuf-c"])}
OTHER_ROCKSDB = "tests/compat/test_other_rocksdb.py"
CONFIG = "/etc/kvfs/cluster.json"


@pytest.fixture(scope="module", autouse=True)
def host():
    need_root()
    need_fuse()
    if platform.freedesktop_os_release().get("VERSION_CODENAME") != "bookworm":
        unavailable("Debian 12, on which releases are built")
    need_programs("mmdebstrap", "dh", "jq")


def repack(build, directory, *words):
    run(ROOT / "tests/package/repack.sh", build, directory, *words, timeout=3600)
    return directory


@pytest.fixture(scope="module")
def new(tmp_path_factory):
    """The release's files for this architecture: kvfs, kvfs-csi, and the archive."""
    given = os.environ.get("KVTEST_RELEASE")
    directory = pathlib.Path(given) if given else repack(BUILD, tmp_path_factory.mktemp("new"), "portable")
    architecture = run("dpkg", "--print-architecture").strip()
    return [*(directory / f"{name}_{version()}_{architecture}.deb" for name in ("kvfs", "kvfs-csi")),
            directory / f"kvfs-{version()}-linux-{architecture}.tar.gz"]


@pytest.fixture(scope="module")
def unpacked(new, tmp_path_factory):
    """The directory /usr of the packages. The programs are also at their paths in a build, as the tutorial needs."""
    directory = tmp_path_factory.mktemp("unpacked")
    for package in new[:2]:
        run("dpkg-deb", "--extract", package, directory)
    for path in (directory / "usr" / path for path in BUILD_PATHS):
        path.parent.mkdir()
        path.hardlink_to(directory / "usr/bin" / path.name)
    return directory / "usr"


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    """The last release's packages, as built on Debian 12, with OLD_LIBRARIES."""
    directory = repack(PREVIOUS.build(*(f"csi/{name}" for name in CSI_PROGRAMS)), tmp_path_factory.mktemp("old"))
    with System("12", tmp_path_factory.mktemp("system")) as system:
        system.sh(f"cd /tmp; apt-get download {OLD_LIBRARIES}")
        for package in system.root.glob("tmp/*.deb"):
            shutil.copy(package, directory)
    return list(directory.glob("*.deb"))


@pytest.fixture
def system(request, new, old, tmp_path):
    with System(request.param, tmp_path) as made:
        made.receive("old", old)
        made.receive("new", new)
        made.sh("cd /new; tar -xf *.tar.gz --strip-components=1")
        yield made


class Site(Mixed):
    """Node 1 and a mount run the programs that the system has installed. The other nodes run the last release."""

    def __init__(self, system, **kw):
        super().__init__(PREVIOUS.build(), start=False, **kw)
        self.system, self.mounted = system, types.SimpleNamespace(path=system.root / "mnt/kv")
        self.data_dir(1).symlink_to(system.root / "var/lib/kvfs/node-1")

    def command(self, i, extra=()):
        is_open = "env", "KVNODE_OPEN=1"  # for the mount of another user
        if i != 1:
            return [*is_open, *super().command(i, extra)]
        return [*self.system.prefix, *is_open,
                "kvnode", "--config", CONFIG, "--id", "node-1", "--data", "/var/lib/kvfs/node-1"]

    def fill(self):
        """Returns the description of the data."""
        self.system.receive("etc/kvfs", [self.config_path])
        self.system.sh("mkdir -p /var/lib/kvfs /mnt/kv")
        self.start()
        dataset.populate(self)
        self.mount_in_system()
        eq(self.versions(), [PREVIOUS.name] * 2)
        dataset.check_files(self.mounted, expected := dataset.describe(self))
        return expected

    def mount_in_system(self):
        # Only for 0.11.0: without default_permissions its mount cannot be reloaded.
        self.system.sh(f"mount -t fuse.kvfs -o hard,restart,default_permissions {CONFIG} /mnt/kv")

    def versions(self):
        return [self.http("GET", "/health").json()["version"], self.system.sh("cat /mnt/kv/.kvfs/version")]

    def start_mixed(self, expected):
        """Node 1 first runs alone, so no repair can hide a loss. Node 3 stays down, so every quorum is mixed."""
        self.start(1)
        dataset.check_replica(self, 1, expected)
        self.check_stores_kept()
        self.start(2)

    def check_service(self, expected):
        eq(self.versions(), [version()] * 2)
        dataset.check_files(self.mounted, expected)
        data = os.urandom(3 << 20)
        (self.mounted.path / "written").write_bytes(data)
        assert self.http("GET", "/kv/written", node=2).body == data
        assert self.system.sh(f"""kvctl --config {CONFIG} backup /tmp/backup.tar >&2
            kvctl verify /tmp/backup.tar >&2
            rm /mnt/kv/written
            kvctl --config {CONFIG} restore --overwrite /tmp/backup.tar >&2
            install -d -o nobody /mnt/user
            setpriv --reuid=nobody --regid=nogroup --clear-groups sh -ec '
                kvfs {CONFIG} /mnt/user -o hard; sha256sum </mnt/user/written; fusermount3 -u /mnt/user'
            """).split()[0] == dataset.digest(data)
        # libmicrohttpd 1.0 would redirect this, unless kvnode has noticed that version.
        with socket.create_connection((self.host(1), self.port(1)), 60) as connection:
            connection.sendall(b"PUT /kv/a b HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n")
            assert connection.makefile("rb").readline().split()[1:2] in ([b"400"], [])

    def shut_down(self):
        self.system.sh("umount /mnt/kv")
        assert set(self.stop()) == {0}


def state_of(system, directories):
    """Any change shows in a ctime. Inode numbers would not do: an overlay's directories get new ones when evicted."""
    return system.sh(f"find {directories} -printf '%p %m %U %s %C@\\n' | sort")


def kept_state(system):
    return state_of(system, f"{CONFIG} /var/lib/kvfs/node-1")


def test_the_programs_name_their_libraries_and_have_their_licenses(unpacked):
    for program, libraries in LINKED.items():
        first, *others = run(unpacked / "bin" / program, "--version").splitlines()
        assert first == f"{program} {version()}"
        assert [re.fullmatch(r"(\S+) \d+(\.\d+)+", line)[1] for line in others] == libraries
    licenses = unpacked / "share/doc/kvfs/licenses"
    libraries = {name for names in LINKED.values() for name in names}
    assert [name for name in libraries if name not in (licenses / "README").read_text()] == []
    assert len(list(licenses.glob("*.txt"))) == len(libraries)
    assert "LESSER GENERAL PUBLIC" in (licenses / "LGPL-2.1").read_text()


@pytest.mark.parametrize("program", LINKED)
def test_a_program_takes_any_libcurl_and_lends_it_no_compressor(unpacked, program):
    symbols = run("objdump", "--dynamic-syms", unpacked / "bin" / program)
    assert "curl_easy_init" in symbols and "CURL_OPENSSL" not in symbols
    assert re.findall(r" \.text\s.* ((?:inflate|deflate|ZSTD_|LZ4_|BZ2_)\w*)", symbols) == []


def test_the_programs_need_nothing_that_only_debian_has(unpacked):
    run(ROOT / "packaging/portable/check-imports.sh", *(unpacked / "bin" / program for program in LINKED))


@pytest.mark.parametrize("page", ["README.md", "docs/operations/deploy.md"])
def test_the_download_names_the_oldest_glibc_and_libstdcxx(unpacked, page):
    symbols = run("objdump", "--dynamic-syms", *(unpacked / "bin" / program for program in LINKED))
    glibc, glibcxx = (max(re.findall(rf"\b{name}_([\d.]+)", symbols), key=lambda text: [*map(int, text.split("."))])
                      for name in ("GLIBC", "GLIBCXX"))
    assert re.findall(r"need glibc (\S+) and the libstdc\+\+ of GCC \d+ \(`GLIBCXX_(\S+)`\)",
                      (ROOT / page).read_text()) == [(glibc, glibcxx)]


def run_tests_with(unpacked, *words):
    programs = {os.path.basename(path).upper(): str(unpacked / path) for path in BUILD_PATHS}
    run(sys.executable, "-m", "pytest", *words, cwd=ROOT, env=os.environ | programs, timeout=3600)


def test_the_programs_pass_the_default_run_and_open_older_stores(unpacked):
    scripts = [f"tests/{test}" for test in plan.DEFAULT if test.endswith(".py")]
    with_hiredis = f"tests/compat/test_redis_fixtures.py::test_the_stores_open_whole[{PREVIOUS.name}-redis]"
    run_tests_with(unpacked, "-m", "not soak", *scripts, with_hiredis, OTHER_ROCKSDB)


@pytest.mark.soak
def test_a_store_passes_between_the_programs_and_a_build_on_debian_13(unpacked):
    run_tests_with(unpacked, "-m", "soak", OTHER_ROCKSDB)


@on_each_system
def test_the_package_upgrades_the_last_release(system, make_cluster):
    system.sh("apt-get install --simulate /new/*.deb")  # without what the old package brings
    system.sh("apt-get install /old/*.deb; apt-mark auto " + OLD_LIBRARIES)
    site = make_cluster(Site, system=system)
    expected = site.fill()

    # Until the version is raised, apt does not take the new package for a later one.
    forced = "--reinstall --allow-downgrades" if version() == PREVIOUS.name else ""
    system.sh(f"apt-get install --autoremove {forced} /new/*.deb")
    assert not re.search("librocksdb|libhiredis|libisal|libprotobuf", system.sh("ldconfig -p"))
    system.sh("kvfs --reload /mnt/kv")
    assert set(site.stop()) == {0}
    site.start_mixed(expected)
    site.check_service(expected)
    for program in CSI_PROGRAMS:
        system.sh(f"LD_BIND_NOW=1 {program} --version")

    site.shut_down()
    before = kept_state(system)
    system.sh("dpkg --purge kvfs kvfs-csi")
    assert kept_state(system) == before


def refusal(system, command="/new/install.sh"):
    """Returns the message of an installation that must fail without a change."""
    before = state_of(system, "/etc /usr/local /usr/sbin")
    done = system.attempt(command)
    assert done.returncode == 1 and state_of(system, "/etc /usr/local /usr/sbin") == before, done
    return done.stderr


def check_installed_archive(system):
    system.sh("""id kvfs; cd /usr/local
        test -x /sbin/umount.fuse.kvfs -a -x lib/systemd/system-generators/kvfs-generator
        test -s share/man/man1/kvfs.1.gz -a -s share/bash-completion/completions/kvctl""")
    started = system.sh(r"sed -n 's/^Exec[A-Za-z]*=\([^ ]*kv[^ ]*\).*/\1/p' /usr/local/lib/systemd/system/*").split()
    assert "/usr/local/bin/kvnode" in started
    assert [path for path in started if not os.access(f"{system.root}{path}", os.X_OK)] == []


@on_each_system
def test_the_archive_replaces_the_last_release(system, make_cluster):
    assert re.search(r"install these libraries first: .*libcurl\.so\.4.*libmicrohttpd\.so\.12", refusal(system))
    system.sh("apt-get install /old/kvfs_*.deb /old/lib*.deb passwd systemd-standalone-sysusers")
    site = make_cluster(Site, system=system)
    expected = site.fill()
    assert "/usr/bin/kvnode exists" in refusal(system)
    site.shut_down()
    system.sh("dpkg --purge kvfs librocksdb7.8 libhiredis0.14; userdel kvfs")
    before = kept_state(system)

    assert system.sh("""mount -t tmpfs -o size=4M tmpfs /usr/local
        /new/install.sh 2>&1 | tail -n 2; find /usr/local ! -type d
        umount /usr/local""") == "install.sh: cannot write to /usr/local\nNothing was changed."
    system.sh("/new/install.sh")
    assert kept_state(system) == before
    check_installed_archive(system)
    site.start_mixed(expected)
    site.mount_in_system()

    # An upgrade under running programs, to an archive that lacks a file. This time useradd must create the user.
    system.sh("""dpkg --purge systemd-standalone-sysusers; userdel kvfs
                 rm /new/files/share/doc/kvfs/index.md; test -e /usr/local/share/doc/kvfs/index.md
                 /new/install.sh install; test ! -e /usr/local/share/doc/kvfs/index.md
                 kvfs --reload /mnt/kv""")
    check_installed_archive(system)
    site.check_service(expected)

    assert "unmount these first: /mnt/kv" in refusal(system, "/usr/local/libexec/kvfs/install.sh remove")
    site.shut_down()
    before = kept_state(system)
    system.sh("/usr/local/libexec/kvfs/install.sh remove")
    assert kept_state(system) == before
    assert system.sh("find /usr/local /sbin/ -name '*kv*' -o -path '/usr/local/*' -type f") == ""


@pytest.mark.parametrize("system", ["12"], indirect=True)
def test_the_archive_refuses_a_system_that_cannot_run_it(system):
    def faking(program, script):
        system.sh(f"rm -rf /fake; mkdir /fake; echo '{script}' >/fake/{program}; chmod +x /fake/*")
        return refusal(system, "PATH=/fake:$PATH /new/install.sh")

    assert re.search(r"needs glibc 2\.3\d or later, but this system has glibc 2\.9",
                     faking("getconf", "echo glibc 2.9"))
    assert "has no glibc" in faking("getconf", "exit 1")
    assert "this machine is riscv64" in faking("uname", "echo riscv64")
    assert "as root" in refusal(system, "setpriv --reuid=nobody /new/install.sh")
    assert "has not installed kvfs" in refusal(system, "/new/install.sh remove")
