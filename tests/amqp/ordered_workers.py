"""A gRPC, a Kafka and an AMQP worker on one ordered queue, and a publisher for each of these protocols."""

import itertools
import threading
import time
from collections import Counter
from contextlib import contextmanager
from enum import Enum, auto
from typing import NamedTuple

from confluent_kafka import AcknowledgeType, ShareConsumer
from confluent_kafka import Producer as KafkaProducer

from odradek.client.sync import Producer, QueueConsumer

KEYS = "abcdefgh"
POISON = ("a", 2)
"""The key and the number of the message that workers reject."""
_WORK_S = 0.003


class Step(Enum):
    """The beginning of an attempt, or its end."""

    BEGUN = auto()
    FAILED = auto()
    ACCEPTED = auto()
    REJECTED = auto()


class Entry(NamedTuple):
    """A step of a worker with the message `number` of a key."""

    worker: str
    key: str
    number: int
    step: Step


class Publishers:
    """Publish messages whose values are their keys and their numbers in these. The protocols take turns."""

    def __init__(self, cluster, node, queue):
        self.count = 0
        """How many messages each key has."""
        self._queue = queue
        self._grpc = cluster.grpc_address(node)
        self._kafka = KafkaProducer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
        self._channel = cluster.channel(node)
        self._channel.queue_declare(queue, durable=True, arguments={"x-odradek-queue": queue})
        for key in KEYS:
            self._channel.queue_bind(queue, "amq.direct", key)

    def publish(self, rounds):
        with Producer(self._grpc) as grpc:
            for _ in range(rounds):
                for key in KEYS:
                    self._publish(grpc, key, f"{key} {self.count}".encode())
                assert self._kafka.flush(30) == 0
                self.count += 1

    def _publish(self, grpc, key, value):
        if self.count % 3 == 0:
            grpc.publish(self._queue, value, key=key.encode())
        elif self.count % 3 == 1:
            self._kafka.produce(self._queue, value, key)
        else:
            self._channel.basic_publish("amq.direct", key, value)


class Workers:
    """Each of the three `work_` methods runs until `stopping` is set. Every seventh attempt fails."""

    def __init__(self, cluster, queue):
        self.entries = []
        self.stopping = threading.Event()
        self._cluster = cluster
        self._queue = queue
        self._attempts = itertools.count()
        self._may_end = threading.Event()
        self._may_end.set()

    @contextmanager
    def busy_with_a_backlog(self):
        """Let no attempt end meanwhile, so that the workers hold messages and the later ones wait."""
        self._may_end.clear()
        try:
            yield
        finally:
            self._may_end.set()

    def finished(self, since=0):
        """Return the keys and numbers of the messages that were finished, and how many each worker has finished."""
        ends = [one for one in self.entries[since:] if one.step in (Step.ACCEPTED, Step.REJECTED)]
        return {(one.key, one.number) for one in ends}, Counter(one.worker for one in ends)

    def _attempt(self, worker, value):
        key, digits = value.decode().split()
        number = int(digits)
        self.entries.append(Entry(worker, key, number, Step.BEGUN))
        time.sleep(_WORK_S)
        self._may_end.wait()
        if next(self._attempts) % 7 == 0:
            step = Step.FAILED
        else:
            step = Step.REJECTED if (key, number) == POISON else Step.ACCEPTED
        self.entries.append(Entry(worker, key, number, step))
        return step

    def work_with_grpc(self, node):
        with QueueConsumer(self._cluster.grpc_address(node), self._queue, credit=2) as consumer:
            settle = {
                Step.ACCEPTED: consumer.accept,
                Step.FAILED: consumer.release,
                Step.REJECTED: consumer.reject,
            }
            while not self.stopping.is_set():
                if (message := consumer.receive(timeout_ms=50)) is not None:
                    settle[self._attempt("gRPC", message.value)](message)

    def work_with_kafka(self):
        types = {
            Step.ACCEPTED: AcknowledgeType.ACCEPT,
            Step.FAILED: AcknowledgeType.RELEASE,
            Step.REJECTED: AcknowledgeType.REJECT,
        }
        settings = {
            "bootstrap.servers": self._cluster.bootstrap,
            "group.id": self._queue,
            "share.acknowledgement.mode": "explicit",
            "fetch.wait.max.ms": 100,
        }
        with ShareConsumer(settings) as consumer:
            consumer.subscribe([self._queue])
            while not self.stopping.is_set():
                for message in consumer.poll(0.05):
                    if not message.error():
                        consumer.acknowledge(message, types[self._attempt("Kafka", message.value())])

    def work_with_amqp(self, channel):
        channel.basic_qos(prefetch_count=2)
        for method, _, body in channel.consume(self._queue, inactivity_timeout=0.05):
            if self.stopping.is_set():
                return
            if method is None:
                continue
            step = self._attempt("AMQP", body)
            if step is Step.ACCEPTED:
                channel.basic_ack(method.delivery_tag)
            else:
                channel.basic_reject(method.delivery_tag, requeue=step is Step.FAILED)


def assert_none_begins_early(entries):
    """Each message is begun only after a worker has finished the one before it. That holds whatever locks are lost."""
    finished = {(key, -1) for key in KEYS}
    for entry in entries:
        if entry.step is Step.BEGUN:
            assert (entry.key, entry.number - 1) in finished, entry
        elif entry.step is not Step.FAILED:
            finished.add((entry.key, entry.number))


def assert_one_at_a_time(entries):
    """The attempts of a key neither overlap, nor go back to an earlier message."""
    for key in KEYS:
        own = [one for one in entries if one.key == key]
        assert [one.number for one in own] == sorted(one.number for one in own), own
        assert all(one.step is Step.BEGUN for one in own[::2]), own
        assert not any(one.step is Step.BEGUN for one in own[1::2]), own
