"""The estimate of what the source has in tiered storage."""

import pytest

from odradek.migrate.records import remote_size
from odradek.proto.kafka.record_batch import build_new_batch, parse_header, stamp


async def estimate(monkeypatch, offsets, value_bytes):
    """Returns the estimate and the true size of logs whose batches have ten records."""

    async def batch_at(source, key, offset):
        assert offset in offsets[key]
        batch = build_new_batch([(0, None, bytes(value_bytes(key, offset)), ())] * 10)
        stamp(batch, 0, offset - offset % 10, 0)
        return parse_header(batch), batch

    monkeypatch.setattr(remote_size, "batch_at", batch_at)
    batches = [await batch_at(None, key, offset) for key, its in offsets.items() for offset in its[::10]]
    return await remote_size.estimate_remote_bytes(None, offsets), sum(len(one) for _, one in batches)


async def test_a_single_batch_is_measured_exactly(monkeypatch):
    estimated, size = await estimate(monkeypatch, {("t", 0): range(0), ("t", 1): range(10)}, lambda *_: 100)
    assert estimated == size


async def test_partitions_count_by_their_lengths_and_records_may_have_grown(monkeypatch):
    offsets = {("t", 0): range(1000, 4000), ("t", 1): range(1000)}
    estimated, size = await estimate(monkeypatch, offsets, lambda key, offset: 9000 if key[1] else offset)
    assert estimated == pytest.approx(size, rel=0.02)
