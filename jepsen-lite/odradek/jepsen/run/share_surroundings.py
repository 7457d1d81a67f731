"""Estimates the nodes' clocks and the reloads of share partitions from the history of a real run.

A reload is invisible to clients. So one counts as possible around every fault, and around every request of a member
that failed or got no answer. At all other times the checker demands exact delivery counts and a single holder.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from odradek.jepsen.checkers.share.surroundings import MS, ClockSpan, Surroundings, Window
from odradek.jepsen.history import NEMESIS, NEVER, Event

_SECOND: Final = 1_000 * MS
_LATENESS: Final = 60 * _SECOND
"""The longest delay of a request: the proxy holds it for up to 30 s, and a node is paused for up to 15 s."""
_BEFORE, _AFTER = 10 * _SECOND, 15 * _SECOND
_DRIFT_MS: Final = 50
"""How far the machine's wall clock may move against its monotonic clock during a run."""


def surroundings_of(events: Sequence[Event]) -> Surroundings:
    noted = next(event for event in events if event.f == "share-clock" and event.type == "ok")
    right_ms = noted.value - noted.time // MS
    faults = list(_faults(events))
    spans = [ClockSpan(0, NEVER, right_ms)]
    for start, window in faults:
        offsets_s = [*start.value.get("offsets_s", {}).values(), start.value.get("delta_s", 0)]
        spans += [ClockSpan(*window, right_ms + round(1000 * offset_s)) for offset_s in offsets_s if offset_s]
    clocks = [
        span._replace(offset_ms=span.offset_ms + drift) for span in spans for drift in (-_DRIFT_MS, _DRIFT_MS)
    ]
    troubles = [Window(event.time - _BEFORE, event.time + _AFTER) for event in events if _is_trouble(event)]
    reloads = _joined([*troubles, *(window for _, window in faults)])
    return Surroundings(clocks, lambda group, key: reloads, _LATENESS)


def _faults(events: Sequence[Event]) -> Iterator[tuple[Event, Window]]:
    faults = [event for event in events if event.process == NEMESIS and event.f == "fault"]
    stops = {event.value["fault"]: event.time + _AFTER for event in faults if event.value["phase"] == "stop"}
    for event in faults:
        if event.value["phase"] == "start":
            yield event, Window(event.time - _BEFORE, stops.get(event.value["fault"], NEVER))


def _is_trouble(event: Event) -> bool:
    if event.f not in ("share-fetch", "share-ack") or event.type == "invoke":
        return False
    if event.type == "ok":
        return event.f == "share-fetch" and bool(event.value["failed"])
    return event.error != "INVALID_RECORD_STATE"


def _joined(windows: Sequence[Window]) -> list[Window]:
    joined: list[Window] = []
    for window in sorted(windows):
        if joined and window.begin <= joined[-1].end:
            joined[-1] = Window(joined[-1].begin, max(joined[-1].end, window.end))
        else:
            joined.append(window)
    return joined
