"""A consume-transform-produce loop in each Python client, with an abort, a killed node and a fenced producer.

A loop's group and transactional id have the name of its source topic.
"""

import aiokafka
import confluent_kafka
import kafka
import pytest
from tests.support.clients import confluent
from tests.support.clients.raw_producer import over, read_committed
from tests.support.processes.presets import create_topic

INPUT = [b"word %d" % number for number in range(40)]
STEP = 5


class Confluent:
    fenced = confluent_kafka.KafkaException

    async def start(self, server, source):
        self._producer = confluent.producer(server, transactional_id=source, reconnect_backoff_max_ms=100)
        self._producer.init_transactions(30)
        self._consumer = confluent.consumer(server, source, reconnect_backoff_max_ms=100)
        self._consumer.subscribe([source])

    async def write(self, target):
        messages = confluent.poll(self._consumer, STEP)
        self._producer.begin_transaction()
        for number, message in enumerate(messages):
            self._producer.produce(target, message.value().upper(), partition=number % 2)
        positions = self._consumer.position(self._consumer.assignment())
        self._producer.send_offsets_to_transaction(positions, self._consumer.consumer_group_metadata(), 30)
        self._producer.flush(30)

    async def end(self, *, commit):
        (self._producer.commit_transaction if commit else self._producer.abort_transaction)(30)

    async def leave(self):
        self._consumer.close()

    async def close(self):
        del self._producer


class KafkaPython:
    fenced = kafka.errors.ProducerFencedError

    async def start(self, server, source):
        settings = {"bootstrap_servers": server.bootstrap, "reconnect_backoff_max_ms": 100}
        self._producer = kafka.KafkaProducer(transactional_id=source, **settings)
        self._producer.init_transactions()
        self._consumer = kafka.KafkaConsumer(source, **settings, **consumer_settings(source))

    async def write(self, target):
        records = [next(self._consumer) for _ in range(STEP)]
        self._producer.begin_transaction()
        for number, record in enumerate(records):
            self._producer.send(target, record.value.upper(), partition=number % 2)
        offsets = {kafka.TopicPartition(record.topic, 0): kafka.OffsetAndMetadata(record.offset + 1, "", -1)}
        self._producer.send_offsets_to_transaction(offsets, self._consumer.group_metadata())
        self._producer.flush()

    async def end(self, *, commit):
        (self._producer.commit_transaction if commit else self._producer.abort_transaction)()

    async def leave(self):
        self._consumer.close()

    async def close(self):
        self._producer.close(1)


class Aiokafka:
    fenced = aiokafka.errors.ProducerFenced

    async def start(self, server, source):
        self._producer = aiokafka.AIOKafkaProducer(
            bootstrap_servers=server.bootstrap, transactional_id=source
        )
        self._consumer = aiokafka.AIOKafkaConsumer(
            source, bootstrap_servers=server.bootstrap, **consumer_settings(source)
        )
        await self._producer.start()
        await self._consumer.start()

    async def write(self, target):
        records = [await self._consumer.getone() for _ in range(STEP)]
        await self._producer.begin_transaction()
        for number, record in enumerate(records):
            await self._producer.send(target, record.value.upper(), partition=number % 2)
        offsets = {aiokafka.TopicPartition(record.topic, 0): record.offset + 1}
        await self._producer.send_offsets_to_transaction(offsets, record.topic)
        await self._producer.flush()

    async def end(self, *, commit):
        await (self._producer.commit_transaction if commit else self._producer.abort_transaction)()

    async def leave(self):
        await self._consumer.stop()

    async def close(self):
        await self._producer.stop()


def consumer_settings(group):
    return {
        "group_id": group,
        "auto_offset_reset": "earliest",
        "enable_auto_commit": False,
        "isolation_level": "read_committed",
        "fetch_max_wait_ms": 50,
    }


@pytest.mark.parametrize("kind", [Confluent, KafkaPython, Aiokafka])
@pytest.mark.parametrize(
    "is_killed", [False, pytest.param(True, marks=pytest.mark.ci)], ids=["running", "killed"]
)
async def test_each_input_is_in_the_output_once(request, kind, is_killed):
    node = request.getfixturevalue("own_node" if is_killed else "node")
    source, target = create_topic(node), create_topic(node, 2)
    confluent.send(node, source, INPUT)

    async def instance(commits):
        """It commits so often, and then has a transaction open."""
        loop = kind()
        await loop.start(node, source)
        for _ in range(commits):
            await loop.write(target)
            await loop.end(commit=True)
        await loop.write(target)
        await loop.leave()
        return loop

    aborting = await instance(2)
    await aborting.end(commit=False)
    await aborting.close()
    zombie = await instance(2)
    last = await instance(len(INPUT) // STEP - 5)
    with pytest.raises(kind.fenced):
        await zombie.end(commit=True)
    if is_killed:
        node.kill()
        node.start()
    await last.end(commit=True)
    for loop in (zombie, last):
        await loop.close()

    committed = confluent.consumer(node, source)
    (stable,) = committed.committed([confluent_kafka.TopicPartition(source, 0)], 30)  # waits for the markers
    committed.close()
    assert stable.offset == len(INPUT)
    with node.connect() as connection:
        output = []
        for index in (0, 1):
            while (found := await read_committed(over(connection), target, index))[1]:
                pass
            output += found[0]
    assert sorted(output) == sorted(word.upper() for word in INPUT)
