"""deps.sh names the packages of other distributions, and release.sh refuses a release that would be wrong."""
import re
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
