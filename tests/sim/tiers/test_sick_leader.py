"""A leader that alone gets no answer from the store reads through other brokers."""

import pytest
from tests.sim.tiers.staged import TieredStage

from odradek.proto.kafka.errors import ErrorCode


@pytest.fixture
def stage():
    with TieredStage(brokers=3, has_controller=False) as stage:
        stage.create_tiered("t")
        stage.fill("t", 52)
        yield stage


def problem_of(stage):
    return stage.node.broker._node.tiers.reader.problem


def test_consumers_read_and_search_while_the_store_refuses_their_leader(stage):
    stage.bucket.is_away = True
    stage.bucket.troubled = [stage.node]
    assert stage.offset("t", 0) == 0
    assert stage.read_from("t", 0) == list(range(52))
    assert problem_of(stage) == "the bucket is away"


@pytest.mark.ci
def test_only_the_first_read_waits_for_a_store_that_hangs(stage):
    stage.bucket.hanging = ""
    stage.bucket.troubled = [stage.node]
    stage.fetch("t", 0)
    stage.wait(5)
    offsets, seconds = stage.seconds_of(lambda: stage.read_from("t", 0))
    assert offsets == list(range(52))
    assert seconds < 1
    assert "has not answered" in problem_of(stage)


@pytest.mark.ci
def test_a_leader_reads_alone_again_once_it_has_an_answer(stage):
    stage.bucket.is_away = True
    stage.bucket.troubled = [stage.node]
    assert stage.fetch("t", 0).offsets
    stage.bucket.is_away = False
    assert stage.fetch("t", 10).offsets
    assert not problem_of(stage)
    stage.bucket.requests.clear()
    assert stage.fetch("t", 20).offsets
    assert stage.bucket.requests == {"read": 2}


@pytest.mark.ci
def test_the_next_broker_is_asked_if_one_hangs_too(stage):
    stage.bucket.hanging = ""
    stage.bucket.troubled = stage.cluster.brokers[:2]
    assert not stage.fetch("t", 0).offsets
    stage.wait(26)
    offsets, seconds = stage.seconds_of(lambda: stage.read_from("t", 0))
    assert offsets == list(range(52))
    assert seconds < 1, "the broker that has answered is asked from then on"


@pytest.mark.ci
def test_a_broker_reads_only_within_the_objects_of_its_metadata(stage):
    remote = stage.tier("t").stored.first
    foreign = remote._replace(token=b"stranger")
    stage.bucket.objects[foreign.name(stage.topic_ids["t"], 0)] = b"of another cluster"

    def read(remote, position, size):
        fields = {
            "base_offset": remote.base_offset,
            "token": remote.token,
            "position": position,
            "size": size,
        }
        answer = stage.ask("READ_OBJECT", topic_id=stage.topic_ids["t"], **fields)
        return ErrorCode(answer.error_code).name, len(answer.data)

    assert read(remote, 1, 10) == ("NONE", 10)
    assert read(remote, 1, remote.size) == ("INVALID_REQUEST", 0)
    assert read(foreign, 0, 10) == ("OFFSET_OUT_OF_RANGE", 0)
