"""Constructs a node, and starts and stops its parts in the right order.

Start: claim the directories, open the logs and the Raft groups, catch up with the cluster's metadata, raise its data
level if that is low, register, accept connections, wait to be unfenced, and load any definitions, so that the node
works when it says that it is ready. Stop: have other brokers lead its partitions, close connections, sync the Raft
groups and the logs, and write the clean-shutdown mark.

A node that is only a controller opens no logs and no listeners for clients. One that is only a broker has no Raft
groups, and polls the controllers instead.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Protocol
from weakref import WeakSet

from odradek.node.api.kafka.handlers.envelope import answer_node
from odradek.node.api.kafka.table import TABLE
from odradek.node.config import ConfigError, ListenerConfig, NodeConfig
from odradek.node.config.listeners import AMQP_LISTENER, AWS_LISTENER, cannot_listen
from odradek.node.log_dirs.identity import (
    META_PROPERTIES,
    NodeIdentity,
    claim_directories,
    mark_decommissioned,
    refuse_decommissioned,
)
from odradek.node.log_dirs.maintenance import LogMaintenance
from odradek.node.net.limits import connection_limits
from odradek.node.net.listener import SocketListener
from odradek.node.node import Node
from odradek.node.ports import NodePorts, system_ports
from odradek.node.quorum.known_voters import KnownVoters, read_known_voters
from odradek.node.quorum.quorum import LocalQuorum
from odradek.node.requests.api import Route
from odradek.node.runtime.deadline_timer import DeadlineTimer
from odradek.node.server.amqp_listener import AmqpListener, bind_amqp_listener
from odradek.node.server.aws_listener import AwsListener, bind_aws_listener
from odradek.node.server.controller_listener import ControllerListeners
from odradek.node.server.data_level import reach_lowest_level
from odradek.node.server.dynamic_quorum import DynamicQuorum
from odradek.node.server.grpc_listener import bind_grpc_listener, bind_internal_listener, grpc_endpoints
from odradek.node.server.joining import (
    advertised_endpoints,
    drop_former_processes,
    find_cluster,
    give_up_broker_role,
    register_broker,
    wait_for_processes,
    warn_of_stranded_partitions,
)
from odradek.node.server.kafka_listener import kafka_listener
from odradek.node.server.shard_choice import choose_shards, confirm_shards
from odradek.proto.kafka.api import ApiKey
from odradek.storage.directory.log_dir import LogDirectory
from odradek.storage.disk.port import DiskError, DiskLockedError
from odradek.storage.disk.writability import COUNTED_MS_MAX, keep_reserve
from odradek.storage.manager.log_dirs import LogDirs

if TYPE_CHECKING:
    from odradek.node.api.grpc.methods import Servicer
    from odradek.node.api.grpc.server import GrpcServer
    from odradek.node.api.http.server import HttpServer
    from odradek.node.api.http_apis import HttpApis
    from odradek.node.definitions.at_start import StartDefinitions

DRAIN_TIMEOUT_S = 5
LEAVE_TIMEOUT_MS = 5_000
_REFILL_MS = 60_000
_RETIRE_DELAY_S = 0.2
"""Time for the response to RetireNode to leave."""

log = logging.getLogger(__name__)


class Interceptor(Protocol):
    """Wraps a node's Kafka request handlers and gRPC services, so that `odradek.testing` can inject faults."""

    def route(self, route: Route) -> Route:
        """Return a replacement for `route`, which holds the handler of one Kafka API. It is called once per API."""

    def servicer(self, servicer: Servicer) -> Servicer:
        """Return a replacement for `servicer`, which implements one gRPC service. It is called once per service."""


def _read_definitions(config: NodeConfig, content: bytes | None) -> StartDefinitions | None:
    if not config.is_broker or (content is None and not config.definitions_path):
        return None
    from odradek.node.definitions.at_start import StartDefinitions  # it loads most of AMQP

    return StartDefinitions(config.definitions_path, content)


class Server:
    """Runs one node, a broker, a controller or both, in this process. `failed` returns when it cannot go on."""

    node_class = Node
    """The class of the node, which `odradek.testing` replaces by a subclass."""
    _amqp: AmqpListener | None = None
    _aws: AwsListener | None = None

    def __init__(
        self,
        config: NodeConfig,
        ports: NodePorts | None = None,
        interceptor: Interceptor | None = None,
        *,
        force_voters: bool = False,
        lost_directories: Collection[str] = (),
        on_registered: Callable[[], None] = lambda: None,
        definitions: bytes | None = None,
        inlets: Mapping[str, socket.socket] | None = None,
    ) -> None:
        """Construct the node, without starting it. `force_voters` makes it the only voter, after the others are lost.
        `lost_directories`: ids of log directories whose partitions may start empty if they have no other replica.
        `on_registered` is called when the broker has registered, before it accepts connections.
        `definitions` stands in for the file of `odradek.definitions`.
        `inlets` has the sockets over which a supervisor passes connections on, by the listener's name."""
        if force_voters and not config.is_controller:
            raise ConfigError("--force-voters is for a node with the role controller")
        self._definitions = _read_definitions(config, definitions)
        self._loop = asyncio.get_running_loop()
        self._ports = ports or system_ports(self._loop)
        self._disk = self._ports.open_disk(config.open_files_max)
        self._is_forced = force_voters
        known = read_known_voters(self._disk, config) if config.is_controller else None
        if known is not None:
            known = known.forced() if force_voters else known
            config = known.apply_to(config)
        self._config = config
        self._failure: asyncio.Future[BaseException] = self._loop.create_future()
        self._listeners: list[SocketListener] = []
        self._timers: WeakSet[DeadlineTimer] = WeakSet()  # those of share partitions come and go
        self._grpc: GrpcServer | None = None
        self._internal_grpc: GrpcServer | None = None
        self._http: HttpServer | None = None
        self._is_joined = self._is_retired = False
        self._identity: NodeIdentity | None = None
        self._lost_directories = lost_directories
        self._on_registered = on_registered
        self._inlets = inlets or {}
        self._log_dirs = LogDirs(
            self._disk,
            config.log_dirs,
            self._loop.call_soon_threadsafe,
            flusher=self._ports.flusher,
            limits=self._ports.storage_limits,
            on_log_dir_failure=self._on_log_dir_failure,
            retention_check_interval_ms=config.log_retention_check_interval_ms,
            producer_expiration_ms=config.producer_id_expiration_ms,
        )
        self._maintenance = LogMaintenance(self._log_dirs.schedule, self._ports.wall_ms, self._new_timer)
        self._log_dirs.schedule.on_deadline = self._maintenance.schedule
        self._quorum = None if known is None else self._new_quorum(known)
        self._node = self.node_class(
            config, self._log_dirs, self._ports, self._new_timer, self._quorum, TABLE
        )
        self._node.retire = self._retire
        self._node.connections.close_spare_files = self._disk.close_spare_files
        self._log_dirs.find = self._node.replicas.find_log
        self._cleaner = self._node.cleaner
        self._dynamic_quorum: DynamicQuorum | None = None
        self._controller_listeners: ControllerListeners | None = None
        self._limited_by = config, config
        self._node.controller.subscribe(self._on_image)
        self._node.service_state.subscribe(self._send_clients_away)
        self._routes = self._node.router.routes()
        if self._definitions is not None:
            self._routes[ApiKey.METADATA] = self._definitions.held(self._routes[ApiKey.METADATA])
        self._interceptor = interceptor
        if interceptor is not None:
            self._routes = {key: interceptor.route(route) for key, route in self._routes.items()}

    @property
    def node(self) -> Node:
        return self._node

    def _new_quorum(self, known: KnownVoters) -> LocalQuorum:
        return LocalQuorum(
            self._config,
            self._ports,
            self._disk,
            self._cluster_id,
            self._fail,
            self._on_peer_lost,
            self._on_ask,
            known,
            lambda former: warn_of_stranded_partitions(self._node.image, former),
        )

    # -- life

    async def start(self) -> None:
        """Return when clients can be served. Raises ConfigError for a configuration that cannot work."""
        try:
            await self._start()
        except BaseException:
            for listener in self._all_listeners:
                listener.stop_accepting()
            self._node.replication.assignments.stop()
            self._node.stop()
            self._maintenance.stop()
            self._cleaner.stop()
            await self._stop_quorum()
            self._log_dirs.release_locks()
            self._close_http_listener()
            await self._close_grpc_listener()
            raise

    async def _start(self) -> None:
        config, node = self._config, self._node
        identity = self._identity = self._claim_directories()
        for directory in dict.fromkeys([*identity.directory_ids, identity.metadata_dir]):
            self._keep_reserve(directory)
        if not config.is_broker or identity.metadata_dir not in identity.directory_ids:
            # A log directory refills its own, before it takes records.
            self._new_timer(partial(self._keep_reserve, identity.metadata_dir)).schedule(0)
        if config.is_broker:
            await self._open_broker()
        await self._open_http_listener()
        await self._open_metadata(identity)
        await node.current()
        node.certificates.require_trust_stores()
        node.access.on_current()
        node.authenticator.users.on_current()
        if self._quorum is not None and not node.controller.image.cluster_id:
            # All nodes wait for the cluster's id, so this also keeps broker-only nodes from being ready too early.
            await self._quorum.wait_for_first_elections()
        identity = self._identity = await find_cluster(node, self._disk, identity)
        await reach_lowest_level(node)
        if self._quorum is not None:
            node.attach_shards()
        await node.authenticator.users.recover(node.router, node.access.audit, node.current)
        await drop_former_processes(node)
        if config.is_broker:
            await self._join_as_broker(identity)
        else:
            await give_up_broker_role(node)
            node.controller.open()
        await confirm_shards(node)
        if self._quorum is not None:
            self._quorum.on_joined()
        self._is_joined = True
        node.authenticator.start()
        if self._http is not None and config.http_api != "off" and config.host_id == config.node_id:
            node.history.start()

    def _claim_directories(self) -> NodeIdentity:
        config = self._config
        refuse_decommissioned(self._disk, [config.metadata_log_dir, *config.log_dirs])
        identity = claim_directories(
            self._disk,
            config.log_dirs,
            node_id=config.node_id,
            metadata_dir=config.metadata_log_dir,
            cluster_id=config.cluster_id,
            unused=config.unused_log_dirs,
            is_alone=self._quorum is not None and (self._quorum.is_alone or self._is_forced),
            is_nested=config.host_id != config.node_id,
            random_bytes=self._ports.random.randbytes,
        )
        self._node.directory_ids = identity.directory_ids
        self._node.controller.ignores_case = any(
            self._disk.exists(f"{path}/{META_PROPERTIES.upper()}") for path in identity.directory_ids
        )
        for path, reason in identity.failed.items():
            log.error("log directory %s cannot be used: %s", path, reason)
        return identity

    def _keep_reserve(self, directory: str, now_ms: int = 0) -> int:
        """Fill a data directory's reserve as far as there is room, and return when to do so again."""
        with suppress(DiskError):  # the directory's next write reports it
            keep_reserve(self._disk, directory, self._ports.storage_limits.reserve_bytes)
        return now_ms + _REFILL_MS

    async def _open_broker(self) -> None:
        """Bind the listeners for clients, and open the logs."""
        config = self._config
        if not config.is_alone:
            self._node.dialer.prepare()
        for listener in config.client_listeners:
            self._listeners.append(await self._bind(listener))
        interceptor = None if self._interceptor is None else self._interceptor.servicer
        self._grpc = bind_grpc_listener(config, self._node, interceptor)
        self._internal_grpc = bind_internal_listener(config, self._grpc)
        try:
            self._log_dirs.start(self._ports.wall_ms())
        except DiskLockedError:
            raise ConfigError(
                f"the data in {', '.join(config.log_dirs)} is in use by another process"
            ) from None
        self._amqp = await bind_amqp_listener(self._node, self._inlets.get(AMQP_LISTENER))
        self._aws = await bind_aws_listener(self._node, self._inlets.get(AWS_LISTENER))

    async def _open_metadata(self, identity: NodeIdentity) -> None:
        node = self._node
        if node.remote_quorum is not None:
            node.remote_quorum.start(self._on_ask, self._fail)
        if self._quorum is None:
            return
        if identity.lost_metadata:
            log.warning(
                "%s, but no directory of log.dirs and metadata.log.dir has the metadata of its cluster: this node waits"
                " for another voter that has it",
                identity.lost_metadata,
            )
        self._controller_listeners = ControllerListeners(node, self._quorum.connections)
        await self._controller_listeners.open(self._routes)
        await self._quorum.start(identity.metadata_dir)
        node.authenticator.users.has_read_log = self._quorum.has_applied_log
        self._dynamic_quorum = DynamicQuorum(node)
        may_found = await self._dynamic_quorum.find_quorum(identity)
        await choose_shards(node)
        self._quorum.open(node.controller.machine, node.offsets_view.state_machines(), may_found=may_found)
        node.controller.attach(self._quorum.metadata)
        self._dynamic_quorum.start()

    async def _join_as_broker(self, identity: NodeIdentity) -> None:
        endpoints = advertised_endpoints(self._config, self._listeners)
        if self._grpc is not None:
            endpoints |= grpc_endpoints(self._config, self._grpc, self._internal_grpc)
        self._log_dirs.enable_journals(self._ports.random.randbytes)
        await register_broker(self._node, self._disk, identity, endpoints, self._lost_directories)
        self._on_registered()
        await wait_for_processes(self._node)
        await self._accept_kafka()
        if self._definitions is None:
            await self._accept_other_protocols()
        if (lifecycle := self._node.lifecycle) is not None:
            lifecycle.begin()
            await lifecycle.serving()
        self._maintenance.start()
        self._new_timer(self._check_disks).schedule(0)
        self._node.queues.upkeep.retention.start()
        self._cleaner.start()
        if self._definitions is not None:
            await self._definitions.load(self._node)
            await self._accept_other_protocols()
        if self._amqp is not None:
            self._amqp.is_serving = True
        if self._aws is not None:
            await self._aws.start()

    async def _accept_kafka(self) -> None:
        await self._node.certificates.catch_up()
        for bound in self._listeners:
            try:
                await bound.accept()
            except OSError as error:
                raise cannot_listen(bound.address, "--listen or listeners", error) from None

    async def _accept_other_protocols(self) -> None:
        for server in filter(None, (self._grpc, self._internal_grpc)):
            await server.start()
        if self._amqp is not None:
            await self._amqp.start()

    async def stop(self) -> None:
        """Shut down in order: controlled shutdown, stop accepting, answer pending requests, sync, and close."""
        self._is_joined = False
        # These two come first, because their clients' last requests need the cluster.
        if self._aws is not None:
            await self._aws.stop()
        if self._amqp is not None:
            await self._amqp.stop()
        lifecycle = self._node.lifecycle
        if lifecycle is not None and lifecycle.is_serving and self._config.controlled_shutdown_enable:
            if await lifecycle.leave(LEAVE_TIMEOUT_MS):
                await self._node.shares.hand_over_all()  # while the new leaders can still ask for it
            else:
                log.warning(
                    "shutting down, although other nodes did not take over all partitions of this node in time"
                )
        if self._quorum is not None and not self._quorum.is_alone:
            await self._quorum.hand_over()
        for listener in self._listeners:
            listener.stop_accepting()
            listener.stop_reading()
        await self._node.consume.stop()
        await self._close_grpc_listener()
        await self._node.shares.hand_over_all()  # of the partitions that this node still leads
        self._maintenance.stop()
        self._cleaner.stop()
        try:
            async with asyncio.timeout(DRAIN_TIMEOUT_S):
                await self._node.produce_runs.drain()
        except TimeoutError:
            log.warning(
                "shutting down, although the disk did not complete all writes within %d s", DRAIN_TIMEOUT_S
            )
        await self._node.log_moves.stop()
        self._node.produce.stop()
        self._node.replication.assignments.stop()
        self._node.stop()
        for listener in self._listeners:
            listener.close_connections()
        try:
            await self._stop_quorum()
        except DiskError as error:
            log.error("the Raft log could not be closed cleanly: %s", error)
        if self._config.is_broker:
            self._log_dirs.close()
        self._close_http_listener()
        for timer in self._timers:
            timer.cancel()  # otherwise an event loop that lives on keeps the node until the last one fires

    async def _stop_quorum(self) -> None:
        if self._dynamic_quorum is not None:
            self._dynamic_quorum.stop()
        try:
            if self._quorum is not None:
                await self._quorum.stop()
        finally:
            if self._controller_listeners is not None:
                self._controller_listeners.close()

    def abort_connections(self) -> None:
        """Abort the connections that remain after `stop`, whose peers do not read their responses."""
        for listener in self._all_listeners:
            listener.abort_connections()

    async def failed(self) -> BaseException:
        """Return only when the node cannot go on, with the reason."""
        return await asyncio.shield(self._failure)

    @property
    def addresses(self) -> list[str]:
        """The addresses of the client listeners, or of the controller listeners on a node that is only a controller."""
        controllers = [] if self._controller_listeners is None else self._controller_listeners.listeners
        return [listener.address for listener in self._listeners or controllers if listener.inherited is None]

    @property
    def grpc_address(self) -> str | None:
        """host:port of the gRPC listener, once started; None without one."""
        return None if self._grpc is None else self._grpc.address

    @property
    def amqp_address(self) -> str | None:
        """host:port of the AMQP listener, once started; None without one."""
        return None if self._amqp is None else self._amqp.address

    @property
    def aws_address(self) -> str | None:
        """host:port of the listener for SQS and SNS, once started; None without one."""
        return None if self._aws is None else self._aws.address

    @property
    def console_address(self) -> str | None:
        """host:port of the HTTP listener, once started; None if there is none, or it has no console."""
        return None if self._node.http_access.why_off else self.http_address

    @property
    def registry_address(self) -> str | None:
        """host:port of the HTTP listener, once started; None if there is none, or it has no schema registry."""
        return self.http_address if self._http and self._node.registry_access.is_served else None

    @property
    def http_address(self) -> str | None:
        """host:port of the HTTP listener, once started; None without one."""
        return None if self._http is None else self._http.address

    @property
    def http_access(self) -> str:
        """A line on who may read and write at the HTTP listener; "" without one."""
        return self._node.http_access.describe(self._node.registry_access)

    # -- parts

    @property
    def _all_listeners(self) -> list[SocketListener]:
        return [*self._listeners, *filter(None, (self._amqp, self._aws))]

    async def _open_http_listener(self) -> None:
        if self._config.http_listener is None:
            return
        # Imported here, because many nodes have no HTTP listener.
        from odradek.node.api.http.server import HttpServer
        from odradek.node.api.metrics.sources import Sources

        sources = Sources(
            self._node,
            self._cleaner,
            self._listeners,
            self._failure,
            is_joined=lambda: self._is_joined,
        )
        self._http = HttpServer(sources, self._load_apis)
        try:
            await self._http.start(*self._config.http_listener)
        except ConfigError as error:
            if self._config.http_required:
                raise
            log.warning("this node starts without the console and metrics: %s", error)
            self._http = None

    def _load_apis(self) -> HttpApis:
        from odradek.node.api.http_apis import HttpApis

        return HttpApis(self._node, lambda: self._is_joined)

    def _close_http_listener(self) -> None:
        if self._http is not None:
            self._http.stop()

    async def _close_grpc_listener(self) -> None:
        await asyncio.gather(*(server.stop() for server in (self._grpc, self._internal_grpc) if server))

    def _on_image(self, *_: object) -> None:
        """Apply changed dynamic configs to the cleaner, certificates and connection limits. Open connections stay."""
        configs = self._node.node_config, self._node.host_config
        if configs != self._limited_by:
            self._limited_by = configs
            self._cleaner.schedule()
            self._node.certificates.on_config()
            try:
                for listener in self._all_listeners:
                    listener.limits = connection_limits(
                        self._node.listener_config(listener.name), listener.name
                    )
            except ConfigError as error:
                log.error("the connection limits stay unchanged: %s", error)

    async def _bind(self, listener: ListenerConfig) -> SocketListener:
        config = self._config
        bound = kafka_listener(self._node, listener.name, self._routes)
        try:
            await bound.bind(listener.host, listener.port, config.socket_listen_backlog_size)
        except OSError as error:
            raise cannot_listen(listener.address, "--listen or listeners", error) from None
        return bound

    async def _on_ask(self, frame: bytes) -> bytes:
        """Serve a Kafka request that a controller sent over Raft's connection, or inside a metadata poll response."""
        return await answer_node(self._node, frame)

    def _retire(self) -> None:
        """Stop for good. The mark keeps a service manager that restarts the node from bringing it back."""
        if self._identity is not None and not self._is_retired:
            mark_decommissioned(self._disk, self._identity)
            self._is_retired = True  # a second signal would end the process at once
            log.info("this node is decommissioned, and stops")
            self._loop.call_later(_RETIRE_DELAY_S, self._ports.terminate, self._config.process is not None)

    def _cluster_id(self) -> str:
        known = "" if self._identity is None else self._identity.cluster_id
        return known or self._node.controller.image.cluster_id

    def _on_peer_lost(self, node_id: int) -> None:
        self._node.on_broker_lost(node_id)
        self._node.heartbeat_now()

    def _new_timer(self, on_due: Callable[[int], int | None]) -> DeadlineTimer:
        self._timers.add(timer := DeadlineTimer(self._loop, on_due))
        return timer

    # -- failures

    def _send_clients_away(self) -> None:
        """Make the clients of all protocols look for another node. It runs each second while this is out of service.

        The node cannot tell whether it is cut off or the cluster has no quorum. So it still admits operators, and
        readers for `net/listener.STAY_S` at a time, and refuses only work that needs the cluster."""
        reason = self._node.service_state.why_out
        self._node.consume.send_clients_away(reason)
        for listener in self._all_listeners:
            listener.send_clients_away(reason)
        for server in filter(None, (self._grpc, self._internal_grpc)):
            server.send_clients_away(reason)

    def _check_disks(self, now_ms: int) -> int:
        """Notice a log directory that hangs. A single node sends no heartbeats, and maintenance waits for the disk."""
        for log_dir in self._log_dirs.dirs:
            log_dir.unwritable_reason(now_ms)
        return now_ms + COUNTED_MS_MAX

    def _on_log_dir_failure(self, log_dir: LogDirectory, error: DiskError) -> None:
        self._node.replication.on_log_dir_failure(self._log_dirs.logs_in(log_dir))
        self._node.heartbeat_now()
        if all(each.error is not None for each in self._log_dirs.dirs):
            self._fail(error)

    def _fail(self, error: BaseException) -> None:
        if not self._failure.done():
            self._failure.set_result(error)
