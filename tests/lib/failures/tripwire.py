"""tripwire.py - relays a client's connections to the nodes, and cuts it off before its n-th write."""
import contextlib
import json
import socket
import subprocess
import threading
import time

RECORD_MAGIC = b"KVR"  # of all requests, only an ACCEPT has a record


# Debian 12's Python stops all threads during vfork, so a child that enters the mount would wait for the relay in vain.
subprocess._USE_VFORK = False


class Tripwire:
    """The client is to use config_path. Writes are counted at each node, since all get each write."""

    def __init__(self, cluster):
        self.tripped = threading.Event()
        self.limit, self.counts = None, {}
        self.write_delay_s = self.acknowledgement_delay_s = 0
        self.listeners = [socket.create_server(("127.0.0.1", 0)) for _ in cluster.config["nodes"]]
        nodes = [{**node, "addr": f"127.0.0.1:{s.getsockname()[1]}"}
                 for node, s in zip(cluster.config["nodes"], self.listeners)]
        self.hold = None
        self.feed_flows = threading.Event()
        self.feed_flows.set()
        self.config_path = cluster.dir / "tripwire.json"
        self.config_path.write_text(json.dumps({**cluster.config, "nodes": nodes}))
        for i, listener in enumerate(self.listeners, 1):
            threading.Thread(target=self._accept, args=(listener, cluster.port(i)), daemon=True).start()

    def arm(self, n):
        """None lets everything through."""
        self.limit, self.counts = n, {}
        self.tripped.clear()

    @contextlib.contextmanager
    def holding(self, word, reads_too=False):
        """Holds back the writes that contain these bytes until the block ends. Yields an event that the first sets."""
        self.hold = _, held, released, _ = word, threading.Event(), threading.Event(), reads_too
        try:
            yield held
        finally:
            if self.hold[1] is held:  # or another hold has taken over
                self.hold = None
            released.set()

    @contextlib.contextmanager
    def holding_feed(self):
        """Holds back the change feed until the block ends."""
        self.feed_flows.clear()
        try:
            yield
        finally:
            self.feed_flows.set()

    def _wait_if_held(self, data):
        if (hold := self.hold) and (hold[3] or RECORD_MAGIC in data) and hold[0] in data:
            hold[1].set()
            hold[2].wait()

    def close(self):
        for listener in self.listeners:
            listener.close()

    def _accept(self, listener, port):
        with contextlib.suppress(OSError):
            while True:
                client = listener.accept()[0]
                try:
                    node = socket.create_connection(("localhost", port))
                except ConnectionError:  # the node may be restarting
                    client.close()
                    continue
                for s in client, node:
                    s.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                state = threading.Event(), threading.Event()
                threading.Thread(target=self._copy, args=(client, node, port, *state), daemon=True).start()
                threading.Thread(target=self._copy, args=(node, client, None, *state), daemon=True).start()

    def _copy(self, source, sink, counted_at, writing, watching):
        with contextlib.suppress(OSError), source:
            while data := source.recv(1 << 20):
                if counted_at and data.startswith(b"GET /watch"):
                    watching.set()
                elif not counted_at and watching.is_set():
                    self.feed_flows.wait()
                if counted_at and RECORD_MAGIC in data:
                    time.sleep(self.write_delay_s)
                    writing.set()
                elif not counted_at and writing.is_set():
                    writing.clear()
                    time.sleep(self.acknowledgement_delay_s)
                if counted_at and self.limit is not None:
                    self.counts[counted_at] = self.counts.get(counted_at, 0) + data.count(RECORD_MAGIC)
                    if self.counts[counted_at] >= self.limit:
                        self.tripped.set()
                if counted_at:
                    self._wait_if_held(data)
                if not (counted_at and self.tripped.is_set()):
                    sink.sendall(data)
            sink.shutdown(socket.SHUT_RDWR)
