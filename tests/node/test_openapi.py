"""test_openapi.py - GET /openapi.json against the table of routes, and against what a node answers."""
import http.client
import json
import pathlib
import re

from kvtest import Claims, eq
from ports import free_ports
from clusters.tokens import TokenCluster, bearer

BASE = free_ports()
ROUTES = pathlib.Path(__file__).resolve().parents[2] / "node/routes"
METHODS = ["GET", "HEAD", "PUT", "POST", "DELETE", "PATCH"]
EXAMPLES = {"key": "k", "id": "node-1", "file": "style.css", "ticket": "0" * 64, "task": "scrub"}
TYPES = {"object": dict, "array": list, "string": str, "integer": int, "boolean": bool, "null": type(None)}


def resolve(item):
    while "$ref" in item:
        _, _, kind, name = item["$ref"].split("/")
        item = spec["components"][kind][name]
    return item


def operation(path, method):
    item = spec["paths"][path]
    return item.get(method.lower()) or (item.get("get") if method == "HEAD" else None)


def operations():
    return [(path, method, operation(path, method)) for path in spec["paths"] for method in METHODS
            if operation(path, method)]


def query_of(op):
    return {p["name"] for p in map(resolve, op.get("parameters", [])) if p["in"] == "query"}


def call(method, path, query="", token="admin"):
    """Returns the response, and its body unless that is a stream."""
    connection = http.client.HTTPConnection("127.0.0.1", c.port(1), timeout=20)
    try:
        connection.request(method, path.format(**EXAMPLES) + query, headers=bearer(c.tokens[token]))
        answer = connection.getresponse()
        return answer, b"" if path == "/watch" and answer.status == 200 else answer.read()
    finally:
        connection.close()


def check_value(value, schema):
    """An object whose schema names properties may have no others."""
    schema = resolve(schema)
    names = schema.get("type", list(TYPES))
    assert type(value) in [TYPES[name] for name in ([names] if isinstance(names, str) else names)], (value, schema)
    assert value in schema.get("enum", [value]), (value, schema)
    if "properties" in schema:
        assert set(schema["required"]) <= set(value) <= set(schema["properties"]), (value, schema)
        for name in value:
            check_value(value[name], schema["properties"][name])
    for item in value if "items" in schema else []:
        check_value(item, schema["items"])


def check_response(method, path, query=""):
    answer, body = call(method, path, query)
    responses = operation(path, method)["responses"]
    assert str(answer.status) in responses, (method, path, answer.status, body)
    documented = resolve(responses[str(answer.status)])
    own_headers = {name for name in answer.headers if name.startswith("Kvfs-")}
    assert own_headers <= set(documented.get("headers", [])), (method, path, own_headers)
    if body and "*/*" not in documented["content"]:
        media = documented["content"][answer.headers.get_content_type()]
        if "schema" in media:
            check_value(json.loads(body), media["schema"])


with Claims() as t, TokenCluster(base_port=BASE, store="memory") as c:
    c.start()
    spec = c.call("nobody", "GET", "/openapi.json").json()

    with t.claim("the document has the paths of the table of routes, and the node's version"):
        table = re.findall(r'^    \{"(/[^"]*)", ROUTE_', (ROUTES / "service.c").read_text(), re.M)
        eq(sorted(re.sub(r"\{\w+\}$", "", path) for path in spec["paths"]), sorted(table))
        eq(spec["info"]["version"], c.call("admin", "GET", "/status").json()["version"])

    with t.claim("a path takes the documented methods, and no others"):
        for path in spec["paths"]:
            eq([m for m in METHODS if call(m, path)[0].status != 405], [m for m in METHODS if operation(path, m)], path)

    with t.claim("exactly the operations without security need no token"):
        for path, method, op in operations():
            eq(call(method, path, token="nobody")[0].status != 401, op.get("security") == [], f"{method} {path}")

    with t.claim("an operation knows its documented parameters, and no others that a route names"):
        named = {name for source in ROUTES.glob("*.c")
                 for name in re.findall(r'(?:\.name = |query_base64\()"(\w+)"', source.read_text())}
        eq(named | {"backups", "keys", "digests"}, set().union(*(query_of(op) for _, _, op in operations())))
        for path, method, op in operations():
            if method == "HEAD" or not query_of(op):
                continue
            for name in named:
                body = call(method, path, f"?{name}=1")[1]
                refused = re.search(rb"unknown query parameter|takes no query|goes with", body)
                eq(not refused, name in query_of(op), f"{method} {path}?{name}")

    with t.claim("responses have a documented status, media type, headers and fields"):
        eq(c.call("admin", "PUT", "/kv/dir/a?ttl=1000", b"v").status, 201)
        for query in "?append&ttl=1000", "?copy_from=dir/a", "?move_from=none":
            check_response("POST", "/kv/{key}", query)
        check_response("PUT", "/kv/{key}", "?ttl=1000")
        check_response("POST", "/tickets", "?key=k")
        check_response("GET", "/kv", "?delimiter=/&limit=1")
        for path, method, _ in operations():
            if (method, path) != ("POST", "/kv/{key}"):
                check_response(method, path)
        check_response("DELETE", "/kv", "?prefix=dir/")
