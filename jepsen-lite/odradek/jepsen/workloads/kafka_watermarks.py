"""The worker that asks each partition's leader for its start and end offsets, through librdkafka.

The consumer is read_committed, so the end is the last stable offset, which must not go back either.
"""

from __future__ import annotations

import threading
from time import monotonic_ns
from typing import Final

from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition

from odradek.jepsen.history import Writer
from odradek.jepsen.workloads import kafka_client
from odradek.jepsen.workloads.pace import Pace
from odradek.jepsen.workloads.recorder import Recorder
from odradek.jepsen.workloads.spec import WorkerSpec, split_key

_ANSWER_S: Final = 2.0


def run(spec: WorkerSpec, writer: Writer, stopping: threading.Event) -> None:
    """Query the keys in turn, `rate` of them a second."""
    recorder = Recorder(writer, spec.name)
    settings = kafka_client.consumer(spec, f"{spec.process}-alone")
    consumer = Consumer(settings)
    pace = Pace(spec.rate, monotonic_ns())
    while not stopping.is_set():
        for key in spec.keys:
            pace.due(monotonic_ns())
            pace.take(1)
            op = recorder.invoke("watermarks", [key])
            try:
                low, high = consumer.get_watermark_offsets(
                    TopicPartition(*split_key(key)), _ANSWER_S, cached=False
                )
            except KafkaException as error:
                recorder.complete(op, "fail", "watermarks", [key], error.args[0].name())
                if error.args[0].code() == KafkaError._UNKNOWN_PARTITION:
                    # After faults librdkafka may keep this answer in its cache, and not ask the cluster again.
                    consumer.close()
                    consumer = Consumer(settings)
            else:
                recorder.complete(op, "ok", "watermarks", {key: [low, high]})
            if stopping.wait(pace.wait_s()):
                return
