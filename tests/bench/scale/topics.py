"""Creates the topics of the loads over Kafka's protocol, and says how the product has placed them."""

import asyncio
from collections import Counter
from typing import Any, NamedTuple

from tests.bench.scale.rig import Rig, ask, connect

from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.record_batch import Record, build_batch

REPLICAS = 3
_PARTITIONS_OF_A_TOPIC = 30
_VALUE = bytes(100)


class Partition(NamedTuple):
    topic: str
    topic_id: bytes
    index: int
    leader: int
    replicas: list[int]


class Placement(NamedTuple):
    """Where the replicas of all partitions are."""

    partitions: list[Partition]

    def followers(self) -> float:
        """How many brokers copy from a leader, on average."""
        pairs = {
            (one.leader, other) for one in self.partitions for other in one.replicas if other != one.leader
        }
        return len(pairs) / len({leader for leader, _ in pairs})

    def unevenness(self) -> float:
        """The most replicas on a broker, divided by the fewest."""
        counts = Counter(broker for one in self.partitions for broker in one.replicas).values()
        return max(counts) / min(counts)


async def create_topics(rig: Rig) -> Placement:
    """Creates a topic of 30 partitions for each broker, and returns when all brokers know them."""
    topics = [
        {"name": f"topic{number}", "num_partitions": _PARTITIONS_OF_A_TOPIC, "replication_factor": REPLICAS}
        for number in range(len(rig.brokers))
    ]
    wire = await connect(rig.brokers[1])
    response = await ask(wire, ApiKey.CREATE_TOPICS, 7, topics=topics, timeout_ms=30_000)
    wire.close()
    assert not any(one.error_code for one in response.topics), response.topics
    expected = len(topics) * _PARTITIONS_OF_A_TOPIC
    for broker in rig.brokers:
        while len((placement := await read_placement(rig, broker)).partitions) < expected:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
    return placement


async def read_placement(rig: Rig, broker: int) -> Placement:
    wire = await connect(rig.brokers[broker])
    response = await ask(wire, ApiKey.METADATA, 12, topics=None)
    wire.close()
    return Placement(
        [
            Partition(topic.name, topic.topic_id, one.partition_index, one.leader_id, one.replica_nodes)
            for topic in response.topics
            if not topic.is_internal
            for one in topic.partitions
        ]
    )


def produce_fields(rig: Rig, partition: Partition, records: int = 1, **producer: int) -> dict[str, Any]:
    """The fields of a Produce request with `acks=all` and one batch."""
    batch = build_batch(
        [Record(number, rig.wall_ms(), None, _VALUE) for number in range(records)], **producer
    )
    data = [{"name": partition.topic, "partition_data": [{"index": partition.index, "records": batch}]}]
    return {"acks": -1, "timeout_ms": 30_000, "topic_data": data}


def check_produced(response: Any) -> None:
    assert not response.responses[0].partition_responses[0].error_code, response
