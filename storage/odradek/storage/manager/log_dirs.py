"""Opens, deletes, moves and describes the logs in all log directories of a node, like Kafka's LogManager.

A directory that could not be opened at the start may hold any partition. While there is one, a partition that no other
directory has is offline rather than created empty elsewhere, unless the caller knows that it is new.

The cost per partition is small: a start lists each directory once, and opening a log makes one object.

Invariants: there is one log object per topic and partition. A log of another topic id is moved aside before one with
the new id is loaded, so a recreated topic never sees old records. Source: Kafka's LogManager; KIP-112.
"""

from __future__ import annotations

import itertools
import logging
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from functools import partial
from math import ceil
from typing import Final, NamedTuple

from odradek.common.slices import Steps, finish, in_order
from odradek.proto.topic_ids import is_temporary
from odradek.storage.directory.checkpoints import PARTITION_METADATA, decode_partition_metadata
from odradek.storage.directory.folder_names import STRAY_SUFFIX, log_name_of_future
from odradek.storage.directory.log_dir import MOVED, LogDirectory
from odradek.storage.disk.flusher import FlusherFactory, ThreadFlusher
from odradek.storage.disk.lost_cache import note_boot
from odradek.storage.disk.maintenance_steps import do_now
from odradek.storage.disk.port import Disk, DiskError, DiskFullError, DiskLockedError
from odradek.storage.disk.worker import Post
from odradek.storage.limits import DEFAULT_LIMITS, StorageLimits
from odradek.storage.log_config import LogConfig
from odradek.storage.manager.clean_stop import close_directory
from odradek.storage.manager.deleted_topics import DeletedTopics
from odradek.storage.manager.future_log import FutureLog
from odradek.storage.manager.log_schedule import LogSchedule
from odradek.storage.partition.partition_log import PartitionLog

log = logging.getLogger(__name__)

_REMOVAL_STEP_MS: Final = 250


class DescribedDir(NamedTuple):
    """One log directory in a DescribeLogDirs response, with `(topic, partition, bytes)` for each of its logs.

    `futures` are the logs that are being moved here: `(topic, partition, bytes, offset lag)`.
    """

    path: str
    online: bool
    total_bytes: int
    usable_bytes: int
    partitions: list[tuple[str, int, int]]
    futures: Sequence[tuple[str, int, int, int]] = ()


class LogDirs:
    """Manages all log directories of a node and the logs in them. All calls come from the loop thread.

    `post` runs a callable on that thread soon. `on_log_dir_failure` is called once for a directory that fails.
    """

    def __init__(
        self,
        disk: Disk,
        paths: Sequence[str],
        post: Post,
        *,
        flusher: FlusherFactory = ThreadFlusher,
        limits: StorageLimits = DEFAULT_LIMITS,
        on_log_dir_failure: Callable[[LogDirectory, DiskError], None] | None = None,
        retention_check_interval_ms: int = 300_000,
        producer_expiration_ms: int = 86_400_000,
    ) -> None:
        assert paths, "a node without a log directory"
        self._disk = disk
        self._on_log_dir_failure = on_log_dir_failure
        self.find: Callable[[str, int], PartitionLog | None] | None = None
        """A callback that opens a log found on disk, with its topic id and config, or returns None if it is unknown."""
        self._logs: dict[tuple[str, int], PartitionLog] = {}
        self._futures: dict[tuple[str, int], FutureLog] = {}
        self.dirs: list[LogDirectory] = []
        self.deleted_topics = DeletedTopics(self.dirs)
        self.schedule = LogSchedule(self.dirs, self._find_by_name)
        self._scheduler = self.schedule.add  # one bound method for all logs
        self.dirs += [LogDirectory(disk, path, post, flusher, limits, self._failed) for path in paths]
        for log_dir in self.dirs:
            log_dir.retention_check_interval_ms = retention_check_interval_ms
            log_dir.producer_expiration_ms = producer_expiration_ms

    # start and stop

    def start(self, now_ms: int) -> None:
        """Lock and open the directories. A broken one goes offline. Raises DiskLockedError if one is in use."""
        for log_dir in self.dirs:
            try:
                log_dir.open(now_ms)
                self.deleted_topics.read(log_dir)
            except DiskLockedError:
                self.release_locks()
                raise
            except DiskError as error:
                log_dir.is_unknown = True
                log_dir.fail(error)
        for log_dir in self.dirs:
            self._settle_moves(log_dir, now_ms)
        self.schedule.start(now_ms)

    def _settle_moves(self, log_dir: LogDirectory, now_ms: int) -> None:
        """Finish the moves that the last process left: a complete copy becomes the log if the old log is gone."""
        try:
            for directory in log_dir.moved:
                name = log_name_of_future(directory)
                if any(name in other.names for other in self.dirs):
                    log_dir.discard_future(directory, now_ms)
                elif not any(other.is_unknown for other in self.dirs):
                    log.info(
                        "%s: the move to %s was complete when the last process ended", name, log_dir.path
                    )
                    log_dir.promote_future(directory)
                    finish(_sync_move(name, log_dir, log_dir))
                # Otherwise the log may be in the directory that cannot be read now: a later start decides.
            for other in self.dirs:
                for name in sorted(log_dir.names & other.names) if other is not log_dir else ():
                    # The copy had become the log, and a power cut or disk failure undid the renaming of the old one.
                    _drop_if_moved(name, log_dir, other, now_ms)
        except DiskError as error:
            log_dir.fail(error)

    def enable_journals(self, random_bytes: Callable[[int], bytes]) -> None:
        """Let small appends become durable through the journals."""
        for log_dir in self.dirs:
            log_dir.journal.enable(random_bytes)

    def release_locks(self) -> None:
        """Unlock the directories without closing anything, after a start that failed."""
        for log_dir in self.dirs:
            log_dir.release_lock()

    def close(self) -> None:
        """Flush and close every log, and write each directory's clean shutdown marker."""
        for future in self._futures.values():
            future.stop()
        self._futures.clear()
        for log_dir in self.dirs:
            try:
                close_directory(log_dir, self.logs_in(log_dir))
            except DiskFullError as error:
                log.warning("%s was not closed cleanly: %s", log_dir.path, error)
            except DiskError as error:
                log_dir.fail(error)
            log_dir.release_lock()
        self._logs.clear()
        self.schedule.clear()

    def _failed(self, log_dir: LogDirectory, error: DiskError) -> None:
        log.error("log directory %s is offline: %s", log_dir.path, error)
        for key, future in list(self._futures.items()):
            if log_dir is future.target or log_dir is future.source.log_dir:
                del self._futures[key]
                future.stop()
        if self._on_log_dir_failure is not None:
            self._on_log_dir_failure(log_dir, error)

    # logs

    def __len__(self) -> int:
        return len(self._logs)

    def get(self, topic: str, partition: int) -> PartitionLog | None:
        """The log, if it was opened."""
        return self._logs.get((topic, partition))

    def on_disk(self) -> Iterator[tuple[str, int]]:
        """Topic and partition of every log that has a directory, opened or not."""
        return (_key(name) for log_dir in self.dirs if log_dir.error is None for name in list(log_dir.names))

    def may_be_of(self, topic: str, partition: int, topic_id: bytes) -> bool:
        """Whether a folder of this log has this topic id, or none."""
        name = f"{topic}-{partition}"
        return any(name in one.names and not _is_of_other_topic(one, name, topic_id) for one in self.dirs)

    def is_disposable(self, topic: str, partition: int) -> bool:
        """Whether a log is of a temporary topic (`proto/topic_ids`), or a power cut has left it no id and no record."""
        name = f"{topic}-{partition}"
        if (log_dir := self._log_dir_of(name)) is None or log_dir.error is not None:
            return False
        if (topic_id := _topic_id_in(log_dir, name)) is not None:
            return is_temporary(topic_id)
        with suppress(DiskError):
            return finish(log_dir.size_of(name)) == 0
        return False

    def where(
        self, topic: str, partition: int, topic_id: bytes | None = None, may_be_unmounted: bool = False
    ) -> tuple[str, bool] | None:
        """Return the path of a log's log directory and whether the log has files there, or None for an unknown log.

        A folder of another topic id does not count if the log `may_be_unmounted`, or a directory could not be listed.
        """
        found = self._logs.get((topic, partition))
        if found is not None:
            return found.log_dir.path, not found.is_blank
        name = f"{topic}-{partition}"
        log_dir = self._log_dir_of(name, topic_id)
        may_be_elsewhere = may_be_unmounted or any(one.is_unknown for one in self.dirs)
        if log_dir is None or (topic_id and may_be_elsewhere and _is_of_other_topic(log_dir, name, topic_id)):
            return None
        return log_dir.path, True

    def logs_in(self, log_dir: LogDirectory) -> list[PartitionLog]:
        return [entry for entry in self._logs.values() if entry.log_dir is log_dir]

    def open(
        self,
        topic: str,
        partition: int,
        topic_id: bytes,
        config: LogConfig,
        path: str | None = None,
        *,
        is_new: bool = False,
    ) -> PartitionLog:
        """Return the log of a partition, existing or new. It is loaded at its first use.

        A new log goes to the log directory `path`, or to the one with the fewest logs. An open log with the same name
        and another topic id is deleted. While a directory could not be listed, a log that is not found is offline,
        because it may be there, unless `is_new` says that the partition never had records on this node.
        """
        key = (topic, partition)
        found = self._logs.get(key)
        if found is not None:
            if found.topic_id == topic_id:
                return found
            self.delete(topic, partition, 0)
        name = f"{topic}-{partition}"
        log_dir = self._log_dir_of(name, topic_id)
        unknown = None if is_new else next((one for one in self.dirs if one.is_unknown), None)
        if log_dir is None or (
            unknown and log_dir.path != path and _is_of_other_topic(log_dir, name, topic_id)
        ):
            log_dir = unknown or self._choose(path)
        opened = PartitionLog(log_dir, topic, partition, topic_id, config, self._scheduler)
        log_dir.log_count += 1
        self._logs[key] = opened
        return opened

    def _log_dir_of(self, name: str, topic_id: bytes | None = None) -> LogDirectory | None:
        """Return the log directory that has the log, or None.

        Of several, pick the online one with the most bytes, but avoid one whose log is not of the topic `topic_id`.
        """
        if self.deleted_topics.inherited:
            self.deleted_topics.discard(name)
        found_in = [log_dir for log_dir in self.dirs if name in log_dir.names]
        if len(found_in) < 2:
            return found_in[0] if found_in else None
        sizes = {}
        for log_dir in found_in:
            try:
                sizes[log_dir] = -1 if log_dir.error is not None else finish(log_dir.size_of(name))
            except DiskError as error:
                log_dir.fail(error)
                sizes[log_dir] = -1
        ids = {log_dir: _topic_id_in(log_dir, name) for log_dir in found_in}
        fitting = [log_dir for log_dir in found_in if topic_id and ids[log_dir] in (topic_id, None)]
        chosen = max(fitting or found_in, key=lambda log_dir: sizes[log_dir])
        paths = ", ".join(f"{log_dir.path} ({sizes[log_dir]} bytes)" for log_dir in found_in)
        log.error("%s is in several log directories, %s: the one in %s is used", name, paths, chosen.path)
        for other, other_id in ids.items():
            if other is not chosen and other_id and ids[chosen] in (other_id, topic_id or other_id):
                _set_aside(other, name, other_id)
        return chosen

    def _choose(self, path: str | None) -> LogDirectory:
        for log_dir in self.dirs:
            if log_dir.path == path:
                return log_dir
        online = [log_dir for log_dir in self.dirs if log_dir.error is None]
        return min(online or self.dirs, key=lambda log_dir: (log_dir.writability.is_full, log_dir.log_count))

    def last_high_watermark(self, topic: str, partition: int) -> int:
        """Return a log's checkpointed high watermark without loading it: -1 if unknown, 0 if it was never written."""
        name = f"{topic}-{partition}"
        is_known = True
        for log_dir in self.dirs:
            if name in log_dir.names:
                return log_dir.high_watermarks.get(name, -1)
            is_known &= not log_dir.is_unknown
        return 0 if is_known else -1

    def last_plain_offsets(self, topic: str, partition: int) -> range | None:
        """Return `plain_offsets` of a log that is not loaded, if it has no files or the last stop has noted them."""
        name = f"{topic}-{partition}"
        for log_dir in self.dirs:
            if log_dir.error is None and log_dir.last_stop.is_plain(name) and name in log_dir.recovery_points:
                return range(log_dir.log_start_offsets.get(name, 0), log_dir.recovery_points[name])
        return range(0) if self.is_absent(topic, partition) and not self.is_lost(topic, partition) else None

    @property
    def have_lost_writes(self) -> bool:
        """Whether any log directory may have lost unsynced writes before this start, in a reboot or a failed fsync."""
        return any(log_dir.last_stop.has_lost_writes for log_dir in self.dirs)

    def may_lack_records(self, topic: str, partition: int) -> bool:
        """Whether a log may have lost its last records, or all of them, in a reboot or a failed fsync."""
        name = f"{topic}-{partition}"
        found_in = [log_dir for log_dir in self.dirs if name in log_dir.names]
        if found_in:
            return any(name in log_dir.last_stop.shortened for log_dir in found_in)
        return any(log_dir.last_stop.has_lost_names for log_dir in self.dirs)

    def is_lost(self, topic: str, partition: int) -> bool:
        """Whether a checkpoint file names the partition's log, but no log directory has it."""
        name = f"{topic}-{partition}"
        return any(name in log_dir.lost_names for log_dir in self.dirs) and self._log_dir_of(name) is None

    def is_absent(self, topic: str, partition: int) -> bool:
        """Whether all log directories were listed, and none has the partition's log."""
        return not any(log_dir.is_unknown or f"{topic}-{partition}" in log_dir.names for log_dir in self.dirs)

    def on_losses_known(self) -> None:
        """Record that the controller was told of the lost unsynced writes, so the next start does not report them."""
        for log_dir in self.dirs:
            if log_dir.last_stop.has_lost_writes and log_dir.error is None:
                try:
                    note_boot(self._disk, log_dir.path)
                except DiskError as error:
                    log_dir.fail(error)

    def delete(self, topic: str, partition: int, now_ms: int = 0) -> None:
        """Delete a partition's log: its directory is renamed now, and removed after `file.delete.delay.ms`."""
        found = self._logs.pop((topic, partition), None)
        self.cancel_move(topic, partition)
        name = f"{topic}-{partition}"
        log_dir = found.log_dir if found is not None else self._log_dir_of(name)
        if log_dir is None:
            return
        unique = "0" * 32
        delay_ms = 60_000
        if found is not None:
            found.release()
            self.schedule.forget(found)
            log_dir.log_count -= 1
            unique = found.topic_id.hex()
            delay_ms = found.config.file_delete_delay_ms
        try:
            log_dir.discard(name, unique, _removal_ms(now_ms, delay_ms))
        except DiskError as error:
            log_dir.fail(error)

    def describe(self, wanted: Collection[tuple[str, int]] | None = None) -> Steps[list[DescribedDir]]:
        """Describe every directory with the `wanted` logs (None: all), including logs on disk that were not opened."""
        described = []
        for log_dir in self.dirs:
            try:
                described.append((yield from self._describe(log_dir, wanted)))
            except DiskError as error:
                log_dir.fail(error)
                described.append(DescribedDir(log_dir.path, False, -1, -1, []))
        return described

    def _describe(
        self, log_dir: LogDirectory, wanted: Collection[tuple[str, int]] | None
    ) -> Steps[DescribedDir]:
        if log_dir.error is not None:
            return DescribedDir(log_dir.path, False, -1, -1, [])
        # A call to a disk that hangs could block the event loop.
        total, usable = self._disk.space(log_dir.path) if log_dir.responds else (-1, -1)
        keys = (
            wanted
            if wanted is not None
            else itertools.chain(map(_key, list(log_dir.names)), list(self._logs))
        )
        partitions, futures = [], []
        for key, _ in itertools.groupby((yield from in_order(keys))):
            entry, name = self._logs.get(key), f"{key[0]}-{key[1]}"
            if entry is not None and entry.log_dir is log_dir:
                partitions.append((*key, (yield from entry.size_steps())))
            elif name in log_dir.names:
                partitions.append((*key, (yield from log_dir.size_of(name))))
            future = self._futures.get(key)
            if future is not None and future.target is log_dir:
                futures.append((*key, future.size_bytes, future.offset_lag()))
            yield
        return DescribedDir(log_dir.path, True, total, usable, partitions, futures)

    # moves

    def future(self, topic: str, partition: int) -> FutureLog | None:
        """Return the future log of a partition that is being moved, or None."""
        return self._futures.get((topic, partition))

    def begin_move(self, source: PartitionLog, target: LogDirectory, unique: str) -> FutureLog:
        """Create the future log for a move to another log directory. The caller fills it, then calls `finish_move`.

        A log can have only one move at a time.
        """
        key = (source.topic, source.partition)
        assert key not in self._futures, f"{source.name} is being moved"
        assert target is not source.log_dir, f"{source.name} is in {target.path}"
        future = self._futures[key] = FutureLog(source, target, unique)
        return future

    def cancel_move(self, topic: str, partition: int) -> None:
        """Give up a move, if there is one, and remove what was copied."""
        future = self._futures.pop((topic, partition), None)
        if future is not None:
            try:
                future.give_up()
            except DiskError as error:
                future.target.fail(error)

    def relocate_blank(self, source: PartitionLog, target: LogDirectory) -> PartitionLog:
        """Assign a log without files to another directory, and return the log object that replaces it."""
        assert source.is_blank, f"{source.name} is on disk in {source.log_dir.path}"
        self.cancel_move(source.topic, source.partition)
        source.release()
        return self._replace(source, target)

    def _replace(self, source: PartitionLog, target: LogDirectory) -> PartitionLog:
        self.schedule.forget(source)
        source.log_dir.log_count -= 1
        target.log_count += 1
        placed = PartitionLog(
            target, source.topic, source.partition, source.topic_id, source.config, self._scheduler
        )
        self._logs[source.topic, source.partition] = placed
        return placed

    def finish_move(self, future: FutureLog, now_ms: int) -> Steps[PartitionLog | None]:
        """Swap a log for its future log, and return the new log object, or None if the copy must catch up again.

        Appends wait from now until the swap is durable, so after a crash both folders hold the same records.

        Raises SourceGoneError or DiskError. The failed directory is then offline; a full target only cancels the move.
        """
        source, target = future.source, future.target
        key, name, log_dir = (source.topic, source.partition), source.name, source.log_dir
        future.hold = source.hold_appends()
        try:
            if not (yield from future.complete()):
                return None
            target.refuse_taken_folder(name, source.topic_id)
        except DiskError as error:
            self.on_move_failed(future, error)
            raise
        finally:
            future.hold.end()
        self._futures.pop(key)
        future.stop()
        damaged_offset = source.damaged_offset
        source.release()
        try:
            delay_ms = source.config.file_delete_delay_ms
            log_dir.discard(name, source.topic_id.hex(), now_ms + delay_ms, is_moved=True)
        except DiskError as error:
            log_dir.fail(error)  # the next start sees whether the old log or the copy counts
            raise
        try:
            target.promote_future(future.directory)
        except DiskError as error:
            target.fail(error)
        target.last_stop.clean_names.add(name)
        moved = self._replace(source, target)
        if (local := moved.load(now_ms)) is not None:
            local.require(partial(_sync_move, name, log_dir, target))
            if damaged_offset >= 0:
                local.note_loss(damaged_offset)  # the load checks nothing
        return moved

    def on_move_failed(self, future: FutureLog, error: DiskError) -> None:
        """Give up a move after a disk error. The directory at fault goes offline, unless it is only full."""
        if not isinstance(error, DiskFullError):
            at_target = error.path == future.target.path or error.path.startswith(f"{future.target.path}/")
            (future.target if at_target else future.source.log_dir).fail(error)
        if not future.is_over:
            self.cancel_move(future.source.topic, future.source.partition)

    # maintenance

    def run_maintenance(self, now_ms: int) -> None:
        """Run all due maintenance without a pause, for a program that serves no requests meanwhile."""
        do_now(self.schedule.maintain(now_ms))

    def _find_by_name(self, name: str) -> PartitionLog | None:
        key = _key(name)
        return self._logs.get(key) or (self.find(*key) if self.find else None)


def _sync_move(name: str, source: LogDirectory, target: LogDirectory) -> Steps[None]:
    """Make the renaming of both folders of a moved log durable, and remove the copy's mark. Raises DiskError."""
    yield from target.sync_folder(target.path)
    try:
        yield from source.sync_folder(source.path)
    except DiskError as error:
        source.fail(error)
    else:
        target.disk.remove(f"{target.path}/{name}/{MOVED}")


def _drop_if_moved(name: str, source: LogDirectory, target: LogDirectory, now_ms: int) -> None:
    """Drop the log in `source` if `target` has its marked copy, which ends no earlier. Raises DiskError.

    Their sizes do not tell, because the copy may have been trimmed since it became the log.
    """

    def end_in(log_dir: LogDirectory) -> tuple[str, int]:
        files = finish(log_dir.stat_segments(name))
        return max(
            ((file, one.size) for file, one in files.items() if file.endswith(".log")), default=("", 0)
        )

    try:
        if source.error or target.error or not target.disk.exists(f"{target.path}/{name}/{MOVED}"):
            return
        topic_id, old_end, new_end = _topic_id_in(target, name), end_in(source), end_in(target)
    except DiskError:
        return
    if topic_id is None or topic_id != _topic_id_in(source, name) or new_end < old_end:
        return
    if new_end == old_end:
        source.discard(name, topic_id.hex(), now_ms)
    else:  # the mark may be stale, so the operator decides
        _set_aside(source, name, topic_id)
    if name not in source.names:
        finish(_sync_move(name, source, target))


def _key(name: str) -> tuple[str, int]:
    topic, _, partition = name.rpartition("-")
    return topic, int(partition)


def _topic_id_in(log_dir: LogDirectory, name: str) -> bytes | None:
    """Return the topic id in the folder of the log `name`, or None if it cannot be read."""
    if log_dir.error is None:
        with suppress(DiskError):
            return decode_partition_metadata(log_dir.disk.read(f"{log_dir.path}/{name}/{PARTITION_METADATA}"))
    return None


def _is_of_other_topic(log_dir: LogDirectory, name: str, topic_id: bytes) -> bool:
    return _topic_id_in(log_dir, name) not in (topic_id, None)


def _set_aside(unused: LogDirectory, name: str, topic_id: bytes) -> None:
    """Rename an unused copy of a log, which could be the larger one after retention."""
    try:
        log.warning("the unused copy is kept as %s", unused.move_away(name, topic_id.hex(), STRAY_SUFFIX))
        unused.forget(name)
    except DiskError as error:
        log.warning("the unused copy of %s in %s stays: %s", name, unused.path, error)


def _removal_ms(now_ms: int, delay_ms: int) -> int:
    """Return when a deleted log is removed. That is rounded up, so that one job of the worker removes many logs."""
    due_ms = now_ms + delay_ms
    if not delay_ms:
        return due_ms
    return ceil(due_ms / _REMOVAL_STEP_MS) * _REMOVAL_STEP_MS
