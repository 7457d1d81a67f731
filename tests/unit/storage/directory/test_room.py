"""Appends that skip the checks of `make_room` behave like those that make them."""

from dataclasses import replace
from random import Random

import pytest
from tests.support.in_process.storage_kit import NOW_MS, Storage, append, batch, read_all

from odradek.storage.log_config import LogConfig
from odradek.storage.partition import partition_log

LIMITS = [{"segment_bytes": 2000}, {"segment_ms": 50}, {"segment_index_bytes": 120}, {}]


def written():
    """The segments and batches of a log whose limits and role change now and then."""
    dice, usual = Random(0), LogConfig(index_interval_bytes=150)
    log, skipped = Storage().open(usual), 0
    for number in range(1200):
        if not number % 75:
            log.update_config(replace(usual, **LIMITS[number // 75 % 4]))
        now_ms = NOW_MS + 2 * number
        if dice.random() < 0.3:
            result = log.append_as_follower(batch(base_offset=log.log_end_offset, timestamp=now_ms), now_ms)
        else:
            result = log.append_as_leader([batch(timestamp=now_ms)] * dice.choice([1, 1, 3]), 0, now_ms)
        assert not result.error
        skipped += log.local.room > 0
    return [segment.base_offset for segment in log.local.segments], read_all(log), skipped


def test_a_log_rolls_at_the_same_batches(monkeypatch):
    *quick, skipped = written()
    assert skipped > 900 and len(quick[0]) > 30
    monkeypatch.setattr(partition_log, "_ROOM_BYTES", 0)
    assert written() == (*quick, 0)


@pytest.mark.parametrize("hold", [lambda log: log.hold_appends(), lambda log: log.local.require(list)])
def test_a_log_that_is_not_ready_has_no_room(hold):
    log = Storage().open()
    append(log)
    append(log)
    assert log.local.room > 0
    hold(log)
    assert log.local.room <= 0 and not log.is_ready
    append(log)
    assert (log.local.room > 0) == log.is_ready
