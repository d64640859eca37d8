"""watching.py - runs `kvctl --json watch`, and collects its events."""
import json
import subprocess
import threading
import time

from kvctl import KVCTL
from kvtest import wait_until

LIMIT_S = 60


def start_watch(cluster, *args):
    """Returns the process once it is watching."""
    proc = subprocess.Popen([KVCTL, "--config", cluster.config_path, "watch", *args], stdout=subprocess.PIPE,
                            stderr=subprocess.PIPE)
    assert any(b"watching for changes" in line for line in proc.stderr), f"kvctl watch ended with {proc.wait()}"
    return proc


class Watch:
    def __init__(self, cluster, *args):
        self.proc = start_watch(cluster, "--json", *args)
        self.events = []  # each has "at", the monotonic time of its arrival
        threading.Thread(target=self.read, daemon=True).start()

    def read(self):
        for line in self.proc.stdout:
            self.events.append({**json.loads(line), "at": time.monotonic()})

    def lines(self):
        return [f"{event['kind']} {event.get('key', '')}".strip() for event in self.events]

    def wait_for(self, *lines):
        wait_until(lambda: set(lines) <= set(self.lines()), LIMIT_S, f"kvctl watch prints {lines[:5]}")

    def close(self):
        self.proc.kill()
        self.proc.wait()
