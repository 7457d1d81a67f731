"""Lets a search see keys and values that have a schema as the console shows them: as JSON.

Decoding takes a trip to the schema worker. So a search first looks for the bytes with which Confluent's wire format
begins, and passes batches without them as quickly as those without its needle."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Iterable
from typing import Final

from odradek.common.slices import Steps
from odradek.proto.kafka.schema import Buffer

FIELD_BYTES_MAX: Final = 1024 * 1024
"""The console decodes no larger key or value."""
_STEP_BYTES: Final = 32 * 1024
_BRIEF_BYTES: Final = 2048
"""A step of `BatchScan.survey` has hundreds of batches."""
_PREFIX_BYTES: Final = 5
"""A zero, and the id of the schema."""
_HEAD_BYTES_MIN: Final = 5
"""What precedes a record's key. In the first record of a batch it is mostly zeros, and looks like a prefix."""
_BLOCK_IDS: Final = 256


class FieldDecoder:
    """Tells the keys and values that may have one of `schema_ids`, and decodes them.

    `decode` returns the JSON of each field, which is empty if it fits no schema. It raises TimeoutError."""

    def __init__(
        self, schema_ids: Iterable[int], decode: Callable[[list[bytes]], Awaitable[dict[bytes, str]]]
    ) -> None:
        self.decode = decode
        blocks = {schema_id // _BLOCK_IDS for schema_id in schema_ids}
        self._prefix = re.compile(_prefix_pattern(blocks), re.DOTALL)
        self._prefix_in_record = re.compile(self._prefix.pattern + rb"(?<=[^\0].{5})", re.DOTALL)

    def may_be_in(self, data: Buffer, start: int, end: int) -> Steps[bool]:
        """Return whether the encoded records from `start` to `end` may have a key or value with a schema."""
        for at in range(start + _HEAD_BYTES_MIN, end, _STEP_BYTES):
            if self._prefix_in_record.search(data, at, min(at + _STEP_BYTES + _PREFIX_BYTES, end)):
                return True
            yield
        return False

    def rules_out(self, data: Buffer, start: int, end: int) -> bool:
        """Return whether the records are short, and have no key or value with a schema. Quicker than `may_be_in`."""
        return end - start <= _BRIEF_BYTES and not self._prefix_in_record.search(
            data, start + _HEAD_BYTES_MIN, end
        )

    def decodable(self, field: Buffer | None) -> bytes:
        """Return a copy of a key or value that may have a schema, and else nothing."""
        if field is None or len(field) > FIELD_BYTES_MAX or not self._prefix.match(field):
            return b""
        return bytes(field)


def _prefix_pattern(blocks: set[int]) -> bytes:
    """Return a pattern for a zero and any id in these blocks, except 0: that is how small 64-bit numbers begin."""
    third_bytes: dict[bytes, bytes] = {}
    for block in blocks:
        start = block.to_bytes(3)
        third_bytes[start[:2]] = third_bytes.get(start[:2], b"") + re.escape(start[2:])
    ways = b"|".join(b"%b[%b]" % (re.escape(first), third) for first, third in third_bytes.items())
    return rb"\0(?:%b).(?<!\0{5})" % ways
