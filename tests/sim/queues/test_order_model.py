"""An ordered queue with priorities and tenants, against a model that knows the first message of each key."""

from collections import Counter, deque
from random import Random

import pytest
from tests.sim.queues.ordered import Consumer, OrderedQueue
from tests.sim.settings.of_groups import RELEASE
from tests.sim.settings.stage import Stage

from odradek.node.queues.leader import ordering
from odradek.node.queues.state import look_ahead
from odradek.proto.queue_headers import LANES_PER_PRIORITY, lane_of

MAX_OPEN = 100


@pytest.fixture(scope="module")
def stage():
    with Stage(brokers=2) as started:
        yield started


class World:
    """A message that is released backs off for the rest of the test."""

    def __init__(self, stage, seed):
        self.random = Random(seed)
        configs = {"odradek.share.max.open.records": MAX_OPEN, "odradek.share.backoff.ms": 3_600_000}
        self.queue = OrderedQueue(stage, configs)
        self.consumer = Consumer(self.queue)
        self.messages = []
        """The key and the lane at each offset."""
        self.lines = {}
        self.held = set()
        self.failed = set()

    def publish(self):
        priority = self.random.choice([1, 4, 4, 4, 7])
        tenant = self.random.choice([b"ann", b"ann", b"bob"])
        spread = self.random.choice([1, 20, 1_000])
        keys = [b"%d" % self.random.randrange(spread) for _ in range(self.random.choice([1, 5, 200]))]
        self.queue.publish(keys, headers=[("odradek.priority", b"%d" % priority), ("odradek.tenant", tenant)])
        for key in keys:
            self.lines.setdefault(key, deque()).append(len(self.messages))
            self.messages.append((key, lane_of(priority, tenant)))

    def by_lane(self, offsets):
        return Counter(self.messages[offset][1] for offset in offsets)

    def fetch(self):
        most = self.random.choice([1, 3, 10, 40])
        busy = self.held | self.failed
        firsts = {line[0] for line in self.lines.values() if line} - busy
        lane_max = MAX_OPEN // 2 if len({lane for _, lane in self.messages}) > 1 else MAX_OPEN
        room = {lane: lane_max - self.by_lane(busy)[lane] for lane in self.by_lane(firsts)}
        available = {lane: max(0, min(count, room[lane])) for lane, count in self.by_lane(firsts).items()}

        offsets = self.consumer.fetch(most, wait_ms=2_000)
        assert set(offsets) <= firsts, "the order of a key"
        possible = min(most, MAX_OPEN - len(busy), sum(available.values()))
        assert len(offsets) <= possible, "the limit of busy messages"
        assert offsets or not possible, "an idle worker"
        got = self.by_lane(offsets)
        for lane, count in available.items():
            assert got[lane] <= count, "a lane's half"
            if got[lane] < count:
                self.check_passed_over(lane, got)
        self.held.update(offsets)

    def check_passed_over(self, lane, got):
        for other, count in got.items():
            assert other // LANES_PER_PRIORITY >= lane // LANES_PER_PRIORITY, "priorities"
            if other // LANES_PER_PRIORITY == lane // LANES_PER_PRIORITY:
                assert count <= got[lane] + 1, "the turns of tenants"

    def accept(self, part=0.6):
        offsets = self.let_go(part)
        if offsets:
            self.consumer.acknowledge(offsets)
        for offset in offsets:
            self.lines[self.messages[offset][0]].popleft()

    def release(self):
        offsets = self.let_go(0.4)
        if offsets:
            self.consumer.acknowledge(offsets, RELEASE)
        self.failed.update(offsets)

    def let_go(self, part):
        offsets = [offset for offset in sorted(self.held) if self.random.random() < part]
        self.held.difference_update(offsets)
        return offsets

    def move_leader(self):
        self.accept(part=1)
        self.queue.move_leader()
        self.consumer = Consumer(self.queue)


@pytest.mark.parametrize(
    "seed", [pytest.param(seed, marks=pytest.mark.ci if seed < 2 else pytest.mark.long) for seed in range(12)]
)
def test_a_fetch_follows_keys_priorities_and_tenants(stage, monkeypatch, seed):
    monkeypatch.setattr(look_ahead, "_TAKEN_AT_ONCE", 32)
    monkeypatch.setattr(ordering, "_UNSTORED_MAX", 8)
    world = World(stage, seed)
    steps = [world.publish, world.fetch, world.accept, world.release, world.move_leader]
    for step in world.random.choices(steps, [8, 12, 5, 3, 1], k=80):
        step()
    assert world.failed
