"""What shell scripts do: redirections, logs, line-by-line reads, and starting an interpreter."""
import shlex
import sys
from pathlib import Path

from sandbox import expect, run
from trial import Trial

IMPORTS = "import asyncio, json, http.server, unittest"
PRINT_MODULE_FILES = """import sys
for module in list(sys.modules.values()):
    for attribute in ("__file__", "__cached__"):
        print(getattr(module, attribute, None) or "")
"""


def write_numbers(t: Trial, row: str, command: str, name: str, count: int) -> None:
    """Times a command and an fsync of its output, the file `name`, which must then equal `seq count`."""
    t.shell(row, f"{command} && sync -d {name}", writes=True)
    expect((t.box.mount / name).read_text() == run("seq", count), row)


def start_python(t: Trial) -> None:
    listed = run(sys.executable, "-S", "-c", f"{IMPORTS}\n{PRINT_MODULE_FILES}").splitlines()
    files = {path.relative_to(sys.base_prefix) for path in map(Path, listed) if path.is_file()}
    home = t.box.mkdir("mnt/python")
    t.time("copy Python's modules",
           lambda _: run("cp", "-p", "--parents", *sorted(files), home, cwd=Path(sys.base_prefix)), 1, writes=True)
    script = f"{IMPORTS}; assert json.__file__.startswith({str(home)!r})"
    command = shlex.join(["env", f"PYTHONHOME={home}", sys.executable, "-S", "-B", "-c", script])
    t.shell("start Python from the mount", command, writes=False)
    t.time("start Python again", lambda _: run("sh", "-c", command))


def pipelines(t: Trial) -> None:
    lines = 10_000 * t.sizes.files
    write_numbers(t, f"seq {lines} > file", f"seq {lines} >numbers", "numbers", lines)
    write_numbers(t, "cp of that file", "cp numbers copy", "copy", lines)

    lines = 40 * t.sizes.files
    write_numbers(t, f"{lines:,} lines to an open log",
                  f"for i in $(seq {lines}); do echo $i; done >>open.log", "open.log", lines)

    lines = t.sizes.files
    write_numbers(t, f"{lines:,} x echo >> log",
                  f"for i in $(seq {lines}); do echo $i >>reopened.log; done", "reopened.log", lines)

    lines = 10 * t.sizes.files
    numbers = run("seq", lines)
    (t.box.mount / "input").write_text(numbers)
    t.barrier()
    t.time(f"while read, {lines:,} lines", lambda _: expect(
        run("bash", "-c", "while read n; do echo $n; done <input", cwd=t.box.mount) == numbers, "input"))

    start_python(t)
