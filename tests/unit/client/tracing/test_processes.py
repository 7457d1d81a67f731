"""Traces through `odradek worker --processes`, whose children hold spans back for a batch, and may be killed."""

import json
import os
import subprocess
import sys

import pytest

pytestmark = pytest.mark.ci

MAIN = "import sys; from odradek.node.cli import main; sys.exit(main())"
#: The batch processor never exports on its own schedule, so each span in the file was flushed.
TASKS = """
import os, time
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, ConsoleSpanExporter
from odradek.client.cli.processes.process import HandlerProcess
from odradek.client.patterns import RetryPolicy, WorkQueue

exporter = ConsoleSpanExporter(out=open("spans", "a"), formatter=lambda span: span.to_json(None) + "\\n")
provider = TracerProvider()
provider.add_span_processor(BatchSpanProcessor(exporter, schedule_delay_millis=3_600_000))
trace.set_tracer_provider(provider)

def call(process, job, timeout_ms, call=HandlerProcess.call):
    # A slow machine must not make any other message than the one that hangs exceed the time limit.
    return call(process, job, timeout_ms if job.record.value == b"2" else None)

HandlerProcess.call = call

def handle(message):
    trace.get_current_span().set_attribute("task", message.value)
    if message.value == 2:
        time.sleep(60)
    if message.value == 3:
        os._exit(3)
    with trace.get_tracer("tasks").start_as_current_span("query"):
        print("handled", message.value, flush=True)

worker = WorkQueue(
    queue=os.environ["QUEUE"],
    handler=handle,
    value_deserializer=int,
    retry=RetryPolicy(max_attempts=1),
    attempt_timeout_ms=500,
)
"""


def test_each_attempt_has_one_span_even_if_its_process_is_killed(broker, odradek_topic, spans, tmp_path):
    queue = broker.create_queue(odradek_topic)
    with broker.producer() as producer:
        for value in (b"x", b"1", b"2", b"3", b"4"):
            producer.publish(queue, value)
    (tmp_path / "tasks.py").write_text(TASKS)
    command = [sys.executable, "-c", MAIN, "worker", "tasks:worker", "--processes", "1"]
    settings = {
        "QUEUE": queue,
        "ODRADEK_SERVER": broker.grpc_servers,
        "ODRADEK_CONFIG": str(tmp_path / "none"),
    }
    with subprocess.Popen(command, cwd=tmp_path, env=os.environ | settings, stdout=subprocess.PIPE) as worker:
        try:
            assert any(b"handled 4" in line for line in worker.stdout)
            worker.terminate()
            assert worker.wait() == 0
        finally:
            worker.kill()
    exported = [json.loads(line) for line in (tmp_path / "spans").read_text().splitlines()]

    def children_of(span_id):
        return [span for span in exported if span["parent_id"] == span_id]

    seen = []
    for send in spans.named(f"send {queue}"):
        (process,) = children_of(f"0x{send.context.span_id:016x}")
        attributes = process["attributes"]
        assert attributes["messaging.consumer.group.name"] == queue
        error = attributes.get("error.type", "").rpartition(".")[2]
        seen.append((error, attributes.get("task"), len(children_of(process["context"]["span_id"]))))
    assert seen == [
        ("DESERIALIZATION_FAILED", None, 0),
        ("", 1, 1),
        ("TimeoutError", None, 0),
        ("ProcessDiedError", None, 0),
        ("", 4, 1),
    ]
