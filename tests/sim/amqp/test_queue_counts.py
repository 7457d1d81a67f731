"""Listings of many queues: their numbers, what they leave unknown, and what they cost."""

import asyncio
from collections import Counter
from functools import partial
from itertools import pairwise

import pytest
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

from odradek.common.slices import Wait
from odradek.node.api.kafka.handlers import queue_counts
from odradek.node.coordinator.runtime import Shard
from odradek.node.queues.catalog import counts, leader_counts, publish_rates
from odradek.node.queues.upkeep import declared
from odradek.node.queues.upkeep.visits import PAUSE_MS, VisitSchedule
from odradek.node.requests.router import Router
from odradek.node.runtime.deadline_timer import DeadlineTimer
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.queue.index import QueueIndex


def begin_listing(node):
    broker = node.broker.node
    return node.machine.loop.create_task(
        broker.queues.catalog.count_many(broker.image.declared_queues.values())
    )


def whole_listing(stage, node=None):
    task = begin_listing(node or stage.node)
    stage.until(task.done)
    return {key.removeprefix("amqp."): numbers for key, numbers in task.result().items()}


def listing(stage, node=None):
    """By name, the ready, unacknowledged and delayed messages and the consumers."""
    return {name: numbers and numbers[:4] for name, numbers in whole_listing(stage, node).items()}


def fill(client, name, messages, **properties):
    client.declare(name)
    for _ in range(messages):
        client.publish("", name, b"task", **properties)


def loaded_logs(stage):
    log_dirs = stage.node.broker.node.log_dirs
    logs = (log for log_dir in log_dirs.dirs for log in log_dirs.logs_in(log_dir))
    return {log.topic.removeprefix("amqp.") for log in logs if log.is_loaded}


@pytest.fixture
def stage():
    with listening(Stage()) as started:
        yield started


@pytest.fixture
def client(stage):
    return StagedClient(stage, pause_s=0.05)


@pytest.fixture
def requests(monkeypatch):
    """How many requests the nodes have sent, by the name of their class."""
    sent = Counter()
    attempt = Router.attempt

    def counting(router, context, request, *others, **options):
        sent[type(request).__name__.removesuffix("Request")] += 1
        return attempt(router, context, request, *others, **options)

    monkeypatch.setattr(Router, "attempt", counting)
    return sent


def test_each_state_is_counted_and_after_a_crash_only_a_queue_with_lost_locks_is_loaded(stage, client):
    fill(client, "empty", 0)
    fill(client, "backlog", 3)
    client.declare_exchange("later", "x-delayed-message", arguments={"x-delayed-type": "fanout"})
    client.bind("backlog", "later")
    client.publish("later", "", b"tomorrow", headers={"x-delay": 86_400_000})
    fill(client, "busy", 6)
    client.consume("busy", prefetch=2)
    client.ack(client.receive())
    stage.create("plain")
    client.declare("alias", {"x-odradek-topic": "plain"})
    quiet = {"empty": (0, 0, 0, 0), "backlog": (3, 0, 1, 0), "alias": (0, 0, 0, 0)}
    assert listing(stage) == quiet | {"busy": (3, 2, 0, 1)}

    stage.wait(15)  # by then the locks are stored
    stage.node.kill()
    stage.start(stage.node)
    assert listing(stage) == quiet | {"busy": (5, 0, 0, 0)}
    assert list(stage.node.broker.node.shares.groups) == ["amqp.busy"]


@pytest.fixture
def late_upkeep(monkeypatch):
    """As among thousands of queues, the first visit of a queue comes long after a start."""
    monkeypatch.setattr(declared, "SOON_MS", 600_000)
    monkeypatch.setattr(declared, "UNVISITED_MAX", 0)
    with listening(Stage({"log.retention.check.interval.ms": 600_000})) as stage:
        yield stage


@pytest.mark.ci
def test_after_a_clean_stop_only_logs_with_delays_or_expiries_are_loaded(late_upkeep):
    stage = late_upkeep
    client = StagedClient(stage, pause_s=0.05)
    fill(client, "blank", 0)
    fill(client, "expiring", 2, expiration="600000")
    fill(client, "purged", 3)
    client.call("Queue.Purge", queue="purged")
    fill(client, "purged", 1)
    fill(client, "mixed", 7)
    client.ack(client.get("mixed"))
    client.reject(client.get("mixed"))
    client.get("mixed")
    client.nack(client.get("mixed"))
    client.declare_exchange("later", "x-delayed-message", arguments={"x-delayed-type": "fanout"})
    fill(client, "delayed", 1)
    client.bind("delayed", "later")
    client.publish("later", "", b"tomorrow", headers={"x-delay": 86_400_000})
    expected = {
        "blank": (0, 0, 0, 0),
        "expiring": (2, 0, 0, 0),
        "purged": (1, 0, 0, 0),
        "mixed": (5, 0, 0, 0),
        "delayed": (1, 0, 1, 0),
    }
    for _ in range(2):  # the second stop finds most logs untouched
        stage.restart()
        assert listing(stage) == expected
        assert loaded_logs(stage) == {"expiring", "delayed"}

    fill(StagedClient(stage), "purged", 1, expiration="100")
    stage.restart()
    assert listing(stage) == expected


def test_visits_that_give_way_all_the_time_still_run(stage):
    began = []

    async def visit(name):
        began.append(schedule.now_ms() - began_ms)
        return 0

    async def pause_without_end():
        schedule.add("jobs", 0)
        while True:
            schedule.pause()
            await asyncio.sleep(0.01)

    loop = stage.client.loop
    schedule = VisitSchedule(partial(DeadlineTimer, loop), visit)
    began_ms = schedule.now_ms()
    loop.create_task(pause_without_end())
    stage.wait(3.9 * PAUSE_MS / 1000)
    gaps_ms = [later - earlier for earlier, later in pairwise([0, *began])]
    assert sum(gap_ms >= PAUSE_MS for gap_ms in gaps_ms) == 2


def test_a_listing_is_no_use_of_a_queue(stage, client):
    client.declare("unused", {"x-expires": 3000})
    for _ in range(2):
        stage.wait(1)
        assert listing(stage) == {"unused": (0, 0, 0, 0)}
    stage.wait(1.5)
    assert listing(stage) == {}


def test_large_listings_share_their_requests_and_small_ones_are_fresh(stage, client, requests, monkeypatch):
    monkeypatch.setattr(leader_counts, "PARTITIONS_PER_REQUEST", 2)
    monkeypatch.setattr(counts, "FRESH_QUEUES_MAX", 2)
    for name in "abc":
        fill(client, name, 1)
    requests.clear()
    together = [begin_listing(stage.node) for _ in range(3)]
    stage.until(lambda: all(one.done() for one in together))
    assert requests["CountQueues"] == 2
    assert not requests.keys() & {"ManageSharePartition", "ShareGroupDescribe", "UpdateShareStates"}

    client.publish("", "a", b"task")
    fill(client, "new", 2)
    assert {name: numbers[0] for name, numbers in listing(stage).items()} == {
        "a": 1,
        "b": 1,
        "c": 1,
        "new": 2,
    }
    stage.wait(counts.KEPT_S)
    assert listing(stage)["a"] == (2, 0, 0, 0)

    monkeypatch.setattr(counts, "FRESH_QUEUES_MAX", 4)
    client.publish("", "a", b"task")
    assert listing(stage)["a"] == (3, 0, 0, 0)


def slow_down_b(stage, client, monkeypatch):
    """Fill the queues a, b and c, and let no count of b end."""
    for name in "abc":
        fill(client, name, 1, expiration="60000")
    slow = stage.node.broker.node.replicas.get("amqp.b", 0).log.queue
    backlog = QueueIndex.backlog

    def waiting_for_the_disk(index, *others, **options):
        if index is slow:
            yield Wait()
        return (yield from backlog(index, *others, **options))

    monkeypatch.setattr(QueueIndex, "backlog", waiting_for_the_disk)


def test_a_queue_that_takes_too_long_is_unknown_and_the_others_are_counted(stage, client, monkeypatch):
    slow_down_b(stage, client, monkeypatch)
    assert listing(stage) == {"a": (1, 0, 0, 0), "b": None, "c": (1, 0, 0, 0)}


def test_a_node_of_0_6_0_gets_its_counts_within_a_second(stage, client, monkeypatch):
    fill(client, "busy", 5)
    client.consume("busy", prefetch=2)
    slow_down_b(stage, client, monkeypatch)

    def ask(*names):
        topics = [stage.node.broker.node.image.topic(f"amqp.{name}") for name in names]
        topic_ids = [topic.topic_id if topic else b"x" * 16 for topic in topics]
        began_ms = stage.now_ms()
        found = stage.ask("COUNT_QUEUES", topic_ids=topic_ids).counts
        assert stage.now_ms() - began_ms < 1000
        return [(one.ready, one.acquired, one.published) if one.is_known else None for one in found]

    assert ask("busy", "deleted", "c") == [(3, 2, 5), None, (1, 0, 1)]
    assert ask("a", "b", "c") == [(1, 0, 1)]


def test_the_published_messages_are_known_if_the_leader_runs_0_6_0(stage, client, monkeypatch):
    async def without_ends(*arguments, count_partitions=queue_counts.count_partitions):
        response = await count_partitions(*arguments)
        for one in response.partition_counts:
            one.counts.end_offset = -1
        return response

    monkeypatch.setattr(queue_counts, "count_partitions", without_ends)
    fill(client, "jobs", 3)
    assert whole_listing(stage)["jobs"].published == 3


def test_a_listing_waits_for_a_shard_that_is_loading(stage, client, monkeypatch):
    fill(client, "jobs", 1)
    loaded_ms = stage.now_ms() + 2000

    async def confirm(shard):
        return ErrorCode.COORDINATOR_LOAD_IN_PROGRESS if stage.now_ms() < loaded_ms else ErrorCode.NONE

    monkeypatch.setattr(Shard, "confirm", confirm)
    assert listing(stage) == {"jobs": (1, 0, 0, 0)}


def test_the_publish_rate_is_known_from_the_second_sample_on(stage, client):
    fill(client, "jobs", 1)
    began_ms = stage.now_ms()
    assert whole_listing(stage)["jobs"].publish_rate is None
    fill(client, "jobs", 10)
    client.consume("jobs", no_ack=True)
    stage.wait(publish_rates.SAMPLE_S)
    rate = pytest.approx(10_000 / (stage.now_ms() - began_ms), rel=0.01)
    for _ in range(2):
        numbers = whole_listing(stage)["jobs"]
        assert (numbers.published, numbers.publish_rate) == (11, rate)


def test_an_alias_has_the_publish_rate_of_its_topic(stage, client):
    stage.create("plain")
    client.declare("alias", {"x-odradek-topic": "plain"})
    began_ms = stage.now_ms()
    assert whole_listing(stage)["alias"].publish_rate is None
    for _ in range(10):
        client.publish("", "alias", b"task")
    stage.wait(publish_rates.SAMPLE_S)
    rate = pytest.approx(10_000 / (stage.now_ms() - began_ms), rel=0.01)
    numbers = whole_listing(stage)["alias"]
    assert (numbers.published, numbers.publish_rate) == (10, rate)


@pytest.mark.ci
def test_a_frozen_node_costs_only_the_numbers_of_its_queues(requests, monkeypatch):
    monkeypatch.setattr(leader_counts, "PARTITIONS_PER_REQUEST", 2)
    settings = {"default.replication.factor": 3, "odradek.coordinator.shards": 2}
    with listening(Stage(settings, 3)) as stage:
        here = StagedClient(stage, pause_s=0.05)
        there = StagedClient(stage, stage.other, pause_s=0.05)
        fill(here, "near", 2)
        there.consume("near", prefetch=1)
        for name in "abcde":
            fill(there, name, 1)
        requests.clear()
        assert listing(stage) == {"near": (1, 1, 0, 1)} | dict.fromkeys("abcde", (1, 0, 0, 0))
        assert requests["CountQueues"] == 4

        stage.other.freeze()
        began_ms = stage.now_ms()
        found = listing(stage)
        assert stage.now_ms() - began_ms < 2200
        assert [found[name] for name in "abcde"] == [None] * 5
        assert found["near"] == (1, 1, 0, 1)

        (coordinator,) = stage.cluster.voters
        coordinator.freeze()
        began_ms = stage.now_ms()
        assert set(listing(stage).values()) == {None}
        assert stage.now_ms() - began_ms < 2200
