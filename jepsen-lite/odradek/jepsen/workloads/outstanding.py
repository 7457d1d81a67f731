"""Limits and records the sends in flight.

Each key has its own limit, so that one without a leader does not block the others. Values go out in the order of their
invocations, and each invocation is written before its record is handed out.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Final

from odradek.jepsen.history import Type, encode
from odradek.jepsen.workloads.generator import Sends
from odradek.jepsen.workloads.recorder import Recorder

WINDOW: Final = 128
WINDOW_OF_KEY: Final = 32


class Outstanding:
    """The window of sends in flight of one Jepsen process."""

    def __init__(self, recorder: Recorder, sends: Sends) -> None:
        self.recorder = recorder
        self._sends = sends
        self._of_key: Counter[str] = Counter()
        self._told: list[str] = []
        self.count = 0

    def begin(self, due: int) -> Iterator[tuple[str, list[tuple[int, int]]]]:
        """Record the invocations of up to `due` sends, and yield them as (key, [(operation number, value), ...])."""
        while due > 0 and self.count < WINDOW:
            chosen = self._sends.next(min(due, WINDOW - self.count), self._room)
            if chosen is None:
                return
            key, values = chosen
            due -= len(values)
            self.count += len(values)
            self._of_key[key] += len(values)
            yield key, list(zip(self.recorder.invoke_sends(key, values), values))

    def _room(self, key: str) -> int:
        return WINDOW_OF_KEY - self._of_key[key]

    def acknowledged(self, op: int, key: str, value: int, offset: int | None) -> None:
        """Complete a send as ok. `offset` is None if it is unknown."""
        self._leave(key)
        self._told.append(self.recorder.acknowledged(op, key, value, offset))

    def ended(self, op: int, key: str, value: int, type_: Type, error: str) -> None:
        """Complete an unacknowledged send as fail or info."""
        self._leave(key)
        self._told.append(encode(self.recorder.event(op, type_, "send", [["send", key, value]], error)))

    def _leave(self, key: str) -> None:
        self.count -= 1
        self._of_key[key] -= 1

    def tell(self) -> None:
        """Write the buffered completions to the history."""
        if self._told:
            self.recorder.append(self._told)
            self._told.clear()
