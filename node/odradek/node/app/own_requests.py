"""What the gRPC services, Publish and Consume share to ask about any number of partitions."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator
from typing import Any, Final, TypeVar

from odradek.node.app.calls import NoAnswerError
from odradek.node.controller.image import NO_LEADER, MetadataImage
from odradek.node.runtime.memory_limit import SMALL_BYTES, Claim
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.fetch import FetchRequest, FetchResponse
from odradek.proto.kafka.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from odradek.proto.slices import Steps, finish, release, run

PARTITIONS_MAX: Final = 500
"""In one ListOffsets or Produce, so that the time for an answer does not grow with the client's request."""
FEW: Final = 8

Listed = ListOffsetsResponse.ListOffsetsPartitionResponse
T = TypeVar("T")


async def work_on(count: int, steps: Steps[T]) -> T:
    """`run` for work that grows only with `count` partitions. For a few, slices would cost more than the work."""
    return finish(steps) if count <= FEW else await run(steps)


def drained(items: list[T]) -> Iterator[T]:
    """The items in order, each taken out of the list. So a long response is freed in the steps that read it."""
    items.reverse()
    while items:
        yield items.pop()


async def list_offsets(
    ask: Callable[[int, ListOffsetsRequest], Awaitable[Any]],
    image: MetadataImage,
    timestamps: Iterable[tuple[tuple[str, int], int]],
    isolation_level: int = 0,
) -> dict[tuple[str, int], Listed]:
    """The result of one attempt for each partition. Its offset is -1 if it has an error.

    `ask(leader, request)` may raise NoAnswerError, which affects only the partitions of that leader.
    """
    found: dict[tuple[str, int], Listed] = {}
    requests: dict[int, list[ListOffsetsRequest]] = {}

    def divide() -> Steps[None]:
        for key, timestamp in timestamps:
            place = image.partition(*key)
            if place is None:
                error = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            elif place.leader == NO_LEADER:
                error = ErrorCode.LEADER_NOT_AVAILABLE
            else:
                # Until the leader answers. Not REQUEST_TIMED_OUT, which a client takes for its own deadline.
                error = ErrorCode.NETWORK_EXCEPTION
                asked = requests.setdefault(place.leader, [])
                if not asked or len(asked[-1].topics) == PARTITIONS_MAX:
                    asked.append(ListOffsetsRequest(replica_id=-1, isolation_level=isolation_level))
                partition = ListOffsetsRequest.ListOffsetsPartition(
                    partition_index=key[1], timestamp=timestamp
                )
                asked[-1].topics.append(
                    ListOffsetsRequest.ListOffsetsTopic(name=key[0], partitions=[partition])
                )
            found[key] = Listed(error_code=error, offset=-1)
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
    ask: Callable[[FetchRequest], Awaitable[FetchResponse]], request: FetchRequest, claim: Claim, copies: int
) -> FetchResponse:
    """A response for whose records `claim` holds memory, `copies` times their size.

    A parked Fetch must not have a reservation, so the records are read first. If there is no room for them, they are
    dropped, and read again when there is.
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
    if len(request.topics) > PARTITIONS_MAX:
        await run(release(request.topics))
    return response


def _records_size(response: FetchResponse) -> int:
    return sum([len(one.records) for topic in response.responses for one in topic.partitions if one.records])
