"""Constructs the parts of one node and connects them.

Metadata flows from the controller's image to the replicas and the coordinators; they change it only by requests.
State and rules belong to the parts: this file only passes events from one to another.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping
from functools import partial
from operator import attrgetter
from typing import TYPE_CHECKING

from odradek.node.calls.call import CallPorts
from odradek.node.calls.log_starts import LogStarts
from odradek.node.cluster.addresses import BrokerAddresses
from odradek.node.cluster.auto_topics import AutoTopicCreation
from odradek.node.cluster.broker_endpoints import BrokerEndpoints
from odradek.node.cluster.directory_reports import DirectoryReports
from odradek.node.cluster.lease import Lease
from odradek.node.cluster.lifecycle import BrokerLifecycle
from odradek.node.cluster.lost_brokers import LostBrokers
from odradek.node.cluster.partition_descriptions import PartitionDescriptions
from odradek.node.cluster.registration import may_link
from odradek.node.cluster.service_state import ServiceState
from odradek.node.cluster.slow_disks import SlowDisks
from odradek.node.cluster.unreachable_peers import UnreachablePeers
from odradek.node.config import ConfigError, NodeConfig
from odradek.node.controller.configs.effective_configs import EffectiveConfigs
from odradek.node.controller.controller import Controller
from odradek.node.controller.settings import ControllerSettings, lease_ms
from odradek.node.controller.tiers import StoreProbe
from odradek.node.coordinator.config import CoordinatorConfig
from odradek.node.coordinator.machine import Machine
from odradek.node.coordinator.runtime import CoordinatorRuntime
from odradek.node.dataplane.fetch import FetchService
from odradek.node.dataplane.internal_topics import InternalTopics
from odradek.node.dataplane.produce import ProduceService
from odradek.node.dataplane.produce_runs import ProduceRuns
from odradek.node.gateway.consume.service import ConsumeService
from odradek.node.gateway.publish import PublishService
from odradek.node.groups.ports import GroupPorts
from odradek.node.groups.shard import GroupShard, member_ids
from odradek.node.groups.share.state import ShareStates
from odradek.node.history.recorder import HistoryRecorder
from odradek.node.log_dirs.cleaner import LogCleaner
from odradek.node.log_dirs.identity import random_uuid
from odradek.node.log_dirs.moves import LogDirsService
from odradek.node.metadata.delta import MetadataDelta
from odradek.node.metadata.image import BrokerImage, MetadataImage
from odradek.node.metadata.queue_kinds import has_amqp_queues
from odradek.node.metadata.topic_names import INTERNAL_TOPIC_IDS
from odradek.node.net.controller_requests import ControllerRequests
from odradek.node.net.limits import memory_limit
from odradek.node.net.links import Links
from odradek.node.net.listener import NodeConnections
from odradek.node.net.peer import Peers, login_id_of
from odradek.node.net.reachability import Reachability
from odradek.node.offsets_view.view import OffsetsView
from odradek.node.partition.ports import ReplicationPorts
from odradek.node.ports import NodePorts
from odradek.node.queues.dead_letters.conversion import MessageConverter
from odradek.node.queues.ports import BrokerPorts, ProtocolPorts
from odradek.node.queues.service import QueueService
from odradek.node.quorum.feed import MetadataFeed
from odradek.node.quorum.quorum import LocalQuorum
from odradek.node.quorum.remote_quorum import RemoteQuorum, controller_address
from odradek.node.quotas.buckets import Quotas
from odradek.node.replication.config import ReplicationConfig, throttle_rates
from odradek.node.replication.replication import Replication
from odradek.node.requests.api import Api
from odradek.node.requests.context import handshake_id_of
from odradek.node.requests.rejections import RejectionLog
from odradek.node.requests.router import Router, after
from odradek.node.runtime.deadline_timer import NewTimer
from odradek.node.security.authentication.authenticator import Authenticator
from odradek.node.security.authorization.access import Access
from odradek.node.security.authorization.rules import authorize
from odradek.node.security.dialer import Dialer
from odradek.node.security.http_access import HttpAccess
from odradek.node.security.tls.certificates import Certificates
from odradek.node.telemetry import ClientMetrics
from odradek.node.transactions.markers import MarkerSender
from odradek.node.transactions.producer_id_allocator import ProducerIdAllocator
from odradek.node.transactions.shard import TransactionShard
from odradek.node.transactions.states import TxnMetadata
from odradek.proto.kafka.messages.controller import AlterPartitionRequest, AlterPartitionResponse
from odradek.raft.ports import Address
from odradek.raft.store.wal_writer import WalWriter
from odradek.storage.log_config import LogConfig
from odradek.storage.manager.log_dirs import LogDirs

if TYPE_CHECKING:
    from odradek.node.amqp.service import AmqpService
    from odradek.node.aws.sns.service import SnsService
    from odradek.node.net.listener import SocketListener
    from odradek.node.schemas.registry import SchemaRegistry
    from odradek.node.schemas.validation.gate import SchemaGate
    from odradek.node.tiers.service import TierService

_ALTER_PARTITION_TIMEOUT_S = 2


def _message_converter() -> MessageConverter:
    """Load SQS's converter with the first dead letter or move, which many nodes never have."""
    from odradek.node.aws.sqs import dead_letters

    return dead_letters


class Node:
    """All parts of a running node. Kafka handlers and gRPC methods get it as `node`."""

    controller_class = Controller
    retire: Callable[[], None]
    """Stops the node for good. The server sets it."""

    def __init__(
        self,
        config: NodeConfig,
        log_dirs: LogDirs,
        ports: NodePorts,
        new_timer: NewTimer,
        quorum: LocalQuorum | None,
        table: Iterable[Api],
    ) -> None:
        self.config = config
        """The settings at the start. `node_config` has the dynamic changes too."""
        self.node_id = config.node_id
        self.incarnation_id = random_uuid(ports.random.randbytes)
        self.log_dirs = log_dirs
        self.elapsed_ms = ports.elapsed_ms
        self.wall_ms = ports.wall_ms
        self.random = ports.random
        self.memory = memory_limit(config)
        self._quorum = quorum
        self._new_timer = new_timer
        self._loop = asyncio.get_running_loop()
        self._effective = EffectiveConfigs(config)
        is_first = config.host_id == config.node_id
        self._effective_of_host = self._effective if is_first else EffectiveConfigs(config, config.host_id)
        self._image: Callable[[], MetadataImage] = partial(attrgetter("controller.machine.image"), self)
        """Most requests call it, and this form runs no Python code."""

        # The server sets these while the node starts.
        self.directory_ids: Mapping[str, bytes] = {}
        """The ids of the log directories, by path."""
        self.lifecycle: BrokerLifecycle | None = None
        """Sends the broker's heartbeats. Set at the registration, in a cluster of several nodes."""
        self.aws_listener: SocketListener | None = None
        """The listener for SQS and SNS."""
        self.aws_answers: Counter[tuple[str, str, str]] = Counter()
        """What that listener has answered, by service, action and outcome."""

        # Each of these is loaded by the first use of the property of its name.
        self.loaded_amqp: AmqpService | None = None
        self.loaded_sns: SnsService | None = None
        self.loaded_schemas: SchemaRegistry | None = None
        self.loaded_schema_gate: SchemaGate | None = None

        self._make_admission()
        self._make_connections_to_nodes()
        self._make_controller()
        self._make_coordinators()
        self._make_router(table)
        self._make_cluster_services()
        self._make_logins()
        self._make_replication()
        self._make_data_path()
        self._make_tiers(ports)
        self._make_fault_detection()
        self._make_gateway()
        self._make_queues()
        self._subscribe()

    # -- construction

    def _make_admission(self) -> None:
        """Construct what admits, limits and observes clients."""
        self.connections = NodeConnections()
        self.certificates = Certificates(self.listener_config)
        self.access = Access(self.config, self._image, self.wall_ms)
        self.quotas = Quotas(self._node_config, self._image, self.monotonic_ms, self.access.is_node)
        self.client_metrics = ClientMetrics(self.config.elements("odradek.http.metrics.clients"))
        self.rejections = RejectionLog()

    def _make_connections_to_nodes(self) -> None:
        config = self.config
        listener = config.inter_broker_listener_name
        handshake_id = handshake_id_of(self.incarnation_id)
        private = config.process and config.process.addresses
        check_ms = ControllerSettings.of(config).reachability_check_ms
        self.reachability = Reachability(check_ms, self.heartbeat_now)
        self.dialer = Dialer(
            config, listener, self.certificates, self.reachability, login_id_of(handshake_id)
        )
        self._peers = Peers(
            private.get if private else BrokerEndpoints(listener, self.broker),
            self.dialer.connect,
            handshake_id=handshake_id,
        )
        self._may_link = partial(may_link, self._image, self.node_id, self.incarnation_id)
        self._links = [Links(self._peers, self._may_link)]
        """To the brokers, and on a node that is only a broker also to the controllers."""
        self._controller_requests = ControllerRequests(
            self._ask, lambda one: self.quorum.address_of(one), self.reachability
        )

    def _make_controller(self) -> None:
        config = self.config
        settings = ControllerSettings.of(config)
        self.lease = Lease(lease_ms(config), self.elapsed_ms, is_alone=settings.is_alone)
        self.controller = self.controller_class(
            self.node_id, self._effective, self.random, self._new_timer, settings, self._controller_requests
        )
        self.feed = MetadataFeed(self.controller, self.wall_ms)
        if config.controller_listeners:
            self.controller.machine.on_entry = self.feed.on_entry

    def _make_coordinators(self) -> None:
        self.coordinator_config = CoordinatorConfig(self.config, self.image)
        self.group_ports = GroupPorts(
            internal_topic=lambda name: (
                self.internal_topics.topic(name) if name in INTERNAL_TOPIC_IDS else None
            ),
            may_match=self.access.may_match,
            wake_member=lambda group_id, member_id: self.queues.wake_member(group_id, member_id),
            may_resume=lambda *position: self._log_starts.may_resume(*position),
        )
        self.coordinators = CoordinatorRuntime(
            self.node_id, self.config.coordinator_shards, self._new_machines, self._loop, self.wall_ms
        )

    def _new_machines(self) -> list[Machine]:
        """Construct the state machines of one coordinator shard."""
        limits = self.coordinator_config
        groups = GroupShard(limits, member_ids(self.random), self.group_ports)
        return [groups, TransactionShard(limits, self._send_markers), ShareStates(groups.on_share_topics)]

    def _make_router(self, table: Iterable[Api]) -> None:
        self.remote_quorum: RemoteQuorum | None = None
        to_voters = self._controller_requests if self.config.is_controller else self._reach_controllers()
        self.router = Router(
            table,
            node=self,
            controller=self.controller,
            coordinators=self.coordinators,
            brokers=self._links[0],
            controllers=to_voters,
            catch_up=self.current,
            config=self.config,
            authorize=partial(authorize, self.access),
        )

    def _reach_controllers(self) -> Links:
        """Construct the connections of a node that is only a broker to the controllers, and its view of the quorum."""
        listener = self.config.controller_listener_names[0]
        dialer = Dialer(self.config, listener, self.certificates, self.reachability)
        dialer.prepare()
        voters: dict[int, Address] = {}
        controllers = Peers(partial(controller_address, voters, self._image, listener), dialer.connect)
        self.remote_quorum = RemoteQuorum(
            self.config,
            voters,
            controllers,
            self.controller,
            self.coordinators,
            on_new_controller=self.heartbeat_now,
            broker_epoch=lambda: self.lifecycle.broker_epoch if self.lifecycle else -1,
        )
        links = Links(controllers, self._may_link)
        self._links.append(links)
        return links

    def _make_cluster_services(self) -> None:
        """Construct what asks the controller and other brokers on this node's behalf, and shows them to clients."""
        config = self.config
        self.auto_topics = AutoTopicCreation(self.router, self._node_config)
        self._directory_reports = DirectoryReports(self.node_id, self.broker_epoch, self.router)
        self.producer_id_allocator = ProducerIdAllocator(
            self.router, self.node_id if config.is_broker else -1, self.broker_epoch, self._image
        )
        self.markers = MarkerSender(self.router, self.coordinators, self.current)
        self.cluster = BrokerAddresses(
            self.node_id, config.listeners, config.advertised_listeners, self._image
        )
        self.partition_descriptions = PartitionDescriptions(self._image)
        self.lost_brokers = LostBrokers(self._image, self.coordinators.leaders, self._peers)
        self.service_state = ServiceState(config, self._new_timer, self.reachability)

    def _make_logins(self) -> None:
        new_access = partial(HttpAccess, self.config, self._node_config, self._image, self.certificates)
        self.http_access = new_access()
        self.registry_access = new_access(self.config.schema_registry)
        self.authenticator = Authenticator(
            self._node_config,
            self.controller,
            self.current,
            self.wall_ms,
            self.access.audit,
        )

    def _make_replication(self) -> None:
        ports = ReplicationPorts(
            image=self._image,
            log_config=self.log_config,
            throttle_rates=lambda: throttle_rates(self.node_config),
            clock=self.wall_ms,
            monotonic=self.monotonic_ms,
            call_soon=self._loop.call_soon,
            new_timer=self._new_timer,
            is_lease_held=self.lease.is_held,
            broker_epoch=self.broker_epoch,
            peers=self._peers,
            memory=self.memory,
            alter_partition=self._alter_partition,
            on_leader_unreachable=self.on_broker_lost,
            directory_ids=lambda: self.directory_ids,
            report_directory=self._directory_reports.report,
            host_of=lambda broker_id: self.image.host_of(broker_id),
        )
        self.replication = Replication(self.node_id, self.log_dirs, ReplicationConfig.of(self.config), ports)
        self.replicas = self.replication.replicas

    def _make_data_path(self) -> None:
        """Construct what writes, reads and maintains the logs."""
        new_timer = self._new_timer
        self.history = HistoryRecorder(
            self.router, self.controller, self.coordinators, self.replicas.traffic, self.wall_ms
        )
        self.produce = ProduceService(self.replicas, self.wall_ms, new_timer)
        self.produce_runs = ProduceRuns(self.produce, self.replicas, self._loop.call_soon)
        self.offsets_view = OffsetsView(self.coordinators, self.router, self._image, self.wall_ms, new_timer)
        self.internal_topics = InternalTopics(self.coordinators, self._image, self.offsets_view)
        self.fetch = FetchService(
            self.replication,
            self.topic_name,
            self.internal_topics,
            bytes_max=self.config.fetch_max_bytes,
            sessions_max=self.config.max_incremental_fetch_session_cache_slots,
            session_bytes_max=self.memory.limit_bytes // 2,
            new_session_id=lambda: self.random.randrange(1, 2**31),
            new_timer=new_timer,
            may_be_replaced=self.service_state.may_be_replaced,
        )
        self.cleaner = LogCleaner(self.log_dirs, self.replicas, self._node_config, self.wall_ms, new_timer)
        self.log_moves = LogDirsService(
            self.replicas,
            self.log_dirs,
            topics=lambda: self.image.topics_by_id.values(),
            wall_ms=self.wall_ms,
            unique=lambda: random_uuid(self.random.randbytes).hex(),
            rate=lambda: self.node_config.replica_alter_log_dirs_bytes_per_second,
            on_moved=self.replication.directories.on_moved,
        )

    def _make_tiers(self, ports: NodePorts) -> None:
        """Construct tiered storage, if this is a broker with a store. Raises ConfigError."""
        self.controller.wall_ms = self.wall_ms
        self.controller.probe_store = self._probe_store
        self.tiers: TierService | None = None
        if not self.config.is_broker or not self.config.remote_storage_url:
            return
        from odradek.node.tiers.ports import TierPorts
        from odradek.node.tiers.service import TierService
        from odradek.node.tiers.threaded_store import ThreadedStore

        open_store = ports.open_remote_store or ThreadedStore
        try:
            store = open_store(self.config.remote_storage_url)
        except ValueError as error:
            raise ConfigError(f"odradek.remote.storage.url cannot be used: {error}") from None
        tier_ports = TierPorts(
            config=self.config,
            store=store,
            replicas=self.replicas,
            router=self.router,
            image=self._image,
            memory=self.memory,
            random=self.random,
            wall_ms=self.wall_ms,
            new_timer=self._new_timer,
            apply_role=self.replication.assignments.apply_again,
        )
        self.tiers = TierService(tier_ports)
        self.fetch.reader.remote = self.tiers.reads
        self.replicas.on_stale_leader = self.tiers.stale_leaders.begin
        for log_dir in self.log_dirs.dirs:
            log_dir.on_roll = self.tiers.on_roll
            log_dir.writability.on_short = partial(self.tiers.room.on_short, log_dir)

    def _make_fault_detection(self) -> None:
        """Construct what tells the controller of this node's sick links and disks."""
        quorum = self.remote_quorum or self.quorum
        self.slow_disks = SlowDisks()
        self.unreachable_peers = UnreachablePeers(
            self.config,
            self._image,
            voters=lambda: quorum.voters,
            addresses=(self._peers.resolve, quorum.address_of),
            reachability=self.reachability,
            fetchers=self.replication.fetchers,
        )

    def _make_gateway(self) -> None:
        self.call_ports = CallPorts(
            router=self.router,
            access=self.access,
            coordinators=self.coordinators,
            image=self._image,
            current=self.current,
            config=self._node_config,
            log_config=self.log_config,
            wall_ms=self.wall_ms,
        )
        self._log_starts = LogStarts(self.call_ports, lambda work: self.queues.spawn(work))
        self.publish = PublishService(
            self.router,
            self.access,
            self.controller,
            self.auto_topics,
            self.log_config,
            self.memory,
            self.random,
        )
        self.consume = ConsumeService()

    def _make_queues(self) -> None:
        broker = BrokerPorts(
            replicas=self.replicas,
            produce=self.produce,
            produce_runs=self.produce_runs,
            log_schedule=self.log_dirs.schedule,
            lease=self.lease,
            epoch=self.broker_epoch,
            voters=lambda: (self.remote_quorum or self.quorum).voters,
            memory=self.memory,
            random=self.random,
            new_timer=self._new_timer,
        )
        protocols = ProtocolPorts(
            dead_letter_exchange=lambda *dead_letters: self.amqp.publish_dead(*dead_letters),
            message_converter=_message_converter,
        )
        self.queues: QueueService = QueueService(
            self.call_ports, self.controller, broker=broker, protocols=protocols
        )
        self.shares = self.queues.shares

    def _subscribe(self) -> None:
        """Have the parts report their events."""
        self.controller.subscribe(self._on_image)
        self.controller.subscribe(self.quotas.on_image)
        self.controller.on_elected = self._on_elected
        self.controller.on_leadership_change = self._on_leadership_change
        self.coordinators.on_leadership_change = self._on_leadership_change
        self.lease.on_renewed = self._on_lease_renewed
        for log_dir in self.log_dirs.dirs:
            log_dir.on_full = self.heartbeat_now
            log_dir.on_damage = self.replication.on_damage
        if self._quorum is not None:
            self._quorum.watch_health(self._image, self.service_state)

    # -- parts that are loaded at their first use

    @property
    def amqp(self) -> AmqpService:
        """It is loaded with the first AMQP connection or queue, which many nodes never have."""
        if self.loaded_amqp is None:
            from odradek.node.amqp.service import AmqpService

            self.loaded_amqp = AmqpService(self.queues, self.quotas, self.node_id)
        return self.loaded_amqp

    @property
    def sns(self) -> SnsService:
        """It is loaded with the first AWS request."""
        if self.loaded_sns is None:
            from odradek.node.aws.sns.service import SnsService

            process_ids = self.config.process_ids
            self.loaded_sns = SnsService(process_ids.index(self.node_id), len(process_ids))
        return self.loaded_sns

    @property
    def schemas(self) -> SchemaRegistry:
        """The schema registry, which is loaded with its topic or its first request."""
        if self.loaded_schemas is None:
            from odradek.node.schemas.registry import SchemaRegistry
            from odradek.node.schemas.topic import SchemaTopic

            self.loaded_schemas = SchemaRegistry(SchemaTopic(self.call_ports, self.random))
        return self.loaded_schemas

    @property
    def schema_gate(self) -> SchemaGate:
        """The validation of schema ids, which is loaded with the first batch of a topic that needs it."""
        if self.loaded_schema_gate is None:
            from odradek.node.schemas.validation.gate import SchemaGate

            self.loaded_schema_gate = SchemaGate(self.produce, self.schemas.topic)
        return self.loaded_schema_gate

    def _needs_amqp(self, delta: MetadataDelta, image: MetadataImage) -> bool:
        return image.declared_queues is not delta.before.declared_queues and has_amqp_queues(image)

    def _needs_schemas(self, image: MetadataImage) -> bool:
        return image.has_schemas and (self.config.is_broker or self.registry_access.is_served)

    # -- start and stop

    def attach_shards(self) -> None:
        """Give the coordinators their Raft groups. Until then they follow their logs, but lead none."""
        for index, shard in enumerate(self.quorum.shards):
            self.coordinators.attach(index, shard)
        self._on_leadership_change()

    def stop(self) -> None:
        """Answer the parked requests, and stop sending requests to other nodes."""
        if self.tiers is not None:
            self.tiers.stop()
        self.replication.stop()
        self.queues.stop()
        if self.loaded_amqp is not None:
            self.loaded_amqp.stop()
        if self.loaded_schema_gate is not None:
            self.loaded_schema_gate.reads.stop()
        if self.loaded_schemas is not None:
            self.loaded_schemas.stop()
        self.history.stop()
        self.coordinators.stop()
        self.offsets_view.stop()
        self.markers.stop()
        if self.lifecycle is not None:
            self.lifecycle.stop()
        self.service_state.stop()
        self.reachability.stop()
        self._directory_reports.stop()
        for links in self._links:
            links.close()
        self._peers.close()
        if self.remote_quorum is not None:
            self.remote_quorum.stop()
        self.authenticator.stop()
        self.certificates.stop()
        self.access.stop()
        self.quotas.stop()

    # -- what handlers and parts read

    @property
    def quorum(self) -> LocalQuorum:
        assert self._quorum is not None, "only a controller has Raft groups"
        return self._quorum

    @property
    def wal_writer(self) -> WalWriter | None:
        """The writer of the Raft log, while this node has one."""
        return None if self._quorum is None else self._quorum.wal_writer

    @property
    def image(self) -> MetadataImage:
        return self.controller.image

    async def current(self) -> None:
        """Wait until this node has applied all metadata that was committed before the call."""
        await (self.remote_quorum or self.quorum).current()

    @property
    def node_config(self) -> NodeConfig:
        """The node's current settings: the static configuration with the dynamic broker configs applied."""
        return self._effective.node(self.controller.image)

    @property
    def host_config(self) -> NodeConfig:
        """Like `node_config`, but with the dynamic broker configs of the host's first process."""
        return self._effective_of_host.node(self.controller.image)

    def listener_config(self, listener: str) -> NodeConfig:
        """The current settings for a listener's TLS and limits. A port that processes share follows those of the first
        process, because a client cannot choose which one it reaches."""
        return self.host_config if self.config.borrows_listener(listener) else self.node_config

    def _node_config(self) -> NodeConfig:
        return self.node_config

    def log_config(self, name: str) -> LogConfig:
        return self._effective.log_config(self.image, name)

    def topic_name(self, topic_id: bytes) -> str | None:
        topic = self.image.topics_by_id.get(topic_id)
        return None if topic is None else topic.name

    def broker(self, broker_id: int) -> BrokerImage | None:
        return self.image.brokers.get(broker_id)

    def broker_epoch(self) -> int:
        if self.lifecycle is not None:
            return self.lifecycle.broker_epoch
        broker = self.broker(self.node_id)
        return -1 if broker is None else broker.epoch

    def monotonic_ms(self) -> int:
        return int(self._loop.time() * 1000)

    # -- calls from one part to another

    def heartbeat_now(self) -> None:
        if self.lifecycle is not None:
            self.lifecycle.heartbeat_now()

    def _ask(self, node_id: int, frame: bytes, timeout_ms: int) -> Awaitable[bytes]:
        """Send a request from this controller to another, or to a broker that polls it."""
        way = self.feed if self.feed.is_observed_by(node_id) else self.quorum
        return way.ask(node_id, frame, timeout_ms)

    async def _alter_partition(self, request: AlterPartitionRequest) -> AlterPartitionResponse:
        """Send AlterPartition once, so that the leader notices an unknown outcome. Raises ConnectionError."""
        return await self.router.attempt(self.router.own, request, after(_ALTER_PARTITION_TIMEOUT_S))

    async def _probe_store(self) -> StoreProbe:
        from odradek.node.tiers.probe import probe_brokers

        return await probe_brokers(self.router, self.image, self.random)

    def _send_markers(self, transactional_id: str, transaction: TxnMetadata) -> None:
        self.markers.send(transactional_id, transaction)

    # -- events

    def on_broker_lost(self, broker_id: int) -> None:
        """Act on a broken connection to another node, which may have been killed."""
        self.controller.on_broker_lost(broker_id)
        self.lost_brokers.on_lost(broker_id)

    def _on_lease_renewed(self) -> None:
        self.replicas.acknowledgements.on_lease_renewed()
        self.queues.on_lease_renewed()

    def _on_leadership_change(self) -> None:
        """This node has gained or lost the lead of the metadata or of a coordinator shard."""
        self.feed.wake()
        self.router.order.on_leadership_change()
        self.queues.on_leadership_change()

    def _on_elected(self) -> None:
        if self.access.is_enabled and self.image.sns_subscriptions:
            from odradek.node.aws.sns.approval import approve_after_election

            self.queues.spawn(approve_after_election(self.controller, self.access))

    def _on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        self.consume.on_acls(image.acls)
        if delta.changed_brokers:
            self.connections.on_brokers(
                {handshake_id_of(one.incarnation_id) for one in image.brokers.values()}
            )
        if self.tiers is not None:
            self.tiers.on_image(delta, image)
        if self.config.is_broker:
            self.replication.on_image(delta, image)
        self.consume.on_image(delta)
        if delta.changed_brokers or delta.changes_broker_configs:
            self._on_settings(self._effective.node(image), image)
        self.coordinators.on_image(delta, image)
        # A fenced node closes its connections before it ends their subscriptions. A client that is told of a
        # cancelled consumer would not bring it back when it reconnects.
        if self.loaded_amqp is not None or self._needs_amqp(delta, image):
            self.amqp.on_image(delta, image)
        self.queues.on_image(delta, image)
        if self.loaded_schemas is not None or self._needs_schemas(image):
            self.schemas.topic.on_image(image)
        self.partition_descriptions.on_image(delta)

    def _on_settings(self, config: NodeConfig, image: MetadataImage) -> None:
        for log_dir in self.log_dirs.dirs:
            log_dir.producer_expiration_ms = config.producer_id_expiration_ms
        if self.coordinator_config.follow(config, image):
            self.coordinators.reload()
