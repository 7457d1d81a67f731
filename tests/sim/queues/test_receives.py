"""A receive hides its record for the visibility timeout. Its receipt handle works at any node and with any leader."""

import asyncio
import json
from contextlib import suppress

import pytest
from tests.sim.queues.receiving import ReceivingQueue, values
from tests.sim.settings.stage import Stage

from odradek.common.slices import Wait
from odradek.node.queues.errors import QueueError
from odradek.node.queues.leader.acquired import AcquiredBatches
from odradek.node.queues.leader.key_reader import KeyReader
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.leader.reader import BatchReader
from odradek.node.queues.receiving import attempts, pending_receive
from odradek.node.queues.receiving.spec import TooManyInFlightError
from odradek.node.queues.state.restoring import restored_state
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import SharePartitionUpdate

pytestmark = pytest.mark.ci


@pytest.fixture(scope="module")
def stage():
    with Stage({"broker.session.timeout.ms": 2000}, brokers=3, has_controller=False) as started:
        yield started


@pytest.fixture
def queue(stage):
    return ReceivingQueue(stage)


@pytest.fixture
def ordered(stage):
    return ReceivingQueue(stage, is_ordered=True)


def forged(received, **fields):
    return received._replace(receipt=received.receipt._replace(**fields))


@pytest.mark.parametrize("place", ["leader", "follower"])
def test_a_receive_hides_its_record_for_its_timeout_and_counts_its_deliveries(stage, queue, place):
    node = getattr(queue, place)
    sent_ms = stage.now_ms()
    queue.send("a b c")
    first = queue.receive(2, visibility_s=1, at=node)
    assert values(first) == "a b"
    assert (
        sent_ms <= first[0].arrival_ms <= first[0].receipt.received_ms == first[0].receipt.first_received_ms
    )
    stage.wait(0.9)
    assert values(queue.receive(at=node)) == "c"
    stage.wait(0.1)
    again = queue.receive(visibility_s=1, at=node)
    assert [(one.record.value, one.receipt.deliveries) for one in again] == [(b"a", 2), (b"b", 2)]
    assert again[0].receipt.first_received_ms == first[0].receipt.received_ms < again[0].receipt.received_ms
    assert queue.finish(again[1], at=node) == "DONE"
    stage.wait(1)
    assert values(queue.receive(at=node)) == "a"


def test_late_and_older_receipts_work_until_the_record_is_finished(stage, queue):
    queue.send("a b")
    a, b = queue.receive(visibility_s=0)
    assert queue.finish(b) == "DONE"
    assert values(queue.receive()) == "a"
    assert queue.change_visibility(0, a) == "DONE"
    assert queue.change_visibility(1, a) == "DONE", "its visibility timeout had expired"
    assert queue.receive() == []
    assert queue.finish(a, a) == "DONE DONE"
    assert queue.change_visibility(5, a, b) == "GONE GONE"
    assert queue.receive(wait_s=2) == []


def test_no_change_hides_a_record_beyond_twelve_hours_after_its_receive_began(stage, queue):
    queue.send("a")
    (received,) = queue.receive()
    assert queue.change_visibility(43_200, received) == "DONE"
    stage.wait(2)
    assert queue.change_visibility(43_199, received) == "TOO_LONG"
    assert queue.change_visibility(43_198, received) == "DONE"


def test_a_receipt_finishes_no_record_that_was_not_in_flight(stage, queue):
    queue.send("a b")
    (received,) = queue.receive(1)
    made_up = (
        forged(received, offset=1),
        forged(received, offset=1, first_received_ms=0),
        forged(received, offset=2),
    )
    assert queue.finish(*made_up) == "DONE DONE DONE"
    assert queue.change_visibility(9, *made_up) == "GONE GONE GONE"
    assert values(queue.receive()) == "b"
    queue.delete()
    queue.create()
    queue.send("c")
    (new,) = queue.receive(visibility_s=0)
    assert (
        queue.finish(received, forged(new, first_received_ms=received.receipt.received_ms))
        == "OTHER_QUEUE DONE"
    )
    assert values(queue.receive()) == "c"


def test_the_receipts_of_one_receive_finish_only_the_records_that_they_name(stage, queue):
    queue.send("a b c")
    a, b, c = queue.receive(visibility_s=1)
    assert queue.finish(a, b, b) == "DONE DONE DONE"
    stage.wait(1)
    assert values(queue.receive()) == "c"
    queue.send("d e f g h")
    d, e = queue.receive(2, visibility_s=1)
    f, g, _ = queue.receive(visibility_s=1)
    assert queue.finish(d, forged(e, first_received_ms=c.receipt.received_ms)) == "DONE DONE"
    assert queue.finish(f, g) == "DONE DONE"
    stage.wait(1)
    assert values(queue.receive()) == "e h"


def test_receives_count_as_in_progress_and_a_purge_ends_them(stage, queue):
    queue.send("a b c")
    a, _ = queue.receive(2, visibility_s=1)
    counts = queue.manage("DESCRIBE").counts
    assert (counts.ready, counts.acquired, counts.backing_off) == (1, 2, 0)
    assert len(queue.manage("PEEK", "ACQUIRED", limit=9).entries) == 2
    assert queue.manage("PEEK", "BACKING_OFF", limit=9).entries == []
    assert queue.run(queue.leader, lambda queues: queues.catalog.purge(queue.row)) == 3
    assert queue.change_visibility(0, a) == "GONE"
    assert queue.receive(wait_s=2) == []


def test_a_queue_at_its_limit_of_receives_refuses_only_a_receive_without_a_wait(stage, queue, monkeypatch):
    monkeypatch.setattr(pending_receive, "IN_FLIGHT_MAX", 3)
    queue.send("a b c d e")
    a, *_ = queue.receive()
    with pytest.raises(TooManyInFlightError):
        queue.receive()
    assert queue.receive(wait_s=0.1) == []
    waiting = queue.begin_receive(wait_s=5)
    stage.wait(0.1)
    queue.finish(a)
    stage.wait(0.1)
    assert values(waiting.result()) == "d"


def test_an_answer_has_only_so_many_bytes(stage, queue, monkeypatch):
    for word in "abcd":
        queue.send(word, padding=1000)
    monkeypatch.setattr(queue.leader.broker.node.shares, "response_bytes_max", 2500)
    assert values(queue.receive()) == "a b"
    monkeypatch.setattr(queue.leader.broker.node.shares, "response_bytes_max", 10)
    assert [(one.record.offset, one.receipt.deliveries) for one in queue.receive()] == [(2, 1)]


def damage(monkeypatch):
    records = AcquiredBatches.records
    monkeypatch.setattr(
        AcquiredBatches, "records", lambda self: bytes(records(self)).replace(b"good", b"evil")
    )


def test_a_damaged_record_is_not_delivered_and_takes_no_other_with_it(stage, queue, monkeypatch):
    damage(monkeypatch)
    queue.send("good")
    queue.send("other")
    (other,) = queue.receive(visibility_s=0)
    assert (other.record.value, queue.finish(other)) == (b"other", "DONE")
    stage.wait(31)
    with pytest.raises(QueueError, match="damaged"):
        queue.receive()


@pytest.mark.parametrize(
    ("place", "visibility_s", "is_ordered"),
    [("leader", 0, False), ("follower", 5, False), ("follower", 600, True)],
)
def test_a_damaged_record_does_not_use_up_its_receives(stage, monkeypatch, place, visibility_s, is_ordered):
    dead_queue = ReceivingQueue(stage, is_ordered=is_ordered)
    arn = f"arn:aws:sqs:us-east-1:000000000000:{dead_queue.row.name}"
    policy = json.dumps({"deadLetterTargetArn": arn, "maxReceiveCount": 1})
    queue = ReceivingQueue(stage, is_ordered=is_ordered, attributes={"RedrivePolicy": policy})
    queue.send("good")
    damage(monkeypatch)
    for _ in range(2):
        with suppress(QueueError):
            assert queue.receive(visibility_s=visibility_s, at=getattr(queue, place)) == []
        stage.wait(31)

    monkeypatch.undo()
    assert values(dead_queue.receive()) == ""
    (received,) = queue.receive()
    assert (received.record.value, received.receipt.deliveries) == (b"good", 1)
    assert received.receipt.first_received_ms == received.receipt.received_ms


def test_a_damaged_record_holds_up_no_receive_of_single_records(stage, queue, monkeypatch):
    damage(monkeypatch)
    queue.send("good")
    queue.send("other")
    with pytest.raises(QueueError, match="damaged"):
        queue.receive(1, visibility_s=0)
    assert values(queue.receive(1, visibility_s=0)) == "other"


def test_a_tenant_with_many_receives_comes_after_the_others(stage, queue):
    queue.send("n1 n2 n3 n4 n5", tenant="noisy")
    assert values(queue.receive(3)) == "n1 n2 n3"
    queue.send("q1 q2 q3", tenant="quiet")
    assert [values(queue.receive(1)) for _ in range(3)] == ["q1", "q2", "q3"]


def test_no_call_returns_before_its_effect_is_stored(stage, queue, monkeypatch):
    queue.send("a b")
    (received,) = queue.receive(1)
    with monkeypatch.context() as patch:
        patch.setattr(queue.share, "request_store", lambda share: None)
        calls = [queue.begin_receive(), queue.begin_change([received]), queue.begin_change([received])]
        stage.wait(0.1)
    assert not any(call.done() for call in calls)
    queue.leader.machine.loop.call_soon(queue.share.write_soon)
    assert all(queue.result(call) for call in calls)


def test_calls_at_the_same_time_share_their_writes(stage, queue):
    queue.send(" ".join("a" * 40))
    receives = queue.receive(20)
    before = queue.share.ownership.version
    calls = [queue.begin_receive(1) for _ in range(20)] + [queue.begin_change([one]) for one in receives]
    assert all(len(queue.result(call)) == 1 for call in calls)
    assert queue.share.ownership.version - before <= 2


def test_the_leader_serves_no_other_queue(stage):
    stage.create("plain")
    answer = stage.ask("RECEIVE_RECORDS", topic="plain", topic_id=stage.topic_ids["plain"], most=1)
    assert answer.error_code == ErrorCode.UNKNOWN_TOPIC_ID


def test_the_state_of_a_backup_has_the_receives(stage, queue):
    queue.send("a b")
    (received,) = queue.receive(1)
    share = queue.share
    stored = SharePartitionUpdate()
    share.queue.open.changed.append((0, 2))
    share.queue.take_update(stored)
    topic = share.ports.image().topic(queue.row.topic)
    restored = restored_state(stored, topic, {(topic.name, 0): 2}, [], {}, share.settings)
    received_ms = received.receipt.received_ms
    found = [(one.is_in_flight, one.first_received_ms, one.due_ms) for one in restored.ranges]
    assert found == [(True, received_ms, received_ms + 30_000), (False, 0, 0)]


# Ordered queues


def test_a_receive_gets_many_records_of_one_key_and_then_that_key_waits(stage, ordered):
    ordered.send("a1 b1 a2 a3 b2 c1")
    a1, a2 = ordered.receive(2)
    assert values([a1, a2]) == "a1 a2"
    assert values(ordered.receive()) == "b1 b2 c1"
    assert ordered.finish(a2) == "DONE"
    assert ordered.receive() == []
    assert ordered.finish(a1, a1) == "DONE DONE"
    assert [(one.record.value, one.receipt.deliveries) for one in ordered.receive()] == [(b"a3", 1)]


def test_records_come_back_in_order_and_their_old_receipts_have_expired(stage, ordered):
    ordered.send("a1 a2 a3 a4")
    a1, a2, a3 = ordered.receive(3, visibility_s=1)
    assert ordered.change_visibility(3, a2) == "DONE"
    stage.wait(1)
    assert ordered.finish(a1, a3) == "EXPIRED EXPIRED"
    (again,) = ordered.receive()
    assert ordered.change_visibility(5, a1) == "EXPIRED"
    assert ordered.finish(again) == "DONE"
    assert ordered.receive() == []
    assert values(ordered.receive(wait_s=5)) == "a2 a3 a4"


def test_a_key_that_was_served_comes_after_the_others(stage, ordered):
    ordered.send("a1 a2 a3 b1")
    ordered.finish(*ordered.receive(2))
    assert values(ordered.receive()) == "b1 a3"


def test_a_receive_gets_the_same_records_if_their_keys_are_read_slowly(stage, ordered, monkeypatch):
    read = KeyReader.read

    def read_slowly(self, offset, end):
        pause = Wait()
        asyncio.get_running_loop().call_later(0.01, pause.end)
        yield pause
        yield from read(self, offset, end)

    monkeypatch.setattr(KeyReader, "read", read_slowly)
    for record in ("a1", "b1", "b2", "c1", "a2"):
        ordered.send(record)
    assert values(ordered.receive(3)) == "a1 a2 b1"


def test_a_receive_does_not_spin_while_its_records_come_from_the_disk(stage, ordered, monkeypatch):
    ordered.send(" ".join(["a"] * 100))
    ordered.receive(100, visibility_s=1)
    ordered.send("b")  # the leader then no longer has the keys of the others in memory
    ordered.receive()
    stage.wait(1.1)
    batch_at = BatchReader.batch_at
    cached_ms = stage.now_ms() + 50
    misses = []

    def batch_when_cached(*args):
        if stage.now_ms() >= cached_ms or len(misses) == 100:  # a spin would stop the virtual time
            return batch_at(*args)
        misses.append(stage.now_ms())
        return None

    monkeypatch.setattr(BatchReader, "batch_at", batch_when_cached)
    assert len(ordered.receive(10)) == 10
    assert 0 < len(misses) < 30


def test_a_receive_without_a_wait_looks_past_a_long_line(stage, ordered):
    ordered.send(" ".join(["a"] * 3000) + " b")
    assert values(ordered.receive(1)) == "a"
    assert values(ordered.receive()) == "b"


def test_a_receive_without_a_wait_looks_past_many_receives_that_have_ended_behind_their_first(stage, ordered):
    ordered.send(" ".join(["a"] * 900) + " b")
    first, *_ = ordered.receive(900, visibility_s=1)
    ordered.receive(1, visibility_s=1)
    assert ordered.change_visibility(9, first) == "DONE"
    stage.wait(1.1)
    assert values(ordered.receive()) == "b"


def test_a_delayed_record_keeps_its_place_in_its_line(stage, ordered):
    ordered.send("a1", delay_ms=2000)
    ordered.send("a2", delay_ms=1000)
    ordered.send("a3 b1")
    assert values(ordered.receive()) == "b1"
    counts = ordered.run(ordered.leader, lambda queues: queues.catalog.count(ordered.row))
    assert (counts.ready, counts.acquired, counts.delayed) == (1, 1, 2)
    assert ordered.receive(wait_s=1.8) == []
    assert values(ordered.receive(wait_s=1)) == "a1 a2 a3"


def test_a_repeated_attempt_gets_the_same_receives_until_one_has_changed(stage, ordered):
    ordered.send("a1 a2 b1 c1")
    first = ordered.receive(2, visibility_s=1, attempt_id="x")
    stage.wait(0.8)
    assert ordered.receive(2, visibility_s=1, attempt_id="x", at=ordered.follower) == first
    stage.wait(0.8)
    assert values(ordered.receive(1, attempt_id="y")) == "b1"
    assert ordered.finish(first[0]) == "DONE", "the repetition has begun its time anew"
    assert values(ordered.receive(2, attempt_id="x")) == "c1"


def test_the_oldest_attempts_are_forgotten_when_they_take_too_much_memory(stage, ordered, monkeypatch):
    monkeypatch.setattr(attempts, "_BYTES_MAX", 4000)
    ordered.send("a b c", padding=1000)
    answers = [ordered.receive(1, attempt_id=one) for one in "xyz"]
    assert [ordered.receive(1, attempt_id=one) for one in "xyz"] == [[], *answers[1:]]


# Other leaders


@pytest.mark.parametrize("fault", ["stop", "kill", "cut_power", "all cut_power"])
def test_receives_and_their_order_outlast_the_leader(stage, ordered, fault):
    ordered.send("a1 a2 a3 b1 b2 c1")
    a1, a2 = ordered.receive(2, visibility_s=60)
    (b1,) = ordered.receive(1, visibility_s=25)
    due_ms = b1.receipt.received_ms + 25_000
    other = ordered.follower
    struck = stage.cluster.brokers if fault.startswith("all") else [ordered.leader]
    for node in struck:
        getattr(node, fault.split()[-1])()
    if other in struck:
        stage.start(*struck)
    assert values(ordered.receive(at=other, visibility_s=60)) == "c1", (
        "a receive without a wait outlasts the election"
    )
    assert ordered.finish(a1, at=other) == "DONE"
    if other not in struck:
        stage.until(lambda: not struck[0].is_running)
        stage.start(*struck)
    again = ordered.receive(wait_s=30, at=other)
    assert (values(again), again[0].receipt.deliveries) == ("b1 b2", 2)
    assert again[0].receipt.first_received_ms == b1.receipt.received_ms
    assert due_ms <= again[0].receipt.received_ms < due_ms + 500
    assert ordered.finish(a1, a2, at=struck[0]) == "DONE DONE"
    assert values(ordered.receive()) == "a3"


def test_a_leader_that_steps_down_puts_back_the_receives_that_it_has_not_answered(stage, queue, monkeypatch):
    queue.send("a b")
    queue.receive(1)
    leader = queue.leader
    share = queue.share
    on_stored = SharePartition.on_stored
    monkeypatch.setattr(SharePartition, "on_stored", lambda self: self is share or on_stored(self))
    receiving = queue.begin_receive(at=queue.follower)
    stage.wait(0.1)
    assert share.queue.open.in_flight == 2 and not share.queue.is_changed and not receiving.done()
    stage.stop(leader)
    assert [(one.record.value, one.receipt.deliveries) for one in queue.result(receiving)] == [(b"b", 1)]
    stage.start(leader)
