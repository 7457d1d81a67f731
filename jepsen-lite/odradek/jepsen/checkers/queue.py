"""Checks that no record was lost, duplicated, invented, corrupted or read before its commit.

The anomalies are those of jepsen.tests.kafka, except for the last two:

    inconsistent-offsets  one offset of a key was seen with two values
    duplicate             one value is at two offsets of a key (`nonzero`: at two other than 0)
    lost-write            no ok poll saw a committed value, though one saw a later offset; or the final reads skipped it
    unseen                an acknowledged value was never polled, or a polled one is past the end of the final reads
    G1a                   a poll saw a value whose write certainly failed
    G1b                   a poll saw one of a transaction's values in a key and skipped a later one; or the later one
                          was never polled, although a value sent after the transaction became visible was
    precommitted-read     a transaction polled a value that it had sent itself
    corrupt-record        a record's bytes differ from those that were sent
    unexpected            a value was never sent to that key

The data of a lost value give its position among its writer's surviving values in the key: prefix, middle, postfix, or
whole if none survives. A loss in the middle is unambiguous.

Jepsen names G1b but does not check it. The check is sound because a transaction's records become visible at once, in
the order sent. A poll that went from the first past the second, without a rebalance, must have seen the second. And a
record sent after one of them was readable follows them all. Like lost-write, it needs final reads of everything:
otherwise a value's only reader may be a client that crashed before recording its poll.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from odradek.jepsen.checkers.analysis import Analysis, Log, Pairs, corrupt, more, sends
from odradek.jepsen.checkers.anomaly import Anomaly
from odradek.jepsen.checkers.findings import MOST, Findings
from odradek.jepsen.checkers.observed import readings
from odradek.jepsen.history import Event

KINDS: Final = (
    "inconsistent-offsets",
    "duplicate",
    "lost-write",
    "unseen",
    "G1a",
    "G1b",
    "precommitted-read",
    "corrupt-record",
    "unexpected",
)


class _Case(NamedTuple):
    """An anomaly about some values of a key, whose evidence is not collected yet."""

    kind: str
    detail: str
    key: str
    values: tuple[int, ...]
    data: Mapping[str, Any]


class _Cases:
    """Counts the cases of each kind, so that only the first `MOST` are described."""

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()

    def wants(self, kind: str) -> bool:
        """Count another case of this kind, and return whether to describe it."""
        self.counts[kind] += 1
        return self.counts[kind] <= MOST


def check(analysis: Analysis) -> list[Anomaly]:
    """Return the history's anomalies of the kinds in `KINDS`. All are fatal."""
    findings = Findings()
    wanted = _Cases()
    cases = [
        case
        for source in (_offsets, _lost, _unseen, _aborted, _unexpected)
        for log in analysis.logs.values()
        for case in source(analysis, log, wanted)
    ]
    seen = analysis.sightings({(case.key, value) for case in cases for value in case.values})
    for case in cases:
        evidence = analysis.evidence([one for value in case.values for one in seen[case.key, value]])
        findings.add(case.kind, case.detail, evidence, {"key": case.key, **case.data})
    findings.counts.update(wanted.counts - findings.counts)
    _corrupt(analysis, findings)
    _precommitted(analysis, findings)
    _intermediate(analysis, findings)
    return findings.anomalies()


def _offsets(analysis: Analysis, log: Log, wanted: _Cases) -> Iterator[_Case]:
    for offset, values in sorted(log.contested.items()):
        if wanted.wants("inconsistent-offsets"):
            detail = f"offset {offset} of {log.key} holds the records {_listed(values)}"
            data = {"offset": offset, "values": values}
            yield _Case("inconsistent-offsets", detail, log.key, tuple(values[:3]), data)
    for value, places in log.again.items():
        if wanted.wants("duplicate"):
            offsets = [log.offsets[place] for place in places]
            data = {"value": value, "offsets": offsets, "nonzero": sum(map(bool, offsets)) > 1}
            detail = f"record {value} is at offsets {_listed(offsets)} of {log.key}"
            yield _Case("duplicate", detail, log.key, (value,), data)


def _lost(analysis: Analysis, log: Log, wanted: _Cases) -> Iterator[_Case]:
    lost = [*_passed_over(analysis, log)]
    if not lost:
        return
    parts = _parts(analysis, log, {value for value, _ in lost})
    for value, rule in lost:
        if wanted.wants("lost-write"):
            offset = log.offsets[log.index[value]]
            behind = "the final reads went past it" if rule == "final" else "later records were read"
            detail = f"record {value} at offset {offset} of {log.key} is lost ({parts[value]}): {behind}"
            data = {"value": value, "offset": offset, "part": parts[value], "rule": rule}
            witness = _witness(log, value, rule)
            values = (value,) if witness is None else (value, witness)
            yield _Case("lost-write", detail, log.key, values, {**data, "witness": witness})


def _passed_over(analysis: Analysis, log: Log) -> Iterator[tuple[int, str]]:
    """Yield each lost value, with the rule that proves the loss: "polled" or "final"."""
    bound = max((log.index[value] for value in log.read), default=-1)
    final = log.finally_read
    final_bound = max((log.index[value] for value in final), default=-1) if final is not None else -1
    if len(log.index) == len(log.read) and (final is None or len(final) == len(log.read)):
        return  # all were read
    for value in log.index:
        if final is not None and value not in final:
            first, last = log.index[value], log.last(value)
            assert last is not None
            known = value in log.read or analysis.is_committed(log, value)
            if known and value not in log.failed and first >= log.finally_from and last <= final_bound:
                yield value, "final"
                continue
        if value not in log.read and analysis.is_committed(log, value):
            last = log.last(value)
            if last is not None and last <= bound:
                yield value, "polled"


def _witness(log: Log, value: int, rule: str) -> int | None:
    """Return the nearest value after a lost one that was read."""
    seen = log.finally_read if rule == "final" else log.read
    start = log.index[value]
    return next((one for one in log.values[start + 1 : start + 10_000] if seen and one in seen), None)


def _unseen(analysis: Analysis, log: Log, wanted: _Cases) -> Iterator[_Case]:
    final = log.finally_read
    missing: list[tuple[int, bool]] = []
    for value in log.writer:
        if value not in log.read:
            if analysis.acknowledged(log, value):
                missing.append((value, False))
        elif final is not None and value not in final:
            missing.append((value, True))
    if final is not None:
        end = max((log.index[value] for value in final), default=-1)
        missing = [
            (v, read) for v, read in missing if not read or log.index[v] > max(end, log.finally_from - 1)
        ]
    if not missing:
        return
    parts = _parts(analysis, log, {value for value, _ in missing})
    for value, was_read in missing:
        if wanted.wants("unseen"):
            place = log.index.get(value)
            offset = None if place is None else log.offsets[place]
            what = "was read, but not by the final reads" if was_read else "was never read"
            detail = f"record {value} at offset {offset} of {log.key} {what} ({parts[value]})"
            data = {"value": value, "offset": offset, "part": parts[value], "was_read": was_read}
            yield _Case("unseen", detail, log.key, (value,), data)


def _parts(analysis: Analysis, log: Log, lost: set[int]) -> dict[int, str]:
    """Classify each lost value as prefix, middle, postfix or whole, relative to its writer's surviving values."""
    left = log.finally_read if log.finally_read is not None else log.read
    first: dict[str, int] = {}
    last: dict[str, int] = {}
    for turn, (value, number) in enumerate(log.writer.items()):
        if value in left:
            process = analysis.operations[number].invoke.process
            first.setdefault(process, turn)
            last[process] = turn
    parts: dict[int, str] = {}
    for turn, (value, number) in enumerate(log.writer.items()):
        if value in lost:
            process = analysis.operations[number].invoke.process
            if process not in first:
                parts[value] = "whole"
            elif turn < first[process]:
                parts[value] = "prefix"
            else:
                parts[value] = "middle" if turn < last[process] else "postfix"
    return {value: parts.get(value, "whole") for value in lost}


def _aborted(analysis: Analysis, log: Log, wanted: _Cases) -> Iterator[_Case]:
    for value in sorted(log.failed & log.index.keys(), key=log.index.__getitem__):
        if wanted.wants("G1a"):
            place = log.index[value]
            detail = (
                f"record {value} at offset {log.offsets[place]} of {log.key} was read, but its send failed"
            )
            data = {"value": value, "offset": log.offsets[place]}
            yield _Case("G1a", detail, log.key, (value,), data)


def _unexpected(analysis: Analysis, log: Log, wanted: _Cases) -> Iterator[_Case]:
    if not log.writer:
        return  # the history does not say who wrote to this key
    for value in sorted(log.index.keys() - log.writer.keys(), key=log.index.__getitem__):
        if wanted.wants("unexpected"):
            place = log.index[value]
            detail = (
                f"record {value} at offset {log.offsets[place]} of {log.key} was never sent to this partition"
            )
            data = {"value": value, "offset": log.offsets[place]}
            yield _Case("unexpected", detail, log.key, (value,), data)


def _corrupt(analysis: Analysis, findings: Findings) -> None:
    for event in analysis.events:
        for key, offset, reason in corrupt(event):
            detail = f"the record at offset {offset} of {key} differs from what was sent: {reason}"
            findings.add("corrupt-record", detail, [event], {"key": key, "offset": offset, "reason": reason})


def _precommitted(analysis: Analysis, findings: Findings) -> None:
    for number in analysis.several:
        operation = analysis.operations[number]
        own = {(send.key, send.value): send for send in sends(operation)}
        for key, pairs in readings(operation.completion):
            for offset, value in pairs:
                if (key, value) in own:
                    detail = f"a transaction read record {value} at offset {offset} of {key}, which it had sent itself"
                    data = {"key": key, "value": value, "offset": offset}
                    findings.add("precommitted-read", detail, [operation], data)


class _Group(NamedTuple):
    """The values that one transaction wrote to one key, in order. There are at least two."""

    number: int
    values: tuple[int, ...]


def _groups(analysis: Analysis) -> dict[str, dict[int, _Group]]:
    """Return the `_Group` of each value that has one, by key and value."""
    groups: dict[str, dict[int, _Group]] = {}
    for number in analysis.several:
        operation = analysis.operations[number]
        if operation.invoke.f != "txn" or operation.type == "fail":
            continue
        by_key: dict[str, list[int]] = {}
        for send in sends(operation):
            by_key.setdefault(send.key, []).append(send.value)
        for key, values in by_key.items():
            if len(values) > 1:
                group = _Group(number, tuple(values))
                groups.setdefault(key, {}).update(dict.fromkeys(values, group))
    return groups


def _intermediate(analysis: Analysis, findings: Findings) -> None:
    groups = _groups(analysis)
    if not groups:
        return
    first_seen: dict[tuple[str, int], Event] = {}
    for operation in analysis.operations:
        completion = operation.completion
        if operation.type != "ok" or operation.invoke.f not in ("poll", "txn"):
            continue
        exempt = {*(more(completion, "rebalanced") or ()), *(key for key, _, _ in corrupt(completion))}
        reads: dict[str, list[Any]] = {}
        for key, pairs in readings(completion):
            if key in groups:
                reads.setdefault(key, []).extend(pairs)
        for key, pairs in reads.items():
            for _, value in pairs:
                group = groups[key].get(value)
                if group is None:
                    continue
                known = first_seen.setdefault((key, group.number), completion)
                if completion.time < known.time:
                    first_seen[key, group.number] = completion
            if key not in exempt:
                _stepped_over(analysis, analysis.logs[key], groups[key], completion, pairs, findings)
    _never_seen(analysis, groups, first_seen, findings)


def _stepped_over(
    analysis: Analysis,
    log: Log,
    groups: Mapping[int, _Group],
    completion: Event,
    pairs: Pairs,
    findings: Findings,
) -> None:
    """Report G1b where one poll saw a value of a transaction and skipped a later one."""
    mine: set[int] | None = None
    for _, value in pairs:
        group = groups.get(value)
        if group is None:
            continue
        mine = mine if mine is not None else {one for _, one in pairs}
        end = max(offset for offset, _ in pairs)
        for later in group.values[group.values.index(value) + 1 :]:
            place = log.index.get(later)
            if later in mine or place is None or later in log.again or log.offsets[place] > end:
                continue
            if place > log.index[value]:
                detail = (
                    f"a poll of {log.key} returned record {value} of a transaction and records after {later}, "
                    f"but not {later} of the same transaction"
                )
                data = {"key": log.key, "value": value, "missing": later, "offset": log.offsets[place]}
                findings.add("G1b", detail, [analysis.operations[group.number], completion], data)


def _never_seen(
    analysis: Analysis,
    groups: Mapping[str, Mapping[int, _Group]],
    first_seen: Mapping[tuple[str, int], Event],
    findings: Findings,
) -> None:
    """Report G1b where a value was never polled, although one sent after its transaction became visible was."""
    for key, of_key in groups.items():
        log = analysis.logs[key]
        newest = max(
            (value for value in log.read if value in log.writer),
            key=lambda value: analysis.operations[log.writer[value]].invoke.time,
            default=None,
        )
        if newest is None:
            continue
        after = analysis.operations[log.writer[newest]].invoke
        for value, group in of_key.items():
            seen = first_seen.get((key, group.number))
            if value in log.read or seen is None or seen.time >= after.time:
                continue
            earlier = [v for v in group.values[: group.values.index(value)] if v in log.read]
            if earlier:
                detail = f"{key}: record {earlier[-1]} of a transaction was read, and record {value} of it never was"
                data = {"key": key, "value": earlier[-1], "missing": value, "offset": None, "behind": newest}
                findings.add("G1b", detail, [analysis.operations[group.number], seen, after], data)


def _listed(numbers: list[int]) -> str:
    return " and ".join(map(str, numbers[:5])) + (" ..." if len(numbers) > 5 else "")
