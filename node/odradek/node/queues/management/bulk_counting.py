"""Counts many declared queues on their leader, for a listing (`catalog/census`).

It only looks, unlike `counting`: it expires nothing, stores nothing and loads no share partition. For a queue that is
not loaded, it reads the state from the coordinator, counts a copy, and drops that.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.metadata.node_bound import has_ended_with_node
from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.leader.loading import fit_to_log, restore_queue
from odradek.node.queues.leader.ports import SharePorts
from odradek.node.queues.leader.service import ShareService
from odradek.node.queues.leader.sweeping import selection_of
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.open_records import ACQUIRED, BACKING_OFF, READY, REDRIVEN
from odradek.node.queues.state.queue import ShareQueue
from odradek.node.queues.state.settings import share_settings
from odradek.node.requests.router import after
from odradek.proto.kafka.messages.between_nodes import (
    CountQueuesRequest,
    CountQueuesResponse,
    ReadShareGroupsRequest,
    SharePartitionUpdate,
)
from odradek.storage.disk.port import DiskError

_QueueCount = CountQueuesResponse.QueueCount

_STATES_S: Final = 0.5
"""How long the coordinators have to answer."""
_WORK_S: Final = 0.7
"""After so long the response leaves with the counts so far, so that a busy broker is not taken for a silent one."""
_UNKNOWN: Final = _QueueCount(is_known=False)


@dataclass(slots=True)
class _AskedQueue:
    """One queue of a request. At most one of the last two fields is set."""

    topic_id: bytes
    name: str
    """That of its topic and its group. Empty if this broker knows no such topic."""
    loaded: ShareQueue | None = None
    stored: SharePartitionUpdate | None = None


async def count_led(shares: ShareService, request: CountQueuesRequest) -> CountQueuesResponse:
    response = CountQueuesResponse()
    with suppress(TimeoutError):
        async with asyncio.timeout(_WORK_S):
            asked = await slices.run(slices.collect(_look_up(shares, one) for one in request.topic_ids))
            await _read_states(shares.ports, asked)
            await slices.run(_count_each(shares.ports, asked, response.counts))
    return response


def _look_up(shares: ShareService, topic_id: bytes) -> _AskedQueue:
    topic = shares.ports.image().topics_by_id.get(topic_id)
    name = "" if topic is None else topic.name
    share = shares.loaded(name, (topic_id, 0))
    return _AskedQueue(topic_id, name, loaded=None if share is None else share.queue)


async def _read_states(ports: SharePorts, asked: list[_AskedQueue]) -> None:
    """Fill in `stored` for the queues that are not loaded, unless their coordinator is silent."""
    by_shard: dict[int, list[_AskedQueue]] = {}
    for one in asked:
        if one.loaded is None:
            by_shard.setdefault(ports.coordinators.shard(one.name).index, []).append(one)
    await asyncio.gather(*(_read_from(ports, shard, queues) for shard, queues in by_shard.items()))


async def _read_from(ports: SharePorts, shard: int, queues: list[_AskedQueue]) -> None:
    request = ReadShareGroupsRequest(
        shard=shard, group_ids=[one.name for one in queues], topic_ids=[one.topic_id for one in queues]
    )
    response = await ports.router.send(ports.router.own, request, after(_STATES_S))
    if not response.error_code:
        for one, state in zip(queues, response.states, strict=True):
            one.stored = state


def _count_each(ports: SharePorts, asked: list[_AskedQueue], counts: list[_QueueCount]) -> Steps[None]:
    for one in asked:
        count = _UNKNOWN
        with suppress(ShareError):
            count = yield from _count(ports, one)
        counts.append(count)
        yield


def _count(ports: SharePorts, asked: _AskedQueue) -> Steps[_QueueCount]:
    """Raises ShareError."""
    yield from ports.replicas.prepare(asked.name, 0)
    partition = ports.replicas.find(asked.name, 0)
    if not isinstance(partition, LocalPartition) or partition.topic_id != asked.topic_id:
        return _UNKNOWN
    if not _has_true_end(ports, partition):
        return _UNKNOWN
    offsets = partition.log.offsets
    if offsets.log_start >= offsets.high_watermark:
        return _QueueCount(published=offsets.high_watermark)
    queue = asked.loaded
    if queue is None:
        if asked.stored is None:
            return _UNKNOWN
        queue = yield from _copy_of(ports, partition, asked.stored)
    try:
        return (yield from _count_messages(partition, queue, ports.wall_ms()))
    except DiskError as failure:
        raise ShareError(partition.log.log_dir.on_error(failure), str(failure)) from None


def _has_true_end(ports: SharePorts, partition: LocalPartition) -> bool:
    """Whether no confirmed message can lie beyond the high watermark."""
    log = partition.log
    if log.is_offline or log.config.restore_id:
        return False
    return ports.lease.is_held() and not partition.replica.is_catching_up


def _copy_of(ports: SharePorts, partition: LocalPartition, state: SharePartitionUpdate) -> Steps[ShareQueue]:
    """Return a queue as a load would find it. Raises ShareError."""
    image = ports.image()
    settings = share_settings(ports.config(), image, partition.topic)
    queue = yield from restore_queue(ports, partition.topic, partition, settings, state)
    fit_to_log(queue, partition)
    if queue.open.acquired:
        queue.release_gone(partial(has_ended_with_node, image), ports.wall_ms())
    return queue


def _count_messages(partition: LocalPartition, queue: ShareQueue, now_ms: int) -> Steps[_QueueCount]:
    """Count as `queue.declare` does, for which a message that backs off is ready. Raises DiskError."""
    index = partition.log.queue
    offsets = partition.log.offsets
    end = offsets.last_stable
    if index is None or (index.end_offset < end and (yield from index.catch_up())):
        return _UNKNOWN
    # No pause may lie between these and the start of the backlog's count, or a record could be counted twice.
    by_state = queue.open.counts
    count = _QueueCount(
        ready=by_state[READY] + by_state[REDRIVEN] + by_state[BACKING_OFF],
        acquired=by_state[ACQUIRED],
        published=end,
    )
    selection = selection_of(queue)
    if selection.first_offset < offsets.log_start:
        selection = selection._replace(first_offset=offsets.log_start)
    backlog = yield from index.backlog(selection, end, now_ms, with_age=False)
    count.ready += backlog.ready
    count.delayed = backlog.delayed
    return count
