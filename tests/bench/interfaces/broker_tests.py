"""Imitates an application's tests, each of which starts a broker, writes a record and reads it back.

broker_tests.py odradek|mock COUNT
"""

import sys
from contextlib import closing, contextmanager

from confluent_kafka import Consumer, Producer, TopicPartition


@contextmanager
def odradek():
    from odradek.testing import BrokerThread

    with BrokerThread() as broker:
        yield broker.bootstrap_servers


@contextmanager
def mock():
    """librdkafka's mock cluster lives as long as the client that has asked for it."""
    with Producer({"test.mock.num.brokers": 1, "log_level": 0}) as owner:
        (broker,) = owner.list_topics(timeout=30).brokers.values()
        yield f"{broker.host}:{broker.port}"


def write_and_read(address, value):
    with Producer({"bootstrap.servers": address}) as producer:
        producer.produce("orders", value, partition=0)
        assert producer.flush(30) == 0
    settings = {"bootstrap.servers": address, "group.id": "tests", "enable.auto.commit": False}
    with closing(Consumer(settings | {"fetch.wait.max.ms": 10})) as consumer:
        consumer.assign([TopicPartition("orders", 0, 0)])
        assert consumer.poll(30).value() == value


if __name__ == "__main__":
    for number in range(int(sys.argv[2])):
        with {"odradek": odradek, "mock": mock}[sys.argv[1]]() as bootstrap:
            write_and_read(bootstrap, b"order %d" % number)
