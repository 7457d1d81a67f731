"""Validates produced and replicated record batches of magic 2, like Kafka's LogValidator.

A produced batch gets its offsets, leader epoch, timestamps and codec here. `producer_state` checks its sequence. There
is no I/O, and no input raises: the result is `Validated` or `Rejected`. The fast path `single_record` must agree with
it.

Kafka decodes every record of every batch. In Python that takes 0.7 us a record, more than everything else that a
Produce costs. So this module checks less:

* Always: the whole header, the CRC, the counts, and the batch's own time range (base and maximum
  timestamp) against the bounds. About 3 us, plus 50 us a MiB for the CRC.
* Always: a *probe* of the first records. At most 16 KiB are decompressed, and the length fields of the first
  `PROBE_RECORDS` records are walked. If that reaches the batch's end, count and size must agree. 1 to 5 us without
  compression. With it, what the codec's first block costs: 2 to 20 us, and up to 80 us for the 128 KiB blocks of zstd.
* A batch of up to `FULL_SCAN_RECORDS` records that fits in the probe: every field of every record, as Kafka does.
* One batch in 32, picked by its CRC: all of it decompressed and every record length followed (0.15 us a
  record). That finds a client whose lengths or compression are broken, and nothing inside a record.
* Every field of every record, in any batch, when a rule needs it: a compacted topic (null keys); a time
  range that is out of bounds or contradicts itself (then `record_errors` names the records, and a wrong
  maximum is put right).
* Everything decompressed, and every length followed, when the topic asks for another codec, or limits what a
  record may take when decompressed (`max.decompressed.message.bytes`).

With `proto.kafka.records` compiled by mypyc a scan costs 0.02 us a record, and FULL_SCAN_RECORDS is large.

What can slip through, compared with Kafka: in a batch that is not scanned, whatever its producer has covered with
a valid CRC. A malformed record stops consumers, an offset delta beyond the batch makes them skip records, and
retention and the time index believe a maximum timestamp that is too low. What is stricter than Kafka: a cut-off
batch after the first, offset deltas of a scanned batch that do not count 0, 1, 2, a delete horizon, a transactional
batch without producer id, and a batch that would inflate beyond 64 MiB are refused. What Kafka answers with
UNKNOWN_SERVER_ERROR (an unknown codec, a records area that does not decompress) has a real error here.

Source: KIP-98, KIP-467 (record errors), KIP-937 (timestamp bounds); LogValidator,
UnifiedLog.analyzeAndValidateRecords, ProduceRequest.validateRecords of Kafka 4.3, whose answers
`tests/unit/storage/validation/test_batch_validator.py` records.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from odradek.common.slices import Steps, finish
from odradek.proto.kafka.compression import (
    CODEC_NAMES,
    GZIP,
    LZ4,
    NONE,
    SNAPPY,
    ZSTD,
    CompressionError,
    DecompressionLimitError,
    compressed_pieces,
    decompress_prefix,
    decompress_steps,
)
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import (
    CODEC_MASK,
    CONTROL,
    DEFAULT_DECOMPRESSION_LIMIT,
    DELETE_HORIZON,
    HEADER_SIZE,
    LOG_APPEND_TIME,
    LOG_OVERHEAD,
    MAGIC,
    MIN_BATCH_LENGTH,
    NO_TIMESTAMP,
    TRANSACTIONAL,
    BatchHeader,
    InvalidBatchError,
    assemble_steps,
    compute_crc,
    crc_steps,
    iter_headers,
    parse_header,
    rewrite_times,
    stamp,
)
from odradek.proto.kafka.records import (
    COMPILED,
    RecordError,
    Scan,
    read_runs,
    read_varint,
    scan_records,
    scan_steps,
    skip_records,
    skip_steps,
)
from odradek.proto.kafka.schema import Buffer
from odradek.storage.log_config import LogConfig

FULL_SCAN_RECORDS: Final = 4096 if COMPILED else 4
"""Batches of up to this many records have every field checked, if they also fit in PROBE_BYTES."""
PROBE_RECORDS: Final = 32
PROBE_BYTES: Final = 16 * 1024
AUDIT_MASK: Final = 31
"""A batch whose CRC has these bits clear has all its record lengths checked, which samples one batch in 32."""
MAX_DECOMPRESSED_BYTES: Final = DEFAULT_DECOMPRESSION_LIMIT
MAX_SCANNED_RECORDS: Final = 1_000_000
"""The most records in a compressed batch that must be scanned. It bounds the work of a decompression bomb."""
_MAX_LENGTH_SIZE: Final = 5
LARGE_BYTES: Final = 1280 * 1024
"""A batch larger than this is validated and written in pieces, so that it does not block the event loop."""
_LONG_SCAN_BYTES: Final = 32 * 1024
_LONG_SNAPPY_BYTES: Final = 256 * 1024
MAX_RECORD_ERRORS: Final = 1000
"""Record errors reported for one batch; the batch is refused whole in any case."""

_FLAGS: Final = LOG_APPEND_TIME | TRANSACTIONAL | CONTROL | DELETE_HORIZON
_PRODUCE_VERSION_WITH_ZSTD: Final = 7
_OFFSET_OF_MAGIC: Final = 16
_MIN_LEGACY_LENGTH: Final = 14


class RecordFault(NamedTuple):
    """An entry of a Produce response's `record_errors`: why the record at `batch_index` (0-based) is refused."""

    batch_index: int
    message: str


class Rejected(NamedTuple):
    """The error for a record set that failed validation. Nothing of the set is appended."""

    error: ErrorCode
    message: str
    record_errors: tuple[RecordFault, ...] = ()


@dataclass(slots=True)
class Validated:
    """A produced batch that passed validation. `records` is the producer's buffer unless it had to be rebuilt."""

    records: bytearray | memoryview
    producer_header: BatchHeader | None
    """The batch's header if it has a producer id, else None."""
    base_offset: int
    last_offset: int
    max_timestamp: int
    log_append_time_ms: int
    """The timestamp that the broker assigned, or -1 if the topic keeps the producers' timestamps."""

    @property
    def header(self) -> BatchHeader:
        """The header in `records`, with the assigned offset and leader epoch."""
        return parse_header(self.records)

    def at(self, base_offset: int, leader_epoch: int) -> Validated:
        """Assign offset and leader epoch again, because the log may have changed while the batch was validated."""
        stamp(self.records, 0, base_offset, leader_epoch)
        header = self.header
        producer_header = self.producer_header and header
        return replace(
            self, producer_header=producer_header, base_offset=base_offset, last_offset=header.last_offset
        )


class ValidatedReplica(NamedTuple):
    """The intact batches of a leader's Fetch response. They fill `size` bytes, and the rest is a cut-off batch."""

    headers: tuple[tuple[int, BatchHeader], ...]
    """Position and header of each batch, offsets ascending."""
    size: int


def validate(
    records: bytearray | memoryview,
    config: LogConfig,
    next_offset: int,
    leader_epoch: int,
    now_ms: int,
    produce_version: int = 13,
) -> Validated | Rejected:
    """Validate a produced record set (one batch), and write `next_offset` and `leader_epoch` into it in place.

    `records` must be writable. `produce_version` is the version of the Produce request; other callers pass the
    newest. Never raises for what the bytes hold.
    """
    return finish(validate_steps(records, config, next_offset, leader_epoch, now_ms, produce_version))


def takes_long(records: Buffer, config: LogConfig, now_ms: int) -> bool:
    """Whether validating and writing this batch may block the event loop for more than a few milliseconds."""
    size = len(records)
    if not HEADER_SIZE <= size <= LARGE_BYTES:
        return size > LARGE_BYTES
    header = parse_header(records)
    codec = header.attributes & CODEC_MASK
    if codec == NONE and size <= _LONG_SCAN_BYTES:
        return False
    return (
        not header.crc & AUDIT_MASK
        or (codec == SNAPPY and size > _LONG_SNAPPY_BYTES)  # the probe decompresses a whole block
        or (codec != NONE and config.max_decompressed_message_bytes < MAX_DECOMPRESSED_BYTES)
        or (config.compression_type != "producer" and _target_codec(config) != codec)
        or config.is_compacted
        or _times_need_scan(header, config, now_ms)
    )


def validate_steps(
    records: bytearray | memoryview,
    config: LogConfig,
    next_offset: int,
    leader_epoch: int,
    now_ms: int,
    produce_version: int,
) -> Steps[Validated | Rejected]:
    """Validate a produced batch like `validate`, but as a generator that yields to the event loop."""
    size = len(records)
    if size < HEADER_SIZE:
        return _misframed(records)
    header = parse_header(records)
    rejected = _check_header(records, header, config, produce_version)
    if rejected is not None:
        return rejected
    crc = (yield from crc_steps(records)) if size > LARGE_BYTES else compute_crc(records, 0, size)
    rejected = _wrong_crc(header) if crc != header.crc else _check_fields(header, config)
    if rejected is not None:
        return rejected
    try:
        return (yield from _append(records, header, config, next_offset, leader_epoch, now_ms))
    except DecompressionLimitError as error:
        return Rejected(ErrorCode.MESSAGE_TOO_LARGE, str(error))
    except (CompressionError, RecordError) as error:
        return Rejected(ErrorCode.INVALID_RECORD, f"The records of the batch are malformed: {error}")


def validate_follower(records: Buffer, crc: int | None = None) -> ValidatedReplica | Rejected:
    """Check headers and CRCs of batches fetched from the leader. Changes nothing and looks at no record.

    A batch that is cut off at the end is left out (a fetch is cut at its size limit); any other fault is
    CORRUPT_MESSAGE. Each batch begins where the one before ends (`gaps`). `crc` is that of the first batch, if the
    caller has computed it.
    """
    headers: list[tuple[int, BatchHeader]] = []
    end = 0
    last_offset = -1
    try:
        for pos, header in iter_headers(records):
            is_next = header.base_offset == last_offset + 1 if pos else header.base_offset >= 0
            if not is_next or header.last_offset_delta < 0 or header.record_count < 0:
                return Rejected(
                    ErrorCode.CORRUPT_MESSAGE,
                    f"Offsets {header.base_offset} to {header.last_offset} ({header.record_count} records) "
                    f"follow offset {last_offset}",
                )
            if (compute_crc(records, pos, header.size) if pos or crc is None else crc) != header.crc:
                return _wrong_crc(header)
            headers.append((pos, header))
            last_offset = header.last_offset
            end = pos + header.size
    except InvalidBatchError as error:
        return Rejected(ErrorCode.CORRUPT_MESSAGE, str(error))
    return ValidatedReplica(tuple(headers), end)


def _unsupported_codec(codec: int, produce_version: int) -> Rejected:
    if codec > ZSTD:
        return Rejected(ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, f"Unknown compression type {codec}")
    return Rejected(
        ErrorCode.UNSUPPORTED_COMPRESSION_TYPE,
        f"Produce requests of version {produce_version} may not carry zstd, "
        f"version {_PRODUCE_VERSION_WITH_ZSTD} may",
    )


def _misframed(records: Buffer) -> Rejected:
    size = len(records)
    if size < LOG_OVERHEAD:
        return _invalid(f"The record set of {size} bytes holds no batch")
    rejected = _check_frame(records, 0)
    if rejected is not None:
        return rejected
    end = LOG_OVERHEAD + int.from_bytes(records[8:LOG_OVERHEAD], "big")
    rejected = _check_frame(records, end) if size - end >= LOG_OVERHEAD else None
    return rejected or _invalid(f"{size - end} bytes follow the one batch that is allowed")


def _check_frame(records: Buffer, pos: int) -> Rejected | None:
    """Check length and magic of the batch at `pos`, in Kafka's order. At least 12 bytes must be there."""
    left = len(records) - pos - LOG_OVERHEAD
    length = int.from_bytes(records[pos + 8 : pos + LOG_OVERHEAD], "big", signed=True)
    if length < _MIN_LEGACY_LENGTH:
        return Rejected(ErrorCode.CORRUPT_MESSAGE, f"A batch length of {length} is less than any batch has")
    if length > left:
        return _invalid(f"{left} bytes hold no whole batch of length {length}")
    magic = records[pos + _OFFSET_OF_MAGIC]
    if magic > MAGIC:
        return Rejected(ErrorCode.CORRUPT_MESSAGE, f"Unknown magic {magic}")
    if magic < MAGIC:
        return _invalid(f"Only batches of magic 2 are accepted, not {magic}")
    if length < MIN_BATCH_LENGTH:
        return Rejected(ErrorCode.CORRUPT_MESSAGE, f"A batch length of {length} has no room for the header")
    return None


def _check_header(records: Buffer, header: BatchHeader, config: LogConfig, version: int) -> Rejected | None:
    """Apply the rules that Kafka checks before the CRC."""
    size = len(records)
    if header.batch_length != size - LOG_OVERHEAD or header.magic != MAGIC:
        return _misframed(records)
    codec = header.attributes & CODEC_MASK
    if codec > ZSTD or (codec == ZSTD and version < _PRODUCE_VERSION_WITH_ZSTD):
        return _unsupported_codec(codec, version)
    if header.base_offset != 0:
        return _invalid(f"The base offset of a produced batch has to be 0, not {header.base_offset}")
    return _check_size(size, config)


def _check_fields(header: BatchHeader, config: LogConfig) -> Rejected | None:
    """Apply the rules for the header fields that the CRC protects."""
    if header.last_offset_delta + 1 != header.record_count or header.record_count <= 0:
        return _invalid(f"{header.record_count} records with last offset delta {header.last_offset_delta}")
    if header.producer_id >= 0 and header.base_sequence < 0:
        return _invalid(f"Sequence {header.base_sequence} with producer id {header.producer_id}")
    if header.attributes & _FLAGS:
        return _check_flags(header, config)
    return None


def _check_flags(header: BatchHeader, config: LogConfig) -> Rejected | None:
    if header.is_control:
        return _invalid("Clients may not write control batches")
    if header.has_delete_horizon:
        return _invalid("Clients may not set a delete horizon")
    if header.is_transactional and header.producer_id < 0:
        return _invalid("A transactional batch needs a producer id")
    if header.is_log_append_time and config.message_timestamp_type == "LogAppendTime":
        # In a CreateTime topic Kafka clears the bit instead, and so does `_append`.
        message = "Producers may not set the timestamp type LogAppendTime"
        faults = (RecordFault(i, message) for i in range(min(header.record_count, MAX_RECORD_ERRORS)))
        return Rejected(ErrorCode.INVALID_TIMESTAMP, message, tuple(faults))
    return None


def _check_size(size: int, config: LogConfig) -> Rejected | None:
    if size > config.max_message_bytes:
        return Rejected(
            ErrorCode.MESSAGE_TOO_LARGE,
            f"The batch has {size} bytes, max.message.bytes allows {config.max_message_bytes}",
        )
    if size > config.segment_bytes:
        return Rejected(
            ErrorCode.RECORD_LIST_TOO_LARGE,
            f"The batch has {size} bytes, segment.bytes allows {config.segment_bytes}",
        )
    return None


def _append(
    records: bytearray | memoryview,
    header: BatchHeader,
    config: LogConfig,
    next_offset: int,
    leader_epoch: int,
    now_ms: int,
) -> Steps[Validated | Rejected]:
    """Check the records as needed, assign offsets and timestamps, and recompress if `compression.type` requires it."""
    codec = header.attributes & CODEC_MASK
    target = codec if config.compression_type == "producer" else _target_codec(config)
    append_time = config.message_timestamp_type == "LogAppendTime"
    compacted = config.is_compacted
    must_scan = compacted or (not append_time and _times_need_scan(header, config, now_ms))
    area = (records if type(records) is memoryview else memoryview(records))[HEADER_SIZE:]
    most = config.max_decompressed_message_bytes
    if (
        codec != NONE
        and most < MAX_DECOMPRESSED_BYTES
        and (yield from _has_larger_record(area, header, most))
    ):
        return _invalid(f"A record is larger than max.decompressed.message.bytes allows, which is {most}")
    data, scan = yield from _inspect(area, header, must_scan, must_inflate=target != codec)
    max_timestamp = header.max_timestamp
    if scan is not None:
        rejected = yield from _check_scan(data, header, scan, config, now_ms)
        if rejected is not None:
            return rejected
        newest = header.base_timestamp + scan.max_timestamp_delta
        max_timestamp = newest if newest > NO_TIMESTAMP else NO_TIMESTAMP
    attributes = header.attributes & ~LOG_APPEND_TIME
    if append_time:
        attributes |= LOG_APPEND_TIME
        max_timestamp = now_ms
    if target != codec:
        header = header._replace(
            base_offset=next_offset,
            partition_leader_epoch=leader_epoch,
            attributes=(attributes & ~CODEC_MASK) | target,
            max_timestamp=max_timestamp,
        )
        records = yield from assemble_steps(
            header, compressed_pieces(target, data, compression_level(target, config))
        )
        rejected = _check_size(len(records), config)
        if rejected is not None:
            return rejected
    else:
        stamp(records, 0, next_offset, leader_epoch)
        if attributes != header.attributes or max_timestamp != header.max_timestamp:
            yield from rewrite_times(
                records,
                0,
                header.size,
                attributes=attributes,
                base_timestamp=header.base_timestamp,
                max_timestamp=max_timestamp,
            )
    return Validated(
        records,
        parse_header(records) if header.producer_id >= 0 else None,
        next_offset,
        next_offset + header.last_offset_delta,
        max_timestamp,
        now_ms if append_time else NO_TIMESTAMP,
    )


def _has_larger_record(area: memoryview, header: BatchHeader, most: int) -> Steps[bool]:
    """Whether a record of the compressed batch has more than `most` bytes. Raises CompressionError, RecordError."""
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


def _inspect(
    area: memoryview, header: BatchHeader, must_scan: bool, must_inflate: bool
) -> Steps[tuple[bytes, Scan | None]]:
    """Check a batch's first records, or all. Returns the uncompressed bytes read, and the result of any full scan.

    Raises CompressionError, RecordError, and DecompressionLimitError for a batch that inflates beyond the limit.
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
    """Check the first records in `head`, the uncompressed start of a batch's records of at most `size` bytes."""
    if count <= FULL_SCAN_RECORDS and len(head) == size:
        return head, scan_records(head, count)
    pos = skip_records(head, count, size, PROBE_RECORDS)
    # With only the beginning at hand, all that can be checked is that the records do not end inside it.
    if 0 <= pos < len(head) or (pos >= 0 and len(head) == size and pos != size):
        raise RecordError(f"bytes after the last of {count} records, at {pos}")
    return head, None


def _times_need_scan(header: BatchHeader, config: LogConfig, now_ms: int) -> bool:
    """Whether the header's timestamps are out of bounds or contradict each other, so each record must be checked."""
    base = header.base_timestamp
    most = header.max_timestamp
    return (
        most < base
        or most > now_ms + config.message_timestamp_after_max_ms
        or (base < now_ms - config.message_timestamp_before_max_ms and base != NO_TIMESTAMP)
        or (most != base and header.record_count == 1)
        or header.attributes & LOG_APPEND_TIME != 0
    )


def _check_scan(
    data: bytes, header: BatchHeader, scan: Scan, config: LogConfig, now_ms: int
) -> Steps[Rejected | None]:
    """Reject a batch whose scan found an invalid record. The records are decoded only to name the invalid ones."""
    if not scan.is_sequential:
        return _invalid("The offset deltas of the records are not 0, 1, 2, ...")
    low = header.base_timestamp + scan.min_timestamp_delta
    high = header.base_timestamp + scan.max_timestamp_delta
    if low < -(2**63) or high >= 2**63:
        raise RecordError(f"timestamps from {low} to {high}")
    earliest = now_ms - config.message_timestamp_before_max_ms
    latest = now_ms + config.message_timestamp_after_max_ms
    times_apply = config.message_timestamp_type != "LogAppendTime"
    keys_apply = config.is_compacted
    times_bad = times_apply and (high > latest or low < earliest)
    if not times_bad and not (keys_apply and scan.has_null_key):
        return None
    faults: list[RecordFault] = []
    out_of_time, count = False, 0
    for run in read_runs(data, header.record_count, 0, header.base_timestamp):
        for index, timestamp, key, _, _ in run:
            if keys_apply and key is None:
                refusal = "A compacted topic rejects records without a key"
            elif times_apply and timestamp != NO_TIMESTAMP and not earliest <= timestamp <= latest:
                out_of_time = True
                side, bound = ("after", latest) if timestamp > latest else ("before", earliest)
                refusal = f"Timestamp {timestamp} is {side} {bound} (message.timestamp.{side}.max.ms)"
            else:
                continue
            count += 1
            if count <= MAX_RECORD_ERRORS:
                faults.append(RecordFault(index, refusal))
        yield
    if not faults:
        return None
    # The message repeats the first fault, because some clients do not show the errors of single records.
    message = f"{faults[0].message} ({count} of {header.record_count} records)"
    error = ErrorCode.INVALID_TIMESTAMP if out_of_time else ErrorCode.INVALID_RECORD
    return Rejected(error, message, tuple(faults))


def _target_codec(config: LogConfig) -> int:
    name = config.compression_type
    return NONE if name == "uncompressed" else CODEC_NAMES.index(name)


def compression_level(codec: int, config: LogConfig) -> int | None:
    if codec == GZIP:
        return config.compression_gzip_level
    if codec == LZ4:
        return config.compression_lz4_level
    return config.compression_zstd_level if codec == ZSTD else None


def _invalid(message: str) -> Rejected:
    return Rejected(ErrorCode.INVALID_RECORD, message)


def _wrong_crc(header: BatchHeader) -> Rejected:
    return Rejected(
        ErrorCode.CORRUPT_MESSAGE,
        f"The batch at offset {header.base_offset} does not match its CRC {header.crc}",
    )
