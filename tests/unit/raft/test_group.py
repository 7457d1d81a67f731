"""One group: proposals, leadership, and three nodes in virtual time."""

import asyncio
from dataclasses import replace

import pytest
from tests.unit.raft.raft_cluster import (
    SETTINGS,
    SMALL,
    Cluster,
    Journal,
    damage,
    host_on,
    in_virtual_time,
    new_disk,
    open_one,
    three_nodes,
)

from odradek.raft.core.config import RaftConfig
from odradek.raft.host import HostSettings
from odradek.raft.ports import (
    ApplyError,
    MembershipChangeError,
    NotLeaderError,
    ProposalQueueFullError,
    ProposalTooLargeError,
    RaftStoppedError,
    TransferError,
)


class TestProposals:
    @in_virtual_time
    async def test_proposals_before_leadership_and_after_the_end_fail(self):
        host = host_on(new_disk())
        await host.start()
        group = host.open_group(0, [1], Journal())
        with pytest.raises(NotLeaderError):
            await group.propose(b"early")
        await group.wait_until_leader()
        waiting = group.propose(b"too late")
        await host.stop()
        with pytest.raises(RaftStoppedError):
            await waiting
        with pytest.raises(RaftStoppedError):
            await group.propose(b"after the end")

    @in_virtual_time
    async def test_limits(self):
        limits = RaftConfig(proposal_bytes_max=1000, uncommitted_bytes_max=4500)
        host = host_on(new_disk(), HostSettings(raft=limits))
        group, _ = await open_one(host)
        with pytest.raises(ProposalTooLargeError):
            await group.propose(b"x" * 1001)
        results = await asyncio.gather(
            *(group.propose(b"x" * 1000) for _ in range(3)), return_exceptions=True
        )
        assert [type(result) for result in results] == [int, int, ProposalQueueFullError]
        assert await group.propose(b"x" * 1000) > 0
        await host.stop()

    @in_virtual_time
    async def test_a_cancelled_proposal_is_applied_all_the_same(self):
        host = host_on(new_disk())
        group, machine = await open_one(host)
        group.propose(b"a").cancel()
        await group.propose(b"b")
        assert machine.items == [b"a", b"b"]
        await host.stop()

    @in_virtual_time
    async def test_a_machine_that_breaks_stops_its_group_only(self):
        """The same bad entry would break every replica: it stops the group, not the process, and not the
        others."""

        disk, failures = new_disk(), list[Exception]()
        host = host_on(disk, on_failure=failures.append)
        group, machine = await open_one(host)
        other = host.open_group(1, [1], Journal())
        await other.wait_until_leader()
        with pytest.raises(RaftStoppedError):
            await group.propose_many([b"good", b"poison", b"never applied"])
        assert machine.items == [b"good"]
        assert [type(failure) for failure in failures] == [ApplyError]
        assert not group.is_leader
        await other.propose(b"fine")
        await host.stop()


class TestThreeNodes:
    @in_virtual_time
    async def test_a_member_of_an_earlier_release_stops_alone_and_goes_on_after_its_upgrade(self):
        cluster, _ = await three_nodes()
        for node_id in (1, 2):
            await cluster.crash(node_id)
            await cluster.start(node_id, release=2)
        leader = await cluster.leader(1, 2)
        await cluster.groups[leader].propose_many([b"a", b"release 2", b"b"])
        await cluster.until(lambda: cluster.failures[3])
        assert "uses release 2, which needs a later release" in str(cluster.failures[3][0])
        assert cluster.machines[3].items == [b"a"]
        await cluster.groups[leader].propose(b"c")

        await cluster.crash(3)
        await cluster.start(3, release=2)
        await cluster.same([b"a", b"release 2", b"b", b"c"])
        assert [len(cluster.failures[node_id]) for node_id in (1, 2, 3)] == [0, 0, 1]

    @in_virtual_time
    async def test_a_leader_that_is_cut_off_fails_its_proposals_and_another_takes_over(self):
        cluster, old = await three_nodes()
        await cluster.groups[old].propose(b"a")
        others = {1, 2, 3} - {old}
        cluster.network.cut({old}, others)
        lost = cluster.groups[old].propose(b"lost")
        new = await cluster.leader(*others)
        await cluster.groups[new].propose(b"b")
        with pytest.raises(NotLeaderError):
            await lost
        assert cluster.machines[old].leadership[-1][0] is False
        cluster.network.repair()
        await cluster.same([b"a", b"b"])

    @in_virtual_time
    async def test_a_snapshot_waits_for_room_on_a_full_disk(self):
        cluster, leader = await three_nodes(SMALL)
        late = next(node_id for node_id in cluster.groups if node_id != leader)
        cluster.network.cut({late}, set(cluster.groups) - {late})
        items = [b"%0100d" % number for number in range(50)]
        for item in items:
            await cluster.groups[leader].propose(item)
        disk = cluster.disks[late]
        disk.capacity = disk.used_bytes + 1000  # for the log, and not for the snapshot
        cluster.network.repair()
        await asyncio.sleep(10)
        assert cluster.hosts[late].failure is None and cluster.machines[late].items != items
        disk.capacity = None
        await cluster.same(items)

    @pytest.mark.ci
    @in_virtual_time
    async def test_a_large_snapshot_is_sent_all_the_same_and_told(self, caplog):
        cluster, leader = await three_nodes(replace(SMALL, raft=replace(SMALL.raft, snapshot_bytes_max=300)))
        away = next(node_id for node_id in (1, 2, 3) if node_id != leader)
        await cluster.crash(away)
        items = [b"%03d" % number for number in range(120)]
        for item in items:
            await cluster.groups[leader].propose(item)
        await cluster.start(away)
        await cluster.same(items)
        assert cluster.machines[away].restored
        told = [record.getMessage() for record in caplog.records if "its snapshot has" in record.getMessage()]
        assert len(told) == 2  # once on each node that took it
        await cluster.crash(away)
        await cluster.start(away)
        await cluster.same(items)

    @in_virtual_time
    async def test_a_node_that_lost_its_log_is_refilled_and_then_counts_again(self):
        cluster, leader = await three_nodes()
        for text in (b"something long enough", b"b"):
            await cluster.groups[leader].propose(text)
        await cluster.same([b"something long enough", b"b"])
        victim = next(node_id for node_id in (1, 2, 3) if node_id != leader)
        await cluster.hosts.pop(victim).stop()
        disk = cluster.disks[victim]
        damage(disk, b"something long")
        await cluster.start(victim)
        assert cluster.groups[victim].damaged
        await cluster.until(lambda: not cluster.groups[victim].damaged)
        await cluster.same([b"something long enough", b"b"])
        await cluster.crash(victim)
        await cluster.start(victim)
        assert not cluster.groups[victim].damaged
        await cluster.crash(leader)
        await cluster.groups[await cluster.leader()].propose(b"c")

    @in_virtual_time
    async def test_a_leader_goes_on_when_a_majority_returns_with_empty_disks_within_its_term(self):
        cluster, leader = await three_nodes()
        await cluster.groups[leader].propose(b"a")
        await cluster.same([b"a"])
        for victim in followers(cluster, leader):
            await cluster.crash(victim)
            cluster.disks[victim] = new_disk()
        for victim in {1, 2, 3} - {leader}:
            await cluster.start(victim)
        await asyncio.wait_for(cluster.groups[leader].propose(b"b"), 60)
        await cluster.same([b"a", b"b"])
        await cluster.crash(leader)
        await cluster.groups[await cluster.leader()].propose(b"c")


def followers(cluster, leader):
    return [node_id for node_id in sorted(cluster.groups) if node_id != leader]


class TestReads:
    @in_virtual_time
    async def test_a_follower_reads_what_the_leader_acknowledged(self):
        cluster, leader = await three_nodes()
        for number in range(20):
            item = b"%d" % number
            index = await cluster.groups[leader].propose(item)
            for node_id in (1, 2, 3):
                assert await cluster.groups[node_id].read_index() >= index
                assert cluster.machines[node_id].items[-1] == item

    @in_virtual_time
    async def test_reads_of_one_turn_cost_one_round(self):
        cluster, leader = await three_nodes()
        await asyncio.gather(*(cluster.groups[leader].read_index() for _ in range(500)))
        leadership = cluster.groups[leader].raft._leadership
        assert leadership is not None and leadership.reads.number == 1

    @in_virtual_time
    async def test_a_leader_that_is_cut_off_answers_no_read(self):
        cluster, leader = await three_nodes()
        cluster.network.cut({leader}, set(followers(cluster, leader)))
        with pytest.raises(NotLeaderError):
            await cluster.groups[leader].read_index()
        new = await cluster.leader(*followers(cluster, leader))
        assert await cluster.groups[new].read_index() > 0
        with pytest.raises(NotLeaderError):
            await cluster.groups[leader].read_index()

    @in_virtual_time
    async def test_one_voter_reads_at_once_and_nobody_after_the_end(self):
        host = host_on(new_disk())
        group, _ = await open_one(host)
        index = await group.propose(b"a")
        assert await group.read_index() == index
        waiting = group.read_index()
        await host.stop()
        with pytest.raises(RaftStoppedError):
            await waiting
        with pytest.raises(RaftStoppedError):
            await group.read_index()


class TestTransfer:
    @in_virtual_time
    async def test_the_leadership_moves_within_milliseconds_and_loses_nothing(self):
        cluster, leader = await three_nodes()
        now = asyncio.get_running_loop().time
        await cluster.groups[leader].propose(b"a")
        to, before = followers(cluster, leader)[-1], now()
        await cluster.groups[leader].transfer_leadership(to)
        assert await cluster.leader() == to and now() - before < 0.1
        await cluster.groups[to].propose(b"b")
        await cluster.same([b"a", b"b"])

    @in_virtual_time
    async def test_proposals_meanwhile_are_sent_to_the_successor_and_a_failed_transfer_ends(self):
        cluster, leader = await three_nodes()
        away, other = followers(cluster, leader)
        await cluster.crash(away)
        await cluster.groups[leader].propose(b"a")
        transfer = cluster.groups[leader].transfer_leadership(away)
        with pytest.raises(NotLeaderError) as refused:
            await cluster.groups[leader].propose(b"refused")
        assert refused.value.leader_id == away
        with pytest.raises(TransferError):
            await cluster.groups[leader].transfer_leadership(other)
        with pytest.raises(MembershipChangeError):
            await cluster.groups[leader].change_membership([1, 2, 3], [4])
        with pytest.raises(TransferError):
            await transfer
        await cluster.groups[leader].propose(b"b")
        assert cluster.groups[leader].is_leader

    @in_virtual_time
    async def test_what_was_collected_before_a_transfer_is_committed(self):
        cluster, leader = await three_nodes()
        group = cluster.groups[leader]
        proposed = []
        group.before_write(lambda: proposed.append(group.propose(b"a")))
        await group.transfer_leadership(followers(cluster, leader)[0])
        await cluster.same([b"a"])
        await asyncio.gather(*proposed, return_exceptions=True)  # the leadership may have ended first

    @in_virtual_time
    async def test_who_cannot_be_a_successor_and_who_cannot_hand_over(self):
        cluster, leader = await three_nodes()
        for to in (leader, 9):
            with pytest.raises(TransferError):
                await cluster.groups[leader].transfer_leadership(to)
        follower = cluster.groups[followers(cluster, leader)[0]]
        for refused in (follower.transfer_leadership(leader), follower.propose(b"x")):
            with pytest.raises(NotLeaderError) as caught:
                await refused
            assert caught.value.leader_id == leader


class TestMembership:
    @pytest.mark.parametrize("settings", [SETTINGS, SMALL])
    @in_virtual_time
    async def test_a_new_node_becomes_a_learner_then_a_voter_and_an_old_one_leaves(self, settings):
        cluster, leader = await three_nodes(settings)
        items = [b"%03d" % number for number in range(100)]
        for item in items:
            await cluster.groups[leader].propose(item)
        await cluster.start(4)
        group = cluster.groups[leader]
        await group.change_membership([1, 2, 3], [4])
        assert (group.membership.incoming, group.membership.learners) == (
            frozenset({1, 2, 3}),
            frozenset({4}),
        )
        await cluster.same(items)

        def learner():
            return next(member for member in group.status().members if member.node_id == 4)

        await cluster.until(lambda: learner().match_index == group.status().last_index)
        assert not learner().is_voter
        old = followers(cluster, leader)[0]
        voters = sorted({1, 2, 3, 4} - {old})
        await group.change_membership(voters)
        assert group.membership.incoming == set(voters) and not group.membership.is_joint
        # The removed one was told, and does not campaign any more.
        await cluster.until(lambda: old not in cluster.groups[old].membership.members)
        await cluster.until(lambda: cluster.groups[old].raft.next_deadline is None)
        await cluster.crash(leader)
        new = await cluster.leader()
        assert new in voters
        await cluster.groups[new].propose(b"end")
        # Who comes back finds the voters on its disk, whatever it is told.
        await cluster.start(leader)
        await cluster.crash(old)
        await cluster.same([*items, b"end"])
        assert cluster.groups[leader].membership.incoming == set(voters)

    @in_virtual_time
    async def test_one_change_at_a_time_and_only_by_the_leader(self):
        cluster, leader = await three_nodes()
        first = cluster.groups[leader].change_membership([1, 2, 3], [4])
        with pytest.raises(MembershipChangeError):
            await cluster.groups[leader].change_membership([1, 2, 3], [5])
        await first
        with pytest.raises(NotLeaderError):
            await cluster.groups[followers(cluster, leader)[0]].change_membership([1])
        for voters, learners in (([], []), ([1, 2], [2])):
            with pytest.raises(ValueError, match="voter"):
                cluster.groups[leader].change_membership(voters, learners)

    @in_virtual_time
    async def test_the_host_is_told(self):
        cluster, _ = await three_nodes()
        told = [cluster.told_members.setdefault(node_id, []) for node_id in cluster.hosts]
        await cluster.start(4)
        leader = await cluster.leader()
        await cluster.groups[leader].change_membership([1, 2, 3, 4])
        await cluster.groups[leader].change_membership([1, 2, 3])
        await cluster.until(lambda: all(heard[-1] == [1, 2, 3] for heard in told))
        assert all([1, 2, 3, 4] in heard for heard in told)

    @in_virtual_time
    async def test_one_voter_grows_to_three_and_shrinks_again(self):
        cluster = Cluster()
        await cluster.start(1, voters=[1])
        await cluster.groups[1].wait_until_leader()
        await cluster.groups[1].propose(b"alone")
        await cluster.start(2, 3, voters=[1])
        await cluster.groups[1].change_membership([1], [2, 3])
        assert [group.leads_alone for group in cluster.groups.values()] == [True, False, False]
        growing = cluster.groups[1].change_membership([1, 2, 3])
        assert not cluster.groups[1].leads_alone
        await growing
        await cluster.groups[1].propose(b"together")
        assert not cluster.groups[1].leads_alone
        await cluster.same([b"alone", b"together"])
        await cluster.groups[1].change_membership([2])
        await cluster.groups[2].wait_until_leader()
        await cluster.groups[2].propose(b"alone again")
        await cluster.crash(2)
        await cluster.start(2, voters=[1, 2, 3])
        await cluster.groups[2].wait_until_leader()
        await cluster.until(lambda: cluster.machines[2].items == [b"alone", b"together", b"alone again"])
        for host in cluster.hosts.values():
            await host.stop()


def apply_in_steps(machine, steps):
    """The state is wrong between the steps of an entry. Each step takes a millisecond."""

    def apply(index, data):
        machine.items.append(b"half")
        for _ in range(steps):
            asyncio.get_running_loop().now += 0.001
            yield
        machine.items[-1] = data

    machine.apply = apply


@in_virtual_time
async def test_a_leader_stays_leader_while_it_applies_a_long_entry_and_reads_wait_for_its_end():
    cluster, leader = await three_nodes()
    group, machine = cluster.groups[leader], cluster.machines[leader]
    apply_in_steps(machine, 1_500)
    proposed = group.propose(b"a")
    await cluster.until(lambda: machine.items == [b"half"])
    await group.read_index(applied=False)
    assert not proposed.done()
    await group.read_index()
    assert machine.items == [b"a"] and await proposed
    assert machine.leadership == [(True, group.term)]


@in_virtual_time
async def test_a_group_commits_between_the_pieces_of_a_snapshot():
    host = host_on(new_disk())
    group, machine = await open_one(host)
    seen = []

    def snapshot():
        for _ in range(100):
            asyncio.get_running_loop().now += 0.001
            seen.append(len(machine.items))
            yield b"piece"

    machine.snapshot = snapshot
    group.take_snapshot()
    await asyncio.sleep(0.01)
    await group.propose(b"a")
    await asyncio.sleep(1)
    assert group.raft.snapshot and (seen[0], seen[-1]) == (0, 1)
    await host.stop()


@in_virtual_time
async def test_a_snapshot_begins_between_two_entries_and_a_stop_ends_the_current_one():
    disk = new_disk()
    host = host_on(disk)
    group, machine = await open_one(host)
    apply_in_steps(machine, 101)
    first, rest = group.propose(b"a"), group.propose_many([b"b", b"c", b"d"])
    await first
    await asyncio.sleep(0.01)
    group.take_snapshot()
    await asyncio.sleep(0.15)
    assert group.raft.snapshot
    await host.stop()
    await asyncio.sleep(1)
    assert machine.items[-1] == b"half" and isinstance(rest.exception(), RaftStoppedError)

    host, machine = host_on(disk), Journal()
    await host.start()
    group = host.open_group(0, [1], machine, load=False)
    await asyncio.sleep(1)
    assert (group.leader_id, group.is_leader, machine.items) == (1, False, [])
    group.load()
    await group.wait_until_leader()
    assert (machine.restored, machine.items) == (1, [b"a", b"b", b"c", b"d"])
    await host.stop()
