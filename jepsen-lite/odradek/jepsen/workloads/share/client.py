"""Sends the requests of the share workload to the nodes that own them."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from random import Random
from typing import Any, Final, Protocol, TypeVar

from odradek.jepsen.history import Event, Type
from odradek.jepsen.workloads.spec import split_key
from odradek.proto.kafka.errors import ErrorCode as E
from odradek.proto.kafka.messages.coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from odradek.proto.kafka.messages.metadata import MetadataRequest, MetadataResponse
from odradek.proto.kafka.schema import Message

M = TypeVar("M", bound=Message)
HostPort = tuple[str, int]
GROUP, TRANSACTION = 0, 1

PASSING: Final = frozenset(
    {
        E.NOT_LEADER_OR_FOLLOWER,
        E.LEADER_NOT_AVAILABLE,
        E.FENCED_LEADER_EPOCH,
        E.UNKNOWN_LEADER_EPOCH,
        E.UNKNOWN_TOPIC_OR_PARTITION,
        E.UNKNOWN_TOPIC_ID,
        E.KAFKA_STORAGE_ERROR,
        E.OFFSET_NOT_AVAILABLE,
        E.NOT_ENOUGH_REPLICAS,
        E.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        E.REQUEST_TIMED_OUT,
        E.NOT_CONTROLLER,
        E.NOT_COORDINATOR,
        E.COORDINATOR_NOT_AVAILABLE,
        E.COORDINATOR_LOAD_IN_PROGRESS,
        E.CONCURRENT_TRANSACTIONS,
    }
)
"""The errors that faults explain."""


class UnexpectedError(Exception):
    """A node has answered with an error that no fault explains."""


class Link(Protocol):
    """The environment of one client, real or simulated: connections (by address and purpose), clocks and history."""

    name: str
    random: Random

    def any_address(self) -> HostPort: ...

    def among_brokers(self, address: HostPort) -> HostPort:
        """Return the node's inter-broker listener, the only one that accepts a redrive as a Kafka request."""

    async def connect(self, address: HostPort, purpose: str) -> None:
        """Open the connection for this address and purpose, unless it is open. Raises OSError."""

    async def ask(
        self, address: HostPort, purpose: str, request: Message, version: int, answer: type[M]
    ) -> M:
        """Send a request on the open connection and return the response. On OSError, close it and raise."""

    def close(self, purpose: str) -> None: ...

    async def sleep(self, seconds: float) -> None: ...

    def now_s(self) -> float: ...

    def wall_ms(self) -> int: ...

    def invoke(self, f: str, value: Any) -> Event: ...

    def complete(self, asked: Event, outcome: Type, value: Any, error: str | None = None) -> None: ...


def require(error_code: int, what: object, *allowed: E) -> None:
    """Raise ConnectionError for an error after which a client tries again, and UnexpectedError for any other."""
    if error_code and error_code not in allowed:
        kind = ConnectionError if error_code in PASSING else UnexpectedError
        raise kind(f"{what}: {E(error_code).name}")


class ShareClient:
    """A client that caches leaders and coordinators until `forget`. Its requests raise OSError."""

    def __init__(self, link: Link, topics: Iterable[str]) -> None:
        self.link = link
        self.random = link.random
        self.topic_ids: dict[str, bytes] = {}
        self._topics = list(topics)
        self._leaders: dict[str, HostPort] = {}
        self._coordinators: dict[str, HostPort] = {}

    async def ask(self, address: HostPort, request: Message, version: int, answer: type[M]) -> M:
        await self.link.connect(address, "")
        return await self.link.ask(address, "", request, version, answer)

    async def pause(self, least_s: float = 0.02, most_s: float = 0.2) -> None:
        await self.link.sleep(self.random.uniform(least_s, most_s))

    def forget(self) -> None:
        self._leaders.clear()
        self._coordinators.clear()

    async def recover(self) -> None:
        """Prepare the next attempt after a request has failed."""
        self.forget()
        await self.pause()

    async def leader(self, key: str) -> HostPort:
        if key not in self._leaders:
            await self._refresh()
        if key not in self._leaders:
            raise ConnectionError(f"nobody leads {key}")
        return self._leaders[key]

    async def by_leader(self, keys: Iterable[str]) -> dict[HostPort, list[str]]:
        """Group keys by the address of their leader, omitting those without one."""
        found: dict[HostPort, list[str]] = {}
        if not self._leaders.keys() >= set(keys):
            with suppress(OSError):
                await self._refresh()
        for key in sorted(self._leaders.keys() & keys):
            found.setdefault(self._leaders[key], []).append(key)
        return found

    async def coordinator(self, name: str, kind: int = GROUP) -> HostPort:
        if name not in self._coordinators:
            request = FindCoordinatorRequest(key=name, key_type=kind)
            found = await self.ask(self.link.any_address(), request, 3, FindCoordinatorResponse)
            require(found.error_code, request)
            self._coordinators[name] = found.host, found.port
        return self._coordinators[name]

    def key_of(self, topic_id: bytes, partition: int) -> str:
        (topic,) = (name for name, known in self.topic_ids.items() if known == topic_id)
        return f"{topic}/{partition}"

    def by_topic_id(self, keys: Iterable[str]) -> dict[bytes, list[tuple[str, int]]]:
        """Group keys by topic id, as (key, partition) pairs."""
        found: dict[bytes, list[tuple[str, int]]] = {}
        for key in sorted(keys):
            topic, partition = split_key(key)
            found.setdefault(self.topic_ids[topic], []).append((key, partition))
        return found

    async def know_topics(self) -> None:
        if len(self.topic_ids) < len(self._topics):
            await self._refresh()
        if len(self.topic_ids) < len(self._topics):
            raise ConnectionError("the node does not know all topics")

    async def _refresh(self) -> None:
        topics = [MetadataRequest.MetadataRequestTopic(name=name) for name in self._topics]
        request = MetadataRequest(topics=topics, allow_auto_topic_creation=False)
        response = await self.ask(self.link.any_address(), request, 12, MetadataResponse)
        addresses = {broker.node_id: (broker.host, broker.port) for broker in response.brokers}
        for topic in response.topics:
            if topic.name is not None and not topic.error_code:
                self.topic_ids[topic.name] = topic.topic_id
                for partition in topic.partitions:
                    if partition.leader_id in addresses:
                        self._leaders[f"{topic.name}/{partition.partition_index}"] = addresses[
                            partition.leader_id
                        ]
