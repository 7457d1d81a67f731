import pytest

from odradek.client.consumer.config import ConsumerConfig
from odradek.client.records import Position, TopicPartition
from odradek.v1 import record_service_pb2 as pb

TP = TopicPartition("t", 0)


@pytest.mark.parametrize(
    "arguments",
    [
        {},
        {"topics": ("t",), "topic_pattern": "t"},
        {"topics": ("t",), "partitions": {TP: None}},
        {"topics": "t"},
        {"topics": ("t",), "offset_reset": "newest"},
        {"topics": ("t",), "credit": 0},
        {"topics": ("t",), "group_protocol": "streams"},
        {"topics": ("t",), "group_protocol": "consumer", "session_timeout_ms": 10_000},
        {"partitions": {TP: -1}},
    ],
)
def test_what_is_not_clear_is_refused(arguments):
    with pytest.raises(ValueError):
        ConsumerConfig(**arguments)


def test_topics_in_a_group():
    plan = ConsumerConfig(
        topics=("a", "b"),
        group_id="g",
        instance_id="i",
        offset_reset="latest",
        session_timeout_ms=7,
    )
    request = plan.first_request({}, {})
    assert request.subscribe == pb.Subscribe(
        topics=["a", "b"],
        group_id="g",
        instance_id="i",
        offset_reset=pb.OFFSET_RESET_LATEST,
        session_timeout_ms=7,
        rebalance_timeout_ms=60_000,
        explicit_release=True,
        isolation_level="ISOLATION_LEVEL_READ_COMMITTED",
    )
    assert plan.is_member
    assert plan.can_commit


def test_a_pattern_alone():
    plan = ConsumerConfig(topic_pattern="t.*", instance_id="i")
    assert plan.first_request({}, {}).subscribe == pb.Subscribe(
        topic_pattern="t.*",
        offset_reset=pb.OFFSET_RESET_EARLIEST,
        isolation_level="ISOLATION_LEVEL_READ_COMMITTED",
    )
    assert not plan.is_member
    assert not plan.can_commit


def test_partitions_and_where_they_begin():
    plan = ConsumerConfig(
        partitions={TP: 5, TopicPartition("t", 1): Position.latest(), TopicPartition("t", 2): None},
        group_id="g",
    )
    assign = plan.first_request({}, {}).assign
    assert [one.HasField("position") for one in assign.partitions] == [True, True, False]
    assert assign.partitions[0].position.offset == 5
    assert assign.group_id == "g"
    assert not plan.is_member
    assert plan.can_commit


@pytest.mark.parametrize("partitions", [{"t": 0}, [TP]])
def test_partitions_are_a_dict_of_topic_partitions(partitions):
    with pytest.raises(TypeError, match="must be a dict"):
        ConsumerConfig(partitions=partitions)


@pytest.mark.parametrize(("is_random", "count"), [(True, 2), (False, 1)])
def test_forked_processes_share_only_a_chosen_instance_id(monkeypatch, is_random, count):
    config = ConsumerConfig(topics=("t",), group_id="g", instance_id="i", is_instance_id_random=is_random)
    ids = set()
    for pid in 1, 1, 2:
        monkeypatch.setattr("os.getpid", lambda pid=pid: pid)
        ids.add(config.first_request({}, {}).subscribe.instance_id)
    assert len(ids) == count
