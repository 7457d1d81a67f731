"""Where batches can begin; bytes that were lost, inserted or overwritten are told, and nothing else is lost."""

import pytest
from tests.support.in_process.storage_kit import Storage, append, batch
from tests.support.in_process.truncating import truncate

from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.disk.maintenance_steps import do_now
from odradek.storage.segment.batch_positions import follow, measure

COUNT = 30


def test_batches_are_followed_up_to_a_limit_or_damage():
    one = batch(2, base_offset=10)
    data = one + batch(2, base_offset=12) + batch(2, base_offset=14)

    def read(at, size):
        return data[at : at + size]

    assert measure(data) == (10, 11, len(one))
    assert follow(read, 0, len(data), range(10, 16), 16) == (len(data), 15)
    assert follow(read, 0, len(data), range(10, 16), 15) == (2 * len(one), 13)
    assert follow(read, 0, len(data), range(10, 14), 16) == (2 * len(one), 13), (
        "the last is not of this segment"
    )
    assert follow(read, len(one), len(data) - 1, range(10, 16), 16) == (2 * len(one), 13)
    assert follow(read, 1, len(data), range(10, 16), 16) == (-1, -1)
    assert measure(bytes(60)) == (-1, -1, 0)


def _insert(file, at, data):
    rest = file.pread(at, file.size)
    file.truncate(at)
    file.append((data, rest))


DAMAGE = {
    "12 zeros at the start": lambda file: _insert(file, 0, bytes(12)),
    "zeros in the middle": lambda file: _insert(file, 300, bytes(50)),
    "a byte too many": lambda file: _insert(file, 200, b"x"),
    "overwritten": lambda file: file.pwrite(file.size // 2, bytes(150)),
    "cut off": lambda file: file.truncate(file.size // 2),
    "empty": lambda file: file.truncate(0),
}


def _stopped():
    """A node that ended cleanly, with batches of two records in several segments; where these begin."""
    storage = Storage()
    log = storage.open()
    for _ in range(COUNT):
        append(log, 2, value=b"v" * 20)
    bases = [segment.base_offset for segment in log.local.segments]
    assert len(bases) > 3
    storage.dirs.close()
    return storage, bases


def _read(log):
    """The offsets that can be read, each where it is asked for, and those that give an error."""
    good, bad = [], []
    for offset in range(log.log_end_offset):
        data = log.read(offset, 400, log.log_end_offset)
        if isinstance(data, ErrorCode):
            assert data is ErrorCode.CORRUPT_MESSAGE
            bad.append(offset)
        else:
            assert int.from_bytes(data[:8], "big") == offset // 2 * 2
            good.append(offset)
    return good, bad


@pytest.mark.parametrize("number", [0, 1, -1])
@pytest.mark.parametrize("damage", DAMAGE)
def test_damage_is_told_and_never_served(damage, number):
    storage, bases = _stopped()
    file = storage.memory.open(f"data/t-0/{bases[number]:020}.log")
    DAMAGE[damage](file)
    ends = [*bases[1:], 2 * COUNT]
    for begin_again in (storage.kill, storage.restart, storage.kill):
        begin_again()
        log = storage.open()
        end = log.log_end_offset
        assert end >= 2 * COUNT, "no offset is used again, and no follower is cut"
        good, bad = _read(log)
        assert bad and set(bad) <= set(range(bases[number], ends[number]))
        assert sorted(good + bad) == list(range(end))
        assert append(log, 2).base_offset == end
        storage.flush()
    assert not log.is_offline


def test_a_log_without_any_file_begins_where_it_ended():
    storage, bases = _stopped()
    for base in bases:
        storage.memory.remove(f"data/t-0/{base:020}.log")
    storage.kill()
    log = storage.open()
    assert (log.log_start_offset, log.damaged_offset, log.log_end_offset) == (0, 0, 2 * COUNT)
    log.give_up_lost_start()
    assert (log.log_start_offset, log.damaged_offset, log.log_end_offset) == (2 * COUNT, -1, 2 * COUNT)
    assert append(log).base_offset == 2 * COUNT


def test_a_process_that_ends_during_a_truncation_leaves_no_damage():
    for call in range(1, 40):
        storage = Storage()
        log = storage.open()
        for _ in range(COUNT):
            append(log, 2, value=b"v" * 20)
        storage.flush()
        do_now(storage.dirs.schedule.save_recovery_points(storage.dirs.dirs[0]))
        storage.memory.fail_call(call, sticky=True)
        is_over = truncate(log, 35) is ErrorCode.NONE
        storage.memory.heal()
        storage.kill()
        log = storage.open()
        assert not _read(log)[1], call
        assert 34 <= log.log_end_offset <= 2 * COUNT
        if is_over:
            return
    raise AssertionError("the truncation never came to its end")
