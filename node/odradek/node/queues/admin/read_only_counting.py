"""Counts many share partitions on their leader, for listings and the metrics (`catalog/leader_counts`).

A read-only count gives the same `ShareCounts` as `counting`, but it expires nothing, stores nothing, and loads no share
partition. It reads the queue in memory, or a copy of the state that the coordinator has sent. Most queues need no copy
(`plain_count`), and an idle partition is counted only once (`count_cache`).

Wherever `counting` would first change the queue, or knows more, this count gives up and leaves the partition to it.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.metadata.image import MetadataImage, TopicImage
from odradek.node.metadata.node_bound import has_ended_with_node
from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.admin.count_cache import CountCache, CountInputs
from odradek.node.queues.admin.counting import add_age, first_open_ready, held_bytes
from odradek.node.queues.admin.plain_count import count_plain, count_without_log
from odradek.node.queues.admin.reading import backlog_without_index, end_due_backoffs
from odradek.node.queues.leader.loading import fit_to_log, restore_queue
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.leader.ports import SharePorts
from odradek.node.queues.leader.service import ShareService
from odradek.node.queues.limits.rule import Amount
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.counts import SPANS_AT_ONCE_MAX, add_report, add_untaken, count_open, least
from odradek.node.queues.state.open_records import ACQUIRED
from odradek.node.queues.state.progress import DeadLetterRange
from odradek.node.queues.state.queue import LogMoment, ShareQueue
from odradek.node.queues.state.settings import ShareSettings, share_settings
from odradek.node.queues.state.sweeps import selection_of
from odradek.proto.kafka.codec import DecodeError
from odradek.proto.kafka.messages.between_nodes import (
    CountQueuesRequest,
    CountQueuesResponse,
    ShareCounts,
    SharePartitionUpdate,
)
from odradek.storage.disk.port import DiskError
from odradek.storage.log.retention import NEVER
from odradek.storage.manager.log_dirs import LogDirs
from odradek.storage.partition.timestamps import first_arrival_after
from odradek.storage.queue.lanes import Backlog, QueueSelection

_WORK_S: Final = 0.7
"""After so long the response leaves with the counts so far, so that a busy broker is not taken for a silent one."""
_UNKNOWN: Final = CountQueuesResponse.PartitionCount(is_known=False)


class _Counted(NamedTuple):
    """The counts of a queue, which lack only the age of its open records and the bytes that it holds."""

    counts: ShareCounts
    queue: ShareQueue
    view: LogMoment
    first_ready: int
    backlog: Backlog
    until_ms: int
    """Before this wall time, only a change of the queue or of its log changes them."""


class _Fresh(NamedTuple):
    """The counts of a queue, which lack only the bytes that it holds, and the wall times at which they are right."""

    counts: ShareCounts
    times_ms: range
    dead_letters: list[DeadLetterRange]


async def count_partitions(
    shares: ShareService, log_dirs: LogDirs, cache: CountCache, request: CountQueuesRequest
) -> CountQueuesResponse:
    """Serve CountQueues. A partition that alone takes too long is left to `counting`."""
    partition_counts = []
    clock = slices.clock_of(asyncio.get_running_loop())
    pause_at_s = clock() + slices.FIRST_SLICE_S
    with suppress(TimeoutError):
        async with asyncio.timeout(_WORK_S):
            for one in request.partitions:
                counts = None
                if request.needs_only_totals:
                    counts = count_without_log(shares.ports, log_dirs, one.group_id, one.state)
                if counts is None:
                    counts = await count_read_only(shares, cache, one.group_id, one.state)
                partition_counts.append(
                    _UNKNOWN if counts is None else CountQueuesResponse.PartitionCount(counts=counts)
                )
                if clock() >= pause_at_s:  # short counts make no pause themselves
                    await asyncio.sleep(0)
                    pause_at_s = clock() + slices.FIRST_SLICE_S
    return CountQueuesResponse(partition_counts=partition_counts or [_UNKNOWN])


async def count_read_only(
    shares: ShareService, cache: CountCache, group_id: str, state: SharePartitionUpdate
) -> ShareCounts | None:
    """Return the counts of the share partition that has this stored state, or None if `counting` is needed."""
    topic = shares.ports.image().topics_by_id.get(state.topic_id)
    if topic is None:
        return None
    partition = await slices.run_if_long(_countable_partition(shares.ports, topic, state.partition))
    if partition is None or partition.replica.leader_epoch < state.leader_epoch:
        return None
    try:
        return await _count_partition(shares, cache, group_id, state, partition)
    except DiskError as failure:
        partition.log.log_dir.on_error(failure)
    except (ShareError, DecodeError):
        pass  # `counting` reports it
    return None


async def _count_partition(
    shares: ShareService,
    cache: CountCache,
    group_id: str,
    state: SharePartitionUpdate,
    partition: LocalPartition,
) -> ShareCounts | None:
    """Raises ShareError, DecodeError and DiskError."""
    ports = shares.ports
    share = shares.loaded(group_id, (state.topic_id, state.partition))
    if share is not None and (share.queue is None or share.ownership.owner != state.owner):
        return None  # it is being loaded, or was reset
    log = partition.log
    now_ms = ports.wall_ms()
    settings = share_settings(ports.config(), ports.image(), group_id)
    inputs = _inputs_of(ports, partition, share, state, settings)
    counts = None if inputs is None else cache.get(group_id, inputs, now_ms)
    if counts is None:
        fresh = await _count_anew(ports, group_id, state, partition, share, settings)
        if fresh is None:
            return None
        counts, times_ms, dead_letters = fresh
        # Dead letters are in other logs.
        if (
            inputs is not None
            and not dead_letters
            and inputs == _inputs_of(ports, partition, share, state, settings)
        ):
            cache.add(group_id, inputs, times_ms, counts)
    counts.end_offset = log.offsets.high_watermark
    has_retention = log.config.retention_ms >= 0 or log.config.size_waits_for_queues
    if has_retention and settings.is_queue and counts.lag:
        counts.held_bytes = await slices.run_if_long(held_bytes(log, counts, now_ms))
    else:
        counts.held_bytes = 0  # cached counts may be from a time with a retention
    return counts


def _inputs_of(
    ports: SharePorts,
    partition: LocalPartition,
    share: SharePartition | None,
    state: SharePartitionUpdate,
    settings: ShareSettings,
) -> CountInputs | None:
    """Return what a cached count would depend on, or None if the count must not be cached.

    A loaded queue may differ from its stored state or from these settings. And a log may lose unfinished records while
    its offsets stay. That is so in a compacted topic, and for a group that is no queue, because `upkeep/compaction`
    waits only for queues."""
    log = partition.log
    if log.config.is_compacted or not settings.is_queue:
        return None
    if share is not None:
        queue = share.queue
        if queue is None or queue.open.spans or queue.is_changed or share.length is not None:
            return None
        if share.ownership.version != state.version or queue.settings != settings:
            return None
    limit = settings.length_limit
    offsets = log.offsets
    return CountInputs(
        settings=settings,
        limit_part=None if limit is None else limit.part_in(ports.image()),
        state=state,
        leader_epoch=partition.replica.leader_epoch,
        has_index=log.queue is not None,
        log_start=offsets.log_start,
        last_stable=offsets.last_stable,
        high_watermark=offsets.high_watermark,
    )


async def _count_anew(
    ports: SharePorts,
    group_id: str,
    state: SharePartitionUpdate,
    partition: LocalPartition,
    share: SharePartition | None,
    settings: ShareSettings,
) -> _Fresh | None:
    """Raises ShareError, DecodeError and DiskError."""
    if share is None:
        plain = await slices.run_if_long(count_plain(partition, state, settings))
        if plain is not None:
            return _Fresh(plain, times_ms=range(NEVER), dead_letters=[])
    counted = await slices.run(_count(ports, group_id, state, partition, share, settings))
    if counted is None:
        return None
    queue = counted.queue
    await add_age(counted.counts, partition, queue, counted.view, counted.first_ready, counted.backlog)
    return _Fresh(counted.counts, range(counted.view.wall_ms, counted.until_ms), queue.progress.dead_letters)


def _count(
    ports: SharePorts,
    group_id: str,
    state: SharePartitionUpdate,
    partition: LocalPartition,
    share: SharePartition | None,
    settings: ShareSettings,
) -> Steps[_Counted | None]:
    """Count the queue of a `share`, or else a copy with these settings. Raises ShareError and DiskError."""
    if share is None:
        queue = yield from _copy_of(ports, group_id, partition, state, settings)
    elif share.queue is not None:
        queue = share.queue
    else:
        return None
    # A copy has changed if its consumers are gone. And locks expire only in a queue that is loaded.
    if share is None and (queue.is_changed or queue.open.acquired):
        return None
    if (yield from _may_have_lost_dead_letters(ports, queue)):
        return None
    if share is not None and share.length is not None:
        yield from share.length.checked()
    log = partition.log
    end = partition.replica.high_watermark
    index = log.queue
    if index is not None and index.end_offset < end and (yield from index.catch_up()):
        return None
    view = LogMoment(log.offsets.log_start, end, index, ports.wall_ms(), 0)
    if _has_open_work(queue, view):
        return None
    end_due_backoffs(queue, view.wall_ms)
    decided = min(end, log.offsets.last_stable) if queue.settings.reads_committed else end
    next_offset = max(decided, queue.progress.first_offset)
    counts = count_open(queue, view.wall_ms)
    first_ready = first_open_ready(queue)
    backlog = yield from _count_untaken(partition, queue, view)
    if backlog is None:
        return None
    add_untaken(counts, backlog, next_offset)
    add_report(counts, queue, index)
    aged_ms = yield from _aged_ms(partition, queue, counts, view.wall_ms)
    is_full = _is_full(ports.image(), queue, share, counts.ready)
    if is_full is None or aged_ms <= view.wall_ms or (share is not None and share.queue is not queue):
        return None
    counts.is_full = is_full
    until_ms = min(aged_ms, _next_change_ms(counts, view))
    return _Counted(counts, queue, view, first_ready, backlog, until_ms)


def _next_change_ms(counts: ShareCounts, view: LogMoment) -> int:
    """Return a time before which no unfinished message becomes due or expires."""
    runs = () if view.queue_index is None or not counts.lag else view.queue_index.runs
    expiries = [run.first_expiry_ms for run in runs if run.end > counts.start_offset]
    return least(NEVER, counts.next_due_ms, *expiries)


def _has_open_work(queue: ShareQueue, view: LogMoment) -> bool:
    """Whether open records are many, wait for their dead letters, or may be lost, expired or no messages."""
    records = queue.open
    spans = records.spans
    if queue.taken_end > view.end_offset:
        return True
    if not spans:
        return False
    if len(spans) > SPANS_AT_ONCE_MAX or records.archiving or spans[0].first < view.start_offset:
        return True
    index = view.queue_index
    if index is None or records.counts[ACQUIRED] == sum(records.counts):
        return False
    return not index.are_all_ready(spans[0].first, spans[-1].end, view.wall_ms)


def _may_have_lost_dead_letters(ports: SharePorts, queue: ShareQueue) -> Steps[bool]:
    """Whether no replica on this broker shows that the dead-letter topic still has all the queue's dead letters."""
    for dead_range in queue.progress.dead_letters:
        topic = ports.image().topics_by_id.get(dead_range.topic_id)
        if topic is None:
            return True
        replica = ports.replicas.get(topic.name, dead_range.partition)
        if replica is None and topic.partitions[dead_range.partition].leader == ports.replicas.node_id:
            replica = yield from _countable_partition(ports, topic, dead_range.partition)
        if replica is None or replica.log.is_offline or replica.log.offsets.log_start > dead_range.first:
            return True
    return False


def _count_untaken(partition: LocalPartition, queue: ShareQueue, view: LogMoment) -> Steps[Backlog | None]:
    """Return None if some have expired or have left the log, or if bindings lack their index. Raises DiskError."""
    progress = queue.progress
    if view.queue_index is None:
        has_problem = progress.first_offset < view.start_offset or queue.topic in queue.settings.bindings
        return None if has_problem else backlog_without_index(queue, view)
    expected = view.end_offset - progress.passed
    selection = _selection_in_log(queue, partition)
    backlog = yield from view.queue_index.backlog(selection, view.end_offset, view.wall_ms)
    return None if backlog.overdue or backlog.untaken < expected else backlog


def _is_full(
    image: MetadataImage, queue: ShareQueue, share: SharePartition | None, ready: int
) -> bool | None:
    """Return None for a copy if that depends on the sizes of its messages, or if it has some to drop."""
    if share is not None:
        return share.length is not None and share.length.is_full
    limit = queue.settings.length_limit
    if limit is None or queue.topic not in limit.topics:
        return False
    most = limit.part_in(image)
    if (ready and limit.counts_sizes) or (limit.drops_head and ready > most.messages):
        return None
    return Amount(ready).reaches(most)


def _aged_ms(partition: LocalPartition, queue: ShareQueue, counts: ShareCounts, now_ms: int) -> Steps[int]:
    """Return when the oldest message outlives the queue's `retention_ms`. That is 0 if it has."""
    retention_ms = queue.settings.retention_ms
    if not (retention_ms and counts.lag):
        return NEVER
    recent = yield from first_arrival_after(partition.log, counts.start_offset, now_ms - retention_ms)
    return 0 if recent.offset > counts.start_offset else recent.arrival_ms + retention_ms


def _countable_partition(ports: SharePorts, topic: TopicImage, index: int) -> Steps[LocalPartition | None]:
    """Load the log of a partition, and return it if this broker leads it, knows its end and has all of it."""
    yield from ports.replicas.prepare(topic.name, index)
    partition = ports.replicas.find(topic.name, index)
    if not isinstance(partition, LocalPartition) or partition.topic_id != topic.topic_id:
        return None
    if partition.log.is_offline or partition.log.config.restore_id or partition.replica.is_catching_up:
        return None
    return None if partition.log.config.remote_storage_enable else partition


def _copy_of(
    ports: SharePorts,
    group_id: str,
    partition: LocalPartition,
    state: SharePartitionUpdate,
    settings: ShareSettings,
) -> Steps[ShareQueue]:
    """Return a queue as a load would find it. Raises ShareError."""
    queue = yield from restore_queue(ports, group_id, partition, settings, state)
    fit_to_log(queue, partition)
    if queue.open.acquired:
        queue.release_gone(partial(has_ended_with_node, ports.image()), ports.wall_ms())
    return queue


def _selection_in_log(queue: ShareQueue, partition: LocalPartition) -> QueueSelection:
    """Return what a queue has yet to take of the records that its log still has."""
    selection = selection_of(queue)
    log_start = partition.log.offsets.log_start
    return selection if log_start <= selection.first_offset else selection._replace(first_offset=log_start)
