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
from odradek.proto.kafka.messages.between_nodes import FindQuorumResponse
from odradek.raft.ports import Address

log = logging.getLogger(__name__)


async def choose_shards(node: Node) -> None:
    """Set the number on a controller, after its Raft log is recovered and before the groups are opened. Raises
    ConfigError if the founders of a new cluster disagree."""
    if node.config.is_set(SHARDS):
        return
    stored, is_blank = node.quorum.stored_shard_count(), node.quorum.history.is_blank()
    answers = [] if stored else await _ask_other_voters(node)
    with_log = [one for one in answers if one.has_log]
    # An emptied voter that guessed may have a log by now, from the voter that knows the number.
    told = [one for one in with_log if not one.guesses_shards] or with_log
    running = [one.coordinator_shards for one in told]
    own = node.config.coordinator_shards if is_blank else SHARDS_DEFAULT  # earlier releases did not store it
    _use_shards(node, stored or max(running, key=running.count, default=own))
    # Each founder answers before it asks, so of any two at least one sees the number of the other.
    for one in answers if is_blank and not running else ():
        if one.coordinator_shards != own:
            raise ConfigError(
                f"the controllers of this new cluster disagree: this node would give it {own} coordinator shards,"
                f" and node {one.node_id} would give it {one.coordinator_shards}. Start all with the same"
                f" {OFFSETS_PARTITIONS}"
            )


def settle_shards(node: Node, of_controller: int) -> int:
    """Take the number that the controller gives at the registration, if this node may. Returns that of this node."""
    if not node.config.is_controller and not node.config.is_set(SHARDS):
        _use_shards(node, of_controller)
    return node.coordinators.shard_count


def _use_shards(node: Node, count: int) -> None:
    """Take the cluster's number of coordinator shards, before this node opens or serves any."""
    if count != node.coordinators.shard_count:
        node.coordinators.resize(count)
        if node.remote_quorum is not None:
            node.remote_quorum.resize(count)


async def confirm_shards(node: Node) -> None:
    """Raise ConfigError if a controller that has just joined has a wrong number: by its setting, or because no other
    voter ran when it chose. A broker is checked when it registers. Warn if Kafka's setting is not in effect."""
    config, ours = node.config, node.coordinators.shard_count
    stored = 0 if config.is_broker else node.quorum.stored_shard_count()
    # Founders that were killed before they stored their number take the default. So any other is checked every time.
    if not config.is_broker and stored != SHARDS_DEFAULT:
        # A stored number does not yield to that of an emptied voter, which may have just got its log from this node.
        answers = [one for one in await _ask_other_voters(node) if not (stored and one.guesses_shards)]
        theirs = [one.coordinator_shards for one in answers if one.has_log]
        if theirs and ours not in theirs and stored:
            raise ConfigError(
                f"this controller has stored {ours} coordinator shards, but the others run with {theirs[0]}."
                " If the others have lost their disks, keep this one, and start them again with empty disks and"
                f" {SHARDS}={ours}. Otherwise start this one with an empty metadata folder"
            )
        if not stored and (wrong := set(theirs) - {ours}):
            raise ConfigError(other_count(ours, min(wrong)))
    if config.is_set(OFFSETS_PARTITIONS) and config.value(OFFSETS_PARTITIONS) != ours:
        log.warning(
            "%s=%s is not in effect: __consumer_offsets has %d partitions, one for each coordinator shard. Their"
            " number is set at the controllers, when a cluster first starts",
            OFFSETS_PARTITIONS,
            config.value(OFFSETS_PARTITIONS),
            ours,
        )


async def _ask_other_voters(node: Node) -> list[FindQuorumResponse]:
    """Ask each other voter once, and return the answers that come."""
    config, answers = node.config, []

    async def ask(address: Address) -> None:
        with suppress(OSError, DecodeError):
            answers.append(await node.quorum.connections.find_quorum(address))

    voters = [(one.host, one.port) for one in config.quorum_voters if one.node_id != config.node_id]
    await asyncio.gather(*map(ask, voters or other_controllers(config)))
    return answers
