"""Sends the markers of prepared transactions to the partition leaders (WriteTxnMarkers), until each partition has one.

Requests in flight to one leader are limited, and waiting markers share the next request. The leader answers soon even
if a partition is stuck (`api/kafka/handlers/markers`), so such a partition delays others by one request at most.
"""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict, deque
from collections.abc import Awaitable, Callable, Iterable
from itertools import groupby
from operator import itemgetter
from typing import Final, NamedTuple

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.common.slices import Steps, run
from odradek.node.coordinator.runtime import CoordinatorRuntime
from odradek.node.metadata.image import EMPTY_IMAGE
from odradek.node.metadata.topic_names import CONSUMER_OFFSETS
from odradek.node.requests.router import CATCH_UP_S, NoAnswerError, Router, after
from odradek.node.runtime.attempts import attempt_until_done
from odradek.node.transactions.shard import TransactionShard
from odradek.node.transactions.states import TxnMetadata, TxnState
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.transactions import WriteTxnMarkersRequest, WriteTxnMarkersResponse

Key = tuple[str, int]

REQUEST_TIMEOUT_S: Final = 10.0
_REQUESTS_PER_NODE_MAX: Final = 32
_PARTITIONS_PER_REQUEST_MAX: Final = 1_000
_PAUSE_MS_MIN, _PAUSE_MS_MAX = 10, 500
_WARN_AFTER_S: Final = 30.0

log = logging.getLogger(__name__)


class _Queued(NamedTuple):
    """A transaction marker that waits for a WriteTxnMarkers request to one leader."""

    marker: WriteTxnMarkersRequest.WritableTxnMarker
    partitions: int
    stored: asyncio.Future[set[Key]]
    """The partitions that have confirmed the marker."""


class MarkerSender:
    """Sends the markers of each prepared transaction while this node coordinates it; a new coordinator resends all.

    `catch_up` waits until this node has applied all metadata that was committed before the call."""

    def __init__(
        self, router: Router, coordinators: CoordinatorRuntime, catch_up: Callable[[], Awaitable[None]]
    ) -> None:
        self._router = router
        self._coordinators = coordinators
        self._catch_up = catch_up
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._left: dict[str, tuple[TxnMetadata, list[Key]]] = {}
        self._queues: defaultdict[int, deque[_Queued]] = defaultdict(deque)
        self._senders: defaultdict[int, list[asyncio.Task[None]]] = defaultdict(list)
        self._delays = RateLimitedLog(log)

    def send(self, transactional_id: str, transaction: TxnMetadata) -> None:
        if (earlier := self._tasks.pop(transactional_id, None)) is not None:
            earlier.cancel()
        self._tasks[transactional_id] = asyncio.create_task(self._send_all(transactional_id, transaction))

    def unmarked_topics(self, transactional_id: str, transaction: TxnMetadata) -> set[str]:
        """Return the topics in which a partition may still lack the marker of a prepared transaction."""
        sent, left = self._left.get(transactional_id, (None, []))
        is_sending = sent is not None and sent.has_markers_of(transaction)
        return {topic for topic, _ in left} if is_sending else set(transaction.partitions)

    def stop(self) -> None:
        while self._tasks:
            self._tasks.popitem()[1].cancel()
        for senders in self._senders.values():
            for task in senders:
                task.cancel()

    async def _send_all(self, transactional_id: str, transaction: TxnMetadata) -> None:
        await asyncio.sleep(0)  # the response to EndTxn leaves first
        shard, warn_at = self._coordinators.shard(transactional_id), after(_WARN_AFTER_S)
        left = [
            (topic, index) for topic, indexes in transaction.partitions.items() for index in sorted(indexes)
        ]
        self._left[transactional_id] = transaction, left

        async def attempt() -> bool:
            parts = await run(self._by_leader(left))
            writes = [self._write(transaction, leader, keys) for leader, keys in parts]
            failed = [await writes[0]] if len(writes) == 1 else await asyncio.gather(*writes)
            left[:] = [key for keys in failed for key in keys]
            if left and after(0) > warn_at:
                text = "transaction %r waits for %d partitions, such as %s-%d, to store its marker"
                self._delays.warn("", text, transactional_id, len(left), *left[0])
            return not left

        what = f"sending the markers of {transactional_id!r}"
        await attempt_until_done(
            lambda: left and shard.is_leading, attempt, what, _PAUSE_MS_MIN, _PAUSE_MS_MAX
        )
        del self._tasks[transactional_id], self._left[transactional_id]
        if not left:
            shard.write(TransactionShard, TransactionShard.complete, (transactional_id, transaction))

    def _by_leader(self, keys: Iterable[Key]) -> Steps[list[tuple[int | None, list[Key]]]]:
        parts: list[tuple[int | None, list[Key]]] = []
        filling: dict[int | None, list[Key]] = {}
        for key in keys:
            leader = self._router.marker_owner(*key)
            if leader not in filling or len(filling[leader]) == _PARTITIONS_PER_REQUEST_MAX:
                filling[leader] = []
                parts.append((leader, filling[leader]))
            filling[leader].append(key)
            yield
        return parts

    async def _write(self, transaction: TxnMetadata, leader: int | None, keys: list[Key]) -> list[Key]:
        """Send the marker to one leader, and return the partitions that may still lack it."""
        if leader is None:
            return await self._not_deleted(keys)
        marker = WriteTxnMarkersRequest.WritableTxnMarker(
            producer_id=transaction.producer.producer_id,
            producer_epoch=transaction.producer.epoch,
            transaction_result=transaction.state is TxnState.PREPARE_COMMIT,
            coordinator_epoch=transaction.number,
            topics=[
                WriteTxnMarkersRequest.WritableTxnMarkerTopic(
                    name=name, partition_indexes=[index for _, index in some]
                )
                for name, some in groupby(keys, itemgetter(0))
            ],
        )
        queued = _Queued(marker, len(keys), asyncio.get_running_loop().create_future())
        self._queues[leader].append(queued)
        if len(self._senders[leader]) < _REQUESTS_PER_NODE_MAX:
            self._senders[leader].append(asyncio.create_task(self._empty_queue(leader)))
        stored = await queued.stored
        return [key for key in keys if key not in stored]

    async def _empty_queue(self, leader: int) -> None:
        queue = self._queues[leader]
        while queue:
            taken, room = [], _PARTITIONS_PER_REQUEST_MAX
            while queue and (room := room - queue[0].partitions) >= 0:
                taken.append(queue.popleft())
            for queued, stored in zip(taken, await self._ask(taken), strict=True):
                if not queued.stored.cancelled():
                    queued.stored.set_result(stored)
        self._senders[leader] = [one for one in self._senders[leader] if one is not asyncio.current_task()]

    async def _ask(self, taken: list[_Queued]) -> list[set[Key]]:
        request = WriteTxnMarkersRequest(markers=[one.marker for one in taken], are_numbered=True)
        try:
            response = await self._router.attempt(self._router.own, request, after(REQUEST_TIMEOUT_S))
            return [_confirmed(result) for _, result in zip(taken, response.markers, strict=True)]
        except NoAnswerError:
            pass
        except Exception:  # no caller awaits this task
            log.exception("sending markers failed and will be retried")
        return [set() for _ in taken]

    async def _not_deleted(self, keys: list[Key]) -> list[Key]:
        """Return the partitions that were not deleted. If one is missing, refresh the metadata first: it may be new."""
        # A starting node may lead a shard before its coordinators have received the first metadata image.
        if self._coordinators.now().image is EMPTY_IMAGE or all(map(self._exists, keys)):
            return keys
        try:
            async with asyncio.timeout(CATCH_UP_S):
                await self._catch_up()
        except TimeoutError:
            return keys
        return list(filter(self._exists, keys))

    def _exists(self, key: Key) -> bool:
        return key[0] == CONSUMER_OFFSETS or self._coordinators.now().image.partition(*key) is not None


def _confirmed(result: WriteTxnMarkersResponse.WritableTxnMarkerResult) -> set[Key]:
    return {
        (topic.name, one.partition_index)
        for topic in result.topics
        for one in topic.partitions
        if one.error_code == ErrorCode.NONE
    }
