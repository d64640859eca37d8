"""scratch.py - finds a directory in memory for the temporary files of tests.

On a shared disk, each test waits for the syncs of the others, and each node creates hundreds of directories there."""
import os
import pathlib
import re
import tempfile

SHARED_MEMORY = "/dev/shm"
MIN_FREE_BYTES = 8 << 30  # for the files and the processes of all tests that run at a time


def available_memory():
    return int(re.search(r"^MemAvailable: *(\d+) kB", pathlib.Path("/proc/meminfo").read_text(), re.M)[1]) << 10


def is_usable(directory):
    """Tests also execute their files, and give them attributes, which tmpfs allows from Linux 6.6 on."""
    try:
        with tempfile.TemporaryFile(dir=directory) as file:
            os.setxattr(file.fileno(), "user.kvtest", b"")
        found = os.statvfs(directory)
    except OSError:
        return False
    free_bytes = min(found.f_bavail * found.f_frsize, available_memory())
    return free_bytes >= MIN_FREE_BYTES and not found.f_flag & os.ST_NOEXEC


def in_memory():
    """Returns the variables that put a test's temporary files in memory, or none if this machine has no such place."""
    if not is_usable(SHARED_MEMORY):
        return {}
    # pytest keeps each tmp_path of its last three runs, so those stay on the disk.
    return {"TMPDIR": SHARED_MEMORY, "PYTEST_DEBUG_TEMPROOT": tempfile.gettempdir()}
