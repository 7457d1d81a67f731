"""The flag `redelivered` in virtual time: exact after planned events, and never missing after a crash."""

import asyncio

import pytest
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

from odradek.node.queues.leader import handover, request_batcher
from odradek.proto.kafka.messages.between_nodes import UpdateShareStatesRequest

SETTINGS = {"default.replication.factor": 3, "broker.session.timeout.ms": 3000}
QUORUM = {"x-queue-type": "quorum", "x-delivery-limit": 1}
HELD = 10
ci = pytest.mark.ci
long = pytest.mark.long


def three_nodes():
    return listening(Stage(SETTINGS, 3, has_controller=False))


def fill(stage, queue, count, arguments=QUORUM, properties=lambda number: {}):
    """Publish the numbers below `count`. Node 2 leads the queue. Node 1 is its coordinator."""
    publisher = StagedClient(stage, pause_s=0)
    publisher.declare(queue, arguments)
    publisher.declare_exchange("later", "x-delayed-message", arguments={"x-delayed-type": "direct"})
    publisher.bind(queue, "later", queue)
    if len(stage.cluster.brokers) > 1:
        stage.reassign(f"amqp.{queue}", 2, 3, 1)

    async def publish_all():
        for number in range(count):
            confirm = publisher._client.publish("later", queue, b"%d" % number, **properties(number))
        return await confirm

    assert publisher._run(publish_all())
    publisher.close()


def hold(stage, node, queue, count=HELD):
    """Return a consumer, and the deliveries that it has just got. Their locks are not stored yet."""
    consumer = StagedClient(stage, node, pause_s=0)
    consumer.consume(queue, prefetch=count)
    return consumer, [consumer.receive() for _ in range(count)]


def drain(stage, node, queue, count):
    """Receive so many messages, and return the bodies of the flagged ones."""
    consumer = StagedClient(stage, node)
    consumer.consume(queue, no_ack=True)
    stage.until(lambda: len(consumer.deliveries) >= count)
    stage.wait(0.1)
    deliveries = list(consumer.deliveries)
    consumer.close()
    assert len(bodies(deliveries)) == len(deliveries) == count
    for one in deliveries:
        assert one.is_redelivered or "x-delivery-count" not in one.properties.get("headers", {})
    return bodies(one for one in deliveries if one.is_redelivered)


def bodies(deliveries):
    return {one.body for one in deliveries}


def mixed(number):
    """Two priorities, and every third message is delayed a little."""
    return {"priority": 9 * (number % 2), "headers": {"x-delay": 1 + number % 7} if number % 3 == 0 else {}}


def restart(stage, node):
    stage.stop(node)
    stage.start(node)


@ci
@pytest.mark.parametrize(
    "node_id",
    [
        pytest.param(1, id="coordinator", marks=ci),
        pytest.param(2, id="leader"),
        pytest.param(3, id="follower", marks=long),
    ],
)
def test_a_restart_flags_only_what_the_consumers_of_that_node_held(node_id):
    with three_nodes() as stage:
        fill(stage, "jobs", 90, properties=mixed)
        consumers = {node.node_id: hold(stage, node, "jobs") for node in stage.cluster.brokers}
        stage.stop(stage.cluster.brokers[node_id - 1])
        _, returned = consumers.pop(node_id)
        flagged = drain(stage, stage.cluster.brokers[node_id % 3], "jobs", 90 - 2 * HELD)
        assert flagged == bodies(returned)


@pytest.mark.parametrize(
    "replicas",
    [
        pytest.param((3, 2, 1), id="election", marks=ci),
        pytest.param((1, 3), id="move", marks=long),
        pytest.param((2, 1), id="same leader", marks=long),
    ],
)
def test_a_busy_consumer_gets_each_message_once_and_unflagged_while_the_replicas_change(replicas):
    with three_nodes() as stage:
        fill(stage, "jobs", 300)
        consumer, received = StagedClient(stage, stage.cluster.brokers[2], pause_s=0), []

        def work(delivery):
            received.append(delivery)
            stage.client.loop.call_later(0.02, consumer._client.ack, delivery)

        consumer._client.on_delivery = work
        consumer.consume("jobs", prefetch=4)
        stage.reassign("amqp.jobs", *replicas)
        assert len(received) < 300
        stage.until(lambda: len(received) == 300)
        assert [(int(one.body), one.is_redelivered) for one in received] == [(at, False) for at in range(300)]


@ci
def test_a_message_that_is_on_its_way_during_an_election_comes_once_and_unflagged():
    with listening(Stage(SETTINGS, 3)) as stage:
        fill(stage, "jobs", 1)
        stage.reassign("amqp.jobs", 2, 1)
        _, leader, far = stage.cluster.brokers
        consumer = StagedClient(stage, far)
        consumer.consume("jobs")
        consumer.ack(consumer.receive())
        stage.cluster.network.cut(leader.machine, far.machine)
        StagedClient(stage, pause_s=0.1).publish("", "jobs", b"late")
        stage.reassign("amqp.jobs", 1, 2)
        assert not consumer.deliveries
        stage.cluster.network.mend()
        stage.wait(6)
        assert [(one.body, one.is_redelivered) for one in consumer.deliveries] == [(b"late", False)]


@ci
@pytest.mark.parametrize("write_s", [0.6, 60])
def test_a_stop_waits_for_a_long_line_of_last_writes_only_while_it_moves(monkeypatch, write_s):
    monkeypatch.setattr(request_batcher, "_IN_FLIGHT_MAX", 1)
    monkeypatch.setattr(handover, "REQUEST_SIZE_MAX", 0)
    monkeypatch.setattr(handover, "_ASKS_MAX", 1)
    queues = [f"jobs-{number}" for number in range(6)]
    with three_nodes() as stage:
        for queue in queues:
            fill(stage, queue, 2)
            hold(stage, stage.node, queue, 1)
        leader = stage.cluster.brokers[1]
        router = leader.broker.node.router
        send = router.send

        async def write_slowly(context, request, deadline, **options):
            if isinstance(request, UpdateShareStatesRequest):
                await asyncio.sleep(write_s)
            return await send(context, request, deadline, **options)

        monkeypatch.setattr(router, "send", write_slowly)
        began_ms = stage.now_ms()
        stage.stop(leader)
        assert stage.now_ms() - began_ms < 5000
        flagged = {b"1"} if write_s == 60 else set()
        assert [drain(stage, stage.node, queue, 1) for queue in queues] == [flagged] * len(queues)


@pytest.mark.parametrize("brokers", [1, pytest.param(3, marks=long)])
def test_a_restart_of_each_node_flags_only_what_was_held(brokers):
    with three_nodes() if brokers == 3 else listening(Stage()) as stage:
        fill(stage, "jobs", 60)
        _, held = hold(stage, stage.other, "jobs")
        for node in stage.cluster.brokers:
            restart(stage, node)
        assert drain(stage, stage.node, "jobs", 60) == bodies(held)


@pytest.mark.parametrize(
    "properties", [pytest.param(lambda number: {}, id="plain", marks=ci), pytest.param(mixed, id="mixed")]
)
def test_a_crash_flags_all_that_was_held_and_little_else(properties):
    with listening(Stage()) as stage:
        fill(stage, "jobs", 600, properties=properties)
        stage.wait(0.1)
        _, held = hold(stage, stage.node, "jobs")
        stage.node.cut_power()
        stage.start(stage.node)
        restart(stage, stage.node)  # the flags outlast a leader that has had no consumer
        flagged = drain(stage, stage.node, "jobs", 600)
        assert bodies(held) <= flagged
        assert len(flagged) < 150


def test_a_crash_right_after_a_burst_flags_all_of_it():
    with listening(Stage()) as stage:
        fill(stage, "jobs", 100)
        _, held = hold(stage, stage.node, "jobs", 100)
        stage.node.cut_power()
        stage.start(stage.node)
        assert drain(stage, stage.node, "jobs", 100) == bodies(held)


@ci
def test_a_crash_does_not_flag_the_messages_that_are_not_due():
    with listening(Stage()) as stage:
        fill(
            stage, "jobs", 2 * HELD, properties=lambda number: {"headers": {"x-delay": 20_000 * (number % 2)}}
        )
        _, held = hold(stage, stage.node, "jobs")
        stage.node.kill()
        stage.start(stage.node)
        assert drain(stage, stage.node, "jobs", 2 * HELD) == bodies(held)


def test_what_the_consumers_of_a_deleted_alias_held_is_flagged():
    with listening(Stage()) as stage:
        stage.create("native", {"odradek.queue.enable": "true"})
        start = [{"topic_name": "native", "partitions": [{"start_offset": 0}]}]
        assert not stage.ask("ALTER_SHARE_GROUP_OFFSETS", group_id="native", topics=start).error_code
        stage.write("native", b"held")
        stage.write("native", b"waiting")
        owner = StagedClient(stage)
        for alias in "old", "new":
            owner.declare(alias, {"x-odradek-queue": "native"})
        hold(stage, stage.node, "old", 1)
        owner.delete("old")
        assert drain(stage, stage.node, "new", 2) == {b"held"}
