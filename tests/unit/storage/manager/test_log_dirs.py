"""All log directories: which log is where, names that change hands, maintenance that touches only what is due."""

import pytest
from tests.support.in_process.storage_kit import NOW_MS, SMALL, TOPIC_ID, Storage, append, batch

from odradek.common.slices import finish
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.directory.checkpoints import LOG_START_OFFSETS
from odradek.storage.disk.memory_disk import MemoryDisk
from odradek.storage.disk.port import DiskError, DiskLockedError
from odradek.storage.log_config import LogConfig
from odradek.storage.manager.log_dirs import LogDirs

OTHER_ID = bytes(reversed(range(16)))


@pytest.mark.ci
def test_ten_thousand_partitions_cost_no_disk_call_each(storage):
    for partition in range(10_000):
        storage.open(partition=partition)
    before = storage.memory.calls
    for partition in range(10_000):
        assert storage.open(partition=partition).config is SMALL
    storage.dirs.run_maintenance(NOW_MS + 1)
    assert storage.memory.calls == before
    for partition in range(0, 10_000, 100):
        append(storage.open(partition=partition))
    storage.flush()
    storage.kill()
    started = storage.memory.calls
    for partition in range(10_000):
        storage.open(partition=partition)
    assert storage.memory.calls == started, "a start looks into no partition"
    assert storage.open(partition=300).log_end_offset == 1
    assert storage.open(partition=301).log_end_offset == 0


def test_where_a_log_is_opened_or_not():
    storage = Storage(paths=("a", "b"))
    assert storage.dirs.where("t", 0) is None
    log = storage.open()
    assert storage.dirs.where("t", 0) == (log.log_dir.path, False)
    append(log)
    assert storage.dirs.where("t", 0) == (log.log_dir.path, True)
    storage.restart()
    assert not len(storage.dirs)
    assert storage.dirs.where("t", 0) == (log.log_dir.path, True)
    assert not len(storage.dirs), "nothing was opened by that"


def test_new_logs_spread_and_stay_where_they_are():
    storage = Storage(paths=("a", "b"))
    for partition in range(10):
        append(storage.open(partition=partition))
    paths = {partition: storage.open(partition=partition).log_dir.path for partition in range(10)}
    assert sorted(paths.values()) == ["a"] * 5 + ["b"] * 5
    placed = storage.dirs.open("x", 0, TOPIC_ID, SMALL, "b")
    assert placed.log_dir.path == "b"
    storage.restart()
    for partition in reversed(range(10)):
        log = storage.open(partition=partition)
        assert (log.log_dir.path, log.log_end_offset) == (paths[partition], 1)


def test_a_broken_directory_leaves_the_other_alone():
    storage = Storage(paths=("a", "b"))
    first, second = storage.open(partition=0), storage.open(partition=1)
    append(first)
    append(second)
    first.log_dir.fail(DiskError("a", "broken"))
    assert [log_dir for log_dir, _ in storage.failures] == [first.log_dir]
    assert storage.dirs.logs_in(first.log_dir) == [first]
    assert append(second).base_offset == 1
    assert [storage.open(partition=p).log_dir.path for p in range(2, 5)] == ["b"] * 3
    described = finish(storage.dirs.describe())
    assert [entry.online for entry in described] == [False, True]
    storage.dirs.close()
    assert not storage.disk.exists("a/.kafka_cleanshutdown")
    assert storage.disk.exists("b/.kafka_cleanshutdown")


def test_a_deleted_log_is_renamed_at_once_and_removed_later(storage, log):
    append(log)
    storage.dirs.delete("t", 0, NOW_MS)
    assert storage.dirs.get("t", 0) is None
    moved = f"data/t-0.{TOPIC_ID.hex()}-delete"
    assert storage.disk.exists(moved) and not storage.disk.exists("data/t-0")
    again = storage.dirs.open("t", 0, OTHER_ID, SMALL)
    assert (append(again).base_offset, again.log_start_offset) == (0, 0)
    storage.dirs.run_maintenance(NOW_MS + SMALL.file_delete_delay_ms - 1)
    assert storage.disk.exists(moved)
    storage.dirs.run_maintenance(NOW_MS + SMALL.file_delete_delay_ms)
    assert not storage.disk.exists(moved)
    storage.flush()
    assert again.flushed_offset == 1, "what was submitted for the old log does not disturb"


def test_logs_that_are_deleted_in_quick_succession_are_removed_together_and_none_early(storage):
    for partition in range(3):
        append(storage.open(partition=partition))
        storage.dirs.delete("t", partition, NOW_MS + 10 * (partition + 1))
    (log_dir,) = storage.dirs.dirs
    (due_ms,) = {due_ms for due_ms, _ in log_dir.removals}
    assert 30 <= due_ms - NOW_MS - SMALL.file_delete_delay_ms <= 250


def test_what_a_stop_left_half_deleted_goes_at_the_start(storage):
    append(storage.open())
    storage.dirs.delete("t", 0, NOW_MS)
    storage.kill()
    storage.dirs.run_maintenance(NOW_MS)
    assert [name for name in storage.disk.listdir("data") if name.startswith("t-0")] == []


def test_deleting_what_was_never_opened(storage):
    append(storage.open())
    storage.kill()
    storage.dirs.delete("t", 0, NOW_MS)
    storage.dirs.delete("nothing", 7, NOW_MS)
    assert storage.open().log_end_offset == 0


def test_a_long_topic_name_can_be_deleted(storage):
    append(storage.open(topic="n" * 249))
    storage.dirs.delete("n" * 249, 0, NOW_MS)
    (moved,) = [name for name in storage.disk.listdir("data") if name.endswith("-delete")]
    assert len(moved) <= 255


def test_two_processes_cannot_share_a_directory():
    storage = Storage(paths=("a", "b"))
    second = LogDirs(storage.disk, ["c", "b"], lambda step: None)
    with pytest.raises(DiskLockedError):
        second.start(NOW_MS)
    Storage(storage.disk, paths=("c",))  # was let go


def test_sizes_are_told_of_logs_that_were_never_opened():
    storage = Storage(paths=("a", "b"))
    for partition in range(4):
        append(storage.open(partition=partition))
    size = storage.open().size_bytes
    storage.kill()
    storage.open(topic="unwritten")
    first, second = finish(storage.dirs.describe())
    assert first.partitions == [("t", 0, size), ("t", 2, size), ("unwritten", 0, 0)]
    assert second.partitions == [("t", 1, size), ("t", 3, size)]
    first, second = finish(storage.dirs.describe([("t", 3), ("t", 9)]))
    assert (first.partitions, second.partitions) == ([], [("t", 3, size)])
    assert len(storage.dirs) == 1


def test_a_partition_that_may_be_in_a_lost_directory_is_offline():
    storage = Storage(paths=("a", "b"))
    append(storage.open(partition=0), 3)
    append(storage.open(partition=1), 3)
    storage.dirs.close()
    storage.memory.rename("a", "elsewhere")
    storage.memory.open("a", create=True).close()  # no directory: it cannot be opened
    storage.dirs = storage._start()
    assert [log_dir.path for log_dir, _ in storage.failures] == ["a"]
    lost = storage.open(partition=0)
    assert (lost.log_dir.path, lost.is_offline) == ("a", True)
    assert lost.append_as_leader(batch(), 0, NOW_MS).error == ErrorCode.KAFKA_STORAGE_ERROR
    assert lost.read(0, 100, 1) == ErrorCode.KAFKA_STORAGE_ERROR
    assert storage.open(partition=1).log_end_offset == 3
    assert append(storage.dirs.open("new", 0, TOPIC_ID, SMALL, is_new=True)).base_offset == 0


def test_a_log_in_two_directories_is_the_larger_one(caplog):
    storage = Storage(paths=("a",))
    append(storage.open())
    storage.dirs.close()
    other = Storage(storage.disk, paths=("b",))
    append(other.open(), 5)
    other.dirs.close()
    both = Storage(storage.disk, paths=("a", "b"))
    log = both.open()
    assert (log.log_dir.path, log.log_end_offset) == ("b", 5)
    assert "several log directories" in caplog.text


def test_a_larger_log_of_an_older_topic_in_another_directory_is_set_aside():
    """As when its directory was offline while the topic was deleted and created again."""
    storage = Storage(paths=("a",))
    append(storage.dirs.open("t", 0, b"o" * 16, SMALL), 5)
    storage.dirs.close()
    other = Storage(storage.disk, paths=("b",))
    append(other.open())
    other.dirs.close()
    storage.memory.rename("b", "elsewhere")
    storage.memory.open("b", create=True).close()  # no directory: it cannot be opened
    half = Storage(storage.disk, paths=("a", "b"))
    assert half.dirs.where("t", 0, TOPIC_ID) is None
    assert half.open().is_offline, "the older topic's log does not stand in for the one in b"
    half.dirs.close()
    half = Storage(storage.disk, paths=("a", "b"))
    assert not half.dirs.open("t", 0, TOPIC_ID, SMALL, "a").is_offline, (
        "the controller knows that it is not in b"
    )
    half.dirs.close()
    storage.memory.remove("b")
    storage.memory.rename("elsewhere", "b")
    both = Storage(storage.disk, paths=("a", "b"))
    assert both.dirs.where("t", 0, TOPIC_ID) == ("b", True)
    log = both.open()
    assert (log.log_dir.path, log.log_end_offset, log.damaged_offset) == ("b", 1, -1)
    assert f"t-0.{'6f' * 16}-stray" in storage.disk.listdir("a")


def test_logs_nobody_uses_are_visited_and_their_old_data_goes(storage):
    config = LogConfig(retention_ms=1000, segment_bytes=1000, file_delete_delay_ms=0)
    for partition in range(20):
        append(storage.open(config, partition=partition))
    storage.restart()
    logs = [storage.open(config, partition=partition) for partition in range(20)]
    now = NOW_MS + 2_000_000
    calls = []
    for _ in range(20):
        before = storage.memory.calls
        now += 1000
        storage.dirs.run_maintenance(now)
        calls.append(storage.memory.calls - before)
    assert all(log.is_loaded for log in logs)
    assert max(calls) < 200, "a few at a time"
    now += 400_000
    storage.dirs.run_maintenance(now)
    assert {(log.log_start_offset, log.log_end_offset) for log in logs} == {(1, 1)}


def test_logs_nobody_has_opened_are_found_and_their_old_data_goes(storage):
    config = LogConfig(retention_ms=1000, segment_bytes=1000, file_delete_delay_ms=0)
    for partition in range(20):
        append(storage.open(config, partition=partition))
    append(storage.open(config, topic="unknown"))
    storage.kill()
    asked = []

    def find(topic, partition):
        asked.append((topic, partition))
        return storage.open(config, partition=partition) if topic == "t" else None

    storage.dirs.find = find
    now = NOW_MS + 2_000_000
    for _ in range(7):
        before = len(asked)
        now += 1000
        storage.dirs.run_maintenance(now)
        assert len(asked) - before <= 4, "a few at a time"
    assert len(set(asked)) == 21
    now += 400_000
    storage.dirs.run_maintenance(now)
    assert {storage.open(config, partition=p).log_start_offset for p in range(20)} == {1}
    assert storage.dirs.get("unknown", 0) is None


def test_what_is_due_is_remembered_once_per_log(storage):
    log = storage.open(LogConfig(flush_messages=100, flush_ms=20))
    now = NOW_MS
    for _ in range(200):
        log.append_as_leader(batch(), 0, now)
        log.update_config(log.config)
        now += 50
        storage.dirs.run_maintenance(now)
        storage.flush()
        assert log.flushed_offset == log.log_end_offset
    assert len(storage.dirs.schedule._due) < 5
    storage.dirs.delete("t", 0, now)
    storage.dirs.run_maintenance(now + 600_000)
    assert not storage.dirs.schedule._due and not storage.dirs.schedule._due_ms


def test_young_logs_nobody_uses_stay_unloaded(storage):
    storage.memory.now_ms = NOW_MS
    for partition in range(20):
        append(storage.open(partition=partition))
    storage.restart()
    logs = [storage.open(partition=partition) for partition in range(20)]
    for step in range(1, 30):
        storage.dirs.run_maintenance(NOW_MS + step * 1000)
    assert not any(log.is_loaded for log in logs)


def test_a_deleted_log_is_not_visited_and_never_touches_its_name_again(storage):
    for partition in range(20):
        storage.open(LogConfig(), topic="other", partition=partition)
    old = storage.open(LogConfig(retention_bytes=1000))
    append(old)
    now = NOW_MS + 2000
    storage.dirs.run_maintenance(now)  # the cursor makes its list
    storage.dirs.delete("t", 0, now)
    new = storage.dirs.open("t", 0, OTHER_ID, LogConfig())
    for _ in range(50):
        append(new, value=b"x" * 100)
    for _ in range(12):
        now += 1000
        storage.dirs.run_maintenance(now)
    assert old.is_offline and old.load() is None
    assert old.read(0, 100, 1) == ErrorCode.KAFKA_STORAGE_ERROR
    assert old.append_as_leader(batch(), 0, NOW_MS).error == ErrorCode.KAFKA_STORAGE_ERROR
    old.request_maintenance()
    storage.dirs.run_maintenance(now + 600_000)
    storage.kill()
    assert storage.dirs.open("t", 0, OTHER_ID, LogConfig()).log_end_offset == 50


def test_deadlines_are_announced():
    heard = []
    disk = MemoryDisk()
    dirs = LogDirs(disk, ["data"], lambda step: None)
    dirs.schedule.on_deadline = heard.append
    dirs.start(NOW_MS)
    log = dirs.open("t", 0, TOPIC_ID, LogConfig(flush_messages=100, flush_ms=20))
    append(log)
    assert NOW_MS + 20 in heard
    assert dirs.schedule.next_deadline_ms() == NOW_MS + 20
    log.advance_log_start_offset(1)
    assert heard[-1] == 0 == dirs.schedule.next_deadline_ms()
    dirs.release_locks()


def test_the_high_watermark_is_kept(storage, log):
    append(log, 3)
    log.offsets.high_watermark = 2
    storage.restart()
    assert storage.disk.read("data/replication-offset-checkpoint") == b"0\n1\nt 0 2\n"
    assert storage.open().high_watermark == 2


def test_the_last_high_watermark_is_known_without_loading():
    storage = Storage(paths=("a", "b"))
    log = storage.open()
    append(log)
    storage.flush()
    log.offsets.high_watermark = 1
    storage.restart()
    assert storage.dirs.last_high_watermark("t", 0) == 1
    assert storage.dirs.last_high_watermark("t", 1) == 0, "it was never written"
    assert len(storage.dirs) == 0


def test_the_high_watermark_of_another_topic_is_not_believed(storage):
    append(storage.open(), 3)
    storage.open().offsets.high_watermark = 3
    storage.restart()
    log = storage.dirs.open("t", 0, OTHER_ID, SMALL)
    assert log.log_end_offset == 0 and log.high_watermark <= 0


def test_a_full_disk_delays_checkpoints_only(storage):
    append(storage.open(), 3)
    storage.open().advance_log_start_offset(2)
    storage.memory.capacity = storage.memory.used_bytes
    storage.dirs.run_maintenance(NOW_MS)
    assert not storage.failures
    storage.dirs.close()
    assert not storage.disk.exists("data/.kafka_cleanshutdown")
    storage.memory.capacity = None
    again = Storage(storage.disk)
    log = again.open()
    assert (log.log_end_offset, again.failures) == (3, [])
    assert log.read(2, 100, 3) != ErrorCode.OFFSET_OUT_OF_RANGE


def test_a_disk_that_hangs_is_left_alone_by_maintenance():
    """A checkpoint would wait for it, and with it everything that this process does."""
    storage = Storage(paths=("data", "more"))
    hanging, other = storage.dirs.dirs
    log = storage.dirs.open("t", 0, TOPIC_ID, SMALL, "data")
    append(log, 3)
    storage.dirs.run_maintenance(NOW_MS)
    assert log.advance_log_start_offset(1) is ErrorCode.NONE
    hanging.flusher.is_syncing = True
    for now_ms in range(0, 10_000, 250):
        hanging.unwritable_reason(now_ms)
    assert other.responds and not hanging.responds
    storage.memory.log = []
    for now_ms in range(NOW_MS, NOW_MS + 10_000, 1_000):
        storage.dirs.run_maintenance(now_ms)
        assert storage.dirs.schedule.next_deadline_ms() > now_ms, "maintenance is busy with nothing"
    assert not [line for line in storage.memory.log if " data" in line]
    hanging.flusher.is_syncing = False
    hanging.unwritable_reason(10_000)
    storage.dirs.run_maintenance(NOW_MS + 10_000)
    assert storage.disk.read(f"data/{LOG_START_OFFSETS}") == b"0\n1\nt 0 1\n"
