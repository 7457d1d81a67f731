from random import Random

from odradek.proto.kafka.record_batch import Record, build_batch, compute_crc
from odradek.storage.log_config import LogConfig
from odradek.storage.validation.batch_validator import validate
from odradek.storage.validation.single_record import accept_single_record

NOW_MS = 1_700_000_000_000
CONFIGS = [LogConfig()] * 10 + [
    LogConfig(cleanup_policy=frozenset({"compact"})),
    LogConfig(compression_type="lz4"),
    LogConfig(message_timestamp_type="LogAppendTime"),
    LogConfig(message_timestamp_before_max_ms=5, message_timestamp_after_max_ms=5),
    LogConfig(max_message_bytes=100),
    LogConfig(segment_bytes=100),
]


def test_what_the_short_cut_accepts_the_validator_accepts_with_the_same_result():
    random = Random(0)
    choice, accepted = random.choice, 0
    for _ in range(10_000):
        key, value = (
            choice([None, b"", b"k", b"k", bytes(70)]),
            choice([None, b"", b"v", bytes(100), bytes(8100)]),
        )
        timestamp = choice([-2, *range(NOW_MS - 6, NOW_MS + 7)])
        producer = choice([{}, {"producer_id": 7, "producer_epoch": 0, "base_sequence": 3}])
        data = build_batch([Record(0, timestamp, key, value, choice([(), (), [("h", b"")]]))], **producer)
        if random.random() < 0.7:
            where = choice([random.randrange(61), random.randrange(61, min(len(data), 72)), -1])
            data[where] = choice([data[where] ^ 1 << random.randrange(8), 0, 1, 128])
            if random.random() < 0.9:
                data[17:21] = compute_crc(data, 0, len(data)).to_bytes(4)
        config, copy = choice(CONFIGS), data.copy()
        found = accept_single_record(copy, config, 40, 3, NOW_MS)
        if found is None:
            assert copy == data
        else:
            assert found == validate(data, config, 40, 3, NOW_MS)
            accepted += 1
    assert accepted > 2000
