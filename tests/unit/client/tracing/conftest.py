import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from odradek.testing import BrokerThread


class Spans(InMemorySpanExporter):
    def named(self, name):
        return [span for span in self.get_finished_spans() if span.name == name]

    def only(self, name):
        (span,) = self.named(name)
        return span

    def start(self, name):
        return trace.get_tracer("test").start_as_current_span(name)


@pytest.fixture
def spans(monkeypatch):
    """Sets a tracer provider for one test, which `set_tracer_provider` can do only once in a process."""
    exporter = Spans()
    provider = TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    monkeypatch.setattr(trace, "_TRACER_PROVIDER", provider)
    return exporter


@pytest.fixture(scope="module")
def broker():
    with BrokerThread(grpc=True) as started:
        yield started


@pytest.fixture
def topic(broker, odradek_topic):
    broker.create_topic(odradek_topic)
    return odradek_topic
