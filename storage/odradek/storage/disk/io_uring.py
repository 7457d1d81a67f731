"""A minimal binding of Linux's io_uring that submits fdatasync calls and reads their results.

A Python thread that waits for a sync has to get the interpreter lock back twice for each round, from an event loop that
is busy exactly then. The kernel's own workers do not. This binding needs Linux 5.4 or newer, where both rings are one
mapping. A container, a kernel setting or a limit may forbid some of its calls, so the constructor tries a sync first.

From Linux 5.12 on, all rings of a thread share its workers, by default four for each core, and a hanging disk would
occupy them all. So a ring lifts that limit, and only its capacity bounds its workers. Linux 5.12 to 5.14 refuse that.

Memory order: entries are published by the system call that submits them. But the kernel adds completions at any time,
so the tail must be read before the entries that it covers. Python has no barrier for that, and only x86 keeps reads in
order without one. Other processors, such as ARM, use threads.

Source: io_uring(7), io_uring_setup(2), io_uring_enter(2), io_uring_register(2).
"""

from __future__ import annotations

import ctypes
import errno
import mmap
import os
import select
import sys
from collections.abc import Collection
from struct import Struct
from typing import Final

_SETUP: Final = 425
_ENTER: Final = 426
_REGISTER: Final = 427
_REGISTER_MAX_WORKERS: Final = 19
_ANY_NUMBER: Final = 2**31 - 1
_OP_FSYNC: Final = 3
_FSYNC_DATASYNC: Final = 1
_MAP_POPULATE: Final = 0x8000
_OFFSET_OF_ENTRIES: Final = 0x10000000
_PARAMS_SIZE: Final = 120
_OFFSET_OF_FEATURES: Final = 20
_FEATURE_SINGLE_MMAP: Final = 1
_FEATURE_NATIVE_WORKERS: Final = 1 << 9
_PROBE_MS: Final = 1000
_ENTRY: Final = Struct("<BBHiQQIIQ24x")
_COMPLETION: Final = Struct("<Qi4x")
_OFFSETS: Final = Struct("<7I")


def is_supported() -> bool:
    """Whether this platform may have io_uring. The kernel can still refuse it."""
    return sys.platform == "linux" and os.uname().machine == "x86_64"


class SyncRing:
    """An io_uring for fdatasync calls. Its descriptor `event` is readable while it has results. Not thread-safe."""

    def __init__(self, entries: int = 64) -> None:
        if not is_supported():
            raise OSError("io_uring is a Linux interface")
        # Why PyDLL: fsync is always handed to a kernel worker, so the call returns at once; giving up the interpreter
        # lock for it would cost more than the call.
        self._call = ctypes.PyDLL(None, use_errno=True).syscall
        params = bytearray(_PARAMS_SIZE)
        pointer = (ctypes.c_char * _PARAMS_SIZE).from_buffer(params)
        self.event = self._system_call(_SETUP, entries, pointer)
        self._maps: list[mmap.mmap] = []
        try:
            features = int.from_bytes(params[_OFFSET_OF_FEATURES : _OFFSET_OF_FEATURES + 4], "little")
            if not features & _FEATURE_SINGLE_MMAP:
                raise OSError(errno.ENOTSUP, "io_uring of this kernel has a mapping for each ring")
            self._map(params)
            self._try()
            if features & _FEATURE_NATIVE_WORKERS:
                limits = (ctypes.c_uint * 2)(_ANY_NUMBER, 0)  # for files, and unchanged for sockets
                self._system_call(_REGISTER, self.event, _REGISTER_MAX_WORKERS, limits, 2)
        except OSError:
            self.close()
            raise

    def _try(self) -> None:
        """Probe the ring with a sync of the null device. A kernel that serves the ring completes it, with an error."""
        with open(os.devnull, "rb", 0) as null:
            if not (self.submit([null.fileno()]) and self.wait(_PROBE_MS) and self.completed()):
                raise OSError(errno.ENOTSUP, "io_uring does not answer")

    def _system_call(self, *arguments: object) -> int:
        result = int(self._call(*arguments))
        if result < 0:
            number = ctypes.get_errno()
            raise OSError(number, os.strerror(number))
        return result

    def _map(self, params: bytearray) -> None:
        self.capacity = int.from_bytes(params[0:4], "little")
        completions = int.from_bytes(params[4:8], "little")
        _, sq_tail, sq_mask, _, _, _, sq_array = _OFFSETS.unpack_from(params, 40)
        cq_head, cq_tail, cq_mask, _, _, cq_entries, _ = _OFFSETS.unpack_from(params, 80)
        size = max(sq_array + 4 * self.capacity, cq_entries + _COMPLETION.size * completions)
        flags = mmap.MAP_SHARED | _MAP_POPULATE
        self._ring = mmap.mmap(self.event, size, flags=flags)
        self._entries = mmap.mmap(self.event, 64 * self.capacity, flags=flags, offset=_OFFSET_OF_ENTRIES)
        self._words = memoryview(self._ring).cast("I")
        self._maps += self._ring, self._entries
        for place in range(self.capacity):
            self._words[sq_array // 4 + place] = place
        self._sq_tail = sq_tail // 4
        self._cq_head, self._cq_tail, self._cq_entries = cq_head // 4, cq_tail // 4, cq_entries
        self._sq_mask = self._words[sq_mask // 4]
        self._cq_mask = self._words[cq_mask // 4]

    def submit(self, descriptors: Collection[int]) -> int:
        """Start an fdatasync of each descriptor, at most `capacity`. No earlier sync may be under way. Raises OSError.

        Returns how many were started, from the first on: a kernel short of memory does not take all.
        """
        count, words = len(descriptors), self._words
        assert count <= self.capacity, f"{count} syncs, {self.capacity} places"
        tail = words[self._sq_tail]
        for number, fd in enumerate(descriptors, tail):
            position = 64 * (number & self._sq_mask)
            _ENTRY.pack_into(self._entries, position, _OP_FSYNC, 0, 0, fd, 0, 0, 0, _FSYNC_DATASYNC, fd)
        words[self._sq_tail] = (tail + count) & 0xFFFFFFFF
        started: int = self._call(_ENTER, self.event, count, 0, 0, None, 0)
        if started < count:
            if started < 0 and (error := ctypes.get_errno()) not in (errno.EAGAIN, errno.EBUSY, errno.EINTR):
                raise OSError(error, os.strerror(error))
            started = max(started, 0)
            words[self._sq_tail] = (tail + started) & 0xFFFFFFFF  # take back what the kernel did not accept
        return started

    def wait(self, timeout_ms: int | None = None) -> bool:
        """Block until there is a result. Returns False after the timeout."""
        poll = select.poll()
        poll.register(self.event, select.POLLIN)
        return bool(poll.poll(timeout_ms))

    def completed(self) -> list[tuple[int, int]]:
        """Return (descriptor, 0 or a negative errno) for each sync completed since the last call."""
        words = self._words
        head, tail = words[self._cq_head], words[self._cq_tail]
        found: list[tuple[int, int]] = []
        while head != tail:
            position = self._cq_entries + _COMPLETION.size * (head & self._cq_mask)
            found.append(_COMPLETION.unpack_from(self._ring, position))
            head = (head + 1) & 0xFFFFFFFF
        words[self._cq_head] = head
        return found

    def close(self) -> None:
        """Release the ring's mappings and descriptors. No sync may be under way."""
        if self._maps:
            self._words.release()
        for mapped in self._maps:
            mapped.close()  # each mapping holds a descriptor of its own
        self._maps.clear()
        if self.event >= 0:
            os.close(self.event)
            self.event = -1
