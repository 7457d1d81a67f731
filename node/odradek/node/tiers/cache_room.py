"""Decides which parts of objects stay in a broker's memory. Pure.

A part lies on one of four shelves, and moves on when its time there is over:

* *pinned*: it is being loaded, or its reader is about to come. It is never evicted, so each reader makes progress.
* *unread*: a block that a consumer has yet to finish. To evict it means to download it twice.
* *spare*: a block that nobody is known to need. It gives way first, and is dropped after some minutes.
* *trailers*: they are small and save a request each, so they give way only beyond a share of the room.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Hashable, Iterator
from typing import Final, Generic, NamedTuple, TypeVar

K = TypeVar("K", bound=Hashable)

_UNREAD_MS: Final = 120_000
"""After so long without a Fetch, the consumer of a block has probably left."""
SPARE_MS: Final = 300_000
"""Kafka's default of `max.poll.interval.ms`, so that the slowest consumer still finds its blocks."""
_TRAILERS_DIVISOR: Final = 8


class _ShelvedPart(NamedTuple):
    """The size of a part, and when its time on a shelf is over."""

    size: int
    until_ms: float


class _Shelf(Generic[K]):
    """Parts in the order in which they were put there."""

    def __init__(self) -> None:
        self.parts: OrderedDict[K, _ShelvedPart] = OrderedDict()
        self.size = 0

    def oldest_due(self, now_ms: int) -> Iterator[K]:
        """Yield the oldest part while its time is over. The caller takes it away."""
        while self.parts and next(iter(self.parts.values())).until_ms <= now_ms:
            yield next(iter(self.parts))


class CacheRoom(Generic[K]):
    """The sizes and shelves of the parts in one cache."""

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._pinned = _Shelf[K]()
        self._unread = _Shelf[K]()
        self._spare = _Shelf[K]()
        self._trailers = _Shelf[K]()
        self._shelf_of: dict[K, _Shelf[K]] = {}

    @property
    def used_bytes(self) -> int:
        return self.needed_bytes + self._spare.size + self._trailers.size

    @property
    def needed_bytes(self) -> int:
        """The size of what some reader has yet to read."""
        return self._pinned.size + self._unread.size

    @property
    def pinned_bytes(self) -> int:
        return self._pinned.size

    def is_pinned(self, part: K) -> bool:
        return part in self._pinned.parts

    def add(self, part: K, size: int) -> None:
        """Pin a part for as long as its load takes. `evict` then makes its room."""
        self._put(part, self._pinned, _ShelvedPart(size, float("inf")))

    def end_pin_by(self, part: K, until_ms: int) -> None:
        size, before_ms = self._pinned.parts[part]
        self._pinned.parts[part] = _ShelvedPart(size, min(before_ms, until_ms))

    def keep_unread(self, part: K, now_ms: int) -> None:
        self._put(part, self._unread, _ShelvedPart(self.remove(part), now_ms + _UNREAD_MS))

    def keep_spare(self, part: K, now_ms: int) -> None:
        self._put(part, self._spare, _ShelvedPart(self.remove(part), now_ms + SPARE_MS))

    def keep_trailer(self, part: K, now_ms: int) -> None:
        self._put(part, self._trailers, _ShelvedPart(self.remove(part), now_ms + SPARE_MS))

    def remove(self, part: K) -> int:
        """Forget a part, and return its size."""
        shelf = self._shelf_of.pop(part)
        size = shelf.parts.pop(part).size
        shelf.size -= size
        return size

    def evict(self) -> Iterator[K]:
        """Remove and yield parts until the rest fits, or is pinned."""
        while self.used_bytes > self._bytes_max:
            shelves = [self._spare, self._unread, self._trailers]
            if self._trailers.size > self._bytes_max // _TRAILERS_DIVISOR:
                shelves.insert(0, self._trailers)
            shelf = next((one for one in shelves if one.parts), None)
            if shelf is None:
                return
            part = next(iter(shelf.parts))
            self.remove(part)
            yield part

    def ended_pins(self, now_ms: int) -> list[K]:
        """Return the parts whose pin is over. The caller keeps or removes each."""
        return [part for part, stay in self._pinned.parts.items() if stay.until_ms <= now_ms]

    def expire(self, now_ms: int) -> Iterator[K]:
        """Remove and yield the parts that nobody has used for long."""
        for part in self._unread.oldest_due(now_ms):
            self.keep_spare(part, now_ms)
        for shelf in self._spare, self._trailers:
            for part in shelf.oldest_due(now_ms):
                self.remove(part)
                yield part

    def _put(self, part: K, shelf: _Shelf[K], stay: _ShelvedPart) -> None:
        assert part not in self._shelf_of, part
        self._shelf_of[part] = shelf
        shelf.parts[part] = stay
        shelf.size += stay.size
