"""Checks that consumers read records in order, and that each producer's records are stored in the order sent.

The anomalies are those of jepsen.tests.kafka. Reading:

    int-poll-skip, int-nonmonotonic-poll   one operation's reads of a key left out an index, or did not go up
    poll-skip, nonmonotonic-poll           the same between the last read of one operation of a process and the first of
                                           its next ok one

The checker tracks each reader's position. `assign` forgets the keys that it does not list and starts again where it
seeks; `subscribe`, `crash`, and an assign that is not ok forget all; a rebalance (`rebalanced` of a poll, `assigned`
and `revoked`) forgets its keys; so do a fail and an info that had read something, since the reader may go back or not.
Within an operation the keys of its `rebalanced` are exempt, and those of which it could not decode a record.

Sending:

    int-send-skip          another operation's record lies between two sends of one operation to a key
    int-nonmonotonic-send  the later of two sends of one operation has the lower offset
    nonmonotonic-send      a send of a process is stored before an acknowledged send that it had made earlier. Pipelined
                           sends are ordered by their invocations, as idempotent producers promise; where the
                           invocation has "ordered": false, only sends that do not overlap are

A stored send of unknown outcome must follow the sends acknowledged before it. It does not constrain later sends,
because an abandoned request may reach the broker after the next one.

All are fatal except int-send-skip, and poll-skip and nonmonotonic-poll of a reader that subscribes (`via` in the data;
see `verdict.Policy`).
"""

from __future__ import annotations

import heapq
from bisect import bisect_left
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from odradek.jepsen.checkers.analysis import Analysis, Log, Pairs, Send, corrupt, more, sends
from odradek.jepsen.checkers.anomaly import Anomaly
from odradek.jepsen.checkers.findings import Findings
from odradek.jepsen.checkers.observed import readings
from odradek.jepsen.history import Event, Operation

KINDS: Final = (
    "int-poll-skip",
    "int-nonmonotonic-poll",
    "poll-skip",
    "nonmonotonic-poll",
    "int-send-skip",
    "int-nonmonotonic-send",
    "nonmonotonic-send",
)

#: How many skipped values an anomaly lists.
_NAMED: Final = 10


def check(analysis: Analysis) -> list[Anomaly]:
    """Return the history's anomalies of the kinds in `KINDS`."""
    findings = Findings()
    _Reading(analysis, findings).check()
    _check_inside(analysis, findings)
    _check_senders(analysis, findings)
    return findings.anomalies()


@dataclass(slots=True)
class _Reader:
    """A consumer's positions: for each key, the last index that it read and the event that read it."""

    via: str = "assign"
    positions: dict[str, tuple[int, Event]] = field(default_factory=dict)

    def forget(self, keys: Iterable[str]) -> None:
        for key in keys:
            self.positions.pop(key, None)


class _Reading:
    """Tracks each consumer's positions through the history, and reports skips and rewinds."""

    def __init__(self, analysis: Analysis, findings: Findings) -> None:
        self._analysis = analysis
        self._findings = findings
        self._readers: dict[str, _Reader] = {}
        self._assigns: dict[tuple[str, int], Event] = {}

    def check(self) -> None:
        for event in self._analysis.events:
            f = event.f
            if f == "send":
                continue
            if event.type == "invoke":
                if f == "assign":
                    self._assigns[event.process, event.op] = event
            elif f in ("poll", "txn"):
                self._poll(event)
            elif f in ("assign", "subscribe", "crash", "assigned", "revoked"):
                self._move(event)

    def _reader(self, process: str) -> _Reader:
        reader = self._readers.get(process)
        if reader is None:
            reader = self._readers[process] = _Reader()
        return reader

    def _move(self, event: Event) -> None:
        reader = self._reader(event.process)
        if event.f in ("assigned", "revoked"):
            reader.forget(event.value["keys"])
            return
        if event.f in ("assign", "subscribe"):
            reader.via = event.f
        if event.f != "assign" or event.type != "ok":
            reader.positions.clear()
            return
        asked = self._assigns.pop((event.process, event.op), event)
        keys = event.value or asked.value
        seek = more(asked, "seek") or more(event, "seek")
        kept = {key: reader.positions[key] for key in keys if key in reader.positions}
        sought = dict.fromkeys(keys, 0) if seek == "beginning" else seek or {}
        for key, offset in sought.items():
            log = self._analysis.logs.get(key)
            if log is not None and key in keys:
                kept[key] = (_before(log, offset), event)
        reader.positions = kept

    def _poll(self, event: Event) -> None:
        reader = self._reader(event.process)
        rebalanced = {*(more(event, "rebalanced") or ()), *(key for key, _, _ in corrupt(event))}
        reader.forget(rebalanced)
        here: dict[str, int] = {}
        for key, pairs in readings(event):
            if not pairs:
                continue
            log = self._analysis.logs[key]
            before = here.get(key)
            exempt = key in rebalanced
            if before is None:
                first = _first(log, pairs)
                known = reader.positions.get(key)
                if known is not None and first is not None and first != known[0] + 1 and event.type == "ok":
                    self._report("", reader, event, log, (*known, first))
            last = self._walk(reader, event, log, pairs, None if exempt else before, exempt)
            if last is not None:
                here[key] = last
        if event.type == "ok":
            for key, index in here.items():
                reader.positions[key] = (index, event)
        elif _untold(event):
            reader.positions.clear()
        else:
            reader.forget(here)

    def _walk(
        self, reader: _Reader, event: Event, log: Log, pairs: Pairs, before: int | None, exempt: bool
    ) -> int | None:
        """Report each pair whose index does not follow the previous one, and return the last index."""
        start = log.place(pairs[0][0])
        count = len(pairs)
        if (
            start is not None
            and (before is None or start == before + 1)
            and log.offsets[start : start + count] == [offset for offset, _ in pairs]
        ):
            return start + count - 1
        for offset, _ in pairs:
            place = log.place(offset)
            if place is None:
                continue  # a record that could not be decoded, and that is in no other operation
            if before is not None and place != before + 1 and not exempt:
                self._report("int-", reader, event, log, (before, event, place))
            before = place
        return before

    def _report(
        self, prefix: str, reader: _Reader, event: Event, log: Log, step: tuple[int, Event, int]
    ) -> None:
        last, earlier, index = step
        skip = index > last
        kind = prefix + ("poll-skip" if skip else "nonmonotonic-poll")
        if not self._findings.wants(kind):
            self._findings.counts[kind] += 1
            return
        offsets = [log.offsets[last] if last >= 0 else None, log.offsets[index]]
        left_out = log.values[last + 1 : index]
        said = f"skipped {len(left_out)} records" if skip else "went back"
        detail = f"{event.process} {said} in {log.key}: from offset {offsets[0]} to {offsets[1]}"
        data = {
            "key": log.key,
            "process": event.process,
            "via": reader.via,
            "offsets": offsets,
            "indices": [last, index],
            "skipped": left_out[:_NAMED],
            "skipped_count": len(left_out),
        }
        evidence = [event] if earlier is event else [earlier, event]
        self._findings.add(kind, detail, evidence, data)


def _untold(event: Event) -> bool:
    """Return whether the client may have advanced without recording what it read."""
    if event.type == "fail" and event.f == "poll":
        return False
    return any(micro[0] == "poll" and len(micro) == 1 for micro in event.value or [["poll"]])


def _before(log: Log, offset: int) -> int:
    """Return the index just before an offset, which is a reader's position after seeking to it."""
    return bisect_left(log.offsets, offset) - 1


def _first(log: Log, pairs: Pairs) -> int | None:
    for offset, _ in pairs:
        place = log.place(offset)
        if place is not None:
            return place
    return None


def _check_inside(analysis: Analysis, findings: Findings) -> None:
    """Check the order of the sends within each operation."""
    for number in analysis.several:
        operation = analysis.operations[number]
        if not analysis.committed[number]:
            continue
        last: dict[str, tuple[int, int]] = {}
        for send in sends(operation):
            log = analysis.logs[send.key]
            place = log.index.get(send.value)
            if place is None or send.value in log.again:
                continue
            before, earlier = last.get(send.key, (place - 1, 0))
            last[send.key] = (place, send.value)
            if place == before + 1:
                continue
            kind = "int-send-skip" if place > before else "int-nonmonotonic-send"
            offsets = [log.offsets[before], log.offsets[place]]
            said = "other records lie between them" if place > before else "they are in the wrong order"
            detail = f"records {earlier} and {send.value} of one operation in {send.key}: {said}, at offsets {offsets}"
            data = {
                "key": send.key,
                "values": [earlier, send.value],
                "offsets": offsets,
                "between": log.values[before + 1 : place][:_NAMED],
            }
            findings.add(kind, detail, [operation], data)


@dataclass(slots=True)
class _Sender:
    """The highest acknowledged offset of one process in one key, and a heap of acknowledgements not yet applied."""

    offset: int = -1
    number: int = -1
    waiting: list[tuple[int, int, int]] = field(default_factory=list)

    def advance(self, time: int) -> None:
        """Apply the acknowledgements that arrived before `time`."""
        while self.waiting and self.waiting[0][0] < time:
            _, offset, number = heapq.heappop(self.waiting)
            if offset > self.offset:
                self.offset, self.number = offset, number


def _check_senders(analysis: Analysis, findings: Findings) -> None:
    senders: dict[tuple[str, str], _Sender] = {}
    for number, operation in enumerate(analysis.operations):
        invoke, completion = operation
        if invoke.f not in ("send", "txn") or completion.type == "fail":
            continue
        unordered = invoke.more is not None and invoke.more.get("ordered") is False
        mine: list[tuple[_Sender, int]] = []
        for send in sends(operation):
            offset = _offset(analysis, send, number)
            if offset is None:
                continue
            name = (invoke.process, send.key)
            sender = senders.get(name)
            if sender is None:
                sender = senders[name] = _Sender()
            if unordered:
                sender.advance(invoke.time)
            if offset < sender.offset:
                _report_sender(analysis, findings, send, offset, (sender, operation))
            if completion.type == "ok" or (invoke.f == "send" and send.offset is not None):
                mine.append((sender, offset))
        for sender, offset in mine:  # only now: `_check_inside` compares an operation's own sends
            if unordered:
                heapq.heappush(sender.waiting, (completion.time, offset, number))
            elif offset > sender.offset:
                sender.offset, sender.number = offset, number


def _offset(analysis: Analysis, send: Send, number: int) -> int | None:
    """Return the offset of a send, or None if it is unknown or the value is duplicated."""
    log = analysis.logs[send.key]
    if send.value in log.again:
        return None
    if send.offset is not None and (analysis.committed[number] or send.value in log.told):
        return send.offset
    place = log.index.get(send.value)
    return None if place is None else log.offsets[place]


def _report_sender(
    analysis: Analysis, findings: Findings, send: Send, offset: int, who: tuple[_Sender, Operation]
) -> None:
    sender, operation = who
    if not findings.wants("nonmonotonic-send"):
        findings.counts["nonmonotonic-send"] += 1
        return
    earlier = analysis.operations[sender.number]
    own = [one for one in sends(earlier) if one.key == send.key]
    before = next((one for one in own if _offset(analysis, one, sender.number) == sender.offset), own[0])
    process = operation.invoke.process
    detail = (
        f"{process} sent record {before.value} and then {send.value} to {send.key}: "
        f"they have offsets {sender.offset} and {offset}"
    )
    data = {
        "key": send.key,
        "process": process,
        "values": [before.value, send.value],
        "offsets": [sender.offset, offset],
    }
    findings.add("nonmonotonic-send", detail, [earlier, operation], data)
