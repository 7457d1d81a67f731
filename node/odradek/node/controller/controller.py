"""The controller is the only writer of the cluster's metadata, and is active on the leader of the metadata Raft group.

Pure rules (`topics`, `configs`, `brokers`, `isr`, ...) turn each request into records, `operations` writes them in
order, and `membership` tracks which brokers are alive. Callers have authorized the request before.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from random import Random
from typing import Protocol, TypeVar

from odradek.common import slices
from odradek.common.clock import wall_ms
from odradek.common.slices import Steps
from odradek.node.controller import features, producer_ids, tiers
from odradek.node.controller.brokers import brokers
from odradek.node.controller.brokers.membership import BrokerMembership
from odradek.node.controller.configs import configs
from odradek.node.controller.configs.effective_configs import EffectiveConfigs
from odradek.node.controller.operations import (
    TIMEOUT_MS,
    ControllerError,
    Operation,
    OperationQueue,
)
from odradek.node.controller.partitions import directories, elections, isr, reassignment
from odradek.node.controller.partitions.balance import balance_leaders, needs_balance
from odradek.node.controller.partitions.elections import RulesOf, apply_rules, topics_with_new_rules
from odradek.node.controller.queues import amqp_topology
from odradek.node.controller.settings import ControllerSettings
from odradek.node.controller.state import MetadataState
from odradek.node.controller.topics import topics
from odradek.node.controller.topics.default_replicas import (
    do_schemas_lag,
    replicate_schemas,
    topic_defaults,
    with_minimum_of_brokers,
)
from odradek.node.metadata import amqp_guard
from odradek.node.metadata.data_levels import LOWEST_LEVEL
from odradek.node.metadata.delta import MetadataDelta
from odradek.node.metadata.image import BrokerImage, MetadataImage
from odradek.node.metadata.publisher import ImageListener, MetadataPublisher
from odradek.node.metadata.records import ControllerResult, Record
from odradek.node.metadata.tiers import is_tiered
from odradek.node.net.controller_requests import ControllerRequests
from odradek.node.net.liveness import ClientLiveness
from odradek.node.runtime.deadline_timer import NewTimer
from odradek.proto.kafka.errors import ErrorCode
from odradek.raft.group import RaftGroup

R = TypeVar("R")

log = logging.getLogger(__name__)


class TopicQueues(Protocol):
    """What queues add to the deletion and the creation of topics (`queues/upkeep/returning_topics`)."""

    def notes(self, image: MetadataImage, outcomes: Sequence[topics.TopicOutcome]) -> Steps[list[Record]]: ...

    def completed(
        self, image: MetadataImage, new: Sequence[topics.NewTopic]
    ) -> Steps[Sequence[topics.NewTopic]]: ...


class Controller:
    """Holds the metadata image on every node, and on the active controller also serves the requests that change it.

    The server opens the metadata Raft group with the state machine `self.machine`, and passes the group to `attach`.
    Coroutines raise `ControllerError` if a change failed or has an unknown outcome; NOT_CONTROLLER if not active."""

    def __init__(
        self,
        node_id: int,
        effective_configs: EffectiveConfigs,
        random: Random,
        new_timer: NewTimer,
        settings: ControllerSettings,
        probe: ControllerRequests | None = None,
    ) -> None:
        self.node_id = node_id
        self.effective_configs = effective_configs
        self._random = random
        self.ignores_case = False
        """Whether a disk of this node ignores the case of file names, as is usual on macOS."""
        self._settings = settings
        self._log: RaftGroup | None = None
        self._publisher = MetadataPublisher()
        self.machine = MetadataState(self._on_image, self.on_leadership)
        self._operations = OperationQueue(self.machine)
        self._membership = BrokerMembership(
            node_id,
            self._settings,
            self.machine,
            self.rules_of,
            self._operations,
            new_timer,
            probe,
            random,
        )
        self._balance_timer = new_timer(self._on_balance_due)
        self._balance_due_ms: int | None = None
        self._balancing: asyncio.Task[None] | None = None
        self._schemas_task: asyncio.Task[None] | None = None
        self._amqp_task: asyncio.Task[None] | None = None
        self.reported_leader_id: int | None = None
        """The active controller as the voters last reported it, on a broker-only node."""
        self.on_leadership_change: Callable[[], None] = lambda: None
        self.on_elected: Callable[[], None] = lambda: None
        self.queues: TopicQueues | None = None
        self.probe_store: Callable[[], Awaitable[tiers.StoreProbe]] | None = None
        """Has all brokers test the store of tiered storage."""
        self.wall_ms: Callable[[], int] = wall_ms
        self.unclean_elections = 0
        """Those that this node has made as the active controller."""
        self.subscribe(self._count_elections)

    # -- reading

    @property
    def image(self) -> MetadataImage:
        """The latest committed metadata that this node has applied."""
        return self.machine.image

    @property
    def is_active(self) -> bool:
        """Whether this node is the active controller: it leads the metadata log and has applied earlier commits."""
        return self._operations.is_active

    @property
    def active_controller_id(self) -> int | None:
        """The id of the active controller as far as this node knows, or None if it knows of none."""
        if self._log is None:
            return self.reported_leader_id
        return self.node_id if self.is_active else self._operations.leader_id

    @property
    def is_open(self) -> bool:
        return self._publisher.is_open

    def rules_of(self, image: MetadataImage) -> RulesOf:
        """Return a function that gives each topic's election rules, according to the configs in `image`."""
        return lambda topic: with_minimum_of_brokers(image, self.effective_configs.topic_rules(image, topic))

    def subscribe(self, listener: ImageListener) -> None:
        """Call `listener(delta, image)` with the current metadata and on every change, once this node has caught up."""
        self._publisher.subscribe(listener)

    # -- lifecycle

    def attach(self, log: RaftGroup) -> None:
        self._log = log
        log.is_urgent = True
        self._operations.attach(log)

    def open(self) -> None:
        """Start to notify listeners, once this node has caught up. They get the current image, not its history."""
        self._publisher.open()

    async def bootstrap(self, cluster_id: str) -> None:
        """Write the id and features of a new cluster, or check an existing one's id. Raises `ClusterMismatchError`."""
        await self.run(lambda image: brokers.bootstrap_cluster(image, cluster_id, features.BOOTSTRAP_LEVELS))

    async def start(self, cluster_id: str, broker: BrokerImage) -> None:
        """Start a single-node cluster: open, bootstrap, and register the broker. Raises `ClusterMismatchError`."""
        self.open()
        await self.bootstrap(cluster_id)
        await self.register_broker(brokers.Registration(broker, cluster_id))

    def expect_others(self) -> None:
        """Leave single-node mode: from now on brokers have sessions and can be fenced."""
        if self._settings.is_alone:
            self._settings = self._membership.settings = replace(self._settings, is_alone=False)
            if self.is_active:
                self._membership.begin()

    def on_leadership(self, is_leader: bool, term: int) -> None:
        """Start or stop the active controller's work when this node gains or loses the lead of the metadata group."""
        self.on_leadership_change()
        if is_leader:
            self.on_elected()
            self._watch_amqp_guard()
            self._membership.begin()
            self._watch_balance()
            self._watch_schemas()
            return
        self._operations.fail_waiting()
        self._membership.end()
        self._stop_balancing()

    # -- topics and configs

    async def create_topics(
        self, new: Sequence[topics.NewTopic], *, validate_only: bool = False, timeout_ms: int = TIMEOUT_MS
    ) -> list[topics.TopicOutcome]:
        probe = await self._probe_for(topic.configs for topic in new)

        def create(image: MetadataImage) -> Steps[ControllerResult[list[topics.TopicOutcome]]]:
            completed = (yield from self.queues.completed(image, new)) if self.queues else new
            return (yield from self._with_tiers(image, self.topic_records(image, completed, probe), probe))

        return await self._run_or_try(create, validate_only, timeout_ms)

    def topic_records(
        self, image: MetadataImage, new: Sequence[topics.NewTopic], probe: tiers.StoreProbe = tiers.NOT_PROBED
    ) -> Steps[ControllerResult[list[topics.TopicOutcome]]]:
        """Decide on new topics, as a part of an operation."""

        def check_configs(overrides: Mapping[str, str]) -> str | None:
            problem = self.effective_configs.check_topic_configs(overrides, image)
            if problem is None and is_tiered(overrides):
                return tiers.store_refusal(image, probe)
            return problem

        return topics.create_topics(
            image,
            new,
            topic_defaults(image, self.effective_configs.node(image)),
            check_configs,
            self._random,
            self.ignores_case,
        )

    async def delete_topics(
        self, names: Sequence[str], topic_ids: Sequence[bytes], *, timeout_ms: int = TIMEOUT_MS
    ) -> list[topics.TopicOutcome]:
        def delete(image: MetadataImage) -> Steps[ControllerResult[list[topics.TopicOutcome]]]:
            result = yield from self._with_tiers(image, topics.delete_topics(image, names, topic_ids))
            notes = (yield from self.queues.notes(image, result.response)) if self.queues else []
            queues = (image.declared_queue_of(one.name or "") for one in result.response if not one.error)
            of_amqp = yield from amqp_topology.removals(image, filter(None, queues))
            return ControllerResult([*result.records, *notes, *of_amqp], result.response)

        return await self.run(delete, timeout_ms)

    async def create_partitions(
        self,
        more: Sequence[topics.NewPartitions],
        *,
        validate_only: bool = False,
        timeout_ms: int = TIMEOUT_MS,
    ) -> list[topics.TopicOutcome]:
        def grow(image: MetadataImage) -> Steps[ControllerResult[list[topics.TopicOutcome]]]:
            return topics.create_partitions(image, more)

        return await self._run_or_try(grow, validate_only, timeout_ms)

    async def alter_configs(
        self, alterations: Sequence[configs.ConfigAlteration], *, validate_only: bool = False
    ) -> list[configs.ConfigOutcome]:
        """Serve AlterConfigs, which replaces all dynamic configs of each resource."""
        return await self._change_configs(configs.replace_configs, alterations, validate_only)

    async def incremental_alter_configs(
        self, alterations: Sequence[configs.ConfigAlteration], *, validate_only: bool = False
    ) -> list[configs.ConfigOutcome]:
        return await self._change_configs(configs.incremental_alter_configs, alterations, validate_only)

    async def _change_configs(
        self,
        alter: configs.AlterConfigs,
        alterations: Sequence[configs.ConfigAlteration],
        validate_only: bool,
    ) -> list[configs.ConfigOutcome]:
        probe = await self._probe_for({one.name: one.value for one in entry.changes} for entry in alterations)

        def change(image: MetadataImage) -> Steps[ControllerResult[list[configs.ConfigOutcome]]]:
            altered = alter(image, alterations, self.effective_configs, probe)
            return self._with_rules(image, self._with_tiers(image, altered, probe))

        return await self._run_or_try(change, validate_only, TIMEOUT_MS)

    async def _probe_for(self, asked: Iterable[Mapping[str, str | None]]) -> tiers.StoreProbe:
        """Have the brokers test the store, if these configs would give the cluster its first tiered topic."""
        image = self.image
        if self.probe_store is None or not self.is_active:
            return tiers.NOT_PROBED
        if not any(map(is_tiered, asked)) or image.url_in_use():
            return tiers.NOT_PROBED
        return await self.probe_store()

    def _with_tiers(
        self,
        image: MetadataImage,
        change: Steps[ControllerResult[R]],
        probe: tiers.StoreProbe = tiers.NOT_PROBED,
    ) -> Steps[ControllerResult[R]]:
        """Extend a change of topics with what it means for tiered storage, so that they share one entry."""
        result = yield from change
        if not probe.url and not image.tiers:
            return result
        following = yield from tiers.consequences(image, result.records, probe, self.wall_ms())
        return ControllerResult([*result.records, *following], result.response)

    # -- brokers

    async def register_broker(self, registration: brokers.Registration) -> brokers.RegistrationOutcome:
        """Register a broker, fenced unless it is the only node. May wait half a second to see whether another process
        with the same broker id is still alive."""
        return await self._membership.register(registration)

    async def heartbeat(self, heartbeat: brokers.BrokerHeartbeat) -> brokers.HeartbeatOutcome:
        return await self._membership.heartbeat(heartbeat)

    async def unregister_broker(self, broker_id: int) -> brokers.UnregisterOutcome:
        return await self._membership.unregister(broker_id)

    def on_broker_request(self, broker_id: int, epoch: int, connection: ClientLiveness | None) -> None:
        """Watch the connection of a node that is only a broker, whether or not this controller is active."""
        broker = self.image.brokers.get(broker_id)
        # Until a restarted broker has registered, the image has addresses that another program may have taken.
        if broker is not None and broker.epoch == epoch:
            self._membership.watch.on_request(broker, connection)

    def on_broker_lost(self, broker_id: int) -> None:
        """Have the active controller check whether a broker whose connection broke is down, and fence it if so."""
        if self.is_active:
            self._membership.on_broker_lost(broker_id)

    async def allocate_producer_ids_for(
        self, broker_id: int, broker_epoch: int
    ) -> producer_ids.ProducerIdBlock:
        """Allocate a block of producer ids to a registered broker. No id is ever allocated twice."""
        return await self.run(lambda image: producer_ids.allocate_for(image, broker_id, broker_epoch))

    # -- partitions

    async def alter_partitions(self, request: isr.AlterPartitions) -> isr.AlterPartitionsOutcome:
        return await self.run(lambda image: isr.alter_partitions(image, request, self.rules_of(image)))

    async def assign_replicas_to_dirs(
        self, request: directories.AssignReplicas
    ) -> directories.AssignReplicasOutcome:
        return await self.run(lambda image: directories.assign_replicas(image, request, self.rules_of(image)))

    async def elect_leaders(
        self,
        partitions: Sequence[tuple[str, int]] | None,
        *,
        unclean: bool = False,
        timeout_ms: int = TIMEOUT_MS,
    ) -> list[elections.ElectionOutcome]:
        """Serve ElectLeaders for the given (topic, partition) pairs, or with None for all that need an election."""
        return await self.run(
            lambda image: elections.elect_leaders(image, partitions, self.rules_of(image), unclean=unclean),
            timeout_ms,
        )

    async def alter_reassignments(
        self,
        moves: Sequence[reassignment.NewReassignment],
        *,
        allow_replication_factor_change: bool = True,
        timeout_ms: int = TIMEOUT_MS,
    ) -> list[reassignment.ReassignmentOutcome]:
        return await self.run(
            lambda image: reassignment.alter_reassignments(
                image,
                moves,
                self.rules_of(image),
                allow_replication_factor_change=allow_replication_factor_change,
            ),
            timeout_ms,
        )

    # -- features

    async def update_features(
        self,
        updates: Sequence[features.FeatureUpdate],
        *,
        validate_only: bool = False,
        timeout_ms: int = TIMEOUT_MS,
    ) -> features.FeaturesOutcome:
        return await self._run_or_try(
            lambda image: features.update_features(image, updates, self.rules_of(image)),
            validate_only,
            timeout_ms,
        )

    async def raise_to_lowest_level(self) -> None:
        """Raise the data level of an upgraded cluster. `run` refuses all other changes until then."""
        await self._operations.run(features.raise_to_lowest_level)

    # -- running operations, and balancing leaders

    async def run(self, operation: Operation[R], timeout_ms: int = TIMEOUT_MS) -> R:
        """Run a function from metadata image to records and response. Return the response once the records commit."""
        if self.image.cluster_id and self.image.data_level < LOWEST_LEVEL:
            raise ControllerError(
                ErrorCode.NOT_CONTROLLER, "this controller has not raised the data level yet"
            )
        return await self._operations.run(operation, timeout_ms)

    async def _run_or_try(
        self,
        operation: Callable[[MetadataImage], Steps[ControllerResult[R]]],
        validate_only: bool,
        timeout_ms: int,
    ) -> R:
        if validate_only:
            return (await slices.run(operation(self.image))).response
        return await self.run(operation, timeout_ms)

    def _with_rules(
        self, image: MetadataImage, change: Steps[ControllerResult[R]]
    ) -> Steps[ControllerResult[R]]:
        """Extend a config change with the elections and ELR changes that it causes, so that they share one entry."""
        result = yield from change
        names = yield from topics_with_new_rules(result.records)
        if names is not None and not names:
            return result
        after = yield from self.machine.preview(image, result.records)
        followed = yield from apply_rules(after, names, self.rules_of(after))
        return ControllerResult([*result.records, *followed], result.response)

    def _on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        self._publisher.publish(delta, image)
        if self.machine.is_snapshot_due and self._log is not None:
            asyncio.get_running_loop().call_soon(self._log.take_snapshot)
        if delta.changed_topics:
            self._watch_balance()
        self._watch_schemas()
        self._watch_amqp_guard()

    def _count_elections(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if delta.unclean_elections and self.is_active:
            self.unclean_elections += delta.unclean_elections

    def _watch_amqp_guard(self) -> None:
        is_due = self.image.data_level >= LOWEST_LEVEL and not amqp_guard.is_checked(self.image)
        if is_due and self.is_active and self._amqp_task is None:
            self._amqp_task = asyncio.get_running_loop().create_task(self._check_amqp_guard())

    async def _check_amqp_guard(self) -> None:
        """Decide once whether an upgraded cluster is guarded. After a failure, the next change tries again."""

        def check(image: MetadataImage) -> ControllerResult[None]:
            return amqp_guard.check_upgraded_cluster(
                image, self.effective_configs.node(image).amqp_authorization
            )

        try:
            await self.run(check)
        except ControllerError:
            return
        finally:
            self._amqp_task = None

    def _watch_schemas(self) -> None:
        if self.is_active and self._schemas_task is None and do_schemas_lag(self.image):
            self._schemas_task = asyncio.get_running_loop().create_task(self._replicate_schemas())

    async def _replicate_schemas(self) -> None:
        """Let the schema registry's topic follow the cluster's size. The next change of the metadata tries again."""
        seen = None
        try:
            while seen is not self.image:
                seen = self.image
                await self.run(lambda image: replicate_schemas(image, self.rules_of(image)))
        except ControllerError:
            return
        except Exception:  # no caller awaits this task
            log.exception("the topic of the schema registry could not get more replicas")
        finally:
            self._schemas_task = None

    def _watch_balance(self) -> None:
        """Schedule a preferred leader election after the check interval, if any partition needs one."""
        if self._settings.is_alone or not self._settings.balances_leaders or not self.is_active:
            return
        if self._balance_due_ms is None and needs_balance(self.image):
            self._balance_due_ms = self._balance_timer.monotonic_ms() + self._settings.balance_interval_ms
            self._balance_timer.schedule(self._balance_due_ms)

    def _on_balance_due(self, now_ms: int) -> int | None:
        self._balancing = asyncio.get_running_loop().create_task(self._balance())
        return None

    async def _balance(self) -> None:
        """Elect preferred leaders, a few partitions per log entry, so that other changes can run in between."""
        try:
            while await self.run(lambda image: balance_leaders(image, self.rules_of(image))):
                pass
        except ControllerError:
            return
        except Exception:  # no caller awaits this task
            log.exception("leaders could not be balanced")
        finally:
            self._balance_due_ms = None
        self._watch_balance()

    def _stop_balancing(self) -> None:
        self._balance_timer.cancel()
        self._balance_due_ms = None
        if self._balancing is not None:
            self._balancing.cancel()
            self._balancing = None
