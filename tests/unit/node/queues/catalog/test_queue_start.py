"""Where a queue begins, on a node in virtual time that has the topic `t`."""

import asyncio

import pytest
from tests.support.in_process.queue_worker import ACCEPT, Queue
from tests.support.in_process.stream_node import on_node

from odradek.common.slices import finish
from odradek.node.api.grpc.admin import topic_service
from odradek.node.api.grpc.refusal import StatusError
from odradek.node.coordinator.records import encode_entry, record_types, replay_entry
from odradek.node.groups.share.state import ShareStates
from odradek.node.queues.catalog.deletion import delete_queue
from odradek.proto.kafka.errors import ErrorCode as E
from odradek.proto.kafka.messages.offsets import OffsetCommitRequest
from odradek.v1.topic_service_pb2 import DeleteTopicRequest

RESET = "share.auto.offset.reset"


def states(node):
    return node.services.coordinators.read(ShareStates, "t")


async def skipped_and_ready(queue, **fields):
    return (await queue.ask("create", **fields)).skipped, (await queue.counts()).get("ready", 0)


async def included_without_a_start(node):
    """How many earlier messages the queue `t` gets, or None if its creator is asked for the start."""
    queue = Queue(node.services, "t")
    try:
        return (await queue.ask("create")).included
    except StatusError as refusal:
        assert "--from-start" in refusal.message and "--from-end" in refusal.message
    assert (await queue.ask("create", start="EDGE_EARLIEST")).included == 3
    return None


async def work(queue, **join):
    worker = await queue.worker(**join)
    await asyncio.sleep(6)
    await worker.settle(ACCEPT, *(one.id for one in worker.got))
    await worker.close()
    return worker.values


async def used_queue(node):
    queue = await Queue(node.services, "t").create(start="EDGE_EARLIEST")
    await node.write(0, b"finished")
    await work(queue)
    await node.write(0, b"waiting")
    return queue


@pytest.mark.ci
@pytest.mark.parametrize(
    ("name", "fields", "skipped"),
    [
        ("t", {}, 0),
        ("t", {"start": "EDGE_LATEST"}, 2),
        ("t", {"start_offsets": {1: 0}}, 2),
        ("t", {"configs": {RESET: "latest"}}, 2),
        ("q", {}, 2),
        ("q", {"configs": {RESET: "earliest"}}, 0),
    ],
)
@on_node
async def test_the_start_of_a_first_queue_whose_creation_is_repeated(node, name, fields, skipped):
    await node.write(0, b"a", b"b")
    queue, node.errors["AlterShareGroupOffsets"] = Queue(node.services, name), [E.UNKNOWN_SERVER_ERROR]
    with pytest.raises(StatusError):
        await queue.create(topic="t", **fields)
    assert await skipped_and_ready(queue, topic="t", **fields) == (skipped, 2 - skipped)


@on_node
async def test_a_queue_or_a_member_begins_where_the_deleted_queue_ended(node):
    queue = await used_queue(node)
    await delete_queue(queue.call(), "t")
    await node.write(0, b"between")
    assert await work(queue, topics=["t"]) == [b"between"]
    await delete_queue(queue.call(), "t")
    await node.write(1, b"later")
    assert await skipped_and_ready(queue, configs={RESET: "earliest"}) == (3, 1)
    await delete_queue(queue.call(), "t")
    assert await skipped_and_ready(queue, start="EDGE_EARLIEST") == (0, 4)


@on_node
async def test_without_its_leader_a_queue_ends_after_what_it_has_taken(node):
    queue = await used_queue(node)
    node.errors["ListOffsets"] = [E.REQUEST_TIMED_OUT]
    await delete_queue(queue.call(), "t")
    assert await work(await queue.create()) == [b"waiting"]


@on_node
async def test_after_a_deleted_queue_whose_end_is_not_known_the_client_must_choose(node):
    queue = await used_queue(node)
    await delete_queue(queue.call(), "t")
    states(node).ends.clear()
    with pytest.raises(StatusError, match="--from-start"):
        await queue.create()
    assert await skipped_and_ready(queue, start="EDGE_LATEST") == (2, 0)


@on_node
async def test_an_end_is_in_snapshots_and_goes_with_its_topic(node):
    queue = await used_queue(node)
    await delete_queue(queue.call(), "t")
    data, restored = encode_entry(()) + b"".join(states(node).snapshot()), ShareStates()
    finish(replay_entry(data, record_types(ShareStates.RECORD_TYPES), restored.apply))
    assert [one.offsets for one in restored.ends["t"].values()] == [[2, 0]]
    await topic_service.delete_topic(node.call(), DeleteTopicRequest(name="t"))
    await node.create("t", 1)
    await node.write(0, b"new")
    assert await skipped_and_ready(queue) == (0, 1) and not states(node).ends


@pytest.mark.parametrize(("topic", "expected"), [("t", None), ("other", 3)])
@on_node
async def test_the_client_must_choose_if_a_consumer_group_has_read_the_topic(node, topic, expected):
    await node.create("other", 1)
    await node.write(0, b"a", b"b", b"unread")
    asked = OffsetCommitRequest(group_id="g")
    partitions = [asked.OffsetCommitRequestPartition(partition_index=0, committed_offset=2)]
    topic_id = node.services.image.topic(topic).topic_id
    asked.topics = [asked.OffsetCommitRequestTopic(name=topic, topic_id=topic_id, partitions=partitions)]
    await node.call().send(asked)
    assert await included_without_a_start(node) == expected


@pytest.mark.parametrize(("has_worked", "expected"), [(False, 3), (True, None)])
@on_node
async def test_the_client_must_choose_if_another_queue_has_taken_messages(node, has_worked, expected):
    other = await Queue(node.services).create(topic="t")
    await other.publish(b"later", topic="t", partition=0, delay_ms=600_000)
    await node.write(0, b"now")
    if has_worked:
        await work(other)
    await node.write(0, b"unread")
    assert await included_without_a_start(node) == expected
