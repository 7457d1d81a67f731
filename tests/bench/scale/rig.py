"""What a load knows of the cluster that it runs on, which is either the model or real processes."""

import asyncio
from collections import Counter
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, NamedTuple, Protocol, TypeVar

from tests.sim.client import Wire
from tests.support.clients.kafka_messages import build

from odradek.proto.kafka.api import ApiKey, request_class

T = TypeVar("T")
Address = tuple[str, int]
CLIENTS = 192
SETTINGS = {
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    "group.share.assignment.interval.ms": "0",
    "odradek.grpc.listener": "",
    "odradek.http.listener": "",
}


class Shape(NamedTuple):
    """The hosts of a cluster. The first processes of three hosts are the controllers, unless those are separate."""

    hosts: int
    processes: int = 1
    has_separate_controllers: bool = False
    racks: int = 0


class Reading(NamedTuple):
    """The counters of a cluster at one moment."""

    time_s: float
    cpu_s: Counter[int]
    """By process."""
    node_messages: int
    """Writes to the connections between nodes. Only the model counts them."""


class Rig(Protocol):
    """A running cluster. `scale` is a factor for the number of operations in a load."""

    scale: float
    seed: int
    brokers: dict[int, Address]
    amqp_addresses: Sequence[Address]
    """Clients take these in turn, as behind a load balancer."""
    aws_addresses: Sequence[Address]

    def read(self) -> Reading: ...

    def wall_ms(self) -> int: ...


Work = Callable[[Rig], Coroutine[Any, Any, T]]
"""The clients of a load."""


async def attach(protocol: T, address: Address) -> T:
    """Gives a protocol a new connection, and returns it."""
    await asyncio.get_running_loop().create_connection(lambda: protocol, *address)
    return protocol


async def connect(address: Address) -> Wire:
    return await attach(Wire("scale"), address)


def ask(wire: Wire, key: ApiKey, version: int, /, **fields: Any) -> asyncio.Future[Any]:
    return wire.send(build(request_class(key), fields), version)


async def wait_until_settled(rig: Rig) -> None:
    """Returns when each broker lists all brokers, and the controllers have shared out the coordinator shards."""
    for address in rig.brokers.values():
        while await _count_brokers(address) < len(rig.brokers):  # noqa: ASYNC110
            await asyncio.sleep(0.1)
    while not await _are_coordinators_even(rig.brokers[1]):  # noqa: ASYNC110
        await asyncio.sleep(0.1)


async def _are_coordinators_even(address: Address) -> bool:
    """Of the eight shards, none of the three controllers leads more than three in the end."""
    groups = [f"probe{number}" for number in range(800)]
    wire = await connect(address)
    response = await ask(wire, ApiKey.FIND_COORDINATOR, 4, coordinator_keys=groups)
    wire.close()
    counts = Counter(one.node_id for one in response.coordinators)
    return -1 not in counts and max(counts.values()) < len(groups) * 3.5 / 8


async def _count_brokers(address: Address) -> int:
    try:
        wire = await connect(address)
        response = await ask(wire, ApiKey.METADATA, 12, topics=[])
    except OSError:
        return 0
    wire.close()
    return len(response.brokers)
