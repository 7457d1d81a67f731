"""Chooses the replicas of topics, queues and the schema registry's topic where no setting names a number. Pure.

They get one replica on each host, and at most three. Brokers that are down count, and get their replica when they
return. Cordoned brokers do not count. The processes of one host count once, because they share its disks.

In a cluster that began before release 0.6.0, a plain topic gets the controller's `default.replication.factor` instead,
which is 1 unless it is set. An upgrade must not triple the disk use of the topics that its programs create.
"""

from __future__ import annotations

import logging
from typing import Final

from odradek.common.slices import Steps
from odradek.node.config import NodeConfig
from odradek.node.controller.partitions.elections import RulesOf, TopicRules
from odradek.node.controller.partitions.reassignment import NewReassignment, alter_reassignments
from odradek.node.controller.topics.topics import TopicDefaults
from odradek.node.metadata.image import (
    CLUSTER_NOTES,
    BrokerImage,
    MetadataImage,
    PartitionImage,
    ResourceType,
)
from odradek.node.metadata.records import ConfigRecord, ControllerResult, Record
from odradek.proto.schemas import SCHEMAS_TOPIC

_REPLICAS_MAX: Final = 3
_FACTOR: Final = "default.replication.factor"
_MIN_IN_SYNC: Final = "min.insync.replicas"
_PLAIN_TOPICS: Final = "plain.topics"
"""The note of a cluster whose plain topics are replicated like its queues (data format 23)."""

log = logging.getLogger(__name__)


def safe_replica_count(image: MetadataImage) -> int:
    """Return the number of hosts that take new replicas, but at least one and at most three."""
    hosts = {broker.host_id for broker in _uncordoned(image)}
    return max(1, min(len(hosts), _REPLICAS_MAX))


def note_of_new_cluster() -> ConfigRecord:
    """Return the record with which a cluster begins, so that one rule applies to all its topics."""
    return ConfigRecord.of(*CLUSTER_NOTES, {_PLAIN_TOPICS: "like queues"})


def has_one_rule(image: MetadataImage) -> bool:
    """Whether plain topics are replicated like queues."""
    return _PLAIN_TOPICS in image.config(*CLUSTER_NOTES)


def topic_defaults(image: MetadataImage, config: NodeConfig) -> TopicDefaults:
    """Return what a new topic gets where its creator names nothing. `config` is the controller's."""
    of_queues = _replication(image, config)
    of_plain = of_queues if has_one_rule(image) else config.default_replication_factor
    return TopicDefaults(config.num_partitions, of_plain, of_queues)


def _replication(image: MetadataImage, config: NodeConfig) -> int:
    """Apply the rule. A number in the file of any broker counts too, whichever node is the controller."""
    if config.is_set(_FACTOR):
        return config.default_replication_factor
    of_brokers = max((broker.default_replication_factor for broker in image.brokers.values()), default=0)
    return of_brokers if of_brokers > 0 else safe_replica_count(image)


def with_minimum_of_brokers(image: MetadataImage, rules: TopicRules) -> TopicRules:
    """Return the controller's `rules` of a topic, without the default minimum if a broker has one of its own.

    The controller does not know that number. If it demanded more, eligible leader replicas would stop the writes."""
    if rules.min_insync_replicas == 0 and _has_broker_with_minimum(image):
        return rules._replace(min_insync_replicas=1)
    return rules


def _has_broker_with_minimum(image: MetadataImage) -> bool:
    return any(
        broker.sets_min_insync_replicas or _MIN_IN_SYNC in image.config(ResourceType.BROKER, str(broker_id))
        for broker_id, broker in image.brokers.items()
    )


def do_schemas_lag(image: MetadataImage) -> bool:
    """Whether the number of hosts differs from that for which the schema registry's topic was last replicated."""
    return image.has_schemas and safe_replica_count(image) != _noted_count(image)


def replicate_schemas(image: MetadataImage, rules_of: RulesOf) -> Steps[ControllerResult[None]]:
    """Add replicas to the schema registry's topic if the cluster has grown.

    It changes nothing while the partition is offline or moves, or while the new brokers are down."""
    partition = image.partition(SCHEMAS_TOPIC, 0)
    if partition is None or not do_schemas_lag(image):
        return ControllerResult([], None)
    wanted = safe_replica_count(image)
    if wanted < _noted_count(image):
        return ControllerResult([_note(wanted)], None)
    if partition.is_reassigning or partition.leader < 0:
        return ControllerResult([], None)
    replicas = _spread(image, partition, wanted)
    reached = min(len(replicas), wanted)
    if reached <= _noted_count(image):
        return ControllerResult([], None)
    records: list[Record] = []
    if not set(replicas) <= set(partition.replicas):
        moved = yield from alter_reassignments(image, [NewReassignment(SCHEMAS_TOPIC, 0, replicas)], rules_of)
        assert not moved.response[0].error, moved.response
        records += moved.records
        log.info("the cluster has grown, so the topic %s gets the replicas %s", SCHEMAS_TOPIC, replicas)
    return ControllerResult([*records, _note(reached)], None)


def _spread(image: MetadataImage, partition: PartitionImage, wanted: int) -> list[int]:
    """Return one of the partition's replicas for each host, and active brokers of other hosts up to `wanted`."""
    by_host: dict[int, BrokerImage] = {}
    for broker_id in partition.replicas:
        if broker := image.brokers.get(broker_id):
            by_host.setdefault(broker.host_id, broker)
    while len(by_host) < wanted:
        racks = {broker.rack for broker in by_host.values()}
        free = [broker for broker in _uncordoned(image) if broker.is_active and broker.host_id not in by_host]
        if not free:
            break
        chosen = min(free, key=lambda broker: (broker.rack in racks, broker.broker_id))
        by_host[chosen.host_id] = chosen
    return [broker.broker_id for broker in by_host.values()]


def _uncordoned(image: MetadataImage) -> list[BrokerImage]:
    return [broker for broker in image.brokers.values() if not image.is_cordoned(broker.broker_id)]


def _noted_count(image: MetadataImage) -> int:
    """Return for how many hosts the schemas were last replicated. An operator may lower their replicas afterwards."""
    return int(image.config(*CLUSTER_NOTES).get(SCHEMAS_TOPIC, "1"))


def _note(count: int) -> ConfigRecord:
    return ConfigRecord.of(*CLUSTER_NOTES, {SCHEMAS_TOPIC: str(count)})
