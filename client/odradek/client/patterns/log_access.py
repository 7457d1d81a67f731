"""The interfaces through which patterns reach a cluster, and `Cluster`, which implements them with the client.

The `servers` argument of every pattern is either "host:port,..." or an object that implements `Log`, such as a
`Cluster` with custom client settings, or an in-memory fake in a test.

    queue = WorkQueue(Cluster("localhost:50051", producer={"compression": "zstd"}), "emails", "mailers", handler)
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, suppress
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol, Unpack, cast

from odradek.client.connecting import defaults
from odradek.client.errors import TopicExistsError, UnknownTopicError
from odradek.client.patterns.argument_checks import check_like
from odradek.client.patterns.worker.handlers import result_of
from odradek.client.records import ConsumerRecord, Headers, Position, RecordMetadata, TopicPartition
from odradek.client.runtime.forking import disable_grpc_fork_handlers

if TYPE_CHECKING:
    from odradek.client.admin import Admin
    from odradek.client.consumer.consumer import ConsumerSettings
    from odradek.client.consumer.queue_consumer import QueueConsumer
    from odradek.client.producer.producer import ProducerSettings
    from odradek.client.security import Security

_POLL_MS: Final = 200
_QUIET_POLLS: Final = 150


class Writer(Protocol):
    """The methods of `Producer` that classes such as `WorkQueue` use. Where a signature says `Writer`, pass an asyncio
    `Producer` without serializers."""

    async def send(
        self,
        topic: str,
        value: bytes | None,
        key: bytes | None = None,
        *,
        headers: Headers = (),
        partition: int | None = None,
        timestamp_ms: int | None = None,
    ) -> asyncio.Future[RecordMetadata]: ...

    async def publish(
        self,
        topic: str,
        value: bytes | None,
        key: bytes | None = None,
        *,
        headers: Headers = (),
        partition: int | None = None,
        timestamp_ms: int | None = None,
    ) -> RecordMetadata: ...


class Reader(Protocol):
    """The methods of `Consumer` that classes such as `Subscriber` use to read records."""

    def __aiter__(self) -> AsyncIterator[ConsumerRecord]: ...
    async def poll(self, max_records: int = 500, timeout_ms: int = 1000) -> list[ConsumerRecord]: ...
    def acknowledge(self, record: ConsumerRecord) -> None: ...
    async def commit(self, offsets: Mapping[TopicPartition, int] | None = None) -> None: ...
    @property
    def assignment(self) -> frozenset[TopicPartition]: ...
    def position(self, tp: TopicPartition) -> int: ...


class Bounds(NamedTuple):
    """The oldest offset of a partition, and the offset after its newest record."""

    start: int
    end: int


class Log(Protocol):
    """The interface through which classes such as `WorkQueue` connect. Where a signature says `Log`, pass a
    `Cluster`."""

    def writer(self) -> AbstractAsyncContextManager[Writer]: ...

    def reader(self, **settings: Unpack[ConsumerSettings]) -> AbstractAsyncContextManager[Reader]: ...

    async def create_topic(
        self, topic: str, *, partition_count: int | None = None, configs: Mapping[str, str] | None = None
    ) -> None:
        """Create a topic if it does not exist. An existing topic is left as it is, even if its settings differ."""

    async def bounds(self, topic: str) -> dict[TopicPartition, Bounds]:
        """Return the start and end offsets of all partitions of a topic. Raises UnknownTopicError."""


class Cluster:
    """The connection settings for a pattern, which is a class such as `WorkQueue` or `Subscriber`. Pass a `Cluster` in
    place of the addresses.

    * `servers`: the gRPC addresses of one or more nodes.
    * `producer`, `consumer`: dicts of options for each `Producer` and `Consumer` that the pattern opens. Pass
      serializers and deserializers to the pattern instead.
    * `security`: a `Security` with TLS settings and credentials.

    Without `servers`, the pattern finds addresses and credentials as the `odradek` command does. If `odradek worker`
    runs your code, that includes the command's options. By default, patterns skip the records of aborted transactions.
    """

    def __init__(
        self,
        servers: str | None = None,
        *,
        producer: ProducerSettings | None = None,
        consumer: ConsumerSettings | None = None,
        security: Security | None = None,
    ) -> None:
        if security is None and not any(one and one.get("security") for one in (producer, consumer)):
            security = defaults.current.pattern_security(servers)
        self._servers = servers
        self._security = security
        self._producer: ProducerSettings = {"security": security, **(producer or {})}
        self._consumer: ConsumerSettings = {"security": security, **(consumer or {})}
        for name in (*self._producer, *self._consumer):
            if name.endswith("serializer"):
                raise TypeError(f"a Cluster takes no {name}: give it to the pattern, such as the WorkQueue")
        # Clients check their arguments when they are constructed, and connect only when they are entered.
        Cluster.admin(self)
        if producer:
            Cluster.writer(self)
        if consumer:
            Cluster.reader(self, topics=("any",), topic_pattern=None, group_id="any")

    @property
    def addresses(self) -> str | None:
        """The addresses that you gave, or else those of `odradek worker`. None if the clients find their own."""
        return defaults.current.pattern_addresses() if self._servers is None else self._servers

    @addresses.setter
    def addresses(self, servers: str | None) -> None:
        self._servers = servers

    def writer(self) -> AbstractAsyncContextManager[Writer]:
        """Return a new `Producer` for this cluster. Open it with `async with`."""
        from odradek.client.producer import Producer

        return Producer(self._servers, **self._producer)

    def reader(self, **settings: Unpack[ConsumerSettings]) -> AbstractAsyncContextManager[Reader]:
        """Return a new `Consumer` for this cluster. Open it with `async with`."""
        from odradek.client.consumer import Consumer
        from odradek.client.consumer.config import REBALANCE_TIMEOUT_MS

        ours, theirs = settings.get("on_revoked"), self._consumer.get("on_revoked")
        if ours is not None and theirs is not None:

            async def both(partitions: Sequence[TopicPartition]) -> None:
                await result_of(theirs(partitions))
                await result_of(ours(partitions))

            settings["on_revoked"] = both
        if "min_credit" in self._consumer:  # that of a pattern is only a default
            settings["min_credit"] = self._consumer["min_credit"]
        # An explicit rebalance timeout turns off the consumer's shorter wait, which would cut off running handlers.
        chosen = {
            "rebalance_timeout_ms": REBALANCE_TIMEOUT_MS,
            **self._consumer,
            **settings,
        }
        return Consumer(self._servers, **cast("ConsumerSettings", chosen))

    def queue_consumer(self, queue: str, credit: int, auto_renew_ms: int) -> QueueConsumer:
        """Return a new `QueueConsumer` for this cluster. Open it with `async with`."""
        from odradek.client.connection.cluster import DEFAULT_CLIENT_ID
        from odradek.client.consumer.queue_consumer import QueueConsumer

        return QueueConsumer(
            self._servers,
            queue,
            credit=credit,
            auto_renew_ms=auto_renew_ms,
            client_id=self._consumer.get("client_id", DEFAULT_CLIENT_ID),
            security=self._consumer.get("security"),
        )

    def admin(self) -> Admin:
        """Return a new `Admin` for this cluster. Open it with `async with`."""
        from odradek.client.admin import Admin

        return Admin(self._servers, security=self._security)

    async def _wait_for_node(self) -> None:
        from odradek.client.connection.cluster import DEFAULT_CLIENT_ID, ClusterConnection
        from odradek.client.patterns.first_contact import wait_for_node

        disable_grpc_fork_handlers()  # this is the first connection of a service
        client_id = self._consumer.get("client_id", DEFAULT_CLIENT_ID)
        security = self._consumer.get("security")
        async with ClusterConnection(self._servers, client_id=client_id, security=security) as connection:
            await wait_for_node(connection)

    async def create_topic(
        self,
        topic: str,
        *,
        partition_count: int | None = None,
        configs: Mapping[str, str] | None = None,
        as_safe_as: str = "",
    ) -> None:
        """Create a topic if it is missing. An existing topic keeps its settings.

        If the topic `as_safe_as` has several replicas, the new topic gets as many."""
        async with self.admin() as admin:
            # Look the topic up first: GetTopic is retried until a node answers, and CreateTopic is not.
            try:
                await admin.get_topic(topic)
            except UnknownTopicError:
                replicas = await _several_replicas(admin, as_safe_as) if as_safe_as else None
                with suppress(TopicExistsError):
                    await admin.create_topic(
                        topic, partition_count=partition_count, replication_factor=replicas, configs=configs
                    )

    async def bounds(self, topic: str) -> dict[TopicPartition, Bounds]:
        """Return the start and end offsets of each partition of a topic."""
        async with self.admin() as admin:
            count = (await admin.get_topic(topic)).partition_count
            partitions = [TopicPartition(topic, partition) for partition in range(count)]
            starts = await admin.list_offsets(dict.fromkeys(partitions, Position.earliest()))
            ends = await admin.list_offsets(dict.fromkeys(partitions, Position.latest()))
        return {tp: Bounds(starts[tp], ends[tp]) for tp in partitions}


async def _several_replicas(admin: Admin, topic: str) -> int | None:
    """Return a topic's replication factor, or None if that is 1 or the topic is missing."""
    try:
        count = (await admin.get_topic(topic)).replication_factor
    except UnknownTopicError:
        return None
    return count if count > 1 else None


def log_of(servers: str | Log | None) -> Log:
    if isinstance(servers, str | None):
        return Cluster(servers)
    return check_like("servers", servers, 'Cluster(...), or a str such as "a:50051,b:50051"', "reader")


async def wait_for_first_node(cluster: Log) -> None:
    """Wait without a time limit until a node serves. Raises OdradekError for what waiting cannot mend."""
    if type(cluster) is Cluster:  # another log may need no node
        await cluster._wait_for_node()


async def wait_for_first_node_in_worker(cluster: Log) -> None:
    """Wait for a node under `odradek worker`. A script or a web application gets an error instead, as of a client."""
    if defaults.current.is_of_worker:
        await wait_for_first_node(cluster)


async def read_to(reader: Reader, ends: Mapping[TopicPartition, int]) -> AsyncIterator[list[ConsumerRecord]]:
    """Yield batches of records until the reader has reached the offsets `ends`. A few later records may be included.

    Raises TimeoutError if no record arrives for 30 s before those offsets are reached.
    """
    quiet = 0
    while not all(tp in reader.assignment and reader.position(tp) >= end for tp, end in ends.items()):
        records = await reader.poll(timeout_ms=_POLL_MS)
        quiet = 0 if records else quiet + 1
        if records:
            yield records
        elif quiet >= _QUIET_POLLS:
            places = {tp: reader.position(tp) for tp in ends if tp in reader.assignment}
            raise TimeoutError(
                f"no record came for {_QUIET_POLLS * _POLL_MS // 1000} s: read up to {places} of {dict(ends)}"
            )
