"""What consumers get of a log with empty batches."""

import pytest
from tests.support.in_process.data_path import NOW_MS, World, at
from tests.support.in_process.storage_kit import batch

from odradek.proto.kafka.record_batch import gap_batch, iter_headers
from odradek.storage.log_config import LogConfig


def _world(shape, value=b"v", policy="compact", segment_bytes=1 << 20):
    """Each sign is a batch of two offsets: `r` has records, and `-` is empty."""
    world = World()
    world.topics.config = LogConfig(cleanup_policy=frozenset({policy}), segment_bytes=segment_bytes)
    log = world.partition().log
    for number, sign in enumerate(shape):
        base = 2 * number
        one = batch(2, base_offset=base, value=value) if sign == "r" else gap_batch(base, base + 2, 0)
        assert not log.append_as_follower(one, NOW_MS).error
    world.flush()
    assert log.offsets.high_watermark == 2 * len(shape)
    return world


def _answers(world, offset, max_bytes):
    while offset < world.partition().log.log_end_offset:
        (answer,) = world.fetch(at(offset, max_bytes=max_bytes)).partitions
        headers = [header for _, header in iter_headers(answer.records)]
        yield headers
        offset = headers[-1].last_offset + 1 if headers else offset


def _check(shape, answers, offset=0):
    """All records, and an empty batch only as the whole of the last answer."""
    wanted = [
        (2 * number, 2) for number, sign in enumerate(shape) if sign == "r" and 2 * number + 1 >= offset
    ]
    if shape[-1] == "-":
        wanted.append((2 * len(shape) - 2, 0))
        assert len(answers[-1]) == 1
    assert [(header.base_offset, header.record_count) for one in answers for header in one] == wanted


@pytest.mark.parametrize("segment_bytes", [200, 1 << 20])
@pytest.mark.parametrize("max_bytes", [0, 130, 1 << 20])
@pytest.mark.parametrize("shape", ["---r--rr-r", "r-r----", "---"])
def test_an_empty_batch_comes_only_to_reach_the_end(shape, max_bytes, segment_bytes):
    world = _world(shape, segment_bytes=segment_bytes)
    for offset in range(2 * len(shape)):
        answers = list(_answers(world, offset, max_bytes))
        assert all(answers)
        _check(shape, answers, offset)


@pytest.mark.parametrize(("policy", "without_records"), [("compact", 0), ("delete", 1)])
def test_nor_does_a_large_answer_have_one(policy, without_records):
    """A replica that has copied a log which is no longer compacted finds that out while it sends."""
    shape = "--rrrrr-r--r-rrrrrrrrrr--"
    answers = list(_answers(_world(shape, b"v" * 10_000, policy), 0, 1 << 20))
    _check(shape, answers)
    assert answers.count([]) == without_records and max(map(len, answers)) > 4  # more than is copied


@pytest.mark.parametrize(("version", "waits"), [(10, True), (11, False)])
def test_at_kafka_gos_versions_an_empty_batch_comes_after_the_wait(version, waits):
    world = _world("r--")
    outcome = world.fetch(at(2), version=version)
    world.pass_time(504)  # deadlines are rounded up to 8 ms
    assert outcome.done is not waits
    world.pass_time(8)
    assert outcome.batches == {0: [4]}
