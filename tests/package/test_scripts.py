"""deps.sh finds a compiler and names the packages of other distributions, and release.sh refuses a wrong release."""
import os
import re
import shlex
import shutil
import subprocess

import pytest

from kvtest import ROOT

VERSION = re.search(r'KVFS_VERSION "(.*)"', (ROOT / "common/proto/version.h").read_text())[1]


def run_deps(path, manager, *words):
    """Runs deps.sh on a system that has only this package manager and a few core utilities."""
    for name in "cut", "sort", "paste":
        (path / name).symlink_to(shutil.which(name))
    (path / manager).symlink_to(shutil.which("false"))
    done = subprocess.run([shutil.which("bash"), ROOT / "deps.sh", *words], env={"PATH": path}, capture_output=True,
                          text=True, check=False)
    assert done.returncode == 1
    return done.stderr.splitlines()[-1].strip()


@pytest.mark.parametrize("manager, start, packages", [
    ("dnf", "sudo dnf install ", "gcc meson ninja-build procps-ng fuse3 fuse3-devel rocksdb-devel python3-pytest"),
    ("pacman", "sudo pacman -S --needed ", "gcc meson ninja procps-ng fuse3 rocksdb python-pytest"),
    ("zypper", "Please install these first", "cc meson ninja libfuse3 librocksdb pytest")])
def test_deps_names_each_missing_package_once(tmp_path, manager, start, packages):
    line = run_deps(tmp_path, manager, "test")
    assert line.startswith(start)
    assert [package for package in packages.split() if line.split().count(package) != 1] == []


def test_each_library_has_a_package_with_headers_on_fedora(tmp_path):
    libraries = [word for word in run_deps(tmp_path, "dnf").split() if word.startswith("lib")]
    assert libraries and all(library.endswith("-devel") for library in libraries)


class Debian:
    """A checkout on a system that has every package but Clang 22. apt-get and meson only record their calls."""
    MACROS = {"gcc-12": "-D__GNUC__=12", "gcc-16": "-D__GNUC__=16", "clang-14": "-D__GNUC__=4 -D__clang_major__=14",
              "clang-22": "-D__GNUC__=4 -D__clang_major__=22"}

    def __init__(self, path, compilers):
        """compilers: for each command, the compiler that it is."""
        self.path = path
        (path / "bin").mkdir()
        for name in "bash", "cp", "dirname", "env", "realpath", "sed":
            (path / "bin" / name).symlink_to(shutil.which(name))
        for name in "deps.sh", "quickstart.sh":
            shutil.copy(ROOT / name, path)
        for name, macros in self.MACROS.items():
            self.script(name, f'PATH={shlex.quote(os.environ["PATH"])} exec cc -undef -w {macros} "$@"')
        for command, name in compilers.items():
            shutil.copy(path / name, path / "bin" / command)
        self.script("bin/id", "echo 0")
        self.script("bin/dpkg-query", '[ "$3" = clang-22 ] || echo installed')
        self.script("bin/apt-get", '[ "$1" = update ] || { echo "${*##-*}" >>installed; cp clang-22 bin; }')
        self.script("bin/meson", 'echo "${CC-unset}" >chosen; exit 1')
        (path / "installed").touch()

    def script(self, name, text):
        (self.path / name).write_text(f"#!{shutil.which('bash')}\n{text}\n")
        (self.path / name).chmod(0o755)

    def quick_start(self, **variables):
        """Runs it as far as `meson setup`. Returns the packages installed so far, and the CC that meson got."""
        subprocess.run(["bash", "quickstart.sh"], cwd=self.path, env={"PATH": f"{self.path}/bin", **variables},
                       check=False)
        installed = [word for word in (self.path / "installed").read_text().split() if word != "install"]
        return installed, (self.path / "chosen").read_text().strip()


@pytest.mark.parametrize("compilers, variables, installed, chosen", [
    ({}, {}, ["clang-22"], "clang-22"),
    ({"cc": "gcc-12"}, {}, ["clang-22"], "clang-22"),
    ({"cc": "clang-14"}, {}, ["clang-22"], "clang-22"),
    ({"cc": "gcc-12", "clang-22": "clang-22"}, {}, [], "clang-22"),
    ({"cc": "gcc-12", "gcc-16": "gcc-16"}, {}, [], "gcc-16"),
    ({"cc": "gcc-16"}, {}, [], "unset"),
    ({"cc": "clang-22"}, {}, [], "unset"),
    ({"cc": "gcc-16"}, {"CC": "clang-22"}, ["clang-22"], "clang-22"),
    ({"cc": "gcc-12"}, {"CC": "ccache my-gcc"}, [], "ccache my-gcc")])
def test_the_quick_start_installs_clang_only_if_it_needs_it(tmp_path, compilers, variables, installed, chosen):
    system = Debian(tmp_path, compilers)
    assert system.quick_start(**variables) == (installed, chosen)
    assert system.quick_start(**variables) == (installed, chosen), "a second run installs nothing"


@pytest.mark.parametrize("change, tag, error", [
    ("true", "v0.0.1", "the tag is v0.0.1"),
    ("echo 'kvfs (0.0.1) unstable' >debian/changelog", f"v{VERSION}", "debian/changelog does not begin"),
    ("sed -i '1i ## Unreleased' CHANGELOG.md", f"v{VERSION}", "CHANGELOG.md does not begin"),
    ("echo more >>CHANGELOG.md", f"v{VERSION}", "uncommitted changes"),
    ("mkdir out", f"v{VERSION}", "out exists")])
def test_a_wrong_release_is_refused(tmp_path, change, tag, error):
    subprocess.run(["cp", "--parents", "packaging/release.sh", "common/proto/version.h", "debian/changelog", tmp_path],
                   cwd=ROOT, check=True)
    (tmp_path / "CHANGELOG.md").write_text(f"## {VERSION}\n")
    script = f"""git init -q; git add .; git -c user.name=test -c user.email=test@example.org commit -qm x
                 {change}; packaging/release.sh out {tag}"""
    done = subprocess.run(["sh", "-ec", script], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 1 and error in done.stderr
    assert list(tmp_path.glob("out*/*")) == []
