"""The index of a queue: its files, its faults, retention, and cost. `tests/property` has the rule of cursors."""

from dataclasses import replace

import pytest
from tests.support.in_process.storage_kit import NOW_MS, TOPIC_ID, Storage, queued
from tests.support.in_process.truncating import truncate

from odradek.common.slices import finish
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import Record, build_batch, gap_batch
from odradek.proto.routes import Bindings
from odradek.storage.disk.maintenance_steps import do_now
from odradek.storage.disk.port import DiskError, write_file
from odradek.storage.log.retention import NEVER
from odradek.storage.log_config import LogConfig
from odradek.storage.partition import upkeep
from odradek.storage.queue import index, runs
from odradek.storage.queue.lanes import Cursor, QueueSelection
from odradek.storage.queue.skipped import Skipped

QUEUE = LogConfig(
    queue_enable=True,
    queue_keep_unfinished=False,
    retention_ms=1000,
    queue_max_delay_ms=10_000_000,
    file_delete_delay_ms=0,
)
URGENT = {"priority": 7}


@pytest.fixture
def storage():
    return Storage(paths=("a", "b"), queue_run_offsets=4)


def add(log, *headers, epoch=0):
    assert not log.append_as_leader(queued(*headers), epoch, NOW_MS).error


def filled(storage, count=10, config=QUEUE, headers=URGENT):
    log = storage.open(config)
    for _ in range(count):
        add(log, headers)
    storage.flush()
    assert not finish(log.queue.catch_up())
    return log


def lanes_of(log):
    assert not finish(log.queue.catch_up())
    return [log.queue.lane_at(offset) for offset in range(log.log_start_offset, log.log_end_offset)]


def files(storage, log):
    return sorted(
        f"{log.path}/{name}" for name in storage.memory.listdir(log.path) if name.endswith(".queue")
    )


def maintain(storage, now_ms):
    for _ in range(3):
        do_now(storage.dirs.schedule.maintain(now_ms))


@pytest.fixture
def decoded(monkeypatch):
    """The base offsets of the batches that are indexed from the log."""
    found, original = [], runs.like_ranges
    monkeypatch.setattr(
        runs,
        "like_ranges",
        lambda batch, header: found.append(header.base_offset) or original(batch, header),
    )
    return found


def test_one_step_indexes_new_committed_batches_and_catch_up_ends_what_it_began(storage):
    log = filled(storage, 1)
    for headers in ({}, {"ttl.ms": 5}, {}):
        add(log, headers)
    log.offsets.high_watermark = 2
    assert log.queue.add_recent() and log.queue.end_offset == 2 and not log.queue.has_expiries
    log.offsets.high_watermark = 4
    assert not log.queue.add_recent(), "the run is full, and has to be written"
    assert not finish(log.queue.catch_up()) and log.queue._work is None
    assert len(files(storage, log)) == 1 and log.queue.has_expiries
    storage.restart()
    assert filled(storage, 0).queue.has_expiries


def test_plain_batches_are_indexed_together_with_the_same_result(decoded):
    storage = Storage(queue_run_offsets=250)
    log = filled(storage, 0)
    for offset in range(100):
        add(log, URGENT if offset == 20 else {})
    lanes = lanes_of(log)
    assert lanes[20] == 224
    decoded.clear()
    for _ in range(400):
        add(log, {})
    log.offsets.high_watermark = 240
    assert not finish(log.queue.catch_up()) and log.queue.end_offset == 240
    assert decoded == []
    log.offsets.high_watermark = 500
    assert lanes_of(log) == lanes + lanes[:1] * 400
    assert [run.end for run in log.queue.runs] == [250, 500]


def test_a_corrupt_batch_among_plain_ones_stops_the_index():
    storage = Storage()
    log = filled(storage, 0)
    for _ in range(100):
        add(log, {})
    storage.memory.flip_bit(log.local.active.log_path, log.size_bytes // 100 * 91 - 2)
    assert finish(log.queue.catch_up()) == ErrorCode.CORRUPT_MESSAGE and log.queue.end_offset == 90


def test_a_start_builds_only_the_unfinished_run_and_torn_ones_again(storage, decoded):
    log = filled(storage, 14)
    storage.memory.flip_bit(files(storage, log)[1], 150)
    storage.kill()
    decoded.clear()
    assert lanes_of(storage.open(QUEUE)) == [224] * 14
    assert decoded == [4, 5, 6, 7, 12, 13]


def test_a_wrong_checksum_in_the_last_batch_of_a_run_does_not_end_the_index_there(storage):
    log = filled(storage, 10)
    path, size = log.local.active.log_path, log.size_bytes // 10
    storage.restart()
    storage.memory.flip_bit(path, 4 * size - 1)
    assert lanes_of(storage.open(QUEUE)) == [224] * 10


@pytest.mark.parametrize("change", ["records", "epoch", "topic"])
def test_the_file_of_another_log_is_not_used(storage, change):
    log = filled(storage, 4)
    (path,) = files(storage, log)
    stale = storage.memory.read(path)
    if change == "topic":
        storage.dirs.delete("t", 0, NOW_MS)
        log = storage.dirs.open("t", 0, bytes(16), QUEUE, log.log_dir.path)
    else:
        truncate(log, 0)
    for headers in ({}, {}, {}, {} if change == "records" else URGENT):
        add(log, headers, epoch=int(change == "epoch"))
    write_file(storage.memory, path, stale)
    assert lanes_of(log)[:3] == [128] * 3


def test_only_committed_records_are_indexed_and_a_follower_does_it_unasked(storage):
    log = storage.open(QUEUE)
    log.offsets.high_watermark = 0
    for offset in range(6):
        batch = build_batch([Record(offset, NOW_MS, None, b"")], leader_epoch=0)
        assert not log.append_as_follower(batch, NOW_MS).error
    for seconds, committed in enumerate((0, 5, 6), 1):
        log.offsets.high_watermark = committed
        maintain(storage, NOW_MS + 500 * seconds)
        assert log.queue.end_offset == committed


def test_records_from_before_the_setting_have_defaults_and_holes_are_no_messages(storage):
    log = storage.open(LogConfig())
    add(log, {"priority": 9}, {"priority": 1, "delay.ms": "soon"})
    urgent = [("odradek.priority", b"7")]
    sparse = build_batch(
        [Record(offset, NOW_MS, None, b"", urgent) for offset in (6, 8)], base_offset=5, leader_epoch=0
    )
    assert not log.append_as_follower(gap_batch(2, 5, 0) + sparse, NOW_MS).error
    assert log.queue is None
    log.update_config(QUEUE)
    assert [lanes_of(log)[offset] for offset in (0, 1, 6, 8)] == [128, 32, 224, 224]
    selection = QueueSelection({}, 0, None, False, Skipped())
    assert finish(log.queue.backlog(selection, 9, NOW_MS)).ready == 4


def test_a_full_disk_keeps_runs_in_memory_until_it_has_room(storage):
    log = storage.open(QUEUE)
    add(log, *[URGENT] * 9)
    storage.memory.capacity = storage.memory.used_bytes
    assert lanes_of(log) == [224] * 9 and not files(storage, log) and not storage.failures
    storage.memory.capacity = None
    maintain(storage, NOW_MS + 500)
    assert len(files(storage, log)) == 2


def test_no_lack_of_room_or_descriptors_takes_the_directory_offline():
    for call in range(1, 40):
        storage = Storage(queue_run_offsets=4)
        filled(storage, 5)
        storage.kill()
        log = storage.open(QUEUE)
        add(log, *[URGENT] * 5)
        storage.memory.fail_call(call, sticky=True, full=True)
        finish(log.queue.catch_up())
        storage.memory.heal()
        assert lanes_of(log) == [224] * 10 and not storage.failures


def test_a_file_that_is_removed_in_use_is_built_again(storage):
    log = filled(storage, headers=URGENT | {"delay.ms": 1})  # else a take needs no file
    storage.memory.remove(files(storage, log)[0])
    arguments = 224, Cursor(0), 0, 10, NOW_MS + 1, 100, None
    with pytest.raises(DiskError) as raised:
        log.queue.take(*arguments)
    assert log.log_dir.on_error(raised.value) and not log.is_offline
    assert not finish(log.queue.catch_up())
    assert log.queue.take(*arguments).ranges == [(0, 10, 0)]


def test_a_moved_log_gets_its_own_index(storage):
    log = filled(storage)
    paused = log.queue.backlog(QueueSelection({}, 0, None, True, Skipped()), 10, NOW_MS)
    next(paused)
    future = storage.dirs.begin_move(
        log, next(one for one in storage.dirs.dirs if one is not log.log_dir), "ab" * 16
    )
    while not future.is_ready():
        future.step(1 << 20)
        future.submit()
        storage.flush()
    moved = finish(storage.dirs.finish_move(future, NOW_MS))
    finish(paused)
    assert finish(log.queue.catch_up()) is ErrorCode.KAFKA_STORAGE_ERROR
    assert moved.topic_id == TOPIC_ID and lanes_of(moved) == [224] * 10 and not storage.failures


def test_a_segment_stays_for_the_retention_time_after_its_latest_due_time(storage):
    log = storage.open(replace(QUEUE, segment_bytes=150))
    log.log_dir.retention_check_interval_ms = 1
    for headers in ({"delay.ms": 1}, {"delay.ms": 5000}, {"delay.ms": 1}):
        add(log, headers)
    for after_ms, start in ((1001, 0), (1002, 1), (6000, 1), (6001, 3)):
        maintain(storage, NOW_MS + after_ms)
        assert log.log_start_offset == start
    maintain(storage, NOW_MS + 6001 + index.RETIRED_MS)
    assert not files(storage, log)


def test_a_segment_that_is_not_indexed_yet_is_not_deleted_for_its_age(storage, monkeypatch):
    monkeypatch.setattr(index, "_STEPS_PER_MAINTENANCE", 1)
    log = storage.open(QUEUE)
    add(log, *[URGENT] * 20, {"delay.ms": 5_000_000})
    log.is_retention_due = True
    assert finish(upkeep.maintain(log, NOW_MS + 1_000_000)) == NOW_MS + 1_000_000
    assert log.queue.end_offset < 21 and log.log_start_offset == 0


def test_the_index_stops_at_damage_and_retention_waits_for_the_longest_delay(storage):
    log = storage.open(QUEUE)
    add(log, URGENT)
    size = log.size_bytes
    add(log, URGENT)
    storage.memory.flip_bit(f"{log.path}/{0:020}.log", 2 * size - 1)
    assert finish(log.queue.catch_up()) is ErrorCode.CORRUPT_MESSAGE
    assert (log.queue.end_offset, log.damaged_offset) == (1, 1) and not log.is_offline
    for after_ms, start in ((10_001_000, 0), (11_000_000, 2)):
        maintain(storage, NOW_MS + after_ms)
        assert log.log_start_offset == start
    add(log, URGENT)
    assert lanes_of(log) == [224]


def test_an_idle_partition_writes_a_large_run_and_then_does_nothing():
    storage = Storage()
    log = storage.open(replace(QUEUE, retention_ms=-1))
    add(log, *[{}] * 5000)
    for after_ms, count in ((500, 0), (60_000, 0), (60_500, 1)):
        maintain(storage, NOW_MS + after_ms)
        assert len(files(storage, log)) == count
    assert finish(upkeep.maintain(log, NOW_MS + 80_000)) > NOW_MS + 200_000


def test_a_backlog_hides_no_other_lane_and_is_taken_in_ranges(monkeypatch):
    storage = Storage(queue_run_offsets=1000)
    log = storage.open(QUEUE)
    for _ in range(20):
        add(log, *[{"route": "a"}] * 1000)
    add(log, URGENT, {"tenant": "quiet"})
    assert not finish(log.queue.catch_up())
    storage.memory.log = []
    for lane, end in log.queue.lanes.items():
        if lane != 128:
            assert log.queue.take(lane, Cursor(0), 0, 20_002, NOW_MS, 9, None)[1:] == (
                [(end - 1, end, 0)],
                1,
                NEVER,
            )
    assert len(log.queue.lanes) == 3 and not storage.memory.log
    tested, original = [], Bindings.matches
    monkeypatch.setattr(
        Bindings, "matches", lambda self, route: tested.append(route) or original(self, route)
    )
    for _ in range(2):
        assert log.queue.take(128, Cursor(0), 0, 20_002, NOW_MS, 2500, Bindings([b"*"])).ranges == [
            (0, 2500, 0)
        ]
    assert tested == [b"a"] * 3


def test_many_distinct_routes_are_tested_over_several_calls():
    log = Storage().open(QUEUE)
    add(log, *[{"route": f"order.{number}"} for number in range(3000)])
    assert not finish(log.queue.catch_up())
    cursor, calls, found = Cursor(0), 0, []
    while cursor.offset < 3000:
        cursor, ranges, _, _ = log.queue.take(128, cursor, 0, 3000, NOW_MS, 10, Bindings([b"*.7", b"*.2999"]))
        calls, found = calls + 1, found + ranges
    assert found == [(7, 8, 0), (2999, 3000, 0)] and 5 < calls < 50


@pytest.mark.parametrize("bindings", [None, Bindings([b"a"])])
@pytest.mark.parametrize(("due_ms", "ready_ms"), [(NOW_MS + 5, NOW_MS + 5), (NOW_MS - 5, NOW_MS)])
def test_a_new_record_that_was_due_long_ago_hides_no_older_ready_one(storage, bindings, due_ms, ready_ms):
    log, later_ms = storage.open(replace(QUEUE, message_timestamp_type="LogAppendTime")), NOW_MS + 500
    add(log, {"delay.ms": 9000, "route": "b"}, {"deliver.at": due_ms, "route": "a"})
    assert not log.append_as_leader(queued({"deliver.at": 1, "route": "a"}), 0, later_ms).error
    selection = QueueSelection({}, 0, bindings, True, Skipped())
    assert finish(log.queue.backlog(selection, 3, later_ms)).oldest_ready_ms == ready_ms
