"""A queue whose topic or dead-letter topic is deleted and created again, on a node in virtual time."""

import asyncio

import pytest
from tests.support.in_process.queue_worker import REJECT, Queue
from tests.support.in_process.stream_node import on_node

from odradek.node.api.grpc.admin import topic_service
from odradek.node.controller.configs.configs import AlterConfigOp, ConfigAlteration
from odradek.node.metadata.awaited_topics import has_awaited_topics
from odradek.node.metadata.image import ResourceType
from odradek.node.queues.catalog.deletion import delete_queue
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.classic_group import DeleteGroupsRequest
from odradek.testing import Broker
from odradek.v1.topic_service_pb2 import DeleteTopicRequest


async def delete(node, *names):
    for name in names:
        await topic_service.delete_topic(node.call(), DeleteTopicRequest(name=name))


def configs(node, name):
    assert node.services.image.topic(name)
    return dict(node.services.image.config(ResourceType.TOPIC, name))


@pytest.mark.ci
@pytest.mark.parametrize("way", ["publish", "topic", "queue"])
@on_node
async def test_all_queues_get_the_new_topic_from_its_start_with_delays_and_bindings(node, way):
    bound = await Queue(node.services).create(topic="t", bindings=["a"])
    other = await Queue(node.services, "with:colon").create(topic="t", dead_letter_topic="")
    for _ in range(2):
        await delete(node, "t")
        if way != "publish":
            await (node.create("t", 3) if way == "topic" else bound.create())
        await bound.publish(b"unmatched", topic="t", route="b")
        await bound.publish(b"now", topic="t", route="a")
        await bound.publish(b"later", topic="t", route="a", delay_ms=3_600_000)
        assert await bound.counts() == {"ready": 1, "delayed": 1}
        assert await other.counts() == {"ready": 2, "delayed": 1}
        assert not has_awaited_topics(node.services.image)


@on_node
async def test_a_worker_waits_for_the_topic_and_skips_nothing_if_it_is_faster_than_the_controller(node):
    queue = await Queue(node.services).create(topic="t")
    await delete(node, "t")
    worker = await queue.worker(credit=0)
    node.errors["AlterShareGroupOffsets"] = [ErrorCode.UNKNOWN_SERVER_ERROR] * 40
    await queue.publish(b"first", topic="t")
    worker.send(credit=5)
    await worker.message(1)
    assert has_awaited_topics(node.services.image)
    await asyncio.sleep(25)
    assert worker.values == [b"first"] and not has_awaited_topics(node.services.image)


@on_node
async def test_dead_letters_reach_their_new_topic(node):
    queue = await Queue(node.services).create(topic_configs={"retention.ms": "-1"})
    before = configs(node, "dlq.q")
    await delete(node, "dlq.q")
    await queue.publish(b"bad")
    worker = await queue.worker()
    await worker.settle(REJECT, (await worker.message(1)).id)
    await node.create("dlq.q", 1)
    await asyncio.sleep(30)
    assert await queue.counts() == {"dead": 1} and configs(node, "dlq.q") == before


@on_node
async def test_a_queue_cannot_claim_a_topic_that_took_no_dead_letters(node):
    await node.create("dlq.other", 1)
    await Queue(node.services).create()
    change = AlterConfigOp("errors.deadletterqueue.topic.name", 0, "dlq.other")
    await node.services.controller.incremental_alter_configs(
        [ConfigAlteration(ResourceType.GROUP, "q", [change])]
    )
    await delete(node, "dlq.other")
    await node.create("dlq.other", 1)
    assert configs(node, "dlq.other") == {}


@pytest.mark.parametrize("asked", [{"cleanup.policy": "compact"}, {"odradek.queue.enable": "false"}])
@on_node
async def test_a_topic_is_created_as_asked_and_the_queue_waits_on(node, asked):
    await Queue(node.services).create(topic="t")
    for given, expected in ((asked, asked), ({}, {"odradek.queue.enable": "true"})):
        await delete(node, "t")
        await node.create("t", 1, given.items())
        assert configs(node, "t") == expected


@pytest.mark.parametrize("leaves_configs", [False, True])
@on_node
async def test_the_topics_of_a_deleted_queue_come_back_plain(node, leaves_configs):
    await Queue(node.services).create()
    await delete(node, "q", "dlq.q")
    await (
        node.call().send(DeleteGroupsRequest(groups_names=["q"], deletes_queues=True))
        if leaves_configs
        else delete_queue(node.call(), "q")
    )
    for name in ("q", "dlq.q"):
        await node.create(name, 1)
        assert configs(node, name) == {}
    assert leaves_configs or not has_awaited_topics(node.services.image)


async def test_a_delayed_message_of_the_python_producer_brings_the_topic_back():
    async with Broker() as broker, broker.producer() as producer, broker.admin() as admin:
        await admin.create_queue("q")
        await admin.delete_topic("q")
        await producer.publish("q", b"later", delay=3600)
        assert (await admin.describe_queue("q")).counts.delayed == 1
