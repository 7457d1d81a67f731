"""How deep `batch_validator` looks at the records inside a batch: probe, lengths, every field. Pure."""

from __future__ import annotations

from typing import Final

from odradek.common.slices import Steps
from odradek.proto.kafka.compression import (
    NONE,
    DecompressionLimitError,
    decompress_prefix,
    decompress_steps,
)
from odradek.proto.kafka.record_batch import (
    CODEC_MASK,
    DEFAULT_DECOMPRESSION_LIMIT,
    BatchHeader,
)
from odradek.proto.kafka.records import (
    COMPILED,
    RecordError,
    Scan,
    read_varint,
    scan_records,
    scan_steps,
    skip_records,
    skip_steps,
)

FULL_SCAN_RECORDS: Final = 4096 if COMPILED else 4
"""Batches of up to this many records are scanned whole (when they also fit in PROBE_BYTES)."""
PROBE_RECORDS: Final = 32
PROBE_BYTES: Final = 16 * 1024
AUDIT_MASK: Final = 31
"""Batches whose CRC has these bits clear have all their record lengths followed."""
MAX_DECOMPRESSED_BYTES: Final = DEFAULT_DECOMPRESSION_LIMIT
MAX_SCANNED_RECORDS: Final = 1_000_000
"""A compressed batch that must be looked at record by record may not have more: a bomb's other dimension."""
_MAX_LENGTH_SIZE: Final = 5


def has_larger_record(area: memoryview, header: BatchHeader, most: int) -> Steps[bool]:
    """Whether a record of the compressed batch has more than `most` bytes. CompressionError, RecordError."""
    room = header.record_count * (most + _MAX_LENGTH_SIZE)
    try:
        data = yield from decompress_steps(
            header.attributes & CODEC_MASK, area, min(room, MAX_DECOMPRESSED_BYTES)
        )
    except DecompressionLimitError:
        if room < MAX_DECOMPRESSED_BYTES:
            return True
        raise
    pos, end, length = 0, len(data), 0
    while end - pos > most and 0 <= length <= most:
        length, pos = read_varint(data, pos, end)
        pos += length
        yield
    return length > most


def inspect(
    area: memoryview, header: BatchHeader, must_scan: bool, must_inflate: bool
) -> Steps[tuple[bytes, Scan | None]]:
    """The records area uncompressed (after a probe: its beginning), and what a scan found if there was one.

    CompressionError, RecordError; DecompressionLimitError for a batch that is larger inside than anybody
    may send.
    """
    codec = header.attributes & CODEC_MASK
    count = header.record_count
    if not must_scan and not must_inflate and header.crc & AUDIT_MASK:
        if codec == NONE:
            return _probe(area[:PROBE_BYTES].tobytes(), count, len(area))
        head = yield from decompress_prefix(codec, area, PROBE_BYTES + 1, MAX_DECOMPRESSED_BYTES)
        return _probe(head, count, len(head) if len(head) <= PROBE_BYTES else MAX_DECOMPRESSED_BYTES)
    data = yield from decompress_steps(codec, area, len(area) if codec == NONE else MAX_DECOMPRESSED_BYTES)
    if must_scan or count <= FULL_SCAN_RECORDS:
        if count > MAX_SCANNED_RECORDS and codec != NONE:
            raise DecompressionLimitError(f"{count} records in one batch, {MAX_SCANNED_RECORDS} are allowed")
        return data, (yield from scan_steps(data, count))
    yield from skip_steps(data, count)
    return data, None


def _probe(head: bytes, count: int, size: int) -> tuple[bytes, Scan | None]:
    """Look at the beginning of a records area of at most `size` bytes."""
    if count <= FULL_SCAN_RECORDS and len(head) == size:
        return head, scan_records(head, count)
    pos = skip_records(head, count, size, PROBE_RECORDS)
    # Where only the beginning is at hand, the end is known to lie behind it and not more.
    if 0 <= pos < len(head) or (pos >= 0 and len(head) == size and pos != size):
        raise RecordError(f"bytes after the last of {count} records, at {pos}")
    return head, None
