"""Decides which blocks a Fetch loads, so that each is downloaded once however many partitions a consumer reads.

A block can only be verified whole, and a consumer may take it in many small pieces. If it began a block in each of its
partitions, they would evict each other. So a Fetch first counts the blocks that the cache holds for it, and then loads
further ones only within its *share* of the cache. The other partitions get no records meanwhile. When a block is
finished, the partition that has waited longest is next. Read-ahead gets what the waiting partitions leave.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterator
from itertools import count
from typing import Final, NamedTuple

from odradek.common.slices import Wait
from odradek.node.partition.partition import LocalPartition
from odradek.node.tiers.cache import ObjectPart, PartCache
from odradek.node.tiers.object_format import Block

_LOADS_MAX: Final = 32
"""The most loads that one Fetch has running. The store is read by as many threads."""
_SHARE_BYTES_MAX: Final = 48 << 20
"""Enough for a full response and the next ones. What is loaded for a consumer that stops is paid for in vain."""
_SHARE_DIVISOR: Final = 3
"""A Fetch gets a third of the room that others do not need. So n consumers each get 1 / (n + 2) of the cache."""
_LEAST_SHARE_DIVISOR: Final = 32
"""A Fetch gets at least this part of the cache, since the others may have left."""
_PINNED_PART_MAX: Final = 0.75
"""If more of the cache is pinned, only a Fetch that has nothing may load."""


class _Missing(NamedTuple):
    """The next part that a partition lacks. The first three fields order the loads."""

    depth: int
    """How many parts the consumer reads before it."""
    turn: int
    number: int
    partition: LocalPartition
    part: ObjectPart
    following: Iterator[ObjectPart]


class LoadPlan:
    """What one pass of a Fetch over its partitions has found in the cache, and what it lacks.

    `wake_after` gets a partition, and the wait after which its records may be there."""

    def __init__(self, cache: PartCache, wake_after: Callable[[LocalPartition, Wait], None]) -> None:
        self._cache = cache
        self._wake_after = wake_after
        self._seen: set[ObjectPart] = set()
        self._held_bytes = 0
        self._can_go_on = False
        """Whether some partition's very next part is here, or is about to arrive. Read-ahead does not count."""
        self._loads = 0
        self._missing: list[_Missing] = []
        self._numbers = count()
        self.has_records = False

    def add(self, partition: LocalPartition, parts: Iterator[ObjectPart], turn: int) -> None:
        """Note the parts that the consumer reads next in a partition. The lowest `turn` has waited longest."""
        self._follow(partition, parts, turn, 0)

    def begin_loads(self) -> None:
        cache = self._cache
        others_bytes = cache.room.needed_bytes - self._held_bytes
        share_bytes = max(
            (cache.bytes_max - others_bytes) // _SHARE_DIVISOR, cache.bytes_max // _LEAST_SHARE_DIVISOR
        )
        share_bytes = min(share_bytes, _SHARE_BYTES_MAX)
        while self._missing and self._loads < _LOADS_MAX:
            depth, turn, _, partition, part, following = heapq.heappop(self._missing)
            has_nothing = not (self._can_go_on or self.has_records or depth)
            is_crowded = cache.room.pinned_bytes + part.cached_size > _PINNED_PART_MAX * cache.bytes_max
            if not has_nothing and (is_crowded or self._held_bytes >= share_bytes):
                return
            # Another reader may have loaded the part while this pass paused.
            ready = cache.load(part, is_ahead=depth > 0)
            if not depth:
                self._wake_after(partition, ready)
            if cache.peek(part) is None:
                return
            self._hold(partition, part, depth)
            self._follow(partition, following, turn, depth + 1)

    def _follow(self, partition: LocalPartition, parts: Iterator[ObjectPart], turn: int, depth: int) -> None:
        """Hold a partition's parts up to the first that is missing."""
        for part in parts:
            if part in self._seen:
                return
            if self._cache.peek(part) is None:
                missing = _Missing(depth, turn, next(self._numbers), partition, part, parts)
                heapq.heappush(self._missing, missing)
                return
            self._hold(partition, part, depth)
            depth += 1

    def _hold(self, partition: LocalPartition, part: ObjectPart, depth: int) -> None:
        """Count a part of the cache towards the share. A slow or failed one must not hold up other partitions."""
        self._seen.add(part)
        found = self._cache.peek(part)
        if isinstance(found, Block):
            self._cache.keep(part)
            self._count(part, depth)
        elif isinstance(found, Wait):
            self._loads += 1
            if not self._cache.is_slow(part):
                self._count(part, depth)
            if not depth:
                self._wake_after(partition, found)

    def _count(self, part: ObjectPart, depth: int) -> None:
        self._held_bytes += part.cached_size
        self._can_go_on |= not depth
