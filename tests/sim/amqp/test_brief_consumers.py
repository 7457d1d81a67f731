"""Consumers that come and go cost neither their neighbours nor Raft, and none counts once it is cancelled."""

import asyncio
from contextlib import contextmanager
from itertools import count

import pytest
from tests.sim.amqp.client import Closed
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

from odradek.node.groups.shard import GroupShard
from odradek.node.queues.members.spares import KEPT_S
from odradek.proto.kafka.messages.between_nodes import BatchedShareHeartbeatRequest

_NAMES = (f"brief-{number}" for number in count())
SETTINGS = {"odradek.coordinator.shards": 1, "group.share.max.size": 4}


@pytest.fixture(scope="module")
def stage():
    with listening(Stage(SETTINGS)) as started:
        yield started


@contextmanager
def three_voters(settings=()):
    settings = SETTINGS | {"default.replication.factor": 3} | dict(settings)
    with listening(Stage(settings, 3, has_controller=False)) as started:
        yield started


@pytest.fixture
def client(stage):
    return StagedClient(stage, pause_s=0)


@pytest.fixture
def queue(client):
    return client.declare(next(_NAMES)).queue


@pytest.fixture
def heartbeats(monkeypatch):
    """The ids of the members that have sent a heartbeat of their own."""
    member_ids = []
    heartbeat = GroupShard.share_heartbeat

    def noting(shard, command, *more):
        member_ids.append(command.member_id)
        return heartbeat(shard, command, *more)

    monkeypatch.setattr(GroupShard, "share_heartbeat", noting)
    return member_ids


def coordinator_of(stage):
    running = [node for node in stage.cluster.brokers if node.is_running]
    return next((node for node in running if node.broker.node.coordinators.shard("").is_leading), None)


def stored_members(stage, queue):
    """Look into the coordinator, because a request for the members would end the spares."""
    shard = coordinator_of(stage).broker.node.coordinators.shard("")
    return list(shard.machine(GroupShard).groups[f"amqp.{queue}"].members)


def leave_spare(stage, client, queue):
    for _ in range(2):
        client.cancel(client.consume(queue))
    assert len(stored_members(stage, queue)) == 1


def test_the_other_consumers_send_no_heartbeat_when_one_comes_or_goes(stage, client, queue, heartbeats):
    for _ in range(2):
        client.consume(queue)
    passing = StagedClient(stage, pause_s=0)
    passing.consume(queue)
    (group,) = stage.ask("SHARE_GROUP_DESCRIBE", group_ids=[f"amqp.{queue}"]).groups
    assert [one.assignment.topic_partitions[0].partitions for one in group.members] == [[0]] * 3
    passing.close()
    stage.wait(12)
    assert len(heartbeats) == 3
    assert client.declare(queue, passive=True).consumer_count == 2


def test_a_consumer_for_each_message_needs_no_join_and_no_leave(stage, client, queue, heartbeats):
    leave_spare(stage, client, queue)
    for number in range(3):
        stage.until(client.publish("", queue, b"%d" % number).done)
    members = stored_members(stage, queue)
    heartbeats.clear()
    for number in range(3):
        tag = client.consume(queue, prefetch=1)
        delivery = client.receive()
        client.cancel(tag)
        client.ack(delivery)
        assert delivery.body == b"%d" % number
    assert not heartbeats and stored_members(stage, queue) == members
    stage.wait(KEPT_S + 0.1)
    assert not stored_members(stage, queue)


def test_a_spare_is_not_counted_but_its_next_consumer_is(stage, client, queue):
    leave_spare(stage, client, queue)
    tag = client.consume(queue)
    stage.wait(2 * KEPT_S)
    assert client.declare(queue, passive=True).consumer_count == 1
    client.cancel(tag)
    assert client.declare(queue, passive=True).consumer_count == 0


def test_a_spare_is_not_counted_in_a_listing(stage, client, queue):
    leave_spare(stage, client, queue)
    assert stage.ask("READ_SHARE_GROUPS", 0, group_ids=[f"amqp.{queue}"]).members == [0]


def test_a_spare_does_not_keep_its_queue_in_use(stage, client, queue):
    leave_spare(stage, client, queue)
    client.call("Queue.Delete", queue=queue, if_unused=True)


def test_a_spare_keeps_no_exclusive_consumer_out_and_is_no_way_past_it(stage, client, queue):
    leave_spare(stage, client, queue)
    StagedClient(stage, pause_s=0).consume(queue, exclusive=True)
    with pytest.raises(Closed, match="in exclusive use"):
        client.consume(queue)


def test_a_spare_takes_no_place_in_a_full_group(stage, client, queue):
    leave_spare(stage, client, queue)
    other = StagedClient(stage, pause_s=0)
    for _ in range(4):
        other.consume(queue)
    with pytest.raises(Closed, match="which is the limit"):
        client.consume(queue)


def test_a_count_waits_for_a_spare_that_has_begun_to_leave(stage, client, queue, monkeypatch):
    leave_spare(stage, client, queue)
    router = stage.node.broker.node.router
    send = router.send

    async def delay_leaves(context, request, deadline, **options):
        if isinstance(request, BatchedShareHeartbeatRequest) and request.leaves:
            await asyncio.sleep(0.5)
        return await send(context, request, deadline, **options)

    monkeypatch.setattr(router, "send", delay_leaves)
    stage.wait(KEPT_S + 0.1)
    assert stored_members(stage, queue)
    assert client.declare(queue, passive=True).consumer_count == 0


def test_a_spare_does_not_put_off_the_expiry_of_its_queue(stage, client):
    queue = client.declare(next(_NAMES), {"x-expires": 300}).queue
    leave_spare(stage, client, queue)
    stage.wait(0.2)
    assert stage.node.broker.node.image.topic(f"amqp.{queue}")
    stage.wait(0.3)
    assert not stage.node.broker.node.image.topic(f"amqp.{queue}")


def test_an_auto_delete_queue_goes_with_the_cancel_of_a_brief_consumer(stage, client, queue):
    leave_spare(stage, client, queue)
    temporary = client.declare(next(_NAMES), auto_delete=True).queue
    client.cancel(client.consume(temporary))
    with pytest.raises(Closed, match="NOT_FOUND"):
        client.declare(temporary, passive=True)


@pytest.mark.ci
def test_a_cluster_with_voters_on_other_hosts_has_no_spares():
    with three_voters() as stage:
        client = StagedClient(stage, pause_s=0)
        client.declare("jobs")
        for _ in range(3):
            client.cancel(client.consume("jobs"))
            assert not stored_members(stage, "jobs")


@pytest.mark.ci
def test_the_coordinator_asks_another_process_for_its_spares():
    with three_voters() as stage:
        first, second = (node for node in stage.cluster.brokers if node is not coordinator_of(stage))
        first.broker.node.queues.spares.is_allowed = lambda: True
        client = StagedClient(stage, first, pause_s=0)
        client.declare("jobs")
        leave_spare(stage, client, "jobs")
        StagedClient(stage, second, pause_s=0).consume("jobs", exclusive=True)


@pytest.mark.ci
def test_the_next_coordinator_knows_the_consumers_that_joined_in_one_epoch(heartbeats):
    with three_voters() as stage:
        lost = coordinator_of(stage)
        client = StagedClient(stage, next(node for node in stage.cluster.brokers if node is not lost))
        client.declare("jobs")
        tags = [client.consume("jobs") for _ in range(3)]
        client.cancel(tags[0])
        lost.cut_power()
        stage.until(lambda: coordinator_of(stage))
        heartbeats.clear()
        stage.wait(60)
        assert len(stored_members(stage, "jobs")) == 2
        assert not heartbeats
