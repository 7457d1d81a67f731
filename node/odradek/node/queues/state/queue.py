"""Decides which records of a partition a member of a share group gets, and what becomes of them. Pure.

A record is *taken* when a cursor has passed it, and then *open* until it is finished. A topic with a queue index has a
cursor for each lane (`storage/queue`); any other has one. Invariants:
1. A record is taken once. Only a redrive opens a finished record again.
2. `take_update` returns the cursors together with all records that they have taken, so a crash loses none.
3. An open record has one state, and so at most one member.

Source: KIP-932, KIP-1191, KIP-1222 (renewal); Kafka 4.4's `SharePartition`, observed.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import groupby
from operator import attrgetter
from random import Random
from typing import Final, NamedTuple

from odradek.node.metadata.amqp_clients import is_amqp
from odradek.node.queues.state.acknowledgements import (
    ABANDON,
    ABANDON_SEVERAL,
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
from odradek.node.queues.state.open_records import (
    ACQUIRED,
    ARCHIVING,
    BACKING_OFF,
    NO_LEASE,
    READY,
    REDRIVEN,
    UNCLAIMED,
    UNSTORED,
    OpenRecords,
    Span,
)
from odradek.node.queues.state.progress import ShareProgress, cursors_of, store_skipped
from odradek.node.queues.state.settings import COUNTED_DELIVERIES_MAX, ShareSettings
from odradek.node.queues.state.suspects import FURTHER_RETRIAL, RETRIALS_MAX, risk_of
from odradek.node.queues.state.unsure import UnsureRecords
from odradek.proto.kafka.codec import encode
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import SharePartitionUpdate
from odradek.proto.queue_headers import DEFAULT_LANE, LANES_PER_PRIORITY
from odradek.storage.log.retention import NEVER
from odradek.storage.queue.index import QueueIndex
from odradek.storage.queue.lanes import Cursor
from odradek.storage.queue.skipped import Skipped

REJECTED: Final = "Offset rejected by client."
EXCEEDED: Final = "Offset delivery count exceeded the threshold."
EXPIRED: Final = "Offset expired."
LEASE_MS: Final = 30_000
"""The lock of a Receive stream ends after so long if the stream has never mentioned it."""
_TAKEN_AT_ONCE_MIN: Final = 32
"""A lane takes at least so many records, so that fetches of single records share the cost."""
_FRUITLESS_US_MAX: Final = 3_000
"""A fetch gives way to other requests after about so much work that found nothing to deliver."""
_STORING_MS: Final = 100
"""RabbitMQ gives a waiting consumer a message with any TTL. Here it is stored first, which may take this long."""
_TAKE_US: Final = 750
_EXPIRE_US: Final = 15
_SPANS_AT_ONCE_MAX: Final = 250
"""The most spans that one step takes out of back-off, or gives up with the start of the log."""
_REASON_CHARACTERS_MAX: Final = 1_000_000
"""While the waiting dead letters' reasons are longer than this, further ones get the standard text."""
_JITTER: Final = 0.25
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
    """The cursors of the lanes that have moved. Any other lane's is at the first offset."""

    def __init__(self, progress: ShareProgress) -> None:
        super().__init__(cursors_of(progress.cursors))
        self._progress = progress

    def __missing__(self, lane: int) -> Cursor:
        return Cursor(self._progress.first_offset)


class ShareQueue:
    """The records of one partition in one share group: its cursors, and the states of the open records."""

    def __init__(self, topic: str, progress: ShareProgress, settings: ShareSettings, random: Random) -> None:
        self.topic = topic
        self.progress = progress
        self.settings = settings
        self.open = OpenRecords()
        self.failing = FailingMessages(self.open, random)
        self.cursors = _LaneCursors(progress)
        self.skipped = Skipped(sweeps=list(zip(progress.sweeps[::2], progress.sweeps[1::2], strict=True)))
        self.unsure = UnsureRecords(progress, self.skipped)
        self.has_progressed = False
        """Whether `progress` or a cursor has changed since `take_update`."""
        self.next_ms = NEVER
        """After `acquire`: the wall time at which a delayed record is due, or 0 if the search is not over."""
        self.next_unlock_ms = NEVER
        """No lock expires before this monotonic time."""
        self.is_refusing = False
        """After `acquire`: whether another member might get a record that this one did not."""
        self.streams: set[str] = set()
        """The members that are Receive streams."""
        self.is_awaited = False
        """Before `acquire`: whether an AMQP consumer has been waiting for messages."""
        self._risk_max = FURTHER_RETRIAL  # that of the last `acquire`
        self._random = random
        self._lane_due_ms: dict[int, int] = {}
        self._fruitless_us = self.turn = 0
        self.turns: dict[int, int] = {}
        """The `turn` in which each lane's records were last sent. The other lanes of its priority then come first."""

    @property
    def start_offset(self) -> int:
        """No record below it is unfinished. Without a queue index it is Kafka's share-partition start offset."""
        spans, first_offset = self.open.spans, self.progress.first_offset
        return min(spans[0].first, first_offset) if spans else first_offset

    # -- storing

    @property
    def is_changed(self) -> bool:
        return self.has_progressed or bool(self.open.changed or self.skipped.changed_pages)

    def take_update(self, update: SharePartitionUpdate) -> None:
        """Put all changes since the last call into `update`."""
        self.has_progressed = False
        self.progress.cursors = [field for lane, one in self.cursors.items() for field in (lane, *one)]
        update.cleared, update.ranges = self.open.take_changes()
        if self.skipped.changed_pages or self.skipped.sweeps or self.progress.sweeps:
            store_skipped(self.skipped, self.progress, update)
        update.start_offset, update.progress = self.start_offset, b"".join(encode(self.progress, 0))

    # -- the log

    def truncate(self, end_offset: int) -> None:
        """Forget what was taken from `end_offset` on: after an unclean election, other records get these offsets."""
        progress = self.progress
        if progress.first_offset > end_offset or any(
            one.offset > end_offset for one in self.cursors.values()
        ):
            progress.first_offset = min(progress.first_offset, end_offset)
            progress.accounted = min(progress.accounted, end_offset - progress.lost_untaken)
            for lane, cursor in self.cursors.items():
                self.cursors[lane] = cursor._replace(offset=min(cursor.offset, end_offset))
            self.has_progressed = True
        progress.waiting_offset = min(progress.waiting_offset, end_offset)
        self.skipped.truncate(end_offset)
        self.finish(end_offset, NEVER)

    def pass_to(self, offset: int) -> None:
        """Raise the first offset. The caller accounts for the untaken records below it."""
        self.progress.first_offset, self.has_progressed = offset, True
        for lane, cursor in self.cursors.items():
            self.cursors[lane] = cursor._replace(offset=max(cursor.offset, offset))
        self.skipped.forget_below(offset)

    def follow_log_start(self, log: LogMoment) -> int:
        """Give up records that the log no longer has, and return how many open ones. Call it again until that is 0."""
        progress, spans, lost = self.progress, self.open.spans, 0
        if progress.first_offset < log.start_offset:
            self.pass_to(log.start_offset)
        if spans and spans[0].first < log.start_offset:
            gone = [
                one
                for one in self.open.isolate(0, log.start_offset)
                if one.state not in (ACQUIRED, ARCHIVING)
            ]
            for span in gone[:_SPANS_AT_ONCE_MAX]:
                lost += span.end - span.first
                self.open.remove(span)
            progress.lost_open += lost
        return lost

    # -- acquiring

    def is_drained(self, end_offset: int, index: QueueIndex | None) -> bool:
        """Whether no record below `end_offset` is ready, or will become ready as time passes."""
        if self.open.ready or self.open.redriven or self.open.backing_off:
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
        taken = max([self.progress.first_offset, *(one.offset for one in self.cursors.values())])
        return max(1, -(-(self.open.counts[READY] + end_offset - taken) // members))

    def acquire(
        self, member_id: str, most: int, log: LogMoment, risk_max: int = FURTHER_RETRIAL
    ) -> list[Span]:
        """Lock up to `most` records for a member, those of the highest priority first. May raise DiskError."""
        if self.open.backing_off and self.settings.passes_failing:
            self.failing.retry_one(log.wall_ms, log.end_offset, may_begin_round=not self._others_wait(log))
        elif self.open.backing_off:
            self.end_backoffs(log.wall_ms)
        self.next_ms, self._fruitless_us = NEVER, 0
        free = self.settings.max_locks - self.open.counts[ACQUIRED]
        room = most if most < free else free
        found: list[Span] = []
        self.is_refusing, self._risk_max = False, risk_max
        index, ready, redriven = log.queue_index, self.open.ready, self.open.redriven
        in_use = {DEFAULT_LANE} if index is None else {*index.lanes, *ready, *redriven}
        if len(in_use) == 1:
            self._acquire_in(in_use.pop(), member_id, room, log, found)
            return found
        # AMQP has 256 priorities and no tenants, so there each lane is a priority.
        priority_of = None if self.settings.amqp else _priority_of
        for _, of_priority in groupby(sorted(in_use, reverse=True), priority_of):
            lanes = [
                one for one in of_priority if one in ready or one in redriven or self._may_take(one, log)
            ]
            if len(lanes) > 1:
                lanes.sort(key=lambda lane: (self.open.acquired_in_lane[lane], self.turns.get(lane, 0)))
            while lanes and room > 0:
                share, busy = room // len(lanes) or 1, []
                for lane in lanes:
                    count = self._acquire_in(lane, member_id, min(share, room), log, found)
                    room -= count
                    if count == share:
                        busy.append(lane)
                    if self._fruitless_us >= _FRUITLESS_US_MAX:
                        return found
                lanes = busy
            if room <= 0:
                break
        return found

    def _others_wait(self, log: LogMoment) -> bool:
        """Whether records still wait that did so when the last round of failing messages began."""
        end, began_ms = self.failing.round_end, self.failing.round_ms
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
        count, is_alone = 0, bool(found) and self._comes_alone(found[0])
        while count < most and not is_alone and (span := self._next_ready(lane, most - count, log)):
            # The last attempt comes alone, so that a record that kills its consumer takes no others with it.
            is_alone = span.deliveries + span.suspicion > 0 and self._comes_alone(span)
            if is_alone and found:
                break
            end = span.first + (1 if is_alone else most - count)
            span = self.lock(
                span, member_id, log.monotonic_ms, end if end < log.end_offset else log.end_offset
            )
            found.append(span)
            count += span.end - span.first
            if span.end == log.end_offset and self._lane_due_ms.get(lane) == NEVER and not self.open.redriven:
                break  # only a delayed or redriven record can follow the newest
        return count

    def _comes_alone(self, span: Span) -> bool:
        return self._is_last(span) and (self.settings.max_deliveries > 2 or span.suspicion > 0)

    def _is_last(self, span: Span) -> bool:
        """Whether the delivery in progress, or else the next one, is the last."""
        return span.deliveries + (span.state != ACQUIRED) >= self.settings.max_deliveries

    def risk(self, span: Span) -> int:
        return risk_of(span.suspicion, is_last=self._is_last(span))

    def lock(self, span: Span, member_id: str, now_ms: int, end: int = NEVER) -> Span:
        """Lock the records of a span below `end`, and return the span that is locked."""
        if span.state != READY:  # a claim
            self.open.move(span, READY)
        span = self.open.acquire(span, end)
        span.deliveries += 1
        span.member_id, span.lease, span.leased_until_ms = member_id, NO_LEASE, NEVER
        span.locked_until_ms = unlock_ms = now_ms + self.settings.lock_ms
        if member_id in self.streams:
            span.lease, span.leased_until_ms = UNSTORED, now_ms + LEASE_MS
            unlock_ms = min(unlock_ms, span.leased_until_ms)
        if unlock_ms < self.next_unlock_ms:
            self.next_unlock_ms = unlock_ms
        return span

    def _first_allowed(self, ready: list[Span]) -> Span | None:
        for span in ready:
            if not span.suspicion or self.risk(span) <= self._risk_max:
                return span
            self.is_refusing = True
        return None

    def _next_ready(self, lane: int, wanted: int, log: LogMoment) -> Span | None:
        """Return the first ready span of a lane that has not expired. Take records from the log if there is none."""
        index, has_taken = log.queue_index, False
        while True:
            span = None
            if ready := self.open.ready.get(lane):
                span = self._first_allowed(ready) if ready[0].suspicion else ready[0]
            if has_taken and span is None:
                self._fruitless_us += _TAKE_US
            if self._fruitless_us >= _FRUITLESS_US_MAX:
                self.next_ms = 0
                return None
            has_taken = False
            if span is None or span.first >= log.end_offset:
                if not (has_taken := self.take(lane, wanted, log)):
                    return None
            elif index is None or span.is_redriven:
                return span
            elif span.end > index.end_offset:  # a new leader's index is catching up
                return None
            elif not (index.has_expiries and self.expire_in(span, index, log.wall_ms, self.is_awaited)):
                return span

    def expire_in(self, span: Span, index: QueueIndex, now_ms: int, is_awaited: bool = False) -> bool:
        """Give up the expired records of a span. True if there were any. May raise DiskError."""
        grace_ms = _STORING_MS if is_awaited and not span.deliveries else 0
        if not (expired := index.expired(span.first, span.end, now_ms - grace_ms)):
            return False
        for first, end in index.aborted(span.first, span.end) if self.settings.reads_committed else ():
            self.finish(first, end)
        for first, end in expired:
            self.expire(first, end, now_ms)
        self._fruitless_us += _EXPIRE_US * (len(expired) + 1)
        return True

    def _may_take(self, lane: int, log: LogMoment) -> bool:
        """Whether a lane may have records to take. If not, note when its next delayed one is due."""
        assert log.queue_index is not None
        due_ms, at = self._lane_due_ms.get(lane, 0), self.cursors[lane].offset
        if log.wall_ms >= due_ms or (at < log.queue_index.lanes.get(lane, 0) and at < log.end_offset):
            return True
        if due_ms < self.next_ms:
            self.next_ms = due_ms
        return False

    def take(self, lane: int, wanted: int, log: LogMoment) -> bool:
        """Move a lane's cursor, and open the records that it passes. Returns whether to look at the lane again."""
        progress, index, limit = self.progress, log.queue_index, self.settings.max_open
        room = limit - sum(self.open.counts[:REDRIVEN])
        has_lanes = index is not None and len(index.lanes) > 1
        if has_lanes:  # so that one tenant's failures leave room for the others
            room = min(room, limit // 2 - self.open.in_lane[lane])
        if room > 0 and (redriven := self.open.redriven.get(lane)) and redriven[0].first < log.end_offset:
            span = redriven[0]
            self.open.move(
                self.open.isolate(span.first, min(span.end, span.first + min(room, wanted)))[0], READY
            )
            return True
        bindings = self.settings.bindings.get(self.topic)
        # Without lanes and bindings the records are consecutive, and many cost no more than few.
        ahead = 0 if has_lanes or bindings is not None else min(8 * wanted, limit // 8)
        most = min(room, max(wanted, ahead, _TAKEN_AT_ONCE_MIN))
        if index is None:
            end = min(progress.first_offset + most, log.end_offset)
            if end <= progress.first_offset or self.cursors:
                return False
            self.open.add(Span(progress.first_offset, end, DEFAULT_LANE))
            progress.first_offset, progress.accounted = end, progress.accounted + end - progress.first_offset
            return True
        if room <= 0 or not self._may_take(lane, log):
            return False
        if self.settings.amqp and index.has_delays(lane):
            most = min(most, wanted)  # what is taken ahead would come before a task that becomes due
        cursor = self.cursors[lane]
        taken = index.take(lane, cursor, progress.first_offset, log.end_offset, log.wall_ms, most, bindings)
        if taken.cursor == cursor:
            is_behind = min(log.end_offset, index.end_offset) < cursor.offset
            self._lane_due_ms[lane] = 0 if is_behind else taken.next_ms
            self.next_ms = min(self.next_ms, NEVER if is_behind else taken.next_ms)
            return False
        skipped = self.skipped
        ranges = index.without(skipped, taken.ranges) if skipped.cancelled or skipped.sweeps else taken.ranges
        self.cursors[lane], self._lane_due_ms[lane], self.has_progressed = taken.cursor, taken.next_ms, True
        progress.accounted += taken.count
        for first, end, due_ms in ranges:
            self.open.add(Span(first, end, lane, BACKING_OFF if due_ms else READY, 0, due_ms))
        return True

    def acquire_following(self, like: Span, first: int, end: int, log: LogMoment) -> int:
        """Lock new records from `first` up to `end` for the member and lane of `like`, even beyond the lock limit.

        Returns the offset after them. May raise DiskError."""
        reached, log, self._fruitless_us = first, log._replace(end_offset=end), 0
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

    # -- acknowledging

    def acknowledge(
        self, member_id: str, acknowledgements: Sequence[Acknowledgement], log: LogMoment, *, is_strict: bool
    ) -> None:
        """Apply all acknowledgements, which ascend, or raise ShareError.

        Unless strict, those below the start offset are ignored."""
        checked = []
        for one in acknowledgements:
            if one.kind == RENEW and not self.settings.may_renew:
                raise ShareError(ErrorCode.INVALID_RECORD_STATE, "share.renew.acknowledge.enable is false.")
            spans = self.open.overlapping(one.first, one.end)
            self._check_held(member_id, one, spans, is_strict)
            checked.append((one, spans))
        if len(checked) > 1:
            checked.sort(key=lambda pair: pair[0].rank)
        returned = []
        for one, spans in checked:
            is_partial = spans and (spans[0].first < one.first or spans[-1].end > one.end)
            for span in self.open.isolate(one.first, one.end) if is_partial else spans:
                if one.kind in (RENEW, HOLD):
                    if one.kind == RENEW:
                        span.locked_until_ms = log.monotonic_ms + self.settings.lock_ms
                    if span.lease != UNSTORED:  # the lease of such a lock also says when to store it
                        span.leased_until_ms = NEVER
                    self.next_unlock_ms = min(self.next_unlock_ms, span.unlock_ms)
                elif one.kind in (ABANDON, ABANDON_SEVERAL):
                    self._abandon(span, log.wall_ms, is_alone=one.kind == ABANDON, delay_ms=one.delay_ms)
                elif one.kind == RELEASE:
                    span.suspicion = 0  # its worker has survived it
                    self._release(span, one.delay_ms, log.wall_ms, one.reason)
                    if self.settings.passes_failing and span.state == READY:
                        returned.append(span)
                elif one.kind == REJECT:
                    self._fail(span, REJECTED, one.reason, log.wall_ms)
                elif one.kind == PUT_BACK:
                    self._undo(span)
                else:
                    self.open.remove(span)
        if returned:
            self.failing.on_returned(returned, log.wall_ms)

    def _check_held(self, member_id: str, one: Acknowledgement, spans: list[Span], is_strict: bool) -> None:
        at, may_have_holes = one.first, one.kind == GAP
        if not is_strict and not (spans and spans[0].first <= at):
            at = max(at, self.start_offset)
        for span in spans:
            if span.first > at and not may_have_holes:
                break
            if span.state != ACQUIRED or span.member_id != member_id:
                at, may_have_holes = max(at, span.first), False
                break
            at = span.end
        if at < one.end and not may_have_holes:
            message = f"The member does not hold offset {at}: its lock has ended, or it was never acquired."
            raise ShareError(ErrorCode.INVALID_RECORD_STATE, message)

    def held_by(self, member_id: str) -> list[Span]:
        return sorted((span for span in self.open.acquired if span.member_id == member_id), key=_FIRST)

    def release_all(self, member_id: str, now_ms: int, *, is_alone: bool) -> bool:
        """Release the records of a member whose session has ended, without back-off. True if it had any.

        `is_alone` says that it had only one. A stream has abandoned before all that its worker may have seen."""
        held = self.held_by(member_id)
        for span in held:
            if not span.lease:
                self._abandon(span, now_ms, is_alone=is_alone)
            elif span.lease != UNCLAIMED:  # a later stream may be on its way to those
                # A node that is fenced closes its sessions without a word on its locks.
                if is_amqp(member_id):
                    self.doubt(span.lane, span.end)
                self._undo(span)
        return bool(held)

    def release_gone(self, is_gone: Callable[[str], bool], now_ms: int) -> bool:
        """Release the records of members that have ended without a word. True if they had any."""
        gone = set(filter(is_gone, {span.member_id for span in self.open.acquired}))
        for span in sorted((one for one in self.open.acquired if one.member_id in gone), key=_FIRST):
            self._release(span, 0, now_ms)
        return bool(gone)

    def _abandon(self, span: Span, now_ms: int, *, is_alone: bool, delay_ms: int = 0) -> None:
        span.suspicion = max(span.suspicion, 1)
        may_retry = self.settings.is_queue and self.settings.max_deliveries > 1
        if may_retry and not is_alone and self._is_last(span) and span.suspicion <= RETRIALS_MAX:
            span.suspicion += 1
            self._undo(span)
        else:
            self._release(span, delay_ms, now_ms)

    def doubt(self, lane: int, end: int) -> None:
        """Note that a consumer may have had the records that a lane has taken below `end`."""
        self.unsure.add(lane, self.cursors[lane]._replace(offset=end))
        self.has_progressed = True

    def _undo(self, span: Span) -> None:
        self.put_back(span.first, span.end)
        self.open.changed.append((span.first, span.end))

    def expire_locks(self, log: LogMoment) -> bool:
        """Release the records whose locks have expired. True if there were any."""
        if log.monotonic_ms < self.next_unlock_ms:
            return False
        expired = [span for span in self.open.acquired if span.unlock_ms <= log.monotonic_ms]
        for span in sorted(expired, key=_FIRST):
            if span.lease == UNCLAIMED:
                self.doubt(span.lane, span.end)
                self._undo(span)
            else:
                self._release(span, -1, log.wall_ms)
        self.next_unlock_ms = min((span.unlock_ms for span in self.open.acquired), default=NEVER)
        return bool(expired)

    def _release(self, span: Span, delay_ms: int, now_ms: int, reason: str = "") -> None:
        settings = self.settings
        if span.deliveries >= settings.max_deliveries:
            self._fail(span, EXCEEDED, reason, now_ms)
            return
        span.deliveries = min(span.deliveries, COUNTED_DELIVERIES_MAX - 1)
        if delay_ms < 0 and settings.backoff_ms:
            doubled = settings.backoff_ms << min(span.deliveries - 1, 40)
            delay_ms = min(int(doubled * (1 + _JITTER * self._random.random())), settings.backoff_max_ms)
        if delay_ms > 0:
            self.open.move(span, BACKING_OFF, now_ms + delay_ms)
        else:
            self.open.move(span, READY)
        self.open.changed.append((span.first, span.end))

    def end_backoffs(self, now_ms: int) -> None:
        """Make records ready whose time has come. That need not be stored, because their time is."""
        waiting = self.open.backing_off
        if waiting and waiting[0].due_ms <= now_ms:
            for span in waiting[:_SPANS_AT_ONCE_MAX]:
                if span.due_ms > now_ms:
                    break
                self.open.move(span, READY)

    def expire(self, first: int, end: int, now_ms: int) -> None:
        for span in self.open.isolate(first, end):
            self.progress.expired += span.end - span.first
            self.progress.last_expiry_ms = now_ms
            self._give_up(span, EXPIRED)

    def _fail(self, span: Span, standard: str, reason: str, now_ms: int) -> None:
        self.progress.last_failure_ms = now_ms
        self._give_up(span, standard, reason)

    def _give_up(self, span: Span, standard: str, reason: str = "") -> None:
        amqp = self.settings.amqp
        if not (self.settings.dead_letter_topic or (amqp and amqp.has_dead_letters)):
            self.discard(span, standard)
            return
        if not reason or self.open.reason_characters > _REASON_CHARACTERS_MAX:
            reason = standard
        self.open.archive(span, reason)

    def discard(self, span: Span, reason: str) -> None:
        """Finish records that would be dead letters if the group had a topic for them."""
        self.progress.discarded += 0 if reason == EXPIRED else span.end - span.first
        self.open.remove(span)

    def finish(self, first: int, end: int) -> None:
        for span in self.open.isolate(first, end):
            self.open.remove(span)

    # -- an operator's changes

    def skip_to(self, end_offset: int) -> None:
        """Count all records below `end_offset`, which no cursor has passed, as taken and finished."""
        self.progress.accounted = end_offset - self.progress.lost_untaken
        self.cursors.clear()
        self.pass_to(end_offset)

    def reopen(self, offset: int, lane: int) -> None:
        """Make a finished record ready again, with no deliveries and no expiry."""
        before = [
            one
            for one in self.open.overlapping(offset - 1, offset)
            if (one.state, one.lane) == (REDRIVEN, lane)
        ]
        self.open.add(
            Span(before[0].first if before else offset, offset + 1, lane, REDRIVEN, is_redriven=True)
        )
