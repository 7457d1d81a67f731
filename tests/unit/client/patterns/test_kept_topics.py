"""Patterns refuse a topic that drops or has lost the records from which they build their state."""

import pytest

from odradek.client import InvalidRequestError, TopicPartition
from odradek.client.patterns import (
    Aggregate,
    Event,
    EventStore,
    ReadModel,
    Saga,
    SagaRunner,
    SnapshotTopic,
    Step,
    TopicSeenStore,
)
from odradek.client.patterns.event_fold import Commit
from odradek.client.patterns.kept_topics import KEEP_ALL
from odradek.testing import Broker

COUNTER = Aggregate(0, lambda count, _: count + 1)


@pytest.fixture
async def broker():
    async with Broker() as broker:
        yield broker


async def refusal_of(pattern):
    with pytest.raises(InvalidRequestError) as refused:
        await (pattern.run() if isinstance(pattern, SagaRunner) else pattern.__aenter__())
    return refused.value.message


def replaying(servers, topic):
    saga = Saga("s", [Step("only", print)])
    return (
        EventStore(servers, topic, COUNTER),
        ReadModel(servers, topic, print),
        SagaRunner(servers, topic, saga),
    )


async def test_a_topic_that_drops_records_is_refused_with_the_command_that_mends_it(broker):
    servers = broker.grpc_servers
    for name, value in (
        ("retention.ms", "60000"),
        ("retention.bytes", "1000000"),
        ("cleanup.policy", "compact"),
    ):
        await broker.create_topic(name, configs=KEEP_ALL | {name: value})
        for pattern in *replaying(servers, name), TopicSeenStore(servers, name):
            assert f"odradek config set topic:{name} {name}=" in await refusal_of(pattern)
    store = EventStore(servers, "events", COUNTER, snapshots=SnapshotTopic(servers, "retention.ms"))
    assert (await refusal_of(store)).endswith("cleanup.policy=compact")


async def test_a_log_whose_start_is_gone_is_refused_unless_a_snapshot_covers_it(broker):
    servers = broker.grpc_servers
    store = EventStore(servers, "t", COUNTER, snapshots=SnapshotTopic(servers, "snapshots"))
    async with store, broker.admin() as admin:
        await store.append("alice", [Event("counted", None)], 0)
        await store.snapshot()
        await admin.delete_records({TopicPartition("t", 0): 1})
    for pattern in replaying(servers, "t"):
        assert "t/0 has lost its records before offset 1" in await refusal_of(pattern)
    async with store:
        assert store.get("alice").state == 1


async def test_events_that_come_before_their_predecessors_are_refused(broker):
    await broker.create_topic("t", configs=KEEP_ALL)
    commit = Commit("alice", "id", 3, (Event("counted", None),))
    async with broker.producer() as producer:
        await producer.publish("t", commit.value, commit.key, headers=commit.headers)
    for pattern in replaying(broker.grpc_servers, "t")[:2]:
        assert "follows event 3 of alice, but only 0" in await refusal_of(pattern)
