"""Sends ListOffsets and Fetch for gRPC clients, in bounded memory and without blocking the event loop, at any size."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Final, TypeVar, cast

from odradek.common.slices import Steps, later, release, run
from odradek.node.dataplane.fetch import DISK_GRACE_MS
from odradek.node.metadata.image import NO_LEADER, MetadataImage
from odradek.node.requests.router import NoAnswerError, after
from odradek.node.runtime.memory_limit import SMALL_BYTES, MemoryClaim
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.fetch import FetchRequest, FetchResponse
from odradek.proto.kafka.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from odradek.proto.kafka.messages.offsets import OffsetCommitRequest
from odradek.proto.kafka.messages.transactions import TxnOffsetCommitRequest
from odradek.proto.kafka.schema import Buffer
from odradek.storage.log.region import Region, RegionGoneError

PARTITIONS_MAX: Final = 500
"""The most partitions in one ListOffsets or Produce, so that its latency does not grow with the client's request."""
SEARCHES_MAX: Final = 50
"""The same for unread records, each of which may need a batch decompressed."""
FEW: Final = 8
"""So many steps over partitions run without a pause, because they are not worth a time slice."""
READ_BYTES_MAX: Final = 4 * 1024 * 1024
"""The most bytes read from a log without yielding. A response of the usual size needs one read, and no second copy."""
_STORE_PART: Final = 0.75
"""The share of a request's time for which its leader may wait for tiered storage."""

AskedOffset = ListOffsetsRequest.ListOffsetsPartition
ListedOffset = ListOffsetsResponse.ListOffsetsPartitionResponse
T = TypeVar("T")


def drained(items: list[T]) -> Iterator[T]:
    """Yield the items in order and remove each from the list, so that a long response is freed as it is read."""
    items.reverse()
    while items:
        yield items.pop()


def limit_searches(request: ListOffsetsRequest, deadline_s: float) -> None:
    """Have the leader answer before the deadline, also if the store of tiered partitions does not.

    Otherwise the request would fail as a whole, and the leader would pass for silent."""
    wait_ms = int(_STORE_PART * 1000 * (deadline_s - after(0)))
    request.timeout_ms = min(max(1, wait_ms), 2**31 - 1)


async def list_offsets(
    ask: Callable[[int, ListOffsetsRequest], Awaitable[ListOffsetsResponse]],
    image: MetadataImage,
    timestamps: Iterable[tuple[tuple[str, int], int]],
    isolation_level: int = 0,
) -> dict[tuple[str, int], ListedOffset]:
    """Look up each partition's offset at its leader, in one attempt. The offset is -1 if there is an error.

    `ask(leader, request)` may raise NoAnswerError, which affects only the partitions of that leader.
    """

    def leader_of(topic: str, index: int) -> int | None:
        partition_image = image.partition(topic, index)
        return None if partition_image is None else partition_image.leader

    asked = ((key[0], AskedOffset(partition_index=key[1], timestamp=time)) for key, time in timestamps)
    return await ask_leaders(ask, leader_of, asked, isolation_level, PARTITIONS_MAX)


async def ask_leaders(
    ask: Callable[[int, ListOffsetsRequest], Awaitable[ListOffsetsResponse]],
    leader_of: Callable[[str, int], int | None],
    partitions: Iterable[tuple[str, AskedOffset]],
    isolation_level: int,
    partitions_max: int,
) -> dict[tuple[str, int], ListedOffset]:
    """Send any ListOffsets question to each partition's leader. `leader_of` returns None for an unknown partition."""
    found: dict[tuple[str, int], ListedOffset] = {}
    requests: dict[int, list[ListOffsetsRequest]] = {}

    def divide() -> Steps[None]:
        for topic, partition in partitions:
            leader = leader_of(topic, partition.partition_index)
            if leader is None:
                error = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            elif leader == NO_LEADER:
                error = ErrorCode.LEADER_NOT_AVAILABLE
            else:
                # The result unless the leader answers. A client would take REQUEST_TIMED_OUT for its own deadline.
                error = ErrorCode.NETWORK_EXCEPTION
                asked = requests.setdefault(leader, [])
                if not asked or len(asked[-1].topics) == partitions_max:
                    asked.append(ListOffsetsRequest(replica_id=-1, isolation_level=isolation_level))
                asked[-1].topics.append(
                    ListOffsetsRequest.ListOffsetsTopic(name=topic, partitions=[partition])
                )
            found[topic, partition.partition_index] = ListedOffset(error_code=error, offset=-1)
            yield

    async def ask_leader(leader: int) -> None:
        try:
            for request in drained(requests[leader]):
                for topic in (await ask(leader, request)).topics:
                    found.update(((topic.name, one.partition_index), one) for one in topic.partitions)
        except NoAnswerError:
            await run(release(requests[leader]))

    await run(divide())
    await asyncio.gather(*map(ask_leader, requests))
    return found


async def fetch_within_limit(
    ask: Callable[[FetchRequest], Awaitable[FetchResponse]],
    request: FetchRequest,
    claim: MemoryClaim,
    copies: int,
) -> FetchResponse:
    """Send a Fetch, and reserve `copies` times the size of the fetched records in the node's memory limit.

    A waiting Fetch must not tie up memory, so the reservation follows the response. If it does not fit, the response is
    dropped and fetched again once memory is free. Large local records are read from disk only after the reservation.
    """
    held = claim.size
    claim.release()
    claim.hold(held)
    response = await ask(request)
    size, has_room = copies * _records_size(response), asyncio.Event()
    if size > SMALL_BYTES and not claim.reserve(held + size, "own fetch", has_room.set):
        del response
        await has_room.wait()
        request.max_wait_ms, request.max_bytes = 0, size // copies
        response = await ask(request)
        claim.hold(held + copies * _records_size(response))
    if size > SMALL_BYTES:
        await _read_regions(response)
    if len(request.topics) > PARTITIONS_MAX:
        await run(release(request.topics))
    return response


async def _read_regions(response: FetchResponse) -> None:
    """Replace the file regions by their bytes. A partition whose records are gone, or whose disk hangs, gets none."""
    unread: list[tuple[FetchResponse.PartitionData, Region, bytearray]] = []

    def find() -> Steps[None]:
        for topic in response.responses:
            for one in topic.partitions:
                if isinstance(region := cast(object, one.records), Region):
                    one.records = b""
                    unread.append((one, region, bytearray()))
                yield
        unread.reverse()

    def read_until_cold() -> Steps[None]:
        while unread:
            one, region, records = unread[-1]
            data: Buffer = b""
            with suppress(RegionGoneError):
                while region:
                    if not (data := region.take(READ_BYTES_MAX, is_cached.set)):
                        return
                    if records or region:
                        records += data
                    yield
                one.records = records or data
            unread.pop()

    await run(find())
    while unread:
        is_cached = asyncio.Event()  # a new event, because a read that timed out may still set the old one
        # Many readers of a very large batch would otherwise each read a piece of it in the same turn.
        await (later if len(unread[-1][1]) > READ_BYTES_MAX else run)(read_until_cold())
        try:
            if unread:
                async with asyncio.timeout(DISK_GRACE_MS / 1000):
                    await is_cached.wait()
        except TimeoutError:
            unread.pop()


def _records_size(response: FetchResponse) -> int:
    return sum([len(one.records) for topic in response.responses for one in topic.partitions if one.records])


def use_topic_ids(
    topics: Sequence[
        OffsetCommitRequest.OffsetCommitRequestTopic | TxnOffsetCommitRequest.TxnOffsetCommitRequestTopic
    ],
    topic_id: Callable[[str, int], bytes | None],
) -> Steps[bool]:
    """Replace the topic names of an offset commit by ids if all are known, and return whether they are.

    This node's metadata may be behind. By name, the coordinator could store the offsets for a topic's successor."""
    ids = []
    for topic in topics:
        if (found := topic_id(topic.name, topic.partitions[0].partition_index)) is None:
            return False
        ids.append(found)
        yield
    for topic, found in zip(topics, ids, strict=True):
        topic.name, topic.topic_id = "", found
        yield
    return True
