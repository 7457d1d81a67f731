"""How tests write, configure and read compacted topics, with confluent-kafka."""

from __future__ import annotations

import time

from confluent_kafka import KafkaError
from tests.support.clients import confluent


def configure(server, topic, settings):
    admin, api = confluent.admin(server), confluent.api
    entries = [
        api.ConfigEntry(name, value, incremental_operation=api.AlterConfigOpType.SET)
        for name, value in settings.items()
    ]
    resource = api.ConfigResource("topic", topic, incremental_configs=entries)
    admin.incremental_alter_configs([resource])[resource].result(confluent.DEADLINE_S)


def put(server, topic, pairs, partition=0, **settings):
    """Produce (key, value) pairs, ten in a batch."""
    errors = []
    producer = confluent.producer(server, batch_num_messages=10, **settings)
    for key, value in pairs:
        producer.produce(topic, value, key, partition, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(confluent.DEADLINE_S) == 0 and not any(errors), errors


def read_table(server, topic, partition=0, **settings):
    """(offset, key, value) of every record up to the end of the partition."""
    consumer = confluent.consumer(
        server, "table", enable_partition_eof=True, check_crcs=True, fetch_wait_max_ms=5, **settings
    )
    confluent.assign(consumer, topic, [partition])
    found, deadline = [], time.monotonic() + confluent.DEADLINE_S
    try:
        while time.monotonic() < deadline:
            if (message := consumer.poll(0.1)) is None:
                continue
            if message.error():
                assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                return found
            found.append((message.offset(), message.key(), message.value()))
        raise AssertionError(f"the end of {topic} was not reached after {found[-1:]}")
    finally:
        consumer.close()
