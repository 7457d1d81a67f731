"""Decodes keys and values for one call of a search, with the schemas that this node has in memory."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from odradek.node.gateway.browse.decoding import FieldDecoder
from odradek.node.requests.router import after
from odradek.node.schemas.errors import RegistryError
from odradek.node.schemas.registry import SchemaRegistry
from odradek.proto.schemas.decoding.wire import decode_all
from odradek.proto.schemas.schema import Schema

_JSON_LENGTH_MAX: Final = 16 * 1024 * 1024
_REFRESH_S: Final = 0.5


def search_decoder(registry: SchemaRegistry, give_up_s: float) -> FieldDecoder:
    """Return the decoder for a call that must end at `give_up_s`."""
    topic = registry.topic
    is_refreshed = False

    async def schema_of(schema_id: int) -> Schema | None:
        nonlocal is_refreshed
        # Other bytes may look like a thousand ids, so a call asks the registry's leader at most once.
        if schema_id not in topic.state.schemas and not is_refreshed:
            is_refreshed = True
            with suppress(TimeoutError, RegistryError):
                async with asyncio.timeout(_REFRESH_S):
                    await topic.read()
        content = topic.state.schemas.get(schema_id)
        return None if content is None else topic.state.resolved(content)

    async def decode(fields: list[bytes]) -> dict[bytes, str]:
        async with asyncio.timeout(give_up_s - after(0)):
            found = await decode_all(fields, schema_of, registry.worker, _JSON_LENGTH_MAX)
        return {field: decoded.json for field, decoded in found.items()}

    # A call that waits for records may meet a schema that is registered meanwhile.
    return FieldDecoder([*topic.state.schemas, topic.state.last_id + 1], decode)
