"""Translates the methods of the classes `exchange` and `queue` for `amqp/topology`, and sends their replies."""

from __future__ import annotations

from typing import Any

from pamqp import commands

from odradek.node.amqp.errors import AmqpError, ReplyCode, not_found
from odradek.node.amqp.replies.addresses import REPLY_TO
from odradek.node.api.amqp.frames import method_frame
from odradek.node.api.amqp.link import ClientLink
from odradek.node.metadata.amqp_tables import AmqpBindingRecord, AmqpExchangeRecord
from odradek.node.requests.api import Operation

Exchange, Queue = commands.Exchange, commands.Queue


class TopologyMethods:
    """Those of one channel."""

    def __init__(self, link: ClientLink, number: int) -> None:
        self._link = link
        self._topology = link.topology
        self._number = number
        self._last_queue = ""

    def _reply(self, method: Any, cls: type, *values: Any) -> None:
        if not getattr(method, "nowait", False):
            self._link.send(method_frame(self._number, cls, *values))

    def queue_name(self, name: str) -> str:
        """Return the name of a queue. An empty one stands for the queue that the channel has declared last."""
        if not (name or self._last_queue):
            raise AmqpError(ReplyCode.NOT_FOUND, "no previously declared queue")
        return name or self._last_queue

    async def exchange_declare(self, method: Any) -> None:
        asked = AmqpExchangeRecord(name=method.exchange, kind=method.exchange_type, is_durable=method.durable)
        asked.is_auto_delete, asked.is_internal = method.auto_delete, method.internal
        await self._topology.declare_exchange(asked, method.arguments, passive=method.passive)
        self._reply(method, Exchange.DeclareOk)

    async def exchange_delete(self, method: Any) -> None:
        await self._topology.delete_exchange(method.exchange, if_unused=method.if_unused)
        self._reply(method, Exchange.DeleteOk)

    async def exchange_bind(self, method: Any) -> None:
        asked = AmqpBindingRecord(source=method.source, destination=method.destination, is_to_exchange=True)
        asked.routing_key, asked.is_removed = method.routing_key, isinstance(method, Exchange.Unbind)
        await self._topology.bind(asked, method.arguments)
        self._reply(method, Exchange.UnbindOk if asked.is_removed else Exchange.BindOk)

    exchange_unbind = exchange_bind

    async def queue_declare(self, method: Any) -> None:
        topology, name = self._topology, method.queue
        if name.startswith(REPLY_TO):  # a server asks so whether the client of a request is still there
            if name != REPLY_TO and not await self._link.service.replies.has_consumer(topology.vhost, name):
                raise not_found("queue", name, topology.vhost)
            self._reply(method, Queue.DeclareOk, name, 0, 1)
            return
        if method.passive:
            queue = topology.queue("queue.declare", Operation.DESCRIBE, name)
            messages, _, consumers = await topology.counts(queue)
        else:
            queue, messages, consumers = await topology.declare_queue(
                name,
                method.arguments,
                durable=method.durable,
                exclusive=method.exclusive,
                auto_delete=method.auto_delete,
            )
        self._last_queue = queue.name
        self._reply(method, Queue.DeclareOk, queue.name, messages, consumers)

    async def queue_bind(self, method: Any) -> None:
        asked = AmqpBindingRecord(source=method.exchange, destination=self.queue_name(method.queue))
        asked.routing_key = method.routing_key or ("" if method.queue else asked.destination)
        asked.is_removed = isinstance(method, Queue.Unbind)
        await self._topology.bind(asked, method.arguments)
        self._reply(method, Queue.UnbindOk if asked.is_removed else Queue.BindOk)

    queue_unbind = queue_bind

    async def queue_purge(self, method: Any) -> None:
        self._reply(method, Queue.PurgeOk, await self._topology.purge_queue(self.queue_name(method.queue)))

    async def queue_delete(self, method: Any) -> None:
        name = self.queue_name(method.queue)
        count = await self._topology.delete_queue(name, if_unused=method.if_unused, if_empty=method.if_empty)
        self._reply(method, Queue.DeleteOk, count)
