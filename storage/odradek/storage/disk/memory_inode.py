"""The content of one file of a `MemoryDisk`: what processes see, what is durable, and what the page cache holds."""

from __future__ import annotations

from random import Random
from typing import Final

_PAGE: Final = 512
"""Unit in which unsynced bytes are torn, and in which the page cache holds a file."""
_NOTHING_REACHED_IT: Final = 5
"""The kind of end at which a file is as its last sync left it, truncations included; 4 is all of it."""


class Inode:
    """Content of a file, whatever its name. `stable`: how many leading bytes are the same in both states."""

    __slots__ = ("_evicted", "begun", "data", "durable", "modified_ms", "stable")

    def __init__(self) -> None:
        self.data = bytearray()
        self.durable = bytearray()
        self.stable = 0
        self.modified_ms = 0
        self.begun: list[BegunSync] = []
        self._evicted = 0  # a bit for each page that is not in the page cache

    def evict(self) -> None:
        """Drop the synced pages from the page cache."""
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
        """Bytes from `offset` on are others than they were."""
        self.stable = min(self.stable, offset)
        for sync in self.begun:
            if offset < sync.limit:
                sync.limit, sync.is_disturbed = offset, True

    def make_durable(self, lose: bool) -> None:
        """`lose`: nothing was written, so the disk has what it had there before, and nothing where nothing was."""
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
    """A sync of one file that is under way; it carries over the bytes below `limit`."""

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
