"""Asks the leaders of partitions for offsets, within the time of a call."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Iterable, Mapping
from typing import Final

from odradek.node.calls import partition_requests
from odradek.node.calls.call import CallError, ClientCall
from odradek.node.calls.partition_requests import ListedOffset
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse

Listed = Mapping[tuple[str, int], ListedOffset]
_LEADERS_S: Final = 10.0
LOOK_UP_TIMEOUT_S: Final = 2.0
RETRY_S: Final = 0.1


async def look_up(
    call: ClientCall, timestamps: Iterable[tuple[tuple[str, int], int]], *, include_ids: bool = False
) -> dict[tuple[str, int], ListedOffset]:
    """Send ListOffsets to the partition leaders. A partition gets offset -1 if its leader fails or does not answer."""

    def ask(leader: int, request: ListOffsetsRequest) -> Awaitable[ListOffsetsResponse]:
        request.include_ids = include_ids
        deadline_s = look_up_deadline_s(call)
        partition_requests.limit_searches(request, deadline_s)
        return call.ports.router.attempt(call.context, request, deadline_s, to=leader)

    return await partition_requests.list_offsets(ask, call.ports.image(), timestamps)


def look_up_deadline_s(call: ClientCall) -> float:
    """Allow at most half of the call's time, so that the call can go on without a leader."""
    return min(call.now_s() + min(LOOK_UP_TIMEOUT_S, call.timeout_ms() / 2000), call.give_up_s)


async def list_offsets(
    call: ClientCall,
    partitions: list[tuple[str, int]],
    timestamp: int,
    timeout_s: float = _LEADERS_S,
    *,
    include_ids: bool = False,
) -> Listed:
    """Ask the leaders until each has answered, or its topic is deleted. Raises CallError."""
    found: dict[tuple[str, int], ListedOffset] = {}
    give_up_s = min(call.now_s() + timeout_s, call.give_up_s)
    while True:
        found |= await look_up(call, ((key, timestamp) for key in partitions), include_ids=include_ids)
        partitions = [
            key for key in partitions if found[key].error_code and call.ports.image().partition(*key)
        ]
        if not partitions:
            return found
        topic, index = partitions[0]
        error = ErrorCode(found[topic, index].error_code)
        may_pass = error.retriable or error is ErrorCode.BROKER_NOT_AVAILABLE  # while a leader loads its ACLs
        if not may_pass or call.now_s() + RETRY_S >= give_up_s:
            message = f"no leader tells the offsets of {topic}/{index}: {error.name}"
            raise CallError(ErrorCode.LEADER_NOT_AVAILABLE if may_pass else error, message)
        await asyncio.sleep(RETRY_S)
