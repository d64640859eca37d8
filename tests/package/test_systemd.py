"""test_systemd.py - boots, shutdowns, crashes and upgrades of three machines that follow deploy.md.

Needs KVTEST_DEPLOY, like test_deploy.py. The tests share the machines, and each leaves them running."""
import re

import pytest

from containers import Container, download
from deployment import ADDRESSES, deployment, follow, get_package, image_for, in_parallel
from kvtest import wait_until
from clusters.machines import Machines
from host.manual import shell_blocks

pytestmark = pytest.mark.root

LIMIT_S = 120
FILES_PER_BATCH = 200
# It records each batch on the local disk before it writes, so a failed write counts as a loss too.
WRITER = f"""
write_batch() {{
    batch=$HOSTNAME-$INVOCATION_ID-$1
    echo $batch >>/root/batches
    echo $batch >>/mnt/kv/$HOSTNAME.log
    mkdir /mnt/wb/$batch
    for i in $(seq {FILES_PER_BATCH}); do echo $batch $i >/mnt/wb/$batch/$i; done
}}
trap 'sleep 1; write_batch stop; exit' TERM
write_batch start
cd /mnt/wb
touch /run/writer/started
while :; do sleep 0.5; done
"""
WRITER_UNIT = """
[Unit]
After=network.target remote-fs.target
[Service]
ExecStart=bash /root/writer
KillMode=mixed
RuntimeDirectory=writer
[Install]
WantedBy=multi-user.target
"""


def add_mount(machine, path, options):
    """Copies the fstab line of kvctl install, with these options in place of hard,restart."""
    machine.sh(f"""line=$(sed -n 's|/mnt/kv |{path} |; T; s|hard,restart|{options}|p' /etc/fstab)
                   echo "$line" >>/etc/fstab; systemctl daemon-reload; systemctl start {path}""")


def until(machine, condition):
    wait_until(lambda: machine.sh(f"if {condition}; then echo yes; fi").endswith("yes\n"), LIMIT_S, condition)


def daemon_pid(machine, path):
    return re.search(r'"pid":(\d+),"version"', machine.sh(f"cat {path}/.kvfs/status"))[1]


def failed_units(machine):
    return machine.sh("systemctl list-units --failed --plain --no-legend 'kv*' 'mnt-*' | cut -d' ' -f1").split()


def wait_for_cluster(machines):
    until(machines["kv1"], "cd cluster && kvctl status")


@pytest.fixture(scope="module")
def deployed(tmp_path_factory):
    package = get_package()
    image = image_for(package)
    download(image, ["restic"])
    with deployment(Machines(ADDRESSES, {}), image, package, tmp_path_factory.mktemp("machines")) as machines:
        for name, machine in machines.items():
            machine.sh(f"mkdir /mnt/kv/{name}")
            add_mount(machine, "/mnt/wb", f"hard,restart,writebehind,subdir={name}")
        yield machines


@pytest.fixture
def machines(deployed):
    wait_for_cluster(deployed)
    yield deployed
    in_parallel(Container.boot, [machine for machine in deployed.values() if not machine.process])
    for machine in deployed.values():
        print(machine.sh("journalctl -n 100"))  # shown if the test has failed
        # Mounts are not visible from outside a machine, so these are the files below the mount points.
        assert list(machine.root.glob("mnt/*/*")) == []


@pytest.fixture
def kv3(machines):
    return machines["kv3"]


@pytest.fixture
def mount_extra(kv3):
    """mount_extra(options) mounts the directory "extra" on /mnt/extra of kv3."""
    kv3.sh("mkdir -p /mnt/kv/extra")
    yield lambda options: add_mount(kv3, "/mnt/extra", f"subdir=extra,{options}")
    kv3.sh("systemctl stop /mnt/extra; sed -i /extra/d /etc/fstab; systemctl daemon-reload; systemctl reset-failed")


@pytest.fixture
def writers(machines):
    """A service on each machine that writes to both mounts when it starts and when it stops."""
    for machine in machines.values():
        (machine.root / "root/writer").write_text(WRITER)
        (machine.root / "etc/systemd/system/writer.service").write_text(WRITER_UNIT)
        machine.sh("systemctl enable --now writer")
    wait_for_writers(machines)
    yield
    for machine in machines.values():
        machine.sh("systemctl disable --now writer")


def wait_for_writers(machines):
    for machine in machines.values():
        until(machine, "[ -e /run/writer/started ]")
        assert failed_units(machine) == []
    wait_for_cluster(machines)


def check_batches(machines):
    for name, machine in machines.items():
        machine.sh("kvfs --sync /mnt/wb")
        batches = machine.sh("cat batches").split()
        assert [batch.split("-")[-1] for batch in batches] == ["start", "stop"] * (len(batches) // 2) + ["start"]
        assert machine.sh(f"cat /mnt/kv/{name}.log").split() == batches
        stored = machine.sh(f"cd /mnt/kv/{name}; cat {name}-*/*").splitlines()
        assert set(stored) == {f"{batch} {i + 1}" for batch in batches for i in range(FILES_PER_BATCH)}
        assert "ordering cycle" not in machine.sh("journalctl -b")


def test_the_bare_mount_point_refuses_writes(kv3):
    assert "not permitted" in kv3.sh("systemctl stop /mnt/kv; ! touch /mnt/kv/f 2>&1; systemctl start /mnt/kv")
    assert failed_units(kv3) == []


def test_updatedb_skips_the_mount(kv3):
    assert kv3.sh("touch /mnt/kv/findme /root/findme; updatedb; plocate findme") == "/root/findme\n"


def test_a_killed_worker_is_replaced(kv3):
    pid = daemon_pid(kv3, "/mnt/kv")
    assert kv3.sh(f"cd /mnt/kv; echo a >killed; kill -9 {pid}; sleep 3; echo b >>killed; cat killed") == "a\nb\n"
    until(kv3, f"journalctl -p warning -t kvfs -g 'worker-killed pid={pid}'")
    kv3.sh("systemctl is-active kvfs-monitor@mnt-kv")


@pytest.mark.parametrize("options, victim", [("hard", "daemon"), ("restart", "unit"), ("restart", "workers")])
def test_a_dead_mount_fails_a_unit_and_can_be_restarted(kv3, mount_extra, options, victim):
    mount_extra(options)
    kv3.sh("systemd-run -u busy --service-type=exec env -C /mnt/extra sleep infinity")
    journal = f"journalctl -p err --since=@{kv3.sh('date +%s').strip()}"
    if victim == "daemon":
        kv3.sh(f"kill -9 {daemon_pid(kv3, '/mnt/extra')}")
    elif victim == "unit":
        kv3.sh("systemctl kill -s KILL /mnt/extra")
    else:
        for _ in range(3):
            pid = daemon_pid(kv3, "/mnt/extra")
            kv3.sh(f"kill -ABRT {pid}; tail --pid={pid} -s 0.1 -f /dev/null")
        until(kv3, f"{journal} -g mount-aborted")
    assert wait_until(lambda: failed_units(kv3), LIMIT_S, "a unit fails") == ["kvfs-monitor@mnt-extra.service"]
    until(kv3, f"{journal} -g '/mnt/extra: kvfs has died'")
    assert "not connected" in kv3.sh("! touch /mnt/extra/f 2>&1")
    kv3.sh("systemctl restart /mnt/extra; touch /mnt/extra/f; systemctl stop busy")
    until(kv3, "systemctl is-active kvfs-monitor@mnt-extra")


def test_an_upgrade_is_quiet_and_a_reload_runs_the_new_program(machines, kv3):
    kv3.sh("""systemd-run -u holder sh -ec 'exec >/mnt/kv/held; flock 1; echo a
                                            until [ -e /run/go ]; do sleep 0.2; done; echo b'""")
    until(kv3, "grep a /mnt/kv/held")
    assert not re.search("fail|refused|error", kv3.sh("dpkg -i kvfs_*.deb 2>&1"), re.I)
    pid = daemon_pid(kv3, "/mnt/kv")
    kv3.sh(f"[ ! /proc/{pid}/exe -ef /usr/bin/kvfs ]")
    follow("Upgrade", machines)
    kv3.sh(f"[ /proc/{daemon_pid(kv3, '/mnt/kv')}/exe -ef /usr/bin/kvfs ]")
    machines["kv1"].sh("! flock -n /mnt/kv/held true")
    kv3.sh("touch /run/go")
    assert machines["kv1"].sh("flock /mnt/kv/held cat /mnt/kv/held") == "a\nb\n"
    kv3.sh("systemctl is-active kvfs-monitor@mnt-kv")


def test_the_sandbox_can_allow_another_directory_and_a_low_port(machines, kv3):
    follow("Change the sandbox", machines)
    wait_for_cluster(machines)
    assert "AccessDenied" in kv3.sh("curl -s --cacert /etc/kvfs/ca.pem https://10.0.0.3/")
    assert kv3.sh("ls -A /var/lib/kvfs/kv3") == ""


def test_a_mount_that_is_busy_at_shutdown_is_flushed(kv3, mount_extra):
    mount_extra("writebehind,writeback=60")
    kv3.sh("""systemd-run -p DefaultDependencies=no sh -c 'exec >/mnt/extra/open; echo data; exec sleep infinity'""")
    until(kv3, "grep data /mnt/extra/open")
    kv3.power_off()
    kv3.boot()
    assert kv3.sh("cat /mnt/kv/extra/open") == "data\n"
    assert re.search("target is busy.*unmounted mountpoint=/mnt/extra.*Stopping kvnode@",
                     kv3.sh("journalctl -b -1"), re.S)


@pytest.mark.parametrize("options", ["writebehind", "writebehind,hard,restart,x-systemd.mount-timeout=30"])
def test_files_that_are_lost_at_shutdown_are_named(machines, kv3, mount_extra, options):
    mount_extra(f"{options},writeback=60")
    # Until the directory is delegated, changes are stored at once.
    until(kv3, """cd /mnt/extra; for i in 1 2; do touch warm; rm warm; done; grep '"state":"held"' .kvfs/status""")
    kv3.sh("sync /mnt/extra")
    kv3.sh("echo data >/mnt/extra/lost")
    in_parallel(Container.power_off, [machines["kv1"], machines["kv2"]])
    kv3.power_off()
    in_parallel(Container.boot, machines.values())
    journal = kv3.sh("journalctl -b -1 -p warning")
    assert "not_stored key=extra/lost " in journal
    assert "]: kvnode warn " in journal and "kvnode info" not in journal


def test_three_cold_starts_lose_nothing(machines, writers):
    for first in machines.values():
        in_parallel(lambda machine: machine.sh("systemctl stop writer; systemctl stop /mnt/{kv,wb}"), machines.values())
        in_parallel(Container.power_off, machines.values())
        first.boot()
        first.sh("findmnt /mnt/kv; findmnt /mnt/wb; systemctl is-active writer; [ ! -e /run/writer/started ]")
        # Administration must not wait for the mounts.
        first.sh("timeout 60 systemctl daemon-reload; timeout 60 systemctl restart kvnode@$HOSTNAME")
        in_parallel(Container.boot, [machine for machine in machines.values() if machine is not first])
        wait_for_writers(machines)
    check_batches(machines)


def test_the_timer_saves_a_backup_over_sftp(machines):
    kv1 = machines["kv1"]
    variables, enable, _ = shell_blocks("operations/backups.md", "Set it up")
    start = "cd ~/cluster\n" + variables.replace("vault", "kv2")
    odd = """--prefix 'a "b" 100%n $HOME\\/'"""

    def await_backups(n):
        wait_until(lambda: kv1.sh(f"{start}kvctl offsite list").count(" complete") == n, 5 * LIMIT_S, f"{n} backups")
        until(kv1, "! systemctl is-active 'kvfs-offsite-*.service'")

    kv1.sh(f"apt-get install -y restic; mkdir /mnt/kv/{odd.removeprefix('--prefix ')}; {start}{enable}")
    await_backups(1)
    kv1.sh(f"{start}kvctl offsite enable {odd} --at $(date -d '+2 min' +%H:%M)")
    await_backups(3)  # one at once, and one by the timer
    assert failed_units(kv1) == []
    kv1.sh(f"{start}kvctl status; kvctl offsite disable {odd}")

    machines["kv2"].sh("mv /srv/kvfs /srv/away")
    kv1.sh("systemctl start $(cd /etc/systemd/system; echo kvfs-offsite-*.service)")
    until(kv1, "systemctl show -P SubState 'kvfs-offsite-*.service' | grep -x auto-restart")
    machines["kv2"].sh("mv /srv/away /srv/kvfs")
    kv1.power_off()
    kv1.boot()
    await_backups(4)  # the failed run is repeated
    assert kv1.sh("ls /var/lib/kvfs-offsite") == ""
    kv1.sh(f"{start}kvctl offsite disable")
    assert kv1.sh("systemctl list-units --all --no-legend 'kvfs-offsite-*'") == ""


def test_ten_reboots_lose_nothing(machines, writers):
    for i in range(10):
        machine = machines[f"kv{i % 3 + 1}"]
        machine.power_off()
        machine.boot()
        wait_for_writers(machines)
    check_batches(machines)


def test_an_idle_machine_reboots_without_a_quorum(machines, kv3):
    in_parallel(lambda machine: machine.sh("kvfs --sync /mnt/wb"), machines.values())
    in_parallel(Container.power_off, [machines["kv1"], machines["kv2"]])
    kv3.sh("timeout 60 systemctl daemon-reload; timeout 60 systemctl restart kvnode@kv3")
    for _ in ("the mounts have lost the quorum", "they have never had one"):
        kv3.power_off()
        kv3.boot()
        assert not re.search("not_stored|Unmounting timed out", kv3.sh("journalctl -b -1"))
