"""Sends the Fetch requests of a Consume stream to the partition leaders."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

from odradek.common.slices import Steps
from odradek.node.calls.consuming import RECORD_COPIES, RETRY_PAUSE_S, WAIT_MS
from odradek.node.calls.partition_requests import fetch_within_limit
from odradek.node.controller.controller import Controller
from odradek.node.dataplane.fetch import DISK_GRACE_MS
from odradek.node.dataplane.fetch_session import SESSIONLESS_EPOCH
from odradek.node.gateway.consume.progress import Progress
from odradek.node.gateway.consume.subscription import TopicPartition
from odradek.node.metadata.image import MetadataImage
from odradek.node.requests.api import settled
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import NoAnswerError, Router, after
from odradek.node.runtime.memory_limit import MemoryClaim, MemoryLimit
from odradek.proto.kafka.messages.fetch import FetchRequest, FetchResponse

TIMEOUT_S: Final = (WAIT_MS + DISK_GRACE_MS) / 1000 + 2


class InFlightFetch(NamedTuple):
    """A Fetch request that was sent to one leader, with its offsets and the memory claim for its response."""

    offsets: dict[TopicPartition, int]
    response: asyncio.Task[FetchResponse]
    claim: MemoryClaim

    def cancel(self) -> None:
        self.response.cancel()
        self.claim.release()


class Fetcher:
    """Keeps at most one Fetch in flight to each leader. The consumer says when to send, and takes the responses."""

    def __init__(
        self,
        router: Router,
        controller: Controller,
        memory: MemoryLimit,
        context: RequestContext,
        isolation_level: int,
        wake: Callable[[], None],
    ) -> None:
        self._router = router
        self._controller = controller
        self._memory = memory
        self._context = context
        self.isolation_level = isolation_level
        self._wake = wake
        self._fetches: dict[int, InFlightFetch] = {}

    def take_answered(self) -> InFlightFetch | None:
        """Remove and return the oldest fetch that has its response. The caller releases its claim."""
        for node_id, fetch in self._fetches.items():
            if fetch.response.done():
                return self._fetches.pop(node_id)
        return None

    def send_fetches(self, progress: Progress, now_s: float, max_bytes: int) -> Steps[float]:
        """Fetch each readable partition from its position. Returns when to retry those that are backing off, or 0."""
        image = self._controller.image
        readable: dict[int, dict[TopicPartition, int]] = {}
        lacking: set[int] = set()
        retry_at_s = 0.0
        for key, one in progress.items():
            yield
            if one.is_paused or one.is_withheld:
                continue
            if one.position >= 0 and one.retry_at_s <= now_s:
                partition_image = image.partition(*key)
                if partition_image is None or partition_image.leader < 0:
                    one.retry_at_s = now_s + RETRY_PAUSE_S
                else:
                    readable.setdefault(partition_image.leader, {})[key] = one.position
                    if (
                        partition_image.leader not in self._fetches
                        or key not in self._fetches[partition_image.leader].offsets
                    ):
                        lacking.add(partition_image.leader)
            if one.retry_at_s > now_s:
                retry_at_s = min(retry_at_s or one.retry_at_s, one.retry_at_s)
        for leader in sorted(lacking):
            request, claim = (
                (yield from self._request(image, readable[leader], max_bytes)),
                MemoryClaim(self._memory),
            )
            if leader in self._fetches:
                self._fetches[leader].cancel()  # that Fetch lacks a partition, and may stay parked for long
            self._fetches[leader] = InFlightFetch(
                readable[leader], asyncio.create_task(self._fetch(leader, request, claim)), claim
            )
        return retry_at_s

    def cancel(self) -> None:
        """Forget the requests in flight and the responses that were not taken."""
        fetches, self._fetches = self._fetches, {}
        for fetch in fetches.values():
            fetch.cancel()

    def _request(
        self, image: MetadataImage, offsets: dict[TopicPartition, int], max_bytes: int
    ) -> Steps[FetchRequest]:
        """Build a Fetch. It keeps the order of the partitions, because the first ones may use up `max_bytes`."""
        topics: list[FetchRequest.FetchTopic] = []
        for (topic, index), offset in offsets.items():
            if not topics or topics[-1].topic != topic:
                topics.append(FetchRequest.FetchTopic(topic=topic, partitions=[]))
            asked = FetchRequest.FetchPartition(
                partition=index,
                fetch_offset=offset,
                partition_max_bytes=max_bytes,
                # Without the epoch, a former leader that is behind would answer OFFSET_OUT_OF_RANGE.
                current_leader_epoch=image.topics_by_name[topic].partitions[index].leader_epoch,
            )
            topics[-1].partitions.append(asked)
            yield
        return FetchRequest(
            max_wait_ms=WAIT_MS,
            min_bytes=1,
            max_bytes=max_bytes,
            isolation_level=self.isolation_level,
            session_epoch=SESSIONLESS_EPOCH,
            topics=topics,
        )

    async def _fetch(self, leader: int, request: FetchRequest, claim: MemoryClaim) -> FetchResponse:
        def ask(request: FetchRequest) -> Awaitable[FetchResponse]:
            if leader == self._controller.node_id:  # a local Fetch needs no timeout
                return settled(self._router.handle_locally(self._context, request))
            return self._router.attempt(self._context, request, after(TIMEOUT_S), to=leader)

        try:
            return await fetch_within_limit(ask, request, claim, RECORD_COPIES)
        except NoAnswerError as failure:
            return FetchResponse(error_code=failure.error)
        finally:
            self._wake()
