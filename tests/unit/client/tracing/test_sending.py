"""The span of a send, the headers that carry it, and the switch."""

import asyncio
import subprocess
import sys

import pytest
from opentelemetry import baggage, context, propagate, trace
from opentelemetry.trace import SpanKind, StatusCode

from odradek.client import DeliveryTimeoutError, Producer, RecordTooLargeError, UnknownTopicError

WITHOUT_TRACES = """
import sys
from odradek.client import ConsumerRecord, process_span, sync
from odradek.client.patterns import WorkQueue
with sync.Producer(sys.argv[1]) as producer, process_span(ConsumerRecord("t", 0, 0, 0, None, None)):
    producer.publish(sys.argv[2], b"")
    producer.send_many(sys.argv[2], [b""])
sys.exit("opentelemetry" in sys.modules)
"""


def carried(record):
    return trace.get_current_span(propagate.extract(record.text_headers)).get_span_context().span_id


def stored_by_a_request(spans):
    row = {}
    with spans.start("request"):
        propagate.inject(row)
    return row


def test_a_send_is_the_child_of_its_calling_thread_and_travels_with_baggage(broker, topic, spans):
    with broker.producer(client_id="shop") as producer, spans.start("request"):
        token = context.attach(baggage.set_baggage("tenant", "acme"))
        producer.publish(topic, b"secret", b"secret", headers={"a": "secret"})
        context.detach(token)
    send = spans.only(f"send {topic}")
    assert send.kind is SpanKind.PRODUCER
    assert send.parent == spans.only("request").context
    assert dict(send.attributes) == {
        "messaging.system": "odradek",
        "messaging.operation.name": "send",
        "messaging.operation.type": "send",
        "messaging.client.id": "shop",
        "messaging.destination.name": topic,
        "messaging.destination.partition.id": "0",
        "messaging.message.id": f"{topic}/0@0",
    }
    (record,) = broker.records(topic)
    assert carried(record) == send.context.span_id
    assert record.text_headers["baggage"] == "tenant=acme"


async def test_the_span_ends_with_the_acknowledgement_even_if_nobody_waits(broker, topic, spans):
    async with Producer(broker.grpc_servers, linger_ms=60_000) as producer:
        future = await producer.send(topic, b"")
        future.cancel()
        await asyncio.sleep(0)
        assert not spans.get_finished_spans()
    assert spans.only(f"send {topic}").status.is_ok


async def test_the_span_ends_with_the_error_of_the_delivery_or_of_the_call(broker, deaf, spans):
    async with Producer(deaf, delivery_timeout_ms=1) as producer:
        with pytest.raises(DeliveryTimeoutError) as late:
            await producer.publish("late", b"")
    async with Producer(broker.grpc_servers) as producer:
        with pytest.raises(UnknownTopicError) as missing:
            await producer.send("missing", b"", delay=1)
    for name, raised in (("send late", late), ("send missing", missing)):
        assert spans.only(name).status.status_code is StatusCode.ERROR
        assert spans.only(name).attributes["error.type"] == raised.value.reason


def test_a_relay_continues_the_stored_trace_and_leaves_its_headers(broker, topic, spans):
    row = stored_by_a_request(spans)
    with broker.producer() as producer, spans.start("relay"):
        token = context.attach(baggage.set_baggage("of", "the relay"))
        producer.publish(topic, b"", headers=row)
        context.detach(token)
    send = spans.only(f"send {topic}")
    assert broker.records(topic)[0].headers == (("traceparent", row["traceparent"].encode()),)
    assert send.kind is SpanKind.CLIENT
    assert send.parent.span_id == spans.only("request").context.span_id
    assert [link.context.span_id for link in send.links] == [
        spans.only(name).context.span_id for name in ("request", "relay")
    ]


def test_a_bad_header_of_the_program_is_neither_changed_nor_repeated(broker, topic, spans):
    with broker.producer() as producer:
        producer.publish(topic, b"", headers={"traceparent": b"\xff"})
    assert broker.records(topic)[0].headers == (("traceparent", b"\xff"),)


async def test_a_list_has_one_span_and_its_records_keep_their_own_traces(broker, topic, spans):
    row = stored_by_a_request(spans)
    async with Producer(broker.grpc_servers) as producer:
        assert len(await (await producer.send_many(topic, [b"1", b"2"], headers=[row, {}]))) == 2
        assert producer.buffered_bytes == 0
    with broker.producer() as blocking:
        blocking.send_many(topic, [b"3"])
    first, second = spans.named(f"send {topic}")
    assert first.attributes["messaging.batch.message_count"] == 2
    assert [carried(record) for record in broker.records(topic)] == [
        span.context.span_id for span in (spans.only("request"), first, second)
    ]


def test_a_record_that_fits_only_without_trace_headers_goes_without(broker, odradek_topic, spans):
    broker.create_topic(odradek_topic, configs={"max.message.bytes": "1000"})
    with broker.producer() as producer:
        producer.send_many(odradek_topic, [b"", bytes(900), b""]).result()
        with pytest.raises(RecordTooLargeError):
            producer.publish(odradek_topic, bytes(1000))
    with broker.producer(max_buffered_bytes=100) as producer:
        producer.publish(odradek_topic, bytes(70))
    assert [len(record.headers) for record in broker.records(odradek_topic)] == [1, 0, 1, 0]


def test_tracing_begins_when_the_provider_is_set(broker, topic, request):
    with broker.producer() as producer:
        producer.publish(topic, b"")
        request.getfixturevalue("spans")
        producer.publish(topic, b"")
    assert [len(record.headers) for record in broker.records(topic)] == [0, 1]


@pytest.mark.parametrize(
    ("name", "value"),
    [("OTEL_SDK_DISABLED", "True"), ("OTEL_PYTHON_DISABLED_INSTRUMENTATIONS", "redis, odradek")],
)
def test_the_environment_turns_it_off(broker, topic, spans, monkeypatch, name, value):
    monkeypatch.setenv(name, value)
    with broker.producer() as producer, spans.start("request"):
        producer.publish(topic, b"")
    assert broker.records(topic)[0].headers == ()
    assert not spans.named(f"send {topic}")


@pytest.mark.ci
def test_a_program_without_traces_does_not_import_opentelemetry(broker, topic):
    subprocess.run([sys.executable, "-c", WITHOUT_TRACES, broker.grpc_servers, topic], check=True)
    assert [record.headers for record in broker.records(topic)] == [(), ()]
