"""A build and a package install in the mount. Both projects are generated, and their results are run."""
import json
from collections.abc import Iterator

from sandbox import expect, run
from source_tree import write_archive
from trial import Trial

FILES_PER_PACKAGE = 24
MAKEFILE = """\
CFLAGS = -MMD
OBJECTS = $(patsubst %.c,%.o,$(wildcard *.c))
program: $(OBJECTS)
\t$(CC) -o $@ $^
-include $(OBJECTS:.o=.d)"""
NPM_INSTALL = "npm install --offline --no-audit --no-fund --no-update-notifier"


def write_c_project(t: Trial, directory: str) -> range:
    """The program prints the sum of its parts' numbers, which are returned."""
    parts = range(1, t.sizes.tree_files // 25)
    t.box.mkdir(directory)
    for n in parts:
        t.box.write(f"{directory}/part{n}.h", f"int part{n}(void);")
        t.box.write(f"{directory}/part{n}.c", f'#include "part{n}.h"', f"int part{n}(void) {{ return {n}; }}")
    total = " + ".join(f"part{n}()" for n in parts)
    t.box.write(f"{directory}/main.c", "#include <stdio.h>", *(f'#include "part{n}.h"' for n in parts),
                f'int main(void) {{ printf("%d", {total}); }}')
    t.box.write(f"{directory}/Makefile", MAKEFILE)
    return parts


def make(t: Trial) -> None:
    parts = write_c_project(t, f"{t.directory}/project")
    t.barrier()
    t.shell(f"make, {len(parts) + 1} C files", "make -C project", writes=True)
    expect(run(t.box.dir / t.directory / "project/program") == str(sum(parts)), "the built program")


def package(name: str) -> Iterator[tuple[str, bytes]]:
    """The files of a package that exports the number of its modules."""
    modules = [f"lib/{n % 4}/module{n}.js" for n in range(FILES_PER_PACKAGE)]
    total = " + ".join(f"require('./{module}')" for module in modules)
    yield "package/package.json", json.dumps({"name": name, "version": "1.0.0"}).encode()
    yield "package/index.js", f"module.exports = {total};\n".encode()
    for module in modules:
        yield f"package/{module}", (f"// {name}/{module}\n" * 50 + "module.exports = 1;\n").encode()


def npm_install(t: Trial) -> None:
    tarballs = {f"bench-{n}": t.box.dir / f"bench-{n}.tgz" for n in range(max(2, t.sizes.tree_files // 50))}
    for name, path in tarballs.items():
        write_archive(path, package(name), compressed=True)
    application = t.box.mkdir(f"{t.directory}/application")
    t.box.write(f"{t.directory}/application/package.json",
                json.dumps({"dependencies": {name: f"file:{path}" for name, path in tarballs.items()}}))
    run("sh", "-c", NPM_INSTALL, cwd=t.box.write("package.json", "{}").parent)  # so that npm itself is cached
    t.barrier()
    t.shell(f"npm install, {len(tarballs)} packages", f"cd application && {NPM_INSTALL}", writes=True)
    total = run("node", "-p", " + ".join(f"require('{name}')" for name in tarballs), cwd=application)
    expect(int(total) == len(tarballs) * FILES_PER_PACKAGE, "the installed packages")
