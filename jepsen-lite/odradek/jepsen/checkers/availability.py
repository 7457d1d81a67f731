"""Measures availability: the share of time in which records were acknowledged. It reports no anomalies.

Time is cut into windows, of 100 ms by default. A key is available in a window if one of its sends was acknowledged in
it. A key's share is capped by how often it is written, so a run reports the share over all keys. A gap is the time
between two acknowledgements of a key, or between its first or last one and the edge of the span.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise
from typing import NamedTuple

from odradek.jepsen.checkers.observed import acknowledged_sends
from odradek.jepsen.history import NEVER, Operation

NS = 1_000_000_000


class Gap(NamedTuple):
    """A period without an acknowledgement, which begins at `since` (ns)."""

    seconds: float
    since: int


class Availability(NamedTuple):
    """A run's availability: the share of windows in which any key (`share`) or every key (`every`) was acknowledged."""

    windows: int
    share: float
    every: float
    by_key: Mapping[str, float]
    gaps: Mapping[str, Gap]

    @property
    def longest(self) -> tuple[str, Gap] | None:
        """The key with the longest gap, and that gap."""
        return max(self.gaps.items(), key=lambda item: item[1].seconds) if self.gaps else None


def span_of_sends(operations: Iterable[Operation]) -> tuple[int, int] | None:
    """Return the time span from the first send's invocation to the last invocation or completion of a send."""
    first, last = NEVER, -1
    for operation in operations:
        if operation.invoke.f in ("send", "txn"):
            first = min(first, operation.invoke.time)
            end = operation.completion.time
            last = max(last, operation.invoke.time if end == NEVER else end)
    return (first, last) if last >= 0 else None


def measure(
    operations: Sequence[Operation], *, window_ms: int = 100, span: tuple[int, int] | None = None
) -> Availability | None:
    """Measure availability over `span` (ns), by default `span_of_sends`. Return None if there is no span."""
    span = span or span_of_sends(operations)
    if span is None:
        return None
    begin, end = span
    width = window_ms * 1_000_000
    windows = max(1, -(-(end - begin) // width))
    times: dict[str, list[int]] = defaultdict(list)
    for operation in operations:
        if operation.invoke.f in ("send", "txn"):
            for micro in operation.invoke.value or ():
                if micro[0] == "send":
                    _ = times[micro[1]]  # a key that was never acknowledged has a share too
    for operation, key, _, _ in acknowledged_sends(operations):
        if begin <= operation.completion.time <= end:
            times[key].append(operation.completion.time)
    counts = [0] * windows
    by_key: dict[str, float] = {}
    gaps: dict[str, Gap] = {}
    for key, acknowledged in sorted(times.items()):
        hit = {min((time - begin) // width, windows - 1) for time in acknowledged}
        for window in hit:
            counts[window] += 1
        by_key[key] = len(hit) / windows
        edges = [begin, *sorted(acknowledged), end]
        gaps[key] = max(Gap((after - before) / NS, before) for before, after in pairwise(edges))
    return Availability(
        windows,
        sum(count > 0 for count in counts) / windows,
        sum(count == len(times) for count in counts) / windows,
        by_key,
        gaps,
    )
