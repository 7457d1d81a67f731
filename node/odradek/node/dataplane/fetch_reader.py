"""Reads one partition for one Fetch request, and decides whether and up to which offset the client may read.

A consumer reads below the high watermark or the last stable offset: from the leader or, from version 11 on, from a
follower. A follower reads up to the leader's log end, and its fetch offset reports how far it has replicated.

Compaction leaves empty batches (`storage/segment/gaps`). A consumer gets one only if no record follows, to advance its
position. If a follower refetches an offset, it may have rejected corrupt batches, so the leader verifies its own copy.
Source: KIP-320 (fencing), KIP-392 (reading from followers), KIP-595 (diverging epochs)."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.dataplane.fetch_session import FetchPartition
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
from odradek.storage.log.fetch_reads import aborted_transactions, check_refused, read_for_consumer
from odradek.storage.log.partition_log import PartitionLog
from odradek.storage.log.purge_point import PurgePoint
from odradek.storage.log.region import Region

READ_COMMITTED: Final = 1
FIRST_WITH_RACK: Final = 11
FIRST_WITH_TOPIC_IDS: Final = 13
FIRST_WITH_REPLICA_STATE: Final = 15
NO_RECORDS: Final = -(2**31)
"""A value of a Fetch's `max_bytes` that withholds even the first batch. Quota throttling sets it."""
DISK_WAITS_MAX: Final = 4
"""The most times a Fetch waits for the page cache, which may evict its records again. Then it does a blocking read."""
_NONE: Final = ErrorCode.NONE


class FetchParams:
    """The state of a Fetch request that applies to the reads of all its partitions."""

    request: FetchRequest
    version: int
    replica_id: int
    copy_room: int
    """How many more bytes of records may be copied into the response."""
    refusal: Callable[[str, bytes], Denial | None] | None = None
    """Given a topic's name and id, returns the ACL denial, or None if the client may read. Unset without ACLs."""
    is_kafka_consumer = False
    omits_records = False
    """Whether a consumer waits for a first record, and gets only the offsets."""
    disk_waits_left = DISK_WAITS_MAX
    skips_cold = False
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
    high_watermark: int = -1
    last_stable_offset: int = -1
    log_start_offset: int = -1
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


class FetchReader:
    """Validates one partition of a Fetch request (access, role, epochs, offset) and reads its records."""

    def __init__(
        self,
        replication: Replication,
        topic_name: Callable[[bytes], str | None],
        internal_topics: InternalTopics,
    ) -> None:
        self._internal_topics = internal_topics
        self._replication = replication
        self._replicas = replication.replicas
        self._topic_name = topic_name

    def look_up(self, fetch: FetchParams, asked: FetchPartition) -> Steps[None] | None:
        """Resolve the partition before its first read. If it is not open, return a generator that loads its log."""
        topic = self._topic_name(asked.topic_id) if fetch.version >= FIRST_WITH_TOPIC_IDS else asked.topic
        if topic is None:
            return None
        partition = self._replicas.get(topic, asked.index)
        if partition is None:
            return self._replicas.prepare(topic, asked.index)
        if partition.replica.is_leader and not self._replicas.updates:  # spares `read` the same look-up
            asked.partition = partition
        return None

    def read(
        self, fetch: FetchParams, asked: FetchPartition, room: int, is_first: bool, behind_gap: int = -1
    ) -> PartitionRead | None:
        """Read one partition. None if the read waits for the disk; the log then calls `fetch.on_read_ready`.

        `room`: the bytes left in the response, which the first partition with records may exceed. `behind_gap`: the
        offset at which the previous read, which found only empty batches, has to go on."""
        if fetch.refusal is not None and (refusal := fetch.refusal(asked.topic, asked.topic_id)):
            return PartitionRead(asked, refusal.error)
        partition = self._find(fetch, asked)
        if not isinstance(partition, LocalPartition):
            if not self._internal_topics.has(asked.topic, asked.index, asked.topic_id):
                return PartitionRead(asked, partition)
            return self._read_internal(fetch, asked, room, is_first)
        request, log, offset = fetch.request, partition.log, asked.fetch_offset
        is_follower = fetch.replica_id >= 0
        if (
            request.rack_id
            and not is_follower
            and self._replication.is_rack_aware
            and partition.replica.is_leader
        ):
            preferred = self._replication.preferred_replica(partition, request.rack_id, offset)
            if preferred >= 0:
                elsewhere = self._offsets(asked, partition)
                elsewhere.preferred_read_replica = preferred
                return elsewhere
        if asked.last_fetched_epoch >= 0:
            epoch, end_offset = partition.end_of_epoch(asked.last_fetched_epoch)
            if end_offset < 0:
                return PartitionRead(asked, ErrorCode.OFFSET_OUT_OF_RANGE)
            if epoch < asked.last_fetched_epoch or end_offset < offset:
                diverged = self._offsets(asked, partition)
                diverged.diverging = (epoch, end_offset)
                return diverged
        if offset > log.log_end_offset or offset < log.offsets.log_start:
            if offset > log.log_end_offset and not is_follower and not self._replicas.is_lease_held:
                # There may be another leader with more records, and the consumer would reset its position.
                return PartitionRead(asked, ErrorCode.NOT_LEADER_OR_FOLLOWER)
            return PartitionRead(asked, ErrorCode.OFFSET_OUT_OF_RANGE, log_start_offset=log.log_start_offset)
        if is_follower and not asked.is_reported:
            asked.is_reported = True
            self._replication.isr_tracker.on_follower_fetch(
                partition,
                fetch.replica_id,
                request.replica_state.replica_epoch,
                offset,
                asked.log_start_offset,
            )
        return self._records(fetch, asked, partition, room, is_first, max(offset, behind_gap))

    def _read_internal(
        self, fetch: FetchParams, asked: FetchPartition, room: int, is_first: bool
    ) -> PartitionRead | None:
        """Read an internal topic. A read of the view is never `is_at_end`, so that a session repeats it each time."""
        if asked.topic != CONSUMER_OFFSETS and asked.topic_id != INTERNAL_TOPIC_IDS[CONSUMER_OFFSETS]:
            if asked.fetch_offset:
                return PartitionRead(asked, ErrorCode.OFFSET_OUT_OF_RANGE, log_start_offset=0)
            return PartitionRead(asked, _NONE, 0, 0, 0, 0, is_at_end=True)
        view = self._internal_topics.view
        limit = 0 if fetch.omits_records else min(asked.max_bytes, room, READ_BYTES_MAX)
        fetch.view_waiters = view.waiters
        view.waiters.add(fetch.on_view_change)
        on_ready = (lambda: None) if fetch.skips_cold else fetch.on_read_ready
        read = view.partition(asked.index).read(asked.fetch_offset, limit, on_ready)
        if read is None:
            return PartitionRead(asked, ErrorCode.NOT_LEADER_OR_FOLLOWER) if fetch.skips_cold else None
        error, end, records = read
        if error:
            return PartitionRead(asked, error, log_start_offset=0)
        if len(records) > limit:
            size = 0
            for position, header in iter_headers(records):
                if position + header.size > limit and (position or not is_first or room == NO_RECORDS):
                    break
                size += header.size
            records = records[:size]
        return PartitionRead(asked, _NONE, end, end, 0, end, records)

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
            found = find(topic, asked.index)
            if not isinstance(found, LocalPartition):
                return found
            partition = asked.partition = found
        replica, epoch = partition.replica, asked.current_leader_epoch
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
        asked: FetchPartition,
        partition: LocalPartition,
        room: int,
        is_first: bool,
        offset: int,
    ) -> PartitionRead | None:
        read = self._offsets(asked, partition)
        is_follower = fetch.replica_id >= 0
        is_committed = not is_follower and fetch.request.isolation_level == READ_COMMITTED
        if is_follower:
            read.end_offset = partition.log.offsets.log_end
            asked.seen_bytes = partition.appended_bytes
        else:
            read.end_offset = read.last_stable_offset if is_committed else read.high_watermark
            asked.seen_bytes = partition.visible_bytes
            if read.end_offset < read.high_watermark:  # a small transaction marker may expose many bytes
                asked.seen_bytes -= fetch.request.min_bytes
        if offset >= read.end_offset:
            read.is_at_end = True
            return read
        if fetch.omits_records:  # the fetch quota counts what is sent, so nothing else may be read
            return read
        limit = asked.max_bytes if 0 <= asked.max_bytes <= room else max(0, min(asked.max_bytes, room))
        throttle = self._replication.throttle
        is_first = is_first and room != NO_RECORDS
        if not (limit or is_first) or (is_follower and not throttle.may_send(partition, fetch.replica_id)):
            return read
        on_ready = fetch.on_read_ready if fetch.disk_waits_left else None
        read_log = PartitionLog.read if is_follower else read_for_consumer
        records = read_log(partition.log, offset, limit, read.end_offset, is_first, on_ready, fetch.copy_room)
        if records is None:
            return read if fetch.skips_cold else None
        if isinstance(records, ErrorCode):
            return PartitionRead(asked, records)
        if (
            len(records) == HEADER_SIZE
            and not is_follower
            and (end := next_offset(records)) < read.end_offset
        ):
            read.behind_gap = end
            return read
        # librdkafka defaults to read_committed, so skip the cost of `next_offset` in logs without aborts.
        if fetch.request.include_outcomes and records and not is_committed:
            read.undecided = partition.log.producers.state.open_transactions(read.end_offset)
        if (
            (is_committed or fetch.request.include_outcomes)
            and records
            and partition.log.producers.aborts.runs
        ):
            end = next_offset(records)
            aborted = aborted_transactions(partition.log, offset, read.end_offset if end < 0 else end)
            if isinstance(aborted, ErrorCode):
                return PartitionRead(asked, aborted)
            if aborted is None:
                rebuilding = slices.later(partition.log.producers.rebuild_index())
                if on_ready is None or fetch.skips_cold:
                    return read
                rebuilding.add_done_callback(lambda _: on_ready())
                return None
            read.aborted = aborted
        read.records = records
        if is_follower:
            throttle.on_sent(partition, fetch.replica_id, len(records))
            read.purge_point = partition.purge_point_for(fetch.replica_id, asked.fetch_offset)
            if records:
                _note_sent(partition, fetch.replica_id, offset)
        return read

    def discard(self, fetch: FetchParams, read: PartitionRead) -> None:
        """Refund to the replication throttle the bytes that were read for a follower but will not be sent."""
        if fetch.replica_id >= 0 and read.asked.partition is not None:
            self._replication.throttle.on_sent(read.asked.partition, fetch.replica_id, -len(read.records))

    @staticmethod
    def _offsets(asked: FetchPartition, partition: LocalPartition) -> PartitionRead:
        offsets = partition.replica.offsets
        return PartitionRead(asked, _NONE, offsets.high_watermark, offsets.last_stable, offsets.log_start)


def _note_sent(partition: LocalPartition, replica_id: int, offset: int) -> None:
    before, times = partition.sent.get(replica_id, (-1, 0))
    times = times + 1 if before == offset else 1
    partition.sent[replica_id] = offset, times
    # Verify the batches only at the 2nd, 4th, 8th... fetch of an offset: a follower with a full disk refetches too.
    if times > 1 and times.bit_count() == 1:
        check_refused(partition.log, offset)


def next_offset(records: Buffer | Region) -> int:
    """Return the offset after the last batch; -1 if the records are still in their file and it cannot be read."""
    if isinstance(records, Region):
        return records.next_offset()
    *_, (_, last) = iter_headers(records)
    return last.last_offset + 1
