"""The files of a log: created in order, durable in order, dropped without a hole."""

from tests.support.in_process.storage_kit import NOW_MS, SMALL, append
from tests.support.in_process.truncating import truncate

from odradek.storage.disk.maintenance_steps import do_now


def test_the_first_append_makes_the_files_and_one_flush_makes_them_durable(storage, log):
    assert not log.load(NOW_MS).has_directory
    append(log)
    assert storage.disk.read("data/t-0/partition.metadata").startswith(b"version: 0\ntopic_id: ")
    assert not storage.disk.exists("data/t-0/00000000000000000000.index"), "no index without an entry"
    storage.flush()
    storage.crash()
    assert storage.open().log_end_offset == 1


def test_a_segment_that_was_closed_meanwhile_is_still_synced(storage, log):
    for _ in range(60):  # more segments than stay open, in one round
        append(log, value=b"v" * 200)
    assert len(log.load(NOW_MS).segments) > 10
    storage.flush()
    assert log.flushed_offset == 60
    storage.crash()
    assert storage.open().log_end_offset == 60


def test_truncation_removes_the_newest_first(storage, log):
    for _ in range(20):
        append(log, value=b"v" * 200)
    storage.memory.log = []
    truncate(log, 1)
    removed = [
        call[-24:-4] for call in storage.memory.log if call.startswith("remove") and call.endswith(".log")
    ]
    assert len(removed) > 3 and removed == sorted(removed, reverse=True)


def test_dropped_segments_are_renamed_and_go_later(storage, log):
    for _ in range(20):
        append(log, value=b"v" * 200)
    local = log.load(NOW_MS)
    base = local.segments[2].base_offset
    local.drop_oldest(2, NOW_MS + 500)
    names = storage.disk.listdir("data/t-0")
    assert "00000000000000000000.log.deleted" in names and "00000000000000000000.log" not in names
    assert local.segments[0].base_offset == base
    do_now(storage.dirs.dirs[0].maintain(NOW_MS + 500, 100))
    assert not [name for name in storage.disk.listdir("data/t-0") if name.endswith(".deleted")]


def test_an_abandoned_log_hears_nothing_more(storage, log):
    heard = []
    log.flush_listener = lambda: heard.append(1)
    append(log)
    local = log.load(NOW_MS)
    local.abandon()
    storage.flush()
    assert local.offsets.durable_end == 0 and not heard


def test_summaries_for_retention(storage):
    storage.memory.now_ms = 777
    log = storage.open(SMALL)
    append(log, timestamp=-1, value=b"v" * 900)
    append(log, timestamp=NOW_MS)
    first, second = map(log.load(NOW_MS).summary, log.load(NOW_MS).segments)
    assert (first.base_offset, first.end_offset, first.max_timestamp) == (0, 1, 777), "the file's time"
    assert (second.base_offset, second.end_offset, second.max_timestamp) == (1, 2, NOW_MS)
