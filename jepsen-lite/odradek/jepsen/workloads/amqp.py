"""The clients of `amqp`, on pika. `checkers.amqp` describes their history.

Each has one connection at a time, to a random node. It drops the connection when that fails, when it falls silent, and
after a random time, so that the clients spread over the nodes again after a fault. After a failure it chooses
another node, as a load balancer would.
"""

from __future__ import annotations

import threading
import time
from functools import partial
from itertools import count
from pathlib import Path
from random import Random
from typing import Any, Final

import pika

from odradek.jepsen import payload
from odradek.jepsen.checkers.amqp import CANCELLED, DEAD, QUEUES, ROUTES, Copies
from odradek.jepsen.db.odradek import AMQP_PORT
from odradek.jepsen.history import Writer, join
from odradek.jepsen.logins import ADMIN, WORKLOAD, Login
from odradek.jepsen.wire import tls_context
from odradek.jepsen.workloads.generator import Lives
from odradek.jepsen.workloads.pace import Pace
from odradek.jepsen.workloads.recorder import Recorder
from odradek.jepsen.workloads.spec import AMQP_EXCHANGE, GUARDED_QUEUE, WorkerSpec

_DEAD_EXCHANGE = "rejected"
_WINDOW: Final = 200
_PREFETCH: Final = 30
_REJECT_EVERY: Final = 10
_REQUEUE, _HOLD = 0.1, 0.005
_TICK_S, _AGAIN_S, _LIFE_S, _DRAINED_S = 0.05, 0.2, 20.0, 3.0
_HEARTBEAT_S: Final = 3
_SILENT_S: Final = 4.0
"""pika itself needs up to 16 s to miss the heartbeats, which is longer than a recovery may take."""


def parameters(host: str, port: int, ca: str, login: Login) -> Any:
    return pika.ConnectionParameters(
        host,
        port,
        credentials=pika.PlainCredentials(*login),
        ssl_options=pika.SSLOptions(tls_context(ca), host) if ca else None,
        heartbeat=_HEARTBEAT_S,
        socket_timeout=_SILENT_S / 2,
        stack_timeout=_SILENT_S,
    )


class AmqpClient:
    """A client that connects again and again. A subclass says what it does on its channel."""

    def __init__(self, spec: WorkerSpec, writer: Writer, stopping: threading.Event) -> None:
        self._spec, self._stopping = spec, stopping
        self._recorder = Recorder(writer, spec.name)
        self._random = Random(f"{spec.seed}/{spec.incarnation}")
        self._lives = Lives(self._random, _LIFE_S, _AGAIN_S)
        self._failed_host: str | None = None

    def live(self) -> bool:
        """Use one connection until it ends. Return whether it ended because the client was done with it."""
        hosts = self._spec.hosts
        host = self._random.choice([one for one in hosts if one != self._failed_host] or hosts)
        op = self._recorder.invoke("amqp-connection", host)
        self._ends_ns = time.monotonic_ns() + self._lives.stay_ns()
        self._heard = (0, time.monotonic())
        self._reasons: list[str | None] = []
        self._channel: Any = None
        self._connection = pika.SelectConnection(
            parameters(host, self._spec.options.get("port", AMQP_PORT), self._spec.ca, WORKLOAD),
            self._connected,
            self._closed,
            self._closed,
        )
        self._run_connection()
        error = self._reasons[0]
        self._failed_host = host if error else None
        self._recorder.complete(op, "info" if error else "ok", "amqp-connection", host, error)
        self._stopping.wait(self._lives.away_s())
        return error is None

    def _run_connection(self) -> None:
        try:
            self._connection.ioloop.start()
        except ValueError as error:
            # pika lets this escape if the connection is reset right after it was established.
            if not isinstance(error.__context__, OSError):
                raise
            self._reasons.append(repr(error.__context__))
        self._connection.ioloop.close()

    def _connected(self, connection: Any) -> None:
        channel = connection.channel(on_open_callback=self._begin)
        channel.add_on_close_callback(lambda _, error: self._drop(repr(error)))
        self._tick()

    def _closed(self, connection: Any, error: BaseException) -> None:
        self._reasons.append(repr(error))
        connection.ioloop.stop()

    def _drop(self, error: str | None) -> None:
        self._reasons.append(error)
        if self._connection.is_open and len(self._reasons) == 1:
            # The only public way is `close`, which would wait for a node that may be silent.
            self._connection._terminate_stream(ConnectionAbortedError(error))

    def _tick(self) -> None:
        if self._connection.bytes_received > self._heard[0]:
            self._heard = (self._connection.bytes_received, time.monotonic())
        if time.monotonic() > self._heard[1] + _SILENT_S:
            self._drop("silent")
        elif self._stopping.is_set() or time.monotonic_ns() > self._ends_ns:
            self._drop(None)
        elif not self._reasons:
            self._work()
            self._connection.ioloop.call_later(_TICK_S, self._tick)

    def _begin(self, channel: Any) -> None:
        raise NotImplementedError

    def _work(self) -> None:
        """Do what is due at each tick."""


class AmqpPublisher(AmqpClient):
    """Publishes with many confirms outstanding. A send that its connection leaves open is never repeated."""

    def __init__(self, spec: WorkerSpec, writer: Writer, stopping: threading.Event) -> None:
        super().__init__(spec, writer, stopping)
        self._pace = Pace(spec.rate, time.monotonic_ns())
        self._ids = count(spec.first_value)

    def _begin(self, channel: Any) -> None:
        self._tags = count(1)
        self._open: dict[int, tuple[int, Any]] = {}
        channel.confirm_delivery(self._confirmed)
        self._channel = channel

    def _work(self) -> None:
        if self._channel is None:
            return
        for _ in range(min(self._pace.due(time.monotonic_ns()), _WINDOW - len(self._open))):
            self._pace.take(1)
            number, route = next(self._ids), self._random.choice(list(ROUTES))
            value = [["send", route, number]]
            self._open[next(self._tags)] = (self._recorder.invoke("amqp-send", value), value)
            name, body, headers = payload.encode(number, route)
            properties = pika.BasicProperties(
                message_id=name.decode(), headers=dict(headers), delivery_mode=2
            )
            self._channel.basic_publish(AMQP_EXCHANGE, route, body, properties)

    def _confirmed(self, frame: Any) -> None:
        last = frame.method.delivery_tag
        for tag in [one for one in self._open if one <= last] if frame.method.multiple else [last]:
            op, value = self._open.pop(tag)
            if isinstance(frame.method, pika.spec.Basic.Ack):
                self._recorder.complete(op, "ok", "amqp-send", value)
            else:  # some of its copies may be stored
                self._recorder.complete(op, "info", "amqp-send", value, "nack")


class AmqpConsumer(AmqpClient):
    """Consumes all queues. The id decides between ack and reject, so that no ack hides a missing dead letter."""

    def _begin(self, channel: Any) -> None:
        channel.add_on_cancel_callback(lambda _: self._drop(CANCELLED))
        channel.basic_qos(prefetch_count=_PREFETCH)
        for queue in QUEUES:
            channel.basic_consume(queue, partial(self._delivered, queue))

    def _delivered(self, queue: str, channel: Any, method: Any, properties: Any, body: bytes) -> None:
        headers = properties.headers or {}
        told: dict[str, Any] = {"queue": queue, "redelivered": method.redelivered}
        if queue == DEAD:
            told["origin"] = (headers.get("x-death") or [{}])[0].get("queue")
        try:
            own = [(name, headers.get(name)) for name in ("at", "crc")]
            told["id"] = payload.decode(str(properties.message_id).encode(), body, own, method.routing_key)
        except payload.Corrupt as corrupt:
            told["corrupt"] = corrupt.reason
        is_rejected = queue != DEAD and told.get("id", 0) % _REJECT_EVERY == 0
        then = self._put_off() or ("reject" if is_rejected else "ack")
        self._recorder.remark("amqp-delivery", told | {"then": then})
        if then == "ack":
            channel.basic_ack(method.delivery_tag)
        elif then == "reject":
            channel.basic_reject(method.delivery_tag, requeue=False)
        elif then == "requeue":
            channel.basic_nack(method.delivery_tag, requeue=True)

    def _put_off(self) -> str | None:
        """Draw whether to requeue a delivery, or to hold it until the connection ends."""
        chance = self._random.random()
        return "hold" if chance < _HOLD else "requeue" if chance < _HOLD + _REQUEUE else None


class AmqpDrain(AmqpConsumer):
    """The last consumer. It finishes every delivery, and leaves a connection that has delivered nothing for a while."""

    def _connected(self, connection: Any) -> None:
        self._put_off()
        super()._connected(connection)

    def _put_off(self) -> None:
        self._ends_ns = time.monotonic_ns() + int(_DRAINED_S * 1e9)

    def drain(self, limit_s: float) -> int:
        """Consume until the history lacks no message or the time is over. Return 1 if the last connection failed."""
        deadline, folder = time.monotonic() + limit_s, Path(self._spec.history).parent
        while not self._stopping.is_set():
            is_quiet, is_late = self.live(), time.monotonic() > deadline
            if is_quiet and (is_late or not any(Copies(join(folder.glob("*amqp-*.jsonl"))).unfinished())):
                self._recorder.remark("amqp-drained", None)
                return 0
            if is_late:
                break
        return 1


def _declare(spec: WorkerSpec) -> None:
    host = spec.hosts[0]
    wanted = parameters(host, spec.options.get("port", AMQP_PORT), spec.ca, ADMIN)
    wanted.heartbeat, wanted.stack_timeout = 0, spec.options["limit_s"]
    with pika.BlockingConnection(wanted) as connection:
        channel = connection.channel()
        channel.exchange_declare(AMQP_EXCHANGE, "direct", durable=True)
        channel.exchange_declare(_DEAD_EXCHANGE, "fanout", durable=True)
        for queue in (DEAD, GUARDED_QUEUE):
            channel.queue_declare(queue, durable=True)
        channel.queue_bind(DEAD, _DEAD_EXCHANGE)
        for route, queues in ROUTES.items():
            for queue in queues:
                channel.queue_declare(
                    queue, durable=True, arguments={"x-dead-letter-exchange": _DEAD_EXCHANGE}
                )
                channel.queue_bind(queue, AMQP_EXCHANGE, route)


def run(spec: WorkerSpec, writer: Writer, stopping: threading.Event) -> int:
    """Run the role. Options: "port", and "limit_s" for the set-up and the final drain."""
    if spec.role == "amqp-setup":
        _declare(spec)
    elif spec.role == "amqp-final":
        return AmqpDrain(spec, writer, stopping).drain(spec.options["limit_s"])
    else:
        client = (AmqpPublisher if spec.role == "amqp-send" else AmqpConsumer)(spec, writer, stopping)
        while not stopping.is_set():
            client.live()
    return 0
