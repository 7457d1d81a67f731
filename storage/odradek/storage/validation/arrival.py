"""Stores in a batch of a queue topic when it arrived. Delays, expiry, age and retention count from then.

The arrival becomes the base timestamp, and the records' deltas change so that each keeps its timestamp. Kafka stores a
delete horizon in the same way (KIP-534). So consumers get the records as they were produced, and every copy of the log
gives the same due times.

That takes encoding and compressing the records again. It is left out if none has a delay or a ttl and all timestamps
are near the arrival.
"""

from __future__ import annotations

from typing import Final

from odradek.common.slices import Steps
from odradek.proto.kafka.compression import DecompressionLimitError
from odradek.proto.kafka.record_batch import (
    DEFAULT_DECOMPRESSION_LIMIT,
    BatchHeader,
)
from odradek.proto.kafka.records import RUN_RECORDS, Scan, encode_entries, read_runs
from odradek.proto.kafka.schema import Buffer

NEAR_MS: Final = 10_000
"""A timestamp so near the arrival stands for it in a record's age. That covers the time in a producer's buffer."""
_STEP_BYTES: Final = 256 * 1024


def is_near(header: BatchHeader, scan: Scan, now_ms: int) -> bool:
    """Whether all timestamps of a batch are near `now_ms`."""
    base_ms = header.base_timestamp - now_ms
    return max(-base_ms - scan.min_timestamp_delta, base_ms + scan.max_timestamp_delta) <= NEAR_MS


def rebased(data: Buffer, header: BatchHeader, scan: Scan, base_ms: int) -> Steps[bytearray]:
    """Encode a produced batch's uncompressed records for another base timestamp. Raises DecompressionLimitError."""
    out = bytearray()
    most = min(RUN_RECORDS, _STEP_BYTES // scan.largest_record_bytes + 1)
    for run in read_runs(data, header.record_count, 0, header.base_timestamp, most=most):
        if out:
            yield
        out += encode_entries([record[1:] for record in run], base_ms, run[0].offset)[0]
    if header.codec and len(out) > DEFAULT_DECOMPRESSION_LIMIT:  # no reader would decompress them
        raise DecompressionLimitError(f"The records take more than {DEFAULT_DECOMPRESSION_LIMIT} bytes")
    return out
