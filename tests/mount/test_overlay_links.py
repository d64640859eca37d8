"""A script keeps a file's last version as a hard link, on an overlay whose upper layer is on the mount."""
import subprocess

import pytest

SCRIPT = """
    layers=lowerdir=$PWD/lower,upperdir=$MOUNT/upper,workdir=$MOUNT/work
    mkdir lower merged $MOUNT/upper $MOUNT/work
    {mounter} -o $layers merged
    trap 'umount merged' EXIT
    echo 0 > merged/f
    for i in $(seq {n_versions}); do ln -f merged/f merged/f.bak; echo $i > merged/f.new; mv merged/f.new merged/f; done
    {then}
    cat merged/f.bak merged/f
    rm merged/f.bak
"""


def run(mount, tmp_path, **parts):
    done = subprocess.run(["unshare", "-m", "env", f"MOUNT={mount.path}", "bash", "-ec", SCRIPT.format(**parts)],
                          cwd=tmp_path, capture_output=True, text=True, timeout=200, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.split()


@pytest.mark.root
def test_fuse_overlayfs_keeps_the_link_usable(mount, tmp_path):
    assert run(mount, tmp_path, mounter="fuse-overlayfs", n_versions=3, then="") == ["2", "3"]


@pytest.mark.root
def test_a_remount_of_the_kernels_overlay_makes_the_link_usable_again(mount, tmp_path):
    assert run(mount, tmp_path, mounter="mount -t overlay overlay", n_versions=2,
               then="mount -o remount merged") == ["1", "2"]
