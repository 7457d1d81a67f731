"""Three hosts with six idle groups, in virtual time: what they send, and that they notice failures as soon as ever."""

import asyncio
from itertools import pairwise
from random import Random
from unittest.mock import Mock

import pytest
from tests.unit.raft.raft_cluster import Journal, in_virtual_time, new_disk

from odradek.raft.core.messages import AppendAccepted, AppendRequest, Heartbeat, HeartbeatResponse
from odradek.raft.group import RaftGroup
from odradek.raft.host import RaftHost
from odradek.raft.memory_transport import MemoryNetwork
from odradek.raft.ports import NotLeaderError
from odradek.storage.disk.flusher import SteppedFlusher

NODES = (1, 2, 3)


def now_ms():
    return round(asyncio.get_running_loop().time() * 1000)


class IdleCluster(MemoryNetwork):
    """Node n leads the groups n - 1 and n + 2. Only group 0 announces its commits."""

    async def start(self, clock_offsets=(0, 30, 70)):
        self.sent, self.groups, self.machines = [], {}, {}
        for node, offset in zip(NODES, clock_offsets):
            host = RaftHost(
                node,
                new_disk(),
                "data/raft",
                transport=self,
                flusher=SteppedFlusher,
                random=Random(node),
                now_ms=lambda offset=offset: now_ms() + offset,
            )
            await host.start()
            self.connect(host)
            for number in range(6):
                machine = self.machines[node, number] = Journal()
                self.groups[node, number] = host.open_group(
                    number, NODES, machine, announces_commits=number == 0
                )
        await asyncio.sleep(2)
        for number in (1, 2, 4, 5):
            await self.groups[1, number].transfer_leadership(number % 3 + 1)
        await asyncio.sleep(4)
        self.sent.clear()
        return self

    def send(self, to, batch):
        self.sent.append((now_ms(), to, batch))
        super().send(to, batch)

    def count(self, kind):
        return sum(isinstance(message, kind) for _, _, batch in self.sent for _, message in batch)

    def times_of_responses(self, number, sender):
        return [
            at_ms
            for at_ms, _, batch in self.sent
            for group, message in batch
            if group == number and type(message) is HeartbeatResponse and message.sender == sender
        ]

    async def ms_until(self, condition):
        began_ms = now_ms()
        while not condition():
            assert now_ms() < began_ms + 5_000
            await asyncio.sleep(0.005)
        return now_ms() - began_ms


@pytest.mark.parametrize("clock_offsets", [(0, 0, 0), (0, 30, 70), (0, 2, 98)])
@in_virtual_time
async def test_idle_groups_do_not_run_and_share_one_batch_per_peer_and_interval(clock_offsets, monkeypatch):
    cluster = await IdleCluster(delay_ms=1).start(clock_offsets)
    monkeypatch.setattr(RaftGroup, "process", process := Mock())
    await asyncio.sleep(2)
    assert not process.called and len(cluster.sent) <= 6 * 21
    times = cluster.times_of_responses(0, sender=2)
    assert len(times) >= 19 and max(later - earlier for earlier, later in pairwise(times)) <= 102


@pytest.mark.parametrize("phase_ms", [0, 20, 40, 60, 80])
@in_virtual_time
async def test_a_leader_that_is_cut_off_steps_down_and_is_replaced_within_the_timeouts(phase_ms):
    cluster = await IdleCluster(delay_ms=1).start()
    await asyncio.sleep(phase_ms / 1000)
    cluster.cut({2}, {1, 3})
    groups = cluster.groups
    took_ms = await cluster.ms_until(lambda: not groups[2, 1].is_leader and not groups[2, 4].is_leader)
    assert 395 <= took_ms <= 505
    took_ms += await cluster.ms_until(lambda: groups[1, 4].leader_id != 2)
    assert took_ms <= 1_005
    assert groups[1, 0].is_leader and groups[3, 2].is_leader


@in_virtual_time
async def test_a_leader_that_hears_its_followers_but_does_not_reach_them_steps_down():
    cluster = await IdleCluster(delay_ms=1).start()
    cluster._cut = {(2, 1), (2, 3)}
    assert await cluster.ms_until(lambda: not cluster.groups[2, 4].is_leader) <= 605


@in_virtual_time
async def test_followers_of_an_idle_leader_vote_for_no_other():
    cluster = await IdleCluster(delay_ms=1).start()
    term = cluster.groups[2, 4].term
    cluster._cut = {(2, 3), (3, 2)}
    await asyncio.sleep(3)
    assert cluster.groups[2, 4].is_leader and cluster.groups[1, 4].term == term


@in_virtual_time
async def test_a_group_that_stops_is_replaced_although_its_node_sends_heartbeats():
    cluster = await IdleCluster(delay_ms=1).start()
    for node, number in (2, 4), (3, 1):
        cluster.groups[node, number].stop(RuntimeError())
    await cluster.ms_until(lambda: cluster.groups[1, 4].leader_id in (1, 3))
    cluster.sent.clear()
    await asyncio.sleep(1)
    assert cluster.groups[2, 1].is_leader and not cluster.times_of_responses(1, sender=3)


@in_virtual_time
async def test_a_heartbeat_that_misses_the_next_batch_is_answered_at_once():
    cluster = await IdleCluster(delay_ms=1).start()
    await asyncio.sleep(0.3)
    cluster.delay_ms = 40
    await asyncio.sleep(0.5)
    assert max(later - earlier for earlier, later in pairwise(cluster.times_of_responses(4, sender=1))) <= 140


@in_virtual_time
async def test_heartbeats_that_come_in_batches_of_their_own_are_all_answered():
    cluster = await IdleCluster(delay_ms=1).start()
    cluster._deliver = lambda to, batch: [MemoryNetwork._deliver(cluster, to, [one]) for one in batch]
    await asyncio.sleep(1)
    assert all(len(cluster.times_of_responses(number, sender=1)) >= 9 for number in (1, 4))


@in_virtual_time
async def test_a_read_takes_one_round_trip_and_needs_it():
    cluster = await IdleCluster(delay_ms=1).start()
    cluster._cut = {(2, 3)}
    for _ in range(10):
        began_ms = now_ms()
        await cluster.groups[2, 4].read_index()
        assert now_ms() - began_ms <= 3
        await asyncio.sleep(0.017)
    cluster._cut = {(2, 1), (2, 3)}  # the responses to earlier heartbeats still arrive
    with pytest.raises(NotLeaderError):
        await cluster.groups[2, 4].read_index()


@pytest.mark.parametrize(("number", "appends", "ms_max"), [(0, 4, 5), (3, 2, 105)])
@in_virtual_time
async def test_a_commit_is_announced_or_travels_with_the_next_heartbeat(number, appends, ms_max):
    cluster = await IdleCluster(delay_ms=1).start()
    await cluster.groups[1, number].propose(b"x")
    applied = [cluster.machines[node, number].items for node in NODES]
    assert await cluster.ms_until(lambda: applied == [[b"x"]] * 3) <= ms_max
    await asyncio.sleep(0.3)
    assert cluster.count(AppendRequest) == cluster.count(AppendAccepted) == appends


@in_virtual_time
async def test_what_is_more_than_contact_takes_no_shortcut():
    cluster = await IdleCluster(delay_ms=1).start()
    leader, follower, at_ms = cluster.groups[1, 3].raft, cluster.groups[2, 3].raft, now_ms()
    term, commit = leader.term, leader.log.commit
    assert follower.answer_idle(Heartbeat(1, 2, term, commit), at_ms)
    for sender, *rest in (
        (3, term, commit),
        (1, term - 1, commit),
        (1, term + 1, commit),
        (1, term, commit + 1),
    ):
        assert not follower.answer_idle(Heartbeat(sender, 2, *rest), at_ms)
    follower._following.damaged = True
    assert not follower.answer_idle(Heartbeat(1, 2, term, commit), at_ms)
    assert leader.take_idle_response(HeartbeatResponse(2, 1, term), at_ms)
    assert not leader.take_idle_response(HeartbeatResponse(2, 1, term + 1), at_ms)
    assert not leader.take_idle_response(HeartbeatResponse(2, 1, term), at_ms + 500), "after a pause"
    leader.propose([b"lost on its way"], at_ms)
    assert not leader.take_idle_response(HeartbeatResponse(2, 1, term), at_ms)
