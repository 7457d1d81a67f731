"""A watch wakes when its leader has a message, whatever has happened to the two nodes and their requests."""

from itertools import count

import pytest
from tests.sim.settings.of_groups import Worker
from tests.sim.settings.stage import Stage

from odradek.node.queues.consuming import watches
from odradek.node.queues.consuming.share_member import ShareMember
from odradek.node.queues.leader.watch import WatchSessions
from odradek.proto.kafka.errors import ErrorCode

_NAMES = (f"watched-{number}" for number in count())


@pytest.fixture(scope="module")
def stage():
    with Stage(brokers=2) as started:
        yield started


@pytest.fixture
def queue(stage):
    """An empty queue that node 1 leads and has loaded."""
    name = next(_NAMES)
    stage.create(name)
    assert Worker(stage, name, is_used=False).fetch() == []
    stage.wait(0.5)
    return name


@pytest.fixture
def requests(monkeypatch):
    """The WatchQueues requests that leaders get."""
    seen = []
    serve = WatchSessions.serve

    def noting(sessions, request):
        seen.append(request)
        return serve(sessions, request)

    monkeypatch.setattr(WatchSessions, "serve", noting)
    return seen


class Sleepers:
    """Members at one node, each with a watch at node 1. They never acquire. `woken` has the error of each wake-up."""

    def __init__(self, stage, node, queue, members=1):
        self.woken = []
        self._stage = stage
        self._loop = node.machine.loop
        self._watches = []
        for _ in range(members):
            self._loop.call_soon(self._watch, node.broker.node.queues, queue)
        stage.wait(0.1)

    def _watch(self, queues, queue):
        router = queues.ports.router
        member = ShareMember(router, router.own, queue, f"worker-{queues.new_id()}", stream_number=1)
        partitions = [(self._stage.topic_ids[queue], 0)]
        self._watches.append(queues.watches.watch(member, 1, partitions, self.woken.append))

    def cancel(self):
        for watch in self._watches:
            self._loop.call_soon(watch.cancel)
        self._stage.wait(0.1)


def watchers(stage, queue):
    return len(stage.node.broker.node.shares.loaded(queue, (stage.topic_ids[queue], 0)).watchers)


@pytest.mark.parametrize("way", ["local", "remote"])
def test_a_watch_sleeps_until_a_message_comes_and_wakes_once(stage, queue, requests, way):
    node = stage.node if way == "local" else stage.other
    sleeper = Sleepers(stage, node, queue)
    cancelled = Sleepers(stage, node, queue)
    cancelled.cancel()
    stage.wait(1)
    assert (sleeper.woken, watchers(stage, queue)) == ([], 1)
    stage.write(queue, times=2)
    stage.wait(0.1)
    assert (sleeper.woken, cancelled.woken, watchers(stage, queue)) == ([ErrorCode.NONE], [], 0)
    assert any(one.added for one in requests) == (way == "remote")
    assert Sleepers(stage, node, queue).woken == [ErrorCode.NONE], "the message came before the watch"


def test_a_message_wakes_one_watch_and_the_next_if_that_member_does_not_come(stage, queue):
    sleepers = Sleepers(stage, stage.other, queue, 3)
    stage.write(queue)
    stage.until(lambda: sleepers.woken)
    assert watchers(stage, queue) == 2
    stage.wait(0.5)
    assert len(sleepers.woken) == 3


def test_a_burst_wakes_a_watch_for_each_message_at_once(stage, queue):
    sleepers = Sleepers(stage, stage.other, queue, 5)
    stage.write(queue, keys=[b"a", b"b", b"c"])
    stage.until(lambda: sleepers.woken)
    assert watchers(stage, queue) == 2


def test_a_lost_response_loses_no_wake_up(stage, queue):
    sleeper = Sleepers(stage, stage.other, queue)
    network = stage.node.machine.network
    network.cut(stage.node.machine, stage.other.machine)
    stage.write(queue)
    stage.wait(0.1)
    assert (sleeper.woken, watchers(stage, queue)) == ([], 0)
    network.reset_some(stage.other.machine, stage.node.machine, 1)
    network.mend()
    stage.wait(1)
    assert sleeper.woken == [ErrorCode.NONE]


def test_all_watches_are_set_again_in_batches_if_the_leader_has_lost_them(
    stage, queue, requests, monkeypatch
):
    monkeypatch.setattr(watches, "_BATCH_MAX", 4)
    sleepers = Sleepers(stage, stage.other, queue, 10)
    requests.clear()
    stage.node.machine.loop.call_soon(stage.node.broker.node.queues.watch_sessions.stop)
    stage.wait(0.5)
    assert [len(one.added) for one in requests if not one.is_poll] == [4, 4, 2]
    assert (sleepers.woken, watchers(stage, queue)) == ([], 10)
    sleepers.cancel()
    assert watchers(stage, queue) == 0


def test_idle_watches_share_one_poll_which_ends_with_the_last(stage, queue, requests):
    sleepers = Sleepers(stage, stage.other, queue, 10)
    requests.clear()
    stage.wait(10)
    assert [one.is_poll for one in requests] == [True]
    sleepers.cancel()
    requests.clear()
    stage.wait(11)
    assert requests == []


def test_a_deleted_topic_wakes_its_watches(stage, queue):
    sleepers = [Sleepers(stage, node, queue) for node in (stage.node, stage.other)]
    stage.ask("DELETE_TOPICS", 5, topic_names=[queue], timeout_ms=3000)
    stage.wait(0.1)
    assert [one.woken for one in sleepers] == [[ErrorCode.NOT_LEADER_OR_FOLLOWER]] * 2


@pytest.mark.ci
def test_the_watches_of_a_dead_node_are_dropped(stage, queue):
    Sleepers(stage, stage.other, queue)
    stage.other.cut_power()
    stage.until(lambda: stage.node.broker.node.image.brokers[2].fenced)
    stage.wait(0.1)
    assert watchers(stage, queue) == 0
    stage.start(stage.other)


@pytest.mark.ci
@pytest.mark.parametrize("fault", ["freeze", "kill"])
def test_a_watch_wakes_when_a_silent_leader_is_replaced(stage, queue, fault):
    sleeper = Sleepers(stage, stage.other, queue)
    getattr(stage.node, fault)()
    stage.until(lambda: sleeper.woken)
    assert sleeper.woken == [ErrorCode.NOT_LEADER_OR_FOLLOWER]
    if fault == "freeze":
        stage.node.thaw()
        stage.wait(2)
    else:
        stage.start(stage.node)
