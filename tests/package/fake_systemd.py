"""fake_systemd.py - runs programs in a mount namespace with its own /etc and /run, and a stand-in for systemctl."""
import os
import subprocess

from kvtest import KVFS

LIMIT_S = 120
# units/NAME has a unit's properties. Each inspection first takes the next line of units/NAME.next, if there is one.
SYSTEMCTL = r"""#!/bin/sh
for unit; do :; done
[ "$1" != --quiet ] || shift 2
[ ! -e "broken-$1" ] || exit 1
case "$1 ${2:-}" in
cat*) ;;
is-enabled*) grep -E '^(en|dis)able' calls | tail -1 | grep -qxF "enable $unit" ;;
'show --value') [ ! -e "units/$unit" ] || sed -n "s/^${3#*=}=//p" "units/$unit" ;;
show*)
    if [ -s "units/$unit.next" ]; then
        head -1 "units/$unit.next" | tr ' ' '\n' >"units/$unit"
        sed -i 1d "units/$unit.next"
    fi
    cat "units/$unit" 2>/dev/null || printf '%s\n' "Id=$unit" LoadState=not-found ActiveState=inactive
    ;;
*) printf '%s\n' "$*" >>calls ;;
esac
"""
DEFAULTS = {"LoadState": "loaded", "ActiveState": "inactive", "ProtectSystem": "no", "ProtectHome": "no"}


def listed(*units):
    """Returns a list of units as systemctl prints it."""
    return " ".join('"' + unit.replace("\\", "\\\\") + '"' if "\\" in unit else unit for unit in units)


class FakeSystemd:
    def __init__(self, root):
        self.root, self.mount_point = root, root / "my-app"
        self.instance = subprocess.check_output(["systemd-escape", "--path", self.mount_point], text=True).strip()
        self.mount, self.standby, self.failover = (f"kvfs-{name}@{self.instance}.service"
                                                   for name in ("exclusive", "standby", "failover"))
        self.options_file = root / f"etc/kvfs/{self.instance}.env"
        for directory in "bin", "etc/kvfs", "etc/systemd/system", "run/kvfs-exclusive", "units":
            (root / directory).mkdir(parents=True)
        (root / "calls").touch()
        (root / "etc/hosts").write_text("127.0.0.1 localhost\n")
        (root / "bin/kvfs").symlink_to(os.path.abspath(KVFS))
        self.program("systemctl", SYSTEMCTL)

    def program(self, name, text):
        (self.root / "bin" / name).write_text(text)
        (self.root / "bin" / name).chmod(0o755)

    def unit(self, name, **properties):
        lines = (f"{key}={value}\n" for key, value in {"Id": name, **DEFAULTS, **properties}.items())
        (self.root / "units" / name).write_text("".join(lines))

    def calls(self):
        return (self.root / "calls").read_text().splitlines()

    def run(self, *command, code=0):
        """Returns the output. The command cannot make a directory immutable, so the test's files can be removed."""
        script = ('mount --bind etc /etc; mount -n --bind run /run; '
                  'PATH=$PWD/bin:$PATH exec setpriv --bounding-set=-linux_immutable "$@"')
        done = subprocess.run(["timeout", str(LIMIT_S), "unshare", "--mount", "--propagation=slave", "sh", "-ec",
                               script, "-", *command], cwd=self.root, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True, check=False)
        assert done.returncode == code, done.stdout
        return done.stdout
