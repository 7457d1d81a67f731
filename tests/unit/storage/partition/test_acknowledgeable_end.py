"""The offset up to which a log's records may be acknowledged."""

from random import Random

from tests.support.in_process.storage_kit import Storage, append
from tests.support.in_process.truncating import truncate

from odradek.storage.log_config import LogConfig


def test_it_is_the_flushed_offset_or_with_relaxed_flushes_the_log_end():
    dice, storage = Random(0), Storage()
    log = storage.open()
    changes = [
        lambda: append(log),
        lambda: append(log, value=bytes(20_000)),
        storage.flush,
        lambda: truncate(log, max(0, log.log_end_offset - 1)),
        lambda: log.update_config(LogConfig(flush_messages=dice.choice([1, 2]))),
    ]
    for _ in range(200):
        dice.choice(changes)()
        expected = log.flushed_offset if log.config.flush_messages == 1 else log.log_end_offset
        assert log.offsets.acknowledgeable_end == expected
