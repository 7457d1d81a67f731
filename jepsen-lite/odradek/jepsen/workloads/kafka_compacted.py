"""The worker that writes values and tombstones to compacted partitions and scans them, through librdkafka.

`checkers.compaction` defines its operations. A few names are written constantly and most seldom, so that compaction has
much to remove and old values to keep.
"""

from __future__ import annotations

import contextlib
import threading
from functools import partial
from itertools import count
from random import Random
from time import monotonic
from typing import Any, Final

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)

from odradek.jepsen.history import Writer
from odradek.jepsen.outcomes import outcome
from odradek.jepsen.workloads import kafka_client
from odradek.jepsen.workloads.recorder import Recorder
from odradek.jepsen.workloads.spec import WorkerSpec, split_key

_NAMES: Final = 300
_TOMBSTONES: Final = 1 / 10
_PUTS_OF_A_ROUND: Final = 30
_WAIT_S: Final = 5.0


def _put(producer: Producer, recorder: Recorder, key: str, name: str, value: int | None) -> None:
    asked = {"key": key, "name": name, "value": value}
    report = partial(_delivered, recorder, recorder.invoke("put", asked), asked)
    topic, partition = split_key(key)
    producer.produce(topic, None if value is None else b"%d" % value, name.encode(), partition, report)


def _delivered(
    recorder: Recorder, op: int, asked: dict[str, Any], error: KafkaError | None, message: Message
) -> None:
    if error is None:
        offset = message.offset()
        recorder.complete(
            op, "ok", "put", asked | {"offset": None if offset is None or offset < 0 else offset}
        )
    else:
        recorder.complete(op, outcome("kafka", "send", error.name()), "put", asked, error.name())


def _scan(consumer: Consumer, recorder: Recorder, key: str) -> None:
    op = recorder.invoke("scan", {"key": key})
    consumer.assign([TopicPartition(*split_key(key), OFFSET_BEGINNING)])
    records = []
    deadline = monotonic() + _WAIT_S
    while monotonic() < deadline:
        if (message := consumer.poll(0.1)) is None:
            continue
        if (error := message.error()) is None:
            value = message.value()
            name = (message.key() or b"").decode()
            records.append([message.offset(), name, None if value is None else int(value)])
        elif error.code() == KafkaError._PARTITION_EOF:
            recorder.complete(op, "ok", "scan", {"key": key, "records": records, "end": message.offset()})
            break
    else:
        recorder.complete(op, "fail", "scan", {"key": key}, "_TIMED_OUT")
    consumer.unassign()


def run(spec: WorkerSpec, writer: Writer, stopping: threading.Event) -> None:
    """Run at most `rate` rounds a second, each of some puts and a scan. When told to stop, scan every key."""
    random, values = Random(spec.seed + spec.incarnation), count(spec.first_value)
    recorder = Recorder(writer, spec.name)
    consumer = Consumer(kafka_client.consumer(spec, f"{spec.process}-alone") | {"enable.partition.eof": True})
    while not stopping.is_set():
        producer = Producer(kafka_client.producer(spec))
        # A fatal error, see `kafka_transactor`. The puts that it leaves open count as unknown.
        with contextlib.suppress(KafkaException, SystemError):
            while not stopping.wait(1 / spec.rate):
                key = random.choice(spec.keys)
                for _ in range(0 if len(producer) else _PUTS_OF_A_ROUND):
                    value = None if random.random() < _TOMBSTONES else next(values)
                    _put(producer, recorder, key, f"n{int(random.random() ** 4 * _NAMES)}", value)
                producer.flush(_WAIT_S)
                _scan(consumer, recorder, key)
    for key in spec.keys:
        _scan(consumer, recorder, key)
