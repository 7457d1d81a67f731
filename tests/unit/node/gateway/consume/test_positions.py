"""Where a Consume stream starts after an offset reset, and when its group stores that offset."""

from asyncio import gather, sleep

import pytest
from tests.support.clients.kafka_messages import build
from tests.support.in_process.stream_node import Client, on_node, settle

from odradek.node.gateway.consume.progress import ConsumeProgress
from odradek.node.metadata.image import RESTORE_ID
from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode as E
from odradek.proto.kafka.messages.configs import IncrementalAlterConfigsRequest
from odradek.proto.kafka.messages.offsets import OffsetCommitRequest, OffsetFetchRequest
from odradek.proto.kafka.messages.topics import (
    CreatePartitionsRequest,
    DeleteRecordsRequest,
)
from odradek.v1 import record_service_pb2 as pb
from odradek.v1.record_pb2 import Record

AT_END = {"group_id": "g", "offset_reset": pb.OFFSET_RESET_LATEST}


async def ask(node, kind, **fields):
    router = node.services.router
    response = await router.send(router.own, build(kind, fields), after(5))
    await settle()
    return response


async def commit(node, offset, **fields):
    """Commit an offset of partition 0 from outside the group, and return the error code."""
    topics = [{"name": "t", "partitions": [{"committed_offset": offset}]}]
    request = build(OffsetCommitRequest, {"group_id": "g", "topics": topics, **fields})
    response = await node.services.router.attempt(node.services.router.own, request, after(5), version=9)
    return response.topics[0].partitions[0].error_code


async def stored(node, topic="t"):
    """The group's offset in partition 0."""
    topics = [{"name": topic, "partition_indexes": [0]}]
    request = build(OffsetFetchRequest, {"groups": [{"group_id": "g", "topics": topics}]})
    response = await node.services.router.send(node.services.router.own, request, after(5), version=9)
    return response.groups[0].topics[0].partitions[0].committed_offset


async def delete_before(node, offset):
    topics = [{"name": "t", "partitions": [{"offset": offset}]}]
    await ask(node, DeleteRecordsRequest, topics=topics, timeout_ms=5000)


async def prepare(node, offset):
    """Partition 0 gets the offsets 5 to 9, and the group gets `offset`."""
    await node.write(0, *[b"v"] * 10)
    await delete_before(node, 5)
    topics = [{"name": "t", "partitions": [{"committed_offset": offset}]}]
    request = build(OffsetCommitRequest, {"group_id": "g", "topics": topics})
    await node.services.router.send(node.services.router.own, request, after(5), version=9)


async def assign(node, **fields):
    client = Client(node)
    await client.send(assign={"partitions": [{"topic": "t"}], **fields}, credit=100)
    return client


@on_node
async def test_a_start_at_the_end_is_stored_before_it_is_announced(node):
    await node.write(0, b"old")
    async with node.holding("OffsetCommit"):
        client = await node.subscribe(**AT_END)
        await node.write(0, b"new")
        assert client.responses == []
    assert (await stored(node), client.offsets()) == (1, [1])


@pytest.mark.parametrize("error", [E.NOT_COORDINATOR, E.REQUEST_TIMED_OUT])
@on_node
async def test_a_start_is_kept_until_the_group_can_store_it(node, error):
    node.errors["OffsetCommit"] = [error] * 5
    client = await node.subscribe(**AT_END)
    await node.write(0, b"new")
    assert client.offsets() == []
    await sleep(1)
    assert (await stored(node), client.offsets()) == (0, [0])


@on_node
async def test_a_stream_that_may_not_commit_reads_anyway(node, caplog):
    await node.subscribe(group_id="g")
    client = await assign(node, **AT_END)
    await node.write(0, b"new")
    assert (await stored(node), client.offsets()) == (-1, [0])
    assert "group g does not store where a stream starts to read: UNKNOWN_MEMBER_ID" in caplog.messages


@pytest.mark.parametrize(
    ("fields", "offset", "chosen", "move"),
    [
        (AT_END, 3, 5, "skips"),
        (AT_END, 99, 10, "goes back"),
        ({"group_id": "g"}, 99, 5, "goes back"),
        ({"group_id": "g", "exactly_once": True}, 99, 5, "goes back"),
    ],
)
@on_node
async def test_a_reset_replaces_an_offset_that_is_out_of_range(node, caplog, fields, offset, chosen, move):
    await prepare(node, offset)
    client = await node.subscribe(**fields)
    await sleep(1)
    assert client.events("reset") == [pb.Reset(topic="t", offset=chosen)] and await stored(node) == chosen
    assert (
        f"partition 0 of topic t has no offset {offset}: group g {move} to offset {chosen}" in caplog.messages
    )


@pytest.mark.parametrize(("offset", "chosen"), [(3, 5), (99, 10)])
@on_node
async def test_a_late_commit_or_acknowledgement_does_not_undo_a_reset(node, offset, chosen):
    await prepare(node, offset)
    client = await node.subscribe(**AT_END)
    await client.commit(offset)
    await client.acknowledge(offset - 1)
    await client.ending(None)
    assert await stored(node) == chosen


@on_node
async def test_a_reset_in_the_middle_of_a_stream_is_stored(node):
    await prepare(node, 5)
    client = await node.subscribe(credit=1, **AT_END)
    await delete_before(node, 8)
    await client.send(credit=10)
    assert (await stored(node), client.offsets()) == (8, [5, 8, 9])


@on_node
async def test_a_reset_leaves_a_valid_offset_of_the_group(node):
    await prepare(node, 7)
    client = await node.subscribe(**AT_END)
    await client.seek(offset=0)
    assert client.events("reset") == [pb.Reset(topic="t", offset=5)] and await stored(node) == 7


@on_node
async def test_a_partition_that_is_younger_than_the_stream_is_read_from_its_start(node):
    await node.write(0, b"old")
    client = await node.subscribe(["t", "u"], **AT_END)
    async with node.holding("JoinGroup"):
        grown = {"name": "t", "count": 3, "assignments": [{"broker_ids": [node.services.controller.node_id]}]}
        await ask(node, CreatePartitionsRequest, topics=[grown], timeout_ms=5000)
        await node.create("u", 1)
        await node.write(2, b"added")
        await node.publish(Record(value=b"created"), topic="u")
    await sleep(1)
    assert [one.value for one in client.records(0) + client.records(2)] == [b"created", b"added"]


@pytest.mark.parametrize("protocol", [pb.GROUP_PROTOCOL_CLASSIC, pb.GROUP_PROTOCOL_CONSUMER])
@on_node
async def test_a_new_topic_is_read_from_its_start_although_the_stream_broke_before_its_assignment(
    node, protocol
):
    options = {**AT_END, "group_protocol": protocol}
    client = await node.subscribe(["u"], **options)
    async with node.holding("JoinGroup"), node.holding("ConsumerGroupHeartbeat"):
        await node.create("u", 1)
        await node.publish(Record(value=b"first"), topic="u")
        client.task.cancel()
        await settle()
    assert not client.records()
    await sleep(60)
    client = await node.subscribe(["u"], **options)
    await sleep(1)
    assert [one.value for one in client.records()] == [b"first"]


@on_node
async def test_the_start_of_a_new_partition_replaces_no_offset(node):
    errors = await gather(commit(node, 7), commit(node, 0, is_start=True))
    assert errors == [E.NONE, E.COORDINATOR_LOAD_IN_PROGRESS]
    await commit(node, 0, is_start=True)
    assert await stored(node) == 7


@on_node
async def test_a_start_that_is_not_needed_waits_for_no_other_commit(node):
    await commit(node, 7)
    assert await gather(commit(node, 8), commit(node, 0, is_start=True)) == [E.NONE, E.NONE]


@on_node
async def test_a_start_in_the_name_of_a_member_is_checked_like_any_commit(node):
    await node.subscribe(group_id="g", group_protocol=pb.GROUP_PROTOCOL_CLASSIC)
    assert await commit(node, 0, is_start=True, member_id="unknown") == E.UNKNOWN_MEMBER_ID


@on_node
async def test_a_start_that_another_member_stores_meanwhile_is_followed(node):
    await node.write(0, b"first")
    async with node.holding("ListOffsets"):
        client = await node.subscribe(**AT_END)
        await commit(node, 0, is_start=True)
    assert client.offsets() == [0]


@pytest.mark.parametrize("topics", [["u"], ["t", "u"]])
@on_node
async def test_what_is_created_while_a_group_is_down_is_read_from_its_start(node, topics):
    await node.write(0, b"old")
    await (await node.subscribe(topics, **AT_END)).ending(None)
    await sleep(60)
    await node.create("u", 1)
    await node.publish(Record(value=b"created"), topic="u")
    client = await node.subscribe(topics, **AT_END)
    await sleep(1)
    assert [one.value for one in client.records()] == [b"created"]
    request = build(OffsetFetchRequest, {"groups": [{"group_id": "g", "topics": None}]})
    (group,) = (
        await node.services.router.send(node.services.router.own, request, after(5), version=9)
    ).groups
    assert sorted(topic.name for topic in group.topics) == topics


@on_node
async def test_a_first_start_is_stored_before_any_member_gets_a_partition(node):
    await node.write(0, b"old")
    async with node.holding("JoinGroup"), node.holding("ConsumerGroupHeartbeat"):
        client = await node.subscribe(**AT_END)
        await node.write(0, b"new")
    await sleep(1)
    assert client.offsets() == [1]


@on_node
async def test_a_topic_that_is_restored_during_the_stream_is_read_from_its_end(node):
    client = await node.subscribe(["u"], **AT_END)
    await node.create("u", 1, [(RESTORE_ID, "x")])
    await sleep(1)
    async with node.holding("JoinGroup"):
        deletion = {"name": RESTORE_ID, "config_operation": 1}
        opened = {"resource_type": 2, "resource_name": "u", "configs": [deletion]}
        await ask(node, IncrementalAlterConfigsRequest, resources=[opened])
        await node.publish(Record(value=b"restored"), topic="u")
    await sleep(1)
    await node.publish(Record(value=b"new"), topic="u")
    await sleep(1)
    assert [one.value for one in client.records()] == [b"new"]


def test_an_offset_after_a_transaction_marker_is_not_taken_for_a_truncated_one():
    progress = ConsumeProgress("t", 0, out_of_range=99, chosen=5, delivered=10, position=11)
    assert [progress.past_reset(offset) for offset in (10, 11, 12)] == [10, 11, 5]
