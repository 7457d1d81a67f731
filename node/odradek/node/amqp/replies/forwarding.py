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
from odradek.node.calls.call import CallPorts
from odradek.node.requests.router import after
from odradek.proto.kafka.messages.between_nodes import ForwardRepliesRequest

Reply = ForwardRepliesRequest.DirectReply
ReplyOutcome = asyncio.Future[bool]
"""False if a reply's consumer is known to have gone."""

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


async def is_live(ports: CallPorts, node_id: int) -> bool:
    """Whether a node may have consumers of direct replies. One that is fenced closes its AMQP connections."""

    def seems_live() -> bool:
        broker = ports.image().brokers.get(node_id)
        return broker is not None and not broker.fenced

    if not seems_live():
        await ports.router.catch_up()  # that node may know of a change that this one has yet to apply
    return seems_live()


class _WaitingReply(NamedTuple):
    """A reply, and the function that counts its memory for its publisher."""

    reply: Reply
    hold: Callable[[int], None]
    outcome: ReplyOutcome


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

    def add(self, reply: Reply, hold: Callable[[int], None], outcome: ReplyOutcome) -> None:
        self._waiting.append(_WaitingReply(reply, hold, outcome))
        hold(size_of(reply))
        if not self._is_sending:
            self._is_sending = True
            self._spawn(self._send_all())

    async def _send_all(self) -> None:
        try:
            while self._waiting:
                await self._send(self._next_request())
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

    async def _send(self, request: ForwardRepliesRequest) -> None:
        """Repeat a request until it is answered, and end its replies. If that fails, end all that wait.

        Otherwise each further request would keep its publishers waiting as long."""
        router = self._ports.router
        deadline = after(_GIVE_UP_S)
        while is_there := await is_live(self._ports, self._node_id):
            response = await router.send(router.own, request, deadline, to=self._node_id)
            if not response.error_code:
                gone = set(response.without_consumer)
                for index in range(len(request.replies)):
                    self._end_first(has_consumer=index not in gone)
                return
            if after(_RETRY_PAUSE_S) >= deadline:
                _warnings.warn(
                    "lost", "direct replies are dropped, because node %d does not answer", self._node_id
                )
                break
            await asyncio.sleep(_RETRY_PAUSE_S)
        for _ in range(len(self._waiting)):
            self._end_first(has_consumer=is_there)

    def _end_first(self, *, has_consumer: bool) -> None:
        waiting = self._waiting.popleft()
        waiting.outcome.set_result(has_consumer)
        waiting.hold(-size_of(waiting.reply))
