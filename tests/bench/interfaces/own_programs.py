"""Programs that use Odradek's blocking client as the manual shows it. `peer_programs` has the same for its peers.

Each checkout runs this file with its own client, so it uses only public names.
"""

from itertools import islice

from tests.bench.interfaces.program import median_wait_s, serve, timed

from odradek.client import json_deserializer
from odradek.client.sync import Consumer, Producer, QueueConsumer


def warm_up(address):
    """Loads what the client imports at its first use."""
    with Producer(address) as producer:
        producer.publish("warm-up", b"")


@timed
def loop(address, topic, count):
    with Consumer(address, topics=[topic], group_id=topic) as consumer:
        return [record.value for record in islice(consumer, count)]


@timed
def loop_json(address, topic, count):
    with Consumer(address, topics=[topic], group_id=topic, value_deserializer=json_deserializer) as consumer:
        return [record.value["id"] for record in islice(consumer, count)]


@timed
def commit_each(address, topic, count):
    values = []
    with Consumer(address, topics=[topic], group_id=topic, auto_commit=False) as consumer:
        for record in islice(consumer, count):
            values.append(record.value)
            consumer.commit()
    return values


@timed
def accept_each(address, queue, count, credit, waits):
    values = []
    with QueueConsumer(address, queue, credit=credit) as consumer:
        accept = consumer.accept if waits else consumer.accept_nowait
        for message in islice(consumer, count):
            values.append(message.value)
            accept(message)
    return values


@timed
def send(address, topic, records):
    with Producer(address) as producer:
        for key, value in records:
            producer.send(topic, value, key=key)


def publish(address, topic, values):
    with Producer(address) as producer:
        return median_wait_s(lambda value: producer.publish(topic, value), values)


if __name__ == "__main__":
    serve(globals(), warm_up)
