"""tree.py - describes files in a way that can be compared between a mount and a local directory."""
import dataclasses
import errno
import os
import stat

ACCESS_ACL, DEFAULT_ACL = "system.posix_acl_access", "system.posix_acl_default"
CAPABILITY, NOTE = "security.capability", "user.note"
RIGHTS_XATTRS = (ACCESS_ACL, DEFAULT_ACL, CAPABILITY)
SET_TIME_MAX = 10 ** 6  # a smaller mtime was set by a step; a larger one is some clock's
KINDS = {stat.S_IFREG: "file", stat.S_IFDIR: "dir", stat.S_IFLNK: "symlink", stat.S_IFSOCK: "socket"}


@dataclasses.dataclass(frozen=True)
class Entry:
    kind: str
    mode: int
    owner: tuple
    xattrs: dict
    data: bytes  # None if it was not read
    size: int
    links: int
    number: int
    mtime_ns: int

    @property
    def rights(self):
        return oct(self.mode), self.owner, {x: self.xattrs[x].hex() for x in RIGHTS_XATTRS if x in self.xattrs}

    @property
    def hands_down(self):
        return self.kind == "dir" and bool(self.mode & stat.S_ISGID or DEFAULT_ACL in self.xattrs)

    def comparable(self):
        """The fields that a mount must show as a local disk does."""
        fields = {"kind": self.kind, "rights": self.rights, "note": self.xattrs.get(NOTE)}
        if self.kind != "dir":
            was_set = self.mtime_ns < SET_TIME_MAX * 10 ** 9
            fields.update(data=self.data, size=self.size, links=self.links, mtime=was_set and self.mtime_ns)
        return fields


def differences(got, want, ignored=()):
    """Returns (field, got, want) for each difference of two entries. None is an absent one."""
    if got is None or want is None:
        return [] if got is want else [("kind", got and got.kind, want and want.kind)]
    a, b = got.comparable(), want.comparable()
    return [(field, a.get(field), b[field]) for field in b if field not in ignored and a.get(field) != b[field]]


def read_all(fd):
    data = b""
    while part := os.pread(fd, 1 << 20, len(data)):
        data += part
    return data


def _entry(file, st, data):
    follow = isinstance(file, int)
    xattrs = {x: os.getxattr(file, x, follow_symlinks=follow) for x in os.listxattr(file, follow_symlinks=follow)}
    return Entry(KINDS[stat.S_IFMT(st.st_mode)], stat.S_IMODE(st.st_mode), (st.st_uid, st.st_gid), xattrs, data,
                 st.st_size, st.st_nlink, st.st_ino, st.st_mtime_ns)


def peek(path):
    """Describes a name without opening it. Returns None if it is absent."""
    try:
        st = os.lstat(path)
        return _entry(path, st, os.fsencode(os.readlink(path)) if stat.S_ISLNK(st.st_mode) else None)
    except (FileNotFoundError, NotADirectoryError):
        return None


def describe(path):
    """Like peek(), with the contents."""
    try:
        fd = os.open(path, os.O_RDONLY | os.O_NOFOLLOW)
    except OSError as e:
        if e.errno in (errno.ELOOP, errno.ENXIO, errno.ENOENT, errno.ENOTDIR):
            return peek(path)
        raise
    try:
        st = os.fstat(fd)
        return _entry(fd, st, read_all(fd) if stat.S_ISREG(st.st_mode) else None)
    finally:
        os.close(fd)


def walk(place, tops, look=describe):
    """Describes the tops and everything below them, by key. place(key) is a key's path."""
    found, keys = {}, list(tops)
    for key in keys:
        found[key] = entry = look(place(key))
        if entry and entry.kind == "dir":
            keys += [f"{key}/{name}" for name in sorted(os.listdir(place(key)))]
    return found


def parents(key):
    """Returns the directories above a key, the nearest first."""
    return [key.rsplit("/", n)[0] for n in range(1, key.count("/") + 1)]
