"""The journal of a log directory, through which a round of group commit needs one sync for any number of logs.

A small append goes to its segment as usual, and a copy goes to the journal. The flusher then syncs the journal instead
of the segment. The journal's file is filled with zeros a little ahead, so most syncs change no metadata. A large append
is not copied: the flusher syncs its segment. Only a start reads the journal (`journal_replay`).

A *checkpoint* syncs the segments that a journal file covers, and then removes the file. It runs in the background once
a minute, and when the file or the disk is full. If the next file is full before that has ended, appends sync their
segments.

Invariants:
1. Each byte below a log's flushed offset is synced in its segment or in the journal. An entry at position 0 also stands
   for the segment's name, and at offset 0 for the log's folder and `partition.metadata`, which a replay can create.
2. A journal file is removed only after all that it covers is synced, and after all older files are durably gone.
3. A segment with entries is only appended to. Truncation, retention, compaction and a move first call `release`, which
   syncs the log and durably revokes its entries. So a replay neither brings records back nor overwrites newer ones.
4. An entry never lies over old bytes that a power cut could bring back. After a truncation a log takes no append
   until it has been synced (`LocalLog`). A deleted log's name is used again only when the revocation and the renaming
   of its folder are durable.
5. After a failed write or sync in the directory, no journal file is removed until the next start has replayed it. The
   kernel reports such a failure once, so a sync counts only when the other running syncs of its file have ended.
6. The journal needs no free space. On a full disk it syncs all that it covers, removes its files, and stays unused
   until the next checkpoint. A clean stop removes them in the same way, so the logs are then complete without it.

The write to the segment does not wait in memory until the checkpoint. That would save only a few percent of a message's
CPU time, and a full disk would show only after the acknowledgement. Filling the segments with zeros cannot replace the
journal: each would still need its own sync, and Kafka's `DumpLogSegments` fails at the zeros.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Final, Protocol

from odradek.common.slices import Steps, finish
from odradek.proto.kafka.schema import Buffer
from odradek.storage.directory.checkpoints import PARTITION_METADATA
from odradek.storage.directory.journal_format import (
    ENTRY,
    MARKER_BYTES,
    encode_frame,
    encode_revocation,
    file_name,
    tag_of,
)
from odradek.storage.directory.partition_offsets import PartitionOffsets
from odradek.storage.disk.flusher import Flusher, OnFailure, PathSync
from odradek.storage.disk.port import Disk, DiskError, DiskFullError, DiskSyncError, File, error_of_sync
from odradek.storage.disk.sync_queue import SyncQueue
from odradek.storage.disk.worker import Worker
from odradek.storage.limits import StorageLimits
from odradek.storage.segment.segment import segment_name
from odradek.storage.segment.segments import Segments

FOLDER: Final = -1
"""Stands for a log's folder and `partition.metadata` among the base offsets of the segments to sync."""
MANY_SYNCS: Final = 64
"""Above this many logs, a caller that blocks syncs the whole volume instead."""
_ZEROS_MIN: Final = 4096
_ZEROS_MAX: Final = 256 * 1024
"""A journal file doubles in size when it needs room, by at most this many zeros beyond the new frame."""
_pack_entry: Final = ENTRY.pack


class ReportedLog(Protocol):
    """What a report needs of a `LocalLog`, whose module imports this one."""

    offsets: PartitionOffsets
    segments: Segments
    on_flush: Callable[[], None] | None


Report = tuple[ReportedLog, int, int]
"""A log, and the end offset and generation to report to it."""
_Covered = dict[str, dict[int, int]]
"""For each log with entries: the base offsets of their segments, each with the number of its newest frame."""


class Journal:
    """Writes the journal of the log directory at `path`, and runs its checkpoints. Methods may raise DiskError."""

    def __init__(
        self,
        disk: Disk,
        path: str,
        flusher: Flusher,
        syncs: SyncQueue,
        worker: Worker,
        limits: StorageLimits,
        on_failure: OnFailure,
    ) -> None:
        self._disk = disk
        self._path = path
        self._directory = PathSync(disk, path, is_directory=True)
        self._flusher = flusher
        self._syncs = syncs
        self._worker = worker
        self._file_bytes = limits.journal_file_bytes
        self._write_bytes = limits.journal_write_bytes
        self._on_failure = on_failure
        self._marker = b""
        self.is_failed = False
        self._is_paused = False
        self._is_due = False
        self._paths: list[str] = []
        """The journal's files, oldest first: one that is being checkpointed, one that is written, or both."""
        self._file: File | None = None
        self._position = 0
        self._room = 0
        self._entries = bytearray()
        """The entries of the next frame, which is written when the flusher begins a round."""
        self._frame = 1
        self._synced_frame = 0
        self._waiting: deque[tuple[int, list[Report]]] = deque()
        """The logs that wait for nothing but a frame, with its number. The flusher knows only the journal."""
        self._reports: list[Report] = []  # those of the next frame
        self._covered: _Covered = {}
        self._checkpointed: _Covered | None = None
        """What the older file covers, while its checkpoint runs."""
        self._vacated: dict[str, object] = {}
        """The names of deleted logs whose deletion is not durable yet, each with a token of that deletion."""

    def enable(self, random_bytes: Callable[[int], bytes]) -> None:
        """Accept entries from now on. Idempotent."""
        if self._file_bytes and not self._marker:
            self._marker = random_bytes(MARKER_BYTES)
            self._flusher.before_round = self._write

    def on_directory_failed(self) -> None:
        self.is_failed = True
        self._waiting.clear()

    # appending

    def add(
        self, name: str, topic_id: bytes, base_offset: int, position: int, data: Buffer, report: Report | None
    ) -> File | None:
        """Copy bytes that were written to a segment. Returns the file to sync for them, or None to sync the segment.

        If they are copied, the `report` is made when they and all earlier submissions are durable."""
        size = len(data)
        if size > self._write_bytes or (len(self._entries) >= self._room and not self._begin_file()):
            return None
        key = name.encode()
        entries = self._entries
        frame = self._frame
        file = self._file
        is_first = not entries
        if is_first:
            self._reports = []
            self._waiting.append((frame, self._reports))
        entries += _pack_entry(topic_id, base_offset, position, size, len(key))
        entries += key
        entries += data
        try:
            self._covered[name][base_offset] = frame
        except KeyError:
            self._covered[name] = {base_offset: frame}
        if not position:
            self._covered[name][FOLDER] = frame
        if report is not None:
            self._reports.append(report)
        if is_first and file is not None:
            self._flusher.submit(self, frame, 0, file)
        return file

    def on_flushed(self, end_offset: int, generation: int) -> None:
        """Called by the flusher when the frames up to the number `end_offset` are synced."""
        if end_offset > self._synced_frame:
            self._synced_frame = end_offset
        reports: list[Report] = []
        while self._waiting and self._waiting[0][0] <= end_offset:
            reports += self._waiting.popleft()[1]
        self.report(reports)

    def report(self, reports: list[Report]) -> None:
        """Advance the flushed offsets of logs after a sync of the journal or of their segments."""
        failure = None
        for log, end, generation in reports:
            if self.is_failed:
                break  # a checkpoint may have taken the error that this sync should have got
            offsets = log.offsets
            if generation != log.segments.generation or end <= offsets.durable_end:
                continue  # truncated since the submission, or reported already
            offsets.durable_end = end
            if offsets.waits_for_sync:
                offsets.acknowledgeable_end = end
            try:
                if log.on_flush is not None:
                    log.on_flush()
            except Exception as error:  # the other logs must not wait for ever
                failure = failure or error
        if failure is not None:
            raise failure

    def _begin_file(self) -> bool:
        """Begin a new file, and checkpoint the full one. Returns False if the journal cannot take entries now."""
        if self._file is not None and self._checkpointed is None:
            self.checkpoint()
        if self._file is not None or self._is_paused or not self._marker:
            return False
        try:
            self._open()
        except DiskFullError:
            self._is_paused = True
        return not self._is_paused

    def _open(self) -> File:
        if self._file is None:
            path = f"{self._path}/{file_name(self._marker, self._frame)}"
            self._disk.open(tag_of(path), create=True).close()
            self._file = self._disk.open(path, create=True)
            self._paths.append(path)
            self._position = 0
            self._room = self._file_bytes
            self._flusher.submit(self, 0, 0, self._directory)
        return self._file

    def _write(self, *, even_empty: bool = False) -> None:
        """Write the collected entries as one frame."""
        file = self._file
        if file is None or not (self._entries or even_empty):
            return
        frame = encode_frame(self._marker, self._frame, self._synced_frame, self._entries)
        end = self._position + len(frame)
        try:
            if end > file.size:
                ahead = min(max(end, _ZEROS_MIN), _ZEROS_MAX)
                file.append((bytes(end - file.size + ahead - (end + ahead) % _ZEROS_MIN),))
            file.pwrite(self._position, frame)
        except DiskFullError:
            self.empty()
            return
        self._position = end
        self._room = self._file_bytes - end
        self._frame += 1
        self._entries = bytearray()
        self._reports = []  # or an idle journal would keep deleted logs in memory

    def _write_and_submit(self) -> None:
        """Write a frame now, even without entries, and have it synced with the next round."""
        if (file := self._file) is not None:
            self._write(even_empty=True)
            self._flusher.submit(self, self._frame - 1, 0, file)

    # checkpoints

    def checkpoint(self) -> None:
        """End the current file, and begin to sync what it covers. If a checkpoint is running, do so after it."""
        self._is_paused = False
        self._is_due = self._checkpointed is not None
        if self._is_due:
            return
        self._write()
        if self._file is not None:
            self._close_file()
            covered = self._covered
            self._checkpointed = covered
            self._covered = {}
            self._in_worker(self._syncing(list(covered.items())), covered, self._on_logs_synced)

    def make_room(self) -> None:
        """Checkpoint the current file early, if there is one, because the disk needs its space."""
        if self._file is not None:
            self.checkpoint()

    def _on_logs_synced(self, covered: _Covered) -> None:
        # The kernel reports a failed writeback only once. If the flusher got that report, it never calls back.
        remove = partial(self._in_worker, self._removing(self._paths[0]), covered, self._on_removed)
        self._flusher.sync_then(self._directory, remove)

    def _on_removed(self, covered: _Covered) -> None:
        del self._paths[0]
        self._checkpointed = None
        if self._is_due:
            self.checkpoint()

    def _in_worker(self, job: Steps[None], covered: _Covered, then: Callable[[_Covered], None]) -> None:
        """Run a part of the checkpoint of `covered`, unless that was given up. Then call `then`."""

        def done(error: Exception | None) -> None:
            try:
                if error is not None:
                    raise error_of_sync(self._path, error)
                if covered is self._checkpointed and not self.is_failed:
                    then(covered)
            except DiskError as failure:
                self._on_failure(failure)

        if covered is self._checkpointed and not self.is_failed:
            self._worker.run(job, done)

    def _syncing(self, logs: Iterable[tuple[str, Iterable[int]]]) -> Steps[None]:
        for target in files_of(self._disk, self._path, logs):
            if self.is_failed:
                return
            try:
                self._flusher.sync_beside(target)
            except DiskSyncError:
                # At once, because a stop drops the job's result, and a second sync would succeed.
                self.is_failed = True
                raise
            yield

    def _removing(self, path: str) -> Steps[None]:
        if not self.is_failed:
            self._disk.remove(path)
            self._directory.sync()
            self._disk.remove(tag_of(path))
        yield from ()

    def _close_file(self) -> None:
        if self._file is not None:
            self._file.close()
        self._file = None
        self._room = 0

    def empty(self) -> None:
        """Sync all that the journal covers and remove its files, blocking. It is unused until the next checkpoint."""
        self._is_paused = True
        if not self._paths:
            return
        logs = [*(self._checkpointed or {}).items(), *self._covered.items()]
        try:
            if len(logs) <= MANY_SYNCS or not self._disk.sync_volume(self._path):
                finish(self._syncing(logs))
            self._check_online(files_of(self._disk, self._path, logs))
            self._close_file()
            for path in self._paths:
                finish(self._removing(path))
        except DiskFullError as error:  # which would tell the caller that nothing has changed
            raise DiskError(error.path, error.reason) from error
        self._paths = []
        self._covered = {}
        self._checkpointed = None
        self._entries = bytearray()
        self._frame += 1  # the flusher may still report the frame that was not written

    def _check_online(self, synced: Iterable[PathSync]) -> None:
        """Raise if a sync has failed, also one in another thread that took the error of a file just `synced`."""
        if self._flusher.has_failed_after({target.path for target in synced}) or self.is_failed:
            raise DiskSyncError(self._path, "the journal is kept, because the directory has failed")

    # revoking

    def covers(self, name: str, below: int) -> bool:
        """Whether the journal has entries of a segment of this log that begins `below` an offset."""
        return any(FOLDER != base < below for base in self._segments(name))

    def _segments(self, name: str) -> list[int]:
        return list({**(self._checkpointed or {}).get(name, {}), **self._covered.get(name, {})})

    def release(self, names: Iterable[str]) -> Steps[None]:
        """Sync these logs, and durably revoke the entries that they have now. They may go on appending meanwhile."""
        if not (logs := {name: segments for name in names if (segments := self._segments(name))}):
            return
        self._write()
        last_frame = self._frame - 1
        yield from self._syncs.sync(*files_of(self._disk, self._path, logs.items()))
        self._revoke(logs, last_frame)
        yield from self._sync_files()
        for covered in self._covered, self._checkpointed or {}:
            for name in logs:
                if later := {base: at for base, at in covered.pop(name, {}).items() if at > last_frame}:
                    covered[name] = later

    def _revoke(self, names: Iterable[str], last_frame: int) -> None:
        if self._paths:
            try:
                self._open()
            except DiskFullError:
                self.empty()
                return
            self._entries += b"".join([encode_revocation(name, last_frame) for name in names])
            self._write_and_submit()

    def _sync_files(self) -> Steps[None]:
        frame = self._frame - 1
        files = [PathSync(self._disk, path) for path in self._paths]
        yield from self._syncs.sync(*files, self._directory)
        self._synced_frame = max(self._synced_frame, frame)  # no reports: earlier submissions may be unsynced
        self._write_and_submit()  # so that a corrupt revocation is not taken for a torn one

    def revoke_deleted(self, name: str) -> None:
        """Revoke the entries of a log whose folder is about to be renamed for good. Waits for no sync."""
        if self._segments(name):
            self._revoke([name], self._frame)
            for covered in self._covered, self._checkpointed or {}:
                covered.pop(name, None)

    def on_vacated(self, name: str) -> None:
        """Have the renaming of a deleted log's folder synced with the next round, like its revocation."""

        def on_synced() -> None:
            if self._vacated.get(name) is token:
                del self._vacated[name]

        token = object()
        self._vacated[name] = token
        self._flusher.sync_then(self._directory, on_synced)

    def is_vacating(self, name: str) -> bool:
        return name in self._vacated

    def sync_deletions(self) -> Steps[None]:
        """Make the revocations and the renamed folders of all deleted logs durable."""
        vacated = self._vacated.copy()
        yield from self._sync_files()
        self._vacated = {
            name: token for name, token in self._vacated.items() if vacated.get(name) is not token
        }


def files_of(disk: Disk, path: str, logs: Iterable[tuple[str, Iterable[int]]]) -> Iterator[PathSync]:
    """Yield what must be synced for the entries of these logs and segments. It may be iterated in any thread."""
    for name, segments in logs:
        for base in list(segments):
            if base == FOLDER:
                yield PathSync(disk, f"{path}/{name}/{PARTITION_METADATA}")
                yield PathSync(disk, f"{path}/{name}", is_directory=True)
            else:
                yield PathSync(disk, f"{path}/{name}/{segment_name(base)}.log")
    yield PathSync(disk, path, is_directory=True)
