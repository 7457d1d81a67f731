"""Decides whether a broker's slow log directories count as unwritable, so that its replicas there leave the ISR.

Slow writes are better than refused ones. So that happens for one host at a time, and only while each replicated
partition of that broker has `min.insync.replicas` without it, and at least two of three. Otherwise its replicas stay,
or join again.

The cost is that the removed replicas fall behind, and must catch up if another replica fails.
"""

from __future__ import annotations

from dataclasses import replace

from odradek.common.slices import Steps
from odradek.node.controller.brokers.brokers import BrokerHeartbeat
from odradek.node.controller.brokers.sessions import BrokerSessions
from odradek.node.controller.partitions.elections import RulesOf
from odradek.node.metadata.image import PARTITIONS_PER_STEP, MetadataImage


def others_sync_ms(image: MetadataImage, sessions: BrokerSessions, broker_id: int) -> int:
    """Return how long a sync usually takes on the other hosts, by their last heartbeats. 0 if none has said."""
    host_id = image.host_of(broker_id)
    times_ms = []
    for other in image.brokers.values():
        session = sessions.get(other.broker_id)
        if other.host_id != host_id and session is not None and session.sync_ms:
            times_ms.append(session.sync_ms)
    return sorted(times_ms)[len(times_ms) // 2] if times_ms else 0


def is_dispensable(image: MetadataImage, broker_id: int, rules_of: RulesOf) -> Steps[bool]:
    """Whether the partitions that the broker shares with others have enough replicas in sync without its host."""
    host_id = image.host_of(broker_id)
    own = {one.broker_id for one in image.brokers.values() if one.host_id == host_id}
    for topic in image.topics_by_id.values():
        min_isr = rules_of(topic.name).min_insync_replicas
        for number, partition in enumerate(topic.partitions):
            if number % PARTITIONS_PER_STEP == 0:
                yield
            is_shared = broker_id in partition.replicas and len(partition.replicas) > 1
            needed = max(min_isr, min(2, len(partition.replicas) - 1))
            if is_shared and len(set(partition.isr) - own) < needed:
                return False
    return True


def with_slow_as_unwritable(image: MetadataImage, heartbeat: BrokerHeartbeat) -> BrokerHeartbeat:
    """Count a dispensable broker's slow directories as unwritable, unless another host has unwritable ones."""
    if not heartbeat.slow_directories:
        return heartbeat
    host_id = image.host_of(heartbeat.broker_id)
    if any(other.unwritable and other.host_id != host_id for other in image.live_brokers):
        return heartbeat
    both = {*heartbeat.unwritable_directories, *heartbeat.slow_directories}
    return replace(heartbeat, unwritable_directories=sorted(both))
