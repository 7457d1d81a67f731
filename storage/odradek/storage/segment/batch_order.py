"""Whether the batches of a read follow each other. Pure.

The CRC covers neither base offset, length, magic nor leader epoch, and some clients do not check it at all. So a batch
is served only if the next one begins where it ends, in bytes and in offsets, and has no lower epoch. One changed field
breaks that order. `damage` then finds out which batch is wrong.
"""

from __future__ import annotations

import struct
from typing import Final

from odradek.proto.kafka.record_batch import LOG_OVERHEAD, MAGIC, MIN_BATCH_LENGTH
from odradek.storage.disk.port import Buffer

_FIELDS: Final = struct.Struct(">qiiB6xi")
"""Base offset, batch length, leader epoch, magic, last offset delta: `PREFIX_SIZE` bytes."""


class BatchOrder:
    """Checks that batches follow each other, in pieces of any size. `end_offset` is that of their segment."""

    __slots__ = ("_at", "_end_offset", "_epoch", "_offset", "empty", "left")

    def __init__(self, size: int, end_offset: int) -> None:
        self.left = size
        """Bytes that were not taken yet."""
        self.empty: list[int] = []
        """Where batches without records begin, each within its piece."""
        self._end_offset = end_offset
        self._at = 0
        self._offset = self._epoch = -1

    def take(self, data: Buffer, size: int) -> bool:
        """Whether the next `size` bytes keep the order. `data` has them, and `PREFIX_SIZE` more if the segment has."""
        unpack, at, offset, epoch = _FIELDS.unpack_from, self._at, self._offset, self._epoch
        self.left -= size
        try:
            if offset < 0:
                offset = unpack(data, 0)[0]
            while at < size:
                base, length, own_epoch, magic, delta = unpack(data, at)
                if base != offset or own_epoch < epoch or magic != MAGIC:
                    return False
                if length <= MIN_BATCH_LENGTH:
                    if length < MIN_BATCH_LENGTH:
                        return False
                    self.empty.append(at)
                offset, epoch = base + delta + 1, own_epoch
                at += length + LOG_OVERHEAD
            self._at, self._offset, self._epoch = at - size, offset, epoch
            if self.left or at != size:
                return at - size <= self.left
        except struct.error:  # the file ends inside a header
            return False
        return self._is_next(data, size)

    def take_header(self, header: Buffer) -> bool:
        """Whether the next header keeps the order. The last call gets what lies behind the batches."""
        self.left -= self._at
        self._at = 0
        return self.take(header, 1) if self.left else self._is_next(header, 0)

    def _is_next(self, data: Buffer, at: int) -> bool:
        if len(data) - at < _FIELDS.size:
            return len(data) == at and self._offset == self._end_offset
        base, _, epoch, _, _ = _FIELDS.unpack_from(data, at)
        return bool(base == self._offset and epoch >= self._epoch)
