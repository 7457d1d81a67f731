"""Asks leaders for the `ShareCounts` of share partitions, given the states that their coordinators have stored.

For a listing, a leader gets hundreds of stored states in one request, and counts them without loading the queues
(`admin/read_only_counting`). Each partition that is left gets a request of its own, which loads it.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Mapping
from enum import Enum, auto
from typing import Final, NamedTuple

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.queues.state.counts import SPANS_AT_ONCE_MAX
from odradek.node.requests.router import Router, after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    CountQueuesRequest,
    CountQueuesResponse,
    ManageSharePartitionRequest,
    ShareAction,
    ShareCounts,
    SharePartitionUpdate,
)

PARTITIONS_PER_REQUEST: Final = 250
_RANGES_PER_REQUEST: Final = 2_000
_REQUESTS_PER_LEADER: Final = 8
_LEADER_TIMEOUT_S: Final = 2.0
LEADERS_TIMEOUT_S: Final = 10.0
"""How long all leaders together are asked. It is less than a proxy waits for the coordinator."""
_UNREACHED: Final = (
    ErrorCode.LEADER_NOT_AVAILABLE,
    ErrorCode.BROKER_NOT_AVAILABLE,
    ErrorCode.REQUEST_TIMED_OUT,
)


class Purpose(Enum):
    """What the counts are for."""

    ONE_QUEUE = auto()
    """The description of one queue, which is loaded for that."""
    LISTING = auto()
    TOTALS = auto()
    """A listing of declared queues that needs only the totals of `shown_counts`, and `end_offset`."""


class AskedPartition(NamedTuple):
    """A share partition with its stored state. `on_count` is called only if its leader has counted it."""

    group_id: str
    topic: str
    state: SharePartitionUpdate
    on_count: Callable[[ShareCounts], None]


async def count_at_leaders(
    router: Router, by_leader: Mapping[int, list[AskedPartition]], purpose: Purpose
) -> None:
    """Ask all leaders at once, and each until it fails to answer."""
    deadline = after(LEADERS_TIMEOUT_S)

    async def ask(leader: int, partitions: list[AskedPartition]) -> None:
        waiting = deque(partitions)
        if purpose is not Purpose.ONE_QUEUE:
            waiting = await _ask_in_bulk(router, leader, waiting, purpose, deadline)
        askers = range(min(len(waiting), _REQUESTS_PER_LEADER))
        await asyncio.gather(*(_ask_one_by_one(router, waiting, deadline) for _ in askers))

    await asyncio.gather(*(ask(*one) for one in by_leader.items()))


async def _ask_in_bulk(
    router: Router, leader: int, waiting: deque[AskedPartition], purpose: Purpose, deadline: float
) -> deque[AskedPartition]:
    """Ask about many partitions at once. Return those that need a request of their own: none if the leader is down."""
    left: deque[AskedPartition] = deque()
    while after(0) < deadline and (asked := await slices.run(_take_some(waiting, left))):
        stored = [CountQueuesRequest.StoredPartition(group_id=one.group_id, state=one.state) for one in asked]
        request = CountQueuesRequest(partitions=stored, needs_only_totals=purpose is Purpose.TOTALS)
        response: CountQueuesResponse = await router.send(
            router.own, request, after(_LEADER_TIMEOUT_S), to=leader
        )
        if response.error_code in _UNREACHED:
            return deque()
        waiting.extendleft(reversed(asked[len(response.partition_counts) :]))
        if not response.partition_counts:
            break
        await slices.run(_take_counts(asked, response.partition_counts, left))
    return left + waiting


def _take_some(waiting: deque[AskedPartition], left: deque[AskedPartition]) -> Steps[list[AskedPartition]]:
    """Take the partitions of one request. One with a large state goes to `left`."""
    taken: list[AskedPartition] = []
    ranges = 0
    while waiting and len(taken) < PARTITIONS_PER_REQUEST and ranges < _RANGES_PER_REQUEST:
        partition = waiting.popleft()
        if len(partition.state.ranges) > SPANS_AT_ONCE_MAX:
            left.append(partition)
        else:
            taken.append(partition)
            ranges += len(partition.state.ranges)
        yield
    return taken


def _take_counts(
    asked: list[AskedPartition],
    partition_counts: list[CountQueuesResponse.PartitionCount],
    left: deque[AskedPartition],
) -> Steps[None]:
    for partition, count in zip(asked, partition_counts, strict=False):
        if count.is_known:
            partition.on_count(count.counts)
        else:
            left.append(partition)
        yield


async def _ask_one_by_one(router: Router, waiting: deque[AskedPartition], deadline: float) -> None:
    while waiting and after(0) < deadline:
        partition = waiting.popleft()
        request = ManageSharePartitionRequest(
            group_id=partition.group_id,
            topic=partition.topic,
            topic_id=partition.state.topic_id,
            partition=partition.state.partition,
            action=ShareAction.DESCRIBE,
        )
        answer = await router.send(router.own, request, after(_LEADER_TIMEOUT_S))
        if answer.error_code in _UNREACHED:
            waiting.clear()
        elif not answer.error_code:
            partition.on_count(answer.counts)
