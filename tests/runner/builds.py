"""builds.py - the builds that tests run on."""
import dataclasses
import json
import os
import pathlib
import shutil

ROOT = pathlib.Path(__file__).resolve().parents[2]
SANITIZED = "-Db_sanitize=address,undefined", "-Db_lundef=false"
# All that a sanitizer's report needs. Full debug information takes longer to compile, and above all to link.
# Code that goes on after a report would double the time to compile.
FOR_REPORTS = "-Doptimization=1", "-Ddebug=false", "-Dc_args=-gline-tables-only -fno-sanitize-recover=all"
# meson uses an installed ccache by itself only if CC is not set.
WITH_CLANG = "CC=ccache clang-22" if shutil.which("ccache") else "CC=clang-22"
# The ninja target that the tests of a suite need, where that is not "programs"; see tests/meson.build.
TARGETS = {"unit": "unit", "sim": "sim", "whole": "whole", "fuzz": "fuzz"}


@dataclasses.dataclass(frozen=True)
class Build:
    directory: str
    options: tuple
    variables: tuple = ()  # for the setup
    prefix: tuple = ()  # words before each command
    seen_at: str = ""  # the directory's path outside of those commands, if it differs

    @property
    def path(self):
        return ROOT / (self.seen_at or self.directory)

    @property
    def is_sanitized(self):
        return any(option.startswith("-Db_sanitize=") for option in self.options)

    def setup_command(self):
        """Reconfiguring finds new tests. The plain build keeps what the quick start has compiled."""
        again = ["--reconfigure"] if (self.path / "build.ninja").exists() else []
        werror = "true" if os.environ.get("KVTEST_STRICT") else "false"  # newer compilers and libraries warn of more
        return [*self.prefix, "env", *self.variables,
                "meson", "setup", self.directory, f"-Dwerror={werror}", *again, *self.options]

    @staticmethod
    def targets(tests):
        return sorted({TARGETS.get(test.partition("/")[0], "programs") for test in tests})

    def compile_command(self, tests):
        return [*self.prefix, "ninja", "-C", self.directory, "--quiet", *self.targets(tests)]

    def test_names(self, plain_tests):
        """Returns what tests() will list, before the setup."""
        fuzzers = [f"fuzz/{path.stem}" for path in sorted(ROOT.glob("tests/fuzz/fuzz_*.c"))]
        return plain_tests * ("-Dtests=true" in self.options) + fuzzers * (SANITIZED[0] in self.options)

    def tests(self):
        """After the setup: meson's description of each test, by SUITE/NAME. "programs" has the files that it needs."""
        tests, targets = (json.loads((self.path / f"meson-info/intro-{kind}.json").read_text())
                          for kind in ("tests", "targets"))
        files = {target["id"]: target["filename"] for target in targets}
        return {f"{test['suite'][0].removeprefix('kvfs:')}/{test['name'].rpartition('/')[2]}":
                test | {"programs": sorted(path for target in test["depends"] for path in files[target])}
                for test in tests}


PLAIN = Build("build", ("-Dtests=true",))
ASAN = Build("build-asan", ("-Dtests=true", *FOR_REPORTS, *SANITIZED), (WITH_CLANG,))
TSAN = Build("build-tsan", ("-Dtests=true", *FOR_REPORTS, "-Db_sanitize=thread", "-Db_lundef=false"), (WITH_CLANG,))
# The counters live in a mapped file, so a process that a test kills still counts.
COUNTERS = "-fprofile-instr-generate -fcoverage-mapping -mllvm -runtime-counter-relocation"
COVERAGE = Build("build-coverage", ("-Dtests=true", "-Doptimization=1", "-Ddebug=false", f"-Dc_args={COUNTERS}",
                                    "-Dc_link_args=-fprofile-instr-generate"),
                 (WITH_CLANG, "LLVM_PROFILE_FILE=/dev/null"))  # meson runs programs during its setup
CLANG = Build("build-clang", ("-Dtests=true",), (WITH_CLANG,))
FUZZ = Build("build-fuzz", ("-Dtests=false", "-Dfuzz=true", "-Doptimization=1", *SANITIZED), (WITH_CLANG,))


def in_chroot(release, *options):
    return Build("build", ("-Dtests=true", *options), prefix=("tests/platform/debian.sh", release),
                 seen_at=f"build-images/debian-{release}-build")


ARM64 = in_chroot("arm64", "--cross-file=tests/platform/arm64.ini", "-Ddebug=false")
