"""Clusters whose nodes have `controller.quorum.bootstrap.servers` and no voters."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

import pytest
from tests.sim.cluster import RAFT_PORT, Node
from tests.sim.edited_settings import ONE_REPLICA, EditedSettings
from tests.sim.operating import VOTERS
from tests.sim.setup_and_end import create_topics

AUTO_JOIN = {"controller.quorum.auto.join.enable": "true"}


class Bootstrapped(EditedSettings):
    def launch(self, node_id: int, *servers: int, **settings: str) -> Node:
        nodes = self.cluster.nodes
        listed = ",".join(f"{nodes[one - 1].machine.address}:{RAFT_PORT}" for one in servers)
        self.cluster.settings_of[node_id] = {
            VOTERS: "",
            "controller.quorum.bootstrap.servers": listed,
        } | settings
        nodes[node_id - 1].start()
        return nodes[node_id - 1]

    def until_members(self, voters: set[int], observers: set[int] = frozenset()) -> None:
        def is_so() -> bool:
            running = self.cluster.running()
            return all(node.is_started for node in running) and all(
                (group.membership.voters, group.membership.learners) == (voters, observers)
                for node in running
                for group in node.broker._quorum.groups
            )

        self.until(is_so, 30, f"the voters are {voters} and the observers {observers}")

    def cluster_ids(self) -> set[str]:
        return {node.broker._node.image.cluster_id for node in self.cluster.running()}


@pytest.fixture
def world() -> Iterator[Bootstrapped]:
    world = Bootstrapped()
    yield world
    world.scheduler.end()


def test_fresh_nodes_found_one_cluster_and_emptied_ones_no_second(world, caplog):
    first, second = (world.launch(node_id, 1, 2, 3) for node_id in (1, 2))
    world.run(5)
    assert world.cluster_ids() == {""} and "a new cluster needs all of them" in caplog.text
    third = world.launch(3, 1, 2, 3)
    world.until_members({1, 2, 3})
    (founded,) = world.cluster_ids()
    assert third.broker._node.image.features["kraft.version"] == 1

    third.kill()
    for node in (first, second):
        node.replace_disks()
        node.start()
    world.run(5)
    assert world.cluster_ids() == {""}
    third.start()
    world.until_members({1, 2, 3})
    assert world.cluster_ids() == {founded}


@pytest.mark.ci
def test_one_node_becomes_three_while_clients_work(world):
    world.invariants.replicas.min_insync = 1
    observer = world.launch(2, 1, 2, **ONE_REPLICA)  # it is there first, and must not found anything
    world.run(1)
    world.launch(1, 1, **ONE_REPLICA)
    world.until_members({1}, {2})
    world.finish("topics are created", partial(create_topics, world.partitions), 20)
    world.start_clients()
    world.launch(3, 2, **ONE_REPLICA, **AUTO_JOIN)
    world.until_members({1, 3}, {2})
    observer.kill()
    world.launch(2, 1, **ONE_REPLICA, **AUTO_JOIN)
    world.until_members({1, 2, 3})
    assert len(world.cluster_ids()) == 1


def test_a_node_finds_the_leader_that_came_while_it_was_away(world):
    first = world.launch(1, 1)
    away = world.launch(2, 1)
    world.until_members({1}, {2})
    away.kill()
    world.launch(3, 1, **AUTO_JOIN)
    world.until_members({1, 3}, {2})
    changes = first.broker._quorum.voter_changes
    world.until(lambda: not changes.is_busy, 10, "the change is complete")
    first.machine.loop.call_soon(changes.begin, frozenset({3}))
    world.until_members({3}, {1, 2})
    away.start()
    world.until_members({3}, {1, 2})
