"""directories.py - directory streams, which show what os.scandir() hides."""
import ctypes
import os

libc = ctypes.CDLL(None, use_errno=True)
libc.opendir.restype = ctypes.c_void_p
libc.readdir.restype = ctypes.c_void_p
libc.telldir.restype = ctypes.c_long
for fn, args in (("readdir", []), ("telldir", []), ("seekdir", [ctypes.c_long]), ("rewinddir", []), ("closedir", [])):
    getattr(libc, fn).argtypes = [ctypes.c_void_p, *args]


class Dir:
    """An open directory of the C library: opendir(3), readdir(3) and so on."""

    def __init__(self, path):
        self.d = libc.opendir(os.fsencode(path))
        if not self.d:
            raise OSError(ctypes.get_errno(), "opendir")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        libc.closedir(self.d)

    def read(self):
        """The next name, or None at the end."""
        ctypes.set_errno(0)
        e = libc.readdir(self.d)
        if not e:
            if ctypes.get_errno():
                raise OSError(ctypes.get_errno(), "readdir")
            return None
        self.ino = ctypes.c_uint64.from_address(e).value
        return os.fsdecode(ctypes.string_at(e + 19))  # d_name follows d_ino, d_off, d_reclen and d_type

    def rest(self):
        return list(iter(self.read, None))

    def tell(self):
        return libc.telldir(self.d)

    def seek(self, pos):
        libc.seekdir(self.d, pos)

    def rewind(self):
        libc.rewinddir(self.d)
