"""The worker that does the final reads through librdkafka.

It reads every key up to the offset in its spec. If time runs out, the checkers miss the unread records. Markers and
aborted records are never returned, so only the end-of-partition event shows the end of a transactional partition.
"""

from __future__ import annotations

import threading
from time import monotonic_ns
from typing import Final

from confluent_kafka import Consumer, KafkaException, TopicPartition

from odradek.jepsen.history import Writer
from odradek.jepsen.workloads import kafka_client
from odradek.jepsen.workloads.kafka_committed import committed
from odradek.jepsen.workloads.kafka_reader import collect
from odradek.jepsen.workloads.polled import end_status
from odradek.jepsen.workloads.recorder import Recorder
from odradek.jepsen.workloads.spec import WorkerSpec, split_key

_MAX_RECORDS: Final = 2_000
_WAIT_S: Final = 0.5
_OFFSETS_WITHIN_NS: Final = 20_000_000_000


def run(spec: WorkerSpec, writer: Writer, stopping: threading.Event) -> int:
    """Run the final reads, and return the exit status: 1 if something was not read.

    Options: "until" ({key: exclusive end offset} of the keys to read), "limit_s" (200), and "groups", whose committed
    offsets are read too.
    """
    recorder = Recorder(writer, spec.name)
    left = {key: int(offset) for key, offset in spec.options["until"].items() if offset > 0}
    if not left:
        return 0
    own = {"queued.max.messages.kbytes": 65_536, "enable.partition.eof": True}
    consumer = Consumer(kafka_client.consumer(spec, f"{spec.name}-alone") | own)
    listed = sorted(left)
    more = {"seek": "beginning", "final": True}
    op = recorder.invoke("assign", listed, more)
    consumer.assign([TopicPartition(*split_key(key), 0) for key in listed])
    recorder.complete(op, "ok", "assign", listed, more=more)
    deadline = monotonic_ns() + int(float(spec.options.get("limit_s", 200.0)) * 1e9)
    while left and monotonic_ns() < deadline and not stopping.is_set():
        op = recorder.invoke("poll", [["poll"]], {"final": True})
        try:
            polled = collect(consumer.consume(_MAX_RECORDS, _WAIT_S))
        except KafkaException as error:
            recorder.complete(op, "fail", "poll", [["poll"]], error.args[0].name(), {"final": True})
            continue
        recorder.complete(op, "ok", "poll", polled.value(), more=polled.more(final=True))
        passed = [(key, last + 1) for key, last in polled.last_offsets().items()]
        for key, offset in (*passed, *polled.reached.items()):
            if offset >= left.get(key, 0):
                left.pop(key, None)
    deadline = monotonic_ns() + _OFFSETS_WITHIN_NS
    for group in spec.options.get("groups", ()):
        consumer = Consumer(kafka_client.consumer(spec, group))
        while len(offsets := committed(consumer, recorder, group, spec.keys, final=True)) < len(spec.keys):
            if monotonic_ns() > deadline or stopping.wait(_WAIT_S):
                left[f"offsets of group {group}"] = len(spec.keys) - len(offsets)
                break
    return end_status(spec.name, left)
