"""Each pattern refuses a wrong argument when it is constructed, and names it."""

import math
from datetime import timedelta
from functools import partial
from unittest.mock import AsyncMock

import pytest

from odradek.client import patterns as p

AT = "127.0.0.1:1"  # nothing connects


def one(_):
    pass


async def later(_):
    pass


SAGA = p.Saga("s", [p.Step("a", one)])
SUM = p.Aggregate(0, lambda state, event: state)
queue = partial(p.WorkQueue, AT, queue="q", handler=one)
group = partial(p.WorkQueue, AT, "t", "g", one)

WRONG = [
    (lambda: group(retry=3), r"retry must be an object such as RetryPolicy\(max_attempts=3\), not 3"),
    (lambda: queue(retry=0), "retry must be"),
    (lambda: queue(retry=p.RetryPolicy), "retry must be"),
    (lambda: group(attempt_timeout_ms=timedelta(seconds=5)), "attempt_timeout_ms must be a number of milli"),
    (lambda: queue(attempt_timeout_ms=0), "attempt_timeout_ms must be at least 1"),
    (lambda: group(concurrency="4"), "concurrency must be a number"),
    (lambda: group(waiting=None), "waiting must be a number"),
    (lambda: group(clock=one), "clock must be"),
    (lambda: group(random=42), "random must be"),
    (lambda: p.WorkQueue(AT, ["t"], "g", one), "topic must be a str"),
    (lambda: p.WorkQueue(AT, "t", "my group", one), "retry topic of this group_id"),
    (lambda: p.WorkQueue(AT, "t", "g", lambda: None), "the handler must take one argument"),
    (lambda: p.WorkQueue([AT], "t", "g", one), "servers must be"),
    (lambda: p.WorkQueue("localhost", "t", "g", one), "host:port"),
    (lambda: p.RetryPolicy(first_delay_ms="1s"), "first_delay_ms must be a number"),
    (lambda: p.RetryPolicy(factor=math.nan), "factor must be at least 1"),
    (lambda: p.Cluster(AT, producer={"compresion": "zstd"}), "compresion"),
    (lambda: p.Cluster(AT, consumer={"offset_reset": "first"}), "offset_reset"),
    (lambda: p.Cluster(AT, security={"tls": True}), "security must be"),
    (lambda: p.Subscriber(AT, "orders", topics=["t"]), "the handler must be a function"),
    (lambda: p.Subscriber(AT, one, topics="t"), "a list of names"),
    (lambda: p.Subscriber(AT, one), "either topics or topic_pattern"),
    (lambda: p.Subscriber(AT, one, topics=["t"], start="beginning"), "start must be"),
    (lambda: p.Requester(AT, "t", timeout_ms=None), "timeout_ms must be"),
    (lambda: p.Requester(AT, "t", reply_topic="a b"), "reply_topic 'a b' is not the name of a topic"),
    (lambda: p.Responder(AT, "t", None, one), "group_id must be a str"),
    (lambda: p.Responder(AT, "t", "g", None), "the handler must be a function"),
    (lambda: p.Participant(AT, "n", "t", {"placed": one}), r"reactions\['placed'\] must be"),
    (lambda: p.Participant(AT, "n", "t", [p.Reaction(one)]), "reactions must be a dict"),
    (lambda: p.Participant(AT, "n", "t", {}, retry=3), "retry must be"),
    (lambda: p.Reaction(one, failure=one), "failure, the type of an event, must be a str"),
    (lambda: p.Step(one, one), "the name of a step"),
    (lambda: p.Step("a", one, "cancel"), "the compensation of step a must be a function"),
    (lambda: p.Saga("s", [("a", one)]), "each of steps"),
    (lambda: p.SagaRunner(AT, "t", [p.Step("a", one)]), "saga must be"),
    (lambda: p.SagaRunner(AT, "t", SAGA, retry=3), "retry must be"),
    (lambda: p.SagaRunner(AT, "t", SAGA, compensation_retry=3), "compensation_retry must be"),
    (lambda: p.Aggregate(0, one), "evolve must take 2 arguments"),
    (lambda: p.EventStore(AT, "t", one), "aggregate must be"),
    (lambda: p.EventStore(AT, "t", SUM, snapshots="t.snapshots"), "snapshots must be"),
    (lambda: p.EventStore(AT, "t", SUM, snapshots=p.MemorySnapshots), "snapshots must be"),
    (lambda: p.EventStore(AT, "t", SUM, partitions=3), "partitions must be"),
    (lambda: p.ReadModel(AT, "t", {}), "project must be a function"),
    (lambda: p.SnapshotTopic(AT, ""), "topic is empty"),
    (lambda: p.IdempotentHandler(one, set()), "store must be"),
    (lambda: p.IdempotentHandler(one, p.MemorySeenStore(), key="message_id"), "key must be a function"),
    (lambda: p.MemorySeenStore(max_age_ms=timedelta(days=1)), "max_age_ms must be a number"),
    (lambda: p.TopicSeenStore(AT, "t", max_count=0), "max_count must be at least 1"),
]


@pytest.mark.parametrize(("construct", "said"), WRONG, ids=[said for _, said in WRONG])
def test_a_wrong_argument_is_named(construct, said):
    with pytest.raises((TypeError, ValueError), match=said):
        construct()


async def test_wrong_arguments_of_functions():
    with pytest.raises(TypeError, match="predicate must be a plain function"):  # it would select every letter
        await p.redrive(AT, "t.dlq", predicate=later)
    with pytest.raises(TypeError, match="each argument of running"):
        await p.running([group()]).__aenter__()
    with pytest.raises(TypeError, match="saga_id must be a str"):
        await p.SagaRunner(AT, "t", SAGA).outcome(7)


def test_what_serves_as_well_is_accepted():
    assert group(retry=None, attempt_timeout_ms=1e3).retry_topic == "t.g.retry"
    assert p.RetryPolicy(max_attempts=math.inf, first_delay_ms=0.5).max_attempts == math.inf
    assert p.IdempotentHandler(AsyncMock(), AsyncMock(), key=bytes).skipped_count == 0
