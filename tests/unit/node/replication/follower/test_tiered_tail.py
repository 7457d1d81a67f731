"""A follower that copies only the local tail of a tiered log answers producers and consumers as its leader does."""

from dataclasses import replace

import pytest
from tests.support.in_process.compacting import read_committed
from tests.support.in_process.replication_config import replication_config
from tests.support.in_process.replication_world import ClusterWorld
from tests.support.in_process.storage_kit import NOW_MS, SMALL, end_txn, keyed, produce

from odradek.node.partition.waiters import APPENDED
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import EndTxnMarker
from odradek.storage.log.purge_point import PurgePoint

TIERED = replace(SMALL, remote_storage_enable=True)
PAIRS = [(b"key", b"value")]


class Tail(ClusterWorld):
    """A partition that node 1 leads. Node 3 is away until it `joins`."""

    def __init__(self, config=TIERED):
        super().__init__(3, replication_config(), config)
        self.create()
        self.leaves(3)

    def log(self, node_id):
        return self.nodes[node_id].dirs.open("t", 0, self.image.topic("t").topic_id, self.log_config)

    def leaves(self, node_id):
        for other in {1, 2, 3} - {node_id}:
            self.part(node_id, other)
        self.change(isr=tuple(one for one in self.partition_image().isr if one != node_id))

    async def write(self, function, *arguments, **options):
        place = self.partition_image()
        leader = self.nodes[place.leader]
        log = self.log(place.leader)
        offset = function(log, *arguments, leader_epoch=place.leader_epoch, **options)
        leader.replicas.note_change(leader.partition(), APPENDED)
        end = log.log_end_offset
        await self.until(lambda: all(self.log(one).high_watermark == end for one in place.isr), 100)
        return offset

    def trim(self, start):
        leader = self.nodes[self.partition_image().leader]
        assert not leader.replicas.delete_before(leader.partition(), start)

    async def joins(self, node_id):
        self.heal()
        await self.until(lambda: node_id in self.partition_image().isr, 100)

    async def takes_over(self, node_id):
        """It joins the ISR, has a power cut, and becomes the leader."""
        await self.joins(node_id)
        self.crash(node_id)
        self.restart(node_id)
        self.elect(node_id, (node_id,))
        await self.settle()
        return self.log(node_id)

    async def send(self, producer, pairs=PAIRS, **options):
        leader = self.nodes[self.partition_image().leader]
        result = await self.result(leader.produce(keyed(pairs, producer, **options)))
        return result.error or result.base_offset


@pytest.fixture
async def world():
    world = Tail()
    await world.settle()
    yield world
    world.stop()


@pytest.mark.parametrize("start", [1, 2, 4], ids=["before a batch", "inside a batch", "at the end"])
async def test_a_retry_from_before_the_tail_is_not_stored_twice(world, start):
    await world.write(produce, PAIRS, 7)
    await world.write(produce, PAIRS * 3, 8)
    world.trim(start)
    log = await world.takes_over(3)
    assert log.log_start_offset == start
    assert await world.send((7, 0, 0)) == 0
    assert await world.send((8, 0, 0), PAIRS * 3) == 1
    assert await world.send((7, 0, 1)) == 4


async def test_a_log_without_tiers_gets_no_producers():
    world = Tail(SMALL)
    await world.settle()
    await world.write(produce, PAIRS, 7)
    world.trim(1)
    log = await world.takes_over(3)
    assert (log.log_start_offset, log.producer(7)) == (1, None)
    world.stop()


async def test_a_log_that_was_once_compacted_keeps_the_producers(world):
    await world.write(produce, PAIRS, 7)
    await world.write(produce, PAIRS * 3)
    world.log(1).local.purge_point = PurgePoint(3, NOW_MS)
    world.trim(1)
    await world.takes_over(3)
    assert await world.send((7, 0, 0)) == 0


async def test_a_follower_that_cannot_store_the_producers_stays_out_of_the_isr(world):
    await world.write(produce, PAIRS, 7)
    world.trim(1)
    world.disks[3].capacity = world.disks[3].used_bytes
    world.heal()
    asked = len(world.requests)
    await world.until(lambda: sum(sender == 3 for sender, *_ in world.requests[asked:]) > 9, 100)
    assert 3 not in world.partition_image().isr
    world.disks[3].capacity = None
    await world.takes_over(3)
    assert await world.send((7, 0, 0)) == 0


async def test_transactions_across_the_start_keep_their_outcome_and_their_fences(world):
    await world.write(produce, PAIRS, 6, in_txn=True)
    assert not world.log(1).append_marker(6, 1, EndTxnMarker(False, 5), 1, 0, NOW_MS).error
    first = await world.write(produce, PAIRS, 7, in_txn=True)
    start = await world.write(produce, PAIRS, 8, in_txn=True) + 1
    await world.write(produce, [(b"aborted", b"")], 7, in_txn=True)
    await world.write(produce, [(b"committed", b"")], 8, in_txn=True)
    marker = await world.write(end_txn, 7, commit=False)
    await world.write(end_txn, 8, commit=True)
    world.trim(start)
    log = await world.takes_over(3)
    assert [record.key for record in read_committed(log)] == [b"committed"]
    assert log.producers.aborted(start, marker) == [(7, first, marker)]
    fenced = log.append_as_leader(keyed(PAIRS, (6, 0, 1), in_txn=True), 1, NOW_MS)
    assert fenced.error is ErrorCode.INVALID_PRODUCER_EPOCH
    late = log.append_marker(6, 1, EndTxnMarker(True, 4), 1, 1, NOW_MS)
    assert late.error is ErrorCode.TRANSACTION_COORDINATOR_FENCED


@pytest.mark.parametrize("unreplicated", [1, 2, 3], ids=["before", "at", "after"])
async def test_a_former_leader_forgets_what_it_alone_wrote_before_the_start(world, unreplicated):
    await world.joins(3)
    await world.write(produce, PAIRS)
    world.part(1, 2)
    world.part(1, 3)
    produce(world.log(1), PAIRS, 9)
    for _ in range(unreplicated - 1):
        produce(world.log(1), PAIRS)
    world.elect(2, (2, 3))
    await world.write(produce, PAIRS, 7)
    await world.write(produce, PAIRS)
    await world.write(produce, PAIRS)
    world.trim(3)
    await world.takes_over(1)
    assert await world.send((7, 0, 0)) == 1
    assert await world.send((9, 0, 0)) == 4


@pytest.mark.parametrize("start", [4, 5, 6])
async def test_no_position_before_the_tail_counts_as_truncated(world, start):
    positions = []
    for _ in range(3):
        for _ in range(2):
            offset = await world.write(produce, PAIRS)
            positions.append((world.partition_image().leader_epoch, offset + 1))
        world.elect(1, (1, 2))
    world.trim(start)
    await world.takes_over(3)
    for _ in "before its first write", "after it":
        for epoch, position in positions:
            found, end = world.nodes[3].partition().end_of_epoch_for_consumer(epoch)
            assert found == epoch
            assert end >= position
        await world.write(produce, PAIRS)
