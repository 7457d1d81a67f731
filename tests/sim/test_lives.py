"""What a broker and the controller tell each other about the broker's life, where their settings or disks differ."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

import pytest
from tests.sim.client import Client
from tests.sim.cluster import Node
from tests.sim.producing import Producer
from tests.sim.setup_and_end import create_topics
from tests.sim.world import World

from odradek.node.partition.replica import Replica
from odradek.node.quorum import quorum as quorum_module
from odradek.proto.kafka.messages.produce import ProduceRequest, ProduceResponse
from odradek.proto.kafka.record_batch import Record, build_batch

SESSION = "broker.session.timeout.ms"


@pytest.fixture
def world() -> Iterator[World]:
    """Three nodes, each of which is to lead one of three partitions."""
    world = World(seed=1, size=3)
    world.partitions[:] = [("orders", index) for index in range(3)]
    yield world
    world.scheduler.end()


def begin(world: World) -> None:
    for node in world.cluster.nodes:
        node.start()
    world.finish("topics are created", partial(create_topics, world.partitions), 20)
    world.until(lambda: all(led(world, node) for node in world.cluster.nodes), 20, "every node leads")


def led(world: World, node: Node) -> list[tuple[str, int]]:
    """What the node leads as far as it knows."""
    if node.broker is None:
        return []
    opened = node.broker._node.replicas.opened().values()
    return [(each.topic, each.index) for each in opened if each.replica.is_leader]


def make_controller(world: World, node: Node) -> None:
    while not node.is_controller():
        assert node.broker is not None and world.scheduler.now_us < 60_000_000, f"{node} is not elected"
        node.broker._quorum._host._groups[quorum_module.METADATA_GROUP].claim_leadership()
        world.run(1)


def isolate(world: World, node: Node) -> None:
    """From the other nodes, not from clients."""
    for other in world.cluster.nodes:
        if other is not node:
            world.network.cut(node.machine, other.machine)
            world.network.cut(other.machine, node.machine)


def relax_flushes(world: World) -> None:
    """Records are acknowledged before they are synced. The checks of every turn are for topics that sync first."""
    for node in world.cluster.nodes:
        world.cluster.settings_of[node.node_id] = {"log.flush.interval.messages": "1000000"}
    world.scheduler.on_turn = lambda loop: None
    world.history.on_acked = lambda *_: None


def replica(node: Node, tp: tuple[str, int]) -> Replica:
    assert node.broker is not None
    opened = node.broker._node.replicas.get(*tp)
    assert opened is not None, f"{node} has not opened {tp}"
    return opened.replica


def produce_for(world: World, seconds: float, tp: tuple[str, int]) -> None:
    client = world.new_client("producer")
    producer = Producer(client, world.history, tp, world.cluster.nodes[0].clock.now_ms, pause_ms=30)
    world._spawn(client.loop, producer.run)
    world.run(seconds)
    producer.stop()
    world.run(3)


def is_acknowledged(world: World, node: Node, tp: tuple[str, int]) -> bool:
    """Whether the node takes a record with acks=1."""
    errors: list[int] = []

    async def produce(client: Client) -> None:
        records = build_batch([Record(0, node.clock.now_ms(), None, b"who has this?")])
        data = ProduceRequest.PartitionProduceData(index=tp[1], records=records)
        topic = ProduceRequest.TopicProduceData(name=tp[0], partition_data=[data])
        request = ProduceRequest(acks=1, timeout_ms=1_000, topic_data=[topic])
        answer = await client.ask(node.address, request, 11, ProduceResponse)
        errors.append(answer.responses[0].partition_responses[0].error_code)

    world.finish("a record is answered", produce, 5)
    return errors == [0]


@pytest.mark.ci
@pytest.mark.parametrize("is_controller", [False, True])
def test_one_leader_acknowledges_while_sessions_have_different_lengths(
    world: World, is_controller: bool
) -> None:
    """The leader has the longest session. Also where it was the active controller: then another one, which would wait
    for a shorter time, has to replace both."""
    leader, *others = world.cluster.nodes
    world.cluster.settings_of[leader.node_id] = {SESSION: "9000"}
    begin(world)
    make_controller(world, leader if is_controller else others[0])
    world.run(1)
    tp = led(world, leader)[0]
    assert is_acknowledged(world, leader, tp)
    isolate(world, leader)
    while not any(tp in led(world, other) for other in others):
        assert world.scheduler.now_us < 60_000_000, "the partition stays without a leader that is reached"
        world.run(0.1)
    assert not is_acknowledged(world, leader, tp)


@pytest.mark.long
def test_heartbeats_may_be_rarer_than_the_session_of_another_node_allows(world: World) -> None:
    rare, *others = world.cluster.nodes
    world.cluster.settings_of[rare.node_id] = {SESSION: "12000", "broker.heartbeat.interval.ms": "3500"}
    begin(world)
    make_controller(world, others[0])
    world.run(10)
    tp = led(world, others[0])[0]
    before = replica(others[0], tp).isr, led(world, rare)
    world.run(20)
    assert (replica(others[0], tp).isr, led(world, rare)) == before
    assert len(before[0]) == 3 and before[1]


@pytest.mark.ci
def test_after_a_power_cut_a_replica_that_has_the_records_leads(world: World) -> None:
    """Two replicas are in sync. One loses power, the other is only killed, and comes back last."""
    relax_flushes(world)
    begin(world)
    first, second, third = world.cluster.nodes
    tp = led(world, first)[0]
    second.kill()
    produce_for(world, 4, tp)
    acknowledged = replica(first, tp).high_watermark
    assert set(replica(first, tp).isr) == {1, 3} and acknowledged > 0
    third.kill()
    first.cut_power()
    first.start()
    second.start()
    world.run(10)
    assert not any(tp in led(world, node) for node in (first, second))
    third.start()
    world.until(lambda: bool(led(world, third)), 20, "the partition is led again")
    world.run(10)
    assert min(replica(node, tp).log_end_offset for node in world.cluster.nodes) >= acknowledged


@pytest.mark.parametrize("has_power", [False, True])
@pytest.mark.long
def test_all_nodes_go_down_at_once_and_serve_again(world: World, has_power: bool) -> None:
    """Nothing is lost where they were killed: each keeps its place in the ISRs."""
    relax_flushes(world)
    begin(world)
    tp = world.partitions[0]
    produce_for(world, 3, tp)
    acknowledged = max(replica(node, tp).high_watermark for node in world.cluster.nodes)
    for node in world.cluster.nodes:
        if has_power:
            node.kill()
        else:
            node.cut_power()
    *back, last = world.cluster.nodes
    for node in back:
        node.start()
    if has_power:
        world.until(lambda: any(tp in led(world, node) for node in back), 20, "two of three nodes lead")
    else:
        world.run(5)
    last.start()
    world.run(10)
    leader = next(node for node in world.cluster.nodes if tp in led(world, node))
    assert is_acknowledged(world, leader, tp)
    assert not has_power or replica(leader, tp).log_end_offset > acknowledged
