"""A host with its groups: start and stop, shared writes, snapshots, and disks that fail."""

import asyncio
from copy import deepcopy
from dataclasses import replace
from random import Random

import pytest
from tests.unit.raft.raft_cluster import (
    SMALL,
    Journal,
    damage,
    host_on,
    in_virtual_time,
    new_disk,
    open_one,
)

from odradek.raft.core.messages import (
    AppendRequest,
    Heartbeat,
    ReadIndexAccepted,
    ReadIndexRequest,
    SnapshotChunk,
)
from odradek.raft.core.quorum import Configuration
from odradek.raft.core.types import NORMAL, Entry
from odradek.raft.host import RaftHost
from odradek.raft.memory_transport import MemoryNetwork
from odradek.raft.ports import (
    NotLeaderError,
    RaftStoppedError,
)
from odradek.storage.disk.flusher import SteppedFlusher
from odradek.storage.disk.memory_disk import MemoryDisk
from odradek.storage.disk.os_disk import OsDisk
from odradek.storage.disk.port import DiskError, DiskLockedError
from odradek.storage.disk.ring_flusher import ring_or_thread


def host_of_three(node_id, network):
    random = Random(node_id)
    return RaftHost(
        node_id, new_disk(), "data/raft", transport=network, flusher=SteppedFlusher, random=random
    )


class TestOneNode:
    @in_virtual_time
    async def test_one_voter_leads_at_once_and_remembers(self):
        disk = MemoryDisk()  # the directories that the host creates must survive the power cut too
        host = host_on(disk)
        await host.start()
        machine = Journal()
        group = host.open_group(0, [1], machine)
        assert not group.is_leader
        await group.wait_until_leader()
        assert machine.leadership == [(True, 1)]
        assert await group.propose(b"a") == 2
        assert await group.propose_many([b"b", b"c"]) == 4
        assert machine.items == [b"a", b"b", b"c"]
        await host.stop()
        disk.crash()
        group, machine = await open_one(host_on(disk))
        assert machine.items == [b"a", b"b", b"c"] and group.term == 2
        # Not one election timeout passed.
        assert asyncio.get_running_loop().time() == 0

    @in_virtual_time
    async def test_a_proposal_before_the_write_is_in_that_write(self):
        group, machine = await open_one(host_on(new_disk()))
        await asyncio.sleep(0.01)
        proposed = []
        group.before_write(lambda: proposed.append(group.propose(b"a")))
        assert not proposed
        await asyncio.sleep(0)
        assert proposed and group.raft.ready() is None
        await asyncio.wait_for(proposed[0], 0.001)
        assert machine.items == [b"a"] and len(proposed) == 1

    @pytest.mark.parametrize("is_stopped_first", [False, True])
    @in_virtual_time
    async def test_a_proposal_before_a_write_that_never_comes_fails(self, is_stopped_first):
        group, _ = await open_one(host := host_on(new_disk()))
        proposed = []
        if is_stopped_first:
            await host.stop()
        group.before_write(lambda: proposed.append(group.propose(b"a")))
        await host.stop()
        await asyncio.sleep(0)
        assert isinstance(proposed[0].exception(), RaftStoppedError)

    @in_virtual_time
    async def test_a_commit_of_more_than_one_ready_is_applied_without_a_further_input(self):
        group, machine = await open_one(host_on(new_disk()))
        group.raft.config = replace(group.raft.config, apply_bytes_max=1)
        await asyncio.wait_for(group.propose_many([b"aa", b"bb", b"cc"]), 1)
        assert machine.items == [b"aa", b"bb", b"cc"]

    @in_virtual_time
    async def test_a_log_that_one_node_founds_has_a_history_of_its_own(self):
        disk = new_disk()
        host = host_on(disk)
        assert host.history.ids == ""
        await open_one(host)
        founded = host.history.ids
        await host.stop()
        host = host_on(disk)
        await open_one(host)
        assert host.history.ids == founded != ""
        await host.stop()
        host = host_on(new_disk())
        await host.start()
        host.open_group(0, [1, 2, 3], Journal())
        assert host.history.ids == "", "the nodes that found together share one"

    @in_virtual_time
    async def test_proposals_of_one_turn_share_one_sync(self):
        disk = new_disk()
        host = host_on(disk)
        await host.start()
        groups = [host.open_group(number, [1], Journal()) for number in range(9)]
        await asyncio.gather(*(group.wait_until_leader() for group in groups))
        before = disk.syncs
        await asyncio.gather(*(group.propose(b"x") for group in groups for _ in range(20)))
        assert disk.syncs - before == 1

    @pytest.mark.ci
    @in_virtual_time
    async def test_a_proposal_of_eight_mebibytes(self):
        disk = new_disk()
        host = host_on(disk)
        group, _ = await open_one(host)
        await group.propose(b"x" * (8 << 20))
        await host.stop()
        _, machine = await open_one(host_on(disk))
        assert [len(item) for item in machine.items] == [8 << 20]

    @in_virtual_time
    async def test_snapshots_bound_the_log_on_disk_and_in_memory(self):
        disk = new_disk()
        host = host_on(disk, SMALL)
        await host.start()
        machine, quiet = Journal(), Journal()
        group, other = host.open_group(0, [1], machine), host.open_group(1, [1], quiet)
        await other.wait_until_leader()
        await other.propose(b"once")
        for number in range(300):
            await group.propose(b"%03d" % number)
        # The quiet group would hold the oldest file for ever; it was made to take a snapshot.
        assert len(disk.listdir("data/raft/wal")) <= 4
        snapshots = sorted(disk.listdir("data/raft/snapshots"))
        assert [name[0] for name in snapshots] == ["0", "0", "1"]
        assert group.raft.log.last_index - group.raft.log.base_index < 60
        await host.stop()
        disk.crash()
        host = host_on(disk, SMALL)
        await host.start()
        machine, quiet = Journal(), Journal()
        group, other = host.open_group(0, [1], machine), host.open_group(1, [1], quiet)
        assert machine.restored == 1
        await group.wait_until_leader()
        await other.wait_until_leader()
        assert machine.items == [b"%03d" % number for number in range(300)] and quiet.items == [b"once"]

    @in_virtual_time
    async def test_a_second_host_on_the_directory_is_refused(self):
        disk = new_disk()
        host = host_on(disk)
        await host.start()
        with pytest.raises(DiskLockedError):
            await host_on(disk).start()
        await host.stop()
        await open_one(host_on(disk))

    async def test_with_threads_and_a_real_disk(self, tmp_path):
        path = f"{tmp_path}/raft"
        host = RaftHost(1, OsDisk(), path, flusher=ring_or_thread(asyncio.get_running_loop()))
        group, machine = await open_one(host)
        assert any(host.sync_durations["raft-wal"])
        await asyncio.gather(*(group.propose(b"%d" % number) for number in range(500)))
        group.take_snapshot()
        await group.propose(b"last")
        await host.stop()
        host = RaftHost(1, OsDisk(), path)
        _, again = await open_one(host)
        assert again.items == machine.items == [*(b"%d" % number for number in range(500)), b"last"]


class TestFailures:
    async def test_an_error_after_a_real_sync_stops_the_host(self, tmp_path):
        flusher = ring_or_thread(asyncio.get_running_loop())
        host = RaftHost(1, OsDisk(), f"{tmp_path}/raft", flusher=flusher)
        group, _ = await open_one(host)
        host._context.wal.append(lambda number: 1 / number, 0, group.group_id, None, 0, 0, (), 0)
        with pytest.raises(RaftStoppedError):
            await asyncio.wait_for(group.propose(b"a"), 10)
        assert isinstance(host.failure, ZeroDivisionError)
        await host.stop()

    @in_virtual_time
    async def test_a_failed_sync_acknowledges_nothing_any_more(self):
        disk, failures = new_disk(), list[Exception]()
        host = host_on(disk, on_failure=failures.append)
        group, machine = await open_one(host)
        await group.propose(b"a")
        disk.fail_call(2)
        with pytest.raises(RaftStoppedError):
            await group.propose(b"b")
        with pytest.raises(RaftStoppedError):
            await group.propose(b"c")
        assert machine.items == [b"a"] and len(failures) == 1 and isinstance(failures[0], DiskError)
        calls = disk.calls
        await asyncio.sleep(10)
        assert disk.calls == calls

    @pytest.mark.parametrize("at_a_roll", [False, True])
    @in_virtual_time
    async def test_a_full_disk_is_waited_for_and_loses_nothing(self, at_a_roll):
        disk, failures = new_disk(), list[Exception]()
        host = host_on(disk, SMALL, on_failure=failures.append)
        group, machine = await open_one(host)
        await group.propose(b"before" if not at_a_roll else b"x" * SMALL.segment_bytes)
        disk.capacity = disk.used_bytes
        waiting = [group.propose(b"one"), group.propose(b"two")]
        await asyncio.sleep(10)
        assert not any(future.done() for future in waiting) and not failures
        group.take_snapshot()
        await asyncio.sleep(10)
        disk.capacity = None
        await asyncio.gather(*waiting)
        assert machine.items[1:] == [b"one", b"two"]
        await host.stop()
        disk.crash()
        again = host_on(disk, SMALL)
        _, machine = await open_one(again)
        assert machine.items[1:] == [b"one", b"two"]
        await again.stop()

    @in_virtual_time
    async def test_a_broken_invariant_ends_the_host(self):
        failures = list[Exception]()
        host = host_on(new_disk(), on_failure=failures.append)
        await host.start()
        group = host.open_group(0, [1, 2, 3], Journal())
        leads = AppendRequest(2, 1, 5, 0, 0, 1, (Entry(5, NORMAL, b"a"),))
        host.receive([(0, leads), (0, replace(leads, sender=3))])
        assert len(failures) == 1 and isinstance(failures[0], AssertionError)
        with pytest.raises(RaftStoppedError):
            await group.propose(b"x")

    @in_virtual_time
    async def test_a_damaged_group_does_not_lead_and_the_others_do(self):
        disk = new_disk()
        host = host_on(disk)
        group, _ = await open_one(host)
        other = host.open_group(1, [1], Journal())
        await other.wait_until_leader()
        await group.propose(b"something long enough")
        await group.propose(b"later")
        await other.propose(b"x")
        await host.stop()
        damage(disk, b"something long")
        for _ in range(2):
            # Also after another restart: the damage is on record.
            host = host_on(disk)
            await host.start()
            group, other = host.open_group(0, [1], Journal()), host.open_group(1, [1], Journal())
            await other.wait_until_leader()
            await asyncio.sleep(60)
            assert group.damaged and not group.is_leader and not other.damaged
            with pytest.raises(NotLeaderError):
                await group.propose(b"y")
            await host.stop()

    @in_virtual_time
    async def test_what_is_left_of_a_damaged_log_is_not_applied(self):
        """Below the commit index that was noted may lie entries that a later leader replaced."""

        disk, agreed = new_disk(), [Entry(1, NORMAL, b"agreed"), Entry(2, NORMAL, b"agreed later")]
        given_up = (agreed[0], *(Entry(1, NORMAL, b"given up") for _ in range(9)))
        host = host_on(disk)
        await host.start()
        host.open_group(0, [1, 2, 3], Journal())
        host.receive([(0, AppendRequest(2, 1, 1, 0, 0, 1, given_up))])
        await asyncio.sleep(0.01)
        host.receive([(0, AppendRequest(3, 1, 2, 1, 1, 2, (agreed[1],)))])
        await asyncio.sleep(0.01)
        await host.stop()
        damage(disk, b"agreed later")
        host = host_on(disk)
        await host.start()
        machine = Journal()
        group = host.open_group(0, [1, 2, 3], machine)
        await asyncio.sleep(0.01)
        assert group.damaged and machine.items == []
        host.receive([(0, AppendRequest(3, 1, 2, 0, 0, 2, tuple(agreed)))])
        await asyncio.sleep(0.01)
        assert not group.damaged and machine.items == [b"agreed", b"agreed later"]

    @in_virtual_time
    async def test_a_node_that_goes_on_alone_keeps_what_its_damaged_log_has_left(self):
        disk = new_disk()
        host = host_on(disk)
        group, _ = await open_one(host)
        for item in (b"first", b"lost for good", b"behind it"):
            await group.propose(item)
        await host.stop()
        damage(disk, b"lost for good")
        host = host_on(disk)
        await host.start()
        assert host.open_group(0, [1], Journal()).damaged
        await host.stop()
        host = host_on(disk)
        await host.start()
        machine = Journal()
        group = host.open_group(0, [1], machine, only_here=True)
        await group.wait_until_leader()
        await group.propose(b"second")
        await host.stop()
        host = host_on(disk)
        group, machine = await open_one(host)
        assert not group.damaged and machine.items == [b"first", b"second"]

    @pytest.mark.ci
    @pytest.mark.parametrize("sticky", [False, True])
    @in_virtual_time
    async def test_every_single_failing_disk_call(self, sticky):
        """Whichever call fails: what was acknowledged is there after a power cut, and nothing hangs."""

        async def session(disk, acknowledged, first):
            host = host_on(disk, SMALL)
            try:
                group, _ = await open_one(host)
                for number in range(first, first + 24):
                    data = b"%d" % number * 20
                    await group.propose(data)
                    acknowledged.append(data)
            except (DiskError, RaftStoppedError):
                pass
            finally:
                try:
                    await host.stop()
                except DiskError:
                    assert sticky or host.failure is None

        used, earlier = new_disk(), []
        await session(used, earlier, 100)
        failing, done = 0, False
        while not done:
            failing += 1
            disk, acknowledged = deepcopy(used), earlier.copy()
            disk.fail_call(failing, sticky=sticky)
            target = disk.calls + failing
            await session(disk, acknowledged, 200)
            done = disk.calls < target
            disk.heal()
            disk.crash(Random(failing))
            host = host_on(disk, SMALL)
            group, machine = await open_one(host)
            assert not group.damaged, failing
            assert [item for item in machine.items if item in acknowledged] == acknowledged, failing
            await host.stop()
        assert failing > 100


class TestManyGroups:
    @in_virtual_time
    async def test_what_all_groups_have_to_say_to_a_peer_in_a_turn_is_one_batch(self):
        sent = []
        network = MemoryNetwork()
        hosts = [host_of_three(node_id, network) for node_id in (1, 2, 3)]
        for host in hosts:
            await host.start()
            network.connect(host)
        groups = [[host.open_group(number, [1, 2, 3], Journal()) for number in range(20)] for host in hosts]
        await asyncio.sleep(3)
        send = network.send

        def record(to, batch):
            sent.append((to, list(batch)))
            send(to, batch)

        network.send = record  # a transport that looks on
        await asyncio.sleep(1)
        leading = {
            host.node_id: sum(group.is_leader for group in groups[at]) for at, host in enumerate(hosts)
        }
        assert sum(leading.values()) == 20
        beats = [(to, batch) for to, batch in sent if isinstance(batch[0][1], Heartbeat)]
        for to, batch in beats:
            sender = batch[0][1].sender
            # The heartbeats of every group that a node leads fall together, whenever it was elected.
            assert to != sender and len(batch) == leading[sender], (sender, to)
            assert {message.sender for _, message in batch} == {sender}
        peers = 2 * sum(count > 0 for count in leading.values())
        assert abs(len(beats) - 10 * peers) <= peers
        for host in hosts:
            await host.stop()

    @in_virtual_time
    async def test_a_hint_reaches_only_the_groups_that_the_lost_node_leads(self):
        host = host_on(new_disk())
        await host.start()
        groups = [host.open_group(number, [1, 2, 3], Journal()) for number in range(2)]
        host.receive([(0, Heartbeat(2, 1, 5, 0)), (1, Heartbeat(3, 1, 5, 0)), (9, Heartbeat(3, 1, 5, 0))])
        host.on_peer_lost(2)
        deadlines = [group.raft.next_deadline for group in groups]
        assert deadlines[0] is not None and deadlines[0] < 50
        assert deadlines[1] is not None and deadlines[1] >= 500


class SentMessages:
    """A transport that keeps what a host says."""

    def __init__(self):
        self.messages = []

    def send(self, to, batch):
        self.messages += [message for _, message in batch]


@in_virtual_time
async def test_a_read_waits_for_the_machine_and_not_for_the_log():
    """The leader says 60 while the snapshot at 40 is being stored and the one at 80 has arrived."""

    def chunk(index):
        state = b"\n".join([b"x"] * index)
        configuration = Configuration(frozenset({1, 2, 3}))
        return 0, SnapshotChunk(2, 1, 2, index, 2, configuration, len(state), 0, state)

    sent, machine = SentMessages(), Journal()
    host = host_on(new_disk(), transport=sent)
    await host.start()
    group = host.open_group(0, [1, 2, 3], machine)
    host.receive([(0, Heartbeat(2, 1, 2, 0))])
    await asyncio.sleep(0)
    read = group.read_index()
    await asyncio.sleep(0.01)
    asked = next(message for message in sent.messages if isinstance(message, ReadIndexRequest))
    host.receive([chunk(40), (0, ReadIndexAccepted(2, 1, 2, asked.read_id, 60))])
    await asyncio.sleep(0)
    host.receive([chunk(80)])
    seen = []
    read.add_done_callback(lambda _: seen.append((group.applied_index, len(machine.items))))
    assert await read == 60
    assert seen == [(80, 80)] and machine.restored == 2
    await host.stop()


@in_virtual_time
async def test_the_log_may_grow_to_half_the_size_of_the_snapshots():
    host = host_on(new_disk(), SMALL)
    group, _ = await open_one(host)
    await group.propose(bytes(40_000))
    snapshots = set()
    for _ in range(50):
        await group.propose(bytes(600))
        await asyncio.sleep(0.01)
        snapshots.add(group.raft.snapshot.index)
    assert len(snapshots) == 3
    await host.stop()
