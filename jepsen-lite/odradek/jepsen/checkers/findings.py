"""Collects a checker's anomalies: the first hundred of each kind, with at most ten events of evidence each.

A few causes can produce millions of anomalies, and keeping them all would exhaust memory. The rest are counted: the
last anomaly kept of a kind has the total in its data, as "of".
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import islice
from typing import Any, Final

from odradek.jepsen.checkers.anomaly import Anomaly
from odradek.jepsen.history import Event, Operation

MOST: Final = 100
MOST_EVENTS: Final = 10


class Findings:
    """The anomalies that one checker has found so far."""

    def __init__(self) -> None:
        self._kept: list[Anomaly] = []
        self._last: dict[str, int] = {}
        self.counts: Counter[str] = Counter()

    def add(
        self,
        kind: str,
        detail: str,
        evidence: Iterable[Event | Operation | None] = (),
        data: Mapping[str, Any] | None = None,
    ) -> None:
        """Count an anomaly, and keep it unless its kind has reached the limit. `events_of` expands the evidence."""
        self.counts[kind] += 1
        if self.counts[kind] > MOST:
            return
        events: list[Event] = []
        for item in evidence:
            for event in events_of(item):
                if event not in events:
                    events.append(event)
        events = list(islice(events, MOST_EVENTS))
        self._last[kind] = len(self._kept)
        self._kept.append(Anomaly(kind, detail, events, dict(data or {})))

    def wants(self, kind: str) -> bool:
        """Return whether another anomaly of this kind would be kept, so that callers can skip a costly description."""
        return self.counts[kind] < MOST

    def anomalies(self) -> list[Anomaly]:
        """Return the kept anomalies in the order in which they were found."""
        for kind, place in self._last.items():
            if self.counts[kind] > MOST:
                kept = self._kept[place]
                self._kept[place] = kept._replace(data={**kept.data, "of": self.counts[kind]})
        return list(self._kept)


def events_of(item: Event | Operation | None) -> list[Event]:
    """Return the recorded events of a piece of evidence. An unanswered operation has only its invocation."""
    if item is None:
        return []
    if isinstance(item, Event):
        return [item]
    if item.completion.error == "no-answer":
        return [item.invoke]
    return [item.invoke, item.completion]
