"""A lightweight future, which the hot path returns instead of a coroutine.

A task costs 3 to 6 µs and an asyncio future about 2. A Produce request waits for exactly one event (the fsync of its
records), so one slot for a value and one for a callback are enough. Coroutines await it with `wait`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Generic, TypeVar, cast

T = TypeVar("T")
U = TypeVar("U")

_PENDING = object()


class Deferred(Generic[T]):
    """A lightweight future with a single callback, which runs when the result is set, or at once if it already is."""

    __slots__ = ("_callback", "_on_abandon", "_value")

    def __init__(self, on_abandon: Callable[[], None] | None = None) -> None:
        self._value: object = _PENDING
        self._callback: Callable[[T], None] | None = None
        self._on_abandon = on_abandon

    @classmethod
    def resolved(cls, value: T) -> Deferred[T]:
        deferred: Deferred[T] = cls()
        deferred._value = value
        return deferred

    @property
    def done(self) -> bool:
        return self._value is not _PENDING

    @property
    def value(self) -> T:
        assert self._value is not _PENDING, "not resolved yet"
        return cast(T, self._value)

    def abandon(self) -> None:
        """Drop the callback and notify whoever computes the result that it is not needed, as after a disconnect."""
        self._callback = None
        on_abandon, self._on_abandon = self._on_abandon, None
        if on_abandon is not None:
            on_abandon()

    def resolve(self, value: T) -> None:
        assert self._value is _PENDING, f"resolved twice: first {self._value!r}, then {value!r}"
        self._value = value
        # Break the reference cycle, or the value, perhaps a megabyte, would wait for the garbage collector.
        self._on_abandon = None
        callback = self._callback
        if callback is not None:
            self._callback = None
            callback(value)

    def then(self, callback: Callable[[T], None]) -> None:
        if self._value is not _PENDING:
            callback(cast(T, self._value))
            return
        assert self._callback is None, "a Deferred has one consumer"
        self._callback = callback

    def map(self, function: Callable[[T], U]) -> Deferred[U]:
        """Return a new future that resolves to `function` applied to this one's result."""
        mapped: Deferred[U] = Deferred(self.abandon)
        self.then(lambda value: mapped.resolve(function(value)))
        return mapped

    async def wait(self) -> T:
        if self._value is _PENDING:
            future: asyncio.Future[T] = asyncio.get_running_loop().create_future()

            def settle(value: T) -> None:
                if not future.done():
                    future.set_result(value)

            self.then(settle)
            return await future
        return cast(T, self._value)
