"""Exclusive consumers on three nodes, in virtual time: one runs, and the next one follows when it has ended."""

from itertools import count

import pytest
from tests.sim.amqp.client import Closed
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    BatchedShareHeartbeatRequest,
    BatchedShareHeartbeatResponse,
)
from odradek.proto.kafka.messages.share import ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse

SETTINGS = {
    "default.replication.factor": 3,
    "broker.session.timeout.ms": 3000,
    "group.share.min.heartbeat.interval.ms": 1000,
    "group.share.heartbeat.interval.ms": 1000,
    "group.share.min.session.timeout.ms": 6000,
    "group.share.session.timeout.ms": 6000,
}
_numbers = count()


@pytest.fixture(scope="module")
def stage():
    """Each test leaves the cluster whole."""
    with listening(Stage(SETTINGS, 3, has_controller=False)) as stage:
        yield stage


def new_queue(stage, arguments=None, **flags):
    name = f"queue-{next(_numbers)}"
    client = StagedClient(stage)
    client.declare(name, arguments, **flags)
    client.close()
    return name


def winners(stage, queue, nodes, exclusive=(True, True, True)):
    """Start a consumer at each node at one moment. Return the admitted ones, and whether each is exclusive."""
    clients = [StagedClient(stage, node) for node in nodes]
    calls = [
        client.begin("Basic.Consume", queue=queue, consumer_tag="tag", exclusive=is_exclusive)
        for client, is_exclusive in zip(clients, exclusive)
    ]
    stage.until(lambda: all(call.done() for call in calls))
    assert {call.exception().code for call in calls if call.exception()} <= {403}
    return {client: flag for client, flag, call in zip(clients, exclusive, calls) if not call.exception()}


def coordinator_and_others(stage, queue):
    (found,) = stage.ask("FIND_COORDINATOR", coordinator_keys=[f"amqp.{queue}"]).coordinators
    return sorted(stage.cluster.brokers, key=lambda node: node.node_id != found.node_id)


def publish(stage, node, queue):
    publisher = StagedClient(stage, node)
    stage.until(publisher.publish("", queue, b"task").done)
    publisher.close()


@pytest.mark.parametrize(
    ("numbers", "end"), [((0, 1, 2), "cancel"), ((1, 1, 1), "close"), ((0, 1, 2), "abort")]
)
def test_one_wins_and_the_next_one_as_soon_as_it_has_ended(stage, numbers, end):
    queue = new_queue(stage)
    nodes = [stage.cluster.brokers[number] for number in numbers]
    (first,) = winners(stage, queue, nodes)
    assert not winners(stage, queue, nodes, (True, False, False))
    if end == "cancel":
        first.cancel("tag")
    else:
        getattr(first, end)()
    (second,) = winners(stage, queue, nodes)
    second.close()


def test_a_second_one_on_the_same_connection_is_refused(stage):
    queue = new_queue(stage)
    client = StagedClient(stage)
    client.consume(queue, exclusive=True)
    with pytest.raises(Closed, match="in exclusive use"):
        client.consume(queue, exclusive=True)


@pytest.mark.ci
@pytest.mark.parametrize("exclusive", [(True, False, False), (False, False, True)])
def test_either_the_exclusive_one_or_the_plain_ones_run(stage, exclusive):
    admitted = winners(stage, new_queue(stage), stage.cluster.brokers, exclusive)
    assert list(admitted.values()) in ([True], [False, False])
    for client in admitted:
        client.close()


@pytest.mark.ci
def test_those_that_are_refused_leave_the_winner_and_its_auto_delete_queue_alone(stage):
    queue = new_queue(stage, auto_delete=True)
    (winner,) = winners(stage, queue, stage.cluster.brokers)
    assert winner.declare(queue, passive=True).consumer_count == 1
    publish(stage, stage.node, queue)
    assert winner.receive().body == b"task"
    winner.close()


@pytest.mark.ci
def test_two_aliases_of_a_queue_have_one_exclusive_consumer(stage):
    stage.create("native", {"odradek.queue.enable": "true"})
    start = [{"topic_name": "native", "partitions": [{"start_offset": 0}]}]
    assert not stage.ask("ALTER_SHARE_GROUP_OFFSETS", group_id="native", topics=start).error_code
    one, other = (new_queue(stage, {"x-odradek-queue": "native"}) for _ in range(2))
    (winner,) = winners(stage, one, stage.cluster.brokers)
    assert not winners(stage, other, stage.cluster.brokers)
    winner.close()


@pytest.mark.ci
def test_a_join_that_is_repeated_at_the_next_coordinator_does_not_lose_to_itself(stage):
    queue = new_queue(stage)
    coordinator, near, far = coordinator_and_others(stage, queue)
    client = StagedClient(stage, near)
    stage.cluster.network.cut(coordinator.machine, near.machine)  # the join is stored, and its answer is lost
    joining = client.begin("Basic.Consume", queue=queue, exclusive=True)
    stage.wait(0.1)
    coordinator.cut_power()
    stage.cluster.network.mend()
    stage.until(joining.done)
    assert joining.result().consumer_tag
    assert not winners(stage, queue, [near, far])
    client.close()
    stage.start(coordinator)
    stage.can_connect("")  # the stage's own client notices that its connection is broken


@pytest.mark.ci
def test_one_whose_node_is_fenced_gets_no_more_when_the_next_one_has_won(stage):
    queue = new_queue(stage)
    nodes = coordinator_and_others(stage, queue)
    (controller,) = [node for node in nodes if node.broker.node.controller.is_active]
    leader, lost = [node for node in nodes if node is not controller]
    stage.reassign(f"amqp.{queue}", leader.node_id)
    (old,) = winners(stage, queue, [lost])
    stage.cluster.network.cut(lost.machine, controller.machine)  # it still reaches the queue's leader
    stage.cluster.network.cut(controller.machine, lost.machine)
    stage.until(lambda: leader.broker.node.image.brokers[lost.node_id].fenced)
    (new,) = winners(stage, queue, [leader])
    for _ in range(2):
        publish(stage, leader, queue)
    assert not old.closed
    assert (len(old.deliveries), len(new.deliveries)) == (0, 2)
    stage.cluster.network.mend()
    stage.until(lambda: old.closed)
    assert not old.is_cancelled, "clients do not bring a cancelled consumer back when they reconnect"
    new.close()
    stage.wait(2)


@pytest.mark.ci
def test_one_whose_heartbeats_do_not_arrive_stops_before_another_begins(stage, monkeypatch):
    queue = new_queue(stage)
    coordinator, silent, _ = coordinator_and_others(stage, queue)
    (old,) = winners(stage, queue, [silent])
    router = silent.broker.node.router
    send = router.send

    async def drop_heartbeats(context, request, deadline, **options):
        if isinstance(request, BatchedShareHeartbeatRequest):
            return BatchedShareHeartbeatResponse(error_code=ErrorCode.COORDINATOR_NOT_AVAILABLE)
        if isinstance(request, ShareGroupHeartbeatRequest):
            return ShareGroupHeartbeatResponse(error_code=ErrorCode.COORDINATOR_NOT_AVAILABLE)
        return await send(context, request, deadline, **options)

    with monkeypatch.context() as patch:
        patch.setattr(router, "send", drop_heartbeats)
        stage.wait(6.5)
        (new,) = winners(stage, queue, [coordinator])
        for _ in range(3):
            publish(stage, coordinator, queue)
        assert (len(old.deliveries), len(new.deliveries)) == (0, 3)
    stage.until(lambda: old.is_cancelled)
    new.close()


@pytest.mark.ci
def test_a_leave_that_fails_is_repeated_so_that_the_next_one_need_not_wait_for_the_session(
    stage, monkeypatch
):
    queue = new_queue(stage)
    (old,) = winners(stage, queue, [stage.node])
    router = stage.node.broker.node.router
    send = router.send

    async def drop_leaves(context, request, deadline, **options):
        if isinstance(request, BatchedShareHeartbeatRequest) and request.leaves:
            return BatchedShareHeartbeatResponse(error_code=ErrorCode.COORDINATOR_NOT_AVAILABLE)
        return await send(context, request, deadline, **options)

    with monkeypatch.context() as patch:
        patch.setattr(router, "send", drop_leaves)
        old.cancel("tag")
        assert not winners(stage, queue, [stage.other])
    stage.wait(1)
    (new,) = winners(stage, queue, [stage.other])
    old.close()
    new.close()
