"""What receives the results of records: a future for one record, or the parts of a list that share one future."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Protocol

from odradek.client.errors import SendFailedError
from odradek.client.records import RecordMetadata


class Promise(Protocol):
    """Receives a result: an `asyncio.Future`, or the future of the synchronous producer."""

    def done(self) -> bool: ...
    def set_result(self, result: Any, /) -> None: ...
    def set_exception(self, exception: BaseException, /) -> None: ...


class _ListResults:
    """The results that the records of one list have so far. The last of them completes the future."""

    def __init__(self, future: Promise, count: int) -> None:
        self._future = future
        self._left = count
        self.written: list[Any] = [None] * count
        self.failed: dict[int, BaseException] = {}

    def count(self, finished: int) -> None:
        self._left -= finished
        if self._left or self._future.done():
            return
        if self.failed:
            written = {index: one for index, one in enumerate(self.written) if one is not None}
            self._future.set_exception(SendFailedError(self.failed, written))
        else:
            self._future.set_result(self.written)


class ListPart:
    """The promise of those records of a `send_many` that succeed or fail together, such as those of one batch."""

    __slots__ = ("_results", "indexes")

    def __init__(self, results: _ListResults, indexes: Sequence[int]) -> None:
        self._results = results
        self.indexes = indexes
        """The indexes in the list of the records that still have no result."""

    @classmethod
    def whole(cls, future: Promise, count: int) -> ListPart:
        """Return the promise of all `count` records of a list."""
        results = _ListResults(future, count)
        results.count(0)  # an empty list is finished
        return cls(results, range(count))

    def part(self, indexes: Sequence[int]) -> ListPart:
        """Return a promise that takes over some of these records."""
        return ListPart(self._results, indexes)

    def done(self) -> bool:
        return not self.indexes

    def set_result(self, result: Iterable[RecordMetadata], /) -> None:
        """Take as many items from `result` as this part has records."""
        indexes, self.indexes, written = self.indexes, (), self._results.written
        for index, one in zip(indexes, result, strict=False):
            written[index] = one
        self._results.count(len(indexes))

    def set_exception(self, exception: BaseException, /) -> None:
        indexes, self.indexes = self.indexes, ()
        self._results.failed.update(dict.fromkeys(indexes, exception))
        self._results.count(len(indexes))
