"""An index of a history by key, built once and in linear time for the checkers of records.

It holds each key's version order (the value at each offset), the writer and outcome of each value, and the values that
were read. Nothing is kept per poll.

The version order comes from all polls, whatever their outcome, because a consumer must never show uncommitted data. It
also comes from sends that have a known offset and must have committed: an ok, an info transaction of which an ok poll
saw a value, and an info `send` that carries an offset. An *index* counts from 0 and skips offsets without a record
(control records, aborted records, holes).
Source: jepsen.tests.kafka.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from operator import itemgetter
from typing import Any, Final, NamedTuple

from odradek.jepsen.checkers.observed import readings
from odradek.jepsen.history import Event, Operation, pair

#: Limits on evidence: polls of one value at one offset, and sightings of one value at any offset.
_POLLS_OF_AN_OFFSET: Final = 2
_SIGHTINGS: Final = 6

Pairs = Sequence[Sequence[Any]]
"""One key's records in one poll, as [[offset, value], ...]. An undecodable record has the value None."""


class Send(NamedTuple):
    """A send micro-operation. `offset` is None if the client never learned it."""

    key: str
    value: int
    offset: int | None


class Sighting(NamedTuple):
    """A send or poll (`how`) that saw a value. `op` is an index into `Analysis.operations`."""

    op: int
    how: str
    offset: int | None


@dataclass(slots=True)
class Log:
    """The version order of one key, and what is known about each of its values.

    `offsets` and `values` are listed by index, and `index` maps a value to its first index.
    `again`: all indices of each duplicated value. `contested`: all values of each offset that has several.
    `writer`: the operation that sent each value, in invocation order. `read`: values that an ok poll saw.
    `told`: values with a known offset although their operation is an info. `failed`: values certainly not written.
    `finally_read`: values that the final reads saw from index `finally_from` on, or None if they did not read the key.
    """

    key: str
    offsets: list[int] = field(default_factory=list)
    values: list[int] = field(default_factory=list)
    index: dict[int, int] = field(default_factory=dict)
    again: dict[int, list[int]] = field(default_factory=dict)
    contested: dict[int, list[int]] = field(default_factory=dict)
    writer: dict[int, int] = field(default_factory=dict)
    read: set[int] = field(default_factory=set)
    told: set[int] = field(default_factory=set)
    failed: set[int] = field(default_factory=set)
    finally_read: set[int] | None = None
    finally_from: int = 0

    def place(self, offset: int) -> int | None:
        """Return the index of an offset, or None if no record is known there."""
        at = bisect_left(self.offsets, offset)
        return at if at < len(self.offsets) and self.offsets[at] == offset else None

    def last(self, value: int) -> int | None:
        """Return the last index of a value, or None if its position is unknown."""
        return self.again[value][-1] if value in self.again else self.index.get(value)


@dataclass(frozen=True, slots=True)
class Analysis:
    """A history with its operations and the `Log` of each key.

    `several` lists the operations with more than one micro-operation. `committed` flags those that must have happened.
    """

    events: Sequence[Event]
    operations: Sequence[Operation]
    logs: Mapping[str, Log]
    committed: bytearray
    several: Sequence[int]

    @classmethod
    def of(cls, events: Iterable[Event]) -> Analysis:
        """Analyse events in time order, as `history.join` returns them. Raises HistoryError (see `history.pair`)."""
        kept = events if isinstance(events, Sequence) else list(events)
        return _Draft(kept).finish()

    def acknowledged(self, log: Log, value: int) -> bool:
        """Return whether the sender was told that the value is in the log."""
        number = log.writer.get(value)
        return number is not None and (self.operations[number].type == "ok" or value in log.told)

    def is_committed(self, log: Log, value: int) -> bool:
        """Return whether the value must be in the log, acknowledged or not."""
        number = log.writer.get(value)
        if number is None:
            return False
        return bool(self.committed[number]) or value in log.told

    def sightings(self, wanted: set[tuple[str, int]]) -> dict[tuple[str, int], list[Sighting]]:
        """Return the sends and the first few polls of each (key, value), in one pass over the history."""
        found: dict[tuple[str, int], list[Sighting]] = {name: [] for name in wanted}
        if not wanted:
            return found
        keys = {key for key, _ in wanted}
        for number, operation in enumerate(self.operations):
            f = operation.invoke.f
            if f in ("send", "txn"):
                for key, value, offset in sends(operation):
                    if (seen := found.get((key, value))) is not None:
                        seen.append(Sighting(number, "send", offset))
            if f in ("poll", "txn"):
                for key, pairs in readings(operation.completion):
                    if key in keys:
                        _sight(found, number, key, pairs)
        return found

    def evidence(self, seen: Sequence[Sighting]) -> list[Event | Operation]:
        """Return the send operations and poll completions of the sightings, each once."""
        polls = {one.op: self.operations[one.op].completion for one in seen if one.how == "poll"}
        writers = {one.op: self.operations[one.op] for one in seen if one.how == "send"}
        return [*writers.values(), *(event for number, event in polls.items() if number not in writers)]


def _sight(found: dict[tuple[str, int], list[Sighting]], number: int, key: str, pairs: Pairs) -> None:
    for offset, value in pairs:
        if (seen := found.get((key, value))) is not None and len(seen) < _SIGHTINGS:
            same = sum(one.how == "poll" and one.offset == offset for one in seen)
            if same < _POLLS_OF_AN_OFFSET:
                seen.append(Sighting(number, "poll", offset))


def sends(operation: Operation) -> list[Send]:
    """Return an operation's sends in order, with the offsets that its completion has."""
    told = operation.completion.value
    asked = operation.invoke.value
    if isinstance(told, (list, tuple)):
        if len(told) == 1 == len(asked):
            return [_send(told[0])] if told[0][0] == "send" else []
        sent = [_send(micro) for micro in told if micro[0] == "send"]
        if told is asked or len(told) == len(asked):
            return sent
    else:
        sent = []
    # The completion lists only the first sends. The rest come from the invocation.
    return sent + [_send(micro) for micro in asked or () if micro[0] == "send"][len(sent) :]


def _send(micro: Sequence[Any]) -> Send:
    _, key, target = micro
    return Send(key, target[1], target[0]) if isinstance(target, (list, tuple)) else Send(key, target, None)


def corrupt(event: Event) -> Iterator[tuple[str, int, str]]:
    """Yield the key, offset and reason of each record that a poll could not decode."""
    for record in more(event, "corrupt") or ():
        if isinstance(record, Mapping):
            yield record["key"], record["offset"], record["reason"]
        else:
            key, offset, reason = record
            yield key, offset, reason


def more(event: Event, name: str) -> Any:
    return event.more.get(name) if event.more else None


class _Draft:
    """Builds an `Analysis` in one pass over the operations."""

    def __init__(self, events: Sequence[Event]) -> None:
        self._events = events
        self._operations = pair(events)
        self._committed = bytearray(len(self._operations))
        self._logs: dict[str, Log] = {}
        self._at: dict[str, dict[int, int]] = {}
        self._final: dict[str, set[int]] = {}
        self._final_offset: dict[str, int] = {}
        self._from_the_beginning: dict[str, set[str]] = {}
        self._final_processes: set[str] = set()
        self._unsure: list[int] = []
        self._several: list[int] = []

    def finish(self) -> Analysis:
        for number, operation in enumerate(self._operations):
            f = operation.invoke.f
            if f == "send" and operation.completion.type == "ok" and len(operation.completion.value) == 1:
                self._take_acknowledged(number, operation.completion.value[0])
            elif f in ("send", "txn"):
                self._take_sends(number, operation)
            if f in ("poll", "txn"):
                self._take_polls(operation)
            elif f == "assign" and operation.type == "ok" and more(operation.invoke, "seek") == "beginning":
                self._from_the_beginning.setdefault(operation.invoke.process, set()).update(
                    operation.invoke.value
                )
        self._decide_unsure()
        for log in self._logs.values():
            _order(log, self._at.pop(log.key))
        self._take_final()
        return Analysis(self._events, self._operations, self._logs, self._committed, self._several)

    def _log(self, key: str) -> Log:
        log = self._logs.get(key)
        if log is None:
            log = self._logs[key] = Log(key)
            self._at[key] = {}
        return log

    def _take_acknowledged(self, number: int, micro: Sequence[Any]) -> None:
        """Add a single acknowledged send. This is the fast path for most operations."""
        _, key, (offset, value) = micro
        log = self._logs.get(key) or self._log(key)
        self._committed[number] = 1
        log.writer.setdefault(value, number)
        if offset is not None and self._at[key].setdefault(offset, value) != value:
            self._put(log, offset, value)

    def _take_sends(self, number: int, operation: Operation) -> None:
        kind = operation.type
        if operation.invoke.value and len(operation.invoke.value) > 1:
            self._several.append(number)
        if kind == "ok":
            self._committed[number] = 1
        elif kind == "info":
            self._unsure.append(number)
        for key, value, offset in sends(operation):
            log = self._logs.get(key) or self._log(key)
            log.writer.setdefault(value, number)
            if kind == "fail":
                log.failed.add(value)
            elif offset is not None and kind == "ok":
                self._put(log, offset, value)

    def _put(self, log: Log, offset: int, value: int) -> None:
        if self._at[log.key].setdefault(offset, value) != value:
            values = log.contested.setdefault(offset, [self._at[log.key][offset]])
            if value not in values:
                values.append(value)

    def _take_polls(self, operation: Operation) -> None:
        completion = operation.completion
        final = more(completion, "final") or more(operation.invoke, "final")
        ok = operation.type == "ok"
        if final and ok:
            self._final_processes.add(completion.process)
        for key, pairs in readings(completion):
            log = self._log(key)
            at = self._at[key]
            for offset, value in pairs:
                if value is not None and at.setdefault(offset, value) != value:
                    self._put(log, offset, value)
            if ok:
                log.read.update(map(itemgetter(1), pairs))
                if final and pairs:
                    self._final.setdefault(key, set()).update(map(itemgetter(1), pairs))
                    first = min(map(itemgetter(0), pairs))
                    self._final_offset[key] = min(self._final_offset.get(key, first), first)

    def _decide_unsure(self) -> None:
        """Add the sends of info operations that a read or a returned offset proves to have happened."""
        for number in self._unsure:
            operation = self._operations[number]
            alone = operation.invoke.f == "send"
            written = list(sends(operation))
            if any(send.value in self._logs[send.key].read for send in written):
                self._committed[number] = not alone or len(written) == 1
            for key, value, offset in written:
                log = self._logs[key]
                if offset is not None and (alone or self._committed[number]):
                    if alone:
                        log.told.add(value)
                    self._put(log, offset, value)

    def _take_final(self) -> None:
        for process in self._final_processes:
            for key in self._from_the_beginning.get(process, ()):
                self._log(key).finally_read = self._final.get(key, set())
        for key, values in self._final.items():
            log = self._logs[key]
            if log.finally_read is None:
                log.finally_read = values
                log.finally_from = bisect_left(log.offsets, self._final_offset[key])
            values.discard(None)


def _order(log: Log, at: dict[int, int]) -> None:
    log.read.discard(None)
    log.offsets = sorted(at)
    log.values = values = [at[offset] for offset in log.offsets]
    log.index = dict(zip(reversed(values), range(len(values) - 1, -1, -1)))
    twice: set[int] = set()
    if len(log.index) != len(values):
        twice = {value for place, value in enumerate(values) if log.index[value] != place}
    for offset, others in log.contested.items():
        place = bisect_left(log.offsets, offset)
        for value in others[1:]:
            first = log.index.setdefault(value, place)
            if first != place:
                twice.add(value)
                log.index[value] = min(first, place)
    if twice:
        log.again = {value: [] for value in sorted(twice)}
        for place, value in enumerate(values):
            contenders = log.contested.get(log.offsets[place], ()) if log.contested else ()
            for one in {value, *contenders}:
                if one in twice:
                    log.again[one].append(place)
