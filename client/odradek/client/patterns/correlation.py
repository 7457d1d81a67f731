"""Matches replies to pending requests by their correlation ids.

Ids are "<name>-<number>", and the name is unique to one requester. So a late reply can be told from a reply for another
requester without keeping old ids.
"""

from __future__ import annotations

from enum import Enum
from typing import Generic, TypeVar

T = TypeVar("T")


class Arrival(Enum):
    """Classifies a reply by its correlation id: expected, late or unknown."""

    EXPECTED = "expected"
    LATE = "late"
    """The request has timed out, or was answered before."""
    UNKNOWN = "unknown"
    """The reply is for another requester."""


class CorrelationTable(Generic[T]):
    """Holds a waiter, such as a future, for each pending request, by correlation id."""

    def __init__(self, name: str) -> None:
        self._prefix = f"{name}-"
        self._asked = 0
        self._waiting: dict[str, T] = {}

    def __len__(self) -> int:
        return len(self._waiting)

    def ask(self, waiter: T) -> str:
        """Register a request, and return its correlation id."""
        correlation_id = f"{self._prefix}{self._asked}"
        self._asked += 1
        self._waiting[correlation_id] = waiter
        return correlation_id

    def arrive(self, correlation_id: str | None) -> tuple[Arrival, T | None]:
        """Classify a reply, and remove and return its waiter, if it has one."""
        waiter = None if correlation_id is None else self._waiting.pop(correlation_id, None)
        if waiter is not None:
            return Arrival.EXPECTED, waiter
        prefix, number = self._prefix, (correlation_id or "").removeprefix(self._prefix)
        was_asked = correlation_id == prefix + number and number.isdecimal() and int(number) < self._asked
        return (Arrival.LATE if was_asked else Arrival.UNKNOWN), None

    def give_up(self, correlation_id: str) -> None:
        self._waiting.pop(correlation_id, None)

    def give_up_all(self) -> list[T]:
        """Remove and return all waiters."""
        waiting, self._waiting = list(self._waiting.values()), {}
        return waiting
