"""When the log is written, and when the disk counts as one that takes no entries."""

import asyncio
import logging
from unittest.mock import Mock

from tests.unit.raft.raft_cluster import in_virtual_time, three_nodes

from odradek.raft.core.types import NORMAL, Entry, HardState
from odradek.raft.ports import NotLeaderError
from odradek.raft.store.snapshot_queue import ROOM_RETRY_S
from odradek.raft.store.wal import Wal
from odradek.raft.store.wal_writer import WalWriter
from odradek.storage.disk.memory_disk import MemoryDisk
from odradek.storage.disk.writability import SYNC_MS_MAX

SYNC_S_MAX = SYNC_MS_MAX // 1000


class Bench:
    """A log whose syncs end when they are told to."""

    def __init__(self):
        self.disk = MemoryDisk()
        self.disk.makedirs("w")
        self.syncs = []
        self.timers = []
        self.told = []
        self.durable = 0
        self.wal = Wal(self.disk, "w", 1, self, 1 << 20)
        self.wal.open()
        self.wal.take_group(0)
        self.writer = WalWriter("raft", self.wal, self._call_later, self.told.append)
        self.written = 0

    def _call_later(self, seconds, callback):
        self.timers.append((seconds, callback))
        return Mock(spec=asyncio.TimerHandle)

    def submit(self, log, end_offset, generation, target):
        self.sync_then(target, lambda: log.on_flushed(end_offset, generation))

    def sync_then(self, target, done):
        self.syncs.append(done)

    def close(self):
        """Nothing to end."""

    def on_durable(self, number):
        self.durable = number

    def append(self):
        self.written += 1
        entry = Entry(1, NORMAL, b"x" * 100)
        self.wal.append(
            self.on_durable,
            self.written,
            0,
            HardState(1),
            self.written,
            min(self.written - 1, 1),
            (entry,),
            0,
        )
        self.writer.flush()

    def sync(self):
        while self.syncs:
            self.syncs.pop(0)()

    def fire(self, count=1):
        for _ in range(count):
            self.timers.pop(0)[1]()


def levels(caplog):
    return [record.levelname for record in caplog.records]


def test_a_disk_that_stays_full_takes_no_entries_until_there_is_room(caplog):
    caplog.set_level(logging.INFO)
    bench = Bench()
    bench.disk.capacity = bench.disk.used_bytes
    bench.append()
    assert [seconds for seconds, _ in bench.timers] == [ROOM_RETRY_S] and bench.told == []
    bench.append()
    assert len(bench.timers) == 1  # no attempt out of turn
    bench.fire()
    bench.fire()
    assert bench.told == [False] and not bench.writer.is_writable
    bench.disk.capacity = None
    bench.fire()
    assert bench.told == [False, True]
    bench.sync()
    assert bench.durable == 2 and levels(caplog) == ["ERROR", "WARNING"]


def test_room_that_was_missing_for_a_moment_changes_nothing():
    bench = Bench()
    bench.disk.capacity = bench.disk.used_bytes
    bench.append()
    bench.disk.capacity = None
    bench.fire()
    bench.sync()
    assert bench.told == [] and bench.durable == 1


def test_a_disk_on_which_no_sync_ends_takes_no_entries_until_one_does(caplog):
    caplog.set_level(logging.INFO)
    bench = Bench()
    bench.append()
    bench.fire(SYNC_S_MAX - 1)
    bench.sync()
    bench.append()
    bench.fire(SYNC_S_MAX)  # slow, but the first sync has ended
    assert bench.told == []
    bench.fire()
    bench.append()
    bench.fire(3)
    assert bench.told == [False] and levels(caplog) == ["ERROR"]
    bench.sync()
    bench.fire()
    assert bench.told == [False, True] and bench.durable == 3 and levels(caplog) == ["ERROR", "WARNING"]
    assert not bench.timers  # without writes there is nothing to look at


@in_virtual_time
async def test_the_leader_of_a_full_disk_hands_over_and_does_not_come_back_while_it_is_full():
    cluster, old = await three_nodes()
    items = [b"%d" % number for number in range(150)]
    disk = cluster.disks[old]
    disk.capacity = disk.used_bytes
    terms, refused = set(), 0
    for item in items:
        while True:
            leader = await cluster.leader()
            try:
                await cluster.groups[leader].propose(item)
                break
            except NotLeaderError:
                refused += 1
                await asyncio.sleep(0.01)
        terms.add(cluster.groups[leader].term)
        await asyncio.sleep(0.02)
    assert leader != old and len(terms) == 2 and refused < 5
    # It goes on with what it hears, as far as memory can hold it.
    await cluster.until(lambda: cluster.machines[old].items == items)
    disk.capacity = None
    await cluster.groups[leader].propose(b"end")
    await cluster.crash(next(node_id for node_id in cluster.groups if node_id not in (leader, old)))
    await cluster.groups[leader].propose(b"with the old one")
    assert cluster.groups[leader].term == max(terms)


@in_virtual_time
async def test_a_cluster_whose_disks_are_all_full_goes_on_when_there_is_room():
    cluster, old = await three_nodes()
    others = [node_id for node_id in cluster.groups if node_id != old]
    for disk in cluster.disks.values():
        disk.capacity = disk.used_bytes
    waiting = cluster.groups[old].propose(b"a")
    await asyncio.sleep(5)
    assert not waiting.done() and await cluster.leader() == old
    cluster.network.disconnect(old)
    await asyncio.sleep(30)
    assert not any(cluster.groups[node_id].is_leader for node_id in others)
    for disk in cluster.disks.values():
        disk.capacity = None
    new = await cluster.leader(*others)
    await cluster.groups[new].propose(b"b")
    assert cluster.machines[new].items == [b"a", b"b"]
    waiting.cancel()
