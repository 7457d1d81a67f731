"""Chooses the configs of a declared queue's topic and group. Pure."""

from __future__ import annotations

from typing import Final

from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.metadata.topic_names import AMQP_SEGMENT_BYTES
from odradek.node.queues.options import options_of, queue_options
from odradek.node.queues.state.settings import max_deliveries_of
from odradek.proto.queue_configs import ISOLATION_LEVEL, MAX_DELIVERIES, QUEUE_MARK

BODY_BYTES_MAX: Final = 16 * 1024 * 1024
TOPIC_CONFIGS: Final = {
    "cleanup.policy": "delete",
    "file.delete.delay.ms": 1000,
    "max.message.bytes": BODY_BYTES_MAX + 1024 * 1024,
    "odradek.queue.enable": "true",
    "odradek.queue.max.delay.ms": 366 * 86_400_000,
    "retention.bytes": -1,
    "retention.ms": -1,  # `upkeep` deletes what is finished
    "segment.bytes": AMQP_SEGMENT_BYTES,
}
_GROUP_CONFIGS: Final = QUEUE_MARK | {
    "share.auto.offset.reset": "earliest",
    ISOLATION_LEVEL: "read_committed",
}


def group_configs(queue: DeclaredQueueRecord) -> dict[str, str]:
    """Return the configs for the declared arguments. `state/settings` applies a policy, and the attributes of SQS."""
    configs = dict(_GROUP_CONFIGS)
    if not options_of(queue).kind.has_fixed_limits:
        configs["odradek.share.max.open.records"] = "100000"
    if max_deliveries := max_deliveries_of(queue_options(queue.arguments)):
        configs[MAX_DELIVERIES] = str(max_deliveries)
    return configs
