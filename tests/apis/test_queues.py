"""Receive streams in a cluster with separate roles: nodes 1 to 3 are controllers, and 4 to 6 brokers."""

import asyncio

import grpc.aio
import pytest
import pytest_asyncio
from tests.support.in_process.cluster import LONG_TIMEOUTS, Cluster
from tests.support.in_process.queue_worker import ACCEPT, Queue
from tests.support.waiting import until

from odradek.node.api.grpc.admin import topic_service
from odradek.node.metadata.image import ResourceType
from odradek.proto.kafka.messages.configs import IncrementalAlterConfigsRequest
from odradek.v1 import queue_service_pb2 as pb
from odradek.v1.queue_service_pb2_grpc import QueueServiceStub

SETTINGS = LONG_TIMEOUTS | {"odradek.coordinator.shards": "1", "auto.leader.rebalance.enable": "false"}
OF_NODE_5 = {"odradek.grpc.listener": "127.0.0.1:0", "controlled.shutdown.enable": "true"}


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def cluster():
    async with Cluster(*["controller"] * 3, *["broker"] * 3) as cluster:
        await asyncio.gather(
            cluster.start([1, 2, 3], SETTINGS),
            cluster.start([4, 6], SETTINGS),
            cluster.start([5], SETTINGS | OF_NODE_5),
        )
        await cluster.coordinator()
        await until(lambda: all(len(one.node.image.live_brokers) == 3 for one in cluster.members.values()))
        yield cluster
        await cluster.stop(4, 6)


async def queue_on(cluster, name, *replicas):
    """A queue as node 4 sees it, with a partition for each list of replicas."""
    queue = Queue(cluster.members[4].node, name)
    asked = topic_service.pb.CreateTopicRequest(
        name=name, assignments=[{"node_ids": one} for one in replicas]
    )
    await topic_service.create_topic(queue.call(), asked)
    return await queue.create()


@pytest.mark.ci
async def test_a_credit_of_1_gets_each_leaders_messages_at_once_and_in_turn(cluster):
    queue = await queue_on(cluster, "turns", [4], [5], [6])
    worker = await queue.worker(credit=1)
    for number, partition in enumerate([2, 1, 0, 1, 2], 1):
        await queue.publish(b"one", partition=partition)
        assert (await worker.message(number)).partition == partition
        assert await worker.settle(ACCEPT, number) == [""]
    await queue.publish(b"held")
    await worker.message(6)
    for partition in range(3):
        await queue.publish(*[b"backlog"] * 6, partition=partition)
    for number in range(6, 24):
        assert await queue.counts() == {"in_progress": 1, "ready": 24 - number}
        await worker.settle(ACCEPT, number)
        await worker.message(number + 1)
    assert {one.partition for one in worker.got[6:12]} == {0, 1, 2}
    assert {one.deliveries for one in worker.got} == {1} and await worker.close() is None


@pytest.mark.ci
async def test_the_controller_keeps_a_config_from_a_default_and_drops_it_with_its_queue(cluster):
    queue, member = await queue_on(cluster, "brief", [4]), cluster.members[4]
    asked = IncrementalAlterConfigsRequest()
    default = asked.AlterableConfig(name="share.isolation.level", value="read_uncommitted", only_missing=True)
    asked.resources = [
        asked.AlterConfigsResource(resource_type=ResourceType.GROUP, resource_name="brief", configs=[default])
    ]
    assert not (await queue.call().send(asked)).responses[0].error_code
    assert (await queue.ask("describe")).queue.configs["share.isolation.level"] == "read_committed"
    await queue.ask("delete", queue="brief")
    await until(lambda: not member.node.image.config(ResourceType.GROUP, "brief"))


@pytest.mark.ci
async def test_streams_when_a_broker_and_then_the_coordinator_stop(cluster):
    moves, stays = await queue_on(cluster, "moves", [5, 6]), await queue_on(cluster, "stays", [6])
    await moves.publish(b"done", b"held")
    await stays.publish(b"released")
    worker = await moves.worker(credit=2)
    await worker.message(2)
    assert await worker.settle(ACCEPT, 1) == [""]
    async with grpc.aio.insecure_channel(cluster.members[5].server.grpc_address) as channel:
        stream = QueueServiceStub(channel).Receive()
        await stream.write(pb.ReceiveRequest(join={"queue": "stays"}, credit=1))
        assert (await stream.read()).joined.topics == ["stays"] and (await stream.read()).deliveries
        await cluster.stop(5)
        with pytest.raises(grpc.aio.AioRpcError, match="this node is shutting down"):
            await stream.read()
    assert await stays.counts() == {"ready": 1} and not (await stays.ask("describe")).queue.workers
    await cluster.stop(await cluster.coordinator())
    assert await worker.settle(ACCEPT, 2) == [""]
    await moves.publish(b"later")
    assert (await worker.message(3)).value == b"later" and await worker.close() is None
