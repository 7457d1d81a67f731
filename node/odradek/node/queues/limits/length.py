"""Keeps the length of one loaded, limited queue in one partition, and drops what exceeds the limit."""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.common.slices import Steps, Wait, as_long_as, begin
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.leader.sessions import ShareSessions
from odradek.node.queues.limits.credit import credit_of
from odradek.node.queues.limits.dropping import drop_some
from odradek.node.queues.limits.log_reading import LogReading
from odradek.node.queues.limits.rule import (
    UNCOUNTED,
    Amount,
    LengthLimit,
    Refusing,
    amount_of,
    refused_of_batch,
)
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.queue import ShareQueue
from odradek.storage.disk.port import DiskError
from odradek.storage.log.retention import NEVER

_UNPAUSED_STEPS: Final = 8
"""Fewer than usual, because a step reads a piece of the log or drops many messages."""
_AGAIN_MS: Final = 250
"""When to check a queue again that stays over its limit, because consumers have credit or dead letters are slow."""
_RETURN_MS: Final = 1_000
"""How long a new leader gives the subscriptions of the previous one to return and report their credit."""
NAMED_MAX: Final = 4_096
"""The most records that a refusal names. The batches that a node makes of AMQP messages have fewer."""

_warnings: Final = RateLimitedLog(logging.getLogger(__name__))


@dataclass(slots=True)
class Overflows:
    """How many messages the full queues on this node have refused and dropped."""

    refused: int = 0
    dropped: int = 0


class _Admitted(NamedTuple):
    """A batch that was let into the log, and that the length counter does not have yet."""

    offsets: range
    amount: Amount


class QueueLength:
    """The `length` of a share partition. Each refers to the other, so `close` must be called."""

    def __init__(
        self,
        share: SharePartition,
        limit: LengthLimit,
        sessions: ShareSessions,
        overflows: Overflows,
        *,
        awaits_consumers: bool,
    ) -> None:
        assert share.queue is not None, share
        self.limit = limit
        self.queue: ShareQueue = share.queue
        self.is_open = True
        self._share = share
        self._sessions = sessions
        self._overflows = overflows
        self._reading = LogReading(share, self.queue, counts_sizes=limit.counts_sizes)
        self._length_counter = self._reading.length_counter
        self._admitted: deque[_Admitted] = deque()
        self._admitted_amount = Amount()
        self._is_check_scheduled = False
        self._work: Wait | None = None
        """Ends with the check that is under way."""
        self._consumers_known_ms = 0
        if awaits_consumers and limit.refusing is not Refusing.REST_OF_BATCH:
            self._consumers_known_ms = share.timer.monotonic_ms() + _RETURN_MS
        self.queue.open.length_counter = self._length_counter

    def close(self) -> None:
        self.is_open = False
        self.queue.open.length_counter = None
        self._share.ports.wakeups.discard(self.check_soon)

    # -- what the partition has

    @property
    def most(self) -> Amount:
        """This partition's part of the limit."""
        return self.limit.part_in(self._share.ports.image())

    @property
    def is_full(self) -> bool:
        return self._ready().reaches(self.most)

    @property
    def awaits_delayed(self) -> bool:
        return self.limit.drops_head and self._length_counter.next_due_ms < NEVER

    @property
    def awaits_consumers(self) -> bool:
        return self._share.timer.monotonic_ms() < self._consumers_known_ms

    def _ready(self) -> Amount:
        """Return the ready messages, with those that are appended and not yet committed."""
        admitted = self._admitted
        partition = self._share.partition
        log_end = partition.log.offsets.log_end
        # The last append may have failed. A transaction's marker may then have taken the first of its offsets.
        if admitted and admitted[-1].offsets.stop > log_end and partition.long_append is None:
            self._admitted_amount = self._admitted_amount.minus(admitted.pop().amount)
        while admitted and admitted[0].offsets.stop <= self._length_counter.end:
            self._admitted_amount = self._admitted_amount.minus(admitted.popleft().amount)
        return self._length_counter.ready.plus(self._admitted_amount)

    def _credit(self) -> int:
        return credit_of(self._share, self.queue, self._sessions.node_bound.get(self._share.group_id, ()))

    # -- refusing

    def refused(self, sizes: Sequence[int], *, can_divide: bool) -> Sequence[int]:
        """Return the positions of the messages in a batch that have no room. Call it right after `checked`."""
        ready = self._ready()
        most = self.most
        added = amount_of(sizes)
        if not (added.messages and ready.plus(added).exceeds(most)):
            return ()
        if self.limit.refusing is Refusing.REST_OF_BATCH:
            return refused_of_batch(most, ready, sizes, can_divide=can_divide)
        if len(sizes) > NAMED_MAX:
            return range(len(sizes))
        return self.limit.refused(most, ready, self._credit(), sizes)

    def on_admitted(self, sizes: Sequence[int]) -> None:
        """Count a batch that is appended next."""
        if sizes.count(UNCOUNTED) == len(sizes):
            return
        first = self._share.partition.log.offsets.log_end
        admitted = _Admitted(range(first, first + len(sizes)), amount_of(sizes))
        self._admitted.append(admitted)
        self._admitted_amount = self._admitted_amount.plus(admitted.amount)

    def on_refused(self, count: int) -> None:
        self.queue.count_refused(count)
        self._overflows.refused += count

    # -- counting and dropping

    def check_soon(self) -> None:
        """Drop in the next turn of the event loop, if more messages may be ready than the limit allows."""
        if self.limit.drops_head and not self._is_check_scheduled:
            self._is_check_scheduled = True
            asyncio.get_running_loop().call_soon(self._check)

    def checked(self) -> Steps[None]:
        """Return when the length counter is up to date and the surplus is dropped, as far as is possible now."""
        self._check()
        while (work := self._work) is not None:
            yield work

    def _check(self) -> None:
        self._is_check_scheduled = False
        if self._work is None and self.is_open:
            self._work = Wait()
            begin(self._run(self._work), _UNPAUSED_STEPS)

    def _run(self, work: Wait) -> Steps[None]:
        try:
            yield from as_long_as(lambda: self.is_open, self._count_and_drop())
        finally:
            self._work = None
            work.end()

    def _count_and_drop(self) -> Steps[None]:
        has_failed = True
        try:
            yield from self._reading.catch_up()
            while self.limit.drops_head and self._drop_some():
                yield
                yield from self._reading.catch_up()
            has_failed = False
        except DiskError as error:
            self._share.partition.log.log_dir.on_error(error)
        except ShareError as failure:
            _warnings.warn("length", "%s cannot count its messages yet: %r", self._share, failure)
        if self.limit.drops_head:
            self._plan_next_check(has_failed=has_failed)

    def _drop_some(self) -> bool:
        """Return whether any message was dropped."""
        share = self._share
        most = self.most
        if not self._length_counter.ready.exceeds(most) or self.awaits_consumers:
            return False
        if not (share.is_led and share.ports.lease.is_held()) or share.follow_log_start(share.view()):
            return False
        dropped = drop_some(self.queue, self._length_counter, most, self._credit(), share.view())
        self._overflows.dropped += dropped
        share.dead_letters.write_soon(self.queue)
        if dropped:
            share.write_soon()
        return dropped > 0

    def _plan_next_check(self, *, has_failed: bool) -> None:
        ports = self._share.ports
        due_ms = self._length_counter.next_due_ms
        is_behind = self._length_counter.end < self._share.view().end_offset
        if has_failed or is_behind or self._length_counter.ready.exceeds(self.most):
            due_ms = min(due_ms, ports.wall_ms() + _AGAIN_MS)
        if due_ms < NEVER:
            ports.wakeups.at_wall_time(self.check_soon, due_ms)
