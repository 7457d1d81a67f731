"""Replays the journal that the last process left in a log directory, before any log is listed or recovered.

It writes the entries to the segments, syncs these, and removes the journal. A crash in between is harmless, because no
log changes before the journal is durably gone. `recovery` then checks the logs as after any crash.

Bytes that a segment seems to have are written too. After a failed sync the page cache shows bytes that the disk lacks,
and the last process may have ended before it could record that failure.

A corrupt frame keeps the directory offline, because the lost frame may have revoked earlier entries.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence
from contextlib import closing, suppress
from itertools import groupby
from operator import attrgetter
from typing import Final

from odradek.storage.directory.checkpoints import (
    CLEAN_SHUTDOWN,
    PARTITION_METADATA,
    decode_partition_metadata,
    encode_partition_metadata,
)
from odradek.storage.directory.folder_names import STRAY_SUFFIX, name_aside
from odradek.storage.directory.journal import FOLDER, MANY_SYNCS, files_of
from odradek.storage.directory.journal_format import TAG_PREFIX, JournaledLog, Write, read_journal, tag_of
from odradek.storage.disk.failed_sync import has_failed_sync
from odradek.storage.disk.flusher import sync_each
from odradek.storage.disk.port import Disk, MissingFileError, write_file
from odradek.storage.segment.segment import segment_name

logger = logging.getLogger(__name__)

_RUN_BYTES: Final = 64 * 1024


def replay(disk: Disk, path: str, files: Sequence[str]) -> None:
    """Apply and remove the journal `files`, oldest first, of the log directory `path`. Raises DiskError."""
    contents = {}
    for name in files:
        file = f"{path}/{name}"
        if not name.startswith(f".{TAG_PREFIX}") or disk.exists(tag_of(file)):
            contents[file] = disk.read(file)
        else:
            logger.warning(
                "%s does not belong to the data that is now in its directory, and is removed", file
            )
    logs = read_journal(contents)
    if contents:
        disk.remove(f"{path}/{CLEAN_SHUTDOWN}")  # only a release that does not know the journal leaves both
    restored = sum(_restore_log(disk, path, name, log) for name, log in logs.items())
    if restored:
        logger.info("%s: %d bytes of records were restored from the journal", path, restored)
    if len(logs) <= MANY_SYNCS or has_failed_sync(disk, path) or not disk.sync_volume(path):
        sync_each(files_of(disk, path, ((name, _segments(log.writes)) for name, log in logs.items())))
    for name in files:
        disk.remove(f"{path}/{name}")
        disk.sync_dir(path)


def _segments(writes: list[Write]) -> list[int]:
    return [FOLDER, *sorted({write.base_offset for write in writes})]


def _restore_log(disk: Disk, path: str, name: str, log: JournaledLog) -> int:
    """Write a log's entries to its segments, and return how many bytes these lacked."""
    folder = f"{path}/{name}"
    (topic_id, writes), metadata, found = log, f"{folder}/{PARTITION_METADATA}", None
    with suppress(MissingFileError):
        found = decode_partition_metadata(disk.read(metadata))
    # Only a log's first append can precede the sync of its folder. An older folder was taken away by an operator.
    first = next((write.data for write in writes if not write.position and not write.base_offset), None)
    is_new = first is not None
    if found is not None and found != topic_id:
        if first is None:
            return 0
        # A power cut can leave any bytes in a folder that was not synced. The journal then has all acknowledged
        # records. A folder that was synced may have more, and is known by its first batch.
        if not _begins_with(disk, f"{folder}/{segment_name(0)}.log", first):
            stray = f"{path}/{name_aside(name, found.hex(), STRAY_SUFFIX)}"
            disk.remove_tree(stray)
            disk.rename(folder, stray)
            logger.warning("%s names another topic than the journal, and is kept as %s", folder, stray)
        found = None
    if found is None and is_new:
        disk.makedirs(folder)
    # Also without writes: if a power cut has undone a deletion, the topic id tells whose records these are.
    if found is None and disk.exists(folder):
        write_file(disk, metadata, encode_partition_metadata(topic_id))
    elif found and is_new:
        with closing(disk.open(metadata)) as file:
            file.pwrite(0, file.pread(0, file.size))
    restored = 0
    for base_offset, group in groupby(writes, attrgetter("base_offset")):
        with suppress(MissingFileError):  # see `_restore_segment`
            restored += _restore_segment(disk, f"{folder}/{segment_name(base_offset)}.log", list(group))
    return restored


def _begins_with(disk: Disk, path: str, data: bytes) -> bool:
    with suppress(MissingFileError), closing(disk.open(path)) as file:
        return file.pread(0, len(data)) == data
    return False


def _restore_segment(disk: Disk, path: str, writes: list[Write]) -> int:
    """Write the entries of one segment, adjacent ones together, and return how many bytes it lacked.

    An entry past the end of the file follows a large append that was never synced, so it was not acknowledged. Or the
    file is damaged, which `recovery` finds out.
    """
    restored = 0
    with closing(disk.open(path, create=not writes[0].position)) as file:
        for position, data in _runs_of(writes):
            if position > file.size:
                break
            found = file.pread(position, len(data))
            restored += len(data) - (len(found) if data.startswith(found) else 0)
            file.pwrite(position, data[: len(found)])
            if rest := data[len(found) :]:
                file.append((rest,))
    return restored


def _runs_of(writes: list[Write]) -> Iterator[tuple[int, bytes]]:
    """Join adjacent writes, and yield position and bytes of each such run, in pieces that stay in the CPU's cache."""
    start = end = writes[0].position
    parts: list[bytes] = []
    for write in writes:
        if write.position != end or end - start >= _RUN_BYTES:
            yield start, b"".join(parts)
            start = end = write.position
            parts = []
        parts.append(write.data)
        end += len(write.data)
    yield start, b"".join(parts)
