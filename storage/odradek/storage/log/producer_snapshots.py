"""Writes a loaded log's producer snapshots and transaction index, and restores both after truncation or loss.

A segment gets a snapshot as of its end when it is closed, named by the next segment's base offset. A snapshot inside
the active segment stays until the next is written. A crash may lose snapshots, and compaction removes all before the
end of what it has cleaned. The snapshot at the first segment's base offset is the only trace of the producers whose
batches have left the disk.

Invariant: no snapshot lies past the log end.

Source: Kafka's ProducerStateManager.
"""

from __future__ import annotations

import logging
from bisect import bisect_left, bisect_right
from typing import Final

from odradek.common.slices import Steps
from odradek.proto.kafka.record_batch import BatchHeader
from odradek.proto.kafka.schema import Buffer
from odradek.storage.directory.checkpoints import PARTITION_METADATA
from odradek.storage.disk.flusher import PathSync
from odradek.storage.disk.port import DiskError, DiskFullError, write_file
from odradek.storage.log.damage import end_of_whole_batches
from odradek.storage.log.local_log import LocalLog
from odradek.storage.log.producer_replay import Replayed, load_producers, parse_marker
from odradek.storage.log.recovery import LoadedLog
from odradek.storage.producers.txn_index import SUFFIX, StaleIndexError, TxnIndex
from odradek.storage.segment.segment import CorruptSegmentError, segment_name

log = logging.getLogger(__name__)

SNAPSHOT_BYTES: Final = 4 * 1024 * 1024
"""Appended bytes after which a checkpoint writes a producer snapshot, however many other logs need one too."""


class StoredProducers:
    """A log's producer state and its files. `unsaved_bytes` counts what was appended since the newest snapshot."""

    __slots__ = ("_local", "_rebuild_error", "_rebuilding", "_snapshots", "aborts", "state", "unsaved_bytes")

    def __init__(self, found: LoadedLog, local: LocalLog) -> None:
        self._local = local
        self.state = found.producers
        self.aborts = found.aborts
        self._snapshots = found.snapshots
        self._rebuilding: Steps[None] | None = None
        self._rebuild_error: DiskError | None = None
        self._measure()
        self._write_index()

    @property
    def offset(self) -> int:
        """The offset of the newest snapshot, or -1."""
        return self._snapshots[-1] if self._snapshots else -1

    def _measure(self) -> None:
        segments = self._local.segments
        active = segments.active
        if self.offset < active.base_offset and len(segments) > 1:
            self.unsaved_bytes = SNAPSHOT_BYTES
        elif self.offset == active.next_offset or not active.size:
            self.unsaved_bytes = 0
        else:
            self.unsaved_bytes = active.size - active.offsets.lookup(max(self.offset, active.base_offset))

    def take_in(self, records: Buffer, headers: dict[int, BatchHeader], now_ms: int) -> None:
        """Update the producer state with appended markers or replicated batches. `headers` is by position."""
        for position, header in headers.items():
            if header.producer_id >= 0:
                marker = parse_marker(records, position, header) if header.attributes else None
                ended = self.state.update(header, marker, now_ms)
                if ended is not None and ended.is_aborted:
                    self.aborts.add(self._local.active.base_offset, ended)
        if self.aborts.runs:
            self._write_index()

    def aborted(self, start: int, end: int) -> list[tuple[int, int, int]] | None:
        """Return the aborted transactions that overlap [start, end). Raises DiskError.

        Returns None if an index file is lost or corrupt. The caller then runs `rebuild_index` and tries again.
        """
        try:
            return list(self.aborts.overlapping(start, end))
        except StaleIndexError as stale:
            if (error := self._rebuild_error) is not None:
                self._rebuild_error = None
                raise error from None
            self._rebuilding = self._rebuilding or self._rebuild(stale.offset)
            return None

    def rebuild_index(self) -> Steps[None]:
        """Rebuild a `.txnindex` file that a lookup found lost. Concurrent callers share the work, and any may stop."""
        for _ in self._rebuilding or ():
            yield

    def _rebuild(self, offset: int) -> Steps[None]:
        try:
            yield from self._local.unless_changed(self._replay_segment(offset), None)
        except DiskError as error:
            self._rebuild_error = error
        finally:
            self._rebuilding = None

    def _replay_segment(self, offset: int) -> Steps[None]:
        """Rebuild the index entries of the segment that holds `offset` from its batches and the snapshot before it."""
        local = self._local
        if not local.segments[0].base_offset <= offset < local.end_offset or local.log_dir.error is not None:
            return
        segments = local.segments.all()[: local.segments.number_of(offset) + 1]
        segment = segments[-1]
        whole = local.damaged_offset
        start = segment.base_offset
        end = segment.next_offset
        local.segments.use(segment)
        if not start <= whole < end:
            whole = yield from end_of_whole_batches(segment, 0)
        if whole < end:
            error = CorruptSegmentError(segment.log_path, "damaged, and so is its transaction index")
            local.on_unreadable(whole, error)
            raise error
        log.warning("%s%s is missing or damaged, and is rebuilt from the batches", segment.path, SUFFIX)
        snapshots = self._snapshots[: bisect_right(self._snapshots, start)]
        _, rebuilt = yield from load_producers(local.log_dir, local.path, segments, snapshots, start)
        self.aborts.replace(start, segment.next_offset, rebuilt)  # the replay has included new appends
        self._write_index()

    def _write_index(self) -> None:
        """Write new entries of the transaction index. On a full disk they stay in memory until the next write."""
        try:
            if self.aborts.runs:
                self.aborts.write()
        except DiskFullError:
            pass
        except DiskError as error:
            self._local.log_dir.on_error(error)

    @property
    def is_due(self) -> bool:
        """Whether enough was appended since the last snapshot to write another."""
        return self.unsaved_bytes >= SNAPSHOT_BYTES

    def save(self, *, all_batches: bool = False) -> None:
        """Write a snapshot as of the log end, with `all_batches` for tiered storage. Raises DiskError."""
        local = self._local
        end = local.end_offset
        old = self.offset
        assert old <= end, f"{local.path} ends at offset {end}, and has a snapshot at {old}"
        if old == end == local.segments[0].base_offset:
            return  # a power cut can tear a replaced file, and no batches could rebuild this one
        snapshot = self.state.snapshot(self.aborts.summary(), all_batches=all_batches)
        local.write_file(f"{segment_name(end)}.snapshot", snapshot)
        if self.aborts.runs and self.aborts.runs[-1].last_marker >= old:
            local.sync_file(f"{segment_name(local.active.base_offset)}{SUFFIX}")  # spares a rebuild
        self.unsaved_bytes = 0
        if old != end:
            self._snapshots.append(end)
            if old >= 0 and local.segments[local.segments.number_of(old)].base_offset != old:
                local.remove_snapshots([self._snapshots.pop(-2)])

    def on_removed(self, start: int, end: int) -> list[int]:
        """Forget the deleted or compacted segments between two offsets. Returns the offsets of their snapshots."""
        place = slice(bisect_left(self._snapshots, start), bisect_left(self._snapshots, end))
        removed = self._snapshots[place]
        self._snapshots[place] = []
        self.aborts.replace(start, end)
        return removed

    def replay_to(self, offset: int) -> Steps[Replayed | None]:
        """Return the state after a truncation to `offset`, or None if the present one stays. Raises DiskError."""
        if self.state.ends_before(offset):
            return None
        local = self._local
        snapshots = self._snapshots[: bisect_right(self._snapshots, offset)]
        segments = local.segments.all()[: local.segments.number_of(offset) + 1]
        start = local.offsets.log_start
        return (yield from load_producers(local.log_dir, local.path, segments, snapshots, start, offset))

    def snapshot_at(self, offset: int) -> Steps[bytes]:
        """Return a snapshot of the state before the batch that holds `offset`. Raises DiskError.

        It has the transactions that were open there, and no index of the aborted ones."""
        segments = self._local.segments
        segments.use(segments[segments.number_of(offset)])
        replayed = yield from self.replay_to(offset)
        state = self.state if replayed is None else replayed[0]
        return state.snapshot(all_batches=True)

    def store_ahead(self, offset: int, snapshot: bytes) -> Steps[None]:
        """Durably store the snapshot with which the log is about to start over at `offset`. Raises DiskError.

        A load uses it only if the log has got there, so a crash leaves either the old log or the new one with it."""
        local = self._local
        disk = local.log_dir.disk
        path = f"{local.path}/{segment_name(offset)}.snapshot"
        local.create_directory()
        write_file(disk, f"{path}.tmp", snapshot)
        yield from local.log_dir.syncs.sync(
            PathSync(disk, f"{path}.tmp"), PathSync(disk, f"{local.path}/{PARTITION_METADATA}")
        )
        disk.rename(f"{path}.tmp", path)
        yield from local.log_dir.sync_folder(local.path)

    def discard_ahead(self, offset: int) -> Steps[None]:
        """Remove the file of `store_ahead` if the log has not started over with it. Raises DiskError."""
        local = self._local
        if offset not in self._snapshots and local.has_directory:
            local.remove_snapshots([offset])
            yield from local.log_dir.sync_folder(local.path)

    def on_started_over(self, snapshot: bytes) -> None:
        """After the log was emptied, adopt the snapshot of `store_ahead`, and remove all others. Raises DiskError."""
        end = self._local.end_offset
        if end in self._snapshots:
            self._snapshots.remove(end)
        self.on_truncated(None, fully=True)
        damage = self.state.load_snapshot(snapshot)
        assert damage is None, f"{self._local.path} starts over with a bad snapshot: {damage}"
        self.state.advance_log_start_offset(end)
        self._snapshots.append(end)

    def on_truncated(self, replayed: Replayed | None, *, fully: bool) -> None:
        """After a truncation, remove later snapshots and adopt the result of `replay_to`. Raises DiskError.

        A log that was truncated `fully` keeps no snapshot.
        """
        local = self._local
        kept = self._snapshots
        end = local.end_offset
        had_aborts = bool(self.aborts.runs)
        count = 0 if fully else bisect_right(kept, end)
        local.remove_snapshots(kept[count:])
        del kept[count:]
        if fully:
            self.state.clear()
            self.aborts = TxnIndex(local.log_dir.disk, local.path)
        elif replayed is not None:
            self.state, self.aborts = replayed
            self.state.advance_log_start_offset(local.offsets.log_start)
            self.aborts.forget_segments_before(local.cleaned.compacted_end)
            if had_aborts:
                self.aborts.trim(local.active.base_offset)
            self._write_index()
        self._measure()
