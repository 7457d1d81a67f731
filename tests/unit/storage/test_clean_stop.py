"""A clean stop with many changed logs."""

from tests.unit.storage.kit import NOW_MS, append, batch

from odradek.storage import clean_stop
from odradek.storage.log_config import LogConfig


def test_logs_that_are_quick_to_recover_get_no_files_and_lose_nothing(storage, monkeypatch):
    monkeypatch.setattr(clean_stop, "MANY_LOGS", 2)
    for index in range(4):
        storage.open(partition=index).append_as_leader(batch(producer=(7, 0, 0)), 5, NOW_MS, bulk="request")
    append(storage.open(LogConfig(), "large"), value=bytes(200_000))
    append(storage.open(LogConfig(flush_messages=9), "relaxed"))
    storage.dirs.close()
    assert len(storage.disk.listdir("data/t-3")) == 2
    storage.crash()
    assert storage.dirs.dirs[0].clean_names == {"large-0", "relaxed-0"}
    log = storage.open(partition=3)
    assert log.latest_epoch == 5 and log.append_as_leader(batch(producer=(7, 0, 0)), 5, NOW_MS).duplicate
    storage.disk.open(f"data/t-2/{0:020}.log").truncate(10)
    shortened = storage.open(partition=2)
    assert (shortened.log_end_offset, shortened.damaged_offset) == (1, 0)
