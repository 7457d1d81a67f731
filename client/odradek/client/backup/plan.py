"""Decides which batches a restore writes. It reads and checks all chunks first, so a damaged backup changes nothing.

A restored log has the backup's batches at their offsets, and differs only in this:

* An empty batch spans each gap, also that from 0 to the log start offset.
* With a time, the log ends before its first record that is later. Dead letters of earlier records stay, because their
  queue's state is that of the backup.
* A transaction that is not there as a whole is aborted: its commit markers become abort markers, and one that is still
  open gets a marker after the last record.
* Producer ids move to a range that the new cluster has set aside. Old batches of named producers lose their id, or
  the new cluster would remember the name, and drop its next records as duplicates.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import AsyncIterator, Collection, Iterator
from dataclasses import dataclass, field
from typing import Final

from odradek.client.backup.archive import Archive, with_previous_ends
from odradek.client.backup.calls import Progress, for_each
from odradek.client.backup.history import common_end
from odradek.client.backup.settings import effective
from odradek.proto.kafka.record_batch import (
    DELETE_HORIZON,
    HEADER_SIZE,
    BatchHeader,
    Record,
    assemble,
    build_batch,
    build_end_txn_marker,
    gap_batch,
    iter_headers,
    iter_records,
    parse_end_txn_marker,
    parse_header,
)
from odradek.proto.kafka.schema import Buffer
from odradek.v1.backup_service_pb2 import BackupChunk, BackupManifest, OmittedDeadLetter

_GAP_MAX: Final = 2**30
_LETTER: Final = "__dlq.errors."


@dataclass(slots=True)
class PartitionPlan:
    """What one partition gets. Records from `cut_offset` on are left out, except for the dead letters in `letters`."""

    topic: str
    index: int
    start_offset: int
    cut_offset: int
    chunks: list[BackupChunk] = field(default_factory=list)
    letters: set[int] = field(default_factory=set)
    open_epochs: dict[int, int] = field(default_factory=dict)
    """The epoch of each producer whose transaction is open at `cut_offset`."""
    newest_ms: int = -1

    @property
    def end_offset(self) -> int:
        """The offset after the last record, at which the markers of open transactions begin."""
        return max(self.cut_offset, max(self.letters, default=-1) + 1)


class RestorePlan:
    """The plan for some topics of a backup, or for all if `topics` is empty. `read` completes it."""

    def __init__(self, archive: Archive, manifest: BackupManifest, topics: Collection[str] = ()) -> None:
        self._archive = archive
        self.snapshot = snapshot = manifest.snapshot
        self.topics = [topic for topic in snapshot.topics if not topics or topic.name in topics]
        self.partitions = {
            (topic.name, index): PartitionPlan(topic.name, index, one.log_start_offset, one.high_watermark)
            for topic in self.topics
            for index, one in enumerate(topic.partitions)
        }
        for chunk in manifest.chunks:
            if partition := self.partitions.get((chunk.topic, chunk.partition)):
                partition.chunks.append(chunk)
        self.size_bytes = sum(chunk.size_bytes for one in self.partitions.values() for chunk in one.chunks)
        self.omitted_letters: defaultdict[str, list[OmittedDeadLetter]] = defaultdict(list)
        """By queue."""
        self._last_transactions = dict(snapshot.last_transactions)
        self._cut_transactions: set[tuple[int, int]] = set()  # producer id and number
        self.record_count = 0
        """Those of aborted transactions count, and the dead letters after a cut do not."""
        self._read_bytes = 0
        self.rolled_back: set[bytes] = set()
        """The ids of the topics in which records of the earlier backup were taken back."""

    async def read(self, until_ms: int | None, earlier: BackupManifest | None, progress: Progress) -> None:
        """Check all chunks, and find where each partition ends. Raises BackupError.

        `earlier` is a backup from before `until_ms`. Its records count whatever their timestamps say."""
        floors = await self._common_ends(earlier) if earlier else {}

        async def scan(partition: PartitionPlan) -> None:
            floor = max(floors.get((partition.topic, partition.index), 0), partition.start_offset)
            for chunk, previous_end in with_previous_ends(partition.chunks):
                data = await self._archive.read_chunk(chunk, previous_end)
                for batch, header in _batches(data, partition.start_offset):
                    self._note(partition, batch, header, until_ms, floor)
                self._read_bytes += chunk.size_bytes
                progress(self._read_bytes, self.size_bytes)

        await for_each(self.partitions.values(), scan)
        for topic in self.topics if until_ms is not None else ():
            if (
                effective(self.snapshot, topic)["errors.deadletterqueue.group.enable"].strip().lower()
                == "true"
            ):
                for index in range(len(topic.partitions)):
                    await self._sort_letters(self.partitions[topic.name, index])

    async def _common_ends(self, earlier: BackupManifest) -> dict[tuple[str, int], int]:
        """Return the offset up to which each partition has the records of an earlier backup."""
        ends, chunks = {}, defaultdict(list)
        for chunk in earlier.chunks:
            chunks[chunk.topic, chunk.partition].append(chunk)
        topics = {topic.topic_id: topic for topic in self.topics}
        for old in (one for one in earlier.snapshot.topics if one.topic_id in topics):
            name = topics[old.topic_id].name
            for index, (was, now) in enumerate(zip(old.partitions, topics[old.topic_id].partitions)):
                offsets = range(
                    max(was.log_start_offset, now.log_start_offset),
                    min(was.high_watermark, now.high_watermark),
                )
                later = self.partitions[name, index].chunks
                ends[name, index] = await common_end(self._archive, chunks[old.name, index], later, offsets)
                if ends[name, index] < was.high_watermark:
                    self.rolled_back.add(old.topic_id)
        return ends

    def _note(
        self, partition: PartitionPlan, batch: Buffer, header: BatchHeader, until_ms: int | None, floor: int
    ) -> None:
        if (
            until_ms is not None
            and header.written_ms > until_ms
            and header.base_offset < partition.cut_offset
        ):
            later = (
                one.offset
                for one in iter_records(batch)
                if (header.arrival_ms or one.timestamp) > until_ms and one.offset >= floor
            )
            partition.cut_offset = next(later, partition.cut_offset)
        producer = header.producer_id
        if header.base_offset < partition.cut_offset:
            partition.newest_ms = max(partition.newest_ms, header.written_ms)
            if header.is_control:
                partition.open_epochs.pop(producer, None)
                return
            if header.is_transactional:
                partition.open_epochs[producer] = header.producer_epoch
            kept = range(partition.start_offset, partition.cut_offset)
            is_whole = header.base_offset in kept and header.last_offset in kept
            self.record_count += (
                header.record_count if is_whole else sum(one.offset in kept for one in iter_records(batch))
            )
        elif header.is_control and (marker := parse_end_txn_marker(batch)) and marker.is_commit:
            self._cut_transactions.add((producer, marker.coordinator_epoch))

    async def _sort_letters(self, partition: PartitionPlan) -> None:
        """Find the dead letters after the cut whose records are restored, and note the others for their queues."""
        for chunk in partition.chunks:
            data = await self._archive.read_chunk(chunk) if chunk.end_offset > partition.cut_offset else b""
            for batch, header in _batches(data, partition.cut_offset):
                for record in () if header.is_transactional else iter_records(batch):
                    if record.offset >= partition.cut_offset:
                        self._sort_letter(partition, record)

    def _sort_letter(self, partition: PartitionPlan, record: Record) -> None:
        facts = {name.removeprefix(_LETTER): value or b"" for name, value in record.headers}
        try:
            source = self.partitions.get((facts["topic"].decode(), int(facts["partition"])))
            if source is not None and int(facts["offset"]) < source.cut_offset:
                partition.letters.add(record.offset)
            else:
                omitted = OmittedDeadLetter(series=int(facts["series"]), offset=record.offset)
                self.omitted_letters[facts["group"].decode()].append(omitted)
        except (KeyError, ValueError):
            pass  # no letter of a queue

    async def batches(
        self, partition: PartitionPlan, offset: int, first_producer_id: int, forgotten_ms: int
    ) -> AsyncIterator[Buffer]:
        """Yield a partition's batches from `offset` on, which is where one of them begins. Raises BackupError.

        The old cluster would have forgotten the producers of batches from before `forgotten_ms`."""

        def renumbered(batch: Buffer) -> Buffer:
            header = parse_header(batch)
            # The id of a named producer is a hash of its name, and above those of the controller.
            is_named = header.producer_id >= self.snapshot.next_producer_id
            if is_named and header.written_ms < forgotten_ms and not header.is_transactional:
                header = header._replace(producer_id=-1, producer_epoch=-1, base_sequence=-1)
            elif first_producer_id and header.producer_id >= 0 and not is_named:
                header = header._replace(producer_id=first_producer_id + header.producer_id)
            else:
                return batch
            return assemble(header, batch[HEADER_SIZE:])

        end = partition.end_offset
        for chunk in partition.chunks:
            if chunk.end_offset <= offset or chunk.first_offset >= end:
                continue
            data = await self._archive.read_chunk(chunk)
            for batch, header in _batches(data, max(offset, partition.start_offset)):
                if (
                    header.base_offset >= offset
                    and (kept := self._kept(partition, batch, header)) is not None
                ):
                    for gap in _gaps(offset, header.base_offset):
                        yield gap
                    yield renumbered(kept)
                    offset = (header if kept is batch else parse_header(kept)).last_offset + 1
        for gap in _gaps(offset, end):
            yield gap
        for at, (producer_id, epoch) in enumerate(partition.open_epochs.items(), end):
            if at >= offset:
                yield renumbered(_abort(at, producer_id, epoch, 0, partition.newest_ms))

    def _kept(self, partition: PartitionPlan, batch: Buffer, header: BatchHeader) -> Buffer | None:
        """Return as much of a batch as is restored."""
        cut = partition.cut_offset
        if header.last_offset >= cut:
            if header.base_offset >= cut and not partition.letters:
                return None
            records = [
                one for one in iter_records(batch) if one.offset < cut or one.offset in partition.letters
            ]
            return _with_records(header, records) if records else None
        if header.is_control and (marker := parse_end_txn_marker(batch)):
            producer, number = header.producer_id, marker.coordinator_epoch
            if (
                number > self._last_transactions.get(producer, number)
                or (producer, number) in self._cut_transactions
            ):
                return _abort(
                    header.base_offset, producer, header.producer_epoch, number, header.max_timestamp
                )
        return batch


def _batches(data: bytes, start_offset: int) -> Iterator[tuple[memoryview, BatchHeader]]:
    """Yield the batches of a chunk that have records, and reach `start_offset`."""
    view = memoryview(data)
    for position, header in iter_headers(data):
        if header.record_count and header.last_offset >= start_offset:
            yield view[position : position + header.size], header


def _gaps(start: int, end: int) -> Iterator[bytearray]:
    return (gap_batch(first, min(first + _GAP_MAX, end), -1) for first in range(start, end, _GAP_MAX))


def _abort(offset: int, producer_id: int, epoch: int, number: int, time_ms: int) -> bytearray:
    return build_end_txn_marker(
        is_commit=False,
        producer_id=producer_id,
        producer_epoch=epoch,
        coordinator_epoch=number,
        timestamp=time_ms,
        base_offset=offset,
    )


def _with_records(header: BatchHeader, records: list[Record]) -> bytearray:
    return build_batch(
        records,
        codec=header.codec,
        base_offset=header.base_offset,
        base_timestamp=header.arrival_ms,
        producer_id=header.producer_id,
        producer_epoch=header.producer_epoch,
        base_sequence=header.base_sequence,
        attributes=header.attributes & ~DELETE_HORIZON,
    )
