"""What a partition says of itself."""

from tests.support.in_process.data_path import NOW_MS, Place, World, batch

from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import TRANSACTIONAL, Record, build_batch, build_end_txn_marker
from odradek.storage.log_config import LogConfig


def test_an_epoch_ends_where_the_next_begins_even_without_records():
    world = World()
    world.produce(("t", 0, batch(3)))
    world.flush()
    partition = world.partition()
    partition.replica.become_leader(Place(leader_epoch=4), 0)
    assert partition.end_of_epoch(0) == (0, 3)
    assert partition.end_of_epoch(2) == (0, 3), "an epoch that this log has nothing of"
    assert partition.end_of_epoch(4) == (4, 3)
    assert partition.end_of_epoch(5) == (-1, -1)
    world.produce(("t", 0, batch(2)))
    assert (partition.end_of_epoch(2), partition.end_of_epoch(4)) == ((0, 3), (4, 5))


def test_in_an_empty_log_every_earlier_epoch_ends_at_its_beginning():
    partition = World().partition()
    partition.replica.become_leader(Place(leader_epoch=4), 0)
    assert partition.end_of_epoch(2) == (2, 0)


def test_a_topic_that_does_not_wait_for_its_sync_counts_all_of_its_log():
    world = World()
    world.topics.config = LogConfig(flush_messages=100)
    world.produce(("t", 0, batch(3)))
    partition = world.partition()
    assert partition.log.flushed_offset == 0 and partition.log.offsets.acknowledgeable_end == 3
    assert repr(partition) == "t-0"


def test_the_last_stable_offset_waits_for_the_marker_to_be_committed():
    world = World()
    partition = world.partition()
    log = partition.log
    records = [Record(offset, NOW_MS, None, b"v") for offset in range(3)]
    data = build_batch(records, attributes=TRANSACTIONAL, producer_id=7, producer_epoch=0, base_sequence=0)
    marker = build_end_txn_marker(
        is_commit=False,
        producer_id=7,
        producer_epoch=0,
        coordinator_epoch=1,
        timestamp=NOW_MS,
        base_offset=3,
    )
    for batches, high_watermark, expected in ((data, 3, 0), (marker, 3, 0), (b"", 4, 4)):
        assert log.append_as_follower(batches, NOW_MS).error is ErrorCode.NONE
        log.offsets.high_watermark = high_watermark
        world.replicas.advance(partition)
        assert partition.last_stable_offset == expected
