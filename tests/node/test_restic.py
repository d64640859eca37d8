"""test_restic.py - follows both of the manual's recipes for incremental backups, and restores into a new cluster."""
import os
import random
import re
import shutil
import subprocess

import pytest

from kvctl import KVCTL
from kvtest import unavailable
from host.manual import shell_blocks

SAVE_ARCHIVE, RESTORE_ARCHIVE, SAVE_FILES, RESTORE_FILES = shell_blocks("operations/kvctl.md", "Incremental backups")
LARGE = random.Random(1).randbytes(24 << 20)


@pytest.fixture
def shell(tmp_path):
    """shell(mount, script) runs the script on that mount's cluster, with the repository in tmp_path."""
    if not shutil.which("restic"):
        unavailable("restic")
    env = {"PATH": f"{os.path.dirname(KVCTL)}:{os.environ['PATH']}", "HOME": tmp_path,
           "RESTIC_REPOSITORY": tmp_path / "repository", "RESTIC_PASSWORD": "test"}
    subprocess.run(["restic", "init"], env=env, check=True)
    return lambda mount, script: subprocess.check_output(["bash", "-c", script.replace("/mnt/kv", str(mount.path))],
                                                         cwd=mount.config_path.parent, env=env, text=True)


@pytest.mark.parametrize("save, restore", [(SAVE_ARCHIVE, RESTORE_ARCHIVE), (SAVE_FILES, RESTORE_FILES)],
                         ids=["archive", "files"])
def test_a_second_backup_adds_little_and_restores_whole(make_cluster, mount, shell, tmp_path, save, restore):
    (mount.path / "large").write_bytes(LARGE)
    shell(mount, "cd /mnt/kv; mkdir -m 750 d; echo old | tee d/changed d/gone d/a; ln d/a d/b; ln -s a d/link")
    shell(mount, save)
    shell(mount, "cd /mnt/kv; echo new >d/changed; rm d/gone")
    output = shell(mount, save)
    assert sum(f.stat().st_size for f in tmp_path.glob("repository/data/*/*")) < 1.5 * len(LARGE)
    if save == SAVE_FILES:
        assert re.search(r"Files: +0 new, +1 changed, +3 unmodified", output), output
    else:
        with pytest.raises(subprocess.CalledProcessError):
            shell(mount, "kvctl() { echo truncated; false; }\n" + save)

    restored = make_cluster(n=1, rf=1).mount()
    shell(restored, restore)
    listing = r"cd /mnt/kv; find * -type d -printf '%p %M\n' -o -printf '%p %M %n %l %T@\n' | sort; cksum large d/*"
    assert shell(restored, listing) == shell(mount, listing)
