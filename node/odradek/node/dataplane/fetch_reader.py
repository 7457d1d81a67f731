"""Reads one partition for one Fetch request, and decides whether and up to which offset the client may read.

A consumer reads below the high watermark or the last stable offset: from the leader or, from version 11 on, from a
follower. A follower reads up to the leader's log end, and its fetch offset reports how far it has replicated.

Compaction leaves empty batches (`storage/segment/gaps`). A consumer gets one only if no record follows, to advance its
position. If a follower refetches an offset, it may have rejected corrupt batches, so the leader verifies its own copy.

A node without a lease returns NOT_LEADER_OR_FOLLOWER instead of OFFSET_OUT_OF_RANGE. Another node may lead by now with
a longer log, and the second error would reset the consumer's position. A node that is cut off also returns the first
error at the end of its log, which a Kafka consumer would take for the end of the partition.

Source: KIP-320 (fencing), KIP-392 (reading from followers), KIP-595 (diverging epochs).
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.dataplane.fetch_session import FetchPartition, ReadOffsets
from odradek.node.dataplane.internal_topics import InternalTopics
from odradek.node.metadata.topic_names import CONSUMER_OFFSETS, INTERNAL_TOPIC_IDS
from odradek.node.offsets_view.readers import READ_BYTES_MAX, ViewWaiters
from odradek.node.partition.partition import LocalPartition
from odradek.node.replication.replication import Replication
from odradek.node.security.authorization.access import Denial
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.fetch import FetchRequest
from odradek.proto.kafka.record_batch import HEADER_SIZE, iter_headers
from odradek.proto.kafka.schema import Buffer
from odradek.storage.log.purge_point import PurgePoint
from odradek.storage.log.region import Region
from odradek.storage.partition.fetch_reads import aborted_transactions, check_refused, read_for_consumer
from odradek.storage.partition.partition_log import PartitionLog

if TYPE_CHECKING:
    from odradek.node.tiers.load_plan import LoadPlan
    from odradek.node.tiers.reads import RemoteReads

READ_COMMITTED: Final = 1
FIRST_WITH_RACK: Final = 11
FIRST_WITH_TOPIC_IDS: Final = 13
FIRST_WITH_REPLICA_STATE: Final = 15
NO_RECORDS: Final = -(2**31)
"""A value of a Fetch's `max_bytes` that withholds even the first batch. Quota throttling sets it."""
DISK_WAITS_MAX: Final = 4
"""The most times a Fetch waits for the page cache, which may evict its records again. Then it does a blocking read."""
REMOTE_BYTES_MAX: Final = 16 << 20
"""The most bytes of tiered records in one response. Unlike local ones, they stay in memory until they are sent."""
_NONE: Final = ErrorCode.NONE


@dataclass(slots=True, eq=False)
class FetchParams:
    """The state of a Fetch request that applies to the reads of all its partitions."""

    copied_bytes_max: int
    """The most record bytes copied into the response. Further records are read from their file while it is sent."""
    request: FetchRequest = field(init=False)
    version: int = field(init=False)
    replica_id: int = field(init=False)
    copy_room: int = field(init=False)
    """How many more bytes of records may be copied into the response."""
    refusal: Callable[[str, bytes], Denial | None] | None = None
    """Given a topic's name and id, returns the ACL denial, or None if the client may read. Unset without ACLs."""
    session_id: int = 0
    is_kafka_consumer: bool = False
    reads_to_log_end: bool = False
    """Whether the client is a follower, or a node that has sent `READS_TO_LOG_END`."""
    omits_records: bool = False
    """Whether a consumer waits for a first record, and gets only the offsets."""
    disk_waits_left: int = DISK_WAITS_MAX
    skips_cold: bool = False
    remote_room: int = REMOTE_BYTES_MAX
    """How many more bytes of tiered records the response may get."""
    load_plan: LoadPlan | None = None
    """What the present pass needs from tiered storage, once it has met such a partition."""
    has_remote_error: bool = False
    view_waiters: ViewWaiters | None = None
    """Where the request waits for `__consumer_offsets` to change, if it reads that."""

    @abstractmethod
    def on_view_change(self) -> None:
        """Called when `__consumer_offsets` may have more records."""

    @abstractmethod
    def on_read_ready(self) -> None:
        """Called when the records of a pending read are in the page cache."""


@dataclass(slots=True)
class PartitionRead:
    """The result of reading one partition for a Fetch response. Offsets are -1 if there is an error."""

    asked: FetchPartition
    error: ErrorCode
    offsets: ReadOffsets = (-1, -1, -1)
    end_offset: int = -1
    """The offset up to which the client may read; -1 with an error, a diverging epoch or a preferred read replica."""
    records: Buffer | Region = b""
    is_at_end: bool = False
    """Whether the client is at `end_offset`. False if records did not fit, or the throttle withheld them."""
    diverging: tuple[int, int] | None = None
    """The diverging epoch and its end offset (KIP-595), if the client's log has diverged from this one."""
    preferred_read_replica: int = -1
    aborted: Sequence[tuple[int, int]] = ()
    """For read_committed: producer id and first offset of the aborted transactions that reach into the records."""
    undecided: Sequence[tuple[int, int]] = ()
    """With `include_outcomes`: the same of the open transactions."""
    purge_point: PurgePoint | None = None
    """For a follower: up to where compaction has removed tombstones and markers, if that is past its fetch offset."""
    behind_gap: int = -1
    """The offset at which to read again, if this read found only the empty batches that compaction leaves; else -1."""
    keeps_waiting: bool = False
    """Whether the error does not end the request's wait, because the client would get it again at once."""
    is_loading: bool = False
    """Whether the records have yet to come from tiered storage. The request is woken when it can go on."""


class FetchReader:
    """Validates one partition of a Fetch request (access, role, epochs, offset) and reads its records."""

    def __init__(
        self,
        replication: Replication,
        topic_name: Callable[[bytes], str | None],
        internal_topics: InternalTopics,
        may_be_replaced: Callable[[], bool],
    ) -> None:
        self._may_be_replaced = may_be_replaced
        self._internal_topics = internal_topics
        self._replication = replication
        self._replicas = replication.replicas
        self._topic_name = topic_name
        self.remote: RemoteReads | None = None
        """Set on a broker with tiered storage."""

    def look_up(self, fetch: FetchParams, asked: FetchPartition) -> Steps[None] | None:
        """Resolve the partition before its first read. If it is not open, return a generator that loads its log."""
        replicas = self._replicas
        by_id = fetch.version >= FIRST_WITH_TOPIC_IDS
        index = asked.wanted.partition
        partition = replicas.by_key.get((asked.topic_id if by_id else asked.topic, index))
        if partition is None:
            topic = self._topic_name(asked.topic_id) if by_id else asked.topic
            return None if topic is None else replicas.prepare(topic, index)
        if fetch.refusal is not None and fetch.session_id:
            # A refused session must not hold the log of an exclusive queue beyond the queue's end.
            return None
        if partition.replica.is_leader and not (replicas.updates or replicas.deletions.pending):
            asked.partition = partition  # spares `read` the same look-up
        return None

    def read(
        self, fetch: FetchParams, asked: FetchPartition, room: int, is_first: bool, behind_gap: int = -1
    ) -> PartitionRead | None:
        """Read one partition. None if the read waits for the disk; the log then calls `fetch.on_read_ready`.

        `room`: the bytes left in the response, which the first partition with records may exceed. `behind_gap`: the
        offset at which the previous read, which found only empty batches, has to go on."""
        if fetch.refusal is not None and (refusal := fetch.refusal(asked.topic, asked.topic_id)):
            return PartitionRead(asked, refusal.error)
        wanted = asked.wanted

        # Check the role, the epochs and the offset. Most reads need no closer look than that of `_usual_partition`.
        partition = _usual_partition(fetch, asked)
        if partition is None:
            found = self._find(fetch, asked)
            if not isinstance(found, LocalPartition):
                if self._internal_topics.has(asked.topic, wanted.partition, asked.topic_id):
                    return self._read_internal(fetch, asked, room, is_first)
                return PartitionRead(asked, found)
            partition = found
            if (refused := self._check_position(fetch, asked, partition)) is not None:
                return refused

        # A follower has everything below its fetch offset, which may advance the high watermark.
        if fetch.replica_id >= 0 and not asked.is_reported:
            asked.is_reported = True
            broker_epoch = fetch.request.replica_state.replica_epoch
            self._replication.isr_tracker.on_follower_fetch(
                partition, fetch.replica_id, broker_epoch, wanted.fetch_offset, wanted.log_start_offset
            )

        # Choose the offset up to which this client may read. From `seen_bytes`, a waiting Fetch counts new bytes.
        offsets = partition.replica.offsets
        high_watermark = offsets.high_watermark
        last_stable = high_watermark if offsets.first_unstable is None else offsets.last_stable
        if fetch.reads_to_log_end:
            end = offsets.log_end
            asked.seen_bytes = partition.appended_bytes
        elif last_stable < high_watermark and fetch.request.isolation_level == READ_COMMITTED:
            end = last_stable
            # A small transaction marker may expose many bytes.
            asked.seen_bytes = partition.visible_bytes - fetch.request.min_bytes
        else:
            end = high_watermark
            asked.seen_bytes = partition.visible_bytes

        # Add the records, unless none will be sent: the fetch quota counts only what is sent.
        offset = wanted.fetch_offset if behind_gap < 0 else behind_gap
        start = offsets.log_start
        if partition.log.config.remote_storage_enable and fetch.replica_id < 0:
            start = self._replicas.first_offset(partition)
        read = PartitionRead(asked, _NONE, (high_watermark, last_stable, start), end)
        read.is_at_end = offset >= end
        if not read.is_at_end and not fetch.omits_records:
            return self._records(fetch, read, partition, room, is_first, offset)
        if fetch.is_kafka_consumer and self._may_be_replaced():  # another leader may have a later end
            return PartitionRead(asked, ErrorCode.NOT_LEADER_OR_FOLLOWER, keeps_waiting=True)
        return read

    def _check_position(
        self, fetch: FetchParams, asked: FetchPartition, partition: LocalPartition
    ) -> PartitionRead | None:
        """Return the answer for a client that should read elsewhere, has diverged or is out of range; else None."""
        log = partition.log
        offset = asked.wanted.fetch_offset
        last_epoch = asked.wanted.last_fetched_epoch
        is_consumer = fetch.replica_id < 0
        start = self._replicas.first_offset(partition) if is_consumer else log.log_start_offset
        offsets = partition.replica.offsets.high_watermark, partition.replica.offsets.last_stable, start
        if self._is_for_another_node(partition, offset, last_epoch):
            return PartitionRead(asked, ErrorCode.NOT_LEADER_OR_FOLLOWER)
        rack = fetch.request.rack_id
        if rack and is_consumer and self._replication.is_rack_aware and partition.replica.is_leader:
            preferred = self._replication.preferred_replica(partition, rack, offset)
            if preferred >= 0:
                return PartitionRead(asked, _NONE, offsets, preferred_read_replica=preferred)
        if last_epoch >= 0 and not _is_empty_follower(partition):
            end_of_epoch = partition.end_of_epoch_for_consumer if is_consumer else partition.end_of_epoch
            epoch, end_offset = end_of_epoch(last_epoch)
            if end_offset < 0:
                return PartitionRead(asked, ErrorCode.OFFSET_OUT_OF_RANGE)
            if epoch < last_epoch or end_offset < offset:
                return PartitionRead(asked, _NONE, offsets, diverging=(epoch, end_offset))
            if not is_consumer and partition.may_diverge_before_start(fetch.replica_id, offset, last_epoch):
                return PartitionRead(asked, _NONE, offsets, diverging=(epoch, offset))
        if log.log_end_offset >= offset >= start:
            return None
        if offset > log.log_end_offset and is_consumer and not self._replicas.is_lease_held:
            # There may be another leader with more records, and the consumer would reset its position.
            return PartitionRead(asked, ErrorCode.NOT_LEADER_OR_FOLLOWER)
        return PartitionRead(asked, ErrorCode.OFFSET_OUT_OF_RANGE, (-1, -1, start))

    def _is_for_another_node(self, partition: LocalPartition, offset: int, last_epoch: int) -> bool:
        """Whether the client may know a later leader, or asks a follower for records that may be in tiered storage.

        Only the leader reads from the store, and only its metadata surely has the first offset."""
        if self._replicas.may_have_missed(partition, last_epoch):
            return True
        log = partition.log
        is_remote = log.config.remote_storage_enable and offset < log.log_start_offset
        return is_remote and not partition.replica.is_leader

    def _read_internal(
        self, fetch: FetchParams, asked: FetchPartition, room: int, is_first: bool
    ) -> PartitionRead | None:
        """Read an internal topic. A read of the view is never `is_at_end`, so that a session repeats it each time."""
        if asked.topic != CONSUMER_OFFSETS and asked.topic_id != INTERNAL_TOPIC_IDS[CONSUMER_OFFSETS]:
            if asked.wanted.fetch_offset:
                return PartitionRead(asked, ErrorCode.OFFSET_OUT_OF_RANGE, (-1, -1, 0))
            return PartitionRead(asked, _NONE, (0, 0, 0), 0, is_at_end=True)
        view = self._internal_topics.view
        limit = 0 if fetch.omits_records else min(asked.wanted.partition_max_bytes, room, READ_BYTES_MAX)
        fetch.view_waiters = view.waiters
        view.waiters.add(fetch.on_view_change)
        on_ready = (lambda: None) if fetch.skips_cold else fetch.on_read_ready
        read = view.partition(asked.wanted.partition).read(asked.wanted.fetch_offset, limit, on_ready)
        if read is None:
            return PartitionRead(asked, ErrorCode.NOT_LEADER_OR_FOLLOWER) if fetch.skips_cold else None
        error, end, records = read
        if error:
            return PartitionRead(asked, error, (-1, -1, 0))
        if len(records) > limit:
            size = 0
            for position, header in iter_headers(records):
                if position + header.size > limit and (position or not is_first or room == NO_RECORDS):
                    break
                size += header.size
            records = records[:size]
        return PartitionRead(asked, _NONE, (end, end, 0), end, records)

    def _find(self, fetch: FetchParams, asked: FetchPartition) -> LocalPartition | ErrorCode:
        """Return the local partition, or the error if its role, leader epoch or disk does not allow this read."""
        may_read_follower = fetch.replica_id < 0 and fetch.version >= FIRST_WITH_RACK
        partition = asked.partition
        if partition is None or partition.is_closed:
            asked.partition = None
            topic = self._topic_name(asked.topic_id) if fetch.version >= FIRST_WITH_TOPIC_IDS else asked.topic
            if topic is None:
                return ErrorCode.UNKNOWN_TOPIC_ID
            find = self._replicas.find_readable if may_read_follower else self._replicas.find
            found = find(topic, asked.wanted.partition)
            if not isinstance(found, LocalPartition):
                return found
            partition = found
            asked.partition = found
        replica = partition.replica
        epoch = asked.wanted.current_leader_epoch
        error = replica.check_epoch(epoch) if may_read_follower else replica.check_leader_epoch(epoch)
        if not error and fetch.replica_id >= 0:
            # Only a replica of the partition is served as a follower (CVE-2018-1288).
            error = replica.check_follower(fetch.replica_id, fetch.request.replica_state.replica_epoch, epoch)
        if error:
            return error
        if partition.log.config.restore_id and fetch.is_kafka_consumer:
            return ErrorCode.NOT_LEADER_OR_FOLLOWER  # so that it renews its metadata
        return ErrorCode.KAFKA_STORAGE_ERROR if partition.log.is_offline else partition

    def _records(
        self,
        fetch: FetchParams,
        read: PartitionRead,
        partition: LocalPartition,
        room: int,
        is_first: bool,
        offset: int,
    ) -> PartitionRead | None:
        """Add the records from `offset` on to a read, as far as the size limits and the throttle allow."""
        assert offset < read.end_offset, f"nothing to read from {offset} to {read.end_offset}"
        limit = read.asked.wanted.partition_max_bytes
        if not 0 <= limit <= room:
            limit = max(0, min(limit, room))
        may_exceed_limit = is_first and room != NO_RECORDS
        is_follower = fetch.replica_id >= 0
        log = partition.log
        if offset < log.offsets.log_start and log.config.remote_storage_enable and not is_follower:
            # Also without room, because the request's plan must know which blocks are kept for it.
            return self._remote_records(fetch, read, partition, limit, may_exceed_limit, offset)
        if not (limit or may_exceed_limit):
            return read
        throttle = self._replication.throttle
        if is_follower and throttle.is_set and not throttle.may_send(partition, fetch.replica_id):
            return read
        if log.local is None:  # `read` has tried to load it
            return PartitionRead(read.asked, ErrorCode.KAFKA_STORAGE_ERROR)
        end = read.end_offset
        on_ready = fetch.on_read_ready if fetch.disk_waits_left else None
        if is_follower:  # which verifies the checksums itself: see `check_refused`
            records = log.local.read(
                offset, limit, end, may_exceed_limit, on_ready, fetch.copy_room, verifies=False
            )
        else:
            records = read_for_consumer(log, offset, limit, end, may_exceed_limit, on_ready, fetch.copy_room)
        if records is None:
            return read if fetch.skips_cold else None
        if isinstance(records, ErrorCode):
            # Clients retry the first error by themselves, while Java's consumer throws at CORRUPT_MESSAGE.
            is_mendable = records == ErrorCode.CORRUPT_MESSAGE and partition.awaits_repair
            return PartitionRead(read.asked, ErrorCode.NOT_LEADER_OR_FOLLOWER if is_mendable else records)
        if not is_follower:
            return _for_consumer(fetch, read, log, offset, records)
        read.records = records
        self._on_sent_to_follower(fetch.replica_id, read, partition, offset)
        return read

    def _remote_records(
        self,
        fetch: FetchParams,
        read: PartitionRead,
        partition: LocalPartition,
        limit: int,
        may_exceed_limit: bool,
        offset: int,
    ) -> PartitionRead:
        """Add records from below the local log start to a consumer's read, or note that they have to be loaded."""
        assert self.remote is not None, f"{partition} is tiered, so this broker has started with a store"
        plan = fetch.load_plan = fetch.load_plan or self.remote.new_plan()
        limit = max(0, min(limit, fetch.remote_room))
        found = self.remote.read(plan, partition, offset, limit, read.end_offset, may_exceed_limit)
        if found is None:
            if fetch.skips_cold and self.remote.is_failing(partition):
                return PartitionRead(read.asked, ErrorCode.KAFKA_STORAGE_ERROR)
            read.is_loading = not fetch.skips_cold
            return read
        if isinstance(found, ErrorCode):
            fetch.has_remote_error = True
            return PartitionRead(read.asked, found, keeps_waiting=True)
        if not found.records:
            return read
        if len(found.records) == HEADER_SIZE and found.end_offset < read.end_offset:
            read.behind_gap = found.end_offset
            return read
        is_committed = fetch.request.isolation_level == READ_COMMITTED
        if fetch.request.include_outcomes and not is_committed:
            read.undecided = partition.log.producers.state.open_transactions(read.end_offset)
        if is_committed or fetch.request.include_outcomes:
            read.aborted = [(one.producer_id, one.first_offset) for one in found.aborted]
        read.records = found.records
        fetch.remote_room -= len(found.records)
        return read

    def _on_sent_to_follower(
        self, follower_id: int, read: PartitionRead, partition: LocalPartition, offset: int
    ) -> None:
        """Charge the throttle, add the purge point, and verify batches that the follower keeps asking for."""
        throttle = self._replication.throttle
        if throttle.is_set:
            throttle.on_sent(partition, follower_id, len(read.records))
        if not read.records:
            return
        local = partition.log.local
        assert local is not None, f"{partition} is not loaded, but had records at offset {offset}"
        if offset < local.purge_point.offset:
            read.purge_point = partition.purge_point_for(follower_id, offset)
        last_offset, times = partition.sent.get(follower_id, (-1, 0))
        times = times + 1 if last_offset == offset else 1
        partition.sent[follower_id] = offset, times
        # Verify the batches only at the 2nd, 4th, 8th... fetch of an offset: a full follower refetches too.
        if times > 1 and times.bit_count() == 1:
            check_refused(partition.log, offset)

    def discard(self, fetch: FetchParams, read: PartitionRead) -> None:
        """Refund to the replication throttle the bytes that were read for a follower but will not be sent."""
        if fetch.replica_id >= 0 and read.asked.partition is not None:
            self._replication.throttle.on_sent(read.asked.partition, fetch.replica_id, -len(read.records))


def _usual_partition(fetch: FetchParams, asked: FetchPartition) -> LocalPartition | None:
    """Return the partition if the read is within the loaded log of a leader, in its epoch.

    In any doubt it returns None, and `_find` and `_check_position` decide."""
    partition = asked.partition
    if partition is None or partition.is_closed or fetch.request.rack_id:
        return None
    replica = partition.replica
    wanted = asked.wanted
    epochs = (replica.leader_epoch, -1)  # -1: the client names none
    if (
        not replica.is_leader
        or wanted.current_leader_epoch not in epochs
        or wanted.last_fetched_epoch not in epochs
    ):
        return None
    log = partition.log
    if log.local is None or log.log_dir.error is not None or log.config.restore_id:
        return None
    if not replica.offsets.log_start <= wanted.fetch_offset <= replica.offsets.log_end:
        return None
    if fetch.replica_id < 0:
        return partition

    # A follower is usual if it has not restarted since its last Fetch. `Replica.check_follower` judges any other.
    follower = replica.followers.get(fetch.replica_id)
    if follower is None or follower.broker_epoch != fetch.request.replica_state.replica_epoch:
        return None
    return partition


def _is_empty_follower(partition: LocalPartition) -> bool:
    """Whether a follower of a tiered partition knows no epochs yet. It checks a consumer's once it has records."""
    log = partition.log
    return log.config.remote_storage_enable and log.latest_epoch < 0 and not partition.replica.is_leader


def _for_consumer(
    fetch: FetchParams, read: PartitionRead, log: PartitionLog, offset: int, records: Buffer | Region
) -> PartitionRead | None:
    """Add records to a consumer's read, with the transactions that it needs to filter them."""
    size = len(records)
    if size == HEADER_SIZE and (end := next_offset(records)) < read.end_offset:
        read.behind_gap = end
        return read
    if not size:
        return read
    is_committed = fetch.request.isolation_level == READ_COMMITTED
    wants_outcomes = fetch.request.include_outcomes
    if wants_outcomes and not is_committed:
        read.undecided = log.producers.state.open_transactions(read.end_offset)
    # librdkafka defaults to read_committed, so skip the cost of `next_offset` in logs without aborts.
    if (is_committed or wants_outcomes) and log.producers.aborts.runs:
        end = next_offset(records)
        aborted = aborted_transactions(log, offset, read.end_offset if end < 0 else end)
        if isinstance(aborted, ErrorCode):
            return PartitionRead(read.asked, aborted)
        if aborted is None:
            return _rebuild_aborts(fetch, read, log)
        read.aborted = aborted
    read.records = records
    return read


def _rebuild_aborts(fetch: FetchParams, read: PartitionRead, log: PartitionLog) -> PartitionRead | None:
    """Begin to rebuild a stale index of aborted transactions. None if the request waits for that, as for the disk."""
    assert not read.records, "a consumer gets no records without their aborted transactions"
    rebuilding = slices.later(log.producers.rebuild_index())
    if not fetch.disk_waits_left or fetch.skips_cold:
        return read
    rebuilding.add_done_callback(lambda _: fetch.on_read_ready())
    return None


def next_offset(records: Buffer | Region) -> int:
    """Return the offset after the last batch; -1 if the records are still in their file and it cannot be read."""
    if isinstance(records, Region):
        return records.next_offset()
    *_, (_, last) = iter_headers(records)
    return last.last_offset + 1
