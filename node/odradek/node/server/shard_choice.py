"""Chooses a node's number of coordinator shards, which is also the number of partitions of `__consumer_offsets`.

`odradek.coordinator.shards` is binding. Without it a node takes the number that its cluster has. Only a new cluster
gets that of Kafka's `offsets.topic.num.partitions`, which, as in Kafka, has no effect later.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress

from odradek.node.config import ConfigError
from odradek.node.config.bootstrap import other_controllers
from odradek.node.config.node_config import OFFSETS_PARTITIONS, SHARDS, SHARDS_DEFAULT
from odradek.node.coordinator.shard_count import other_count
from odradek.node.node import Node
from odradek.proto.kafka.codec import DecodeError
from odradek.raft.ports import Address

log = logging.getLogger(__name__)


async def choose_shards(node: Node) -> None:
    """Set the number on a controller, after its Raft log is recovered and before the groups are opened."""
    if node.config.is_set(SHARDS):
        return
    count = node.quorum.stored_shard_count() or await _of_other_voters(node)
    if not count and not node.quorum.history.is_blank():
        count = SHARDS_DEFAULT  # the log is of a release that did not store the number
    node.use_shards(count or node.config.coordinator_shards)


def settle_shards(node: Node, of_controller: int) -> int:
    """Take the number that the controller gives at the registration, if this node may. Returns that of this node."""
    if not node.config.is_controller and not node.config.is_set(SHARDS):
        node.use_shards(of_controller or SHARDS_DEFAULT)
    return node.coordinators.shard_count


async def confirm_shards(node: Node) -> None:
    """Raise ConfigError if a controller that has just joined has chosen wrongly, because no other voter ran then.
    A broker is checked when it registers. Warn if Kafka's setting is not in effect."""
    config, ours = node.config, node.coordinators.shard_count
    is_unchecked = not (config.is_broker or config.is_set(SHARDS) or node.quorum.stored_shard_count())
    if is_unchecked and (theirs := await _of_other_voters(node)) not in (0, ours):
        raise ConfigError(other_count(ours, theirs))
    if config.is_set(OFFSETS_PARTITIONS) and config.value(OFFSETS_PARTITIONS) != ours:
        log.warning(
            "%s=%s is not in effect: __consumer_offsets has %d partitions, one for each coordinator shard. Their"
            " number is set at the controllers, when a cluster first starts",
            OFFSETS_PARTITIONS,
            config.value(OFFSETS_PARTITIONS),
            ours,
        )


async def _of_other_voters(node: Node) -> int:
    """Ask each other voter once. Returns 0 if none that has a log answers."""
    config, counts = node.config, []

    async def ask(address: Address) -> None:
        with suppress(OSError, DecodeError):
            if (answer := await node.quorum.connections.find_quorum(address)).has_log:
                counts.append(answer.coordinator_shards or SHARDS_DEFAULT)

    voters = [(one.host, one.port) for one in config.quorum_voters if one.node_id != config.node_id]
    await asyncio.gather(*map(ask, voters or other_controllers(config)))
    return max(counts, key=counts.count, default=0)
