"""Looks up the offsets of times and edges for GroupService at the partition leaders.

A leader that does not answer affects only its own partitions. Source: proto/odradek/v1/record.proto, `Position`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Iterable, Sequence
from typing import Any, Final

from odradek.common.slices import collect, run
from odradek.node.api.grpc.log_service import EARLIEST, LATEST, timestamp_of
from odradek.node.api.grpc.methods import Call
from odradek.node.api.grpc.refusal import check, invalid, is_retriable, refused
from odradek.node.api.grpc.topic_service import require
from odradek.node.gateway.own_requests import PARTITIONS_MAX, Listed, list_offsets
from odradek.node.requests.api import Operation
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.list_offsets import ListOffsetsRequest
from odradek.v1 import group_service_pb2 as pb

LOOK_UP_TIMEOUT_S: Final = 2.0
RETRY_S: Final = 0.1


async def look_up(
    call: Call, timestamps: Iterable[tuple[tuple[str, int], int]]
) -> dict[tuple[str, int], Listed]:
    """The result for each topic and partition. Its offset is -1 if it has an error."""

    def ask(leader: int, request: ListOffsetsRequest) -> Awaitable[Any]:
        # Half of the time at most, so that the call can go on without this leader.
        deadline_s = min(call.now_s() + min(LOOK_UP_TIMEOUT_S, call.timeout_ms() / 2000), call.give_up_s)
        return call.node.router.attempt(call.context, request, deadline_s, to=leader)

    return await list_offsets(ask, call.node.image, timestamps)


async def offsets_of(call: Call, positions: Sequence[pb.GroupPosition]) -> list[Listed]:
    """The offset and leader epoch of each position, in order. Waits for leaders that move. Raises RefusalError."""
    offsets = []
    for first in range(0, len(positions), PARTITIONS_MAX):
        offsets += await _offsets_of_few(call, positions[first : first + PARTITIONS_MAX])
    return offsets


async def _offsets_of_few(call: Call, positions: Sequence[pb.GroupPosition]) -> list[Listed]:
    wanted = dict(
        await run(collect(((one.topic, one.partition), _timestamp(call, one)) for one in positions))
    )
    ends: dict[tuple[str, int], Listed] = {}
    hits: dict[tuple[str, int], Listed] = {}
    missing = list(wanted)
    while True:
        # Two requests, because ListOffsets names a partition only once. The end is read first: it stands for a time
        # that no record has reached, and must not skip a record that arrives between the two.
        found = await look_up(call, ((key, LATEST) for key in missing))
        ends |= found
        hits |= found | await look_up(
            call, [(key, wanted[key]) for key in missing if not ends[key].error_code]
        )
        missing = [key for key in missing if is_retriable(ErrorCode(hits[key].error_code))]
        if not missing or call.now_s() + RETRY_S >= call.give_up_s:
            pairs = zip(positions, wanted, strict=True)
            return await run(collect(_offset(one, hits[key], ends[key]) for one, key in pairs))
        await asyncio.sleep(RETRY_S)


def _timestamp(call: Call, one: pb.GroupPosition) -> int:
    """What to look up besides the end. An offset is compared with both ends."""
    require(call, "SetGroupOffsets", Operation.READ, one.topic)
    kind = one.position.WhichOneof("kind")
    if kind is None:
        raise invalid(
            f"the position of partition {one.partition} of topic '{one.topic}' is missing:"
            " allowed are an offset, a timestamp_ms and an edge"
        )
    return EARLIEST if kind == "offset" else timestamp_of(one.position)


def _offset(one: pb.GroupPosition, hit: Listed, end: Listed) -> Listed:
    place = {"topic": one.topic, "partition": str(one.partition)}
    name = f"partition {one.partition} of topic '{one.topic}'"
    sentences: dict[int, str] = {
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: f"there is no {name}",
        ErrorCode.NETWORK_EXCEPTION: f"the leader of {name} did not answer",
    }
    check(hit.error_code, sentences.get(hit.error_code), **place)
    if one.position.WhichOneof("kind") != "offset":
        return hit if hit.offset >= 0 else end
    offset = one.position.offset
    if not hit.offset <= offset <= end.offset:
        message = f"{name} holds the offsets {hit.offset} to {end.offset}, not {offset}"
        raise refused(ErrorCode.OFFSET_OUT_OF_RANGE, message, **place)
    return Listed(offset=offset, leader_epoch=-1)
