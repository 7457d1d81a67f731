"""Runs the test broker on its own event loop in a thread, for tests and notebooks without asyncio.

Each method runs a coroutine of `Broker` on that loop, and waits for it. `faults` can be used from any thread.
"""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import Coroutine, Mapping
from contextlib import AbstractContextManager
from datetime import timedelta
from types import TracebackType
from typing import TYPE_CHECKING, Any, Final, TypeVar, Unpack

from odradek.client.records import ConsumerRecord, K, V
from odradek.common.windows import IS_WINDOWS
from odradek.testing.broker import _NO_SETTINGS, Broker, Definitions, Setting, Settings
from odradek.testing.faults import Faults

if TYPE_CHECKING:
    from odradek.client import sync
    from odradek.client.consumer.consumer import ConsumerSettings
    from odradek.client.consumer.queue_consumer import QueueConsumerSettings
    from odradek.client.producer.producer import ProducerSettings

T = TypeVar("T")


class BrokerThread:
    """A test broker that runs in its own thread. The pytest fixtures return this class.

        with BrokerThread() as broker:
            broker.create_topic("orders")
            producer = confluent_kafka.Producer({"bootstrap.servers": broker.bootstrap_servers})

    `BrokerThread` has all the arguments, attributes and methods of `Broker`, and you call the methods without `await`.
    The argument `grpc` defaults to False. `producer`, `consumer`, `queue_consumer` and `admin` return clients of
    `odradek.client.sync`.
    """

    def __init__(
        self,
        *,
        settings: Settings = _NO_SETTINGS,
        data: str | os.PathLike[str] | None = None,
        definitions: Definitions | None = None,
        grpc: bool = False,
        port: int = 0,
        grpc_port: int = 0,
        amqp_port: int = 0,
        aws_port: int = 0,
    ) -> None:
        self.broker: Final = Broker(
            settings=settings,
            data=data,
            definitions=definitions,
            grpc=grpc,
            port=port,
            grpc_port=grpc_port,
            amqp_port=amqp_port,
            aws_port=aws_port,
        )
        """The broker itself. Use it only on its event loop."""
        self.faults: Final[Faults] = self.broker.faults
        """Injects errors, delays and broken connections into this broker's requests."""
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None

    # -- life

    def __enter__(self) -> BrokerThread:
        self.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()

    def start(self) -> None:
        """Start the broker, and wait until clients can connect. Raises ValueError if a port or `data` is in use."""
        if self._thread is not None:
            raise RuntimeError("the broker is already running")
        # Windows' default loop closes a listener for good if a client resets its connection before it is accepted.
        loop = asyncio.SelectorEventLoop() if IS_WINDOWS else asyncio.new_event_loop()
        thread = threading.Thread(target=_run, args=(loop,), name="odradek broker", daemon=True)
        thread.start()
        self._loop, self._thread = loop, thread
        try:
            self.run(self.broker.start())
        except BaseException:
            self._end_thread()
            raise

    def stop(self) -> None:
        """Stop the broker properly, and end its thread."""
        if self._thread is not None:
            try:
                self.run(self.broker.stop())
            finally:
                self._end_thread()

    def restart(self) -> None:
        """Stop and start, with the same data and ports. Errors and delays that you set with `faults` stay active.
        Clients lose their connections."""
        self.run(self.broker.restart())

    # -- what it does

    @property
    def bootstrap_servers(self) -> str:
        """host:port for Kafka clients. A restart does not change it."""
        return self.broker.bootstrap_servers

    @property
    def grpc_servers(self) -> str:
        """host:port for `odradek.client`. Raises RuntimeError without `grpc=True`."""
        return self.broker.grpc_servers

    @property
    def amqp_url(self) -> str:
        """The URL for RabbitMQ's clients and Celery, without a login or a path. A restart does not change it."""
        return self.broker.amqp_url

    @property
    def aws_endpoint_url(self) -> str:
        """The endpoint for clients of SQS and SNS, which may use any keys. A restart does not change it."""
        return self.broker.aws_endpoint_url

    @property
    def schema_registry_url(self) -> str:
        """The URL of the broker's schema registry. A restart does not change it."""
        return self.broker.schema_registry_url

    def create_topic(
        self, name: str, partitions: int = 1, configs: Mapping[str, Setting] = _NO_SETTINGS
    ) -> str:
        """Create a topic that is ready for use, and return its name. Faults do not apply."""
        return self.run(self.broker.create_topic(name, partitions, configs))

    def create_queue(self, name: str, **settings: Any) -> str:
        """Create a queue and return its name. `settings` are those of `Admin.create_queue`. Needs `grpc=True`."""
        return self.run(self.broker.create_queue(name, **settings))

    def advance_clock(self, by: float | timedelta) -> None:
        """Move the broker's wall clock ahead, by seconds or a timedelta: see `Broker.advance_clock`."""
        self.run(self.broker.advance_clock(by))

    def records(self, topic: str, *, committed: bool = True) -> list[ConsumerRecord]:
        """Return the records of a topic. `committed=False` adds those of open and aborted transactions."""
        return self.run(self.broker.records(topic, committed=committed))

    def wait_for_records(
        self, topic: str, n: int = 1, *, timeout_ms: int = 10_000, committed: bool = True
    ) -> list[ConsumerRecord]:
        """Wait until the topic exists and has at least `n` records, and return all. Raises TimeoutError."""
        return self.run(self.broker.wait_for_records(topic, n, timeout_ms=timeout_ms, committed=committed))

    def producer(self, **settings: Unpack[ProducerSettings[V, K]]) -> sync.Producer[V, K]:
        """A producer of `odradek.client.sync` for this broker."""
        from odradek.client import sync

        return sync.Producer(self.grpc_servers, **settings)

    def consumer(self, *names: str, **settings: Unpack[ConsumerSettings[V, K]]) -> sync.Consumer[V, K]:
        """A consumer of `odradek.client.sync` for this broker, of the topics that are named."""
        from odradek.client import sync

        if names:
            settings["topics"] = names
        return sync.Consumer(self.grpc_servers, **settings)

    def queue_consumer(
        self, queue: str, **settings: Unpack[QueueConsumerSettings[V, K]]
    ) -> sync.QueueConsumer[V, K]:
        """A `QueueConsumer` of `odradek.client.sync` for a queue of this broker."""
        from odradek.client import sync

        return sync.QueueConsumer(self.grpc_servers, queue, **settings)

    def admin(self) -> sync.Admin:
        """An admin client of `odradek.client.sync` for this broker."""
        from odradek.client import sync

        return sync.Admin(self.grpc_servers)

    def as_default(self) -> AbstractContextManager[None]:
        """Return a context manager in which clients and commands without an address use this broker, also in
        subprocesses. Synchronous clients that already exist, such as a module's `Producer()`, follow it too."""
        return self.broker.as_default()

    def run(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine on the event loop of the broker, and return its result. Do not call `run` from the broker's
        own thread."""
        loop, thread = self._loop, self._thread
        if loop is None or thread is None:
            coroutine.close()
            raise RuntimeError("the broker is not running: use it as `with BrokerThread() as broker`")
        if thread is threading.current_thread():
            coroutine.close()
            raise RuntimeError(
                "run() was called on the broker's event loop, which it would block: await the coroutine"
            )
        future = asyncio.run_coroutine_threadsafe(coroutine, loop)
        try:
            return future.result()
        except BaseException:
            future.cancel()  # the caller was interrupted
            raise

    # -- inside

    def _end_thread(self) -> None:
        loop, thread = self._loop, self._thread
        assert loop is not None and thread is not None
        self._loop = self._thread = None
        loop.call_soon_threadsafe(loop.stop)
        thread.join()


def _run(loop: asyncio.AbstractEventLoop) -> None:
    asyncio.set_event_loop(loop)
    try:
        loop.run_forever()
        left = asyncio.all_tasks(loop)
        for task in left:
            task.cancel()
        loop.run_until_complete(asyncio.gather(*left, return_exceptions=True))
        loop.run_until_complete(loop.shutdown_asyncgens())
        loop.run_until_complete(loop.shutdown_default_executor())
    finally:
        asyncio.set_event_loop(None)
        loop.close()
