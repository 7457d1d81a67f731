"""The controller: the one writer of the cluster's metadata, on the leader of the metadata group.

Decides nothing itself: what a request comes to is decided by pure operations (`topics`, `configs`, `brokers`, `isr`,
`elections`, `reassignment`, ...), their order by `operations`, who is alive by `membership`, who may ask by the
application layer.

Every node has one, for its image; changes are made by the active one, elsewhere they fail with NOT_CONTROLLER.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from random import Random
from typing import TypeVar

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.controller import (
    brokers,
    configs,
    directories,
    elections,
    features,
    isr,
    producer_ids,
    reassignment,
    topics,
)
from odradek.node.controller.balance import balance_leaders, needs_balance
from odradek.node.controller.effective_configs import EffectiveConfigs
from odradek.node.controller.elections import RulesOf, apply_rules, topics_with_new_rules
from odradek.node.controller.membership import BrokerMembership
from odradek.node.controller.operations import (
    TIMEOUT_MS,
    ControllerError,
    Operation,
    OperationQueue,
)
from odradek.node.controller.settings import ControllerSettings
from odradek.node.controller.state import MetadataState
from odradek.node.metadata.delta import MetadataDelta
from odradek.node.metadata.image import BrokerImage, MetadataImage
from odradek.node.metadata.publisher import ImageListener, MetadataPublisher
from odradek.node.metadata.records import ControllerResult
from odradek.node.net.controller_requests import ControllerRequests
from odradek.node.runtime.deadline_timer import NewTimer
from odradek.raft.group import RaftGroup

R = TypeVar("R")

log = logging.getLogger(__name__)


class Controller:
    """`machine` is the state machine to open the metadata group with; `attach` takes the opened group.

    Every coroutine raises `ControllerError` where the change was not made, or where its outcome is not known.
    """

    def __init__(
        self,
        node_id: int,
        policy: EffectiveConfigs,
        random: Random,
        new_timer: NewTimer,
        settings: ControllerSettings,
        probe: ControllerRequests | None = None,
    ) -> None:
        self.node_id = node_id
        self._policy = policy
        self._random = random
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
        )
        self._balance_timer = new_timer(self._on_balance_due)
        self._balance_due_ms: int | None = None
        self._balancing: asyncio.Task[None] | None = None
        self.reported_leader_id: int | None = None
        """On a node that is only a broker: the active controller."""
        self.on_leadership_change: Callable[[], None] = lambda: None

    # -- reading

    @property
    def image(self) -> MetadataImage:
        """The last agreed and applied metadata."""
        return self.machine.image

    @property
    def is_active(self) -> bool:
        """This node leads the metadata group, and its image has all that was agreed on before."""
        return self._operations.is_active

    @property
    def active_controller_id(self) -> int | None:
        """The node that leads the metadata group as far as known here, None for nobody."""
        if self._log is None:
            return self.reported_leader_id
        return self.node_id if self.is_active else self._operations.leader_id

    @property
    def is_open(self) -> bool:
        return self._publisher.is_open

    def rules_of(self, image: MetadataImage) -> RulesOf:
        """The rules of elections by topic, as the configs of `image` have them."""
        return lambda topic: self._policy.topic_rules(image, topic)

    def subscribe(self, listener: ImageListener) -> None:
        """`listener(delta, image)` for what is there, and then on every change; nothing before `open`."""
        self._publisher.subscribe(listener)

    # -- life

    def attach(self, log: RaftGroup) -> None:
        self._log = log
        log.is_urgent = True
        self._operations.attach(log)

    def open(self) -> None:
        """This node has applied what was agreed on before it came: from now on listeners hear, of what is there now
        and not of how it came about."""
        self._publisher.open()

    async def bootstrap(self, cluster_id: str, levels: Mapping[str, int] | None = None) -> None:
        """Names a new cluster, with these feature levels; checks the name of an existing one.

        Raises `ClusterMismatchError`.
        """
        initial = features.BOOTSTRAP_LEVELS if levels is None else levels
        await self.run(lambda image: brokers.bootstrap_cluster(image, cluster_id, initial))

    async def start(self, cluster_id: str, broker: BrokerImage) -> None:
        """The start of a node that is its whole cluster: listens, founds, registers. Raises `ClusterMismatchError`."""
        self.open()
        await self.bootstrap(cluster_id)
        await self.register_broker(brokers.Registration(broker, cluster_id))

    def expect_others(self) -> None:
        """This node is not the whole cluster: brokers have sessions."""
        if self._settings.is_alone:
            self._settings = self._membership.settings = replace(self._settings, is_alone=False)
            if self.is_active:
                self._membership.begin()

    def on_leadership(self, is_leader: bool, term: int) -> None:
        """The metadata group is led here from now on, or not any more."""
        self.on_leadership_change()
        if is_leader:
            self._membership.begin()
            self._watch_balance()
            return
        self._operations.fail_waiting()
        self._membership.end()
        self._stop_balancing()

    # -- topics and configs

    async def create_topics(
        self, new: Sequence[topics.NewTopic], *, validate_only: bool = False, timeout_ms: int = TIMEOUT_MS
    ) -> list[topics.TopicOutcome]:
        def create(image: MetadataImage) -> Steps[ControllerResult[list[topics.TopicOutcome]]]:
            return topics.create_topics(
                image,
                new,
                self._policy.topic_defaults(image),
                lambda overrides: self._policy.check_topic_configs(overrides, image),
                self._random,
            )

        return await self._run_or_try(create, validate_only, timeout_ms)

    async def delete_topics(
        self, names: Sequence[str], topic_ids: Sequence[bytes], *, timeout_ms: int = TIMEOUT_MS
    ) -> list[topics.TopicOutcome]:
        return await self.run(lambda image: topics.delete_topics(image, names, topic_ids), timeout_ms)

    async def create_partitions(
        self,
        more: Sequence[topics.NewPartitions],
        *,
        validate_only: bool = False,
        timeout_ms: int = TIMEOUT_MS,
    ) -> list[topics.TopicOutcome]:
        def grow(image: MetadataImage) -> Steps[ControllerResult[list[topics.TopicOutcome]]]:
            return topics.create_partitions(image, more, self._random)

        return await self._run_or_try(grow, validate_only, timeout_ms)

    async def alter_configs(
        self, alterations: Sequence[configs.ConfigAlteration], *, validate_only: bool = False
    ) -> list[configs.ConfigOutcome]:
        """Replaces all configs of the resources."""
        return await self._run_or_try(
            lambda image: self._with_rules(image, configs.replace_configs(image, alterations, self._policy)),
            validate_only,
            TIMEOUT_MS,
        )

    async def incremental_alter_configs(
        self, alterations: Sequence[configs.ConfigAlteration], *, validate_only: bool = False
    ) -> list[configs.ConfigOutcome]:
        return await self._run_or_try(
            lambda image: self._with_rules(
                image, configs.incremental_alter_configs(image, alterations, self._policy)
            ),
            validate_only,
            TIMEOUT_MS,
        )

    # -- brokers

    async def register_broker(self, registration: brokers.Registration) -> brokers.RegistrationOutcome:
        """Takes a broker in, fenced; at once where this node is the whole cluster. May wait for half a second to see
        whether the process that has the number is still alive."""
        return await self._membership.register(registration)

    async def heartbeat(self, heartbeat: brokers.BrokerHeartbeat) -> brokers.HeartbeatOutcome:
        return await self._membership.heartbeat(heartbeat)

    async def unregister_broker(self, broker_id: int) -> brokers.UnregisterOutcome:
        return await self._membership.unregister(broker_id)

    def on_broker_lost(self, broker_id: int) -> None:
        """A hint: a connection from or to the broker broke. Does nothing unless this node is the active controller."""
        if self.is_active:
            self._membership.on_broker_lost(broker_id)

    async def allocate_producer_ids_for(
        self, broker_id: int, broker_epoch: int
    ) -> producer_ids.ProducerIdBlock:
        """For any registered broker: a block of ids that nobody else will ever get."""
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
        """`partitions`: (topic, number); None: all that need it."""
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

    # -- parts

    async def run(self, operation: Operation[R], timeout_ms: int = TIMEOUT_MS) -> R:
        """See `OperationQueue.run`."""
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
        """With what changed configs mean for partitions at once, in the same entry."""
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

    def _watch_balance(self) -> None:
        """Looks at the balance of leaders after the interval, if there is anything to look at."""
        if self._settings.is_alone or not self._settings.balances_leaders or not self.is_active:
            return
        if self._balance_due_ms is None and needs_balance(self.image):
            self._balance_due_ms = self._balance_timer.monotonic_ms() + self._settings.balance_interval_ms
            self._balance_timer.announce(self._balance_due_ms)

    def _on_balance_due(self, now_ms: int) -> int | None:
        self._balancing = asyncio.get_running_loop().create_task(self._balance())
        return None

    async def _balance(self) -> None:
        """A few partitions per entry, so that other changes find their way between them."""
        try:
            while await self.run(
                lambda image: balance_leaders(
                    image, self._settings.imbalance_percentage, self.rules_of(image)
                )
            ):
                pass
        except ControllerError:
            return
        except Exception:  # the boundary of this task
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
