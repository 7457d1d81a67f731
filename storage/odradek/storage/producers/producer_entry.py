"""The state of one producer id in a partition, and the format of the producer snapshot file.

Invariant: an entry has the producer's last 5 batches, all of one epoch.

Source: ProducerStateEntry of Kafka 4.3, and its ProducerSnapshot (version 1): int16 version, uint32 CRC-32C of all that
follows, int32 count, and 46 bytes for each producer with its last batch only. Once a log has a transaction marker, a
`SnapshotTrailer` follows, which Kafka's reader ignores. A log with tiered storage may lack the earlier batches, so its
snapshots have a row for each of a producer's last batches, oldest first. Kafka's reader keeps the last row.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

import google_crc32c

from odradek.proto.kafka.record_batch import MAX_SEQUENCE, NO_PRODUCER_EPOCH, NO_SEQUENCE, BatchHeader

BATCHES_RETAINED: Final = 5
FIRST_SPARSE_PRODUCER_ID: Final = 1 << 62
DEAD_LETTER_PRODUCER_BITS: Final = (1 << 63) - (1 << 40)
"""Set in the id of a sparse producer of dead letters, so that each replica knows their batches on a full disk."""
NO_OFFSET: Final = -1
NO_COORDINATOR_EPOCH: Final = -1

_SNAPSHOT_VERSION: Final = 1
_SNAPSHOT_HEAD: Final = struct.Struct(">hIi")
_SNAPSHOT_ENTRY: Final = struct.Struct(">qhiqiqiq")
_CRC_END: Final = 6
_TRAILER_MAGIC: Final = b"TXN1"
_TRAILER_HEAD: Final = struct.Struct(">4sqi")
_UNREPLICATED: Final = struct.Struct(">qq")


class CorruptSnapshot(NamedTuple):
    """The reason why a producer snapshot cannot be used. The state is then rebuilt from an older one or the log."""

    reason: str


class SnapshotTrailer(NamedTuple):
    """The data on ended transactions that follows Kafka's entries in a producer snapshot."""

    last_marker_offset: int = NO_OFFSET
    unreplicated: Sequence[tuple[int, int]] = ()
    """First offset and marker offset of each ended transaction whose marker was not below the high watermark."""
    index_summary: bytes = b""
    """The checksums and positions of the transaction index's entries: see `txn_index`."""


class RetainedBatch(NamedTuple):
    """The sequence numbers and offsets of one of a producer's last batches, kept to recognize a retry."""

    last_sequence: int
    last_offset: int
    offset_delta: int
    timestamp: int

    @property
    def base_offset(self) -> int:
        return self.last_offset - self.offset_delta

    @property
    def first_sequence(self) -> int:
        """The sequence number of the batch's first record, allowing for wraparound."""
        return (self.last_sequence - self.offset_delta) & MAX_SEQUENCE

    @classmethod
    def of(cls, header: BatchHeader) -> RetainedBatch:
        return cls(header.last_sequence, header.last_offset, header.last_offset_delta, header.max_timestamp)


class ProducerEntry:
    """The epoch, last batches and open transaction of one producer id. Only `ProducerState` changes it."""

    __slots__ = (
        "batches",
        "coordinator_epoch",
        "epoch",
        "last_offset",
        "last_timestamp",
        "marker_offset",
        "producer_id",
        "seen_ms",
        "txn_first_offset",
    )

    def __init__(self, producer_id: int, epoch: int = NO_PRODUCER_EPOCH) -> None:
        self.producer_id = producer_id
        self.epoch = epoch
        self.coordinator_epoch = NO_COORDINATOR_EPOCH
        self.last_timestamp = -1
        self.seen_ms = -1
        """The time from which expiry counts: the last batch's timestamp, or the time of its append if later."""
        self.txn_first_offset = NO_OFFSET
        self.batches: list[RetainedBatch] = []
        """The producer's last batches, oldest first, at most BATCHES_RETAINED."""
        self.last_offset = NO_OFFSET
        """The last offset of the producer's newest batch or marker. A snapshot has only that of the batch."""
        self.marker_offset = NO_OFFSET
        """An upper bound for the offset of this producer's last transaction marker. Snapshots store one for all."""

    @property
    def last_sequence(self) -> int:
        return self.batches[-1].last_sequence if self.batches else NO_SEQUENCE

    def find(self, first_sequence: int, last_sequence: int) -> RetainedBatch | None:
        for batch in self.batches:
            if batch.last_sequence == last_sequence and batch.first_sequence == first_sequence:
                return batch
        return None

    def has_batch(self, header: BatchHeader) -> bool:
        """Whether a batch is the repetition of one that the log has, and so gets that one's result."""
        if self.epoch != header.producer_epoch:
            return False
        return self.find(header.base_sequence, header.last_sequence) is not None

    def is_of_ended_txn(self, first_sequence: int) -> bool:
        """Whether one of the last batches begins with this number, and is not part of an open transaction."""
        return first_sequence != self.last_sequence + 1 and any(
            batch.first_sequence == first_sequence
            and not NO_OFFSET < self.txn_first_offset <= batch.base_offset
            for batch in self.batches
        )

    def is_next(self, header: BatchHeader, first_sequence_is_zero: bool) -> bool:
        """Whether a batch of this epoch or a later one continues the producer's sequence."""
        first = header.base_sequence
        is_sparse = self.producer_id >= FIRST_SPARSE_PRODUCER_ID
        if header.producer_epoch != self.epoch:
            return first == 0 or is_sparse or self.epoch == NO_PRODUCER_EPOCH
        if not self.batches and first_sequence_is_zero:
            return first == 0
        last = self.last_sequence
        if self.epoch == NO_PRODUCER_EPOCH or (is_sparse and first > last):
            return True
        return first == last + 1 or (first == 0 and last == MAX_SEQUENCE)

    def is_ahead(self, header: BatchHeader) -> bool:
        """Whether the batch skips sequence numbers, in the current epoch or in the new one that it begins."""
        if self.producer_id >= FIRST_SPARSE_PRODUCER_ID:
            return False
        if header.producer_epoch != self.epoch:
            return header.producer_epoch > self.epoch and header.base_sequence > 0
        return 0 < (header.base_sequence - self.last_sequence - 1) & MAX_SEQUENCE <= MAX_SEQUENCE // 2

    def set_epoch(self, epoch: int) -> None:
        if epoch != self.epoch:
            self.epoch = epoch
            self.batches.clear()


def encode_snapshot(
    entries: Iterable[ProducerEntry], trailer: SnapshotTrailer | None = None, *, all_batches: bool = False
) -> bytes:
    """Encode the entries as Kafka's ProducerSnapshot, version 1. Without `all_batches`, only the last of each."""
    out = bytearray(_SNAPSHOT_HEAD.size)
    count = 0
    for entry in entries:
        for batch in entry.batches[:-1] if all_batches else ():
            out += _SNAPSHOT_ENTRY.pack(
                entry.producer_id, entry.epoch, *batch, NO_COORDINATOR_EPOCH, NO_OFFSET
            )
            count += 1
        last = entry.batches[-1] if entry.batches else RetainedBatch(NO_SEQUENCE, NO_OFFSET, 0, -1)
        out += _SNAPSHOT_ENTRY.pack(
            entry.producer_id,
            entry.epoch,
            last.last_sequence,
            last.last_offset,
            last.offset_delta,
            entry.last_timestamp,
            entry.coordinator_epoch,
            entry.txn_first_offset,
        )
        count += 1
    if trailer is not None:
        out += _TRAILER_HEAD.pack(_TRAILER_MAGIC, trailer.last_marker_offset, len(trailer.unreplicated))
        out += b"".join(_UNREPLICATED.pack(*txn) for txn in trailer.unreplicated) + trailer.index_summary
    struct.pack_into(">i", out, _CRC_END, count)
    _SNAPSHOT_HEAD.pack_into(out, 0, _SNAPSHOT_VERSION, google_crc32c.value(bytes(out[_CRC_END:])), count)
    return bytes(out)


def decode_snapshot(data: bytes) -> list[ProducerEntry] | CorruptSnapshot:
    """Parse a snapshot file. Returns CorruptSnapshot if its version, CRC or size is wrong."""
    if len(data) < _SNAPSHOT_HEAD.size:
        return CorruptSnapshot(f"{len(data)} bytes are no snapshot")
    version, crc, count = _SNAPSHOT_HEAD.unpack_from(data)
    if version != _SNAPSHOT_VERSION:
        return CorruptSnapshot(f"snapshot version {version}")
    if google_crc32c.value(bytes(data[_CRC_END:])) != crc:
        return CorruptSnapshot("the CRC does not match")
    end = _entries_end(data)
    if count < 0 or (len(data) != end and not data.startswith(_TRAILER_MAGIC, end)):
        return CorruptSnapshot(f"{len(data)} bytes for {count} producers")
    entries: list[ProducerEntry] = []
    for fields in _SNAPSHOT_ENTRY.iter_unpack(data[_SNAPSHOT_HEAD.size : end]):
        producer_id, epoch, last_sequence, last_offset, offset_delta, timestamp, coordinator_epoch, txn = (
            fields
        )
        entry = ProducerEntry(producer_id, epoch)
        entry.last_timestamp = timestamp
        entry.seen_ms = timestamp
        entry.coordinator_epoch = coordinator_epoch
        entry.txn_first_offset = txn if txn >= 0 else NO_OFFSET
        entry.last_offset = last_offset
        if entries and entries[-1].producer_id == producer_id:
            entry.batches = entries.pop().batches[1 - BATCHES_RETAINED :]
        if last_offset >= 0:
            entry.batches.append(RetainedBatch(last_sequence, last_offset, offset_delta, timestamp))
        entries.append(entry)
    return entries


def decode_trailer(data: bytes) -> SnapshotTrailer:
    """Parse the trailer of a snapshot that `decode_snapshot` has accepted."""
    start = _entries_end(data) + _TRAILER_HEAD.size
    if start > len(data):
        return SnapshotTrailer()
    _, last_marker_offset, count = _TRAILER_HEAD.unpack_from(data, start - _TRAILER_HEAD.size)
    end = start + count * _UNREPLICATED.size
    return SnapshotTrailer(last_marker_offset, list(_UNREPLICATED.iter_unpack(data[start:end])), data[end:])


def _entries_end(data: bytes) -> int:
    count: int = _SNAPSHOT_HEAD.unpack_from(data)[2]
    return _SNAPSHOT_HEAD.size + count * _SNAPSHOT_ENTRY.size
