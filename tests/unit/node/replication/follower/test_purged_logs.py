"""A follower never keeps a record whose tombstone or marker its leader has purged, and starts over only for that."""

from dataclasses import replace

import pytest
from tests.support.in_process.compacting import COMPACT, RETENTION_MS, compact, read_committed
from tests.support.in_process.replication_config import replication_config
from tests.support.in_process.replication_world import ClusterWorld
from tests.support.in_process.storage_kit import NOW_MS, end_txn, keyed, produce

from odradek.node.partition.waiters import APPENDED
from odradek.storage.disk.port import DiskFullError
from odradek.storage.log.purge_point import PURGE_POINT
from odradek.storage.segment.segment import Segment

FILLERS = [(b"filler %d" % number, b"v" * 100) for number in range(30)]


class Table(ClusterWorld):
    """A compacted partition that node 1 leads. Each Fetch copies one batch."""

    def __init__(self):
        super().__init__(3, replication_config(fetch_bytes_max=1), COMPACT)
        self.create()

    def log(self, node_id):
        return self.nodes[node_id].dirs.open("t", 0, self.image.topic("t").topic_id, COMPACT)

    async def write(self, function, *arguments, **options):
        partition_image = self.partition_image()
        leader = self.nodes[partition_image.leader]
        function(
            self.log(partition_image.leader), *arguments, leader_epoch=partition_image.leader_epoch, **options
        )
        leader.replicas.note_change(leader.partition(), APPENDED)
        await self.agreed(*partition_image.isr)

    async def fill(self):
        for pair in FILLERS:
            await self.write(produce, [pair])

    async def agreed(self, *node_ids):
        end = self.log(self.partition_image().leader).log_end_offset
        await self.until(lambda: all(self.log(one).high_watermark == end for one in node_ids), 100)

    async def clean(self, node_id, *, purges=True):
        log = self.log(node_id)
        log.roll(log.load(), NOW_MS)
        await self.settle()
        for number in range(3):
            compact(log, NOW_MS + number * RETENTION_MS, may_purge=purges)

    async def copy_until(self, end):
        """Node 3 copies so far, and is cut off."""
        self.heal()
        await self.until(lambda: self.log(3).log_end_offset >= end, 100)
        self.cut_off()
        assert self.log(3).log_end_offset < len(FILLERS)

    def cut_off(self):
        self.part(1, 3)
        self.part(2, 3)
        self.change(isr=(1, 2))

    async def check_copy(self):
        self.heal()
        await self.agreed(3)
        assert self.log(3).offsets.last_stable == self.log(3).log_end_offset
        assert [(one.key, one.value) for one in read_committed(self.log(3))] == FILLERS


@pytest.fixture
async def table():
    table = Table()
    await table.settle()
    yield table
    table.stop()


def copies(caplog):
    return sum("is copied again" in line for line in caplog.messages)


@pytest.mark.parametrize(
    "purged",
    [
        "tombstone",
        pytest.param("tombstone in a batch", marks=pytest.mark.ci),
        "abort",
        pytest.param("commit", marks=pytest.mark.ci),
    ],
)
async def test_a_replica_that_has_missed_a_purge_starts_over(table, purged, caplog):
    await table.write(produce, [(b"gone", b"1")], 7, in_txn=purged in ("abort", "commit"))
    table.cut_off()
    if purged in ("abort", "commit"):
        await table.write(end_txn, 7, commit=purged == "commit")
        table.log(1).producers.state.expire(2 * NOW_MS, 1)
    if purged != "abort":
        await table.write(produce, [(b"gone", None), *FILLERS[: purged == "tombstone in a batch"]])
    for pair in FILLERS[purged == "tombstone in a batch" :]:
        await table.write(produce, [pair])
    await table.clean(1)
    table.crash(1)
    table.restart(1)
    table.elect(1, (1, 2))
    await table.check_copy()
    assert copies(caplog) == 1


async def deleted_key(table):
    table.cut_off()
    await table.write(produce, [FILLERS[0]])
    for pair in *FILLERS[1:8], (b"gone", b"1"), *FILLERS[8:], (b"gone", None):
        await table.write(produce, [pair])


@pytest.mark.ci
@pytest.mark.parametrize("leaders", [(1, 2), (2, 1, 2), (1, 1)], ids=str)
async def test_a_copy_from_logs_that_differ_in_their_purges(table, leaders):
    await deleted_key(table)
    await table.clean(2)
    for leader, end in zip(leaders[:-1], (2, 12)[3 - len(leaders) :], strict=True):
        table.elect(leader, (1, 2))
        await table.copy_until(end)
    if leaders[-1] == 1:
        await table.clean(1)
    table.elect(leaders[-1], (1, 2))
    await table.check_copy()


async def test_a_copy_is_as_purged_as_its_source(table):
    await deleted_key(table)
    await table.copy_until(12)
    await table.clean(1)
    table.crash(2)
    table.disks[2].remove_tree("d/t-0")
    table.change(isr=(1,))
    table.restart(2)
    await table.until(lambda: table.partition_image().isr == (1, 2), 100)
    table.elect(2, (1, 2))
    await table.check_copy()


@pytest.mark.ci
async def test_a_copy_goes_on_after_a_restart_and_under_a_new_epoch(table, caplog):
    await deleted_key(table)
    await table.clean(1)
    await table.copy_until(12)
    table.crash(3)
    table.restart(3)
    table.elect(1, (1, 2))
    await table.settle()
    await table.check_copy()
    assert not copies(caplog)


async def test_a_replica_that_has_missed_only_a_compaction_goes_on(table, caplog):
    await table.write(produce, [(FILLERS[0][0], b"old")])
    table.cut_off()
    await table.write(produce, [(FILLERS[0][0], None)])
    await table.fill()
    await table.clean(1)
    table.crash(1)
    table.restart(1)
    table.elect(1, (1, 2))
    table.heal()
    await table.agreed(3)
    assert not copies(caplog)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("isr", "eligible", "again"), [((1, 2, 3), (), 0), ((1, 2), (3,), 0), ((1, 2), (), 1)]
)
async def test_a_leader_without_its_purge_point_empties_no_replica_that_may_lead(
    table, isr, eligible, again, caplog
):
    for pair in FILLERS[:-1]:
        await table.write(produce, [pair])
    table.part(1, 3)
    table.nodes[1].produce(keyed(FILLERS[-1:]))
    await table.until(lambda: table.log(2).flushed_offset == len(FILLERS))
    table.disks[1].remove(f"d/t-0/{PURGE_POINT}")
    table.disks[1].sync_dir("d/t-0")
    table.crash(1)
    table.change(isr=isr, eligible_leader_replicas=eligible, leader_epoch=1)
    table.restart(1)
    table.heal()
    await table.until(lambda: table.log(3).log_end_offset == len(FILLERS), 100)
    assert copies(caplog) == again


@pytest.mark.ci
async def test_a_topic_that_is_no_longer_compacted_still_tells_its_purges(table):
    await deleted_key(table)
    await table.copy_until(12)
    await table.clean(1)
    table.configure("t", replace(COMPACT, cleanup_policy=frozenset({"delete"})))
    await table.check_copy()


async def test_a_replica_keeps_the_records_that_its_leader_has_lost(table, caplog):
    await deleted_key(table)
    await table.copy_until(12)
    await table.clean(1)
    table.crash(2)
    table.change(isr=(1,))
    await table.settle()
    table.log(1).load().damaged_offset = 0
    table.heal()
    await table.until(lambda: table.log(3).log_end_offset > len(FILLERS), 100)
    assert not copies(caplog)


@pytest.mark.ci
async def test_a_start_over_that_meets_a_full_disk_leaves_no_hole(table, monkeypatch):
    await deleted_key(table)
    await table.copy_until(12)
    await table.clean(1)
    create_files = Segment.create_files

    def refuse_once(segment):
        monkeypatch.setattr(Segment, "create_files", create_files)
        raise DiskFullError(segment.path, "no room")

    monkeypatch.setattr(Segment, "create_files", refuse_once)
    await table.check_copy()
    assert Segment.create_files is create_files


@pytest.mark.ci
async def test_a_start_over_does_not_read_the_log_that_it_drops(table):
    """Compacted segments have no snapshots, so each cut would replay the producers from the log start."""
    await table.write(produce, [(b"gone", b"1")])
    for pair in FILLERS:
        await table.write(produce, [pair], 7)
    await table.clean(3, purges=False)
    table.cut_off()
    await table.write(produce, [(b"gone", None)])
    await table.clean(1)
    table.disks[3].log = []
    table.heal()
    await table.agreed(3)
    assert sum(call.startswith("pread") for call in table.disks[3].log) <= 2  # for the age of the new segment
    await table.check_copy()
