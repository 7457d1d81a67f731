"""Lets a search see keys and values that have a schema as the console shows them: as JSON.

Decoding takes a trip to the schema worker. So a search first looks for the bytes with which Confluent's wire format
begins, and passes batches without them as quickly as those without its needle."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterable
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from odradek.common.slices import Steps
from odradek.node.requests.router import after
from odradek.node.schemas.errors import RegistryError
from odradek.proto.kafka.schema import Buffer
from odradek.proto.schemas.decoding.wire import decode_all
from odradek.proto.schemas.schema import Schema

if TYPE_CHECKING:
    from odradek.node.schemas.registry import SchemaRegistry

FIELD_BYTES_MAX: Final = 1024 * 1024
"""The console decodes no larger key or value."""
_JSON_LENGTH_MAX: Final = 16 * 1024 * 1024
_REFRESH_S: Final = 0.5
_STEP_BYTES: Final = 32 * 1024
_BRIEF_BYTES: Final = 2048
"""A step of `BatchScan.survey` has hundreds of batches."""
_PREFIX_BYTES: Final = 5
"""A zero, and the id of the schema."""
_HEAD_BYTES_MIN: Final = 5
"""What precedes a record's key. In the first record of a batch it is mostly zeros, and looks like a prefix."""
_BLOCK_IDS: Final = 256


class FieldDecoder:
    """Decodes keys and values for one call, which must end at `give_up_s`."""

    def __init__(self, registry: SchemaRegistry, give_up_s: float) -> None:
        self._registry = registry
        self._give_up_s = give_up_s
        self._is_refreshed = False
        state = registry.topic.state
        blocks = {schema_id // _BLOCK_IDS for schema_id in state.schemas}
        # A call that waits for records may meet a schema that is registered meanwhile.
        blocks.add((state.last_id + 1) // _BLOCK_IDS)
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

    async def decode(self, fields: Iterable[bytes]) -> dict[bytes, str]:
        """Return the JSON of those fields that fit their schema. Raises TimeoutError."""
        async with asyncio.timeout(self._give_up_s - after(0)):
            found = await decode_all(fields, self._schema, self._registry.worker, _JSON_LENGTH_MAX)
        return {field: decoded.json for field, decoded in found.items()}

    async def _schema(self, schema_id: int) -> Schema | None:
        """Other bytes may look like a thousand ids, so a call asks the registry's leader at most once."""
        topic = self._registry.topic
        if schema_id not in topic.state.schemas and not self._is_refreshed:
            self._is_refreshed = True
            with suppress(TimeoutError, RegistryError):
                async with asyncio.timeout(_REFRESH_S):
                    await topic.read()
        content = topic.state.schemas.get(schema_id)
        return None if content is None else topic.state.resolved(content)


def _prefix_pattern(blocks: set[int]) -> bytes:
    """Return a pattern for a zero and any id in these blocks, except 0: that is how small 64-bit numbers begin."""
    third_bytes: dict[bytes, bytes] = {}
    for block in blocks:
        start = block.to_bytes(3)
        third_bytes[start[:2]] = third_bytes.get(start[:2], b"") + re.escape(start[2:])
    ways = b"|".join(b"%b[%b]" % (re.escape(first), third) for first, third in third_bytes.items())
    return rb"\0(?:%b).(?<!\0{5})" % ways
