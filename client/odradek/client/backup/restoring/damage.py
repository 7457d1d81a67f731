"""Finds what a damaged backup has lost, and reads its chunks around the losses.

A restore needs only `RestorePlan(..., damage).read()`. For a partition that has some of its records already, as in a
standby, `find_after` reads only the chunks beyond the end of that copy:

    damage = BackupDamage(archive, backup)
    plan = RestorePlan(archive, backup.manifest, {}, damage)
    await damage.find_after(plan.partitions[topic, index], log, renumbering)    # for each partition; changes nothing
    ...                                               # `cli/commands/backups/damage` lists the losses and gets consent
    plan.batches(partition, offset, renumbering)      # goes around the losses

`batches` raises BackupError at damage that was not found before, so nothing is left out without being listed. After an
interruption, find the losses again from the copy's new end.

A lost range may have had the markers of the transactions that are open before it. The producer's next commit would
then commit their records too, so they are aborted in the range's first offsets. If it has too few, it takes the next
batches as well. A copy that ends among these markers gets the rest of them, even if the file was mended since.
"""

from __future__ import annotations

import zlib
from bisect import bisect_right
from collections import defaultdict
from dataclasses import dataclass, field
from typing import Final

from odradek.client.backup.location.archive import Archive, Backup, BackupError, with_previous_ends
from odradek.client.backup.restoring.chunk_reader import ChunkContent, ChunkReader, batches_in
from odradek.client.backup.restoring.losses import PartitionLoss, merged
from odradek.client.backup.restoring.salvage import IntactBatch
from odradek.client.backup.restoring.schema_changes import SchemaChanges
from odradek.client.filling.batches import Renumbering, marker_like
from odradek.client.filling.partition import FillingPartition
from odradek.proto.kafka.record_batch import BatchHeader, EndTxnMarker, parse_end_txn_marker
from odradek.proto.schemas import SCHEMAS_TOPIC
from odradek.v1.backup_service_pb2 import BackupChunk

_OWN_ABORT: Final = EndTxnMarker(is_commit=False, coordinator_epoch=0)
"""A marker that a restore has added. Those of a coordinator count from 1."""


@dataclass(slots=True)
class SavedPartition:
    """The chunks of a partition, whose records count from `start_offset` on."""

    topic: str
    index: int
    start_offset: int
    chunks: list[BackupChunk] = field(default_factory=list, kw_only=True)


@dataclass(slots=True)
class _OpenTransaction:
    """A producer's batches since its last marker."""

    last: BatchHeader
    offsets: list[range] = field(default_factory=list)


class _PartitionScan:
    """Takes a partition's intact batches and lost ranges in order, and decides what takes the place of those."""

    def __init__(self, loss: PartitionLoss, schemas: SchemaChanges | None, renumbering: Renumbering) -> None:
        self.loss = loss
        self.replacements: dict[int, bytes] = {}
        """By offset, the batches of one record that are written in the lost ranges."""
        self.skipped: list[range] = []
        """The offsets at which the backup's batches are not restored."""
        self.start_offset = 0
        self.has_transactions = False
        self._schemas = schemas
        self._renumbering = renumbering
        self._open: dict[int, _OpenTransaction] = {}  # by the producer's new id
        self._doubtful: list[_OpenTransaction] = []  # those that wait for a free offset

    def add_copied(self, batch: IntactBatch) -> None:
        """Take a batch that the copy has already, and whose producer is therefore renumbered."""
        saved_id = batch.header.producer_id - self._renumbering.first_producer_id
        if batch.header.has_producer_id and 0 <= saved_id < self._renumbering.count:
            batch = batch._replace(header=batch.header._replace(producer_id=saved_id))
        if self._schemas:
            self._schemas.add(batch.header, batch.data)
        self._follow_transactions(batch)

    def add(self, batch: IntactBatch) -> None:
        if self._doubtful:
            self.lose(batch.offsets, may_have_markers=True)
        elif self._schemas and (replacement := self._schemas.add(batch.header, batch.data)):
            self.loss.lost.append(batch.offsets)
            self.replacements[batch.header.base_offset] = replacement
        else:
            self._follow_transactions(batch)

    def _follow_transactions(self, batch: IntactBatch) -> None:
        header = batch.header
        if not header.is_transactional:
            return
        self.has_transactions = True
        producer_id = self._renumbering.new_id(header.producer_id)
        if header.is_control:
            self._open.pop(producer_id, None)
        else:
            transaction = self._open.setdefault(producer_id, _OpenTransaction(header))
            transaction.last = header
            transaction.offsets.append(batch.offsets)

    def skips(self, offsets: range) -> bool:
        """Whether these offsets are left out, or lie before the scan."""
        first = max(offsets.start, self.start_offset)
        at = bisect_right(self.skipped, first, key=lambda one: one.start)
        return offsets.stop <= first or (at > 0 and offsets.stop <= self.skipped[at - 1].stop)

    def lose(self, offsets: range, *, may_have_markers: bool) -> None:
        self.loss.lost.append(offsets)
        if self._schemas:
            self.replacements |= {offset: self._schemas.lose(offset) for offset in offsets}
        if may_have_markers:
            for transaction in self._open.values():
                self.loss.aborted += transaction.offsets
                self._doubtful.append(transaction)
            self._open.clear()
        for offset in offsets[: len(self._doubtful)]:
            last = self._doubtful.pop(0).last
            header = last._replace(base_offset=offset, max_timestamp=last.written_ms)
            self.replacements[offset] = bytes(
                marker_like(header, is_commit=False, number=_OWN_ABORT.coordinator_epoch)
            )


class BackupDamage:
    """The damage of one backup, whose topics may have been renamed. It reads nothing until it is asked.

    Its methods raise OSError for an outage of the store, and BackupError for what cannot be skipped."""

    def __init__(self, archive: Archive, backup: Backup) -> None:
        self.backup_id = backup.backup_id
        self.snapshot = backup.manifest.snapshot
        self.reader = ChunkReader(archive, backup)
        self._scans: dict[tuple[str, int], _PartitionScan] = {}
        self.faults: defaultdict[str, set[str]] = defaultdict(set)
        """By topic, what is wrong with its files, even if nothing is lost."""

    @property
    def losses(self) -> list[PartitionLoss]:
        """What was found so far, by topic and partition."""
        found = (scan.loss for _, scan in sorted(self._scans.items()))
        return [one for one in found if one.lost or one.aborted]

    def checksums(self) -> dict[str, int]:
        """Return for each topic with losses a number that changes with them, and is not 0."""
        found: dict[str, int] = {}
        for loss in self.losses:
            text = repr((loss.index, loss.lost, loss.aborted))
            found[loss.topic] = zlib.crc32(text.encode(), found.get(loss.topic, 0)) or 1
        return found

    def forget_from(self, partition: SavedPartition, offset: int) -> None:
        """Do not list the losses from an offset on, because the restore ends there."""
        if scan := self._scans.get((partition.topic, partition.index)):
            scan.loss = PartitionLoss(
                topic=partition.topic,
                index=partition.index,
                lost=merged(range(one.start, min(one.stop, offset)) for one in scan.loss.lost),
                aborted=merged(range(one.start, min(one.stop, offset)) for one in scan.loss.aborted),
                may_split_transactions=scan.loss.may_split_transactions,
            )

    async def find(self, partition: SavedPartition) -> None:
        """Read all chunks of a partition, and note its losses."""
        scan = self._new_scan(partition, Renumbering(first_producer_id=0, count=0))
        await self._scan(partition, scan, copied_end=0)

    async def find_after(
        self, partition: SavedPartition, log: FillingPartition, renumbering: Renumbering
    ) -> None:
        """Note the losses of a partition beyond the end of its copy `log`. Also raises OdradekError."""
        end = await log.end()
        scan = self._new_scan(partition, renumbering)
        if partition.chunks and end.offset < partition.chunks[-1].end_offset:
            if partition.topic == SCHEMAS_TOPIC:
                await _add_copied(scan, log, range(end.offset))
            elif end.open_transactions and end.offset >= partition.start_offset:
                await _add_copied(scan, log, range(await log.stable_offset(), end.offset))
        await self._scan(partition, scan, copied_end=end.offset)

    def _new_scan(self, partition: SavedPartition, renumbering: Renumbering) -> _PartitionScan:
        loss = PartitionLoss(partition.topic, partition.index)
        if partition.topic != SCHEMAS_TOPIC:
            return _PartitionScan(loss, None, renumbering)
        (topic,) = (one for one in self.snapshot.topics if one.name == SCHEMAS_TOPIC)
        schemas = SchemaChanges(topic.topic_id)
        loss.subjects = schemas.subjects
        return _PartitionScan(loss, schemas, renumbering)

    async def _scan(self, partition: SavedPartition, scan: _PartitionScan, *, copied_end: int) -> None:
        scan.start_offset = max(copied_end, partition.start_offset)
        partition.chunks = await self.reader.with_unlisted(partition.chunks)
        for chunk, previous_end in with_previous_ends(partition.chunks):
            if chunk.end_offset > scan.start_offset:
                content = await self.reader.read(chunk, previous_end)
                if content.fault:
                    self.faults[partition.topic].add(content.fault)
                _add_content(scan, content, copied_end)
        loss = scan.loss
        loss.lost = merged(loss.lost)
        loss.aborted = merged(loss.aborted)
        scan.skipped = loss.lost
        loss.may_split_transactions = partition.topic != SCHEMAS_TOPIC and (
            scan.has_transactions or bool(self.snapshot.last_transactions or self.snapshot.packed_commits)
        )
        self._scans[partition.topic, partition.index] = scan

    async def check(self, partition: SavedPartition, chunk: BackupChunk, previous_end: int) -> bytes:
        """Like `read`, but at the first damage it finds the losses of the whole partition."""
        if (partition.topic, partition.index) not in self._scans:
            content = await self.reader.read(chunk, previous_end)
            if not content.fault:
                return content.data
            await self.find(partition)
        return await self.read(chunk, previous_end)

    async def read(self, chunk: BackupChunk, previous_end: int) -> bytes:
        """Return the batches to restore of a chunk. Raises BackupError if it has lost more than was found."""
        content = await self.reader.read(chunk, previous_end)
        scan = self._scans.get((chunk.topic, chunk.partition))
        if any(scan is None or not scan.skips(one) for one in content.lost):
            raise BackupError(f"{content.fault}, which the check of {chunk.topic} has not found")
        if scan is None or not scan.skipped:
            return content.data
        batches = {
            one.offsets.start: one.data for one in batches_in(content.data) if not scan.skips(one.offsets)
        }
        offsets = range(chunk.first_offset, chunk.end_offset)
        batches |= {offset: data for offset, data in scan.replacements.items() if offset in offsets}
        return b"".join(batches[offset] for offset in sorted(batches))


async def _add_copied(scan: _PartitionScan, log: FillingPartition, offsets: range) -> None:
    offset = offsets.start
    while offset < offsets.stop:
        batches = batches_in(await log.read(offset))
        if not batches:
            raise BackupError(
                f"{log.topic}/{log.index} cannot be read at offset {offset}: run the command again"
            )
        for batch in batches:
            if batch.header.record_count and batch.header.base_offset < offsets.stop:
                scan.add_copied(batch)
        last = batches[-1]
        offset = last.header.last_offset + 1
        if (
            offset == offsets.stop
            and last.header.is_control
            and parse_end_txn_marker(last.data) == _OWN_ABORT
        ):
            scan.lose(range(0), may_have_markers=True)


def _add_content(scan: _PartitionScan, content: ChunkContent, copied_end: int) -> None:
    """Give a scan the batches and the lost ranges of a chunk, from the scan's start on."""
    parts: list[tuple[range, IntactBatch | None]] = [(one, None) for one in content.lost]
    parts += [(one.offsets, one) for one in batches_in(content.data) if one.header.record_count]
    for offsets, batch in sorted(parts, key=lambda one: one[0].start):
        rest = range(max(offsets.start, scan.start_offset), offsets.stop)
        if not rest:
            continue
        if batch is None:
            scan.lose(rest, may_have_markers=offsets not in content.without_markers)
        elif offsets.start < copied_end:  # a marker has taken its first offset, before the file was mended
            scan.lose(rest, may_have_markers=False)
        else:
            scan.add(batch)
