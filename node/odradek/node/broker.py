"""The node: the only place that constructs and wires, and the order in which things live and die.

Start: claim the directories, open the logs and the Raft groups, wait until the metadata here is that of the cluster,
register, accept connections, and wait until the controller unfences this node: a client that reads the announcement
finds a node that works. Stop: have other nodes lead the partitions of this one, close connections, sync the groups and
logs, leave the mark of a clean end.

It refuses configurations that this release cannot serve: nodes with one role, and encrypted listeners.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Collection
from typing import TYPE_CHECKING, Protocol

from odradek.node.app.api import Route
from odradek.node.config import ConfigError, Listener, NodeConfig
from odradek.node.config.bootstrap import look_for_other_controllers
from odradek.node.config.identity import (
    Identity,
    claim_directories,
    format_uuid,
    join_cluster,
    random_uuid,
)
from odradek.node.config.known_voters import read_known_voters
from odradek.node.config.listeners import cannot_listen
from odradek.node.controller.image import BrokerImage, Endpoint
from odradek.node.controller.operations import ControllerError
from odradek.node.grpc_listener import bind_grpc_listener, grpc_endpoints
from odradek.node.interbroker.lifecycle import Lifecycle, RegistrationRefusedError
from odradek.node.interbroker.registration import registration_request
from odradek.node.kafka_api.handlers.envelope import answer_node
from odradek.node.kafka_api.table import TABLE
from odradek.node.kafka_listener import kafka_listener
from odradek.node.net.limits import connection_limits
from odradek.node.net.listener import Listener as NetListener
from odradek.node.net.own_host import EVERYWHERE, own_host
from odradek.node.partition.cleaner import Cleaner
from odradek.node.partition.lost_records import topics_that_may_lack_records
from odradek.node.partition.maintenance import Maintenance
from odradek.node.partition.missing_logs import look_for_missing_logs
from odradek.node.ports import NodePorts, system_ports
from odradek.node.quorum import Quorum
from odradek.node.runtime.alarm import Alarm
from odradek.node.services import Services
from odradek.storage.disk import DiskError, DiskLockedError
from odradek.storage.log_dir import LogDir
from odradek.storage.log_dirs import LogDirs

if TYPE_CHECKING:
    from odradek.node.grpc_api.methods import Servicer
    from odradek.node.grpc_api.server import GrpcServer
    from odradek.node.http_api.server import HttpServer

DRAIN_TIMEOUT_S = 5
LEAVE_TIMEOUT_MS = 5_000
FOUNDING_RETRY_S = 0.02

log = logging.getLogger(__name__)


class Between(Protocol):
    """Replaces routes and servicers of a node, for the faults of `odradek.testing`. Called once for each."""

    def route(self, route: Route) -> Route:
        """The route to take in the place of this one."""

    def servicer(self, servicer: Servicer) -> Servicer:
        """The servicer to call in the place of this one."""


class Broker:
    """One node in this process. `start`, then `addresses`; `failed` returns when the node cannot go on."""

    def __init__(
        self,
        config: NodeConfig,
        ports: NodePorts | None = None,
        between: Between | None = None,
        *,
        force_voters: bool = False,
        lost_directories: Collection[str] = (),
    ) -> None:
        """`force_voters`: go on without the stored voters that `config` leaves out, where it names this node alone.
        `lost_directories`: ids of log directories whose only replicas may begin anew."""
        _refuse_what_is_not_served(config)
        self._loop = asyncio.get_running_loop()
        self._ports = ports or system_ports(self._loop)
        self._disk = self._ports.open_disk(config.open_files_max)
        known = read_known_voters(self._disk, config)
        self._is_forced = force_voters
        known = known.forced() if force_voters else known
        config = self._config = known.apply_to(config)
        self._failure: asyncio.Future[BaseException] = self._loop.create_future()
        self._listeners: list[NetListener] = []
        self._alarms: list[Alarm] = []
        self._grpc: GrpcServer | None = None
        self._http: HttpServer | None = None
        self._is_joined = False
        self._identity: Identity | None = None
        self._lost_directories = lost_directories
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
        self._maintenance = Maintenance(self._log_dirs.schedule, self._ports.wall_ms, self._new_alarm)
        self._log_dirs.schedule.on_deadline = self._maintenance.announce
        self._quorum = Quorum(
            config,
            self._ports,
            self._disk,
            self._cluster_id,
            self._fail,
            self._on_peer_lost,
            self._on_ask,
            known,
            self._on_voters_removed,
        )
        self._services = Services(config, self._log_dirs, self._ports, self._new_alarm, self._quorum, TABLE)
        self._log_dirs.find = self._services.replicas.find_log
        self._cleaner = Cleaner(
            self._log_dirs,
            self._services.replicas,
            lambda: self._services.node_config,
            self._services.data_format.require,
            self._ports.wall_ms,
            self._new_alarm,
        )
        self._limited_by = config
        self._services.controller.subscribe(self._on_image)
        self._routes = self._services.calls.routes()
        self.topic_name = self._services.topic_name
        self._between = between
        if between is not None:
            self._routes = {key: between.route(route) for key, route in self._routes.items()}

    # -- life

    async def start(self) -> None:
        """Return when clients can be served. Raises ConfigError for a configuration that cannot work."""
        try:
            await self._start()
        except BaseException:
            for listener in self._listeners:
                listener.stop_accepting()
            self._services.replication.assignments.stop()
            self._services.stop()
            self._maintenance.stop()
            self._cleaner.stop()
            await self._quorum.stop()
            self._log_dirs.release_locks()
            self._close_http_listener()
            await self._close_grpc_listener()
            raise

    async def _start(self) -> None:
        config = self._config
        self._identity = claim_directories(
            self._disk,
            config.log_dirs,
            node_id=config.node_id,
            metadata_dir=config.metadata_log_dir,
            cluster_id=config.cluster_id,
            unused=config.unused_log_dirs,
            is_alone=self._quorum.is_alone or self._is_forced,
            random_bytes=self._ports.random.randbytes,
        )
        look_for_other_controllers(config, has_metadata=self._identity.has_metadata)
        self._services.directory_ids = self._identity.directory_ids
        for path, reason in self._identity.failed.items():
            log.error("log directory %s cannot be used: %s", path, reason)
        if self._identity.lost_metadata:
            log.warning(
                "%s, but no directory of log.dirs and metadata.log.dir has the metadata of its cluster: this node waits"
                " for another voter that has it",
                self._identity.lost_metadata,
            )
        if not self._quorum.is_alone:
            self._services.dialer.prepare()
        for listener in config.client_listeners:
            self._listeners.append(await self._bind(listener))
        between = None if self._between is None else self._between.servicer
        self._grpc = bind_grpc_listener(config, self._services, between)
        try:
            self._log_dirs.start(self._ports.wall_ms())
        except DiskLockedError:
            raise ConfigError(
                f"the data in {', '.join(config.log_dirs)} is in use by another process"
            ) from None
        await self._open_http_listener()
        services = self._services
        await self._quorum.start(self._identity.metadata_dir)
        self._quorum.open(
            services.controller.machine,
            services.coordinators.state_machines(),
            may_found=not self._identity.lost_metadata,
        )
        services.attach()
        await self._quorum.current()
        await self._join(self._identity)
        self._quorum.on_joined()
        self._is_joined = True
        services.logins.start()
        self._maintenance.start()
        self._cleaner.start()

    async def _join(self, identity: Identity) -> None:
        """Become a member of the cluster, and begin to serve."""
        services = self._services
        cluster_id = await self._find_cluster(identity)
        look_for_missing_logs(
            self._disk,
            identity,
            self._log_dirs,
            services.controller.image.topics_by_id.values(),
            self._config.node_id,
            self._lost_directories,
        )
        broker = self._registration(identity)
        shortened = topics_that_may_lack_records(
            self._log_dirs,
            services.controller.image.topics_by_id.values(),
            self._config.node_id,
            services.log_config,
        )
        if self._quorum.is_alone:
            await services.controller.start(cluster_id, broker)
            self._log_dirs.on_losses_known()
            await self._accept()
            return
        lifecycle = services.lifecycle = Lifecycle(
            self._config,
            services.calls,
            services.lease,
            registration_request(cluster_id, broker, shortened),
            services.obstacles,
            services.replication.assignments.applied_index,
            self._ports.elapsed_ms,
        )
        try:
            await lifecycle.register()
        except RegistrationRefusedError as error:
            raise ConfigError(str(error)) from None
        self._log_dirs.on_losses_known()
        await self._quorum.current()
        services.controller.open()
        await self._accept()
        lifecycle.begin()
        await lifecycle.serving()

    async def _find_cluster(self, identity: Identity) -> str:
        """The id of the cluster, which the first active controller gives it. Raises ConfigError for another one's."""
        controller = self._services.controller
        founded = identity.cluster_id or format_uuid(random_uuid(self._ports.random.randbytes))
        while not controller.image.cluster_id:
            if controller.is_active:
                # Leadership may be lost before the others have agreed: then the next leader founds the cluster.
                with contextlib.suppress(ControllerError):
                    await controller.found(founded)
            else:
                await asyncio.sleep(FOUNDING_RETRY_S)
            await self._quorum.current()
        cluster_id = controller.image.cluster_id
        if identity.cluster_id not in ("", cluster_id):
            raise ConfigError(
                f"the data in {', '.join(identity.directory_ids)} belongs to cluster {identity.cluster_id}, but the"
                f" metadata to cluster {cluster_id}"
            )
        join_cluster(self._disk, identity, cluster_id)
        self._identity = identity._replace(cluster_id=cluster_id)
        return cluster_id

    async def _accept(self) -> None:
        for bound in self._listeners:
            try:
                await bound.accept()
            except OSError as error:
                raise cannot_listen(bound.address, "--listen or listeners", error) from None
        if self._grpc is not None:
            await self._grpc.start()

    async def stop(self) -> None:
        """Hand over, accept nothing, answer what waits, make everything durable, close."""
        self._is_joined = False
        lifecycle = self._services.lifecycle
        if (
            lifecycle is not None
            and lifecycle.is_serving
            and self._config.controlled_shutdown_enable
            and not await lifecycle.leave(LEAVE_TIMEOUT_MS)
        ):
            log.warning(
                "shutting down, although other nodes did not take over all partitions of this node in time"
            )
        if lifecycle is not None:
            await self._quorum.hand_over()
        for listener in self._listeners:
            listener.stop_accepting()
            listener.stop_reading()
        await self._services.consume.stop()
        await self._close_grpc_listener()
        self._maintenance.stop()
        self._cleaner.stop()
        try:
            async with asyncio.timeout(DRAIN_TIMEOUT_S):
                await self._services.produce.drain()
        except TimeoutError:
            log.warning(
                "shutting down, although the disk did not complete all writes within %d s", DRAIN_TIMEOUT_S
            )
        await self._services.log_moves.stop()
        self._services.produce.stop()
        self._services.replication.assignments.stop()
        self._services.stop()
        for listener in self._listeners:
            listener.close_connections()
        try:
            await self._quorum.stop()
        except DiskError as error:
            log.error("the Raft log could not be closed cleanly: %s", error)
        self._log_dirs.close()
        self._close_http_listener()
        for alarm in self._alarms:
            alarm.cancel()  # an event loop that lives on would keep the node until the last of them rings

    def abort_connections(self) -> None:
        """After `stop`, in a process that goes on: do not wait for peers that do not read their answers."""
        for listener in self._listeners:
            listener.abort_connections()

    async def failed(self) -> BaseException:
        """Return only when the node cannot go on, with the reason."""
        return await asyncio.shield(self._failure)

    @property
    def addresses(self) -> list[str]:
        return [listener.address for listener in self._listeners]

    @property
    def grpc_address(self) -> str | None:
        """host:port of the gRPC listener, once started; None without one."""
        return None if self._grpc is None else self._grpc.address

    # -- parts

    async def _open_http_listener(self) -> None:
        if self._config.http_listener is None:
            return
        # Imported only here: h11 and prometheus-client cost 5 MB and a tenth of a second.
        from odradek.node.http_api.server import HttpServer
        from odradek.node.http_api.sources import Sources

        sources = Sources(
            self._services, self._cleaner, self._listeners, self._failure, lambda: self._is_joined
        )
        self._http = HttpServer(sources)
        await self._http.start(*self._config.http_listener)

    def _close_http_listener(self) -> None:
        if self._http is not None:
            self._http.stop()

    async def _close_grpc_listener(self) -> None:
        if self._grpc is not None:
            await self._grpc.stop()

    def _on_image(self, *_: object) -> None:
        """Limits of connections may change while the node runs; those that are open stay."""
        config = self._services.node_config
        if config is not self._limited_by:
            self._limited_by = config
            self._cleaner.announce()
            self._services.certificates.on_config()
            try:
                limits = connection_limits(config)
            except ConfigError as error:
                log.error("the connection limits stay unchanged: %s", error)
                return
            for listener in self._listeners:
                listener.limits = limits

    async def _bind(self, listener: Listener) -> NetListener:
        config = self._config
        bound = kafka_listener(self._services, listener.name, self._routes)
        try:
            await bound.bind(listener.host, listener.port, config.socket_listen_backlog_size)
        except OSError as error:
            raise cannot_listen(listener.address, "--listen or listeners", error) from None
        return bound

    def _registration(self, identity: Identity) -> BrokerImage:
        config = self._config
        endpoints: dict[str, Endpoint] = {}
        for bound in self._listeners:
            advertised = config.advertised_listeners.get(bound.name)
            host = (advertised.host if advertised else "") or bound.host
            if host in EVERYWHERE:
                host = own_host(config)
            port = (advertised.port if advertised else 0) or bound.port
            endpoints[bound.name] = Endpoint(host, port, config.security_map.get(bound.name, "PLAINTEXT"))
        if self._grpc is not None:
            endpoints |= grpc_endpoints(config, self._grpc)
        return BrokerImage(
            config.node_id,
            epoch=-1,
            incarnation_id=random_uuid(self._ports.random.randbytes),
            endpoints=endpoints,
            rack=config.rack,
            directories=tuple(identity.directory_ids.values()),
        )

    async def _on_ask(self, frame: bytes) -> bytes:
        """Another node asks on the controller listener."""
        return await answer_node(self._services, frame)

    def _cluster_id(self) -> str:
        known = "" if self._identity is None else self._identity.cluster_id
        return known or self._services.controller.image.cluster_id

    def _on_peer_lost(self, node_id: int) -> None:
        self._services.controller.on_broker_lost(node_id)
        self._services.hurry()

    def _on_voters_removed(self, former: frozenset[int]) -> None:
        """Say what is lost from view when the nodes that the setting leaves out are switched off."""
        only_there = [
            f"{topic.name}-{number}"
            for topic in self._services.controller.image.topics_by_name.values()
            for number, partition in enumerate(topic.partitions)
            if former.issuperset(partition.replicas)
        ]
        if only_there:
            log.warning(
                "%d partitions, such as %s, have replicas only on nodes that controller.quorum.voters leaves out (%s):"
                " move them before you stop these nodes",
                len(only_there),
                only_there[0],
                ", ".join(map(str, sorted(former))),
            )

    def _new_alarm(self, on_due: Callable[[int], int | None]) -> Alarm:
        self._alarms.append(Alarm(self._loop, on_due))
        return self._alarms[-1]

    # -- failures

    def _on_log_dir_failure(self, home: LogDir, error: DiskError) -> None:
        self._services.replication.on_log_dir_failure(self._log_dirs.logs_in(home))
        self._services.hurry()
        if all(each.error is not None for each in self._log_dirs.dirs):
            self._fail(error)

    def _fail(self, error: BaseException) -> None:
        if not self._failure.done():
            self._failure.set_result(error)


def _refuse_what_is_not_served(config: NodeConfig) -> None:
    """Say so at the start, not when a client finds out."""
    if not (config.is_broker and config.is_controller):
        raise ConfigError(
            f"process.roles={','.join(sorted(config.roles))}: each node needs both roles, broker,controller"
        )
    if not config.client_listeners:
        raise ConfigError(
            "listeners has no listener for clients: all its names are in controller.listener.names"
        )
