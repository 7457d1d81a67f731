"""How a worker shares its credit among leaders, and when it watches them."""

from types import SimpleNamespace
from unittest.mock import patch

import pytest
from tests.support.in_process.stream_node import on_node

from odradek.node.queues.consuming import worker_fetcher
from odradek.node.queues.consuming.leader import Acquired, AcquiredPart, AcquiredRange
from odradek.node.queues.consuming.worker_fetcher import WorkerFetcher
from odradek.node.queues.state.poison import ANY_RISK, HARMLESS, NO_LAST_ATTEMPTS
from odradek.node.runtime.deferred import Deferred
from odradek.proto.kafka.errors import ErrorCode


class Scene:
    """A fetcher of one partition at each leader. Those in `stocks` answer at once, and the others are frozen."""

    member = None

    def __init__(self, node, leaders, stocks):
        self.stocks = stocks
        self.demands = []
        self.answers = {}
        self.watches = {}
        self.fetcher = WorkerFetcher(self, self, node.services.memory, lambda: None)
        self.fetcher.follow({leader: [(bytes(16), leader)] for leader in range(leaders)})

    def at(self, leader):
        return SimpleNamespace(acquire=lambda demand: self._acquire(leader, demand))

    def _acquire(self, leader, demand):
        self.demands.append(demand)
        answer = self.answers[leader] = Deferred()
        if leader in self.stocks:
            count = min(self.stocks[leader], demand.most)
            self.stocks[leader] -= count
            ranges = [AcquiredRange(0, count, 1)]
            part = AcquiredPart(
                demand.partitions[0], b"", ranges, lock_epoch=-1, risk=HARMLESS, maybe_delivered_end=0
            )
            answer.resolve(Acquired([part]))
        return answer

    def watch(self, member, leader, partitions, on_wake, risk_filter):
        watch = SimpleNamespace(
            risk_filter=risk_filter, wake=on_wake, cancel=lambda: self.watches.pop(leader)
        )
        self.watches[leader] = watch
        return watch

    def fetch(self, room=10, credit=10):
        """Returns the number of messages that came at once."""
        self.fetcher.fetch(room, 1000, credit, ANY_RISK)
        return sum(one.count for one in iter(self.fetcher.take_answered, None))


@pytest.mark.ci
@pytest.mark.parametrize(
    ("credit", "room", "shares"),
    [(1, 1, [1]), (2, 2, [1, 1]), (10, 10, [5, 5]), (10, 5, [5]), (300, 40, [32, 8]), (300, 300, [100] * 3)],
)
@on_node
async def test_ready_leaders_get_large_parts_but_not_the_whole_credit(node, credit, room, shares):
    scene = Scene(node, 3, {})
    scene.fetch(room, credit)
    assert [one.most for one in scene.demands] == shares


@pytest.mark.parametrize("leaders", [2, 3])
@pytest.mark.parametrize("frozen", [0, 1])
@on_node
async def test_a_frozen_leader_leaves_half_of_the_credit_to_the_others(node, leaders, frozen):
    scene = Scene(node, leaders, {leader: 100 for leader in range(leaders) if leader != frozen})
    assert [scene.fetch() for _ in range(5)] == [5] * 5


@on_node
async def test_an_empty_leader_is_asked_again_only_when_its_watch_wakes(node):
    scene = Scene(node, 2, {0: 0, 1: 0})
    assert [scene.fetch() for _ in range(3)] == [0, 0, 0]
    assert (len(scene.demands), sorted(scene.watches)) == (2, [0, 1])
    scene.stocks[1] = 3
    scene.watches.pop(1).wake(ErrorCode.NONE)
    assert [scene.fetch(), scene.fetch()] == [3, 0]
    assert ([one.wait_ms for one in scene.demands], sorted(scene.watches)) == ([10, 10, 10], [0, 1])


@on_node
async def test_a_busy_worker_with_one_leader_waits_in_its_acquisition_before_it_watches(node):
    scene = Scene(node, 1, {0: 3})
    with patch.object(worker_fetcher, "after", return_value=0.0):
        assert [scene.fetch() for _ in range(3)] == [3, 0, 0]
    assert ([one.wait_ms for one in scene.demands], list(scene.watches)) == ([10, 100], [0])


@on_node
async def test_a_leader_is_watched_for_last_attempts_once_no_other_may_bring_one(node):
    scene = Scene(node, 2, {1: 0})
    scene.fetch()
    scene.fetch()
    assert [one.risk_filter for one in scene.demands] == [ANY_RISK, NO_LAST_ATTEMPTS]
    assert scene.watches[1].risk_filter == NO_LAST_ATTEMPTS
    scene.answers[0].resolve(Acquired())
    scene.fetch()
    scene.fetch()
    assert scene.watches[1].risk_filter == ANY_RISK
