"""What a leader's answer does to a follower's log."""

import logging
from dataclasses import replace
from unittest.mock import Mock

from tests.support.in_process.data_path import NOW_MS, Place, World, batch
from tests.support.in_process.truncating import start_over

from odradek.common.slices import finish
from odradek.node.partition.partition import LocalPartition
from odradek.node.replication.follower.catch_up import PIECE_BATCHES_MAX, ApplyResult, CatchUp
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import Record, build_batch
from odradek.storage.disk.port import DiskFullError
from odradek.storage.segment.segment import Segment
from odradek.storage.validation.batch_validator import LARGE_BYTES


def records(*counts, at=0, epoch=0):
    """Batches as a leader has them."""
    leader = World()
    partition = leader.partition()
    start_over(partition.log, at)
    for count in counts:
        partition.log.append_as_leader(batch(count), epoch, NOW_MS)
    data = partition.log.read(at, 1 << 20, partition.log.log_end_offset)
    assert not isinstance(data, ErrorCode)
    return bytes(data)


def follower():
    world = World()
    world.topics.known["t"].partitions = [Place(leader=2, replicas=(1, 2), isr=(1, 2))]
    partition = world.replicas.open("t", 0, as_follower=True)
    assert isinstance(partition, LocalPartition)
    return world, partition, CatchUp(world.replicas, lambda: NOW_MS)


def test_records_are_appended_as_they_are_and_move_the_position():
    world, partition, catch_up = follower()
    assert finish(catch_up.apply(partition, records(2, 1), 2, 0)) is ApplyResult.MOVED
    assert partition.log.log_end_offset == 3 and partition.replica.high_watermark == 2
    assert partition.log.high_watermark == 2 and partition.replica.offsets.durable_end == 0
    world.flush()
    assert partition.replica.offsets.durable_end == 3
    assert (
        finish(catch_up.apply(partition, b"", 3, 0)) is ApplyResult.STAYED
        and partition.replica.high_watermark == 3
    )
    assert (
        finish(catch_up.apply(partition, None, 9, 0)) is ApplyResult.STAYED
        and partition.replica.high_watermark == 3
    )


def test_a_blank_log_is_not_loaded_for_nothing():
    _, partition, catch_up = follower()
    assert finish(catch_up.apply(partition, b"", 0, 0)) is ApplyResult.STAYED
    assert partition.log.is_blank


def test_an_epoch_above_that_of_the_leader_is_damage_and_fetched_again():
    _, partition, catch_up = follower()
    finish(catch_up.apply(partition, records(2, 2), 4, 0))
    assert (
        finish(catch_up.repair_epochs(partition)) is ApplyResult.RETRY and partition.log.log_end_offset == 4
    )
    finish(catch_up.apply(partition, records(2, at=4, epoch=85), 6, 0))
    assert finish(catch_up.repair_epochs(partition)) is ApplyResult.MOVED
    assert partition.log.log_end_offset == partition.replica.log_end_offset == 4
    assert partition.log.latest_epoch == 0


def test_what_has_rotted_is_cut_and_fetched_again():
    world, partition, catch_up = follower()
    finish(catch_up.repair(partition))
    assert partition.log.is_blank, "nothing is loaded for nothing"
    finish(catch_up.apply(partition, records(2, 2, 2), 6, 0))
    world.flush()
    finish(catch_up.repair(partition))
    assert partition.log.log_end_offset == 6
    local = partition.log.load()
    local.damaged_offset = 2
    local.log_dir.recovery_points[partition.log.name] = 6
    file = world.disk.open("d/t-0/00000000000000000000.log")
    file.pwrite(file.size // 3 + 70, b"rot")
    finish(catch_up.repair(partition))
    assert partition.log.log_end_offset == 6, "others may count on a replica in the ISR"
    partition.replica.is_electable = False
    finish(catch_up.repair(partition))
    assert partition.log.log_end_offset == 2 == partition.replica.log_end_offset
    assert partition.replica.high_watermark == 2
    assert finish(catch_up.apply(partition, records(2, 2, at=2), 6, 0)) is ApplyResult.MOVED
    assert partition.log.log_end_offset == 6


def test_a_cut_below_the_high_watermark_is_said_loudly(caplog):
    _, partition, catch_up = follower()
    finish(catch_up.apply(partition, records(2, 2), 4, 0))
    with caplog.at_level(logging.ERROR):
        finish(catch_up.truncate_to(partition, 2))
    assert "acknowledged records are lost" in caplog.text
    assert partition.replica.high_watermark == 2 == partition.log.high_watermark


def test_starting_over_where_the_leader_begins():
    _, partition, catch_up = follower()
    finish(catch_up.apply(partition, records(2), 2, 0))
    assert finish(catch_up.start_at(partition, 10)) is ApplyResult.MOVED
    assert (partition.log.log_start_offset, partition.log.log_end_offset) == (10, 10)
    assert partition.replica.log_end_offset == 10 == partition.replica.high_watermark
    assert finish(catch_up.apply(partition, records(1, at=10), 11, 10)) is ApplyResult.MOVED


def test_starting_over_is_no_warning_for_an_amqp_queue(caplog):
    _, partition, catch_up = follower()
    finish(catch_up.start_at(partition, 10))
    partition.log.update_config(replace(partition.log.config, is_trimmed_by_queue=True))
    finish(catch_up.start_at(partition, 20))
    assert "offset 10" in caplog.text and "offset 20" not in caplog.text


def test_a_damaged_batch_is_asked_for_again():
    _, partition, catch_up = follower()
    damaged = bytearray(records(1))
    damaged[-1] ^= 1
    assert finish(catch_up.apply(partition, damaged, 0, 0)) is ApplyResult.RETRY
    assert partition.log.log_end_offset == 0


def test_a_full_disk_is_tried_again_and_a_failed_one_is_not():
    world, partition, catch_up = follower()
    world.disk.capacity = 0
    assert finish(catch_up.apply(partition, records(1), 0, 0)) is ApplyResult.RETRY
    world.disk.capacity = None
    assert finish(catch_up.apply(partition, records(1), 0, 0)) is ApplyResult.MOVED
    world.disk.fail_call(1, sticky=True)
    assert finish(catch_up.apply(partition, records(1, at=1), 0, 0)) is ApplyResult.FAILED
    assert finish(catch_up.truncate_to(partition, 0)) is ApplyResult.FAILED
    assert finish(catch_up.start_at(partition, 5)) is ApplyResult.FAILED


def test_a_full_follower_adopts_the_offsets_that_let_it_delete_records():
    world, partition, catch_up = follower()
    finish(catch_up.apply(partition, records(5), 0, 0))
    world.disk.capacity = world.disk.used_bytes
    finish(catch_up.apply(partition, records(1, at=5), 6, 3))
    assert (partition.log.log_start_offset, partition.log.high_watermark) == (3, 5)


def test_a_log_that_starts_over_on_a_full_disk_waits_for_no_sync(monkeypatch):
    """It has no file to sync, and its fetcher would hold up all partitions from that leader for good."""
    world, partition, catch_up = follower()
    finish(catch_up.apply(partition, records(1), 0, 0))
    world.flush()
    monkeypatch.setattr(Segment, "create_files", Mock(side_effect=DiskFullError("segment", "no room")))
    assert finish(catch_up.start_at(partition, 5)) is ApplyResult.MOVED
    world.flush()
    assert partition.log.offsets.acknowledgeable_end == 5

    monkeypatch.undo()
    finish(catch_up.apply(partition, records(1, at=5), 0, 5))
    assert partition.log.offsets.acknowledgeable_end == 5
    world.flush()
    assert partition.log.offsets.acknowledgeable_end == 6


def test_a_log_that_starts_inside_the_leaders_first_batch_begins_with_it():
    world, partition, catch_up = follower()
    finish(catch_up.start_at(partition, 5))
    world.flush()
    world.disk.capacity = world.disk.used_bytes
    assert finish(catch_up.apply(partition, records(10), 10, 5)) is ApplyResult.RETRY
    assert finish(catch_up.apply(partition, b"", 10, 5)) is ApplyResult.STAYED, (
        "the leader may have nothing to send for a while"
    )
    world.disk.capacity = None
    assert finish(catch_up.apply(partition, records(10), 10, 5)) is ApplyResult.MOVED
    world.flush()
    log, replica = partition.log, partition.replica
    assert (log.log_start_offset, log.log_end_offset, log.flushed_offset) == (5, 10, 10)
    assert (replica.high_watermark, replica.log_end_offset, replica.offsets.durable_end) == (10, 10, 10)
    assert log.read(4, 100, 10) == ErrorCode.OFFSET_OUT_OF_RANGE


def test_a_large_batch_between_small_ones_is_appended_in_steps():
    _, partition, catch_up = follower()
    large = bytearray(build_batch([Record(0, NOW_MS, None, bytes(2 * LARGE_BYTES), ())]))
    large[7] = 1  # its base offset
    ends = [
        partition.log.log_end_offset
        for _ in catch_up.apply(partition, records(1) + large + records(1, at=2), 3, 0)
    ]
    assert ends.count(1) > 2 and partition.log.log_end_offset == 3


def test_the_position_moves_over_the_pieces_before_a_damaged_batch():
    _, partition, catch_up = follower()
    damaged = bytearray(records(*[1] * (PIECE_BATCHES_MAX + 1)))
    damaged[-1] ^= 1
    assert finish(catch_up.apply(partition, damaged, 0, 0)) is ApplyResult.MOVED
    assert partition.log.log_end_offset == PIECE_BATCHES_MAX


def test_many_segments_are_removed_in_steps():
    _, partition, catch_up = follower()
    log = partition.log
    log.update_config(replace(log.config, segment_bytes=len(records(1))))
    for offset in range(20):
        finish(catch_up.apply(partition, records(1, at=offset), 20, 0))
    for work, end in (catch_up.truncate_to(partition, 10), 10), (catch_up.start_at(partition, 99), 99):
        is_whole = [log.log_start_offset <= log.high_watermark <= log.log_end_offset for _ in work]
        assert len(is_whole) > 2 and all(is_whole) and log.log_end_offset == end
