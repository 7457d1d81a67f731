"""Measures updates of share groups' state, so that a request to their shard has a limited size."""

from __future__ import annotations

from typing import Final

from odradek.proto.kafka.messages.between_nodes import SharePartitionUpdate, ShareUpdateKind

REQUEST_SIZE_MAX: Final = 30_000
"""A request takes no further update once it has about so many ranges. An entry of the log has at most 8 MiB."""
_SIZE_OF_PARTITION: Final = 150
_SIZE_OF_LOAD: Final = 300
"""A LOAD is small, but its response has all open records of a partition."""
_REASON_CHARACTERS_PER_RANGE: Final = 8


def size_of(update: SharePartitionUpdate) -> int:
    """Return the size of an update, in ranges."""
    size = _SIZE_OF_LOAD if update.kind == ShareUpdateKind.LOAD else _SIZE_OF_PARTITION
    for one in update.ranges:
        size += 1 + len(one.reason) // _REASON_CHARACTERS_PER_RANGE
    return size + len(update.cleared)
