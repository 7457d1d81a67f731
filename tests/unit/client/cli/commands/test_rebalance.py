"""`odradek cluster rebalance` on a topic whose replicas are spread evenly, but not in the ring."""

import asyncio

import pytest
from tests.support.in_process.cluster import BOTH, LONG_TIMEOUTS, Cluster
from tests.support.processes.servers import HOST

from odradek.node.cli import main

#: Each node leads four partitions, and both others follow it. In the ring it would have one follower.
SCATTERED = [[1, 2], [2, 3], [3, 1], [1, 3], [2, 1], [3, 2]] * 2


@pytest.mark.ci
async def test_replicas_go_into_the_ring_unless_only_the_balance_counts(capsys):
    settings = LONG_TIMEOUTS | {"odradek.coordinator.shards": 1, "odradek.grpc.listener": f"{HOST}:0"}
    async with Cluster(BOTH, BOTH, BOTH, settings=settings) as cluster:
        await cluster.start(cluster.roles, {})
        assignments = [{"partition_index": at, "broker_ids": ids} for at, ids in enumerate(SCATTERED)]
        topic = {"name": "t", "num_partitions": -1, "replication_factor": -1, "assignments": assignments}
        await cluster.members[1].ask("CREATE_TOPICS", topics=[topic], timeout_ms=30_000)
        rebalance = ["cluster", "rebalance", "--yes", "-s", cluster.servers[1].grpc_address]

        def replicas():
            return [list(one.replicas) for one in cluster.controller.image.topic("t").partitions]

        assert await asyncio.to_thread(main, [*rebalance, "--balance-only"]) == 0
        assert replicas() == SCATTERED
        assert "ring" not in capsys.readouterr().out

        assert await asyncio.to_thread(main, rebalance) == 0
        said = capsys.readouterr().out
        assert "a broker has 1.0 followers" in said
        assert "--balance-only would change 0 partitions, copy 0 B, and leave 2.0 followers" in said
        assert sorted(replicas()) == [[1, 2]] * 4 + [[2, 3]] * 4 + [[3, 1]] * 4
