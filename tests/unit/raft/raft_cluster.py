"""Hosts on disks in memory, in virtual time: what the tests of host and group stand on."""

import asyncio
from functools import wraps
from random import Random

from tests.support.in_process.virtual_loop import VirtualLoop

from odradek.raft.core.config import RaftConfig
from odradek.raft.host import HostSettings, RaftHost
from odradek.raft.memory_transport import MemoryNetwork
from odradek.raft.ports import LaterReleaseError
from odradek.storage.disk.flusher import SteppedFlusher
from odradek.storage.disk.memory_disk import MemoryDisk

SETTINGS = HostSettings()
SMALL = HostSettings(
    raft=RaftConfig(snapshot_chunk_bytes=64),
    segment_bytes=600,
    segments_max=3,
    snapshot_log_bytes=900,
    trailing_log_bytes=0,
)


def run(main):
    loop = VirtualLoop()
    try:
        loop.run_until_complete(asyncio.wait_for(main, 3600))
    finally:
        loop.close()


def in_virtual_time(story):
    """For an async test: a busy machine is no reason to elect another leader."""

    @wraps(story)
    def test(*arguments, **fixtures):
        run(story(*arguments, **fixtures))

    return test


class Journal:
    """A machine that keeps what it was told, as text. `release`: it can read entries up to `release 7`, say."""

    def __init__(self, release=1):
        self.release = release
        self.items = []
        self.leadership = []
        self.restored = 0

    def apply(self, index, data):
        if data == b"poison":
            raise ValueError("cannot apply this")
        if data.startswith(b"release ") and int(data[8:]) > self.release:
            raise LaterReleaseError(data.decode())
        self.items.append(data)

    def snapshot(self):
        return b"\n".join(self.items)

    def restore(self, data):
        self.items = data.split(b"\n") if data else []
        self.restored += 1

    def on_leadership(self, is_leader, term):
        self.leadership.append((is_leader, term))


def new_disk():
    disk = MemoryDisk()
    disk.makedirs("data")
    disk.sync_dir("")
    return disk


def damage(disk, text, path="data/raft"):
    """Flip a bit of the entry that holds `text`."""
    name = f"{path}/wal/{disk.listdir(f'{path}/wal')[0]}"
    disk.flip_bit(name, disk.read(name).index(text))


def host_on(disk, settings=SETTINGS, **arguments):
    return RaftHost(
        1, disk, "data/raft", flusher=SteppedFlusher, settings=settings, random=Random(1), **arguments
    )


async def open_one(host):
    await host.start()
    machine = Journal()
    group = host.open_group(0, [1], machine)
    await group.wait_until_leader()
    return group, machine


class Cluster:
    """Hosts on disks of their own, in virtual time; 1, 2 and 3 found the group."""

    def __init__(self, settings=SETTINGS):
        self.settings = settings
        self.network = MemoryNetwork(delay_ms=2)
        self.disks = {node_id: new_disk() for node_id in (1, 2, 3, 4, 5)}
        self.told_members = {}
        self.hosts = {}
        self.groups = {}
        self.machines = {}
        self.failures = {}

    async def start(self, *node_ids, voters=(1, 2, 3), release=1):
        for node_id in node_ids:
            host = RaftHost(
                node_id,
                self.disks[node_id],
                "data/raft",
                transport=self.network,
                flusher=SteppedFlusher,
                settings=self.settings,
                random=Random(node_id),
                on_failure=self.failures.setdefault(node_id, []).append,
                on_membership=self._on_membership,
            )
            await host.start()
            self.network.connect(host)
            self.hosts[node_id] = host
            self.machines[node_id] = Journal(release)
            self.groups[node_id] = host.open_group(0, voters, self.machines[node_id])

    def _on_membership(self, group):
        self.told_members.setdefault(group.raft.node_id, []).append(sorted(group.membership.members))

    async def crash(self, node_id):
        """Power cut: the host ends without a word, and its disk loses what was not synced."""
        self.network.disconnect(node_id)
        host = self.hosts.pop(node_id)
        host._context = None
        del self.groups[node_id], self.machines[node_id]
        self.disks[node_id].crash(Random(node_id))

    async def leader(self, *among):
        """The node that leads, as soon as one of these (or of all) does."""
        allowed = among or (1, 2, 3, 4, 5)

        def leaders():
            return [
                node_id for node_id in allowed if node_id in self.groups and self.groups[node_id].is_leader
            ]

        await self.until(leaders)
        return leaders()[0]

    async def until(self, condition):
        for _ in range(2000):
            if condition():
                return
            await asyncio.sleep(0.01)
        raise AssertionError("it did not happen in 20 s")

    async def same(self, items):
        await self.until(lambda: all(machine.items == items for machine in self.machines.values()))


async def three_nodes(settings=SETTINGS):
    """A cluster, and the id of its leader."""
    cluster = Cluster(settings)
    await cluster.start(1, 2, 3)
    return cluster, await cluster.leader()
