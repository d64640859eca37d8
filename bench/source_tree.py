"""The source tree that workloads unpack and commit. The commands run in a mount."""
import io
import tarfile
from collections.abc import Iterable
from pathlib import Path

from sandbox import run
from trial import Trial

ARCHIVE_TIME = 1_700_000_000
UNTAR = "tar --no-same-owner -xf ~/tree.tar"
GIT_COMMIT = "cd linux && git init -q && git add . && git -c user.name=bench -c user.email= commit -qm tree"


def pack_tree(t: Trial) -> int:
    """Writes the archive for UNTAR, and returns how many files it has."""
    include = Path("/usr/include")
    files = sorted(p.relative_to(include) for p in include.glob("linux/**/*.h"))[:t.sizes.tree_files]
    run("tar", "-C", include, "-chf", t.box.dir / "tree.tar", *files)
    return len(files)


def write_archive(path: Path, files: Iterable[tuple[str, bytes]], *, compressed: bool = False) -> None:
    with tarfile.open(path, "w:gz" if compressed else "w", format=tarfile.GNU_FORMAT) as archive:
        for name, data in files:
            member = tarfile.TarInfo(name)
            member.size, member.mtime = len(data), ARCHIVE_TIME
            archive.addfile(member, io.BytesIO(data))
