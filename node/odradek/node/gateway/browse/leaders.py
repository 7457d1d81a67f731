"""Sends the ListOffsets and Fetch requests of one page to the leaders of a topic, as the page's client."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final

from odradek.common.slices import Steps, run
from odradek.node.dataplane.fetch_reader import FIRST_WITH_TOPIC_IDS
from odradek.node.gateway.browse.cursor import Cursor
from odradek.node.gateway.partition_requests import (
    PARTITIONS_MAX,
    SEARCHES_MAX,
    AskedOffset,
    ListedOffset,
    ask_leaders,
    fetch_within_limit,
)
from odradek.node.metadata.image import TopicImage
from odradek.node.requests.api import settled
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import NoAnswerError, Router, after
from odradek.node.runtime.memory_limit import MemoryClaim
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.fetch import FetchRequest, FetchResponse
from odradek.proto.kafka.schema import Message

TIMEOUT_S: Final = 1.5
"""How long a leader may hold up the partitions of other leaders."""
SOLE_TIMEOUT_S: Final = 5.0
"""How long to wait for a leader that holds up no other."""
FETCH_BYTES_MAX: Final = 2 * 1024 * 1024
_FETCHED_COPIES: Final = 2
_WATCH_S: Final = 0.25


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
    ) -> None:
        self._router = router
        self._node_id = node_id
        self._context = context
        self._current = current
        self._isolation_level = isolation_level
        self.topic = topic
        self.give_up_s = give_up_s
        self.timeout_s = TIMEOUT_S

    async def list_offsets(
        self, cursors: Sequence[Cursor], timestamp: int, batch_at: Callable[[Cursor], int] | None = None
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
        most = SEARCHES_MAX if timestamp >= 0 or batch_at else PARTITIONS_MAX
        return await ask_leaders(
            self._ask, lambda _, index: partitions[index].leader, asked, self._isolation_level, most
        )

    async def fetch(
        self, offsets: dict[Cursor, int], partition_bytes: int, wait_ms: int, claim: MemoryClaim
    ) -> list[FetchResponse.PartitionData]:
        """Fetch from partitions that have one leader, and return an answer for each, in their order."""
        leader = next(iter(offsets)).leader
        # By id, so that no record comes from a later topic of the same name.
        topic = FetchRequest.FetchTopic(topic_id=self.topic.topic_id, partitions=[])

        def add_partitions() -> Steps[None]:
            for one, offset in offsets.items():
                topic.partitions.append(
                    FetchRequest.FetchPartition(
                        partition=one.index,
                        current_leader_epoch=self.topic.partitions[one.index].leader_epoch,
                        fetch_offset=offset,
                        partition_max_bytes=partition_bytes,
                    )
                )
                yield

        await run(add_partitions())
        request = FetchRequest(
            max_wait_ms=wait_ms,
            min_bytes=1,
            max_bytes=FETCH_BYTES_MAX,
            isolation_level=self._isolation_level,
            include_outcomes=True,
            topics=[topic],
        )

        def ask(request: FetchRequest) -> Awaitable[FetchResponse]:
            return self._ask(leader, request, FIRST_WITH_TOPIC_IDS, request.max_wait_ms / 1000)

        try:
            response = await fetch_within_limit(ask, request, claim, _FETCHED_COPIES)
        except NoAnswerError:
            response = FetchResponse(error_code=ErrorCode.NETWORK_EXCEPTION)
        answers = {one.partition_index: one for part in response.responses for one in part.partitions}
        missing = FetchResponse.PartitionData(error_code=response.error_code, high_watermark=-1)
        return [answers.get(one.index, missing) for one in offsets]

    async def until_changed(self) -> None:
        """Wait until the topic has other partitions or leaders. A frozen leader would not end a waiting Fetch."""
        while self._current() == self.topic:  # noqa: ASYNC110
            await asyncio.sleep(_WATCH_S)

    def _ask(
        self, leader: int, request: Message, version: int | None = None, wait_s: float = 0
    ) -> Awaitable[Any]:
        if leader == self._node_id:
            return settled(self._router.handle_locally(self._context, request, version))
        deadline = min(after(wait_s + self.timeout_s), self.give_up_s)
        return self._router.attempt(self._context, request, deadline, to=leader, version=version)
