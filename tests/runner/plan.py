"""plan.py - which tests run on which build and platform, by default and in the soak. tiers.py has those of CI."""
import dataclasses
import fnmatch
import os

import elapsed
import scratch
from builds import ARM64, ASAN, CLANG, COVERAGE, FUZZ, PLAIN, ROOT, TSAN, Build, in_chroot
from pool import Lane

SEEDS = "KVTEST_SEED", "KVFS_SIM_SEED", "FUZZ_SEED", "POWER_SEED"  # the first is that of all Python tests
FIXED_SEEDS = {name: 1 for name in SEEDS if name != "KVFS_SIM_SEED"}  # each simulation has a first seed of its own
EXPLORER, FAULT_RUN, ANALYZER, APPS = "explore/test_explore.py", "mount/test_nemesis.py", "lint/analyzer", "apps/*"
SLOW_LINKS = "mount/test_slow_links.py"
UNDER_LOAD = "s3/test_small_nodes.py", "mount/test_small_mounts.py"
CASES = "cases/*"
FIRST_SEEDS, MORE_SEEDS, REACH = "whole/first_seeds", "whole/more_seeds_[0-9]*", "whole/more_seeds_reach"
WITHOUT_SOAK = "-m 'not soak'"
WITHOUT_REAL_TIME, ONLY_REAL_TIME = "-m 'not soak and not real_time'", "-m 'not soak and real_time'"
REAL_TIME = "-real-time"  # ends the label of a phase that runs what another leaves to the second tier
SANITIZED_JOBS = 3
SHORT_JOBS = 4  # fewer than of the long tests, because these wait less
SCRIPTS = "node/*", "mount/*", "s3/*", "csi/*", CASES, EXPLORER
# Each builds the previous release.
UPGRADES = tuple(f"compat/test_{name}.py"
                 for name in """upgrade reload* compressed features contention delegations mixed_load new_archives
                                offsite_backups sharded tight_disks trash_upgrade wait_upgrade""".split())
ARM64_PACKAGE = "package/test_arm64.py"
DOWNLOAD = "package/test_release.py"  # it packages the last release too
BUILD_RELEASE = "env", "PYTHONPATH=tests/lib", "python3", "tests/compat/release.py"
ON_REQUEST = ANALYZER, ARM64_PACKAGE, "package/test_container.py", "mount/test_parity_faults.py"
# No real timeout decides these, so they run in the spare lane of the pool.
COMPUTING = "sim/*", "whole/*", "fuzz/*", "lint/lint", "lint/tidy", "lint/layers", ANALYZER
# They need only the packages of `deps.sh test`, so they run while CI installs the others.
SELF_CONTAINED = "sim/*", FIRST_SEEDS, MORE_SEEDS
# How many of them run at a time, and nothing else. The clients of the fault run never wait: on a share of the
# processors, a round takes as long as its timeouts. The calls of the cases must be quicker than the change feed.
# The rolling upgrade checks its data beside such clients, so it takes ten times as long on a share.
ALONE = {FAULT_RUN: 1, CASES: 2, "compat/test_upgrade.py": 1}
MOUNT_SUITE = "mount/*", CASES, EXPLORER


def tests_of(suite, names):
    return tuple(f"{suite}/test_{name}.py" for name in names.split())


def matches(test, patterns):
    return any(fnmatch.fnmatchcase(test, pattern) for pattern in patterns)


def mount_tests(names):
    return tests_of("mount", names)


# A few seconds each. They need only the packages of `deps.sh test`, and pass on a busy machine.
SHORT_SCRIPTS = (
    *tests_of("node", """batches block_repair certificates hidden_keys http_clients join journals key_operations keys kv
                      kvctl listen openapi private quorum reinstate shared_hosts snapshots tls tokens usage
                      wait"""),
    *mount_tests("""acl basic expiring_files failed_writes files hard_links hard_names http_dates listxattr locks meta
                 mount_options open_flags pid_namespace restore_like_tar restored_attributes scopes
                 snapshot_trees stale_config overwritten tutorial preimages readers uploads writebehind
                 writebehind_cuts delegations"""),
    *tests_of("s3", "client_quirks doors multipart objects signatures special_files"),
)
SHORT = *SHORT_SCRIPTS, *tests_of("compat", "format1_fixtures")
PER_FEATURE = "unit/*", "sim/*", FIRST_SEEDS, *SHORT
# The default run: a quick proof that a build works.
DEFAULT = ("unit/*", "whole/quick_seeds", *mount_tests("basic locks tutorial"),
           *tests_of("node", "http_clients key_operations"), *tests_of("s3", "objects"))
# They cut the power, damage files or wait for Redis, for ten seconds or more each.
LONG_UNIT = tuple(f"unit/test_{name}"
                  for name in "power redis_refusals store store_blocks store_damage store_faults store_redis".split())
# They take away two nodes for a majority, or look for each key on every node.
FOR_THREE_NODES = mount_tests("""clocks control expiring_files faults feed gateways lifecycle other_ring patches
                              queued_calls read_one restart scopes sequential shared_locks sleep small_mounts
                              random_reads two_mounts writeback""")
# They expect nothing of the cluster that write-behind gives up.
FOR_WRITE_BEHIND = CASES, *mount_tests("basic builds git hard_names http_dates programs sqlite")
# These depend on the private formats of RocksDB, of which other releases of Debian have later versions.
ROCKSDB_FORMATS = "unit/test_store*", "unit/test_power", *tests_of("node", "doubtful_logs quarantine salvage")
# These check how the store uses a disk, compare with a local directory, or limit memory, in which tmpfs would count.
NEED_DISK = (FAULT_RUN, EXPLORER, "unit/*", "compat/*", "package/*",
             *mount_tests("cached_copies small_machines small_mounts space"),
             *tests_of("node", "disk doubtful_logs power_cut quarantine salvage slow_disk store_health"),
             *tests_of("s3", "small_nodes"))
# Where kernels differ. Under emulation the whole suite would take hours.
KERNEL_SOAK = (EXPLORER, *mount_tests("identity coherence late_news hard_links open_flags locks acl restart watchdog"),
               *mount_tests("overwritten request_loop"))
KERNELS = "linux-6.1", "linux-6.12"


PARTS = "mount", "node", "simulation", "asan", "tsan", "other"


def part_of(build, test):
    """Divides the tiers among machines."""
    if build.is_sanitized:
        return "tsan" if build == TSAN else "asan"
    suites = {"mount": MOUNT_SUITE, "node": ("unit/*", "node/*", "s3/*"), "simulation": ("sim/*", "whole/*")}
    return next((part for part, patterns in suites.items() if matches(test, patterns)), "other")


@dataclasses.dataclass(frozen=True)
class Phase:
    """Tests that share a build and an environment."""
    label: str
    build: Build
    patterns: tuple
    excluded: tuple = ()
    variables: dict = dataclasses.field(default_factory=lambda: FIXED_SEEDS)
    jobs: int = 6  # tests with real timeouts at a time. Time limits assume two cores
    slowdown: float = 1  # multiplies the time limits
    wrapper: tuple = ()  # words before each test
    before: tuple = ()  # a command that is part of the build
    after: tuple = ()  # a command that prints a report, once the soak has run all tests of the phase
    scratch_variables: dict = dataclasses.field(default_factory=dict)  # for the tests that need no disk
    parts: tuple = PARTS

    def variables_of(self, test):
        return self.variables if matches(test, NEED_DISK) else self.variables | self.scratch_variables

    def select(self, tests, text):
        return [test for test in tests if matches(test, self.patterns) and not matches(test, self.excluded)
                and part_of(self.build, test) in self.parts and text in self.label_of(test)]

    def label_of(self, test):
        return f"{self.label}/{test}"

    def labels_before(self, test, tests):
        """Returns those of the tests whose output this one reads."""
        return [self.label_of(other) for other in tests if test == REACH and matches(other, (MORE_SEEDS,))]

    def place_of(self, test):
        """Returns its lane in the pool, and how many may run there at a time."""
        if matches(test, COMPUTING):
            return Lane.SPARE, len(os.sched_getaffinity(0))
        return next(((Lane.ALONE, n) for pattern, n in ALONE.items() if matches(test, (pattern,))),
                    (Lane.TIMED, self.jobs))


def with_variables(**variables):
    return {**FIXED_SEEDS, **variables}


def without_real_time(phase):
    return dataclasses.replace(phase, excluded=(*phase.excluded, *elapsed.declared()[0]),
                               variables=phase.variables | {"PYTEST_ADDOPTS": WITHOUT_REAL_TIME})


def only_real_time(phase):
    """What without_real_time() leaves out, on the same build and platform."""
    return dataclasses.replace(phase, label=phase.label + REAL_TIME,
                               patterns=tuple(phase.select(sum(elapsed.declared(), ()), "")),
                               variables=phase.variables | {"PYTEST_ADDOPTS": ONLY_REAL_TIME})


def sanitized(label, build, patterns, excluded=(), **variables):
    """Fewer tests run at a time, because each needs several times the processor."""
    variables = with_variables(NEMESIS_SECONDS=40, NEMESIS_PAUSE_MS=150, EXPLORE_SEQUENCES=6,
                               PYTEST_ADDOPTS=WITHOUT_SOAK) | variables
    return Phase(label, build, patterns, (*ON_REQUEST, *excluded), variables, jobs=SANITIZED_JOBS, slowdown=2)


def on_platform(name, patterns=MOUNT_SUITE, **variables):
    if name.startswith("debian-"):
        return Phase(name, in_chroot(name.removeprefix("debian-"), "-Dc_args=-D_FORTIFY_SOURCE=3"),  # as on Ubuntu
                     (*DEFAULT, *patterns, "s3/*", "node/test_protocol_abuse.py", *ROCKSDB_FORMATS),
                     ("s3/test_clients.py", *ON_REQUEST), with_variables(PYTEST_ADDOPTS=WITHOUT_SOAK))
    if name.startswith("linux-"):
        return Phase(name, PLAIN, patterns, variables=with_variables(EXPLORE_SEQUENCES=3), jobs=2, slowdown=10,
                     wrapper=(f"{ROOT}/tests/platform/kernel.sh", name.removeprefix("linux-")))
    if name == "arm64":
        return Phase(name, ARM64, ("unit/*",), variables=with_variables(KVTEST_EMULATOR="qemu-aarch64"), jobs=2,
                     slowdown=5, wrapper=("qemu-aarch64",))
    if name == "arm64-package":
        return Phase(name, PLAIN, (ARM64_PACKAGE,), variables={"KVTEST_DEPLOY": 1})
    if name == "systemd":  # one at a time, because they share the package and the image
        return Phase(name, PLAIN, tests_of("package", "deploy failover_guide systemd"),
                     variables={"KVTEST_DEPLOY": 1}, jobs=1)
    if name == "kubernetes":
        return Phase(name, PLAIN, tests_of("package", "kubernetes"), variables={"KVTEST_DEPLOY": 1}, jobs=1)
    if name == "writebehind" and patterns == MOUNT_SUITE:
        patterns = FOR_WRITE_BEHIND
    excluded = FAULT_RUN, SLOW_LINKS, *(FOR_THREE_NODES if name == "six-nodes" else ())
    return Phase(name, PLAIN, patterns, excluded, with_variables(KVTEST_PLATFORM=name, **variables))


PLATFORMS = ("container", "user", "six-nodes", "writebehind", "systemd", "kubernetes", "debian-13", "debian-unstable",
             "arm64", "arm64-package", *KERNELS)
QUICK = Phase("plain", PLAIN, DEFAULT, LONG_UNIT, jobs=SHORT_JOBS)


def default():
    return [without_real_time(QUICK)]


def plain():
    return [Phase("plain", PLAIN, ("*",), ON_REQUEST, with_variables(PYTEST_ADDOPTS=WITHOUT_SOAK))]


def both():
    return [*plain(), sanitized("asan", ASAN, ("unit/*", "sim/*", FIRST_SEEDS, *SCRIPTS)), Phase("fuzz", FUZZ, ("*",))]


def fresh_seeds(seed, seconds):
    """A round in which each random test takes up to about so many seconds a phase."""
    seeds = dict.fromkeys(SEEDS, seed)
    share = max(20, seconds)
    seeded = ("unit/test_power", "node/test_disk.py", "node/test_linear.py", "node/test_listing_pages.py",
              "csi/test_random.py", *mount_tests("bank random rename_crash hard_names writebehind_lifecycle"))
    return [
        *(Phase(label, build, (FIRST_SEEDS,), slowdown=1 + share / 300,
                variables={"KVFS_SIM_SEED": seed + 1_000_000 * i, "KVFS_SIM_SECONDS": share})
          for i, (label, build) in enumerate((("whole", PLAIN), ("whole-asan", ASAN)))),
        *(Phase(f"explore-{platform}", PLAIN, (EXPLORER,), slowdown=1 + share / 600,
                variables={"KVTEST_SEED": seed + 10_000 * i, "EXPLORE_SECONDS": share // 2,
                           "KVTEST_PLATFORM": platform})
          for i, platform in enumerate(("host", "container"))),
        Phase("explore-options", PLAIN, (EXPLORER,), slowdown=1 + share / 600,
              variables={"KVTEST_SEED": seed, "EXPLORE_SECONDS": share // 2, "EXPLORE_SEQUENCES": 20,
                         "EXPLORE_MODE": "behind behind-eager race-behind hard restart restart-behind exclusive "
                                         "exclusive-behind"}),
        Phase("explore-evict", PLAIN, (EXPLORER,), slowdown=1 + share / 600,
              variables={"KVTEST_SEED": seed, "EXPLORE_SECONDS": share // 4, "EXPLORE_SEQUENCES": 10,
                         "EXPLORE_MODE": "turns+evict race+evict behind+evict restart+evict"}),
        Phase("faults", PLAIN, (FAULT_RUN,), slowdown=1 + share / 450,
              variables={**seeds, "NEMESIS_SECONDS": share, "NEMESIS_PAUSE_MS": 150}),
        Phase("fuzz", FUZZ, ("*",), variables={**seeds, "FUZZ_SECONDS": max(2, share // 15)}),
        Phase("seeded", PLAIN, ("sim/*", *seeded), slowdown=3,
              variables={**seeds, "KVFS_SIM_FULL": 1, "WRITEBEHIND_KILLS": 100}),
    ]


def applications():
    """A phase for each mode, because the soak cannot stop within a test, and all of them take over an hour."""
    modes = {mode: f"[{mode}-" for mode in ("default", "hard", "recommended", "behind", "behind_hard")}
    return [
        *(Phase(f"apps-{mode}", PLAIN, ("apps/test_applications.py",), slowdown=3,
                variables={"PYTEST_ADDOPTS": f"-k '{cases}'"}) for mode, cases in modes.items()),
        Phase("apps", PLAIN, (APPS,), slowdown=3,
              variables={"PYTEST_ADDOPTS": f"-k 'not ({' or '.join(modes.values())})'"}),
    ]


def soak(seed, seconds, directory):
    """What the soak runs, in this order if none has passed yet. directory: for what a phase keeps between runs."""
    coverage = f"{ROOT}/tests/runner/coverage.sh", str(COVERAGE.path), str(directory / "coverage")
    return [
        Phase("planted", PLAIN, ("whole/test_planted.py",), slowdown=8),
        Phase("small", PLAIN, UNDER_LOAD, jobs=1, slowdown=3),
        on_platform(KERNELS[0], (CASES,)),
        sanitized("asan", ASAN, ("unit/*", "sim/*", *SCRIPTS), NEMESIS_SECONDS=100),
        sanitized("tsan", TSAN, SCRIPTS),
        *fresh_seeds(seed, seconds),
        Phase("coverage", COVERAGE,
              ("unit/*", "sim/*", *SCRIPTS, *tests_of("package", "backup_guide failover_command")),
              ("csi/*", CASES, FAULT_RUN, *UNDER_LOAD, *ON_REQUEST),
              with_variables(EXPLORE_SEQUENCES=6, PYTEST_ADDOPTS=WITHOUT_SOAK),
              scratch_variables=scratch.in_memory(), slowdown=2,
              wrapper=(*coverage, "run"), before=(*coverage, "prepare"), after=(*coverage, "report")),
        Phase("plain", PLAIN, ON_REQUEST, (ARM64_PACKAGE,)),
        Phase("upgrade", PLAIN, (*UPGRADES, DOWNLOAD), slowdown=2, before=BUILD_RELEASE),
        *applications(),
        Phase("cases", PLAIN, (CASES,)),
        Phase("links", PLAIN, (SLOW_LINKS,), slowdown=3),
        Phase("clang", CLANG, PER_FEATURE),
        *(on_platform(name) for name in PLATFORMS if name not in KERNELS),
        on_platform(KERNELS[0], KERNEL_SOAK),
        on_platform(KERNELS[1], (CASES, *KERNEL_SOAK)),
    ]
