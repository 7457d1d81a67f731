"""Keeps the *open* records of a share partition: those that the group has taken from the log and not finished.

They are held as spans of offsets, independent of record batches, so the cost is by span and not by record.

The lock limit counts locks, not the distance from the oldest lock, so one slow record does not stop the others.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from operator import attrgetter
from typing import Final

from odradek.node.queues.state.key_order import KeyOrder
from odradek.node.queues.state.length_counter import CountedAs, LengthCounter
from odradek.proto.kafka.messages.between_nodes import ShareRange
from odradek.storage.log.retention import NEVER

READY, ACQUIRED, BACKING_OFF, ARCHIVING, REDRIVEN = range(5)
"""The states of records, which index `counts`, and of locks are plain numbers. The package's docstring has both."""
NOT_HOSTED, UNSTORED, STORED, UNCLAIMED = range(4)
COUNTED_AS: Final = (CountedAs.READY, CountedAs.BUSY, CountedAs.BUSY, CountedAs.BUSY, CountedAs.READY)
"""How a length limit counts the records of each state."""
_FIRST: Final = attrgetter("first")
_END: Final = attrgetter("end")
_DUE: Final = attrgetter("due_ms", "first")


@dataclass(slots=True, eq=False)
class Span:
    """Consecutive open records that are alike in all fields."""

    first: int
    end: int
    lane: int
    state: int = READY
    deliveries: int = 0
    """How often they were delivered, including a delivery in progress."""
    due_ms: int = 0
    """The wall time at which their back-off ends. For ARCHIVING records it is their rank: see `archive`."""
    is_redriven: bool = False
    reason: str = ""
    """Why they are to become dead letters."""
    member_id: str = ""
    locked_until_ms: int = 0
    """The monotonic time at which their lock expires."""
    suspicion: int = 0
    """1 if a member has ended while it held them, and one more for each isolated attempt: see `poison`."""
    lock_state: int = NOT_HOSTED
    confirm_by_ms: int = NEVER
    """The monotonic time at which a hosted member's lock ends unless the member confirms it: see `reclaiming`."""
    blames: int = 0
    """How many returns were blamed on it: see `failing`. Only a span of one record has any."""
    is_blocked: bool = False
    """Whether they are READY in an ordered queue, and not known to be the first of their keys: see `look_ahead`."""
    is_in_flight: bool = False
    """Whether their back-off is a visibility timeout (`queues/receiving`), and so they are in progress."""
    first_received_ms: int = 0
    """The wall time of their first receive, or 0."""

    @property
    def unlock_ms(self) -> int:
        return min(self.locked_until_ms, self.confirm_by_ms)


class OpenRecords:
    """The spans of one share partition, in the order of their offsets and indexed by their state.

    A span's state, due time and reason change only by its methods, which note in `changed` what must be stored. The
    exceptions are `acquire` and `end_backoff`, whose results a new leader does not need."""

    __slots__ = (
        "acquired",
        "acquired_in_lane",
        "archiving",
        "backing_off",
        "blocked",
        "changed",
        "counts",
        "failed_in_lane",
        "in_flight",
        "in_lane",
        "length_counter",
        "order",
        "ready",
        "reason_characters",
        "redriven",
        "spans",
    )

    def __init__(self) -> None:
        self.spans: list[Span] = []
        self.ready: dict[int, list[Span]] = {}
        """Those that are not blocked, by lane and in the order of their offsets. No list is empty."""
        self.redriven: dict[int, list[Span]] = {}
        """The same for REDRIVEN."""
        self.acquired: dict[Span, None] = {}
        self.backing_off: list[Span] = []
        """In the order of their due times."""
        self.archiving: list[Span] = []
        """In the order in which they died."""
        self.counts = [0, 0, 0, 0, 0]
        """The number of records in each state."""
        self.in_lane: dict[int, int] = defaultdict(int)
        """The number of records in each lane, without REDRIVEN ones."""
        self.acquired_in_lane: dict[int, int] = defaultdict(int)
        """The number of records in each lane that are ACQUIRED or in flight."""
        self.failed_in_lane: dict[int, int] = defaultdict(int)
        """The number of ARCHIVING records in each lane, and of those that back off and are not in flight."""
        self.reason_characters = 0
        """The length of all reasons in `archiving`."""
        self.changed: list[tuple[int, int]] = []
        """The first and end offsets of what the next write must store."""
        self.length_counter: LengthCounter | None = None
        """Only for a queue with a length limit. Each change of state is reported to it."""
        self.order: KeyOrder | None = None
        """Only for an ordered queue: its records by key. It has all records that are not REDRIVEN."""
        self.blocked = 0
        """How many of the READY records are blocked."""
        self.in_flight = 0
        """How many of the BACKING_OFF records are in flight."""

    def keep_order(self, order: KeyOrder | None) -> None:
        """Begin to keep the records in these lines, which are empty. With None, unblock all."""
        assert order is None or not order.unread, f"new lines have the unread offsets {order.unread}"
        self.order = order
        self.ready.clear()
        self.blocked = 0 if order is None else self.counts[READY]
        for span in self.spans:
            if order is not None and span.state != REDRIVEN:
                order.unread.update(range(span.first, span.end))
                if span.deliveries:
                    order.note_delivered(span.first, span.end)
            span.is_blocked = order is not None and span.state == READY
            if order is None and span.state == READY:
                self.ready.setdefault(span.lane, []).append(span)

    def unblock(self, span: Span) -> None:
        assert span.is_blocked, span
        self._unindex(span)
        span.is_blocked = False
        self._index(span, span.end - span.first)

    def add(self, span: Span) -> None:
        """Add a span, in place of any open records at its offsets."""
        spans = self.spans
        if spans and spans[-1].end > span.first:
            for old in self.isolate(span.first, span.end):
                self.remove(old)
            insort(spans, span, key=_FIRST)
        else:
            spans.append(span)
        if self.order is not None and span.state != REDRIVEN:
            is_admitted = self.order.admits(span.first, span.end)
            span.is_blocked = span.state == READY and not is_admitted
        self._index(span, span.end - span.first)
        self.changed.append((span.first, span.end))

    def remove(self, span: Span) -> None:
        self._unindex(span)
        at = 0 if self.spans[0] is span else bisect_left(self.spans, span.first, key=_FIRST)
        assert self.spans[at] is span, f"{span} is not open"
        del self.spans[at]
        if self.length_counter is not None:
            self.length_counter.mark(span.first, span.end, CountedAs.GONE)
        if self.order is not None and span.state != REDRIVEN:
            self.order.on_finished(span.first, span.end)
        self.changed.append((span.first, span.end))

    def move(self, span: Span, state: int, due_ms: int = 0, reason: str = "") -> None:
        assert state != ACQUIRED, f"{span} is locked without `acquire`"
        self.changed.append((span.first, span.end))
        self._unindex(span)
        span.state = state
        span.due_ms = due_ms
        span.reason = reason
        span.is_in_flight = False
        if self.order is not None:
            span.is_blocked = state == READY and not self.order.admits(span.first, span.end)
            if span.is_blocked and span.deliveries and self.order.unread:
                self.order.note_delivered(span.first, span.end)
        self._index(span, span.end - span.first)

    def end_backoff(self, span: Span) -> None:
        """Make records ready whose time has come. That need not be stored, because their time is."""
        assert span.state == BACKING_OFF, span
        self.move(span, READY)
        self.changed.pop()

    def store_locks(self, spans: Iterable[Span]) -> None:
        """Have the next write store these locks."""
        self.changed += [(span.first, span.end) for span in spans]

    def put_in_flight(self, span: Span, due_ms: int) -> None:
        """Let received records back off until `due_ms`, when their visibility timeout expires."""
        assert span.first_received_ms and span.deliveries, span
        self._unindex(span)
        span.state = BACKING_OFF
        span.due_ms = due_ms
        span.is_blocked = False
        span.is_in_flight = True
        self._index(span, span.end - span.first)
        self.changed.append((span.first, span.end))

    def archive(self, span: Span, reason: str) -> None:
        """Make a span the last of those that wait for their dead letters.

        They are sorted by rank and then by offset. The rank is stored, and rises only when records die out of the
        order of their offsets, so that neighbours which die one by one are still stored as one range."""
        rank = 0
        if self.archiving:
            last = self.archiving[-1]
            rank = last.due_ms if last.first < span.first else last.due_ms + 1
        self.move(span, ARCHIVING, rank, reason)

    def acquire(self, span: Span, end: int) -> Span:
        """Return the records of a READY span below `end` as an ACQUIRED one. The remainder stays in `ready`."""
        assert span.state == READY and span.first < end, f"{span} has no ready record below {end}"
        assert not span.is_blocked, f"{span} is acquired before the earlier records of its key"
        if end < span.end:
            rest = span
            span = Span(rest.first, end, rest.lane, READY, rest.deliveries, 0, rest.is_redriven)
            span.suspicion = rest.suspicion
            span.first_received_ms = rest.first_received_ms
            rest.first = end
            at = -1 if self.spans[-1] is rest else bisect_left(self.spans, end, key=_FIRST)
            self.spans.insert(at, span)
        else:
            _unlist(self.ready, span)
        size = span.end - span.first
        span.state = ACQUIRED
        self.acquired[span] = None
        self.counts[READY] -= size
        self.counts[ACQUIRED] += size
        if self.length_counter is not None:
            self.length_counter.mark(span.first, span.end, CountedAs.BUSY)
        self.acquired_in_lane[span.lane] += size
        return span

    def _split(self, span: Span, offset: int) -> Span:
        """End a span at `offset`, and return the new span of its further records."""
        assert span.first < offset < span.end, f"{offset} is not inside {span}"
        assert not span.blames, f"{span} has blames and several records"
        rest = Span(
            offset,
            span.end,
            span.lane,
            span.state,
            span.deliveries,
            span.due_ms,
            span.is_redriven,
            span.reason,
            span.member_id,
            span.locked_until_ms,
            span.suspicion,
            span.lock_state,
            span.confirm_by_ms,
            is_blocked=span.is_blocked,
            is_in_flight=span.is_in_flight,
            first_received_ms=span.first_received_ms,
        )
        span.end = offset
        insort(self.spans, rest, key=_FIRST)
        self._index(rest, 0)
        return rest

    def overlapping(self, first: int, end: int) -> list[Span]:
        spans = self.spans
        at = 0 if spans and first < spans[0].end else bisect_right(spans, first, key=_END)
        if at < len(spans) and spans[at].first < end <= spans[at].end:
            return [spans[at]]
        return spans[at : bisect_left(spans, end, at, key=_FIRST)]

    def isolate(self, first: int, end: int) -> list[Span]:
        """Return the spans of the open records from `first` to `end`, and split those that reach beyond."""
        found = self.overlapping(first, end) if first < end else []
        if found and found[0].first < first:
            found[0] = self._split(found[0], first)
        if found and found[-1].end > end:
            self._split(found[-1], end)
        return found

    def restore(self, stored: ShareRange) -> None:
        """Add stored records, which come in the order of their offsets."""
        span = Span(
            stored.first,
            stored.end,
            stored.lane,
            _state_of(stored),
            stored.deliveries,
            stored.due_ms,
            stored.is_redriven,
            stored.reason,
            suspicion=stored.suspicion,
            is_in_flight=stored.is_in_flight,
            first_received_ms=stored.first_received_ms,
        )
        if stored.holder:
            span.member_id = stored.holder
            span.lock_state = UNCLAIMED
            span.deliveries += 1
        self.spans.append(span)
        self._index(span, span.end - span.first)

    def take_changes(self) -> tuple[list[int], list[ShareRange]]:
        """Return the offsets that have changed since the last call as pairs, and the open records among them.

        As in Kafka, an acquired record is stored as it was before that delivery. So the spans of many Kafka clients are
        alike, and become one range. A hosted member's record, and each one of an ordered queue, also has its holder."""
        cleared: list[int] = []
        for first, end in sorted(self.changed):
            if cleared and first <= cleared[-1]:
                cleared[-1] = max(cleared[-1], end)
            else:
                cleared += first, end
        self.changed = []
        ranges: list[ShareRange] = []
        for first, end in zip(cleared[::2], cleared[1::2], strict=True):
            self._add_ranges(first, end, ranges)
        return cleared, ranges

    def _add_ranges(self, first: int, end: int, ranges: list[ShareRange]) -> None:
        """Add the open records from `first` to `end` as they are stored. Neighbours that are alike share a range."""
        last_fields = None
        for span in self.overlapping(first, end):
            is_acquired = span.state == ACQUIRED
            deliveries = span.deliveries - 1 if is_acquired else span.deliveries
            outlasts_leader = span.lock_state != NOT_HOSTED or self.order is not None
            holder = span.member_id if is_acquired and outlasts_leader else ""
            fields = (
                span.lane,
                deliveries,
                span.due_ms,
                span.is_redriven,
                span.reason,
                holder,
                span.suspicion,
                span.is_in_flight,
                span.first_received_ms,
            )
            if fields != last_fields or ranges[-1].end != span.first:
                stored = ShareRange(
                    first=max(span.first, first),
                    lane=span.lane,
                    deliveries=deliveries,
                    due_ms=span.due_ms,
                    is_redriven=span.is_redriven,
                    reason=span.reason,
                    holder=holder,
                    suspicion=span.suspicion,
                    is_in_flight=span.is_in_flight,
                    first_received_ms=span.first_received_ms,
                )
                ranges.append(stored)
            ranges[-1].end = min(span.end, end)
            last_fields = fields

    def _index(self, span: Span, size: int) -> None:
        """List a span under its state, and count `size` more records."""
        state = span.state
        self.counts[state] += size
        if self.length_counter is not None and size:
            self.length_counter.mark(span.first, span.end, COUNTED_AS[state])
        if state != REDRIVEN:
            self.in_lane[span.lane] += size
        if span.is_blocked:
            self.blocked += size
        elif state in (READY, REDRIVEN):
            by_lane = self.ready if state == READY else self.redriven
            insort(by_lane.setdefault(span.lane, []), span, key=_FIRST)
        elif state == ACQUIRED:
            self.acquired[span] = None
            self.acquired_in_lane[span.lane] += size
        elif state == BACKING_OFF:
            insort(self.backing_off, span, key=_DUE)
            if span.is_in_flight:
                self.in_flight += size
                self.acquired_in_lane[span.lane] += size
            else:
                self.failed_in_lane[span.lane] += size
        else:
            self.failed_in_lane[span.lane] += size
            insort(self.archiving, span, key=_DUE)
            self.reason_characters += len(span.reason)

    def _unindex(self, span: Span) -> None:
        size = span.end - span.first
        state = span.state
        self.counts[state] -= size
        if state != REDRIVEN:
            self.in_lane[span.lane] -= size
        if span.is_blocked:
            self.blocked -= size
        elif state in (READY, REDRIVEN):
            _unlist(self.ready if state == READY else self.redriven, span)
        elif state == ACQUIRED:
            del self.acquired[span]
            self.acquired_in_lane[span.lane] -= size
        elif state == BACKING_OFF:
            at = bisect_left(self.backing_off, _DUE(span), key=_DUE)
            assert self.backing_off[at] is span, f"{span} is out of order, after a change of its due time"
            del self.backing_off[at]
            if span.is_in_flight:
                self.in_flight -= size
                self.acquired_in_lane[span.lane] -= size
            else:
                self.failed_in_lane[span.lane] -= size
        else:
            self.failed_in_lane[span.lane] -= size
            at = bisect_left(self.archiving, _DUE(span), key=_DUE)
            assert self.archiving[at] is span, f"{span} is out of order, after a change of its rank"
            del self.archiving[at]
            self.reason_characters -= len(span.reason)


def _state_of(stored: ShareRange) -> int:
    """Return the state of stored records, which follows from their other fields."""
    if stored.holder:
        return ACQUIRED
    if stored.reason:
        return ARCHIVING
    if stored.due_ms:
        return BACKING_OFF
    return REDRIVEN if stored.is_redriven and not stored.deliveries else READY


def _unlist(by_lane: dict[int, list[Span]], span: Span) -> None:
    spans = by_lane[span.lane]
    if len(spans) == 1:
        del by_lane[span.lane]
    else:
        del spans[bisect_left(spans, span.first, key=_FIRST)]
