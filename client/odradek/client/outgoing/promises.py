"""What receives the results of records: a future for one record, or the parts of a list."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cached_property
from itertools import count, repeat
from typing import Any, Protocol, TypeAlias

from odradek.client.errors import SendFailedError
from odradek.client.outgoing.encoding import EntryList
from odradek.client.records import RecordMetadata


class Promise(Protocol):
    """Receives a result: an `asyncio.Future`, or the future of the synchronous producer."""

    def done(self) -> bool: ...
    def set_result(self, result: Any, /) -> None: ...
    def set_exception(self, exception: BaseException, /) -> None: ...


Written: TypeAlias = tuple[str, int, int, int]
"""Where records are: topic, partition, the first offset and the time of the log. Each of the last two may be -1."""


def _metadata_of(indexes: Sequence[int], written: Written, timestamps: list[int]) -> Iterator[RecordMetadata]:
    """Return the metadata of the records with these indexes in a list, which were written together."""
    topic, partition, first_offset, log_append_time_ms = written
    offsets = repeat(-1) if first_offset < 0 else count(first_offset)
    times = map(timestamps.__getitem__, indexes) if log_append_time_ms < 0 else repeat(log_append_time_ms)
    rows = zip(repeat(topic, len(indexes)), repeat(partition), offsets, times)
    return map(tuple.__new__, repeat(RecordMetadata), rows)  # without the Python of its constructor


class ListResult(Sequence[RecordMetadata]):
    """The `RecordMetadata` of each record of a `send_many`. They are made at first use: most programs need none."""

    def __init__(self, timestamps: list[int]) -> None:
        self._timestamps = timestamps
        self.parts: list[tuple[Sequence[int], Written]] = []

    @cached_property
    def by_index(self) -> dict[int, RecordMetadata]:
        found: dict[int, RecordMetadata] = {}
        for indexes, written in self.parts:
            found.update(zip(indexes, _metadata_of(indexes, written, self._timestamps), strict=True))
        return dict(sorted(found.items()))

    @cached_property
    def _listed(self) -> list[RecordMetadata]:
        return list(self.by_index.values())

    def __len__(self) -> int:
        return len(self._timestamps)

    def __getitem__(self, index: Any) -> Any:
        return self._listed[index]

    def __eq__(self, other: object) -> bool:
        return self._listed == other

    def __repr__(self) -> str:
        return repr(self._listed)


class _OneFuture:
    """Collects the results of a `send_many`. The last of them completes its future."""

    def __init__(self, future: Promise, timestamps: list[int]) -> None:
        self._future = future
        self._left = len(timestamps)
        self._written = ListResult(timestamps)
        self._failed: dict[int, BaseException] = {}
        self._count(0)  # an empty list is finished

    def succeed(self, indexes: Sequence[int], written: Written) -> None:
        self._written.parts.append((indexes, written))
        self._count(len(indexes))

    def fail(self, indexes: Sequence[int], error: BaseException) -> None:
        self._failed.update(dict.fromkeys(indexes, error))
        self._count(len(indexes))

    def _count(self, finished: int) -> None:
        self._left -= finished
        if self._left or self._future.done():
            return
        if self._failed:
            self._future.set_exception(SendFailedError(self._failed, self._written.by_index))
        else:
            self._future.set_result(self._written)


class _OwnFutures:
    """Passes on the results of a list that was made of single records. Their futures cannot be cancelled."""

    def __init__(self, futures: Sequence[Promise], timestamps: list[int]) -> None:
        self._futures = futures
        self._timestamps = timestamps

    def succeed(self, indexes: Sequence[int], written: Written) -> None:
        for index, metadata in zip(indexes, _metadata_of(indexes, written, self._timestamps), strict=True):
            self._futures[index].set_result(metadata)

    def fail(self, indexes: Sequence[int], error: BaseException) -> None:
        for index in indexes:
            self._futures[index].set_exception(error)


class ListPart:
    """The promise of those records of a list that succeed or fail together, such as those of one batch."""

    __slots__ = ("_delivery", "indexes")

    def __init__(self, delivery: _OneFuture | _OwnFutures, indexes: Sequence[int]) -> None:
        self._delivery = delivery
        self.indexes = indexes
        """The indexes of these records in the list. Empty when they have their result."""

    @classmethod
    def whole(cls, future: Promise, listed: EntryList) -> ListPart:
        """Return the promise of all records of a list."""
        return cls(_OneFuture(future, [entry[0] for entry in listed.entries]), range(len(listed.entries)))

    @classmethod
    def of_each(cls, futures: Sequence[Promise], listed: EntryList) -> ListPart:
        """Return the promise of all records of a list, each of which has its own future."""
        return cls(_OwnFutures(futures, [entry[0] for entry in listed.entries]), range(len(futures)))

    def part(self, indexes: Sequence[int]) -> ListPart:
        """Return a promise that takes over some of these records."""
        return ListPart(self._delivery, indexes)

    def done(self) -> bool:
        return not self.indexes

    def set_result(self, result: Written, /) -> None:
        indexes, self.indexes = self.indexes, ()
        self._delivery.succeed(indexes, result)

    def set_exception(self, exception: BaseException, /) -> None:
        indexes, self.indexes = self.indexes, ()
        self._delivery.fail(indexes, exception)
