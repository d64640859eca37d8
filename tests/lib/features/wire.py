"""wire.py - encodes replica messages (docs/internals/formats.md), for requests that no client would send."""
import ctypes
import re
import struct
import time

from kvtest import ROOT

_xxh3 = ctypes.CDLL("libxxhash.so.0").XXH3_64bits
_xxh3.argtypes, _xxh3.restype = [ctypes.c_char_p, ctypes.c_size_t], ctypes.c_uint64
_header = (ROOT / "common/proto/message.h").read_text()
KINDS = re.findall(r"^ +MSG_(\w+)", re.search(r"enum message_kind {.*?};", _header, re.S)[0], re.M)
FLAGS = {name: int(bit) << int(shift or 0)
         for name, bit, shift in re.findall(r"^ +MSG_(\w+) = (\d+)(?: << (\d+))?", _header, re.M) if name not in KINDS}
FLAGS |= {name: 1 << int(shift) for name, shift in re.findall(r"#define MSG_(\w+) \(UINT32_C\(1\) << (\d+)\)", _header)}
CHECK_MOVES, HOLDER, REQUIRED = 41, 42, 0x8000  # extensions' tags, and a bit in one
NONE = 0xFFFFFFFF


def checksum(data):
    return struct.pack("<Q", _xxh3(data, len(data)))


def sized(data, width="I"):
    return struct.pack("<" + width, len(data)) + data


def note(kind, key, rename_id=1):
    return struct.pack("<BQQ", {"intent": 1, "receipt": 2}[kind], rename_id, 7) + sized(key, "H")


def block_ref(data):
    return b"\0" + b"test-series" + bytes(4) + checksum(data)


def delta_from_hole(data):
    """A delta list with one block, of which every slot has changed."""
    ref = block_ref(data)
    return struct.pack("<I", 1) + ref + bytes(len(ref)) + struct.pack("<Q", 0) + sized(data)


def alias(group, home, link_id=1):
    return struct.pack("<IBQQ", 1, 3, group, link_id) + sized(home, "H")


def home(group, link_ids):
    return struct.pack("<IBQ", 1, 1, group) + sized(struct.pack(f"<{len(link_ids)}Q", *link_ids))


def record(key, counter, value, notes, tree, links=b"", rdev=0):
    size = 1 << 20 if tree else len(value)
    head = b"KVR\3" if links else b"KVR\2"
    head += struct.pack("<I4Q3I4QBQ", 2 * tree + 4 * bool(notes), counter, 7, 1, size, 0, 0, 0, rdev or bool(links),
                        0, 0, 0, 1, counter)
    head += sized(b"") + sized(checksum(value) if value else b"") + struct.pack("<IQ", 0, 1) + bytes(24 * tree)
    head += (sized(notes) if notes else b"") + links
    return head + checksum(checksum(key) + checksum(head))


def journal(files):
    """The value of a journal whose batch creates these files, given as {key: bytes}."""
    data, table = b"", struct.pack("<IQII", 0, 1, len(files), len(files))
    for key, value in sorted(files.items()):
        table += sized(key, "H") + bytes(32) + sized(record(key, 1, b"", b"", False))
        table += struct.pack("<BQQI3Q", 0, 0, len(value), 1, 0, len(value), len(data))
        data += value
    return data + table + struct.pack("<Q", len(data)) + b"KVJ\1"


def message(ring, kind, key=b"", flag=None, node=NONE, ahead_s=0, value=b"", notes=b"", tree=False, cluster=0,
            form=3, links=b"", counter=None, question=0, rdev=0, source=b"", length=0, tag=None):
    """ahead_s: how far the ballot leads the clock. value: of an ACCEPT, or the one block of a STAGE. length: of a READ.
    tag: of an extension, which gets the number 1.

    With the flag FROM, that block is pulled from `node`, as one of the key `source`. With SPLICE, the value's first
    byte is taken from that key."""
    counter = counter or int((time.time() + ahead_s) * 1e6)
    ballot = struct.pack("<IQQ", 0, counter, 7)
    has_blocks = kind == "STAGE" or flag == "DELTAS"
    body = struct.pack("<I", 1) + block_ref(value) + sized(value) if has_blocks else value
    flag_fields = bytes({"EXCERPTS": 4, "ROSTER": 8}.get(flag, 0))
    if flag == "DELTAS":
        flag_fields, body = struct.pack("<I", len(body)), delta_from_hole(value)
    stored = record(key, counter, b"" if has_blocks else value, notes, tree, links, rdev)
    fields = {
        "PREPARE": ballot + bytes(8) + bytes(4 * (flag == "GRACE")),
        "ACCEPT": ballot * (flag == "SAME_VALUE") + sized(stored) + struct.pack("<I", len(body)) * tree,
        "READ": bytes(len(ballot)) + struct.pack("<QQ", 0, length) + ballot * (flag == "PROMISE")
        + bytes(16 * (flag == "CONDITIONAL")),
        "LIST": struct.pack("<HI", 0, 100),
        "HELLO": struct.pack("<IQB", node, 0, 0) + sized(b"") + bytes(8 * (flag == "MARK")),
        "DIGEST": struct.pack("<IIQ", 1, NONE, 0),
        "KEYS": struct.pack("<IHHI", 1, 0, 0, 100),
        "DROP": ballot,
        "STAGE": struct.pack("<I", len(body)),
        "FETCH": sized(block_ref(b"x")),
        "HOLD": sized(block_ref(b"x")),
        "PAUSE": struct.pack("<Q", 1),
        "RESUME": struct.pack("<QQ", 2, 0),
        "VIEW": struct.pack("<QHI", 2, 0, 100),
        "USAGE": struct.pack("<BQIHH", question, 0, 0, 0, 0),
        "REAP": sized(sized(b"team/gone", "H") + ballot),
        "TURN": struct.pack("<BQII", 0, 1, 100, 0) + ballot,
        "DELEGATE": b"\0" + sized(struct.pack("<Q", 1) + sized(b"team/d/", "H")),
        "TRASH": struct.pack("<QHI", 0, 0, 100),
        "PLEDGE": sized(block_ref(b"x")),
        "SHARDS": sized(block_ref(b"x")),
    }[kind]
    if flag == "FROM":
        fields, body = struct.pack("<II", 0, node) + sized(source, "H") + sized(block_ref(value)), b""
    if flag == "SPLICE":
        flag_fields, body = sized(source, "H") + struct.pack("<I", 1), value[1:]
    head = struct.pack("<QIBIQIQ", cluster, 0, KINDS.index(kind) + 1, FLAGS[flag] if flag else 0, ring, 30000, 0)
    head += sized(key, "H") + fields + flag_fields + (struct.pack("<BHHB", 1, tag, 1, 1) if tag else b"")
    head = b"KVM" + bytes([3 + 16 * form]) + struct.pack("<I", len(head) + 16) + head
    return head + checksum(head) + body
