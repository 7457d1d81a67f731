"""A client that asks as soon as its connection to a killed node breaks is told the successors in its first request."""

from __future__ import annotations

import asyncio
from functools import partial

import pytest
from tests.sim.client import Client
from tests.sim.setup_and_end import create_topics
from tests.sim.world import World

from odradek.proto.kafka.messages.coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from odradek.proto.kafka.messages.metadata import MetadataRequest, MetadataResponse

GROUPS = [f"group-{number}" for number in range(8)]


@pytest.mark.parametrize("is_controller", [False, pytest.param(True, marks=pytest.mark.ci)])
def test_the_first_responses_name_the_new_leader_and_coordinator(is_controller: bool) -> None:
    world = World(seed=1, size=3)
    for node in world.cluster.nodes:
        world.cluster.settings_of[node.node_id]["odradek.coordinator.shards"] = "3"
        node.start()
    world.finish("topics are created", partial(create_topics, [("orders", index) for index in range(3)]), 20)
    world.run(2)
    victim = next(node for node in world.cluster.nodes if node.is_controller() == is_controller)
    witness = next(node for node in world.cluster.nodes if node is not victim and not node.is_controller())

    async def metadata(client: Client, *names: str) -> MetadataResponse:
        topics = [MetadataRequest.MetadataRequestTopic(name=name) for name in names]
        request = MetadataRequest(topics=topics, allow_auto_topic_creation=False)
        return await client.ask(witness.address, request, 12, MetadataResponse, purpose=str(names))

    async def owners(client: Client) -> tuple[set[int], set[int], set[int], set[int]]:
        """Leaders, coordinators, and the brokers that are listed with a topic and without one."""
        find = FindCoordinatorRequest(key_type=0, coordinator_keys=GROUPS)
        described, found, bare = await asyncio.gather(
            metadata(client, "orders"),
            client.ask(witness.address, find, 4, FindCoordinatorResponse),
            metadata(client),
        )
        return (
            {one.leader_id for one in described.topics[0].partitions},
            {one.node_id for one in found.coordinators},
            {one.node_id for one in described.brokers},
            {one.node_id for one in bare.brokers},
        )

    async def ask(client: Client) -> None:
        everyone, others = {1, 2, 3}, {1, 2, 3} - {victim.node_id}
        assert await owners(client) == (everyone,) * 4
        world.scheduler.after(0, victim.kill)
        await asyncio.sleep(0.001)
        leaders, coordinators, listed, listed_at_once = await owners(client)
        assert leaders <= others and coordinators <= others and listed == everyone
        assert listed_at_once == everyone, "a response that names no lost leader is not held for the fence"
        assert (await owners(client))[2:] == (everyone, others)

    world.finish("the client is answered", ask, 0.5)
    world.scheduler.end()
