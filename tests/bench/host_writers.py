"""Writers that measure how long a whole cluster acknowledges nothing, without any client's timeouts in the way.

A writer has a thread and a connection for each node. So while one thread waits for a silent node, the others find the
new leader as soon as there is one.
"""

import contextlib
import itertools
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from typing import NamedTuple, Self

import pika
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, TopicPartition
from pika.adapters.blocking_connection import BlockingChannel
from pika.exceptions import AMQPError
from tests.bench.hosts import AMQP_PORT, Hosts, RabbitHosts
from tests.bench.stage import PATIENCE_S
from tests.support.clients import wire
from tests.support.clients.large_requests import Request

PAUSE_S = 0.02
_STEADY_S = 3.0
_LONGEST_STEADY_GAP_S = 1.0
_PERSISTENT = pika.BasicProperties(delivery_mode=pika.DeliveryMode.Persistent)

Write = Callable[[bytes], bool]
"""Sends a value, and returns whether the node has acknowledged it."""


class Ack(NamedTuple):
    time: float
    value: bytes


def longest_gap(times: list[float], start: float, end: float) -> float:
    """The longest time without an acknowledgement. A gap that is open at `start` counts in full."""
    last_before = max((one for one in times if one <= start), default=start)
    within = sorted(one for one in times if start < one < end)
    return max(later - earlier for earlier, later in itertools.pairwise([last_before, *within, end]))


class HostWriter:
    """Creates a topic or queue that `leader` leads, and writes numbers to it for the block of a `with`."""

    protocol: str

    def __init__(self, hosts: Hosts, name: str, leader: int) -> None:
        self._hosts = hosts
        self._name = name
        self._acks: list[Ack] = []
        self._numbers = itertools.count()
        self._over = threading.Event()
        self._create(leader)
        assert self._leader_in_sync() == leader, f"node {leader} does not lead {name}"

    def __enter__(self) -> Self:
        for node in self._hosts.nodes:
            threading.Thread(target=self._write_at, args=[node], daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()  # no thread is joined, because one may wait for a vanished node

    def gap_since(self, start: float) -> float:
        return longest_gap([ack.time for ack in self._acks], start, time.monotonic())

    def is_steady(self) -> bool:
        """Whether writes have been acknowledged throughout the last seconds."""
        return self.gap_since(time.monotonic() - _STEADY_S) < _LONGEST_STEADY_GAP_S

    def expect_nothing_lost(self) -> None:
        acknowledged = {ack.value for ack in self._acks}
        self._leader_in_sync()
        lost = acknowledged - set(self._read())
        assert not lost, f"{self._name} lacks {len(lost)} of {len(acknowledged)} acknowledged writes"

    def _write_at(self, node: int) -> None:
        while not self._over.wait(PAUSE_S):
            with contextlib.suppress(OSError, wire.Closed, AMQPError), self._connected(node) as write:
                while not self._over.wait(PAUSE_S):
                    value = b"%0100d" % next(self._numbers)
                    if write(value):
                        self._acks.append(Ack(time.monotonic(), value))

    def _create(self, leader: int) -> None:
        raise NotImplementedError

    def _leader_in_sync(self) -> int:
        """Waits until all three replicas are in sync, and returns their leader."""
        raise NotImplementedError

    def _connected(self, node: int) -> AbstractContextManager[Write]:
        raise NotImplementedError

    def _read(self) -> Iterator[bytes]:
        raise NotImplementedError


def _leader_of_topic(hosts: Hosts, topic: str) -> int:
    hosts.await_in_sync({topic: 1}, len(hosts.nodes), PATIENCE_S)
    return hosts.leader_of(topic)


class TopicWriter(HostWriter):
    """Sends Produce with acks=all for one partition. Only its leader accepts that."""

    protocol = "Kafka's protocol"

    def _create(self, leader: int) -> None:
        replicas = [leader, *(node for node in self._hosts.nodes if node != leader)]
        topic = {
            "name": self._name,
            "num_partitions": -1,
            "replication_factor": -1,
            "assignments": [{"partition_index": 0, "broker_ids": replicas}],
        }
        Request("CREATE_TOPICS", topics=[topic], timeout_ms=60_000).send(self._hosts.nodes[leader]).checked()

    def _leader_in_sync(self) -> int:
        return _leader_of_topic(self._hosts, self._name)

    @contextlib.contextmanager
    def _connected(self, node: int) -> Iterator[Write]:
        def write(value: bytes) -> bool:
            (result,) = wire.produce(connection, {self._name: [0]}, wire.record_batch([value]))
            return not result.error

        with self._hosts.nodes[node].connect(PATIENCE_S) as connection:
            yield write

    def _read(self) -> Iterator[bytes]:
        settings = {
            "bootstrap.servers": self._hosts.bootstrap,
            "group.id": "unused",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "log_level": 0,
        }
        with contextlib.closing(Consumer(settings)) as consumer:
            consumer.assign([TopicPartition(self._name, 0, OFFSET_BEGINNING)])
            while value := _next_record(consumer):
                yield value


def _next_record(consumer: Consumer) -> bytes | None:
    """The next value, or None at the end of the partition."""
    message = consumer.poll(PATIENCE_S)
    assert message is not None, f"no record within {PATIENCE_S} s"
    error = message.error()
    if error is None:
        return message.value()
    if error.code() == KafkaError._PARTITION_EOF:
        return None
    raise KafkaException(error)


class QueueWriter(HostWriter):
    """Publishes persistent messages to a quorum queue, and waits for each confirm. Every node accepts those."""

    protocol = "AMQP"

    @contextlib.contextmanager
    def _channel(self, node: int) -> Iterator[BlockingChannel]:
        parameters = pika.ConnectionParameters(self._hosts.nodes[node].host, AMQP_PORT, heartbeat=0)
        with pika.BlockingConnection(parameters) as connection:
            yield connection.channel()

    def _create(self, leader: int) -> None:
        with self._channel(leader) as channel:
            channel.queue_declare(self._name, durable=True, arguments={"x-queue-type": "quorum"})

    def _leader_in_sync(self) -> int:
        if isinstance(self._hosts, RabbitHosts):
            return self._hosts.leader_of(self._name)
        return _leader_of_topic(self._hosts, f"amqp.{self._name}")

    @contextlib.contextmanager
    def _connected(self, node: int) -> Iterator[Write]:
        def write(value: bytes) -> bool:
            channel.basic_publish("", self._name, value, _PERSISTENT, mandatory=True)  # a nack raises
            return True

        with self._channel(node) as channel:
            channel.confirm_delivery()
            yield write

    def _read(self) -> Iterator[bytes]:
        with self._channel(1) as channel:
            channel.basic_publish("", self._name, b"end", _PERSISTENT)
            for _, _, body in channel.consume(self._name, auto_ack=True, inactivity_timeout=PATIENCE_S):
                assert body is not None, f"no message within {PATIENCE_S} s"
                if body == b"end":
                    return
                yield body
