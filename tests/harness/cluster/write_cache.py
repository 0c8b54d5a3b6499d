"""A disk with a volatile write cache. Presents the file `image` at the file `device`, over FUSE, until it is unmounted.

SIGINT cuts the power. The image then keeps what was flushed, and a random part of the other blocks. Later writes seem to work, so
that the file system can be unmounted, but are undone. The messages are those of <linux/fuse.h>, version 7.31.
"""

import contextlib
import ctypes
import errno
import os
import random
import signal
import struct

BLOCK = 4096
GETATTR, OPEN, READ, WRITE, STATFS, FSYNC, INIT = 3, 14, 15, 16, 17, 20, 26
WITHOUT_REPLY = {2, 36, 42}  # FORGET, INTERRUPT, BATCH_FORGET
BIG_WRITES, MAX_PAGES, DIRECT_IO = 1 << 5, 1 << 22, 1


class Disk:
    def __init__(self):
        self.image = os.open("image", os.O_RDWR)
        self.undo = []
        self.unflushed = []
        self.surviving_share = 0

    def respond(self, opcode, body):
        has_power = signal.SIGINT not in signal.sigpending()
        _, offset, size = struct.unpack_from("QQI", body)
        if opcode == READ:
            return os.pread(self.image, size, offset)
        if opcode == WRITE:
            data = bytes(body[40 : 40 + size])
            self.undo.append((offset, os.pread(self.image, size, offset)))
            if has_power:
                self.unflushed += [(offset + at, data[at : at + BLOCK]) for at in range(0, size, BLOCK)]
            return struct.pack("I4x", os.pwrite(self.image, data, offset))
        if opcode == FSYNC:
            if has_power and self.unflushed:
                self.undo.clear()
                self.unflushed.clear()
                # A file system that never flushes keeps nothing, and so remains mountable.
                self.surviving_share = random.choice([0, 0.5, 0.5, 0.9])
            return b""
        return {
            INIT: struct.pack("IIIIHHIIH34x", 7, 31, 0, BIG_WRITES | MAX_PAGES, 16, 12, 1 << 20, 1, 256),
            GETATTR: struct.pack("Q8xQQ44xII20x", 3600, 1, os.fstat(self.image).st_size, 0o100600, 1),
            OPEN: struct.pack("8xI4x", DIRECT_IO),
            STATFS: struct.pack("40xIII28x", BLOCK, 255, BLOCK),
        }.get(opcode)

    def lose_cache(self):
        survivors = [write for write in self.unflushed if random.random() < self.surviving_share]
        for offset, data in self.undo[::-1] + survivors:
            os.pwrite(self.image, data, offset)


def main():
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
    disk = Disk()
    fuse = os.open("/dev/fuse", os.O_RDWR)
    options = f"fd={fuse},rootmode=100000,user_id=0,group_id=0".encode()
    if ctypes.CDLL(None, use_errno=True).mount(b"disk", b"device", b"fuse", 0, options):
        raise OSError(ctypes.get_errno(), "cannot mount the FUSE file")
    print("mounted", flush=True)

    request = memoryview(bytearray(2 << 20))
    while True:
        try:
            os.readv(fuse, [request])
        except OSError:
            break
        _, opcode, unique = struct.unpack_from("IIQ", request)
        if opcode not in WITHOUT_REPLY:
            reply = disk.respond(opcode, request[40:])
            header = struct.pack("IiQ", 16 + len(reply or b""), -errno.ENOSYS if reply is None else 0, unique)
            with contextlib.suppress(OSError):
                os.writev(fuse, [header, reply or b""])

    if signal.SIGINT in signal.sigpending():
        disk.lose_cache()


main()
