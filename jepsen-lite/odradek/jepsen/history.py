"""The format of a history, which records each client's requests and results, and functions to write and read it.

An event is one JSON object on one line:

    {"time": 81234567, "process": "kafka-3", "op": 17, "type": "invoke", "f": "send", "value": [["send", "q0/1", 42]]}

`time` is CLOCK_MONOTONIC in ns, which all processes of a machine share. `type` is invoke, ok (it happened), fail (it
certainly did not) or info (outcome unknown, or a remark). `(process, op)` names an operation: its invocation is on disk
before the request leaves, so a client that is killed leaves an invocation without a completion, which is an info. A
process may have several operations in flight; it asks for them in the order of their invocations. A client that takes
the place of a killed one is a new process ("kafka-3" is followed by "kafka-3.1").

Values, by `f` (the names and shapes are those of jepsen.tests.kafka; a key is "topic/partition", a record's value an
integer that is sent once in a run; "asked" is the value of the invocation, "told" that of the completion):

    send, poll, txn  micro-operations: ["send", key, value] and ["poll"] asked; ["send", key, [offset or null, value]]
                     and ["poll", {key: [[offset, value], ...]}] told. One send or one poll is an operation of its own.
                     `more` may hold "rebalanced": keys that came or went during the operation, and "final": true for
                     the reads after the faults, with "reached": {key: offset} for partitions that had no more to give.
                     Of a txn: "transactional_id", "group", and "offsets": {group: {key: offset}} that it commits
    so-far           an info under the number of an open txn, with the value and `more` that it has by now. They stand
                     in for its completion if none comes
    assign           [key, ...]; more: "seek": "beginning" or {key: offset}
    subscribe        [topic, ...]; more: "group", and of a member that commits "protocol"
    crash            null: the client was torn down
    assigned,        {"group": g, "member": m, "keys": [key, ...]}; ok, at the moment when the client was told;
    revoked          revoked has more: "lost": true when the group had already dropped the member
    commit           {"group": g, "member": m, "offsets": {key: offset}}
    committed        {"group": g, "offsets": {key: offset or null}} told, {"group": g} asked
    watermarks       {key: [log start offset, high watermark]} told
    access           see checkers.access
    put, scan        see checkers.compaction
    share-...        see checkers.share.records
    amqp-...         see checkers.amqp
    sqs-...          see checkers.sqs.messages
    topic-create, topic-delete, topic-config, topic-describe: see workloads.metadata
    fault            by process "nemesis", type info: {"fault": number, "name": "kill", "phase": "start" | "stop",
                     "nodes": [1], ...}
    in-sync          by process "nemesis", type info, null: every node serves, and every replica is in sync
"""

from __future__ import annotations

import heapq
import json
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import IO, Any, Literal, NamedTuple

Type = Literal["invoke", "ok", "fail", "info"]
NEMESIS = "nemesis"
SO_FAR = "so-far"
IN_SYNC = "in-sync"
RECOVERY = "recovery"
"""The phase that begins when the nodes listen again, if the last faults have left some starting."""


class Event(NamedTuple):
    """One line of a history. `error` is the name of the error that ended the operation, None for ok and invoke."""

    time: int
    process: str
    op: int
    type: Type
    f: str
    value: Any = None
    error: str | None = None
    more: Mapping[str, Any] | None = None


class Operation(NamedTuple):
    """An invocation and its completion. If none was recorded, `completion` is an info at `NEVER`."""

    invoke: Event
    completion: Event

    @property
    def type(self) -> Type:
        return self.completion.type


#: The time of a completion that never came: later than any other.
NEVER = 1 << 62
_json = json.JSONEncoder(separators=(",", ":")).encode


class HistoryError(ValueError):
    """A history that cannot be read: the message names the file, the line and what is wrong."""


def encode(event: Event) -> str:
    """Return an event as a line of JSON. Formatting by hand halves a cost that workers pay for every record."""
    time, process, op, type_, f, value, error, more = event
    told = "" if error is None else f',"error":{_json(error)}'
    if more:
        told += f',"more":{_json(more)}'
    named = f'"process":{_json(process)},"op":{op},"type":"{type_}","f":{_json(f)}'
    return f'{{"time":{time},{named},"value":{_json(value)}{told}}}\n'


def decode(line: str) -> Event:
    """Parse a line into an event. Raises ValueError (not JSON), KeyError (missing field) or TypeError (no object)."""
    fields = json.loads(line)
    return Event(
        fields["time"],
        fields["process"],
        fields["op"],
        fields["type"],
        fields["f"],
        fields.get("value"),
        fields.get("error"),
        fields.get("more"),
    )


class Writer:
    """Appends events to one file. Each is handed to the kernel at once, so that SIGKILL of the writer loses none."""

    def __init__(self, path: Path) -> None:
        self._file: IO[bytes] = path.open("ab", buffering=0)

    def write(self, *events: Event) -> None:
        self.append("".join(map(encode, events)))

    def append(self, lines: str) -> None:
        """Append lines that are already in the format of `encode`."""
        self._file.write(lines.encode())

    def close(self) -> None:
        self._file.close()


def read(path: Path) -> Iterator[Event]:
    """Yield the events of a file, skipping a last line that a crash cut off.

    Raises HistoryError for any other malformed line.
    """
    with path.open(encoding="utf-8") as lines:
        for number, line in enumerate(lines, 1):
            if not line.endswith("\n"):
                return
            try:
                yield decode(line)
            except (ValueError, KeyError, TypeError) as error:
                raise HistoryError(f"{path}, line {number}: {error!r} in {line[:200]!r}") from error


def join(paths: Iterable[Path]) -> list[Event]:
    """Merge the histories of several processes in time order."""
    return list(heapq.merge(*(sorted(read(path), key=_time) for path in paths), key=_time))


def _time(event: Event) -> int:
    return event.time


def pair(events: Iterable[Event]) -> list[Operation]:
    """Pair invocations with their completions, in invocation order. Events without an invocation are skipped."""
    open_: dict[tuple[str, int], int] = {}
    invocations: list[Event] = []
    completions: list[Event | None] = []
    for event in events:
        name = (event.process, event.op)
        if event.type == "invoke":
            if name in open_:
                raise HistoryError(f"operation {name} is invoked twice")
            open_[name] = len(invocations)
            invocations.append(event)
            completions.append(None)
        elif event.f == SO_FAR:
            at = open_[name]
            completions[at] = _no_answer(invocations[at])._replace(value=event.value, more=event.more)
        elif (place := open_.pop(name, None)) is not None:
            completions[place] = event
    return [Operation(invoke, told or _no_answer(invoke)) for invoke, told in zip(invocations, completions)]


def _no_answer(invoke: Event) -> Event:
    return invoke._replace(time=NEVER, type="info", error="no-answer")
