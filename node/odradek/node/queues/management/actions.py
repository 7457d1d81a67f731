"""Serves an operator's requests for one share partition: counts, a look at records, purge, redrive and cancel."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable
from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.leader.reader import BatchReader
from odradek.node.queues.leader.service import ShareService
from odradek.node.queues.leader.sweeping import selection_of, sweep_open
from odradek.node.queues.letters.stuck_letters import as_letter, redrive_stuck, remove_stuck, stuck_spans
from odradek.node.queues.management.cancelling import cancel
from odradek.node.queues.management.redrive import Redrive, drop_deleted_letters, read_letters, remove_letter
from odradek.node.queues.management.unbinding import count_changes, drop_unbound
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.open_records import ACQUIRED, ARCHIVING, BACKING_OFF, READY, REDRIVEN, Span
from odradek.node.queues.state.progress import recent_deaths
from odradek.node.queues.state.queue import LogMoment, ShareQueue
from odradek.node.queues.state.settings import share_settings
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    ManageSharePartitionRequest,
    ManageSharePartitionResponse,
    ShareAction,
    ShareCounts,
    ShareRecordState,
)
from odradek.proto.kafka.record_batch import Record, build_batch
from odradek.proto.queue_headers import LANES_PER_PRIORITY, MAX_TIME_MS, valid_queue_headers
from odradek.proto.routes import Bindings
from odradek.storage.disk.port import DiskError
from odradek.storage.log.retention import NEVER
from odradek.storage.log.upkeep import overdue_segments
from odradek.storage.queue.lanes import Backlog, Cursor
from odradek.storage.queue.marks import LIVE, marked

_PEEKED_MAX: Final = 1_000
_PEEKED_BYTES_MAX: Final = 4 * 1024 * 1024
_SPARE_OFFSETS: Final = 100
"""How many more offsets a peek looks at than it needs, because some may be markers or aborted."""
_EXPIRY_WAIT_S: Final = 0.3
"""How long a request waits for the expiry that it has begun. The rest goes on in the background."""
_SPARED_OFFSETS_MAX: Final = 1_000_000
"""A purge spares open transactions within so many offsets from the end, where it has to cancel record by record."""
_PURGED: Final[dict[int, tuple[int, ...]]] = {
    ShareRecordState.READY: (READY, REDRIVEN),
    ShareRecordState.BACKING_OFF: (BACKING_OFF,),
    ShareRecordState.DEAD: (ARCHIVING,),
}

Entry = ManageSharePartitionResponse.Entry


async def manage(shares: ShareService, request: ManageSharePartitionRequest) -> ManageSharePartitionResponse:
    """Load the share partition if necessary, and carry out the request. Raises ShareError."""
    key = request.topic_id, request.partition
    for _ in range(2):  # the state in memory may turn out to be from before a reset
        share = await slices.run(shares.find(request.group_id, key))
        if (error := await share.stored().wait()) is not ErrorCode.NOT_LEADER_OR_FOLLOWER:
            break
    queue = share.queue
    if error or queue is None:
        raise ShareError(error or ErrorCode.NOT_LEADER_OR_FOLLOWER)
    try:
        response = await _carry_out(share, queue, request)
    except DiskError as failure:
        raise ShareError(share.partition.log.log_dir.on_error(failure), str(failure)) from None
    error = await share.stored().wait() if queue.is_changed else ErrorCode.NONE
    if error or share.queue is not queue:
        raise ShareError(error or ErrorCode.NOT_LEADER_OR_FOLLOWER)
    return response


async def _carry_out(
    share: SharePartition, queue: ShareQueue, request: ManageSharePartitionRequest
) -> ManageSharePartitionResponse:
    response, letters = ManageSharePartitionResponse(), share.dead_letters
    if (index := share.partition.log.queue) is not None:
        share.log.index_error = await slices.run(index.catch_up())
    if request.action == ShareAction.DESCRIBE:
        if not letters.lock.locked():
            async with letters.lock:
                await drop_deleted_letters(share, queue)
        response.counts = await _count(share, queue, is_for_amqp=request.is_use)
        response.counts.problem = (letters.problem if queue.open.archiving else "") or _problem(share, queue)
        _add_times(queue, response.counts)
        if queue.settings.is_queue and (response.counts.lag or response.counts.dead or share.log.index_error):
            response.counts.held_bytes = await slices.run(_held_bytes(share, queue, response.counts))
        return response
    if request.action == ShareAction.COUNT_UNBOUND:
        view, bindings = await slices.run(_view(share, queue)), Bindings(map(str.encode, request.patterns))
        response.unbound, response.added = await slices.run(count_changes(queue, view, bindings))
        return response
    if request.action == ShareAction.DROP_UNBOUND:
        if await share.ports.router.catch_up():
            share.configure(share_settings(share.ports.config(), share.ports.image(), share.group_id))
            await slices.run(drop_unbound(queue, await slices.run(_view(share, queue))))
        return response
    if request.action == ShareAction.CANCEL_ONE:
        await slices.run(cancel(share, queue, await slices.run(_view(share, queue)), request.offset))
        return ManageSharePartitionResponse(changed=1)
    async with letters.lock:
        await drop_deleted_letters(share, queue)
        if request.action == ShareAction.REDRIVE and letters.to_exchange.stuck:
            response = await slices.run(redrive_stuck(share, queue, request.limit))
        elif request.action == ShareAction.REDRIVE:
            response = await Redrive(share, queue, request).run()
        elif request.action in (ShareAction.REDRIVE_ONE, ShareAction.DROP_ONE):
            redrives = request.action == ShareAction.REDRIVE_ONE
            if not remove_stuck(share, queue, request.offset, redrives=redrives):
                await remove_letter(share, queue, request.offset, redrives=redrives, copies=request.copies)
            response.changed = 1
        elif request.action == ShareAction.PURGE:
            response.changed = await slices.run(_purge(share, queue, request.states))
        else:
            for state in request.states:
                await _peek(share, queue, state, min(request.limit, _PEEKED_MAX), response.entries)
    return response


def _add_times(queue: ShareQueue, counts: ShareCounts) -> None:
    """Say when messages last failed, expired or were lost.

    Failures and expiries are left out once an operator has redriven or purged all of their dead letters."""
    counts.last_loss_ms = queue.progress.last_loss_ms
    if counts.dead or counts.archiving or not queue.settings.dead_letter_topic:
        counts.last_failure_ms = queue.progress.last_failure_ms
        counts.last_expiry_ms = queue.progress.last_expiry_ms


def _held_bytes(share: SharePartition, queue: ShareQueue, counts: ShareCounts) -> Steps[int]:
    """Return the bytes that the queue keeps beyond the retention.

    Every dead message stays a little longer, so one counts only if it already held the log when it died."""
    log, now_ms = share.partition.log, share.ports.wall_ms()
    old, retention_ms = (yield from overdue_segments(log, now_ms)), log.config.retention_ms
    start = counts.start_offset if counts.lag or share.log.index_error else NEVER
    for place in queue.progress.letters:
        for offset, died_ms in recent_deaths(place, retention_ms, now_ms):
            its = next((one for one in old if one.end_offset > offset), None)
            if its is not None and its.is_overdue(retention_ms, died_ms):
                start = min(start, offset)
    return sum(one.size for one in old if one.end_offset > start)


def _problem(share: SharePartition, queue: ShareQueue) -> str:
    partition, index = share.partition, share.partition.log.queue
    if index is not None and share.log.index_error is ErrorCode.CORRUPT_MESSAGE:
        return (
            f"{partition} is damaged at offset {index.end_offset}, and later messages are neither delivered nor"
            " counted until another replica leads, or `odradek topic trim-prefix` removes the damage"
        )
    if share.log.index_error:
        return f"the index of {share.partition} ends early: {share.log.index_error.name}"
    if share.partition.log.queue is None and queue.topic in queue.settings.bindings:
        return f"bindings have no effect until {queue.topic} has odradek.queue.enable=true"
    return ""


def _view(share: SharePartition, queue: ShareQueue) -> Steps[LogMoment]:
    """Return the log up to the high watermark, after the queue has caught up with its start and with the time."""
    while share.queue is queue:
        view, end, waiting = share.view(), share.partition.replica.high_watermark, queue.open.backing_off
        if queue.settings.passes_failing:  # only a fetch ends those back-offs
            waiting = []
        else:
            queue.end_backoffs(view.wall_ms)
        if not (share.follow_log_start(view) or (waiting and waiting[0].due_ms <= view.wall_ms)):
            return view._replace(
                end_offset=end if view.queue_index is None else min(end, view.queue_index.end_offset)
            )
        yield
    raise ShareError(ErrorCode.NOT_LEADER_OR_FOLLOWER)


def _backlog(
    share: SharePartition, queue: ShareQueue, view: LogMoment, *, with_age: bool = False
) -> Steps[Backlog]:
    """Count the records that are not taken."""
    if view.queue_index is not None:
        return (yield from share.sweeper.count(queue, view, share.report_loss, with_age=with_age))
    count = max(view.end_offset - queue.progress.first_offset, 0)
    return Backlog(count, 0, count, queue.progress.first_offset if count else -1, -1, -1)


async def _count(
    share: SharePartition, queue: ShareQueue, *, is_for_amqp: bool, expires: bool = True
) -> ShareCounts:
    """Expire what is overdue, and count. Overdue records that this does not get to count as archiving.

    Each `basic.get` of AMQP counts, and then waits for a ready record. So its count leaves out the records behind an
    open transaction, and the age of the oldest, which would take most of its time."""
    with_age = not is_for_amqp
    view, progress, open_records = await slices.run(_view(share, queue)), queue.progress, queue.open
    decided, expired_before = share.sweeper.decided_end(queue, view), progress.expired
    if is_for_amqp:
        view = view._replace(end_offset=decided)
    if expires and view.queue_index is not None:
        await slices.run(sweep_open(queue, view.queue_index, decided, view.wall_ms))
    states, waiting = list(open_records.counts), open_records.backing_off
    if queue.settings.passes_failing:
        due = queue.failing.count_due(view.wall_ms)
        states[READY] += due
        states[BACKING_OFF] -= due
    dead, expired = sum(place.count for place in progress.letters), progress.expired
    first_open = open_records.spans[0].first if open_records.spans else -1
    first_ready = min((spans[0].first for spans in _ready(queue)), default=-1)
    backoff_ms, taken_end = waiting[0].due_ms if waiting else -1, progress.first_offset
    backlog = await slices.run(_backlog(share, queue, view, with_age=with_age))
    overdue = range(backlog.overdue_offsets.start, min(backlog.overdue_offsets.stop, decided))
    if expires and share.queue is queue and (overdue or expired > expired_before):
        letters = share.dead_letters
        letters.write_soon(queue)
        task = share.sweeper.expire(queue, overdue, view.wall_ms, letters, lambda: share.queue is queue)
        if task is not None and (await asyncio.wait([task], timeout=_EXPIRY_WAIT_S))[0]:
            return await _count(share, queue, is_for_amqp=is_for_amqp, expires=False)
    if view.queue_index is None:
        first_ready = _least(first_ready, backlog.first_offset)
    ready_ms = -1
    if with_age and first_ready >= share.partition.replica.offsets.log_start:
        async for _, record, arrival_ms in _records(share, [Span(first_ready, view.end_offset, 0)], 1):
            due_ms = valid_queue_headers(record.headers).due_ms(arrival_ms)
            ready_ms = max(due_ms or -1, arrival_ms)
    return ShareCounts(
        start_offset=_least(first_open, backlog.first_offset, max(decided, taken_end)),
        ready=states[READY] + states[REDRIVEN] + backlog.ready,
        acquired=states[ACQUIRED],
        backing_off=states[BACKING_OFF],
        delayed=backlog.delayed,
        archiving=states[ARCHIVING] + backlog.overdue,
        dead=dead,
        expired=expired,
        discarded=progress.discarded,
        lost=progress.lost_open + progress.lost_untaken,
        oldest_ready_ms=_least(min(ready_ms, view.wall_ms), backlog.oldest_ready_ms),
        next_due_ms=_least(backoff_ms, backlog.next_due_ms),
    )


def _ready(queue: ShareQueue) -> list[list[Span]]:
    return [*queue.open.ready.values(), *queue.open.redriven.values()]


def _least(*values: int) -> int:
    """Return the least value that is not -1, or else -1."""
    return min((value for value in values if value >= 0), default=-1)


def _purge(share: SharePartition, queue: ShareQueue, states: list[int]) -> Steps[int]:
    if (ShareRecordState.READY in states) != (ShareRecordState.DELAYED in states):
        raise ShareError(ErrorCode.INVALID_REQUEST, "Ready and delayed records can only be purged together.")
    share.pauses += 1
    try:
        view, count = (yield from _view(share, queue)), 0
        if ShareRecordState.READY in states:
            if share.log.index_error not in (ErrorCode.NONE, ErrorCode.CORRUPT_MESSAGE):
                raise ShareError(share.log.index_error, _problem(share, queue))
            taken = max([queue.progress.first_offset, *(one.offset for one in queue.cursors.values())])
            replica = share.partition.replica
            # An index that ends at a damaged batch never gets further.
            inherited = 0 if share.log.index_error else replica.epoch_start_offset
            if replica.is_catching_up or view.end_offset < max(taken, inherited):
                raise ShareError(ErrorCode.LEADER_NOT_AVAILABLE, "The new leader is catching up.")
            decided = share.sweeper.decided_end(queue, view)
            backlog = yield from _backlog(share, queue, view)
            count += backlog.ready + backlog.delayed
            yield from _skip_untaken(queue, view, max(taken, decided))
            for place in queue.progress.letters:  # or one dead message would keep all that is purged on disk
                place.deaths, queue.has_progressed = [], True
        purged = {one for state in states for one in _PURGED.get(state, ())}
        for span in reversed(queue.open.spans.copy()):
            if span.state in purged and queue.open.overlapping(span.first, span.end) == [span]:
                count += span.end - span.first
                queue.open.remove(span)
            yield
    finally:
        share.resume()
    if ShareRecordState.DEAD in states:
        count += sum(place.count for place in queue.progress.letters)
        queue.progress.letters, queue.has_progressed = [], True
    return count


def _skip_untaken(queue: ShareQueue, view: LogMoment, decided: int) -> Steps[None]:
    """Finish the untaken records, but for those of open transactions, which are no messages yet."""
    index, end = view.queue_index, view.end_offset
    at = max(end if index is None else decided, end - _SPARED_OFFSETS_MAX, queue.progress.first_offset)
    queue.skip_to(at)
    while index is not None and at < end:
        marks = yield from index.marks(at, end, 0, True, queue.skipped)
        for live in marked(marks, at, LIVE):
            for offset in range(*live):
                queue.skipped.cancel(offset)
        at += len(marks)
        yield


async def _peek(
    share: SharePartition, queue: ShareQueue, state: int, limit: int, entries: list[Entry]
) -> None:
    """Add records of one state to `entries`, until these are `limit` or large."""

    def add(record: Record, deliveries: int = 0, due_ms: int = 0, member_id: str = "") -> bool:
        if len(entries) >= limit or sum(len(one.batch) for one in entries) > _PEEKED_BYTES_MAX:
            return False
        batch = bytes(build_batch([record]))
        entries.append(Entry(batch=batch, deliveries=deliveries, due_ms=due_ms or -1, member_id=member_id))
        return True

    if state == ShareRecordState.DEAD:
        for place in list(queue.progress.letters):
            async for letters, _ in read_letters(share, place, place.end):
                for _, letter in letters:
                    if not add(letter):
                        return
                    entries[-1].letter_topic_id = place.topic_id
        async for span, record, _ in _records(share, stuck_spans(share, queue, limit), limit):
            if not add(as_letter(record, span)):
                return
        return
    view = await slices.run(_view(share, queue))
    spans = await slices.run(_spans_to_peek(queue, view, state, limit + _SPARE_OFFSETS))
    async for span, record, arrival_ms in _records(share, spans, limit):
        due_ms = span.due_ms or valid_queue_headers(record.headers).due_ms(arrival_ms)
        if not add(record, span.deliveries, due_ms, span.member_id if span.state == ACQUIRED else ""):
            return


def _spans_to_peek(queue: ShareQueue, view: LogMoment, state: int, most: int) -> Steps[list[Span]]:
    """Return the open spans of a state, and spans that are not part of the queue for the first untaken records."""
    index, first, end = view.queue_index, queue.progress.first_offset, view.end_offset
    if state == ShareRecordState.BACKING_OFF:
        return queue.open.backing_off[:most]
    if state == ShareRecordState.ACQUIRED:
        return sorted(queue.open.acquired, key=lambda span: span.first)[:most]
    is_ready = state == ShareRecordState.READY
    spans = [span for ready in _ready(queue) for span in ready[:most]] if is_ready else []
    if index is None:
        spans += [Span(first, end, 0)] if is_ready else []
        return spans
    for lane in list(index.lanes):
        cursor, now_ms, left, next_ms = queue.cursors[lane], view.wall_ms, most, 0
        if not is_ready:  # a cursor that has taken all that is due, at the end of time
            cursor, now_ms = Cursor(end, max(now_ms, cursor.due_ms), NEVER), MAX_TIME_MS
        while left > 0 and next_ms == 0:
            taken = index.take(lane, cursor, first, end, now_ms, most, selection_of(queue).bindings)
            for at, stop, due_ms in taken.ranges:
                while at < stop and not due_ms:
                    marks = yield from index.marks(
                        at, stop, view.wall_ms, queue.settings.reads_committed, queue.skipped
                    )
                    spans += [Span(*live, lane) for live in marked(marks, at, LIVE)]
                    at, left = at + len(marks), left - marks.count(LIVE)
                    yield
            cursor, next_ms = taken.cursor, NEVER if taken.cursor == cursor else taken.next_ms
            yield
    return sorted(spans, key=lambda span: (-(span.lane // LANES_PER_PRIORITY), span.first if is_ready else 0))


async def _records(
    share: SharePartition, spans: Iterable[Span], most: int
) -> AsyncIterator[tuple[Span, Record, int]]:
    """Yield up to `most` deliverable records of these spans, each with its span and arrival. Damage ends a span."""
    reader, offsets = (
        BatchReader(share.partition, share.settings.reads_committed),
        share.partition.replica.offsets,
    )
    spare = _SPARE_OFFSETS
    for span in spans:
        for offset in range(max(span.first, offsets.log_start), min(span.end, offsets.high_watermark)):
            if most <= 0 or spare <= 0:
                return
            try:
                record = (await reader.records_at(offset))[0].get(offset)
            except ShareError as failure:
                if failure.error is not ErrorCode.CORRUPT_MESSAGE:
                    raise
                break
            if record is None:
                spare -= 1
            else:
                most -= 1
                yield span, record, reader.arrival_of(record)
