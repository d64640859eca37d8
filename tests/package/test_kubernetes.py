"""test_kubernetes.py - the commands of kubernetes.md, and failures under running pods, with real kubelets.

Needs KVTEST_DEPLOY, like test_deploy.py, and Kubernetes: see kube_machines.find_programs(). The tests share the
machines, and the guide's PostgreSQL runs throughout."""
import contextlib
import json
import os
import re
import shutil
import time

import pytest

from containers import download, run
from deployment import csi_package, get_package, image_for, in_parallel, package_of
from kube_machines import ADDRESSES, NODES, RUNTIME, find_programs, kubernetes, rebuild
from kube_user import LIMIT_S, User, expect
from clusters.machines import Machines
from pod_image import POSTGRES
from release import PREVIOUS

pytestmark = pytest.mark.root

MIB = 1 << 20
LIST_MOUNTS = "systemctl list-units --plain --no-legend --state active 'kvfs-volume-*' | cut -d' ' -f1"


def report(figure):
    print(f"\nfigure: {figure}, at a load of {os.getloadavg()[0]:.1f}")


@contextlib.contextmanager
def timed(what):
    start = time.monotonic()
    yield
    report(f"{what}: {time.monotonic() - start:.1f} s")


@pytest.fixture(scope="module")
def package():
    return get_package()


@pytest.fixture(scope="module")
def deployed(package, tmp_path_factory):
    programs = find_programs()
    if not programs or not POSTGRES:
        pytest.skip("needs PostgreSQL, and KVTEST_KUBERNETES or micromamba")
    image = image_for(package)
    download(image, [*RUNTIME, *re.findall(r"\blib[^ ,]+", run("dpkg-deb", "-f", csi_package(package), "Depends"))])
    network = Machines(ADDRESSES, {})
    with kubernetes(network, image, package, programs, tmp_path_factory.mktemp("machines")) as machines:
        for machine in machines.values():
            shutil.copy(csi_package(package), machine.root / "root")
        user = User(network, machines)
        user.follow("Set up", 0)
        user.follow("Set up", 1)
        user.follow("Run a StatefulSet")
        yield user


@pytest.fixture
def user(deployed):
    yield deployed
    for name in "kv1", "w1", "w2":  # shown if the test has failed
        print(deployed.machines[name].sh("journalctl -n 30 -u 'kvfs-*'"))
    deployed.delete("pod,pvc,pv,storageclass -l scratch")


class Database:
    """The guide's PostgreSQL, with a client that notes each committed row on the worker's own disk."""

    def __init__(self, user):
        self.user = user
        self.expect_commit("create table if not exists t (n serial)")
        self.name = user.get("pod/db-0", ".spec.nodeName")
        self.worker = user.machines[self.name]
        self.log = self.worker.root / "root/committed"
        self.log.write_text("")
        self.worker.sh(f"""systemd-run -p StandardOutput=append:/root/committed -E PATH=/usr/bin:{POSTGRES.parent} \\
            nsenter --mount --pid --target $(pgrep -ox postgres) sh -c \\
            'while psql -U postgres -XAtqc "insert into t default values returning n" 2>&-; do sleep 0.1; done'""")
        self.expect_progress()

    def committed(self):
        return set(self.log.read_text().split())

    def expect_progress(self):
        before = len(self.committed())
        expect(lambda: len(self.committed()) > before + 10, "the client commits rows")

    def sql(self, statement):
        return self.user.inside("db-0", f"psql -XAtqc '{statement}'")

    def expect_commit(self, statement="insert into t default values"):
        self.user.expect(f"timeout 20 kubectl exec db-0 -- psql -c '{statement}'")

    def expect_move(self):
        expect(lambda: self.user.get("pod/db-0", ".spec.nodeName") not in ("", self.name), "the pod moves")
        self.expect_commit()

    def check_rows(self):
        assert self.committed() <= set(self.sql("select n from t").split())


@pytest.fixture
def db(user):
    database = Database(user)
    yield database
    database.expect_commit("drop table t")  # which also ends the client


def test_only_the_drivers_package_has_its_files_and_libraries(package):
    run("lintian", "--fail-on", "error,warning", csi_package(package))
    assert not re.search("protobuf|nghttp2", run("dpkg-deb", "--field", package, "Depends"))
    assert "kvfs-csi" not in run("dpkg-deb", "--contents", package)


def test_two_workers_share_fill_and_expand_a_volume(user):
    def reported_usage():
        pods = json.loads(user.sh("kubectl get --raw /api/v1/nodes/w1/proxy/stats/summary"))["pods"]
        return [(volume["capacityBytes"], volume["usedBytes"] > 16 * MIB)
                for pod in pods for volume in pod.get("volume", []) if volume["name"] == "shared"]

    with timed("from a claim to a running pod"):
        user.claim("shared", "ReadWriteMany")
        user.start("a", "w1", "shared")
    user.start("b", "w2", "shared")
    user.inside("a", "echo hello >/shared/f")
    assert user.inside("b", "cat /shared/f") == "hello"
    append = "dd if=/dev/urandom of=/shared/$HOSTNAME bs=1M count=2 oflag=append conv=notrunc,fsync status=none"
    for pod in "ab":
        assert "quota exceeded" in user.inside(pod, f"while {append} 2>&1; do sleep 0.3; done")
    user.sh("""kubectl patch pvc shared -p '{"spec": {"resources": {"requests": {"storage": "1Gi"}}}}'""")
    expect(lambda: user.get("pvc/shared", ".status.capacity.storage") == "1Gi", "the claim grows")
    for pod in "ab":
        user.inside(pod, f"until {append}; do sleep 1; done")
    expect(lambda: reported_usage() == [(1024 * MIB, True)], "the kubelet reports the usage")


def test_fs_group_and_sub_path_work_without_a_second_walk(user):
    context = {"runAsUser": 1000, "runAsGroup": 1000, "fsGroup": 2000}
    user.claim("owned")
    user.start("a", "w1", "owned", mount={"subPath": "part"}, securityContext=context)
    user.inside("a", "umask 077; echo hello >/owned/f")
    user.delete("pod/a")
    user.start("b", "w2", "owned", securityContext=context)
    assert user.inside("b", "cd /owned/part; cat f; stat -c %u:%g:%a f") == "hello\n1000:2000:600"


def test_a_storage_class_chooses_the_mount_options(user):
    user.storage_class("direct", parameters={"writeBehind": "false"}, mountOptions=["lock_lease=30"],
                       volumeBindingMode="WaitForFirstConsumer")
    user.claim("direct", "ReadWriteOncePod", storageClassName="direct")
    user.start("a", "w1", "direct")
    trees = user.sh("kvctl tree list")
    assert re.search(f"{user.volume_of('direct')}/ .* 30 s +no", trees)
    assert re.search(f"{user.volume_of('data-db-0')}/ .* 15 s +yes", trees)


def test_a_spare_provisioner_takes_over(user):
    enable = "ssh w2 kvfs-csi-enable-provisioner 2>&1"
    assert "expected an admin token" in user.sh(f"! {enable}")
    assert "not a token" in user.sh(f"! echo two words | {enable}")
    assert "as an admin's" in user.sh(f"! kvctl token create weak --role read-write | {enable}")
    user.sh(f"kvctl token create spare --role admin | {enable}; systemctl stop kvfs-csi-provisioner")
    try:
        user.claim("spare")
        user.volume_of("spare")
    finally:
        user.sh("kvfs-csi-enable-provisioner; ssh w2 systemctl disable --now kvfs-csi-provisioner")


def test_an_existing_directory_is_read_only_and_stays(user):
    user.follow("Use an existing directory")
    user.sh("echo hello >/mnt/kv/volumes/photos/f")
    user.start("a", "w1", "photos")
    assert re.fullmatch("hello\n.*Read-only file system", user.inside("a", "cat /photos/f; ! touch /photos/g 2>&1"))
    user.delete("pod/a pvc/photos pv/photos")
    assert user.sh("cat /mnt/kv/volumes/photos/f") == "hello"


def test_a_deleted_volume_comes_back_from_a_backup(user):
    user.claim("lost")
    user.start("a", "w1", "lost")
    user.inside("a", "echo hello >/lost/f; sync -d /lost/f")
    volume = user.volume_of("lost")
    user.sh(f"kvctl backup --prefix volumes/{volume}/ /tmp/{volume}.tar")
    user.delete("pod/a pvc/lost")
    user.expect(f"! kubectl get pv {volume} && ! test -e /mnt/kv/volumes/{volume}")
    user.sh(f"kvctl restore --prefix volumes/{volume}/ /tmp/{volume}.tar")
    user.claim_existing("found", volume)
    user.start("b", "w2", "found")
    assert user.inside("b", "cat /found/f") == "hello"


def test_refusals_are_events_that_name_the_cause(user):
    user.storage_class("typo", parameters={"writeAhead": "true"})
    user.claim("typo", storageClassName="typo")
    user.storage_class("clash", mountOptions=["sync"])
    user.claim("clash", storageClassName="clash")
    user.claim_existing("handle", "../outside")
    user.claim_existing("option", "photos", mountOptions=["subdir=outside"])
    user.claim("held")
    user.start("holder", "w1", "held")
    for name in "handle", "option", "held":
        user.pod(name, "w2", name)
    for name, cause in {"pvc/typo": "writeAhead", "pod/handle": r"\.\./outside", "pod/option": "subdir",
                        "pvc/clash": "combined with sync", "pod/held": r"\bw1\b"}.items():
        user.expect_event(name, cause)
        assert user.get(name, ".status.phase") == "Pending"


def test_a_claim_waits_at_the_limit_of_quotas(user):
    user.expect("[[ $(kubectl get pv -o name | wc -l) == 1 ]]")  # no deletion may free a quota later
    others = f"other{{{user.sh('kvctl quota list').count('volumes/')}..999}}/"
    user.sh(f"kvctl quota set {others} --bytes 1M")
    try:
        user.claim("late")
        user.expect_event("pvc/late", "limit of 1,000 quotas")
    finally:
        user.sh(f"kvctl quota remove {others}")
    user.volume_of("late")


def test_a_volume_is_expanded_and_rolled_back(user):
    user.follow("Expand a volume")
    expect(lambda: user.inside("db-0", "df -h --output=size /data").endswith("2.0G"), "the pod sees the new size")
    user.inside("db-0", "psql -c 'create table saved as select 42'")
    user.follow("Restore a volume", 0)
    user.inside("db-0", "psql -c 'drop table saved'")
    user.follow("Restore a volume", 1)
    user.expect("kubectl exec db-0 -- psql -c 'table saved' | grep 42")


def test_postgres_survives_a_drain(user, db):
    with timed("from a drain to the next commit"):
        user.sh(f"kubectl drain {db.name} --timeout {LIMIT_S}s")
        db.expect_move()
    user.sh(f"kubectl uncordon {db.name}")
    db.check_rows()


@pytest.mark.parametrize("fault", ["partition", "power_cut"])
def test_postgres_survives_its_worker(user, db, fault):
    with timed(f"from a {fault} to the next commit"):
        user.network.unplug(db.name)
        if fault == "power_cut":
            db.worker.cut_power()
        user.sh(f"kubectl wait --for condition=Ready=Unknown --timeout {LIMIT_S}s node/{db.name}")
        user.follow("When a worker fails", 0, db.name)
        expect(lambda: user.get("pod/db-0", ".spec.nodeName") != db.name, "Kubernetes gives the pod up")
        with timed("of which after Kubernetes gave the pod up"):
            db.expect_move()
    user.network.plug(db.name)
    if fault == "power_cut":
        db.worker.boot()
    user.follow("When a worker fails", 1, db.name)
    user.sh(f"kubectl wait --for condition=Ready --timeout {LIMIT_S}s node/{db.name}")
    expect(lambda: not db.worker.sh("pgrep -x postgres || findmnt -t fuse.kvfs || true"), "the old worker cleans up")
    db.check_rows()


def test_postgres_survives_a_crash_of_its_mount(user, db):
    started = db.sql("select pg_postmaster_start_time()")
    with timed("from a crash of the mount to the next commit"):
        db.worker.sh("systemctl kill -s KILL 'kvfs-volume-*'")
        db.expect_commit()
    assert db.sql("select pg_postmaster_start_time()") != started
    db.check_rows()
    user.expect_event("pvc/data-db-0", f"on the worker {db.name}: .* may be lost")


def test_a_replaced_pod_stays_out_until_it_is_deleted(user):
    user.claim("moved")
    user.start("old", "w1", "moved")
    volume, w1 = user.volume_of("moved"), user.machines["w1"]
    w1.sh("systemctl stop kvfs-csi-plugin")
    user.sh(f"kvctl tree revoke volumes/{volume}/ --yes")
    user.start("new", "w2", "moved")
    user.inside("new", "echo new >/moved/f; sync -d /moved/f")
    user.delete("pod/new")
    w1.sh("systemctl start kvfs-csi-plugin")
    user.expect_event("pod/old", "not connected")
    w1.sh("systemctl restart kubelet")
    user.expect_event("pod/old", "delete this pod")
    user.start("next", "w1", "moved")
    assert user.inside("next", "cat /moved/f") == "new"
    assert user.get("pod/old", ".status.containerStatuses[0].state.running") == ""
    user.delete("pod/old pod/next")
    expect(lambda: volume not in w1.sh(LIST_MOUNTS), "the mount ends")


def test_a_reader_leaves_room_for_the_writer(user):
    user.claim("written")
    user.claim_existing("read", user.volume_of("written"), "ReadOnlyMany")
    user.start("reader", "w1", "read")
    user.start("writer", "w1", "written")
    user.inside("writer", "echo hello >/written/f; sync -d /written/f")
    user.machines["w1"].sh("systemctl reload 'kvfs-volume-*:2.service'")
    user.expect("kubectl exec reader -- cat /read/f | grep hello")
    volume = user.volume_of("written")
    user.delete("pod/reader pod/writer pvc/read pv/read")
    expect(lambda: volume not in user.machines["w1"].sh(LIST_MOUNTS), "both mounts end")


@pytest.mark.parametrize("mode", ["ReadWriteOnce", "ReadWriteMany"])
def test_a_sub_path_returns_after_its_mount_is_killed(user, mode):
    user.claim("data", mode)
    user.start("a", "w1", "data", mount={"subPath": "part"})
    user.inside("a", "echo hello >/data/f; sync -d /data/f")
    volume = user.volume_of("data")
    user.machines["w1"].sh(f"systemctl kill -s KILL kvfs-volume-{volume}")
    user.expect("kubectl exec a -- sh -ec 'echo again >>/data/f; sync -d /data/f'")
    assert user.sh(f"cat /mnt/kv/volumes/{volume}/part/f") == "hello\nagain"


def test_postgres_survives_a_reboot(user, db):
    with timed("a worker's shutdown"):
        db.worker.power_off()
    db.worker.boot()
    db.expect_commit()
    db.check_rows()


def test_restarts_and_upgrades_disturb_no_pod(user, db):
    def replaced_programs():
        return db.worker.sh("find /proc/[0-9]*/exe -lname '*/kvfs (deleted)' -printf '%l\n' || true")

    db.worker.sh("systemctl restart kvfs-csi-plugin kubelet")
    in_parallel(lambda name: user.machines[name].sh("dpkg -i kvfs*.deb"), ["kv1", "w1", "w2"])
    for machine, unit in (db.worker, "kvfs-csi-plugin"), (user.machines["kv1"], "kvfs-csi-provisioner"):
        assert machine.sh(f"readlink /proc/$(systemctl show -P MainPID {unit})/exe") == f"/usr/bin/{unit}\n"
    before = replaced_programs()
    user.follow("Upgrade")
    expect(lambda: len(replaced_programs()) < len(before), "the mount runs the new program")
    for name in NODES:
        user.machines[name].sh(f"systemctl restart kvnode@{name}")
        db.expect_progress()  # the client ends at its first error
    db.check_rows()
    user.claim("later")
    user.start("a", db.name, "later")


def test_an_upgrade_from_the_last_release_disturbs_no_pod(user, db):
    def install(directory):
        in_parallel(lambda name: user.machines[name].sh(f"dpkg -i {directory}/kvfs*.deb"), ["kv1", "w1", "w2"])

    def lines(claim):
        return int(user.inside("a", f"stat -c %s /{claim}/log"))

    old, claims = package_of(PREVIOUS.commit), {"once": "ReadWriteOnce", "many": "ReadWriteMany"}
    for name in "kv1", "w1", "w2":
        for file in old, csi_package(old):
            shutil.copy(file, user.machines[name].root / "opt")
    install("/opt")
    try:
        for claim, mode in claims.items():
            user.claim(claim, mode)
        user.start("a", "w1", *claims, restartPolicy="Never")
        user.inside("a", """exec 3>/once/log 4>/many/log
                            while echo >&3 && echo >&4; do sleep 0.1; done >/dev/null 2>&1 &""")
        volumes = [user.volume_of(claim) for claim in claims]
    finally:
        install("/root")
    for volume in volumes:
        user.expect(f"kvfs-csi-volumes list | grep {volume}")
    user.expect(f"ls /mnt/kv/volumes/.csi | grep user:{volumes[1]}")
    user.follow("Upgrade")
    for claim in claims:
        before = lines(claim)
        expect(lambda: lines(claim) > before + 10, "the pod goes on writing")
    db.expect_progress()
    db.check_rows()
    user.delete("pod/a pvc/once pvc/many")
    for volume in volumes:
        user.expect(f"! kubectl get pv {volume} && ! test -e /mnt/kv/volumes/{volume}")


def test_the_kubelet_works_in_an_outage_of_kvfs(user, db):
    user.claim("shared", "ReadWriteMany")
    user.start("a", db.name, "shared")
    try:
        for name in "kv2", "kv3":
            user.network.unplug(name)
        user.claim("late")
        user.expect_event("pvc/late", "quorum")
        user.delete("pod/a --wait=false")
        for _ in range(2):
            user.start("other", db.name)
            user.delete("pod/other")
            db.worker.sh("systemctl restart kubelet")
    finally:
        for name in "kv2", "kv3":
            user.network.plug(name)
    user.volume_of("late")
    db.expect_progress()
    db.check_rows()


@contextlib.contextmanager
def killing(machine, unit):
    """Kills and restarts a unit at random moments, a second apart on average, for up to 30 s.

    The kubelet needs up to 2 s to register a plugin, and doubles its pause after each failure, so under endless kills
    it would succeed only by luck."""
    machine.write("/root/killer", f"""while ((SECONDS < 30)) && sleep $((RANDOM % 2)).$((RANDOM % 10)); do
        systemctl kill -s KILL {unit}; systemctl reset-failed {unit}; systemctl restart {unit}; done; true""")
    machine.sh("systemd-run --remain-after-exit --unit killer bash /root/killer")
    try:
        yield
    finally:
        machine.sh(f"systemctl stop killer; systemctl reset-failed {unit}; systemctl start {unit}")


def test_killing_the_driver_leaks_nothing_and_keeps_used_and_retained_volumes(user, db):
    def stored():
        return set(re.findall(r"pvc-[\w-]+", user.sh("ls /mnt/kv/volumes; kvctl quota list; kubectl get pv")))

    before = stored()
    user.storage_class("retain", reclaimPolicy="Retain")
    with killing(user.machines["kv1"], "kvfs-csi-provisioner"), killing(db.worker, "kvfs-csi-plugin"):
        user.claim("kept", storageClassName="retain")
        user.claim("used")
        user.pod("a", db.name, "kept", "used")
        for i in range(15):
            user.claim(f"brief-{i}")
            user.delete(f"pvc/brief-{i} --wait=false")
        user.expect_ready("a")
        user.inside("a", "echo hello >/kept/f; echo hello >/used/f")
        kept = user.volume_of("kept")
    with killing(user.machines["kv1"], "kvfs-csi-provisioner"), killing(db.worker, "kvfs-csi-plugin"):
        user.delete("pod/a pvc/kept pvc/used")
    user.delete(f"pv/{kept}")
    expect(lambda: stored() - before == {kept}, "only the retained volume remains")
    expect(lambda: len(db.worker.sh(LIST_MOUNTS).split()) == 1, "only the database's mount remains")
    assert user.sh(f"cat /mnt/kv/volumes/{kept}/f") == "hello"
    db.expect_progress()
    db.check_rows()


def test_thirty_volumes_come_and_go(user):
    name = "w1" if user.get("pod/db-0", ".spec.nodeName") == "w2" else "w2"
    worker, claims = user.machines[name], [f"idle-{i}" for i in range(30)]
    for claim in claims:
        user.claim(claim)
    user.start("a", name, *claims)
    assert len(worker.sh(LIST_MOUNTS).split()) == len(claims)
    memory = worker.sh("find /proc/[0-9]*/exe -lname '*/kvfs*' -execdir grep ^Pss: smaps_rollup ';' || true")
    connections = worker.sh("ss -Ht state established dport 8081").splitlines()
    report(f"30 idle volumes: {sum(map(int, memory.split()[1::3])) // 1024} MiB, {len(connections)} connections")
    user.delete("pod/a")
    expect(lambda: not worker.sh(LIST_MOUNTS), "all mounts end")


@pytest.mark.parametrize("objects", ["saved", "lost"])
def test_the_rows_return_in_a_rebuilt_kubernetes(user, objects):
    """These tests come last, because the database's volume is retained afterwards."""
    volume = user.volume_of("data-db-0")
    user.expect("timeout 20 kubectl exec db-0 -- psql -c 'select 1'")
    user.inside("db-0", f"psql -c 'create table objects_{objects} as select 42'")
    user.follow("Rebuild Kubernetes", 0)
    rebuild(user.machines)
    user.follow("Rebuild Kubernetes", 1)
    if objects == "saved":
        assert "ReclaimPolicy: Delete" in user.sh("cat volumes.yaml")
    user.follow("Rebuild Kubernetes", 2 if objects == "saved" else 3)
    user.follow("Run a StatefulSet")
    assert user.volume_of("data-db-0") == volume
    assert user.inside("db-0", f"psql -XAtqc 'table objects_{objects}'") == "42"
    assert user.get(f"pv/{volume}", ".spec.persistentVolumeReclaimPolicy") == "Retain"
