"""The fast path of validation for a batch of one small, uncompressed record, as a producer without linger sends.

It takes a third of the instructions of `batch_validator`. It never rejects a batch and changes only offset and leader
epoch: in any doubt `validate` decides. Invariant: what it accepts, `validate` accepts with the same result. So a new
rule there needs a condition here. `tests/unit/storage/validation/test_single_record.py` compares the two.
"""

from __future__ import annotations

from struct import Struct
from typing import Final

from google_crc32c import value as crc32c

from odradek.proto.kafka.record_batch import (
    HEADER_SIZE,
    LOG_OVERHEAD,
    MAGIC,
    NO_TIMESTAMP,
    OFFSET_OF_ATTRIBUTES,
    BatchHeader,
)
from odradek.proto.kafka.records import RecordError, scan_run
from odradek.storage.log_config import LogConfig
from odradek.storage.validation.batch_validator import Validated

_BYTES_MAX: Final = 8192
"""The largest batch for the fast path. Every length in such a batch fits a varint of two bytes."""
_HEADER: Final = Struct(">qi4xBIhiqqqhii")
_STAMP: Final = Struct(">qii")


def accept_single_record(
    records: bytearray | memoryview, config: LogConfig, offset: int, leader_epoch: int, now_ms: int
) -> Validated | None:
    """Validate a batch of one uncompressed record outside transactions. None leaves the batch to `validate`."""
    size = len(records)
    if not HEADER_SIZE < size <= _BYTES_MAX or size > config.max_message_bytes or size > config.segment_bytes:
        return None
    base, length, magic, crc, attributes, delta, time_ms, max_ms, producer, epoch, sequence, count = (
        _HEADER.unpack_from(records)
    )
    if count != 1 or base or attributes or delta or magic != MAGIC or length != size - LOG_OVERHEAD:
        return None
    if config.compression_type != "producer" or config.message_timestamp_type != "CreateTime":
        return None
    age_ms = now_ms - time_ms
    if not -config.message_timestamp_after_max_ms <= age_ms <= config.message_timestamp_before_max_ms:
        return None
    if time_ms != max_ms or time_ms < 0 or sequence < 0 <= producer:
        return None
    checked = bytes(records)[OFFSET_OF_ATTRIBUTES:]
    if crc32c(checked) != crc or not _is_one_record(checked, "compact" in config.cleanup_policy):
        return None
    _STAMP.pack_into(records, 0, offset, length, leader_epoch)
    header = None
    if producer >= 0:
        fields = offset, length, leader_epoch, MAGIC, crc, 0, 0, time_ms, max_ms, producer, epoch, sequence, 1
        header = tuple.__new__(BatchHeader, fields)
    return Validated(records, header, offset, offset, time_ms, NO_TIMESTAMP)


def _is_one_record(data: bytes, needs_key: bool) -> bool:
    """Whether one record with deltas of 0 fills the batch. `data` begins at the batch's attributes.

    Lengths are zigzag varints: twice the length, and 1 for null.
    """
    at = start = HEADER_SIZE - OFFSET_OF_ATTRIBUTES
    last = len(data) - 1
    try:
        length = data[at]
        if length > 127:
            at += 1
            length += data[at] * 128 - 128
        key = data[at + 4]
        if length != 2 * (last - at) or data[at + 2] or data[at + 3]:
            return False
        if key > 127 or (needs_key if key == 1 else key & 1):
            return False
        at += 5 + (key >> 1)
        value = data[at]
        if value > 127:
            at += 1
            value += data[at] * 128 - 128
        if not value & 1 and at + (value >> 1) + 1 == last and not data[last]:
            return True
        return scan_run(data, start, 0, 1)[-1] == len(data)  # it has headers or a null value
    except (IndexError, RecordError):
        return False
