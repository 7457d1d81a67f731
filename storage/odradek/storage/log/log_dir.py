"""One entry of `log.dirs`: its checkpoints, its flusher, and whether it can still be trusted.

Decides: what is remembered about the logs in it that are not loaded, and when the checkpoint files are due.
Does not decide anything about a single log (`log`) or about several directories (`log_dirs`).

What the checkpoint files say of a log that is deleted must never be believed of a later one of the same name: it
is taken out of them before a log of such a name gets its directory, or at the next maintenance. One write
serves all names that were deleted meanwhile.

Invariants: once `error` is set it stays until the process ends, nothing in the directory is acknowledged or
answered again and nothing is synced again. `.kafka_cleanshutdown` is on disk only while no log is open,
and names the logs whose end is not known to be clean.

A failed sync leaves a warning (`failed_sync`); where it is found, recovery writes all that it checks once more before
it syncs.
"""

from __future__ import annotations

import logging
from bisect import insort
from collections.abc import Callable, Sequence
from contextlib import suppress
from operator import itemgetter
from typing import Final

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.common.slices import Steps
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.disk.failed_sync import has_failed_sync, mark_failed_sync
from odradek.storage.disk.flusher import FlusherFactory, PathSync
from odradek.storage.disk.lost_cache import is_cache_lost, note_boot
from odradek.storage.disk.maintenance_steps import MaintenanceSteps, do_now, in_worker
from odradek.storage.disk.port import (
    Disk,
    DiskError,
    DiskFullError,
    DiskSyncError,
    Lock,
    MissingFileError,
    NotCachedError,
    Syncable,
    make_directory,
    warming,
)
from odradek.storage.disk.worker import Post
from odradek.storage.disk.writability import Writability
from odradek.storage.limits import StorageLimits
from odradek.storage.log.backlog import Backlog
from odradek.storage.log.checkpoints import (
    CLEAN_SHUTDOWN,
    HIGH_WATERMARKS,
    LOG_START_OFFSETS,
    RECOVERY_POINTS,
    OffsetFile,
)
from odradek.storage.segment.segment import CorruptSegmentError

logger = logging.getLogger(__name__)

LOCK_FILE: Final = ".lock"
CHECKED_BYTES: Final = 64 << 20  # half a second when batches are small
DELETE_SUFFIX: Final = "-delete"
STRAY_SUFFIX: Final = "-stray"
FUTURE_SUFFIX: Final = "-future"
MOVED: Final = ".odradek-moved"
"""In the copy of a log that holds everything: it may become the log once that is gone. See `future_log`."""
SYNCED: Final = " synced"
"""Follows a name in the mark of a clean end. See `clean_stop`."""
RETRY_MS: Final = 1000
"""After which a checkpoint that found the disk full is tried again."""
_FILES_PER_JOB: Final = 256
_MAX_NAME: Final = 255


class LogDirectory:
    """See the module. Partition names are those of their directories, `topic-3`."""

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
        self.backlog = Backlog(self.flusher, PathSync(disk, path, is_directory=True))
        self.worker = disk.worker(path, post)
        self.error: DiskError | None = None
        self.warnings = RateLimitedLog(logger)
        self._on_failure = on_failure
        self.on_damage: Callable[[str], None] = lambda name: None
        """Hears of a log, by name, of which a read has found that it lost a part."""
        self.on_full: Callable[[], None] | None = None
        """Hears that the disk has become full."""
        self._writability = Writability(disk, path)
        self.on_new_log: Callable[[str, bytes], Sequence[Syncable]] = lambda name, topic_id: ()
        """Hears of a log, by name and topic id, before it comes here. The answer is synced before any record counts as
        flushed. Raises DiskError."""
        self.names: set[str] = set()
        self.moved: list[str] = []
        """Complete copies that a process left which ended before they became logs."""
        self.is_unknown = False
        """Whether it failed before `names` were known: any log may be in it."""
        self.log_count = 0
        self.clean_names: set[str] = set()
        """Logs that were closed cleanly and have not been touched since."""
        self.synced_names: set[str] = set()
        """Logs that a clean end synced and left to recovery, and that have not been touched since."""
        self.lost_names: set[str] = set()
        """Logs that the checkpoints knew at the start, and that have no directory."""
        self.suspects: set[str] = set()
        """Logs that may be in the page cache alone, until they are loaded."""
        self.has_lost_names = False
        """Whether logs may have been here of which nothing is left."""
        self.shortened: set[str] = set()
        """Logs that may lack what was written last and never synced."""
        self.is_synced = False
        """Whether everything that was here at the start is durable."""
        self.unchecked_bytes = CHECKED_BYTES
        """So many are still looked at for rot below the recovery points."""
        self.recovery_points = OffsetFile(disk, path, RECOVERY_POINTS)
        self.log_start_offsets = OffsetFile(disk, path, LOG_START_OFFSETS)
        self.high_watermarks = OffsetFile(disk, path, HIGH_WATERMARKS)
        self.removals: list[tuple[int, str]] = []
        self.retention_check_interval_ms = 300_000
        self.producer_expiration_ms = 86_400_000
        self._lock: Lock | None = None
        self.changed: dict[str, None] = {}
        """The logs that have grown since their indexes were last written."""
        self.changed_bytes = 0
        self.checkpointed_bytes = 0
        """Of the changed ones, those that the recovery points cover."""
        self._start_offsets_due_ms: int | None = None
        self._stale_names: set[str] = set()
        """Logs that are gone, and still in the checkpoint files."""
        self.checkpoint_due_ms = 0
        self._moved_starts: dict[str, tuple[int, Callable[[], None]]] = {}
        """Logs whose start offset is not on disk yet."""

    def open(self, now_ms: int) -> None:
        """Lock the directory and read what is known about its logs; looks into none. Raises DiskError."""
        disk = self.disk
        make_directory(disk, self.path)
        self._lock = disk.lock(f"{self.path}/{LOCK_FILE}")
        for name in disk.listdir(self.path):
            if name.endswith(FUTURE_SUFFIX) and disk.exists(f"{self.path}/{name}/{MOVED}"):
                self.moved.append(name)
            elif name.endswith((DELETE_SUFFIX, FUTURE_SUFFIX)):
                self.removals.append((now_ms, f"{self.path}/{name}"))
            elif name.rpartition("-")[2].isdecimal():
                self.names.add(name)
        self.recovery_points.read()
        self.high_watermarks.read()
        if not self.log_start_offsets.read():
            self.log_start_offsets.update({name: self._first_offset(name) for name in self.names})
            with suppress(DiskFullError):  # the next start looks at the files again
                do_now(self.log_start_offsets.write())
        known = self.names.union(map(log_name_of_future, self.moved))
        # Deleted just before the process was killed, or lost: the metadata tells.
        self.lost_names = {*self.recovery_points, *self.log_start_offsets, *self.high_watermarks} - known
        for gone in self.lost_names:
            self._forget_offsets(gone)
        self.checkpoint_due_ms = now_ms + self.limits.checkpoint_interval_ms
        marker = f"{self.path}/{CLEAN_SHUTDOWN}"
        is_marked = disk.exists(marker)
        if is_marked:
            lines = set(disk.read(marker).decode().split("\n"))
            self.clean_names = self.names - lines
            self.synced_names = {name for name in self.names if name + SYNCED in lines}
        if has_failed_sync(disk, self.path):
            self.suspects = set(self.names)
        if self.suspects or is_cache_lost(disk, self.path):
            self.shortened = self.names - self.clean_names - self.synced_names
            self.has_lost_names = not is_marked
            if not self.has_lost_writes:
                note_boot(disk, self.path)
        if is_marked:
            disk.remove(marker)
        disk.sync_dir(self.path)  # for the mark's removal, and for what a killed process has made
        self.is_synced = bool(self.synced_names) and self.names == self.clean_names | self.synced_names
        if self.names and not (self.is_synced or self.clean_names or self.suspects):
            # A killed process leaves what it wrote in the page cache alone: once for all logs, not log by log.
            self.is_synced = disk.sync_volume(self.path)

    @property
    def has_lost_writes(self) -> bool:
        """Whether something may be missing that was written and never synced."""
        return self.has_lost_names or bool(self.shortened)

    def fail(self, error: DiskError) -> None:
        """Take the directory offline. Idempotent."""
        if self.error is None:
            self.error = error
            self.backlog.clear()
            if isinstance(error, DiskSyncError):
                mark_failed_sync(self.disk, self.path)
            self._on_failure(self, error)

    def on_error(self, error: DiskError) -> ErrorCode:
        """What an error of one log means for its caller: damage concerns the log alone, a full disk passes."""
        if isinstance(error, CorruptSegmentError):
            self.warnings.warn(error.path, "%s; clients that read it get CORRUPT_MESSAGE", error)
            return ErrorCode.CORRUPT_MESSAGE
        if isinstance(error, DiskFullError):
            self.warnings.warn(error.reason, "requests are rejected until the disk has free space: %s", error)
        else:
            self.fail(error)
        return ErrorCode.KAFKA_STORAGE_ERROR

    def on_write_error(self, error: DiskError) -> ErrorCode:
        """`on_error`, of an append that another replica may have room for."""
        if isinstance(error, DiskFullError) and self._writability.on_refused() and self.on_full is not None:
            self.on_full()
        return self.on_error(error)

    def unwritable_reason(self, monotonic_ms: int) -> str | None:
        """Why this directory takes no writes at present, though it did not fail; None if it does."""
        if self.error is not None:
            return None
        return self._writability.unwritable_reason(self.flusher, monotonic_ms, self.worker.step)

    @property
    def responds(self) -> bool:
        """It did not fail, and does not hang: the thread of the loop may use it for what can wait."""
        return self.error is None and not self._writability.hangs

    def warm(self, miss: NotCachedError, done: Callable[[], None]) -> None:
        """Read a missed range beside the loop, then call `done`, also if the file is gone or cannot be read.

        The caller then reads with `pread`. That reports an error, and succeeds even if the pages were evicted again.
        """
        self.worker.run(warming(self.disk, miss), lambda _: done())

    # what logs report

    def on_log_start_offset(self, name: str, offset: int, on_saved: Callable[[], None]) -> None:
        """The start of a log moved; on disk at the next maintenance, and then the log is looked after again."""
        self.log_start_offsets[name] = offset
        self._moved_starts[name] = offset, on_saved
        if self._start_offsets_due_ms is None:
            self._start_offsets_due_ms = 0

    def may_drop_files(self, name: str) -> bool:
        """Whether its start offset is on disk. Files that go before would look like lost ones after a crash."""
        return name not in self._moved_starts

    def before_truncation(self, name: str, offset: int, end_min: int, *, fully: bool = False) -> None:
        """A log will be cut at `offset`, or at the batch that holds it: not below `end_min`. Raises DiskError.

        What is appended then must be checked after a crash. Why before: a log that ends below its recovery point counts
        as damaged. So does one whose files begin after its start, and one that is cut `fully` begins at `offset`.
        """
        if fully and name in self.names and self.log_start_offsets.get(name, 0) < offset:
            self.log_start_offsets[name] = offset
            with suppress(DiskFullError):  # what is cut makes room
                do_now(self.log_start_offsets.write())
        if self.recovery_points.get(name, 0) > offset:
            self.recovery_points[name] = end_min
            do_now(self.recovery_points.write())

    def before_repair(self, name: str, offset: int) -> None:
        """A damaged log is about to be loaded again and to end at `offset`, where its first loss begins."""
        try:
            self.before_truncation(name, offset, offset)
        except DiskError as error:
            self.on_error(error)

    def forget(self, name: str) -> None:
        """The log of that name is deleted, or was another topic's; the checkpoint files follow soon."""
        self.names.discard(name)
        self.suspects.discard(name)
        self.clean_names.discard(name)
        self.synced_names.discard(name)
        self._forget_offsets(name)

    def _forget_offsets(self, name: str) -> None:
        for offsets in (self.recovery_points, self.log_start_offsets, self.high_watermarks):
            if offsets.pop(name, None) is not None:
                self._stale_names.add(name)

    def before_directory(self, name: str) -> None:
        """A log is about to get its directory: no older one of that name is in the checkpoints. DiskError."""
        self.lost_names.discard(name)
        if name in self._stale_names:
            do_now(self.write_checkpoints())

    def write_checkpoints(self) -> MaintenanceSteps:
        """Write all three files. Raises DiskError."""
        stale, written = self._stale_names, self._stale_names.copy()
        yield from self.recovery_points.write()
        yield from self.high_watermarks.write()
        yield from self.log_start_offsets.write()
        if stale is self._stale_names:  # otherwise another write came between, and a name may be stale again
            self._stale_names = stale - written

    def checkpoint_incoming(
        self, name: str, end_offset: int, log_start_offset: int, high_watermark: int
    ) -> None:
        """The log `name` is about to come here, durable up to its end; the checkpoints know it. Raises DiskError."""
        self.recovery_points[name] = end_offset
        self.log_start_offsets[name] = log_start_offset
        if high_watermark >= 0:
            self.high_watermarks[name] = high_watermark
        do_now(self.write_checkpoints())

    def promote_future(self, directory: str) -> None:
        """A complete copy becomes the log, durably. Raises DiskError."""
        name = log_name_of_future(directory)
        self.disk.rename(f"{self.path}/{directory}", f"{self.path}/{name}")
        self.disk.sync_dir(self.path)
        self.names.add(name)
        self.disk.remove(f"{self.path}/{name}/{MOVED}")

    def discard_future(self, directory: str, now_ms: int) -> None:
        """A complete copy is not needed: the log is where it was. It is removed soon. Raises DiskError."""
        name = log_name_of_future(directory)
        if name not in self.names:
            self._forget_offsets(name)
        self.unmark_future(directory)
        self.remove_later(now_ms, f"{self.path}/{directory}")

    def unmark_future(self, directory: str) -> None:
        """The copy in `directory` is none any more, not even after a power cut. Raises DiskError."""
        mark = f"{self.path}/{directory}/{MOVED}"
        if self.disk.exists(mark):
            self.disk.remove(mark)
            self.disk.sync_dir(f"{self.path}/{directory}")

    def move_away(self, name: str, unique: str, suffix: str) -> str:
        """Rename a partition's directory so that no log has it any more; the new path. Raises DiskError."""
        ending = f".{unique}{suffix}"
        topic, _, partition = name.rpartition("-")
        keep = _MAX_NAME - len(ending) - len(partition) - 1
        moved = f"{self.path}/{topic[:keep]}-{partition}{ending}"
        if self.disk.exists(moved):
            if suffix == DELETE_SUFFIX:  # the worker may be removing it
                return self.move_away(name, f"{int(unique, 16) + 1:032x}", suffix)
            self.disk.remove_tree(moved)
        self.disk.rename(f"{self.path}/{name}", moved)
        return moved

    def discard(self, name: str, unique: str, due_ms: int) -> None:
        """The log of that name is deleted: renamed now, if it has a directory, and removed at `due_ms`. DiskError."""
        try:
            if name in self.names and self.error is None:
                self.remove_later(due_ms, self.move_away(name, unique, DELETE_SUFFIX))
        finally:
            self.changed.pop(name, None)
            self._moved_starts.pop(name, None)
            self.forget(name)

    def next_deadline_ms(self, never: int) -> int:
        """When `maintain` has something to do."""
        due = self.removals[0][0] if self.removals else never
        if self._start_offsets_due_ms is not None:
            due = min(due, self._start_offsets_due_ms)
        if self.changed_bytes > self.checkpointed_bytes:
            due = min(due, self.checkpoint_due_ms)
        return due

    def maintain(self, now_ms: int, budget: int) -> MaintenanceSteps:
        """Remove up to `budget` files or directories, and write the checkpoints that are due. DiskError."""
        # Removals first: where the disk is full, they make the room that the checkpoints need.
        if paths := [path for due_ms, path in self.removals[:budget] if due_ms <= now_ms]:
            del self.removals[: len(paths)]
            again_ms = now_ms + RETRY_MS  # if there is no descriptor to list a directory
            try:
                yield from in_worker(self.path, self._removing(paths))
                again_ms = 0
            finally:
                for path in list(paths):
                    self.remove_later(again_ms, path)
        if self._start_offsets_due_ms is not None and self._start_offsets_due_ms <= now_ms:
            # A full disk must neither lose this nor make it spin.
            self._start_offsets_due_ms = now_ms + RETRY_MS
            yield from self.write_start_offsets()
        if self._stale_names:
            yield from self.write_checkpoints()

    def _removing(self, paths: list[str]) -> Steps[None]:
        """The worker's job, a file a step. It ends at a directory with many files, and leaves the rest in `paths`."""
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
        """Remove a file or directory that nothing uses any more."""
        insort(self.removals, (due_ms, path), key=itemgetter(0))

    def write_start_offsets(self) -> MaintenanceSteps:
        """Write the log start offsets, and let the logs drop the files below them. Raises DiskError."""
        moved, full = self._moved_starts.copy(), None
        try:
            yield from self.log_start_offsets.write()
        except DiskFullError as error:  # what the logs drop makes room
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
        """Where the oldest file of a log begins."""
        files = self.disk.listdir(f"{self.path}/{name}")
        stems = [file.removesuffix(".log") for file in files if file.endswith(".log")]
        return min((int(stem) for stem in stems if stem.isdecimal()), default=0)

    def release_lock(self) -> None:
        """Let other processes have the directory. Idempotent."""
        if self._lock is not None:
            self._lock.release()
            self._lock = None

    def stat_log(self, name: str) -> Steps[tuple[int, int]]:
        """(ms of the oldest segment's last write, bytes of all) of a log that need not be loaded. DiskError."""
        path, found = f"{self.path}/{name}", {}
        with suppress(MissingFileError):
            for file in self.disk.scandir(path) if name in self.names else ():
                if file.endswith(".log"):
                    with suppress(MissingFileError):  # deleted during a pause
                        found[file] = self.disk.stat(f"{path}/{file}")
                yield
        return (found[min(found)].modified_ms if found else 0), sum(entry.size for entry in found.values())


def log_name_of_future(directory: str) -> str:
    """The log whose copy is in `directory`."""
    return directory.rpartition(".")[0]
