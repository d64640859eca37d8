"""test_planted.py - the simulation finds each bug in planted/ within the seeds that CI runs.

    pytest -s tests/whole/test_planted.py -k NAME

A bug is a patch to C files of the product's libraries. Its header says what it breaks. The tree stays unchanged:
patched copies are compiled, and linked ahead of the libraries."""
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess

import pytest

from kvtest import BUILD, ROOT

LAST_SEED = 260  # as in meson.build
SIMULATION = "tests/whole/sim_whole"
PATCHES = sorted(pathlib.Path(__file__).with_name("planted").glob("*.patch"))

for_each_bug = pytest.mark.parametrize("patch", PATCHES, ids=lambda path: path.stem)


def apply_to_copies(patch, directory):
    """Returns the paths of the patched files, relative to both the tree and the directory."""
    sources = re.findall(r"^\+\+\+ b/(\S+)", patch.read_text(), re.M)
    for source in sources:
        (directory / source).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / source, directory / source)
    subprocess.run(["patch", "--strip=1", "--fuzz=0", "--force", "--silent", "--input", patch], cwd=directory,
                   check=True)
    return sources


def compile_copy(source, directory):
    entry = next(entry for entry in json.loads((BUILD / "compile_commands.json").read_text())
                 if (BUILD / entry["file"]).resolve() == ROOT / source)
    words = shlex.split(entry["command"])
    output = (directory / source).with_suffix(".o")
    # A planted bug may leave a function unused, hence -w.
    subprocess.run([*words[:words.index("-MD")], "-w", "-c", directory / source, "-o", output], cwd=BUILD, check=True)
    return output


def build_with(patch, directory):
    objects = [compile_copy(source, directory) for source in apply_to_copies(patch, directory)]
    words = shlex.split(subprocess.check_output(["ninja", "-t", "commands", "-s", SIMULATION], cwd=BUILD, text=True))
    at = words.index("-o") + 1
    words[at:at + 1] = directory / "sim_whole", "-Wl,--strip-debug", *objects
    subprocess.run(words, cwd=BUILD, check=True)
    return directory / "sim_whole"


def first_failure(program, first, last):
    """Returns the first seed that fails and the output, or None if all pass."""
    env = os.environ | {"KVFS_SIM_SEED": str(first), "KVFS_SIM_COUNT": str(last - first + 1), "KVFS_SIM_SECONDS": "",
                        "KVFS_SIM_STOP": "1"}
    run = subprocess.run([program], env=env, stdout=subprocess.PIPE, errors="replace", check=False)
    failure = re.search(r"^not ok seed (\d+)", run.stdout, re.M)
    assert (run.returncode == 0) == (failure is None), run.stdout
    return failure and (int(failure[1]), run.stdout)


@for_each_bug
def test_the_patch_applies(patch, tmp_path):
    sources = apply_to_copies(patch, tmp_path)
    assert sources and all(source.endswith(".c") for source in sources)


@pytest.mark.soak
@for_each_bug
def test_the_simulation_finds_it(patch, tmp_path):
    program, first = build_with(patch, tmp_path), 1
    while first <= LAST_SEED and (failure := first_failure(program, first, LAST_SEED)):
        seed, output = failure
        # Neither a crash nor a seed that also fails without the bug shows that a check works.
        violation = re.search(r"^at [\d.]+ s: ([A-Z][a-z -]+: .*)", output, re.M)
        if violation and not first_failure(BUILD / SIMULATION, seed, seed):
            print(f"{patch.stem}: seed {seed}: {violation[1]}")
            return
        first = seed + 1
    pytest.fail(f"no seed up to {LAST_SEED} finds {patch.stem}")
