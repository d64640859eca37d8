"""aio.py - Linux's asynchronous I/O, as qemu's aio=native uses it."""
import ctypes
import mmap
import platform
import struct

from host.files import syscall

SETUP, DESTROY, SUBMIT, GETEVENTS = (206, 207, 209, 208) if platform.machine() == "x86_64" else (0, 1, 2, 4)
READ, WRITE = 0, 1
DEPTH_MAX = 1024


class Queue:
    def __init__(self):
        self.context, self.buffers = ctypes.c_ulong(), []
        syscall(SETUP, DEPTH_MAX, ctypes.byref(self.context))

    def close(self):
        syscall(DESTROY, self.context)

    def submit(self, opcode, fd, data, offset, flags=0):
        buffer = mmap.mmap(-1, len(data))
        buffer.write(data)
        address = ctypes.addressof(ctypes.c_char.from_buffer(buffer))
        block = struct.pack("QIIHhIQQq16x", len(self.buffers), 0, flags, opcode, 0, fd, address, len(data), offset)
        pointer = ctypes.pointer(ctypes.create_string_buffer(block))
        self.buffers.append(buffer)
        assert syscall(SUBMIT, self.context, 1, ctypes.byref(pointer)) == 1

    def results(self):
        """Waits for all requests. Returns the bytes that each has moved, or its negative errno, in their order."""
        n = len(self.buffers)
        events = ctypes.create_string_buffer(32 * n)
        assert syscall(GETEVENTS, self.context, n, n, events, struct.pack("qq", 100, 0)) == n
        buffers, self.buffers = self.buffers, []
        return [result if result < 0 else buffers[i][:result]
                for i, result in sorted(struct.iter_unpack("Q8xq8x", events.raw))]
