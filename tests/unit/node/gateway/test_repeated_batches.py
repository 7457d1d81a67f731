"""A request with a used producer name and sequence is confirmed only if its records are the stored ones."""

import asyncio

import pytest
from tests.support.in_process.stream_node import on_node

from odradek.node.api.grpc.records import transaction_service
from odradek.node.api.grpc.refusal import StatusError
from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.topics import DeleteRecordsRequest
from odradek.v1.record_pb2 import Header, Record
from odradek.v1.transaction_service_pb2 import InitTransactionsRequest

NOW_MS = 1_700_000_000_000
FIRST = Record(partition=0, key=b"k", value=b"first")
FIELDS = {"partition": 0, "key": b"k", "value": b"", "headers": [Header(key="ü", value=b"1")]}
SECOND = Record(**FIELDS, timestamp_ms=NOW_MS)
OTHERS = [
    {"key": b"other"},
    {"key": None},
    {"value": b"other"},
    {"value": None},
    {"headers": []},
    {"headers": [Header(key="ü", value=b"2")]},
    {"headers": [Header(key="u", value=b"1")]},
    {"timestamp_ms": NOW_MS + 1},
]
OTHER_RECORDS = "OUT_OF_ORDER_SEQUENCE_NUMBER: other records are stored with this sequence"


@on_node
async def test_any_difference_in_any_record_is_refused(node):
    await node.publish(FIRST, SECOND, producer_name="me")
    for change in OTHERS:
        other = Record(**({"timestamp_ms": NOW_MS} | FIELDS | change))
        with pytest.raises(StatusError, match=f"{OTHER_RECORDS}.* choose a new producer_name"):
            await node.publish(FIRST, other, producer_name="me")
    assert (await node.publish(FIRST, producer_name="me", sequence=2)).offsets == [2]


@pytest.mark.parametrize(
    "config",
    [
        ("retention.ms", "-1"),
        ("compression.type", "gzip"),
        ("message.timestamp.type", "LogAppendTime"),
        ("odradek.queue.enable", "true"),
    ],
    ids=lambda config: config[0],
)
@on_node
async def test_a_retry_is_recognised_although_the_nodes_have_changed_its_batch(node, config):
    await node.create("changed", 1, [config])
    records = [FIRST, SECOND, Record(timestamp_ms=NOW_MS - 60_000)]
    if config[0] == "odradek.queue.enable":
        records.append(Record(delay_ms=500))
    first = await node.publish(*records, topic="changed", producer_name="me")
    await asyncio.sleep(2)  # so the retry's default timestamp is another
    assert await node.publish(*records, topic="changed", producer_name="me") == first


@on_node
async def test_nothing_is_confirmed_while_the_stored_batch_cannot_be_read(node):
    await node.publish(FIRST, producer_name="me")
    node.errors["Fetch"] = [ConnectionError(), ErrorCode.NOT_LEADER_OR_FOLLOWER]
    assert (await node.publish(FIRST, producer_name="me")).offsets == [0]
    node.errors["Fetch"] = [ErrorCode.NOT_LEADER_OR_FOLLOWER] * 100
    with pytest.raises(StatusError, match="REQUEST_TIMED_OUT"):
        await node.publish(SECOND, producer_name="me", timeout_s=1)


@on_node
async def test_deleted_records_cannot_be_compared(node):
    async def delete_before(offset):
        partition = DeleteRecordsRequest.DeleteRecordsPartition(partition_index=0, offset=offset)
        topic = DeleteRecordsRequest.DeleteRecordsTopic(name="t", partitions=[partition])
        router = node.services.router
        await router.send(router.own, DeleteRecordsRequest(topics=[topic], timeout_ms=1000), after(5))

    await node.publish(FIRST, SECOND, producer_name="me")
    await delete_before(1)
    assert (await node.publish(FIRST, SECOND, producer_name="me")).offsets == [0, 1]
    await delete_before(2)
    with pytest.raises(StatusError, match=r"OUT_OF_ORDER_SEQUENCE_NUMBER: .* cannot tell"):
        await node.publish(FIRST, SECOND, producer_name="me")


@pytest.mark.parametrize("keys", [[b"k"], [b"k", b"kept"]], ids=["all", "some"])
@on_node
async def test_compacted_records_cannot_be_compared(node, keys):
    configs = [("cleanup.policy", "compact"), ("segment.ms", "1000"), ("min.cleanable.dirty.ratio", "0")]
    await node.create("compacted", 1, configs)
    records = [Record(key=key, value=b"v") for key in keys]
    await node.publish(*records, topic="compacted", producer_name="me")
    for _ in range(3):
        await node.publish(Record(key=b"k", value=b"newer"), topic="compacted")
        await asyncio.sleep(20)
    with pytest.raises(StatusError, match=r"OUT_OF_ORDER_SEQUENCE_NUMBER: .* cannot tell"):
        await node.publish(*records, topic="compacted", producer_name="me")


@on_node
async def test_an_outdated_transaction_value_drops_no_record(node):
    request = InitTransactionsRequest(transactional_id="me")
    transaction = (await transaction_service.init_transactions(node.call(), request)).transaction
    first = await node.publish(FIRST, transaction=transaction)
    assert await node.publish(FIRST, transaction=transaction) == first
    with pytest.raises(StatusError, match=f"{OTHER_RECORDS}.* the transaction of the last response"):
        await node.publish(SECOND, transaction=transaction)


@on_node
async def test_a_request_without_a_name_reads_nothing_back(node):
    node.errors["Produce"] = [("done", ConnectionError())]
    assert (await node.publish(FIRST)).offsets == [0]
    assert not node.sent["Fetch"]
