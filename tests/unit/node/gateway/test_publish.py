"""Publish when Produce fails: every record is written once, and a retry gets the same answer."""

import asyncio
import contextlib
from itertools import count
from random import Random

import pytest
from tests.support.in_process.stream_node import on_node, settle

from odradek.node.api.grpc.refusal import StatusError
from odradek.node.api.grpc.services import servicers
from odradek.node.calls.named_producers import LENT_MAX, NUMBER_MAX, NamedProducer, ProducerPool
from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import MAX_SEQUENCE
from odradek.v1 import record_service_pb2
from odradek.v1.record_pb2 import ACKS_ALL, ACKS_LEADER, Record

E = ErrorCode
ONE = Record(value=b"v", partition=0)
UNCERTAIN = [
    ("done", ConnectionError()),
    ("done", E.REQUEST_TIMED_OUT),
    ("done", E.NOT_ENOUGH_REPLICAS_AFTER_APPEND),
    ("done", E.NOT_LEADER_OR_FOLLOWER),
    ("done", E.KAFKA_STORAGE_ERROR),
]


@pytest.mark.ci
@on_node
async def test_a_batch_in_doubt_is_sent_again_only_under_a_given_or_borrowed_name(node):
    for offset, name in enumerate(["", "me"]):
        node.errors["Produce"] = [E.NOT_ENOUGH_REPLICAS, *UNCERTAIN]
        assert (await node.publish(ONE, producer_name=name)).offsets == [offset]
    while node.services.publish._pool.borrow():
        pass
    for fault in UNCERTAIN:
        node.errors["Produce"] = [E.NOT_ENOUGH_REPLICAS, fault]
        with pytest.raises(StatusError, match="REQUEST_TIMED_OUT"):
            await node.publish(ONE)
    assert (await node.publish(ONE)).offsets == [2 + len(UNCERTAIN)]


@pytest.mark.ci
@pytest.mark.parametrize(
    ("first", "name", "text"),
    [
        (E.NOT_ENOUGH_REPLICAS, "", "NOT_ENOUGH_REPLICAS:"),
        (ConnectionError(), "me", "REQUEST_TIMED_OUT:"),
        (E.INVALID_RECORD, "", "INVALID_RECORD:"),
        (None, "", "REQUEST_TIMED_OUT: 1 of 2 records were written"),
        (None, "me", "NOT_ENOUGH_REPLICAS:"),
    ],
)
@on_node
async def test_the_error_at_the_deadline_says_whether_a_retry_is_safe(node, first, name, text):
    """The second record is so large that it has a Produce request of its own."""
    node.errors["Produce"] = [first, *[E.NOT_ENOUGH_REPLICAS] * 100]
    with pytest.raises(StatusError, match=f"^{text}"):
        await node.publish(ONE, Record(partition=1, value=bytes(1_048_550)), producer_name=name, timeout_s=1)


@pytest.mark.parametrize("acks", [ACKS_ALL, ACKS_LEADER])
@on_node
async def test_a_lease_that_ends_after_the_append_fails_no_request(node, acks):
    lease, replicas = node.services.lease, node.services.replicas
    append, appended = node.services.produce.append, asyncio.Event()

    def append_and_lapse(*arguments):
        result, lease.is_alone = append(*arguments), False
        appended.set()
        return result

    node.services.produce.append = append_and_lapse
    while node.services.publish._pool.borrow():  # so that nothing is sent again
        pass
    publishing = asyncio.create_task(node.publish(ONE, acks=acks))
    if acks == ACKS_LEADER:
        await appended.wait()
        await settle()
        assert replicas.get("t", 0).replica.high_watermark == 1 and not publishing.done()
        lease.renew(node.services.elapsed_ms())
    assert (await publishing).offsets == [0]


@on_node
async def test_a_small_request_does_not_overtake_a_large_one_of_its_sender(node):
    asyncio.get_running_loop().slice_clock = count().__next__  # long work pauses after each step
    large, small = await asyncio.gather(
        node.publish(*[ONE] * 500, producer_name="me"), node.publish(ONE, producer_name="me", sequence=500)
    )
    assert [*large.offsets, *small.offsets] == list(range(501))


@on_node
async def test_a_rejected_record_is_named_by_its_place_in_the_request(node):
    await node.create("compacted", 2, [("cleanup.policy", "compact")])
    with pytest.raises(StatusError, match="INVALID_RECORD: record 1: "):
        await node.publish(Record(key=b"k", partition=1), ONE, topic="compacted")


@on_node
async def test_it_continues_as_soon_as_the_topic_is_created(node):
    soon = after(0.05)
    assert (await node.publish(ONE, topic="new")).offsets == [0] and after(0) < soon


@on_node
async def test_partitions_of_one_leader_share_requests(node, monkeypatch):
    monkeypatch.setattr("odradek.node.gateway.publish.PARTITIONS_MAX", 3)
    await node.create("wide", 5)
    answer = await node.publish(*(Record(partition=at % 5) for at in range(10)), topic="wide")
    assert answer.offsets == [0] * 5 + [1] * 5 and len(node.sent["Produce"]) == 2


@on_node
async def test_the_limits_of_a_request(node):
    with pytest.raises(StatusError, match="10001 records: at most 10000"):
        await node.publish(*[ONE] * 10_001)
    with pytest.raises(StatusError, match="records are numbered from 0 to"):
        await node.publish(ONE, producer_name="me", sequence=NUMBER_MAX)


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.ci) for seed in (1, 2))])
@on_node
async def test_a_named_producer_writes_every_record_once(node, seed):
    """Requests need several batches, their deadline passes at the faults, and the sequence wraps around."""
    random, written = Random(seed), {}
    await node.create("small", 3, [("max.message.bytes", "4000")])
    for _ in range(20):
        keys = random.choices([None, b"a", b"b", b"c"], k=random.randint(1, 12))
        records = [Record(key=key, value=random.randbytes(random.randrange(900))) for key in keys]
        how = {"topic": "small", "producer_name": "me", "sequence": MAX_SEQUENCE - 40 + len(written)}
        node.errors["Produce"] = random.choices([None, None, E.NOT_ENOUGH_REPLICAS, *UNCERTAIN], k=8)
        with contextlib.suppress(StatusError):
            await node.publish(*records, timeout_s=0, **how)
        answer = await node.publish(*records, **how)
        assert await node.publish(*records, **how) == answer
        for record, partition, offset in zip(records, answer.partitions, answer.offsets, strict=True):
            assert (partition, offset) not in written
            written[partition, offset] = record.value
    client = await node.subscribe(["small"])
    assert {(at, one.offset): one.value for at in range(3) for one in client.records(at)} == written


def test_a_name_is_lent_to_one_request_at_a_time():
    pool = ProducerPool("node")
    lent = list(iter(pool.borrow, None))
    assert len({one.producer_id for one in lent}) == LENT_MAX
    assert all(1 << 62 <= one.producer_id < 1 << 63 for one in lent)
    pool.give_back(lent[0], 3)
    assert pool.borrow() == NamedProducer(lent[0].producer_id, 3)


def test_a_number_is_an_epoch_and_a_sequence():
    assert NamedProducer(7, MAX_SEQUENCE).at(1) == (7, 1, 0)
    assert NamedProducer(7, 0).at(NUMBER_MAX) == (7, 32767, MAX_SEQUENCE)


@pytest.mark.parametrize("topic", ["t", "missing"])
@on_node
async def test_fields_for_queues_need_a_queue_topic(node, topic):
    with pytest.raises(StatusError, match=f"POLICY_VIOLATION: topic {topic} .* odradek.queue.enable=true"):
        await node.publish(ONE, Record(delay_ms=1000), topic=topic)
    assert not node.sent["Produce"] and node.services.image.topic("missing") is None
    await node.create("q", 1, [("odradek.queue.enable", "true")])
    assert (await node.publish(Record(delay_ms=1000), topic="q")).offsets == [0]


@pytest.mark.parametrize("name", ["Publish", "PublishStream"])
def test_a_request_with_too_many_records_is_not_parsed_to_its_end(name):
    (method,) = (one for _, methods in servicers() for one in methods if one.name == name)
    data = getattr(record_service_pb2, f"{name}Request")(records=[{}]).SerializeToString() * 1_000_000
    with pytest.raises(StatusError, match="too many records: at most 10000"):
        for step, _ in enumerate(method.parse(data)):
            assert step < 5
