"""test_explore.py - random steps through all interfaces have the effects that they have on a local disk.

Hypothesis draws sequences of steps (steps.py), and shrinks one that fails. checks.py has the invariants. Needs root.

    EXPLORE_MODE       some of: turns race hard behind behind-eager race-behind exclusive exclusive-behind restart
                       restart-behind. With +evict, as in behind+evict, the mounts get max_names=100.
    KVTEST_SEED        the seed of the first batch
    EXPLORE_SEQUENCES  the least number of sequences in a batch, for each mode
    EXPLORE_SECONDS    continues with the next seeds for this long
    EXPLORE_SHRINK_S   the time for shrinking a failure
    EXPLORE_STEPS      repeats the steps that a failure has printed
"""
import contextlib
import itertools
import json
import os
import pathlib
import re
import signal
import sys
import threading
import time
import traceback

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from kvtest import ROOT, Claims, eq, need_root, use_debian_python

use_debian_python("hypothesis")

import hangs
import limits
import platforms
from findings import Finding
from rig import Rig
from run import tally
from search import Search
from steps import STEPS

SCRIPT = "tests/explore/test_explore.py"
SEED = int(os.environ.get("KVTEST_SEED", 1))
MODES = os.environ.get("EXPLORE_MODE", "turns race").split()
SEQUENCES = int(os.environ.get("EXPLORE_SEQUENCES", 40))
SHRINK_S = float(os.environ.get("EXPLORE_SHRINK_S", 90))
terminated = threading.Event()


def terminate(*_):
    """Hypothesis would catch a SystemExit, and go on. This too can get lost, if a step's cleanup fails."""
    terminated.set()
    raise KeyboardInterrupt


@contextlib.contextmanager
def searching(mode, repeat):
    """Each batch has a new cluster, so that its seed alone repeats it. repeat(failure) returns the variables."""
    with Rig(mode) as rig:
        search = Search(rig)
        try:
            with hangs.watching(search):
                yield search
        except Exception as error:
            if isinstance(error, hangs.Hang) or not search.failures:
                raise
    if failure := search.shortest():
        if not isinstance(failure.error, Finding):
            traceback.print_exception(failure.error)
        print(*(f"#   {line}" for line in failure.log), f"# {failure.error}", sep="\n")
        print(f"# repeat with: KVTEST_PLATFORM={platforms.NAME} EXPLORE_MODE={mode} {repeat(failure)}",
              "python3", SCRIPT)
        raise failure.error


def with_steps(failure):
    return f"EXPLORE_STEPS='{failure.drawn}'"


def seeds():
    end = time.monotonic() + float(os.environ.get("EXPLORE_SECONDS", 0))
    return itertools.takewhile(lambda seed: seed == SEED or time.monotonic() < end, itertools.count(SEED))


def explore(t):
    for seed, mode in ((seed, mode) for seed in seeds() for mode in MODES):
        with_seed = f"KVTEST_SEED={seed} EXPLORE_SEQUENCES={SEQUENCES}"
        with t.claim(f"at least {SEQUENCES} sequences with all main steps, mode {mode}, seed {seed}"), \
                searching(mode, (lambda _: with_seed) if mode.startswith("race") else with_steps) as search:
            search.explore(seed, SEQUENCES, SHRINK_S)
            print(f"# {search.n_sequences} sequences were run", flush=True)
        if terminated.is_set():
            raise KeyboardInterrupt
    for what in "step", "limit", "known fault":
        counts = [f"{name} {n}" for (kind, name), n in sorted(tally.items()) if kind == what]
        print(f"# {what}s: {', '.join(counts) or 'none'}", flush=True)
    if "turns" in MODES and SEQUENCES >= 40:
        with t.claim("a long run also reaches most other kinds of step"):
            names = [name for name, step in STEPS.items() if step.is_common]
            eq(sum(bool(tally["step", name]) for name in names) > len(names) * 3 / 4, True)


with Claims() as t:
    with t.claim("each limit that is forgiven stands in the manual"):
        for limit in limits.RULES:
            assert limit.quote in re.sub(r"\s+", " ", (ROOT / "docs" / limit.page).read_text()), limit.name
    need_root()
    signal.signal(signal.SIGTERM, terminate)
    os.umask(0o022)
    os.setgroups([])
    if steps := os.environ.get("EXPLORE_STEPS"):
        with t.claim("the given steps"), searching(MODES[0], with_steps) as search:
            search.take_turns(json.loads(steps))
    else:
        explore(t)
