"""offsite_site.py - runs the commands of the manual's page on backups, with scripts for systemctl and ssh."""
import os
import shutil
import subprocess

from features.offsite import LIMIT_S, Repository
from host.manual import shell_blocks
from kvctl import KVCTL

PAGE = "operations/backups.md"
# Starting a service runs it to its end, with only its own variables.
SYSTEMCTL = r"""#!/bin/bash
echo "$3 ${4##*.}" >>~/calls
[[ $3 == start ]] || exit 0
value() { sed -n "s/^$1=//p" "/etc/systemd/system/$unit"; }
unit=$4
for word in $(value ExecStart); do command+=("$(printf %b "$word")"); done
cd / && exec env -i bash -ac ". $(value EnvironmentFile); "'exec "$@"' - "${command[@]}"
"""


class Site:
    """The operator's machine, with a home and an /etc/systemd of its own."""

    def __init__(self, home, cluster):
        self.home, self.cluster = home, cluster
        for name in "bin", "vault", "srv", "etc/systemd/system", "run/systemd/system":
            (home / name).mkdir(parents=True)
        for name in "hosts", "passwd", "group":
            shutil.copy(f"/etc/{name}", home / "etc")
        (home / "cluster").symlink_to(cluster.dir)
        (home / "bin/kvctl").symlink_to(KVCTL)
        for name, text in ("systemctl", SYSTEMCTL), ("ssh", '#!/bin/sh\nshift\nexec "$@"\n'):
            (home / "bin" / name).write_text(text)
            (home / "bin" / name).chmod(0o755)
        self.repository = Repository(home, home / "vault/kvfs", home / "cluster/backup.password")

    def sh(self, script):
        script = shell_blocks(PAGE, "Set it up")[0] + script
        for old, new in (("sftp:vault:/srv", self.home / "vault"), (" /srv", f" {self.home}/srv"),
                         ("/mnt/kv", self.cluster.dir / "mnt")):
            script = script.replace(old, str(new))
        variables = {**self.repository.variables, "HOME": self.home, "PATH": f"{self.home}/bin:{os.environ['PATH']}",
                     "RESTIC_REPOSITORY": "", "RESTIC_PASSWORD_FILE": ""}
        script = f"mount -n --bind ~/run /run; mount -n --bind ~/etc /etc; cd ~/cluster\n{script}"
        done = subprocess.run(["unshare", "--mount", "bash", "-eo", "pipefail", "-c", script], env=variables,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace", timeout=LIMIT_S)
        assert done.returncode == 0, done.stdout
        return done.stdout

    def follow(self, heading):
        return self.sh("".join(shell_blocks(PAGE, heading)))
