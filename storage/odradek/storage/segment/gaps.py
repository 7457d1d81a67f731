"""Builds and removes the empty batches that stand for the offsets which compaction has removed.

Kafka leaves holes between offsets. Here one empty batch spans each hole, so every batch still begins where the one
before ends. Corruption checks rely on that, because the CRC does not cover a base offset. A gap never spans two leader
epochs, so a replica that copies a compacted log learns where each epoch began. Each gap costs 61 bytes.

Only followers fetch all these batches. Consumers see holes as in Kafka: kafka-go panics at consecutive empty batches.
"""

from __future__ import annotations

from collections.abc import Iterator

from odradek.proto.kafka.record_batch import (
    HEADER_SIZE,
    LOG_OVERHEAD,
    MIN_BATCH_LENGTH,
    NO_TIMESTAMP,
    TRANSACTIONAL,
    BatchHeader,
    assemble,
    gap_batch,
    parse_header,
)
from odradek.proto.kafka.records import RecordError, read_varint
from odradek.proto.kafka.schema import Buffer


def emptied(header: BatchHeader) -> bytearray:
    """Return the batch without its records, for a batch that compaction keeps only for its producer's state."""
    attributes = header.attributes & TRANSACTIONAL
    return assemble(header._replace(attributes=attributes, base_timestamp=NO_TIMESTAMP, record_count=0), b"")


def record_places(records: Buffer, count: int) -> Iterator[tuple[int, int]]:
    """Yield the offset delta and the size of each of a batch's uncompressed records. Raises RecordError."""
    start = 0
    for _ in range(count):
        length, body = read_varint(records, start, len(records))
        end = body + length
        if not body < end <= len(records):
            raise RecordError(f"record length {length} at {start}")
        _, after_timestamp = read_varint(records, body + 1, end, 64)
        delta, _ = read_varint(records, after_timestamp, end)
        yield delta, end - start
        start = end


def from_offset(batches: Buffer, offset: int) -> Buffer:
    """If fetched batches begin with an empty one that spans `offset`, the follower's log end, make it begin there."""
    if len(batches) >= HEADER_SIZE and int.from_bytes(batches[8:LOG_OVERHEAD]) == MIN_BATCH_LENGTH:
        header = parse_header(batches)
        start = header.base_offset
        end = header.last_offset + 1
        epoch = header.partition_leader_epoch
        if start < offset < end and batches[:HEADER_SIZE] == gap_batch(start, end, epoch):
            return gap_batch(offset, end, epoch) + batches[HEADER_SIZE:]
    return batches


def without_empty(batches: Buffer, empty: list[int]) -> Buffer:
    """Leave out the empty batches, which begin at these positions. If there are no others, the last one stays."""
    view = memoryview(batches)
    starts = [0, *[at + HEADER_SIZE for at in empty]]
    kept = b"".join([view[start:stop] for start, stop in zip(starts, [*empty, len(view)]) if start < stop])
    return kept or bytes(view[-HEADER_SIZE:])
