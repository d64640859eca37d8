"""install_target.py - runs kvctl install in a mount namespace with its own /etc and a stand-in for systemctl."""
import json
import subprocess

from kvctl import KVCTL

GID = 4242
# Each file in units/ records a command.
SYSTEMCTL = """#!/bin/sh
shift 2
[ ! -e "broken-$1" ] || exit 1
case $1 in
cat) ;;
is-enabled) [ -e "units/enable $2" ] ;;
is-active) [ -e "units/start $2" ] ;;
*) : >"units/$1 ${2##*/}" ;;
esac
"""


class Machine:
    def __init__(self, root):
        self.root, self.etc, self.mount_point = root, root / "etc/kvfs", root / "mnt/kv"
        self.sh(f"""mkdir etc mnt units; echo kvfs:x:{GID}: >etc/group; printf '# no newline' >etc/fstab
                    echo 'PRUNEFS="nfs"' >etc/updatedb.conf; install /dev/null systemctl""")
        (root / "systemctl").write_text(SYSTEMCTL)

    def sh(self, script):
        subprocess.run(["sh", "-ec", script], cwd=self.root, check=True, umask=0o022)

    def install(self, bundle, *options, code=0, before=":", prefix=()):
        """bundle: a document, its text, or a descriptor. before: a command to run in the namespace."""
        text = json.dumps(bundle) if isinstance(bundle, dict) else bundle
        done = subprocess.run(
            ["unshare", "--mount", "sh", "-ec", f'{before}; mount --rbind etc /etc; PATH=$PWD:$PATH exec "$@"', "-",
             *prefix, KVCTL, "install", *options], **{"stdin" if isinstance(text, int) else "input": text},
            cwd=self.root, capture_output=True, text=True, umask=0o077, timeout=60, check=False)
        output = done.stdout + done.stderr
        assert done.returncode == code, output
        assert "kvfs_" not in output and "-----" not in output
        return output

    def state(self):
        return {path: (path.lstat().st_ctime_ns, path.is_file() and path.read_bytes()) for path in self.root.rglob("*")}

    def refuses(self, bundle, *options, code=1, **how):
        before = self.state()
        output = self.install(bundle, *options, code=code, **how)
        assert self.state() == before
        return output
