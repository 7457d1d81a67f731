"""What the partitions of a node take from the layers above them."""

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
"""Asks the active controller. Raises ConnectionError, TimeoutError."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicationPorts:
    image: Callable[[], MetadataImage]
    log_config: Callable[[str], LogConfig]
    """The current settings of a topic."""
    throttle_rates: Callable[[], tuple[int, int]]
    """Of replication, in bytes a second, as leader and as follower."""
    clock: Callable[[], int]
    """Wall-clock ms."""
    monotonic: Callable[[], int]
    """The ms of the event loop."""
    call_soon: Callable[[Callable[[], None]], object]
    new_timer: NewTimer
    is_lease_held: Callable[[], bool]
    """Whether this node can be sure that the cluster still takes it for alive."""
    broker_epoch: Callable[[], int]
    peers: Peers
    memory: MemoryLimit
    alter_partition: AlterPartition
    on_leader_unreachable: Callable[[int], None]
    """Hears of a leader that could not be reached, each time it was tried."""
    directory_ids: Callable[[], Mapping[str, bytes]]
    """Of the log directories that can be used, by path."""
    report_directory: Callable[..., None]
    """`(topic id, partition, directory id, is_damaged=False)`: tells the controller where a replica is.

    A damaged replica counts as lost if there is another one to count on."""
