"""Reads and builds record batches, the format in which Kafka stores and sends records (magic 2, KIP-98).

A batch is a header of 61 bytes and the records, which may be compressed. The CRC-32C covers everything from the
attributes (byte 21) on. The base offset and the leader epoch lie before that, so a broker sets them in place (`stamp`)
and keeps the producer's CRC. A header is read with one `struct` call, without a copy. Records are decompressed only
when asked for, and never past a limit. `storage/validation` checks the batches of producers.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

import google_crc32c

from odradek.common.slices import Steps, finish
from odradek.proto.kafka.compression import (
    CompressionError,
    compress,
    decompress,
    decompress_steps,
    pieces,
)
from odradek.proto.kafka.records import Entry as Entry
from odradek.proto.kafka.records import Header as Header
from odradek.proto.kafka.records import Record as Record
from odradek.proto.kafka.records import (
    RecordError,
    encode_entries,
    encode_records,
    read_records,
    read_runs,
)
from odradek.proto.kafka.schema import Buffer

HEADER_SIZE: Final = 61
LOG_OVERHEAD: Final = 12
"""Bytes before and in the batch length field: the size of a batch is its length field plus this."""
MIN_BATCH_LENGTH: Final = HEADER_SIZE - LOG_OVERHEAD
MAGIC: Final = 2

CODEC_MASK: Final = 0x07
LOG_APPEND_TIME: Final = 0x08
TRANSACTIONAL: Final = 0x10
CONTROL: Final = 0x20
"""The batch is the broker's own, such as the marker that ends a transaction. Applications never see it."""
DELETE_HORIZON: Final = 0x40
ARRIVAL_TIME: Final = 0x4000
"""The base timestamp is the batch's arrival at its leader (`storage/validation/arrival`). Kafka ignores this bit."""

NO_TIMESTAMP: Final = -1
NO_PRODUCER_ID: Final = -1
NO_PRODUCER_EPOCH: Final = -1
NO_SEQUENCE: Final = -1
MAX_SEQUENCE: Final = 0x7FFFFFFF

CONTROL_ABORT: Final = 0
CONTROL_COMMIT: Final = 1

DEFAULT_DECOMPRESSION_LIMIT: Final = 64 * 1024 * 1024
"""The limit in bytes for the records of one batch after decompression."""

_HEADER: Final = struct.Struct(">qiibIhiqqqhii")  # the fields of `BatchHeader`, in their order
_UNCHECKED: Final = struct.Struct(">qiibI")  # those that the CRC does not cover
_CUT_HEADER: Final = struct.Struct(">qiibI36s")  # and the bytes from there to the record count
_OFFSET_OF_LENGTH: Final = 8
_OFFSET_OF_LEADER_EPOCH: Final = 12
_OFFSET_OF_CRC: Final = 17
OFFSET_OF_ATTRIBUTES: Final = 21
_OFFSET_OF_TIMES: Final = 27
_OFFSET: Final = struct.Struct(">q")
_LENGTH: Final = struct.Struct(">i")
_EPOCH: Final = struct.Struct(">i")
_CRC: Final = struct.Struct(">I")
_TIMES: Final = struct.Struct(">qq")
_CONTROL_KEY: Final = struct.Struct(">hh")
_END_TXN_VALUE: Final = struct.Struct(">hi")
_CRC_CHUNK: Final = 256 * 1024
_crc32c: Final[Callable[[bytes], int]] = google_crc32c.value
_new_tuple: Final = tuple.__new__
"""Does what `BatchHeader._make` does, without its Python call. That makes parsing a header a third cheaper."""


class InvalidBatchError(ValueError):
    """The bytes are not a whole, well-formed batch of magic 2."""


class BatchHeader(NamedTuple):
    """The header of a record batch, in wire order. Timestamps are in ms; `batch_length` counts the bytes after it."""

    base_offset: int
    """The offset of the first record. A producer sends 0, and the leader assigns it."""
    batch_length: int
    partition_leader_epoch: int
    """The epoch of the leader that appended the batch. Replicas compare epochs to find where their logs diverge."""
    magic: int
    crc: int
    attributes: int
    """The compression codec (`CODEC_MASK`), and flags such as `TRANSACTIONAL`."""
    last_offset_delta: int
    """The last offset minus `base_offset`. Compaction keeps it when it removes records."""
    base_timestamp: int
    max_timestamp: int
    producer_id: int
    """With the next two fields, this identifies a retry of an idempotent producer. All three are -1 for others."""
    producer_epoch: int
    base_sequence: int
    record_count: int

    @property
    def size(self) -> int:
        """The size of the whole batch in bytes."""
        return self.batch_length + LOG_OVERHEAD

    @property
    def last_offset(self) -> int:
        return self.base_offset + self.last_offset_delta

    @property
    def last_sequence(self) -> int:
        """The sequence of the last record, which wraps from 2147483647 to 0. -1 without a sequence."""
        if self.base_sequence < 0:
            return NO_SEQUENCE
        return (self.base_sequence + self.last_offset_delta) & MAX_SEQUENCE

    @property
    def codec(self) -> int:
        return self.attributes & CODEC_MASK

    @property
    def is_log_append_time(self) -> bool:
        return self.attributes & LOG_APPEND_TIME != 0

    @property
    def is_transactional(self) -> bool:
        return self.attributes & TRANSACTIONAL != 0

    @property
    def is_control(self) -> bool:
        return self.attributes & CONTROL != 0

    @property
    def has_delete_horizon(self) -> bool:
        """Whether `base_timestamp` holds the time from which this batch's tombstones may be removed (KIP-534)."""
        return self.attributes & DELETE_HORIZON != 0

    @property
    def arrival_ms(self) -> int | None:
        """When the batch arrived at its leader, if it says so. Otherwise the records' timestamps stand for that."""
        if self.attributes & LOG_APPEND_TIME:
            return self.max_timestamp
        return self.base_timestamp if self.attributes & ARRIVAL_TIME else None

    @property
    def written_ms(self) -> int:
        """The time of the batch's arrival, or else its greatest timestamp."""
        return self.arrival_ms or self.max_timestamp

    @property
    def has_producer_id(self) -> bool:
        return self.producer_id >= 0


HeaderFields = tuple[int, ...]
"""The fields of a `BatchHeader` as a plain tuple, which is twice as fast to parse. Index it with `FIELD_*`."""

FIELD_BASE_OFFSET: Final = BatchHeader._fields.index("base_offset")
FIELD_BATCH_LENGTH: Final = BatchHeader._fields.index("batch_length")
FIELD_ATTRIBUTES: Final = BatchHeader._fields.index("attributes")
FIELD_LAST_OFFSET_DELTA: Final = BatchHeader._fields.index("last_offset_delta")
FIELD_BASE_TIMESTAMP: Final = BatchHeader._fields.index("base_timestamp")
FIELD_MAX_TIMESTAMP: Final = BatchHeader._fields.index("max_timestamp")
FIELD_PRODUCER_ID: Final = BatchHeader._fields.index("producer_id")
FIELD_PRODUCER_EPOCH: Final = BatchHeader._fields.index("producer_epoch")
FIELD_BASE_SEQUENCE: Final = BatchHeader._fields.index("base_sequence")
FIELD_RECORD_COUNT: Final = BatchHeader._fields.index("record_count")

unpack_header: Final[Callable[[Buffer, int], HeaderFields]] = _HEADER.unpack_from
"""Parses the header at a position, for a loop over many batches. The caller makes sure that it is whole."""


class EndTxnMarker(NamedTuple):
    """The record of a control batch that ends a transaction on this partition."""

    is_commit: bool
    coordinator_epoch: int


def parse_header(buf: Buffer, pos: int = 0) -> BatchHeader:
    """Parse the batch header at `pos`, without validating it. Raises InvalidBatchError if it is cut off."""
    try:
        return _new_tuple(BatchHeader, _HEADER.unpack_from(buf, pos))
    except struct.error as error:
        raise InvalidBatchError(f"{len(buf) - pos} bytes at {pos} hold no batch header") from error


def iter_headers(buf: Buffer) -> Iterator[tuple[int, BatchHeader]]:
    """Yield the position and header of every whole batch in `buf`.

    Stops without an error where the bytes end inside a batch (a torn tail, or a fetch cut at its size limit).
    Raises InvalidBatchError at a length below a header or a magic other than 2.
    """
    pos = 0
    end = len(buf)
    while end - pos >= HEADER_SIZE:
        header = _new_tuple(BatchHeader, _HEADER.unpack_from(buf, pos))
        if header.batch_length < MIN_BATCH_LENGTH or header.magic != MAGIC:
            raise InvalidBatchError(f"batch length {header.batch_length}, magic {header.magic} at {pos}")
        size = header.batch_length + LOG_OVERHEAD
        if size > end - pos:
            return
        yield pos, header
        pos += size


def stamp(buf: bytearray | memoryview, pos: int, base_offset: int, leader_epoch: int) -> None:
    """Write offset and leader epoch into the batch at `pos`. The CRC covers neither."""
    _OFFSET.pack_into(buf, pos, base_offset)
    _EPOCH.pack_into(buf, pos + _OFFSET_OF_LEADER_EPOCH, leader_epoch)


def compute_crc(buf: Buffer, pos: int, size: int) -> int:
    """Compute the CRC-32C of the batch of `size` bytes at `pos`, as its header should hold it."""
    # The library takes only `bytes`. Copying in chunks reuses one small allocation instead of faulting in a
    # large one.
    start = pos + OFFSET_OF_ATTRIBUTES
    end = pos + size
    view = buf if type(buf) is memoryview else memoryview(buf)
    if end - start <= _CRC_CHUNK:
        return _crc32c(view[start:end].tobytes())
    return finish(crc_steps(view[pos:end]))


def check_crc(batches: Buffer, at: int, header: BatchHeader) -> None:
    """Raise InvalidBatchError if a batch has a wrong checksum."""
    if compute_crc(batches, at, header.size) != header.crc:
        raise InvalidBatchError(f"the batch at offset {header.base_offset} has a wrong checksum")


def crc_steps(batch: Buffer) -> Steps[int]:
    """Compute the CRC-32C of one batch, as a generator that yields to the event loop."""
    crc: int = 0
    for piece in pieces(memoryview(batch)[OFFSET_OF_ATTRIBUTES:], _CRC_CHUNK):
        crc = google_crc32c.extend(crc, piece.tobytes())
        yield
    return crc


def rewrite_times(
    buf: bytearray | memoryview,
    pos: int,
    size: int,
    *,
    attributes: int,
    base_timestamp: int,
    max_timestamp: int,
) -> Steps[None]:
    """Set attributes and both timestamps of the batch at `pos` and recompute its CRC."""
    struct.pack_into(">h", buf, pos + OFFSET_OF_ATTRIBUTES, attributes)
    _TIMES.pack_into(buf, pos + _OFFSET_OF_TIMES, base_timestamp, max_timestamp)
    crc = yield from crc_steps(memoryview(buf)[pos : pos + size])
    _CRC.pack_into(buf, pos + _OFFSET_OF_CRC, crc)


def records_area(buf: Buffer, pos: int, header: BatchHeader) -> memoryview:
    """Return the bytes after the header, compressed or not. Raises InvalidBatchError if the batch is cut off."""
    if header.magic != MAGIC or header.batch_length < MIN_BATCH_LENGTH or header.size > len(buf) - pos:
        raise InvalidBatchError(
            f"batch length {header.batch_length}, magic {header.magic} with {len(buf) - pos} bytes at {pos}"
        )
    return memoryview(buf)[pos + HEADER_SIZE : pos + header.size]


def iter_records(buf: Buffer, pos: int = 0, limit: int = DEFAULT_DECOMPRESSION_LIMIT) -> list[Record]:
    """Return the records of the batch at `pos`, at most `limit` bytes of them once decompressed.

    The record of a control batch is returned like any other. Raises InvalidBatchError for a malformed batch or record.
    Does not check the CRC.
    """
    header = parse_header(buf, pos)
    area = records_area(buf, pos, header)
    try:
        data = decompress(header.codec, area, limit)
        return read_records(
            data,
            header.record_count,
            header.base_offset,
            header.base_timestamp,
            header.max_timestamp if header.is_log_append_time else None,
        )
    except (CompressionError, RecordError) as error:
        raise InvalidBatchError(f"batch at offset {header.base_offset}: {error}") from error


def record_runs(buf: Buffer, pos: int = 0) -> Iterator[list[Record]]:
    """Yield the records of a batch in short lists, so that the caller can let the event loop run in between. The lists
    are empty while the batch is being decompressed."""
    header = parse_header(buf, pos)
    steps = decompress_steps(header.codec, records_area(buf, pos, header), DEFAULT_DECOMPRESSION_LIMIT)
    fixed_timestamp = header.max_timestamp if header.is_log_append_time else None
    try:
        try:
            while True:
                next(steps)
                yield []
        except StopIteration as end:
            data = end.value
        yield from read_runs(
            data, header.record_count, header.base_offset, header.base_timestamp, fixed_timestamp
        )
    except (CompressionError, RecordError) as error:
        raise InvalidBatchError(f"batch at offset {header.base_offset}: {error}") from error


def parse_end_txn_marker(buf: Buffer, pos: int = 0) -> EndTxnMarker | None:
    """Return the transaction marker in the control batch at `pos`. None for another kind of control batch, or one that
    compaction has emptied. Raises InvalidBatchError."""
    records = iter_records(buf, pos)
    if not records:
        return None
    key = records[0].key
    value = records[0].value
    if key is None or len(key) < _CONTROL_KEY.size:
        raise InvalidBatchError("control record without a type")
    _version, kind = _CONTROL_KEY.unpack_from(key)
    if kind not in (CONTROL_ABORT, CONTROL_COMMIT):
        return None
    if value is None or len(value) < _END_TXN_VALUE.size:
        raise InvalidBatchError("transaction marker without a coordinator epoch")
    _version, coordinator_epoch = _END_TXN_VALUE.unpack_from(value)
    return EndTxnMarker(kind == CONTROL_COMMIT, coordinator_epoch)


def build_batch(
    records: Sequence[Record],
    *,
    codec: int = 0,
    level: int | None = None,
    base_offset: int | None = None,
    base_timestamp: int | None = None,
    leader_epoch: int = -1,
    producer_id: int = NO_PRODUCER_ID,
    producer_epoch: int = NO_PRODUCER_EPOCH,
    base_sequence: int = NO_SEQUENCE,
    attributes: int = 0,
) -> bytearray:
    """Build a batch of `records`, whose offsets must ascend. The base values default to the first record's.

    `attributes` holds the flags `LOG_APPEND_TIME`, `TRANSACTIONAL` and `CONTROL`, without the compression codec.
    """
    if not records:
        raise ValueError("a batch needs records")
    first = records[0]
    base = first.offset if base_offset is None else base_offset
    base_ms = first.timestamp if base_timestamp is None else base_timestamp
    area = encode_records(records, base, base_ms)
    return assemble(
        BatchHeader(
            base_offset=base,
            batch_length=0,
            partition_leader_epoch=leader_epoch,
            magic=MAGIC,
            crc=0,
            attributes=(attributes & ~CODEC_MASK) | codec,
            last_offset_delta=records[-1].offset - base,
            base_timestamp=base_ms,
            max_timestamp=max(record.timestamp for record in records),
            producer_id=producer_id,
            producer_epoch=producer_epoch,
            base_sequence=base_sequence,
            record_count=len(records),
        ),
        area if codec == 0 else compress(codec, area, level),
    )


def build_new_batch(
    entries: Sequence[Entry],
    *,
    codec: int = 0,
    producer_id: int = NO_PRODUCER_ID,
    producer_epoch: int = NO_PRODUCER_EPOCH,
    base_sequence: int = NO_SEQUENCE,
) -> bytearray:
    """Build a batch as a producer makes it, with offsets from 0 on. Faster than `build_batch`."""
    base = _base_timestamp(entries)
    area, newest = encode_entries(entries, base, 0)
    header = new_header(len(entries), codec, base, newest, (producer_id, producer_epoch, base_sequence))
    return assemble(header, compress(codec, area) if codec else area)


def _base_timestamp(entries: Sequence[Entry]) -> int:
    if not entries:
        raise ValueError("a batch needs records")
    first, *_ = entries[0]
    if first < 0 and max(timestamp for timestamp, *_ in entries) - first >= 2**63:
        return 0  # the distance would not fit its type, and no reader could decode the batch
    return first


def new_header(
    count: int, attributes: int, base_ms: int, max_ms: int, producer: tuple[int, int, int]
) -> BatchHeader:
    """Return the header of a producer's batch, without length and CRC. `producer` is its id, epoch and sequence."""
    producer_id, producer_epoch, base_sequence = producer
    return BatchHeader(
        base_offset=0,
        batch_length=0,
        partition_leader_epoch=-1,
        magic=MAGIC,
        crc=0,
        attributes=attributes,
        last_offset_delta=count - 1,
        base_timestamp=base_ms,
        max_timestamp=max_ms,
        producer_id=producer_id,
        producer_epoch=producer_epoch,
        base_sequence=base_sequence,
        record_count=count,
    )


def assemble(header: BatchHeader, area: Buffer) -> bytearray:
    """Build a batch from a header and its encoded, already compressed records, and fill in the length and CRC."""
    out = bytearray(_HEADER.pack(*header))
    out += area
    _LENGTH.pack_into(out, _OFFSET_OF_LENGTH, len(out) - LOG_OVERHEAD)
    _CRC.pack_into(out, _OFFSET_OF_CRC, compute_crc(out, 0, len(out)))
    return out


def cut_batch(batch: Buffer, count: int, pieces: Iterable[Buffer]) -> bytes:
    """Build a batch with the header of an uncompressed one, from pieces that have `count` of its encoded records."""
    base_offset, _, leader_epoch, magic, _, fields = _CUT_HEADER.unpack_from(batch)
    checked = b"".join((fields, count.to_bytes(4), *pieces))
    length = OFFSET_OF_ATTRIBUTES - LOG_OVERHEAD + len(checked)
    return _UNCHECKED.pack(base_offset, length, leader_epoch, magic, _crc32c(checked)) + checked


def assemble_steps(header: BatchHeader, area: Iterable[Buffer]) -> Steps[bytearray]:
    """Build a batch from a header and pieces of encoded records, yielding to the event loop after each piece."""
    out = bytearray(HEADER_SIZE)
    for piece in area:
        out += piece
        yield
    _HEADER.pack_into(out, 0, *header._replace(batch_length=len(out) - LOG_OVERHEAD))
    crc = yield from crc_steps(out)
    _CRC.pack_into(out, _OFFSET_OF_CRC, crc)
    return out


def build_end_txn_marker(
    *,
    is_commit: bool,
    producer_id: int,
    producer_epoch: int,
    coordinator_epoch: int,
    timestamp: int,
    base_offset: int = 0,
    leader_epoch: int = -1,
) -> bytearray:
    """Build the control batch that commits or aborts a producer's transaction on one partition."""
    record = Record(
        offset=base_offset,
        timestamp=timestamp,
        key=_CONTROL_KEY.pack(0, CONTROL_COMMIT if is_commit else CONTROL_ABORT),
        value=_END_TXN_VALUE.pack(0, coordinator_epoch),
    )
    return build_batch(
        [record],
        leader_epoch=leader_epoch,
        producer_id=producer_id,
        producer_epoch=producer_epoch,
        attributes=TRANSACTIONAL | CONTROL,
    )


def gap_batch(start: int, end: int, leader_epoch: int) -> bytearray:
    """Build the empty batch, without timestamp or producer, that covers the missing offsets [start, end)."""
    no_producer = (NO_PRODUCER_ID, NO_PRODUCER_EPOCH, NO_SEQUENCE)
    empty = new_header(count=0, attributes=0, base_ms=NO_TIMESTAMP, max_ms=NO_TIMESTAMP, producer=no_producer)
    header = empty._replace(
        base_offset=start, partition_leader_epoch=leader_epoch, last_offset_delta=end - start - 1
    )
    return assemble(header, b"")
