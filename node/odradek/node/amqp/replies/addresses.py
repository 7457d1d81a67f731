"""Keeps the addresses of direct replies, and passes each reply to its consumer or to the node of that consumer."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Coroutine, Iterable
from typing import Any, Final

from odradek.node.amqp.messages import AmqpMessage
from odradek.node.amqp.replies.forwarding import Reply, ReplyOutbox, ReplyOutcome, is_live
from odradek.node.calls.call import CallPorts
from odradek.node.requests.router import after
from odradek.node.runtime.memory_limit import MemoryClaim, MemoryLimit
from odradek.proto.kafka.messages.between_nodes import ForwardRepliesRequest, ForwardRepliesResponse

REPLY_TO: Final = "amq.rabbitmq.reply-to"
_ADDRESS: Final = re.compile(re.escape(REPLY_TO) + r"\.([0-9]{1,10})\.[\w-]{22}", re.ASCII)
_PROBE_S: Final = 2.0


def node_of(name: str) -> int | None:
    """Return the node that an address names, or None if the name is no address."""
    found = _ADDRESS.fullmatch(name)
    return None if found is None else int(found[1])


def addresses_among(routing_keys: Iterable[str]) -> list[str]:
    return [key for key in dict.fromkeys(routing_keys) if _ADDRESS.fullmatch(key)]


class ReplyAddresses:
    """A node's part in direct reply-to. An address is valid only in the virtual host of its consumer."""

    def __init__(
        self,
        ports: CallPorts,
        node_id: int,
        memory: MemoryLimit,
        spawn: Callable[[Coroutine[Any, Any, None]], object],
    ) -> None:
        self._ports = ports
        self._node_id = node_id
        self._spawn = spawn
        self._memory = memory
        self._dead_letters = MemoryClaim(memory)
        self.prefix = f"{REPLY_TO}.{node_id}."
        """A new address is this and 22 random characters."""
        self._consumers: dict[tuple[str, str], Callable[[Reply], None]] = {}
        self._outboxes: dict[int, ReplyOutbox] = {}
        self._last_taken: dict[int, tuple[int, int]] = {}
        """For each other node, the broker epoch and the sequence number of its last request."""

    def open(self, vhost: str, address: str, deliver: Callable[[Reply], None]) -> None:
        assert node_of(address) == self._node_id, address
        self._consumers[vhost, address] = deliver

    def close(self, vhost: str, address: str) -> None:
        del self._consumers[vhost, address]

    def publish(self, vhost: str, message: AmqpMessage, hold: Callable[[int], None]) -> list[ReplyOutcome]:
        """Send a message of the default exchange to the addresses among its keys, and return an outcome for each.

        The caller has checked the permissions. `hold` gets each change of the bytes that wait for another node."""
        addresses = addresses_among([message.routing_key.decode(errors="replace"), *message.content.copies])
        return [self._send(vhost, address, message, hold) for address in addresses]

    def publish_dead(self, vhost: str, address: str, dead_letter: AmqpMessage) -> None:
        """Send a dead letter. It has no connection that could be slowed down, so it is dropped if memory is short."""
        if not self._memory.is_tight:
            self._send(vhost, address, dead_letter, self._hold_dead_letters)

    def _hold_dead_letters(self, size: int) -> None:
        self._dead_letters.hold(self._dead_letters.size + size)

    def _send(
        self, vhost: str, address: str, message: AmqpMessage, hold: Callable[[int], None]
    ) -> ReplyOutcome:
        reply = Reply(
            vhost=vhost,
            address=address,
            routing_key=message.routing_key,
            properties=message.content.encoded,
            body=message.body,
        )
        node_id = node_of(address)
        assert node_id is not None, address
        outcome: ReplyOutcome = asyncio.get_running_loop().create_future()
        if node_id == self._node_id:
            outcome.set_result(self._deliver(reply))
        elif node_id in self._ports.image().brokers:
            self._outbox(node_id).add(reply, hold, outcome)
        else:
            outcome.set_result(False)
        return outcome

    def _outbox(self, node_id: int) -> ReplyOutbox:
        if node_id not in self._outboxes:
            self._outboxes[node_id] = ReplyOutbox(self._ports, self._node_id, node_id, self._spawn)
        return self._outboxes[node_id]

    def _deliver(self, reply: Reply) -> bool:
        """Pass a reply to its consumer, and return whether there is one."""
        deliver = self._consumers.get((reply.vhost, reply.address))
        if deliver is not None:
            deliver(reply)
        return deliver is not None

    async def has_consumer(self, vhost: str, address: str) -> bool:
        """Whether an address has its consumer. One whose node is live and does not answer counts as there."""
        node_id = node_of(address)
        if node_id is None or node_id == self._node_id:
            return (vhost, address) in self._consumers
        if not await is_live(self._ports, node_id):
            return False
        request = ForwardRepliesRequest(probed_vhost=vhost, probed_address=address)
        router = self._ports.router
        response = await router.send(router.own, request, after(_PROBE_S), to=node_id)
        return bool(response.error_code or response.has_consumer)

    def on_request(self, request: ForwardRepliesRequest) -> ForwardRepliesResponse:
        """Deliver another node's replies, unless the request is a repeat or has been overtaken."""
        position = (request.broker_epoch, request.sequence)
        response = ForwardRepliesResponse()
        if request.replies and position > self._last_taken.get(request.broker_id, (-1, -1)):
            self._last_taken[request.broker_id] = position
            for index, reply in enumerate(request.replies):
                if not self._deliver(reply):
                    response.without_consumer.append(index)
        response.has_consumer = (request.probed_vhost, request.probed_address) in self._consumers
        return response
