"""The snapshot files of all Raft groups of a node, named `<group>-<index>-<term>.snap`.

A file has a header, its CRC, the state machine's data, and the configuration at the index. Under its final name it is
complete and durable: it is written under another name, synced and renamed, and then the directory is synced.
"""

import struct
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Final

from google_crc32c import extend
from google_crc32c import value as crc32c

from odradek.raft.core.membership import decode_configuration, encode_configuration
from odradek.raft.core.quorum import Configuration
from odradek.raft.core.types import SnapshotMeta
from odradek.storage.disk.flusher import Flusher, PathSync
from odradek.storage.disk.port import Disk, DiskFullError, File

_MAGIC: Final = b"ODRASNP2"
_HEADER: Final = struct.Struct("<8siQQQIII")
_CRC: Final = struct.Struct("<I")
_HEADER_SIZE: Final = _HEADER.size + _CRC.size
_SUFFIX: Final = ".snap"
_WRITE_BYTES: Final = 256 * 1024
KEPT: Final = 2


class RaftSnapshotStore:
    """Writes and reads snapshot files, keeps the last two of each group, and skips those with a wrong checksum."""

    def __init__(self, disk: Disk, path: str, flusher: Flusher) -> None:
        self._disk = disk
        self._path = path
        self._flusher = flusher
        self._names = PathSync(disk, path, is_directory=True, must_exist=True)
        # (index, term) of each group's files, oldest first.
        self._files: dict[int, list[tuple[int, int]]] = {}

    def open(self) -> None:
        """List the snapshots on disk, and delete half-written files. Raises DiskError."""
        self._disk.makedirs(self._path)
        for name in self._disk.listdir(self._path):
            if name.endswith(_SUFFIX):
                group_id, index, term = name[: -len(_SUFFIX)].split("-")
                self._files.setdefault(int(group_id), []).append((int(index), int(term)))
            else:
                self._disk.remove(f"{self._path}/{name}")
        for files in self._files.values():
            files.sort()
        # Why: the last process may have died, or its sync failed, between the renaming and the sync of the directory.
        self._names.sync()

    def load(self, group_id: int) -> tuple[SnapshotMeta, bytes] | None:
        """The newest intact snapshot of a group; None when there is none. Raises DiskError."""
        files = self._files.get(group_id, [])
        while files:
            index, term = files[-1]
            content = self._disk.read(self._name(group_id, index, term))
            found = _decode(content, group_id, index, term)
            if found is not None:
                return found
            # Why removed: it must not count as one of the kept ones, nor be sent to anyone.
            self._disk.remove(self._name(group_id, index, term))
            files.pop()
        return None

    def write(
        self,
        group_id: int,
        index: int,
        term: int,
        configuration: Configuration,
        data: Iterable[bytes],
        done: Callable[[SnapshotMeta], None],
    ) -> Iterator[None]:
        """Write a snapshot file, yielding to the event loop between pieces, and call `done` once it is synced. Raises
        DiskError; after a DiskFullError the partial file is removed."""
        name = self._name(group_id, index, term)
        self._disk.remove(f"{name}.tmp")
        file = self._disk.open(f"{name}.tmp", create=True)
        size = crc = 0
        try:
            file.append([bytes(_HEADER_SIZE)])
            for piece in _writes(data):
                if piece:
                    file.append([piece])
                    size, crc = size + len(piece), extend(crc, piece)
                yield
            encoded = encode_configuration(configuration)
            file.append([encoded])
            header = _HEADER.pack(_MAGIC, group_id, index, term, size, crc, len(encoded), crc32c(encoded))
            file.pwrite(0, header + _CRC.pack(crc32c(header)))
        except BaseException as error:  # also GeneratorExit, at a shutdown
            file.close()
            if isinstance(error, DiskFullError):
                self._disk.remove(f"{name}.tmp")
            raise
        meta = SnapshotMeta(index, term, size, configuration)
        self._flusher.sync_then(file, partial(self._on_written, file, group_id, meta, partial(done, meta)))

    def _on_written(self, file: File, group_id: int, meta: SnapshotMeta, done: Callable[[], None]) -> None:
        file.close()
        self._disk.rename(file.path, self._name(group_id, meta.index, meta.term))
        self._flusher.sync_then(self._names, partial(self._on_stored, group_id, meta.index, meta.term, done))

    def _on_stored(self, group_id: int, index: int, term: int, done: Callable[[], None]) -> None:
        files = self._files.get(group_id, [])
        # Newer snapshots exist only if the log was damaged and began again.
        kept = [*(file for file in files if file < (index, term)), (index, term)][-KEPT:]
        self._files[group_id] = kept
        for file in files:
            if file not in kept:
                self._disk.remove(self._name(group_id, *file))
        done()

    def read(self, group_id: int, index: int, term: int, offset: int, length: int) -> bytes | None:
        """Read `length` bytes of a stored snapshot's data. Return None if the snapshot was deleted, or no file can be
        opened now. Raises DiskError."""
        if (index, term) not in self._files.get(group_id, ()):
            return None
        try:
            file = self._disk.open(self._name(group_id, index, term))
        except DiskFullError:
            return None
        try:
            return file.pread(_HEADER_SIZE + offset, length)
        finally:
            file.close()

    def _name(self, group_id: int, index: int, term: int) -> str:
        return f"{self._path}/{group_id}-{index:020d}-{term}{_SUFFIX}"


def _writes(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Regroup data into writes of about `_WRITE_BYTES`. An empty one only lets the caller yield to the event loop."""
    collected = bytearray()
    for piece in pieces:
        for start in range(0, len(piece), _WRITE_BYTES):
            collected += piece[start : start + _WRITE_BYTES]
            if len(collected) >= _WRITE_BYTES:
                yield bytes(collected)
                collected.clear()
        yield b""
    yield bytes(collected)


def _decode(content: bytes, group_id: int, index: int, term: int) -> tuple[SnapshotMeta, bytes] | None:
    if len(content) < _HEADER_SIZE:
        return None
    header = content[: _HEADER.size]
    if _CRC.unpack_from(content, _HEADER.size)[0] != crc32c(header):
        return None
    *key, size, data_crc, configuration_size, configuration_crc = _HEADER.unpack(header)
    data, configuration = content[_HEADER_SIZE : _HEADER_SIZE + size], content[_HEADER_SIZE + size :]
    if key != [_MAGIC, group_id, index, term] or len(configuration) != configuration_size:
        return None
    if (crc32c(data), crc32c(configuration)) != (data_crc, configuration_crc):
        return None
    return SnapshotMeta(index, term, size, decode_configuration(configuration)), data
