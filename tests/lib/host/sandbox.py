"""sandbox.py - runs a command where the kernel does not name the owners of sockets, as under gVisor."""
import ctypes
import errno
import os
import platform
import socket
import struct
import sys

SYS_SOCKET = {"x86_64": 41, "aarch64": 198}
WITHOUT_SOCK_DIAG = [sys.executable, __file__]  # words to put before the command; needs root


def forbid_sock_diag():
    """A seccomp filter that fails socket(AF_NETLINK, ..., NETLINK_SOCK_DIAG)."""
    load, jump_if, give = 0x20, 0x15, 0x06
    steps = [(load, 0, 0, 0), (jump_if, 0, 5, SYS_SOCKET[platform.machine()]),
             (load, 0, 0, 16), (jump_if, 0, 3, socket.AF_NETLINK), (load, 0, 0, 32), (jump_if, 0, 1, 4),
             (give, 0, 0, 0x50000 | errno.EPROTONOSUPPORT), (give, 0, 0, 0x7fff0000)]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    assert ctypes.CDLL(None).prctl(22, 2, struct.pack("HP", len(steps), ctypes.addressof(code))) == 0


if __name__ == "__main__":
    forbid_sock_diag()
    os.execvp(sys.argv[1], sys.argv[1:])
