"""A program that copies the topic `orders` to `invoices` in transactions, and notes how each transaction ended.

It handles the errors that librdkafka calls retriable or abortable. Any other error ends it, and fails the test.
"""

import itertools
import sys

from confluent_kafka import OFFSET_STORED, Consumer, KafkaException, Producer, TopicPartition
from tests.support.clients.task_workers import note

CALL_S = 30
ABORT_EVERY = 4


def retrying(call, *arguments):
    while True:
        try:
            return call(*arguments, CALL_S)
        except KafkaException as failure:
            if not failure.args[0].retriable():
                raise


def copy(consumer, producer, orders, commits):
    """Run one transaction, and return how it ended."""
    producer.begin_transaction()
    try:
        for order in orders:
            producer.produce("invoices", order.value(), partition=order.partition())
        ends = {order.partition(): order.offset() + 1 for order in orders}
        offsets = [TopicPartition("orders", *end) for end in ends.items()]
        retrying(producer.send_offsets_to_transaction, offsets, consumer.consumer_group_metadata())
        if commits:
            retrying(producer.commit_transaction)
            return "committed"
        producer.flush(CALL_S)  # otherwise the abort would only drop the records from the client's buffer
        outcome = "aborted"
    except KafkaException as failure:
        if not failure.args[0].txn_requires_abort():
            raise
        outcome = f"failed with {failure.args[0].name()}"
    retrying(producer.abort_transaction)
    return outcome


def rewind(consumer):
    """Go back to the offsets that the cluster has stored, so that a wrong offset there shows in the output."""
    consumer.assign([TopicPartition("orders", one.partition, OFFSET_STORED) for one in consumer.assignment()])


def main(bootstrap):
    cluster = {
        "bootstrap.servers": bootstrap,
        "reconnect.backoff.max.ms": 1000,
        # See "librdkafka can hang" in docs/use/exactly-once.md.
        "metadata.recovery.strategy": "none",
    }
    producer = Producer(cluster | {"transactional.id": "billing"})
    retrying(producer.init_transactions)
    reading = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer(cluster | reading | {"fetch.wait.max.ms": 100})
    consumer.subscribe(["orders"])
    numbers = itertools.count(1)
    while True:
        orders = consumer.consume(200, 0.3)
        for order in orders:
            if order.error():
                raise KafkaException(order.error())
        if orders:
            outcome = copy(consumer, producer, orders, commits=next(numbers) % ABORT_EVERY != 0)
            note(outcome)
            if outcome != "committed":
                rewind(consumer)


if __name__ == "__main__":
    main(sys.argv[1])
