"""Each way in which a native queue discards a message is counted under its reason, on a node in virtual time."""

import asyncio

import pytest
from tests.support.in_process.queue_worker import ACCEPT, REJECT, RELEASE, Queue
from tests.support.in_process.stream_node import on_node

from odradek.node.api.grpc.queues.queue_service import cancel_message, drop_message
from odradek.node.queues.admin.resets import unload_at_leaders
from odradek.proto.discards import DiscardReason, totals_by_label
from odradek.proto.kafka.messages.share import AlterShareGroupOffsetsRequest
from odradek.proto.kafka.messages.topics import DeleteRecordsRequest
from odradek.v1 import queue_service_pb2 as pb


async def queue_with(node, count, **fields):
    queue = await Queue(node.services).create(partition_count=1, **fields)
    await queue.publish(*[b"v"] * count)
    return queue


async def take_ahead(queue):
    """Finish the first message. The leader has then opened some of the others."""
    worker = await queue.worker(credit=1)
    await worker.settle(ACCEPT, (await worker.message(1)).id)
    await worker.close()


@pytest.mark.parametrize("dead_letter_topic", ["", "dlq.q"])
@on_node
async def test_only_a_queue_without_dead_letters_discards_what_dies(node, dead_letter_topic):
    queue = await queue_with(node, 4, dead_letter_topic=dead_letter_topic, max_deliveries=1)
    await queue.publish(b"late", b"late", b"late", delay_ms=1_000, ttl_ms=1)
    worker = await queue.worker(credit=4)
    await worker.message(4)
    await worker.settle(ACCEPT, 1)
    await worker.settle(REJECT, 2, reason="no such user")
    await worker.settle(RELEASE, 3, 4)
    await worker.close()
    await asyncio.sleep(2.5)  # between two rounds of the upkeep, whose expiry a count does not wait for
    by_reason = {"rejected": 1, "delivery_limit": 2, "expired": 3}
    assert await queue.discards() == ({} if dead_letter_topic else by_reason)


@on_node
async def test_a_purge_a_cancellation_and_a_drop_count_as_purged(node):
    queue = await queue_with(node, 3_000)
    worker = await queue.worker(credit=3)
    await worker.message(3)
    await worker.settle(REJECT, 1, 2, 3)
    await worker.close()
    await asyncio.sleep(1)
    for number, offset in enumerate([4, 2_999], start=1):  # an open one and an untaken one
        await cancel_message(queue.call(), pb.CancelMessageRequest(queue="q", message_id=f"q/0@{offset}"))
        assert await queue.discards() == {"purged": number}
    await drop_message(queue.call(), pb.DropMessageRequest(queue="q", message_id="q/0@1"))
    assert await queue.discards() == {"purged": 3}
    await queue.ask("purge")
    assert await queue.discards() == {"purged": 2_998}
    await queue.ask("purge", states=[pb.MESSAGE_STATE_DEAD])
    assert await queue.discards() == {"purged": 3_000}


@on_node
async def test_deleted_records_count_as_trimmed_whether_they_are_open_or_untaken(node):
    queue = await queue_with(node, 3_000)
    await take_ahead(queue)
    request = DeleteRecordsRequest(timeout_ms=1_000)
    partition = request.DeleteRecordsPartition(offset=2_900)
    request.topics = [request.DeleteRecordsTopic(name="q", partitions=[partition])]
    await queue.call().send(request)
    assert await queue.discards() == {"trimmed": 2_899}


@pytest.mark.ci
@pytest.mark.parametrize(("offset", "skipped"), [(0, 0), (10, 9), (2_900, 2_899)])
@on_node
async def test_what_a_reset_skips_counts_as_purged_once(node, offset, skipped):
    queue = await queue_with(node, 3_000)
    await take_ahead(queue)
    request = AlterShareGroupOffsetsRequest(group_id="q")
    partition = request.AlterShareGroupOffsetsRequestPartition(start_offset=offset)
    request.topics = [request.AlterShareGroupOffsetsRequestTopic(topic_name="q", partitions=[partition])]
    assert not (await queue.call().send(request)).error_code
    for _ in range(2):
        assert await queue.discards() == ({"purged": skipped} if skipped else {})
        await unload_at_leaders(node.services.router, "q", [(node.services.image.topic("q"), 0)])


def test_totals_leave_out_zeros_and_the_reasons_of_a_later_release():
    later = [0] * len(DiscardReason) + [7]
    assert totals_by_label([[], [1, 0, 2], [3], later]) == {"rejected": 4, "expired": 2}
