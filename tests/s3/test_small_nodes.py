"""Nodes with 256 MiB serve many large transfers at once, make further ones wait, and are not killed.

With -s the tests under a memory limit print each node's peak."""
import concurrent.futures
import contextlib
import functools
import http.client
import os
import pathlib
import re
import socket
import subprocess
import sys
import threading

import pytest

from clusters.keys import start_download
from clusters.s3 import MIB, OpenS3, SecuredS3, fails, texts
from features.parity import store_sharded
from host.cgroups import MemoryGroup
from kvtest import unavailable_on_host

N_TRANSFERS = 32
SIZE = 10 * MIB + 3
PATTERN = memoryview(os.urandom(SIZE + N_TRANSFERS))
HANG_S = 120
STATED_SIZE = ["--memory", "256M"]


def value(i):
    return PATTERN[i:i + SIZE]


def together(work, n=N_TRANSFERS):
    with concurrent.futures.ThreadPoolExecutor(n) as pool:
        list(pool.map(work, range(n)))


def begin(port, request, headers=""):
    """Its buffers are small, so it makes progress only as the node does."""
    sock = socket.socket()
    sock.settimeout(HANG_S)
    for option in socket.SO_RCVBUF, socket.SO_SNDBUF:
        sock.setsockopt(socket.SOL_SOCKET, option, 128 << 10)
    sock.connect(("127.0.0.1", port))
    sock.sendall(f"{request} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n".encode())
    return sock


def response_of(sock):
    response = http.client.HTTPResponse(sock)
    response.begin()
    return response


# --- under a memory limit -------------------------------------------------------------------------


@contextlib.contextmanager
def limited_nodes(n, **arguments):
    class Limited(OpenS3):
        def command(self, i, extra=()):
            return self.groups[i].prefix + super().command(i, extra)

    if os.environ.get("KVFS_TEST_SANITIZED"):
        pytest.skip("sanitizers multiply the memory")
    with contextlib.ExitStack() as stack:
        try:
            Limited.groups = {i + 1: stack.enter_context(contextlib.closing(MemoryGroup(256))) for i in range(n)}
        except OSError as error:
            unavailable_on_host(f"a cgroup with a memory limit: {error}")
        cluster = stack.enter_context(Limited(n, **{"fsync": "never", **arguments}))
        cluster.s3().store("box")
        yield cluster
        for i, process in cluster.procs.items():
            cluster.wait_metric(i, "kvfs_memory_bytes", 0, HANG_S)
            print(f"node-{i}", re.search(r"VmHWM.*", pathlib.Path(f"/proc/{process.pid}/status").read_text())[0])


def upload_and_download(port, path, data, is_chunked, midway):
    """No transfer ends before all have passed `midway`, as on a link of any slowness."""
    with begin(port, f"PUT {path}", "Transfer-Encoding: chunked\r\n" if is_chunked
               else f"Content-Length: {len(data)}\r\n") as sock:
        sock.sendall(b"%x\r\n" % len(data) * is_chunked + data[:-MIB])
        midway.wait()
        sock.sendall(bytes(data[-MIB:]) + b"\r\n0\r\n\r\n" * is_chunked)
        assert response_of(sock).status in (200, 201)
    midway.wait()
    wanted = data if is_chunked else data[-8 * MIB:]  # the aws CLI and boto3 ask for ranges of 8 MiB
    with begin(port, f"GET {path}", f"Range: bytes={len(data) - len(wanted)}-\r\n") as sock:
        response = response_of(sock)
        midway.wait()
        assert (response.status, response.read() == bytes(wanted)) == (206, True)


@pytest.mark.root
@pytest.mark.parametrize("interface", ["http", "s3"])
def test_32_uploads_and_downloads_run_at_once(interface):
    with limited_nodes(1, rf=1) as cluster:
        port, top = (cluster.port(1), "/kv/box") if interface == "http" else (cluster.s3_port(1), "/box")
        midway = threading.Barrier(N_TRANSFERS, timeout=HANG_S)
        together(lambda i: upload_and_download(port, f"{top}/{i}", value(i), i % 2, midway))


@pytest.mark.root
def test_48_downloads_of_shards_run_at_once():
    """Each node fetches from the others, and gathers shards for them."""
    def download(i):
        with begin(cluster.port(1 + i % 3), "GET /kv/box/sharded", "") as sock:
            response = response_of(sock)
            midway.wait()
            assert response.read() == bytes(value(0))

    with limited_nodes(3, fsync="always") as cluster, concurrent.futures.ThreadPoolExecutor(48) as pool:
        store_sharded(cluster, {"box/sharded": bytes(value(0))})
        midway = threading.Barrier(48, timeout=HANG_S)
        list(pool.map(download, range(48)))


def join_and_copy(cluster, step, i):
    """The parts and the range begin inside a block, so the node must rewrite their data."""
    node, key, data = 1 + i % cluster.n, f"box/{i}", bytes(value(i))
    s3 = cluster.s3(node)
    upload = s3.begin_upload(key)
    etags = {n: s3.store(key, part, uploadId=upload, partNumber=n).headers["ETag"]
             for n, part in ((1, data[:5 * MIB + 1]), (2, data[5 * MIB + 1:]))}
    step.wait()
    assert texts(s3.complete(key, upload, etags), "ETag")
    step.wait()
    assert cluster.http("POST", f"/kv/{key}a?copy_from={key}", b"", node=node, timeout=HANG_S).status == 201
    assert texts(s3.copy(f"{key}a", f"{key}b", {"x-amz-checksum-algorithm": "CRC32"}), "ETag")
    upload = s3.begin_upload(key)
    step.wait()
    part = s3.copy(f"{key}b", key, {"x-amz-copy-source-range": f"bytes=1-{SIZE - 1}"}, uploadId=upload, partNumber=1)
    assert texts(s3.complete(key, upload, {1: texts(part, "ETag")[0]}), "ETag")
    step.wait()
    assert cluster.http("POST", f"/kv/{key}?append", data[:5 * MIB], node=node, timeout=HANG_S).status == 200
    is_intact = s3.get(key).body == data[1:] + data[:5 * MIB]
    assert is_intact


@pytest.mark.root
@pytest.mark.parametrize("n_nodes, rf", [(1, 1), pytest.param(3, 2, marks=pytest.mark.soak)])
def test_32_multipart_uploads_copies_and_appends(n_nodes, rf):
    with limited_nodes(n_nodes, rf=rf) as cluster:
        together(functools.partial(join_and_copy, cluster, threading.Barrier(N_TRANSFERS, timeout=HANG_S)))


@pytest.mark.root
def test_three_nodes_with_32_transfers_each_serve_each_other():
    with limited_nodes(3) as cluster:
        midway = threading.Barrier(3 * N_TRANSFERS, timeout=HANG_S)
        together(lambda i: upload_and_download(cluster.s3_port(1 + i % 3), f"/box/{i}", value(i // 3)[:5 * MIB],
                                               i % 2, midway), 3 * N_TRANSFERS)


@pytest.mark.root
def test_800_downloads_arrive_in_one_moment():
    values = [bytes(PATTERN[i:i + size]) for i, size in enumerate([0, 100, 100_000, *[MIB + 1] * 61])]

    def check(i):
        with socks[i]:
            response = response_of(socks[i])
            assert (response.status, response.read() == values[i % len(values)]) == (200, True)

    with limited_nodes(1, rf=1) as cluster:
        for i, data in enumerate(values):
            cluster.s3().store(f"box/{i}", data)
        cluster.sigstop(1)
        socks = [begin(cluster.port(1), f"GET /kv/box/{i % len(values)}") for i in range(800)]
        cluster.sigcont(1)
        together(check, len(socks))


@pytest.mark.root
def test_cached_names_leave_the_memory_store_its_room():
    """Only a file system on a disk caches absent names. These take about 200 MiB."""
    with limited_nodes(1, rf=1, store="memory") as cluster:
        look_up = "import os\nfor i in range(450_000): os.access(f'{i:0200}', 0)"
        subprocess.run([*cluster.groups[1].prefix, sys.executable, "-c", look_up], cwd=cluster.dir, check=True)
        for i in range(8):
            cluster.s3().store(f"box/{i}", value(i))


# --- with a stated size ---------------------------------------------------------------------------


def test_the_option_limits_the_memory_store(make_cluster):
    if os.environ.get("KVFS_TEST_SANITIZED"):
        pytest.skip("sanitizers multiply the memory")
    cluster = make_cluster(n=1, rf=1, store="memory", args=STATED_SIZE)
    statuses = [cluster.http("PUT", f"/kv/{i}", value(i)).status for i in range(256 * MIB // SIZE)]
    assert statuses[:8] == [201] * 8 and statuses[-1] == 507


@contextlib.contextmanager
def stalled_downloads(port, target, tls=None):
    """They fill the memory for transfers exactly: three with large buffers, and 32 lean ones."""
    with contextlib.ExitStack() as stack:
        for _ in range(3 + 32):
            assert start_download(stack, port, target, tls).recv(12) == b"HTTP/1.1 200"
        yield


@pytest.fixture
def pool():
    with concurrent.futures.ThreadPoolExecutor(8) as made:
        yield made


def start_with_video(make_cluster, kind=OpenS3):
    cluster = make_cluster(kind, n=1, rf=1, args=STATED_SIZE)
    assert cluster.http("PUT", "/kv/box/video", value(0)).status == 201
    cluster.wait_metric(1, "kvfs_memory_bytes", 0, HANG_S)
    return cluster


def start_large_requests(cluster, s3, pool):
    calls = [pool.submit(s3.get, "box/video"),
             pool.submit(s3.put, "box/put", value(0)),
             pool.submit(s3.post, "box", {"key": "form", **s3.signed_form([{"bucket": "box"}, {"key": "form"}])},
                         bytes(value(0))),
             pool.submit(s3.delete_many, "box", [f"{i:0900}" for i in range(600)]),
             pool.submit(s3.copy, "box/video", "box/copy", {"x-amz-checksum-algorithm": "CRC32"})]
    cluster.wait_metric(1, "kvfs_memory_waiters", len(calls), HANG_S)
    return calls


def test_large_requests_wait_for_stalled_clients_and_small_ones_do_not(make_cluster, pool):
    cluster = start_with_video(make_cluster, SecuredS3)
    s3 = cluster.s3(cluster.credentials("user"))
    with stalled_downloads(s3.port, s3.presign("GET", "box/video"), s3.tls):
        calls = start_large_requests(cluster, s3, pool)
        for data in b"x", bytes(PATTERN[:300_000]):
            s3.store("box/small", data)
            assert cluster.http("GET", "/kv/box/small").body == data
        assert cluster.http("PUT", "/kv/box/small", [b"x"], {"_chunked": True}).status == 200
        assert s3.keys("box") == ["small", "video"]
        assert cluster.metric(1, "kvfs_memory_waiters") == len(calls)
    assert [call.result().status for call in calls] == [200, 200, 204, 200, 200]
    answers = calls[0].result(), *(s3.get(f"box/{key}") for key in ("put", "form", "copy"))
    assert all(answer.body == bytes(value(0)) for answer in answers)
    cluster.wait_metric(1, "kvfs_memory_bytes", 0, HANG_S)


def test_a_stopping_node_answers_those_that_wait(make_cluster, pool):
    cluster = start_with_video(make_cluster)
    with stalled_downloads(cluster.port(1), "/kv/box/video"):
        *calls, _copy = start_large_requests(cluster, cluster.s3(), pool)
        append = pool.submit(cluster.http, "POST", "/kv/log?append", value(0), timeout=HANG_S)
        cluster.wait_metric(1, "kvfs_memory_waiters", len(calls) + 2, HANG_S)
        assert cluster.stop() == [0]
    assert (append.result().status, append.result().headers["Retry-After"]) == (503, "1")
    assert append.result().json()["detail"] == "nothing was stored: other transfers fill this node's memory"
    for call in calls:
        fails(call.result(), 503, "SlowDown")


@pytest.mark.soak
def test_a_stalled_download_makes_way_for_an_upload_at_the_other_port(make_cluster):
    cluster = start_with_video(make_cluster)
    with stalled_downloads(cluster.port(1), "/kv/box/video"):
        cluster.s3().store("box/new", value(1))
        assert "overloaded" in cluster.log(1)
