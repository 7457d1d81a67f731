"""Shuts a log directory down cleanly: syncs the records, removes the journal, writes checkpoints and a shutdown marker.

A clean close writes a log's indexes, producer snapshot and epochs, which takes many seconds for thousands of logs. So
when many have changed, only those with the most new bytes get these files. The marker, `.kafka_cleanshutdown`, names
the others, which are recovered at their first use. A second line for each says that it is synced, so that a reboot does
not count as a loss of records. The marker also names the queues whose messages the next start can count without
loading their logs.

The shutdown must be quick, because container runtimes kill a process after about 10 s.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from odradek.storage.directory.checkpoints import CLEAN_SHUTDOWN
from odradek.storage.directory.log_dir import PLAIN, SYNCED, LogDirectory
from odradek.storage.disk.failed_sync import clear_failed_sync
from odradek.storage.disk.maintenance_steps import do_now
from odradek.storage.disk.port import DiskFullError, DiskSyncError, replace_file
from odradek.storage.manager.log_schedule import MANY_LOGS
from odradek.storage.partition import saving
from odradek.storage.partition.partition_log import PartitionLog

_CLEAN_LOGS_MAX: Final = 400


def close_directory(log_dir: LogDirectory, logs: Sequence[PartitionLog]) -> None:
    """Flush and close a directory's logs. Raises DiskError. A full disk flushes them, but writes no shutdown marker."""
    log_dir.worker.close()
    log_dir.syncs.close()
    log_dir.backlog.clear()
    loaded = {log: local for log in logs if log.is_loaded and (local := log.load()) is not None}
    plain = _plain_lines(log_dir, loaded)
    changed = {log for log in loaded if saving.is_changed(log)}
    left = set()
    if len(changed) > MANY_LOGS:
        slow = [log for log in loaded if log in changed and not saving.is_quick_to_recover(log)]
        slow.sort(key=lambda log: log.producers.unsaved_bytes)
        left = changed.difference(slow[-_CLEAN_LOGS_MAX:])
    unsynced = (changed - left).union(log for log, local in loaded.items() if local.needs_flush)
    full: DiskFullError | None = None
    try:
        # Sync the whole volume instead of many logs: most of it here, and their last files below.
        is_together = len(unsynced) > MANY_LOGS and log_dir.disk.sync_volume(log_dir.path)
        for log in loaded:
            try:
                saving.close(log, submit=not is_together, clean=log not in left)
            except DiskFullError as error:
                full = full or error
    finally:
        log_dir.flusher.close()
    if log_dir.error is not None:
        return
    if log_dir.flusher.failed:  # perhaps in the worker, which reports nothing now
        raise DiskSyncError(log_dir.path, "a sync has failed")
    if is_together:
        log_dir.disk.sync_volume(log_dir.path)
    log_dir.journal.empty()
    if full is not None:
        raise full
    for log, local in loaded.items():
        if local.has_directory or log.name in log_dir.lost_names:
            saving.record_offsets(log, local.end_offset)
    do_now(log_dir.write_checkpoints())
    if not log_dir.last_stop.suspects:
        clear_failed_sync(log_dir.disk, log_dir.path)
        # A log that was not loaded since its process was killed may still have a torn tail.
        unchecked = (
            log_dir.names - log_dir.last_stop.clean_names - {log.name for log in loaded if log not in left}
        )
        synced = [name + SYNCED for name in log_dir.last_stop.synced_names.union(log.name for log in left)]
        lines = sorted([log_dir.fingerprint(), *unchecked, *synced, *plain])
        replace_file(log_dir.disk, f"{log_dir.path}/{CLEAN_SHUTDOWN}", "\n".join(lines).encode())


def _plain_lines(log_dir: LogDirectory, loaded: Iterable[PartitionLog]) -> list[str]:
    """Return the marker's lines for the logs of plain records, also for those that this process has not touched."""
    names = set(filter(log_dir.last_stop.is_plain, log_dir.last_stop.plain_names))
    for log in loaded:
        offsets = log.plain_offsets()
        if offsets is not None and offsets.stop == log.offsets.log_end:
            names.add(log.name)
    return [name + PLAIN for name in names]
