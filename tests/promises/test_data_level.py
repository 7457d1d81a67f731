"""A cluster with a low data level rises to the lowest one at its start, unless a node of an earlier release answers."""

import asyncio

import pytest
from tests.support.in_process.cluster import BOTH, LONG_TIMEOUTS, Cluster
from tests.support.waiting import until

from odradek.node.config import ConfigError
from odradek.node.controller import controller, features
from odradek.node.controller.features import FeatureRange
from odradek.node.controller.operations import ControllerError
from odradek.node.controller.topics.topics import NewTopic
from odradek.node.metadata.data_levels import DATA_VERSION, LOWEST_LEVEL
from odradek.node.server import data_level, server

SETTINGS = LONG_TIMEOUTS | {"odradek.coordinator.shards": 1}
LOW_LEVEL = 4


@pytest.fixture
def earlier(monkeypatch):
    """The highest level of each node that acts as an earlier release: it runs at a low level, and says so."""
    highest = {}
    ask_features = data_level.ask_features

    async def reach_unless_earlier(node):
        if node.node_id not in highest:
            await data_level.reach_lowest_level(node)

    async def ask_as_earlier(router, node_id):
        answer = await ask_features(router, node_id)
        return {DATA_VERSION: FeatureRange(0, highest[node_id])} if node_id in highest else answer

    monkeypatch.setattr(features, "BOOTSTRAP_LEVELS", {DATA_VERSION: LOW_LEVEL})
    monkeypatch.setattr(server, "reach_lowest_level", reach_unless_earlier)
    monkeypatch.setattr(data_level, "ask_features", ask_as_earlier)
    return highest


@pytest.mark.parametrize(
    "roles", [[BOTH] * 3, pytest.param([*["controller"] * 3, "broker", "broker"], marks=pytest.mark.ci)]
)
async def test_the_level_rises_after_a_full_stop_although_nodes_are_dead(earlier, monkeypatch, roles):
    monkeypatch.setattr(data_level, "_POLL_WAIT_S", 0.2)
    async with Cluster(*roles, settings=SETTINGS) as cluster:
        earlier |= dict.fromkeys(cluster.roles, 22)
        await cluster.start(cluster.roles, {})
        await cluster.stop(*cluster.roles)
        earlier.clear()
        await cluster.start(cluster.roles.keys() - {3, 5}, {"broker.session.timeout.ms": 3000})
        assert {node.image.data_level for node in cluster.nodes.values()} == {LOWEST_LEVEL}
        await cluster.coordinator()


@pytest.mark.parametrize("role", ["broker", "controller"])
@pytest.mark.parametrize(
    ("highest", "says"),
    [
        (22, "a release before 0.6.0 runs on node 1, .* stop all nodes"),
        (
            23,
            "has level 4, and its active controller, node 1, runs release 0.6.0. .* cluster features upgrade",
        ),
    ],
    ids=["0.5.0", "0.6.0"],
)
async def test_a_node_beside_an_earlier_release_is_refused_and_can_go_back(
    earlier, monkeypatch, role, highest, says
):
    monkeypatch.setattr(controller, "LOWEST_LEVEL", 0)
    async with Cluster(BOTH if role == "broker" else role, "broker", settings=SETTINGS) as cluster:
        earlier[1] = highest
        await cluster.launch(1, {})
        with pytest.raises(ConfigError, match=says):
            await cluster.launch(2, {})
        earlier[2] = highest
        await cluster.launch(2, {})
        assert cluster.nodes[2].image.data_level == LOW_LEVEL


async def test_a_controller_waits_for_the_polls_of_earlier_brokers_and_is_refused(earlier, monkeypatch):
    monkeypatch.setattr(controller, "LOWEST_LEVEL", 0)
    async with Cluster("controller", "broker", settings=SETTINGS) as cluster:
        earlier |= dict.fromkeys(cluster.roles, 22)
        await cluster.start(cluster.roles, {})
        await cluster.stop(1)
        del earlier[1]
        with pytest.raises(ConfigError, match=r"a release before 0\.6\.0 runs on node 2"):
            await cluster.launch(1, {})
        assert cluster.nodes[2].image.data_level == LOW_LEVEL


async def test_nothing_is_written_before_the_level_is_raised(earlier, monkeypatch):
    may_raise = asyncio.Event()
    raise_level = controller.Controller.raise_to_lowest_level

    async def raise_later(self):
        await may_raise.wait()
        await raise_level(self)

    monkeypatch.setattr(controller.Controller, "raise_to_lowest_level", raise_later)
    async with Cluster(BOTH, settings=SETTINGS) as cluster:
        start, node = cluster.launch(1, {}), cluster.servers[1].node
        await until(lambda: node.image.cluster_id and node.quorum.shards[0].is_leader)
        assert not node.coordinators.state_machines()[0].is_leading
        with pytest.raises(ControllerError, match="has not raised the data level"):
            await node.controller.create_topics([NewTopic("t", 1, 1)])
        may_raise.set()
        await start
        assert await cluster.coordinator() == 1
