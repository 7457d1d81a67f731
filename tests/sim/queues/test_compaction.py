"""An unfinished message of a queue topic holds only itself beyond `retention.ms`, in virtual time."""

import pytest
from tests.sim.amqp.stored import limit_segments, stored_values
from tests.sim.queues.staged_queue import QUEUE, delete_queue, managed, offsets, staged, start_at
from tests.sim.settings.of_groups import ACCEPT, REJECT, RELEASE, Worker
from tests.support.clients.kafka_messages import build

from odradek.node.log_dirs.cleaner import LogCleaner
from odradek.node.queues.admin.actions import manage
from odradek.node.queues.upkeep import compaction
from odradek.node.queues.upkeep.retention import RetentionUpkeep
from odradek.proto.kafka.api import ApiKey, request_class
from odradek.proto.kafka.messages.between_nodes import ManageSharePartitionRequest, ShareAction

FINISHED = bytes(500)
FREED_S = 15


@pytest.fixture
def stage(monkeypatch):
    limit_segments(monkeypatch, 2000)
    with staged() as started:
        yield started


def delay(seconds):
    return [("odradek.delay.ms", b"%d000" % seconds)]


def pass_traffic(stage, worker, count=12, value=FINISHED):
    stage.write("t", value, times=count)
    while taken := worker.fetch():
        assert worker.acknowledge(taken, ACCEPT) == "NONE"


def fetch_all(worker):
    held = []
    while taken := worker.fetch():
        held += taken
    return held


def kept(stage):
    """Return the values on disk, without the one that each `Worker` begins with."""
    return [one for one in stored_values(stage.node, "t") if one != b"v"]


@pytest.mark.parametrize("keeps_unfinished", ["true", pytest.param("false", marks=pytest.mark.ci)])
def test_a_delayed_message_holds_only_itself_and_nothing_goes_within_the_retention(stage, keeps_unfinished):
    stage.configure("TOPIC", "t", {"retention.ms": 20_000, "odradek.queue.keep.unfinished": keeps_unfinished})
    worker = Worker(stage, "t")
    stage.write("t", b"delayed", headers=delay(40))
    pass_traffic(stage, worker)
    stage.wait(19)
    assert kept(stage) == [b"delayed", *[FINISHED] * 12]
    young = [b"young" * 360] * 3
    pass_traffic(stage, worker, 3, young[0])
    stage.wait(FREED_S)
    assert kept(stage) == stage.values("t") == [b"delayed", *young]
    stage.wait(7)
    assert worker.fetch() == [1]
    assert worker.acknowledge([1], ACCEPT) == "NONE"
    stage.wait(FREED_S)
    assert kept(stage) == [b"delayed"], "its retention begins when it is due"
    stage.wait(FREED_S)
    assert kept(stage) == [] and managed(stage, "DESCRIBE").counts.lost == 0


@pytest.mark.ci
def test_a_queue_with_nothing_but_a_delayed_message_causes_no_requests(stage, monkeypatch):
    worker = Worker(stage, "t")
    stage.write("t", b"delayed", headers=delay(1000))
    pass_traffic(stage, worker)
    stage.wait(2 * FREED_S)
    asked = []
    monkeypatch.setattr(RetentionUpkeep, "_readers", asked.append)
    stage.wait(FREED_S)
    assert kept(stage) == [b"delayed"] and not asked


@pytest.mark.ci
def test_a_cancelled_delay_behind_a_waiting_message_goes_after_its_retention(stage):
    stage.write("t", b"waiting")
    stage.write("t", b"later", headers=delay(1000))
    stage.write("t", b"cancelled" * 300, headers=delay(20))
    stage.write("t", FINISHED, times=12)
    assert managed(stage, "CANCEL_ONE", offset=2).changed == 1
    stage.wait(FREED_S)
    assert b"cancelled" * 300 in kept(stage)
    stage.wait(FREED_S + 5)
    assert kept(stage) == [b"waiting", b"later", *[FINISHED] * 12]


def test_the_size_limit_of_the_cluster_removes_finished_messages_behind_an_unfinished_one(stage):
    stage.configure("TOPIC", "t", {"retention.ms": -1})
    stage.configure("BROKER", "", {"log.retention.bytes": 3000})
    worker = Worker(stage, "t")
    stage.write("t", b"delayed", headers=delay(1000))
    pass_traffic(stage, worker, count=24)
    stage.wait(FREED_S)
    delayed, *finished = kept(stage)
    assert delayed == b"delayed"
    assert 5 <= len(finished) <= 12


@pytest.mark.ci
def test_a_record_stays_until_every_queue_has_finished_it(stage):
    worker = Worker(stage, "t")
    stage.configure("GROUP", "slow", QUEUE)
    start_at(stage, 8, "slow")
    stage.write("t", b"delayed", headers=delay(1000))
    pass_traffic(stage, worker)
    stage.wait(FREED_S)
    assert kept(stage) == [b"delayed", *[FINISHED] * 6]
    delete_queue(stage, "slow")
    stage.wait(FREED_S)
    assert kept(stage) == [b"delayed"]


@pytest.mark.ci
def test_the_original_of_a_dead_letter_stays_for_a_redrive(stage):
    worker = Worker(stage, "t")
    stage.write("t", b"delayed", headers=delay(1000))
    pass_traffic(stage, worker)
    stage.write("t", b"dead")
    assert worker.acknowledge(worker.fetch(), REJECT) == "NONE"
    pass_traffic(stage, worker)
    stage.wait(FREED_S)
    assert kept(stage) == [b"delayed", b"dead"]
    assert managed(stage, "REDRIVE").changed == 1
    assert worker.fetch() == [14]
    assert worker.acknowledge([14], ACCEPT) == "NONE"
    stage.wait(FREED_S)
    assert managed(stage, "DESCRIBE").counts.lag == 1


@pytest.mark.ci
def test_the_original_of_a_dead_letter_that_is_redriven_by_its_id_during_a_round_stays(stage, monkeypatch):
    worker = Worker(stage, "t")
    stage.write("t", b"delayed", headers=delay(1000))
    for value in b"dead", b"redriven":
        stage.write("t", value)
        assert worker.acknowledge(worker.fetch(), REJECT) == "NONE"
    make_list = compaction._PartitionCompaction._list
    request = ManageSharePartitionRequest(
        group_id="t", topic_id=stage.topic_ids["t"], action=ShareAction.REDRIVE_ONE, offset=3
    )

    async def redrive_and_list(self, *arguments):
        monkeypatch.setattr(compaction._PartitionCompaction, "_list", make_list)
        await manage(self._shares, request)
        return await make_list(self, *arguments)

    pass_traffic(stage, worker)
    monkeypatch.setattr(compaction._PartitionCompaction, "_list", redrive_and_list)
    stage.wait(FREED_S)
    assert kept(stage) == [b"delayed", b"dead", b"redriven"]
    assert worker.fetch() == [3]


def test_a_queue_that_is_reset_into_gaps_gets_only_the_records_that_are_left(stage):
    stage.write("t", b"done")
    stage.write("t", b"delayed", headers=delay(20))
    stage.write("t", FINISHED, times=12)
    stage.write("t", b"waiting")
    start_at(stage, 14)
    stage.wait(FREED_S)
    assert kept(stage) == [b"delayed", b"waiting"]
    start_at(stage, 0)
    stage.wait(6)
    for _ in range(2):  # the first count accounts for the gaps, which no cursor has passed
        counts = managed(stage, "DESCRIBE").counts
        assert (counts.ready, counts.lost) == (2, 0)
    assert Worker(stage, "t", is_used=False).fetch() == [1, 14]


@pytest.mark.ci
@pytest.mark.parametrize("group", ["t", "new"])
def test_a_reset_or_a_new_queue_outdates_the_list_of_a_round(stage, monkeypatch, group):
    stage.configure("GROUP", group, QUEUE)
    stage.write("t", b"delayed", headers=delay(1000))
    stage.write("t", FINISHED, times=12)
    start_at(stage, 13)
    make_list = compaction._PartitionCompaction._list
    request = build(request_class(ApiKey.ALTER_SHARE_GROUP_OFFSETS), offsets(0, group))

    async def list_and_reset(self, *arguments):
        monkeypatch.setattr(compaction._PartitionCompaction, "_list", make_list)
        await self._ports.router.handle_locally(self._ports.router.own, request)
        return await make_list(self, *arguments)

    monkeypatch.setattr(compaction._PartitionCompaction, "_list", list_and_reset)
    stage.wait(FREED_S)
    assert compaction._PartitionCompaction._list is make_list
    assert kept(stage) == [b"delayed", *[FINISHED] * 12]


@pytest.mark.ci
@pytest.mark.parametrize("change", ["reset", "longer retention"])
def test_a_list_that_is_outdated_is_not_sent_again(stage, monkeypatch, change):
    stage.write("t", b"delayed", headers=delay(1000))
    stage.write("t", FINISHED, times=12)
    start_at(stage, 13)
    refused = []
    with monkeypatch.context() as patch:
        patch.setattr(LogCleaner, "is_compacting_queue", lambda self, log: refused.append(log.name) or True)
        stage.until(lambda: refused)
        # Retention checks are minutes apart, so no new round replaces the list.
        monkeypatch.setattr(compaction.QueueCompactions, "request", lambda *_: None)
        refused.clear()
        stage.until(lambda: len(refused) > 1)
    if change == "reset":
        start_at(stage, 0)
    else:
        stage.configure("TOPIC", "t", {"retention.ms": 1_000_000})
    stage.wait(FREED_S)
    assert kept(stage) == [b"delayed", *[FINISHED] * 12]


@pytest.mark.ci
def test_a_list_that_comes_just_after_a_reset_leaves_no_message_open(stage):
    stage.write("t", FINISHED, times=12)
    stage.write("t", b"waiting")
    worker = Worker(stage, "t", is_used=False)
    held = worker.fetch()
    stage.ask("COMPACT_QUEUE", topic_id=stage.topic_ids["t"], epochs=[0, 0], unfinished=[0, 1, 12])
    assert kept(stage) == [FINISHED, b"waiting"]
    assert worker.acknowledge(held, RELEASE) == "NONE"
    stage.wait(2)
    assert worker.fetch() == [0, 12]
    assert worker.acknowledge([0], ACCEPT) == worker.acknowledge([12], ACCEPT) == "NONE"
    assert managed(stage, "DESCRIBE").counts.lag == 0


@pytest.mark.ci
def test_a_dead_letter_stays_if_its_original_went_just_after_a_reset(stage):
    stage.configure("GROUP", "t", {"errors.deadletterqueue.copy.record.enable": "true"})
    stage.write("t", FINISHED, times=12)
    stage.write("t", b"waiting")
    worker = Worker(stage, "t", is_used=False)
    assert fetch_all(worker) == [*range(13)]
    assert worker.acknowledge([1], REJECT) == "NONE"
    stage.until(lambda: stage.values("dlq.t"))
    stage.ask("COMPACT_QUEUE", topic_id=stage.topic_ids["t"], epochs=[0, 0], unfinished=[0, 1, 12])
    redriven = managed(stage, "REDRIVE")
    assert (redriven.changed, redriven.gone) == (0, 1)
    assert managed(stage, "DESCRIBE").counts.dead == 1
    assert managed(stage, "REDRIVE", copies=True).changed == 1
    assert worker.fetch() == [13]
    assert kept(stage) == [FINISHED, b"waiting", FINISHED]


@pytest.mark.ci
@pytest.mark.parametrize("outcome", [ACCEPT, REJECT])
def test_a_worker_can_acknowledge_a_record_that_went_just_after_a_reset(stage, outcome):
    stage.write("t", FINISHED, times=12)
    stage.write("t", b"waiting")
    worker = Worker(stage, "t", is_used=False)
    held = fetch_all(worker)
    stage.ask("COMPACT_QUEUE", topic_id=stage.topic_ids["t"], epochs=[0, 0], unfinished=[0, 1, 12])
    assert worker.acknowledge(held, outcome) == "NONE"
    stage.wait(1)
    counts = managed(stage, "DESCRIBE").counts
    assert (counts.lag, counts.archiving, counts.start_offset) == (0, 0, 13)
    assert counts.dead == len(stage.values("dlq.t"))


@pytest.mark.ci
@pytest.mark.parametrize("rewriter", [1, 2])
def test_a_new_leader_counts_right_if_only_one_replica_was_rewritten_after_a_reset(monkeypatch, rewriter):
    limit_segments(monkeypatch, 2000)
    with staged(brokers=2) as stage:
        stage.write("t", FINISHED, times=12)
        stage.write("t", b"waiting")
        assert managed(stage, "DESCRIBE").counts.ready == 13
        stage.wait(1)
        nodes = {1: stage.node, 2: stage.other}
        request = {"topic_id": stage.topic_ids["t"], "epochs": [0, 0], "unfinished": [0, 1, 12]}
        assert not stage.ask("COMPACT_QUEUE", to=nodes[rewriter], **request).error_code
        stage.reassign("t", 2, 1)
        stage.until(lambda: stage.partition("t").leader_id == 2)
        stage.wait(1)
        counts = managed(stage, "DESCRIBE", to=stage.other).counts
        assert (counts.ready, counts.lost) == (len(stored_values(stage.other, "t")), 0)
