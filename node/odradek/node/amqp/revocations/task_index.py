"""Finds the offsets of a queue's held tasks by their names. Pure.

It is a hash table of arrays, because a dict would take five times the 24 bytes that a name takes here.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterator
from typing import Final

from odradek.common.slices import Steps

_BUCKETS: Final = 1024
_FIELDS: Final = 3
"""A name, the offset of its task, and the time at which that is due."""


class TaskIndex:
    """`count` is the number of its names, also of tasks that are due but not pruned yet."""

    def __init__(self) -> None:
        self.count = 0
        self._count_after_pruning = 0
        self._buckets: dict[int, array[int]] = {}

    def add(self, name: int, offset: int, due_ms: int) -> None:
        if (bucket := self._buckets.get(name % _BUCKETS)) is None:
            bucket = self._buckets[name % _BUCKETS] = array("q")
        bucket.extend((name, offset, due_ms))
        self.count += 1

    def offsets_of(self, name: int) -> Iterator[int]:
        bucket = self._buckets.get(name % _BUCKETS)
        if bucket is not None and name in bucket:
            yield from (bucket[at + 1] for at in range(0, len(bucket), _FIELDS) if bucket[at] == name)

    def prune(self, start_offset: int, now_ms: int) -> Steps[None]:
        """Forget the tasks that are due or below `start_offset`, if the index has doubled since the last time."""
        if self.count <= 2 * self._count_after_pruning:
            return
        for number, bucket in self._buckets.items():
            kept = array("q")
            for at in range(0, len(bucket), _FIELDS):
                _, offset, due_ms = entry = bucket[at : at + _FIELDS]
                if offset >= start_offset and due_ms > now_ms:
                    kept += entry
                yield
            self.count -= (len(bucket) - len(kept)) // _FIELDS
            self._buckets[number] = kept
        self._count_after_pruning = self.count
