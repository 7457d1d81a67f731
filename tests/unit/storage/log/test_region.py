from unittest.mock import Mock

import pytest
from tests.support.in_process.data_path import NOW_MS, World, batch

from odradek.proto.kafka.record_batch import iter_headers
from odradek.storage.log.region import RegionGoneError
from odradek.storage.log_config import LogConfig

SIZE = len(batch(2, bytes(300)))


@pytest.fixture
def world():
    """Two segments of 200 batches, more than their tails have."""
    world = World()
    world.topics.config = LogConfig(segment_bytes=200 * SIZE)
    world.log = world.partition().log
    for _ in range(400):
        world.produce(("t", 0, batch(2, bytes(300))))
    world.flush()
    return world


def test_a_region_has_what_a_read_would_copy(world):
    for offset in (0, 33, 390, 401, 770):
        for max_bytes in (1, SIZE, 30 * SIZE - 1, 1 << 20):
            for end in (offset + 21, 800):
                copied = world.log.read(offset, max_bytes, end)
                region = world.log.read(offset, max_bytes, end, copied_max=100)
                assert region.next_offset() == list(iter_headers(copied))[-1][1].last_offset + 1
                assert bytes(region.take(100)) + region.take(1 << 20) == copied and not region


def test_a_region_waits_once_for_evicted_pages_and_leaves_its_segment_unloaded(world):
    region, on_ready = world.log.read(0, SIZE, 800, copied_max=0), Mock()
    segment = world.log.load().segments[0]
    segment.unload()
    world.disk.evict()
    assert region.take(SIZE, on_ready) == b""
    world.turn()
    world.disk.evict()
    assert on_ready.called and len(region.take(SIZE, on_ready)) == SIZE and segment.file is None


@pytest.mark.parametrize("event", ["truncation", "retention", "deletion"])
def test_a_region_never_gives_other_records_than_it_found(world, event):
    log = world.log
    region = log.read(2, SIZE, 800, copied_max=0)
    if event == "truncation":
        log.truncate_to(2)
        assert not log.append_as_leader(batch(2, b"x" * 300), 1, NOW_MS).error
    elif event == "retention":
        log.load().segments.take_oldest(1)
    else:
        log.release()
    with pytest.raises(RegionGoneError):
        region.take(SIZE)
    assert not log.log_dir.error
