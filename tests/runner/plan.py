"""plan.py - which tests run on which build and platform: by default, with --full, and in the soak."""
import dataclasses
import fnmatch

import scratch
from builds import ARM64, ASAN, CLANG, COVERAGE, FUZZ, PLAIN, ROOT, TSAN, Build, in_chroot

SEEDS = ("SEED", "KVFS_SIM_SEED", "FUZZ_SEED", "NEMESIS_SEED", "BANK_SEED", "RENAME_SEED", "DISK_SEED", "POWER_SEED",
         "KVTEST_SEED")
FIXED_SEEDS = {name: 1 for name in SEEDS if name != "KVFS_SIM_SEED"}  # each simulation has a first seed of its own
EXPLORER, FAULT_RUN, ANALYZER, APPS = "explore/test_explore.py", "mount/test_nemesis.py", "lint/analyzer", "apps/*"
SLOW_LINKS = "mount/test_slow_links.py"
UNDER_LOAD = "s3/test_small_nodes.py", "mount/test_small_mounts.py"
CASES = "cases/*"
FIRST_SEEDS = "whole/first_seeds"
WITHOUT_SOAK = "-m 'not soak'"
SANITIZED_JOBS = 3
SHORT_JOBS = 4  # fewer than of the long tests, because these wait less
SCRIPTS = "node/*", "mount/*", "s3/*", "csi/*", EXPLORER
# Each builds a release. --full has the data of all releases, and the rolling upgrade from the last.
UPGRADES = tuple(f"compat/test_{name}.py"
                 for name in "upgrade reload* contention backup_record new_archives offsite_backups".split())
OLD_RELEASES = "compat/test_old_releases.py"
ARM64_PACKAGE = "package/test_arm64.py"
BUILD_RELEASE = "env", "PYTHONPATH=tests/lib", "python3", "tests/compat/release.py"
ON_REQUEST = ANALYZER, OLD_RELEASES, ARM64_PACKAGE, "node/test_power_cut.py", "package/test_container.py"
# No real timeout decides these, so they run in the spare lane of the pool.
COMPUTING = "sim/*", "whole/*", "fuzz/*", "lint/lint", "lint/tidy", "lint/layers", ANALYZER
MOUNT_SUITE = "mount/*", EXPLORER


def tests_of(suite, names):
    return tuple(f"{suite}/test_{name}.py" for name in names.split())


def matches(test, patterns):
    return any(fnmatch.fnmatchcase(test, pattern) for pattern in patterns)


def mount_tests(names):
    return tests_of("mount", names)


# A few seconds each. They need only the packages of `deps.sh test`, and pass on a busy machine.
SHORT_SCRIPTS = (
    *tests_of("node", """batches block_repair certificates hidden_keys http_clients join journals key_operations keys kv
                      kvctl listen openapi quorum reinstate shared_hosts snapshots tls tokens usage"""),
    *mount_tests("""acl basic expiring_files failed_writes files hard_links hard_names http_dates listxattr locks meta
                 mount_options open_flags pid_namespace restored_attributes scopes snapshot_trees
                 stale_config overwritten tutorial twins writebehind writebehind_cuts"""),
    *tests_of("s3", "client_quirks doors multipart objects signatures"),
)
SHORT = *SHORT_SCRIPTS, *tests_of("compat", "expansion format1_fixtures")
PER_FEATURE = "unit/*", "sim/*", FIRST_SEEDS, *SHORT
# The default run: a quick proof that a build works.
DEFAULT = ("unit/*", "whole/quick_seeds", *mount_tests("basic locks tutorial"),
           *tests_of("node", "http_clients key_operations"), *tests_of("s3", "objects"))
# They cut the power, damage files or wait for Redis, for ten seconds or more each.
LONG_UNIT = tuple(f"unit/test_{name}"
                  for name in "power redis_refusals store store_blocks store_damage store_faults store_redis".split())
# Where the mount would like to know its callers.
IN_CONTAINER = (EXPLORER, *mount_tests("identity coherence hard_links append writeback failed_writes locks acl"),
                *mount_tests("async_dio open_files twins"))
# They take away two nodes for a majority, or look for each key on every node.
FOR_THREE_NODES = mount_tests("""clocks control expiring_files faults feed gateways lifecycle other_ring patches
                              queued_calls read_one restart scopes sequential shared_locks sleep small_mounts
                              random_reads two_mounts writeback""")
# They work on one mount, and expect nothing of the cluster that write-behind gives up.
FOR_ONE_WRITER = mount_tests("basic builds git hard_names http_dates programs sqlite")
# Where threads hand work to each other: requests, locks, write-behind, exclusive mounts, reloads and transfers.
# The transfers are those of multipart and patches. node/test_big.py would nearly double the slice's processor time.
THREADED = (*tests_of("node", "key_operations"), *tests_of("s3", "multipart small_nodes"),
            *mount_tests("basic exclusive locks patches queued_calls random_reads restart writebehind"))
# Each takes half a minute or more there, and is left to the soak.
LONG_UNDER_ASAN = "unit/test_power", "unit/test_repair", *mount_tests("files hard_links")
# Each runs the Kubernetes plugin and provisioner together. The soak sanitizes all of csi/.
DRIVER_SLICE = tests_of("csi", "random volumes")
# These depend on the private formats of RocksDB, of which other releases of Debian have later versions.
ROCKSDB_FORMATS = "unit/test_store*", "unit/test_power", *tests_of("node", "doubtful_logs quarantine salvage")
# These check how the store uses a disk, compare with a local directory, or limit memory, in which tmpfs would count.
NEED_DISK = (FAULT_RUN, EXPLORER, "unit/*", "compat/*", "package/*",
             *mount_tests("cached_copies small_machines small_mounts space"),
             *tests_of("node", "disk doubtful_logs quarantine salvage slow_disk store_health"),
             *tests_of("s3", "small_nodes"))
# Where kernels differ. Under emulation the whole suite would take hours.
KERNEL_SOAK = (EXPLORER, *mount_tests("identity coherence late_news hard_links open_flags locks acl restart watchdog"),
               *mount_tests("overwritten request_loop"))


PARTS = "mount", "node", "simulation", "asan", "tsan", "other"


def part_of(build, test):
    """Divides --rest among machines."""
    if build.is_sanitized:
        return "tsan" if build == TSAN else "asan"
    suites = {"mount": (*MOUNT_SUITE, CASES), "node": ("unit/*", "node/*", "s3/*"), "simulation": ("sim/*", "whole/*")}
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
                and part_of(self.build, test) in self.parts and text in f"{self.label}/{test}"]

    @staticmethod
    def only_computes(test):
        return matches(test, COMPUTING)


def with_variables(**variables):
    return {**FIXED_SEEDS, **variables}


def sanitized(label, build, patterns, excluded=(), **variables):
    """Fewer tests run at a time, because each needs several times the processor."""
    variables = with_variables(NEMESIS_SECONDS=40, NEMESIS_PAUSE_MS=150, EXPLORE_SEQUENCES=6,
                               PYTEST_ADDOPTS=WITHOUT_SOAK) | variables
    return Phase(label, build, patterns, (*ON_REQUEST, *excluded), variables, jobs=SANITIZED_JOBS, slowdown=2)


def on_platform(name, patterns=MOUNT_SUITE, **variables):
    if name.startswith("debian-"):
        return Phase(name, in_chroot(name.removeprefix("debian-"), "-Dc_args=-D_FORTIFY_SOURCE=3"),  # as on Ubuntu
                     (*DEFAULT, *patterns, "s3/*", "node/test_protocol_abuse.py", *ROCKSDB_FORMATS),
                     ("s3/test_clients.py",), with_variables(PYTEST_ADDOPTS=WITHOUT_SOAK))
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
    if name == "writebehind":
        patterns = FOR_ONE_WRITER
    excluded = FAULT_RUN, SLOW_LINKS, *(FOR_THREE_NODES if name == "six-nodes" else ())
    return Phase(name, PLAIN, patterns, excluded, with_variables(KVTEST_PLATFORM=name, **variables))


PLATFORMS = ("container", "user", "six-nodes", "writebehind", "systemd", "kubernetes", "debian-13", "debian-unstable",
             "arm64", "arm64-package", "linux-6.1", "linux-6.12")


def default():
    return [Phase("plain", PLAIN, DEFAULT, LONG_UNIT, jobs=SHORT_JOBS)]


def rest(parts=PARTS):
    """What --full adds. A test that is named nowhere runs here on the plain build, so no new one is left out."""
    short = [Phase("plain", PLAIN, LONG_UNIT, jobs=SHORT_JOBS),
             Phase("plain", PLAIN, PER_FEATURE, DEFAULT, jobs=SHORT_JOBS)]
    long = [
        # Alone, because its clients never wait. On a share of the processors, a round takes as long as its timeouts.
        Phase("plain", PLAIN, (FAULT_RUN,), variables=with_variables(NEMESIS_SECONDS=40, NEMESIS_PAUSE_MS=150), jobs=1),
        # Nearly alone, because their calls must be quicker than the change feed, and some wait only for its second.
        *(dataclasses.replace(on_platform(name, (CASES,), PYTEST_ADDOPTS=WITHOUT_SOAK), jobs=2)
          for name in ("host", "container")),
        Phase("plain", PLAIN, ("*",), (FAULT_RUN, CASES, *DEFAULT, *PER_FEATURE, *UPGRADES, *COMPUTING, *ON_REQUEST),
              with_variables(EXPLORE_SEQUENCES=6, PYTEST_ADDOPTS=WITHOUT_SOAK)),
        Phase("upgrade", PLAIN, UPGRADES, variables=with_variables(PYTEST_ADDOPTS=WITHOUT_SOAK), before=BUILD_RELEASE),
        Phase("behind", PLAIN, (EXPLORER,), variables=with_variables(EXPLORE_MODE="behind", EXPLORE_SEQUENCES=4)),
        Phase("hard", PLAIN, (EXPLORER,), variables=with_variables(EXPLORE_MODE="hard", EXPLORE_SEQUENCES=2)),
        Phase("restart", PLAIN, (EXPLORER,), variables=with_variables(EXPLORE_MODE="restart", EXPLORE_SEQUENCES=2)),
        Phase("exclusive", PLAIN, (EXPLORER,),
              variables=with_variables(EXPLORE_MODE="exclusive exclusive-behind", EXPLORE_SEQUENCES=2)),
        Phase("evict", PLAIN, (EXPLORER,), variables=with_variables(EXPLORE_MODE="turns+evict", EXPLORE_SEQUENCES=2)),
        on_platform("container", IN_CONTAINER, SEED=2, EXPLORE_SEQUENCES=3),
        sanitized("asan", ASAN, ("unit/*", "fuzz/*", FIRST_SEEDS, *SHORT_SCRIPTS, *DRIVER_SLICE), LONG_UNDER_ASAN,
                  FUZZ_RUNS=2000, FUZZ_SECONDS=0, KVFS_SIM_COUNT=4),
        sanitized("tsan", TSAN, (*THREADED, *DRIVER_SLICE)),
        # Beside the sanitized tests, because the builds for those take the spare time of the plain ones.
        Phase("plain", PLAIN, COMPUTING, (*DEFAULT, *PER_FEATURE, *ON_REQUEST),
              with_variables(PYTEST_ADDOPTS=WITHOUT_SOAK), jobs=SANITIZED_JOBS),
        dataclasses.replace(sanitized("asan", ASAN, (FAULT_RUN,)), jobs=1),  # alone, like the plain one
    ]
    in_memory = scratch.in_memory()
    return [*(dataclasses.replace(phase, parts=parts) for phase in short),
            *(dataclasses.replace(phase, parts=parts, scratch_variables=in_memory) for phase in long)]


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
                variables={"SEED": seed + 10_000 * i, "EXPLORE_SECONDS": share // 2, "KVTEST_PLATFORM": platform})
          for i, platform in enumerate(("host", "container"))),
        Phase("explore-options", PLAIN, (EXPLORER,), slowdown=1 + share / 600,
              variables={"SEED": seed, "EXPLORE_SECONDS": share // 2, "EXPLORE_SEQUENCES": 20,
                         "EXPLORE_MODE": "behind behind-eager hard restart restart-behind exclusive exclusive-behind"}),
        Phase("explore-evict", PLAIN, (EXPLORER,), slowdown=1 + share / 600,
              variables={"SEED": seed, "EXPLORE_SECONDS": share // 4, "EXPLORE_SEQUENCES": 10,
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
    """What the soak runs once for a commit, in this order. directory: for what a phase keeps between runs."""
    coverage = f"{ROOT}/tests/runner/coverage.sh", str(COVERAGE.path), str(directory / "coverage")
    return [
        sanitized("asan", ASAN, ("unit/*", "sim/*", *SCRIPTS), NEMESIS_SECONDS=100),
        sanitized("tsan", TSAN, SCRIPTS),
        *fresh_seeds(seed, seconds),
        Phase("coverage", COVERAGE,
              ("unit/*", "sim/*", *SCRIPTS, *tests_of("package", "backup_guide failover_command")),
              ("csi/*", FAULT_RUN, *UNDER_LOAD, *ON_REQUEST),
              with_variables(EXPLORE_SEQUENCES=6, PYTEST_ADDOPTS=WITHOUT_SOAK),
              scratch_variables=scratch.in_memory(), slowdown=2,
              wrapper=(*coverage, "run"), before=(*coverage, "prepare"), after=(*coverage, "report")),
        Phase("planted", PLAIN, ("whole/test_planted.py",), slowdown=8),
        Phase("plain", PLAIN, ON_REQUEST, (OLD_RELEASES, ARM64_PACKAGE)),
        Phase("upgrade", PLAIN, (*UPGRADES, OLD_RELEASES), slowdown=2, before=(*BUILD_RELEASE, "--all")),
        *applications(),
        Phase("cases", PLAIN, (CASES,)),
        Phase("links", PLAIN, (SLOW_LINKS,), slowdown=3),
        Phase("small", PLAIN, UNDER_LOAD, jobs=1, slowdown=3),
        Phase("clang", CLANG, PER_FEATURE),
        *(on_platform(name) for name in PLATFORMS if not name.startswith("linux-")),
        *(on_platform(name, KERNEL_SOAK) for name in PLATFORMS if name.startswith("linux-")),
    ]
