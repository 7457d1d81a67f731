"""Offsets, groups and producers expire by their latest use, and by the settings that hold then."""

import pytest
from tests.sim.settings.of_groups import Member
from tests.sim.settings.stage import Stage

from odradek.node.calls.named_producers import producer_id_of
from odradek.node.coordinator.config import _FIELDS
from odradek.node.groups.commands import STARTED_MARK
from odradek.proto.kafka.record_batch import TRANSACTIONAL

A_MINUTE = {"offsets.retention.minutes": "1", "offsets.retention.check.interval.ms": "1000"}


def commit(stage):
    topics = [{"name": "t", "partitions": [{"committed_offset": 2}]}]
    assert not stage.ask("OFFSET_COMMIT", 9, group_id="t", topics=topics).topics[0].partitions[0].error_code


def has_offset(stage):
    response = stage.ask("OFFSET_FETCH", 7, group_id="t", topics=None)
    assert not response.error_code
    return bool(response.topics)


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(
    "kind", ["classic", *(pytest.param(one, marks=pytest.mark.ci) for one in ("consumer", "streams"))]
)
def test_a_commit_to_a_group_that_is_long_empty_lasts_for_the_whole_retention(kind, restarts):
    with Stage(A_MINUTE) as stage:
        stage.create("t")
        commit(stage)
        if kind == "classic":
            joining = {"session_timeout_ms": 9000, "protocol_type": "other", "protocols": [{"name": "p"}]}
            member_id = stage.ask(
                "JOIN_GROUP", 3, group_id="t", rebalance_timeout_ms=9000, **joining
            ).member_id
            assert not stage.ask("LEAVE_GROUP", 2, group_id="t", member_id=member_id).error_code
        else:
            member = Member(stage, kind, "t")
            member.epoch = -1
            assert not member.beat().error_code
        stage.wait(50)
        commit(stage)
        stage.wait(30)
        if restarts:
            stage.restart()
        stage.wait(25)
        assert has_offset(stage)
        stage.wait(8)
        assert not has_offset(stage) and not stage.ask("LIST_GROUPS").groups


@pytest.mark.parametrize("brokers", [1, pytest.param(2, marks=pytest.mark.ci)])
def test_without_the_setting_an_offset_stays_until_its_log_begins_after_it(brokers, monkeypatch):
    monkeypatch.setitem(_FIELDS, "offsets.retention.minutes", ("offsets_retention_ms", 1))  # ten seconds

    def delete_before(offset):
        topics = [{"name": "t", "partitions": [{"offset": offset}]}]
        assert (
            not stage.ask("DELETE_RECORDS", topics=topics, timeout_ms=5000).topics[0].partitions[0].error_code
        )
        stage.wait(15)

    with Stage({"offsets.retention.check.interval.ms": "1000"}, brokers) as stage:
        stage.create("t")
        stage.write("t", times=2)
        commit(stage)
        delete_before(2)
        assert has_offset(stage), "the group has read everything, and more may come"
        stage.write("t", times=2)
        stage.wait(5)
        assert has_offset(stage)
        delete_before(3)
        assert not has_offset(stage) and not stage.ask("LIST_GROUPS").groups


@pytest.mark.parametrize(("reason", "is_set"), [("offset", True), ("member", True), ("offset", False)])
def test_the_mark_of_a_first_start_stays_as_long_as_its_group(reason, is_set, monkeypatch):
    monkeypatch.setitem(_FIELDS, "offsets.retention.minutes", ("offsets_retention_ms", 1))  # ten seconds
    settings = {"offsets.retention.minutes": "10080"} if is_set else {}

    def has_mark():
        topics = [{"name": STARTED_MARK, "partition_indexes": [0]}]
        (topic,) = stage.ask("OFFSET_FETCH", 7, group_id="t", topics=topics).topics
        return topic.partitions[0].committed_offset >= 0

    with Stage(settings | {"offsets.retention.check.interval.ms": "1000"}) as stage:
        stage.create("t")
        mark = [{"name": STARTED_MARK, "partitions": [{}]}]
        stage.ask("OFFSET_COMMIT", 9, group_id="t", topics=mark, is_start=True)
        if reason == "offset":
            stage.wait(8)
            commit(stage)
        else:
            member = Member(stage, "consumer", "t")
            stage.wait(8)
        stage.wait(7)
        assert has_mark()

        if reason == "offset":
            stage.ask("DELETE_TOPICS", 5, topic_names=["t"], timeout_ms=5000)
        else:
            member.epoch = -1
            assert not member.beat().error_code
        stage.wait(15)
        assert has_mark() == bool(stage.ask("LIST_GROUPS").groups) == (not is_set)


@pytest.mark.parametrize(
    "event", ["nothing", *(pytest.param(one, marks=pytest.mark.ci) for one in ("restart", "new leader"))]
)
def test_a_producer_whose_id_has_expired_goes_on_after_one_retry_at_most(event):
    with Stage({"producer.id.expiration.ms": 2000}, brokers=2) as stage:
        stage.create("t", replicas=(1, 2))
        idempotent, transactional = stage.new_producer(), stage.new_producer("x")
        named = {"producer_id": producer_id_of("name"), "producer_epoch": 0}
        in_transaction = transactional | {"txn": "x", "attributes": TRANSACTIONAL, "version": 11}

        def write(sequence, leader):
            adding = transactional | {"transactional_id": "x", "topics": [{"name": "t", "partitions": [0]}]}
            stage.ask(
                "ADD_PARTITIONS_TO_TXN", 3, **{f"v3_and_below_{key}": one for key, one in adding.items()}
            )
            for producer in idempotent, named, in_transaction:
                errors = [stage.send("t", to=leader, base_sequence=sequence, **producer) for _ in range(2)]
                assert errors in (["NONE", "NONE"], ["NOT_LEADER_OR_FOLLOWER", "NONE"])
            assert not stage.ask(
                "END_TXN", 3, transactional_id="x", committed=True, **transactional
            ).error_code

        write(0, stage.node)
        stage.wait(5)
        described = stage.ask("DESCRIBE_PRODUCERS", topics=[{"name": "t", "partition_indexes": [0]}])
        assert not described.topics[0].partitions[0].active_producers
        if event == "restart":
            stage.restart()
        elif event == "new leader":
            stage.reassign("t", 2, 1)
        write(1, stage.cluster.nodes[stage.partition("t").leader_id - 1])
        stage.reassign("t", 1, 2)
        assert len(stage.values("t")) == 6


@pytest.mark.ci
@pytest.mark.parametrize("is_raised", [False, True])
def test_a_controller_follows_brokers_that_restart_with_other_expiry_times(is_raised):
    short = A_MINUTE | {"transactional.id.expiration.ms": "60000"}
    long = dict.fromkeys(short, "600000")
    with Stage(short if is_raised else long, brokers=2) as stage:
        stage.create("t")
        commit(stage)
        stage.new_producer("x")
        for node in stage.cluster.brokers:
            stage.cluster.settings_of[node.node_id] |= long if is_raised else short
            stage.stop(node)
            stage.start(node)
        stage.wait(65)
        for _ in range(2):
            (state,) = stage.ask("DESCRIBE_TRANSACTIONS", transactional_ids=["x"]).transaction_states
            assert (has_offset(stage), not state.error_code) == (is_raised, is_raised)
            stage.restart()
