"""GetQuorum with `ask_voters`, on a cluster of its own because voters stop."""

import asyncio

from tests.unit.node.api.grpc.cluster import Cluster

from odradek.node.api.grpc import cluster_service


async def test_the_voters_are_asked(monkeypatch):
    async with Cluster({"controller.quorum.fetch.timeout.ms": "1000"}) as cluster, asyncio.timeout(60):

        async def until(look):
            while not look(answer := await cluster.clients[1].ask("GetQuorum", ask_voters=True)):  # noqa: ASYNC110
                await asyncio.sleep(0.05)
            return answer

        def shards_have(*voters):
            return lambda answer: [tuple(one.current_voters) for one in answer.shards] == [voters] * 3

        assert not (await until(shards_have(1, 2, 3))).unreachable_voters
        await cluster.brokers.pop().stop()
        answer = await until(shards_have(1, 2))
        assert answer.unreachable_voters == [3] and answer.shards[0].voters == [1, 2, 3]
        monkeypatch.setattr(cluster_service, "_ELECTION_S", 0.1)
        await cluster.brokers.pop().stop()
        answer = await until(lambda answer: answer.leader_id < 0)
        assert answer.unreachable_voters == [2, 3]
