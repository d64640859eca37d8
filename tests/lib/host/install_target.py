"""install_target.py - runs kvctl install in a mount namespace with its own /etc and a stand-in for systemctl."""
import json
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor

from kvctl import KVCTL

GID = 4242
# A prefix for bundles with an address that the test does not own.
OWN_NETWORK = ["unshare", "--net", "sh", "-ec", 'ip link set lo up; exec "$@"', "-"]
# Each file in units/ records a command. The test receives the command on the descriptor $TEST, and replies when done.
SYSTEMCTL = """#!/bin/bash
if [ "$1" = show ]; then
    [ ! -e "units/start $3" ] || exec sed s/MainPID=0/MainPID=7/ properties
    exec cat properties
fi
shift 2
[ ! -e "broken-$1" ] || exit 1
case $1 in
cat) exit ;;
is-enabled) [ -e "units/enable $2" ]; exit ;;
is-active) [ -e "units/start $2" ]; exit ;;
stop) rm "units/start $2" ;;
*) : >"units/$1 ${2##*/}" ;;
esac
echo "$1" >&$TEST && read -r -u $TEST
"""


class Machine:
    def __init__(self, root):
        self.root, self.etc, self.mount_point = root, root / "etc/kvfs", root / "mnt/kv"
        self.actions = {}  # what the test does for a command of systemctl, such as "start"
        self.warnings = ""  # of the last install
        self.sh(f"""mkdir etc mnt units; echo kvfs:x:{GID}: >etc/group; printf '# no newline' >etc/fstab
                    echo 127.0.0.1 localhost >etc/hosts; echo hosts: files >etc/nsswitch.conf
                    echo MainPID=0 >properties
                    echo 'PRUNEFS="nfs"' >etc/updatedb.conf; install /dev/null systemctl""")
        (root / "systemctl").write_text(SYSTEMCTL)

    def sh(self, script):
        subprocess.run(["sh", "-ec", script], cwd=self.root, check=True, umask=0o022)

    def _serve(self, connection):
        with connection, connection.makefile() as commands:
            for command in commands:
                self.actions.get(command.strip(), lambda: None)()
                connection.sendall(b"\n")

    def install(self, bundle, *options, code=0, before=":", prefix=()):
        """bundle: a document, its text, or a descriptor. before: a command to run in the namespace.

        Returns the standard output, and after a failure also the standard error."""
        text = json.dumps(bundle) if isinstance(bundle, dict) else bundle
        ours, theirs = socket.socketpair()
        script = f'{before}; mount --rbind etc /etc; TEST={theirs.fileno()} PATH=$PWD:$PATH exec "$@"'
        with ThreadPoolExecutor(1) as pool, theirs:
            running = pool.submit(
                subprocess.run,
                ["unshare", "--mount", "--propagation=slave", "sh", "-ec", script, "-", *prefix, KVCTL, "install",
                 *options], **{"stdin" if isinstance(text, int) else "input": text}, pass_fds=[theirs.fileno()],
                cwd=self.root, capture_output=True, text=True, umask=0o077, timeout=120, check=False)
            running.add_done_callback(lambda _: theirs.shutdown(socket.SHUT_WR))
            self._serve(ours)
            done = running.result()
        self.warnings = done.stderr
        output = done.stdout + done.stderr
        assert done.returncode == code, output
        assert "kvfs_" not in output and "-----" not in output
        return output if code else done.stdout

    def state(self):
        return {path: (path.lstat().st_ctime_ns, path.is_file() and path.read_bytes()) for path in self.root.rglob("*")}

    def refuses(self, bundle, *options, code=1, **how):
        before = self.state()
        output = self.install(bundle, *options, code=code, **how)
        assert self.state() == before
        return output
