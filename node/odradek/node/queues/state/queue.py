"""Decides which records of a partition a member of a share group gets, and what becomes of them. Pure.

A record is taken when a cursor has passed it, and then *open* until it is finished. A topic with a queue index has a
cursor for each lane (`storage/queue`); any other has one. Invariants:
1. A record is taken once, so cursors only advance. Only a redrive opens a finished record again. A reset or a truncated
   log takes the cursors back when the queue is loaded (`stored`).
2. `take_update` returns the cursors together with all records that they have taken, so a crash loses none.
3. An open record has one state, and so at most one member.
4. A message ends by a member's ACCEPT, by `finish_forwarded`, or with a `DiscardReason` that is counted.

Source: KIP-932, KIP-1191, KIP-1222 (renewal); Kafka 4.4's `SharePartition`, observed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from itertools import groupby
from math import ceil
from operator import attrgetter
from random import Random
from typing import Final, NamedTuple

from odradek.node.metadata.node_bound import is_node_bound
from odradek.node.queues.state.acknowledgements import (
    ABANDON,
    ABANDON_SEVERAL,
    ACCEPT,
    ACCEPT_AGAIN,
    DAMAGE_RETRY_MS,
    GAP,
    HOLD,
    PUT_BACK,
    REJECT,
    RELEASE,
    RENEW,
    Acknowledgement,
    ShareError,
)
from odradek.node.queues.state.failing import FailingMessages
from odradek.node.queues.state.maybe_delivered import MaybeDelivered
from odradek.node.queues.state.open_limit import room_in_lane
from odradek.node.queues.state.open_records import (
    ACQUIRED,
    BACKING_OFF,
    NOT_HOSTED,
    READY,
    REDRIVEN,
    UNCLAIMED,
    UNSTORED,
    OpenRecords,
    Span,
)
from odradek.node.queues.state.poison import ISOLATED_AGAIN, ISOLATED_ATTEMPTS_MAX, risk_of
from odradek.node.queues.state.progress import ShareProgress, cursors_of, store_skipped
from odradek.node.queues.state.settings import ShareSettings
from odradek.proto.discards import DiscardReason
from odradek.proto.kafka.codec import encode
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import SharePartitionUpdate
from odradek.proto.queue_headers import DEFAULT_LANE, LANES_PER_PRIORITY, MAX_TIME_MS
from odradek.proto.queue_options import COUNTED_DELIVERIES_MAX
from odradek.storage.log.retention import NEVER
from odradek.storage.queue.index import QueueIndex
from odradek.storage.queue.lanes import Cursor
from odradek.storage.queue.skipped import Skipped

REJECTED: Final = "Offset rejected by client."
EXCEEDED: Final = "Offset delivery count exceeded the threshold."
EXPIRED: Final = "Offset expired."
OVERFLOWED: Final = "Offset dropped for the length limit."
_STANDARD_TEXTS: Final = {
    DiscardReason.REJECTED: REJECTED,
    DiscardReason.DELIVERY_LIMIT: EXCEEDED,
    DiscardReason.EXPIRED: EXPIRED,
    DiscardReason.LENGTH_LIMIT: OVERFLOWED,
}
"""The reasons for which a message becomes a dead letter if it can, with the text that the dead letter then has."""
CONFIRM_WITHIN_MS: Final = 30_000
"""A hosted member must confirm a new lock within this time, or the lock ends."""
CUT_OFF_MS: Final = 10_000
"""How long a record of an ordered queue waits after its consumer has lost its node. The consumer may still run it."""
_TAKEN_AT_ONCE_MIN: Final = 32
"""A lane takes at least so many records, so that fetches of single records share the cost."""
_FETCHES_AHEAD: Final = 8
"""A queue with one lane takes enough for so many fetches, but at most that fraction of its open records."""
_FRUITLESS_US_MAX: Final = 3_000
"""A fetch gives way to other requests after about so much work that found nothing to deliver."""
_STORING_MS: Final = 100
"""How long a message that a consumer waits for may outlive its TTL. Unlike RabbitMQ, a node stores it first."""
_TAKE_US: Final = 750
_EXPIRE_US: Final = 15
"""The estimated costs of moving a cursor and of expiring a range, which count towards `_FRUITLESS_US_MAX`."""
_SPANS_AT_ONCE_MAX: Final = 250
"""The most spans that one step takes out of back-off."""
_REASON_CHARACTERS_MAX: Final = 1_000_000
"""While the waiting dead letters' reasons are longer than this, further ones get the standard text."""
_JITTER: Final = 0.25
"""A back-off is longer by a random part of itself, up to this."""
_DOUBLINGS_MAX: Final = 40
_FIRST: Final = attrgetter("first")
_priority_of: Final = LANES_PER_PRIORITY.__rfloordiv__


class LogMoment(NamedTuple):
    """The partition's log as a share group sees it at one moment."""

    start_offset: int
    end_offset: int
    """The high watermark, or with read_committed the last stable offset."""
    queue_index: QueueIndex | None
    wall_ms: int
    monotonic_ms: int


class _LaneCursors(dict[int, Cursor]):
    """The cursors of the lanes that have moved. Any other lane's is at the first offset.

    One that `takes_delayed` begins after every due time, so it passes over no delayed record."""

    __slots__ = ("_due_ms", "_progress")

    def __init__(self, progress: ShareProgress, *, takes_delayed: bool) -> None:
        super().__init__(cursors_of(progress.cursors))
        self._progress = progress
        self._due_ms = MAX_TIME_MS + 1 if takes_delayed else 0

    def __missing__(self, lane: int) -> Cursor:
        return Cursor(self._progress.first_offset, self._due_ms)


class ShareQueue:
    """The records of one partition in one share group: its cursors, and the states of the open records."""

    __slots__ = (
        "__weakref__",
        "_fruitless_us",
        "_lane_due_ms",
        "_random",
        "_risk_max",
        "cursors",
        "failing",
        "has_progressed",
        "hosted",
        "is_awaited",
        "is_refusing",
        "maybe_delivered",
        "next_ms",
        "next_unlock_ms",
        "open",
        "progress",
        "settings",
        "skipped",
        "topic",
        "turn",
        "turns",
    )

    def __init__(self, topic: str, progress: ShareProgress, settings: ShareSettings, random: Random) -> None:
        self.topic = topic
        self.progress = progress
        self.settings = settings
        self.open = OpenRecords()
        self.failing = FailingMessages(self.open, random)
        self.cursors = _LaneCursors(progress, takes_delayed=settings.delays_block_keys)
        self.skipped = Skipped(sweeps=list(zip(progress.sweeps[::2], progress.sweeps[1::2], strict=True)))
        self.maybe_delivered = MaybeDelivered(progress, self.skipped)
        self.has_progressed = False
        """Whether `progress` or a cursor has changed since `take_update`."""
        self.next_ms = NEVER
        """After `acquire`: the wall time at which a delayed record is due, or 0 if the search is not over."""
        self.next_unlock_ms = NEVER
        """No lock expires before this monotonic time."""
        self.is_refusing = False
        """After `acquire`: whether another member might get a record that this one did not."""
        self.hosted: set[str] = set()
        """The hosted members, whose locks outlast the leader: see `reclaiming`."""
        self.is_awaited = False
        """Before `acquire`: whether a consumer has been waiting, if the queue's kind `spares_awaited`."""
        self._risk_max = ISOLATED_AGAIN  # that of the last `acquire`
        self._random = random
        self._lane_due_ms: dict[int, int] = {}
        """When each lane has its next delayed record. 0, or no entry, if that is not known."""
        self._fruitless_us = 0
        self.turn = 0
        """Counts the spans that were sent."""
        self.turns: dict[int, int] = {}
        """The `turn` in which each lane's records were last sent. The other lanes of its priority then come first."""

    @property
    def start_offset(self) -> int:
        """No record below it is unfinished. Without a queue index it is Kafka's share-partition start offset."""
        spans = self.open.spans
        first_offset = self.progress.first_offset
        return min(spans[0].first, first_offset) if spans else first_offset

    @property
    def taken_end(self) -> int:
        """No record from this offset on is taken."""
        return max([self.progress.first_offset, *(one.offset for one in self.cursors.values())])

    # -- storing

    @property
    def is_changed(self) -> bool:
        return self.has_progressed or bool(self.open.changed or self.skipped.changed_pages)

    def require_write(self) -> None:
        """Have the next update be a write even if nothing has changed, because somebody waits for one."""
        self.has_progressed = True

    def take_update(self, update: SharePartitionUpdate) -> None:
        """Put all changes since the last call into `update`."""
        self.has_progressed = False
        self.progress.cursors = []
        for lane, cursor in self.cursors.items():
            self.progress.cursors += lane, *cursor
        update.cleared, update.ranges = self.open.take_changes()
        if self.open.order is not None:
            self.open.order.on_write()
        if self.skipped.changed_pages or self.skipped.sweeps or self.progress.sweeps:
            store_skipped(self.skipped, self.progress, update)
        update.start_offset = self.start_offset
        update.progress = b"".join(encode(self.progress, 0))

    # -- acquiring

    def is_drained(self, end_offset: int, index: QueueIndex | None) -> bool:
        """Whether no record below `end_offset` is ready, or will become ready as time passes."""
        if self.open.ready or self.open.redriven or self.open.backing_off:
            return False
        order = self.open.order
        if order is not None and (order.unread or order.has_stored_ends or order.needs_write):
            return False
        if index is None:
            return self.progress.first_offset >= end_offset
        for lane, end in index.lanes.items():
            at = self.cursors[lane].offset
            if self._lane_due_ms.get(lane) != NEVER or (at < end and at < end_offset):
                return False
        return index.end_offset >= end_offset

    def fair_share(self, end_offset: int, members: int) -> int:
        """Return about one of so many equal parts of the records that wait."""
        waiting = self.open.counts[READY] + end_offset - self.taken_end
        return max(1, ceil(waiting / members))

    def acquire(
        self, member_id: str, most: int, log: LogMoment, risk_max: int = ISOLATED_AGAIN
    ) -> list[Span]:
        """Lock up to `most` records for a member, those of the highest priority first. May raise DiskError."""
        if self.open.backing_off:
            self._retry_due(log)
        self.next_ms = NEVER
        self.is_refusing = False
        self._fruitless_us = 0
        self._risk_max = risk_max
        room = min(most, self.settings.max_locks - self.open.counts[ACQUIRED])
        found: list[Span] = []
        index = log.queue_index
        lanes = {DEFAULT_LANE} if index is None else {*index.lanes, *self.open.ready, *self.open.redriven}
        if len(lanes) == 1:
            self._acquire_in(lanes.pop(), member_id, room, log, found)
            return found
        priority_of = None if self.settings.kind.lanes_are_priorities else _priority_of
        for _, of_priority in groupby(sorted(lanes, reverse=True), priority_of):
            room = self._acquire_evenly(self._in_turn(of_priority, log), member_id, room, log, found)
            if room <= 0:
                break
        return found

    def _retry_due(self, log: LogMoment) -> None:
        if self.settings.passes_failing:
            self.failing.retry_one(log.wall_ms, log.end_offset, may_begin_round=not self._others_wait(log))
        else:
            self.end_backoffs(log.wall_ms)

    def _in_turn(self, lanes: Iterable[int], log: LogMoment) -> list[int]:
        """Return the lanes that may have records: first those with the fewest locks, then those served longest ago."""
        ready = self.open.ready
        redriven = self.open.redriven
        waiting = [lane for lane in lanes if lane in ready or lane in redriven or self._may_take(lane, log)]
        if len(waiting) > 1:
            waiting.sort(key=lambda lane: (self.open.acquired_in_lane[lane], self.turns.get(lane, 0)))
        return waiting

    def _acquire_evenly(
        self, lanes: list[int], member_id: str, room: int, log: LogMoment, found: list[Span]
    ) -> int:
        """Divide `room` among the lanes of one priority, and return how much of it lower priorities may have."""
        while lanes and room > 0:
            share = room // len(lanes) or 1
            with_more = []
            for lane in lanes:
                count = self._acquire_in(lane, member_id, min(share, room), log, found)
                room -= count
                if count == share:
                    with_more.append(lane)
                if self._fruitless_us >= _FRUITLESS_US_MAX:
                    return 0
            lanes = with_more
        return room

    def _others_wait(self, log: LogMoment) -> bool:
        """Whether records still wait that did so when the last round of failing messages began."""
        end = self.failing.round_end
        began_ms = self.failing.round_ms
        if any(ready[0].first < end for ready in self.open.ready.values()):
            return True
        if self.open.counts[BACKING_OFF] >= self.settings.max_open // 2:
            return False  # the failing messages may leave no room to take others
        if log.queue_index is None:
            return self.progress.first_offset < end
        return any(
            self.cursors[lane].offset < min(lane_end, end) or 0 < self._lane_due_ms.get(lane, 0) <= began_ms
            for lane, lane_end in log.queue_index.lanes.items()
        )

    def _acquire_in(self, lane: int, member_id: str, most: int, log: LogMoment, found: list[Span]) -> int:
        """Lock up to `most` records of a lane, add their spans to `found`, and return how many they are."""
        if found and self._comes_alone(found[0]):
            return 0
        if self.open.order is not None:
            most = min(most, room_in_lane(self.open, self.settings, lane, log.queue_index))
        count = 0
        while count < most:
            span = self._next_ready(lane, most - count, log)
            if span is None:
                break
            is_alone = span.deliveries + span.suspicion > 0 and self._comes_alone(span)
            if is_alone and found:
                break
            wanted = 1 if is_alone else most - count
            span = self.lock(span, member_id, log.monotonic_ms, min(span.first + wanted, log.end_offset))
            found.append(span)
            count += span.end - span.first
            if is_alone:
                break
            if span.end == log.end_offset and self._lane_due_ms.get(lane) == NEVER and not self.open.redriven:
                break  # only a delayed or redriven record can follow the newest
        return count

    def _comes_alone(self, span: Span) -> bool:
        """Whether it is the last attempt, at which a record that kills its consumer must take no others with it."""
        return self._is_last(span) and (self.settings.max_deliveries > 2 or span.suspicion > 0)

    def _is_last(self, span: Span) -> bool:
        """Whether the delivery in progress, or else the next one, is the last."""
        return span.deliveries + (span.state != ACQUIRED) >= self.settings.max_deliveries

    def risk(self, span: Span) -> int:
        """Return the risk of the delivery in progress, or else of the next one: see `poison`."""
        return risk_of(span.suspicion, is_last=self._is_last(span))

    def lock(self, span: Span, member_id: str, now_ms: int, end: int = NEVER) -> Span:
        """Lock the records of a span below `end`, and return the span that is locked."""
        if span.state != READY:  # the lock is reclaimed
            assert span.state in (BACKING_OFF, REDRIVEN), f"{member_id} locks {span}, which is locked or dead"
            self.open.move(span, READY)
        if span.is_blocked:  # the lock is reclaimed, too
            self.open.unblock(span)
            if self.open.order is not None and self.open.order.unread:
                self.open.order.note_delivered(span.first, min(span.end, end))
        span = self.open.acquire(span, end)
        span.deliveries += 1
        span.member_id = member_id
        span.locked_until_ms = now_ms + self.settings.lock_ms
        if member_id in self.hosted:
            span.lock_state = UNSTORED
            span.confirm_by_ms = now_ms + CONFIRM_WITHIN_MS
        else:
            span.lock_state = NOT_HOSTED
            span.confirm_by_ms = NEVER
        self.next_unlock_ms = min(self.next_unlock_ms, span.locked_until_ms, span.confirm_by_ms)
        return span

    def _first_allowed(self, ready: list[Span]) -> Span | None:
        """Return the first span whose risk the acquiring member accepts."""
        for span in ready:
            if not span.suspicion or self.risk(span) <= self._risk_max:
                return span
            self.is_refusing = True
        return None

    def _next_ready(self, lane: int, wanted: int, log: LogMoment) -> Span | None:
        """Return the first ready span of a lane that has not expired. Take records from the log if there is none."""
        index = log.queue_index
        has_taken = False
        while True:
            ready = self.open.ready.get(lane)
            span = ready[0] if ready else None
            if ready and ready[0].suspicion:
                span = self._first_allowed(ready)
            if has_taken and span is None:
                self._fruitless_us += _TAKE_US
            if self._fruitless_us >= _FRUITLESS_US_MAX:
                self.next_ms = 0
                return None
            if span is None or span.first >= log.end_offset:
                # An ordered queue has looked ahead before.
                has_taken = self.open.order is None and self.take(lane, wanted, log)
                if not has_taken:
                    return None
                continue
            if index is None or span.is_redriven:
                return span
            if span.end > index.end_offset:  # a new leader's index is catching up
                return None
            if not (index.has_expiries and self.expire_in(span, index, log.wall_ms, self.is_awaited)):
                return span
            has_taken = False

    def expire_in(self, span: Span, index: QueueIndex, now_ms: int, is_awaited: bool = False) -> bool:
        """Dead-letter or discard the expired records of a span. True if there were any. May raise DiskError."""
        grace_ms = _STORING_MS if is_awaited and not span.deliveries else 0
        if not (expired := index.expired(span.first, span.end, now_ms - grace_ms)):
            return False
        if self.settings.reads_committed:
            for first, end in index.aborted(span.first, span.end):
                self.finish_non_messages(first, end)
        for first, end in expired:
            self.expire(first, end, now_ms)
        self._fruitless_us += _EXPIRE_US * (len(expired) + 1)
        return True

    def _may_take(self, lane: int, log: LogMoment) -> bool:
        """Whether a lane may have records to take. If not, note when its next delayed one is due."""
        assert log.queue_index is not None, f"{self.topic} has the lane {lane}, and no index"
        due_ms = self._lane_due_ms.get(lane, 0)
        at = self.cursors[lane].offset
        if log.wall_ms >= due_ms or (at < log.queue_index.lanes.get(lane, 0) and at < log.end_offset):
            return True
        if due_ms < self.next_ms:
            self.next_ms = due_ms
        return False

    def take(self, lane: int, wanted: int, log: LogMoment, spare: int = 0) -> bool:
        """Move a lane's cursor, and open the records that it passes. Returns whether to check the lane again.

        `spare` more records may be open than the settings allow."""
        is_ordered = self.open.order is not None
        limit = self.settings.max_taken if is_ordered else self.settings.max_open
        room = limit + spare - sum(self.open.counts) + self.open.counts[REDRIVEN]
        has_lanes = log.queue_index is not None and len(log.queue_index.lanes) > 1
        if has_lanes and not is_ordered:  # see `open_limit`
            room = min(room, limit // 2 - self.open.in_lane[lane])
        if room <= 0:
            return False
        redriven = self.open.redriven.get(lane)
        if redriven and redriven[0].first < log.end_offset:
            self._admit_redriven(redriven[0], min(room, wanted))
            return True
        most = max(wanted, _TAKEN_AT_ONCE_MIN)
        if not (has_lanes or is_ordered or self.topic in self.settings.bindings):
            # The records are consecutive, so many cost no more than few.
            most = max(most, min(_FETCHES_AHEAD * wanted, limit // _FETCHES_AHEAD))
        if log.queue_index is None:
            return self._take_in_order(min(room, most), log.end_offset)
        if not self._may_take(lane, log):
            return False
        if self.settings.kind.keeps_due_order and log.queue_index.has_delays(lane):
            most = wanted
        return self._take_by_index(lane, min(room, most), log.queue_index, log)

    def _admit_redriven(self, span: Span, most: int) -> None:
        (admitted,) = self.open.isolate(span.first, min(span.end, span.first + most))
        self.open.move(admitted, READY)

    def _take_in_order(self, most: int, end_offset: int) -> bool:
        """Open the next records of a topic without a queue index. True if there were any."""
        progress = self.progress
        end = min(progress.first_offset + most, end_offset)
        if end <= progress.first_offset or self.cursors:  # only an index knows what cursors have taken
            return False
        self.open.add(Span(progress.first_offset, end, DEFAULT_LANE))
        progress.accounted += end - progress.first_offset
        progress.first_offset = end
        return True

    def _take_by_index(self, lane: int, most: int, index: QueueIndex, log: LogMoment) -> bool:
        """Open the next due records of a lane that match the bindings. True if its cursor has moved."""
        cursor = self.cursors[lane]
        bindings = self.settings.bindings.get(self.topic)
        taken = index.take(
            lane, cursor, self.progress.first_offset, log.end_offset, log.wall_ms, most, bindings
        )
        if taken.cursor == cursor:
            if min(log.end_offset, index.end_offset) < cursor.offset:  # a new leader is catching up
                self._lane_due_ms[lane] = 0
            else:
                self._lane_due_ms[lane] = taken.next_ms
                self.next_ms = min(self.next_ms, taken.next_ms)
            return False
        assert taken.cursor.offset >= cursor.offset and taken.cursor.due_ms >= cursor.due_ms, (
            f"the cursor of lane {lane} would go back from {cursor} to {taken.cursor}, and take records twice"
        )
        ranges = taken.ranges
        if self.skipped.cancelled or self.skipped.sweeps:
            ranges = index.without(self.skipped, ranges)
        self.cursors[lane] = taken.cursor
        self._lane_due_ms[lane] = taken.next_ms
        self.progress.accounted += taken.count
        self.has_progressed = True
        for first, end, due_ms in ranges:
            self.open.add(Span(first, end, lane, BACKING_OFF if due_ms else READY, 0, due_ms))
        return True

    def acquire_following(self, like: Span, first: int, end: int, log: LogMoment) -> int:
        """Lock new records from `first` up to `end` for the member and lane of `like`, even beyond the lock limit.

        Returns the offset after them. May raise DiskError."""
        reached = first
        if self.open.order is not None:
            end = min(end, first + room_in_lane(self.open, self.settings, like.lane, log.queue_index))
        log = log._replace(end_offset=end)
        self._fruitless_us = 0
        while reached < end and (span := self._next_ready(like.lane, end - reached, log)) is not None:
            if span.first != reached or span.deliveries:
                break
            reached = self.lock(span, like.member_id, log.monotonic_ms, end).end
        return reached

    def put_back(self, first: int, end: int, holder: str | None = None) -> None:
        """Undo the acquisition of records that were not sent. With `holder`, only of those that it still holds."""
        for span in self.open.isolate(first, end):
            if holder is None or (span.state == ACQUIRED and span.member_id == holder):
                self.open.move(span, READY)
                span.deliveries -= 1

    def put_back_damaged(self, first: int, end: int, now_ms: int) -> None:
        """Undo the acquisition of records that cannot be read, and keep them out of the way of others for a while."""
        for span in self.open.isolate(first, end):
            self.put_back(span.first, span.end)
            self.open.move(span, BACKING_OFF, now_ms + DAMAGE_RETRY_MS)

    # -- acknowledging

    def acknowledge(
        self, member_id: str, acknowledgements: Sequence[Acknowledgement], log: LogMoment, *, is_strict: bool
    ) -> None:
        """Apply all acknowledgements, which ascend, or raise ShareError.

        Unless strict, those below the start offset are ignored."""
        # Each acknowledgement with its span, if it covers exactly one.
        checked: list[tuple[Acknowledgement, list[Span] | None]] = []
        for one in acknowledgements:
            if one.kind == RENEW and not self.settings.may_renew:
                raise ShareError(ErrorCode.INVALID_RECORD_STATE, "share.renew.acknowledge.enable is false.")
            spans = self.open.overlapping(one.first, one.end)
            is_one_lock = len(spans) == 1 and (spans[0].first, spans[0].end) == (one.first, one.end)
            if not (is_one_lock and spans[0].state == ACQUIRED and spans[0].member_id == member_id):
                self._check_held(member_id, one, spans, is_strict)
            checked.append((one, spans if is_one_lock else None))
        if len(checked) > 1:
            checked.sort(key=lambda pair: pair[0].rank)
        returned: list[Span] = []
        for one, whole in checked:
            for span in whole or self.open.isolate(one.first, one.end):
                if one.kind == ACCEPT:
                    self.open.remove(span)
                else:
                    self._apply(one, span, log, returned)
        if returned:
            self.failing.on_returned(returned, log.wall_ms)

    def _apply(self, ack: Acknowledgement, span: Span, log: LogMoment, returned: list[Span]) -> None:
        """Apply an acknowledgement to a locked span. Add it to `returned` if it is ready again, and may be failing."""
        kind = ack.kind
        if kind in (RENEW, HOLD):
            if kind == RENEW:
                span.locked_until_ms = log.monotonic_ms + self.settings.lock_ms
            if span.lock_state != UNSTORED:  # `confirm_by_ms` of such a lock also says when to store it
                span.confirm_by_ms = NEVER
            self.next_unlock_ms = min(self.next_unlock_ms, span.unlock_ms)
        elif kind in (ABANDON, ABANDON_SEVERAL):
            self._abandon(span, log.wall_ms, is_alone=kind == ABANDON, delay_ms=ack.delay_ms)
        elif kind == RELEASE:
            span.suspicion = 0  # its worker has survived it
            self._release(span, ack.delay_ms, log.wall_ms, ack.reason)
            if self.settings.passes_failing and span.state == READY:
                returned.append(span)
        elif kind == REJECT:
            self._fail(span, DiscardReason.REJECTED, ack.reason, log.wall_ms)
        elif kind == PUT_BACK:
            self.put_back(span.first, span.end)
            if ack.delay_ms > 0:
                self.open.move(span, BACKING_OFF, log.wall_ms + ack.delay_ms)
        else:
            assert kind in (ACCEPT_AGAIN, GAP), ack
            self.open.remove(span)

    def _check_held(self, member_id: str, one: Acknowledgement, spans: list[Span], is_strict: bool) -> None:
        """Raise ShareError unless the member holds all acknowledged records. A GAP may also cover finished ones."""
        at = one.first
        if not is_strict and not (spans and spans[0].first <= at):
            at = max(at, self.start_offset)
        for span in spans:
            if span.first > at and one.kind != GAP:
                raise _not_held(at)
            if span.state != ACQUIRED or span.member_id != member_id:
                raise _not_held(max(at, span.first))
            at = span.end
        if at < one.end and one.kind != GAP:
            raise _not_held(at)

    def held_by(self, member_id: str) -> list[Span]:
        return sorted((span for span in self.open.acquired if span.member_id == member_id), key=_FIRST)

    def release_all(self, member_id: str, now_ms: int, *, is_alone: bool) -> bool:
        """Release the records of a member whose session has ended, without back-off. True if it had any.

        `is_alone` says that it had only one. What a hosted member still holds is put back, because it has sent ABANDON
        for all that its worker may have seen."""
        held = self.held_by(member_id)
        for span in held:
            if span.lock_state == NOT_HOSTED:
                self._abandon(span, now_ms, is_alone=is_alone)
            elif span.lock_state != UNCLAIMED:  # a later stream of the worker may reclaim those
                # A node that is fenced closes its sessions without acknowledging what they hold.
                if is_node_bound(member_id):
                    self.mark_maybe_delivered(span.lane, span.end)
                self.put_back(span.first, span.end)
        return bool(held)

    def release_gone(self, has_ended: Callable[[str], bool], now_ms: int) -> bool:
        """Release the records of members that have ended without notice. True if they had any."""
        gone = set(filter(has_ended, {span.member_id for span in self.open.acquired}))
        delay_ms = CUT_OFF_MS if self.settings.is_ordered else 0
        for span in sorted((one for one in self.open.acquired if one.member_id in gone), key=_FIRST):
            self._release(span, delay_ms, now_ms)
        return bool(gone)

    def _abandon(self, span: Span, now_ms: int, *, is_alone: bool, delay_ms: int = 0) -> None:
        """Release records as suspects. A last delivery beside other messages is repeated: see `poison`."""
        span.suspicion = max(span.suspicion, 1)
        may_retry = self.settings.is_queue and self.settings.max_deliveries > 1
        if may_retry and not is_alone and self._is_last(span) and span.suspicion <= ISOLATED_ATTEMPTS_MAX:
            span.suspicion += 1
            self.put_back(span.first, span.end)
        else:
            self._release(span, delay_ms, now_ms)

    def mark_maybe_delivered(self, lane: int, end: int) -> None:
        """Note that a consumer may have had the records that a lane has taken below `end`."""
        self.maybe_delivered.add(lane, self.cursors[lane]._replace(offset=end))
        self.has_progressed = True

    def expire_locks(self, log: LogMoment) -> bool:
        """Release the records whose locks have expired. True if there were any."""
        if log.monotonic_ms < self.next_unlock_ms:
            return False
        expired = [span for span in self.open.acquired if span.unlock_ms <= log.monotonic_ms]
        for span in sorted(expired, key=_FIRST):
            if span.lock_state == UNCLAIMED:
                self.mark_maybe_delivered(span.lane, span.end)
                self.put_back(span.first, span.end)
            else:
                self._release(span, -1, log.wall_ms)
        self.next_unlock_ms = min((span.unlock_ms for span in self.open.acquired), default=NEVER)
        return bool(expired)

    def _release(self, span: Span, delay_ms: int, now_ms: int, reason: str = "") -> None:
        """End a delivery that counts. With a `delay_ms` below 0, the group's back-off applies."""
        settings = self.settings
        if span.deliveries >= (settings.max_receives or settings.max_deliveries):
            self._fail(span, DiscardReason.DELIVERY_LIMIT, reason, now_ms)
            return
        span.deliveries = min(span.deliveries, COUNTED_DELIVERIES_MAX - 1)
        if delay_ms < 0 and settings.backoff_ms:
            doubled = settings.backoff_ms << min(span.deliveries - 1, _DOUBLINGS_MAX)
            delay_ms = min(int(doubled * (1 + _JITTER * self._random.random())), settings.backoff_max_ms)
        if delay_ms > 0:
            self.open.move(span, BACKING_OFF, now_ms + delay_ms)
        else:
            self.open.move(span, READY)

    def end_backoffs(self, now_ms: int) -> None:
        """Make records ready whose time has come."""
        waiting = self.open.backing_off
        if waiting and waiting[0].due_ms <= now_ms:
            for span in waiting[:_SPANS_AT_ONCE_MAX]:
                if span.due_ms > now_ms:
                    break
                self.open.end_backoff(span)

    # -- dead-lettering

    def expire(self, first: int, end: int, now_ms: int) -> None:
        for span in self.open.isolate(first, end):
            self.progress.expired += span.end - span.first
            self.progress.last_expiry_ms = now_ms
            self._dead_letter_or_discard(span, DiscardReason.EXPIRED)

    def drop(self, first: int, end: int) -> None:
        """Dead-letter or discard records for the queue's length limit."""
        for span in self.open.isolate(first, end):
            self.progress.dropped += span.end - span.first
            self._dead_letter_or_discard(span, DiscardReason.LENGTH_LIMIT)

    def dead_letter_exhausted(self, span: Span, now_ms: int) -> None:
        """Dead-letter or discard ready records that have reached `maxReceiveCount`."""
        self._fail(span, DiscardReason.DELIVERY_LIMIT, "", now_ms)

    def _fail(self, span: Span, reason: DiscardReason, text: str, now_ms: int) -> None:
        self.progress.last_failure_ms = now_ms
        self._dead_letter_or_discard(span, reason, text)

    def _dead_letter_or_discard(self, span: Span, reason: DiscardReason, text: str = "") -> None:
        """Dead-letter records with the member's `text` or the standard one. Without a destination, discard them."""
        destination = self.settings.dead_letters
        if destination is None or not destination.takes_dead_letters:
            self.discard(span, reason)
            return
        if not text or self.open.reason_characters > _REASON_CHARACTERS_MAX:
            text = _STANDARD_TEXTS[reason]
        self.open.archive(span, text)

    # -- ending

    def discard(self, span: Span, reason: DiscardReason) -> None:
        """Finish open records that nobody has accepted, and that have no dead letter."""
        self.count_discarded(reason, span.end - span.first)
        self.open.remove(span)

    def discard_between(self, first: int, end: int, reason: DiscardReason) -> None:
        """Discard the open records among these offsets, whatever their state."""
        for span in self.open.isolate(first, end):
            self.discard(span, reason)

    def count_discarded(self, reason: DiscardReason, count: int) -> None:
        """Count discarded messages. `discard` does that for open ones."""
        assert count >= 0, (reason, count)
        if not count:
            return
        counts = self.progress.discards + [0] * (reason + 1 - len(self.progress.discards))
        counts[reason] += count
        self.progress.discards = counts
        if reason in (DiscardReason.REJECTED, DiscardReason.DELIVERY_LIMIT):
            self.progress.discarded += count
        self.has_progressed = True

    def count_refused(self, count: int) -> None:
        """Count messages that the full queue has refused. A flood of them causes no write."""
        self.progress.refused += count

    def finish_forwarded(self, first: int, end: int) -> None:
        """Finish the open records among these offsets, because they are stored elsewhere: dead-lettered, or moved."""
        for span in self.open.isolate(first, end):
            self.open.remove(span)

    def finish_non_messages(self, first: int, end: int) -> None:
        """Finish open offsets that have no message: markers, gaps and aborted records."""
        for span in self.open.isolate(first, end):
            self.open.remove(span)

    def pass_to(self, offset: int, passed: int) -> None:
        """Raise the first offset over `passed` untaken offsets. The caller has counted the messages among them."""
        assert offset >= self.progress.first_offset, (
            f"the first offset would go back from {self.progress.first_offset} to {offset}, and records be taken twice"
        )
        self.progress.first_offset = offset
        self.progress.accounted += passed
        self.has_progressed = True
        for lane, cursor in self.cursors.items():
            self.cursors[lane] = cursor._replace(offset=max(cursor.offset, offset))
        self.skipped.forget_below(offset)


def _not_held(offset: int) -> ShareError:
    message = f"The member does not hold offset {offset}: its lock has ended, or it was never acquired."
    return ShareError(ErrorCode.INVALID_RECORD_STATE, message)
