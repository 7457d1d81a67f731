"""The Python client of Odradek: producer, consumer and admin over gRPC, for asyncio.

Start with `producer`, `consumer` or `admin`. `sync` has the same clients for code without asyncio, and `tracing`
their spans for OpenTelemetry. `connecting` finds the cluster of a client without an address, `connection` reaches its
nodes, and `json_types` writes and reads typed messages.

The files beside this one have the public values and errors. Programs import all of them from this package.

Names are imported at first use, so that importing an error does not load gRPC. Guide: docs/use/python.md.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from odradek.client.admin import Admin
    from odradek.client.aws_descriptions import (
        PeekedSqsMessage,
        SnsSubscription,
        SnsTopic,
        SqsAttribute,
        SqsMoveTask,
        SqsQueue,
    )
    from odradek.client.connecting.errors import SettingsError
    from odradek.client.consumer.consumer import Consumer, ConsumerSettings
    from odradek.client.consumer.queue_consumer import JoinedQueue, QueueConsumer, QueueConsumerSettings
    from odradek.client.definitions import DefinitionItem, DefinitionsReport
    from odradek.client.descriptions import (
        AccessKey,
        Acl,
        Cluster,
        ClusterNode,
        Config,
        ConfigChange,
        ConfigResource,
        CoordinatorShard,
        DelegationToken,
        Feature,
        FeatureUpgrade,
        Group,
        GroupMember,
        GroupOffset,
        GroupRebalance,
        GroupTask,
        Listener,
        LogDir,
        LogDirPartition,
        NodeCondition,
        NodeDisconnection,
        NodeStatus,
        Partition,
        PartitionOutcome,
        Quorum,
        QuorumProbe,
        QuorumVoter,
        Quota,
        QuotaEntity,
        Reassignment,
        RebalanceMove,
        Subtopology,
        Topic,
        Transaction,
        UnreachablePeer,
        User,
    )
    from odradek.client.errors import (
        AccessDeniedError,
        AuthenticationError,
        CallTimeoutError,
        ClosedError,
        CommitFailedError,
        CommitUnknownError,
        DeliveryTimeoutError,
        DeserializationError,
        FencedError,
        GroupNotEmptyError,
        InvalidRecordError,
        InvalidRequestError,
        NodeUnavailableError,
        NotControllerError,
        NotEnoughReplicasError,
        OdradekError,
        OffsetOutOfRangeError,
        QueueFullError,
        RecordTooLargeError,
        SendFailedError,
        SequenceError,
        TopicExistsError,
        TransactionAbortedError,
        UnknownGroupError,
        UnknownTopicError,
    )
    from odradek.client.lag import GroupLag, Lag, PartitionLag, TopicLag
    from odradek.client.policies import AmqpPolicy
    from odradek.client.producer.producer import Producer, ProducerSettings
    from odradek.client.queue_descriptions import (
        AmqpBinding,
        AmqpExchange,
        AmqpQueue,
        BoundQueue,
        CreatedQueue,
        PeekedMessage,
        Queue,
        QueueCounts,
        QueuePartition,
        QueueStop,
        QueueWorker,
        RedriveOutcome,
    )
    from odradek.client.queue_options import QueueOptions
    from odradek.client.records import (
        ConsumerRecord,
        OutputRecord,
        Position,
        QueueMessage,
        RecordMetadata,
        TopicPartition,
    )
    from odradek.client.security import Security
    from odradek.client.serializers import json_as, json_deserializer, json_serializer
    from odradek.client.tiers import PartitionTiers, UnreadableRange
    from odradek.client.tracing import process_span

__all__ = [
    "AccessDeniedError", "AccessKey", "Acl", "Admin", "AmqpBinding", "AmqpExchange", "AmqpPolicy", "AmqpQueue",
    "AuthenticationError", "BoundQueue", "CallTimeoutError", "ClosedError", "Cluster", "ClusterNode",
    "CommitFailedError", "CommitUnknownError", "Config", "ConfigChange", "ConfigResource", "Consumer",
    "ConsumerRecord", "ConsumerSettings", "CoordinatorShard", "CreatedQueue", "DefinitionItem", "DefinitionsReport",
    "DelegationToken", "DeliveryTimeoutError", "DeserializationError", "Feature", "FeatureUpgrade", "FencedError",
    "Group", "GroupLag", "GroupMember", "GroupNotEmptyError", "GroupOffset", "GroupRebalance", "GroupTask",
    "InvalidRecordError", "InvalidRequestError", "JoinedQueue", "Lag", "Listener", "LogDir", "LogDirPartition",
    "NodeCondition", "NodeDisconnection", "NodeStatus", "NodeUnavailableError", "NotControllerError",
    "NotEnoughReplicasError", "OdradekError", "OffsetOutOfRangeError", "OutputRecord", "Partition", "PartitionLag",
    "PartitionOutcome", "PartitionTiers", "PeekedMessage", "PeekedSqsMessage", "Position", "Producer",
    "ProducerSettings", "Queue", "QueueConsumer", "QueueConsumerSettings", "QueueCounts", "QueueFullError",
    "QueueMessage", "QueueOptions", "QueuePartition", "QueueStop", "QueueWorker", "Quorum", "QuorumProbe",
    "QuorumVoter", "Quota", "QuotaEntity", "Reassignment", "RebalanceMove", "RecordMetadata", "RecordTooLargeError",
    "RedriveOutcome", "Security", "SendFailedError", "SequenceError", "SettingsError", "SnsSubscription", "SnsTopic",
    "SqsAttribute", "SqsMoveTask", "SqsQueue", "Subtopology", "Topic", "TopicExistsError", "TopicLag",
    "TopicPartition", "Transaction", "TransactionAbortedError", "UnknownGroupError", "UnknownTopicError",
    "UnreachablePeer", "UnreadableRange", "User", "json_as", "json_deserializer", "json_serializer", "process_span",
]  # fmt: skip

_NAMES = {
    "admin": "Admin",
    "aws_descriptions": "PeekedSqsMessage SnsSubscription SnsTopic SqsAttribute SqsMoveTask SqsQueue",
    "connecting.errors": "SettingsError",
    "consumer.consumer": "Consumer ConsumerSettings",
    "consumer.queue_consumer": "JoinedQueue QueueConsumer QueueConsumerSettings",
    "definitions": "DefinitionItem DefinitionsReport",
    "descriptions": (
        "AccessKey Acl Cluster ClusterNode CoordinatorShard"
        " DelegationToken Feature FeatureUpgrade Group GroupMember GroupOffset GroupRebalance GroupTask"
        " Listener LogDir LogDirPartition NodeCondition NodeDisconnection NodeStatus"
        " PartitionOutcome Quorum QuorumProbe QuorumVoter Quota QuotaEntity Reassignment RebalanceMove"
        " Subtopology Transaction UnreachablePeer User"
    ),
    "lag": "GroupLag Lag PartitionLag TopicLag",
    "policies": "AmqpPolicy",
    "producer.producer": "Producer ProducerSettings",
    "queue_descriptions": (
        "AmqpBinding AmqpExchange AmqpQueue BoundQueue CreatedQueue PeekedMessage Queue QueueCounts"
        " QueuePartition QueueStop QueueWorker RedriveOutcome"
    ),
    "queue_options": "QueueOptions",
    "records": "ConsumerRecord OutputRecord Position QueueMessage RecordMetadata TopicPartition",
    "security": "Security",
    "serializers": "json_as json_deserializer json_serializer",
    "tiers": "PartitionTiers UnreadableRange",
    "topic_descriptions": "Config ConfigChange ConfigResource Partition Topic",
    "tracing": "process_span",
}
_MODULES = {name: module for module, names in _NAMES.items() for name in names.split()}


def __getattr__(name: str) -> Any:
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    module = import_module(f"{__name__}.{_MODULES.get(name, 'errors')}")
    value = getattr(module, name)
    globals()[name] = value
    return value


def __dir__() -> list[str]:
    return sorted(set(globals()) | set(__all__))
