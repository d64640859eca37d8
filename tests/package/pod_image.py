"""pod_image.py - a container image from this machine's own programs, so that Kubernetes needs no registry.

It stands in for the official image of PostgreSQL, and also has a shell and a few tools."""
import hashlib
import json
import pathlib
import re
import shutil

from containers import run

POSTGRES = max(pathlib.Path("/usr/lib/postgresql").glob("*/bin/postgres"), default=None)
POSTGRES_IMAGE, TOOLS_IMAGE = "docker.io/library/postgres:17", "localhost/tools:1"
TOOLS = "sh cat chmod dd df locale ls mkdir rm sleep stat sync touch".split()
# What the official image does with PGDATA.
START_POSTGRES = """mkdir -p "$PGDATA"; chmod 00700 "$PGDATA"
[ -s "$PGDATA/PG_VERSION" ] || initdb --data-checksums
exec postgres"""
COMMANDS = {POSTGRES_IMAGE: START_POSTGRES, TOOLS_IMAGE: "trap exit INT TERM; sleep infinity & wait"}


def fill(root):
    home = POSTGRES.parent.parent
    programs = [*(f"/usr/bin/{name}" for name in TOOLS), *(home / name for name in (
        "bin/postgres", "bin/initdb", "bin/psql", "bin/pg_isready", "lib/plpgsql.so", "lib/dict_snowball.so"))]
    for path in {*map(str, programs), *re.findall(r"(/\S+) \(0x", run("ldd", *programs))}:
        (root / path[1:]).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, root / path[1:])
    shutil.copytree(f"/usr/share/postgresql/{home.name}", root / f"usr/share/postgresql/{home.name}",
                    ignore=shutil.ignore_patterns("man"), ignore_dangling_symlinks=True)
    run("sh", "-ec", "ln -s usr/bin bin; mkdir -p etc usr/share/zoneinfo; mkdir -pm 1777 tmp var/run/postgresql",
        cwd=root)
    (root / "etc/passwd").write_text("root:x:0:0::/:/bin/sh\npostgres:x:999:999::/:/bin/sh\n")


def build(work):
    """Returns an archive with both images, for `ctr images import`. It creates the directory `work`."""
    fill(work / "root")
    run("tar", "-C", work / "root", "-cf", work / "layer.tar", ".")
    digest = hashlib.sha256((work / "layer.tar").read_bytes()).hexdigest()
    manifest = []
    for i, (name, command) in enumerate(COMMANDS.items()):
        (work / f"{i}.json").write_text(json.dumps({
            "architecture": run("dpkg", "--print-architecture").strip(), "os": "linux",
            "config": {"Env": [f"PATH=/usr/bin:{POSTGRES.parent}"], "Cmd": ["sh", "-ec", command],
                       "StopSignal": "SIGINT"},
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]}}))
        manifest.append({"Config": f"{i}.json", "RepoTags": [name], "Layers": ["layer.tar"]})
    (work / "manifest.json").write_text(json.dumps(manifest))
    run("sh", "-c", "tar -cf images.tar *.json layer.tar", cwd=work)
    return work / "images.tar"
