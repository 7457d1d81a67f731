"""Lets the program's loop take buffered records one by one, and the consumer account for them in bulk.

Lent records stay in the consumer's buffer. The consumer ends the loan before it decides anything, and removes only
those that the program has taken. So there is nothing to put back, and no commit can pass a record that was only lent.

Threads share a loan without a lock, which Ctrl-C could leave held. That relies on the GIL, as gRPC does.
"""

from __future__ import annotations

from collections.abc import Iterator
from operator import length_hint
from typing import Final, Generic, TypeVar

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
