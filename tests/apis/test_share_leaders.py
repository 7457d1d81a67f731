"""Share partitions on a cluster whose leaders and coordinators are different nodes."""

import asyncio
from unittest.mock import AsyncMock

from tests.support.in_process.cluster import Cluster
from tests.support.in_process.share_members import ACCEPT, ShareMember, counts, make_queue, publish
from tests.support.waiting import until

from odradek.node.metadata.partition_changes import PartitionChanges
from odradek.node.metadata.records import ControllerResult


async def test_a_leader_that_has_not_heard_of_its_successor_delivers_nothing_that_was_accepted():
    async with Cluster("controller", "broker", "broker") as cluster:
        await cluster.start([1, 2, 3], {})
        old, new = cluster.members[2], cluster.members[3]
        await until(lambda: len(cluster.members[1].node.image.live_brokers) == 2)
        topic_id = await cluster.members[1].create("t", (2, 3))
        await asyncio.gather(old.node.current(), new.node.current())
        await make_queue(old)
        await publish(old, {}, {})
        holder, late = ShareMember(old, "holder"), ShareMember(old, "late")
        assert await holder.offsets() == [0, 1]
        assert await late.nothing()
        await counts(old, "ready")
        parked = asyncio.create_task(
            late.ask("SHARE_FETCH", [], max_records=9, min_bytes=1, max_wait_ms=9000)
        )
        old.node.replication.on_image = lambda delta, image: None
        old.node.shares.hand_over = AsyncMock()  # nor does the successor's request reach it
        changes, led = PartitionChanges(), new.node.image.partition("t", 0)
        changes.add(topic_id, 0, led, led._replace(leader=3, leader_epoch=led.leader_epoch + 1))
        await cluster.decide(
            lambda controller: controller.run(lambda _: ControllerResult(changes.records, None))
        )
        member = ShareMember(new)
        assert await member.offsets() == [0, 1]
        assert await member.acknowledge((0, 1, ACCEPT)) == "NONE"
        holder.connection.close()
        (answer,) = (await parked).responses[0].partitions
        assert (answer.acquired_records, answer.error_code, answer.current_leader.leader_id) == ([], 6, 3)
