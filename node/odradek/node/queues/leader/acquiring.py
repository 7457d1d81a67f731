"""Locks and reads the records of a share partition for a member, if this leader may deliver now.

Whatever keeps a record back here also arranges that the waiters are woken afterwards: see the table in `partition`.
"""

from __future__ import annotations

import logging
from typing import Final

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.node.metadata.node_bound import is_node_bound
from odradek.node.queues.leader import aging
from odradek.node.queues.leader.acquired import READ_BYTES_MAX, AcquiredBatches
from odradek.node.queues.leader.partition import (
    EMPTY_MS,
    UNLOCK_SLACK_MS,
    WRITE_WITHIN_MS,
    KeptTurn,
    SharePartition,
)
from odradek.node.queues.state import reclaiming
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.open_records import Span
from odradek.node.queues.state.poison import ISOLATED_AGAIN
from odradek.node.queues.state.queue import LogMoment, ShareQueue
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.disk.port import DiskError
from odradek.storage.log.retention import NEVER

_UNCONFIRMED_MS: Final = 10_000
"""A fetch that finds nothing checks with the coordinator for a reset, unless that was asked within this time."""
_TURN_MS: Final = 250
"""How long the other waiters wait for a sleeping subscription that was woken. Its node may be dead."""
_WORKER_TURN_MS: Final = 20
"""How long they wait for a woken worker, which does not fetch if it has spent its credit at another leader."""
_KEPT_MS: Final = 1_000
"""How long batches stay in memory for the next fetch, at most."""
_NEAR_MS: Final = 100
"""The partition's own timer waits for a record that is due so soon. It would miss a jump of the wall clock."""
_WATCHERS_AT_ONCE_MAX: Final = 32
"""The most records that `has_records` makes ready."""
_ATTEMPTS: Final = range(4)
"""How often one fetch acquires again, after it got only markers, or aborted or damaged records."""
_AFTER_NON_MESSAGES: Final = 500
"""How many records the fetch then acquires at once, because aborted records come in long runs."""

_warnings = RateLimitedLog(logging.getLogger(__name__))


def acquire(
    share: SharePartition,
    member_id: str,
    most: int,
    room: int,
    arrived_ms: int,
    now_ms: int,
    is_first: bool,
    whole_batches: bool,
    risk_max: int,
    is_portion: bool = False,
) -> AcquiredBatches | None:
    """Lock and read up to `most` records in `room` bytes. The first batch of a response may be larger.

    With `whole_batches`, also lock the rest of the last batch. `arrived_ms` is when the fetch began. Unless `most`
    `is_portion` already, a burst is divided among the waiters. None if there is nothing to deliver now. Raises
    ShareError."""
    ownership = share.ownership
    if now_ms >= ownership.until_ms and not (
        ownership.has_waited(arrived_ms, now_ms) or share.check_at_once(now_ms)
    ):
        if has_records(share, member_id, now_ms, risk_max):
            share.request_store(share)
        return None
    waiters = len(share.fetches)
    if share.turn is not None:
        waiters = share.turn.waiters
        _overtake_worker(share, share.turn, member_id)
    if waiters > 1 and share.settings.kind.splits_bursts and not is_portion:
        most = _fair_share(share, most, waiters)
    is_kafka_client = member_id not in share.hosted.members
    for attempt in _ATTEMPTS:
        spans = choose(
            share, member_id, max(most, _AFTER_NON_MESSAGES) if attempt else most, risk_max, now_ms
        )
        if not spans:
            return None
        if ownership.delivery_bound is not None and not ownership.delivery_bound.admits(spans):
            _await_delivery_bound(share, spans)
            return None
        acquired = AcquiredBatches(most, room, is_first, verifies=is_kafka_client)
        read_locked(share, member_id, spans, acquired, whole_batches, now_ms)
        if acquired.damaged:
            _report_damage(share, acquired)
        if acquired.count:
            share.turn = None
            share.partition.traffic.bytes_out += room - acquired.room
            if share.fetches or share.watchers:
                share.serve_rest()
            return acquired
        if acquired.read_bytes > READ_BYTES_MAX:
            break
        if not acquired.is_complete:
            return None
    share.timer.schedule(now_ms)  # go on after other requests have had their turn
    return None


def _report_damage(share: SharePartition, acquired: AcquiredBatches) -> None:
    first, _ = acquired.damaged[0]
    text = "%s is damaged: the batch with offset %d has a wrong checksum, and its messages wait"
    _warnings.warn(str(share.partition), text, share.partition, first)


def read_locked(
    share: SharePartition,
    member_id: str,
    spans: list[Span],
    acquired: AcquiredBatches,
    whole_batches: bool,
    now_ms: int,
) -> None:
    """Read locked records into `acquired`, and have the timer free the batches and store the changes later.

    `lock_timer` stores the locks of hosted members, so their quiet queue needs no other timer. Raises ShareError."""
    log = share.log
    is_hosted = member_id in share.hosted.members
    if log.read_ms != now_ms:
        log.begin_reads(now_ms)
        if not is_hosted:
            share.timer.schedule(now_ms + _KEPT_MS)
    assert share.queue is not None
    try:
        acquired.read(share.queue, log.reader, spans, share.serve_soon, log.last, whole_batches)
    except DiskError as error:
        raise share.on_disk_error(error) from None
    if not is_hosted:
        return
    if acquired.count:
        share.lock_timer.schedule(log.last.monotonic_ms + reclaiming.STORE_AFTER_MS)
    if log.reader.kept or not acquired.count:
        share.timer.schedule(now_ms + _KEPT_MS)


def _fair_share(share: SharePartition, most: int, waiters: int) -> int:
    if share.queue is None:
        return most
    return min(most, share.queue.fair_share(share.partition.log.high_watermark, waiters))


def has_records(share: SharePartition, member_id: str, now_ms: int, risk_max: int = ISOLATED_AGAIN) -> bool:
    """Whether a member would find something to acquire. Raises ShareError.

    It makes a record ready for each watcher, so that a burst wakes them together."""
    most = min(len(share.watchers), _WATCHERS_AT_ONCE_MAX) or 1
    spans = choose(share, member_id, most, risk_max, now_ms)
    for span in spans:
        assert share.queue is not None
        share.queue.put_back(span.first, span.end)
    return bool(spans)


def choose(share: SharePartition, member_id: str, most: int, risk_max: int, now_ms: int) -> list[Span]:
    """Lock up to `most` records. If there are none, arrange that the waiters are woken. Raises ShareError."""
    queue = share.queue
    if not share.is_led:
        raise _not_led(share)
    if queue is None or share.pauses:
        return []
    if share.turn is not None and _is_turn_of_another(share, share.turn, member_id, now_ms):
        return []
    if not share.ports.lease.is_held():
        share.ports.wakeups.with_lease(share.serve_soon)
        return []
    view = share.log.refresh(share.serve_soon, now_ms)
    share.used_ms = now_ms
    share.empty_until_ms = 0
    if now_ms < share.ownership.from_ms:
        share.timer.schedule(share.ownership.from_ms)
        return []
    if (view.start_offset or share.settings.retention_ms) and _is_discarding_old(share, queue, view, now_ms):
        return []
    if share.settings.kind.spares_awaited:
        queue.is_awaited = bool(share.fetches or share.turn)
    unlock_ms = queue.next_unlock_ms
    try:
        spans = (share.ordering or queue).acquire(member_id, most, view, risk_max)
    except DiskError as error:
        raise share.on_disk_error(error) from None
    if queue.next_unlock_ms < unlock_ms:
        # No later than a hosted member's lock must be stored, so that the timer is not set twice.
        due_ms = min(queue.next_unlock_ms + UNLOCK_SLACK_MS, view.monotonic_ms + reclaiming.STORE_AFTER_MS)
        share.lock_timer.schedule(due_ms)
    if queue.open.archiving:
        share.dead_letters.write_soon(queue)
    if not spans:
        _on_nothing_found(share, queue, now_ms)
    elif now_ms > share.ownership.renew_ms and not share.check_at_once(now_ms):
        share.request_store(share)
    return spans


def _is_discarding_old(share: SharePartition, queue: ShareQueue, view: LogMoment, now_ms: int) -> bool:
    """Discard the records that the log has lost, or that are too old. True while that goes on. Raises ShareError."""
    if view.start_offset > queue.start_offset and share.follow_log_start(view):
        share.timer.schedule(now_ms)
        return True
    return share.settings.retention_ms > 0 and aging.holds_back(share, queue, view.wall_ms)


def _not_led(share: SharePartition) -> ShareError:
    return ShareError(share.error or ErrorCode.NOT_LEADER_OR_FOLLOWER)


def _on_nothing_found(share: SharePartition, queue: ShareQueue, now_ms: int) -> None:
    """Wait for the next record that is due, if there is one. Raises ShareError."""
    share.turn = None
    due_ms = queue.next_ms
    if queue.open.backing_off:
        due_ms = min(due_ms, queue.open.backing_off[0].due_ms)
    left_ms = due_ms - share.log.last.wall_ms
    if left_ms <= _NEAR_MS:
        share.timer.schedule(now_ms + max(left_ms, 1))
    elif due_ms < NEVER:
        share.ports.wakeups.at_wall_time(share.serve_soon, due_ms - _NEAR_MS)
    if now_ms >= share.ownership.asked_ms + _UNCONFIRMED_MS:
        share.write_soon()
    elif queue.has_progressed or queue.open.changed:
        share.timer.schedule(share.ownership.asked_ms + WRITE_WITHIN_MS)
    if share.log.index_error:
        raise ShareError(share.log.index_error, "The queue index cannot be built.")
    if not queue.is_refusing:
        share.empty_until_ms = now_ms + EMPTY_MS


def _await_delivery_bound(share: SharePartition, locked: list[Span]) -> None:
    """Put back records that lie beyond the stored delivery bound, and pause until a write has moved it."""
    assert share.queue is not None
    for span in locked:
        share.queue.put_back(span.first, span.end)
    share.queue.require_write()
    share.verify()


# -- the turn of a sleeping member, which waits with a watch instead of a fetch


def keep_turn(share: SharePartition, member_id: str, now_ms: int) -> None:
    """Let no other member acquire until this one has, because its watch has reached the head of `fetches`.

    Otherwise those who wait with a fetch would acquire every record before a sleeping member arrives."""
    turn_ms = _TURN_MS if is_node_bound(member_id) else _WORKER_TURN_MS
    share.turn = KeptTurn(member_id, now_ms + turn_ms, len(share.fetches))


def is_worker(share: SharePartition, member_id: str) -> bool:
    """Whether a member is a worker, and neither a subscription nor a Kafka client."""
    return member_id in share.hosted.members and not is_node_bound(member_id)


def pass_turn(share: SharePartition, member_id: str) -> None:
    """End the turn of a member whose fetch asks for no records, if it has one."""
    if share.turn is not None and share.turn.member_id == member_id:
        share.turn = None
        share.serve_soon()


def _overtake_worker(share: SharePartition, turn: KeptTurn, member_id: str) -> None:
    """End a worker's turn if a worker comes to acquire, and several records wait.

    Otherwise busy workers would find nothing beside a backlog, fall asleep, and then be served one at a time."""
    if share.queue is None or not (is_worker(share, member_id) and is_worker(share, turn.member_id)):
        return
    if share.queue.fair_share(share.partition.log.high_watermark, members=1) > 1:
        share.turn = None


def _is_turn_of_another(share: SharePartition, turn: KeptTurn, member_id: str, now_ms: int) -> bool:
    if now_ms >= turn.until_ms:
        share.turn = None
        return False
    if member_id == turn.member_id:
        return False
    share.timer.schedule(turn.until_ms)
    return True
