"""The journal: what a round syncs, what a replay restores, and what it must leave alone."""

import asyncio
import os
import threading
import time
from contextlib import asynccontextmanager, suppress
from random import Random

import pytest
from tests.support.in_process.compacting import COMPACT, compact, seal
from tests.support.in_process.storage_kit import NOW_MS, SMALL, Storage, append, batch, produce
from tests.support.in_process.truncating import start_over, truncate

from odradek.common.slices import finish
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import iter_records
from odradek.storage.directory.checkpoints import PARTITION_METADATA, encode_partition_metadata
from odradek.storage.directory.journal_format import journal_files, read_journal
from odradek.storage.directory.journal_replay import replay
from odradek.storage.disk.failed_sync import has_failed_sync
from odradek.storage.disk.flusher import ThreadFlusher
from odradek.storage.disk.io_uring import SyncRing
from odradek.storage.disk.os_disk import OsDisk, OsFile
from odradek.storage.disk.port import DiskError, DiskFullError, DiskSyncError, write_file
from odradek.storage.disk.ring_flusher import RingFlusher, ring_or_thread
from odradek.storage.log_config import LogConfig
from odradek.storage.manager.log_dirs import LogDirs

LARGE = b"L" * 400
"""A value that is too large for the journal of `Storage`."""
SEGMENT = "data/t-0/00000000000000000000.log"
MINUTE_LATER = NOW_MS + 60_000


@pytest.fixture
def storage():
    return Storage(journal_bytes=1 << 20)


def write(storage, log, *values):
    """Append each value, and have it acknowledged."""
    for value in values:
        append(log, value=value)
        storage.flush()
    assert log.flushed_offset == log.log_end_offset


def values(log):
    found = []
    while (offset := log.log_start_offset + len(found)) < log.log_end_offset:
        found += [record.value for record in iter_records(log.read(offset, 1 << 20, log.log_end_offset))]
    assert log.damaged_offset < 0
    return found


def journals(storage, path="data"):
    return [f"{path}/{name}" for name in journal_files(storage.disk.listdir(path))]


def synced_by_a_round(storage):
    calls = storage.memory.log = []
    storage.flush()
    return [call.partition(" ")[2] for call in calls if call.startswith("sync")]


def fail_on(storage, operation, part, *, is_full=False):
    """From now on this operation fails on paths that contain `part`, until the function returned is called."""
    count = storage.memory.count

    def failing(called, path, on_failure=None):
        if called == operation and part in path:
            if is_full:
                raise DiskFullError(path, "no space left")
            storage.memory.fail_call(1)
        count(called, path, on_failure)

    storage.memory.count = failing
    return lambda: delattr(storage.memory, "count")


@pytest.mark.parametrize("bulk", [None, "request"])
def test_a_round_has_one_sync_for_any_number_of_logs_and_a_power_cut_takes_none(storage, bulk):
    write(storage, storage.open(topic="first"), b"begins the journal")
    for value in (b"new folder", b"second"):
        logs = [storage.open(partition=number) for number in range(70)]
        for log in logs:
            log.append_as_leader(batch(value=value), 0, NOW_MS, bulk=bulk)
        assert synced_by_a_round(storage) == journals(storage)
        assert all(log.flushed_offset == log.log_end_offset for log in logs)
    storage.crash()
    assert all(values(storage.open(partition=number)) == [b"new folder", b"second"] for number in range(70))
    assert storage.dirs.open("t", 0, bytes(16), SMALL).log_end_offset == 0, "the topic id is restored"


@pytest.mark.parametrize("count", [1, 70])
def test_a_replay_survives_the_next_power_cut(storage, count):
    for number in range(count):
        write(storage, storage.open(partition=number), b"v")
    storage.memory.crash()
    replay(storage.disk, "data", journal_files(storage.disk.listdir("data")))
    assert not journals(storage)
    storage.crash()
    assert values(storage.open()) == [b"v"]


def overwrite_metadata(storage, content):
    write_file(storage.disk, f"data/t-0/{PARTITION_METADATA}", content, sync=True)
    storage.disk.sync_dir("data/t-0")


def garble_the_topic_id_unless_synced(storage):
    """Cut the power. Bytes that were not synced may be anything afterwards, even another valid id."""
    storage.memory.crash()
    metadata = f"data/t-0/{PARTITION_METADATA}"
    if not storage.disk.exists(metadata) or not storage.disk.read(metadata):
        overwrite_metadata(storage, encode_partition_metadata(b"x" * 16))
    storage.crash()


def test_a_new_log_is_restored_although_its_unsynced_folder_names_another_topic(storage):
    write(storage, storage.open(), b"one", b"two")
    storage.disk.sync_dir("data")
    garble_the_topic_id_unless_synced(storage)
    assert values(storage.open()) == [b"one", b"two"]
    assert f"t-0.{b'x'.hex() * 16}-stray" in storage.disk.listdir("data")


def test_a_young_log_whose_synced_topic_id_is_corrupt_keeps_what_the_journal_lacks(storage):
    write(storage, storage.open(), b"one", LARGE, b"three")
    overwrite_metadata(storage, encode_partition_metadata(b"x" * 16))
    storage.crash()
    assert values(storage.open()) == [b"one", LARGE, b"three"]


def test_a_topic_id_that_is_written_again_is_synced(storage):
    write(storage, storage.open(), LARGE)
    overwrite_metadata(storage, b"")
    storage.crash()
    storage.open().load()
    garble_the_topic_id_unless_synced(storage)
    assert values(storage.open()) == [LARGE]


def test_a_large_append_is_written_once_and_takes_the_new_folder_along(storage, log):
    write(storage, log, b"small", LARGE, b"after")
    assert LARGE not in storage.disk.read(journals(storage)[0])
    storage.crash()
    assert values(storage.open()) == [b"small", LARGE, b"after"]


def test_a_log_that_relaxes_its_flushes_does_not_use_the_journal(storage):
    append(storage.open(LogConfig(flush_messages=2)), 2)
    assert SEGMENT in synced_by_a_round(storage) and not journals(storage)


def test_the_journal_begins_small_and_a_clean_stop_leaves_complete_logs_without_it(storage):
    assert not journals(storage)
    write(storage, storage.open(), *[b"v"] * 30)
    assert storage.disk.stat(journals(storage)[0]).size <= 8192
    storage.dirs.close()
    assert not journals(storage)
    storage.crash()
    assert values(storage.open()) == [b"v"] * 30


@pytest.mark.parametrize("steps", range(12))
def test_a_checkpoint_removes_the_file_only_when_the_logs_are_synced(storage, steps):
    write(storage, storage.open(), b"a", b"b")
    storage.dirs.run_maintenance(MINUTE_LATER)
    for _ in range(steps):
        storage.work(1)
        storage.flush()
    assert steps < 11 or not journals(storage)
    storage.crash()
    assert values(storage.open()) == [b"a", b"b"]


def test_appends_sync_their_segments_while_a_checkpoint_hangs():
    storage = Storage(journal_bytes=200)
    log = storage.open()
    write(storage, log, *[b"v"] * 6)
    append(log, value=b"v")
    assert synced_by_a_round(storage) == [SEGMENT] and len(journals(storage)) == 2
    storage.work(), storage.flush(), storage.work()
    append(log, value=b"v")
    assert SEGMENT not in synced_by_a_round(storage)
    storage.crash()
    assert values(storage.open()) == [b"v"] * 8


@pytest.mark.parametrize("end", ["kill", "crash"])
@pytest.mark.parametrize("newer", [[], [b"new"], [LARGE], [LARGE, b"new"], [b"new", b"new"]])
@pytest.mark.parametrize("kept", [0, 1])
def test_a_replay_does_not_undo_a_truncation(storage, kept, newer, end, log):
    write(storage, log, b"one", b"old", b"old")
    assert truncate(log, kept) == ErrorCode.NONE
    storage.flush()
    write(storage, log, *newer)
    getattr(storage, end)()
    assert values(storage.open()) == [b"one"][:kept] + newer


def test_no_entry_lies_over_records_whose_truncation_is_not_synced(storage, log):
    write(storage, log, b"one", b"old", b"old")
    truncate(log, 1)
    append(log, value=b"new")
    storage.dirs.dirs[0].flusher.before_round()
    storage.disk.sync_file(journals(storage)[0])  # all that a round may have done when the power goes
    storage.crash()
    assert values(storage.open()) == [b"one", b"new"]


def test_a_revocation_outlives_the_file_that_is_being_checkpointed(storage, log):
    write(storage, log, b"one", b"old")
    storage.dirs.run_maintenance(MINUTE_LATER)
    truncate(log, 1)
    storage.dirs.dirs[0].journal.checkpoint()
    write(storage, log, LARGE)
    storage.crash()
    assert values(storage.open()) == [b"one", LARGE]


@pytest.mark.parametrize("is_flushed", [False, True])
def test_a_deleted_log_stays_deleted(storage, is_flushed):
    write(storage, storage.open(), b"old")
    storage.dirs.delete("t", 0)
    if is_flushed:
        storage.flush()
    storage.crash() if is_flushed else storage.kill()
    assert not storage.dirs.dirs[0].names


@pytest.mark.parametrize("topic_id", [bytes(range(16)), bytes(16)], ids=["same topic", "new topic"])
@pytest.mark.parametrize("first", [b"new", LARGE], ids=["small", "large"])
def test_a_log_that_takes_the_name_of_a_deleted_one_gets_only_its_own_records(storage, topic_id, first):
    write(storage, storage.open(), LARGE, b"old", b"old")
    storage.dirs.delete("t", 0)
    append(storage.dirs.open("t", 0, topic_id, SMALL), value=first)
    storage.dirs.dirs[0].flusher.before_round()
    storage.disk.sync_file(journals(storage)[0])
    storage.crash()
    assert values(storage.dirs.open("t", 0, topic_id, SMALL)) == ([] if first is LARGE else [first])


def test_a_log_whose_deletion_a_power_cut_has_undone_is_not_taken_by_a_new_topic(storage):
    write(storage, storage.open(), b"old")
    for path in ("data", "data/t-0"):
        storage.disk.sync_dir(path)
    storage.disk.sync_file(SEGMENT)  # as the system may have, but not the topic id
    storage.dirs.delete("t", 0)
    storage.disk.sync_file(journals(storage)[0])
    storage.crash()
    assert storage.dirs.open("t", 0, bytes(16), SMALL).log_end_offset == 0


def test_segments_that_retention_has_deleted_stay_deleted(storage, log):
    write(storage, log, *[b"v"] * 20)
    log.advance_log_start_offset(18)
    storage.dirs.run_maintenance(NOW_MS + 1)
    write(storage, log, b"last")
    storage.crash()
    assert not storage.disk.exists(SEGMENT)
    assert values(storage.open()) == [b"v", b"v", b"last"]


def test_a_compacted_segment_is_not_overwritten(storage):
    log = storage.open(COMPACT)
    for number in range(12):
        produce(log, [(b"key", b"%d" % number)])
    seal(storage, log)
    assert compact(log)
    compacted = storage.disk.read(SEGMENT)
    storage.crash()
    assert storage.disk.read(SEGMENT) == compacted
    assert storage.open(COMPACT).log_end_offset == 12


def test_a_moved_log_does_not_come_back_to_its_old_directory():
    storage = Storage(paths=("a", "b"), journal_bytes=1 << 20)
    log = storage.open()
    write(storage, log, b"before")
    future = storage.dirs.begin_move(log, storage.dirs.dirs[1], "0" * 32)
    future.step(1 << 20), future.submit(), storage.flush()
    moved = finish(storage.dirs.finish_move(future, NOW_MS))
    append(moved, value=b"after")
    storage.dirs.dirs[1].flusher.step()
    storage.crash()
    assert [log_dir.names for log_dir in storage.dirs.dirs] == [set(), {"t-0"}]
    assert values(storage.open()) == [b"before", b"after"]


def test_a_replay_does_not_create_an_old_folder_that_an_operator_has_taken_away(storage, log):
    write(storage, log, b"old")
    storage.dirs.run_maintenance(MINUTE_LATER)
    storage.work(), storage.flush(), storage.work()
    write(storage, log, *[b"v"] * 20)  # which begin a segment
    storage.disk.remove_tree(log.path)
    storage.kill()
    assert storage.dirs.is_lost("t", 0) and not storage.disk.exists(log.path)


def test_a_new_log_that_begins_above_offset_0_syncs_its_folder(storage):
    write(storage, storage.open(topic="first"), b"begins the journal")
    storage.dirs.dirs[0].checkpoint_incoming("t-0", 5, 5, 5)  # of a move that was given up
    write(storage, storage.open(), b"one")
    storage.crash()
    assert values(storage.open()) == [b"one"]


@pytest.mark.parametrize("has_folder", [False, True])
def test_a_journal_that_is_cut_short_is_noticed_below_the_recovery_point(storage, has_folder):
    write(storage, storage.open(), *[LARGE] * has_folder, b"one", b"two")
    storage.dirs.run_maintenance(MINUTE_LATER)
    file = storage.disk.open(journals(storage)[0])
    file.truncate(20), file.sync()
    storage.crash()
    storage.open().load()
    assert storage.open().damaged_offset == has_folder


def test_a_segment_that_begins_where_the_log_was_truncated_does_not_follow_the_truncated_records(storage):
    log = storage.open()
    write(storage, log, b"one")
    storage.dirs.run_maintenance(MINUTE_LATER)  # recovery does not look below this point
    write(storage, log, b"old", b"old")
    truncate(log, 1)
    append(log, value=b"n" * 900)
    for target in log.log_dir.flusher._round.targets:
        if target.path != SEGMENT:
            target.sync()
    storage.crash()
    assert values(storage.open()) == [b"one", b"n" * 900]
    assert b"old" not in storage.disk.read(SEGMENT)


def test_a_torn_round_ends_the_journal():
    ends = set()
    for seed in range(30):
        storage = Storage(journal_bytes=1 << 20)
        log = storage.open(LogConfig())
        write(storage, log, b"acknowledged")
        for _ in range(9):
            append(log, value=b"v" * 100)
            log.log_dir.flusher.before_round()
        storage.crash(Random(seed))
        assert not storage.failures and values(storage.open())[0] == b"acknowledged"
        ends.add(storage.open().log_end_offset)
    assert {1, 10} < ends


@pytest.mark.parametrize("last", ["append", "truncation"])
def test_a_corrupt_frame_takes_the_directory_offline_and_changes_nothing(storage, last, log):
    write(storage, log, b"first", b"second")
    truncate(log, 1) if last == "truncation" else write(storage, log, b"third")
    (path,) = journals(storage)
    content, segment = storage.disk.read(path), storage.disk.read(SEGMENT)
    storage.memory.flip_bit(path, content.rindex(b"t-0" if last == "truncation" else b"second"))
    storage.kill()
    assert "is corrupt" in str(storage.failures[0][1]) and storage.open().is_offline
    assert journals(storage) == [path] and storage.disk.read(SEGMENT) == segment


@pytest.mark.parametrize("operation", ["pwrite", "sync"])
def test_nothing_is_acknowledged_when_the_journal_fails(storage, operation, log):
    write(storage, log, b"one")
    fail_on(storage, operation, "journal")
    append(log)
    storage.flush()
    assert log.is_offline and log.flushed_offset == 1


def test_after_a_failed_checkpoint_the_next_process_writes_the_records_again(storage, log):
    write(storage, log, b"one", b"two")
    heal = fail_on(storage, "sync", SEGMENT)
    storage.dirs.run_maintenance(MINUTE_LATER)  # the recovery point is behind the records now
    storage.work(), storage.flush(), storage.work()
    assert log.is_offline
    heal()
    storage.restart()
    storage.crash()
    assert values(storage.open()) == [b"one", b"two"]


def test_a_failed_checkpoint_counts_although_a_stop_drops_the_job(storage):
    write(storage, storage.open(), b"one", b"two")
    storage.dirs.run_maintenance(MINUTE_LATER)
    heal = fail_on(storage, "sync", SEGMENT)
    storage.work(1)
    heal()  # the kernel reports a failed writeback once
    storage.restart()
    assert has_failed_sync(storage.disk, "data")
    storage.crash()
    assert values(storage.open()) == [b"one", b"two"]


def test_a_replay_does_not_trust_the_page_cache_although_no_failed_sync_is_recorded(storage, log):
    write(storage, log, b"one", b"two")
    for path in (SEGMENT, "data/t-0/partition.metadata"):
        storage.memory.fail_call(1)
        with pytest.raises(DiskError):  # the process ends before it can record this
            storage.disk.sync_file(path)
    storage.kill()
    storage.crash()
    assert storage.disk.read("data/t-0/partition.metadata").startswith(b"version")
    assert values(storage.open()) == [b"one", b"two"]


def test_a_replay_without_room_keeps_the_journal_for_the_next_start(storage):
    write(storage, storage.open(), b"one", b"two")
    heal = fail_on(storage, "append", SEGMENT, is_full=True)
    storage.crash()
    assert "no space left" in str(storage.failures[0][1]) and storage.open().is_offline
    heal()
    storage.restart()
    assert values(storage.open()) == [b"one", b"two"]


@pytest.mark.parametrize("operation", ["create", "append", "pwrite"])
def test_without_room_for_the_journal_records_are_acknowledged_and_truncated_all_the_same(storage, operation):
    log = storage.open(LogConfig())
    write(storage, log, b"first")
    storage.dirs.run_maintenance(MINUTE_LATER)
    heal = fail_on(storage, operation, "journal", is_full=True)
    assert truncate(log, 0) == ErrorCode.NONE
    write(storage, log, *[b"v" * 100] * 30)
    assert not journals(storage) and not storage.failures
    heal()
    storage.dirs.run_maintenance(MINUTE_LATER + 60_000)
    write(storage, log, b"last")
    assert journals(storage)
    storage.crash()
    assert values(storage.open()) == [b"v" * 100] * 30 + [b"last"]


@pytest.mark.parametrize("kind", ["ring", "thread"])
async def test_real_flushers_write_the_journal_before_they_report(tmp_path, kind):
    loop, flushed = asyncio.get_running_loop(), asyncio.Queue()

    def start():
        flusher = ring_or_thread(loop) if kind == "ring" else ThreadFlusher
        dirs = LogDirs(OsDisk(), [str(tmp_path)], loop.call_soon_threadsafe, flusher=flusher)
        dirs.start(NOW_MS)
        return dirs, dirs.open("t", 0, bytes(16), SMALL)

    first, log = start()
    first.enable_journals(Random(0).randbytes)
    log.flush_listener = lambda: flushed.put_nowait(log)
    for value in (b"one", b"two"):
        append(log, value=value)
        await asyncio.wait_for(flushed.get(), 30)
    first.release_locks()
    first.dirs[0].disk.remove_tree(log.path)  # nothing of it was synced
    second, restored = start()
    assert values(restored) == [b"one", b"two"]
    log.unload(), first.dirs[0].flusher.close(), second.close()


@pytest.mark.parametrize("kind", ["ring", "thread"])
@pytest.mark.parametrize("action", ["truncate", "empty"])
async def test_entries_stay_if_the_flusher_has_taken_the_error_of_their_segment(
    tmp_path, monkeypatch, kind, action
):
    loop, flushed = asyncio.get_running_loop(), asyncio.Queue()
    flusher = ring_or_thread(loop) if kind == "ring" else ThreadFlusher
    dirs = LogDirs(OsDisk(), [str(tmp_path)], loop.call_soon_threadsafe, flusher=flusher)
    dirs.start(NOW_MS)
    dirs.enable_journals(Random(0).randbytes)
    log, log_dir = dirs.open("t", 0, bytes(16), LogConfig()), dirs.dirs[0]
    log.flush_listener = lambda: flushed.put_nowait(log)
    for value in (bytes(20_000), b"one", b"two"):
        append(log, value=value)
        await asyncio.wait_for(flushed.get(), 30)
    began, is_synced, completed = threading.Event(), threading.Event(), SyncRing.completed

    def fail_late(file):
        """The kernel has told this sync of the failed writeback, so it tells the journal's own sync nothing."""
        began.set(), is_synced.wait(30), time.sleep(0.2)
        raise DiskSyncError(file.path, "I/O error")

    monkeypatch.setattr(OsFile, "sync", fail_late)
    monkeypatch.setattr(SyncRing, "completed", lambda ring: [(number, -5) for number, _ in completed(ring)])
    monkeypatch.setattr(OsDisk, "sync_file", lambda *_: is_synced.set())
    append(log, value=bytes(20_000))
    if isinstance(log_dir.flusher, RingFlusher):
        log_dir.flusher._begin()
    else:
        assert began.wait(30)
    if action == "truncate":
        truncate(log, 3)
    else:
        with suppress(DiskError):
            log_dir.journal.empty()
    paths = [tmp_path / name for name in journal_files(os.listdir(tmp_path))]
    kept = read_journal({str(path): path.read_bytes() for path in paths})
    log_dir.flusher.close(), log.unload(), dirs.release_locks()
    assert [len(one.writes) for one in kept.values()] == [2]


def test_nothing_is_acknowledged_once_a_checkpoint_has_taken_the_error_of_a_segment(storage, log):
    write(storage, log, b"one")
    storage.dirs.run_maintenance(MINUTE_LATER)
    append(log, value=LARGE)
    heal = fail_on(storage, "sync", SEGMENT)
    with pytest.raises(DiskError):  # the worker's thread, whose result has not reached the event loop
        finish(log.log_dir.journal._syncing([(log.name, [0])]))
    heal()  # a descriptor that is opened now learns nothing of it
    storage.flush()
    assert log.flushed_offset == 1


@pytest.mark.parametrize("kind", ["ring", "thread"])
async def test_a_round_that_a_truncation_has_waited_for_is_reported_later(tmp_path, kind):
    loop, flushed = asyncio.get_running_loop(), asyncio.Queue()
    flusher = (ring_or_thread(loop) if kind == "ring" else ThreadFlusher)(
        "d", loop.call_soon_threadsafe, None
    )
    file = OsDisk().open(str(tmp_path / "segment"), create=True)
    for number in range(3):
        flusher.sync_then(file, lambda number=number: flushed.put_nowait(number))
        if isinstance(flusher, RingFlusher):
            flusher._begin()
        assert not flusher.has_failed_after({file.path}) and flushed.empty()
        assert await asyncio.wait_for(flushed.get(), 30) == number
    flusher.close(), file.close()


def test_what_a_replay_restores_of_a_log_that_was_moved_by_hand_never_replaces_it():
    storage = Storage(paths=("a", "b"), journal_bytes=1 << 20)
    log = storage.open()
    write(storage, log, *[b"old"] * 5, LARGE)
    storage.disk.rename(log.path, "b/t-0")
    storage.kill()
    moved = storage.open()
    assert moved.path == "b/t-0" and values(moved) == [*[b"old"] * 5, LARGE]
    start_over(moved, 50)  # now it is the smaller one, as after retention
    write(storage, moved, b"new")
    storage.restart()
    assert values(storage.open()) == [b"new"]


@asynccontextmanager
async def on_a_real_disk(path, kind):
    """Yields a log with two records in the journal, and the queue of its flush reports."""
    loop, flushed = asyncio.get_running_loop(), asyncio.Queue()
    flusher = ring_or_thread(loop) if kind == "ring" else ThreadFlusher
    dirs = LogDirs(OsDisk(), [str(path)], loop.call_soon_threadsafe, flusher=flusher)
    dirs.start(NOW_MS)
    dirs.enable_journals(Random(0).randbytes)
    log = dirs.open("t", 0, bytes(16), LogConfig())
    log.flush_listener = lambda: flushed.put_nowait(log)
    for value in (bytes(20_000), b"one", b"two"):
        append(log, value=value)
        await asyncio.wait_for(flushed.get(), 30)
    try:
        yield log, flushed
    finally:
        log.log_dir.worker.close(), log.log_dir.flusher.close(), log.unload(), dirs.release_locks()


@pytest.mark.parametrize("kind", ["ring", "thread"])
@pytest.mark.parametrize("fails", [True, False])
async def test_a_round_waits_for_the_worker_that_may_have_taken_the_error_of_its_file(
    tmp_path, monkeypatch, kind, fails
):
    began, may_end, ended = threading.Event(), threading.Event(), asyncio.Queue()

    def end_late(disk, path):
        """The kernel has told this sync the result, and tells no descriptor that is opened from now on."""
        began.set(), may_end.wait(30)
        if fails:
            raise DiskSyncError(path, "I/O error")

    async with on_a_real_disk(tmp_path, kind) as (log, flushed):
        monkeypatch.setattr(OsDisk, "sync_file", end_late)
        log.log_dir.worker.run(log.log_dir.journal._syncing([(log.name, [0])]), ended.put_nowait)
        assert began.wait(30)
        append(log, value=bytes(20_000))
        await asyncio.sleep(0.2)
        early_offset = log.flushed_offset
        may_end.set()
        await asyncio.wait_for(ended.get(), 30)
        await (asyncio.sleep(0.1) if fails else asyncio.wait_for(flushed.get(), 30))
        assert (early_offset, log.flushed_offset) == (3, 3 if fails else 4)


@pytest.mark.parametrize("kind", ["ring", "thread"])
async def test_a_checkpoint_does_not_delay_what_the_journal_makes_durable(tmp_path, monkeypatch, kind):
    began, may_end = threading.Event(), threading.Event()
    async with on_a_real_disk(tmp_path, kind) as (log, flushed):
        monkeypatch.setattr(OsDisk, "sync_file", lambda *_: (began.set(), may_end.wait(30)))
        log.log_dir.journal.checkpoint()
        assert began.wait(30)
        append(log, value=b"three")
        await asyncio.wait_for(flushed.get(), 10)
        may_end.set()


@pytest.mark.parametrize("action", ["truncate", "empty"])
async def test_entries_stay_if_a_running_checkpoint_has_taken_the_error_of_their_segment(
    tmp_path, monkeypatch, action
):
    began, is_synced = threading.Event(), threading.Event()

    def fail_late_in_the_worker(disk, path):
        if threading.current_thread() is threading.main_thread():
            return is_synced.set()
        began.set(), is_synced.wait(30), time.sleep(0.2)
        raise DiskSyncError(path, "I/O error")

    async with on_a_real_disk(tmp_path, "ring") as (log, _):
        monkeypatch.setattr(OsDisk, "sync_file", fail_late_in_the_worker)
        log.log_dir.journal.checkpoint()
        assert began.wait(30)
        if action == "truncate":
            truncate(log, 2)
        else:
            with suppress(DiskError):
                log.log_dir.journal.empty()
    paths = [tmp_path / name for name in journal_files(os.listdir(tmp_path))]
    kept = read_journal({str(path): path.read_bytes() for path in paths})
    assert [len(one.writes) for one in kept.values()] == [2]


@pytest.mark.parametrize("part", ["partition.metadata", "journal"])
def test_no_truncation_if_the_flusher_has_taken_the_error_of_another_file_that_it_needs(storage, part):
    log = storage.open()
    write(storage, log, b"one", b"two")
    failing = {*journals(storage)} if part == "journal" else {f"{log.path}/{part}"}
    log.log_dir.flusher.has_failed_after = lambda paths: any(path in paths for path in failing)
    assert truncate(log, 1) is ErrorCode.KAFKA_STORAGE_ERROR


def test_a_round_reports_only_the_appends_of_its_own_frames(storage):
    log = storage.open()
    write(storage, log, b"first")
    # This runs after the round's syncs, and before the journal's report.
    log.log_dir.flusher.sync_then(log.local.active.file, lambda: append(log))
    append(log)
    storage.flush()
    assert (log.flushed_offset, log.log_end_offset) == (2, 3)


def test_a_listener_that_raises_keeps_no_other_log_of_the_frame_waiting(storage):
    logs = [storage.open(partition=index) for index in range(2)]
    for log in logs:
        write(storage, log, b"first")
    logs[0].flush_listener = lambda: 1 / 0
    for log in logs:
        append(log)
    with pytest.raises(ZeroDivisionError):
        storage.flush()
    assert logs[1].flushed_offset == 2


def test_a_full_disk_gets_the_space_of_the_journal_before_the_minute_is_over(storage):
    log = storage.open()
    write(storage, log, b"a", b"b")
    storage.dirs.run_maintenance(NOW_MS + 1000)
    storage.work()
    storage.flush()
    storage.work()
    assert journals(storage), "a disk with room keeps it"
    filler = storage.disk.open("data/filler", create=True)
    filler.append([bytes(96 << 20)])
    storage.memory.capacity = 100 << 20
    storage.dirs.run_maintenance(NOW_MS + 2000)
    storage.work()
    storage.flush()
    storage.work()
    assert not journals(storage)
    storage.crash()
    assert values(storage.open()) == [b"a", b"b"]
