"""Clusters that grow and shrink by `controller.quorum.voters`, in virtual time: quorums over a network in memory."""

import asyncio
from dataclasses import replace
from functools import wraps
from inspect import Signature, signature
from random import Random

import pytest
from tests.support.waiting import until
from tests.unit.node.quorum.machine import Machine
from tests.unit.raft.raft_cluster import run

from odradek.node.config import ConfigError, NodeConfig
from odradek.node.ports import system_ports
from odradek.node.quorum.known_voters import read_known_voters
from odradek.node.quorum.quorum import LocalQuorum
from odradek.storage.disk.flusher import SteppedFlusher
from odradek.storage.disk.memory_disk import MemoryDisk


class Link:
    """One node's transport: it reaches the peers that its settings name, where theirs name it too."""

    port = 0

    def __init__(self, cluster, node_id, peers, *calls):
        self.cluster, self.node_id, self.peers = cluster, node_id, set(peers)
        self.on_batch, self.on_lost, self.on_found = calls

    def others(self):
        links = [self.cluster.links.get(peer) for peer in self.peers - {self.node_id}]
        return [link for link in links if link is not None and self.node_id in link.peers]

    def start(self, dial):
        self.cluster.links[self.node_id] = self
        for other in self.others():
            other.on_found(self.node_id)
            self.on_found(other.node_id)

    def set_peers(self, peers):
        self.peers = set(peers)

    def send(self, to, batch):
        asyncio.get_running_loop().call_soon(self.deliver, to, batch)

    def deliver(self, to, batch):
        for other in self.others():
            if other.node_id == to and self.cluster.links.get(self.node_id) is self:
                other.on_batch(batch)

    async def ask(self, to, frame, timeout_ms):
        raise NotImplementedError

    async def stop(self):
        if self.cluster.links.pop(self.node_id, None) is not None:
            for other in self.others():
                other.on_lost(self.node_id)


class Cluster:
    def __init__(self):
        self.links = {}
        self.disks = {}
        self.quorums = {}
        self.machines = {}
        self.removed = []

    async def start(self, node_id, voters, *, force=False):
        disk = self.disks.setdefault(node_id, MemoryDisk())
        named = ",".join(f"{one}@h:{one}" for one in sorted(voters))
        config = NodeConfig(
            {
                "process.roles": "broker,controller",
                "node.id": str(node_id),
                "listeners": "PLAINTEXT://h:9092,CONTROLLER://h:9093",
                "controller.listener.names": "CONTROLLER",
                "controller.quorum.voters": named,
                "controller.quorum.fetch.timeout.ms": "50",
            }
        )
        known = read_known_voters(disk, config)
        if force:
            known = known.forced()

        def connect(node_id, cluster_id, peers, *calls):
            return Link(self, node_id, peers, *calls)

        def fail(error):
            raise AssertionError("consensus failed") from error

        ports = replace(
            system_ports(asyncio.get_running_loop()),
            random=Random(node_id),
            raft_transport=connect,
            flusher=SteppedFlusher,
        )
        quorum = LocalQuorum(
            known.apply_to(config),
            ports,
            disk,
            lambda: "c",
            fail,
            lambda lost: None,
            None,
            known,
            self.removed.append,
        )
        quorum.balance_interval_s = 0.02
        self.quorums[node_id], self.machines[node_id] = quorum, Machine()
        await quorum.start()
        quorum.open(self.machines[node_id], [Machine(), Machine()])
        return quorum

    async def stop(self, *nodes):
        for node_id in nodes or list(self.quorums):
            await self.quorums.pop(node_id).stop()

    async def restart(self, node_id, voters):
        await self.stop(node_id)
        quorum = await self.start(node_id, voters)
        await quorum.current()

    async def await_voters(self, voters):
        """Until all groups of the nodes that run and vote have exactly these voters."""
        await until(
            lambda: all(
                group.membership.voters == voters
                for node_id, quorum in self.quorums.items()
                if node_id in voters
                for group in quorum.groups
            )
        )

    async def await_settled(self, node_id):
        """Until the changed setting of this node is carried out, and noted."""
        await until(lambda: self.quorums[node_id]._setting is None)

    async def propose(self, data):
        leaders = [quorum for quorum in self.quorums.values() if quorum.metadata.is_leader]
        await leaders[0].metadata.propose(data)


def story(tell):
    """Run a test in virtual time, with a cluster as its first argument."""

    @wraps(tell)
    def test(**arguments):
        async def whole():
            cluster = Cluster()
            await tell(cluster, **arguments)
            await cluster.stop()

        run(whole())

    test.__signature__ = Signature(list(signature(tell).parameters.values())[1:])
    return test


async def founded(cluster, voters):
    for node_id in voters:
        await cluster.start(node_id, voters)
    await asyncio.gather(*(quorum.current() for quorum in cluster.quorums.values()))
    await cluster.propose(b"before")


@pytest.mark.ci
@pytest.mark.parametrize(
    ("before", "after"), [({1}, {1, 2, 3}), ({1}, {1, 2}), ({1, 2, 3}, {1, 2, 3, 4, 5}), ({3}, {1, 2, 3})]
)
@story
async def test_a_cluster_grows_by_its_setting(cluster, before, after):
    await founded(cluster, before)
    for node_id in sorted(after - before):
        await cluster.start(node_id, after)  # they found nothing of their own
    for node_id in sorted(before):
        await cluster.restart(node_id, after)
    await cluster.await_voters(after)
    for node_id, quorum in cluster.quorums.items():
        await quorum.current()
        assert cluster.machines[node_id].applied == [b"before"]


@story
async def test_a_cluster_serves_while_a_new_voter_does_not_come(cluster):
    await founded(cluster, {1})
    await cluster.stop(1)
    first = await cluster.start(1, {1, 2, 3})
    await first.current()
    second = await cluster.start(2, {1, 2, 3})
    await second.current()  # it learns, and can be a broker
    await asyncio.sleep(5)
    assert first.metadata.membership.voters == {1}
    await cluster.start(3, {1, 2, 3})
    await cluster.await_voters({1, 2, 3})


@pytest.mark.ci
@story
async def test_growing_goes_on_after_a_restart_at_any_step(cluster):
    await founded(cluster, {1})
    await cluster.stop(1)
    for node_id in (2, 3):
        await cluster.start(node_id, {1, 2, 3})
    steps = set()
    for pause_ms in range(0, 400, 7):
        await cluster.start(1, {1, 2, 3})
        await asyncio.sleep(pause_ms / 1000)
        membership = cluster.quorums[1].metadata.membership
        steps.add((len(membership.incoming), len(membership.learners)))
        await cluster.stop(1)
    await cluster.start(1, {1, 2, 3})
    await cluster.await_voters({1, 2, 3})
    assert {(1, 0), (3, 0)} <= steps, steps


@pytest.mark.ci
@pytest.mark.parametrize("leader", [1, 2])
@story
async def test_a_cluster_shrinks_to_the_node_that_its_setting_names(cluster, leader):
    await founded(cluster, {1, 2, 3})
    await cluster.stop(1)
    await asyncio.sleep(1)
    only = await cluster.start(1, {1})
    assert not only.is_alone, "the others are brokers still"
    await only.current()
    if leader == 1:
        only.metadata.claim_leadership()
    await cluster.await_settled(1)
    assert cluster.removed == [{2, 3}]
    await cluster.stop(2, 3)
    await cluster.propose(b"after")
    for shard in only.shards:
        await shard.wait_until_leader()
    await cluster.stop(1)
    again = await cluster.start(1, {1})
    await again.current()
    assert cluster.machines[1].applied == [b"before", b"after"]
    await until(lambda: not again.metadata.membership.learners)


@pytest.mark.ci
@story
async def test_nodes_that_all_leave_voters_out_do_not_take_the_lead_from_each_other(cluster):
    await founded(cluster, {1, 2, 3, 4, 5})
    for node_id in (1, 2, 5):
        await cluster.stop(node_id)
        quorum = await cluster.start(node_id, {1, 2, 5})
        quorum.balance_interval_s = 1.0
        await quorum.current()
        await asyncio.sleep(0.3)
    await cluster.await_voters({1, 2, 5})


@pytest.mark.ci
@story
async def test_settings_that_exclude_each_other_are_told(cluster, caplog):
    await founded(cluster, {1, 2, 3})
    await cluster.stop(1)
    await cluster.start(1, {1, 3})
    await cluster.await_settled(1)
    await cluster.restart(2, {2, 3})
    await until(lambda: "use the same setting on all nodes" in caplog.text)
    assert cluster.quorums[1].metadata.membership.voters == {1, 3}


@story
async def test_a_voter_is_replaced_while_it_is_gone(cluster):
    await founded(cluster, {1, 2, 3})
    await cluster.stop(3)
    await cluster.start(4, {1, 2, 4})
    for node_id in (1, 2):
        await cluster.restart(node_id, {1, 2, 4})
    await cluster.await_voters({1, 2, 4})


@pytest.mark.ci
@story
async def test_a_voter_is_not_removed_while_the_others_need_it(cluster):
    await founded(cluster, {1, 2, 3})
    await cluster.stop(1, 3)
    await cluster.start(1, {1, 3})  # leaves out node 2, which answers, and not node 3, which does not
    await cluster.quorums[1].current()
    await asyncio.sleep(10)
    assert cluster.quorums[1].metadata.membership.voters == {1, 2, 3}
    await cluster.start(3, {1, 2, 3})
    await cluster.await_voters({1, 3})


@pytest.mark.ci
@story
async def test_nodes_do_not_take_the_lead_for_a_removal_that_has_to_wait(cluster):
    await founded(cluster, {1, 2, 3, 4, 5, 6, 7})
    await cluster.stop(3, 4, 5)
    for node_id in (1, 2):
        await cluster.restart(node_id, {1, 2, 3, 4, 5})
    await asyncio.sleep(1)
    term = cluster.quorums[1].metadata.term
    await asyncio.sleep(8)
    assert cluster.quorums[1].metadata.term == term
    await cluster.start(3, {1, 2, 3, 4, 5})
    await cluster.await_voters({1, 2, 3, 4, 5})


@story
async def test_an_unchanged_setting_undoes_no_other_change(cluster):
    await founded(cluster, {1, 2, 3})
    leader = next(quorum for quorum in cluster.quorums.values() if quorum.metadata.is_leader)
    assert leader.voter_changes is not None
    await leader.voter_changes.change(frozenset({1, 2}), until_committed=True)
    for node_id in (1, 2, 3):
        await cluster.restart(node_id, {1, 2, 3})
    await asyncio.sleep(3)
    assert cluster.quorums[1].metadata.membership.voters == {1, 2}


@pytest.mark.ci
@story
async def test_voters_that_are_gone_are_named_and_can_be_given_up(cluster):
    await founded(cluster, {1, 2, 3})
    await asyncio.sleep(1)
    await cluster.stop()
    alone = await cluster.start(1, {1})
    with pytest.raises(
        ConfigError, match=r"names node 1 only, .* voters 1, 2, 3, .* node 2, 3 does not .*--force-voters"
    ):
        await alone.current()
    await cluster.stop(1)
    with pytest.raises(
        ConfigError, match=r"--force-voters makes this node the only voter, but .* names others"
    ):
        await cluster.start(1, {1, 2}, force=True)
    histories = set()
    for force in (True, True, False):
        forced = await cluster.start(1, {1}, force=force)
        histories.add(forced._host.history.ids)
        await forced.current()
        await cluster.await_settled(1)
        await forced.metadata.propose(b"after")
        for shard in forced.shards:
            await shard.wait_until_leader()
        await cluster.stop(1)
    assert cluster.removed == [{2, 3}], "once"
    assert len(histories) == 1 and "" not in histories, "the others are given up once"
    assert cluster.machines[1].applied == [b"before", b"after", b"after", b"after"]


@story
async def test_voters_that_go_on_are_not_given_up(cluster):
    await founded(cluster, {1, 2, 3})
    await cluster.stop(1)
    with pytest.raises(ConfigError, match=r"is only for lost voters, but node \d runs and leads the others"):
        await cluster.start(1, {1}, force=True)
    await cluster.restart(1, {1, 2, 3})
    await cluster.propose(b"after")
    await until(lambda: cluster.machines[1].applied == [b"before", b"after"])


@story
async def test_a_log_that_was_given_up_is_used_again_only_by_force(cluster):
    await founded(cluster, {1, 2, 3})
    host = cluster.quorums[1]._host
    host._on_failure = None
    host.history.give_up("the log of node 1 was given up")
    await cluster.stop()
    with pytest.raises(ConfigError, match="the log of node 1 was given up"):
        await cluster.start(1, {1, 2, 3})
    for force in (True, False):
        await cluster.stop(1)
        again = await cluster.start(1, {1}, force=force)
        await again.current()
        assert cluster.machines[1].applied == [b"before"]


@story
async def test_data_without_addresses_of_its_voters_says_what_to_do(cluster):
    await founded(cluster, {1, 2, 3})
    host_path = cluster.quorums[1]._host.path
    await cluster.stop()
    cluster.disks[1].remove(f"{host_path}/voters.properties")
    with pytest.raises(ConfigError, match=r"has the voters 1, 2, 3, .* start it once with the old setting"):
        await cluster.start(1, {1})
