"""The worker that reads through librdkafka, by assignment or in a group.

A poll records everything that it took from the client, in order.
"""

from __future__ import annotations

import threading
from collections.abc import Sequence
from random import Random
from time import monotonic_ns
from typing import Any, Final

from confluent_kafka import OFFSET_END, Consumer, KafkaError, KafkaException, TopicPartition

from odradek.jepsen import payload
from odradek.jepsen.history import Writer
from odradek.jepsen.workloads import kafka_client
from odradek.jepsen.workloads.generator import Assign, Crash, Habits, Reads, Subscribe
from odradek.jepsen.workloads.pace import Pace
from odradek.jepsen.workloads.polled import Polled
from odradek.jepsen.workloads.recorder import Recorder
from odradek.jepsen.workloads.spec import WorkerSpec, split_key

_MAX_RECORDS: Final = 500
_WAIT_S: Final = 0.2
_CLOSE_S: Final = 3.0


def keys(partitions: Sequence[TopicPartition]) -> list[str]:
    """Return the "topic/partition" of each partition."""
    return [f"{place.topic}/{place.partition}" for place in partitions]


def collect(messages: Sequence[Any]) -> Polled:
    """Decode and verify the `confluent_kafka.Message` objects of a poll."""
    polled = Polled()
    for message in messages:
        error = message.error()
        if error is not None and error.code() != KafkaError._PARTITION_EOF:
            polled.errors.append(error.name())
            continue
        key = f"{message.topic()}/{message.partition()}"
        offset = message.offset()
        if error is not None:
            polled.reached[key] = offset
            continue
        try:
            value = payload.decode(message.key(), message.value(), message.headers(), key)
        except payload.Corrupt as corrupt:
            polled.corrupt.append({"key": key, "offset": offset, "reason": corrupt.reason})
        else:
            polled.add(key, offset, value)
    return polled


class KafkaReader:
    """A Jepsen process that reads with one consumer, until it is torn down."""

    def __init__(self, properties: dict[str, Any], recorder: Recorder, reads: Reads) -> None:
        self._recorder = recorder
        self._reads = reads
        self._moved: set[str] = set()
        self._consumer = Consumer(properties)

    def _on_moved(self, consumer: Consumer, partitions: list[TopicPartition]) -> None:
        self._moved.update(keys(partitions))

    def assign(self, operation: Assign) -> None:
        listed = list(operation.starts)
        op = self._recorder.invoke("assign", listed, _seek(operation))
        places = [
            TopicPartition(*split_key(key), OFFSET_END if start is None else start)
            for key, start in operation.starts.items()
        ]
        self._consumer.assign(places)
        self._recorder.complete(op, "ok", "assign", listed, more=_seek(operation))

    def subscribe(self, operation: Subscribe, group: str) -> None:
        topics = list(operation.topics)
        op = self._recorder.invoke("subscribe", topics, {"group": group})
        self._consumer.subscribe(
            topics, on_assign=self._on_moved, on_revoke=self._on_moved, on_lost=self._on_moved
        )
        self._recorder.complete(op, "ok", "subscribe", topics, more={"group": group})

    def poll(self) -> int:
        """Poll once, record the result, and return the number of records."""
        op = self._recorder.invoke("poll", [["poll"]])
        try:
            polled = collect(self._consumer.consume(_MAX_RECORDS, _WAIT_S))
        except KafkaException as error:
            self._recorder.complete(op, "fail", "poll", [["poll"]], error.args[0].name())
            return 0
        moved, self._moved = sorted(self._moved), set()
        self._recorder.complete(op, "ok", "poll", polled.value(), more=polled.more(moved))
        for key, last in polled.last_offsets().items():
            self._reads.was_read(key, last)
        return polled.count

    def crash(self) -> Recorder:
        op = self._recorder.invoke("crash")
        self.close()
        self._recorder.complete(op, "info", "crash", error="torn-down")
        return self._recorder.successor()

    def close(self) -> None:
        """Close the consumer, waiting only briefly for it to leave its group."""
        closing = threading.Thread(target=self._consumer.close, daemon=True)
        closing.start()
        closing.join(_CLOSE_S)


def _seek(operation: Assign) -> dict[str, Any] | None:
    return {"seek": dict(operation.sought)} if operation.sought else None


def run(spec: WorkerSpec, writer: Writer, stopping: threading.Event) -> None:
    """Poll at the rate of the spec, faster while there is much to read. Options: "mode" ("assign" or "subscribe"),
    "group" (the reader's group when it subscribes), "crash_mean_s" (30; 0: never)."""
    mode = spec.options.get("mode", "assign")
    group = str(spec.options.get("group", "queue"))
    mean_s = float(spec.options.get("crash_mean_s", 30.0))
    crash = 1 / (mean_s * spec.rate) if mean_s > 0 else 0.0
    habits = Habits(mode, crash, spec.incarnation > 0, keeps_all=spec.role == "kafka-tail")
    reads = Reads(Random(spec.seed + spec.incarnation), spec.keys, habits)
    properties = kafka_client.consumer(spec, group if mode == "subscribe" else f"{spec.process}-alone")
    if mode == "subscribe":
        # These commits only save a later reader from reading everything again.
        properties |= {"enable.auto.commit": True, "auto.commit.interval.ms": 1_000}
    reader = KafkaReader(properties, Recorder(writer, spec.name), reads)
    pace = Pace(spec.rate, monotonic_ns())
    while not stopping.is_set():
        pace.due(monotonic_ns())
        pace.take(1)
        operation = reads.next()
        if isinstance(operation, Assign):
            reader.assign(operation)
        elif isinstance(operation, Subscribe):
            reader.subscribe(operation, group)
        elif isinstance(operation, Crash):
            reader = KafkaReader(properties, reader.crash(), reads)
        elif reader.poll() < _MAX_RECORDS:
            stopping.wait(pace.wait_s())
    reader.close()
