"""Counts many declared queues on their leader, for a listing (`catalog/census`).

It only looks, unlike `counting`: it expires nothing, stores nothing and loads no share partition. For a queue that is
not loaded, it reads the state from the coordinator. Then it takes the cheapest way that is exact:

1. If the log has only plain records (`PartitionLog.plain_offsets`), the stored state and the log's end say it all.
   After a clean shutdown, the log need not even be loaded.
2. Otherwise the queue index counts, for the loaded state or for a copy of the stored one.

As for `queue.declare`, a message that backs off is ready.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.metadata.image import MetadataImage, TopicImage
from odradek.node.metadata.node_bound import has_ended_with_node
from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.leader.loading import fit_to_log, restore_queue
from odradek.node.queues.leader.ports import SharePorts
from odradek.node.queues.leader.service import ShareService
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.open_records import ACQUIRED, BACKING_OFF, READY, REDRIVEN
from odradek.node.queues.state.progress import CANCELLED_BASE, progress_of
from odradek.node.queues.state.queue import ShareQueue
from odradek.node.queues.state.settings import share_settings
from odradek.node.queues.state.sweeps import selection_of
from odradek.node.requests.router import after
from odradek.proto.kafka.codec import DecodeError
from odradek.proto.kafka.messages.between_nodes import (
    CountQueuesRequest,
    CountQueuesResponse,
    ReadShareGroupsRequest,
    SharePartitionUpdate,
)
from odradek.storage.disk.port import DiskError
from odradek.storage.manager.log_dirs import LogDirs

_QueueCount = CountQueuesResponse.QueueCount

_STATES_S: Final = 0.5
"""How long the coordinators have to answer."""
_WORK_S: Final = 0.7
"""After so long the response leaves with the counts so far, so that a busy broker is not taken for a silent one."""
_RANGES_AT_ONCE_MAX: Final = 200
_UNKNOWN: Final = _QueueCount(is_known=False)


@dataclass(slots=True)
class _AskedQueue:
    """A queue that this broker leads. It has one of the two states, or none if its coordinator is silent."""

    topic: TopicImage
    loaded: ShareQueue | None
    stored: SharePartitionUpdate | None = None


async def count_led(
    shares: ShareService, log_dirs: LogDirs, request: CountQueuesRequest, *, may_load: bool
) -> CountQueuesResponse:
    """Serve CountQueues. Unless it `may_load` a log, a queue that needs that stays unknown."""
    response = CountQueuesResponse()
    counter = _Counter(shares.ports, log_dirs, may_load=may_load)
    with suppress(TimeoutError):
        async with asyncio.timeout(_WORK_S):
            asked = await slices.run(slices.collect(_look_up(shares, one) for one in request.topic_ids))
            await _read_states(shares.ports, [one for one in asked if one and one.loaded is None])
            await slices.run(counter.count_each(asked, response.counts))
    return response


def _look_up(shares: ShareService, topic_id: bytes) -> _AskedQueue | None:
    topic = shares.ports.image().topics_by_id.get(topic_id)
    if topic is None or topic.partitions[0].leader != shares.ports.replicas.node_id:
        return None
    share = shares.loaded(topic.name, (topic_id, 0))
    return _AskedQueue(topic, loaded=None if share is None else share.queue)


async def _read_states(ports: SharePorts, queues: list[_AskedQueue]) -> None:
    by_shard: dict[int, list[_AskedQueue]] = {}
    for queue in queues:
        by_shard.setdefault(ports.coordinators.shard(queue.topic.name).index, []).append(queue)
    await asyncio.gather(*(_read_from(ports, *one) for one in by_shard.items()))


async def _read_from(ports: SharePorts, shard: int, queues: list[_AskedQueue]) -> None:
    request = ReadShareGroupsRequest(
        shard=shard,
        group_ids=[queue.topic.name for queue in queues],
        topic_ids=[queue.topic.topic_id for queue in queues],
    )
    response = await ports.router.send(ports.router.own, request, after(_STATES_S))
    if not response.error_code:
        for queue, state in zip(queues, response.states, strict=True):
            queue.stored = state


class _Counter:
    """Counts the queues of one request."""

    def __init__(self, ports: SharePorts, log_dirs: LogDirs, *, may_load: bool) -> None:
        self._ports = ports
        self._log_dirs = log_dirs
        self._may_load = may_load

    def count_each(self, asked: list[_AskedQueue | None], counts: list[_QueueCount]) -> Steps[None]:
        for queue in asked:
            count = None
            if queue is not None:
                with suppress(ShareError, DecodeError):
                    count = yield from self._count(queue)
            counts.append(count or _UNKNOWN)
            yield

    def _count(self, queue: _AskedQueue) -> Steps[_QueueCount | None]:
        """Return None if the numbers are not known. Raises ShareError and DecodeError."""
        replicas = self._ports.replicas
        name = queue.topic.name
        log = self._log_dirs.get(name, 0)
        if log is None or not log.is_loaded:
            count = self._count_plain(queue, self._log_dirs.last_plain_offsets(name, 0))
            if count is not None or not self._may_load:
                return count
            yield from replicas.prepare(name, 0)
        partition = replicas.find(name, 0)
        if not isinstance(partition, LocalPartition) or partition.topic_id != queue.topic.topic_id:
            return None
        if partition.log.is_offline or partition.log.config.restore_id or partition.replica.is_catching_up:
            return None
        if (count := self._count_plain(queue, partition.log.plain_offsets())) is not None:
            return count
        if queue.stored is not None:
            state = yield from self._copy_of(partition, queue.stored)
        elif queue.loaded is not None:
            state = queue.loaded
        else:
            return None
        try:
            return (yield from _count_by_index(partition, state, self._ports.wall_ms()))
        except DiskError as failure:
            raise ShareError(partition.log.log_dir.on_error(failure), str(failure)) from None

    def _count_plain(self, queue: _AskedQueue, offsets: range | None) -> _QueueCount | None:
        if offsets is None:
            return None
        if not offsets:
            return _QueueCount(published=offsets.stop)
        return None if queue.stored is None else _count_stored(queue.stored, offsets, self._ports.image())

    def _copy_of(self, partition: LocalPartition, state: SharePartitionUpdate) -> Steps[ShareQueue]:
        """Return a queue as a load would find it. Raises ShareError."""
        ports = self._ports
        settings = share_settings(ports.config(), ports.image(), partition.topic)
        queue = yield from restore_queue(ports, partition.topic, partition, settings, state)
        fit_to_log(queue, partition)
        queue.release_gone(partial(has_ended_with_node, ports.image()), ports.wall_ms())
        return queue


def _count_stored(state: SharePartitionUpdate, offsets: range, image: MetadataImage) -> _QueueCount | None:
    """Count a stored state in a log of plain records. None if that needs the index after all. Raises DecodeError."""
    if state.progress and not state.is_reset:
        progress = progress_of(state)
        untaken = offsets.stop - progress.accounted - progress.lost_untaken
    else:
        untaken = offsets.stop - max(state.start_offset, offsets.start)
    if not 0 <= untaken <= len(offsets) or len(state.ranges) > _RANGES_AT_ONCE_MAX:
        return None
    count = _QueueCount(ready=untaken, published=offsets.stop)
    for stored in state.ranges:
        if stored.first >= CANCELLED_BASE or stored.is_lent:  # a loan may be over
            return None
        if stored.holder and not has_ended_with_node(image, stored.holder):
            count.acquired += stored.end - stored.first
        elif not stored.reason:  # else they are dead letters
            count.ready += stored.end - stored.first
    return count


def _count_by_index(partition: LocalPartition, queue: ShareQueue, now_ms: int) -> Steps[_QueueCount | None]:
    """Return None if the index cannot reach the end of the log. Raises DiskError."""
    index = partition.log.queue
    offsets = partition.log.offsets
    end = offsets.last_stable
    if index is None or (index.end_offset < end and (yield from index.catch_up())):
        return None
    # No pause may lie between these and the start of the backlog's count, or a record could be counted twice.
    by_state = queue.open.counts
    lent = queue.open.lent_at(now_ms)
    count = _QueueCount(
        ready=by_state[READY] + by_state[REDRIVEN] + by_state[BACKING_OFF] - lent,
        acquired=by_state[ACQUIRED] + lent,
        published=end,
    )
    selection = selection_of(queue)
    if selection.first_offset < offsets.log_start:
        selection = selection._replace(first_offset=offsets.log_start)
    backlog = yield from index.backlog(selection, end, now_ms, with_age=False)
    count.ready += backlog.ready
    count.delayed = backlog.delayed
    return count
