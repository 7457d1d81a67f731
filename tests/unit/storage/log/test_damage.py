"""What a log does that lost a part: one row for each loss, after each kind of end."""

import pytest
from tests.support.in_process.storage_kit import NOW_MS, SMALL, Storage, append, batch, read_all
from tests.support.in_process.truncating import repair

from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.disk.maintenance_steps import do_now
from odradek.storage.partition import upkeep

FOLDER = "data/t-0"
BASES = [0, 16, 32, 48]
END = 60


def _name(base, suffix=".log"):
    return f"{FOLDER}/{base:020}{suffix}"


def _remove(*bases, suffixes=(".log",)):
    def remove(disk):
        for base in bases:
            for suffix in suffixes:
                disk.remove(_name(base, suffix))

    return remove


def _remove_named(name):
    def remove(disk):
        for file in disk.listdir(FOLDER):
            if file.endswith(name):
                disk.remove(f"{FOLDER}/{file}")

    return remove


def _empty_named(name):
    def empty(disk):
        for file in disk.listdir(FOLDER):
            if file.endswith(name):
                disk.open(f"{FOLDER}/{file}").truncate(0)

    return empty


def _shorten(base):
    """To the first two batches and a part of the third."""
    return lambda disk: disk.open(_name(base)).truncate(2 * _size() + 20)


def _overwrite(base, data):
    """In the records of the third batch."""
    return lambda disk: disk.open(_name(base)).pwrite(2 * _size() + 70, data)


def _size():
    return len(batch(2, value=b"v" * 20))


ALL = (".log", ".index", ".timeindex", ".snapshot")
NONE = -1
LOSSES = {
    "nothing": (lambda disk: None, NONE),
    "the first file": (_remove(0), 0),
    "the first segments": (_remove(0, 16, suffixes=ALL), 0),
    "a file in the middle": (_remove(32), 32),
    "the last file": (_remove(48), 48),
    "the last segment": (_remove(48, suffixes=ALL), 48),
    "all files": (_remove(*BASES, suffixes=ALL), 0),
    "the directory": (lambda disk: disk.remove_tree(FOLDER), 0),
    "the end of the last segment": (_shorten(48), 52),
    "indexes": (_remove_named(".index"), NONE),
    "time indexes": (_remove_named(".timeindex"), NONE),
    "the content of indexes": (_empty_named("index"), NONE),
    "snapshots": (_remove_named(".snapshot"), NONE),
    "the content of snapshots": (_empty_named(".snapshot"), NONE),
    "leader epochs": (_remove_named("leader-epoch-checkpoint"), NONE),
    "the content of leader epochs": (_empty_named("leader-epoch-checkpoint"), NONE),
    "the topic's id": (_remove_named("partition.metadata"), NONE),
    "the content of the topic's id": (_empty_named("partition.metadata"), NONE),
}
CRASHES = {
    "a page of an old segment": (_overwrite(16, bytes(512)), 20),
    "a page of the last segment": (_overwrite(48, bytes(300)), 52),
    "bits of an old segment": (_overwrite(16, b"\xff"), 20),
    "bits of the last segment": (_overwrite(48, b"\xff"), 52),
    "the end of an old segment": (_shorten(16), 20),
}
"""Found after a crash alone: a clean start does not read so much."""


def _filled():
    storage = Storage()
    log = storage.open(SMALL)
    for _ in range(END // 2):
        append(log, 2, value=b"v" * 20)
    storage.flush()
    return storage


def _end(storage, how, lose):
    """The process ends, something gets lost, and another process opens the log."""
    if how == "stop":
        storage.dirs.close()
    else:
        do_now(storage.dirs.schedule.save_recovery_points(storage.dirs.dirs[0]))
        if how == "cut":
            storage.memory.crash()
    lose(storage.memory)
    storage.kill()
    return storage.open(SMALL)


def test_a_directory_that_goes_between_the_start_and_the_load_is_a_loss():
    log = _end(storage := _filled(), "stop", lambda disk: None)
    storage.memory.remove_tree(FOLDER)
    log.load()
    assert log.damaged_offset == 0


def test_the_loss_of_a_directory_that_no_checkpoint_named_is_known_after_a_kill(storage):
    append(storage.open())
    storage.flush()
    storage.kill()
    storage.memory.remove_tree(FOLDER)
    storage.open().load()
    storage.kill()
    (log := storage.open()).load()
    assert log.damaged_offset == 0


ROWS = [(name, how) for name in LOSSES for how in ("kill", "stop", "cut")]
ROWS += [(name, how) for name in CRASHES for how in ("kill", "cut")]


@pytest.mark.ci
@pytest.mark.parametrize(("loss", "how"), ROWS)
def test_a_log_keeps_what_is_left_and_fetches_the_rest_again(loss, how):
    lose, damaged_offset = (LOSSES | CRASHES)[loss]
    log = _end(_filled(), how, lose)
    is_blank = loss == "the directory"
    assert (log.log_start_offset, log.log_end_offset) == (0, 0 if is_blank else END)
    assert log.damaged_offset == damaged_offset
    assert repair(log) is (damaged_offset != NONE and not is_blank)
    assert log.damaged_offset == NONE
    while (end := log.log_end_offset) < END:
        records = batch(2, base_offset=end, value=b"v" * 20)
        assert log.append_as_follower(records, NOW_MS).error is ErrorCode.NONE
    assert read_all(log) == [(base, base + 1) for base in range(0, END, 2)]
    assert log.latest_epoch == 0


@pytest.mark.ci
def test_what_retention_deletes_is_no_loss_however_the_process_ends():
    is_through = False
    call = 0
    while not is_through:
        call += 1
        for end in (Storage.kill, Storage.crash):
            storage = _filled()
            do_now(storage.dirs.schedule.save_recovery_points(storage.dirs.dirs[0]))
            log = storage.open()
            storage.memory.fail_call(call, sticky=True)
            log.advance_log_start_offset(40)
            storage.dirs.run_maintenance(NOW_MS)
            is_through = log.log_dir.error is None
            storage.memory.heal()
            end(storage)
            log = storage.open()
            assert (log.log_end_offset, log.damaged_offset) == (END, NONE), (call, end)
    assert call > 5


@pytest.mark.parametrize("how", ["kill", "cut"])
@pytest.mark.parametrize("lose", [_overwrite(16, bytes(300)), _shorten(16)])
def test_damage_just_below_the_recovery_point_costs_no_later_segment(lose, how):
    storage = Storage()
    log = storage.open(SMALL)
    for _ in range(END // 2):
        append(log, 2, value=b"v" * 20)
        storage.flush()
        if log.log_end_offset == 24:
            do_now(storage.dirs.schedule.save_recovery_points(storage.dirs.dirs[0]))
    if how == "cut":
        storage.memory.crash()
    lose(storage.memory)
    for _ in range(2):
        storage.kill()
        log = storage.open(SMALL)
        assert (log.log_end_offset, log.damaged_offset) == (END, 20)
        assert len(log.read(32, 100, END)) == _size()
    assert repair(log)
    assert (log.log_end_offset, log.damaged_offset) == (20, NONE)


def test_a_damaged_end_is_mended_from_its_first_wrong_checksum_on():
    """After a clean end only the frames tell, and the batch before the first wrong one has lost its records."""
    log = _end(_filled(), "stop", _overwrite(48, bytes(300)))
    assert (log.log_end_offset, log.damaged_offset) == (END, 54)
    assert repair(log)
    assert log.log_end_offset == 52


@pytest.mark.parametrize("how", ["kill", "stop"])
@pytest.mark.parametrize(
    ("lose", "first", "at"),
    [
        (_remove(32, suffixes=ALL), 32, 40),
        (_remove(16, 32, suffixes=ALL), 16, 40),
        (lambda disk: disk.open(_name(16)).truncate(0), 16, 18),
        (_shorten(16), 20, 30),
    ],
)
def test_a_loss_that_no_start_notices_is_noticed_by_a_read(lose, first, at, how):
    storage = _filled()
    log = _end(storage, how, lose)
    log.log_dir.unchecked_bytes = 0
    heard = []
    log.log_dir.on_damage = heard.append
    assert (log.log_end_offset, log.damaged_offset) == (END, NONE)
    assert log.read(at, 100, END) is ErrorCode.CORRUPT_MESSAGE
    assert (log.damaged_offset, heard) == (first, ["t-0"])
    assert log.read(at, 100, END) is ErrorCode.CORRUPT_MESSAGE
    assert heard == ["t-0"]
    assert repair(log)
    assert (log.log_end_offset, log.damaged_offset) == (first, NONE)
    storage.kill()
    log = storage.open()
    assert (log.log_end_offset, log.damaged_offset) == (first, NONE)


def test_an_index_that_leads_astray_is_made_anew():
    storage = _filled()
    log = _end(storage, "stop", lambda disk: None)
    local = log.load()
    segment = local.segments[1]
    segment.load()
    for number in range(len(segment.offsets)):
        segment.offsets._positions[number] += 3
    assert len(log.read(30, 100, END)) == _size()
    assert log.damaged_offset == NONE
    assert read_all(log) == [(base, base + 1) for base in range(0, END, 2)]


def test_the_only_replica_starts_with_what_is_left():
    storage = _filled()
    log = _end(storage, "kill", _remove(0))
    assert log.read(0, 100, END) is ErrorCode.CORRUPT_MESSAGE
    log.give_up_lost_start()
    assert (log.log_start_offset, log.damaged_offset) == (16, NONE)
    storage.dirs.run_maintenance(NOW_MS)
    storage.kill()
    assert (storage.open().log_start_offset, storage.open().damaged_offset) == (16, NONE)


def test_a_lost_checkpoint_of_start_offsets_is_made_from_the_files():
    """Data of a release that wrote none is whole, too."""
    storage = _filled()
    storage.open().advance_log_start_offset(20)
    storage.dirs.run_maintenance(NOW_MS)
    log = _end(storage, "stop", lambda disk: disk.remove("data/log-start-offset-checkpoint"))
    assert (log.log_start_offset, log.damaged_offset) == (16, NONE)


def test_a_full_disk_stops_neither_a_start_nor_a_deletion():
    storage = _filled()
    storage.dirs.close()
    storage.memory.remove("data/log-start-offset-checkpoint")
    storage.memory.capacity = storage.memory.used_bytes
    storage.kill()
    log = storage.open()
    assert (log.log_end_offset, log.damaged_offset, log.is_offline) == (END, NONE, False)
    before = log.size_bytes
    log.advance_log_start_offset(40)
    storage.dirs.run_maintenance(NOW_MS)
    assert log.size_bytes < before


def test_an_emptied_segment_stays_for_its_retention_because_other_replicas_may_have_it(storage):
    storage.disk.now_ms = NOW_MS
    for _ in range(40):
        append(storage.open(SMALL))
    storage.restart()
    for suffix in ".log", ".timeindex":
        storage.disk.open(_name(0, suffix)).truncate(0)
    log = storage.open(SMALL)
    log.load()
    for age_ms, start in (SMALL.retention_ms, 0), (SMALL.retention_ms + 1, 40):
        log.is_retention_due = True
        do_now(upkeep.maintain(log, NOW_MS + age_ms))
        assert log.log_start_offset == start
