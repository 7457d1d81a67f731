"""Voters are lost at the worst moments: right after a cluster's first start, and right before a shutdown."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import pytest
from tests.sim import cluster
from tests.sim.setup_and_end import create_topics
from tests.sim.world import World

from odradek.node.server.server import Server


def started(seed: int, shards: int) -> World:
    world = World(seed=seed, size=3)
    nodes = world.cluster.nodes
    for node in nodes:
        world.cluster.settings_of[node.node_id]["odradek.coordinator.shards"] = str(shards)
        node.start()
    world.until(lambda: all(node.is_started for node in nodes), 20, "all nodes are ready")
    return world


@pytest.mark.ci
@pytest.mark.parametrize("seed", [4, 6])
def test_a_new_cluster_may_lose_a_node_as_soon_as_all_are_ready(seed: int) -> None:
    world = started(seed, shards=8)
    victim, *others = world.cluster.nodes
    victim.kill()
    world.until(
        lambda: all(any(node.groups[number].is_leader for node in others) for number in range(9)),
        10,
        "every Raft group has a leader",
    )
    world.run(0.1)  # the new active controller has tasks that have not begun
    world.scheduler.end()


@pytest.mark.ci
@pytest.mark.parametrize(
    "lose", [cluster.Node.kill, pytest.param(cluster.Node.cut_power, marks=pytest.mark.ci)]
)
def test_a_survivor_that_was_stopped_at_once_leads_after_force_voters(
    lose: Callable[[cluster.Node], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    world = started(seed=1, shards=1)
    world.finish("topics are created", partial(create_topics, [("orders", index) for index in range(3)]), 20)
    world.run(1)
    *lost, survivor = sorted(world.cluster.nodes, key=cluster.Node.is_controller)
    for node in lost:
        lose(node)
    survivor.stop()
    world.until(lambda: not survivor.is_running, 20, "the survivor stops")
    alone = f"{survivor.node_id}@{survivor.machine.address}:{cluster.RAFT_PORT}"
    world.cluster.settings_of[survivor.node_id]["controller.quorum.voters"] = alone
    monkeypatch.setattr(cluster, "Server", partial(Server, force_voters=True))
    monkeypatch.setattr(world.verdict, "violate", lambda *_: None)  # a forced start breaks Raft's invariants
    survivor.start()
    world.run(15)
    assert survivor.broker is not None
    partitions = survivor.broker._node.image.topics_by_name["orders"].partitions
    assert [one.leader for one in partitions] == [survivor.node_id] * 3
    world.scheduler.end()
