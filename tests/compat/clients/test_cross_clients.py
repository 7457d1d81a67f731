"""What one client wrote, every other client reads, byte for byte, under each codec."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import aiokafka
import kafka
import pytest
from kafka import TopicPartition
from tests.support.clients import confluent
from tests.support.processes.presets import CreateTopic
from tests.support.processes.servers import Server

Row = tuple[bytes, bytes]
ROWS: list[Row] = [
    (f"key {number}".encode(), bytes(range(256)) * 2 + bytes([number])) for number in range(60)
]


def write_confluent(node: Server, topic: str, codec: str) -> None:
    client = confluent.producer(node, compression_type=codec)
    for key, value in ROWS:
        client.produce(topic, key=key, value=value, partition=0)
    assert client.flush(10) == 0


def read_confluent(node: Server, topic: str) -> list[Row]:
    client = confluent.consumer(node, f"confluent-{topic}")
    confluent.assign(client, topic, [0])
    messages = confluent.poll(client, len(ROWS))
    client.close()
    assert [message.offset() for message in messages] == list(range(len(ROWS)))
    return [(bytes(message.key() or b""), bytes(message.value() or b"")) for message in messages]


def write_kafka_python(node: Server, topic: str, codec: str) -> None:
    client = kafka.KafkaProducer(
        bootstrap_servers=node.bootstrap, compression_type=None if codec == "none" else codec, linger_ms=5
    )
    pending = [client.send(topic, value, key, partition=0) for key, value in ROWS]
    assert [future.get(20).offset for future in pending] == list(range(len(ROWS)))
    client.close()


def read_kafka_python(node: Server, topic: str) -> list[Row]:
    client = kafka.KafkaConsumer(
        bootstrap_servers=node.bootstrap, auto_offset_reset="earliest", consumer_timeout_ms=30_000
    )
    client.assign([TopicPartition(topic, 0)])
    found = [(record.key, record.value) for _, record in zip(ROWS, client)]
    client.close()
    return found


def write_aiokafka(node: Server, topic: str, codec: str) -> None:
    async def run() -> None:
        client = aiokafka.AIOKafkaProducer(
            bootstrap_servers=node.bootstrap, compression_type=None if codec == "none" else codec
        )
        await client.start()
        pending = [await client.send(topic, value, key, partition=0) for key, value in ROWS]
        assert [sent.offset for sent in await asyncio.gather(*pending)] == list(range(len(ROWS)))
        await client.stop()

    asyncio.run(run())


def read_aiokafka(node: Server, topic: str) -> list[Row]:
    async def run() -> list[Row]:
        client = aiokafka.AIOKafkaConsumer(
            topic, bootstrap_servers=node.bootstrap, auto_offset_reset="earliest"
        )
        await client.start()
        found = [await asyncio.wait_for(client.getone(), 10) for _ in ROWS]
        await client.stop()
        return [(record.key, record.value) for record in found]

    return asyncio.run(run())


WRITERS: dict[str, Callable[[Server, str, str], None]] = {
    "confluent": write_confluent,
    "kafka-python": write_kafka_python,
    "aiokafka": write_aiokafka,
}


@pytest.mark.parametrize("writer", list(WRITERS))
@pytest.mark.parametrize("codec", ["none", "gzip", "snappy", "lz4", "zstd"])
def test_the_same_bytes_everywhere(node: Server, topic: CreateTopic, writer: str, codec: str) -> None:
    name = topic()
    WRITERS[writer](node, name, codec)
    assert read_confluent(node, name) == ROWS
    assert read_aiokafka(node, name) == ROWS
    assert read_kafka_python(node, name) == ROWS
