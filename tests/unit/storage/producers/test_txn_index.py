"""Markers, the last stable offset and aborted transactions of a log, through truncation, crashes and lost files."""

from itertools import count, islice
from random import Random

import pytest
from tests.support.in_process.compacting import COMPACT, aborts, begin, commit, compact, read_committed, seal
from tests.support.in_process.storage_kit import NOW_MS, Storage, append, end_txn, keyed, produce
from tests.support.in_process.truncating import start_over, truncate

from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import EndTxnMarker
from odradek.storage.disk.maintenance_steps import do_now
from odradek.storage.disk.port import DiskError
from odradek.storage.log_config import LogConfig
from odradek.storage.partition.fetch_reads import aborted_transactions
from odradek.storage.producers import txn_index
from odradek.storage.producers.producer_state import ProducerState


def _interleave(log, seed=1, steps=120):
    """Transactions of four producers. Returns (producer id, first offset, marker offset) of the aborted ones."""
    rng, begun, aborted = Random(seed), {}, []
    for _ in range(steps):
        producer = rng.randrange(4)
        if producer not in begun or rng.random() < (0.9 if producer == 0 else 0.3):
            begun.setdefault(producer, produce(log, [(b"k", b"v")], producer, in_txn=True))
        elif rng.random() < 0.7:
            aborted.append((producer, begun.pop(producer), end_txn(log, producer, commit=False)))
        else:
            end_txn(log, producer, commit=True)
            del begun[producer]
    return aborted


def _check(log, aborted):
    for start in range(log.log_start_offset, log.log_end_offset):
        for end in (start + 1, start + 7, start + 1000):
            wanted = [
                (producer, first) for producer, first, marker in aborted if first < end and marker >= start
            ]
            assert aborts(log, start, end) == wanted, (start, end)


def _index_files(storage):
    names = sorted(name for name in storage.disk.listdir("data/t-0") if name.endswith(".txnindex"))
    return {f"data/t-0/{name}": storage.disk.read(f"data/t-0/{name}") for name in names}


@pytest.mark.parametrize("how", ["flush", "restart", "kill", "crash"])
def test_every_range_gets_the_aborted_transactions_that_overlap_it(storage, log, how, monkeypatch):
    monkeypatch.setattr(txn_index, "RUN_ENTRIES", 2)
    aborted = _interleave(log)
    files = _index_files(storage)
    storage.flush()
    getattr(storage, how)()
    _check(storage.open(), aborted)
    assert _index_files(storage) == files and sum(map(len, files.values())) == 34 * len(aborted)


def test_a_follower_has_the_same_index(storage, log):
    aborted, other = _interleave(log), Storage()
    follower = other.open()
    while follower.log_end_offset < log.log_end_offset:
        assert not follower.append_as_follower(log.read(follower.log_end_offset, 400, 1000), NOW_MS).error
    _check(follower, aborted)
    assert b"".join(_index_files(other).values()) == b"".join(_index_files(storage).values())


@pytest.mark.parametrize("harm", ["remove", "cut", "flip"])
@pytest.mark.parametrize("snapshots", ["kept", "removed"])
def test_a_lost_or_damaged_index_is_rebuilt(storage, log, harm, snapshots):
    aborted = _interleave(log)
    storage.dirs.close()
    files, disk = _index_files(storage), storage.memory
    for path, data in files.items():
        if harm == "remove":
            disk.remove(path)
        elif harm == "cut":
            disk.open(path).truncate(len(data) - 34)
        else:
            disk.flip_bit(path, 9)
    if snapshots == "removed":
        for name in sorted(name for name in disk.listdir("data/t-0") if name.endswith(".snapshot"))[:-1]:
            disk.remove(f"data/t-0/{name}")
    storage.kill()
    _check(storage.open(), aborted)
    assert _index_files(storage) == files


def test_an_index_that_is_deleted_under_a_running_log_comes_back_with_the_next_abort(storage, log):
    for producer in (1, 2):
        storage.disk.remove(f"data/t-0/{0:020}.txnindex")
        produce(log, [(b"k", b"v")], producer, in_txn=True)
        end_txn(log, producer, commit=False)
    assert [len(data) for data in _index_files(storage).values()] == [68]


def _lose_index(storage, config):
    storage.restart()
    for path in _index_files(storage):
        storage.disk.remove(path)
    return storage.open(config)


@pytest.mark.parametrize("config", [LogConfig(), LogConfig(segment_bytes=12_000)], ids=["active", "rolled"])
@pytest.mark.usefixtures("one_batch_a_step")
def test_a_rebuild_pauses_and_keeps_the_aborts_that_come_meanwhile(storage, config):
    aborted = _interleave(storage.open(config))
    log = _lose_index(storage, config)
    assert aborted_transactions(log, 0, 1000) is None
    pauses = 0
    for pauses, _ in enumerate(log.producers.rebuild_index(), 1):
        if pauses % 5 == 0:
            first = produce(log, [(b"k", b"v")], 9, in_txn=True)
            aborted.append((9, first, end_txn(log, 9, commit=False)))
    assert pauses > 160 and aborted_transactions(log, 0, 1000) == [txn[:2] for txn in aborted]
    assert sum(map(len, _index_files(storage).values())) == 34 * len(aborted)


@pytest.mark.usefixtures("one_batch_a_step")
def test_a_rebuild_is_given_up_when_the_log_is_cut(storage):
    aborted = _interleave(storage.open(LogConfig()))
    log = _lose_index(storage, LogConfig())
    assert aborted_transactions(log, 0, 1000) is None
    work = log.producers.rebuild_index()
    assert len(list(islice(work, 80))) == 80
    truncate(log, 40)
    assert not list(work)
    _check(log, [txn for txn in aborted if txn[2] < 40])


@pytest.mark.ci
@pytest.mark.usefixtures("one_batch_a_step")
def test_a_rebuild_goes_on_when_readers_of_other_segments_have_closed_its_file(storage):
    config = LogConfig(segment_bytes=12_000)
    aborted = _interleave(storage.open(config), steps=1000)
    log = _lose_index(storage, config)
    assert aborted_transactions(log, 0, 1000) is None
    for _ in log.producers.rebuild_index():
        for segment in log.load().segments.all()[1:]:
            assert log.read(segment.base_offset, 1, 1000)
    assert aborts(log, 0, 1000) == [txn[:2] for txn in aborted]


def test_compaction_ends_when_the_disk_fails_between_two_rebuilds(storage):
    log = storage.open(COMPACT)
    for producer in (1, 2):
        produce(log, [(b"k", b"aborted")], producer, in_txn=True)
        end_txn(log, producer, commit=False)
        seal(storage, log)
    log = _lose_index(storage, COMPACT)
    log.load()
    commit(log)
    open_file, calls = storage.memory.open, count()

    def read_only(path, **options):
        assert next(calls) < 100, "no pause"
        if options.get("create"):
            raise DiskError(path, "read-only file system")
        return open_file(path, **options)

    storage.memory.open = read_only
    do_now(begin(log).run())
    assert log.is_offline


def test_compaction_has_a_lost_index_rebuilt(storage):
    log = storage.open(COMPACT)
    produce(log, [(b"k", b"kept")])
    produce(log, [(b"k", b"aborted")], 1, in_txn=True)
    end_txn(log, 1, commit=False)
    log = _lose_index(storage, COMPACT)
    log.load()
    seal(storage, log)
    assert compact(log) and [one.value for one in read_committed(log)] == [b"kept"]


@pytest.mark.parametrize("event", ["cut", "kill during the swap"])
def test_an_index_that_compaction_has_removed_is_not_missed(storage, event):
    log = storage.open(COMPACT)
    produce(log, [(b"k", b"aborted")], 1, in_txn=True)
    end_txn(log, 1, commit=False)
    seal(storage, log)
    for step in begin(log).run():
        do_now(iter([step]))
        if event != "cut" and not _index_files(storage):
            break
    if event == "cut":
        truncate(log, produce(log, [(b"k", b"cut off")], 2))
    else:
        storage.kill()
    assert aborted_transactions(storage.open(COMPACT), 0, 2) == []


def test_an_index_that_cannot_be_rebuilt_is_an_error(storage, log):
    _interleave(log)
    storage.restart()
    path = next(iter(_index_files(storage)))
    storage.disk.remove(path)
    storage.memory.flip_bit(path.replace(".txnindex", ".log"), 200)
    assert aborts(storage.open(), 0, 1000) == ErrorCode.CORRUPT_MESSAGE


def test_an_abort_counts_although_its_entry_finds_no_room(storage, log):
    produce(log, [(b"k", b"v")], 1, in_txn=True)
    storage.memory.capacity = storage.memory.used_bytes + 80
    end_txn(log, 1, commit=False)
    assert aborted_transactions(log, 0, 1) == [(1, 0)] and not storage.failures


@pytest.mark.ci
def test_a_fetch_reads_only_the_entries_near_its_range(storage):
    log = storage.open(LogConfig())
    produce(log, [(b"k", b"v")], 2, in_txn=True)
    for _ in range(2000):
        produce(log, [(b"k", b"v")], 1, in_txn=True)
        end_txn(log, 1, commit=False)
    end_txn(log, 2, commit=False)
    storage.restart()
    log = storage.open(LogConfig())
    log.load()
    storage.memory.log = []
    assert aborted_transactions(log, 1, 2) == [(1, 1), (2, 0)]
    assert sum(call.startswith("pread") for call in storage.memory.log) == 2


@pytest.mark.parametrize("commit", [True, False])
def test_a_marker_that_is_cut_off_opens_its_transaction_again(storage, log, commit):
    produce(log, [(b"k", b"v")], 1, in_txn=True)
    end_txn(log, 1, commit=commit)
    storage.restart()
    log = storage.open()
    log.offsets.high_watermark = 1
    truncate(log, 1)
    assert (log.producer(1).txn_first_offset, log.offsets.last_stable) == (0, 0)
    assert aborted_transactions(log, 0, 1) == [] and not _index_files(storage)


def test_a_marker_above_the_high_watermark_holds_readers_back_after_a_restart(storage, log):
    append(log)
    produce(log, [(b"k", b"v")], 1, in_txn=True)
    end_txn(log, 1, commit=True)
    storage.restart()
    log = storage.open()
    log.load()
    for high_watermark, stable in ((2, 1), (3, 3)):
        log.offsets.high_watermark = high_watermark
        log.update_first_unstable()
        assert log.offsets.last_stable == stable


def test_retention_keeps_the_entry_of_a_transaction_that_began_below_the_log_start(storage, log):
    aborted = _interleave(log)
    _, first, marker = max(aborted, key=lambda txn: txn[2] - txn[1])
    log.advance_log_start_offset(marker - 1)
    storage.dirs.run_maintenance(NOW_MS)
    assert log.load().segments[0].base_offset > first
    _check(log, aborted)
    storage.restart()
    _check(storage.open(), aborted)


def test_a_log_that_starts_over_below_its_start_waits_for_its_open_transaction(log):
    append(log, 9)
    log.advance_log_start_offset(8)
    start_over(log, 2)
    produce(log, [(b"k", b"v")], 1, in_txn=True)
    assert log.offsets.first_unstable == 2


def test_a_refused_marker_is_not_appended(log):
    produce(log, [(b"k", b"v")], 1, in_txn=True)
    assert (
        log.append_marker(1, 0, EndTxnMarker(True, 0), 2, 0, NOW_MS).error == ErrorCode.INVALID_PRODUCER_EPOCH
    )
    assert log.log_end_offset == 1


def test_a_snapshot_with_too_many_producers_keeps_the_open_transactions(log):
    for producer in range(5):
        produce(log, [(b"k", b"v")], producer, in_txn=producer < 3)
    state = ProducerState(max_producers=2)
    state.load_snapshot(log.producers.state.snapshot())
    assert [one.producer_id for one in state.active_producers()] == [0, 1, 2]


@pytest.mark.parametrize(("version", "error"), [(11, 0), (12, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER)])
def test_transactions_v2_begin_at_sequence_zero(log, version, error):
    data = keyed([(b"k", b"v")], (1, 0, 5), in_txn=True)
    assert log.append_as_leader(data, 0, NOW_MS, version).error == error
