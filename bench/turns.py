"""Runs trials in child processes, which take turns: one works until its next figure, while the others wait."""
import json
import os
import pickle
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

import trial
from sandbox import UNSHARE, stop
from systems import System
from trial import Group, Row, Sizes

Figures = dict[Row, list[float]]  # one for each slice


@dataclass
class Outcome:
    figures: Figures = field(default_factory=dict)
    before_barrier: Figures = field(default_factory=dict)  # for rows that end with one
    errors: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


@dataclass
class Child:
    process: subprocess.Popen[bytes]
    outcome: Outcome = field(default_factory=Outcome)

    def send(self, data: bytes) -> None:
        assert self.process.stdin
        with suppress(BrokenPipeError):  # the end of its output reports that
            self.process.stdin.write(data)

    def take_turn(self) -> bool:
        """Returns False once the trial has ended."""
        assert self.process.stdout
        self.send(b"\n")
        for message in map(json.loads, self.process.stdout):
            if message is None:
                return True
            if isinstance(message, str):
                self.outcome.errors.append(message)
                continue
            if isinstance(message, dict):
                self.outcome.notes.append(message["note"])
                continue
            row, unit, value, before_barrier = message
            self.outcome.figures.setdefault((row, unit), []).append(value)
            if before_barrier is not None:
                self.outcome.before_barrier.setdefault((row, unit), []).append(before_barrier)
            return True
        if self.process.wait() != 0 and not self.outcome.errors:
            self.outcome.errors.append(f"the sandbox exited with {self.process.returncode}")
        return False

    def time_out(self, after_s: int) -> None:
        if self.process.poll() is None:
            self.outcome.errors.append(f"timed out after {after_s} s")
            stop(self.process)


@contextmanager
def sandboxed_child(shared: Path, timeout_s: int) -> Iterator[Child]:
    with tempfile.TemporaryDirectory(dir=shared) as home:
        # A bare environment keeps the user's proxies, ssh agent and git settings out.
        env = {"PATH": os.environ["PATH"], "HOME": home, "TMPDIR": home}
        with subprocess.Popen([*UNSHARE, sys.executable, trial.__file__], cwd=home, env=env, bufsize=0,
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
            child = Child(process)
            timer = threading.Timer(timeout_s, child.time_out, [timeout_s])
            timer.start()
            try:
                yield child
            finally:
                timer.cancel()
                stop(process)


def run_in_turns(systems: list[System], group: Group, sizes: Sizes, shared: Path, timeout_s: int) -> list[Outcome]:
    """Returns each system's outcome. Figures from before a failure or timeout are kept."""
    with ExitStack() as stack:
        children = [stack.enter_context(sandboxed_child(shared, timeout_s)) for _ in systems]
        for child, system in zip(children, systems):
            child.send(pickle.dumps((system, group, sizes, shared)))
        running = children
        while running:
            running = [child for child in running if child.take_turn()]
    return [child.outcome for child in children]
