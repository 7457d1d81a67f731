"""Lets the program's loop take buffered records one by one, and the consumer account for them in bulk.

Lent records stay in the consumer's buffer. The consumer ends the loan before it decides anything, and removes only
those that the program has taken. So there is nothing to put back, and no commit can pass a record that was only lent.

Threads share a loan without a lock, which Ctrl-C could leave held. That relies on the GIL, as gRPC does.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from operator import length_hint
from typing import Final, Generic, TypeVar

from odradek.client.errors import DeserializationError
from odradek.client.runtime.event_loop import TURN_MS, steady_ms

LOAN_MAX: Final = 500
"""How many records one loan has at most."""

T = TypeVar("T")


class Loan(Generic[T]):
    """The first records of a buffer. Any thread may take the next of `items`, which is exhausted once the loan ends.

    The methods belong to the thread of the event loop."""

    __slots__ = ("items", "uncounted")

    def __init__(self) -> None:
        self.items: Iterator[T] = iter(())
        self.uncounted = 0
        """The lent records that no count has included. The program may have taken some of them."""

    def begin(self, items: list[T]) -> None:
        assert not self.uncounted, f"{self.uncounted} records are still lent"
        self.items, self.uncounted = iter(items), len(items)

    def count(self) -> int:
        """Return how many records the program has taken since the last count."""
        taken = self.uncounted - length_hint(self.items)
        self.uncounted -= taken
        return taken

    def end(self) -> int:
        """Withdraw the records that are left, and return the last count."""
        # Exhausting a list's iterator is one step under the GIL.
        taken = self.uncounted - len(tuple(self.items))
        self.uncounted = 0
        return taken


class LoanDeserializer(Generic[T]):
    """Deserializes records before they are lent, and each only once, although a loan may end before it is taken.

    The borrower's thread cannot do it: there, an exception of a signal handler would pass for that of a bad record."""

    def __init__(self, deserialize: Callable[[T], T]) -> None:
        self._deserialize = deserialize
        self._known: dict[int, tuple[T, T | DeserializationError]] = {}
        """The outcomes of the last loan, by the identity of the buffered record, which each entry keeps alive."""

    def of_taken(self, record: T) -> T:
        """Return a record that has left the buffer, deserialized. Raises DeserializationError."""
        _, outcome = self._known.pop(id(record), None) or self._attempt(record)
        if isinstance(outcome, DeserializationError):
            raise outcome
        return outcome

    def of_lent(self, records: list[T]) -> list[T]:
        """Return the first of these records, deserialized: up to a bad one, and for one turn of the event loop."""
        known, self._known = self._known, {}
        lent, turn_ends_ms = [], steady_ms() + TURN_MS
        for record in records:
            _, outcome = self._known[id(record)] = known.get(id(record)) or self._attempt(record)
            if isinstance(outcome, DeserializationError):
                break
            lent.append(outcome)
            if id(record) not in known and steady_ms() >= turn_ends_ms:
                break
        return lent

    def _attempt(self, record: T) -> tuple[T, T | DeserializationError]:
        try:
            return record, self._deserialize(record)
        except DeserializationError as error:
            return record, error
