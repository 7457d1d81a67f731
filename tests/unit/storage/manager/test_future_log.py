"""A log moves to another directory while it is written: the copy, the change of places, and what a crash leaves."""

import asyncio
import itertools
from contextlib import suppress
from random import Random

import pytest
from tests.support.in_process.storage_kit import NOW_MS, SMALL, TOPIC_ID, Storage, append, batch, read_all
from tests.support.in_process.truncating import repair, truncate

from odradek.common.slices import finish
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.disk.flusher import PathSync
from odradek.storage.disk.port import DiskError, DiskFullError
from odradek.storage.disk.worker import Worker
from odradek.storage.log_config import LogConfig
from odradek.storage.manager.future_log import TAIL_BYTES_MAX, SourceGoneError, future_name
from odradek.storage.partition import upkeep

UNIQUE = "ab" * 16
FUTURE = future_name("t-0", UNIQUE)


def filled(batches=12, config=SMALL):
    """A log of several segments in the first of two directories, durable."""
    storage = Storage(paths=("a", "b"))
    log = storage.dirs.open("t", 0, TOPIC_ID, config, "a")
    for number in range(batches):
        result = log.append_as_leader(
            batch(2, value=b"v" * 60, producer=(7, 0, 2 * number), timestamp=NOW_MS + number), 3, NOW_MS
        )
        assert result.error is ErrorCode.NONE
    storage.flush()
    return storage, log


def begin(storage, log):
    target = next(log_dir for log_dir in storage.dirs.dirs if log_dir is not log.log_dir)
    return storage.dirs.begin_move(log, target, UNIQUE)


def copy(storage, future, budget=700):
    """Step until it is ready."""
    while not future.is_ready():
        if not future.step(budget):
            future.submit()
            storage.flush()


def swap(storage, future):
    moved = finish(storage.dirs.finish_move(future, NOW_MS))
    finish(moved.prepare_append())
    return moved


def move(storage, log, budget=700):
    future = begin(storage, log)
    copy(storage, future, budget)
    return swap(storage, future)


@pytest.mark.parametrize("budget", [7, 700, 1 << 20])
def test_everything_is_there_afterwards(budget):
    storage, log = filled()
    batches, end = read_all(log), log.log_end_offset
    producers, epochs = list(log.active_producers()), log.end_offset_for_epoch(3)
    assert log.advance_log_start_offset(3) is ErrorCode.NONE
    log.offsets.high_watermark = 20
    moved = move(storage, log, budget)
    assert moved.log_dir.path == "b" and moved is storage.dirs.get("t", 0)
    assert (moved.log_start_offset, moved.log_end_offset, moved.flushed_offset) == (3, end, end)
    assert moved.high_watermark == 20
    assert read_all(moved) == batches[1:]
    assert (list(moved.active_producers()), moved.end_offset_for_epoch(3)) == (producers, epochs)
    assert log.is_offline
    assert storage.disk.listdir("b/t-0") and not storage.disk.exists("a/t-0")
    assert not storage.disk.exists("b/t-0/.odradek-moved")
    assert storage.dirs.future("t", 0) is None


def test_a_damaged_log_is_still_known_as_damaged_after_a_move():
    storage, log = filled()
    log.load().note_loss(4)
    assert move(storage, log).damaged_offset == 4


def test_the_moved_log_goes_on_where_it_was():
    storage, log = filled()
    moved = move(storage, log)
    heard = []
    moved.flush_listener = lambda: heard.append(moved.flushed_offset)
    again = moved.append_as_leader(batch(2, value=b"v" * 60, producer=(7, 0, 22)), 3, NOW_MS)
    assert (again.error, again.duplicate, again.base_offset) == (ErrorCode.NONE, True, 22)
    assert append(moved).base_offset == 24
    storage.flush()
    assert heard == [25]
    end = moved.log_end_offset
    for restart in (storage.restart, storage.kill, storage.crash):
        restart()
        found = storage.open()
        assert (found.log_dir.path, found.log_end_offset) == ("b", end)
        assert len(read_all(found)) == 13


def test_what_is_written_meanwhile_comes_along():
    storage, log = filled()
    future = begin(storage, log)
    while future.step(500):
        append(log, value=b"w" * 40)
        if len(read_all(log)) > 40:
            break
    copy(storage, future)
    append(log, 3)  # not synced, here or there, when the two change places
    flushed = log.flushed_offset
    moved = finish(storage.dirs.finish_move(future, NOW_MS))
    assert moved.log_end_offset == log.log_end_offset or moved.log_end_offset > flushed
    assert moved.flushed_offset == moved.log_end_offset
    assert read_all(moved)[-1][1] == moved.log_end_offset - 1
    storage.crash()
    assert storage.open().log_end_offset == moved.log_end_offset


def test_a_log_that_is_cut_off_and_grows_again_is_copied_anew():
    storage, log = filled()
    future = begin(storage, log)
    while future.step(10_000):
        pass
    truncate(log, 10)
    for _ in range(12):
        append(log, 2, value=b"x" * 60)  # as long as before
    copy(storage, future)
    moved = swap(storage, future)
    data = moved.read(10, 10_000, moved.log_end_offset)
    assert isinstance(data, (bytes, memoryview)) and b"x" * 60 in bytes(data)
    assert moved.log_end_offset == 34


def test_a_log_that_is_repaired_meanwhile_is_copied_anew():
    storage, log = filled()
    second = len(log.read(0, 1, 24))
    storage.restart()
    storage.memory.flip_bit(f"a/t-0/{0:020}.log", second + 100)
    log = storage.open()
    future = begin(storage, log)
    future.step(700)
    log.load().check(2)
    assert repair(log)
    fetched = batch(2, value=b"w" * 60, base_offset=2, leader_epoch=4)
    assert log.append_as_follower(bytearray(fetched), NOW_MS).error is ErrorCode.NONE
    copy(storage, future)
    assert bytes(swap(storage, future).read(2, 10_000, 4)) == fetched


def test_a_truncation_makes_a_copy_that_was_ready_unready():
    storage, log = filled()
    future = begin(storage, log)
    copy(storage, future)
    truncate(log, 20)
    assert not future.is_ready()


def test_what_retention_drops_goes_from_the_copy_too():
    storage, log = filled()
    future = begin(storage, log)
    while future.step(10_000):
        pass
    before = future.size_bytes
    assert log.advance_log_start_offset(22) is ErrorCode.NONE
    log.offsets.high_watermark = 24
    storage.dirs.run_maintenance(NOW_MS + 400_000)
    copy(storage, future)
    assert future.size_bytes < before
    moved = swap(storage, future)
    assert (moved.log_start_offset, read_all(moved)[0][0]) == (22, 22)


def test_it_is_ready_when_little_is_missing_and_the_rest_is_durable():
    storage, log = filled(config=LogConfig())
    future = begin(storage, log)
    assert not future.is_ready() or future.lag_bytes() <= TAIL_BYTES_MAX
    future.step(1 << 20)
    assert (future.lag_bytes(), future.offset_lag(), future.is_synced) == (0, 0, False)
    future.submit()
    storage.flush()
    assert future.is_ready()
    append(log, value=b"v" * (TAIL_BYTES_MAX + 1))
    assert not future.is_ready()
    assert future.lag_bytes() > TAIL_BYTES_MAX and future.offset_lag() == 1


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_a_cold_log_is_read_beside_the_loop(is_deleted):
    storage, log = filled()
    batches, steps = read_all(log), []
    log.log_dir.worker = Worker(steps.append)
    storage.memory.evict()
    future = begin(storage, log)
    copying = asyncio.create_task(future.catch_up(700, lambda: float("inf")))
    await asyncio.sleep(0)
    assert steps and future.size_bytes == 0
    if is_deleted:
        storage.dirs.delete("t", 0, NOW_MS)
        with pytest.raises(SourceGoneError):
            await copying
        return
    while not copying.done():
        while steps:
            steps.pop()()
        storage.flush()
        storage.memory.evict()  # also what was warmed
        await asyncio.sleep(0)
    assert read_all(swap(storage, future)) == batches


def test_the_copy_is_described_in_its_directory():
    storage, log = filled()
    future = begin(storage, log)
    future.step(log.size_bytes // 2)
    here, there = finish(storage.dirs.describe())
    assert [(topic, partition) for topic, partition, _ in here.partitions] == [("t", 0)]
    ((topic, partition, size, lag),) = there.futures
    assert (topic, partition, size) == ("t", 0, future.size_bytes)
    assert 0 < lag < 24
    assert not finish(storage.dirs.describe([("t", 1)]))[1].futures


def test_a_move_that_is_given_up_leaves_the_log_where_it_is():
    storage, log = filled()
    future = begin(storage, log)
    future.step(500)
    storage.dirs.cancel_move("t", 0)
    with pytest.raises(SourceGoneError):
        future.step(500)
    assert storage.dirs.future("t", 0) is None
    storage.dirs.run_maintenance(NOW_MS + 2000)
    assert not storage.disk.exists(f"b/{FUTURE}")
    assert append(log).base_offset == 24
    assert move(storage, log).log_end_offset == 25


def test_a_deleted_topic_ends_the_move():
    storage, log = filled()
    future = begin(storage, log)
    future.step(500)
    storage.dirs.delete("t", 0, NOW_MS)
    with pytest.raises(SourceGoneError):
        future.step(500)
    assert storage.dirs.future("t", 0) is None


def test_an_end_in_between_leaves_the_log_and_removes_the_copy():
    for end in (Storage.restart, Storage.kill, Storage.crash):
        storage, log = filled()
        begin(storage, log).step(900)
        end(storage)
        storage.dirs.run_maintenance(NOW_MS + 2000)
        assert (storage.open().log_dir.path, storage.open().log_end_offset) == ("a", 24)
        assert not storage.disk.exists(f"b/{FUTURE}")


def test_a_log_that_was_never_written_is_placed_elsewhere():
    storage = Storage(paths=("a", "b"))
    log = storage.dirs.open("t", 0, TOPIC_ID, SMALL, "a")
    placed = storage.dirs.relocate_blank(log, storage.dirs.dirs[1])
    assert log.is_offline and placed is storage.open()
    append(placed)
    assert (placed.log_dir.path, storage.dirs.dirs[0].log_count, storage.dirs.dirs[1].log_count) == (
        "b",
        0,
        1,
    )


def test_a_log_that_was_loaded_and_never_written_moves():
    storage = Storage(paths=("a", "b"))
    log = storage.dirs.open("t", 0, TOPIC_ID, SMALL, "a")
    log.load(NOW_MS)
    moved = move(storage, log)
    assert append(moved).base_offset == 0
    storage.flush()
    storage.crash()
    assert (storage.open().log_dir.path, storage.open().log_end_offset) == ("b", 1)
    assert storage.dirs.open("t", 0, b"?" * 16, SMALL).log_end_offset == 0, "another topic of that name"


def test_a_name_that_was_here_before_leaves_nothing_behind():
    storage, log = filled()
    assert log.advance_log_start_offset(8) is ErrorCode.NONE
    there = move(storage, log)
    append(there)
    storage.flush()
    back = move(storage, there)
    assert (back.log_dir.path, back.log_start_offset, back.log_end_offset) == ("a", 8, 25)
    storage.crash()
    found = storage.open()
    assert (found.log_dir.path, found.log_start_offset, found.log_end_offset) == ("a", 8, 25)


def test_a_full_target_ends_the_move_and_nothing_else():
    storage, log = filled()
    future = begin(storage, log)
    storage.memory.fail_call(1, full=True, sticky=True)
    with pytest.raises(DiskFullError) as failed:
        copy(storage, future)
    storage.memory.heal()
    storage.dirs.on_move_failed(future, failed.value)
    assert not storage.failures and storage.dirs.future("t", 0) is None
    assert append(log).base_offset == 24


@pytest.mark.parametrize(("path", "at_fault"), [("b/x.log", "b"), ("b", "b"), ("a/t-0/x.log", "a")])
def test_the_directory_at_fault_goes_offline(path, at_fault):
    storage, log = filled()
    storage.dirs.on_move_failed(begin(storage, log), DiskError(path, "broken"))
    assert [log_dir.path for log_dir, _ in storage.failures] == [at_fault]


class TestChangingPlaces:
    """A crash after every disk call of the change: one of the two is there, whole, and stays."""

    def ready(self):
        storage, log = filled()
        assert log.advance_log_start_offset(3) is ErrorCode.NONE
        storage.dirs.run_maintenance(NOW_MS)
        future = begin(storage, log)
        copy(storage, future)
        append(log)
        storage.flush()
        return storage, future

    def calls(self):
        storage, future = self.ready()
        before = storage.memory.calls
        swap(storage, future)
        return storage.memory.calls - before

    def check(self, storage):
        log = storage.dirs.open("t", 0, TOPIC_ID, SMALL, "a")
        assert (log.log_start_offset, log.log_end_offset) == (3, 25)
        assert [first for first, _ in read_all(log)] == [*range(2, 24, 2), 24]
        append(log)
        storage.flush()
        log_dir = log.log_dir.path
        storage.dirs.run_maintenance(NOW_MS + 100_000)
        storage.crash()  # which may undo removals
        storage.dirs.run_maintenance(NOW_MS + 100_000)
        log = storage.open()
        assert (log.log_dir.path, log.log_end_offset) == (log_dir, 26)
        others = [name for name in storage.disk.listdir("ab".replace(log_dir, "")) if name.startswith("t-0")]
        assert not others, "the other one is gone for good"
        return log_dir

    @pytest.mark.ci
    @pytest.mark.parametrize(
        "end",
        [*(pytest.param(one, marks=pytest.mark.ci) for one in ("kill", "only what is durable")), "any part"],
    )
    def test_kill_or_power_cut(self, end):
        paths = set()
        for call in range(1, self.calls() + 2):
            storage, future = self.ready()
            storage.memory.fail_call(call, sticky=True)
            with suppress(DiskError):
                swap(storage, future)
            if end == "kill":
                storage.memory.heal()
                storage.kill()
            else:
                storage.crash(Random(1000 + call) if end == "any part" else None)
            paths.add(self.check(storage))
        assert paths == {"a", "b"}

    @pytest.mark.ci
    def test_a_call_that_fails_loses_nothing(self):
        for call in range(1, self.calls() + 1):
            storage, future = self.ready()
            storage.memory.fail_call(call)
            try:
                swap(storage, future)
            except DiskError:
                assert future.is_over
            storage.crash(Random(call))
            assert storage.open().log_end_offset == 25, call

    @pytest.mark.ci
    def test_a_full_disk_loses_nothing_and_stops_nothing(self):
        given_up = 0
        for call in range(1, self.calls() + 1):
            storage, future = self.ready()
            storage.memory.fail_call(call, full=True)
            try:
                swap(storage, future)
            except DiskFullError:
                given_up += 1
            log = storage.dirs.get("t", 0)
            assert log is not None
            if not storage.failures:
                assert append(log).base_offset == 25
            storage.flush()
            storage.crash(Random(call))
            assert storage.open().log_end_offset >= 25
        assert given_up > 5

    def test_a_directory_that_cannot_be_read_may_have_the_log(self):
        storage, future = self.ready()
        finish(future.complete())  # and killed here
        log = future.source
        future.target.checkpoint_incoming("t-0", log.log_end_offset, log.log_start_offset, log.high_watermark)
        storage.dirs.release_locks()
        storage.memory.fail_call(1)
        storage.dirs = storage._start()  # directory a fails
        assert [log_dir.path for log_dir, _ in storage.failures] == ["a"]
        assert storage.open().is_offline
        storage.kill()
        assert self.check(storage) == "a"


def test_a_directory_notes_a_log_durably_before_it_is_there():
    storage = Storage(paths=("a", "b"))
    storage.disk.open("notes", create=True)
    storage.disk.sync_dir("")
    for log_dir in storage.dirs.dirs:

        def note(name, topic_id, path=log_dir.path):
            assert not storage.disk.exists(f"{path}/{name}")
            storage.disk.open("notes").append([f"{path} {name} {topic_id == TOPIC_ID}\n".encode()])
            return [PathSync(storage.disk, "notes")]

        log_dir.on_new_log = note
    log = storage.dirs.open("t", 0, TOPIC_ID, SMALL, "a")
    append(log, 2)
    storage.flush()
    assert log.flushed_offset == log.log_end_offset
    move(storage, log)
    storage.memory.crash()
    assert storage.disk.read("notes") == b"a t-0 True\nb t-0 True\n"


@pytest.mark.ci
@pytest.mark.parametrize(
    "change", [append, lambda log: truncate(log, 20), lambda log: log.advance_log_start_offset(4)]
)
def test_a_log_that_changes_during_the_last_syncs_is_copied_further(change):
    for pause in itertools.count(2):
        storage, log = filled()
        future = begin(storage, log)
        copy(storage, future)
        steps = storage.dirs.finish_move(future, NOW_MS)
        if len(list(itertools.islice(steps, pause))) < pause:
            break
        assert not log.is_ready
        change(log)
        assert finish(steps) is None and log.is_ready
        assert not storage.disk.exists(f"{future.path}/.odradek-moved")
        batches = read_all(log)
        copy(storage, future)
        swap(storage, future)
        storage.crash()
        assert storage.open().log_dir.path == "b" and read_all(storage.open()) == batches
    assert pause > 5


@pytest.mark.parametrize("source_fails", [False, True])
def test_an_old_log_that_comes_back_loses_to_the_moved_one_although_it_is_larger(source_fails):
    storage, log = filled()
    future = begin(storage, log)
    copy(storage, future)
    moved = finish(storage.dirs.finish_move(future, NOW_MS))
    if source_fails:
        log.log_dir.fail(DiskError("a", "broken"))
        append(moved)
        moved.log_dir.flusher.step()
    end = moved.offsets.high_watermark = moved.flushed_offset
    moved.advance_log_start_offset(22)
    finish(moved.log_dir.write_start_offsets())
    finish(upkeep.maintain(moved, NOW_MS))
    storage.disk.sync_dir(moved.path)
    storage.crash()
    assert (storage.open().log_start_offset, storage.open().log_end_offset) == (22, end)
    assert not storage.disk.exists("a/t-0")


def test_appends_go_on_when_a_move_to_a_hanging_disk_is_cancelled():
    storage, log = filled()
    future = begin(storage, log)
    copy(storage, future)
    next(finishing := storage.dirs.finish_move(future, NOW_MS))
    hold = next(log.prepare_append())
    storage.dirs.cancel_move("t", 0)
    assert hold.is_over and log.is_ready
    with pytest.raises(SourceGoneError):
        finish(finishing)
