"""Encodes the client's records as a Kafka record batch, and estimates their size beforehand."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from odradek.client.records import Header
from odradek.proto.kafka.compression import CODEC_NAMES
from odradek.proto.kafka.record_batch import TRANSACTIONAL, assemble, build_new_batch, parse_header
from odradek.proto.kafka.record_batch import Entry as Entry

RECORD_OVERHEAD: Final = 24
"""An upper bound, in bytes, for the lengths, deltas and attributes of a record below 2 MiB."""
HEADER_OVERHEAD: Final = 10
BATCH_OVERHEAD: Final = 61


class BatchIdentity(NamedTuple):
    """The producer id and epoch in the header of a batch, and whether the batch is transactional."""

    producer_id: int
    producer_epoch: int
    is_transactional: bool = False


@dataclass(frozen=True, slots=True)
class EntryList:
    """Records that enter the accumulator together, as from one `send_many`, and the size of each."""

    entries: list[Entry]
    sizes: list[int]


ANONYMOUS: Final = BatchIdentity(-1, -1)
NO_SEQUENCE: Final = -1


def codec_number(compression: str) -> int:
    """Return the id of a compression codec. Raises ValueError for an unknown name."""
    if compression not in CODEC_NAMES:
        raise ValueError(f"compression {compression!r}: allowed are {', '.join(CODEC_NAMES)}")
    return CODEC_NAMES.index(compression)


def size_of(key: bytes | None, value: bytes | None, headers: Sequence[Header]) -> int:
    """Return an upper bound for the uncompressed size of a record in a batch, in bytes."""
    size = RECORD_OVERHEAD
    if key is not None:
        size += len(key)
    if value is not None:
        size += len(value)
    for name, content in headers:
        # A character takes up to 4 bytes.
        size += HEADER_OVERHEAD + (len(name) if name.isascii() else 4 * len(name))
        if content is not None:
            size += len(content)
    return size


def encode_batch(
    entries: Sequence[Entry],
    *,
    codec: int,
    identity: BatchIdentity = ANONYMOUS,
    base_sequence: int = NO_SEQUENCE,
) -> bytes:
    """Encode `entries`, which must not be empty, as one record batch."""
    batch = build_new_batch(
        entries,
        codec=codec,
        producer_id=identity.producer_id,
        producer_epoch=identity.producer_epoch,
        base_sequence=base_sequence,
    )
    if identity.is_transactional:
        header = parse_header(batch)._replace(attributes=codec | TRANSACTIONAL)
        batch = assemble(header, memoryview(batch)[BATCH_OVERHEAD:])
    return bytes(batch)
