"""Decodes fetched batches into the records of a Consume stream. Pure, and in plain loops for speed."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from odradek.proto.kafka.record_batch import (
    BatchHeader,
    InvalidBatchError,
    Record,
    compute_crc,
    iter_headers,
    iter_records,
    record_runs,
)
from odradek.proto.kafka.schema import Buffer

if TYPE_CHECKING:
    from odradek.v1.record_service_pb2 import PartitionRecords

SMALL_BATCH_BYTES: Final = 2048
GATHERED_MAX: Final = 64
"""Small batches are decoded into one list of up to this many records. A list for each would double their cost."""
_offset = attrgetter("offset")


class RecordReader:
    """Decodes record batches from a position on, and skips control batches and aborted transactions.

    It caches the batch in which the caller stopped, because the next read nearly always continues there, and decoding
    it again would dominate the cost. The caller must free it with `drop` when the stream stalls.
    """

    def __init__(self) -> None:
        self.drop()

    def drop(self) -> None:
        self.kept_bytes = 0
        self._batch: tuple[object, int, int] | None = None
        self._runs: Iterator[list[Record]] = iter(())
        self._run: list[Record] | None = []
        self._start = 0  # from this offset on, `_run` and `_runs` have all records of the batch

    def read(
        self,
        partition: object,
        batches: Buffer,
        position: int,
        wanted: int = GATHERED_MAX,
        aborted: Iterable[tuple[int, int]] = (),
    ) -> Iterator[tuple[list[Record], int]]:
        """Yield short lists of the records from `position` on, each with the offset at which to continue.

        An empty list skips a control batch, or offsets that compaction has removed. `wanted` is the number of records
        that the caller can deliver. `aborted` has the first offset and the producer id of each transaction to skip.
        Raises InvalidBatchError at a corrupt batch.
        """
        gathered: list[Record] = []
        wanted = min(wanted, GATHERED_MAX)
        ahead, aborting = sorted(aborted, reverse=True), set()
        try:
            for at, header in iter_headers(batches):
                while ahead and ahead[-1][0] <= header.last_offset:
                    aborting.add(ahead.pop()[1])
                if is_hidden := header.is_control:
                    aborting.discard(header.producer_id)
                elif aborting:
                    is_hidden = header.is_transactional and header.producer_id in aborting
                is_small = (
                    header.size <= SMALL_BATCH_BYTES and header.record_count <= wanted and not header.codec
                )
                if is_small and position <= header.base_offset and not is_hidden:
                    _check(batches, at, header)
                    gathered += iter_records(batches, at)
                    position = header.last_offset + 1
                    if len(gathered) < wanted:
                        continue
                yield gathered, position
                gathered = []
                if position <= header.last_offset:
                    if is_hidden:
                        _check(batches, at, header)  # corruption could make a batch look like one to skip
                    else:
                        yield from self._read_batch(partition, batches, at, header, position)
                    position = header.last_offset + 1
        except InvalidBatchError:
            self.drop()
            if gathered:
                yield gathered, position
            raise
        yield gathered, position

    def _read_batch(
        self, partition: object, batches: Buffer, at: int, header: BatchHeader, position: int
    ) -> Iterator[tuple[list[Record], int]]:
        batch = partition, header.base_offset, header.crc
        if batch != self._batch or position < self._start:
            _check(batches, at, header)
            self._batch, self._runs, self.kept_bytes = batch, record_runs(batches, at), len(batches)
            self._start, self._run = position, next(self._runs, None)
        while (records := self._run) is not None:
            if records and records[0].offset < position:
                records = records[bisect_left(records, position, key=_offset) :]
            if records:
                position = records[-1].offset + 1
            yield records, position
            self._start, self._run = position, next(self._runs, None)
        self.drop()


def _check(batches: Buffer, at: int, header: BatchHeader) -> None:
    """Verify a batch's checksum. Fetch leaves that to consumers, and here the node is the consumer."""
    if compute_crc(batches, at, header.size) != header.crc:
        raise InvalidBatchError(f"the batch at offset {header.base_offset} has a wrong checksum")


def fitting(records: Sequence[Record], room: int) -> tuple[int, int]:
    """How many of the first records fit into `room` bytes, and their size."""
    size = 0
    for count, more in enumerate(map(size_of, records)):
        if size + more > room:
            return count, size
        size += more
    return len(records), size


def size_of(record: Record) -> int:
    """Estimate the bytes that a record takes in a gRPC message."""
    size = 24
    if record.key is not None:
        size += len(record.key)
    if record.value is not None:
        size += len(record.value)
    for key, value in record.headers:
        size += 8 + len(key) + (0 if value is None else len(value))
    return size


def add_consumed(partition: PartitionRecords, records: Sequence[Record]) -> None:
    add = partition.records.add
    for offset, timestamp, key, value, headers in records:
        message = add(offset=offset, timestamp_ms=timestamp)
        if key is not None:
            message.key = key
        if value is not None:
            message.value = value
        for name, content in headers:
            header = message.headers.add(key=printable(name))
            if content is not None:
                header.value = content


def printable(key: str) -> str:
    """Return a header key as a valid protobuf string, with the bytes that are not UTF-8 replaced."""
    if key.isascii():
        return key
    return key.encode("utf-8", "surrogateescape").decode("utf-8", "replace")
