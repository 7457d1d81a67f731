"""Supplies the producer ids for InitProducerId, from blocks that the controller allocates (KIP-730)."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator

from odradek.node.controller.operations import TIMEOUT_MS
from odradek.node.controller.producer_ids import RESERVED_MARGIN
from odradek.node.metadata.image import MetadataImage
from odradek.node.requests.router import NoAnswerError, Router, after
from odradek.proto.kafka.messages.controller import AllocateProducerIdsRequest


class ProducerIdAllocator:
    """Hands out the ids of one block from memory. A restart loses the rest, so no id is ever given out twice."""

    def __init__(
        self,
        router: Router,
        broker_id: int,
        broker_epoch: Callable[[], int],
        image: Callable[[], MetadataImage],
    ) -> None:
        self._router = router
        self._broker_id = broker_id
        self._broker_epoch = broker_epoch
        self._image = image
        self._ids: Iterator[int] = iter(())
        self._refill: asyncio.Task[bool] | None = None

    async def take(self) -> int | None:
        """Return a new producer id, or None if no block could be allocated. Waiting callers share one request."""
        while (producer_id := self._next_of_block()) is None:
            if self._refill is None or self._refill.done():
                self._refill = asyncio.create_task(self._allocate())
            if not await asyncio.shield(self._refill):
                return None
        return producer_id

    def _next_of_block(self) -> int | None:
        producer_id = next(self._ids, None)
        if producer_id is not None and producer_id + RESERVED_MARGIN < self._image().next_producer_id:
            self._ids = iter(())  # topics have come from another cluster, whose producers may have these ids
            return None
        return producer_id

    async def _allocate(self) -> bool:
        request = AllocateProducerIdsRequest(broker_id=self._broker_id, broker_epoch=self._broker_epoch())
        try:
            block = await self._router.attempt(self._router.own, request, after(TIMEOUT_MS / 1000))
        except NoAnswerError:
            return False
        if not block.error_code:
            self._ids = iter(range(block.producer_id_start, block.producer_id_start + block.producer_id_len))
        return not block.error_code
