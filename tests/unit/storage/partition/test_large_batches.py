"""A batch that is written in steps is in the log whole or not at all, whatever happens during a pause."""

from itertools import islice

import pytest
from tests.support.in_process.storage_kit import NOW_MS, append, batch, read_all
from tests.support.in_process.truncating import truncate

from odradek.common.slices import finish
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.log_config import LogConfig
from odradek.storage.partition.large_batches import append_as_follower, write_then
from odradek.storage.validation.batch_validator import validate

CONFIG = LogConfig(max_message_bytes=1 << 30)
VALUE = bytes(range(250)) * 6000
PIECES = 6


def paused(storage):
    log, records = storage.open(CONFIG), batch(value=VALUE)
    append(log)
    checked = validate(records, CONFIG, 1, 0, NOW_MS)
    steps = write_then(
        log, records, NOW_MS, lambda: log.append_as_leader(records, 3, NOW_MS, checked=checked)
    )
    assert len(list(islice(steps, PIECES))) == PIECES and read_all(log) == [(0, 0)]
    return log, steps


@pytest.mark.parametrize(("meanwhile", "offset"), [(id, 1), (append, 2), (lambda log: truncate(log, 0), 0)])
def test_the_batch_gets_its_offset_in_the_last_step(storage, meanwhile, offset):
    log, steps = paused(storage)
    meanwhile(log)
    assert finish(steps).base_offset == offset
    storage.flush()
    storage.crash()
    assert storage.open(CONFIG).read(offset, 1, 9) == batch(value=VALUE, base_offset=offset, leader_epoch=3)


@pytest.mark.parametrize("is_stopped", [False, True])
def test_an_unfinished_batch_leaves_nothing(storage, is_stopped):
    _, steps = paused(storage)
    storage.flush()
    if is_stopped:
        steps.close()
        storage.dirs.close()
    storage.crash()
    assert storage.open(CONFIG).log_end_offset == 1
    assert storage.open(CONFIG).size_bytes == len(batch())


def test_a_follower_keeps_nothing_of_a_batch_that_is_damaged_or_finds_no_room(storage):
    log, records = storage.open(CONFIG), batch(value=VALUE)
    assert finish(append_as_follower(log, records[:-1] + b"x", NOW_MS)).error is ErrorCode.CORRUPT_MESSAGE
    storage.memory.capacity = 1 << 20
    assert finish(append_as_follower(log, records, NOW_MS)).error is ErrorCode.KAFKA_STORAGE_ERROR
    assert storage.memory.used_bytes < 1000
    storage.memory.capacity = None
    assert not finish(append_as_follower(log, records, NOW_MS)).error and log.read(0, 1, 1) == records
    storage.memory.flip_bit(f"{log.path}/{0:020}.log", len(VALUE))
    storage.kill()
    assert storage.open(CONFIG).log_end_offset == 0, "recovery checks the CRC of a large batch too"


def test_a_power_failure_that_keeps_the_last_byte_but_not_the_final_header_leaves_nothing(storage):
    log, records = storage.open(CONFIG), batch(value=VALUE)
    steps = write_then(log, records, NOW_MS, lambda: None)
    list(islice(steps, PIECES))
    log.load().active.file.append([records[-1:]])
    storage.kill()
    assert storage.open(CONFIG).log_end_offset == 0, "the CRC does not cover the leader epoch"
