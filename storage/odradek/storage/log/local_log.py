"""The segment files of one loaded log, and how far they are flushed, like Kafka's LocalLog.

`PartitionLog` decides what is appended or deleted, and when. This module creates and removes the files, and submits
them to the flusher in the order in which they must become durable.

An append passes three offsets. It moves the *log end* at once, the *submitted offset* when the flusher is asked for a
sync, and the *flushed offset* when that sync has ended. A small write is also copied to the *journal*, a file that all
logs of the directory share, so that one sync serves them all. Read `append`, `submit` and `read` first.

Invariants: flushed offset <= submitted offset <= log end. What an offset needs (a rolled segment, the directory entry
of a new file, a checkpoint) is submitted before the offset is, so no record below the flushed offset can be lost in a
power cut. The flusher's reports on syncs that were submitted before a truncation are ignored. The log submits the
journal in place of its segment only if the journal has every byte that was written since the last submission.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Hashable, Iterable, Sequence
from functools import partial
from typing import Final, TypeVar

from odradek.common.slices import Steps
from odradek.proto.kafka.compression import pieces
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import HEADER_SIZE, BatchHeader
from odradek.proto.kafka.schema import Buffer
from odradek.storage.directory.checkpoints import PARTITION_METADATA, encode_partition_metadata
from odradek.storage.directory.log_dir import LogDirectory
from odradek.storage.directory.partition_offsets import PartitionOffsets
from odradek.storage.directory.recent_writes import SMALL_WRITE_BYTES
from odradek.storage.disk.flusher import PathSync
from odradek.storage.disk.port import (
    DiskError,
    DiskFullError,
    File,
    NotCachedError,
    Syncable,
    replace_file,
    write_file,
)
from odradek.storage.log.cleaner_checkpoint import after_cut
from odradek.storage.log.damage import examine
from odradek.storage.log.purge_point import NOTHING_PURGED, PURGE_POINT, PurgePoint
from odradek.storage.log.recovery import SEGMENT_FILES, LoadedLog
from odradek.storage.log.region import Region
from odradek.storage.log.retention import NEVER, SegmentSummary
from odradek.storage.log_config import LogConfig
from odradek.storage.segment.gaps import without_empty
from odradek.storage.segment.segment import CorruptSegmentError, Joined, Segment, segment_name

log = logging.getLogger(__name__)

T = TypeVar("T")

_PIECE_BYTES: Final = 256 * 1024
_REMOVED_AT_ONCE_BYTES: Final = 4 << 20
_COPIED_BYTES_MIN: Final = 4096


class LocalLog:
    """Writes, reads, flushes and deletes the segments of one partition's log.

    `on_flush` is called on the loop thread when the flushed offset advances. Every method but `read` and `check` may
    raise DiskError.
    """

    __slots__ = (
        "_covered",
        "_growth",
        "_is_folder_new",
        "_is_followed",
        "_journal",
        "_journal_file",
        "_submitted",
        "_unsynced",
        "active",
        "ahead",
        "cleaned",
        "damaged_offset",
        "flush_due_ms",
        "has_directory",
        "is_compacting",
        "is_sealed",
        "is_truncating",
        "log_dir",
        "name",
        "needs_purge_file",
        "offsets",
        "on_flush",
        "path",
        "prerequisites",
        "purge_point",
        "removal_mark",
        "room",
        "room_until_ms",
        "segments",
        "swap_mark",
        "swaps",
        "topic_id",
    )

    def __init__(
        self,
        log_dir: LogDirectory,
        found: LoadedLog,
        topic_id: bytes,
        offsets: PartitionOffsets,
        is_compacted: bool,
    ) -> None:
        self.log_dir = log_dir
        self._journal = log_dir.journal
        self._growth = log_dir.growth
        self.offsets = offsets
        self.segments = found.segments
        self.path = self.segments.directory
        self.name = self.path.rpartition("/")[2]
        self.topic_id = topic_id
        self.active = self.segments.active
        self._submitted = self.active.next_offset
        """The offset up to which the flusher has been asked to sync."""
        offsets.reset_ends(self._submitted, self._submitted)
        self.has_directory = not found.is_new
        self.damaged_offset = found.damaged_offset
        """The offset of the first record known to be lost or corrupt (see `damage`), or -1."""
        self.on_flush: Callable[[], None] | None = None
        self.flush_due_ms = NEVER
        """The time by which `flush.ms` requires the unsubmitted records to be submitted to the flusher."""
        self._unsynced: dict[Syncable, None] = {}
        """The other files and folders that must be synced before the flushed offset next advances."""
        self._covered = self.end_offset
        """The offset up to which each record is submitted to the flusher or copied to the journal."""
        self._journal_file: File | None = None
        """The file of the journal that got the last copy, until it is submitted."""
        self.prerequisites: list[Callable[[], Steps[None]]] = []
        """The syncs that must end, in this order, before the next append or roll. Each may run more than once."""
        self.room = 0
        """How many more bytes and offsets, with timestamps up to `room_until_ms`, the active segment surely takes.

        Whatever could make an append wait or roll sets it to 0."""
        self.room_until_ms = 0
        self.is_truncating = False
        """Whether a truncation is under way. Retention, compaction, checkpoints and moves then leave the log alone."""
        self.is_sealed = False
        """Whether the next append must roll, because a socket may refer to the segment's last page: see `region`."""
        self._is_folder_new = False
        """Whether the log's folder and first files are not submitted yet. The journal can stand in for them."""
        self._is_followed = False
        """Whether the last read of a file was small, like that of a reader who keeps up. Writes are then copied."""
        self.ahead: Buffer | None = None
        """The large batch that `write_ahead` has partly written behind the log end, if any."""
        self.cleaned = found.cleaned
        may_be_purged = is_compacted or found.was_compacted
        self.purge_point = found.purge_point or (
            PurgePoint(self.end_offset) if may_be_purged else NOTHING_PURGED
        )
        self.needs_purge_file = may_be_purged and found.purge_point is None
        """Whether the next append must write `purge-point`, or a restart would assume that tombstones were purged."""
        self.is_compacting = False
        """Whether compaction runs. A truncation resets this to stop it."""
        self.swaps = 0
        """The number of times that compaction has replaced segments since the log was loaded."""
        self.removal_mark = found.cleaned.encode()
        """Changes when compaction removes a record, so that a backup need not read the log again after other runs."""
        self.swap_mark: str | None = None
        """The path of the `.swap` file while compaction replaces segments: see `segment_swap`."""
        if found.unsynced:
            self.require(partial(log_dir.syncs.sync, *found.unsynced))
            self._unsynced |= dict.fromkeys(found.unsynced)
        if not found.names_are_synced:
            self.require_sync(self.active.log_path, names=True)

    @property
    def end_offset(self) -> int:
        return self.offsets.log_end

    # writing

    def meet_prerequisites(self) -> Steps[None]:
        """Run the syncs that the next append waits for. Several callers may do so at once, and any may stop."""
        while self.prerequisites:
            first = self.prerequisites[0]
            yield from first()
            if self.prerequisites and self.prerequisites[0] is first:
                del self.prerequisites[0]

    def require(self, prerequisite: Callable[[], Steps[None]]) -> None:
        """Hold appends until this has run."""
        self.prerequisites.append(prerequisite)
        self.room = 0

    def require_true_start(self) -> None:
        """Hold appends while the checkpoint has too high a log start offset, with which a restart would hide them."""
        starts = self.log_dir.log_start_offsets
        if self.has_directory and starts.may_exceed(self.name, self.offsets.log_start):
            starts[self.name] = self.offsets.log_start
            self.require(starts.write)

    def require_sync(self, path: str, *, names: bool) -> None:
        """Hold appends until a file is durable, and with `names` the entries of the log's folder.

        After a cut, a power failure could otherwise bring old bytes back among the new ones.
        """
        targets = [PathSync(self.log_dir.disk, path)]
        if names:
            targets.append(PathSync(self.log_dir.disk, self.path, is_directory=True))
        self.require(partial(self.log_dir.syncs.sync, *targets))

    def append(
        self,
        records: Buffer,
        headers: Sequence[BatchHeader],
        joined: Joined | None,
        index_interval_bytes: int,
        bulk: Hashable,
    ) -> None:
        """Write batches into the active segment, which has a file, and submit them if the topic waits for syncs.

        They are described by `joined`, or else by their `headers`. For `bulk`, see `submit`."""
        offsets = self.offsets
        active = self.active
        base_offset = offsets.log_end
        size = len(records)
        assert offsets.durable_end <= self._submitted <= self._covered <= base_offset, (
            f"{self.path} is submitted up to {self._submitted} and covered up to {self._covered}: {offsets}"
        )

        # A sync of the journal can stand in for one of the segment only if it leaves out no earlier write.
        may_use_journal = self._covered == base_offset

        # Write to the segment, and move the log end.
        unwritten = records
        if self.ahead is not None:
            unwritten = self._rest_of(records)
            may_use_journal = False
        if joined is None:
            position = active.append_all(unwritten, headers, index_interval_bytes)
        else:
            position = active.append_joined(joined, index_interval_bytes)
        end = active.next_offset
        assert end > base_offset, f"an append to {self.path} moves its end from {base_offset} to {end}"
        offsets.log_end = end
        self.ahead = None
        self.room -= size
        self._growth.names[self.name] = None
        self._growth.appended_bytes += size

        # Keep a copy in memory for the readers at the log end. It must have no empty batch.
        if self._is_followed and (joined or len(headers) == 1) and HEADER_SIZE < size <= SMALL_WRITE_BYTES:
            self.log_dir.recent_writes.add(active, base_offset, records)

        # Have the write synced: in the journal if that takes it, or else in the segment.
        if not offsets.waits_for_sync:
            offsets.acknowledgeable_end = end
            return
        if may_use_journal:
            # The journal itself reports the new flushed offset, unless other files must be synced too.
            report = None if self._unsynced else (self, end, self.segments.generation)
            file = self._journal.add(self.name, self.topic_id, active.base_offset, position, records, report)
            if file is not None:
                self._covered = end
                if report is not None:
                    self._submitted = end
                    return
                self._journal_file = file
        self.submit(bulk)

    def write_ahead(self, batch: Buffer) -> Steps[None]:
        """Write most of a large batch past the log end, so that appending it is quick. Any other write discards this.

        The header and the last byte are left out, so recovery cuts the batch off as a torn tail. A power failure must
        not leave a header with a provisional leader epoch, which the CRC does not cover.
        """
        self.drop_ahead()
        file = self.active.open()
        self.ahead = batch
        file.append((bytes(HEADER_SIZE),))
        for piece in pieces(memoryview(batch)[HEADER_SIZE:-1], _PIECE_BYTES):
            file.append((piece,))
            self.submit()  # one sync of all the bytes would be a long round for the other logs
            yield
            if self.ahead is not batch or self.log_dir.error is not None:
                return

    def _rest_of(self, records: Buffer) -> Buffer:
        """Return the part of `records` that `write_ahead` has not written yet."""
        file = self.active.open()
        view = memoryview(records)
        written = file.size - self.active.size
        if records is not self.ahead or not written:
            self.drop_ahead()
            return records
        file.pwrite(self.active.size, view[:HEADER_SIZE])
        return view[written:]

    def drop_ahead(self) -> None:
        """Truncate the active segment's file to the log end, discarding a large batch that was only partly written."""
        if self.ahead is not None:
            file = self.active.open()
            file.truncate(self.active.size)
            self._unsynced[file] = None  # a clean start trusts the size of the file
            self.ahead = None
            self.require_sync(self.active.log_path, names=False)

    def open_active(self) -> None:
        """Give the active segment its file, and the log its directory, if they are missing."""
        active = self.active
        if active.file is not None:
            return
        if active.size:
            active.open()
            return
        self.create_directory()
        active.create_files()
        if not self._is_folder_new:
            self.sync_names()

    def create_directory(self) -> None:
        if self.has_directory:
            return
        disk = self.log_dir.disk
        name = self.name
        self.log_dir.refuse_taken_folder(name, self.topic_id)
        self.log_dir.before_directory(name)
        self._unsynced |= dict.fromkeys(self.log_dir.on_new_log(name, self.topic_id))
        disk.makedirs(self.path)
        write_file(disk, f"{self.path}/{PARTITION_METADATA}", encode_partition_metadata(self.topic_id))
        self.log_dir.names.add(name)
        self.has_directory = True
        self._is_folder_new = True
        if self.active.base_offset:  # a replay creates the folder only for offset 0
            self._sync_new_folder()

    def _sync_new_folder(self) -> None:
        # Synced with the first records: if a power cut undoes a deletion, the topic id tells whose they are.
        self.sync_file(PARTITION_METADATA)
        self._unsynced[PathSync(self.log_dir.disk, self.log_dir.path, is_directory=True)] = None
        self._is_folder_new = False

    def write_file(self, name: str, data: bytes, *, durable: bool = True) -> None:
        """Replace a metadata file of the log. If `durable`, it is synced before the flushed offset next advances."""
        self.create_directory()
        replace_file(self.log_dir.disk, f"{self.path}/{name}", data, sync=False)
        if durable:
            self.sync_file(name)

    def write_purge_point(self, point: PurgePoint) -> None:
        """Replace the file `purge-point`. It is synced before the flushed offset next advances."""
        self.write_file(PURGE_POINT, point.encode())
        self.needs_purge_file = False

    def sync_file(self, name: str) -> None:
        """Have a metadata file of the log and its directory entry synced before the flushed offset next advances."""
        self._unsynced[PathSync(self.log_dir.disk, f"{self.path}/{name}")] = None
        self.sync_names()

    def sync_names(self) -> None:
        """Have the entries of the log's directory synced before the flushed offset next advances."""
        self._unsynced[PathSync(self.log_dir.disk, self.path, is_directory=True)] = None

    def finish_active(self) -> None:
        """Complete the index files of the active segment, which is about to be closed or rolled."""
        self.drop_ahead()
        self.room = 0
        active = self.active
        active.finish_indexes()
        active.write_indexes()
        self._unsynced |= {PathSync(self.log_dir.disk, path): None for path in active.index_paths}

    def begin_segment(self, now_ms: int, bulk: Hashable) -> None:
        """Submit the finished active segment to the flusher, and begin a new one at the log end.

        The new file is created at once: when retention deletes the older segments, only its name tells where the log
        ends.
        """
        file = self.active.open()
        if bulk is None or self._submitted < self.offsets.log_end:
            self.submit()
        else:
            self._unsynced[file] = None
            self.log_dir.backlog.add(bulk, self.submit_pending)
        self.log_dir.recent_writes.clear()
        self.active = self.segments.roll(self.offsets.log_end, now_ms)
        self.log_dir.on_roll(self.name)
        self.open_active()

    # flushing

    def submit(self, bulk: Hashable = None) -> None:
        """Submit everything up to the log end to the flusher.

        `bulk` identifies a write to many partitions. Unless the journal's sync is all that it needs, it waits in the
        directory's `backlog`, so that its many syncs do not delay other writers."""
        end = self.offsets.log_end
        flusher = self.log_dir.flusher
        generation = self.segments.generation
        journal = self._journal_file if self._covered == end else None

        # The other files come first, with the old offset: their syncs alone make no new record durable.
        if journal is None or self._unsynced:
            if bulk is not None:
                self.log_dir.backlog.add(bulk, self.submit_pending)
                return
            if self._is_folder_new:
                self._sync_new_folder()
            for target in self._unsynced:
                flusher.submit(self, self._submitted, generation, target)
            self._unsynced.clear()

        # Then the file that has the records.
        self.flush_due_ms = NEVER
        self._journal_file = None
        file = journal or self.active.file
        if file is not None:
            self._submitted = end
            self._covered = end
            flusher.submit(self, end, generation, file)

    def submit_pending(self) -> tuple[int, Syncable | None]:
        """Submit to the flusher if anything is unsubmitted. Returns the number of syncs, and the active file."""
        count = len(self._unsynced)
        if self._submitted < self.offsets.log_end:
            count += 1
        if not count:
            return 0, None
        if self._is_folder_new:
            count += 2  # `partition.metadata`, and the folder's name
        self.submit()
        return count, self.active.file

    def submit_if_due(self, config: LogConfig, now_ms: int) -> int:
        """Submit if `flush.messages` records are waiting. Returns a newly set `flush.ms` deadline, else NEVER."""
        if self.offsets.log_end - self._submitted >= config.flush_messages:
            self.submit()
        elif self.flush_due_ms == NEVER and config.flush_ms < NEVER - now_ms:
            self.flush_due_ms = now_ms + config.flush_ms
            return self.flush_due_ms
        return NEVER

    @property
    def layout(self) -> int:
        """A number that changes whenever truncation or compaction replaces bytes of the log."""
        return self.segments.generation + self.swaps

    @property
    def needs_flush(self) -> bool:
        is_empty_folder = self._is_folder_new and not self.active.size
        return bool(self._unsynced) or is_empty_folder or self.offsets.durable_end < self.offsets.log_end

    def on_flushed(self, end_offset: int, generation: int) -> None:
        """Called by the flusher after a sync. `Journal.report` advances the flushed offset and calls `on_flush`."""
        assert end_offset <= self._submitted or generation != self.segments.generation, (
            f"{self.path} is flushed up to {end_offset}, but submitted only up to {self._submitted}"
        )
        self._journal.report([(self, end_offset, generation)])

    def _shorten(self, end: int, *, has_removed: bool) -> None:
        """Move the offsets back after a truncation, and hold appends until it is durable."""
        self.segments.generation += 1
        self.log_dir.recent_writes.clear()
        self._submitted = min(self._submitted, end)
        self.offsets.reset_ends(end, min(self.offsets.durable_end, end))
        self._covered = min(self._covered, end)
        self._journal_file = None
        cleaned = self.cleaned
        self.cleaned = after_cut(self.log_dir.disk, self.path, cleaned, self.active.base_offset)
        self.require_sync(self.active.log_path, names=has_removed or cleaned != self.cleaned)

    # reading

    def unless_changed(self, steps: Steps[T], otherwise: T) -> Steps[T]:
        """Run a generator over the segments. Returns `otherwise` if the log is cut, compacted or fails meanwhile."""
        while True:
            try:
                wait = next(steps)
            except StopIteration as end:
                result: T = end.value
                return result
            layout = self.layout
            oldest = self.segments[0]
            yield wait
            if layout != self.layout or oldest is not self.segments[0] or self.log_dir.error is not None:
                return otherwise

    def read(
        self,
        offset: int,
        max_bytes: int,
        end_offset: int,
        min_one_batch: bool,
        on_ready: Callable[[], None] | None,
        copied_max: int | None,
        skips_empty: bool = False,
        may_have_gaps: bool = False,
        verifies: bool = True,
    ) -> Buffer | Region | ErrorCode | None:
        """Read whole batches from `offset` on, like `PartitionLog.read`.

        `skips_empty` omits the batches that compaction has emptied, and `may_have_gaps` says to expect some.
        Without `verifies`, the reader checks the CRCs itself, and its read makes no later one trust the bytes."""
        log_end = self.offsets.log_end
        if not self.offsets.log_start <= offset <= log_end:
            return ErrorCode.OFFSET_OUT_OF_RANGE
        end = min(end_offset, log_end)
        if offset <= self.damaged_offset:
            end = min(end, self.damaged_offset)

        # A reader at the log end needs no file.
        copy = self.log_dir.recent_writes.read(self.active, offset, end)
        if copy is not None and len(copy) <= max_bytes and (copied_max is None or len(copy) <= copied_max):
            return copy

        may_block = on_ready is None
        try:
            found = self.segments.read(
                offset, max_bytes, end, min_one_batch, may_block, copied_max, skips_empty, verifies
            )
            self._is_followed = len(found) <= SMALL_WRITE_BYTES
            if not found:
                is_batch_due = min_one_batch and offset < end
                if is_batch_due or offset == self.damaged_offset < end_offset:
                    raise CorruptSegmentError(self.path, f"no intact batch at offset {offset}")
            if not isinstance(found, range):
                return found

            # The records are too many to copy, so they stay in their file until they are sent.
            assert copied_max is not None, f"the bytes {found} of {self.path} were not copied"
            committed = self.offsets.high_watermark
            region = Region(self.log_dir, self.segments, offset, found, skips_empty, end, committed, verifies)
            has_gaps = may_have_gaps or self.cleaned.compacted_end > 0
            if not region.shorten(may_block, has_gaps=has_gaps) or len(region) > max(copied_max, 0):
                return region

            # A region ends before an empty or misplaced batch. If that leaves little, a copy gets further.
            max_bytes = min(max_bytes, max(copied_max, _COPIED_BYTES_MIN))
            return self.read(
                offset, max_bytes, end_offset, min_one_batch, on_ready, None, skips_empty, verifies=verifies
            )
        except NotCachedError as miss:
            assert on_ready is not None, f"a read that may block has missed the page cache: {miss}"
            self.segments[self.segments.number_of(offset)].trusted.on_cache_miss(miss.offset + miss.length)
            self.log_dir.warm(miss, on_ready)
            return None
        except CorruptSegmentError as error:
            return self._read_intact(offset, max_bytes, end_offset, min_one_batch, skips_empty, error)
        except DiskError as error:
            return self.log_dir.on_error(error)

    def _read_intact(
        self, offset: int, max_bytes: int, end: int, min_one_batch: bool, skips_empty: bool, error: DiskError
    ) -> Buffer | ErrorCode:
        """After a read has met corruption, return the intact batches before it, or the error if there are none."""
        try:
            segment, intact = self._examine(offset)
            if not intact:
                return self.log_dir.on_error(error)
            start, _first = intact[0]
            stop = start
            for at, header in intact:
                is_over = at + header.size - start > max_bytes and (at > start or not min_one_batch)
                if is_over or header.last_offset >= end:
                    break
                stop = at + header.size
            data = segment.open().pread(start, stop - start)
        except DiskError as failure:
            return self.log_dir.on_error(failure)
        empty = [at - start for at, header in intact if at < stop and header.size == HEADER_SIZE]
        return without_empty(data, empty) if empty and skips_empty else data

    def _examine(self, offset: int) -> tuple[Segment, list[tuple[int, BatchHeader]]]:
        """Check the batches from `offset` on, record any corruption, and return the segment and its intact batches."""
        segment = self.segments[self.segments.number_of(offset)]
        self.segments.use(segment)
        intact, lost = examine(segment, offset)
        if lost >= 0:
            self.note_loss(lost)
        return segment, intact

    def note_loss(self, offset: int) -> None:
        """Record that the batch at `offset` is corrupt or missing. If it is the earliest one, notify the node."""
        offset = max(offset, self.offsets.log_start)
        if not 0 <= self.damaged_offset <= offset:
            log.error("%s: the records from offset %d on are damaged", self.path, offset)
            self.damaged_offset = offset
            self.log_dir.on_damage(self.name)

    def check(self, offset: int) -> list[BatchHeader]:
        """Check some batches from `offset` on, and record any corruption. Returns the headers of the intact ones."""
        try:
            return [header for _, header in self._examine(offset)[1]]
        except DiskError as error:
            self.log_dir.on_error(error)
            return []

    def on_unreadable(self, offset: int, error: DiskError) -> ErrorCode:
        """Return the error code for a failed read at `offset`. If the cause is corruption, find where it begins."""
        if isinstance(error, CorruptSegmentError):
            self.check(offset)
        return self.log_dir.on_error(error)

    # truncation and deletion

    def truncate_to(self, offset: int) -> None:
        """Drop every batch that reaches `offset` or beyond. `end_offset` is then the end of what is left."""
        has_removed = self._drop_after(offset)
        if self.active.size:
            self.active.truncate(offset)
        self._shorten(self.active.next_offset, has_removed=has_removed)

    def drop_segments_from(self, base_offset: int) -> None:
        """Drop the segment that begins at `base_offset`, which is not the first, and all later ones."""
        self._drop_after(base_offset - 1)
        self.active.open_end()
        self._shorten(self.active.next_offset, has_removed=True)

    def _drop_after(self, offset: int) -> bool:
        """Make the segment that holds `offset` the active one. Returns whether there were later ones."""
        self.drop_ahead()
        removed = self.segments.take_from(offset)
        self._remove_now(removed)
        self.active = self.segments.active
        if self.active.size and not self.active.is_loaded:
            self.active.load()
        return bool(removed)

    def truncate_fully_to(self, offset: int) -> None:
        """Drop everything; the next record gets `offset`."""
        self.drop_ahead()
        self.damaged_offset = -1
        self._remove_now(self.segments.replace_all(offset, 0))
        self.active = self.segments.active
        self._shorten(offset, has_removed=True)
        try:
            self.open_active()
        except DiskFullError:  # the next append tries again
            # There is no record to sync, and no file whose sync would say so.
            self._submitted = self._covered = offset
            self.offsets.reset_ends(offset, offset)

    def drop_swap_mark(self) -> Steps[None]:
        """Remove compaction's `.swap` file before segments are deleted, so that no later load completes that swap."""
        if (mark := self.swap_mark) is not None:
            yield from self.log_dir.sync_folder(self.path)
            if self.swap_mark is mark:  # another caller may have been quicker
                self.log_dir.disk.remove(mark)
                yield from self.log_dir.sync_folder(self.path)
            if self.swap_mark is mark:
                self.swap_mark = None

    def _remove_now(self, segments: list[Segment]) -> None:
        # The newest first: a crash in between must not leave a hole.
        for segment in reversed(segments) if self.has_directory else ():
            if self.log_dir.disk.exists(segment.log_path) and segment.size > _REMOVED_AT_ONCE_BYTES:
                self._remove_later(segment.log_path, 0)
            for suffix in SEGMENT_FILES:
                self.log_dir.disk.remove(f"{segment.path}{suffix}")
        if segments and self.has_directory:
            self.sync_names()

    def drop_oldest(self, count: int, due_ms: int) -> None:
        """Take the oldest segments out of the log; their files are removed at `due_ms`."""
        disk = self.log_dir.disk
        assert self.swap_mark is None, self.swap_mark
        for segment in self.segments.take_oldest(count):
            for suffix in (*SEGMENT_FILES, ".snapshot"):
                path = f"{segment.path}{suffix}"
                if disk.exists(path):
                    self._remove_later(path, due_ms)
        self.sync_names()

    def _remove_later(self, path: str, due_ms: int) -> None:
        self.log_dir.disk.rename(path, f"{path}.deleted")
        self.log_dir.remove_later(due_ms, f"{path}.deleted")

    def remove_snapshots(self, offsets: Iterable[int]) -> None:
        for offset in offsets:
            self.log_dir.disk.remove(f"{self.path}/{segment_name(offset)}.snapshot")
            self.sync_names()

    def summary(self, segment: Segment) -> SegmentSummary:
        """Describe a segment for retention. A segment without timestamps counts as old as its file."""
        newest = segment.max_timestamp
        if newest < 0 and (segment.size or segment is not self.active):
            newest = self.log_dir.disk.stat(segment.log_path).modified_ms
        return SegmentSummary(segment.base_offset, segment.next_offset, segment.size, newest)

    def close(self, *, submit: bool) -> None:
        """Close the files. With `submit`, first hand unflushed writes to the flusher, which can sync closed files."""
        self.drop_ahead()
        if self.prerequisites:
            self.sync_file(self.active.log_path.rpartition("/")[2])
        if submit and self.needs_flush:
            self.submit()
        self.segments.close()

    def abandon(self) -> None:
        """Close the files of a log that is deleted or unloaded, and ignore the flusher's further reports."""
        self.log_dir.recent_writes.clear()
        self.segments.generation += 1
        self.ahead = None
        self.on_flush = None  # breaks the reference cycle with the `PartitionLog`
        self.segments.close()
