"""A node in the test's process, and the clients of its Kafka API and its gRPC API."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.apis.grpc_api import GrpcApi
from tests.apis.kafka_api import KafkaApi
from tests.support.clients.grpc_carrier import GrpcCarrier
from tests.support.waiting import until

from odradek.node.config import load_config
from odradek.node.node import Node
from odradek.node.server.server import Server

#: Short waits, so that a rebalance is noticed at once and no test waits for a clock.
SETTINGS = (
    "group.initial.rebalance.delay.ms=0",
    "group.min.session.timeout.ms=100",
    "log.flush.interval.messages=1",
    "auto.create.topics.enable=false",
    "offsets.topic.num.partitions=4",
    "odradek.grpc.listener=127.0.0.1:0",
    "socket.request.max.bytes=6000000",
)
#: Both have the same methods.
Api = KafkaApi | GrpcApi
NewName = Callable[[], str]
NewTopic = Callable[..., Any]


class NodeInside:
    """A node in this process."""

    def __init__(self, data: Path, *settings: str) -> None:
        config = load_config(data=str(data), listen="127.0.0.1:0", assignments=[*SETTINGS, *settings]).config
        self.broker = Server(config)

    async def start(self) -> NodeInside:
        await self.broker.start()
        return self

    @property
    def services(self) -> Node:
        return self.broker._node

    @property
    def kafka_address(self) -> str:
        return self.broker.addresses[0]

    @property
    def grpc_address(self) -> str:
        address = self.broker.grpc_address
        assert address is not None
        return address

    def api(self, name: str) -> Api:
        if name == "kafka":
            return KafkaApi(self.kafka_address)
        return GrpcApi(GrpcCarrier(self.grpc_address))


async def nothing_is_left(node: NodeInside) -> None:
    service: Any = node.services.consume

    async def left() -> tuple[int, int]:
        return len(service), len(service._closing)

    await until(left, lambda found: found == (0, 0))
    names = [getattr(task.get_coro(), "__qualname__", "") for task in asyncio.all_tasks()]
    assert not [
        name
        for name in names
        if name.startswith(
            (
                "StreamConsumer.",
                "GroupMembership.",
                "ClassicMembership.",
                "IncrementalMembership.",
                "Fetcher.",
                "_read",
            )
        )
    ]
