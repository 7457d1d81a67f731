"""Consumer groups on three nodes: a group goes on when the node that coordinates it is killed."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition
from tests.support.clients import confluent, wire
from tests.support.clients.members import NEW, Member, classic, read_by, send, serve, settle
from tests.support.processes.clusters import Cluster
from tests.support.processes.presets import on_kafka, replicated_topic
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timeout(180)
PARTITIONS = 6


def coordinator_of(cluster: Cluster, group: str, besides: int = -1) -> int:
    def look() -> int | None:
        for node in cluster.running:
            with (
                contextlib.suppress(OSError, wire.Closed),
                cluster.nodes[node].connect() as connection,
            ):
                found = wire.coordinator(connection, group)
                if found not in (-1, besides):
                    return found
        return None

    return wait_until(look, 60, f"a coordinator of {group}")


def committed(client: Consumer, topic: str, partitions: Sequence[int] = range(PARTITIONS)) -> list[int]:
    """As an application would ask: again, where a quorum cannot confirm the coordinator in that moment."""

    def ask() -> list[int] | None:
        try:
            found = client.committed([TopicPartition(topic, index) for index in partitions], 20)
        except KafkaException as error:
            if error.args[0].code() not in (
                KafkaError.NOT_COORDINATOR,
                KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
            ):
                raise
            return None
        return [part.offset for part in found]

    return wait_until(ask, 20, "committed offsets")


@pytest.mark.ci
@pytest.mark.parametrize(
    "protocol", [pytest.param(classic(), marks=pytest.mark.ci), NEW], ids=["classic", "consumer"]
)
def test_a_group_outlives_its_coordinator_without_joining_again(
    cluster: Cluster, protocol: dict[str, Any]
) -> None:
    def write_and_read(numbers: range) -> None:
        send(cluster, topic, numbers, PARTITIONS)
        serve(members, lambda: len(read_by(members)) >= numbers.stop)

    topic = replicated_topic(cluster, PARTITIONS)
    group = f"group-{topic}"
    members = [Member(cluster, group, topic, protocol | {"enable.auto.commit": False}) for _ in range(3)]
    settle(members, PARTITIONS)
    write_and_read(range(300))
    for member in members:
        member.client.commit(asynchronous=False)
        member.revoked.clear()

    killed = coordinator_of(cluster, group)
    cluster.kill(killed)
    write_and_read(range(300, 600))
    assert coordinator_of(cluster, group, besides=killed) != killed
    for member in members:
        member.client.commit(asynchronous=False)
    cluster.start([killed])
    write_and_read(range(600, 900))

    assert not any(member.revoked or member.lost for member in members), "members had to join again"
    assert read_by(members) == list(range(900))
    assert committed(members[0].client, topic) == [100] * PARTITIONS
    members.pop().close()
    settle(members, PARTITIONS)
    for member in members:
        member.close()


@pytest.mark.ci
def test_committed_offsets_outlive_all_nodes(cluster: Cluster) -> None:
    topic = replicated_topic(cluster, PARTITIONS)
    groups = [f"group-{number}-{topic}" for number in range(8)]  # spread over shards and nodes
    for number, group in enumerate(groups):
        client = confluent.consumer(cluster, group)
        client.commit(offsets=[TopicPartition(topic, 0, number)], asynchronous=False)
        client.close()
    cluster.kill_all()
    cluster.start()
    for number, group in enumerate(groups):
        client = confluent.consumer(cluster, group)
        assert committed(client, topic, [0]) == [number]
        client.close()


@pytest.mark.ci
@pytest.mark.skipif(
    on_kafka(), reason="there, what was led by a killed node is not led by it again for minutes"
)
def test_coordinators_are_spread_and_every_node_names_the_same(cluster: Cluster) -> None:
    groups = [f"spread-{number}" for number in range(40)]

    named: list[list[int]] = []

    def agreed() -> bool:
        named.clear()
        for server in cluster.nodes.values():
            try:
                with server.connect() as connection:
                    named.append([wire.coordinator(connection, group) for group in groups])
            except (OSError, wire.Closed):
                return False
        first, *others = named
        return all(other == first for other in others) and set(first) == set(cluster.nodes)

    wait_until(agreed, 60, lambda: f"one spread of coordinators over the nodes: {named}")
