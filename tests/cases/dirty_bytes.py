"""A program on M changes one byte of a 1 GiB file. An operator looks at kvfs_dirty_bytes, which
docs/operations/monitoring.md describes as the data not stored yet.

Right: it shows about that byte. The case allows 1 MiB, for counting in blocks.
"""
import os
import re
from common import MIB, end, fresh, needs, put

m, n = fresh()
metrics = next(filter(os.path.ismount, m.parents)) / ".kvfs/metrics"
needs("a kvfs mount", metrics.exists())
put(m / "image", b"header")
os.truncate(m / "image", 1024 * MIB)
fd = os.open(m / "image", os.O_WRONLY)
most = 0
for i in range(3):  # write-back may come between one write and its reading
    os.pwrite(fd, b"x", i)
    most = max(most, float(re.search(r"^kvfs_dirty_bytes\S* (\S+)", metrics.read_text(), re.M)[1]))
    os.fsync(fd)
end(int(most > MIB), f"kvfs_dirty_bytes for one byte: {most:.0f}")
