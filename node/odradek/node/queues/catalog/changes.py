"""Has the controller change declared queues, exchanges, bindings and policies, and waits until all nodes know of that.

A client may declare a queue at one node, and have the reply to its next request published at any other.
"""

from __future__ import annotations

import asyncio
import weakref
from typing import Any, Final

from odradek.node.calls.call import CallPorts
from odradek.node.metadata.image import EMPTY_IMAGE, MetadataImage
from odradek.node.metadata.tables import TopologyRow
from odradek.node.queues.catalog.asking import PAUSE_S, TIMEOUT_S, ask
from odradek.node.queues.errors import ErrorKind, QueueError, unavailable
from odradek.node.requests.router import after
from odradek.proto.kafka.codec import encode
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    AwaitMetadataRequest,
    ChangeTopologyRequest,
    TopologyChange,
)

_ATTEMPT_S: Final = 1.0


class MetadataChanges:
    """Sends a node's changes to the controller. Its methods raise QueueError.

    Unless it `spreads`, it waits for no other broker."""

    def __init__(self, ports: CallPorts, node_id: int, *, spreads: bool) -> None:
        self._spreads = spreads
        self._ports = ports
        self._node_id = node_id
        self._spread = _weak_tables(EMPTY_IMAGE)
        """The tables that all brokers are known to have."""

    async def change(self, kind: TopologyChange, row: TopologyRow, **fields: Any) -> None:
        """Make the change, and wait until all live brokers know it."""
        request = ChangeTopologyRequest(change=kind, row=b"".join(encode(row, 0)), **fields)
        response = await ask(self._ports.router, request, lambda whole: whole)
        if response.error_code:
            is_missing = response.error_code == ErrorCode.RESOURCE_NOT_FOUND
            error_kind = ErrorKind.NOT_FOUND if is_missing else ErrorKind.REFUSED
            raise QueueError(error_kind, response.error_message or ErrorCode(response.error_code).name)
        if self._ports.image().applied_index < response.index:
            await self._await_index(self._node_id, response.index)
        await self.spread()

    async def spread(self) -> None:
        """Wait until all live brokers know the rows of AMQP's and SNS's tables that this node knows."""
        if not self._spreads:
            return
        image = self._ports.image()
        tables = _weak_tables(image)
        if any(table() is not known() for table, known in zip(tables, self._spread, strict=True)):
            others = (one.broker_id for one in image.live_brokers if one.broker_id != self._node_id)
            await asyncio.gather(*(self._await_index(one, image.applied_index) for one in others))
            self._spread = tables

    async def _await_index(self, node_id: int, index: int) -> None:
        router = self._ports.router
        deadline = after(TIMEOUT_S)
        while (broker := self._ports.image().brokers.get(node_id)) is not None and not broker.fenced:
            response = await router.send(
                router.own, AwaitMetadataRequest(index=index), after(_ATTEMPT_S), to=node_id
            )
            if not response.error_code:
                return
            if after(0) >= deadline:
                raise unavailable(f"node {node_id} does not confirm the declaration")
            await asyncio.sleep(PAUSE_S)


def _weak_tables(image: MetadataImage) -> list[weakref.ref[object]]:
    """Return weak references to the tables, so that an outdated table does not stay in memory."""
    tables = (
        image.declared_queues,
        image.amqp_exchanges,
        image.amqp_bindings,
        image.amqp_policies,
        image.amqp_vhosts,
        image.sns_topics,
        image.sns_subscriptions,
        image.move_tasks,
    )
    return [weakref.ref(table) for table in tables]
