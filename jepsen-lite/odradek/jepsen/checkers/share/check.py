"""Checks that share groups treated each record as promised. `records` has the shape of the history.

A record is delivered only if it was sent, matches the group's bindings, is committed and is due. Everything that
follows must be a path through the states of `model`. A history is judged as a whole, after its dead letters were read.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from odradek.jepsen.checkers.anomaly import Anomaly
from odradek.jepsen.checkers.findings import Findings
from odradek.jepsen.checkers.share import key_order, totals
from odradek.jepsen.checkers.share.model import (
    DELIVER,
    EMPTY,
    EMPTY_BUT_DEAD,
    REMOVED,
    Case,
    LostFetch,
    Rule,
    Search,
    Step,
)
from odradek.jepsen.checkers.share.records import REDRIVE, Letter, SharedRecord, ShareHistory
from odradek.jepsen.checkers.share.surroundings import MS, Surroundings
from odradek.jepsen.checkers.verdict import GAVE_UP
from odradek.jepsen.history import NEVER, Event, Operation

_NEAR_MS: Final = 10_000
"""For retention, a timestamp this close to the arrival may stand for it."""


def check(events: Iterable[Event], surroundings: Surroundings) -> list[Anomaly]:
    """Return every anomaly of the share groups in a history."""
    history, findings = ShareHistory(events), Findings()
    for event, detail in history.strangers:
        findings.add("share-unexpected", detail, [event])
    _check_arrivals(history, surroundings, findings)
    _check_retention(history, surroundings, findings)
    for group, rules in history.groups.items():
        if rules.has_dead_letters and group not in history.has_letters:
            findings.add(GAVE_UP, f"the dead letters of {group} were not read")
            continue
        for key in sorted(history.records):
            _SharePartition(history, surroundings, findings, group, key).check()
            totals.check(history, surroundings, findings, group, key)
            if rules.is_ordered:
                key_order.check(history, surroundings, findings, group, key)
    return findings.anomalies()


def _check_arrivals(history: ShareHistory, around: Surroundings, findings: Findings) -> None:
    for record in (record for records in history.records.values() for record in records.values()):
        lowest, highest = record.possible_arrivals(around)
        if record.arrival_ms is not None and not lowest <= record.arrival_ms <= highest:
            detail = f"{record} has the arrival {record.arrival_ms}, but came between {lowest} and {highest}"
            findings.add("share-arrival", detail, [record.send])


def _removable(record: SharedRecord, history: ShareHistory, around: Surroundings) -> int:
    """Return the first time at which retention may remove the record."""
    if record.topic not in history.retention_ms:
        return NEVER
    arrival_ms, timestamp = record.arrivals(around)[0], record.send.invoke.value["timestamp"]
    written_ms = timestamp if 0 < arrival_ms - timestamp <= _NEAR_MS else arrival_ms
    wall_ms = max(written_ms, record.due_ms(arrival_ms)) + history.retention_ms[record.topic]
    return around.reaches(wall_ms, record.send.invoke.time)


def _check_retention(history: ShareHistory, around: Surroundings, findings: Findings) -> None:
    checked: dict[str, int] = {}
    for look in sorted(history.confirmed("log-start"), key=lambda one: one.completion.time):
        for key, start in look.completion.value.items():
            for offset in range(checked.get(key, 0), start):
                record = history.records[key].get(offset)
                if record and _removable(record, history, around) > look.completion.time:
                    detail = f"{record} was removed before retention.ms had passed since it was due"
                    findings.add("share-removed-early", detail, [record.send, look])
            checked[key] = max(start, checked.get(key, 0))


class _SharePartition:
    """Checks the records of one partition in one share group."""

    def __init__(
        self, history: ShareHistory, around: Surroundings, findings: Findings, group: str, key: str
    ) -> None:
        self._history, self._around, self._findings, self._group, self._key = (
            history,
            around,
            findings,
            group,
            key,
        )
        self._reloads = around.reloads(group, key)
        self._lost_fetches = [
            LostFetch(asked.time, asked.value["member"])
            for asked, told in history.all("fetch", group)
            if key in asked.value["keys"] and told.type == "info"
        ]
        self._redrives = [
            self._step(REDRIVE, redrive)._replace(is_certain=False)
            for redrive in history.all("redrive", group)
            if redrive.invoke.value["key"] == key and redrive.type != "fail"
        ]
        looks = [one for one in history.confirmed("counts", group) if one.invoke.value["key"] == key]
        # Everything was redriven before the last count, so retention must have removed what that shows as dead.
        self._empty = [
            self._step(
                EMPTY_BUT_DEAD if look.completion.value["dead"] and look is not looks[-1] else EMPTY, look
            )
            for look in looks
            if not totals.open_records(look.completion.value)
        ]
        self._log_starts = [(told.time, told.value.get(key, 0)) for _, told in history.confirmed("log-start")]
        self._unfinished_until = 0
        """Until then, the start offset was certainly below the record that is being checked."""

    def check(self) -> None:
        for _, record in sorted(self._history.records[self._key].items()):
            fate = record.fates[self._group]
            if self._was_deliverable(record) and (self._history.is_owed(record, self._group) or fate.letters):
                self._check_path(record)
            if fate.deliveries and not fate.letters and record.offset >= self._history.log_starts[self._key]:
                self._unfinished_until = max(self._unfinished_until, fate.deliveries[-1].fetch.invoke.time)

    def _was_deliverable(self, record: SharedRecord) -> bool:
        fate = record.fates[self._group]
        if not fate.deliveries and not fate.letters:
            return True
        first = min((one.fetch.completion.time for one in fate.deliveries), default=NEVER - 1)
        if not self._history.is_bound(record, self._group):
            self._report("share-unbound", "was taken although no binding matches its route", record)
        elif self._history.visible_from(record, self._group) > first:
            self._report("share-uncommitted", "was taken although its transaction was not committed", record)
        elif self._ready(record) > first and fate.deliveries:
            self._report("share-early", "was delivered before it was due", record)
        else:
            return True
        return False

    def _ready(self, record: SharedRecord) -> int:
        due_ms = record.due_ms(record.arrivals(self._around)[0])
        if Letter("expired", 0) in record.fates[self._group].letters:
            due_ms = 0  # it can expire before it is due, and a redrive makes it ready at once
        due = self._around.reaches(due_ms, record.send.invoke.time) if due_ms else 0
        return max(due, self._history.visible_from(record, self._group))

    def _check_gaps(self, record: SharedRecord, removable: int) -> None:
        gaps = [one.fetch for one in record.fates[self._group].deliveries if one.is_gap]
        if any(fetch.completion.time < removable for fetch in gaps):
            self._report("share-removed-early", "left its batch before retention.ms had passed", record)

    def _check_path(self, record: SharedRecord) -> None:
        around, sent, ready = self._around, record.send.invoke.time, self._ready(record)
        expiry_ms, latest_expiry_ms = map(record.expiry_ms, record.arrivals(around))
        visible = self._history.visible_from(record, self._group)
        may_be_lost = self._history.may_lose(self._group, self._key, record.offset)
        is_removed = record.offset < self._history.log_starts[self._key]
        may_be_compacted = self._history.may_lose_to_compaction(self._group, self._key)
        removable = _removable(record, self._history, around) if is_removed or may_be_compacted else NEVER
        self._check_gaps(record, removable)
        letters = record.fates[self._group].letters
        if record.fates[self._group].has_empty_letter and not may_be_lost:
            self._report("share-letter-wrong", "has a dead letter without its value and headers", record)
        case = Case(
            rules=self._history.groups[self._group],
            steps=[*self._steps(record, latest_expiry_ms), *(self._redrives if letters else ())],
            letters=letters,
            ready=ready,
            expires=max(visible, around.reaches(expiry_ms, sent)) if expiry_ms else NEVER,
            removable=removable,
            may_be_lost=may_be_lost or may_be_compacted,
            lost_fetches=self._lost_fetches[bisect_left(self._lost_fetches, (ready - around.lateness,)) :],
            reloads=self._reloads,
        )
        if not Search(case, around).is_legal():
            broken = (rule.value for rule in Rule if Search(case, around, rule).is_legal())
            kind, what = next(broken, ("share-unexplained", "has a history that breaks several rules"))
            self._report(kind, what, record)

    def _steps(self, record: SharedRecord, expiry_ms: int) -> Iterator[Step]:
        fate, around, lock = record.fates[self._group], self._around, 0
        for fetch, count, is_gap in fate.deliveries:
            step, told = self._step(DELIVER, fetch), fetch.completion.value
            lock = told["lock_ms"] * MS
            can_expire = bool(expiry_ms) and not is_gap  # compaction removes the expiry with its record
            yield step._replace(
                number=count,
                lock=lock,
                session_end=self._history.session_lasts_until(told["session"]),
                is_overdue=can_expire and around.lowest_ms(step.begin, step.end) > expiry_ms,
            )
        for ack, type_ in fate.acks:
            step, asked = self._step(type_, ack), ack.invoke.value
            may_be_silent = not asked["is_strict"] and step.end >= self._unfinished_until
            yield step._replace(lock=lock, delay_ms=asked["delay_ms"], may_be_silent=may_be_silent)
        yield from (self._step(kind, change) for change, kind in fate.changes)
        removed = [time for time, start in self._log_starts if start > record.offset]
        if removed and not self._history.may_lose(self._group, self._key, record.offset):
            yield Step(REMOVED, 0, min(removed))
        for step in self._empty:
            if totals.is_there(record, self._group, step.begin) and not totals.may_be_delayed(
                record, around, step.begin, step.end
            ):
                yield step

    def _step(self, kind: str, operation: Operation) -> Step:
        asked, told = operation
        end = told.time if told.type == "ok" else asked.time + self._around.lateness
        return Step(kind, asked.time, end, told.type == "ok", asked.value.get("member", ""))

    def _report(self, kind: str, what: str, record: SharedRecord) -> None:
        fate = record.fates[self._group]
        told = [(one.fetch, f"delivery {one.number}") for one in fate.deliveries] + fate.acks + fate.changes
        told.sort(key=lambda item: item[0].invoke.time)
        detail = f"{record} in group {self._group} {what}: {_in_words(told, fate.letters)}"
        data = {"group": self._group, "key": self._key, "offset": record.offset}
        self._findings.add(kind, detail, [record.send, *(operation for operation, _ in told)], data)


def _in_words(told: Sequence[tuple[Operation, str]], letters: Sequence[Letter]) -> str:
    parts = [
        f"{what} of {asked.value.get('member', 'the operator')} at {asked.time / 1e9:.3f} s"
        + (f" to {answer.time / 1e9:.3f} s" if answer.type == "ok" else " (outcome unknown)")
        for (asked, answer), what in told
    ]
    parts += [f"a letter ({letter.reason}, {letter.deliveries})" for letter in letters]
    return ", ".join(parts) or "never delivered"
