"""Transactions through gRPC with plain messages. Both APIs read what they write, and what Kafka's producers write."""

import asyncio

import pytest
import pytest_asyncio
from tests.apis.api import batch_of, values
from tests.apis.grpc_api import publish_stream
from tests.apis.streams import StreamReader, at_offset, send, subscribe
from tests.support.clients.grpc_carrier import GrpcCarrier, Refused
from tests.support.clients.kafka_messages import build
from tests.support.clients.raw_producer import V1, RawProducer, read_committed
from tests.support.waiting import until

from odradek.node.requests.router import after
from odradek.proto.kafka.api import ApiKey, request_class
from odradek.v1 import log_service_pb2 as log_pb
from odradek.v1 import record_service_pb2 as pb
from odradek.v1 import topic_service_pb2 as topic_pb
from odradek.v1 import transaction_service_pb2 as txn_pb
from odradek.v1.record_pb2 import ISOLATION_LEVEL_READ_UNCOMMITTED as UNCOMMITTED
from odradek.v1.record_pb2 import Record, TopicPartitionOffset, Transaction

pytestmark = pytest.mark.usefixtures("nothing_stays")
MODULES = {"Transaction": txn_pb, "Record": pb, "Log": log_pb, "Topic": topic_pb}


@pytest_asyncio.fixture(loop_scope="session")
async def call(node):
    """`call("Publish", topic=...)`."""
    carrier = GrpcCarrier(node.grpc_address)

    async def call(method, **fields):
        service, module = next(one for one in MODULES.items() if hasattr(one[1], f"{method}Request"))
        request, answer = getattr(module, f"{method}Request")(**fields), getattr(module, f"{method}Response")
        return await carrier.call(f"{service}Service/{method}", request, answer)

    call.carrier = carrier
    yield call
    await carrier.close()


@pytest.fixture
def ask(node):
    """Kafka's requests."""
    router = node.services.router

    async def ask(api, version, **fields):
        request = build(request_class(ApiKey[api]), fields)
        return await router.send(router.own, request, after(10), version=version)

    return ask


def records(*contents):
    return [Record(value=one) for one in contents]


async def begin(call, name, **more):
    return (await call("InitTransactions", transactional_id=name, **more)).transaction


async def write(call, transaction, topic, *contents):
    return (
        await call("Publish", topic=topic, records=records(*contents), transaction=transaction)
    ).transaction


async def end(call, how, transaction):
    return (await call(f"{how}Transaction", transaction=transaction)).transaction


async def refusal(work):
    with pytest.raises(Refused) as raised:
        await work
    return raised.value.status, raised.value.reason


async def commits(kafka, group, topic, offset):
    await until(lambda: kafka.committed(group), lambda found: found == {(topic, 0): (offset, "")})


async def holds(ask, topic, *contents):
    await until(lambda: read_committed(ask, topic), lambda found: not found[1])
    assert await read_committed(ask, topic) == (list(contents), False)


async def test_repeated_calls_write_once_and_an_abort_hides_records_and_offsets(
    call, ask, kafka, new_topic, new_name
):
    topic, group = await new_topic(), new_name()
    transaction = await begin(call, new_name())
    for how, offset in (("Commit", 1), ("Abort", 2)):
        for value in (b"a", b"b"):
            await write(call, transaction, topic, value, how.encode())
            transaction = await write(call, transaction, topic, value, how.encode())
        offsets = [TopicPartitionOffset(topic=topic, offset=offset)]
        await call("SendOffsets", transaction=transaction, group_id=group, offsets=offsets)
        first, transaction = await end(call, how, transaction), await end(call, how, transaction)
        assert first == transaction
    stream = [pb.PublishStreamRequest(topic=topic, records=records(b"c"), transaction=transaction)]
    answer = await publish_stream(call.carrier, *stream, pb.PublishStreamRequest(records=records(b"d")))
    await end(call, "Commit", await write(call, answer.transaction, topic, b"e"))

    await holds(ask, topic, b"a", b"Commit", b"b", b"Commit", b"c", b"d", b"e")
    assert await kafka.committed(group) == {(topic, 0): (1, "")}


@pytest.mark.ci
async def test_a_repeated_publish_without_keys_finds_the_same_partitions(call, new_topic, new_name):
    topic, transaction, used = await new_topic(8), await begin(call, new_name()), set()
    for _ in range(8):
        first, again = [
            await call("Publish", topic=topic, records=records(b"v"), transaction=transaction) for _ in "12"
        ]
        assert first == again
        transaction, used = first.transaction, {*used, *first.partitions}
    assert len(used) > 1


async def test_wrong_calls_say_what_is_wrong(call, new_topic, new_name):
    topic, name = await new_topic(), new_name()
    old = await write(call, await begin(call, name), topic, b"old")
    current, offsets = await begin(call, name), [TopicPartitionOffset(topic=topic, offset=1)]
    invalid = "INVALID_ARGUMENT", "INVALID_REQUEST"

    def send_offsets(**more):
        return call("SendOffsets", **{"transaction": current, "group_id": "g", "offsets": offsets, **more})

    for work, expected in (
        (begin(call, ""), invalid),
        (begin(call, "x" * 1001), invalid),
        (begin(call, "x", timeout_ms=-1), ("INVALID_ARGUMENT", "INVALID_TRANSACTION_TIMEOUT")),
        (write(call, Transaction(), topic, b"v"), invalid),
        (write(call, Transaction(transactional_id=name, producer_epoch=40_000), topic, b"v"), invalid),
        (
            call("Publish", topic=topic, records=records(b"v"), transaction=current, producer_name="p"),
            invalid,
        ),
        (write(call, old, topic, b"v"), ("ABORTED", "INVALID_PRODUCER_EPOCH")),
        (end(call, "Commit", old), ("ABORTED", "PRODUCER_FENCED")),
        (end(call, "Abort", Transaction(transactional_id="?")), ("ABORTED", "INVALID_PRODUCER_ID_MAPPING")),
        (end(call, "Commit", current), ("FAILED_PRECONDITION", "INVALID_TXN_STATE")),
        (send_offsets(member_id="m"), invalid),
        (send_offsets(member_id="m", generation=3), ("ABORTED", "ILLEGAL_GENERATION")),
        (
            send_offsets(offsets=[TopicPartitionOffset(topic="none")]),
            ("NOT_FOUND", "UNKNOWN_TOPIC_OR_PARTITION"),
        ),
    ):
        assert await refusal(work) == expected


async def test_terminate_ends_only_an_open_transaction(call, ask, new_topic, new_name):
    topic, name = await new_topic(), new_name()
    for method in ("TerminateTransaction", "GetTransaction"):
        assert await refusal(call(method, transactional_id=name)) == (
            "NOT_FOUND",
            "TRANSACTIONAL_ID_NOT_FOUND",
        )
    transaction = await begin(call, name)
    assert (await refusal(call("TerminateTransaction", transactional_id=name)))[1] == "INVALID_TXN_STATE"
    transaction = await write(call, transaction, topic, b"v")
    await call(
        "SendOffsets", transaction=transaction, group_id=name, offsets=[TopicPartitionOffset(topic=topic)]
    )
    described = (await call("GetTransaction", transactional_id=name)).transaction
    assert [one.topic for one in described.partitions] == [topic] and described.has_offsets

    earlier = call("TerminateTransaction", transactional_id=name, start_time_ms=described.start_time_ms - 1)
    assert (await refusal(earlier))[1] == "INVALID_TXN_STATE"
    await call("TerminateTransaction", transactional_id=name, start_time_ms=described.start_time_ms)

    await holds(ask, topic)
    assert (await refusal(end(call, "Abort", transaction)))[1] == "PRODUCER_FENCED"


async def test_the_list_has_pages_and_a_filter(call, new_topic):
    for name in "cab":
        transaction = await begin(call, f"!{name}")
    await write(call, transaction, await new_topic(), b"v")
    first = await call("ListTransactions", page_size=2)
    second = await call("ListTransactions", page_size=1, page_token=first.next_page_token)
    assert [one.transactional_id for one in (*first.transactions, *second.transactions)] == ["!a", "!b", "!c"]
    ongoing = await call("ListTransactions", states=[txn_pb.TRANSACTION_STATE_ONGOING], page_size=1)
    assert ongoing.transactions[0].transactional_id == "!b" and not ongoing.errors


@pytest.mark.parametrize("topic", ["__consumer_offsets", "__transaction_state"])
async def test_internal_topics_are_not_listed_and_take_no_records(call, topic):
    assert topic not in [one.name for one in (await call("Metadata")).topics]
    assert topic not in [one.name for one in (await call("ListTopics", name_pattern="__.*")).topics]
    with pytest.raises(Refused, match=r"INVALID_ARGUMENT.*internal topic"):
        await call("Publish", topic=topic, records=records(b"v"))
    batch = log_pb.ProducePartition(topic=topic, record_batch=batch_of(values(b"v")))
    assert "internal topic" in (await call("Produce", partitions=[batch])).partitions[0].error.message
    assert "internal topic" in (await call("Metadata", topics=[topic])).topics[0].error.message


# -- reading


@pytest.mark.parametrize("credit", [1, 100])
async def test_a_stream_passes_markers_and_aborted_records_and_commits_behind_them(
    call, ask, kafka, open_wire, new_topic, new_name, credit
):
    topic, group = await new_topic(segment_ms=str(2**62), retention_ms="-1"), new_name()
    one, other = RawProducer(ask, V1, topic, retries=100), RawProducer(ask, V1, topic, retries=100)
    await one.init(), await other.init()
    await one.send(b"aborted"), await other.send(b"kept"), await one.abort()
    await one.send(b"again"), await one.commit(), await one.send(b"aborted"), await one.abort()
    await one.reach("CompleteAbort")
    await other.commit(), await one.send(b"aborted"), await one.abort(), await one.reach("CompleteAbort")
    await other.send(b"open")
    fetched = await call("Fetch", partitions=[log_pb.FetchPartition(topic=topic)])
    stable = fetched.partitions[0].last_stable_offset
    assert [it.producer_id for it in fetched.partitions[0].aborted_transactions] == [one.producer_id] * 3

    everything = await StreamReader.open(open_wire(), subscribe(topic, isolation_level=UNCOMMITTED))
    assert len(await everything.records(6)) == 6
    first = subscribe(topic, group=group, credit=credit, commit_interval_ms=100)
    reader = await StreamReader.open(open_wire(), first)
    await reader.until(lambda: reader.got)
    await reader.grant(1)
    got = await reader.records(2)
    assert [it.value for it in got] == [b"kept", b"again"] and reader.high_watermarks[
        topic, 0
    ] == stable == 10
    await reader.acknowledge((topic, 0, got[-1].offset))
    await reader.grant(1)
    await commits(kafka, group, topic, stable)
    await other.abort()
    await commits(kafka, group, topic, stable + 2)
    await reader.leave(), await everything.leave()
    assert not reader.got


async def test_markers_commit_no_record_that_is_not_acknowledged(call, kafka, open_wire, new_topic, new_name):
    topic, group = await new_topic(), new_name()
    await end(call, "Commit", await write(call, await begin(call, group), topic, b"a", b"b"))
    reader = await StreamReader.open(open_wire(), subscribe(topic, group=group))
    await reader.seek((topic, 0), at_offset(2))
    await reader.acknowledge((topic, 0, 0))
    await reader.next("records")
    await reader.leave()
    assert await kafka.committed(group) == {(topic, 0): (1, "")}


async def test_a_stream_waits_for_the_offsets_of_an_open_transaction(
    call, kafka, open_wire, new_topic, new_name
):
    topic, group = await new_topic(), new_name()
    await send(kafka, topic, 3)
    transaction, offsets = await begin(call, group), [TopicPartitionOffset(topic=topic, offset=2)]
    await call("SendOffsets", transaction=transaction, group_id=group, offsets=offsets)
    opening = asyncio.create_task(StreamReader.open(open_wire(), subscribe(topic, group=group)))
    await until(lambda: kafka.describe(group), lambda view: view.state == "Stable")
    await end(call, "Commit", transaction)
    assert (await opening).assigned == {(topic, 0): 2}
    await (await opening).leave()


# -- Transact


@pytest_asyncio.fixture(loop_scope="session")
async def pipeline(kafka, open_wire, new_topic, new_name):
    """Six records in `source`."""

    names = await new_topic(), await new_topic(), new_name()

    class Pipeline:
        source, sink, group = names

        async def open(self, **more):
            return await StreamReader.open(
                open_wire(), subscribe(self.source, group=self.group, exactly_once=True, **more)
            )

        async def transact(self, reader, first, last, *outputs, partition=0):
            done = pb.Input(topic=self.source, partition=partition, first_offset=first, last_offset=last)
            outputs = [pb.Output(topic=self.sink, records=records(b"%d-%d" % (first, last))), *outputs]
            await reader.wire.write(pb.ConsumeRequest(transact=pb.Transact(inputs=[done], outputs=outputs)))
            await reader.next("transacted")

    await send(kafka, Pipeline.source, 6)
    return Pipeline()


async def test_transact_writes_the_output_of_an_input_once(pipeline, ask, kafka):
    reader = await pipeline.open(instance_id="i")
    await reader.records(6)
    await pipeline.transact(reader, 0, 1)
    await pipeline.transact(reader, 0, 1)
    reader.wire.cancel()
    reader = await pipeline.open(instance_id="i")
    assert [one.offset for one in await reader.records(4)] == [2, 3, 4, 5]
    await pipeline.transact(reader, 0, 1)
    await pipeline.transact(reader, 2, 3)
    await reader.leave()
    await holds(ask, pipeline.sink, b"0-1", b"2-3")
    await commits(kafka, pipeline.group, pipeline.source, 4)


@pytest.mark.parametrize(
    ("first", "last", "partition", "output", "expected"),
    [
        (1, 3, 0, None, "ABORTED.*acknowledged up to offset 1"),
        (2, 6, 0, None, "ABORTED.*not delivered"),
        (2, 3, 1, None, "ABORTED.*does not have"),
        (3, 2, 0, None, "INVALID_ARGUMENT.*not a range"),
        (2, 3, 0, "missing", "NOT_FOUND.*topic missing"),
    ],
)
async def test_a_transact_that_fails_ends_the_stream_and_changes_nothing(
    pipeline, ask, kafka, first, last, partition, output, expected
):
    reader = await pipeline.open()
    await reader.records(6)
    await pipeline.transact(reader, 0, 1)
    outputs = [pb.Output(topic=output, records=records(b"v"))] if output else []
    with pytest.raises(Refused, match=expected):
        await pipeline.transact(reader, first, last, *outputs, partition=partition)
    await holds(ask, pipeline.sink, b"0-1")
    await commits(kafka, pipeline.group, pipeline.source, 2)


async def test_a_reader_that_does_not_know_of_its_successor_is_refused(pipeline, ask):
    zombie = await pipeline.open(instance_id="i", session_timeout_ms=60_000)
    await zombie.records(6)
    successor = await pipeline.open(instance_id="i")
    await successor.records(6)
    await pipeline.transact(successor, 0, 5)
    with pytest.raises(Refused, match=r"ABORTED FENCED_INSTANCE_ID"):
        await pipeline.transact(zombie, 0, 2)
    await successor.leave()
    await holds(ask, pipeline.sink, b"0-5")


async def test_a_reader_that_does_not_know_that_the_group_has_removed_it_is_refused(pipeline, ask):
    zombie = await pipeline.open(session_timeout_ms=60_000)
    await zombie.records(6)
    await ask("LEAVE_GROUP", 4, group_id=pipeline.group, members=[{"member_id": zombie.member_id}])
    with pytest.raises(Refused, match=r"ABORTED.*lost its partitions"):
        await pipeline.transact(zombie, 0, 2)
    await holds(ask, pipeline.sink)


async def test_the_next_stream_of_an_instance_ends_its_open_transaction(pipeline, call):
    left, offsets = (
        await begin(call, f"{pipeline.group}/i"),
        [TopicPartitionOffset(topic=pipeline.source, offset=3)],
    )
    await call("SendOffsets", transaction=left, group_id=pipeline.group, offsets=offsets)
    reader = await pipeline.open(instance_id="i")
    assert reader.assigned == {(pipeline.source, 0): 0}
    await reader.acknowledge((pipeline.source, 0, 0))
    assert "uses transact" in (await reader.ending()).message
