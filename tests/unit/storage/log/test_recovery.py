"""Loading: what is scanned, what is kept, what is made anew."""

from itertools import product

import pytest
from tests.support.in_process.storage_kit import NOW_MS, SMALL, TOPIC_ID, Storage, append, batch, read_all
from tests.support.in_process.truncating import repair

from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.directory import log_dir
from odradek.storage.disk.maintenance_steps import do_now
from odradek.storage.segment.segment import Segment

LOG = "data/t-0/00000000000000000000.log"


def _fill(storage, count=30, *, epoch=0):
    """Batches of two records; a few segments."""
    log = storage.open(SMALL)
    for _ in range(count):
        data = batch(2, value=b"v" * 20, producer=(7, 0, log.log_end_offset))
        result = log.append_as_leader(data, epoch, NOW_MS)
        assert result.error == ErrorCode.NONE, result
    return log


def _whole(end, start=0):
    return [(base, base + 1) for base in range(start, end, 2)]


def _check(log, end):
    assert log.log_end_offset == log.flushed_offset == end
    assert read_all(log) == _whole(end)
    assert [producer.last_sequence for producer in log.active_producers()] == ([end - 1] if end else [])


def test_a_clean_start_reads_the_end_alone(storage, log):
    for _ in range(30):
        append(log, 2, value=b"v" * 20)
    assert log.local is not None and len(log.local.segments) > 3
    storage.restart()
    log = storage.open(SMALL)
    storage.memory.log = []
    assert log.log_end_offset == 60
    opened = [call for call in storage.memory.log if call.startswith("open")]
    active = max(name for name in storage.disk.listdir("data/t-0") if name.endswith(".log"))
    assert opened == [f"open {log.path}/{active}"]
    assert not [call for call in storage.memory.log if call.startswith(("append", "truncate", "sync"))]
    assert read_all(log) == _whole(60)


def test_a_clean_start_of_an_untouched_log_writes_nothing_at_the_end(storage):
    _fill(storage)
    storage.restart()
    _check(storage.open(SMALL), 60)
    storage.memory.log = []
    storage.dirs.close()
    assert not [call for call in storage.memory.log if "t-0" in call]


def test_a_clean_end_says_nothing_of_a_log_that_was_not_loaded_since_a_kill(storage):
    _fill(storage)
    storage.kill()
    active = max(name for name in storage.disk.listdir("data/t-0") if name.endswith(".log"))
    storage.disk.open(f"data/t-0/{active}").append((b"a torn tail" * 9,))
    for _ in range(2):
        storage.restart()
    log = storage.open(SMALL)
    append(log, 2)
    assert read_all(log) == _whole(62)
    storage.restart()
    assert storage.dirs.dirs[0].last_stop.clean_names == {"t-0"}


def _rotten(batch_number, byte=80):
    """30 batches of two records, all below the recovery point; a bit of one has turned while nobody looked."""
    storage = Storage()
    _fill(storage)
    storage.flush()
    do_now(storage.dirs.schedule.save_recovery_points(storage.dirs.dirs[0]))
    segments = sorted(name for name in storage.disk.listdir("data/t-0") if name.endswith(".log"))
    assert len(segments) > 2
    position = batch_number * _size() + byte
    for name in segments:
        size = len(storage.disk.read(f"data/t-0/{name}"))
        if position < size:
            storage.memory.flip_bit(f"data/t-0/{name}", position)
            break
        position -= size
    storage.kill()
    return storage


@pytest.mark.parametrize(
    ("number", "byte"),
    [*product([0, 1, 4, 13, 26, 27, 28, 29], [80]), *product([0, 4, 8, 13], [0, 8, 11, 16, 26])],
)
def test_rot_below_the_recovery_point_is_found_and_only_a_repair_cuts_it(number, byte):
    """In a record or in the header. This may be the only replica, and whatever lies behind the rot is whole."""
    storage = _rotten(number, byte)
    log = storage.open(SMALL)
    assert (log.load().damaged_offset, log.log_end_offset) == (2 * number, 60)
    assert repair(log)
    _check(log, 2 * number)
    assert not repair(log)
    storage.kill()
    _check(storage.open(SMALL), 2 * number)


def test_a_follower_fetches_everything_again_when_its_first_files_are_gone(storage, caplog):
    _fill(storage).advance_log_start_offset(2)
    storage.restart()
    storage.disk.remove(LOG)
    log = storage.open(SMALL)
    assert log.log_start_offset == 2
    assert log.read(2, 100, 60) is ErrorCode.CORRUPT_MESSAGE
    assert "the files from offset 2 to 16 are missing" in caplog.text
    assert repair(log) and not repair(log)
    assert (log.log_start_offset, log.log_end_offset) == (2, 2)
    storage.restart()
    log = storage.open(SMALL)
    assert (log.log_start_offset, log.log_end_offset) == (2, 2) and not repair(log)


def test_a_file_under_the_name_of_another_segment_holds_nothing_of_the_log(storage):
    _fill(storage)
    storage.restart()
    last = max(name for name in storage.disk.listdir("data/t-0") if name.endswith(".log"))
    storage.disk.rename(LOG, f"data/t-0/{last}")
    storage.disk.remove(f"data/t-0/{last.replace('.log', '.index')}")
    log = storage.open(SMALL)
    assert log.log_end_offset == 60
    assert log.read(int(last.removesuffix(".log")), 400, 60) is ErrorCode.CORRUPT_MESSAGE


def test_rot_is_looked_for_in_the_youngest_bytes_alone(monkeypatch):
    """A start must not take hours; readers' CRC finds the rest."""
    monkeypatch.setattr(log_dir, "CHECKED_BYTES", 0)
    log = _rotten(4).open(SMALL)
    local = log.load()
    assert (local.damaged_offset, log.log_end_offset) == (-1, 60)


@pytest.mark.parametrize("cut", [1, 61, 130, 200])
def test_a_torn_tail_is_cut(storage, cut):
    _fill(storage, 5)
    file = storage.memory.open(LOG)
    size = file.size // 5
    file.truncate(file.size - cut)
    storage.kill()
    _check(storage.open(SMALL), 10 - (cut + size - 1) // size * 2)


def _size():
    """Bytes of one batch: all are of the same size."""
    return len(batch(2, value=b"v" * 20))


@pytest.mark.parametrize("position", [16, 20, 40, 100])
def test_a_rotten_batch_ends_the_log(storage, position):
    _fill(storage, 30)
    size = _size()
    storage.memory.flip_bit(LOG, size * 2 + position)
    storage.kill()
    log = storage.open(SMALL)
    _check(log, 4)
    assert sorted(name for name in storage.disk.listdir("data/t-0") if name.endswith(".log")) == [LOG[-24:]]


def test_garbage_and_zeros_at_the_end_are_cut():
    for tail in (bytes(5000), b"\xff" * 5000, bytes(batch(1))):  # the last one has an offset that was there
        storage = Storage()
        _fill(storage, 3)
        storage.memory.open(LOG).append([tail])
        storage.kill()
        _check(storage.open(SMALL), 6)


def test_leftovers_are_removed(storage):
    _fill(storage, 3)
    for name in ("00000000000000000000.log.deleted", "x.tmp", "00000000000000000099.index"):
        storage.disk.open(f"data/t-0/{name}", create=True)
    storage.disk.open("data/t-0/00000000000000000099.snapshot", create=True)
    storage.kill()
    _check(storage.open(SMALL), 6)
    names = storage.disk.listdir("data/t-0")
    assert not [name for name in names if "deleted" in name or "tmp" in name or "99" in name], names


def test_a_lost_snapshot_or_epoch_file_comes_back(storage):
    log = _fill(storage)
    result = log.append_as_leader(batch(2), 4, NOW_MS)
    assert result.error == ErrorCode.NONE
    storage.restart()
    for name in storage.disk.listdir("data/t-0"):
        if name.endswith(".snapshot") or name == "leader-epoch-checkpoint":
            storage.disk.remove(f"data/t-0/{name}")
    log = storage.open(SMALL)
    assert log.end_offset_for_epoch(0) == (0, 60)
    assert (log.latest_epoch, log.log_end_offset) == (4, 62)
    (producer,) = list(log.active_producers())
    assert producer.last_sequence == 59
    assert b"4 60" in storage.disk.read("data/t-0/leader-epoch-checkpoint")


def test_epochs_are_rebuilt_from_the_segments_in_which_one_begins(monkeypatch):
    storage = Storage(replay_segments=2)  # the search for the producer's last batches scans too
    for epoch in 0, 3, 4:
        log = _fill(storage, 100, epoch=epoch)
    entries, segments = log.epochs.cache.entries, len(log.load().segments)
    storage.restart()
    storage.disk.remove("data/t-0/leader-epoch-checkpoint")
    scanned, scan = set(), Segment.scan_chunks
    monkeypatch.setattr(
        Segment, "scan_chunks", lambda self, at: scanned.add(self.base_offset) or scan(self, at)
    )
    log = storage.open(SMALL)
    assert log.load() and log.epochs.cache.entries == entries
    assert len(scanned) < 8 < segments / 3


@pytest.mark.parametrize(
    "entries",
    [b"0\n3\n0 0\n1 6\n2 1", b"0\n3\n0 0\n1 6\n2 17\n", b"0\n2\n0 0\n2 16\n", b"0\n1\n2 0\n", b"0\n1\n0 0\n"],
)
def test_an_epoch_file_that_contradicts_the_batches_is_not_believed(storage, entries):
    """A prefix of text is text, and so is a number with a turned bit. A power cut may bring an older file back."""
    _fill(storage, 3)
    _fill(storage, 5, epoch=1)
    _fill(storage, 5, epoch=2)
    storage.flush()
    do_now(storage.dirs.schedule.save_recovery_points(storage.dirs.dirs[0]))
    file = storage.memory.open("data/t-0/leader-epoch-checkpoint")
    file.truncate(0)
    file.append([entries])
    storage.kill()
    log = storage.open(SMALL)
    assert [log.epoch_at(offset) for offset in (0, 5, 6, 15, 16, 25)] == [0, 0, 1, 1, 2, 2]
    assert log.damaged_offset == -1


@pytest.mark.parametrize(("number", "epoch"), [(3, 0), (7, 2), (8, 1), (3, 65), (0, 64), (8, 0)])
def test_a_batch_whose_epoch_has_changed_at_the_border_of_two_is_damage(storage, number, epoch):
    """An epoch that began a batch later would let its former leader keep a record that was never acknowledged."""
    for count, written in ((3, 0), (5, 1), (5, 2)):
        log = _fill(storage, count, epoch=written)
    storage.flush()
    do_now(storage.dirs.schedule.save_recovery_points(storage.dirs.dirs[0]))
    segment = next(one for one in reversed(list(log.load().segments)) if one.base_offset <= 2 * number)
    storage.memory.open(segment.log_path).pwrite(segment.locate(2 * number) + 12, epoch.to_bytes(4))
    storage.kill()
    log = storage.open(SMALL)
    assert log.load() and log.epochs.cache.entries == [(0, 0), (1, 6), (2, 16)]
    assert log.damaged_offset == 2 * number
    assert repair(log) and log.log_end_offset == 2 * number


def test_the_directory_of_another_topic_id_is_set_aside(storage):
    _fill(storage)
    storage.kill()
    other = bytes(16)
    log = storage.dirs.open("t", 0, other, SMALL)
    assert log.log_end_offset == 0
    assert append(log).base_offset == 0
    moved = f"data/t-0.{TOPIC_ID.hex()}-stray"
    assert storage.disk.stat(f"{moved}/{LOG[-24:]}").size > 0, "the data of the other topic is kept"


def test_a_log_without_metadata_is_known_by_its_name(storage):
    _fill(storage, 3)
    storage.kill()
    storage.disk.remove("data/t-0/partition.metadata")
    _check(storage.open(SMALL), 6)
    storage.kill()
    later = storage.dirs.open("t", 0, bytes(15) + b"9", SMALL)
    assert later.log_end_offset == 0, "and a later topic of that name does not get its records"


def test_what_a_failed_sync_left_in_the_page_cache_is_written_again(storage):
    log = _fill(storage, 3)
    storage.flush()
    append(log, 2)
    storage.memory.fail_call(1)
    storage.flush()
    assert log.is_offline
    storage.kill()  # the same machine: the bytes are still to be seen, but will never reach the disk
    log = storage.open(SMALL)
    assert log.log_end_offset == log.flushed_offset == 8
    storage.crash()
    assert storage.open(SMALL).log_end_offset == 8


def test_a_closed_segment_without_its_batches_ends_the_log(storage):
    log = _fill(storage)
    bases = [segment.base_offset for segment in log.local.segments]
    storage.flush()
    hollow = storage.disk.open(f"data/t-0/{bases[-2]:020}.log")
    hollow.truncate(0)
    storage.kill()
    log = storage.open(SMALL)
    assert log.log_end_offset == bases[-2]
    assert read_all(log) == _whole(bases[-2])
    while log.log_end_offset < bases[-1]:  # up to where the segment began that was dropped
        append(log, 2)
    storage.flush()
    storage.crash()
    assert storage.open(SMALL).log_end_offset == bases[-1], "it does not come back"


def test_the_time_index_that_recovery_writes_for_a_closed_segment_is_durable(storage, log):
    for _ in range(3):
        append(log, value=bytes(400))
    storage.flush()
    path = f"{log.path}/{0:020}.timeindex"
    storage.kill()
    storage.memory.remove(path)
    storage.open().load()
    storage.memory.sync_dir(log.path)
    assert storage.memory.durable(path) == storage.memory.read(path) != b""


def test_the_time_index_of_a_damaged_segment_that_recovery_closes_is_durable(storage, log):
    append(log)
    append(log)
    storage.restart()
    path = f"{log.path}/{0:020}.timeindex"
    storage.memory.remove(path)
    file = storage.memory.open(f"{log.path}/{0:020}.log")
    file.truncate(file.size - 1)
    file.close()
    storage.open().load()
    assert storage.memory.durable(path) == storage.memory.read(path) != b""
