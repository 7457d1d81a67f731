"""Sends the ListOffsets and Fetch requests of one page to the leaders of a topic, as the page's client.

All calls of a node take turns at each leader. That bounds their memory, and the work that begins in one iteration of
the event loop. It also keeps a busy node from taking its own queue for a leader that does not answer. ListOffsets has
a queue of its own, so that a tail without new records does not wait for the scans of searches. So have
the requests that may wait for tiered storage, so that a slow store holds up no other topic.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import asynccontextmanager
from typing import Final
from weakref import WeakValueDictionary

from odradek.common.slices import collect, run
from odradek.node.calls.partition_requests import (
    PARTITIONS_MAX,
    SEARCHES_MAX,
    AskedOffset,
    ListedOffset,
    ask_leaders,
    fetch_within_limit,
    limit_searches,
)
from odradek.node.dataplane.fetch import DISK_GRACE_MS
from odradek.node.dataplane.fetch_reader import FIRST_WITH_TOPIC_IDS
from odradek.node.gateway.browse.cursor import PageCursor
from odradek.node.metadata.image import TopicImage
from odradek.node.requests.api import settled
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import NoAnswerError, Router, after
from odradek.node.runtime.memory_limit import MemoryClaim
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.fetch import FetchRequest, FetchResponse
from odradek.proto.kafka.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from odradek.proto.kafka.schema import Message, Request, ResponseT

TIMEOUT_S: Final = 1.5
"""How long a leader may hold up the partitions of other leaders."""
FETCH_TIMEOUT_S: Final = 10.0
"""How long a leader may take for a Fetch. A batch may have many megabytes, and the leader has just answered."""
TIERED_SEARCH_S: Final = 6.0
"""How long the searches of a page in a tiered topic may take together. Each may need two requests to the store."""
TURNS_AT_ONCE: Final = 2
FETCH_BYTES_MAX: Final = 2 * 1024 * 1024
_TIMES_MAX: Final = 10
"""The most searches by time in a request, so that it ends within the timeout. Each decompresses a batch."""
_FETCHED_COPIES: Final = 2
_WATCH_S: Final = 0.25
_SHORT_WAIT_MS: Final = 100
"""The wait of a fetch for records that exist, but are not ready, as while `__consumer_offsets` is being opened."""
_NO_ANSWER: Final = FetchResponse(error_code=ErrorCode.NETWORK_EXCEPTION)

Answers = list[tuple[PageCursor, FetchResponse.PartitionData]]


class _Gate:
    """The queue of a node's requests of one kind at one leader, and when that has last failed to answer."""

    def __init__(self) -> None:
        self.turns = asyncio.Semaphore(TURNS_AT_ONCE)
        self.failed_s = -math.inf


_gates: WeakValueDictionary[tuple[Router, int, type[Message], bool], _Gate] = WeakValueDictionary()


class Leaders:
    """The leaders of a topic, as the metadata named them when the call began. `current` looks the topic up again."""

    def __init__(
        self,
        router: Router,
        node_id: int,
        context: RequestContext,
        topic: TopicImage,
        current: Callable[[], TopicImage | None],
        isolation_level: int,
        give_up_s: float,
        *,
        is_tiered: bool,
    ) -> None:
        self._is_tiered = is_tiered
        self._router = router
        self._node_id = node_id
        self._context = context
        self._current = current
        self._isolation_level = isolation_level
        self.topic = topic
        self.give_up_s = give_up_s

    async def list_offsets(
        self,
        cursors: Sequence[PageCursor],
        timestamp: int,
        batch_at: Callable[[PageCursor], int] | None = None,
    ) -> dict[tuple[str, int], ListedOffset]:
        name, partitions = self.topic.name, self.topic.partitions
        asked = (
            (
                name,
                AskedOffset(
                    partition_index=one.index,
                    current_leader_epoch=partitions[one.index].leader_epoch,
                    timestamp=timestamp,
                    batch_at=-1 if batch_at is None else batch_at(one),
                ),
            )
            for one in cursors
        )

        may_need_store = self._is_tiered and (timestamp >= 0 or batch_at is not None)
        searched_s = min(after(TIERED_SEARCH_S), self.give_up_s)
        timeout_s = TIERED_SEARCH_S if may_need_store else TIMEOUT_S

        async def ask(leader: int, request: ListOffsetsRequest) -> ListOffsetsResponse:
            async with self._turn(leader, request, may_need_store=may_need_store):
                limit_searches(request, searched_s)
                return await self._ask(leader, request, timeout_s)

        most = _TIMES_MAX if timestamp >= 0 else SEARCHES_MAX if batch_at else PARTITIONS_MAX
        return await ask_leaders(
            ask, lambda _, index: partitions[index].leader, asked, self._isolation_level, most
        )

    async def fetch(
        self,
        offsets: dict[PageCursor, int],
        partition_bytes: int,
        claim: MemoryClaim,
        use: Callable[[Answers], Awaitable[None]],
    ) -> None:
        """Fetch from partitions that have one leader, and `use` the answers within the turn. Releases `claim`."""
        leader = next(iter(offsets)).leader

        def ask(request: FetchRequest) -> Awaitable[FetchResponse]:
            return self._ask(leader, request, FETCH_TIMEOUT_S, FIRST_WITH_TOPIC_IDS)

        request = await self._request(offsets, partition_bytes, _SHORT_WAIT_MS)
        request.include_outcomes = True
        try:
            async with self._turn(leader, request, may_need_store=self._is_tiered):
                late_s = after(DISK_GRACE_MS / 1000)
                answers = _answers(offsets, await fetch_within_limit(ask, request, claim, _FETCHED_COPIES))
                if self._is_tiered and after(0) >= late_s:
                    _name_slow_store(answers)
                await use(answers)
        except NoAnswerError:
            await use(_answers(offsets, _NO_ANSWER))
        finally:
            claim.release()

    async def wait_for_records(self, cursors: Sequence[PageCursor], wait_s: float) -> Answers:
        """Wait until one of these partitions of one leader has a record at its position. Only offsets are returned."""
        request = await self._request({one: one.position for one in cursors}, 0, int(wait_s * 1000))
        request.omit_records = True
        try:
            return _answers(
                cursors, await self._ask(cursors[0].leader, request, wait_s + TIMEOUT_S, FIRST_WITH_TOPIC_IDS)
            )
        except NoAnswerError:
            return _answers(cursors, _NO_ANSWER)

    async def until_changed(self) -> None:
        """Wait until the topic has other partitions or leaders. A frozen leader would not end a waiting Fetch."""
        while self._current() == self.topic:  # noqa: ASYNC110
            await asyncio.sleep(_WATCH_S)

    async def _request(
        self, offsets: dict[PageCursor, int], partition_bytes: int, wait_ms: int
    ) -> FetchRequest:
        asked = (
            FetchRequest.FetchPartition(
                partition=one.index,
                current_leader_epoch=self.topic.partitions[one.index].leader_epoch,
                fetch_offset=offset,
                partition_max_bytes=partition_bytes,
            )
            for one, offset in offsets.items()
        )
        # By id, so that no record comes from a later topic of the same name.
        topic = FetchRequest.FetchTopic(topic_id=self.topic.topic_id, partitions=await run(collect(asked)))
        return FetchRequest(
            max_wait_ms=wait_ms,
            min_bytes=1,
            max_bytes=FETCH_BYTES_MAX,
            isolation_level=self._isolation_level,
            topics=[topic],
        )

    @asynccontextmanager
    async def _turn(self, leader: int, request: Message, *, may_need_store: bool) -> AsyncIterator[None]:
        """Wait for a turn at the leader. Raises NoAnswerError if that fails another call meanwhile."""
        gate = _gates.setdefault((self._router, leader, type(request), may_need_store), _Gate())
        came_s = after(0)
        async with gate.turns:
            if gate.failed_s > came_s:
                raise NoAnswerError(ErrorCode.NETWORK_EXCEPTION, f"node {leader} does not answer")
            try:
                yield
            except NoAnswerError:
                # Otherwise the reason may be this call's short deadline.
                if after(TIMEOUT_S / 10) < self.give_up_s:
                    gate.failed_s = after(0)
                raise

    def _ask(
        self, leader: int, request: Request[ResponseT], timeout_s: float, version: int | None = None
    ) -> Awaitable[ResponseT]:
        if leader == self._node_id:
            return settled(self._router.handle_locally(self._context, request, version))
        deadline = min(after(timeout_s), self.give_up_s)
        return self._router.attempt(self._context, request, deadline, to=leader, version=version)


def _name_slow_store(answers: Answers) -> None:
    """Give an error to the partitions of a Fetch that has waited in vain. An empty page would pass for no records."""
    if not any(answer.records for _, answer in answers):
        for _, answer in answers:
            answer.error_code = answer.error_code or ErrorCode.KAFKA_STORAGE_ERROR


def _answers(cursors: Iterable[PageCursor], response: FetchResponse) -> Answers:
    found = {one.partition_index: one for topic in response.responses for one in topic.partitions}
    missing = FetchResponse.PartitionData(error_code=response.error_code, high_watermark=-1)
    return [(one, found.get(one.index, missing)) for one in cursors]
