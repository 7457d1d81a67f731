"""One opened partition: its pure replica, its log, and who waits for it. A value that shells share; it decides nothing.

A partition that is closed (deleted, moved away from this node) stays so: whoever held it looks its name up again.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from odradek.common.slices import Steps
from odradek.node.metadata.image import PartitionImage
from odradek.node.partition.replica import Replica
from odradek.node.partition.sequence_gaps import SequenceGaps
from odradek.node.partition.waiters import OffsetWaiters
from odradek.node.runtime.metrics import TopicTraffic
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.log.partition_log import PartitionLog
from odradek.storage.log.purge_point import PurgePoint


class OffsetWaiter(Protocol):
    def on_passed(self, partition: LocalPartition) -> None: ...
    def on_failed(self, partition: LocalPartition, error: ErrorCode) -> None: ...


class LocalPartition:
    """See the module. `appended_bytes` and `visible_bytes` only grow."""

    __slots__ = (
        "appended_bytes",
        "durable_waiters",
        "image",
        "index",
        "is_closed",
        "is_lag_watched",
        "log",
        "long_append",
        "on_durable",
        "produce_waiters",
        "replica",
        "sent",
        "sequence_gaps",
        "start_waiters",
        "topic",
        "topic_id",
        "traffic",
        "visible_bytes",
    )

    def __init__(
        self,
        topic: str,
        topic_id: bytes,
        index: int,
        log: PartitionLog,
        replica: Replica,
        gaps: SequenceGaps,
    ) -> None:
        self.topic = topic
        self.topic_id = topic_id
        self.index = index
        self.log = log
        self.replica = replica
        self.sequence_gaps = gaps
        self.traffic = TopicTraffic()
        """The counters of its topic."""
        self.is_closed = False
        self.image: PartitionImage | None = None
        """What the replica was last told of the metadata."""
        self.long_append: Steps[None] | None = None
        """An append that has paused. Other batches for this partition follow it."""
        self.appended_bytes = 0
        self.visible_bytes = 0
        """Of what was appended since it was opened, at least what the high watermark has passed. What a fetch that
        waits for many bytes counts by."""
        self.produce_waiters: OffsetWaiters[OffsetWaiter] = OffsetWaiters()
        """Wait for the high watermark (acks=all)."""
        self.durable_waiters: OffsetWaiters[OffsetWaiter] = OffsetWaiters()
        """Wait for this node's disk (acks=0 and 1)."""
        self.start_waiters: OffsetWaiters[OffsetWaiter] = OffsetWaiters()
        """Wait until no live replica has anything below an offset."""
        self.sent: dict[int, tuple[int, int]] = {}
        """For each follower: from which offset it was last sent records, and how often in a row."""
        self.is_lag_watched = False
        """Whether somebody looks after followers that fall behind."""
        self.on_durable: Callable[[LocalPartition], None] | None = None
        """Hears when more of the log is durable, while it follows another replica."""

    def __repr__(self) -> str:
        return f"{self.topic}-{self.index}"

    @property
    def last_stable_offset(self) -> int:
        return self.log.offsets.last_stable

    def purge_point_for(self, follower_id: int, fetch_offset: int) -> PurgePoint | None:
        """The leader's purge point, if tombstones or markers may be missing from a follower's fetch offset on.

        It may have the follower start over, so one that can be elected or join the ISR gets none: only committed
        records are purged, and it has those. A new leader's high watermark may still be too low to tell. Nor does
        one that has records which this log has lost.
        """
        point, replica, partition_image = self.log.purge_point, self.replica, self.image
        if fetch_offset >= point.offset or 0 <= self.log.damaged_offset < fetch_offset:
            return None
        if fetch_offset >= replica.high_watermark:
            is_electable = partition_image is not None and follower_id in (
                *partition_image.isr,
                *partition_image.eligible_leader_replicas,
            )
            if is_electable or fetch_offset >= replica.epoch_start_offset:
                return None
        return point.sent_by(replica.node_id)

    def end_of_epoch(self, epoch: int) -> tuple[int, int]:
        """(epoch, end offset) of the largest leader epoch that is not above `epoch`; (-1, -1) when unknown.

        A leader's epoch has begun, even if nothing was appended in it yet: what is in between ends where it began.
        """
        replica = self.replica
        if replica.is_leader and epoch <= replica.leader_epoch:
            if epoch == replica.leader_epoch:
                return epoch, self.log.log_end_offset
            latest = self.log.latest_epoch
            if epoch > latest:
                return (latest if latest >= 0 else epoch), replica.epoch_start_offset
        return self.log.end_offset_for_epoch(epoch)
