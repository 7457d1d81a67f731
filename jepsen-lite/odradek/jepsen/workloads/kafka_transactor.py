"""The worker that consumes, appends and commits offsets in transactions, through librdkafka (protocol V1).

The outcome does not depend on the error. A transaction is a fail if its commit was never requested. After any error of
the commit it is an info, because an earlier attempt may have succeeded. Then the producer is dropped without an abort.
"""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from random import Random
from time import monotonic_ns
from typing import Any, Final

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from odradek.jepsen import payload
from odradek.jepsen.history import SO_FAR, Type, Writer
from odradek.jepsen.workloads import kafka_client
from odradek.jepsen.workloads.generator import Sends, Transaction, probe, transaction
from odradek.jepsen.workloads.kafka_committed import committed
from odradek.jepsen.workloads.kafka_reader import collect
from odradek.jepsen.workloads.pace import Pace
from odradek.jepsen.workloads.recorder import Recorder
from odradek.jepsen.workloads.spec import WorkerSpec, split_key

_CALL_S: Final = 5.0
_MAX_RECORDS: Final = 500
_WAIT_S: Final = 0.02
#: The pause before a new producer. Without it, workers that share a transactional id would only fence each other.
_PAUSE_S: Final = (0.2, 1.5)
#: The pause of a fenced worker grows if its transaction took longer than this, because its rival is as slow.
_USUAL_S: Final = 0.3
_SLOWNESS_MAX: Final = 8.0
_FENCED: Final = ("_FENCED", "_FATAL")
#: confluent-kafka raises SystemError if it calls back with a delivery report after a fatal error, such as fencing.
_FAILURES: Final = (KafkaException, SystemError)


class Transactor:
    """A Jepsen process that runs transactions and replaces failed clients. Its group id is its transactional id."""

    def __init__(self, spec: WorkerSpec, recorder: Recorder) -> None:
        self._spec = spec
        self._recorder = recorder
        self._id = str(spec.options["transactional_id"])
        self._consumer = Consumer(kafka_client.consumer(spec, self._id))
        self._is_in_place = False  # the consumer is at the committed offsets
        self._errors: list[KafkaError] = []
        self._threads = ThreadPoolExecutor(max_workers=1_000)  # one is started only while all others hang
        self.producer: Producer | None = None

    def carry_out(self, planned: Transaction) -> str | None:
        """Run and record a transaction. Return its error, or None if it committed."""
        op = self._recorder.invoke("txn", planned.steps, {"transactional_id": self._id, "group": self._id})
        told = [
            ["send", step[1], [None, step[2]]] if step[0] == "send" else ["poll"] for step in planned.steps
        ]
        more: dict[str, Any] = {}
        type_: Type = "fail"
        error: str | None = planned.ending
        try:
            producer = self._begin()
            self._work(producer, op, told, more)
            if planned.ending == "commit":
                type_ = "info"
                producer.commit_transaction(_CALL_S)
                type_, error = "ok", None
        except _FAILURES as failure:
            error = _error_name(failure)
        self._recorder.complete(op, type_, "txn", told, error, more)
        self._is_in_place = type_ == "ok"
        if type_ == "info" or planned.ending == "abandon":
            self.producer = None
        elif type_ == "fail":
            self._abort()
        return error

    def _begin(self) -> Producer:
        """Begin a transaction. Set-up is part of the operation, so a dead coordinator shows as failed transactions."""
        if self.producer is None:
            producer = Producer(kafka_client.transactional_producer(self._spec, self._id))
            producer.init_transactions(_CALL_S)
            self.producer = producer
        self._errors = []
        self.producer.begin_transaction()
        if not self._is_in_place:
            self._rewind()
        return self.producer

    def _rewind(self) -> None:
        keys = self._spec.keys
        offsets = committed(self._consumer, self._recorder, self._id, keys)
        if len(offsets) < len(keys):
            # After all brokers were down, a consumer of librdkafka 2.16 with an assignment may time out for ever.
            self._threads.submit(self._consumer.close)
            self._consumer = Consumer(kafka_client.consumer(self._spec, self._id))
            raise KafkaException(KafkaError(KafkaError._NO_OFFSET))
        starts = {key: offset or 0 for key, offset in offsets.items()}
        op = self._recorder.invoke("assign", keys, {"seek": starts})
        self._consumer.assign(_places(starts))
        self._recorder.complete(op, "ok", "assign", keys)

    def _work(self, producer: Producer, op: int, told: list[Any], more: dict[str, Any]) -> None:
        """Run the steps, filling in `told` and `more`. Flushes make a poll or an abort meet the records in the log."""
        for step in told:
            if step[0] == "send":
                topic, partition = split_key(step[1])
                name, data, headers = payload.encode(step[2][1], step[1])
                wider: Any = headers  # see `KafkaSender.send`
                report = partial(_delivered, step[2], self._errors)
                producer.produce(topic, data, name, partition, report, headers=wider)
                continue
            self._flush(producer)
            polled = collect(self._consumer.consume(_MAX_RECORDS, _WAIT_S))
            step.append(polled.records)
            more.update(polled.more() or {})
            if offsets := {key: last + 1 for key, last in polled.last_offsets().items()}:
                more["offsets"] = {self._id: offsets}
                self._recorder.complete(op, "info", SO_FAR, told, more=more)
                self._send_offsets(producer, offsets)
        self._flush(producer)

    def _send_offsets(self, producer: Producer, offsets: dict[str, int]) -> None:
        """Add the offsets to the transaction, in a thread.

        The call ignores its timeout while it has no connection to the group's coordinator (librdkafka's issue 5456).
        """
        group = self._consumer.consumer_group_metadata()
        try:
            call = producer.send_offsets_to_transaction
            self._threads.submit(call, _places(offsets), group, _CALL_S).result(_CALL_S)
        except TimeoutError:
            self.producer = None
            raise KafkaException(KafkaError(KafkaError._TIMED_OUT)) from None

    def _flush(self, producer: Producer) -> None:
        if producer.flush(_CALL_S):
            self._errors.append(KafkaError(KafkaError._TIMED_OUT))
        if self._errors:
            raise KafkaException(self._errors[0])

    def _abort(self) -> None:
        try:
            if self.producer is not None:
                self.producer.abort_transaction(_CALL_S)
        except _FAILURES:
            self.producer = None


def _error_name(failure: Exception) -> str:
    """Return librdkafka's name for one of `_FAILURES`. A SystemError has the fatal error as its cause."""
    cause = failure.__cause__ if isinstance(failure, SystemError) else failure
    return cause.args[0].name() if isinstance(cause, KafkaException) else "_FATAL"


def _places(offsets: dict[str, int]) -> list[TopicPartition]:
    return [TopicPartition(*split_key(key), offset) for key, offset in offsets.items()]


def _delivered(told: list[Any], errors: list[KafkaError], error: KafkaError | None, message: Message) -> None:
    if error is not None:
        errors.append(error)
    elif (offset := message.offset()) is not None and offset >= 0:
        told[0] = offset


def run(spec: WorkerSpec, writer: Writer, stopping: threading.Event) -> None:
    """Send records at the rate of the spec until told to stop. Options: "transactional_id".

    The last transaction stays open and has no successor, so only its timeout can end it.
    """
    random = Random(spec.seed + spec.incarnation)
    sends = Sends(random, spec.keys, spec.first_value)
    transactor = Transactor(spec, Recorder(writer, spec.name))
    pace = Pace(spec.rate, monotonic_ns())
    has_failed = False
    while not stopping.is_set():
        planned = probe(sends) if has_failed else transaction(random, sends)
        pace.take(len(planned.steps) - 1)
        began = monotonic_ns()
        error = transactor.carry_out(planned)
        has_failed = error not in (None, planned.ending, *_FENCED)
        pace.due(now := monotonic_ns())
        slowness = min(max((now - began) / 1e9 / _USUAL_S, 1), _SLOWNESS_MAX) if error in _FENCED else 1
        stopping.wait(slowness * random.uniform(*_PAUSE_S) if transactor.producer is None else pace.wait_s())
    transactor.carry_out(transaction(random, sends)._replace(ending="abandon"))
