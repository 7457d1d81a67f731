"""Whole nodes in virtual time: which commits a snapshot has, and how a cluster answers those of another one."""

from unittest.mock import patch

import pytest
from tests.sim.guards.clients import Clients, Refused
from tests.sim.settings.stage import Stage

from odradek.node.gateway.admin import backup_snapshot
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import ShardExport
from odradek.proto.kafka.messages.transactions import EndTxnRequest
from odradek.proto.packed_commits import commits_in

V1 = 3
V2 = 5
"""Versions of EndTxn."""
DONE = "NONE"
LOST = "PRODUCER_FENCED"
UNKNOWN = "INVALID_PRODUCER_ID_MAPPING"
OLD = {"producer_id": 700, "producer_epoch": 4}
EXPIRATION_S = 100
SETTINGS = {"transactional.id.expiration.ms": EXPIRATION_S * 1000}


@pytest.fixture
def stage():
    with Stage(SETTINGS) as made:
        made.create("t")
        yield made


def begin(stage, producer, name="sink"):
    answer = stage.ask(
        "ADD_PARTITIONS_TO_TXN",
        3,
        v3_and_below_transactional_id=name,
        v3_and_below_producer_id=producer["producer_id"],
        v3_and_below_producer_epoch=producer["producer_epoch"],
        v3_and_below_topics=[{"name": "t", "partitions": [0]}],
    )
    return ErrorCode(
        answer.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
    ).name


def end(stage, producer, name="sink", version=V1, commits=True):
    answer = stage.ask("END_TXN", version, transactional_id=name, committed=commits, **producer)
    return ErrorCode(answer.error_code).name


def transact(stage, producer, name="sink", **how):
    assert begin(stage, producer, name) == "NONE"
    assert end(stage, producer, name, **how) == "NONE"


def bring(stage, *commits, replaces=True):
    named = [{"transactional_id": "sink"} | one for one in commits]
    Clients(stage).grpc("RestoreCommits", commits=named, replaces=replaces)


def saved(stage):
    snapshot = Clients(stage).grpc("GetSnapshot").snapshot
    return sorted((one.transactional_id, one.producer_id, one.producer_epoch) for one in commits_in(snapshot))


def test_only_the_commit_that_was_brought_is_done(stage):
    assert end(stage, OLD) == UNKNOWN
    bring(stage, OLD)
    assert end(stage, OLD) == DONE
    assert end(stage, OLD, version=V2) == DONE
    assert end(stage, OLD | {"producer_epoch": 3}, version=V2) == LOST
    assert end(stage, OLD | {"producer_epoch": 5}) == LOST
    assert end(stage, OLD | {"producer_id": 701}) == LOST
    assert end(stage, OLD, "never-heard-of") == LOST
    assert end(stage, OLD, commits=False) == UNKNOWN


def test_an_epoch_from_kafka_is_one_above_that_of_a_commit_in_protocol_v2(stage):
    bring(stage, OLD | {"may_be_bumped": True})
    assert end(stage, OLD) == DONE
    assert end(stage, OLD | {"producer_epoch": 3}) == LOST
    assert end(stage, OLD | {"producer_epoch": 3}, version=V2) == DONE
    assert end(stage, OLD, version=V2) == LOST


def test_an_old_producer_id_neither_writes_nor_disturbs_the_live_one(stage):
    live = stage.new_producer("sink")
    assert begin(stage, live) == "NONE"
    bring(stage, OLD)
    assert begin(stage, OLD) == UNKNOWN
    assert end(stage, OLD) == DONE
    assert end(stage, live, commits=False) == "NONE"
    assert end(stage, OLD) == DONE


def test_a_transactional_id_does_not_get_its_old_producer_id_again(stage):
    following = stage.new_producer()["producer_id"] + 1
    bring(stage, {"producer_id": following, "producer_epoch": 0})
    assert stage.new_producer("sink")["producer_id"] == following + 1


@pytest.mark.ci
def test_a_later_copy_replaces_the_commits(stage):
    bring(stage, OLD)
    bring(stage, OLD | {"transactional_id": "other"}, replaces=False)
    assert (end(stage, OLD), end(stage, OLD, "other")) == (DONE, DONE)
    bring(stage)
    assert (end(stage, OLD), end(stage, OLD, "other")) == (LOST, LOST)


@pytest.mark.ci
@pytest.mark.parametrize("restarts", [False, True])
def test_the_commits_expire_like_transactional_ids(stage, restarts):
    bring(stage, OLD)
    stage.wait(EXPIRATION_S / 2)
    if restarts:
        for group in stage.node.broker._node.quorum.groups:
            stage.node.machine.loop.call_soon(group.take_snapshot)
        stage.wait(1)
        stage.restart()
    stage.wait(EXPIRATION_S / 2 - 10)
    assert (end(stage, OLD), end(stage, OLD, "other")) == (DONE, LOST)
    stage.wait(20)
    assert (end(stage, OLD), end(stage, OLD, "other")) == (UNKNOWN, UNKNOWN)
    assert saved(stage) == []


@pytest.mark.ci
def test_the_next_coordinator_has_the_commits():
    names = [f"sink-{number}" for number in range(10)]
    with Stage(brokers=3, has_controller=False) as stage:
        bring(stage, *(OLD | {"transactional_id": name} for name in names))
        stage.stop(stage.cluster.nodes[1])
        stage.wait(5)
        assert {end(stage, OLD, name) for name in names} == {DONE}


@pytest.mark.parametrize("wrong", [{"transactional_id": ""}, {"producer_id": -1}, {"producer_epoch": 2**15}])
def test_an_invalid_commit_changes_nothing(stage, wrong):
    with pytest.raises(Refused):
        bring(stage, OLD, OLD | wrong)
    assert end(stage, OLD) == UNKNOWN


def test_a_snapshot_has_the_commits_that_no_later_one_can_be_taken_for(stage):
    names = "once", "new-epoch", "twice", "bumped", "open", "aborted", "empty"
    producers = {name: stage.new_producer(name) for name in names}
    for name in "once", "new-epoch", "twice", "twice", "open":
        transact(stage, producers[name], name)
    transact(stage, stage.new_producer("new-epoch"), "new-epoch")
    for epoch in 0, 1:
        transact(stage, producers["bumped"] | {"producer_epoch": epoch}, "bumped", version=V2)
    transact(stage, producers["aborted"], "aborted", commits=False)
    begin(stage, producers["open"], "open")
    bring(stage, OLD)
    stage.restart()
    stage.wait(1)
    assert saved(stage) == [
        ("bumped", producers["bumped"]["producer_id"], 1),
        ("new-epoch", producers["new-epoch"]["producer_id"], 1),
        ("once", producers["once"]["producer_id"], 0),
        ("sink", 700, 4),
    ]


def test_a_commit_during_the_snapshot_is_left_out(stage):
    producer = stage.new_producer("sink")
    begin(stage, producer)
    export = backup_snapshot._export

    async def commit_first(own, part, *more):
        if part is ShardExport.PRODUCERS:
            answer = await own.send(EndTxnRequest(transactional_id="sink", committed=True, **producer))
            assert not answer.error_code
        return await export(own, part, *more)

    with patch.object(backup_snapshot, "_export", commit_first):
        assert saved(stage) == []
    assert saved(stage) == [("sink", producer["producer_id"], 0)]


@pytest.mark.parametrize("is_used", [False, True])
def test_no_other_producer_gets_an_id_that_one_of_the_source_may_still_use(stage, is_used):
    count = 5_000
    of_source = range(2 * count)  # it went on after its backup
    if is_used:
        stage.new_producer()
    first = Clients(stage).grpc("ReserveProducerIds", count=count).first_producer_id
    assert first not in of_source if is_used else first == 0
    new_id = stage.new_producer()["producer_id"]
    assert new_id not in of_source
    assert new_id >= first + count
