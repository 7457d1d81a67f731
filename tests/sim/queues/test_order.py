"""An ordered queue delivers the records of a key one after the other, and those of different keys in parallel."""

import gc
import weakref
from contextlib import contextmanager
from itertools import chain

import pytest
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.queues.ordered import Consumer, OrderedQueue
from tests.sim.settings.of_groups import REJECT, RELEASE
from tests.sim.settings.stage import Stage
from tests.support.security.kafka_permissions import AUTHORIZER, acl

from odradek.common.slices import finish
from odradek.node.metadata.image import ResourceType
from odradek.node.queues.consuming import ack_buffer
from odradek.node.queues.leader import key_reader
from odradek.node.queues.leader.reader import decode_batches
from odradek.node.queues.state import key_order
from odradek.node.queues.upkeep.retention import RetentionUpkeep
from odradek.proto.kafka.codec import decode
from odradek.proto.kafka.compression import ZSTD
from odradek.proto.kafka.messages.between_nodes import ShareCounts
from odradek.proto.kafka.partitioner import partition_for
from odradek.proto.kafka.record_batch import TRANSACTIONAL, iter_records
from odradek.proto.queue_configs import BINDINGS, DEAD_LETTER_TOPIC, ORDERED

MAX_OPEN = "odradek.share.max.open.records"
BACKOFF = "odradek.share.backoff.ms"


def header(name, value):
    return [(f"odradek.{name}", str(value).encode())]


def numbered(count):
    return [b"%d" % number for number in range(count)]


def dead_letters_of(queue):
    return queue.leader.broker.node.replicas.get(f"dlq.{queue.name}", 0).replica.log_end_offset


@pytest.fixture(scope="module")
def stage():
    with listening(Stage(brokers=2)) as started:
        yield started


@pytest.fixture
def queue(stage):
    return OrderedQueue(stage)


@pytest.fixture
def short_look_ahead(monkeypatch):
    """Queues stop after their first look-ahead, which takes 256 records."""
    monkeypatch.setattr(key_order, "WAITING_MAX", 100)


@contextmanager
def without_coordinator(stage):
    """Node 1 can store nothing, and still delivers for a moment."""
    (controller,) = (node for node in stage.cluster.nodes if node not in stage.cluster.brokers)
    stage.cluster.network.cut(stage.node.machine, controller.machine)
    try:
        yield
    finally:
        stage.cluster.network.mend()


def test_each_key_has_one_record_in_progress_and_those_without_a_key_have_no_order(queue):
    queue.publish("aab-a-b")
    queue.publish([b"", b""])
    assert Consumer(queue).drain() == [[0, 2, 3, 5, 7], [1, 6, 8], [4]]


def test_a_waiting_consumer_gets_the_successor_when_the_key_is_free(queue):
    queue.publish("aa")
    first = Consumer(queue)
    second = Consumer(queue)
    assert first.fetch() == [0]
    waiting = second.begin_fetch(wait_ms=5_000)
    queue.stage.wait(1)
    assert not waiting.done()
    first.acknowledge([0])
    queue.stage.wait(0.005)
    assert waiting.done()
    assert second.offsets_of(waiting) == [1]


def test_a_record_that_backs_off_blocks_only_its_key(stage):
    queue = OrderedQueue(stage, {BACKOFF: 1_500})
    queue.publish("aab")
    consumer = Consumer(queue)
    assert consumer.fetch(most=1) == [0]
    consumer.acknowledge([0], RELEASE)
    assert consumer.drain() == [[2]]
    stage.wait(1.5)
    assert consumer.drain() == [[0], [1]]


def test_a_dead_record_blocks_its_key_until_its_dead_letter_is_written(stage):
    queue = OrderedQueue(stage, has_dead_letter_topic=False)
    queue.publish("aa")
    consumer = Consumer(queue)
    consumer.acknowledge(consumer.fetch(), REJECT)
    assert consumer.fetch() == []
    queue.create_dead_letter_topic()
    assert consumer.fetch(wait_ms=3_000) == [1]


@pytest.mark.ci
@pytest.mark.parametrize("has_dead_letter_topic", [False, True])
def test_a_look_ahead_expires_in_parts_that_leave_room_for_other_keys(stage, has_dead_letter_topic):
    queue = OrderedQueue(
        stage, {MAX_OPEN: 2_100, BACKOFF: 60_000}, has_dead_letter_topic=has_dead_letter_topic
    )
    queue.publish("a")
    queue.publish("a" * 2_200, headers=header("ttl.ms", 3_000))
    consumer = Consumer(queue)
    consumer.acknowledge(consumer.fetch(), RELEASE)
    assert consumer.fetch() == []
    stage.wait(5)
    queue.publish("b")
    assert consumer.fetch() == [2_201]
    if has_dead_letter_topic:
        assert dead_letters_of(queue) == 2_200
    else:
        assert queue.manage("DESCRIBE").counts.archiving > 0
        queue.create_dead_letter_topic()


@pytest.mark.ci
def test_an_expiry_in_parts_goes_on_by_itself_once_dead_letters_can_be_written(stage, monkeypatch):
    monkeypatch.setattr(RetentionUpkeep, "_add", lambda *_, **__: None)  # each visit would expire a part
    queue = OrderedQueue(stage, {MAX_OPEN: 100, BACKOFF: 60_000}, has_dead_letter_topic=False)
    queue.publish("a")
    queue.publish("a" * 4_200, headers=header("ttl.ms", 5_000))
    consumer = Consumer(queue)
    consumer.acknowledge(consumer.fetch(), RELEASE)
    assert consumer.fetch() == []
    stage.wait(6)
    assert 0 < queue.manage("DESCRIBE").counts.archiving < 2_100
    stage.wait(5)
    queue.create_dead_letter_topic()
    stage.wait(5)
    assert dead_letters_of(queue) == 4_200
    share = stage.node.broker.node.shares.loaded(queue.name, (stage.topic_ids[queue.name], 0))
    assert share.sweeper._expiring.done()


@pytest.mark.ci
@pytest.mark.parametrize("dead_lettering", [{}, {DEAD_LETTER_TOPIC: ""}])
def test_expiry_cancelling_and_purging_free_a_key(stage, dead_lettering):
    queue = OrderedQueue(stage, {BACKOFF: 60_000, **dead_lettering})
    queue.publish("a")
    queue.publish("aa", headers=header("ttl.ms", 1))
    queue.publish("aaa")
    consumer = Consumer(queue)
    consumer.acknowledge(consumer.fetch(), RELEASE)
    queue.manage("CANCEL_ONE", offset=0)
    assert consumer.fetch() == [3]
    assert queue.manage("PURGE", "READY", "DELAYED").changed == 2
    queue.publish("a")
    assert consumer.fetch() == []
    consumer.acknowledge([3])
    assert consumer.drain() == [[6]]


def test_a_key_is_free_only_when_the_end_of_its_record_is_stored(queue):
    queue.publish("aab")
    first = Consumer(queue, is_hosted=True)
    second = Consumer(queue)
    assert second.fetch(most=1) == [0]
    assert first.fetch(most=1) == [2]
    with without_coordinator(queue.stage):
        accepting = second.begin_acknowledge([0])
        queue.publish("c")
        assert first.fetch(wait_ms=50) == [3]
    queue.stage.until(accepting.done)
    assert first.fetch() == [1]


def test_a_record_that_ends_before_its_key_is_read_holds_up_the_others_until_that_is_stored(queue):
    consumer = Consumer(queue, is_hosted=True)
    queue.publish("b")
    assert consumer.fetch(most=1) == [0]
    queue.publish("aa")
    share = queue.leader.broker.node.shares.loaded(queue.name, (queue.stage.topic_ids[queue.name], 0))
    with without_coordinator(queue.stage):
        share.queue.take(*share.view().queue_index.lanes, 1, share.view())
        share.queue.finish_forwarded(1, 2)  # as the accept of a lock that is reclaimed from a new leader does
        assert consumer.fetch(wait_ms=50) == []
    assert consumer.fetch(wait_ms=3_000) == [2]


@pytest.mark.ci
def test_a_new_leader_repeats_a_kafka_consumers_records_when_that_has_fetched_again(queue):
    queue.publish("aabab")
    consumer = Consumer(queue)
    assert consumer.fetch() == [0, 2]
    consumer.acknowledge([2])
    assert consumer.fetch() == [4]
    queue.publish("c")
    queue.move_leader()
    other = Consumer(queue)
    assert other.drain() == [[5]]
    queue.stage.wait(5)
    assert other.fetch() == []
    consumer.follow_leader()
    assert consumer.drain() == [[0, 4], [1], [3]]


@pytest.mark.ci
def test_the_keys_of_a_kafka_consumer_that_has_ended_with_its_leader_wait_for_the_lock_duration(stage):
    queue = OrderedQueue(stage, {"share.record.lock.duration.ms": 15_000})
    queue.publish("aa")
    assert Consumer(queue).fetch() == [0]
    queue.move_leader()
    other = Consumer(queue)
    assert other.fetch() == []
    stage.wait(13)
    assert other.fetch() == []
    assert other.fetch(wait_ms=2_000) == [0]


def test_a_kafka_consumer_gets_a_record_only_when_its_lock_is_stored(queue):
    consumer = Consumer(queue)
    queue.publish("a")
    assert consumer.fetch() == [0]
    with without_coordinator(queue.stage):
        queue.publish("b")
        fetching = consumer.begin_fetch(wait_ms=50)
        queue.stage.wait(0.5)
        assert not fetching.done()
    assert consumer.offsets_of(fetching) == [1]


@pytest.mark.ci
def test_a_delayed_record_joins_when_it_is_due_and_stays_behind_one_that_was_delivered(stage):
    queue = OrderedQueue(stage, {BACKOFF: 4_000})
    queue.publish("a", headers=header("delay.ms", 1_000))
    queue.publish("aa")
    consumer = Consumer(queue)
    assert consumer.fetch() == [1]
    consumer.acknowledge([1], RELEASE)
    assert consumer.fetch(wait_ms=1_500) == []
    queue.move_leader()
    successor = Consumer(queue)
    assert successor.fetch(wait_ms=4_000) == [1]
    successor.acknowledge([1])
    assert successor.drain() == [[0], [2]]


@pytest.mark.ci
def test_redriven_records_wait_for_the_one_in_progress_and_pass_the_later_ones(queue):
    queue.publish("aaaa")
    consumer = Consumer(queue)
    for offset in range(2):
        assert consumer.fetch() == [offset]
        consumer.acknowledge([offset], REJECT)
    assert consumer.fetch() == [2]
    assert queue.manage("REDRIVE").changed == 2
    assert consumer.fetch() == []
    consumer.acknowledge([2])
    assert consumer.drain() == [[0], [1], [3]]


@pytest.mark.ci
def test_priorities_and_tenants_do_not_change_the_order_of_a_key(stage):
    queue = OrderedQueue(stage, {MAX_OPEN: 100})
    queue.publish([b"%d" % number for number in range(120)] + [b"a"], headers=header("priority", 0))
    queue.publish("a", headers=header("tenant", "t"))
    queue.publish("a" * 3 + "-" * 120, headers=header("priority", 7))
    rounds = Consumer(queue).drain()
    assert sorted(chain(*rounds)) == list(range(245))
    of_a = [[offset for offset in offsets if 120 <= offset < 125] for offsets in rounds]
    assert [offsets for offsets in of_a if offsets] == [[120], [121], [122], [123], [124]]


@pytest.mark.ci
def test_aborted_and_unbound_records_block_nothing(queue):
    stage = queue.stage
    queue.configure({BINDINGS: f"{queue.name}:mine"})
    producer = stage.new_producer(queue.name)
    mine = header("route", "mine")
    queue.publish("aa", headers=mine, txn=queue.name, attributes=TRANSACTIONAL, base_sequence=0, **producer)
    assert not stage.ask("END_TXN", transactional_id=queue.name, committed=False, **producer).error_code
    stage.wait(0.1)
    queue.publish("a", headers=header("route", "other"))
    queue.publish("aa", headers=mine)
    assert Consumer(queue).drain() == [[4], [5]]


def test_long_keys_differ_by_their_ends(queue):
    start = b"k" * 10_000
    queue.publish([start + b"1", start + b"2", start + b"1"])
    assert Consumer(queue).drain() == [[0, 1], [2]]


@pytest.mark.ci
def test_the_backlog_of_one_key_is_passed_and_its_large_batch_decoded_once(queue, monkeypatch):
    decoded = []
    record_runs = key_reader.record_runs
    monkeypatch.setattr(key_reader, "record_runs", lambda data: decoded.append(1) or record_runs(data))
    queue.publish("a" * 3_000 + "b", codec=ZSTD)
    consumer = Consumer(queue)
    assert consumer.fetch(most=1) == [0]
    assert consumer.fetch(most=1) == [3_000]
    consumer.acknowledge([0])
    assert consumer.fetch(most=1) == [1]
    assert len(decoded) == 1


def test_an_operator_sees_what_waits_and_the_key_that_fills_the_look_ahead(queue, short_look_ahead):
    queue.publish("bb" + "a" * 50)
    consumer = Consumer(queue)
    assert consumer.fetch() == [0, 2]
    counts = queue.manage("DESCRIBE").counts
    assert (counts.ready, counts.blocked, counts.blocking_key) == (50, 50, None)
    (entry,) = queue.manage("PEEK", "READY", limit=1).entries
    assert iter_records(entry.batch)[0].offset == 1

    queue.publish("a" * 256 + "c")
    assert consumer.fetch() == []
    counts = queue.manage("DESCRIBE").counts
    assert (counts.ready, counts.blocked, counts.blocking_key) == (307, 306, b"a")
    assert counts.stop is None


def test_records_that_wait_behind_a_key_do_not_count_as_busy(stage):
    queue = OrderedQueue(stage, {MAX_OPEN: 100, BACKOFF: 60_000})
    queue.publish("a" * 600 + "b")
    consumer = Consumer(queue)
    assert consumer.fetch(most=1) == [0]
    consumer.acknowledge([0], RELEASE)
    assert consumer.fetch() == [600]


def test_an_urgent_record_passes_a_backlog_of_other_keys_but_not_its_own_key(queue):
    queue.publish(numbered(1_500))
    queue.publish([b"7", b"urgent"], headers=header("priority", 7))
    consumer = Consumer(queue)
    assert consumer.fetch(most=1) == [1_501]
    assert consumer.fetch(most=10) == list(range(10))
    consumer.acknowledge([7])
    assert consumer.fetch(most=1) == [1_500]


def test_a_tenant_takes_turns_with_the_backlog_of_another(queue):
    queue.publish(numbered(1_500), headers=header("tenant", "large"))
    queue.publish("abcda", headers=header("tenant", "small"))
    assert Consumer(queue).fetch(most=6) == [0, 1, 2, 1_500, 1_501, 1_502]


def test_a_look_ahead_for_an_urgent_record_does_not_raise_the_limit_of_busy_ones(stage):
    queue = OrderedQueue(stage, {MAX_OPEN: 100, BACKOFF: 60_000})
    queue.publish(numbered(300))
    queue.publish("u", headers=header("priority", 7))
    consumer = Consumer(queue)
    assert consumer.fetch() == [*range(50), 300]
    consumer.acknowledge(range(50), RELEASE)
    assert consumer.fetch() == []
    assert queue.manage("DESCRIBE").counts.stop.is_partial
    queue.publish("v", headers=header("priority", 7))
    assert consumer.fetch() == [301]


@pytest.mark.long
@pytest.mark.parametrize("between", ["nothing", "other keys", "another tenant"])
def test_other_keys_go_on_behind_120_000_records_also_at_a_new_leader(stage, between):
    queue = OrderedQueue(stage, {BACKOFF: 3_600_000})
    queue.publish("a")
    consumer = Consumer(queue, is_hosted=True)
    consumer.acknowledge(consumer.fetch(), RELEASE)
    for _ in range(120):
        if between == "other keys":
            queue.publish("a-" * 1_000)
        else:
            queue.publish("a" * 1_000)
        if between == "another tenant":
            queue.publish("-", headers=header("tenant", "t"))
    queue.publish("b")
    end = queue.leader.broker.node.replicas.get(queue.name, 0).replica.log_end_offset
    rounds = consumer.drain(wait_ms=2_500)
    assert max(chain(*rounds)) == end - 1
    counts = queue.manage("DESCRIBE").counts
    assert (counts.ready, counts.blocked, counts.blocking_key) == (120_000, 120_000, None)

    queue.move_leader()
    queue.publish("ac")
    successor = Consumer(queue)
    assert (successor.fetch(wait_ms=2_500) or successor.fetch(wait_ms=2_500)) == [end + 1]
    queue.publish("d")
    assert successor.fetch() == []
    assert queue.manage("DESCRIBE").counts.blocking_key == b"a"


@pytest.mark.ci
def test_the_order_is_turned_on_and_off_while_consumers_hold_records(stage):
    queue = OrderedQueue(stage, {ORDERED: "false"})
    queue.publish("aaaaa")
    consumer = Consumer(queue)
    assert consumer.fetch(most=2) == [0, 1]
    queue.configure({ORDERED: "true"})
    assert consumer.fetch() == []
    consumer.acknowledge([1], RELEASE)
    assert consumer.fetch() == []
    consumer.acknowledge([0])
    assert consumer.fetch() == [1]
    queue.configure({ORDERED: None})
    assert consumer.fetch() == [2, 3, 4]


def test_the_topic_of_an_ordered_queue_gets_no_further_partitions(queue):
    def grow():
        topics = [{"name": queue.name, "count": 2, "assignments": None}]
        return queue.stage.ask("CREATE_PARTITIONS", topics=topics, timeout_ms=3_000).results[0]

    assert f"the ordered queue '{queue.name}'" in grow().error_message
    queue.configure({ORDERED: None})
    assert not grow().error_code


def alias_client(queue):
    client = StagedClient(queue.stage, queue.stage.other, pause_s=0)
    client.declare(queue.name, {"x-odradek-queue": queue.name})
    return client


@pytest.mark.ci
@pytest.mark.parametrize("backlog", [1, 300], ids=["short", "beyond the look-ahead"])
def test_a_get_finds_nothing_behind_a_busy_key_and_the_successor_right_after_the_ack(
    queue, short_look_ahead, backlog
):
    queue.publish("a", value=b"first")
    queue.publish("a" * backlog, value=b"later")
    client = alias_client(queue)
    first = client.get(queue.name)
    assert first.body == b"first"
    assert client.get(queue.name) is None
    client.ack(first)
    assert client.get(queue.name).body == b"later"


@pytest.mark.ci
def test_the_accepts_of_an_amqp_consumer_do_not_linger(queue, monkeypatch):
    monkeypatch.setattr(ack_buffer, "_LINGER_S", 3_600)
    queue.publish("aa")
    client = alias_client(queue)
    client.consume(queue.name)
    client.ack(client.receive())
    assert client.receive()


@pytest.mark.ci
@pytest.mark.parametrize("is_ordered", [True, False])
def test_a_header_chooses_the_key_and_the_partition_only_in_an_ordered_queue(stage, is_ordered):
    queue = OrderedQueue(stage, {ORDERED: "false"})
    topics = [{"name": queue.name, "count": 3, "assignments": [{"broker_ids": [1, 2]}] * 2}]
    assert not stage.ask("CREATE_PARTITIONS", topics=topics, timeout_ms=3_000).results[0].error_code
    queue.configure({ORDERED: str(is_ordered)})
    client = alias_client(queue)
    for key in ("ann", bytearray(b"bob"), 7, None):
        stage.until(client.publish("", queue.name, b"", headers={"x-odradek-key": key}).done)

    routing_key = queue.name.encode()
    keys = [b"ann", b"bob", b"7", routing_key] if is_ordered else [routing_key] * 4
    found = []
    for index in range(3):
        topics = [{"topic": queue.name, "partitions": [{"partition": index, "partition_max_bytes": 10_000}]}]
        data = stage.ask("FETCH", 12, topics=topics).responses[0].partitions[0].records
        found += [(record.key, index) for record in finish(decode_batches(data))]
    assert sorted(found) == sorted((key, partition_for(key, 3)) for key in keys)


@pytest.mark.ci
@pytest.mark.parametrize("ending", ["stop", "kill"])
def test_an_amqp_consumer_that_has_lost_its_node_has_time_to_finish(ending):
    with listening(Stage(brokers=2)) as stage:
        queue = OrderedQueue(stage)
        queue.publish("aa")
        client = alias_client(queue)
        client.consume(queue.name)
        assert client.receive()
        getattr(stage.other, ending)()
        stage.until(lambda: stage.node.broker.node.image.brokers[stage.other.node_id].fenced)
        other = Consumer(queue)
        stage.wait(5)
        assert other.fetch() == []
        stage.wait(5)
        assert other.drain() == [[0], [1]]


def test_only_a_reader_of_the_topic_is_told_the_key_that_fills_the_look_ahead(short_look_ahead):
    with Stage(AUTHORIZER | {"allow.everyone.if.no.acl.found": "true", "super.users": ""}) as stage:
        queue = OrderedQueue(stage)
        queue.publish("a" * 102)
        assert Consumer(queue).fetch() == [0]
        assert Consumer(queue).fetch() == []

        def counts():
            groups = [{"group_id": queue.name, "topics": None}]
            (group,) = stage.ask("DESCRIBE_SHARE_GROUP_OFFSETS", groups=groups, include_counts=True).groups
            return decode(ShareCounts, 0, group.topics[0].partitions[0].counts)

        assert counts().blocking_key == b"a"
        allowed = acl(f"DESCRIBE TOPIC {queue.name}", "User:ANONYMOUS")._asdict()
        allowed["resource_name"] = allowed.pop("name")
        allowed["resource_pattern_type"] = allowed.pop("pattern_type")
        assert not stage.ask("CREATE_ACLS", creations=[allowed]).results[0].error_code
        stage.wait(0.1)
        assert (counts().blocked, counts().blocking_key) == (101, None)


def order(stage, group_id, **fields):
    """Set the config, and return the answer."""
    configs = [{"name": ORDERED, "value": "true"}]
    resource = {"resource_type": ResourceType.GROUP, "resource_name": group_id, "configs": configs}
    return stage.ask("INCREMENTAL_ALTER_CONFIGS", resources=[resource], **fields).responses[0]


def test_a_declared_queue_cannot_be_ordered(stage):
    StagedClient(stage).declare("keyless")
    assert "declare an alias of an ordered queue" in order(stage, "amqp.keyless").error_message


@pytest.mark.ci
def test_the_order_of_an_unloaded_queue_is_freed_without_the_garbage_collector(queue):
    queue.publish("aab")
    assert Consumer(queue).fetch() == [0, 2]
    share = queue.leader.broker.node.shares.loaded(queue.name, (queue.stage.topic_ids[queue.name], 0))
    state = weakref.ref(share.queue)
    gc.disable()
    try:
        queue.move_leader()
        assert state() is None
    finally:
        gc.enable()
