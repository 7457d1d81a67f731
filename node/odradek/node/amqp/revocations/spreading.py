"""Takes revocations from publishers and from other nodes, and has every broker apply them.

A node sends its own clients' revocations to each broker until that has answered. A broker that has restarted has
forgotten all, so it gets from each node all that this remembers.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.amqp.messages import AmqpMessage
from odradek.node.amqp.revocations.held_tasks import HeldTasks
from odradek.node.amqp.revocations.memory import NAMES_AT_ONCE_MAX, Revocation, RevocationMemory, Revoker
from odradek.node.amqp.revocations.names import revoked_by
from odradek.node.calls.call import CallPorts
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.router import after
from odradek.proto.kafka.messages.between_nodes import RevokeTasksRequest

_APPLY_S: Final = 2.0
"""How long a node waits for its queues before it answers. They go on after that."""
_CONFIRM_S: Final = 3.0
_ATTEMPT_S: Final = 5.0
_PAUSE_S: Final = 0.25
_NAMES_PER_REQUEST: Final = 2_000


class _Recipient:
    """A broker, from its start to its end."""

    def __init__(self, epoch: int, known_before: int) -> None:
        self.epoch = epoch
        self.known_before = known_before
        """The number of the last revocation before its start."""
        self.has_got = 0
        self.sending: asyncio.Task[None] | None = None


class Revocations:
    """One for each node. `held_tasks` returns those of the queues that it leads."""

    def __init__(
        self,
        ports: CallPorts,
        node_id: int,
        memory: RevocationMemory,
        held_tasks: Callable[[], list[HeldTasks]],
    ) -> None:
        self._ports = ports
        self._node_id = node_id
        self._memory = memory
        self._held_tasks = held_tasks
        self._recipients: dict[int, _Recipient] = {}
        self._progress = asyncio.Event()

    async def on_control_message(self, revoker: Revoker, message: AmqpMessage) -> None:
        """Return when the tasks that a message revokes are stored as ready, or that takes long."""
        if message.exchange.startswith(b"reply."):  # a worker's answer
            return
        content_type = message.content.properties.get("content_type", b"")
        if not (names := await slices.run(revoked_by(message.body, content_type))):
            return
        await slices.run(self._remember(revoker, names))
        number = self._memory.last_number
        self.follow_brokers()
        with suppress(TimeoutError):
            async with asyncio.timeout(_CONFIRM_S):
                while any(one.sending and one.has_got < number for one in self._recipients.values()):
                    await self._progress.wait()

    async def on_request(self, request: RevokeTasksRequest) -> None:
        for one in request.revocations:
            revoker = Revoker(one.vhost, one.principal, one.client_host, is_local=False)
            await slices.run(self._remember(revoker, one.names))
        await self._apply()

    def follow_brokers(self) -> None:
        """Begin to send each live broker what it lacks."""
        brokers = self._ports.image().brokers
        for node_id, recipient in list(self._recipients.items()):
            if node_id not in brokers or brokers[node_id].epoch != recipient.epoch:
                self._drop(node_id)
        for node_id, broker in brokers.items():
            if node_id not in self._recipients:
                self._recipients[node_id] = _Recipient(broker.epoch, self._memory.last_number)
            recipient = self._recipients[node_id]
            if recipient.sending is None and self._is_behind(node_id, recipient):
                recipient.sending = asyncio.create_task(self._keep_up(node_id, recipient))

    def stop(self) -> None:
        for node_id in list(self._recipients):
            self._drop(node_id)

    def _drop(self, node_id: int) -> None:
        if (sending := self._recipients.pop(node_id).sending) is not None:
            sending.cancel()

    def _remember(self, revoker: Revoker, names: Sequence[int]) -> Steps[None]:
        for at in range(0, len(names), NAMES_AT_ONCE_MAX):
            self._memory.add(revoker, names[at : at + NAMES_AT_ONCE_MAX])
            yield

    async def _apply(self) -> None:
        number, queues = self._memory.last_number, self._held_tasks()
        await slices.run(_look_at(queues))
        with suppress(TimeoutError):
            async with asyncio.timeout(_APPLY_S):
                for one in queues:
                    await one.has_applied(number)

    def _is_behind(self, node_id: int, recipient: _Recipient) -> bool:
        broker = self._ports.image().brokers.get(node_id)
        return broker is not None and not broker.fenced and recipient.has_got < self._memory.last_number

    async def _keep_up(self, node_id: int, recipient: _Recipient) -> None:
        try:
            while self._is_behind(node_id, recipient):
                number = self._memory.last_number
                if node_id == self._node_id:
                    await self._apply()
                elif not await self._send(node_id, recipient):
                    await asyncio.sleep(_PAUSE_S)
                    continue
                recipient.has_got = number
                self._progress.set()
                self._progress.clear()
        finally:
            recipient.sending = None
            self._progress.set()
            self._progress.clear()

    async def _send(self, node_id: int, recipient: _Recipient) -> bool:
        """Send another broker what it lacks. False if that must be repeated."""
        router = self._ports.router
        lacking = (
            one
            for one in self._memory.since(recipient.has_got)
            if one.revoker.is_local or one.number <= recipient.known_before
        )
        for request in _requests(lacking):
            if (await router.send(router.own, request, after(_ATTEMPT_S), to=node_id)).error_code:
                return False
        return True


def may_write(ports: CallPorts, revoker: Revoker, topic: str) -> bool:
    own = ports.router.own
    context = replace(own, principal=revoker.principal, client_host=revoker.client_host, is_node=False)
    return ports.access.allows(context, Operation.WRITE, Resource.TOPIC, topic)


def _look_at(queues: list[HeldTasks]) -> Steps[None]:
    for one in queues:
        one.look()
        yield


def _requests(revocations: Iterable[Revocation]) -> Iterator[RevokeTasksRequest]:
    request, count = RevokeTasksRequest(), 0
    for _, revoker, names in revocations:
        request.revocations.append(
            request.RevokedTasks(
                vhost=revoker.vhost,
                principal=revoker.principal,
                client_host=revoker.client_host,
                names=list(names),
            )
        )
        count += len(names)
        if count >= _NAMES_PER_REQUEST:
            yield request
            request, count = RevokeTasksRequest(), 0
    if count:
        yield request
