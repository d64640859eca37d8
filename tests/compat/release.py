"""release.py - the table of releases, which gives this suite its cases. As a program, it builds the previous one."""
import contextlib
import dataclasses
import fcntl
import os
import pathlib
import re
import shutil
import subprocess

import bundles
import compressed
import doubts
import jobs
import other_rocksdb
import repositories
import retention
import sharded
import tree_changes
import wide_rings
from archive import run
from data_delegations import Delegations
from data_format1 import MissedDeletes
from data_links import DueKey
from data_quotas import KilledNodes, Quotas
from data_ring import ChangedRing
from data_stamps import StampedDirectories
from data_tenancies import Tenancies
from dataset import DataSet
from kvtest import ROOT, Skip


@dataclasses.dataclass(frozen=True)
class Release:
    name: str
    commit: str
    format: int  # in which it founds a cluster
    data: DataSet
    extras: tuple = ()  # modules whose write(release) stores fixtures beside those of the data set

    @property
    def variable(self):
        """Names a ready build."""
        return f"KVTEST_BUILD_{self.commit}"

    def is_at_least(self, name):
        names = [release.name for release in RELEASES]
        return names.index(self.name) >= names.index(name)

    def build(self, *more_programs):
        """Returns a build directory: that of the variable, or one built from git history and cached.

        more_programs: the paths in it of those needed besides kvnode, kvfs and kvctl."""
        if given := os.environ.get(self.variable):
            return pathlib.Path(given).resolve()
        if not in_history(self.commit):
            raise Skip(f"needs commit {self.commit} in git history, or {self.variable}")
        source = ROOT / f"build-{self.commit}"
        source.mkdir(exist_ok=True)
        with open(source / "lock", "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not (source / "build/build.ninja").exists():
                run("git", "-C", ROOT, "archive", "-o", source / "source.tar", self.commit)
                run("tar", "-C", source, "-xf", source / "source.tar")
                run("meson", "setup", source / "build", source, "-Doptimization=0", "-Ddebug=false", "-Dwerror=false",
                    "-Dtests=false")
            programs = "node/kvnode", "fs/kvfs", "ctl/kvctl", *more_programs  # 0.1.0 has no kvctl
            run("ninja", "-C", source / "build", *(path for path in programs if (source / path).parent.is_dir()))
        return source / "build"


# Oldest first.
RELEASES = (
    Release("0.1.0", "3a04dd6", 1, MissedDeletes(), extras=(wide_rings,)),
    Release("0.2.0", "e692939", 2, ChangedRing(), extras=(wide_rings,)),
    Release("0.3.0", "097bd39a", 3, DueKey()),
    Release("0.4.0-pre", "eb010172", 3, Quotas()),
    Release("0.4.0", "c595497b", 3, KilledNodes()),
    Release("0.5.0", "130bbe2e", 3, Tenancies(), extras=(bundles, doubts)),
    Release("0.6.0", "9ccf1d56", 3, Tenancies()),
    Release("0.7.0", "60241a0a", 3, Tenancies()),
    Release("0.8.0", "9cf2ea96", 3, Tenancies(), extras=(repositories, other_rocksdb)),
    Release("0.9.0", "23a2f2d2", 3, Tenancies(), extras=(bundles, repositories, jobs)),
    Release("0.10.0", "2ede1ab1", 3, Tenancies(), extras=(bundles, repositories, jobs)),
    Release("0.11.0", "eacfc2b1", 3, StampedDirectories(),
            extras=(bundles, repositories, jobs, compressed, tree_changes)),
    Release("0.12.0", "ee01f61c", 3, Delegations(), extras=(bundles, repositories, jobs, sharded, retention)),
)


def number_in_header(name):
    """Returns RELEASE_THIS or RELEASE_PREVIOUS as the name of a release."""
    header = (ROOT / "common/proto/release.h").read_text()
    return "{}.{}.0".format(*re.search(rf"define {name} RELEASE\((\d+), (\d+)\)", header).groups())


# The one beside which the programs work. The latest takes its place once release.h is raised.
PREVIOUS, = (release for release in RELEASES if release.name == number_in_header("RELEASE_PREVIOUS"))


def in_history(commit):
    return shutil.which("git") and subprocess.run(
        ["git", "-C", ROOT, "cat-file", "-e", commit + "^{commit}"], capture_output=True, check=False).returncode == 0


if __name__ == "__main__":  # the runner builds before any test starts
    with contextlib.suppress(Skip):
        PREVIOUS.build()
