"""stand_ins.py - HTTP servers of a test's own, which play a node or another site."""
import contextlib
import http.server
import json
import threading


class BlankPage(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response_only(200)
        self.send_header("Content-Type", "text/html; charset=utf-8")
        self.end_headers()
        self.wfile.write(b"<!DOCTYPE html><title>app</title><body>")


def json_handler(document_at):
    """Responds with document_at(path). Its member "status" sets the HTTP status."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            document = document_at(self.path)
            self.send_response_only(document.get("status", 200))
            self.end_headers()
            self.wfile.write(json.dumps(document).encode())

    return Handler


@contextlib.contextmanager
def serving(port, handler, tls=None):
    with http.server.ThreadingHTTPServer(("127.0.0.1", port), handler) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.02]).start()
        try:
            yield
        finally:
            server.shutdown()
