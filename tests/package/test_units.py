"""test_units.py - the parts that work with systemd, without booting it. test_systemd.py boots it."""
import os
import re
import shutil
import subprocess

import pytest

from kvtest import KVFS, ROOT, is_mounted, need_fuse, wait_until
from failures.outages import outage
from features.writebehind import hold

SOURCES = ROOT / "packaging/systemd"
LIMIT_S = 30


def has_cycle(units, options, order=""):
    """Whether systemd finds an ordering cycle among a node, a mount, and a service with this order."""
    (units / "fstab").write_text(f"/c.json /mnt/kv fuse.kvfs {options} 0 0\n")
    env = {**os.environ, "SYSTEMD_FSTAB": f"{units}/fstab", "SYSTEMD_UNIT_PATH": f"{units}:"}
    for generator in "/lib/systemd/system-generators/systemd-fstab-generator", SOURCES / "kvfs-generator":
        subprocess.run([generator, units, units, units], env=env, check=True)
    shutil.copy(SOURCES / "kvnode.target", units)
    for template in SOURCES.glob("*.in"):
        (units / template.stem).write_text(re.sub(r"@\w+@\S+", "/bin/true", template.read_text()))
    for name, lines in {"late": "After=remote-fs.target",
                        "app": f"Wants=kvnode@a.service mnt-kv.mount remote-fs.target\n{order}"}.items():
        (units / f"{name}.service").write_text(f"[Unit]\n{lines}\n[Service]\nExecStart=/bin/true\n")
    done = subprocess.run(["systemd-analyze", "verify", "--man=no", "app.service"], env=env, capture_output=True)
    return b"ordering cycle" in done.stdout + done.stderr


@pytest.mark.parametrize("options", ["defaults", "_netdev", "nofail", "noauto", "noauto,x-systemd.automount",
                                     "_netdev,nofail,x-systemd.automount",
                                     "_netdev,nofail,x-systemd.requires=late.service"])
def test_no_fstab_line_forms_a_cycle(tmp_path, options):
    assert not has_cycle(tmp_path, options)


@pytest.mark.parametrize("options", ["nofail", "_netdev,nofail", "nofail,x-systemd.after=network-online.target"])
def test_no_service_can_follow_remote_fs_and_precede_the_mount(tmp_path, options):
    assert has_cycle(tmp_path, options, "After=remote-fs.target\nBefore=mnt-kv.mount")


@pytest.fixture
def monitor(mount):
    with subprocess.Popen([SOURCES / "kvfs-monitor", mount.path], stderr=subprocess.PIPE, text=True) as process:
        try:
            wait_until(lambda: subprocess.call(["pgrep", "-xP", str(process.pid), "tail"]) == 0, LIMIT_S, "it watches")
            yield process
        finally:
            process.kill()


def test_the_monitor_allows_an_unmount(mount, monitor):
    subprocess.run(["fusermount3", "-u", mount.path], check=True)
    mount.proc.wait(LIMIT_S)
    assert (monitor.wait(LIMIT_S), monitor.stderr.read()) == (0, "")


def test_the_monitor_reports_a_dead_mount_and_leaves_it(mount, monitor):
    mount.proc.kill()
    mount.proc.wait()
    assert monitor.wait(LIMIT_S) == 1
    assert f"{mount.path}: kvfs has died" in monitor.stderr.read()
    assert is_mounted(mount.path)
    mount.kill9()


@pytest.mark.root
def test_a_busy_mount_is_unmounted_only_if_it_is_dead(mount):
    umount = [ROOT / "packaging/umount.fuse.kvfs", mount.path]
    fd = os.open(mount.path, os.O_PATH)
    try:
        assert subprocess.call(umount) == 32
        mount.proc.kill()
        mount.proc.wait()
        mount.proc = None
        assert subprocess.call(umount) == 0
        assert not is_mounted(mount.path)
    finally:
        os.close(fd)


@pytest.mark.root
def test_a_lazy_unmount_does_not_wait_for_the_cluster(cluster, make_mount):
    mount = make_mount("hard", "writebehind", "writeback=600")
    (hold(mount, "d") / "f").write_text("late")
    with outage(cluster):
        subprocess.run([ROOT / "packaging/umount.fuse.kvfs", mount.path, "-l"], check=True, timeout=LIMIT_S)
        assert not is_mounted(mount.path)
    assert mount.proc.wait(LIMIT_S) == 0
    assert cluster.http("GET", "/kv/d/f").body == b"late"


def test_the_drain_finds_a_mount_outside_its_unit(make_mount):
    drained, other = make_mount("restart"), make_mount()
    unit = subprocess.check_output(["systemd-escape", "--path", "--suffix=mount", drained.path], text=True).strip()
    subprocess.run([SOURCES / "kvfs-drain", unit], check=True, timeout=LIMIT_S)
    assert (is_mounted(drained.path), is_mounted(other.path)) == (False, True)
    assert drained.proc.wait(LIMIT_S) == 0


@pytest.mark.root
def test_the_generator_warns_in_the_kernels_log(tmp_path):
    (tmp_path / "fstab").write_text("/c.json /mnt/kv fuse.kvfs defaults 0 0\n")
    script = 'mount -t tmpfs dev /dev && touch /dev/kmsg && "$0" "$1" && cat /dev/kmsg'
    logged = subprocess.check_output(["unshare", "--mount", "sh", "-c", script, SOURCES / "kvfs-generator", tmp_path],
                                     env={**os.environ, "SYSTEMD_FSTAB": tmp_path / "fstab", "SYSTEMD_SCOPE": "system"})
    assert logged == b"<28>kvfs-generator: mnt-kv.mount needs the option _netdev\n"


@pytest.mark.parametrize("journal, prefix", [("log", "<6>"), (".", r"\d{4}-\S+Z ")])
def test_only_the_journal_gets_priorities_instead_of_times(cluster, tmp_path, journal, prefix):
    need_fuse()
    log = tmp_path / "log"
    (tmp_path / "mnt").mkdir()
    with log.open("w") as stderr:
        stream = (tmp_path / journal).stat()
        with subprocess.Popen([KVFS, "-f", cluster.config_path, tmp_path / "mnt"], stderr=stderr,
                              env={**os.environ, "JOURNAL_STREAM": f"{stream.st_dev}:{stream.st_ino}"}) as kvfs:
            try:
                wait_until(lambda: " mounted " in log.read_text(), LIMIT_S, "kvfs mounts")
            finally:
                kvfs.terminate()
    assert re.search(f"^{prefix}kvfs info mounted ", log.read_text(), re.M)
