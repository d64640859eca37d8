"""A mutual-exclusion workload: processes increment a counter file under a lock, so no value may be reached twice."""
import collections
import contextlib
import fcntl
import os
import random
import select
import subprocess
import sys
import tempfile

LIMIT_S = 60


class Lockers:
    """Runs one process for each path. All paths name the same existing file."""

    def __init__(self, paths):
        self.out = tempfile.NamedTemporaryFile("a")
        self.procs = [subprocess.Popen([sys.executable, __file__, path], stdin=subprocess.PIPE, stdout=self.out)
                      for path in paths]

    def values(self):
        """Returns what was stored and acknowledged so far."""
        with open(self.out.name) as f:
            return [int(line) for line in f if line.endswith("\n")]

    def violations(self):
        return [value for value, n in collections.Counter(self.values()).items() if n > 1]

    def stop(self):
        for p in self.procs:
            p.stdin.close()
        codes = [p.wait(LIMIT_S) for p in self.procs]
        assert not any(codes), f"the lockers' exit codes: {codes}"

    def close(self):
        for p in self.procs:
            p.kill()
        self.out.close()


def pause():
    """Returns False once the input has ended."""
    return not select.select([sys.stdin], [], [], random.uniform(0, 0.1))[0]


def main(path):
    while pause():
        with contextlib.suppress(OSError), open(path, "r+b", buffering=0) as f:
            fcntl.flock(f, fcntl.LOCK_EX)
            value = int(f.read()) + 1
            pause()
            os.pwrite(f.fileno(), b"%d" % value, 0)
            fcntl.flock(f, fcntl.LOCK_UN)
            os.fsync(f)
            print(value, flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
