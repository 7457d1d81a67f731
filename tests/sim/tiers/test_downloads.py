"""Each byte is downloaded about once, also if consumers read more partitions than blocks fit into the cache.

Sizes are a hundredth of the real ones: a block has 10 kB, and the cache has room for a dozen of them.
"""

import asyncio
from collections import Counter

import pytest
from tests.sim.tiers.staged import LATEST, MAX_TIMESTAMP, TieredStage

from odradek.node.tiers import cache, cache_room, object_format

BLOCK_BYTES = 10_000
BATCH_BYTES = 1000
BATCHES = 20
"""Those that each topic has in the store. They fill two blocks."""
NAMES = [f"t{number}" for number in range(24)]
FORGOTTEN_S = 2 * cache_room.SPARE_MS / 1000


@pytest.fixture(scope="module")
def wide_stage():
    with pytest.MonkeyPatch.context() as patches:
        patches.setattr(object_format, "BLOCK_BYTES", BLOCK_BYTES)
        patches.setattr(cache, "_BYTES_MAX", 12 * BLOCK_BYTES)
        patches.setattr(cache, "_ENTRY_BYTES", 100)
        patches.setattr(cache, "_TRAILER_ENTRY_BYTES", 10)
        patches.setattr(cache, "_TRAILER_GROWTH", 1)
        # The last batch is within the local retention, so it stays on the disk.
        configs = {"internal.segment.bytes": BATCHES * BATCH_BYTES, "local.retention.bytes": 1}
        with TieredStage() as stage:
            for name in NAMES:
                stage.create_tiered(name, configs)
                stage.write(name, bytes(BATCH_BYTES - 80), times=BATCHES + 1)
            stage.wait(2)
            yield stage


@pytest.fixture
def stage(wide_stage):
    wide_stage.restart()
    wide_stage.bucket.parts_read = 0
    wide_stage.bucket.delay_s = 0.05
    wide_stage.bucket.hanging = None
    return wide_stage


class Consumer:
    """Fetches topics up to the local log. Like Java's consumer, it names those last that it has just got records of."""

    def __init__(self, stage, names=NAMES, *, rotates=True, **fields):
        self._stage = stage
        self._rotates = rotates
        self._fields = {"bytes_max": 2 * BATCH_BYTES, "max_wait_ms": 500} | fields
        self.positions = dict.fromkeys(names, 0)
        self.served = []

    def poll(self):
        for name, fetched in self._stage.fetch_all(self.positions, **self._fields).items():
            assert fetched.error == "NONE"
            if fetched.offsets:
                assert fetched.offsets[0] == self.positions[name]
                self.served += [name] * len(fetched.offsets)
                if self._rotates or fetched.offsets[-1] >= BATCHES - 1:
                    del self.positions[name]
                if fetched.offsets[-1] < BATCHES - 1:
                    self.positions[name] = fetched.offsets[-1] + 1

    def read_all(self, pause_s=0):
        while self.positions:
            self.poll()
            self._stage.wait(pause_s)


@pytest.mark.parametrize(
    "fields",
    [
        {},
        pytest.param({"bytes_max": 1}, marks=pytest.mark.ci),
        pytest.param({"bytes_max": BLOCK_BYTES, "max_bytes": BLOCK_BYTES * 9 // 10}, marks=pytest.mark.ci),
        pytest.param({"rotates": False, "max_bytes": 3 * BATCH_BYTES}, marks=pytest.mark.ci),
    ],
    ids=["small fetches", "batches above the limit", "small responses", "fixed order"],
)
def test_each_part_is_downloaded_once_and_the_partitions_take_turns(stage, fields):
    consumer = Consumer(stage, **fields)
    _, seconds = stage.seconds_of(consumer.read_all)
    assert stage.bucket.parts_read == 3 * len(NAMES), "a trailer and two blocks each"
    assert seconds < 0.05 * stage.bucket.parts_read / 2, "loads run side by side"
    if fields.get("rotates", True):
        assert set(consumer.served[: len(consumer.served) * 2 // 3]) == set(NAMES)


@pytest.mark.ci
def test_a_fixed_order_of_partitions_starves_none(stage):
    consumer = Consumer(stage, rotates=False)
    consumer.read_all()
    assert set(consumer.served[: len(consumer.served) * 2 // 3]) == set(NAMES)


@pytest.mark.ci
def test_a_session_with_small_responses_downloads_each_part_once(stage):
    positions = Counter()
    moved = NAMES
    session = {"session_id": 0, "session_epoch": 0}
    while min(positions[name] for name in NAMES) < BATCHES:
        topics = [
            {"topic": name, "partitions": [{"fetch_offset": positions[name], "partition_max_bytes": 2000}]}
            for name in moved
        ]
        response = stage.ask("FETCH", 12, topics=topics, min_bytes=1, max_bytes=1, max_wait_ms=500, **session)
        session = {"session_id": response.session_id, "session_epoch": session["session_epoch"] + 1}
        moved = [one.topic for one in response.responses if one.partitions[0].records]
        positions.update(moved)
    assert stage.bucket.parts_read == 3 * len(NAMES)


@pytest.mark.ci
def test_a_consumer_that_pauses_for_a_minute_finds_its_blocks_again(stage):
    consumer = Consumer(stage, NAMES[:8], bytes_max=BLOCK_BYTES // 2)
    consumer.read_all(pause_s=60)
    assert stage.bucket.parts_read == 3 * 8


@pytest.mark.ci
def test_a_quick_consumer_neither_waits_for_a_slow_one_nor_evicts_its_blocks(stage):
    slow = Consumer(stage, NAMES[:10])
    quick = Consumer(stage, NAMES[10:])
    slow.poll()
    stage.wait(60)
    _, seconds = stage.seconds_of(quick.read_all)
    assert seconds < 2
    slow.read_all()
    assert stage.bucket.parts_read == 3 * len(NAMES)


@pytest.mark.ci
def test_consumers_that_take_turns_share_the_cache(stage):
    consumers = [Consumer(stage, NAMES[number::4]) for number in range(4)]
    while busy := [one for one in consumers if one.positions]:
        for one in busy:
            one.poll()
    assert stage.bucket.parts_read == 3 * len(NAMES)


@pytest.mark.ci
def test_readers_that_leave_their_blocks_unfinished_hold_up_no_other_for_long(stage):
    for name in NAMES:
        assert stage.fetch(name, 0, bytes_max=1).offsets == [0]


@pytest.mark.ci
def test_reads_that_hang_do_not_use_up_a_consumers_share(stage):
    consumer = Consumer(stage, NAMES[:10])
    for name in consumer.positions:
        stage.listed(name, LATEST, batch_at=BATCHES - 1)  # loads the trailer
    stage.bucket.parts_read = 0
    stage.bucket.hanging = "/"
    consumer.poll()
    consumer.poll()
    assert stage.bucket.parts_read == 8, "twice the share, which is all that may be pinned ahead"


@pytest.mark.ci
def test_what_is_read_ahead_of_a_block_that_hangs_holds_up_no_other_partition(stage, monkeypatch):
    stage.create_tiered("long", {"internal.segment.bytes": 8 * BLOCK_BYTES})
    stage.fill("long", 81, value=bytes(BATCH_BYTES - 80))
    read_part = stage.bucket.read_part

    async def hang_at_second_block(name, position, size):
        if name in stage.objects("long") and BLOCK_BYTES // 2 < position < BLOCK_BYTES * 3 // 2:
            await asyncio.sleep(60)
        return await read_part(name, position, size)

    monkeypatch.setattr(stage.bucket, "read_part", hang_at_second_block)
    stuck_at = stage.fetch("long", 0).offsets[-1] + 1
    for _ in range(3):
        assert not stage.fetch("long", stuck_at, max_wait_ms=500).offsets
    assert stage.fetch_all({"long": stuck_at, "t0": 0}, max_wait_ms=500)["t0"].offsets


def test_a_search_that_is_repeated_downloads_nothing(stage):
    def search_all():
        questions = [
            {"timestamp": LATEST, "unread_from": 3},
            {"timestamp": LATEST, "unread_from": 13},
            {"timestamp": LATEST, "batch_at": 3},
            {"timestamp": MAX_TIMESTAMP},
            {"timestamp": 0},
        ]
        return [stage.listed(name, **question) for question in questions for name in NAMES]

    found = search_all()
    assert [one.offset for one in found[:: len(NAMES)]][:3] == [3, 13, 3]
    stage.bucket.parts_read = 0
    assert search_all() == found
    assert not stage.bucket.parts_read


@pytest.mark.ci
def test_a_search_outlives_its_request(stage):
    stage.bucket.delay_s = 3
    topics = [{"name": name, "partitions": [{"timestamp": LATEST, "unread_from": 3}]} for name in NAMES]

    def offsets():
        response = stage.ask("LIST_OFFSETS", replica_id=-1, topics=topics, timeout_ms=500)
        return {one.partitions[0].offset for one in response.topics}

    assert offsets() == {-1}
    stage.wait(FORGOTTEN_S)
    assert offsets() == {3}
    assert stage.bucket.parts_read == 2 * len(NAMES)
