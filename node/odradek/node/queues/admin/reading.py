"""Reads a share partition for an operator: its log, and the records that wait in it."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable
from typing import Final, NamedTuple

from odradek.common.slices import Steps
from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.leader.aging import expire_old
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.leader.reader import BatchReader
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.open_records import Span
from odradek.node.queues.state.queue import LogMoment, ShareQueue
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import Record
from odradek.storage.queue.lanes import Backlog

SPARE_OFFSETS: Final = 100
"""How many more offsets are read than records are needed, because some may be markers or aborted."""


class SeenRecord(NamedTuple):
    """A deliverable record, with its span and the time from which its delay and its age count."""

    span: Span
    record: Record
    arrival_ms: int


def current_view(share: SharePartition, queue: ShareQueue) -> Steps[LogMoment]:
    """Return the log up to the high watermark, after the queue has caught up with its start and with the time."""
    if share.settings.retention_ms:
        yield from expire_old(share, queue)
    while share.queue is queue:
        view = share.view()
        has_more_due = end_due_backoffs(queue, view.wall_ms)
        if not (share.follow_log_start(view) or has_more_due):
            end = share.partition.replica.high_watermark
            if view.queue_index is not None:
                end = min(end, view.queue_index.end_offset)
            return view._replace(end_offset=end)
        yield
    raise ShareError(ErrorCode.NOT_LEADER_OR_FOLLOWER)


def require_whole_log(share: SharePartition, queue: ShareQueue, view: LogMoment) -> None:
    """Raise ShareError if a view may lack confirmed messages, as on a new leader."""
    index_error = share.log.index_error
    if index_error not in (ErrorCode.NONE, ErrorCode.CORRUPT_MESSAGE):
        raise ShareError(index_error, log_problem(share, queue))
    replica = share.partition.replica
    inherited = 0 if index_error else replica.epoch_start_offset  # an index never passes a damaged batch
    if replica.is_catching_up or view.end_offset < max(queue.taken_end, inherited):
        raise ShareError(ErrorCode.LEADER_NOT_AVAILABLE, "The new leader is catching up.")


def end_due_backoffs(queue: ShareQueue, now_ms: int) -> bool:
    """End some back-offs whose time has come, and return whether more are left."""
    if queue.settings.passes_failing:  # only a fetch ends those
        return False
    queue.end_backoffs(now_ms)
    return bool(queue.open.backing_off) and queue.open.backing_off[0].due_ms <= now_ms


def count_untaken(
    share: SharePartition, queue: ShareQueue, view: LogMoment, *, with_age: bool = False
) -> Steps[Backlog]:
    """Count the records that no cursor has passed. Without a queue index, each counts as a ready message."""
    if view.queue_index is not None:
        return (yield from share.sweeper.count(queue, view, share.report_loss, with_age=with_age))
    return backlog_without_index(queue, view)


def backlog_without_index(queue: ShareQueue, view: LogMoment) -> Backlog:
    count = max(view.end_offset - queue.progress.first_offset, 0)
    first_offset = queue.progress.first_offset if count else -1
    return Backlog(
        ready=count, delayed=0, untaken=count, first_offset=first_offset, oldest_ready_ms=-1, next_due_ms=-1
    )


def ready_by_lane(queue: ShareQueue) -> list[list[Span]]:
    """Return lists of the ready spans, each in the order of its offsets. The blocked ones have a list of their own."""
    records = queue.open
    lists = [*records.ready.values(), *records.redriven.values()]
    if records.blocked:
        lists.append([span for span in records.spans if span.is_blocked])
    return lists


async def read_records(
    partition: LocalPartition, queue: ShareQueue, spans: Iterable[Span], most: int
) -> AsyncIterator[SeenRecord]:
    """Yield up to `most` deliverable records of these spans. Damage ends a span."""
    reader = BatchReader(partition, queue.settings.reads_committed)
    offsets = partition.replica.offsets
    spare = SPARE_OFFSETS
    for span in spans:
        for offset in range(max(span.first, offsets.log_start), min(span.end, offsets.high_watermark)):
            if most <= 0 or spare <= 0:
                return
            try:
                records = await reader.records_at(offset)
            except ShareError as failure:
                if failure.error is not ErrorCode.CORRUPT_MESSAGE:
                    raise
                break
            if offset in records:
                most -= 1
                yield SeenRecord(span, records[offset], reader.arrival_of(records[offset]))
            else:
                spare -= 1


def log_problem(share: SharePartition, queue: ShareQueue) -> str:
    """Return what keeps the queue from working on its log as it should, or ""."""
    partition = share.partition
    index = partition.log.queue
    error = share.log.index_error
    if index is not None and error is ErrorCode.CORRUPT_MESSAGE:
        return (
            f"{partition} is damaged at offset {index.end_offset}, and later messages are neither delivered nor"
            " counted until another replica leads, or `odradek topic trim-prefix` removes the damage"
        )
    if error:
        return f"the index of {partition} ends early: {error.name}"
    if index is None and queue.topic in queue.settings.bindings:
        return f"bindings have no effect until {queue.topic} has odradek.queue.enable=true"
    return ""
