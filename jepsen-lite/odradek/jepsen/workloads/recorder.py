"""Numbers a worker's operations and writes them to its history.

`invoke` returns only once the kernel has the invocation, so the history has every request even if the worker is killed.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from time import monotonic_ns
from typing import Any

from odradek.jepsen.history import Event, Type, Writer


class Recorder:
    """Records the operations of one Jepsen process. Several recorders may share a writer."""

    def __init__(self, writer: Writer, name: str, lives: int = 0) -> None:
        self._writer = writer
        self._name = name
        self._lives = lives
        self._ops = 0
        self.process = f"{name}+{lives}" if lives else name
        self._quoted = json.dumps(self.process)

    def successor(self) -> Recorder:
        """Return the recorder of the process that replaces this one after a teardown: "x", then "x+1"."""
        return Recorder(self._writer, self._name, self._lives + 1)

    def invoke(self, f: str, value: Any = None, more: Mapping[str, Any] | None = None) -> int:
        """Write an invocation and return its operation number."""
        self._ops += 1
        self._writer.write(Event(monotonic_ns(), self.process, self._ops, "invoke", f, value, None, more))
        return self._ops

    # Sends are most of a history. Their lines are put together without `history.encode`, at a fifth of its cost; names
    # of topics need no escapes.

    def invoke_sends(self, key: str, values: range) -> range:
        """Write the invocation of a send for each value, in order, and return their operation numbers."""
        first = self._ops + 1
        self._ops += len(values)
        numbers = range(first, self._ops + 1)
        begin = f'{{"time":{monotonic_ns()},"process":{self._quoted},"op":'
        middle = f',"type":"invoke","f":"send","value":[["send","{key}",'
        lines = [f"{begin}{op}{middle}{value}]]}}\n" for op, value in zip(numbers, values)]
        self._writer.append("".join(lines))
        return numbers

    def acknowledged(self, op: int, key: str, value: int, offset: int | None) -> str:
        """Return the line that completes a send as ok now, for a later `append`."""
        told = "null" if offset is None else offset
        begin = f'{{"time":{monotonic_ns()},"process":{self._quoted},"op":{op},"type":"ok","f":"send"'
        return f'{begin},"value":[["send","{key}",[{told},{value}]]]}}\n'

    def append(self, lines: Sequence[str]) -> None:
        self._writer.append("".join(lines))

    def event(
        self,
        op: int,
        type_: Type,
        f: str,
        value: Any,
        error: str | None = None,
        more: Mapping[str, Any] | None = None,
    ) -> Event:
        """Return a completion with the current time, without writing it."""
        return Event(monotonic_ns(), self.process, op, type_, f, value, error, more)

    def complete(
        self,
        op: int,
        type_: Type,
        f: str,
        value: Any = None,
        error: str | None = None,
        more: Mapping[str, Any] | None = None,
    ) -> None:
        self._writer.write(self.event(op, type_, f, value, error, more))

    def remark(self, f: str, value: Any, type_: Type = "ok", more: Mapping[str, Any] | None = None) -> None:
        """Write an event that has no invocation, such as a rebalance."""
        self._ops += 1
        self.complete(self._ops, type_, f, value, None, more)
