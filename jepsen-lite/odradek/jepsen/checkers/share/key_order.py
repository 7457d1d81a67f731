"""Checks that an ordered queue delivered the records of each key one after the other, in the order of their offsets.

* *Overlap*: a record was delivered although no client had yet asked for anything that could have ended an earlier one,
  or before that end was stored. Only the simulation knows the time of that.
* *Inversion*: a record was delivered to a fetch that began after a later record had been delivered.

A delayed record joins its key when it is due, and a dead one when it is redriven. So records with a delay, and those
with a dead letter once a redrive was asked for, may be passed. They must still wait for all earlier records.
"""

from __future__ import annotations

from collections import defaultdict
from typing import NamedTuple

from odradek.jepsen.checkers.findings import Findings
from odradek.jepsen.checkers.share.records import (
    ACCEPT,
    CANCEL,
    REDRIVE,
    REJECT,
    SharedRecord,
    ShareHistory,
)
from odradek.jepsen.checkers.share.surroundings import Surroundings
from odradek.jepsen.history import NEVER, Operation


class _Predecessor(NamedTuple):
    """What the later records of a key must have waited for."""

    record: SharedRecord
    earliest_end: int
    """The record was certainly unfinished before this time."""
    last_fetch: Operation | None
    """The last to begin of the fetches that got the record in its place."""


def check(history: ShareHistory, around: Surroundings, findings: Findings, group: str, key: str) -> None:
    lines: dict[str, list[_Predecessor]] = defaultdict(list)
    for _, record in sorted(history.records[key].items()):
        record_key = record.headers.get("record_key")
        # The key of a record that retention has removed cannot be read.
        if (
            record_key is None
            or not history.is_owed(record, group)
            or history.may_lose(group, key, record.offset)
        ):
            continue
        _check_record(findings, group, record, lines[record_key])
        if not record.due_ms(1):
            earliest_end = _earliest_end(history, around, group, record)
            lines[record_key].append(_Predecessor(record, earliest_end, _last_fetch(history, group, record)))


def _check_record(findings: Findings, group: str, record: SharedRecord, earlier: list[_Predecessor]) -> None:
    fetches = [delivery.fetch for delivery in record.fates[group].deliveries]
    if not fetches:
        return
    fetch = min(fetches, key=lambda one: one.completion.time)
    delivered = fetch.completion.time
    what = f"{record} in group {group} was delivered at {delivered / 1e9:.3f} s"
    for before in earlier:
        if delivered < before.earliest_end:
            detail = f"{what}, before offset {before.record.offset} with the same key had ended"
            findings.add("share-overlap", detail, [before.record.send, fetch])
            return
        if before.last_fetch is not None and delivered < before.last_fetch.invoke.time:
            detail = f"{what}, and offset {before.record.offset} with the same key after that"
            findings.add("share-inversion", detail, [fetch, before.last_fetch])
            return


def _earliest_end(history: ShareHistory, around: Surroundings, group: str, record: SharedRecord) -> int:
    fate = record.fates[group]
    sent = record.send.invoke.time
    times = [ack.invoke.time for ack, kind in fate.acks if kind in (ACCEPT, REJECT)]
    times += [change.invoke.time for change, kind in fate.changes if kind == CANCEL]
    if expiry_ms := record.expiry_ms(record.arrivals(around)[0]):
        times.append(around.reaches(expiry_ms, sent))
    # Its last delivery may end without a word. A fetch whose answer was lost may have been one of them.
    attempts = [delivery.fetch.invoke.time for delivery in fate.deliveries]
    attempts += [
        asked.time
        for asked, told in history.all("fetch", group)
        if told.type != "ok" and record.key in asked.value["keys"] and asked.time > sent - around.lateness
    ]
    limit = history.groups[group].limit
    if len(attempts) >= limit and _may_have_died(history, group, record):
        times.append(sorted(attempts)[limit - 1])
    return max(min(times, default=NEVER), around.stored_end(group, record.key, record.offset))


def _may_have_died(history: ShareHistory, group: str, record: SharedRecord) -> bool:
    """Return whether the record may have had a dead letter, or would have had one in a group with letters."""
    return bool(record.fates[group].letters) or not history.groups[group].has_dead_letters


def _last_fetch(history: ShareHistory, group: str, record: SharedRecord) -> Operation | None:
    fate = record.fates[group]
    fetches = [delivery.fetch for delivery in fate.deliveries]
    if fate.letters:
        redrives = [one for one in history.all("redrive", group) if one.invoke.value["key"] == record.key]
        redrives += [change for change, kind in fate.changes if kind == REDRIVE]
        redriven = min((one.invoke.time for one in redrives), default=NEVER)
        fetches = [one for one in fetches if one.completion.time < redriven]
    return max(fetches, key=lambda one: one.invoke.time, default=None)
