"""Holds the partitions that are open on this broker, and wakes the requests that wait for them.

A Fetch is woken once for all changes that are noted until `wake_fetches` runs. New metadata is applied to the
partitions gradually, so `find` first updates a partition that a request needs. A broker appends only while it holds its
lease (the controller cannot have fenced it yet), because one that was paused may have been replaced as leader."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Final, Protocol

from odradek.common.slices import UNPAUSED_STEPS, Steps, begin
from odradek.node.metadata.image import PartitionImage, TopicImage, assigned_directory
from odradek.node.metadata.tiers import NO_TIER, TierImage
from odradek.node.partition.acknowledgements import Acknowledgements
from odradek.node.partition.damaged_replica import must_leave_isr
from odradek.node.partition.deletions import TopicDeletions
from odradek.node.partition.partition import LocalPartition, OffsetWaiter
from odradek.node.partition.ports import ReplicationPorts
from odradek.node.partition.replica import Replica
from odradek.node.partition.sequence_gaps import SequenceGaps
from odradek.node.partition.tier_fit import continues_tier
from odradek.node.partition.waiters import (
    APPENDED,
    HW_ADVANCED,
    INVALIDATED,
    RECONFIGURED,
    START_MOVED,
    PartitionWatchers,
)
from odradek.node.runtime.metrics import Traffic
from odradek.node.runtime.serial_queue import SerialQueue
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import EndTxnMarker, iter_headers, stamp
from odradek.proto.schemas import SCHEMAS_TOPIC
from odradek.storage.manager.log_dirs import LogDirs
from odradek.storage.partition.append_result import AppendResult
from odradek.storage.partition.partition_log import PartitionLog

ACKS_ALL: Final = -1
_MARKER_BYTES: Final = 78
_UNPAUSED_WAKE_STEPS: Final = 256
_NONE: Final = ErrorCode.NONE
_NOT_LEADER: Final = AppendResult.failed(ErrorCode.NOT_LEADER_OR_FOLLOWER)


class FetchWaiter(Protocol):
    """A parked Fetch request or a fetch session that is notified when its partitions change."""

    def on_change(self, partition: LocalPartition, change: int) -> bool:
        """Receive the change flags of a watched partition, such as HW_ADVANCED. Return True to have `wake` called."""

    def wake(self) -> None:
        """Reread the partitions, because the Fetch request may be complete now."""


class Replicas:
    """The open partitions of this broker, each opened at its first use. It resembles Kafka's ReplicaManager.

    `on_behind` is called to schedule a lag check for a partition whose followers have records to fetch."""

    def __init__(
        self,
        node_id: int,
        logs: LogDirs,
        ports: ReplicationPorts,
        on_opened: Callable[[LocalPartition, TopicImage], None],
        on_behind: Callable[[LocalPartition], None],
    ) -> None:
        self.node_id = node_id
        self._logs = logs
        self._ports = ports
        self._on_opened = on_opened
        self._on_behind = on_behind
        self._partitions: dict[tuple[str, int], LocalPartition] = {}
        self.by_key: dict[tuple[str | bytes, int], LocalPartition] = {}
        """The open partitions, both by their topic's name and by its id. Pending updates and deletions need `find`."""
        self._created: set[bytes] = set()  # topics made since the node started: they have no records anywhere
        self._changed: dict[LocalPartition, int] = {}  # the change flags of this turn of the loop
        self.watchers: PartitionWatchers[LocalPartition, FetchWaiter] = PartitionWatchers()
        self.updates = SerialQueue(UNPAUSED_STEPS)
        """The metadata changes that have not reached all partitions yet."""
        self.acknowledgements = Acknowledgements(node_id, ports, self.updates)
        self.on_outdated: Callable[[LocalPartition], None] = lambda partition: None
        """Called to apply the newest metadata to a partition that a request needs before its queued update has run."""
        self.on_closed: Callable[[LocalPartition], None] = lambda partition: None
        self.on_stale_leader: Callable[[LocalPartition], None] = lambda partition: None
        """Called with an elected replica that may not lead, because it lacks records that tiered storage has."""
        self.traffic = Traffic()
        self.deletions = TopicDeletions(logs.deleted_topics, self.traffic, self.remove, UNPAUSED_STEPS)
        self._deleted = self.deletions.pending
        self.isr_expands = 0
        self.isr_shrinks = 0

    # -- look-up

    def find(self, topic: str, index: int) -> LocalPartition | ErrorCode:
        """Return the partition if this broker leads it, and open it if necessary. Otherwise return the error."""
        partition = (
            self._updated(topic, index)
            if self.updates or self._deleted
            else self._partitions.get((topic, index))
        )
        if partition is not None and partition.replica.is_leader:
            return partition
        found = self.open(topic, index, as_follower=False) if partition is None else partition
        if isinstance(found, LocalPartition) and not found.replica.is_leader:
            return ErrorCode.NOT_LEADER_OR_FOLLOWER
        return found

    def find_readable(self, topic: str, index: int) -> LocalPartition | ErrorCode:
        """Return a partition that this broker leads, or one that it follows and has open."""
        partition = (
            self._updated(topic, index)
            if self.updates or self._deleted
            else self._partitions.get((topic, index))
        )
        return partition if partition is not None else self.find(topic, index)

    def find_local(self, topic: str, index: int) -> LocalPartition | ErrorCode:
        """Return the local replica, leader or follower, and open it if necessary."""
        return self._updated(topic, index) or self.open(topic, index, as_follower=True)

    def _updated(self, topic: str, index: int) -> LocalPartition | None:
        self.deletions.purge(topic, index)
        if self.updates:
            self._reconfigure(topic, index)
            if (partition := self._partitions.get((topic, index))) is not None:
                self.on_outdated(partition)
        return self._partitions.get((topic, index))

    def prepare(self, topic: str, index: int) -> Steps[None]:
        """Load a partition's log while yielding to the event loop, so that opening the partition does not block."""
        if (topic, index) not in self._partitions and self._logs.where(topic, index) is not None:
            log = self.find_log(topic, index)
            if log is not None and not log.is_blank:
                yield from log.load_steps(self._ports.clock())

    def get(self, topic: str, index: int) -> LocalPartition | None:
        return self._partitions.get((topic, index))

    def find_log(self, topic: str, index: int) -> PartitionLog | None:
        """Return a partition's log without loading it or opening the replica; None if the partition does not exist."""
        topic_image = self._ports.image().topic(topic)
        if topic_image is None or not 0 <= index < len(topic_image.partitions):
            return None
        return self._open_log(topic_image, index)

    def _open_log(self, topic_image: TopicImage, index: int) -> PartitionLog:
        self.deletions.purge(topic_image.name, index)
        return self._logs.open(
            topic_image.name,
            index,
            topic_image.topic_id,
            self._ports.log_config(topic_image.name),
            self.wanted_path(topic_image.partitions[index]),
            is_new=topic_image.topic_id in self._created,
        )

    def wanted_path(self, partition_image: PartitionImage) -> str | None:
        """The log directory that the metadata assigns to this broker's replica. A new log is created there."""
        if self.node_id not in partition_image.replicas:
            return None
        assigned = assigned_directory(partition_image, self.node_id)
        return next((path for path, known in self._ports.directory_ids().items() if known == assigned), None)

    def opened(self) -> Mapping[tuple[str, int], LocalPartition]:
        return self._partitions

    def open(self, topic: str, index: int, *, as_follower: bool) -> LocalPartition | ErrorCode:
        """Open a partition in the role that the metadata gives it. Without `as_follower`, only a leader is opened."""
        topic_image = self._ports.image().topic(topic)
        if topic_image is None or not 0 <= index < len(topic_image.partitions):
            return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        partition_image = topic_image.partitions[index]
        if partition_image.leader != self.node_id and not (
            as_follower and self.node_id in partition_image.replicas
        ):
            return ErrorCode.NOT_LEADER_OR_FOLLOWER
        log = self._open_log(topic_image, index)
        if log.is_offline or (not log.is_blank and log.load(self._ports.clock()) is None):
            # Tried again by the next request, unless the directory failed.
            return ErrorCode.KAFKA_STORAGE_ERROR
        if log.damaged_offset >= 0 and (
            partition_image.replicas == (self.node_id,)
            or (topic_image.topic_id in self._created and not log.log_end_offset)
        ):
            log.give_up_lost_start()
        replica = Replica(
            self.node_id, log.offsets, log.high_watermark, log.config.min_insync_replicas, self._ports.host_of
        )
        if log.offsets.first_unstable is not None:
            log.update_first_unstable()
        partition = LocalPartition(
            topic, topic_image.topic_id, index, log, replica, SequenceGaps(self._ports.monotonic)
        )
        partition.traffic = self.traffic.of(topic)
        self._partitions[topic, index] = partition
        self.by_key[topic, index] = partition
        self.by_key[partition.topic_id, index] = partition
        self.apply(partition, partition_image)
        self._on_opened(partition, topic_image)
        return partition

    # -- leadership

    def apply(self, partition: LocalPartition, partition_image: PartitionImage) -> bool:
        """Apply a partition's metadata to its replica. True if its role, leader or leader epoch has changed."""
        replica = partition.replica
        partition.image = partition_image
        if replica.is_outdated(partition_image):
            return False
        if partition_image.leader != self.node_id or not self._may_lead(partition, partition_image):
            was_leader = replica.is_leader
            is_new = replica.become_follower(partition_image)
            self._listen(partition)
            partition.sequence_gaps.become_follower()
            if was_leader:
                self._fail_soon(partition, ErrorCode.NOT_LEADER_OR_FOLLOWER)
            elif is_new:
                self.note_change(partition, INVALIDATED)
            return is_new
        partition.on_durable = None
        before = replica.high_watermark
        if not partition.log.is_blank:
            partition.log.load(self._ports.clock())  # a failed truncation may have unloaded the log
        is_new = replica.become_leader(partition_image, self._ports.monotonic())
        self._listen(partition)
        is_followed = bool(replica.followers)
        partition.sequence_gaps.become_leader(
            replica.epoch_start_offset, is_new=is_new, is_followed=is_followed
        )
        if is_new:
            self.note_change(partition, INVALIDATED)
        self.after_isr_change(partition, advanced=replica.high_watermark > before)
        if replica.followers and replica.high_watermark < replica.log_end_offset:
            self._on_behind(partition)  # there may be no further append to start the lag check
        return is_new

    def _may_lead(self, partition: LocalPartition, partition_image: PartitionImage) -> bool:
        """Whether the log allows an elected replica to lead."""
        if must_leave_isr(partition_image, self.node_id, partition.log.damaged_offset):
            return False
        if partition.replica.is_leader or not partition.log.config.remote_storage_enable:
            return True
        if continues_tier(partition.log, self.tier_of(partition)):
            return True
        self.on_stale_leader(partition)
        return False

    def _listen(self, partition: LocalPartition) -> Callable[[], None]:
        """Give the log the flush listener for the replica's role, and return it."""
        is_leader = partition.replica.is_leader
        partition.log.flush_listener = partial(self.advance if is_leader else _resume_follower, partition)
        return partition.log.flush_listener

    def after_isr_change(self, partition: LocalPartition, *, advanced: bool) -> None:
        """Complete the waiting writes that are committed now, and fail the others if the ISR is too small."""
        if advanced:
            self.advance(partition)
        if not partition.replica.has_enough_replicas and len(partition.produce_waiters):
            error = ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND
            self._fail_waiters_soon(partition, partition.produce_waiters.take_all(), error)

    @property
    def is_lease_held(self) -> bool:
        """Whether this broker's lease from the controller is valid, so that it cannot have been replaced as leader."""
        return self._ports.is_lease_held()

    def may_have_missed(self, partition: LocalPartition, leader_epoch: int) -> bool:
        """Whether a client's leader epoch may be that of a successor, of which this broker has not heard.

        Told that its epoch is unknown, a consumer would reset its position."""
        return leader_epoch > partition.replica.leader_epoch and not self.is_lease_held

    # -- tiered storage

    def tier_of(self, partition: LocalPartition) -> TierImage:
        return self._ports.image().tiers.get((partition.topic_id, partition.index), NO_TIER)

    def first_offset(self, partition: LocalPartition) -> int:
        """The offset at which a partition begins for clients. With tiered storage, it may be below the log's start."""
        local_start = partition.log.log_start_offset
        if not partition.log.config.remote_storage_enable:
            return local_start
        return self.tier_of(partition).first_with(local_start)

    @staticmethod
    def leads_tiered(partition: LocalPartition) -> bool:
        is_usable = not partition.is_closed and not partition.log.is_offline
        return is_usable and partition.replica.is_leader and partition.log.config.remote_storage_enable

    # -- what happens to a partition

    def append_marker(
        self,
        partition: LocalPartition,
        producer_id: int,
        epoch: int,
        marker: EndTxnMarker,
        version: int,
        now_ms: int,
    ) -> ErrorCode:
        """Append a commit or abort marker, with the checks of acks=all. `version` is the transaction version."""
        replica = partition.replica
        if not self._ports.is_lease_held():
            return ErrorCode.NOT_LEADER_OR_FOLLOWER
        if not replica.has_enough_replicas:
            return ErrorCode.NOT_ENOUGH_REPLICAS
        if partition.log.config.restore_id or partition.topic == SCHEMAS_TOPIC:
            return _NONE  # the producer has no records here, and its marker would take a restored record's offset
        result = partition.log.append_marker(
            producer_id, epoch, marker, version, replica.leader_epoch, now_ms
        )
        if result.error is _NONE:
            partition.appended_bytes += _MARKER_BYTES
            self.after_append(partition, result.base_offset)
        return result.error

    def append_restored(self, partition: LocalPartition, batches: memoryview, now_ms: int) -> AppendResult:
        """Append a backup's batches with the offsets that they have, and with the checks of acks=all."""
        if not self._ports.is_lease_held():
            return _NOT_LEADER
        if not partition.replica.has_enough_replicas:
            return AppendResult.failed(ErrorCode.NOT_ENOUGH_REPLICAS)
        for position, header in iter_headers(batches):
            stamp(batches, position, header.base_offset, partition.replica.leader_epoch)
        result = partition.log.append_as_follower(batches, now_ms)
        if result.error is _NONE:
            partition.appended_bytes += len(batches)
            self.after_append(partition, result.base_offset)
        return result

    def after_append(self, partition: LocalPartition, base_offset: int) -> None:
        """Notify followers of an append, and advance the high watermark if the topic does not wait for fsync."""
        replica = partition.replica
        if not replica.offsets.waits_for_sync:
            self.advance(partition)
        if replica.followers:
            replica.on_local_append(base_offset, self._ports.monotonic())
            self.note_change(partition, APPENDED)
            if not partition.is_lag_watched:
                self._on_behind(partition)
        index = partition.log.queue if partition in self.watchers.by_partition else None
        if index is not None and index.end_offset == base_offset == replica.offsets.high_watermark:
            # The loop has time to index the records while their sync runs.
            self._ports.call_soon(partial(index.add_recent, replica.offsets.log_end))

    def advance(self, partition: LocalPartition) -> None:
        """Acknowledge the writes and wake the fetches whose offsets are reached. It may be called at any time."""
        replica = partition.replica
        offsets = replica.offsets
        waiters = partition.produce_waiters
        if replica.is_leader:
            replica.advance()
        if replica.announced != offsets.high_watermark:
            replica.announced = offsets.high_watermark
            if offsets.first_unstable is not None:
                partition.log.update_first_unstable()
            partition.visible_bytes = partition.appended_bytes
            if self.updates:
                self.acknowledgements.fail_if_deposed(partition, waiters)
            while waiters and waiters[0][0] <= offsets.high_watermark:
                waiters.pop(0)[1].on_passed(partition)
            if partition in self.watchers.by_partition:
                self.note_change(partition, HW_ADVANCED)
        if partition.durable_waiters:
            self.acknowledgements.on_durable(partition)

    def delete_before(self, partition: LocalPartition, offset: int) -> ErrorCode:
        """Advance a leader's log start offset, and answer the followers' parked fetches so that they learn of it."""
        error = partition.log.advance_log_start_offset(offset)
        if error is ErrorCode.NONE:
            self.note_change(partition, START_MOVED)
        return error

    def save_start(self, partition: LocalPartition) -> Steps[None]:
        """Make a leader's log start offset durable, and complete the DeleteRecords requests that waited for that."""
        if error := (yield from partition.log.save_start_offset()):
            self._fail_waiters_soon(partition, partition.start_waiters.take_all(), error)
        elif len(partition.start_waiters):
            self.check_starts(partition)

    def low_watermark(self, partition: LocalPartition) -> int:
        """The smallest durable log start offset of all live replicas of a partition that is led here."""
        live = [one for one, broker in self._ports.image().brokers.items() if not broker.fenced]
        return partition.replica.low_watermark(live, partition.log.durable_start_offset)

    def check_starts(self, partition: LocalPartition) -> None:
        """Complete the DeleteRecords requests whose offset the low watermark has reached."""
        for waiter in partition.start_waiters.advance(self.low_watermark(partition)):
            waiter.on_passed(partition)

    def note_change(self, partition: LocalPartition, change: int) -> None:
        """Wake the parked fetches of a partition after a change to its log, given as flags such as START_MOVED."""
        if partition not in self.watchers.by_partition:
            return  # a Fetch that arrives later reads before it waits
        if not self._changed:
            self._ports.call_soon(self.wake_fetches)
        self._changed[partition] = self._changed.get(partition, 0) | change

    def wake_fetches(self) -> None:
        """Wake the fetches for the changes so far. Their responses may start other requests before this returns."""
        if changed := self._changed:
            self._changed = {}
            begin(self._wake(changed), 0)

    def _wake(self, changed: dict[LocalPartition, int]) -> Steps[None]:
        woken: dict[FetchWaiter, None] = {}
        steps = 0
        for partition, change in changed.items():
            for watcher in list(self.watchers.by_partition.get(partition, ())):
                if watcher.on_change(partition, change):
                    woken[watcher] = None
                if (steps := steps + 1) > _UNPAUSED_WAKE_STEPS:
                    yield
        for watcher in woken:
            watcher.wake()
            if (steps := steps + 1) > _UNPAUSED_WAKE_STEPS:
                yield

    # -- image and failures

    def on_topics_created(self, topic_ids: Iterable[bytes]) -> None:
        """Record topics created while this broker runs, whose logs can be assumed not to exist on disk yet."""
        self._created.update(topic_ids)

    def close(self, partition: LocalPartition, error: ErrorCode) -> None:
        """Close a partition that has left this broker, and fail its waiters with `error`. The log is not touched."""
        self.on_closed(partition)
        partition.is_closed = True
        partition.on_durable = None
        self._partitions.pop((partition.topic, partition.index), None)
        for topic in partition.topic, partition.topic_id:
            self.by_key.pop((topic, partition.index), None)
        self._fail_soon(partition, error)

    def on_topics_changed(self, deleted: Sequence[TopicImage], reconfigured: Sequence[str]) -> None:
        """Delete the logs of deleted topics, and apply the new configs of reconfigured topics."""
        if deleted:
            self._created.difference_update([topic.topic_id for topic in deleted])
            self.deletions.add(deleted)
        self.updates.add(self._reconfigure_topics(reconfigured))

    def _reconfigure_topics(self, reconfigured: Sequence[str]) -> Steps[None]:
        for name in reconfigured:
            topic_image = self._ports.image().topic(name)
            for index in range(len(topic_image.partitions) if topic_image is not None else 0):
                self._reconfigure(name, index)
                yield
            yield

    def stop(self) -> None:
        """Cancel the metadata updates and deletions that are under way."""
        self.updates.stop()
        self.deletions.stop()

    def _reconfigure(self, topic: str, index: int) -> None:
        log = self._logs.get(topic, index)
        partition = self._partitions.get((topic, index))
        if log is None or (config := self._ports.log_config(topic)) is log.config:
            return
        log.update_config(config)
        if partition is None:
            return
        self.note_change(partition, RECONFIGURED)
        advanced = partition.replica.set_min_insync_replicas(config.min_insync_replicas)
        if partition.replica.is_leader:
            self.after_isr_change(partition, advanced=advanced)

    def remove(self, topic: str, index: int, error: ErrorCode = ErrorCode.NOT_LEADER_OR_FOLLOWER) -> None:
        """Delete the log of a partition that has no replica on this broker any more, and close the partition."""
        partition = self._partitions.get((topic, index))
        self._logs.delete(topic, index, self._ports.clock())
        if partition is not None:
            self.close(partition, error)

    def replace_log(self, log: PartitionLog) -> None:
        """Switch a partition to the copy of its log in another directory, at the end of a move."""
        partition = self._partitions.get((log.topic, log.partition))
        if partition is not None:
            partition.log = log
            is_loaded = log.load(self._ports.clock()) is not None
            if not log.is_offline:
                partition.replica.use_offsets(log.offsets, partition.replica.high_watermark)
            if is_loaded:
                log.update_first_unstable()
            self._listen(partition)()  # the moved log is completely on disk

    def on_log_dir_failure(self, logs: Sequence[PartitionLog]) -> list[LocalPartition]:
        """Fail the requests that wait for these logs, whose directory went offline. Return their partitions."""
        failed = []
        for log in logs:
            partition = self._partitions.get((log.topic, log.partition))
            if partition is not None and partition.log is log:
                self._fail_soon(partition, ErrorCode.KAFKA_STORAGE_ERROR)
                failed.append(partition)
        return failed

    def _fail_soon(self, partition: LocalPartition, error: ErrorCode) -> None:
        waiting = (partition.produce_waiters, partition.durable_waiters, partition.start_waiters)
        waiters = [waiter for queue in waiting for waiter in queue.take_all()]
        self._fail_waiters_soon(partition, waiters, error)
        self.note_change(partition, INVALIDATED)

    def _fail_waiters_soon(
        self, partition: LocalPartition, waiters: Sequence[OffsetWaiter], error: ErrorCode
    ) -> None:
        """Fail waiting requests in the next loop iteration, as a response may start a new request in mid-update."""

        def fail() -> None:
            for waiter in waiters:
                waiter.on_failed(partition, error)

        if waiters:
            self._ports.call_soon(fail)


def _resume_follower(partition: LocalPartition) -> None:
    if partition.on_durable is not None:
        partition.on_durable(partition)
