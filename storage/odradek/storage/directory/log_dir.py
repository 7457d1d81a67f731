"""One entry of `log.dirs`: its lock, its checkpoint files, its flusher and journal, and whether it is online.

The checkpoint entries of a deleted log must never apply to a later log of the same name. So they are removed before
such a log gets its directory, or at the next maintenance. One write serves all logs that were deleted meanwhile.

Invariants: once `error` is set it stays until the process ends, and nothing in the directory is acknowledged, served or
synced again. `.kafka_cleanshutdown` is on disk only while no log is open, and names the logs whose end is not known to
be clean. After a failed fsync, the next recovery rewrites the unflushed data before it syncs (`disk/failed_sync`).
"""

from __future__ import annotations

import logging
import zlib
from bisect import insort
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from operator import itemgetter
from typing import Final

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.common.slices import Steps, as_long_as, finish
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.directory.backlog import SyncBacklog
from odradek.storage.directory.checkpoints import (
    CLEAN_SHUTDOWN,
    HIGH_WATERMARKS,
    LOG_START_OFFSETS,
    PARTITION_METADATA,
    RECOVERY_POINTS,
    OffsetFile,
    decode_partition_metadata,
)
from odradek.storage.directory.folder_names import (
    DELETE_SUFFIX,
    FUTURE_SUFFIX,
    log_name_of_future,
    name_aside,
)
from odradek.storage.directory.journal import Journal
from odradek.storage.directory.journal_format import TAG_PREFIX, journal_files
from odradek.storage.directory.queue_pages import Pages
from odradek.storage.directory.recent_writes import RecentWrites
from odradek.storage.disk.failed_sync import has_failed_sync, mark_failed_sync
from odradek.storage.disk.flusher import FlusherFactory, PathSync
from odradek.storage.disk.lost_cache import is_cache_lost, note_boot
from odradek.storage.disk.maintenance_steps import MaintenanceSteps, in_worker
from odradek.storage.disk.port import (
    Disk,
    DiskError,
    DiskFullError,
    DiskSyncError,
    FileStat,
    Lock,
    MissingFileError,
    NotCachedError,
    Syncable,
    make_directory,
    warming,
)
from odradek.storage.disk.sync_queue import SyncQueue
from odradek.storage.disk.worker import Post
from odradek.storage.disk.writability import Writability
from odradek.storage.limits import StorageLimits
from odradek.storage.segment.segment import CorruptSegmentError
from odradek.storage.segment.sizing import SegmentBounds, bounds_of_volume

logger = logging.getLogger(__name__)

LOCK_FILE: Final = ".lock"
CHECKED_BYTES: Final = 64 << 20  # checked for bit rot after a crash: half a second if batches are small
MOVED: Final = ".odradek-moved"
"""The file that marks a future log (KIP-113) as fully copied, so that it may replace the log once that is gone."""
SYNCED: Final = " synced"
"""Follows a log's name in `.kafka_cleanshutdown` if the log is synced but needs recovery. See `clean_stop`."""
PLAIN: Final = " plain"
"""Follows the name of a queue's log there if `PartitionLog.plain_offsets` had all its records."""
RETRY_MS: Final = 1000
"""The delay before a checkpoint that found the disk full is tried again."""
_FILES_PER_JOB: Final = 256


class FolderTakenError(DiskFullError):
    """A new log finds files at its path. As on a full disk, nothing has changed, and a later attempt may succeed."""


@dataclass(slots=True)
class LastStop:
    """The state in which the previous process left a directory's logs. It decides how much recovery each needs."""

    clean_names: set[str] = field(default_factory=set)
    """Logs that were closed cleanly and have not been touched since."""
    synced_names: set[str] = field(default_factory=set)
    """Logs that a clean shutdown synced but left to recovery, and that have not been touched since."""
    plain_names: set[str] = field(default_factory=set)
    """Queues' logs that had only plain records. That holds while they are in one of the two sets above."""
    suspects: set[str] = field(default_factory=set)
    """Logs not loaded yet whose bytes may be only in the page cache, because an fsync failed before the restart."""
    has_lost_names: bool = False
    """Whether whole logs may have vanished, because a reboot or a failed fsync lost unsynced directory entries."""
    shortened: set[str] = field(default_factory=set)
    """Logs that may have lost their last, unsynced writes in a reboot or a failed fsync."""
    is_synced: bool = False
    """Whether all data that the directory held at startup is known to be synced."""

    def is_plain(self, name: str) -> bool:
        """Whether a log had only plain records at a clean shutdown, and has not been touched since."""
        return name in self.plain_names and (name in self.clean_names or name in self.synced_names)

    @property
    def has_lost_writes(self) -> bool:
        """Whether unsynced writes may have been lost before this start, in a reboot or a failed fsync."""
        return self.has_lost_names or bool(self.shortened)


@dataclass(slots=True)
class LogGrowth:
    """What a directory's logs have appended since the node started. It makes checkpoints due."""

    names: dict[str, None] = field(default_factory=dict)
    """The logs of which the last checkpoint does not cover the end."""
    appended_bytes: int = 0
    checkpointed_bytes: int = 0
    """How many of the appended bytes the recovery point checkpoint covers."""
    checkpoint_due_ms: int = 0


class LogDirectory:
    """One log directory and the state that its logs share. It knows a log only by its name, such as `topic-3`."""

    def __init__(
        self,
        disk: Disk,
        path: str,
        post: Post,
        flusher: FlusherFactory,
        limits: StorageLimits,
        on_failure: Callable[[LogDirectory, DiskError], None],
    ) -> None:
        self.disk = disk
        self.path = path
        self.limits = limits
        self.flusher = flusher(path, post, self.fail)
        self.backlog = SyncBacklog(self.flusher, PathSync(disk, path, is_directory=True))
        self.syncs = SyncQueue(path, self.flusher)
        self.worker = disk.worker(path, post)
        self.journal = Journal(disk, path, self.flusher, self.syncs, self.worker, limits, self.fail)
        self.queue_pages = Pages(disk)
        self.recent_writes = RecentWrites(limits.recent_bytes)
        self.error: DiskError | None = None
        self.warnings = RateLimitedLog(logger)
        self._on_failure = on_failure
        self.on_roll: Callable[[str], None] = lambda name: None
        """Called with the name of a log that has begun a new segment."""
        self.on_damage: Callable[[str], None] = lambda name: None
        """Called with a log's name when a read finds corrupt or missing records in that log."""
        self.on_full: Callable[[], None] | None = None
        """Called when the disk has become full."""
        self.writability = Writability(disk, path, limits.reserve_bytes)
        self.segment_bounds = SegmentBounds()
        self.on_new_log: Callable[[str, bytes], Sequence[Syncable]] = lambda name, topic_id: ()
        """A hook called with name and topic id before a log is created in or moved to this directory. It may raise
        DiskError. The files that it returns are synced before any record of the log counts as flushed.
        """
        self.names: set[str] = set()
        self.moved: list[str] = []
        """The directories of complete future logs that the last process did not rename before it ended."""
        self.is_unknown = False
        """Whether the directory failed before its logs were listed, so that any partition may be in it."""
        self.log_count = 0
        self.last_stop = LastStop()
        self.lost_names: set[str] = set()
        """The logs whose directories are missing although the checkpoint files named them, or were set aside."""
        self.unchecked_bytes = CHECKED_BYTES
        """How many more bytes below the recovery points may be checked for bit rot."""
        self.recovery_points = OffsetFile(disk, self.syncs, RECOVERY_POINTS)
        self.log_start_offsets = OffsetFile(disk, self.syncs, LOG_START_OFFSETS)
        self.high_watermarks = OffsetFile(disk, self.syncs, HIGH_WATERMARKS)
        self.removals: list[tuple[int, str]] = []
        self.retention_check_interval_ms = 300_000
        self.producer_expiration_ms = 86_400_000
        self._lock: Lock | None = None
        self.growth = LogGrowth()
        self._start_offsets_due_ms: int | None = None
        self._stale_names: dict[str, object] = {}
        """Deleted logs that are still in the checkpoint files, each with a token of its deletion."""
        self._moved_starts: dict[str, tuple[int, Callable[[], None]]] = {}
        """Logs whose new log start offset is not on disk yet, with the offset and what to call once it is."""

    def open(self, now_ms: int) -> None:
        """Lock the directory, replay its journal, list its logs and read its checkpoint files. Raises DiskError."""
        disk = self.disk
        make_directory(disk, self.path)
        self._lock = disk.lock(f"{self.path}/{LOCK_FILE}")
        volume_bytes, _ = disk.space(self.path)
        self.segment_bounds = bounds_of_volume(volume_bytes)
        self.writability.recall()
        entries = disk.listdir(self.path)
        if journal := journal_files(entries):
            from odradek.storage.directory.journal_replay import replay  # a clean start does not need it

            replay(disk, self.path, journal)
            entries = disk.listdir(self.path)
        for name in entries:
            if name.endswith(FUTURE_SUFFIX) and disk.exists(f"{self.path}/{name}/{MOVED}"):
                self.moved.append(name)
            elif name.endswith((DELETE_SUFFIX, FUTURE_SUFFIX)):
                self.removals.append((now_ms, f"{self.path}/{name}"))
            elif name.rpartition("-")[2].isdecimal():
                self.names.add(name)
            elif name.startswith(TAG_PREFIX) and name[-1].isdecimal():
                disk.remove(f"{self.path}/{name}")
        self.recovery_points.read()
        self.high_watermarks.read()
        if not self.log_start_offsets.read():
            self.log_start_offsets.update({name: self._first_offset(name) for name in self.names})
            with suppress(DiskFullError):  # the next start looks at the files again
                finish(self.log_start_offsets.write())
        known = self.names.union(map(log_name_of_future, self.moved))
        # These logs were deleted just before a kill, or are lost. Only the cluster metadata can tell which.
        self.lost_names = {*self.recovery_points, *self.log_start_offsets, *self.high_watermarks} - known
        for gone in self.lost_names:
            self._forget_offsets(gone)
        self.growth.checkpoint_due_ms = now_ms + self.limits.checkpoint_interval_ms
        self._examine_last_stop()

    def _examine_last_stop(self) -> None:
        """Fill in `last_stop`, and durably remove the marker of a clean shutdown. Raises DiskError."""
        disk = self.disk
        stop = self.last_stop
        marker = f"{self.path}/{CLEAN_SHUTDOWN}"
        lines = set(disk.read(marker).decode().split("\n")) if disk.exists(marker) else set()
        # The marker is hidden, so it may have outlived the data that it is about.
        is_marked = bool(lines) and all(line == self.fingerprint() for line in lines if line.startswith("#"))
        if is_marked:
            stop.clean_names = self.names - lines
            stop.synced_names = {name for name in self.names if name + SYNCED in lines}
            stop.plain_names = {name for name in self.names if name + PLAIN in lines}
        if has_failed_sync(disk, self.path):
            stop.suspects = set(self.names)
        if stop.suspects or is_cache_lost(disk, self.path):
            stop.shortened = self.names - stop.clean_names - stop.synced_names
            stop.has_lost_names = not is_marked
            if not stop.has_lost_writes:
                note_boot(disk, self.path)
        if lines:
            disk.remove(marker)
        # For the marker's removal, and for the entries that a killed process left unsynced.
        disk.sync_dir(self.path)
        stop.is_synced = bool(stop.synced_names) and self.names == stop.clean_names | stop.synced_names
        if self.names and not (stop.is_synced or stop.clean_names or stop.suspects):
            # A killed process leaves unsynced writes in the page cache. One sync serves all logs.
            stop.is_synced = disk.sync_volume(self.path)

    def fingerprint(self) -> str:
        """Return a line that ties the marker of a clean stop to the stored recovery points. Raises DiskError."""
        with suppress(MissingFileError):
            return f"#{zlib.crc32(self.disk.read(f'{self.path}/{RECOVERY_POINTS}')):08x}"
        return "#"

    def fail(self, error: DiskError) -> None:
        """Take the directory offline. Idempotent."""
        if self.error is None:
            self.error = error
            self.backlog.clear()
            self.syncs.fail()
            self.journal.on_directory_failed()
            if isinstance(error, DiskSyncError):
                self.flusher.failed = True  # it may hold the same file, and a second sync proves nothing
                mark_failed_sync(self.disk, self.path)
            self._on_failure(self, error)

    def on_error(self, error: DiskError) -> ErrorCode:
        """Map a disk error to an error code. Any but corruption or a full disk takes the directory offline."""
        if isinstance(error, CorruptSegmentError):
            self.warnings.warn(error.path, "%s; clients that read it get CORRUPT_MESSAGE", error)
            return ErrorCode.CORRUPT_MESSAGE
        if isinstance(error, FolderTakenError):
            self.warnings.warn(error.path, "the partition takes no records: %s", error)
        elif isinstance(error, DiskFullError):
            self.warnings.warn(error.reason, "requests are rejected until the disk has free space: %s", error)
        else:
            self.fail(error)
        return ErrorCode.KAFKA_STORAGE_ERROR

    def on_write_error(self, error: DiskError) -> ErrorCode:
        """Like `on_error`, but also report a newly full disk, so that a replica with room can become the leader."""
        if type(error) is DiskFullError and self.writability.on_refused() and self.on_full is not None:
            self.on_full()
        return self.on_error(error)

    def unwritable_reason(self, monotonic_ms: int) -> str | None:
        """Return why this directory takes no writes now although it is online (full or hanging), or None."""
        if self.error is not None:
            return None
        return self.writability.unwritable_reason(self.flusher, monotonic_ms, self.worker.step)

    @property
    def responds(self) -> bool:
        """Whether the directory is online and does not hang, so that the event loop may do maintenance in it."""
        return self.error is None and not self.writability.hangs

    def while_it_responds(self, steps: Steps[object]) -> Steps[object]:
        """Run a generator for maintenance, which stops waiting for a disk that hangs. Give it up then."""
        return as_long_as(lambda: self.responds, steps)

    def warm(self, miss: NotCachedError, done: Callable[[], None]) -> None:
        """Load the range of a page cache miss in the worker thread, then call `done`, even if that failed.

        The caller then does a blocking read, which reports any error, and succeeds even if the pages were evicted.
        """
        self.worker.run(warming(self.disk, miss), lambda _: done())

    # what logs report

    def on_log_start_offset(self, name: str, offset: int, on_saved: Callable[[], None]) -> None:
        """Record a new log start offset. The next maintenance checkpoints it, and then calls `on_saved`."""
        self.log_start_offsets[name] = offset
        self._moved_starts[name] = offset, on_saved
        if self._start_offsets_due_ms is None:
            self._start_offsets_due_ms = 0

    def may_drop_files(self, name: str) -> bool:
        """Whether segments below the log start offset may be deleted: only once that offset is checkpointed.

        Segments deleted earlier would look lost after a crash.
        """
        return name not in self._moved_starts

    def sync_folder(self, path: str) -> Steps[None]:
        """Make the entries of a folder in this directory durable. Raises DiskError."""
        return self.syncs.sync(PathSync(self.disk, path, is_directory=True))

    def forget(self, name: str) -> None:
        """Forget a log that is deleted or set aside. The checkpoint files are rewritten soon."""
        self.names.discard(name)
        self.last_stop.suspects.discard(name)
        self.last_stop.clean_names.discard(name)
        self.last_stop.synced_names.discard(name)
        self.last_stop.plain_names.discard(name)
        self._forget_offsets(name)

    def before_loss(self, name: str) -> Steps[None]:
        """Before a log is set aside, have a checkpoint name it, so that the next start misses it. Raises DiskError."""
        if not self.recovery_points.is_saved(name):
            young = sorted(self.names.difference(self.recovery_points))  # one write serves a whole topic
            self.recovery_points.update(dict.fromkeys(young, 0))
            yield from self.recovery_points.write()

    def note_lost(self, name: str) -> None:
        """Count a log whose directory was set aside as lost. The recovery point keeps that known after a restart."""
        self.forget(name)
        self.lost_names.add(name)
        self.recovery_points[name] = 0

    def forget_loss(self, name: str) -> None:
        """Stop counting a log as lost, also after a restart: it is being fetched again, or its records are given up."""
        if name in self.lost_names:
            self.lost_names.remove(name)
            if name not in self.names:
                self._forget_offsets(name)

    def _forget_offsets(self, name: str) -> None:
        for offsets in (self.recovery_points, self.log_start_offsets, self.high_watermarks):
            if offsets.pop(name, None) is not None:
                self._stale_names[name] = object()

    def is_name_free(self, name: str) -> bool:
        """Whether a log may get its folder, because no crash can bring back anything of an older log of that name."""
        return name not in self._stale_names and not self.journal.is_vacating(name)

    def free_name(self, name: str) -> Steps[None]:
        """Make the deletion of an older log of this name durable, also in the checkpoints. Raises DiskError."""
        if self.journal.is_vacating(name):
            yield from self.journal.sync_deletions()
        if name in self._stale_names:
            yield from self.write_checkpoints()

    def before_directory(self, name: str) -> None:
        """Called before a log gets its folder. Blocks unless its name is free. Raises DiskError."""
        self.lost_names.discard(name)
        finish(self.free_name(name))

    def write_checkpoints(self) -> Steps[None]:
        """Write the checkpoints of recovery points, high watermarks and log start offsets. Raises DiskError."""
        written = self._stale_names.copy()
        yield from self.recovery_points.write()
        yield from self.high_watermarks.write()
        yield from self.log_start_offsets.write()
        self._stale_names = {
            name: token for name, token in self._stale_names.items() if written.get(name) is not token
        }

    def checkpoint_incoming(
        self, name: str, end_offset: int, log_start_offset: int, high_watermark: int
    ) -> Steps[None]:
        """Checkpoint the offsets of a log that is about to move here, durable up to its end. Raises DiskError."""
        yield from self.free_name(name)
        self.recovery_points[name] = end_offset
        self.log_start_offsets[name] = log_start_offset
        if high_watermark >= 0:
            self.high_watermarks[name] = high_watermark
        yield from self.write_checkpoints()

    def promote_future(self, directory: str) -> None:
        """Rename a complete future log, so that it becomes the log. It keeps its mark. Raises DiskError."""
        name = log_name_of_future(directory)
        self.disk.rename(f"{self.path}/{directory}", f"{self.path}/{name}")
        self.names.add(name)
        self.lost_names.discard(name)

    def discard_future(self, directory: str, now_ms: int) -> None:
        """Schedule the removal of a future log, and take away its mark if it is complete. Raises DiskError."""
        name, path = log_name_of_future(directory), f"{self.path}/{directory}"
        if name not in self.names:
            self._forget_offsets(name)
        if self.disk.exists(f"{path}/{MOVED}"):
            self.disk.remove(f"{path}/{MOVED}")
            self.flusher.sync_then(PathSync(self.disk, path, is_directory=True), lambda: None)
        self.remove_later(now_ms, path)

    def refuse_taken_folder(self, name: str, topic_id: bytes) -> None:
        """Raise FolderTakenError if the folder of a new log has more than a failed attempt to create it leaves."""
        path = f"{self.path}/{name}"
        for file in self.disk.listdir(path) if self.disk.exists(path) else ():
            if file != PARTITION_METADATA or decode_partition_metadata(
                self.disk.read(f"{path}/{file}")
            ) not in (None, topic_id):
                raise FolderTakenError(
                    path,
                    "its folder belongs to another log, as on a disk that ignores the case of topic names",
                )

    def move_away(self, name: str, unique: str, suffix: str) -> str:
        """Rename a log's directory with `suffix`, which frees its name, and return the new path. Raises DiskError."""
        moved = f"{self.path}/{name_aside(name, unique, suffix)}"
        if self.disk.exists(moved):
            if suffix == DELETE_SUFFIX:  # the worker may be removing it
                return self.move_away(name, f"{int(unique, 16) + 1:032x}", suffix)
            self.disk.remove_tree(moved)
        self.journal.revoke_deleted(name)
        self.disk.rename(f"{self.path}/{name}", moved)
        self.journal.on_vacated(name)
        return moved

    def discard(self, name: str, unique: str, due_ms: int, *, is_moved: bool = False) -> None:
        """Delete a log: rename its directory now, if it has one, and remove it at `due_ms`. Raises DiskError."""
        try:
            if name in self.names and self.error is None:
                self.remove_later(due_ms, self.move_away(name, unique, DELETE_SUFFIX))
        except DiskFullError:  # the reserve is used up, and the longer name needs room
            if is_moved:  # after a crash, what is left of it would win over its copy
                raise
            self.disk.remove_tree(f"{self.path}/{name}")
            self.journal.on_vacated(name)
        finally:
            self.growth.names.pop(name, None)
            self._moved_starts.pop(name, None)
            self.forget(name)

    def next_deadline_ms(self, never: int) -> int:
        """Return when a deleted file is next due for removal, or a checkpoint for writing, or `never`."""
        due = self.removals[0][0] if self.removals else never
        if self._start_offsets_due_ms is not None:
            due = min(due, self._start_offsets_due_ms)
        if self.growth.appended_bytes > self.growth.checkpointed_bytes:
            due = min(due, self.growth.checkpoint_due_ms)
        return due

    def maintain(self, now_ms: int, budget: int) -> MaintenanceSteps:
        """Remove up to `budget` deleted files or logs, and write outdated checkpoint files. Raises DiskError."""
        # Removals first: where the disk is full, they make the room that the checkpoints need.
        if self.writability.wants_room and self.removals and self.removals[-1][0] > now_ms + RETRY_MS:
            self.removals = [(0, path) for _, path in self.removals]  # without `file.delete.delay.ms`
        if paths := [path for due_ms, path in self.removals[:budget] if due_ms <= now_ms]:
            del self.removals[: len(paths)]
            again_ms = now_ms + RETRY_MS  # the delay if removal fails, as when no descriptor is left
            try:
                yield from in_worker(self.path, self._removing(paths))
                again_ms = 0
            finally:
                for path in list(paths):
                    self.remove_later(again_ms, path)
        if self._start_offsets_due_ms is not None and self._start_offsets_due_ms <= now_ms:
            # Set first, so that a full disk leads to a later retry and not to a busy loop.
            self._start_offsets_due_ms = now_ms + RETRY_MS
            yield from self.write_start_offsets()
        if self._stale_names:
            yield from self.write_checkpoints()

    def _removing(self, paths: list[str]) -> Steps[None]:
        """Delete `paths` in the worker thread. Stops early in a large directory, which then stays in the list."""
        while paths:
            path = paths[0]
            if path.endswith((DELETE_SUFFIX, FUTURE_SUFFIX)):
                with suppress(MissingFileError):
                    numbered = (name for name in self.disk.scandir(path) if name[:20].isdecimal())
                    for number, name in enumerate(numbered):
                        if number == _FILES_PER_JOB:
                            return
                        self.disk.remove(f"{path}/{name}")
                        yield
                self.disk.remove_tree(path)
            else:
                self.disk.remove(path)
            del paths[0]
            yield

    def remove_later(self, due_ms: int, path: str) -> None:
        """Schedule the removal of a file or directory that nothing uses any more."""
        insort(self.removals, (due_ms, path), key=itemgetter(0))

    def write_start_offsets(self) -> MaintenanceSteps:
        """Checkpoint the log start offsets, and let the logs delete the segments below them. Raises DiskError."""
        moved = self._moved_starts.copy()
        journal = self.journal
        full = None
        yield from journal.release(
            name for name, (offset, _) in moved.items() if journal.covers(name, offset)
        )
        try:
            yield from self.log_start_offsets.write()
        except DiskFullError as error:  # the logs delete their segments anyway, which frees space
            full = error
        for name, (offset, on_saved) in moved.items():
            if self._moved_starts.get(name) == (offset, on_saved):
                del self._moved_starts[name]
                on_saved()
            yield None
        if full is not None:
            raise full
        self._start_offsets_due_ms = 0 if self._moved_starts else None

    def _first_offset(self, name: str) -> int:
        """Return the base offset of a log's oldest segment file."""
        files = self.disk.listdir(f"{self.path}/{name}")
        stems = [file.removesuffix(".log") for file in files if file.endswith(".log")]
        return min((int(stem) for stem in stems if stem.isdecimal()), default=0)

    def release_lock(self) -> None:
        if self._lock is not None:
            self._lock.release()
            self._lock = None

    def size_of(self, name: str) -> Steps[int]:
        """Return the size of a log's segments, from its files. Raises DiskError."""
        files = yield from self.stat_segments(name)
        return sum(found.size for file, found in files.items() if file.endswith(".log"))

    def stat_segments(self, name: str) -> Steps[dict[str, FileStat]]:
        """Return a log's segment files by name, with those that wait for their removal. Raises DiskError."""
        path, found = f"{self.path}/{name}", {}
        with suppress(MissingFileError):
            for file in self.disk.scandir(path) if name in self.names else ():
                if file.endswith((".log", ".log.deleted")):
                    with suppress(MissingFileError):  # deleted during a pause
                        found[file] = self.disk.stat(f"{path}/{file}")
                yield
        return found
