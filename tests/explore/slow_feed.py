"""slow_feed.py DELAY_S PORT:NODE_PORT... - a proxy between a mount and its nodes, which delays the change feed.

A race against the feed then has the same winner however fast the machine is. A line "N" on stdin lets N more requests
pass, and drops the rest; the first of those prints "cut". An empty line ends that.
It is a process of its own, since a test's thread may hold Python's lock while it waits for the mount."""
import asyncio
import contextlib
import functools
import math
import sys

CHUNK = 1 << 18
requests_left = math.inf


def may_pass(data):
    global requests_left
    if data.startswith(b"POST "):
        requests_left -= 1
        if requests_left == -1:
            print("cut", flush=True)
    return requests_left >= 0


async def forward(node_port, from_mount, to_mount):
    is_feed = False

    def respond(data):
        if not to_mount.is_closing():
            to_mount.write(data)

    async def responses():
        with contextlib.suppress(OSError), contextlib.closing(to_mount):
            while data := await from_node.read(CHUNK):
                if is_feed:
                    asyncio.get_running_loop().call_later(float(sys.argv[1]), respond, data)
                else:
                    respond(data)

    with contextlib.suppress(OSError), contextlib.closing(to_mount):
        from_node, to_node = await asyncio.open_connection("127.0.0.1", node_port)
        responding = asyncio.create_task(responses())
        with contextlib.closing(to_node):
            while data := await from_mount.read(CHUNK):
                is_feed |= data.startswith(b"GET /watch")
                if may_pass(data):
                    to_node.write(data)
        await responding


async def main():
    global requests_left
    commands = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(commands), sys.stdin)
    for port, node_port in (map(int, pair.split(":")) for pair in sys.argv[2:]):
        await asyncio.start_server(functools.partial(forward, node_port), "127.0.0.1", port)
    print("open", flush=True)
    while line := await commands.readline():
        requests_left = int(line) if line.strip() else math.inf
        print("counting" if line.strip() else "open", flush=True)


asyncio.run(main())
