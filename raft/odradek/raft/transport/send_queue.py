"""The bounded queue of Raft messages for one peer, which drops the oldest when the peer does not keep up.

Raft copes with any loss, and the newest messages have the current term, commit index and log position.
"""

from collections import deque
from collections.abc import Sequence
from typing import Generic, NamedTuple, TypeVar

T = TypeVar("T")


class _QueuedItem(NamedTuple, Generic[T]):
    """A queued message, with its size in bytes and the time when it was queued."""

    weight: int
    since_ms: int
    item: T


class SendQueue(Generic[T]):
    """A FIFO queue with a limit in bytes and one in items. `lost` counts the items that it has dropped."""

    def __init__(self, bytes_max: int, items_max: int) -> None:
        assert bytes_max > 0 and items_max > 0, (bytes_max, items_max)
        self.lost = 0
        self._bytes_max = bytes_max
        self._items_max = items_max
        self._waiting: deque[_QueuedItem[T]] = deque()
        self._bytes = 0

    def __len__(self) -> int:
        return len(self._waiting)

    @property
    def waiting_bytes(self) -> int:
        return self._bytes

    def put(self, item: T, weight: int, now_ms: int) -> None:
        """Queue an item of `weight` bytes, dropping the oldest if needed. One larger than the whole queue is
        dropped."""
        if weight > self._bytes_max:
            self.lost += 1
            return
        self._waiting.append(_QueuedItem(weight, now_ms, item))
        self._bytes += weight
        while self._bytes > self._bytes_max or len(self._waiting) > self._items_max:
            self._drop_first()

    def take(self, bytes_max: int) -> Sequence[T]:
        """Remove and return the oldest items up to `bytes_max`, but at least one unless the queue is empty."""
        taken: list[T] = []
        waiting = self._waiting
        while waiting and (not taken or waiting[0].weight <= bytes_max):
            first = waiting.popleft()
            self._bytes -= first.weight
            bytes_max -= first.weight
            taken.append(first.item)
        return taken

    def drop_older(self, since_ms: int) -> None:
        while self._waiting and self._waiting[0].since_ms < since_ms:
            self._drop_first()

    def clear(self) -> None:
        self.lost += len(self._waiting)
        self._waiting.clear()
        self._bytes = 0

    def _drop_first(self) -> None:
        self._bytes -= self._waiting.popleft().weight
        self.lost += 1
