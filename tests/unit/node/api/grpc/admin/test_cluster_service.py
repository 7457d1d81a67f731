"""The calls of ClusterService that need a cluster of their own, because voters stop or leave."""

import asyncio
from functools import partial

import pytest
from tests.support.waiting import until
from tests.unit.node.api.grpc.cluster import ThreeNodes

from odradek.client.admin import Admin
from odradek.client.descriptions import ConfigChange, ConfigResource
from odradek.common.version import VERSION
from odradek.node.api.grpc.admin import cluster_service
from odradek.node.config import ConfigError
from odradek.node.requests import router


@pytest.mark.ci
async def test_the_voters_are_asked(monkeypatch):
    async with ThreeNodes({"controller.quorum.fetch.timeout.ms": "1000"}) as cluster, asyncio.timeout(60):
        quorum = partial(cluster.clients[1].ask, "GetQuorum", ask_voters=True)

        def shards_have(*voters):
            return lambda answer: [tuple(one.current_voters) for one in answer.shards] == [voters] * 3

        assert not (await until(quorum, shards_have(1, 2, 3))).unreachable_voters
        await cluster.stop(3)
        answer = await until(quorum, shards_have(1, 2))
        assert answer.unreachable_voters == [3] and answer.shards[0].voters == [1, 2, 3]
        monkeypatch.setattr(cluster_service, "_ELECTION_S", 0.1)
        await cluster.stop(2)
        answer = await until(quorum, lambda answer: answer.leader_id < 0)
        assert answer.unreachable_voters == [2, 3]


@pytest.mark.ci
async def test_only_a_cordoned_node_without_a_vote_and_replicas_retires(monkeypatch):
    async with ThreeNodes() as cluster, asyncio.timeout(60):
        ask, refusal = cluster.clients[1].ask, cluster.clients[1].refusal
        node_id = 3 if cluster.clients[1].node.controller.active_controller_id != 3 else 2
        topic = await cluster.topic([node_id])
        await refusal("RetireNode", "is a voter", node_id=node_id)
        await ask("UpgradeFeatures", levels={"kraft.version": 1})
        await ask("RemoveVoter", node_id=node_id)
        await refusal("RemoveVoter", "NOT_FOUND", node_id=node_id)
        await refusal("AddVoter", "ALREADY_EXISTS", node_id=1)
        nodes = (await ask("ListNodes")).nodes
        assert [(one.is_controller, one.is_voter, one.version, one.listed_voters) for one in nodes] == [
            (True, one != node_id, VERSION, [1, 2, 3]) for one in (1, 2, 3)
        ]
        await refusal("RetireNode", "has replicas", node_id=node_id)
        await ask("DeleteTopic", name=topic)
        await refusal("RetireNode", "is not cordoned", node_id=node_id)
        async with Admin(cluster.servers[1].grpc_address) as admin:
            await admin.update_configs(ConfigResource.node(node_id), [ConfigChange("cordoned.log.dirs", "*")])
        with monkeypatch.context() as patch:
            patch.setattr(cluster.clients[node_id].node.router, "_catch_up", asyncio.Event().wait)
            patch.setattr(router, "CATCH_UP_S", 0.05)
            await refusal("RetireNode", "cannot get the current metadata", node_id=node_id)
        await ask("RetireNode", node_id=node_id)
        with pytest.raises(ConfigError, match="decommissioned"):
            cluster.servers[node_id]._claim_directories()
