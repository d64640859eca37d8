"""sources.py - what the runner reads from the source tree: releases, recent changes, and the inputs of each test."""
import functools
import hashlib
import os
import pathlib
import re
import subprocess

from builds import ROOT

GENERATED = re.compile(r"(\.git|build[^/]*|data|mnt|quickstart\.log.*|.*__pycache__)$")  # as in .gitignore
COMPILED = re.compile(r".*\.[ch]$|(.*/)?meson\.build$")  # these reach a test through its programs
SCRIPT = re.compile(r"tests/\w+/test_\w+\.py$")
PAGE = re.compile(r"docs/|.*\.md$|mkdocs\.yml$")
# They decide only which tests run, and when. The variables and options that they choose are part of each command.
SCHEDULING = re.compile(r"tests/runner/(?!sanitizers\.py|reach\.py|coverage\.sh|.*tsan)|\.ci/|\.github/|bench/")
NAMES_A_PAGE = re.compile(r"\.md\b[\"']|[\"']docs\b")
COMPILED_SUITES = "unit", "sim", "whole"
SUITES_THAT_READ_PAGES = "apps", "package"
SUITES_THAT_READ_EVERYTHING = "lint", "runner"


def git(*words):
    """Returns the lines of its output, or none without git or history."""
    try:
        return subprocess.run(["git", *words], cwd=ROOT, capture_output=True, text=True, check=True).stdout.splitlines()
    except (OSError, subprocess.CalledProcessError):
        return []


def version():
    return re.search(r'define KVFS_VERSION "(.*)"', (ROOT / "common/proto/version.h").read_text())[1]


def releases():
    """Returns the commit of each release by name, oldest first. Importing the table would need its packages."""
    return dict(re.findall(r'^    Release\("(.*?)", "(\w+)"', (ROOT / "tests/compat/release.py").read_text(), re.M))


def last_release():
    """Returns its name and its commit."""
    return releases().popitem()


def changed_tests():
    """Returns tests as SUITE/NAME, the most recently changed first."""
    paths = [*git("ls-files", "--others", "--exclude-standard", "tests"), *git("diff", "--name-only", "HEAD", "tests"),
             *git("log", "--max-count=500", "--no-renames", "--name-only", "--format=", "tests")]
    return list(dict.fromkeys(path.removeprefix("tests/").removesuffix(".c") for path in paths))


def digest(*parts):
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:16]


class Tree:
    """The source files, as they are when a run begins."""

    def __init__(self, root=ROOT):
        self.hashes, self.texts = {}, {}
        for directory, folders, files in os.walk(root):
            base = pathlib.Path(directory).relative_to(root)
            folders[:] = sorted(name for name in folders if not GENERATED.match(str(base / name)))
            for path in (str(base / name) for name in sorted(files)):
                if not GENERATED.match(path) and (root / path).is_file():
                    data = (root / path).read_bytes()
                    self.hashes[path] = hashlib.sha256(data).hexdigest()
                    if path.startswith("tests/") and path.endswith((".py", ".c")):
                        self.texts[path] = data.decode(errors="replace")
        self.id = self.hash_of(lambda _: True)

    def hash_of(self, is_wanted):
        return digest([item for item in self.hashes.items() if is_wanted(item[0])])

    @functools.cached_property
    def pages(self):
        return self.hash_of(PAGE.match)

    @functools.cached_property
    def support(self):
        """Helpers, fixtures and all else that any test may read."""
        return self.hash_of(lambda path: not any(kind.match(path) for kind in (COMPILED, SCRIPT, PAGE, SCHEDULING)))

    @functools.cached_property
    def data(self):
        """What a test in C may read."""
        return self.hash_of(lambda path: path.startswith(("tests/golden/", "tests/runner/sanitizers.py",
                                                          "tests/runner/reach.py")))

    @functools.cached_property
    def variables(self):
        """Those of the environment that a test may read."""
        quoted = {name for text in self.texts.values() for name in re.findall(r'"([A-Z][A-Z_0-9]+)"', text)}
        return sorted(item for item in os.environ.items()
                      if item[0] in quoted or item[0].startswith(("KV", "FUZZ_", "PYTEST_", "LINT_")))

    def script(self, path):
        """Returns its text, and that of the tests which it imports."""
        text = self.texts.get(path, "")
        imported = re.findall(r"^(?:from|import) (test_\w+)", text, re.M)
        return text + "".join(self.script(f"{os.path.dirname(path)}/{name}.py") for name in imported)

    def inputs(self, test, command, programs):
        """Returns a hash of what the result of this test depends on. ninja rewrites only the programs that change."""
        suite, script = test.partition("/")[0], self.script(f"tests/{test}")
        reads_pages = suite in SUITES_THAT_READ_PAGES or NAMES_A_PAGE.search(script)
        return digest(command, self.variables, script, reads_pages and self.pages,
                      self.data if suite in COMPILED_SUITES and not script else self.support,
                      suite in SUITES_THAT_READ_EVERYTHING and self.id,
                      [os.path.exists(path) and os.stat(path).st_mtime_ns for path in programs])
