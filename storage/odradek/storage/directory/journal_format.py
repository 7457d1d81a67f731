"""The files of a log directory's journal: their names, frames and entries.

    file    .odradek-journal.tagged.MARKER.NUMBER   frames, then zeros. NUMBER is that of its first frame
    tag     odradek-journal.tagged.MARKER.NUMBER    empty
    frame   marker, CRC-32C of the rest, number, number of the newest frame that was synced then, length, entries
    entry   topic id, base offset of the segment, position in it, size, length of the name, the log's name, the bytes

`rm -rf DIR/*` leaves hidden files, and a journal must not be replayed into what is put there next. So a file counts
only beside its visible *tag*. The file itself is hidden, because earlier releases look for it by that name. Theirs
lack the word `tagged`, and need no tag.

An entry of size 0 is a *revocation*: it cancels the log's entries up to the frame whose number stands in place of the
base offset.

Frames are numbered without gaps across files. A frame that is missing or has a wrong CRC is corruption if a later frame
says that it was synced. Otherwise it was torn by a crash, and ends the journal. Later frames are found by the marker,
which each process chooses at random, so that no record can pass for a frame.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from struct import Struct
from typing import Final, NamedTuple

from google_crc32c import value as crc32c

from odradek.storage.disk.port import DiskError

PREFIX: Final = ".odradek-journal."
TAG_PREFIX: Final = "odradek-journal.tagged."
MARKER_BYTES: Final = 8
ENTRY: Final = Struct("<16sqIIH")
_FRAME: Final = Struct("<QQI")
_CRC_BYTES: Final = 4
_ENTRY_BYTES: Final = ENTRY.size
_unpack_entry: Final = ENTRY.unpack_from
_new_tuple: Final = tuple.__new__  # half the cost of a named tuple's constructor


class Write(NamedTuple):
    """Bytes that were appended to a segment of a log, as a frame of the journal has them."""

    frame: int
    base_offset: int
    position: int
    data: bytes


class JournaledLog(NamedTuple):
    """The writes of one log that are not revoked, and the topic id of its last write, revoked or not."""

    topic_id: bytes
    writes: list[Write]


def file_name(marker: bytes, first_frame: int) -> str:
    return f".{TAG_PREFIX}{marker.hex()}.{first_frame}"


def tag_of(path: str) -> str:
    directory, _, name = path.rpartition("/.")
    return f"{directory}/{name}"


def journal_files(names: Iterable[str]) -> list[str]:
    """Return the journal's files among the entries of a log directory, oldest first."""
    found = (name for name in names if name.startswith(PREFIX) and name.rpartition(".")[2].isdecimal())
    return sorted(found, key=_first_frame)


def _first_frame(path: str) -> int:
    return int(path.rpartition(".")[2])


def encode_frame(marker: bytes, number: int, synced: int, entries: bytearray) -> bytes:
    rest = _FRAME.pack(number, synced, len(entries)) + entries
    return marker + int.to_bytes(crc32c(rest), _CRC_BYTES, "little") + rest


def encode_revocation(name: str, last_frame: int) -> bytes:
    key = name.encode()
    return ENTRY.pack(b"", last_frame, 0, 0, len(key)) + key


def read_journal(files: Mapping[str, bytes]) -> dict[str, JournaledLog]:
    """Return what the journal has of each log, by name. `files` has the contents by path, oldest first.

    Raises DiskError if the journal is corrupt: a lost frame may hold acknowledged records, or a revocation.
    """
    logs: dict[str, JournaledLog] = {}
    expected = min(map(_first_frame, files), default=0)
    for path, content in files.items():
        for number, synced, entries in _frames(bytes.fromhex(path.rsplit(".", 2)[1]), content):
            if number == expected:
                _read_entries(number, entries, logs)
                expected += 1
            elif synced >= expected:
                raise DiskError(
                    path,
                    f"frame {expected} of the journal is corrupt, so logs may lack acknowledged records. If other"
                    f" nodes have them, empty the directory. To use the logs as they are, remove {PREFIX}*",
                )
    return logs


def _frames(marker: bytes, content: bytes) -> Iterator[tuple[int, int, bytes]]:
    """Yield number, synced number and entries of each intact frame."""
    end = 0
    while (at := content.find(marker, end)) >= 0:
        end = start = at + MARKER_BYTES + _CRC_BYTES
        if start + _FRAME.size > len(content):
            return
        number, synced, length = _FRAME.unpack_from(content, start)
        rest = content[start : start + _FRAME.size + length]
        if crc32c(rest) == int.from_bytes(content[start - _CRC_BYTES : start], "little"):
            yield number, synced, rest[_FRAME.size :]
            end += len(rest)


def _read_entries(frame: int, entries: bytes, logs: dict[str, JournaledLog]) -> None:
    end = 0
    stop = len(entries)
    while end < stop:
        topic_id, base_offset, position, size, name_size = _unpack_entry(entries, end)
        name_start = end + _ENTRY_BYTES
        start = name_start + name_size
        end = start + size
        name = entries[name_start:start].decode()
        log = logs.get(name)
        if size:
            if log is None or log.topic_id != topic_id:
                log = logs[name] = JournaledLog(topic_id, [])
            log.writes.append(_new_tuple(Write, (frame, base_offset, position, entries[start:end])))
        elif log is not None:
            log.writes[:] = [write for write in log.writes if write.frame > base_offset]
