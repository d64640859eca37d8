"""The package, the archive and `meson install` notice each other, and leave units that systemd finds at boot.

Each test installs into an overlay of this system, in its own mount namespace. The package and the archive have the
real scripts and units, but stand-ins for the programs; test_release.py has the real ones."""
import os
import re
import subprocess

import pytest

from kvtest import BUILD, KVNODE, ROOT, need_programs

PACKAGE, ARCHIVE = "dpkg -i /given/kvfs.deb", "/given/kvfs-0-*/install.sh"
SOURCE = f"script -qec 'meson install -C {BUILD} --no-rebuild --quiet' /dev/null"  # on a terminal
REMOVE_ARCHIVE = "/usr/local/libexec/kvfs/install.sh remove"
SEPARATE_USR_LOCAL = "mount -t tmpfs tmpfs /usr/local"
UNITS = sorted(path.name.removesuffix(".in") for path in (ROOT / "packaging/systemd").iterdir()
               if re.search(r"\.(service|target)", path.name))
ENV = {"PATH": f"/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:{os.environ['PATH']}"}
MAKE_PACKAGES = r"""
mkdir -p kvfs/DEBIAN kvfs/usr/bin kvfs/usr/libexec/kvfs kvfs/usr/lib/sysusers.d kvfs/usr/share/man/man1 \
    kvfs/usr/lib/systemd/system kvfs/usr/lib/systemd/system-generators csi/DEBIAN csi/usr/share/doc/kvfs-csi
from=$1/packaging/systemd
for program in kvnode kvfs kvctl; do
    printf '#!/bin/sh\necho stand-in\n' | install /dev/stdin kvfs/usr/bin/$program
done
echo page | gzip >kvfs/usr/share/man/man1/kvfs.1.gz
install -D -t kvfs/usr/sbin "$1/packaging/umount.fuse.kvfs"
install -D -t kvfs/usr/share/kvfs/monitoring "$1/packaging/monitoring/alerts.yml"
install "$from/kvfs-move-failovers" kvfs/usr/libexec/kvfs
install "$from/kvfs-generator" kvfs/usr/lib/systemd/system-generators
cp "$from/sysusers.conf" kvfs/usr/lib/sysusers.d/kvfs.conf
for unit in "$from"/*.service* "$from"/*.target; do
    sed 's|@bindir@|/usr/bin|; s|@helperdir@|/usr/libexec/kvfs|' "$unit" \
        >"kvfs/usr/lib/systemd/system/$(basename "$unit" .in)"
done
install "$1/debian/postinst" "$1/debian/prerm" "$1/debian/postrm" kvfs/DEBIAN
for name in kvfs csi; do
    printf '%s\n' "Package: $name" 'Version: 0' "Architecture: $(dpkg --print-architecture)" 'Maintainer: none' \
        'Description: test' >$name/DEBIAN/control
    [ $name = kvfs ] || echo 'Depends: libc6 (>= 2.36)' >>$name/DEBIAN/control
    dpkg-deb -Znone --build $name $name.deb
done
"$1/packaging/portable/archive.sh" . kvfs.deb csi.deb
tar -xf kvfs-0-*.tar.gz
"""
# The overlay hides this machine's mounts, and so its systemd. The build gets one too, because meson logs there.
ENTER = """
mount -t tmpfs tmpfs "$1"; cd "$1"; mkdir root
overlay() {
    mkdir -p "$1.upper" "$1.work" "root$2"
    mount -t overlay -o "lowerdir=$2,upperdir=$1.upper,workdir=$1.work" overlay "root$2"
}
overlay system /; overlay source "$3"; overlay build "$4"
mkdir root/given; mount --bind "$2" root/given; mount --rbind /dev root/dev; mount --rbind /proc root/proc
mount -t tmpfs tmpfs root/run
mkdir -p root/etc/systemd/system; : >root/var/lib/dpkg/status
chroot root sh -c 'rm -rf /usr/bin/kvnode /usr/local/bin/kv* /usr/local/*/kvfs /usr/local/lib/systemd \
    /etc/systemd/system*/kv* /etc/systemd/system/*/kv* /var/lib/dpkg/updates/*; : >/etc/fstab'
echo ready; read -r _
"""


@pytest.fixture(scope="module")
def given(tmp_path_factory):
    need_programs("dpkg-architecture", "script", "systemd-analyze")
    directory = tmp_path_factory.mktemp("given")
    subprocess.run(["sh", "-ec", MAKE_PACKAGES, "-", ROOT], cwd=directory, check=True, umask=0o022)
    return directory


@pytest.fixture
def sh(given, tmp_path):
    """Runs a script in the test's system, checks its exit code, and returns all that it printed."""
    def run(script, code=0):
        done = subprocess.run(["nsenter", "--mount", f"--target={holder.pid}", "chroot", tmp_path / "root", "sh", "-ec",
                               script], env=ENV, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, timeout=300, check=False)
        assert done.returncode == code, done.stdout
        return done.stdout

    with subprocess.Popen(["unshare", "--mount", "sh", "-ec", ENTER, "-", tmp_path, given, ROOT, BUILD],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as holder:
        assert holder.stdout.readline() == "ready\n"
        yield run


def started_at_boot(sh):
    """Returns the program of a node's unit, as systemd finds it before it mounts a separate /usr/local."""
    dump = sh("""unshare --mount sh -c '! mountpoint -q /usr/local || umount /usr/local
                 SYSTEMD_LOG_LEVEL=debug systemd-analyze verify --man=no --generators=no kvnode@a.service || true'""")
    return set(re.findall(r"Command Line: (\S+/kvnode) ", dump))


@pytest.mark.root
@pytest.mark.parametrize("way, prefix", [(PACKAGE, "/usr"), (ARCHIVE, "/usr/local"), (SOURCE, "/usr/local")],
                         ids=["package", "archive", "source"])
def test_an_installation_and_its_upgrade_warn_of_nothing(sh, way, prefix):
    assert not re.search("kvfs: warning|from source", sh(f"{way}; {way}"))
    assert started_at_boot(sh) == {f"{prefix}/bin/kvnode"}
    assert sh("find /etc/systemd -name 'kv*'") == ""


@pytest.mark.root
@pytest.mark.parametrize("layout", ["true", SEPARATE_USR_LOCAL], ids=["one_file_system", "separate"])
@pytest.mark.parametrize("way", [ARCHIVE, SOURCE], ids=["archive", "source"])
def test_the_package_names_a_command_that_removes_what_shadows_it(sh, way, layout):
    sh(f"{layout}; {way}; touch /usr/local/bin/kvfs-my-script")
    said = sh(PACKAGE)
    assert "an installation in /usr/local comes before this package" in said
    sh(re.search(r"^    (\S.*?)( && systemctl daemon-reload)?$", said, re.M)[1])
    assert sh("command -v kvnode; command -v kvfs; command -v kvctl; ls /sbin/umount.fuse.kvfs").split() == [
        "/usr/bin/kvnode", "/usr/bin/kvfs", "/usr/bin/kvctl", "/sbin/umount.fuse.kvfs"]
    assert started_at_boot(sh) == {"/usr/bin/kvnode"}
    assert sh("find /etc/systemd /usr/local/bin /usr/local/lib/systemd /usr/local/share/man -name 'kv*'").split() == [
        "/usr/local/bin/kvfs-my-script"]
    assert "kvfs: warning" not in sh(f"ln -s /usr/bin/kvctl /usr/local/bin; {PACKAGE}")


@pytest.mark.root
def test_the_package_is_noticed(sh):
    sh(PACKAGE)
    assert "apt-get remove kvfs" in sh(ARCHIVE, code=1)
    assert "kvfs" not in sh(f"DESTDIR=/staged {SOURCE}")
    assert "apt-get remove kvfs" in sh(SOURCE)
    assert "apt-get remove kvfs" in sh(f"meson setup /build {ROOT} -Dtests=false")


@pytest.mark.root
def test_the_archive_and_the_source_notice_each_other(sh):
    sh(SOURCE)
    said = sh(ARCHIVE)
    assert "replaces the installation from source" in said and "rm /usr/local/share/man/man1/kvfs.1\n" in said
    assert REMOVE_ARCHIVE in sh(SOURCE)
    assert "warning" not in sh(f"{REMOVE_ARCHIVE}; {SOURCE}")


@pytest.mark.root
def test_a_source_installation_notices_one_with_another_prefix(sh):
    sh(f"{SOURCE}; cp /usr/local/bin/kvnode /usr/bin")
    said = sh(f"{ROOT}/packaging/kvfs-other-installations source /opt/kvfs/bin")
    assert re.findall(r"also installed in (\S+), from source", said) == ["/usr", "/usr/local"]


@pytest.mark.root
@pytest.mark.parametrize("way, own, other", [(PACKAGE, "/usr", "/usr/local"), (ARCHIVE, "/usr/local", "/usr")],
                         ids=["package", "archive"])
def test_a_unit_that_runs_another_installation_is_named(sh, way, own, other):
    sh(f"""cd /etc/systemd/system; echo 'ExecStart="{other}/bin/kvctl" offsite run' >kvfs-offsite-a.service
           echo 'ExecStart={own}/bin/kvctl offsite run' >kvfs-offsite-b.service""")
    assert re.findall(r"warning: (\S+) runs (\S+)\.", sh(way)) == [
        ("/etc/systemd/system/kvfs-offsite-a.service", f"{other}/bin/kvctl")]


@pytest.mark.root
@pytest.mark.parametrize("way", [ARCHIVE, SOURCE], ids=["archive", "source"])
def test_systemd_finds_the_units_before_it_mounts_usr_local(sh, way):
    sh(f"{SEPARATE_USR_LOCAL}; {way}; {way}")
    assert started_at_boot(sh) == {"/usr/local/bin/kvnode"}
    installed = sh("ls /usr/local/lib/systemd/system").split()
    assert "kvnode.target" in installed and (way == SOURCE or installed == UNITS)
    assert sh("cd /etc/systemd/system.attached; grep -lx RequiresMountsFor=/usr/local/bin kv*").split() == installed
    assert "After=kvnode.target" in sh("""umount /usr/local; echo '/c.json /mnt fuse.kvfs _netdev 0 0' >/etc/fstab
        /etc/systemd/system-generators/kvfs-generator /run; cat /run/mnt.mount.d/kvfs.conf""")
    sh(way)  # now on the root file system
    assert sh("find /etc/systemd -name 'kv*'") == ""


@pytest.mark.root
def test_the_removal_of_the_archive_waits_for_mounts_and_names_what_stays(sh):
    link = "/etc/systemd/system/multi-user.target.wants/kvnode@a.service"
    line = "/etc/kvfs/cluster.json /mnt fuse.kvfs _netdev 0 0"
    sh(f"""{SEPARATE_USR_LOCAL}; {ARCHIVE}; systemctl enable kvnode@a; echo '{line}' >/etc/fstab
           mount -i -t fuse.kvfs -o fd=3,rootmode=40000,user_id=0,group_id=0 kvfs /mnt 3<>/dev/fuse""")
    assert "unmount these first: /mnt\n" in sh(REMOVE_ARCHIVE, code=1)
    said = sh(f"test -x /usr/local/bin/kvnode; umount -ci /mnt; {REMOVE_ARCHIVE}")
    assert link in said and line in said
    assert sh("find /etc/systemd /usr/local -name '*kv*'").split() == [link]


@pytest.mark.root
def test_the_removal_of_the_package_waits_for_mounts(sh):
    sh(f"{PACKAGE}; mount -i -t fuse.kvfs -o fd=3,rootmode=40000,user_id=0,group_id=0 kvfs /mnt 3<>/dev/fuse")
    assert "unmount these first: /mnt\n" in sh("dpkg --remove kvfs", code=1)
    sh("test -x /usr/bin/kvnode; umount -ci /mnt; dpkg --remove kvfs; test ! -e /usr/bin/kvnode")


@pytest.mark.root
def test_the_archive_installs_beside_a_read_only_usr_and_refuses_a_read_only_etc(sh):
    sh(f"{SEPARATE_USR_LOCAL}; rm -rf /etc/kvfs /sbin/umount.fuse.kvfs; mount -o bind,ro /usr/sbin /usr/sbin")
    assert "Nothing was changed" in sh(f"mount -o bind,ro /etc /etc; {ARCHIVE}", code=1)
    assert "umount will not wait" in sh(f"test ! -e /usr/local/bin; umount /etc; {ARCHIVE}; ls /etc/kvfs; id kvfs")


def compile_c(output, source, *flags):
    subprocess.run(["cc", "-o", output, "-xc", "-", *flags], input=source, text=True, check=True)
    return output


def test_the_programs_run_with_upstreams_default_xxhash(tmp_path):
    compile_c(tmp_path / "libxxhash.so.0", "#include <xxhash.h>", "-shared", "-fPIC", "-Wl,-soname,libxxhash.so.0",
              "-DXXH_STATIC_LINKING_ONLY", "-DXXH_IMPLEMENTATION")
    env = os.environ | {"LD_LIBRARY_PATH": str(tmp_path), "LD_BIND_NOW": "1"}
    assert str(tmp_path) in subprocess.check_output(["ldd", KVNODE], env=env, text=True)
    for command in [KVNODE, "--version"], [BUILD / "tests/test_hash"]:
        subprocess.run(command, env=env, check=True)


@pytest.mark.parametrize("soname, symbol, flags, refused", [
    ("libxxhash.so.0", "XXH3_64bits", [], []),
    ("libxxhash.so.0", "XXH3_64bits_dispatch", [], ["XXH3_64bits_dispatch"]),
    ("libjansson.so.4", "json_array", ["-Wl,--default-symver"], ["json_array@libjansson.so.4"]),
    ("libnew.so.1", "new_function", [], ["libnew.so.1", "new_function"])])
def test_a_release_refuses_what_upstream_may_lack(tmp_path, soname, symbol, flags, refused):
    library = compile_c(tmp_path / soname, f"void {symbol}(void) {{}}", "-shared", f"-Wl,-soname,{soname}", *flags)
    source = f"void {symbol}(void); int main(void) {{ {symbol}(); }}"
    program = compile_c(tmp_path / "program", source, "-xnone", library)
    done = subprocess.run([ROOT / "packaging/portable/check-imports.sh", program], capture_output=True, text=True,
                          check=False)
    assert (done.returncode, re.findall(r"needs (\S+),", done.stderr)) == (1 if refused else 0, refused)
