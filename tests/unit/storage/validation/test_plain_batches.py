from random import Random

import pytest

from odradek.proto.kafka.record_batch import Record, build_batch, compute_crc
from odradek.storage.log_config import LogConfig
from odradek.storage.validation.batch_validator import validate
from odradek.storage.validation.plain_batches import join_plain, plain_limits

NOW_MS = 1_700_000_000_000
CONFIGS = [LogConfig()] * 10 + [
    LogConfig(cleanup_policy=frozenset({"compact"})),
    LogConfig(compression_type="lz4"),
    LogConfig(message_timestamp_type="LogAppendTime"),
    LogConfig(queue_enable=True),
    LogConfig(message_timestamp_before_max_ms=5, message_timestamp_after_max_ms=5),
    LogConfig(max_message_bytes=100),
    LogConfig(segment_bytes=100),
]


def draw_batch(random, *, is_damaged):
    choice = random.choice
    records = [
        Record(
            offset,
            choice([-2, *range(NOW_MS - 6, NOW_MS + 7)] if is_damaged else [NOW_MS - 1, NOW_MS]),
            choice([None, b"", b"k", b"k", bytes(70)]),
            choice([None, b"", b"v", bytes(100)]),
            choice([(), (), [("h", b"")]]),
        )
        for offset in range(choice([1, 1, 2, 5]))
    ]
    data = build_batch(records, **choice([{}, {"producer_id": 7, "producer_epoch": 0, "base_sequence": 3}]))
    if is_damaged and random.random() < 0.8:
        where = choice([random.randrange(61), random.randrange(61, len(data)), -1])
        data[where] = choice([data[where] ^ 1 << random.randrange(8), 0, 1, 128])
        if random.random() < 0.9:
            data[17:21] = compute_crc(data, 0, len(data)).to_bytes(4)
    return data


@pytest.mark.parametrize("tries", [500, pytest.param(5000, marks=pytest.mark.ci)])
def test_what_the_fast_path_accepts_the_validator_accepts_with_the_same_result(tries):
    random, accepted = Random(0), 0
    for _ in range(tries):
        config = random.choice(CONFIGS)
        batches = [draw_batch(random, is_damaged=number == 0) for number in range(random.choice([1, 1, 3]))]
        random.shuffle(batches)
        copies = [batch.copy() for batch in batches]
        joined = join_plain(copies, 40, 3, NOW_MS, plain_limits(config))
        assert copies == batches
        if joined is not None:
            headers = []
            for batch in batches:
                headers.append(
                    validate(batch, config, 40 + sum(one.record_count for one in headers), 3, NOW_MS).header
                )
            newest = max(headers, key=lambda one: one.max_timestamp)
            kept = [one for one in headers if one.producer_id >= 0]
            end = headers[-1].last_offset + 1
            assert joined[:5] == (b"".join(batches), kept, end, newest.max_timestamp, newest.last_offset)
            accepted += 1
    assert accepted > tries // 5


def test_the_halves_of_a_batch_from_two_requests_are_no_batch():
    batch, limits = draw_batch(Random(0), is_damaged=False), plain_limits(LogConfig())
    assert join_plain([batch, batch], 0, 0, NOW_MS, limits) is not None
    assert join_plain([batch[:65], batch[65:]], 0, 0, NOW_MS, limits) is None
    assert join_plain([batch + batch], 0, 0, NOW_MS, limits) is None
