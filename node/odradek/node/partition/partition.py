"""A partition that is open on this broker: its replica state, its log and the requests that wait for it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from odradek.common.slices import Steps
from odradek.node.metadata.image import PartitionImage
from odradek.node.partition.damaged_replica import must_leave_isr
from odradek.node.partition.replica import Replica
from odradek.node.partition.sequence_gaps import SequenceGaps
from odradek.node.partition.waiters import OffsetWaiters
from odradek.node.runtime.metrics import TopicTraffic
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.log.purge_point import PurgePoint
from odradek.storage.partition.partition_log import PartitionLog


class OffsetWaiter(Protocol):
    """A request that waits until a partition has passed an offset, such as a Produce with acks=all."""

    def on_passed(self, partition: LocalPartition) -> None: ...
    def on_failed(self, partition: LocalPartition, error: ErrorCode) -> None: ...


class LocalPartition:
    """The state of one open partition, which Produce, Fetch and replication share.

    A partition that was closed (deleted, or reassigned) stays closed: its holders must look it up again."""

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
        "unwanted_end",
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
        self.is_closed = False
        self.image: PartitionImage | None = None
        """The partition's metadata that was last applied to the replica."""
        self.long_append: Steps[None] | None = None
        """The unfinished append of a large batch, which yields to the event loop. Other batches wait for it."""
        self.appended_bytes = 0
        self.visible_bytes = 0
        """An upper bound of the bytes ever committed. A parked Fetch compares its growth with `min_bytes`."""
        self.produce_waiters: OffsetWaiters[OffsetWaiter] = OffsetWaiters()
        """The writes that wait for the high watermark (acks=all)."""
        self.durable_waiters: OffsetWaiters[OffsetWaiter] = OffsetWaiters()
        """The writes that wait for this broker's disk (acks=0 and 1)."""
        self.start_waiters: OffsetWaiters[OffsetWaiter] = OffsetWaiters()
        """The DeleteRecords requests that wait until no live replica has records below an offset."""
        self.sent: dict[int, tuple[int, int]] = {}
        """For each follower: the first offset of the records last sent to it, and how often in a row they were sent."""
        self.is_lag_watched = False
        """Whether `IsrTracker` has scheduled a check for lagging followers."""
        self.unwanted_end = 0
        """On the leader of a tiered partition: some replica's disk has no room for the records below it."""
        self.on_durable: Callable[[LocalPartition], None] | None = None
        """On a follower: called when more of the log is on disk."""

    def __repr__(self) -> str:
        return f"{self.topic}-{self.index}"

    @property
    def last_stable_offset(self) -> int:
        return self.log.offsets.last_stable

    @property
    def awaits_repair(self) -> bool:
        """Whether the log is damaged, and another replica has its records. That one is about to lead."""
        image = self.image
        return image is not None and must_leave_isr(image, self.replica.node_id, self.log.damaged_offset)

    def purge_point_for(self, follower_id: int, fetch_offset: int) -> PurgePoint | None:
        """Return up to where compaction has removed tombstones and markers, if a follower may lack them; else None.

        The follower then copies the whole log again. So None is also returned for one that is electable or may join the
        ISR: it has all committed records, even if a new leader's high watermark is still too low to show that, and only
        those are removed. The same goes for a follower that has records which this log has lost."""
        point = self.log.purge_point
        replica = self.replica
        partition_image = self.image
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

    def may_diverge_before_start(self, follower_id: int, fetch_offset: int, last_epoch: int) -> bool:
        """Whether a follower's log ends where this tiered log begins, and may have other records before that.

        No epoch before the start is known here. An electable follower has all committed records, so it agrees."""
        log = self.log
        if not log.config.remote_storage_enable or not 0 < fetch_offset == log.offsets.log_start:
            return False
        image = self.image
        if image is not None and follower_id in (*image.isr, *image.eligible_leader_replicas):
            return False
        return last_epoch != log.epoch_at(fetch_offset) and not self.replica.is_maximal_member(follower_id)

    def end_of_epoch(self, epoch: int) -> tuple[int, int]:
        """(epoch, end offset) of the largest leader epoch that is not above `epoch`; (-1, -1) when unknown.

        The leader's current epoch counts even if it has no records yet: earlier epochs end where it began."""
        replica = self.replica
        if replica.is_leader and epoch <= replica.leader_epoch:
            if epoch == replica.leader_epoch:
                return epoch, self.log.log_end_offset
            latest = self.log.latest_epoch
            if epoch > latest:
                return (latest if latest >= 0 else epoch), replica.epoch_start_offset
        return self.log.end_offset_for_epoch(epoch)

    def end_of_epoch_for_consumer(self, epoch: int) -> tuple[int, int]:
        """Like `end_of_epoch`, but every epoch before a restored topic was opened ends with the restored records.

        A consumer's epoch may be the source's. The elections while the topic was filled say nothing about that one."""
        opening_epoch = 0 if self.image is None else self.image.opening_epoch
        if not 0 <= epoch < opening_epoch:
            return self.end_of_epoch(epoch)
        if self.log.latest_epoch < opening_epoch:
            return epoch, self.log.log_end_offset
        return epoch, self.log.end_offset_for_epoch(opening_epoch - 1).end_offset
