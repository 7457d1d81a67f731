"""Clusters whose settings people edit: listeners for clients alone, another listener among brokers, more voters."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

import pytest
from tests.sim.edited_settings import HOST_PORT, ONE_REPLICA, EditedSettings
from tests.sim.operating import AMONG_BROKERS, VOTERS, voters_setting, with_two_listeners
from tests.sim.setup_and_end import check_end, create_topics


@pytest.fixture
def world() -> Iterator[EditedSettings]:
    world = EditedSettings()
    yield world
    world.scheduler.end()


def test_nodes_that_advertise_what_only_clients_reach_serve_them(world: EditedSettings) -> None:
    """Metadata, topics with one replica, groups and offsets work."""
    for node in world.cluster.nodes:
        advertised = f"PLAINTEXT://{node.machine.address}:{HOST_PORT}"
        world.cluster.settings_of[node.node_id] = {"advertised.listeners": advertised, **ONE_REPLICA}
    world.invariants.replicas.min_insync = 1
    world.start()
    world.finish("topics are created", partial(create_topics, world.partitions), 20)
    world.start_clients()
    assert all(node.is_started for node in world.cluster.nodes)


@pytest.mark.long
def test_the_listener_among_brokers_is_changed_node_by_node(world: EditedSettings) -> None:
    for node in world.cluster.nodes:
        world.cluster.settings_of[node.node_id] = with_two_listeners(node)
    world.start()
    world.finish("topics are created", partial(create_topics, world.partitions), 20)
    for node in world.cluster.nodes:
        node.stop()
        world.until(lambda node=node: not node.is_running, 20, "the node stops")  # type: ignore[misc]
        world.cluster.settings_of[node.node_id][AMONG_BROKERS] = "INTERNAL"
        node.start()
        world.until_started()
        world.finish("all replicas are in sync", partial(check_end, world), 20)


@pytest.mark.ci
def test_one_node_becomes_three_while_clients_work(world: EditedSettings) -> None:
    first, *others = world.cluster.nodes
    settings_of = world.cluster.settings_of
    settings_of |= {node.node_id: dict(ONE_REPLICA) for node in world.cluster.nodes}
    settings_of[1][VOTERS] = voters_setting([first])
    world.invariants.replicas.min_insync = 1
    first.start()
    world.until(lambda: first.is_started, 20, "one node serves")
    world.finish("topics are created", partial(create_topics, world.partitions), 20)
    world.start_clients()
    del settings_of[1][VOTERS]
    for node in others:
        node.start()
    for _ in range(2):  # the second time in the middle of the change
        first.kill()
        first.start()
        world.until_started()
    world.until(world.operator.is_carried_out, 20, "three nodes vote")
    first.kill()
    world.until(lambda: any(node.is_controller() for node in others), 20, "the new voters elect a controller")
    first.start()
    world.read_back()
