"""Consensus on nodes: when the metadata is current, and who comes to lead the coordinator shards."""

import asyncio
import contextlib
import itertools
from dataclasses import replace
from random import Random
from unittest.mock import Mock

import pytest
from tests.unit.node.quorum.machine import Machine
from tests.unit.raft.raft_cluster import damage, in_virtual_time

from odradek.node.config import ConfigError, NodeConfig
from odradek.node.log_dirs.identity import claim_directories, identify, join_cluster
from odradek.node.ports import system_ports
from odradek.node.quorum.quorum import LocalQuorum
from odradek.raft.core.quorum import Configuration
from odradek.raft.ports import LaterReleaseError, RaftError
from odradek.raft.transport.handshake import History
from odradek.storage.disk.memory_disk import MemoryDisk
from odradek.storage.disk.port import DiskError


class Network:
    """Transports that hand batches over in the next turn of the loop."""

    def __init__(self):
        self.receivers = {}
        self.on_lost = {}
        self.on_found = {}
        self.on_ask = {}
        self.history = History()
        self.former_peers = {}

    def join(self, node_id, cluster_id, peers, on_batch, on_peer_lost, on_peer_found, on_ask):
        self.receivers[node_id] = on_batch
        self.on_lost[node_id] = on_peer_lost
        self.on_found[node_id] = on_peer_found
        self.on_ask[node_id] = on_ask
        return self

    def start(self, dial):
        """Nothing to open."""

    def send(self, to, batch):
        asyncio.get_running_loop().call_soon(self._deliver, to, batch)

    def set_peers(self, peers):
        """All are reached."""

    def address_of(self, peer):
        return ("h", peer)

    async def ask(self, to, frame, timeout_ms):
        return await self.on_ask[to](frame)

    def _deliver(self, to, batch):
        if to in self.receivers:
            self.receivers[to](batch)

    async def stop(self):
        """Nothing to end."""


def config(node_id, voters):
    return NodeConfig(
        {
            "process.roles": "broker,controller",
            "node.id": str(node_id),
            "listeners": "PLAINTEXT://h:9092,CONTROLLER://h:19093",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(f"{one}@h:{one}" for one in range(1, voters + 1)),
            "controller.quorum.fetch.timeout.ms": "50",
        }
    )


def failed(error):
    raise AssertionError("consensus failed") from error


def made(network, node_id, voters, disk=None, fail=failed):
    ports = replace(
        system_ports(asyncio.get_running_loop()),
        random=Random(node_id),
        raft_transport=network.join,
        is_threaded=False,
    )

    async def answer(frame):
        return b"%d: %s" % (node_id, frame)

    return LocalQuorum(
        config(node_id, voters),
        ports,
        disk or MemoryDisk(),
        lambda: "c",
        fail,
        lambda lost: None,
        answer,
    )


async def three_voters(shards, balance_interval_s=1):
    network = Network()
    quorums = [made(network, node_id, 3) for node_id in (1, 2, 3)]
    for quorum in quorums:
        quorum.balance_interval_s = balance_interval_s
        await quorum.start()
        quorum.open(Machine(), [Machine() for _ in range(shards)])
    return network, quorums


@in_virtual_time
async def test_alone_everything_is_led_here_at_once():
    quorum = made(Network(), 1, 1)
    assert quorum.is_alone
    await quorum.start()
    quorum.open(Machine(), [Machine(), Machine()])
    await quorum.current()
    assert quorum.metadata.is_leader and all(shard.is_leader for shard in quorum.shards)
    await quorum.stop()


@pytest.mark.ci
@in_virtual_time
async def test_who_is_waited_for_is_told_at_once_and_again(caplog):
    network = Network()
    quorums = [made(network, node_id, 3) for node_id in (1, 2, 3)]
    for quorum in quorums[:2]:
        await quorum.start()
        quorum.open(Machine(), [])
    network.on_found[1](2)
    waiting = asyncio.ensure_future(quorums[0].current())
    await asyncio.sleep(40)
    assert [
        record.getMessage() for record in caplog.records if record.name == "odradek.node.quorum.quorum"
    ] == [
        f"not ready after {seconds} s: a new cluster needs all voters of controller.quorum.voters;"
        " no answer from node 3"
        for seconds in (2, 32)
    ]
    await quorums[2].start()
    quorums[2].open(Machine(), [])
    await waiting
    caplog.clear()
    for quorum in quorums[1:]:
        await quorum.stop()
        network.on_lost[1](quorum._config.node_id)
        del network.receivers[quorum._config.node_id]
    waiting = asyncio.ensure_future(quorums[0].current())
    await asyncio.sleep(10)
    assert "needs a majority of the voters 1, 2, 3; no answer from node 2, 3" in caplog.text
    for other in (2, 3):
        network.on_found[1](other)  # they hear this node, and do not find it themselves
    await asyncio.sleep(30)
    assert "all answer, and must reach this node at h:1 (controller.quorum.voters there)" in caplog.text
    waiting.cancel()
    await quorums[0].stop()


@in_virtual_time
async def test_a_slow_leader_is_not_reported_as_missing(caplog):
    network, quorums = await three_voters(0)
    await quorums[1].current()
    receive = network.receivers[2]
    network.receivers[2] = lambda batch: receive(
        [one for one in batch if "Read" not in type(one[1]).__name__]
    )
    for other in (1, 3):
        network.on_found[2](other)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(quorums[1].current(), 5)
    assert "not ready after 2 s: node 1 is the active controller, but a read" in caplog.text
    for quorum in quorums:
        await quorum.stop()


@in_virtual_time
async def test_a_node_that_may_not_found_joins_a_cluster_that_exists():
    network = Network()
    quorums = [made(network, node_id, 3) for node_id in (1, 2, 3)]
    for quorum in quorums:
        await quorum.start()
        quorum.open(Machine(), [], may_found=quorum is not quorums[2])
    await asyncio.sleep(10)
    assert [quorum.metadata.term for quorum in quorums] == [0, 0, 0]


@in_virtual_time
async def test_shards_come_to_their_nodes():
    _, quorums = await three_voters(shards=6, balance_interval_s=0.02)
    async with asyncio.timeout(20):
        for number in range(6):
            await quorums[number % 3].shards[number].wait_until_leader()


@in_virtual_time
async def test_a_shard_is_not_given_back_to_a_node_that_has_just_returned():
    network, quorums = await three_voters(shards=1, balance_interval_s=0.02)
    first, second, _ = (quorum.shards[0] for quorum in quorums)
    async with asyncio.timeout(20):
        await first.wait_until_leader()
        for other in (2, 3):
            network.on_lost[other](1)
            network.on_found[other](1)
        await first.transfer_leadership(2)
        await second.wait_until_leader()
        await asyncio.sleep(0.2)
        assert second.is_leader
        quorums[1].settled_after_s = 0.1
        await first.wait_until_leader()


@in_virtual_time
async def test_a_node_that_will_stop_hands_over_what_it_leads():
    _, quorums = await three_voters(shards=1)
    await asyncio.gather(*(quorum.current() for quorum in quorums))
    leader = next(quorum for quorum in quorums if quorum.metadata.is_leader)
    await leader.metadata.propose(b"agreed")
    await leader.hand_over()
    assert not leader.metadata.is_leader and not leader.shards[0].is_leader


@in_virtual_time
async def test_removed_voters_may_be_switched_off_once_the_change_is_confirmed():
    network, quorums = await three_voters(shards=3)
    await asyncio.gather(*(quorum.current() for quorum in quorums))
    left = next(quorum for quorum in quorums if quorum.metadata.is_leader)
    node_id = left._config.node_id
    assert left.voter_changes is not None
    await left.voter_changes.change(frozenset({node_id}), until_committed=True)
    network.receivers = {node_id: network.receivers[node_id]}
    async with asyncio.timeout(5):
        for shard in left.shards:
            await shard.wait_until_leader()
            await shard.propose(b"offsets")


@in_virtual_time
async def test_a_voter_is_taken_out_and_comes_back_in_all_groups():
    network = Network()
    quorums = [made(network, node_id, 3) for node_id in (1, 2, 3)]
    machines = [Machine() for _ in quorums]
    for quorum, machine in zip(quorums, machines, strict=True):
        quorum.balance_interval_s = 0.02
        await quorum.start()
        quorum.open(machine, [Machine(), Machine(), Machine()])
    await asyncio.gather(*(quorum.current() for quorum in quorums))

    async def change(voters):
        leader = next(quorum for quorum in quorums if quorum.metadata.is_leader)
        assert leader.voter_changes is not None
        await leader.voter_changes.change(frozenset(voters), until_committed=True)

    async def everywhere(voters):
        """Until all groups of all nodes have these voters, and the others learn."""
        learners = {1, 2, 3} - voters
        async with asyncio.timeout(20):
            while True:
                found = {group.membership for quorum in quorums for group in quorum.groups}
                if found == {Configuration(frozenset(voters), frozenset(), frozenset(learners))}:
                    return
                await asyncio.sleep(0.005)

    first = next(quorum for quorum in quorums if quorum.metadata.is_leader)._config.node_id
    rest = {1, 2, 3} - {first}
    await change(rest)  # the leader itself
    await everywhere(rest)
    async with asyncio.timeout(20):
        await next(iter(quorum for quorum in quorums if quorum._config.node_id in rest)).current()
    leader = next(quorum for quorum in quorums if quorum.metadata.is_leader)
    await leader.metadata.propose(b"agreed")
    for quorum, machine in zip(quorums, machines, strict=True):
        await quorum.current()
        assert machine.applied == [b"agreed"], "who only learns has it too"
    await change({1, 2, 3})
    await everywhere({1, 2, 3})


async def write_and_damage(disks):
    """Every node loses an entry that was acknowledged, and each another one."""
    network = Network()
    quorums = [made(network, node_id, len(disks), disk=disk) for node_id, disk in enumerate(disks, 1)]
    for quorum in quorums:
        await quorum.start()
        quorum.open(Machine(), [])
    await asyncio.gather(*(quorum.current() for quorum in quorums))
    leader = next(quorum for quorum in quorums if quorum.metadata.is_leader)
    texts = [b"acknowledged %d" % number for number in range(len(disks))]
    for text in texts:
        await leader.metadata.propose(text)
    await asyncio.sleep(1)
    for quorum in quorums:
        await quorum.stop()
    for quorum, disk, text in zip(quorums, disks, texts, strict=True):
        damage(disk, text, quorum._host.path)


@in_virtual_time
async def test_a_single_node_whose_log_is_damaged_says_what_to_do():
    disk = MemoryDisk()
    await write_and_damage([disk])
    quorum = made(Network(), 1, 1, disk=disk)
    await quorum.start()
    with pytest.raises(ConfigError, match=r"lost acknowledged entries .*group 0.* copy.* --force-voters"):
        quorum.open(Machine(), [])
    await quorum.stop()


@in_virtual_time
async def test_nodes_that_all_lost_entries_elect_no_leader_and_say_why(caplog):
    disks = [MemoryDisk() for _ in range(3)]
    await write_and_damage(disks)
    network = Network()
    quorums = [made(network, node_id, 3, disk=disk) for node_id, disk in enumerate(disks, 1)]
    machines = [Machine() for _ in quorums]
    for quorum, machine in zip(quorums, machines, strict=True):
        await quorum.start()
        quorum.open(machine, [])
    caplog.clear()
    waiting = [asyncio.ensure_future(quorum.current()) for quorum in quorums]
    await asyncio.sleep(10)
    assert caplog.text.count("has lost entries. A leader restores them") == 3
    assert not any(quorum.metadata.is_leader for quorum in quorums)
    assert not any(machine.applied for machine in machines)
    for task in waiting:
        task.cancel()
    await asyncio.wait(waiting)


async def first_start(disk):
    """What a new node writes before it serves."""
    identity = claim_directories(disk, ["a", "b"], node_id=1, metadata_dir="m")
    quorum = made(Network(), 1, 1, disk=disk, fail=lambda error: None)
    try:
        await quorum.start(identity.metadata_dir)
        quorum.open(Machine(), [])
        await quorum.current()
        join_cluster(disk, identity, "c")
    finally:
        await quorum.stop()


@pytest.mark.ci
@in_virtual_time
async def test_a_new_node_starts_again_whenever_the_power_was_cut():
    """What it leaves is never taken for a cluster that lost its metadata."""
    for nth in itertools.count(1):
        for rng in (None, Random(nth)):
            disk = MemoryDisk()
            disk.fail_call(nth, sticky=True)
            with contextlib.suppress(ConfigError, DiskError, RaftError):
                await first_start(disk)
            is_complete = disk.calls < nth
            disk.crash(rng)
            disk.heal()
            await first_start(disk)
            assert identify(disk, ["b", "a"], node_id=1, metadata_dir="m").cluster_id == "c"
        if is_complete:
            return


@in_virtual_time
async def test_the_metadata_of_another_node_is_refused():
    disk = MemoryDisk()
    await first_start(disk)
    quorum = made(Network(), 2, 2, disk=disk)
    with pytest.raises(ConfigError, match=r"the metadata in m/raft cannot be used: .* belongs to node 1"):
        await quorum.start("m")
    await quorum.stop()


@in_virtual_time
async def test_a_voter_that_waits_for_its_lost_metadata_still_waits_after_a_restart():
    """What it writes while it waits is no metadata; and the lost one is taken again when it is back."""
    disk = MemoryDisk()
    await first_start(disk)
    for _ in range(2):
        identity = claim_directories(disk, ["a", "b"], node_id=1, metadata_dir="n", is_alone=False)
        assert identity.lost_metadata.startswith("a belongs to cluster c")
        quorum = made(Network(), 1, 3, disk=disk)
        await quorum.start(identity.metadata_dir)
        quorum.open(Machine(), [], may_found=False)
        await asyncio.sleep(1)
        await quorum.stop()
        assert disk.listdir("n/raft/wal")
    assert claim_directories(disk, ["n", "a", "b"], node_id=1, metadata_dir="m").metadata_dir == "m"


@pytest.mark.parametrize("joins", [True, False])
@in_virtual_time
async def test_large_shards_load_when_the_node_has_joined_or_fails_to(joins):
    disk = MemoryDisk()
    for is_first in (True, False):
        quorum, machine = made(Network(), 1, 1, disk=disk), Machine()
        await quorum.start()
        quorum.open(Machine(), [machine])
        await quorum.current()
        if is_first:
            await quorum.shards[0].propose(bytes(3 << 20))
            await quorum.stop()
    await asyncio.sleep(1)
    assert not machine.applied and not quorum.shards[0].is_leader
    if joins:
        quorum.on_joined()
    await asyncio.sleep(0.1 if joins else 10)
    assert machine.applied and quorum.shards[0].is_leader
    await quorum.stop()


@in_virtual_time
async def test_a_starting_node_applies_much_from_the_leader_only_when_it_has_joined():
    _, quorums = await three_voters(1)
    await asyncio.sleep(3)
    leader, follower, _ = quorums
    leader.on_joined()
    index = await leader.shards[0].propose(bytes(3 << 20))
    await asyncio.sleep(1)
    assert follower.shards[0].applied_index < index
    follower.on_joined()
    await asyncio.sleep(0.1)
    assert follower.shards[0].applied_index == index
    for quorum in quorums:
        await quorum.stop()


@pytest.mark.parametrize("size", [1, 3 << 20])
@in_virtual_time
async def test_a_shard_snapshot_of_a_later_release_is_named(size, caplog):
    disk, machine, failures = MemoryDisk(), Machine(), []
    machine.snapshot, machine.restore = lambda: bytes(size), Mock(side_effect=LaterReleaseError("layout 9"))
    quorum = made(Network(), 1, 1, disk=disk)
    await quorum.start()
    quorum.open(Machine(), [machine])
    await quorum.current()
    quorum.shards[0].take_snapshot()
    await asyncio.sleep(1)
    await quorum.stop()

    quorum, message = made(Network(), 1, 1, disk=disk, fail=failures.append), "uses layout 9, which needs"
    await quorum.start()
    if size == 1:
        with pytest.raises(ConfigError, match=message):
            quorum.open(Machine(), [machine])
    else:
        quorum.open(Machine(), [machine])
        quorum.on_joined()
        await asyncio.sleep(1)
        assert message in str(failures[0]) and message in caplog.text and "Traceback" not in caplog.text
    await quorum.stop()
