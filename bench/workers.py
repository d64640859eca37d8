"""Runs calls in child processes, so that a system that hangs costs a limited time.

Threads would not do: the sandbox cannot end while one of its own threads waits for a mount."""
import json
import os
import signal
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from enum import Enum
from typing import Any

from sandbox import Failure, Machine

HANG_S = 15  # a call that takes this much longer than it was given has hung
POLL_S = 0.02
FORK_S = 0.01  # allowed for starting each process


class End(str, Enum):
    DONE = "done"
    DECLINED = "declined"  # it had no effect, and that is no error
    FAILED = "failed"
    HUNG = "hung"


@dataclass(frozen=True)
class Call:
    number: int
    end: End
    began_s: float  # from the start of the time box
    ended_s: float
    error: str = ""


@dataclass(frozen=True)
class Worker:
    operation: Callable[[int], End]  # gets 0, 1, 2 ...
    pause_s: float = 0


class Child:
    """Keeps what a generator yields in a file in memory, which survives if the process has to be killed."""

    def __init__(self, machine: Machine, work: Callable[[], Iterable[object]]) -> None:
        self.output = open(os.memfd_create("output"), "w+b", buffering=0)
        self.error: str | None = None
        self.pid = os.fork()
        if self.pid == 0:
            try:
                machine.join()
                for item in work():
                    self.send("item", item)
            except Exception as error:
                self.send("error", str(error) or repr(error))
            finally:
                os._exit(0)

    def send(self, kind: str, value: object) -> None:
        self.output.write(json.dumps([kind, value]).encode() + b"\n")

    def collect(self, deadline: float) -> list[Any]:
        """Returns the items, and sets `error`. Does not wait for a killed process, which its mount may hold."""
        while os.waitpid(self.pid, os.WNOHANG)[0] == 0:
            if time.monotonic() > deadline:
                os.kill(self.pid, signal.SIGKILL)
                self.error = f"no response in {HANG_S} s"
                break
            time.sleep(POLL_S)
        with self.output:
            size = os.fstat(self.output.fileno()).st_size
            messages = [json.loads(line) for line in os.pread(self.output.fileno(), size, 0).split(b"\n")[:-1]]
        self.error = next((value for kind, value in messages if kind == "error"), self.error)
        return [value for kind, value in messages if kind == "item"]


def call_all(machine: Machine, actions: Iterable[Callable[[], object]]) -> list[Any]:
    """Runs the actions at once, and returns their results by way of JSON. Raises Failure if one fails or hangs."""
    def start(action: Callable[[], object]) -> Child:
        return Child(machine, lambda: [action()])

    children = [start(action) for action in actions]
    deadline = time.monotonic() + HANG_S
    results = [child.collect(deadline) for child in children]
    for child in children:
        if child.error:
            raise Failure(child.error)
    return [result for result, in results]


def repeat(worker: Worker, start: float, seconds: float) -> Iterator[tuple[int, End, float, float, str]]:
    """Yields each call twice: as hung before it begins, and with its outcome. Makes at least one."""
    time.sleep(max(0, start - time.monotonic()))
    number = 0
    while (began_s := time.monotonic() - start) < seconds or number == 0:
        yield number, End.HUNG, began_s, seconds + HANG_S, f"no response in {HANG_S} s"
        try:
            end, error = worker.operation(number), ""
        except Exception as failure:
            end, error = End.FAILED, getattr(failure, "strerror", None) or str(failure) or repr(failure)
        yield number, end, began_s, time.monotonic() - start, error
        number += 1
        if worker.pause_s:
            time.sleep(worker.pause_s)


def run_workers(machine: Machine, workers: list[Worker], seconds: float) -> list[list[Call]]:
    """Repeats each worker's operation in a process of its own until the time is up. Returns the calls of each."""
    def begin(worker: Worker) -> Child:
        return Child(machine, lambda: repeat(worker, start, seconds))

    def calls_of(child: Child) -> list[Call]:
        items = child.collect(start + seconds + HANG_S)
        if not items:
            raise Failure(f"a client made no call: {child.error}")
        return list({number: Call(number, End(end), *rest) for number, end, *rest in items}.values())

    start = time.monotonic() + FORK_S * len(workers)
    return [calls_of(child) for child in [begin(worker) for worker in workers]]
