from random import Random

import pytest
from tests.unit.client.promises import Told

from odradek.client.errors import (
    DeliveryTimeoutError,
    OdradekError,
    RecordTooLargeError,
    SequenceError,
    UnknownTopicError,
    from_reason,
)
from odradek.client.outgoing.encoding import BatchIdentity
from odradek.client.producer.accumulator import (
    MAX_CALL_BYTES,
    MAX_CALLS_PER_NODE,
    UNKNOWN_TOPIC_PATIENCE_MS,
    BatchLimits,
    RecordAccumulator,
)
from odradek.client.producer.metadata import ProducerMetadata
from odradek.client.records import RecordMetadata
from odradek.proto.kafka.partitioner import partition_for
from odradek.v1 import log_service_pb2 as pb

LINGER_MS = 5
TIMEOUT_MS = 1_000
ME = BatchIdentity(7, 0)
BROKEN = OdradekError("UNAVAILABLE", status="UNAVAILABLE", is_retriable=True)


class Producing:
    """An accumulator whose topic "t" has a leader for each partition, and a clock."""

    def __init__(self, leaders=(1, 2), *, batch_bytes=1_000, is_idempotent=True):
        self.now_ms = 0
        self.epoch = 0
        self.cluster = ProducerMetadata(Random(1))
        limits = BatchLimits(batch_bytes, LINGER_MS, TIMEOUT_MS, is_idempotent=is_idempotent)
        self.core = RecordAccumulator(limits, self.cluster, partition_for, Random(1))
        self.core.on_identity(ME)
        self.elect(*leaders)

    def elect(self, *leaders):
        self.epoch += 1
        response = pb.MetadataResponse()
        for node in (1, 2, 3):
            response.nodes.add(node_id=node, host="h", port=node)
        topic = response.topics.add(name="t", topic_id=b"a")
        for partition, leader in enumerate(leaders):
            topic.partitions.add(partition=partition, leader_id=leader, leader_epoch=self.epoch)
        self.cluster.mark_stale("t")
        self.now_ms = max(self.now_ms, self.cluster.next_deadline() or 0)
        assert self.cluster.due(self.now_ms)
        update = self.cluster.on_metadata(response, self.now_ms)
        self.core.on_topics(update.known, update.refused, self.now_ms)
        self.core.on_moved(update.moved)

    def send(self, partition=0, *, key=None, size=10, topic="t"):
        promise = Told()
        self.core.append(topic, partition, (0, key, b"v", ()), size, promise, self.now_ms)
        return promise

    def drain(self, wait_ms=LINGER_MS):
        self.now_ms += wait_ms
        return self.core.drain(self.now_ms)

    def one(self, wait_ms=LINGER_MS):
        """The only batch of the only call."""
        calls = self.drain(wait_ms)
        assert [len(call.batches) for call in calls] == [1], calls
        return calls[0].batches[0]

    def fail(self, batch, error, node_id=1):
        self.core.on_call_ended(node_id)
        self.core.on_failure(batch, error, self.now_ms)

    def succeed(self, batch, offset=0, node_id=1):
        self.core.on_call_ended(node_id)
        self.core.on_success(batch, offset, -1)


# -- when


def test_a_batch_lingers():
    producing = Producing()
    producing.send()
    assert producing.core.next_deadline(0) == LINGER_MS
    assert producing.drain(LINGER_MS - 1) == []
    assert len(producing.one(1).entries) == 1


def test_only_batches_from_before_an_awaited_record_stop_lingering():
    producing = Producing()
    producing.send(0)
    producing.core.awaited_ms = producing.now_ms
    producing.now_ms += 1
    producing.send(1)
    assert producing.one(0).queue.partition == 0


def test_a_full_batch_does_not_linger():
    producing = Producing(batch_bytes=200)
    for _ in range(15):
        producing.send()
    assert len(producing.one(0).entries) == 13, "61 bytes of 200 are the batch's own"


@pytest.mark.parametrize("how", ["flush", "pressed"])
def test_nothing_lingers_while_somebody_waits(how):
    producing = Producing()
    producing.send()
    if how == "flush":
        producing.core.flush()
    producing.core.is_buffer_exhausted = how == "pressed"
    assert producing.one(0)


def test_a_partition_with_a_batch_under_way_waits():
    producing = Producing()
    producing.send()
    first = producing.one()
    promise = producing.send()
    assert producing.drain() == []
    producing.succeed(first, 5)
    second = producing.one(0)
    producing.succeed(second, 6)
    assert promise.result == RecordMetadata("t", 0, 6, 0)


def test_partitions_of_one_leader_share_a_call():
    producing = Producing((1, 2, 1))
    for partition in (0, 1, 2):
        producing.send(partition)
    calls = producing.drain()
    assert {call.node_id: [batch.queue.partition for batch in call.batches] for call in calls} == {
        1: [0, 2],
        2: [1],
    }


def test_a_call_is_not_too_large():
    producing = Producing((1,) * 4, batch_bytes=MAX_CALL_BYTES)
    for partition in range(4):
        producing.send(partition, size=MAX_CALL_BYTES // 2 - 100)
    assert [len(call.batches) for call in producing.drain()] == [2, 2]


def test_a_node_gets_so_many_calls_at_a_time():
    producing = Producing((1,) * (MAX_CALLS_PER_NODE + 2))
    batches = []
    for partition in range(MAX_CALLS_PER_NODE):
        producing.send(partition)
        batches.append(producing.one())
    for partition in range(MAX_CALLS_PER_NODE, MAX_CALLS_PER_NODE + 2):
        producing.send(partition)
    assert producing.drain() == []
    producing.succeed(batches[0])
    assert [len(call.batches) for call in producing.drain(0)] == [2]


def test_without_a_leader_nothing_is_sent_and_somebody_is_asked():
    producing = Producing((-1,))
    producing.send()
    assert producing.drain() == []
    assert producing.cluster.due(10_000) == ("t",)


# -- where


def test_records_without_a_key_stay_together_until_their_batch_is_sent():
    producing = Producing((1,) * 64)
    partitions = []
    for _ in range(4):
        for _ in range(5):
            producing.send(None)
        batch = producing.one()
        assert len(batch.entries) == 5
        partitions.append(batch.queue.partition)
    assert len(set(partitions)) > 1, "another batch, another partition"


def test_a_partition_that_is_not_known_waits_for_one():
    producing = Producing((1,))
    promise = producing.send(9)
    assert producing.drain() == []
    producing.drain(TIMEOUT_MS)
    assert isinstance(promise.error, DeliveryTimeoutError)
    assert "the topic has 1 partitions, counted from 0" in promise.error.message
    assert not promise.error.is_unknown


def test_a_partition_that_later_metadata_lacks_too_does_not_exist():
    producing = Producing((1,))
    new, wrong = producing.send(1), producing.send(9)
    producing.elect(1)
    assert not wrong.done()
    producing.now_ms += TIMEOUT_MS // 2
    producing.elect(1, 1)
    assert isinstance(wrong.error, UnknownTopicError) and not new.done()
    assert wrong.error.message == "topic 't' has no partition 9, only 0 to 1"


# -- topics that nobody knows


def test_a_topic_that_stays_unknown_does_not_exist():
    producing = Producing()
    promise = producing.send(topic="new")
    error = from_reason("UNKNOWN_TOPIC_OR_PARTITION")
    producing.core.on_topics({}, {"new": error}, UNKNOWN_TOPIC_PATIENCE_MS - 1)
    assert not promise.done(), "perhaps it is being created"
    producing.core.on_topics({}, {"new": error}, UNKNOWN_TOPIC_PATIENCE_MS)
    assert isinstance(promise.error, UnknownTopicError)
    assert producing.core.freed_bytes == 10


def test_records_for_a_deleted_topic_wait_for_its_new_partitions():
    producing = Producing()
    deleted = {"t": from_reason("UNKNOWN_TOPIC_OR_PARTITION")}
    producing.core.on_topics({}, deleted, 0)
    promise = producing.send(None, key=b"k")
    assert producing.drain() == []
    producing.core.on_topics({}, deleted, UNKNOWN_TOPIC_PATIENCE_MS)
    assert not promise.done(), "only the delivery timeout ends the wait"
    producing.core.on_topics({"t": 1}, {}, 0)
    assert producing.one().queue.partition == 0


def test_a_topic_that_is_not_allowed_fails_at_once():
    producing = Producing()
    promise = producing.send(topic="no good")
    producing.core.on_topics({}, {"no good": from_reason("INVALID_TOPIC_EXCEPTION")}, 0)
    assert promise.error is not None


def test_a_topic_of_which_nobody_says_anything_times_out():
    producing = Producing()
    promise = producing.send(topic="new")
    assert producing.core.next_deadline(0) == TIMEOUT_MS
    assert producing.cluster.due(TIMEOUT_MS - 1)
    producing.cluster.on_failed(TIMEOUT_MS - 1, OdradekError("UNAVAILABLE", "refused"))
    producing.drain(TIMEOUT_MS)
    assert isinstance(promise.error, DeliveryTimeoutError)
    assert "the last attempt failed with UNAVAILABLE: refused" in promise.error.message


def test_a_topic_that_the_cluster_does_not_create_times_out():
    producing = Producing()
    promise = producing.send(topic="new")
    producing.drain(TIMEOUT_MS)
    assert isinstance(promise.error, DeliveryTimeoutError)
    assert promise.error.message.startswith("topic 'new' was not found within")
    assert promise.error.message.endswith("did not create it: read the log of the nodes")


# -- outcomes


def test_an_unknown_outcome_is_repeated_with_the_same_bytes():
    producing = Producing()
    producing.send()
    batch = producing.one()
    encoded = batch.encode(0)
    producing.fail(batch, BROKEN)
    assert producing.drain(0) == [], "not at once"
    deadline = producing.core.next_deadline(producing.now_ms)
    assert deadline is not None
    again = producing.one(deadline - producing.now_ms)
    assert again is batch
    assert again.encode(0) is encoded


def test_what_follows_an_unknown_outcome_waits_behind_it():
    producing = Producing()
    producing.send()
    batch = producing.one()
    producing.send()
    producing.core.flush()
    producing.fail(batch, BROKEN)
    assert producing.one(500) is batch


def test_a_new_leader_is_asked_at_once():
    producing = Producing((1,))
    producing.send()
    batch = producing.one()
    producing.fail(batch, from_reason("NOT_LEADER_OR_FOLLOWER"))
    assert producing.drain(1) == [], "the pause after an attempt"
    producing.elect(2)
    assert [call.node_id for call in producing.drain(0)] == [2]


def test_what_was_refused_gives_its_numbers_back():
    producing = Producing()
    promise = producing.send()
    producing.fail(producing.one(), from_reason("INVALID_RECORD"))
    assert promise.error is not None
    producing.send()
    following = producing.one()
    assert (following.identity, following.base_sequence) == (ME, 0)


def test_after_an_unknown_end_comes_a_new_identity():
    producing = Producing()
    promise = producing.send()
    producing.fail(producing.one(), BROKEN)
    producing.drain(TIMEOUT_MS)
    assert isinstance(promise.error, DeliveryTimeoutError)
    assert promise.error.is_unknown
    producing.send()
    assert producing.drain() == []
    assert producing.core.wants_identity
    producing.core.on_identity(BatchIdentity(8, 0))
    following = producing.one(0)
    assert (following.identity, following.base_sequence) == (BatchIdentity(8, 0), 0)


def test_other_partitions_keep_their_identity():
    producing = Producing((1, 1))
    producing.send(1)
    producing.succeed(producing.one())
    producing.send(0)
    producing.fail(producing.one(), BROKEN)
    producing.drain(TIMEOUT_MS)
    producing.core.on_identity(BatchIdentity(8, 0))
    producing.send(1)
    batch = producing.one()
    assert (batch.identity, batch.base_sequence) == (ME, 1)


@pytest.mark.parametrize("reason", ["OUT_OF_ORDER_SEQUENCE_NUMBER", "UNKNOWN_PRODUCER_ID"])
def test_a_partition_that_lost_sight_gets_the_batch_under_a_new_identity(reason):
    producing = Producing()
    promise = producing.send()
    producing.fail(producing.one(), from_reason(reason))
    assert not promise.done()
    assert producing.drain(400) == []
    producing.core.on_identity(BatchIdentity(8, 0))
    again = producing.one(0)
    assert (again.identity, again.base_sequence, again.attempts) == (BatchIdentity(8, 0), 0, 2)


def test_it_is_not_sent_under_another_identity_if_it_may_be_written():
    producing = Producing()
    promise = producing.send()
    producing.fail(producing.one(), BROKEN)
    producing.fail(producing.one(500), from_reason("UNKNOWN_PRODUCER_ID"))
    assert isinstance(promise.error, SequenceError)
    producing.send()
    assert producing.drain() == []
    assert producing.core.wants_identity


def test_a_batch_that_is_too_large_is_split():
    producing = Producing()
    promises = [producing.send() for _ in range(3)]
    producing.fail(producing.one(), from_reason("MESSAGE_TOO_LARGE"))
    producing.succeed(producing.one(0), 0)
    producing.succeed(producing.one(0), 1)
    assert [promise.result.offset for promise in promises] == [0, 1, 2]
    assert producing.core.freed_bytes == 30


def test_a_record_that_is_too_large_fails_alone():
    producing = Producing()
    promises = [producing.send() for _ in range(2)]
    too_large = from_reason("MESSAGE_TOO_LARGE")
    producing.fail(producing.one(), too_large)
    producing.fail(producing.one(0), too_large)
    producing.succeed(producing.one(0), 9)
    assert isinstance(promises[0].error, RecordTooLargeError)
    assert promises[1].result.offset == 9


def test_a_duplicate_was_written():
    producing = Producing()
    promise = producing.send()
    producing.fail(producing.one(), from_reason("DUPLICATE_SEQUENCE_NUMBER"))
    assert promise.result == RecordMetadata("t", 0, -1, 0)


def test_a_batch_under_way_does_not_time_out_by_itself():
    producing = Producing()
    promise = producing.send()
    calls = producing.drain()
    assert calls[0].timeout_ms == TIMEOUT_MS - LINGER_MS
    assert producing.drain(TIMEOUT_MS) == []
    assert not promise.done(), "its call ends with the batch's time, and says so"
    producing.fail(calls[0].batches[0], OdradekError("DEADLINE_EXCEEDED", status="DEADLINE_EXCEEDED"))
    producing.drain(0)
    assert isinstance(promise.error, DeliveryTimeoutError)


def test_the_pause_grows_with_the_attempts():
    producing = Producing()
    producing.send()
    pauses = []
    for _ in range(4):
        calls = producing.drain()
        assert calls
        producing.fail(calls[0].batches[0], from_reason("NOT_ENOUGH_REPLICAS"))
        deadline = producing.core.next_deadline(producing.now_ms)
        assert deadline is not None
        pauses.append(deadline - producing.now_ms)
        producing.now_ms = deadline
    assert pauses == sorted(pauses)
    assert pauses[-1] > 2 * pauses[0]


# -- flushing, closing, room


def test_a_flush_ends_when_all_of_its_time_is_decided():
    producing = Producing()
    producing.send()
    mark = producing.core.flush()
    batch = producing.one(0)
    producing.send()
    assert not producing.core.is_flushed(mark)
    producing.succeed(batch)
    assert producing.core.is_flushed(mark), "what came later is not of that flush"


def test_all_room_is_given_back():
    producing = Producing((1, 1))
    for size in (10, 20, 30):
        producing.send(0, size=size)
    producing.send(1, size=40)
    producing.send(topic="new", size=50)
    for call in producing.drain():
        for batch in call.batches:
            producing.core.on_success(batch, 0, -1)
    assert producing.core.freed_bytes == 100
    producing.core.fail_all(OdradekError("CLOSED"))
    assert producing.core.freed_bytes == 150


def test_whoever_is_left_hears_of_the_end():
    producing = Producing()
    promises = [producing.send(), producing.send(1), producing.send(topic="new")]
    producing.drain()
    promises.append(producing.send())
    producing.core.fail_all(OdradekError("CLOSED"))
    assert all(promise.error is not None for promise in promises)
    assert producing.core.next_deadline(producing.now_ms) is None
