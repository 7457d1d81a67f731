"""The test broker: a single-node cluster in the caller's process and event loop, on free ports of 127.0.0.1.

It is the production node with settings that suit tests, and by default a disk in memory (`node.ports`). It leaves
nothing behind when it stops.
"""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Mapping
from contextlib import AbstractContextManager
from dataclasses import replace
from datetime import timedelta
from types import MappingProxyType, TracebackType
from typing import TYPE_CHECKING, Any, Final, Unpack

from odradek.client.errors import from_reason
from odradek.client.queue_options import duration_ms
from odradek.client.records import ConsumerRecord, K, V
from odradek.common.addresses import split_address
from odradek.common.loop_clock import keep_running
from odradek.common.windows import IS_WINDOWS, let_grpc_outlive_this_loop
from odradek.node.config import ConfigError, NodeConfig
from odradek.node.config.ignored import note_on_unknown
from odradek.node.config.listeners import AMQP_LISTENER, AWS_LISTENER, HTTP_LISTENER
from odradek.node.ports import NodePorts
from odradek.node.requests.api import Route, settled
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.topics import CreateTopicsRequest
from odradek.proto.kafka.schema import Request, ResponseT
from odradek.testing.clock import AdvancedClock, AdvancedServer
from odradek.testing.default_cluster import default_cluster
from odradek.testing.delays import Delays
from odradek.testing.faults import Faults
from odradek.testing.grpc_clock import give_grpc_the_real_time
from odradek.testing.kafka_faults import FindPartition, KafkaFaults
from odradek.testing.kafka_topics import TopicName
from odradek.testing.memory import ROOT, VolatileDisk, directory_ports, memory_ports
from odradek.testing.stored import awaited_records, stored_records

if TYPE_CHECKING:
    from odradek.client import Admin, Consumer, Producer, QueueConsumer
    from odradek.client.consumer.consumer import ConsumerSettings
    from odradek.client.consumer.queue_consumer import QueueConsumerSettings
    from odradek.client.producer.producer import ProducerSettings
    from odradek.node.api.grpc.methods import Servicer

HOST: Final = "127.0.0.1"
Setting = str | int | float | bool
Settings = Mapping[str, Setting]
Definitions = str | os.PathLike[str] | Mapping[str, Any]
_NO_SETTINGS: Final[Settings] = MappingProxyType({})

DEFAULTS: Final[Mapping[str, str]] = {
    "auto.create.topics.enable": "true",
    "group.initial.rebalance.delay.ms": "0",
    "group.min.session.timeout.ms": "100",
    # A topic in a test may hold records of years ago.
    "log.retention.ms": "-1",
    "offsets.topic.num.partitions": "1",
    # Without sessions every Fetch names its topics, so that a fault can be for one topic.
    "max.incremental.fetch.session.cache.slots": "0",
}
"""Settings that differ from a node in production. `settings` override them."""

_TURNS_TO_CLOSE: Final = 3
_CREATE_TIMEOUT_MS: Final = 30_000
_CREATE_VERSION: Final = 4
"""Later versions answer with all settings of the topic, which takes longer than to create it."""


class Broker:
    """A single-node broker that runs on the test's event loop.

        async with Broker() as broker:
            await broker.create_topic("orders", partitions=3)
            async with broker.producer() as producer:
                await producer.publish("orders", b"one")

    * `settings`: broker settings, such as `{"num.partitions": 3}`. An unknown or invalid setting raises ValueError.
    * `data`: a directory for the data. By default the data is in memory, where it also survives `restart`.
      On Windows, `data` raises ValueError.
    * `definitions`: queues, exchanges and topics that exist from the start. Give the path of a definitions file or
      folder, or a file's content as a dict. `start` raises ValueError if an entry cannot be served.
    * `grpc`: whether to open the gRPC listener, which `odradek.client` needs.
    * `port`, `grpc_port`, `amqp_port`, `aws_port`: the ports for clients of Kafka, gRPC, AMQP, and SQS and SNS. 0
      picks a free port.

    Some defaults differ from those of a node. Old records are never deleted (`log.retention.ms=-1`), groups start at
    once (`group.initial.rebalance.delay.ms=0`) and accept short sessions (`group.min.session.timeout.ms=100`), and the
    console is off. There is one coordinator shard, and there are no fetch sessions.

    Use the attribute `faults`, a `Faults` object, to make requests fail on purpose. One process can run several
    independent brokers.
    """

    def __init__(
        self,
        *,
        settings: Settings = _NO_SETTINGS,
        data: str | os.PathLike[str] | None = None,
        definitions: Definitions | None = None,
        grpc: bool = True,
        port: int = 0,
        grpc_port: int = 0,
        amqp_port: int = 0,
        aws_port: int = 0,
    ) -> None:
        if data is not None and IS_WINDOWS:
            raise ValueError(
                "on Windows the test broker keeps its data only in memory: leave out `data`, or use WSL or Docker"
            )
        self._given = settings_as_text(settings)
        self._definitions: bytes | None = None
        if isinstance(definitions, Mapping):
            self._definitions = json.dumps(dict(definitions), indent=1).encode()
        elif definitions is not None:
            self._given["odradek.definitions"] = os.path.abspath(definitions)
        self._data = None if data is None else os.path.abspath(os.fspath(data))
        self._disk = VolatileDisk()
        self._has_grpc = grpc
        self._port = port
        self._grpc_port = grpc_port
        self._amqp_port = amqp_port
        self._is_amqp_port_fixed = amqp_port != 0
        self._aws_port = aws_port
        self._is_aws_port_fixed = aws_port != 0
        self._http_port = 0
        self._parsed: tuple[dict[str, str], NodeConfig] | None = None
        self._clock = AdvancedClock()
        self._server: AdvancedServer | None = None
        self._interceptor: _FaultInterceptor | None = None
        self.faults: Final = Faults(has_grpc=grpc)
        """Injects errors, delays and broken connections into this broker's requests."""
        self._config()  # raises for invalid settings
        if grpc:
            _import_grpc_listener()
            give_grpc_the_real_time()

    # -- life

    async def __aenter__(self) -> Broker:
        await self.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.stop()

    async def start(self) -> None:
        """Start the broker, and wait until clients can connect. Raises ValueError if a port or `data` is in use."""
        if self._server is not None:
            raise RuntimeError("the broker is already running")
        keep_running(asyncio.get_running_loop())
        let_grpc_outlive_this_loop()
        ports = self._ports()
        interceptor = _FaultInterceptor(
            self.faults,
            lambda topic_id: server.node.topic_name(topic_id),
            lambda topic, index: server.node.replicas.find(topic, index),
        )
        try:
            server: AdvancedServer = AdvancedServer(
                self._config(), ports, interceptor, definitions=self._definitions
            )
            server.node.internal_topics.hide_until_used()
            await server.start()
        except ConfigError as error:
            raise ValueError(str(error)) from error
        self._server, self._interceptor = server, interceptor
        self._port = split_address(server.addresses[0])[1]
        if server.grpc_address is not None:
            self._grpc_port = split_address(server.grpc_address)[1]
        if server.amqp_address is not None:
            self._amqp_port = split_address(server.amqp_address)[1]
        if server.aws_address is not None:
            self._aws_port = split_address(server.aws_address)[1]

    async def stop(self) -> None:
        """Stop the broker cleanly: all acknowledged records stay stored, and every connection is closed."""
        node, interceptor = self._server, self._interceptor
        self._server = self._interceptor = None
        if node is None or interceptor is None:
            return
        interceptor.delays.end()
        await node.stop()
        for turn in range(_TURNS_TO_CLOSE * 2):
            await asyncio.sleep(0)  # closing sockets and ending tasks takes several loop iterations
            if turn == _TURNS_TO_CLOSE:
                node.abort_connections()

    async def restart(self) -> None:
        """Restart the broker with the same data and ports. Errors and delays that you set with `faults` stay active.
        Clients lose their connections."""
        await self.stop()
        await self.start()

    # -- where it is

    @property
    def bootstrap_servers(self) -> str:
        """host:port for Kafka clients. A restart does not change it."""
        return f"{HOST}:{self._found_port(self._port)}"

    @property
    def grpc_servers(self) -> str:
        """The host:port for `odradek.client`. Raises RuntimeError if the broker was created with `grpc=False`."""
        if not self._has_grpc:
            raise RuntimeError(
                "this broker has no gRPC listener: create it with grpc=True, or for a fixture "
                "use @pytest.mark.odradek(grpc=True), or odradek_grpc = true in the pytest configuration"
            )
        return f"{HOST}:{self._found_port(self._grpc_port)}"

    @property
    def amqp_url(self) -> str:
        """The URL for RabbitMQ clients and Celery, without credentials or a path. A restart does not change it."""
        config = self._config()
        if config.amqp_listener is None:
            raise RuntimeError("this broker has no AMQP listener, because odradek.amqp.listener is empty")
        port, self._is_amqp_port_fixed = self._found_port(self._amqp_port), True
        return f"{'amqps' if config.security_of(AMQP_LISTENER).uses_tls else 'amqp'}://{HOST}:{port}"

    @property
    def aws_endpoint_url(self) -> str:
        """The endpoint for clients of SQS and SNS, which may use any keys. A restart does not change it."""
        config = self._config()
        if config.aws_listener is None:
            raise RuntimeError("this broker has no AWS listener, because odradek.aws.listener is empty")
        port = self._found_port(self._aws_port)
        self._is_aws_port_fixed = True
        return f"{'https' if config.security_of(AWS_LISTENER).uses_tls else 'http'}://{HOST}:{port}"

    @property
    def schema_registry_url(self) -> str:
        """The URL of the broker's schema registry. A restart does not change it."""
        if self._server is not None:
            if (address := self._server.registry_address) is None:
                raise RuntimeError(
                    "this broker has no schema registry: see the setting odradek.schema.registry"
                )
            self._http_port = split_address(address)[1]
        scheme = "https" if self._config().security_of(HTTP_LISTENER).uses_tls else "http"
        return f"{scheme}://{HOST}:{self._found_port(self._http_port)}"

    # -- what it does

    async def create_topic(
        self, name: str, partitions: int = 1, configs: Mapping[str, Setting] = _NO_SETTINGS
    ) -> str:
        """Create a topic and return its name. Errors and delays that you set with `faults` do not affect this call.

        Raises TopicExistsError if the name is taken, and InvalidRequestError for an invalid name or setting."""
        request = CreateTopicsRequest(timeout_ms=_CREATE_TIMEOUT_MS)
        topic = request.CreatableTopic(
            name=name,
            num_partitions=partitions,
            replication_factor=-1,
            configs=[
                request.CreatableTopicConfig(name=key, value=value)
                for key, value in settings_as_text(configs).items()
            ],
        )
        request.topics = [topic]
        response = await self._running_interceptor().ask(request, _CREATE_VERSION)
        outcome = response.topics[0]
        error = ErrorCode(outcome.error_code)
        if error is not ErrorCode.NONE:
            raise from_reason(error.name, outcome.error_message or "")
        return name

    async def create_queue(self, name: str, **settings: Any) -> str:
        """Create a queue and return its name. `settings` are those of `Admin.create_queue`. Needs `grpc=True`."""
        async with self.admin() as admin:
            await admin.create_queue(name, **settings)
        return name

    async def advance_clock(self, by: float | timedelta) -> None:
        """Move the broker's clock forward, by seconds or a timedelta. The clock keeps running from the new time.

        Message delays, retry delays, SQS's visibility timeouts, expiry and retention follow this clock. The call does
        not shorten the time for which any other worker may hold a message, or after which a silent consumer counts as
        dead. It also does not affect the test's own clock, or the deletion of unused RabbitMQ queues (`x-expires`).

        Producers still stamp records with the real time, so a new message would look old to the broker. In a queue's
        topic, the broker therefore replaces a current timestamp with the time of its own clock. A timestamp that is
        more than 10 seconds away from the real time stays unchanged.

        A Celery task that you scheduled with `countdown` or `eta` runs when the broker's clock reaches the scheduled
        time. The broker removes that time from the task (`request.eta` is None), so that Celery's worker does not wait
        again. RabbitMQ (AMQP) clients can chain queues, so that a message expires in one queue and moves on to the
        next. Call `advance_clock` once for each expiry in such a chain.
        """
        self._clock.ahead_ms += duration_ms("by", by)
        if self._server is not None:
            self._server.on_advanced()

    async def records(self, topic: str, *, committed: bool = True) -> list[ConsumerRecord]:
        """Return the records of a topic, ordered by partition and offset. Errors and delays that you set with `faults`
        do not affect this call.

        `committed=False` adds those of open and aborted transactions. Raises UnknownTopicError for a missing topic."""
        return await stored_records(self._running_interceptor().ask, topic, committed=committed)

    async def wait_for_records(
        self, topic: str, n: int = 1, *, timeout_ms: int = 10_000, committed: bool = True
    ) -> list[ConsumerRecord]:
        """Wait until a topic has at least `n` records, and return all its records. Raises TimeoutError if the topic
        still has fewer records after `timeout_ms`."""
        return await awaited_records(
            self._running_interceptor().ask, topic, n, timeout_ms, committed=committed
        )

    def producer(self, **settings: Unpack[ProducerSettings[V, K]]) -> Producer[V, K]:
        """A producer of `odradek.client` for this broker: `async with broker.producer() as producer`."""
        from odradek.client import Producer

        return Producer(self.grpc_servers, **settings)

    def consumer(self, *names: str, **settings: Unpack[ConsumerSettings[V, K]]) -> Consumer[V, K]:
        """Return a `Consumer` of the named topics: `async with broker.consumer("orders") as consumer`."""
        from odradek.client import Consumer

        if names:
            settings["topics"] = names
        return Consumer(self.grpc_servers, **settings)

    def queue_consumer(
        self, queue: str, **settings: Unpack[QueueConsumerSettings[V, K]]
    ) -> QueueConsumer[V, K]:
        """A `QueueConsumer` of `odradek.client` for a queue of this broker."""
        from odradek.client import QueueConsumer

        return QueueConsumer(self.grpc_servers, queue, **settings)

    def admin(self) -> Admin:
        """An admin client of `odradek.client` for this broker: `async with broker.admin() as admin`."""
        from odradek.client import Admin

        return Admin(self.grpc_servers)

    def as_default(self) -> AbstractContextManager[None]:
        """Return a context manager in which clients and commands without an address use this broker, also in
        subprocesses. Synchronous clients that already exist, such as a module's `Producer()`, follow it too."""
        return default_cluster(self.grpc_servers)

    # -- inside

    def _config(self) -> NodeConfig:
        """Return the node's configuration, which is parsed again only if a port has changed. Raises ValueError."""
        settings = self._settings()
        if self._parsed is None or self._parsed[0] != settings:
            try:
                self._parsed = settings, NodeConfig(settings)
            except ConfigError as error:
                raise ValueError(str(error)) from error
        return self._parsed[1]

    def _settings(self) -> dict[str, str]:
        only_registry = {  # such a listener loads nothing and sets no timer until its first client
            "odradek.http.listener": f"{HOST}:{self._http_port}",
            "odradek.http.required": "true" if self._http_port else "false",
            "odradek.http.api": "off",
            "odradek.schema.registry": "read-write",
        }
        settings = {
            **DEFAULTS,
            "listeners": f"PLAINTEXT://{HOST}:{self._port}",
            "log.dirs": ROOT if self._data is None else self._data,
            # A restart must not fail for a port that nobody knows.
            "odradek.amqp.listener": f"{HOST}:{self._amqp_port if self._is_amqp_port_fixed else 0}",
            "odradek.aws.listener": f"{HOST}:{self._aws_port if self._is_aws_port_fixed else 0}",
            **({} if "odradek.http.listener" in self._given else only_registry),
            **self._given,
        }
        if self._has_grpc:
            settings["odradek.grpc.listener"] = f"{HOST}:{self._grpc_port}"
        for name in ("listeners", "log.dirs", "odradek.grpc.listener"):
            if name in self._given:
                raise ValueError(
                    f"{name} cannot be set here: use the arguments port, grpc_port, data and grpc"
                )
        for protocol in "amqp", "aws":
            name = f"odradek.{protocol}.listener"
            if self._given.get(name):
                raise ValueError(f"{name} can only be empty here: use the argument {protocol}_port")
        for name in self._given:
            if unknown := note_on_unknown(name):
                raise ValueError(unknown.replace(" and is ignored", "", 1))
        return settings

    def _ports(self) -> NodePorts:
        ports = memory_ports(self._disk) if self._data is None else directory_ports()
        return replace(ports, wall_ms=self._clock)

    def _found_port(self, port: int) -> int:
        if port == 0:
            raise RuntimeError("the broker has no port before it is started")
        return port

    def _running_interceptor(self) -> _FaultInterceptor:
        if self._interceptor is None:
            raise RuntimeError("the broker is not running: use it as `async with Broker() as broker`")
        return self._interceptor


class _FaultInterceptor:
    """Injects faults into the Kafka and gRPC listeners. Helpers such as `Broker.create_topic` bypass the faults."""

    def __init__(self, faults: Faults, topic_name: TopicName, find_partition: FindPartition) -> None:
        self.delays = Delays()
        self._faults = faults
        self._routes: dict[int | None, Route] = {}
        self._kafka = KafkaFaults(faults, self.delays, topic_name, find_partition)

    def route(self, route: Route) -> Route:
        self._routes[route.api.key] = route
        return self._kafka.route(route)

    def servicer(self, servicer: Servicer) -> Servicer:
        from odradek.testing.grpc_faults import GrpcFaults

        return GrpcFaults(self._faults, self.delays).servicer(servicer)

    async def ask(self, request: Request[ResponseT], version: int) -> ResponseT:
        """Run a Kafka request's handler directly, bypassing all faults, and return the response."""
        outcome = await settled(self._routes[request.INFO.key].call(_CONTEXT, request, version))
        assert isinstance(outcome, request.RESPONSE), outcome
        return outcome


_CONTEXT: Final = RequestContext(
    "odradek.testing", "User:ANONYMOUS", "PLAINTEXT", HOST, 0, "odradek.testing", HOST, is_node=True
)


def settings_as_text(settings: Settings) -> dict[str, str]:
    """Convert the values of settings to text as in a properties file: True becomes "true"."""
    return {
        name: str(value).lower() if isinstance(value, bool) else str(value)
        for name, value in settings.items()
    }


def _import_grpc_listener() -> None:
    """Import the gRPC listener before the node starts. That takes a tenth of a second, once in a process."""
    import odradek.node.api.grpc.server
    import odradek.node.api.grpc.services
    import odradek.testing.grpc_faults  # noqa: F401
