"""Lists the broker settings that applications notice when they move to a cluster with other values.

A snapshot has their values, and `odradek migrate` reads them from Kafka. Only a name in this list ever leaves a node
that way, and none is a secret."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from odradek.node.config.definitions import synonyms_of
from odradek.proto.kafka.config_types import ConfigValue, format_value
from odradek.storage.log_config import in_topic_unit

ALLOW_EVERYONE: Final = "allow.everyone.if.no.acl.found"

_OF_FUTURE_TOPICS: Final = (
    "auto.create.topics.enable",
    "compression.type",
    "default.replication.factor",
    "delete.topic.enable",
    "log.cleaner.delete.retention.ms",
    "log.cleaner.enable",
    "log.cleaner.max.compaction.lag.ms",
    "log.cleaner.min.cleanable.ratio",
    "log.cleaner.min.compaction.lag.ms",
    "log.cleanup.policy",
    "log.message.timestamp.after.max.ms",
    "log.message.timestamp.before.max.ms",
    "log.message.timestamp.type",
    "log.retention.bytes",
    "log.retention.ms",
    "log.roll.ms",
    "log.segment.bytes",
    "max.decompressed.message.bytes",
    "message.max.bytes",
    "min.insync.replicas",
    "num.partitions",
    "unclean.leader.election.enable",
)
_OF_PRODUCERS: Final = (
    "producer.id.expiration.ms",
    "transaction.max.timeout.ms",
    "transactional.id.expiration.ms",
)
_OF_GROUPS: Final = (
    "group.consumer.max.session.timeout.ms",
    "group.consumer.max.size",
    "group.consumer.migration.policy",
    "group.consumer.min.session.timeout.ms",
    "group.consumer.session.timeout.ms",
    "group.max.session.timeout.ms",
    "group.max.size",
    "group.min.session.timeout.ms",
    "group.streams.max.session.timeout.ms",
    "group.streams.max.size",
    "group.streams.max.standby.replicas",
    "group.streams.min.session.timeout.ms",
    "group.streams.num.standby.replicas",
    "group.streams.session.timeout.ms",
    "offset.metadata.max.bytes",
    "offsets.retention.minutes",
)
_OF_QUEUES: Final = (
    "errors.deadletterqueue.auto.create.topics.enable",
    "errors.deadletterqueue.topic.name.prefix",
    "group.share.delivery.count.limit",
    "group.share.max.delivery.count.limit",
    "group.share.max.partition.max.record.locks",
    "group.share.max.record.lock.duration.ms",
    "group.share.max.session.timeout.ms",
    "group.share.max.share.sessions",
    "group.share.max.size",
    "group.share.min.delivery.count.limit",
    "group.share.min.partition.max.record.locks",
    "group.share.min.record.lock.duration.ms",
    "group.share.min.session.timeout.ms",
    "group.share.partition.max.record.locks",
    "group.share.record.lock.duration.ms",
    "group.share.session.timeout.ms",
    "odradek.amqp.consumer.timeout.ms",
    "odradek.amqp.default.queue.type",
    "odradek.amqp.hold.tasks",
    "odradek.amqp.max.bindings",
    "odradek.amqp.max.queues",
)
_OF_CONNECTIONS: Final = (
    "connections.max.idle.ms",
    "connections.max.reauth.ms",
    "fetch.max.bytes",
    "max.connection.creation.rate",
    "max.connections",
    "max.connections.per.ip",
    "max.connections.per.ip.overrides",
    "socket.request.max.bytes",
)
_OF_ACCESS: Final = (
    ALLOW_EVERYONE,
    "delegation.token.expiry.time.ms",
    "delegation.token.max.lifetime.ms",
    "ssl.principal.mapping.rules",
)
NOTICED: Final = (*_OF_FUTURE_TOPICS, *_OF_PRODUCERS, *_OF_GROUPS, *_OF_QUEUES, *_OF_CONNECTIONS, *_OF_ACCESS)


def noticed_values(value_of: Callable[[str], ConfigValue]) -> dict[str, str]:
    """Return a broker's values. One that it has in hours or minutes goes under the synonym in milliseconds."""
    values = {}
    for name in NOTICED:
        for synonym in synonyms_of(name):
            value = value_of(synonym)
            text = format_value(value if synonym == name else in_topic_unit(synonym, value))
            if text is not None:
                values[name] = text
                break
    return values
