"""oracle.py - a local directory that shows what the cluster should hold.

Calls on a mount are repeated in it. The methods here say what the other interfaces do to files. What Linux has no
field for is kept in trusted.* attributes, so it follows links, renames and restores by itself."""
import contextlib
import os
import shutil
import stat
import zlib

import tree
from tree import ACCESS_ACL, CAPABILITY, DEFAULT_ACL, parents

EXPIRES = "trusted.expires"
ETAG = "trusted.etag"  # the ETag of an S3 upload; it holds while the mtime and bytes are those in ETAG_BASIS
ETAG_BASIS = "trusted.etag_basis"


def fingerprint(entry):
    return b"%d %d" % (entry.mtime_ns, zlib.crc32(entry.data))


def s3_etag_of(entry):
    """Returns the ETag that S3 gave to the entry's bytes, or None."""
    if entry.xattrs.get(ETAG_BASIS) == fingerprint(entry):
        return entry.xattrs[ETAG].decode()
    return None


def is_plain(entry, mode):
    return entry.mode & 0o1777 == mode and ACCESS_ACL not in entry.xattrs


class Oracle:
    def __init__(self, root, tops):
        self.root, self.tops = root, tops
        self.entries = {}  # as of the last refresh()
        self.markers = set()  # the directories that the cluster listed as keys then
        self.pins = {}  # by inode number: a descriptor, so that the number is not used again
        for top in tops:
            os.makedirs(os.path.dirname(self.place(top)))

    def close(self):
        for fd in self.pins.values():
            os.close(fd)
        shutil.rmtree(self.root)

    def place(self, key):
        return f"{self.root}/{key}"

    def look(self):
        """Returns the entries as they are now."""
        entries = tree.walk(self.place, self.tops)
        for key, entry in entries.items():
            if entry.number not in self.pins:
                self.pins[entry.number] = os.open(self.place(key), os.O_PATH | os.O_NOFOLLOW)
        return entries

    def refresh(self):
        """Returns the entries as they were."""
        before, self.entries = self.entries, self.look()
        return before

    def kind(self, key):
        return self.entries[key].kind if key in self.entries else None

    def names(self, number):
        return [key for key, entry in self.entries.items() if entry.number == number]

    def below(self, prefix):
        return [key for key, entry in self.entries.items() if (key + "/" * (entry.kind == "dir")).startswith(prefix)]

    def set_xattr(self, key, name, value):
        """None removes it."""
        if value is not None:
            os.setxattr(self.place(key), name, value, follow_symlinks=False)
        elif name in os.listxattr(self.place(key), follow_symlinks=False):
            os.removexattr(self.place(key), name, follow_symlinks=False)

    def set_s3_etag(self, key, etag):
        self.set_xattr(key, ETAG, etag.encode())
        self.set_xattr(key, ETAG_BASIS, fingerprint(tree.describe(self.place(key))))

    def note_emptied(self, key):
        """An overwrite on a mount removes the expiry time."""
        self.set_xattr(os.path.relpath(os.path.realpath(self.place(key)), os.path.realpath(self.root)), EXPIRES, None)

    # --- HTTP and S3 ---

    def make_parents(self, key):
        for name in reversed(parents(key)):
            self.create(name, os.mkdir)

    def create(self, key, make):
        """As root would, except that a directory which hands down rights also hands down its owner."""
        if not os.path.lexists(self.place(key)):
            make(self.place(key))
            parent = tree.peek(self.place(parents(key)[0]))
            if parent.hands_down:
                os.chown(self.place(key), *parent.owner)

    def write(self, key, data, mode="wb"):
        """As root would, except that new bytes never keep a privilege."""
        self.make_parents(key)
        self.create(key, lambda path: os.mknod(path, 0o666))
        with open(self.place(key), mode) as f:
            f.write(data)
            bits = os.fstat(f.fileno()).st_mode
            if bits & (dropped := stat.S_ISUID | (stat.S_ISGID if bits & stat.S_IXGRP else 0)):
                os.fchmod(f.fileno(), bits & ~dropped)
        self.set_xattr(key, CAPABILITY, None)
        self.set_xattr(key, ETAG_BASIS, None)

    # A copy's rights are modelled where one original decides them. tests/s3/test_copy_rights.py has the mixes.

    def missing_parents(self, key):
        return [name for name in parents(key)[:-1] if name not in self.entries]

    def heir_of(self, key):
        """Returns the existing directory from which a new key inherits, or None."""
        nearest = tree.peek(self.place(parents(key)[len(self.missing_parents(key))]))
        return nearest if nearest.hands_down else None

    def originals(self, source, key):
        """Returns the source's directories, the nearest first, up to the one that also has the key."""
        own = [name for name in parents(source) if name not in parents(key)]
        return [tree.peek(self.place(name)) for name in own or parents(source)[:1]]

    def foresees_parents(self, source, key):
        missing, originals = self.missing_parents(key), self.originals(source, key)
        if not missing:
            return True
        if heir := self.heir_of(key):
            return DEFAULT_ACL not in heir.xattrs and all(is_plain(entry, 0o755) for entry in originals)
        return all(is_plain(entry, 0o755) for entry in originals[len(missing):])

    def foresees_copy(self, source, key):
        if key in self.entries:
            return True
        entry, heir = self.entries[source], self.heir_of(key)
        may_lack_rights = is_plain(entry, 0o644) and entry.owner == (0, 0)
        is_known = not heir or (any(is_plain(entry, mode) for mode in (0o600, 0o644, 0o700, 0o755))
                                and not (may_lack_rights and DEFAULT_ACL in heir.xattrs))
        return is_known and self.foresees_parents(source, key)

    def give_rights(self, key, original, bits):
        os.chown(self.place(key), *original.owner)
        self.set_xattr(key, ACCESS_ACL, original.xattrs.get(ACCESS_ACL))
        os.chmod(self.place(key), original.mode & bits)

    def copy_parents(self, source, key):
        self.make_parents(key)
        originals = self.originals(source, key)
        for level, name in enumerate([] if self.heir_of(key) else self.missing_parents(key)):
            self.give_rights(name, originals[min(level, len(originals) - 1)], 0o1777)

    def create_copy(self, source, key):
        """Makes an empty file, unless there is one."""
        if key not in self.entries:
            self.copy_parents(source, key)
            self.create(key, lambda path: os.mknod(path, self.entries[source].mode & 0o777))
            if not self.heir_of(key):
                self.give_rights(key, self.entries[source], 0o777)

    def move(self, source, target):
        self.copy_parents(source, target)
        os.rename(self.place(source), self.place(target))
        self.prune(parents(source))

    def delete(self, key):
        """key: that of a file, or of a marker."""
        if key.endswith("/"):
            self.markers.discard(key[:-1])
        else:
            os.unlink(self.place(key))
        self.prune(parents(key))

    def prune(self, directories):
        """A directory without a marker goes with its last entry."""
        for key in directories:
            if key in self.markers or os.listdir(self.place(key)):
                break
            os.rmdir(self.place(key))

    # --- restores ---

    def remove(self, key):
        with contextlib.suppress(FileNotFoundError):
            (shutil.rmtree if self.kind(key) == "dir" else os.unlink)(self.place(key))

    def recreate(self, key, entry):
        """Makes the name what the entry describes. Only a directory may exist already."""
        path = self.place(key)
        self.make_parents(key)
        if entry.kind == "dir":
            os.makedirs(path, exist_ok=True)
        elif entry.kind == "symlink":
            os.symlink(entry.data, path)
        elif entry.kind == "socket":
            os.mknod(path, stat.S_IFSOCK)
        else:
            self.write(key, entry.data)
        os.lchown(path, *entry.owner)
        for name in {*os.listxattr(path, follow_symlinks=False), *entry.xattrs}:
            self.set_xattr(key, name, entry.xattrs.get(name))
        if entry.kind != "symlink":
            os.chmod(path, entry.mode)
        os.utime(path, ns=(entry.mtime_ns, entry.mtime_ns), follow_symlinks=False)
