"""In-sync sets in a cluster: who leaves, who comes back, and who may not."""

from dataclasses import replace

import pytest
from tests.support.in_process.replication_world import ClusterWorld, batch

from odradek.proto.kafka.errors import ErrorCode

LAG_MS = 30_000


@pytest.fixture
async def cluster():
    world = ClusterWorld()
    world.create()
    parked = world.nodes[1].fetches.parked_followers._parked
    await world.until(lambda: sum(map(len, parked.values())) == 2)
    yield world
    world.stop()


async def test_a_pause_of_the_leader_is_no_lag_of_its_followers(cluster):
    cluster.part(1, 3)
    cluster.nodes[1].produce(batch())
    await cluster.settle()
    cluster.now_ms += 2 * LAG_MS
    for isr in (1, 2, 3), (1, 2):
        cluster.pass_time(LAG_MS // 3)
        await cluster.settle()
        assert cluster.partition_image().isr == isr


async def test_an_idle_partition_is_not_looked_at(cluster):
    deadlines = cluster.nodes[1].replication.isr_tracker._deadlines
    assert len(deadlines) == 0
    await cluster.result(cluster.nodes[1].produce(batch()))
    await cluster.settle()
    assert len(deadlines) == 1
    cluster.pass_time(LAG_MS + 10)
    assert len(deadlines) == 0 and cluster.partition_image().isr == (1, 2, 3)


async def test_a_fenced_follower_joins_when_it_is_unfenced(cluster):
    cluster.fence(3)
    cluster.change(isr=(1, 2))
    await cluster.result(cluster.nodes[1].produce(batch()))
    await cluster.until(lambda: cluster.nodes[3].partition().log.log_end_offset == 1)
    await cluster.settle()
    assert cluster.partition_image().isr == (1, 2)
    cluster.fence(3, fenced=False)
    await cluster.until(lambda: set(cluster.partition_image().isr) == {1, 2, 3})


async def test_a_follower_with_a_full_disk_is_not_waited_for(cluster):
    """The controller would refuse it, and the high watermark would stand still meanwhile."""
    full = [bytes([node_id]) * 16 for node_id in (1, 2, 3)]
    broker = cluster.image.brokers[3]
    cluster.agree(brokers={**cluster.image.brokers, 3: replace(broker, unwritable=(full[2],))})
    cluster.change(isr=(1, 2), directories=tuple(full))
    await cluster.settle()
    leader = cluster.nodes[1].partition().replica
    assert cluster.partition_image().isr == (1, 2) and leader.proposal is None
    assert not leader.followers[3].is_joining
    cluster.agree(brokers={**cluster.image.brokers, 3: broker})
    await cluster.until(lambda: set(cluster.partition_image().isr) == {1, 2, 3})


async def test_a_full_follower_joins_when_its_leader_becomes_full_too(cluster):
    """Otherwise the leader's last records could never be committed, and so never leave the disk."""
    directories = [bytes([node_id]) * 16 for node_id in (1, 2, 3)]

    def fill(node_id):
        full = replace(cluster.image.brokers[node_id], unwritable=(directories[node_id - 1],))
        cluster.agree(brokers={**cluster.image.brokers, node_id: full})

    fill(3)
    cluster.change(isr=(1, 2), directories=tuple(directories))
    await cluster.settle()
    fill(1)
    await cluster.settle()
    assert set(cluster.partition_image().isr) == {1, 2, 3}


async def test_a_follower_from_before_its_restart_does_not_join(cluster):
    """Its fetches are those of a registration that is over (KIP-903)."""
    cluster.change(isr=(1, 2))
    await cluster.until(lambda: len(cluster.partition_image().isr) == 3)
    broker = cluster.image.brokers[3]
    cluster.deaf.add(3)
    cluster.agree(brokers={**cluster.image.brokers, 3: type(broker)(broker.epoch + 1)})
    cluster.now_ms += 2 * LAG_MS
    cluster.change(isr=(1, 2))
    await cluster.result(cluster.nodes[1].produce(batch()))
    await cluster.until(lambda: cluster.nodes[3].partition().log.log_end_offset == 1)
    await cluster.settle()
    assert cluster.partition_image().isr == (1, 2)
    cluster.listen(3)
    await cluster.result(cluster.nodes[1].produce(batch()))
    await cluster.until(lambda: len(cluster.partition_image().isr) == 3)


async def test_a_refused_proposal_is_made_again_when_it_may_be_taken(cluster):
    cluster.deaf.add(1)  # the leader does not know that 3 is fenced
    cluster.fence(3)
    cluster.change(isr=(1, 2))
    leader = cluster.nodes[1].partition()
    cluster.now_ms += 1
    leader.replica.become_leader(cluster.partition_image(), cluster.now_ms)
    cluster.nodes[1].replication.isr_tracker.maybe_expand_isr(leader)
    await cluster.until(lambda: leader.replica.proposal is None)
    assert cluster.partition_image().isr == (1, 2)
    cluster.fence(3, fenced=False)
    cluster.pass_time(600)
    await cluster.until(lambda: set(cluster.partition_image().isr) == {1, 2, 3})


async def test_a_new_leader_looks_after_those_who_do_not_fetch_from_it(cluster):
    """What it found in its log is seen by consumers though nobody appends any more."""
    cluster.cut_from_controller.add(1)
    cluster.part(1, 3)
    cluster.nodes[1].produce(batch(), timeout_ms=10**6)
    await cluster.until(lambda: cluster.nodes[2].partition().log.offsets.durable_end == 1)
    cluster.part(2, 3)
    cluster.elect(2, (1, 2, 3))
    await cluster.settle(200)
    leader = cluster.nodes[2].partition()
    assert leader.replica.high_watermark == 0
    cluster.pass_time(LAG_MS + 20)
    await cluster.settle(200)
    assert set(cluster.partition_image().isr) == {1, 2} and leader.replica.high_watermark == 1


async def test_who_lags_is_looked_at_again_when_an_image_has_overtaken_the_proposal(cluster):
    """Nothing more is appended, because everybody waits for what was."""
    cluster.part(1, 3)
    cluster.cut_from_controller.add(1)
    waiting = cluster.nodes[1].produce(batch(), timeout_ms=10**6)
    await cluster.settle()
    cluster.pass_time(LAG_MS + 20)
    leader = cluster.nodes[1].partition()
    assert leader.replica.proposal is not None
    cluster.change(isr=(1, 3))  # the controller has taken out another one meanwhile
    cluster.cut_from_controller.clear()
    await cluster.settle(200)
    for _ in range(3):
        cluster.pass_time(LAG_MS + 20)
        await cluster.settle(200)
    assert (await cluster.result(waiting)).error is ErrorCode.NONE
    assert cluster.partition_image().isr == (1, 2)
