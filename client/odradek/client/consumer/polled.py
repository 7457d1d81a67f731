"""The list that a group's consumer returns from `poll`, which knows how far the program has gone through it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from operator import length_hint
from typing import Any, SupportsIndex

from odradek.client.records import ConsumerRecord


class PolledRecords(list[ConsumerRecord[Any, Any]]):
    """The records of one `poll`. A record is *reached* once the latest loop over the list has got it, or once the
    program has indexed it and all before it. A loop inside another one does not count."""

    raw: Sequence[ConsumerRecord] = ()
    """The records as they came from the buffer: not deserialized, and whatever the program does to the list."""
    was_finished = False
    """Whether any loop has got to the end."""
    _loop: Iterator[ConsumerRecord[Any, Any]] | None = None
    _is_looping = False
    _indexed_count = 0

    def __iter__(self) -> Iterator[ConsumerRecord[Any, Any]]:
        if self._is_looping:
            yield from super().__iter__()
            return
        loop = self._loop = super().__iter__()
        self._is_looping = True
        try:
            yield from loop
            self.was_finished = True
        finally:  # also after `break`, which drops this generator
            self._is_looping = False

    def __getitem__(self, index: SupportsIndex | slice) -> Any:
        found = super().__getitem__(index)
        if index == self._indexed_count:
            self._indexed_count += 1
        return found

    def __reduce__(self) -> tuple[Any, ...]:
        return list, (self[:],)

    def unreached(self) -> list[ConsumerRecord[Any, Any]]:
        looped_count = 0 if self._loop is None else len(self) - length_hint(self._loop)
        return list(self[max(looped_count, self._indexed_count) :])

    def ahead_of_loop(self) -> list[ConsumerRecord[Any, Any]]:
        """Return the records that a running loop is yet to get."""
        return self.unreached() if self._is_looping else []

    def left_by_loop(self) -> list[ConsumerRecord[Any, Any]]:
        """Return the records that the program did not get because it left its loop early."""
        was_left = self._loop is not None and not self._is_looping
        return self.unreached() if was_left else []
