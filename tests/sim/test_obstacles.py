"""A leader whose disk takes no records for now, or failed: another replica in sync leads soon."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

import pytest
from tests.sim.cluster import Node
from tests.sim.producing import Producer
from tests.sim.setup_and_end import create_topics
from tests.sim.world import World

from odradek.storage.disk.port import DiskError

TP = ("orders", 0)


@pytest.fixture
def world() -> Iterator[World]:
    """Three nodes, one partition, and a producer."""
    world = World(seed=1, size=3)
    for node in world.cluster.nodes:
        node.start()
    world.finish("topics are created", partial(create_topics, [TP]), 20)
    client = world.new_client("producer")
    producer = Producer(client, world.history, TP, world.cluster.nodes[0].clock.now_ms, pause_ms=150)
    world._spawn(client.loop, producer.run)
    world.run(2)
    yield world
    world.scheduler.end()


def leader(world: World) -> Node | None:
    """As the nodes know it that lead it."""
    for node in world.cluster.nodes:
        opened = node.broker and node.broker._node.replicas.get(*TP)
        if opened and opened.replica.is_leader:
            return node
    return None


def fill(node: Node) -> None:
    node.disk.health.is_full = True


def hang(node: Node) -> None:
    node.disk.health.sync_min_us = node.disk.health.sync_max_us = 10**12


def break_directory(node: Node) -> None:
    assert node.broker is not None
    opened = node.broker._node.replicas.get(*TP)
    assert opened is not None
    opened.log.log_dir.fail(DiskError(opened.log.log_dir.path, "the device is gone"))


@pytest.mark.ci
@pytest.mark.parametrize(
    ("spoil", "within_s"),
    [
        (fill, 1),
        pytest.param(hang, 7, marks=pytest.mark.ci),
        pytest.param(break_directory, 1, marks=pytest.mark.ci),
    ],
)
def test_another_replica_leads(world: World, spoil: Callable[[Node], None], within_s: float) -> None:
    before = leader(world)
    assert before is not None
    spoil(before)
    world.until(lambda: leader(world) not in (None, before), within_s, "another replica leads")
    acknowledged = world.verdict.counts["records acknowledged"]
    world.run(2)
    assert world.verdict.counts["records acknowledged"] > acknowledged
