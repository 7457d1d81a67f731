"""Listings of many queues: their numbers, what they leave unknown, and what they cost."""

from collections import Counter

import pytest
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

from odradek.node.controller.features import RULES_LEVEL
from odradek.node.queues.catalog import bulk_counts, census, publish_rates
from odradek.node.queues.management import bulk_counting
from odradek.node.requests.router import Router
from odradek.storage.queue.index import QueueIndex


def begin_listing(node):
    broker = node.broker.node
    return node.machine.loop.create_task(broker.queues.catalog.census(broker.image.amqp_queues.values()))


def whole_listing(stage, node=None):
    task = begin_listing(node or stage.node)
    stage.until(task.done)
    return {key.removeprefix("amqp."): numbers for key, numbers in task.result().items()}


def listing(stage, node=None):
    """By name, the ready, unacknowledged and delayed messages and the consumers."""
    return {name: numbers and numbers[:4] for name, numbers in whole_listing(stage, node).items()}


def fill(client, name, messages):
    client.declare(name)
    for _ in range(messages):
        client.publish("", name, b"task")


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


def test_each_state_is_counted_and_after_a_restart_no_queue_is_loaded_for_that(stage, client):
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
    assert not stage.node.broker.node.shares.groups


def test_a_listing_is_no_use_of_a_queue(stage, client):
    client.declare("unused", {"x-expires": 3000})
    for _ in range(2):
        stage.wait(1)
        assert listing(stage) == {"unused": (0, 0, 0, 0)}
    stage.wait(1.5)
    assert listing(stage) == {}


def test_large_listings_share_their_requests_and_small_ones_are_fresh(stage, client, requests, monkeypatch):
    monkeypatch.setattr(bulk_counts, "QUEUES_PER_REQUEST", 2)
    monkeypatch.setattr(census, "FRESH_QUEUES_MAX", 2)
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
    stage.wait(census.KEPT_S)
    assert listing(stage)["a"] == (2, 0, 0, 0)

    monkeypatch.setattr(census, "FRESH_QUEUES_MAX", 4)
    client.publish("", "a", b"task")
    assert listing(stage)["a"] == (3, 0, 0, 0)


def test_a_queue_that_takes_too_long_is_unknown_and_the_others_are_counted(stage, client, monkeypatch):
    for name in "abc":
        fill(client, name, 1)
    slow = stage.node.broker.node.replicas.get("amqp.b", 0).log.queue
    backlog = QueueIndex.backlog

    def waiting_for_the_disk(index, *others, **options):
        if index is slow:
            yield bulk_counting.slices.Wait()
        return (yield from backlog(index, *others, **options))

    monkeypatch.setattr(QueueIndex, "backlog", waiting_for_the_disk)
    assert listing(stage) == {"a": (1, 0, 0, 0), "b": None, "c": (1, 0, 0, 0)}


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


@pytest.mark.parametrize("is_in_bulk", [True, False])
def test_a_frozen_node_costs_only_the_numbers_of_its_queues(is_in_bulk, requests, monkeypatch):
    if not is_in_bulk:
        monkeypatch.setattr(census, "RULES_LEVEL", RULES_LEVEL + 1)
    monkeypatch.setattr(census, "_QUEUES_AT_ONCE", 1)
    monkeypatch.setattr(bulk_counts, "QUEUES_PER_REQUEST", 2)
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
        assert requests["CountQueues"] == (4 if is_in_bulk else 0)

        stage.other.freeze()
        began_ms = stage.now_ms()
        found = listing(stage)
        assert stage.now_ms() - began_ms < 2200
        assert [found[name] for name in "abcde"] == [None] * 5
        assert found["near"] in (None, (1, 1, 0, 1))
