"""Sends direct replies to the node of their consumer, in their order, with one request in flight to each node.

That node answers without waiting for the consumer, so a slow consumer holds up no other's replies. Replies that wait
here count against their publisher's connection, which is not read while it has too many.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Coroutine
from typing import Any, Final, NamedTuple

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.node.controller.features import DATA_VERSION, QUEUES_LEVEL
from odradek.node.gateway.call import CallPorts
from odradek.node.metadata.image import MetadataImage
from odradek.node.requests.router import after
from odradek.proto.kafka.messages.between_nodes import ForwardRepliesRequest

Reply = ForwardRepliesRequest.DirectReply

_REPLY_OVERHEAD_BYTES: Final = 512
_REQUEST_BYTES: Final = 1024 * 1024
"""A request takes no further reply once it has this size."""
_GIVE_UP_S: Final = 5.0
_RETRY_PAUSE_S: Final = 0.2

log = logging.getLogger(__name__)
_warnings: Final = RateLimitedLog(log)


def size_of(reply: Reply) -> int:
    """Return about how much memory a reply takes."""
    return len(reply.properties) + len(reply.body) + _REPLY_OVERHEAD_BYTES


def can_forward(image: MetadataImage) -> bool:
    return image.features.get(DATA_VERSION, 0) >= QUEUES_LEVEL


async def is_live(ports: CallPorts, node_id: int) -> bool:
    """Whether a node may have consumers of direct replies. One that is fenced closes its AMQP connections."""

    def seems_live() -> bool:
        broker = ports.image().brokers.get(node_id)
        return broker is not None and not broker.fenced and can_forward(ports.image())

    if not seems_live():
        await ports.router.catch_up()  # that node may know of a change that this one has yet to apply
    return seems_live()


class _WaitingReply(NamedTuple):
    """A reply, and the function that counts its memory for its publisher."""

    reply: Reply
    hold: Callable[[int], None]


class ReplyOutbox:
    """The replies that wait for one other node. It has a task only while it has replies."""

    def __init__(
        self,
        ports: CallPorts,
        own_id: int,
        node_id: int,
        spawn: Callable[[Coroutine[Any, Any, None]], object],
    ) -> None:
        self._ports = ports
        self._own_id = own_id
        self._node_id = node_id
        self._spawn = spawn
        self._waiting: deque[_WaitingReply] = deque()
        self._sequence = 0
        self._is_sending = False

    def add(self, reply: Reply, hold: Callable[[int], None]) -> None:
        self._waiting.append(_WaitingReply(reply, hold))
        hold(size_of(reply))
        if not self._is_sending:
            self._is_sending = True
            self._spawn(self._send_all())

    async def _send_all(self) -> None:
        try:
            while self._waiting:
                request = self._next_request()
                if await self._send(request):
                    self._free(len(request.replies))
                else:  # all, or each further request would keep its publishers waiting as long
                    self._free(len(self._waiting))
        finally:
            self._is_sending = False

    def _next_request(self) -> ForwardRepliesRequest:
        self._sequence += 1
        request = ForwardRepliesRequest(broker_id=self._own_id, sequence=self._sequence)
        if (own := self._ports.image().brokers.get(self._own_id)) is not None:
            request.broker_epoch = own.epoch
        size = 0
        for waiting in self._waiting:
            request.replies.append(waiting.reply)
            size += size_of(waiting.reply)
            if size >= _REQUEST_BYTES:
                break
        return request

    async def _send(self, request: ForwardRepliesRequest) -> bool:
        """Repeat a request until it is answered. Return False if its node has gone or does not answer."""
        router = self._ports.router
        deadline = after(_GIVE_UP_S)
        while await is_live(self._ports, self._node_id):
            response = await router.send(router.own, request, deadline, to=self._node_id)
            if not response.error_code:
                return True
            if after(_RETRY_PAUSE_S) >= deadline:
                _warnings.warn(
                    "lost", "direct replies are dropped, because node %d does not answer", self._node_id
                )
                break
            await asyncio.sleep(_RETRY_PAUSE_S)
        return False

    def _free(self, count: int) -> None:
        for _ in range(count):
            waiting = self._waiting.popleft()
            waiting.hold(-size_of(waiting.reply))
