import asyncio

import pytest
from tests.unit.node.api.kafka.handlers.responses import NO_ID, UNKNOWN_ID, error, pick

from odradek.raft.ports import NotLeaderError


def new(name, **fields):
    return {"name": name, "num_partitions": -1, "replication_factor": -1, **fields}


@pytest.mark.parametrize("version", [2, 4, 5, 7])
async def test_each_topic_is_created_alone_and_described_from_version_5(start, version):
    kafka = await start({"num.partitions": 4, "log.retention.ms": 7})
    await kafka.register(2)
    topics = [
        new("t", configs=[{"name": "flush.ms", "value": "9"}]),
        new("placed", assignments=[{"partition_index": 0, "broker_ids": [2, 1]}]),
        new("far", replication_factor=3),
    ]
    made, placed, far = (await kafka.ask("CREATE_TOPICS", version, topics=topics)).topics
    assert error([made, placed, far]) == ["NONE", "NONE", "INVALID_REPLICATION_FACTOR"]
    assert made.error_message is None and far.error_message and not far.configs
    assert kafka.node.image.partition("placed", 0).replicas == (2, 1)
    assert made.topic_id == (kafka.node.image.topic("t").topic_id if version >= 7 else NO_ID)
    if version >= 5:
        assert pick([made, placed, far], "num_partitions replication_factor") == [(4, 2), (1, 2), (-1, -1)]
        expected = {("flush.ms", "9", 1), ("retention.ms", "7", 4), ("cleanup.policy", "delete", 5)}
        assert expected < set(pick(made.configs, "name value config_source"))


async def test_validation_creates_nothing_and_topics_share_the_list_of_default_configs(kafka):
    response = await kafka.unencoded("CREATE_TOPICS", 7, topics=[new("a"), new("b")], validate_only=True)
    first, second = pick(response.topics, "configs")
    assert first is second and len(first) == 44 and not kafka.node.image.topics_by_name


async def test_a_topic_is_deleted_by_its_name_or_by_its_id(kafka):
    a, b, c, _ = [await kafka.create(name) for name in "abcd"]
    old = await kafka.ask("DELETE_TOPICS", 1, topic_names=["d", "no"], timeout_ms=9000)
    assert error(old.responses) == ["NONE", "UNKNOWN_TOPIC_OR_PARTITION"]
    topics = [{"name": "a", "topic_id": a}, {}, {"name": "b"}, {"topic_id": c}, {"topic_id": UNKNOWN_ID}]
    found = (await kafka.ask("DELETE_TOPICS", topics=topics, timeout_ms=9000)).responses
    assert error(found) == ["INVALID_REQUEST", "INVALID_REQUEST", "NONE", "NONE", "UNKNOWN_TOPIC_ID"]
    assert pick(found, "name topic_id") == [("a", a), (None, NO_ID), ("b", b), ("c", c), (None, UNKNOWN_ID)]
    assert list(kafka.node.image.topics_by_name) == ["a"]


async def test_deletion_can_be_switched_off(start):
    kafka = await start({"delete.topic.enable": False})
    await kafka.create("t")
    for version, expected in ((2, "INVALID_REQUEST"), (3, "TOPIC_DELETION_DISABLED")):
        assert error((await kafka.ask("DELETE_TOPICS", version, topic_names=["t"])).responses) == [expected]
    assert kafka.node.image.topic("t")


async def test_partitions_are_added_unless_the_request_only_validates(kafka):
    await kafka.create("t")
    await kafka.create("u")
    topics = [
        {"name": "t", "count": 3, "assignments": None},
        {"name": "u", "count": 2, "assignments": [{"broker_ids": [9]}]},
    ]
    for validate_only, count in ((True, 2), (False, 4)):
        response = await kafka.ask(
            "CREATE_PARTITIONS", topics=topics, validate_only=validate_only, timeout_ms=9000
        )
        assert error(response.results) == ["NONE", "INVALID_REPLICA_ASSIGNMENT"]
        assert response.results[1].error_message and kafka.node.image.partition_count == count


@pytest.mark.parametrize(("is_active", "expected"), [(True, "REQUEST_TIMED_OUT"), (False, "NOT_CONTROLLER")])
async def test_only_a_change_that_was_never_proposed_gets_not_controller(
    kafka, monkeypatch, is_active, expected
):
    """A client repeats the request after NOT_CONTROLLER, and would meet the topic that it has created."""
    await kafka.create("b")
    lost = asyncio.Future()
    lost.set_exception(NotLeaderError(2))
    lost.exception()
    monkeypatch.setattr(kafka.node.quorum.metadata, "propose", lambda data: lost)
    monkeypatch.setattr(type(kafka.node.controller), "is_active", is_active)
    more = [{"name": "b", "count": 2, "assignments": None}]
    found = [
        *(await kafka.ask("CREATE_TOPICS", topics=[new("a"), new("c"), new("c")])).topics,
        *(await kafka.ask("DELETE_TOPICS", topics=[{"name": "b"}], timeout_ms=9000)).responses,
        *(await kafka.ask("CREATE_PARTITIONS", topics=more, timeout_ms=9000)).results,
    ]
    assert pick(found, "name") == list("acbb") and set(error(found)) == {expected}
    assert all(pick(found, "error_message"))
