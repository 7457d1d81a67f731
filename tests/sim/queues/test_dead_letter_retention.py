"""How long dead letters stay in their topic, in virtual time. The cluster's retention is three seconds."""

import pytest
from tests.sim.queues.staged_queue import managed, staged, start_at
from tests.sim.settings.of_groups import ACCEPT, REJECT, Worker
from tests.support.in_process.sqs_queues import run_on

from odradek.node.metadata.records import ConfigRecord, ControllerResult
from odradek.proto.queue_configs import DEAD_LETTER_TOPIC, QUEUE_MARK


@pytest.fixture
def stage():
    with staged({"log.retention.ms": 3000}) as started:
        yield started


def later_start(stage, topic="dlq.t"):
    stage.wait(10)
    topics = [{"name": topic, "partitions": [{"partition_index": 0, "timestamp": -2}]}]
    return stage.ask("LIST_OFFSETS", 7, replica_id=-1, topics=topics).topics[0].partitions[0].offset


def reject(stage, count):
    worker = Worker(stage, "t")
    stage.write("t", times=count)
    assert worker.acknowledge(worker.fetch(), REJECT) == "NONE"


def test_dead_letters_stay_until_they_are_redriven_or_dropped(stage):
    reject(stage, 3)
    assert later_start(stage) == 0
    assert managed(stage, "REDRIVE", limit=1).changed == 1
    assert later_start(stage) == 1
    managed(stage, "PURGE", "DEAD")
    assert later_start(stage) == 3


def test_a_queue_that_reads_the_dead_letters_keeps_what_it_has_not_finished(stage):
    stage.configure("GROUP", "reader", {"odradek.share.backoff.ms": 0})
    start_at(stage, 1, "reader", "dlq.t")
    reject(stage, 3)
    stage.wait(1)
    managed(stage, "PURGE", "DEAD")
    assert later_start(stage) == 1


def test_a_queue_that_reads_the_dead_letters_keeps_the_originals_of_its_own(stage):
    stage.create("dlq.dlq.t", {"errors.deadletterqueue.group.enable": "true"})
    stage.configure("GROUP", "dlq.t", QUEUE_MARK | {DEAD_LETTER_TOPIC: "dlq.dlq.t"})
    start_at(stage, 0, "dlq.t", "dlq.t")
    reader = Worker(stage, "dlq.t", is_used=False)
    reject(stage, 2)
    stage.wait(1)
    assert reader.fetch() == [0, 1]
    assert (reader.acknowledge([0], ACCEPT), reader.acknowledge([1], REJECT)) == ("NONE", "NONE")
    managed(stage, "PURGE", "DEAD")
    assert later_start(stage) == 1


@pytest.mark.ci
@pytest.mark.parametrize(("retention_ms", "is_dropped", "start"), [(1000, False, 2), (-1, True, 0)])
def test_a_retention_that_a_user_has_set_decides(stage, retention_ms, is_dropped, start):
    stage.configure("TOPIC", "dlq.t", {"retention.ms": retention_ms})
    reject(stage, 2)
    stage.wait(1)
    if is_dropped:
        managed(stage, "PURGE", "DEAD")
    assert later_start(stage) == start


def test_those_of_a_consumer_group_stay_until_the_redrive_has_passed_them(stage):
    stage.create("jobs.dlq")
    stage.write("jobs.dlq", times=3)
    assert later_start(stage, "jobs.dlq") == 0
    topics = [{"name": "jobs.dlq", "partitions": [{"partition_index": 0, "committed_offset": 2}]}]
    for group, start in ("reader", 0), ("jobs.dlq.redrive", 2):
        stage.ask("OFFSET_COMMIT", 8, group_id=group, generation_id_or_member_epoch=-1, topics=topics)
        assert later_start(stage, "jobs.dlq") == start


def test_a_retention_that_0_6_has_copied_from_the_queue_counts_only_once_a_user_sets_it(stage):
    records = [
        ConfigRecord.of(2, "dlq.t", {"retention.ms": "1000"}),
        ConfigRecord.of(97, "", {f"{stage.topic_ids['dlq.t'].hex()}:retention.ms": "1000"}),
    ]
    run_on(stage, stage.node.broker._node.controller.run(lambda _: ControllerResult(records, None)))
    reject(stage, 2)
    assert later_start(stage) == 0
    stage.configure("TOPIC", "dlq.t", {"retention.ms": 1000})
    assert later_start(stage) == 2
