"""A client process that repeats each call until it succeeds, and the two ways in which it leaves a node.

A *patient* probe stays until the node closes the connection or answers with an error, as clients with default settings
do. Its only timeout is for a machine without power. So it is stuck at a node that holds its clients.

A *prompt* probe leaves a node as soon as that is fenced. So it waits for the cluster alone, and for no timeout.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any, Final, TypeVar

from tests.sim.amqp.client import Closed
from tests.sim.client import Address, Client
from tests.sim.cluster import Node
from tests.sim.history import TopicPartition
from tests.sim.transacting import error_in
from tests.support.clients.kafka_messages import build

from odradek.jepsen.workloads.share.client import PASSING
from odradek.proto.kafka.api import ApiKey, request_class, response_class
from odradek.proto.kafka.errors import ErrorCode as E

if TYPE_CHECKING:
    from tests.sim.sick.world import SickWorld

T = TypeVar("T")
Owner = TopicPartition | str
"""A partition stands for its leader, and the name of a group or transaction for its coordinator."""

SILENCE_S: Final = 3
"""The `request.timeout.ms` that the manual recommends against a vanished machine."""
_REQUEST_TIMEOUT_S: Final = 30
_BACKOFF_S: Final = 0.05
_RETRIABLE: Final = PASSING | {E.SHARE_SESSION_NOT_FOUND, E.INVALID_SHARE_SESSION_EPOCH}


class Probe:
    """A client that connects to the node `home`, or asks it for leaders and coordinators."""

    def __init__(self, world: SickWorld, client: Client, home: Node, *, is_patient: bool) -> None:
        self.client = client
        self.home = home
        self.last_error = "no error"
        self.node = home
        """Where the present attempt waits."""
        self._world = world
        self._is_patient = is_patient
        self._timeout: asyncio.Timeout | None = None
        self._heard_s = world.now_s
        self._avoided: Node | None = None
        self._owners: dict[Owner, Node] = {}

    def __repr__(self) -> str:
        return f"{self.client.loop.name} at {self.node} after {self.last_error}"

    async def persist(self, attempt: Callable[[], Awaitable[T]]) -> T:
        """Return the result of the first attempt that succeeds. Each begins at another node."""
        while True:
            self.node = self.home
            try:
                async with asyncio.timeout(None) as self._timeout:
                    return await attempt()
            except (OSError, Closed) as error:
                self.last_error = repr(error)
            finally:
                self._timeout = None
            self.move_on()
            await asyncio.sleep(_BACKOFF_S)

    def move_on(self) -> None:
        """Leave the present node for the next one."""
        self.client.close("")
        self._owners.clear()
        brokers = self._world.cluster.brokers
        after = brokers.index(self.home) + 1
        self.home = next(node for node in brokers[after:] + brokers[:after] if node is not self._avoided)

    def look(self) -> None:
        """End the present attempt if the probe gives its node up. Call it often."""
        now_s = self._world.now_s
        if self.node.machine.has_power:
            self._heard_s = now_s
        is_silent = now_s - self._heard_s >= SILENCE_S
        is_known_as_fenced = not self._is_patient and self.node in self._world.fenced
        if self._timeout and (is_silent or is_known_as_fenced):
            self._avoided = self.node
            self.client.loop.call_soon(self._give_up, self._timeout)

    def _give_up(self, timeout: asyncio.Timeout) -> None:
        if timeout is self._timeout and not timeout.expired():
            timeout.reschedule(0)

    # -- Kafka's protocol

    async def call(self, owner: Owner, api: str, version: int, **fields: Any) -> Any:
        """Send a request until its response has no error."""
        return await self.persist(lambda: self.ask(owner, api, version, **fields))

    async def ask(self, owner: Owner, api: str, version: int, **fields: Any) -> Any:
        """Send a request once. Raises OSError."""
        return await self.ask_node(await self.node_of(owner), api, version, **fields)

    async def node_of(self, owner: Owner) -> Node:
        """Return the leader or coordinator as this probe knows it. Raises OSError."""
        if owner not in self._owners:
            self._owners[owner] = await self._find(owner)
        return self._owners[owner]

    async def ask_node(self, node: Node, api: str, version: int, **fields: Any) -> Any:
        self.node = node
        key = ApiKey[api]
        request = build(request_class(key), fields)
        response = await self.client.ask(
            node.address, request, version, response_class(key), timeout_s=_REQUEST_TIMEOUT_S
        )
        if error := error_in(response):
            self._world.verdict.check(
                error in _RETRIABLE, "X3 an error that nobody asked for", api, error.name
            )
            raise ConnectionError(f"{api}: {error.name}")
        return response

    async def _find(self, owner: Owner) -> Node:
        if isinstance(owner, str):
            found = await self.ask_node(self.home, "FIND_COORDINATOR", 3, key=owner)
            return self._node_at((found.host, found.port))
        topic, index = owner
        metadata = await self.ask_node(self.home, "METADATA", 12, topics=[{"name": topic}])
        partition = metadata.topics[0].partitions[index]
        self.client.leader_epochs[owner] = partition.leader_epoch
        for broker in metadata.brokers:
            if broker.node_id == partition.leader_id:
                return self._node_at((broker.host, broker.port))
        raise ConnectionError(f"{topic} has no leader")

    def _node_at(self, address: Address) -> Node:
        return next(node for node in self._world.cluster.brokers if node.address == address)
