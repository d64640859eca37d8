"""test_install.py - what `meson install` puts in place: programs, man pages, completion and units."""
import os
import pathlib
import re
import subprocess
import tempfile

from kvtest import KVNODE, ROOT, Claims, Cluster, eq, need_root, unavailable
from ports import free_ports

BASE = free_ports()
PROGRAMS = ["kvctl", "kvfs", "kvnode"]
COMPLETE = """
. /usr/share/bash-completion/bash_completion
. "$1"
compopt() { :; }  # works only under readline
COMP_LINE=$2 COMP_POINT=${#2} COMP_WORDS=("${@:3}") COMP_CWORD=$(($# - 3))
$(complete -p "$3" | cut -d' ' -f3) "$3"
echo "${COMPREPLY[@]}"
"""


def run(*command):
    """Returns the output of a command that must succeed without a warning."""
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0 and not done.stderr, f"{command[0]}: {done.returncode} {done.stderr or done.stdout}"
    return done.stdout


def usage(command):
    return run(*command.split(), "--help")


def flags(text):
    return set(re.findall(r"(?<![\w-])--?[a-zA-Z0-9][\w-]*", text))


def complete(line):
    words = line.replace("=", " = ").split(" ")
    return set(run("bash", "-c", COMPLETE, "-", prefix / "share/bash-completion/completions" / words[0], line,
                   *words).split())


def man_entries(program):
    """Returns the headings of a page's entries, so that a mention in passing does not count."""
    source = next(prefix.glob(f"share/man/man?/{program}.?")).read_text()
    return re.findall(r"^\.TP\n(.*)", re.sub(r"\\f.|\\", "", source), re.M)


with Claims() as t, tempfile.TemporaryDirectory() as tmp:
    stage = pathlib.Path(tmp)
    run("meson", "install", "-C", pathlib.Path(KVNODE).parents[1], "--no-rebuild", "--destdir", stage)
    prefix = next(stage.rglob("bin/kvnode")).parents[1]
    os.environ.update(PATH=f"{prefix}/bin:{os.environ['PATH']}", MANPATH=f"{prefix}/share/man", LC_ALL="C.UTF-8")

    with t.claim("the three programs have the version of the Debian package"):
        version = re.search(r"\((.*?)\)", (ROOT / "debian/changelog").read_text())[1]
        for program in PROGRAMS:
            eq(run(prefix / "bin" / program, "--version").split()[:2], [program, version])

    with t.claim("the manual, the alert rules and the dashboard are installed"):
        for path in ("doc/kvfs/operations/deploy.md", "kvfs/monitoring/alerts.yml", "kvfs/monitoring/dashboard.json"):
            assert (prefix / "share" / path).is_file(), path

    for program in PROGRAMS:
        with t.claim(f"{program}: the man page renders, and it and completion have exactly the flags of --help"):
            assert "SYNOPSIS" in run("man", "--warnings", program)
            eq(flags(" ".join(e for e in man_entries(program) if e.startswith("-"))) ^ flags(usage(program)), set())
            eq(complete(f"{program} -") ^ flags(usage(program)), set())

    with t.claim("kvfs(7) renders with every heading and all code of the mount's guide, and each man page names it"):
        shown = run("env", "MANWIDTH=80", "man", "--warnings", "7", "kvfs")
        guide = re.sub(r"^```.*?^```", "", (ROOT / "docs/guide/mount.md").read_text(), flags=re.M | re.S)
        wanted = re.findall(r"^##+ (.*)", guide, re.M) + re.findall(r"`(.*?)`", guide)
        assert "EHOSTDOWN" in wanted, wanted
        unspaced = re.sub(r"[\s\\]", "", shown.lower())
        eq([text for text in wanted if re.sub(r"[\s\\`]", "", text.lower()) not in unspaced], [])
        eq(re.findall(r".*(?:`|\]\(|\*\*|\| ---).*", shown), [], "Markdown in kvfs(7)")
        eq([page.name for page in prefix.glob("share/man/*/*")
            if ".BR kvfs (7)" not in page.read_text().partition("SEE ALSO")[2]], ["kvfs.7"])

    for program in "kvfs-csi-plugin", "kvfs-csi-provisioner":
        with t.claim(f"{program}: it comes with its unit, the manifest, and a man page with the flags of --help"):
            if not (pathlib.Path(KVNODE).parents[1] / "csi" / program).exists():
                unavailable("a build with -Dcsi=enabled")
            eq(run(prefix / "bin" / program, "--version").split(), [program, version])
            unit = next(stage.rglob(f"{program}.service")).read_text()
            assert f"ExecStart=/{prefix.relative_to(stage)}/bin/{program} " in unit
            assert (prefix / "share/kvfs/kubernetes/kvfs.yaml").is_file()
            assert "SYNOPSIS" in run("man", "--warnings", program)
            eq(flags(" ".join(e for e in man_entries(program) if e.startswith("-"))), flags(usage(program)))
            eq([line for line in usage(program).splitlines() if len(line) > 80], [])

    with t.claim("the man page and completion have every mount option"):
        options = set(re.findall(r"(?:^|,)(\w+=?)", ",".join(re.findall(r"^ +-o ([a-z]\S*)", usage("kvfs"), re.M))))
        assert {"ro", "umask="} < options, options
        eq(options - set(re.findall(r"\w+=?", " ".join(man_entries("kvfs")))), set())
        eq(options ^ complete("kvfs a b -o "), set())

    with t.claim("the man page and completion have every command of kvctl, with its flags"):
        commands = re.findall(r"^  ([a-z][\w-]*(?: [a-z][\w-]*)?)", usage("kvctl"), re.M)
        assert {"status", "token create"} < set(commands), commands
        common = flags(usage("kvctl"))
        for command in commands:
            longer = tuple(f"{other} " for other in commands if other.startswith(f"{command} "))
            entries = [e for e in man_entries("kvctl")
                       if f"{e} ".startswith(f"{command} ") and not f"{e} ".startswith(longer)]
            assert entries, f"kvctl.1 lacks {command}"
            own = flags(usage(f"kvctl {command}")) - common
            eq(flags(" ".join(entries)), own, command)
            eq(complete(f"kvctl {command} -") - common, own, command)
            before, last = f"kvctl {command}".rsplit(" ", 1)
            assert last in complete(before + " "), command

    with t.claim("the manual's tables of options are current; `ninja -C build reference` regenerates them"):
        pages = [page for page in ROOT.glob("docs/**/*.md") if "<!-- generated: " in page.read_text()]
        assert {"configuration.md", "kvctl.md"} <= {page.name for page in pages}, pages
        for page in pages:
            current = run(pathlib.Path(KVNODE).parents[1] / "packaging/fill-reference", page)
            assert current == page.read_text(), f"{page.name} is stale"

    with t.claim("every help text fits 80 columns"):
        for command in PROGRAMS + [f"kvctl {command}" for command in commands]:
            eq([line for line in usage(command).splitlines() if len(line) > 80], [], command)

    with t.claim("completion offers values and files, and follows lists of options"):
        for line, want in {"kvnode --fsync e": "everysec", "kvnode --store=m": "memory",
                           "kvfs -o ro,subd": "ro,subdir=", "kvfs -o uid=1,gi": "1,gid=", "kvfs -o ro,read=o": "one",
                           "kvctl --config status --json token cr": "create",
                           "kvctl token create a --role=ad": "admin", "kvctl ring set ha": "hash=",
                           "kvfs -o exclusive=": "wait", f"kvfs -o token_file={prefix}/bi": f"{prefix}/bin",
                           f"kvnode --data {prefix}/bi": f"{prefix}/bin",
                           f"kvctl backup {prefix}/bi": f"{prefix}/bin"}.items():
            eq(complete(line), {want}, line)

    service = stage / "kvnode@a.service"
    service.write_text(next(stage.rglob("kvnode@.service")).read_text().replace("ExecStart=", f"ExecStart={stage}"))
    with t.claim("systemd-analyze verifies the units"):
        run("systemd-analyze", "verify", "--recursive-errors=no", service,
            prefix / "share/doc/kvfs/examples/mnt-kv.mount")
    with t.claim("kvfs mounts follow the node, and a data disk on the network forms no ordering cycle"):
        units = stage / "units"
        units.mkdir()
        (stage / "fstab").write_text("/dev/iscsi /var/lib/kvfs ext4 _netdev 0 0\n"
                                     "/etc/kvfs/cluster.json /mnt/my\\040kv fuse.kvfs _netdev,nofail 0 0\n")
        run("env", f"SYSTEMD_FSTAB={stage}/fstab", next(stage.rglob("kvfs-generator")), units)
        assert "\nAfter=kvnode.target\n" in (units / "mnt-my\\x20kv.mount.d/kvfs.conf").read_text()
        assert not (units / "var-lib-kvfs.mount.d").exists() and "\nBefore=kvnode.target" in service.read_text()
        (units / "var-lib-kvfs.mount").write_text("[Mount]\nWhat=/dev/iscsi\nWhere=/var/lib/kvfs\nOptions=_netdev\n")
        (units / service.name).write_text(service.read_text())
        run("env", f"SYSTEMD_UNIT_PATH={units}:{next(stage.rglob('kvnode.target')).parent}:",
            "systemd-analyze", "verify", units / service.name)
    with t.claim("so do mounts with unusual names or sources, but not one that the nodes themselves wait for"):
        units = stage / "more-units"
        (stage / "fstab").write_bytes(b"/c.json /mnt/\xc3\xa4\\134 fuse.kvfs nofail 0 0\n"
                                      b"kvfs#/c.json /mnt/old fuse _netdev 0 0\n"
                                      b"sshfs#host: /mnt/other fuse _netdev 0 0\n"
                                      b"/c.json /mnt/early fuse.kvfs defaults 0 0\n")
        done = subprocess.run(["env", "LC_ALL=C", f"SYSTEMD_FSTAB={stage}/fstab", next(stage.rglob("kvfs-generator")),
                               units], capture_output=True, text=True, timeout=120)
        eq((done.returncode, done.stderr), (0, "kvfs-generator: mnt-early.mount needs the option _netdev\n"))
        eq(sorted(path.parent.name for path in units.glob("mnt-*/kvfs.conf") if "After=" in path.read_text()),
           ["mnt-\\xc3\\xa4\\x5c.mount.d", "mnt-old.mount.d"])
    with t.claim("a write-behind mount gets time to store, and the umount helper is installed"):
        (stage / "fstab").write_text("/c.json /mnt/behind fuse.kvfs _netdev,writebehind 0 0\n")
        run("env", f"SYSTEMD_FSTAB={stage}/fstab", next(stage.rglob("kvfs-generator")), units)
        assert (units / "mnt-behind.mount.d/kvfs.conf").read_text().endswith("[Mount]\nTimeoutSec=15min\n")
        assert os.access(prefix / "sbin/umount.fuse.kvfs", os.X_OK)
    with t.claim("needrestart is told to leave nodes alone"):
        verdicts = 'do $ARGV[0]; for $unit (@ARGV[1, 2]) { $unit =~ $_ and print "$unit=$nrconf{override_rc}{$_}"' \
                   " for keys %{$nrconf{override_rc}} }"
        eq(run("perl", "-e", verdicts, ROOT / (ROOT / "debian/install").read_text().split()[0], "kvnode@a.service",
               "ssh.service"), "kvnode@a.service=0")
    with t.claim("the service is hardened, and has a user of its own"):
        run("systemd-analyze", "security", "--offline=yes", "--threshold=20", service)
        user = re.search(r"^User=(.+)", service.read_text(), re.M)[1]
        eq((prefix / "lib/sysusers.d/kvfs.conf").read_text().split()[:2], ["u", user])

    with t.claim("mount -t fuse.kvfs finds the installed program"):
        need_root()
        with Cluster(1, BASE, rf=1, store="memory") as c:
            (stage / "mnt").mkdir()
            run("unshare", "--mount", "--pid", "--kill-child", "--mount-proc", "sh", "-ec",
                'mount --bind "$1" /usr/local/bin; mount -t fuse.kvfs "$2" "$3"; echo hello >"$3/f"; umount "$3"',
                "-", prefix / "bin", c.config_path, stage / "mnt")
            eq(c.http("GET", "/kv/f").body, b"hello\n")
