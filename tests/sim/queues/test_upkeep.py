"""Retention and expiry in the topic `t` of a queue whose workers do not ask, in virtual time."""

from unittest.mock import ANY, AsyncMock

import pytest
from tests.sim.queues.staged_queue import QUEUE, delete_queue, managed, offsets, staged, start_at
from tests.sim.settings.of_groups import ACCEPT, REJECT, RELEASE, Worker
from tests.support.clients.kafka_messages import build
from tests.support.in_process.sqs_queues import run_on, staged_sqs_queue

from odradek.node.api.kafka.handlers import backup, share_offsets
from odradek.node.queues.admin.actions import manage
from odradek.node.queues.upkeep import finished, idle_partitions
from odradek.node.queues.upkeep.retention import RetentionUpkeep
from odradek.proto.kafka.api import ApiKey, request_class
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    ExportShardResponse,
    ManageSharePartitionRequest,
    ShareAction,
)
from odradek.proto.queue_configs import DEAD_LETTER_TOPIC, QUEUE_MARK
from odradek.storage.log_config import LogConfig

LATER_S = 7


@pytest.fixture
def stage():
    with staged() as started:
        yield started


def later_start(stage, index=0):
    """Return the log start offset after all records have become older than the retention."""
    stage.wait(LATER_S)
    topics = [{"name": "t", "partitions": [{"partition_index": index, "timestamp": -2}]}]
    return stage.ask("LIST_OFFSETS", 7, replica_id=-1, topics=topics).topics[0].partitions[0].offset


def stored_bytes(node):
    return sum(node.disk.size(one) for one in node.disk.files() if "/t-0/" in one and ".log" in one)


def ttl(seconds):
    return [("odradek.ttl.ms", b"%d000" % seconds)]


def test_retention_stops_at_the_oldest_unfinished_message_also_after_a_restart(stage):
    stage.configure("GROUP", "t", {"odradek.share.backoff.ms": 60_000})
    worker = Worker(stage, "t")
    for outcome in RELEASE, ACCEPT:
        stage.write("t")
        assert worker.acknowledge(worker.fetch(), outcome) == "NONE"
    assert len(stage.values("t")) == 3
    assert later_start(stage) == 1
    stage.restart()
    assert later_start(stage) == 1
    stage.configure("TOPIC", "t", {"retention.bytes": 0})
    assert later_start(stage) == 3


def test_retention_counts_from_the_arrival_whatever_the_timestamps_are(stage):
    stage.configure("TOPIC", "t", {"retention.ms": 12_000, "odradek.queue.keep.unfinished": "false"})
    stage.node.disk.now_ms = stage.now_ms()
    stage.write("t", b"from yesterday", age_ms=86_400_000)
    stage.write("t", b"has waited in its producer", age_ms=9_000)
    assert [later_start(stage), later_start(stage)] == [0, 2]


def test_only_the_queues_of_the_topic_hold_it_and_only_while_they_exist(stage):
    stage.write("t", times=3)
    for group, configs, offset, topic in (
        ("ahead", QUEUE, 2, "t"),
        ("kafka", {}, 0, "t"),
        ("other", QUEUE, 0, "dlq.t"),
    ):
        stage.configure("GROUP", group, configs)
        start_at(stage, offset, group, topic)
    assert later_start(stage) == 0
    for group, start in ("t", 2), ("ahead", 3):
        delete_queue(stage, group)
        assert later_start(stage) == start
    assert not stored_bytes(stage.node)
    (other,) = stage.ask(
        "DESCRIBE_SHARE_GROUP_OFFSETS", groups=[{"group_id": "other", "topics": None}]
    ).groups
    assert [one.topic_name for one in other.topics] == ["dlq.t"]


def inherit_retention(stage, defaults):
    stage.configure("TOPIC", "t", {"retention.ms": None})
    stage.configure("BROKER", "", defaults)


@pytest.mark.parametrize(
    ("brokers", "keeps_unfinished"), [(1, "true"), pytest.param(2, "false", marks=pytest.mark.ci)]
)
def test_the_size_limit_of_the_cluster_deletes_only_what_the_queues_have_finished(brokers, keeps_unfinished):
    with staged(brokers=brokers) as stage:
        stage.configure("TOPIC", "t", {"odradek.queue.keep.unfinished": keeps_unfinished})
        inherit_retention(stage, {"log.retention.bytes": 150_000})
        stage.write("t", bytes(100_000), times=6)
        assert later_start(stage) == 0
        assert brokers == 1 or stored_bytes(stage.other) == stored_bytes(stage.node)
        start_at(stage, 2)
        assert later_start(stage) == 2
        delete_queue(stage)
        assert later_start(stage) == 4


@pytest.mark.parametrize("default", [{"log.retention.ms": 1000}, {"log.retention.bytes": 0}], ids=str)
def test_a_dead_message_outlasts_the_limits_of_the_cluster(stage, default):
    inherit_retention(stage, default)
    worker = Worker(stage, "t")
    stage.write("t", b"dead")
    worker.acknowledge(worker.fetch(), REJECT)
    assert later_start(stage) == 1
    assert managed(stage, "REDRIVE").changed == 1


def test_a_queue_keeps_the_settings_that_make_it_one(stage):
    with pytest.raises(AssertionError, match="would no longer keep its messages"):
        stage.configure("GROUP", "t", dict.fromkeys(QUEUE))
    stage.configure("GROUP", "kafka", QUEUE_MARK)
    stage.configure("GROUP", "kafka", dict.fromkeys(QUEUE_MARK))


def test_a_queue_gives_up_a_topic_only_if_it_has_no_messages_there_and_keeps_another(stage):
    def delete_offsets(*names):
        topics = [{"topic_name": name} for name in names]
        response = stage.ask("DELETE_SHARE_GROUP_OFFSETS", group_id="t", topics=topics)
        return [one.error_message for one in response.responses]

    stage.create("u", {"odradek.queue.enable": "true"})
    start_at(stage, 0, "t", "u")
    assert all("no topic left" in one for one in delete_offsets("t", "u"))
    stage.write("t")
    assert "unfinished or dead messages" in delete_offsets("t")[0]
    managed(stage, "PURGE", "READY", "DELAYED")
    assert delete_offsets("t") == [None]


def test_an_added_partition_is_held(stage):
    stage.ask("CREATE_PARTITIONS", topics=[{"name": "t", "count": 2, "assignments": None}], timeout_ms=3000)
    stage.write("t", index=1)
    assert later_start(stage, 1) == 0


def test_a_dead_message_stays_also_while_its_dead_letter_cannot_be_written(stage):
    stage.configure("TOPIC", "dlq.t", {"errors.deadletterqueue.group.enable": "false"})
    worker = Worker(stage, "t")
    stage.write("t")
    worker.acknowledge(worker.fetch(), REJECT)
    assert later_start(stage) == 1
    stage.configure("TOPIC", "dlq.t", {"errors.deadletterqueue.group.enable": "true"})
    stage.restart()
    assert later_start(stage) == 1 and len(stage.values("dlq.t")) == 1


def test_a_dead_message_stays_for_a_redrive_also_after_a_purge(stage):
    worker = Worker(stage, "t")
    stage.write("t", times=3)
    assert worker.fetch() == [1, 2, 3]
    for offset in 2, 1:
        worker.acknowledge([offset], REJECT)
    worker.acknowledge([3], ACCEPT)
    managed(stage, "PURGE", "READY", "DELAYED")
    stage.wait(60)
    assert later_start(stage) == 1
    assert managed(stage, "REDRIVE").changed == 2


@pytest.mark.ci
@pytest.mark.parametrize(
    "release",
    [
        lambda stage: managed(stage, "PURGE", "DEAD"),
        lambda stage: managed(stage, "DROP_ONE"),
        delete_queue,
        lambda stage: stage.configure("TOPIC", "t", {"odradek.queue.keep.unfinished": "false"}),
    ],
    ids=["purge-dead", "drop", "delete", "opt-out"],
)
def test_a_dead_message_raises_no_alert_of_retention_and_goes_when_it_is_released(stage, release):
    stage.write("t", headers=ttl(5))
    stage.wait(20)
    assert later_start(stage) == 0
    counts = managed(stage, "DESCRIBE").counts
    assert (counts.dead, counts.lag, counts.held_bytes) == (1, 0, 0)
    release(stage)
    assert later_start(stage) == 1


@pytest.mark.ci
def test_a_follower_keeps_and_deletes_what_its_leader_does():
    with staged(brokers=2) as stage:
        stage.write("t", times=2)
        stage.wait(LATER_S)
        stage.reassign("t", 2, 1)
        stage.wait(3)
        assert stage.partition("t").leader_id == 2
        assert stored_bytes(stage.node) == stored_bytes(stage.other) > 0
        start_at(stage, 2)
        stage.wait(LATER_S)
        assert stored_bytes(stage.node) == stored_bytes(stage.other) == 0


@pytest.mark.ci
def test_nothing_is_deleted_while_a_coordinator_fails(stage, monkeypatch):
    def refuse(*_):
        yield
        return ExportShardResponse(error_code=ErrorCode.NOT_COORDINATOR)

    stage.write("t", times=2)
    start_at(stage, 1)
    monkeypatch.setattr(backup, "_share_groups", refuse)
    stage.wait(15)
    assert later_start(stage) == 0
    monkeypatch.undo()
    assert later_start(stage) == 1


def test_nothing_is_deleted_during_a_restore(stage, monkeypatch):
    stage.write("t")
    delete_queue(stage, "t")
    monkeypatch.setattr(LogConfig, "restore_id", "1")  # only a restore can fill a topic that has the config
    assert later_start(stage) == 0
    monkeypatch.undo()
    assert later_start(stage) == 1


def after_the_first_count(monkeypatch, change):
    """Run `change(shares)` between the counts of a visit and its deletion."""
    count = RetentionUpkeep._count_queues

    async def count_and_change(self, *arguments):
        await count(self, *arguments)
        monkeypatch.undo()
        await change(self._shares)

    monkeypatch.setattr(RetentionUpkeep, "_count_queues", count_and_change)


@pytest.mark.ci
@pytest.mark.parametrize("group", ["t", "new"])
def test_a_reset_or_a_new_queue_during_a_visit_counts(stage, monkeypatch, group):
    stage.configure("GROUP", group, QUEUE)
    stage.write("t", times=2)
    start_at(stage, 2)
    stage.ask("DESCRIBE_SHARE_GROUP_OFFSETS", groups=[{"group_id": "t", "topics": None}])  # loads the state
    request = build(request_class(ApiKey.ALTER_SHARE_GROUP_OFFSETS), offsets(1, group))
    after_the_first_count(
        monkeypatch, lambda shares: shares.ports.router.handle_locally(shares.ports.router.own, request)
    )
    assert later_start(stage) == 1


def test_a_redrive_during_a_visit_counts(stage, monkeypatch):
    worker = Worker(stage, "t")
    stage.write("t")
    worker.acknowledge(worker.fetch(), REJECT)
    request = ManageSharePartitionRequest(
        group_id="t", topic_id=stage.topic_ids["t"], action=ShareAction.REDRIVE
    )
    after_the_first_count(monkeypatch, lambda shares: manage(shares, request))
    assert later_start(stage) == 1


def test_queues_without_work_are_not_counted(stage, monkeypatch):
    stage.configure("TOPIC", "t", {"retention.ms": 60_000})
    stage.write("t", headers=ttl(1))
    start_at(stage, 1)
    stage.wait(4)
    counted = []
    monkeypatch.setattr(finished, "manage", lambda *asked: counted.append(asked) or manage(*asked))
    stage.wait(4)
    assert not counted


def note_visits(monkeypatch):
    visits = []
    readers = RetentionUpkeep._readers
    monkeypatch.setattr(RetentionUpkeep, "_readers", lambda *asked: visits.append(1) or readers(*asked))
    return visits


@pytest.mark.ci
@pytest.mark.parametrize("last", ["overdue", "expired", "dead"])
def test_an_idle_queue_with_old_messages_asks_no_coordinator(stage, monkeypatch, last):
    stage.configure("TOPIC", "t", {"retention.ms": 60_000 if last == "expired" else 15_000})
    stage.write("t", headers={"overdue": (), "expired": ttl(1), "dead": ttl(14)}[last])
    stage.wait(20)
    visits = note_visits(monkeypatch)
    assert later_start(stage) == 0
    assert not visits


@pytest.mark.ci
@pytest.mark.parametrize(
    "release",
    [
        lambda stage: managed(stage, "PURGE", "READY", "DELAYED"),
        lambda stage: start_at(stage, 1),
        delete_queue,
    ],
    ids=["purge", "reset", "delete"],
)
def test_an_idle_queue_frees_its_log_after_a_change(stage, release):
    stage.write("t")
    assert later_start(stage) == 0
    release(stage)
    assert later_start(stage) == 1


def test_a_declared_queue_that_comes_and_goes_wakes_no_idle_queue(stage, monkeypatch):
    stage.write("t")
    assert later_start(stage) == 0
    visits = note_visits(monkeypatch)
    queue = staged_sqs_queue(stage, "other")
    run_on(stage, stage.node.broker._node.queues.catalog.delete(queue, stage.topic_ids[queue.key]))
    assert later_start(stage) == 0
    assert not visits


@pytest.mark.ci
def test_an_idle_queue_with_a_name_like_a_declared_one_frees_its_log_when_it_is_deleted(stage):
    stage.configure("GROUP", "amqp.native", QUEUE)
    start_at(stage, 0, "amqp.native")
    delete_queue(stage)
    stage.write("t")
    assert later_start(stage) == 0
    delete_queue(stage, "amqp.native")
    assert later_start(stage) == 1


def test_a_reset_that_the_leader_has_missed_frees_the_log_when_the_rest_ends(stage, monkeypatch):
    monkeypatch.setattr(idle_partitions, "IDLE_MS_MAX", 15_000)
    monkeypatch.setattr(share_offsets, "unload_at_leaders", AsyncMock())
    stage.write("t")
    assert later_start(stage) == 0
    start_at(stage, 1)
    assert [later_start(stage), later_start(stage), later_start(stage)] == [0, ANY, 1]


def test_each_message_expires_soon_after_its_time_also_after_a_restart():
    with staged({"log.retention.check.interval.ms": 300_000}) as stage:
        stage.configure("TOPIC", "t", {"retention.ms": -1, "odradek.queue.keep.unfinished": "false"})
        for headers in (), ttl(15), ttl(2), ttl(7):
            stage.write("t", headers=headers)
        for dead_letters in 1, 2:
            stage.wait(5)
            assert len(stage.values("dlq.t")) == dead_letters
        stage.restart()
        stage.wait(LATER_S)
        assert len(stage.values("dlq.t")) == 3


def test_a_message_that_expired_at_a_worker_dies_after_its_release():
    with staged({"log.retention.check.interval.ms": 300_000}) as stage:
        worker = Worker(stage, "t")
        stage.write("t", headers=ttl(1))
        held = worker.fetch()
        stage.wait(4)
        assert worker.acknowledge(held, RELEASE) == "NONE"
        stage.wait(3)
        assert len(stage.values("dlq.t")) == 1


def test_an_expired_message_holds_nothing(stage):
    stage.configure("GROUP", "t", {DEAD_LETTER_TOPIC: ""})
    stage.write("t", headers=ttl(9))
    assert [later_start(stage), later_start(stage)] == [0, 1]


@pytest.mark.ci
def test_a_full_disk_is_freed_of_finished_messages(stage):
    stage.node.disk.capacity = stage.node.disk.used_bytes + 40_000_000
    count = 0
    while stage.send("t", bytes(900_000)) == "NONE":
        count += 1
    stage.restart()
    assert later_start(stage) == 0
    start_at(stage, count)
    assert (later_start(stage), stored_bytes(stage.node), stage.send("t")) == (count, 0, "NONE")
