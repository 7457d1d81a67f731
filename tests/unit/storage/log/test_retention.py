"""Which segments go: by age, by size, by start offset, and never past the high watermark."""

from odradek.storage.log.retention import SegmentSummary, plan_retention
from odradek.storage.log_config import LogConfig

#: Ten offsets and 100 bytes each, newest records at 1000, 2000, 3000 ms; the last is active.
SEGMENTS = [SegmentSummary(base, base + 10, 100, 1000 + base * 100) for base in (0, 10, 20)]
KEEP = LogConfig(retention_ms=-1, retention_bytes=-1)


def _plan(config, *, start=0, high_watermark=30, now_ms=0):
    return plan_retention(SEGMENTS, config, start, high_watermark, now_ms)


def test_nothing_is_deleted_without_a_limit():
    assert _plan(KEEP, now_ms=10**15) == 0


def test_age():
    config = LogConfig(retention_ms=500)
    assert _plan(config, now_ms=1500) == 0, "not older than retention.ms yet"
    assert _plan(config, now_ms=1501) == 1
    assert _plan(config, now_ms=2501) == 2
    assert _plan(config, now_ms=9999) == 3, "the active segment too"


def test_a_young_segment_keeps_those_after_it():
    segments = [SEGMENTS[0]._replace(max_timestamp=5000), *SEGMENTS[1:]]
    assert plan_retention(segments, LogConfig(retention_ms=500), 0, 30, 4000) == 0


def test_size():
    for limit, count in ((300, 0), (201, 0), (200, 1), (101, 1), (100, 2), (1, 2), (0, 3)):
        assert _plan(LogConfig(retention_ms=-1, retention_bytes=limit)) == count, limit


def test_start_offset():
    for start, count in ((0, 0), (9, 0), (10, 1), (29, 2), (30, 3)):
        assert _plan(KEEP, start=start) == count, start


def test_the_high_watermark_holds_back():
    old = LogConfig(retention_ms=500)
    assert _plan(old, high_watermark=19, now_ms=9999) == 1
    assert _plan(old, high_watermark=20, now_ms=9999) == 2
    assert _plan(LogConfig(retention_ms=-1, retention_bytes=0), high_watermark=9) == 0
    assert _plan(old, high_watermark=9, now_ms=9999) == 0


def test_a_compacted_log_deletes_for_its_start_only():
    config = LogConfig(cleanup_policy=frozenset({"compact"}), retention_ms=0, retention_bytes=0)
    assert _plan(config, now_ms=10**15) == 0
    assert _plan(config, start=10, now_ms=10**15) == 1
    both = LogConfig(cleanup_policy=frozenset({"compact", "delete"}), retention_ms=0)
    assert _plan(both, now_ms=10**15) == 3


def test_an_empty_active_segment_stays():
    segments = [*SEGMENTS[:2], SegmentSummary(20, 20, 0, -1)]
    plan = plan_retention(segments, LogConfig(retention_ms=1, retention_bytes=0), 20, 20, 10**15)
    assert plan == 2
