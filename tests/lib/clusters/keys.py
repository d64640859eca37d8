"""keys.py - stores, lists and watches keys over HTTP, at any Cluster. Keys are escaped as in a path."""
import contextlib
import http.client
import io
import json
import socket
import tarfile

from kvtest import connect, eq


def put(c, key, value, **how):
    answer = c.http("PUT", f"/kv/{key}", value, **how)
    assert answer.status in (200, 201), answer


def put_all(c, values, **how):
    """Returns the values."""
    for key, value in values.items():
        put(c, key, value, **how)
    return values


def create_all(c, values, **how):
    """Like put_all(), for keys that must be new."""
    for key, value in values.items():
        eq(c.http("PUT", f"/kv/{key}", value, **how).status, 201, key)
    return values


def list_keys(c, query="", **how):
    return [entry["key"] for entry in c.http("GET", f"/kv?{query}" if query else "/kv", **how).json()["keys"]]


def get(c, key):
    return c.http("GET", f"/kv/{key}").body


def put_each(c, *keys, value=b"old"):
    put_all(c, dict.fromkeys(keys, value))


def delete(c, *keys):
    for key in keys:
        eq(c.http("DELETE", f"/kv/{key}").status, 204)


def entries(c, prefix="", node=1):
    """Returns all pages of a listing."""
    found, after = [], ""
    while after is not None:
        response = c.http("GET", f"/kv?prefix={prefix}&limit=1000&start_after={after}", node=node)
        assert response.status == 200, response
        page = response.json()
        found += page["keys"]
        after = page.get("next")
    return found


def keys_below(c, prefix="", node=1):
    """Returns the keys without the prefix."""
    return [entry["key"].removeprefix(prefix) for entry in entries(c, prefix, node)]


def check_heals(c, i, key, value):
    """A read of the node's damaged copy makes it repair that."""
    with contextlib.suppress(OSError, http.client.HTTPException):  # the node breaks off the response at the damage
        status, _, body = c.replica(i, key)
        assert status != 200 or body == value
    c.wait("repaired")
    assert c.replica(i, key)[2] == value


def tar_of_links(*files):
    """Restoring it makes hard links. Each file is its value, followed by its names."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as tar:
        for value, first, *others in files:
            info = tarfile.TarInfo(first)
            info.size = len(value)
            tar.addfile(info, io.BytesIO(value))
            for name in others:
                info = tarfile.TarInfo(name)
                info.type, info.linkname = tarfile.LNKTYPE, first
                tar.addfile(info)
    return out.getvalue()


@contextlib.contextmanager
def watching(c, prefix, headers=None, node=1):
    """Yields the lines about changes on that node."""
    with contextlib.closing(connect(c.port(node), timeout=30)) as connection:
        connection.request("GET", f"/watch?prefix={prefix}", headers=headers or {})
        lines = map(json.loads, connection.getresponse())
        next(lines)
        yield (line for line in lines if "kind" in line)


def start_download(stack, port, target, tls=None):
    """Returns the socket of a GET, whose small buffer soon stalls the node. The stack closes it."""
    sock = stack.enter_context(socket.socket())
    sock.settimeout(120)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    sock.connect(("127.0.0.1", port))
    if tls:
        sock = stack.enter_context(tls.wrap_socket(sock, server_hostname="localhost"))
    sock.sendall(f"GET {target} HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\n\r\n".encode())
    return sock
