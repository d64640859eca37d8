"""test_event_batches.py - requests are answered even if a server thread finds exactly 128 of them ready at once."""
import contextlib
import resource

from kvtest import Claims, Cluster, connect, eq, request, unavailable

N_CONNECTIONS = 8 * 128  # libmicrohttpd deals them out to its eight threads by descriptor

with Claims() as t, t.claim("a burst of 128 requests per thread is answered"), contextlib.ExitStack() as stack:
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    if most < 8 * N_CONNECTIONS:
        unavailable("more descriptors")
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    c = stack.enter_context(Cluster(1, rf=1, store="memory"))
    connections = [stack.enter_context(contextlib.closing(connect(c.port(1)))) for _ in range(N_CONNECTIONS)]
    for conn in connections:
        eq(request(None, "GET", "/health", conn=conn).status, 200)
    c.sigstop(1)
    for conn in connections:
        conn.request("GET", "/health")
    c.sigcont(1)
    eq({conn.getresponse().status for conn in connections}, {200})
