"""The span of each attempt: in a worker, in the other patterns, in a plain consumer, and across protocols."""

import asyncio
import threading
from contextlib import closing
from dataclasses import dataclass

import pika
import pytest
from opentelemetry import baggage, propagate, trace
from opentelemetry.trace import SpanKind
from tests.support.waiting import until
from tests.unit.client.patterns.memory_log import MemoryLog

from odradek.client import ConsumerRecord, Producer, json_deserializer, process_span
from odradek.client.patterns import (
    Reject,
    RemoteError,
    Requester,
    Responder,
    RetryPolicy,
    Subscriber,
    WorkQueue,
    redrive,
    running,
)

TRACE_ID = 0xAB
PARENT_ID = 0xCD
TRACEPARENT = f"00-{TRACE_ID:032x}-{PARENT_ID:016x}-01"
HEADERS = (("traceparent", TRACEPARENT.encode()), ("baggage", b"tenant=acme"))
ONCE = RetryPolicy(max_attempts=1)


def errors_of(spans, name):
    return [span.attributes.get("error.type") for span in spans.named(name)]


async def attempt(handler, value=b"1", **settings):
    """Let a worker make one attempt at a message of the trace `TRACE_ID`."""
    log = MemoryLog()
    log.write("t", value, headers=HEADERS)
    worker = WorkQueue(log, "t", "g", handler, retry=ONCE, **settings)
    async with running(worker):
        await until(lambda: worker.counts.done or worker.counts.dead)


def query(_):
    with trace.get_tracer("test").start_as_current_span(f"query of {baggage.get_baggage('tenant')}"):
        pass


async def async_query(record):
    query(record)


@pytest.mark.parametrize("handler", [query, async_query])
async def test_the_span_and_the_baggage_are_current_in_a_handler(spans, handler):
    await attempt(handler)
    process = spans.only("process t")
    assert process.kind is SpanKind.CONSUMER
    assert (process.context.trace_id, process.parent.span_id) == (TRACE_ID, PARENT_ID)
    assert [link.context.span_id for link in process.links] == [PARENT_ID]
    assert dict(process.attributes) == {
        "messaging.system": "odradek",
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.consumer.group.name": "g",
        "messaging.destination.name": "t",
        "messaging.destination.partition.id": "0",
        "messaging.message.id": "t/0@0",
        "messaging.odradek.attempt": 1,
    }
    assert spans.only("query of acme").parent == process.context


async def test_each_kind_of_failure_shows_without_the_payload(spans, monkeypatch):
    def reject(record):
        raise Reject(record.value)

    async def sleep(_):
        await asyncio.sleep(60)

    released = threading.Event()
    monkeypatch.setattr("odradek.client.patterns.worker.handlers.GRACE_S", 0)
    await attempt(reject, b"secret")
    await attempt(query, b"secret", value_deserializer=int)
    await attempt(sleep, attempt_timeout_ms=1)
    await attempt(lambda _: released.wait(), attempt_timeout_ms=1)
    released.set()
    assert [name.rpartition(".")[2] for name in errors_of(spans, "process t")] == [
        "Reject",
        "DESERIALIZATION_FAILED",
        "TimeoutError",
        "ThreadTimeoutError",
    ]
    for span in spans.named("process t"):
        assert not span.status.is_ok
        assert "secret" not in span.to_json()


@pytest.mark.ci
@pytest.mark.parametrize("kind", ["queue", "group_id"])
async def test_retries_dead_letters_and_redrives_stay_in_the_trace(broker, odradek_topic, spans, kind):
    name, servers = odradek_topic, broker.grpc_servers
    outcomes = iter([ValueError, Reject, None])

    def handle(_):
        if error := next(outcomes):
            raise error

    def has_redriven():
        with broker.admin() as admin:
            return admin.redrive_queue(name).redriven

    broker.create_queue(name) if kind == "queue" else broker.create_topic(name)
    with broker.producer() as producer, spans.start("request"):
        producer.publish(name, b"", delay=0.001 if kind == "queue" else None)
    worker = WorkQueue(servers, name, handler=handle, retry=RetryPolicy(first_delay_ms=0), **{kind: name})
    async with running(worker):
        await until(lambda: worker.counts.dead)
        if kind == "queue":
            await until(has_redriven)
        else:
            await redrive(servers, worker.dead_letter_topic)
        await until(lambda: worker.counts.done)
    send = spans.named(f"send {name}")[0]
    assert [span.parent.span_id for span in spans.named(f"process {name}")] == [send.context.span_id] * 3
    assert {span.context.trace_id for span in spans.get_finished_spans()} == {send.context.trace_id}


async def test_a_subscriber_joins_the_trace(spans):
    log = MemoryLog()
    log.write("t", b"{", headers=HEADERS)
    log.write("t", b"1", headers=HEADERS)
    subscriber = Subscriber(log, query, topics=["t"], start="earliest", value_deserializer=json_deserializer)
    async with running(subscriber):
        await until(lambda: subscriber.handled_count)
    assert errors_of(spans, "process t") == ["DESERIALIZATION_FAILED", None]
    assert spans.only("query of acme").context.trace_id == TRACE_ID


async def test_a_request_and_its_reply_are_one_trace(broker, topic, spans):
    responder = Responder(broker.grpc_servers, topic, "g", lambda _: 1 / 0)
    async with running(responder), Requester(broker.grpc_servers, topic) as requester:
        with spans.start("request"), pytest.raises(RemoteError):
            await requester.request(b"")
    assert errors_of(spans, f"process {topic}") == ["ZeroDivisionError"]
    assert spans.only(f"send {topic}.replies").parent == spans.only(f"process {topic}").context
    assert len({span.context.trace_id for span in spans.get_finished_spans()}) == 1


async def test_a_send_with_the_headers_of_the_received_record_is_the_child_of_the_attempt(
    broker, topic, spans
):
    record = ConsumerRecord("t", 0, 0, 0, None, b"", HEADERS)
    async with Producer(broker.grpc_servers) as producer:
        with process_span(record):
            await producer.publish(topic, b"", headers=record.headers)
    assert spans.only(f"send {topic}").parent == spans.only("process t").context


@pytest.mark.parametrize("name", ["traceparent", "tracestate", "baggage", "amqp.properties"])
@pytest.mark.parametrize(
    "value", [None, b"", b"\xff\xff\xff", b"00-" + b"0" * 32 + b"-" + b"0" * 16 + b"-01"]
)
def test_a_bad_header_starts_a_new_trace(spans, name, value):
    with process_span(ConsumerRecord("t", 0, 0, 0, None, None, ((name, value),))):
        pass
    assert spans.only("process t").parent is None


def test_an_exception_passes_unchanged_even_if_it_is_frozen(spans):
    @dataclass(frozen=True)
    class FrozenError(Exception):
        pass

    with pytest.raises(FrozenError), process_span(ConsumerRecord("t", 0, 0, 0, None, None)):
        raise FrozenError


def test_a_propagator_that_raises_fails_no_message(spans, monkeypatch):
    monkeypatch.setattr(propagate.get_global_textmap(), "extract", lambda *_, **__: int("x"))
    with process_span(ConsumerRecord("t", 0, 0, 0, None, None, HEADERS)):
        pass
    assert spans.only("process t").status.is_ok


@pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated:DeprecationWarning")
def test_a_trace_crosses_amqp_in_both_directions(broker, odradek_topic, spans):
    name = broker.create_queue(odradek_topic)
    traced = pika.BasicProperties(headers={"traceparent": TRACEPARENT})
    with pika.BlockingConnection(pika.URLParameters(broker.amqp_url)) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("alias", durable=True, arguments={"x-odradek-queue": name})
        with broker.producer() as producer:
            producer.publish(name, b"")
        _, properties, _ = next(channel.consume("alias", auto_ack=True, inactivity_timeout=30))
        channel.queue_declare("own", durable=True)
        channel.basic_publish("", "alias", b"", traced)
        channel.basic_publish("", "own", b"", traced)
    received = trace.get_current_span(propagate.extract(properties.headers)).get_span_context()
    assert received.span_id == spans.only(f"send {name}").context.span_id
    for record in (broker.records(name)[1], broker.records("amqp.own")[0]):
        with process_span(record):
            assert trace.get_current_span().get_span_context().trace_id == TRACE_ID


@pytest.mark.ci
def test_a_trace_crosses_kafka_in_both_directions(broker, topic, spans):
    import confluent_kafka

    settings = {"bootstrap.servers": broker.bootstrap_servers}
    theirs = confluent_kafka.Producer(settings)
    theirs.produce(topic, b"", headers=list(HEADERS))
    assert theirs.flush(30) == 0
    with process_span(broker.records(topic)[0]), broker.producer() as ours:
        ours.publish(topic, b"")
    with closing(confluent_kafka.Consumer(settings | {"group.id": topic})) as consumer:
        consumer.assign([confluent_kafka.TopicPartition(topic, 0, 1)])
        headers = dict(consumer.poll(30).headers())
    send = spans.only(f"send {topic}")
    assert headers["traceparent"].startswith(b"00-%032x-%016x-" % (TRACE_ID, send.context.span_id))
    assert headers["baggage"] == b"tenant=acme"
