"""An in-memory disk for tests and the simulation, which loses writes, tears files and fails on demand.

It keeps two states: what processes see, and what is durable. `sync` makes a file's bytes durable, and `sync_dir` the
entries of one directory. A synced file whose entry was never synced is lost, which is stricter than ext4. A simulated
power cut (`crash`) keeps the first few unsynced changes to directory entries.

Faults, all of them set by plain attributes and methods:
* `fail_call(n)`: the nth call from now on fails, `calls` counts them; with `sticky` all later ones do as
  well. A failing append leaves half of its bytes behind; a failing sync loses what it should have kept, as
  Linux does (the pages are marked clean), although processes go on seeing it.
* `capacity`: bytes in all files together; an append beyond it raises DiskFullError.
* `flip_bit(path, position)`: bit rot, in both states.
* `evict()`: what is synced leaves the page cache, until it is read or warmed.
* `begin(sync)`: a sync that takes time, and covers only what was written before it began.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from random import Random
from typing import Final

from odradek.proto.kafka.schema import Buffer
from odradek.storage.disk.port import (
    DiskError,
    DiskFullError,
    DiskLockedError,
    DiskSyncError,
    FileStat,
    MissingFileError,
    NotCachedError,
)
from odradek.storage.disk.worker import Post, Worker

_PAGE: Final = 512
"""The page size: the unit in which unsynced bytes are torn, and in which the page cache holds a file."""
_NOTHING_REACHED_IT: Final = 5
"""The random outcome of a power cut that restores a file to its last synced content. Outcome 4 keeps all writes."""
_TAKES_ROOM: Final = frozenset({"append", "create", "makedirs"})


class Inode:
    """The content of one in-memory file: what processes see, what is durable, and what the page cache holds.

    `stable` is the number of leading bytes that are the same in the visible and the durable state.
    """

    __slots__ = ("_evicted", "begun", "data", "durable", "modified_ms", "stable")

    def __init__(self) -> None:
        self.data = bytearray()
        self.durable = bytearray()
        self.stable = 0
        self.modified_ms = 0
        self.begun: list[BegunSync] = []
        self._evicted = 0  # a bit for each page that is not in the page cache

    def evict(self) -> None:
        self._evicted = (1 << self.stable // _PAGE) - 1

    def is_cached(self, offset: int, length: int) -> bool:
        return not (self._evicted and self._evicted & self._pages(offset, length))

    def cache(self, offset: int, length: int) -> None:
        if self._evicted:
            self._evicted &= ~self._pages(offset, length)

    def _pages(self, offset: int, length: int) -> int:
        end = min(offset + length, len(self.data))
        return (1 << (end + _PAGE - 1) // _PAGE) - (1 << offset // _PAGE) if end > offset else 0

    def changed_from(self, offset: int) -> None:
        """Note that the bytes from `offset` on were overwritten or truncated."""
        self.stable = min(self.stable, offset)
        for sync in self.begun:
            if offset < sync.limit:
                sync.limit, sync.is_disturbed = offset, True

    def make_durable(self, lose: bool) -> None:
        """Make the content durable. With `lose`, simulate a failed sync: old bytes stay on disk, new ones are zeros."""
        if lose:
            del self.durable[len(self.data) :]
            self.durable += bytes(len(self.data) - len(self.durable))
        else:
            del self.durable[self.stable :]
            self.durable += memoryview(self.data)[self.stable :]
        self.stable = len(self.data)

    def after_crash(self, rng: Random | None) -> None:
        self.begun.clear()
        kind = _NOTHING_REACHED_IT if rng is None else rng.randrange(_NOTHING_REACHED_IT + 1)
        if rng is not None and kind != _NOTHING_REACHED_IT:
            tail = bytearray(memoryview(self.data)[self.stable :])
            if kind == 0:
                tail.clear()
            elif kind == 1:
                del tail[rng.randint(0, len(tail)) :]
            elif kind == 2:  # pages reach the disk in any order: some are zero
                for start in range(0, len(tail), _PAGE):
                    if rng.random() < 0.5:
                        size = min(_PAGE, len(tail) - start)
                        tail[start : start + size] = bytes(size)
            elif kind == 3 and tail:  # a page was being written
                start = rng.randrange(0, len(tail), _PAGE)
                size = min(_PAGE, len(tail) - start)
                tail[start : start + size] = rng.randbytes(size)
            del self.durable[self.stable :]
            self.durable += tail
        self.data = bytearray(self.durable)
        self.stable = len(self.data)


class BegunSync:
    """A sync of one in-memory file that is under way. Its completion makes the bytes below `limit` durable."""

    __slots__ = ("_node", "is_disturbed", "limit")

    def __init__(self, node: Inode) -> None:
        self._node = node
        self.limit = len(node.data)
        self.is_disturbed = False
        node.begun.append(self)

    def complete(self) -> None:
        node = self._node
        if self not in node.begun:
            return  # the power was cut
        node.begun.remove(self)
        if self.is_disturbed:
            if self.limit > node.stable:
                node.durable[node.stable : self.limit] = node.data[node.stable : self.limit]
                node.stable = self.limit
        elif self.limit >= node.stable:
            del node.durable[node.stable :]
            node.durable += memoryview(node.data)[node.stable : self.limit]
            node.stable = self.limit


class MemoryFile:
    """An open file of a `MemoryDisk`. It implements `port.File`."""

    __slots__ = ("_disk", "_node", "closed", "path")

    def __init__(self, disk: MemoryDisk, path: str, node: Inode) -> None:
        self._disk = disk
        self._node = node
        self.path = path
        self.closed = False

    @property
    def size(self) -> int:
        return len(self._node.data)

    @size.setter
    def size(self, value: int) -> None:
        raise AttributeError("the size follows from the content")

    def append(self, buffers: Sequence[Buffer]) -> int:
        node = self._node
        data = b"".join(buffers)
        self._touch("append", lambda: node.data.extend(data[: len(data) // 2]))
        disk = self._disk
        if disk.capacity is not None and disk.used_bytes + len(data) > disk.capacity:
            raise DiskFullError(self.path, "no space left")
        node.data += data
        node.modified_ms = disk.now_ms
        return len(node.data)

    def pread(self, offset: int, length: int) -> bytes:
        self._touch("pread")
        self._node.cache(offset, length)
        return bytes(memoryview(self._node.data)[offset : offset + length])

    def pread_cached(self, offset: int, length: int) -> bytes:
        if not self._node.is_cached(offset, length):
            raise NotCachedError(self.path, offset, length)
        return self.pread(offset, length)

    def is_cached(self, offset: int, length: int) -> bool:
        return self._node.is_cached(offset, length)

    def send(self, socket: int, offset: int, length: int) -> int:
        try:
            return os.write(socket, self.pread(offset, length))
        except OSError:
            return 0

    def pwrite(self, offset: int, data: Buffer) -> None:
        self._touch("pwrite")
        node = self._node
        assert offset + len(data) <= len(node.data), (
            f"{offset}+{len(data)} beyond {len(node.data)} in {self.path}"
        )
        where = slice(offset, offset + len(data))
        if not node.data[where] == node.durable[where] == data:  # else no crash can tell old from new
            node.data[where] = data
            node.changed_from(offset)

    def truncate(self, size: int) -> None:
        self._touch("truncate")
        node = self._node
        assert size <= len(node.data), f"truncating {self.path} of {len(node.data)} to {size}"
        del node.data[size:]
        node.changed_from(size)

    def sync(self) -> None:
        self._disk.sync_node(self.path, self._node)

    def close(self) -> None:
        self.closed = True

    def _touch(self, operation: str, on_failure: Callable[[], None] | None = None) -> None:
        assert not self.closed, f"{self.path} is used after close"
        self._disk.count(operation, self.path, on_failure)


class _MemoryLock:
    """A held lock file of a `MemoryDisk`."""

    __slots__ = ("_held", "_path")

    def __init__(self, held: set[str], path: str) -> None:
        self._held = held
        self._path = path

    def release(self) -> None:
        self._held.discard(self._path)


_Names = dict[str, Inode | None]
_Change = Callable[[_Names], None]


def _add_name(path: str, node: Inode | None, names: _Names) -> None:
    names[path] = node


def _move_name(old: str, new: str, names: _Names) -> None:
    for path in [path for path in names if path == old or path.startswith(f"{old}/")]:
        names[new + path[len(old) :]] = names.pop(path)


def _drop_name(path: str, names: _Names) -> None:
    for name in [name for name in names if name == path or name.startswith(f"{path}/")]:
        del names[name]


def _is_below(root: str, parents: frozenset[str]) -> bool:
    return any(parent == root or parent.startswith(f"{root}/") for parent in parents)


class MemoryDisk:
    """An in-memory file system with power cuts and injected faults. Files get `now_ms` as their modification time."""

    def __init__(self, capacity: int | None = None) -> None:
        self.capacity = capacity
        self.is_short = False
        self.calls = 0
        self.syncs = 0
        self.now_ms = 0
        self.log: list[str] | None = None  # operations with their paths, when set to a list
        self._fail_at: int | None = None
        self._sticky = False
        self._full = False
        self._locks: set[str] = set()
        # path -> content (None for a directory): as processes see it, and as a power cut would leave it
        self._names: _Names = {}
        self._durable: _Names = {}
        self._pending: list[tuple[frozenset[str], _Change]] = []
        self._moved: set[str] = set()  # directories that moved away or were removed, not durably yet
        self._begun: list[BegunSync] | None = None
        self._crashes = 0

    # faults

    def fail_call(self, n: int, *, sticky: bool = False, full: bool = False) -> None:
        """Make the nth call from now (1: the next) raise DiskError, or DiskSyncError if it is a sync.

        With `full` it raises DiskFullError without an effect, if it is a call that takes room.
        """
        self._fail_at = self.calls + n
        self._sticky = sticky
        self._full = full

    def heal(self) -> None:
        """Cancel the failures that `fail_call` has set up."""
        self._fail_at = None

    def begin(self, sync: Callable[[], None]) -> Callable[[], None]:
        """Simulate a slow sync: call `sync`, but make file contents durable only when the returned function is called.

        Directory entries are durable at once. A crash in between treats the contents as unsynced. Raises what `sync`
        raises.
        """
        begun: list[BegunSync] = []
        self._begun = begun
        try:
            sync()
        finally:
            self._begun = None

        def complete() -> None:
            for each in begun:
                each.complete()

        return complete

    def durable(self, path: str) -> bytes | None:
        """Return the bytes of a file that would surely survive a power cut, or None if its name may not survive."""
        node = self._durable.get(path)
        return None if node is None else bytes(node.durable)

    def crash(self, rng: Random | None = None) -> None:
        """Simulate a power cut. Unsynced changes are lost, or with `rng` a random part of them survives."""
        self._crashes += 1
        kept = 0 if rng is None else rng.randint(0, len(self._pending))
        for _, change in self._pending[:kept]:
            change(self._durable)
        self._pending.clear()
        self._moved.clear()
        self._names.clear()
        for path in sorted(self._durable):  # a directory comes before what it holds
            parent = path.rpartition("/")[0]
            if parent in ("", ".") or parent in self._names:
                node = self._names[path] = self._durable[path]
                if node is not None:
                    node.after_crash(rng)
        self._durable = dict(self._names)
        self._locks.clear()
        self.heal()

    def evict(self) -> None:
        for node in self._names.values():
            if node is not None:
                node.evict()

    def flip_bit(self, path: str, position: int, bit: int = 0) -> None:
        """Flip one bit of a file, also in its durable bytes, as bit rot does."""
        node = self._file(path)
        node.data[position] ^= 1 << bit
        if position < node.stable:
            node.durable[position] ^= 1 << bit

    def count(self, operation: str, path: str, on_failure: Callable[[], None] | None = None) -> None:
        """Count one disk call. If it is the one to fail, run `on_failure` and raise."""
        self.calls += 1
        if self.log is not None:
            self.log.append(f"{operation} {path}")
        failing = self._fail_at
        if failing is not None and (self.calls == failing or (self._sticky and self.calls > failing)):
            if self._full:
                if operation not in _TAKES_ROOM:
                    return
                raise DiskFullError(path, f"injected: no room for {operation}, call {self.calls}")
            if on_failure is not None:
                on_failure()
            kind = DiskSyncError if operation.startswith("sync") else DiskError
            raise kind(path, f"injected failure of {operation}, call {self.calls}")

    @property
    def used_bytes(self) -> int:
        return sum(len(node.data) for node in self._names.values() if node is not None)

    # the port

    def open(self, path: str, *, create: bool = False) -> MemoryFile:
        node = self._names.get(path)
        self.count("create" if create and path not in self._names else "open", path)
        if node is None:
            if path in self._names:
                raise DiskError(path, "is a directory")
            if not create:
                raise MissingFileError(path, "no such file")
            self._require_parent(path)
            node = Inode()
            node.modified_ms = self.now_ms
            self._apply([path], partial(_add_name, path, node))
        return MemoryFile(self, path, node)

    def read(self, path: str) -> bytes:
        self.count("read", path)
        return bytes(self._file(path).data)

    def warm(self, path: str, offset: int, length: int) -> None:
        self.count("warm", path)
        self._file(path).cache(offset, length)

    def worker(self, name: str, post: Post) -> Worker:
        return Worker(post)

    def stat(self, path: str) -> FileStat:
        self.count("stat", path)
        node = self._file(path)
        return FileStat(len(node.data), node.modified_ms)

    def exists(self, path: str) -> bool:
        self.count("exists", path)
        return path in self._names

    def listdir(self, path: str) -> list[str]:
        self.count("listdir", path)
        self._require_directory(path)
        prefix = f"{path}/"
        skip = len(prefix)
        return [name[skip:] for name in self._names if name.startswith(prefix) and "/" not in name[skip:]]

    def scandir(self, path: str) -> Iterator[str]:
        return iter(self.listdir(path))

    def makedirs(self, path: str) -> None:
        self.count("makedirs", path)
        parts = path.split("/")
        for depth in range(1, len(parts) + 1):
            name = "/".join(parts[:depth])
            if name and name not in self._names:
                self._apply([name], partial(_add_name, name, None))
            elif name and self._names[name] is not None:
                raise DiskError(path, "is a file")

    def make_private(self, path: str) -> bool:
        return True  # this disk has no other users

    def rename(self, old: str, new: str) -> None:
        self.count("rename", old)
        if old not in self._names:
            raise MissingFileError(old, "no such file")
        self._require_parent(new)
        self._apply_to_tree(old, [old, new], partial(_move_name, old, new))

    def remove(self, path: str) -> None:
        self.count("remove", path)
        if path in self._names:
            self._apply([path], partial(_drop_name, path))

    def remove_tree(self, path: str) -> None:
        self.count("remove_tree", path)
        if path in self._names:
            self._apply_to_tree(path, [path], partial(_drop_name, path))

    def sync_dir(self, path: str) -> None:
        self.count("sync_dir", path)
        path = "" if path == "." else path
        self.syncs += 1
        self._require_directory(path)
        wanted = {path}
        if path in self._moved:
            # Directories are identified by path. If an earlier directory of this name has not durably moved away yet,
            # that must happen first, or it would get the entries that are made durable now.
            wanted.add(path.rpartition("/")[0])
        self._moved = {moved for moved in self._moved if moved.rpartition("/")[0] not in wanted}
        left: list[tuple[frozenset[str], _Change]] = []
        for parents, change in self._pending:
            if wanted & parents:
                change(self._durable)
            else:
                left.append((parents, change))
        self._pending = left

    def sync_file(self, path: str) -> None:
        self.sync_node(path, self._file(path))

    def sync_volume(self, path: str) -> bool:
        self.count("sync_volume", path)
        for name, node in list(self._names.items()):
            if node is not None:
                self.sync_node(name, node)
        for _, change in self._pending:
            change(self._durable)
        self._pending = []
        self._moved.clear()
        return True

    def boot_id(self) -> str:
        return f"boot {self._crashes}"

    def lock(self, path: str) -> _MemoryLock:
        self.count("lock", path)
        if path in self._locks:
            raise DiskLockedError(path, "held by another process")
        self._locks.add(path)
        return _MemoryLock(self._locks, path)

    def close_spare_files(self) -> None:
        """Close nothing: files in memory have no descriptors."""

    def keep_reserve(self, directory: str, size: int) -> bool:
        """Hold nothing: a full disk in memory stands for one whose reserve is used up."""
        return True

    def space(self, path: str) -> tuple[int, int]:
        self.count("space", path)
        total = self.capacity if self.capacity is not None else 1 << 40
        return total, total - self.used_bytes

    def sync_node(self, path: str, node: Inode) -> None:
        self.count("sync", path, lambda: node.make_durable(lose=True))
        self.syncs += 1
        if self._begun is not None:
            self._begun.append(BegunSync(node))
        else:
            node.make_durable(lose=False)

    def _file(self, path: str) -> Inode:
        node = self._names.get(path)
        if node is None:
            raise MissingFileError(path, "no such file")
        return node

    def _require_directory(self, path: str) -> None:
        if path not in ("", ".") and (path not in self._names or self._names[path] is not None):
            raise MissingFileError(path, "no such directory")

    def _require_parent(self, path: str) -> None:
        self._require_directory(path.rpartition("/")[0])

    def _apply_to_tree(self, root: str, paths: Sequence[str], change: _Change) -> None:
        """Move or remove a directory with its unsynced changes, which must not reach a later directory of that name."""
        if self._names[root] is not None:  # a file
            self._apply(paths, change)
            return
        self._moved.add(root)
        inner = [entry for entry in self._pending if _is_below(root, entry[0])]
        if inner:
            self._pending = [entry for entry in self._pending if not _is_below(root, entry[0])]
            for _, earlier in inner:
                self._pending.append((frozenset(path.rpartition("/")[0] for path in paths), earlier))
        self._apply(paths, change)

    def _apply(self, paths: Sequence[str], change: _Change) -> None:
        change(self._names)
        self._pending.append((frozenset(path.rpartition("/")[0] for path in paths), change))
