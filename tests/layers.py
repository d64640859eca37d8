"""layers.py [BUILDDIR] - checks the dependency rule of docs/internals/architecture.md in includes and symbols."""
import json
import os
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[1]
# Lowest first: a folder may use itself and those before it.
CLIENT = ["client/" + layer for layer in ["round", "blocks", "register", "rename", "link", "listing",
                                          "names", "trash", "usage", "move", "keys", "journal", "cut", "capture"]]
LAYERS = {
    "common": ["base", "text", "host", "tls", "cli", "proto", "proto/attrs", "proto/snapshot", "proto/usage",
               "proto/trash", "proto/encodings", "ring", "io", "transport",
               *CLIENT, "client", "lock", "keycache", "cluster", "expiry", "activity", "status"],
    "node": ["store", "store/disk/wal", "store/disk/rows", "store/disk", "store/redis", "replica/durable",
             "replica/tables", "replica/trash", "replica/gather", "replica", "replica/snapshot",
             "replica/sharding",
             "activity", "salvage", "repair", "upkeep", "status", "http", "page", "routes/trash", "routes",
             "s3/protocol", "s3/core", "s3/ops", "s3", ""],
    "fs": ["base", "space", "cache", "core", "file", "vfs", "lock", "ops", "process", ""],
    "ctl": ["archive", "base", "status", "watch", "write", "backup", "usage", "activity", "snapshot", "tree", "undo",
            "ring", "wait", "retention", "parity", "security", "deploy", "failover",
            "offsite", "offsite/job", "offsite/restore", ""],
    "csi": ["base", "grpc", "host", "kube", "plugin", "provisioner", "volumes"],
}


def layer(path):
    top, _, folder = os.path.dirname(path).partition("/")
    return top, folder


def has_layer(path):
    top, folder = layer(path)
    return folder in LAYERS.get(top, [])


def may_use(user, used):
    if not (has_layer(user) and has_layer(used)):
        return False
    (top, folder), (used_top, used_folder) = layer(user), layer(used)
    if top != used_top:
        return used_top == "common"
    if (top, folder) == ("node", "http"):
        return used_folder == folder
    if top == "csi":  # the plugin shares only base with the other programs
        others = {"plugin": ["grpc", "host"], "provisioner": ["kube"], "volumes": ["kube", "provisioner"]}
        return used_folder in (folder, "base", *others.get(folder, []))
    if used_folder.startswith("store/"):  # only start-up chooses a backend
        return folder in (used_folder, re.sub("/(wal|rows)$", "", used_folder), "")
    return LAYERS[top].index(used_folder) <= LAYERS[top].index(folder)


def bad_includes(sources):
    for source in sources:
        for quote, header in re.findall(r'^\s*#\s*include\s*(["<])(.*?)[">]', (ROOT / source).read_text(), re.M):
            if (quote == '"' or (ROOT / header).exists()) and not may_use(source, header):
                yield f"{source} includes {header}"


def bad_symbols(sources, build):
    """Finds what includes do not show: a function declared in a low header but defined higher up."""
    objects = {os.path.relpath(build / command["file"], ROOT): command["output"]
               for command in json.loads((build / "compile_commands.json").read_text())}
    source_of = {objects[source]: source for source in sources
                 if source.endswith(".c") and (source in objects or not source.startswith("csi/"))}  # csi/ is optional
    definitions, uses = {}, []
    for line in subprocess.check_output(["nm", "-AgP", *source_of], cwd=build, text=True).splitlines():
        path, symbol, kind = line.split()[:3]
        source = source_of[path.rstrip(":")]
        if kind == "U":
            uses.append((source, symbol))
        else:
            definitions.setdefault(symbol, []).append(source)  # each program may have its own
    for source, symbol in uses:
        if symbol in definitions and not any(may_use(source, d) for d in definitions[symbol]):
            yield f"{source} uses {symbol} of {', '.join(definitions[symbol])}"


def bad_releases(sources):
    """A function of an open file that is called with its lock must keep that (fs/file/internal.h)."""
    for source in sources:
        text = (ROOT / source).read_text() if source.startswith("fs/file/") else ""
        for name, body in re.findall(r"^\w[^\n(]*?(\w+)\([^;{]*\)\n\{\n(.*?)^\}", text, re.M | re.S):
            first = re.search(r"\b(file_lock\w*|file_unlock|file_wait)\(|&f->lock", body)
            if first and source != "fs/file/lock.c" and name not in ("file_new", "file_free") and (
                    name.endswith("_locked") or not first[0].startswith("file_lock")):
                yield f"{source}: {name}"


def main(build):
    sources = sorted(str(path.relative_to(ROOT)) for top in LAYERS for path in (ROOT / top).rglob("*.[ch]"))
    checks = {
        "every source folder has a layer": [s for s in sources if not has_layer(s)],
        "includes follow the dependency rule": list(bad_includes(sources)),
        "only the function that has locked an open file unlocks it": list(bad_releases(sources)),
        "the rule forbids each layer of the client to use the next one": [
            low for low, high in zip(CLIENT, CLIENT[1:] + ["client"])
            if may_use(f"common/{low}/a.c", f"common/{high}/b.h")],
    }
    if build:
        checks["calls follow the dependency rule"] = list(bad_symbols(sources, build))
    for name, violations in checks.items():
        print(f"{'not ok' if violations else 'ok'} {name}", *violations, sep="\n    ")
    return int(any(checks.values()))


if __name__ == "__main__":
    sys.exit(main(pathlib.Path(sys.argv[1]).resolve() if sys.argv[1:] else None))
