"""One log directory: clean ends, recovery points, and what a failed sync leaves for the next process."""

from itertools import chain

import pytest
from tests.support.in_process.storage_kit import NOW_MS, SMALL, Storage, append
from tests.support.in_process.truncating import truncate

from odradek.storage.directory.checkpoints import CLEAN_SHUTDOWN, LOG_START_OFFSETS, RECOVERY_POINTS
from odradek.storage.directory.log_dir import RETRY_MS
from odradek.storage.disk.failed_sync import FAILED_SYNC
from odradek.storage.disk.maintenance_steps import do_now
from odradek.storage.disk.port import DiskError, DiskFullError, DiskSyncError
from odradek.storage.limits import DEFAULT_LIMITS
from odradek.storage.log.retention import NEVER
from odradek.storage.manager.log_schedule import MANY_LOGS

MARK = f"data/{CLEAN_SHUTDOWN}"


def test_the_mark_of_a_clean_end_is_there_only_while_no_log_is_open(storage):
    append(storage.open())
    assert not storage.disk.exists(MARK)
    storage.dirs.close()
    assert storage.disk.exists(MARK)
    storage.dirs = storage._start()
    assert not storage.disk.exists(MARK)
    assert storage.dirs.dirs[0].last_stop.clean_names == {"t-0"}
    storage.crash()
    assert not storage.dirs.dirs[0].last_stop.clean_names, "the removal of the mark survives a power cut"


def test_recovery_points_follow_what_was_appended(storage):
    log_dir = storage.dirs.dirs[0]
    log, idle = storage.open(), storage.open(topic="idle")
    append(log, 3)
    assert idle.log_end_offset == 0
    storage.flush()
    append(log, 2)
    now_ms = NOW_MS + DEFAULT_LIMITS.checkpoint_interval_ms
    assert log_dir.next_deadline_ms(NEVER) == now_ms
    do_now(storage.dirs.schedule.maintain_directory(log_dir, now_ms))
    assert storage.disk.read(f"data/{RECOVERY_POINTS}") == b"0\n1\nt 0 3\n", "only what is flushed"
    assert log_dir.next_deadline_ms(NEVER) == NEVER
    log_dir.growth.appended_bytes += 64 << 20
    now_ms += DEFAULT_LIMITS.checkpoint_interval_ms
    assert log_dir.next_deadline_ms(NEVER) == now_ms
    storage.flush()
    do_now(storage.dirs.schedule.maintain_directory(log_dir, now_ms))
    assert storage.disk.read(f"data/{RECOVERY_POINTS}") == b"0\n1\nt 0 5\n"


def test_points_of_logs_that_are_not_opened_are_kept(storage):
    append(storage.open(), 3)
    append(storage.open(topic="other"), 4)
    storage.restart()
    append(storage.open(), 1)
    storage.restart()
    assert storage.dirs.dirs[0].recovery_points == {"t-0": 4, "other-0": 4}


def test_a_truncation_takes_the_recovery_point_along(storage):
    append(storage.open(), 3)
    append(storage.open(), 3)
    storage.restart()
    truncate(storage.open(), 3)
    assert storage.disk.read(f"data/{RECOVERY_POINTS}") == b"0\n1\nt 0 0\n", "the segment is checked whole"


def test_removals_have_a_budget_and_an_order(storage):
    log_dir = storage.dirs.dirs[0]
    for number, due in enumerate((30, 10, 20)):
        storage.disk.open(f"data/{number}.deleted", create=True)
        log_dir.remove_later(due, f"data/{number}.deleted")
    assert log_dir.next_deadline_ms(NEVER) == 10
    do_now(log_dir.maintain(25, 1))
    assert sorted(name for name in storage.disk.listdir("data") if name.endswith(".deleted")) == [
        "0.deleted",
        "2.deleted",
    ]
    do_now(log_dir.maintain(25, 5))
    assert log_dir.next_deadline_ms(NEVER) == 30


def test_failing_is_for_good_and_told_once(storage):
    log_dir = storage.dirs.dirs[0]
    first = DiskError("data/x", "broken")
    log_dir.fail(first)
    log_dir.fail(DiskError("data/y", "too"))
    assert (log_dir.error, len(storage.failures)) == (first, 1)
    assert not storage.disk.exists(f"data/{FAILED_SYNC}")


def test_a_failed_sync_warns_the_next_process_until_every_log_is_written_again(storage):
    append(storage.open())
    append(storage.open(topic="other"))
    storage.flush()
    storage.dirs.dirs[0].fail(DiskSyncError("data/x", "broken"))
    storage.kill()
    log_dir = storage.dirs.dirs[0]
    assert log_dir.last_stop.suspects == {"t-0", "other-0"}
    assert storage.open().log_end_offset == 1
    storage.dirs.close()
    assert not storage.disk.exists(MARK), "a log was not looked at: it must not count as clean"
    storage.dirs = storage._start()
    assert storage.dirs.dirs[0].last_stop.suspects == {"t-0", "other-0"}
    assert storage.open().log_end_offset == storage.open(topic="other").log_end_offset == 1
    storage.dirs.close()
    assert storage.disk.exists(MARK) and not storage.disk.exists(f"data/{FAILED_SYNC}")


def test_names_of_partitions_only(storage):
    for name in ("t-0", "a-b-12", "no", "x-y", "gone-0.00-delete", "t-1-future"):
        storage.disk.makedirs(f"data/{name}")
    storage.kill()
    log_dir = storage.dirs.dirs[0]
    assert log_dir.names == {"t-0", "a-b-12"}
    assert sorted(path for _, path in log_dir.removals) == ["data/gone-0.00-delete", "data/t-1-future"]
    assert storage.open(SMALL).log_end_offset == 0, "an empty directory is an empty log"


@pytest.mark.parametrize("count", [MANY_LOGS, MANY_LOGS + 1])
def test_a_clean_end_of_many_logs_is_as_durable_as_that_of_few(count, storage):
    for partition in range(count):
        append(storage.open(partition=partition), 2)
    storage.memory.log = []
    storage.dirs.close()
    syncs = [call for call in storage.memory.log if call == "sync_volume data"]
    assert len(syncs) == (2 if count > MANY_LOGS else 0)
    storage.crash()
    assert len(storage.dirs.dirs[0].last_stop.clean_names) == (0 if count > MANY_LOGS else count)
    for partition in range(count):
        log = storage.open(partition=partition)
        assert (log.log_end_offset, log.latest_epoch) == (2, 0)


@pytest.mark.parametrize("which", [0, -1])
def test_a_sync_that_fails_at_the_end_leaves_no_mark(which):
    fails = []
    for call in (0, 1):  # once to find its number, once to let it fail
        storage = Storage()
        for partition in range(MANY_LOGS + 1):
            append(storage.open(partition=partition))
        storage.memory.log = []
        if call:
            storage.memory.fail_call(fails[which])
        storage.dirs.close()
        fails = [number for number, name in enumerate(storage.memory.log, 1) if name == "sync_volume data"]
        assert storage.disk.exists(MARK) == (not call)
    assert len(storage.failures) == 1


def _with_checkpoints(count=1):
    """Logs whose checkpoints say: start 3, recovery point 4."""
    storage = Storage()
    for partition in range(count):
        append(storage.open(partition=partition), 4)
        storage.open(partition=partition).advance_log_start_offset(3)
    storage.restart()
    return storage


@pytest.mark.parametrize("kills", [0, 2])
def test_checkpoints_of_a_deleted_log_do_not_outlive_it(kills):
    storage = _with_checkpoints()
    storage.dirs.delete("t", 0, NOW_MS)
    for _ in range(kills):
        storage.kill()
    append(storage.open(), 5)
    storage.kill()
    log = storage.open()
    assert (log.log_start_offset, log.log_end_offset) == (0, 5)


def test_checkpoints_of_a_log_that_was_set_aside_do_not_outlive_it():
    storage = _with_checkpoints()
    other = storage.dirs.open("t", 0, bytes(reversed(range(16))), SMALL)
    append(other, 5)
    storage.kill()
    log = storage.dirs.open("t", 0, bytes(reversed(range(16))), SMALL)
    assert (log.log_start_offset, log.log_end_offset) == (0, 5)


def test_many_deleted_logs_are_one_write_of_the_checkpoints():
    storage = _with_checkpoints(20)
    for partition in range(20):
        storage.dirs.delete("t", partition, NOW_MS)
    storage.memory.log = []
    for partition in range(20):
        append(storage.open(partition=partition))
    names = [call for call in storage.memory.log if "rename" in call and "checkpoint" in call]
    assert len([call for call in names if "data/t-" not in call]) == 3


def test_checkpoints_follow_a_deletion_at_the_next_maintenance():
    storage = _with_checkpoints()
    storage.dirs.delete("t", 0, NOW_MS)
    storage.dirs.run_maintenance(NOW_MS)
    for name in (RECOVERY_POINTS, LOG_START_OFFSETS):
        assert storage.disk.read(f"data/{name}") == b"0\n0\n"


def test_what_a_full_disk_refused_is_written_later(storage):
    log_dir = storage.dirs.dirs[0]
    append(storage.open(), 4)
    storage.flush()
    storage.open().advance_log_start_offset(3)
    log_dir.growth.appended_bytes += 64 << 20
    storage.memory.capacity = storage.memory.used_bytes
    now = NOW_MS + DEFAULT_LIMITS.checkpoint_interval_ms
    with pytest.raises(DiskFullError):
        do_now(storage.dirs.schedule.maintain_directory(log_dir, now))
    assert log_dir.next_deadline_ms(NEVER) > NOW_MS, "no spinning"
    storage.memory.capacity = None
    do_now(storage.dirs.schedule.maintain_directory(log_dir, now + RETRY_MS))
    assert storage.disk.read(f"data/{LOG_START_OFFSETS}") == b"0\n1\nt 0 3\n"
    do_now(storage.dirs.schedule.maintain_directory(log_dir, now + DEFAULT_LIMITS.checkpoint_interval_ms))
    assert storage.disk.read(f"data/{RECOVERY_POINTS}") == b"0\n1\nt 0 4\n"


@pytest.mark.parametrize("count", [4, MANY_LOGS + 1])
def test_a_full_disk_at_the_end_does_not_keep_the_other_logs_from_being_flushed(count, storage):
    logs = [storage.open(partition=partition) for partition in range(count)]
    for log in logs:
        append(log, 2)
    storage.memory.capacity = storage.memory.used_bytes
    storage.dirs.close()
    assert not storage.failures and not storage.disk.exists(MARK)
    storage.memory.capacity = None
    storage.crash()
    for partition in range(count):
        assert storage.open(partition=partition).log_end_offset == 2


def test_removals_go_on_when_there_is_no_room_for_checkpoints():
    storage = _with_checkpoints()
    storage.dirs.delete("t", 0, NOW_MS)
    storage.memory.capacity = 0
    storage.dirs.run_maintenance(NOW_MS + SMALL.file_delete_delay_ms)
    storage.memory.capacity = None
    assert not storage.failures
    assert not [name for name in storage.disk.listdir("data") if name.endswith("-delete")]
    storage.dirs.run_maintenance(NOW_MS + SMALL.file_delete_delay_ms)
    assert storage.disk.read(f"data/{LOG_START_OFFSETS}") == b"0\n0\n"


def test_a_paused_checkpoint_does_not_bring_back_the_recovery_point_of_a_truncated_log(storage, log):
    for _ in range(3):
        append(log)
    storage.flush()
    steps = storage.dirs.schedule.save_recovery_points(log.log_dir)
    sync = next(filter(None, steps))
    truncate(log, 1)
    do_now(chain([sync], steps))
    storage.kill()
    assert (storage.open().log_end_offset, storage.open().damaged_offset) == (1, -1)


def test_a_start_offset_that_moves_during_its_checkpoint_is_written_again(storage, log):
    append(log, 3)
    log.advance_log_start_offset(1)
    steps = log.log_dir.write_start_offsets()
    sync = next(steps)
    log.advance_log_start_offset(2)
    do_now(chain([sync], steps))
    assert not log.log_dir.may_drop_files(log.name) and log.log_dir.next_deadline_ms(NOW_MS) == 0


def test_a_log_inherits_no_pending_checkpoint_from_a_deleted_log_of_its_name(storage):
    append(storage.open(topic="other"))
    old = storage.open()
    append(old, 5)
    storage.flush()
    old.advance_log_start_offset(3)
    steps = storage.dirs.schedule.save_recovery_points(old.log_dir)
    next(steps)
    storage.dirs.delete("t", 0)
    new = storage.dirs.open("t", 0, b"n" * 16, SMALL)
    do_now(steps)
    assert storage.disk.read(f"data/{RECOVERY_POINTS}") == b"0\n1\nother 0 1\n"
    assert new.log_dir.may_drop_files(new.name)
