"""record.py - the results of earlier runs on this machine, from which a run resumes. Each is a line of JSON."""
import contextlib
import dataclasses
import json
import os
import pathlib
import time

from builds import ROOT

DIRECTORY = pathlib.Path(os.environ.get("KVTEST_RECORDS") or ROOT / "build-records").absolute()
PASS, SKIP, FAIL = "pass", "skip", "FAIL"


@dataclasses.dataclass(frozen=True)
class Entry:
    label: str
    verdict: str  # SKIP if none of its cases ran
    inputs: str
    began: float  # when its run began, in seconds since 1970
    seconds: float
    cpu_seconds: float
    n_passed: int


class Record:
    def __init__(self, path):
        self.path, self.began, self.history = path, time.time(), {}
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()
        for line in path.read_text().splitlines():
            with contextlib.suppress(ValueError):  # a full disk may have cut it
                entry = Entry(**json.loads(line))
                self.history.setdefault(entry.label, []).append(entry)

    def add(self, result, verdict, n_passed):
        entry = Entry(result.job.label, verdict, result.job.inputs, self.began, round(result.seconds, 1),
                      round(result.cpu_seconds, 1), n_passed)
        self.history.setdefault(entry.label, []).append(entry)
        with open(self.path, "a") as file:
            print(json.dumps(dataclasses.asdict(entry)), file=file)

    def entries(self, label, inputs=None):
        """Returns those with these inputs, or all. The latest is last."""
        return [entry for entry in self.history.get(label, []) if inputs in (None, entry.inputs)]

    def latest(self, label):
        """Returns None if it has never run."""
        return [None, *self.entries(label)][-1]
