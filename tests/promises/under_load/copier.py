"""A program that copies the topic `orders` to `invoices` in transactions, and notes how each transaction ended.

It repeats a call or a transaction after an error that librdkafka can recover from. Any other error ends it.
"""

import itertools
import sys
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import OFFSET_STORED, Consumer, KafkaException, Producer, TopicPartition
from tests.support.clients.task_workers import note

CALL_S = 10
ABORT_EVERY = 4


def retrying(call, *arguments):
    while True:
        try:
            return call(*arguments, CALL_S)
        except KafkaException as failure:
            if not failure.args[0].retriable():
                raise


def failure_in(orders):
    """Describe the consumer's error, if there is one.

    If the coordinator moves during a rewind, librdkafka reports NOT_COORDINATOR and reads nothing until the next one:
    https://github.com/confluentinc/librdkafka/issues/5586
    """
    for order in orders:
        if error := order.error():
            if error.fatal():
                raise KafkaException(error)
            return f"not read because of {error.name()}"
    return None


class Copier:
    """A consumer of the orders, and a transactional producer."""

    def __init__(self, bootstrap):
        self._cluster = {
            "bootstrap.servers": bootstrap,
            "reconnect.backoff.max.ms": 1000,
            "metadata.recovery.strategy": "none",  # makes the hang of `_send_offsets` rarer
        }
        self._start_producer()
        reading = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}
        self._consumer = Consumer(self._cluster | reading | {"fetch.wait.max.ms": 100})
        self._consumer.subscribe(["orders"])

    def _start_producer(self):
        """Start a producer, which aborts the open transaction of the one before it."""
        self._producer = Producer(self._cluster | {"transactional.id": "billing"})
        self._thread = ThreadPoolExecutor(1)
        retrying(self._producer.init_transactions)

    def run(self):
        numbers = itertools.count(1)
        while True:
            orders = self._consumer.consume(200, 0.3)
            if not orders:
                continue
            outcome = failure_in(orders) or self._copy(orders, commits=next(numbers) % ABORT_EVERY != 0)
            note(outcome)
            if outcome != "committed":
                self._rewind()

    def _copy(self, orders, commits):
        """Run one transaction, and return how it ended."""
        self._producer.begin_transaction()
        try:
            for order in orders:
                self._producer.produce("invoices", order.value(), partition=order.partition())
            ends = {order.partition(): order.offset() + 1 for order in orders}
            retrying(self._send_offsets, [TopicPartition("orders", *end) for end in ends.items()])
            if commits:
                retrying(self._producer.commit_transaction)
                return "committed"
            self._producer.flush(
                CALL_S
            )  # otherwise the abort would only drop records from the client's buffer
            outcome = "aborted"
        except TimeoutError:
            self._start_producer()
            return "hung"
        except KafkaException as failure:
            if not failure.args[0].txn_requires_abort():
                raise
            outcome = f"failed with {failure.args[0].name()}"
        retrying(self._producer.abort_transaction)
        return outcome

    def _send_offsets(self, offsets, timeout_s):
        """Raise TimeoutError if librdkafka ignores the timeout. See "Handle errors" in docs/use/exactly-once.md."""
        group = self._consumer.consumer_group_metadata()
        call = self._thread.submit(self._producer.send_offsets_to_transaction, offsets, group, timeout_s)
        call.result(2 * timeout_s)

    def _rewind(self):
        """Go back to the offsets that the cluster has stored, so that a wrong offset there shows in the output."""
        partitions = [one.partition for one in self._consumer.assignment()]
        self._consumer.assign([TopicPartition("orders", one, OFFSET_STORED) for one in partitions])


if __name__ == "__main__":
    Copier(sys.argv[1]).run()
