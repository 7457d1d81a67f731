"""The programs of `own_programs`, written with confluent-kafka and pika."""

import json
from contextlib import closing
from itertools import islice

import pika
from confluent_kafka import Consumer, KafkaException, Producer
from tests.bench.interfaces.program import median_wait_s, serve, timed


def _producer(address):
    return Producer({"bootstrap.servers": address, "enable.idempotence": True, "acks": "all"})


def _consumer(address, topic, auto_commit=True):
    group = {"group.id": topic, "auto.offset.reset": "earliest", "enable.auto.commit": auto_commit}
    consumer = Consumer({"bootstrap.servers": address, **group})
    consumer.subscribe([topic])
    return closing(consumer)


def _messages(consumer):
    while True:
        if (message := consumer.poll(1)) is None:
            continue
        if message.error():
            raise KafkaException(message.error())
        yield message


def warm_up(address):
    producer = Producer({"bootstrap.servers": address})
    producer.produce("warm-up", b"")
    producer.flush()


@timed
def loop(address, topic, count):
    with _consumer(address, topic) as consumer:
        return [message.value() for message in islice(_messages(consumer), count)]


@timed
def loop_json(address, topic, count):
    with _consumer(address, topic) as consumer:
        return [json.loads(message.value())["id"] for message in islice(_messages(consumer), count)]


@timed
def commit_each(address, topic, count):
    values = []
    with _consumer(address, topic, auto_commit=False) as consumer:
        for message in islice(_messages(consumer), count):
            values.append(message.value())
            consumer.commit(message, asynchronous=False)
    return values


@timed
def accept_each(_, url, queue, count, credit):
    values = []
    with pika.BlockingConnection(pika.URLParameters(url)) as connection:
        channel = connection.channel()
        channel.basic_qos(prefetch_count=credit)
        for delivery, _, body in islice(channel.consume(queue), count):
            values.append(body)
            channel.basic_ack(delivery.delivery_tag)
    return values


@timed
def send(address, topic, records):
    producer = _producer(address)
    for key, value in records:
        while True:
            try:
                producer.produce(topic, value, key)
                break
            except BufferError:
                producer.poll(0.1)
        producer.poll(0)
    producer.flush()


def publish(address, topic, values):
    producer = _producer(address)

    def write(value):
        producer.produce(topic, value)
        producer.flush()

    return median_wait_s(write, values)


if __name__ == "__main__":
    serve(globals(), warm_up)
