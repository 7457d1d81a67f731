"""Producer snapshots: one per closed segment, one inside the active one, none of another history."""

from tests.support.in_process.storage_kit import NOW_MS, Storage, batch
from tests.support.in_process.truncating import start_over, truncate

from odradek.storage.directory import log_dir
from odradek.storage.disk.maintenance_steps import do_now
from odradek.storage.log.producer_snapshots import SNAPSHOT_BYTES
from odradek.storage.partition import saving


def _append(log, count):
    for _ in range(count):
        data = batch(1, producer=(5, 0, log.log_end_offset), value=b"v" * 200)
        assert log.append_as_leader(data, 0, NOW_MS).error == 0


def _snapshots(storage):
    names = storage.disk.listdir("data/t-0")
    return sorted(int(name[:20]) for name in names if name.endswith(".snapshot"))


def _bases(storage):
    names = storage.disk.listdir("data/t-0")
    return sorted(int(name[:20]) for name in names if name.endswith(".log"))


def test_every_roll_leaves_one(storage, log):
    _append(log, 17)
    assert len(_bases(storage)) > 4
    assert _snapshots(storage) == _bases(storage)[1:]


def test_a_new_one_inside_the_active_segment_replaces_the_one_before(storage, log):
    _append(log, 5)
    active = _bases(storage)[-1]
    storage.restart()
    log = storage.open()
    assert _snapshots(storage)[-2:] == [active, 5]
    _append(log, 1)
    log.producers.unsaved_bytes += SNAPSHOT_BYTES
    saving.checkpoint(log)
    assert _snapshots(storage)[-2:] == [active, 6]
    saving.checkpoint(log)
    assert not log.producers.is_due


def test_a_replay_begins_at_the_newest(monkeypatch):
    monkeypatch.setattr(log_dir, "CHECKED_BYTES", 0)  # the search for rot reads more
    storage = Storage(replay_segments=2)
    _append(storage.open(), 20)
    storage.flush()
    do_now(storage.dirs.schedule.save_recovery_points(storage.dirs.dirs[0]))
    storage.kill()
    log = storage.open()
    storage.memory.log = []
    (producer,) = list(log.active_producers())
    assert producer.last_sequence == 19
    read = {call for call in storage.memory.log if call.startswith("pread")}
    assert len(read) == 4, "the active segment, two before it for earlier batches, the first for its epoch"


def test_truncation_drops_later_ones_and_goes_back_in_time(storage, log):
    _append(log, 20)
    truncate(log, 9)
    assert all(offset <= 9 for offset in _snapshots(storage))
    (producer,) = list(log.active_producers())
    assert producer.last_sequence == 8
    start_over(log, 50)
    assert _snapshots(storage) == [] and list(log.active_producers()) == []
