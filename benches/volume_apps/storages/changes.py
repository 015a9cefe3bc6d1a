"""Learns from fanotify that a file system has changed."""

import ctypes
import os
import select
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from testbed.differential.commands import Failure

# From linux/fanotify.h.
FAN_CLOEXEC, FAN_NONBLOCK, FAN_REPORT_FID = 0x1, 0x2, 0x200
FAN_MARK_ADD, FAN_MARK_FILESYSTEM = 0x1, 0x100
FAN_MODIFY, FAN_ATTRIB, FAN_MOVE, FAN_CREATE, FAN_DELETE = 0x2, 0x4, 0xC0, 0x100, 0x200
# Without FAN_ONDIR, since each snapshot would count as a change. So a new folder is missed until it has a file, and so
# are writes through `mmap`, which fanotify never reports.
EVENTS = FAN_MODIFY | FAN_ATTRIB | FAN_MOVE | FAN_CREATE | FAN_DELETE
# Holds the kernel's whole queue of 16,384 events.
READ_BYTES = 2 << 20


@dataclass(frozen=True)
class Changes:
    descriptor: int

    def wait(self, seconds: float) -> bool:
        """Whether there were any since the last call."""
        if not select.select([self.descriptor], [], [], seconds)[0]:
            return False
        with suppress(BlockingIOError):
            os.read(self.descriptor, READ_BYTES)
        return True


@contextmanager
def watch(mount: Path) -> Iterator[Changes]:
    libc = ctypes.CDLL(None, use_errno=True)
    descriptor = libc.fanotify_init(FAN_CLOEXEC | FAN_NONBLOCK | FAN_REPORT_FID, os.O_RDONLY)
    if descriptor < 0:
        raise Failure(f"fanotify is not available: {os.strerror(ctypes.get_errno())}")
    try:
        flags = FAN_MARK_ADD | FAN_MARK_FILESYSTEM
        if libc.fanotify_mark(descriptor, flags, ctypes.c_uint64(EVENTS), -1, bytes(mount)) < 0:
            raise Failure(f"fanotify cannot watch {mount}: {os.strerror(ctypes.get_errno())}")
        yield Changes(descriptor)
    finally:
        os.close(descriptor)
