"""The package cross-builds for arm64 as deploy.md says, and its programs work beside native ones under qemu-user.

tests/run.sh --platform arm64-package runs this. The packages stay in the chroot's /tmp/package."""
import os
import pathlib
import re
import shlex
import shutil
import subprocess

import pytest

from kvctl import kvctl
from kvtest import ROOT, need_fuse
from mixed import Mixed
from workloads import sharing

IMAGE = pathlib.Path(os.environ.get("KVTEST_IMAGES", ROOT / "build-images")) / "debian-arm64"
YEAR_2100 = 4102444800

pytestmark = [pytest.mark.root, pytest.mark.skipif(not os.environ.get("KVTEST_DEPLOY"), reason="needs KVTEST_DEPLOY=1")]


@pytest.fixture(scope="module")
def unpacked():
    command = re.search(r"^ +(.*dpkg-buildpackage -a arm64.*)", (ROOT / "docs/operations/deploy.md").read_text(), re.M)
    sources = subprocess.check_output(["git", "ls-files", "-zco", "--exclude-standard"], cwd=ROOT)
    shutil.rmtree(IMAGE / "tmp/package", ignore_errors=True)
    script = f"""mkdir -p /tmp/package/source; tar -c --null -T - | tar -xC /tmp/package/source; cd /tmp/package/source
                 {command[1]}
                 dpkg -x ../kvfs_*_arm64.deb ../unpacked"""
    subprocess.run([ROOT / "tests/platform/debian.sh", "arm64", "sh", "-ec", script], input=sources, check=True)
    return IMAGE / "tmp/package/unpacked"


@pytest.fixture
def emulated(unpacked, tmp_path):
    """A directory like a build's, whose programs are those of the package."""
    for name in "node/kvnode", "fs/kvfs", "ctl/kvctl":
        script = tmp_path / name
        script.parent.mkdir()
        command = shlex.join(["qemu-aarch64", "-L", str(IMAGE), str(unpacked / "usr/bin" / script.name)])
        script.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
        script.chmod(0o755)
    return tmp_path


def test_it_has_the_generated_files(unpacked):
    for name in "man/man1/kvfs.1.gz", "man/man1/kvnode.1.gz", "man/man1/kvctl.1.gz", "bash-completion/completions/kvfs":
        assert (unpacked / "usr/share" / name).stat().st_size > 500


def test_a_mixed_cluster_shares_files_locks_and_disks(make_cluster, emulated):
    need_fuse()
    cluster = make_cluster(Mixed, old_build=emulated)
    cluster.upgrade_node(1)
    mounts = cluster.old_mount("arm64"), cluster.mount("native")
    top = mounts[0].path
    (top / "log").touch()
    sharing.make_counter(top, "counter")
    sharing.append_lines(mounts, lambda _: "log", 20)
    sharing.count_up(mounts, lambda _: "counter")
    values = {mount.path.name: os.urandom(5 << 20) for mount in mounts}
    for mount, (name, value) in zip(mounts, values.items()):
        (mount.path / "draft").write_bytes(value)
        os.utime(mount.path / "draft", (YEAR_2100, YEAR_2100))
        (mount.path / "draft").rename(mount.path / name)
    with cluster.old_kvctl():
        kvctl(cluster, "backup", cluster.dir / "backup.tar")
    kvctl(None, "verify", cluster.dir / "backup.tar")

    cluster.upgrade_node(2)
    cluster.stop(1)
    cluster.check_stores_kept()
    for mount in mounts:
        sharing.check_lines((mount.path / "log").read_text(), len(mounts), 20)
        assert (mount.path / "counter.count").read_text() == str(len(mounts))
        for name, value in values.items():
            assert ((mount.path / name).read_bytes(), (mount.path / name).stat().st_mtime) == (value, YEAR_2100)
