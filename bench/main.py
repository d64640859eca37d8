"""Measures kvfs, older commits and the installed peers in turns, and prints a Markdown table for each group."""
import argparse
import os
import re
import shlex
import signal
import sys
import tempfile
import time
from dataclasses import replace
from pathlib import Path

from report import legend, table
from sandbox import UNSHARE, Failure, run
from systems import PEERS, Feature, System, kvfs
from turns import Outcome, run_in_turns
from workloads import FULL, GROUPS, PAIRED, SHORT

ROOT = Path(__file__).resolve().parent.parent
PAIRED_ROUNDS = 4  # even, so that each of two systems goes first equally often
KVFS_NAME = re.compile(r"kvfs(?P<variant>-secured|-parity|)(?:@(?P<commit>[^+]+))?(?P<options>(?:\+[^+]+)*)")


def log(message: str) -> None:
    print(f"bench: {message}", file=sys.stderr)


def positive(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def milliseconds(text: str) -> float:
    if not 0 <= float(text) <= 1000:
        raise ValueError(text)
    return float(text)


def seconds(text: str) -> float:
    if not 0.01 <= float(text) <= 86_400:
        raise ValueError(text)
    return float(text)


def default_groups(*, with_rate: bool) -> str:
    return ",".join(name for name, group in GROUPS.items() if group.default and group.needs_rate == with_rate)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench/run.sh", description=__doc__)
    add = parser.add_argument
    add("--short", action="store_true", help="small sizes and one round")
    add("--paired", action="store_true",
        help="keep the systems running, alternate short slices between them, and print the quartiles of each ratio")
    add("--systems", default="kvfs,peers", metavar="LIST",
        help=f"of kvfs[-secured|-parity][@COMMIT][+MOUNT_OPTION], {', '.join(PEERS)}, and peers for all "
        "that are installed; ratios refer to the first (default: %(default)s)")
    add("--groups", metavar="LIST", help=f"of {', '.join(GROUPS)} (default: {default_groups(with_rate=False)}; "
        f"with --rate: {default_groups(with_rate=True)})")
    add("--rounds", type=positive, metavar="N", help="rounds of every group")
    add("--slices", type=positive, metavar="N", help="slices of each row in a round (default: 1; 10 with --paired)")
    add("--seconds", type=seconds, metavar="S", help="time box of a repeated operation")
    add("--delay", type=milliseconds, default=0, metavar="MS",
        help="add this to every round trip between clients and servers; at most 1000")
    add("--rate", type=positive, default=0, metavar="MBIT",
        help="put the mount and each replica on a link of so many Mbit/s in each direction")
    add("--spinning", action="store_true", help="give each replica a simulated spinning disk")
    add("--alone", action="store_true", help="run small and tree without a second mount")
    add("--timeout", type=positive, metavar="S", help="limit for one group on one system")
    add("--dir", type=Path, default="/var/tmp", help="where data goes (default: %(default)s)")
    add("--build", action="append", default=[], metavar="[COMMIT=]DIR",
        help="use the programs in this build directory as they are; may be repeated")
    args = parser.parse_args()
    args.systems = args.systems.split(",")
    args.groups = (args.groups or default_groups(with_rate=bool(args.rate))).split(",")
    for name in args.systems:
        if name not in (*PEERS, "peers") and not KVFS_NAME.fullmatch(name):
            parser.error(f"unknown system '{name}'")
    for name in args.groups:
        if name not in GROUPS:
            parser.error(f"unknown group '{name}'")
        if args.delay and not GROUPS[name].delayable:
            parser.error(f"the group '{name}' does not work with --delay")
        if GROUPS[name].needs_rate and not args.rate:
            parser.error(f"the group '{name}' needs --rate")
        if args.rate and not GROUPS[name].needs_rate and GROUPS[name].needs != Feature.MOUNT:
            parser.error(f"the group '{name}' does not work with --rate")
        if args.spinning and GROUPS[name].needs != Feature.MOUNT:
            parser.error(f"the group '{name}' does not work with --spinning")
    return args


def build_kvfs(commit: str) -> Path:
    """Builds a commit, or the working tree if it is empty. Later runs reuse the build."""
    log(f"building {commit or 'the working tree'}")
    source, build = ROOT, ROOT / "build-bench/current"
    if commit:
        sha = run("git", "rev-parse", "--verify", f"{commit}^{{commit}}", cwd=ROOT).strip()
        source = ROOT / "build-bench" / sha
        build = source / "build"
        source.mkdir(parents=True, exist_ok=True)
        with tempfile.NamedTemporaryFile() as archive:
            run("git", "archive", "--format=tar", "-o", archive.name, sha, cwd=ROOT)
            run("tar", "-C", source, "-xf", archive.name)
    if not (build / "build.ninja").exists():
        run("meson", "setup", "-Dtests=false", build, source)
    run("ninja", "-C", build)
    return build


def select_systems(names: list[str], prebuilt: list[str]) -> dict[str, System]:
    builds = {commit: Path(path).resolve()
              for commit, _, path in (text.rpartition("=") for text in prebuilt)}
    systems = {}
    for name in names:
        if match := KVFS_NAME.fullmatch(name):
            commit = match["commit"] or ""
            systems[name] = kvfs(builds.get(commit) or build_kvfs(commit),
                                 match["options"].split("+")[1:], match["variant"])
        elif name in PEERS:
            systems[name] = PEERS[name]
        else:
            for peer, system in PEERS.items():
                if missing := system.missing():
                    log(f"skipping {peer}: {', '.join(missing)} not found")
                else:
                    systems[peer] = system
    if not systems:
        raise Failure("no system to measure")
    return systems


def measure(name: str, systems: dict[str, System], args: argparse.Namespace,
            shared: Path) -> dict[str, list[Outcome]]:
    """Runs the rounds of one group. Each round starts one system further on."""
    group = GROUPS[name]
    sizes, rounds = (PAIRED, PAIRED_ROUNDS) if args.paired else (FULL, group.rounds)
    if args.short:
        sizes, rounds = replace(SHORT, slices=sizes.slices), 1
    sizes = replace(sizes, seconds=args.seconds or sizes.seconds, slices=args.slices or sizes.slices,
                    delay_ms=args.delay, rate_mbit=args.rate, spinning=args.spinning, is_alone=args.alone)
    outcomes: dict[str, list[Outcome]] = {system: [] for system in systems}
    order = [system for system in systems if group.needs in systems[system].features]
    for n in range(args.rounds or rounds):
        for together in [order] if args.paired else [[system] for system in order]:
            began, timeout_s = time.monotonic(), (args.timeout or group.timeout_s) * len(together)
            ended = run_in_turns([systems[system] for system in together], group, sizes, shared, timeout_s)
            for system, outcome in zip(together, ended):
                outcomes[system].append(outcome)
                log(f"{name}, round {n + 1}, {system}: {'; '.join(outcome.errors) or 'done'} "
                    f"({time.monotonic() - began:.0f} s)")
        order = order[1:] + order[:1]
    return outcomes


def describe_run(directory: Path, load: float) -> str:
    memory_gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / (1 << 30)
    return (f"`{shlex.join(['bench/run.sh', *sys.argv[1:]])}` on {len(os.sched_getaffinity(0))} "
            f"cores, {memory_gib:.0f} GiB, Linux {os.uname().release.split('-')[0]}, "
            f"{run('df', '--output=fstype', directory).split()[-1]}; load average {load:.1f} before.")


def main() -> None:
    args, load = parse_arguments(), os.getloadavg()[0]
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    run(*UNSHARE, "true")  # fail before building if namespaces are not allowed
    with tempfile.TemporaryDirectory(prefix="kvfs-bench-", dir=args.dir.resolve()) as directory:
        systems, shared = select_systems(args.systems, args.build), Path(directory)
        for program in ("fsbench", "kvbench", "floorbench", "wire"):
            run("cc", "-std=gnu23", "-O2", "-D_GNU_SOURCE", "-I.", "-pthread", "-o", shared / program,
                f"bench/{program}.c", "bench/load.c", "bench/sign.c", "-lgnutls", "-lcurl",
                "-lmicrohttpd", cwd=ROOT)
        if args.spinning:
            run("cc", "-std=gnu23", "-O2", "-o", shared / "spindle", "bench/spindle.c",
                *run("pkg-config", "--cflags", "--libs", "fuse3").split(), cwd=ROOT)
        print(describe_run(args.dir, load), *legend(systems, paired=args.paired), sep="\n", flush=True)
        for name in args.groups:
            print("", *table(name, measure(name, systems, args, shared), paired=args.paired), sep="\n", flush=True)


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as failure:
        sys.exit(f"bench: {failure}")
    except KeyboardInterrupt:
        sys.exit("bench: interrupted")
