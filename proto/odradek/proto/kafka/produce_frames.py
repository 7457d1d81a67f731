"""Splits a Produce request into its batches and prepares its response, without building message objects.

It reads only the usual form: no transactional id, no tagged fields, no null records, no empty lists. The general codec
reads, or refuses, everything else. Version 5 adds the log start offset, 8 record errors, 9 is flexible, and 13 names
topics by id.
"""

from __future__ import annotations

from struct import Struct
from typing import Final

from odradek.common.native import twin

FIRST_VERSION: Final = 5
OFFSETS: Final = Struct(">qqq")
"""A partition's base offset, log append time and log start offset in the response."""

_FIRST_WITH_RECORD_ERRORS: Final = 8
_FIRST_FLEXIBLE: Final = 9
_FIRST_WITH_TOPIC_IDS: Final = 13

PartitionKey = tuple[str | bytes, int]
"""A topic's name or id, and a partition index."""
Batch = tuple[PartitionKey, bytearray | memoryview, int]
"""A partition, its records, and the position of its OFFSETS in the response."""


class _Fields:
    """Reads the fields of a request. Raises ValueError for any that is not in the usual form."""

    def __init__(self, frame: memoryview, pos: int, is_flexible: bool) -> None:
        self.frame, self.pos, self.is_flexible = frame, pos, is_flexible

    def take(self, size: int) -> memoryview:
        if not 0 <= size <= len(self.frame) - self.pos:
            raise ValueError
        self.pos += size
        return self.frame[self.pos - size : self.pos]

    def number(self, size: int) -> int:
        return int.from_bytes(self.take(size), signed=True)

    def length(self, fixed_size: int) -> int:
        """Read the length of a string, of bytes or of a list; -1 is null."""
        if not self.is_flexible:
            return self.number(fixed_size)
        value = 0
        for shift in range(0, 28, 7):
            byte = self.take(1)[0]
            value |= (byte & 0x7F) << shift
            if byte < 0x80 and (
                byte or not shift
            ):  # the response repeats lengths, so only their shortest form
                return value - 1
            if byte < 0x80:
                break
        raise ValueError

    def count(self, response: bytearray) -> int:
        """Read the length of a list, and repeat it in the response."""
        start, count = self.pos, self.length(4)
        if count <= 0:
            raise ValueError
        response += self.frame[start : self.pos]
        return count

    def no_tags(self, response: bytearray) -> None:
        if self.is_flexible:
            if self.number(1):
                raise ValueError
            response.append(0)


@twin
def split_produce(
    frame: memoryview, body_at: int, version: int, batches_max: int, copies: bool, /
) -> tuple[int, int, list[Batch], bytearray] | None:
    """Return acks, timeout, batches and the response of success; None for another form or more than `batches_max`.

    The batches are views of the frame, unless it makes `copies`.
    """
    fields = _Fields(frame, 4, version >= _FIRST_FLEXIBLE)
    batches: list[Batch] = []
    try:
        response = bytearray(4) + fields.take(4) + bytes(fields.is_flexible)  # size, correlation id, no tags
        fields.take(body_at - fields.pos)
        if fields.length(2) != -1:
            return None
        acks, timeout_ms = fields.number(2), fields.number(4)
        for _ in range(fields.count(response)):
            start = fields.pos
            by_id = version >= _FIRST_WITH_TOPIC_IDS
            topic = bytes(fields.take(16)) if by_id else str(fields.take(fields.length(2)), "utf-8")
            response += frame[start : fields.pos]
            for _ in range(fields.count(response)):
                index, records = fields.number(4), fields.take(fields.length(4))
                if len(batches) >= batches_max:
                    return None
                response += index.to_bytes(4, signed=True) + bytes(2)  # no error
                batches.append(((topic, index), bytearray(records) if copies else records, len(response)))
                response += bytes(OFFSETS.size)
                if version >= _FIRST_WITH_RECORD_ERRORS:  # none of them, and a null message
                    response += b"\1\0" if fields.is_flexible else b"\0\0\0\0\xff\xff"
                fields.no_tags(response)
            fields.no_tags(response)
        response += bytes(4)  # no throttle time
        fields.no_tags(response)
    except ValueError:
        return None
    if fields.pos != len(frame):
        return None
    response[:4] = (len(response) - 4).to_bytes(4)
    return acks, timeout_ms, batches, response
