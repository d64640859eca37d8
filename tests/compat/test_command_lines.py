"""test_command_lines.py - the options that a release accepts stay valid, and so do unambiguous abbreviations.

In the lists, "con/fig" means that con, conf, confi and config all name --config. No command line here starts a server
or reaches one.
"""
import subprocess

import pytest
from kvctl import KVCTL
from kvtest import KVFS, KVNODE

KVNODE_NAMES = """a/ccept-data-loss b/lock-lease ca/che-size com/press con/fig da/ta f/sync
    g/ateway h/elp i/d j/oin l/isten n/o-forward p/ublic red/is-password-file rei/nstate s3/ s3-d/omain
    s3-u/pload-ttl sa/lvage sc/rub-period se/parate sp/in-down st/ore tls-c/ert tls-k/ey to/mbstone-age u/pgrade
    v/ersion"""
KVCTL_NAMES = {
    "backup": "c/onfig= t/oken-file= j/son p/refix= s/napshot= w/ithout-quorum",
    "cert": "d/ays= n/ew-ca r/etire-ca f/orce",
    "node add": "d/ry-run y/es n/o-wait f/orce r/eplication-factor=",
    "token create": "r/ole= p/refix+ s/3 f/rom-env",
    "watch": "n/ull i/nitial-gap sc/an p/aths se/ttle=",
}
MOUNT_OPTIONS = """uid=0 gid=4294967294 umask=777 max_threads=16384 attr_timeout=0 timeout=0.001 timeout=600 writeback=0
    hard hard=21600 lock_lease=1 lock_lease=3600 overwrite=atomic overwrite=inplace overwrite=follow read=quorum
    read=one metrics=h:1 max_names=100 exclusive exclusive= exclusive=wait user_id group_id=0 subdir=a/b token_file=t
    fsname=n context="a,b" fscontext=c defcontext=c rootcontext=c allow_other default_permissions ro rw suid nosuid dev
    nodev exec noexec dirsync auto_unmount allow_root cto nocto local_lock nolocal_lock remount atime noatime sync async
    symfollow nosymfollow writebehind acl noacl restart auto noauto user nouser users owner group _netdev nofail
    defaults relatime norelatime strictatime nostrictatime lazytime nolazytime iversion noiversion nomand diratime
    nodiratime loud silent x-systemd.automount comment=c"""


def run(*command):
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    return done.returncode, done.stdout, done.stderr


def spellings(names):
    """Yields (spelling, full name) for the shortest abbreviation of each name, the next one, and the name itself."""
    for entry in names.split():
        shortest, rest = entry.split("/")
        for spelling in {shortest, shortest + rest[:1], shortest + rest}:
            yield spelling, shortest + rest


def test_kvnode_resolves_abbreviations_with_one_dash_or_two():
    for spelling, name in spellings(KVNODE_NAMES):
        for dashes in ("-", "--"):
            code, out, err = run(KVNODE, f"{dashes}{spelling}=")  # no option takes an empty value
            assert (code, out) == (2, "")
            assert f"--{name}: the value is empty" in err or f"-{name}' doesn't allow an argument" in err, spelling


def test_kvnode_stops_at_the_first_error_or_request_for_help():
    assert run(KVNODE, "-v", "--nonsense")[::2] == (0, "")
    assert run(KVNODE, "--nonsense", "-v")[:2] == (2, "")
    assert run(KVNODE, "-s", "memory", "-v")[:2] == (2, "")


@pytest.mark.parametrize("option", ["--data=d", "--store=rocksdb", "--fsync=always", "--no-forward", "--scrub-period=9",
                                    "--tombstone-age=9", "--accept-data-loss", "--upgrade", "--block-lease=9"])
def test_a_gateway_refuses_the_options_of_a_node(option, tmp_path):
    code, out, err = run(KVNODE, option, "--gateway", "localhost:1", "--config", tmp_path / "absent.json")
    assert (code, out) == (2, "") and f"a gateway has no {option.split('=')[0]} " in err


def test_kvfs_accepts_its_flags_and_mount_options():
    assert run(KVFS, "-fdnsv", "-o", ",".join(MOUNT_OPTIONS.split()), "-oro", "--v")[::2] == (0, "")
    assert run(KVFS, "--h") == run(KVFS, "-h") == run(KVFS, "--help")
    for spelling, name in spellings("s/ync r/eload"):
        code, out, err = run(KVFS, f"--{spelling}")
        assert (code, out) == (1, "") and f"--{name} needs one MOUNTPOINT" in err


@pytest.mark.parametrize("option", """uid gid=4294967295 umask=8 max_threads=0 max_threads=16385 max_names=99 timeout=0
    timeout=601 hard= hard=21601 lock_lease=0.9 lock_lease=3601 writeback=86401 attr_timeout=-1 read=two overwrite
    exclusive=now subdir= fsname metrics=h memory memory=63M memory=1X rw=1 nofail=1 allow_o""".split())
def test_kvfs_refuses_a_bad_mount_option(option):
    code, out, err = run(KVFS, "--version", "-o", option)
    assert (code, out) == (1, "") and option.split("=")[0] in err


def test_kvctl_resolves_abbreviations():
    for command, names in KVCTL_NAMES.items():
        for entry in names.split():
            for spelling, name in spellings(entry.rstrip("=+")):
                if entry.endswith("+"):  # it may be repeated
                    assert run(KVCTL, *command.split(), f"--{spelling}", "a", f"--{name}=b", "--v")[::2] == (0, "")
                elif entry.endswith("="):
                    code, out, err = run(KVCTL, *command.split(), f"--{spelling}=a", f"--{name}", "b", "--v")
                    assert (code, out) == (2, "") and f"--{name} is given twice" in err
                else:
                    assert run(KVCTL, *command.split(), f"--{spelling}", "--v")[::2] == (0, ""), spelling
    assert run(KVCTL, "watch", "-0h") == run(KVCTL, "--help", "watch")
