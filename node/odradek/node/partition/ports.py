"""The callbacks and shared objects that partitions and replication get from the rest of the node."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass

from odradek.node.metadata.image import MetadataImage
from odradek.node.net.peer import Peers
from odradek.node.runtime.deadline_timer import NewTimer
from odradek.node.runtime.memory_limit import MemoryLimit
from odradek.proto.kafka.messages.controller import AlterPartitionRequest, AlterPartitionResponse
from odradek.storage.log_config import LogConfig

AlterPartition = Callable[[AlterPartitionRequest], Awaitable[AlterPartitionResponse]]
"""Sends AlterPartition to the active controller. Raises ConnectionError, TimeoutError."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicationPorts:
    """What replication needs from the node: metadata, settings, clocks, and connections to other nodes."""

    image: Callable[[], MetadataImage]
    log_config: Callable[[str], LogConfig]
    throttle_rates: Callable[[], tuple[int, int, int]]
    """Returns the replication throttle rates in bytes per second, as leader, as follower, and of reassignments."""
    clock: Callable[[], int]
    """Wall-clock ms."""
    monotonic: Callable[[], int]
    """The event loop's time in ms."""
    call_soon: Callable[[Callable[[], object]], object]
    new_timer: NewTimer
    is_lease_held: Callable[[], bool]
    """Whether this broker can be sure that the controller has not fenced it."""
    broker_epoch: Callable[[], int]
    peers: Peers
    memory: MemoryLimit
    alter_partition: AlterPartition
    on_leader_unreachable: Callable[[int], None]
    """Called with a leader's id after each fetch that could not reach it."""
    directory_ids: Callable[[], Mapping[str, bytes]]
    """The ids of the online log directories, by path."""
    report_directory: Callable[..., None]
    """Tells the controller a replica's log directory: `(topic id, partition, directory id, is_damaged=False)`. With
    `is_damaged`, the controller treats the replica as lost only if another one is electable."""
    host_of: Callable[[int], int] = int
    """Maps a broker to its host, which it may share with other processes. By default each has its own."""
