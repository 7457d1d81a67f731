"""The producer's record accumulator: collects records into batches, and batches into Produce calls.

It does no I/O, and `now_ms` comes from one monotonic clock. A record of an unknown topic waits outside of any batch.
Records without a key stay with one partition until its batch is sent or full (KIP-480). A batch is sent when it is
full, has waited for `linger_ms`, or when a caller flushes, or waits for a record or for room. At most one batch per
partition and `MAX_CALLS_PER_NODE` calls per node are in flight, so that a busy node gets fewer and larger calls.

In a transaction the first record that fails also fails all others, and a partition never gets a new producer id.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate
from random import Random
from typing import Final, NamedTuple

from odradek.client.errors import (
    DeliveryTimeoutError,
    OdradekError,
    TransactionAbortedError,
    UnknownTopicError,
)
from odradek.client.outgoing.encoding import BATCH_OVERHEAD, BatchIdentity, Entry, EntryList
from odradek.client.outgoing.promises import ListPart, Promise
from odradek.client.producer.batches import PartitionQueue, ProducerBatch
from odradek.client.producer.metadata import ProducerMetadata
from odradek.client.producer.outcomes import BatchAction, batch_outcome, is_too_large, is_worth_splitting
from odradek.client.records import check_int
from odradek.proto.kafka.partitioner import Partitioner

MAX_CALLS_PER_NODE: Final = 5
MAX_CALL_BYTES: Final = 3 * 1024 * 1024
"""The size limit of one call, unless a single batch is larger: gRPC servers refuse more than 4 MiB by default."""
UNKNOWN_TOPIC_PATIENCE_MS: Final = 30_000
"""Records for a topic that is still unknown after this time fail with UnknownTopicError."""
UNKNOWN_PARTITION_PATIENCE_MS: Final = 2_000
"""How long records wait for an unknown partition of a known topic: the node's metadata may not have it yet."""
_BACKOFF_MS: Final = 50
_BACKOFF_MAX_MS: Final = 500


@dataclass(frozen=True, slots=True)
class BatchLimits:
    """The producer settings that govern batches. Sizes are uncompressed bytes, and times are ms."""

    batch_bytes: int
    linger_ms: int
    delivery_timeout_ms: int
    codec: int = 0
    is_idempotent: bool = True
    is_transactional: bool = False


class WaitingRecord(NamedTuple):
    """A record, or a list of them, that waits for the metadata of its topic."""

    partition: int | None
    entry: Entry | EntryList
    size: int
    promise: Promise
    since_ms: int


class ProduceCall(NamedTuple):
    """The batches of one Produce call to one node. `timeout_ms` is the time left for the batch that expires first."""

    node_id: int
    batches: list[ProducerBatch]
    timeout_ms: int


class _TopicQueues:
    """The batch queues of one topic, and the sticky partition for records without a key."""

    __slots__ = ("partition_count", "queues", "sticky")

    def __init__(self, partition_count: int) -> None:
        self.partition_count = partition_count
        self.queues: dict[int, PartitionQueue] = {}
        self.sticky: int | None = None

    def add_queue(self, topic: str, partition: int) -> PartitionQueue:
        queue = self.queues[partition] = PartitionQueue(topic, partition)
        return queue


class RecordAccumulator:
    """Batches records by partition, and retries or fails the batches. `freed_bytes` sums up all finished records."""

    def __init__(
        self, limits: BatchLimits, cluster: ProducerMetadata, partitioner: Partitioner, random: Random
    ) -> None:
        self._limits = limits
        self._cluster = cluster
        self._partitioner = partitioner
        self._random = random
        self._topics: dict[str, _TopicQueues] = {}
        self._waiting: dict[str, list[WaitingRecord]] = {}
        self._active: dict[PartitionQueue, None] = {}
        self._calls: dict[int, int] = {}
        self._identity: BatchIdentity | None = None
        self.freed_bytes = 0
        self.is_buffer_exhausted = False
        """A caller waits for room in the buffer, so batches do not linger."""
        self.awaited_ms = -1
        """When a caller has last begun to wait for its record. Batches from before then do not linger."""
        self.wants_identity = False
        self.has_written = False
        """A batch of the transaction is acknowledged."""
        self.failure: BaseException | None = None
        """The error of the first record that failed in the current transaction."""
        self.unreachable = ""
        """The addresses that do not answer, as text for the message of a delivery timeout."""

    # -- records in

    def append(
        self,
        topic: str,
        partition: int | None,
        entry: Entry | EntryList,
        size: int,
        promise: Promise,
        now_ms: int,
    ) -> bool:
        """Add a record to a batch, or a list of records with its `ListPart`. Returns True if the sender should wake up.

        If the partitioner raises, the error propagates and nothing is added."""
        known = self._topics.get(topic)
        if known is None or not known.partition_count:
            self._waiting.setdefault(topic, []).append(WaitingRecord(partition, entry, size, promise, now_ms))
            self._cluster.mark_stale(topic)
            return True
        if isinstance(entry, EntryList):
            assert isinstance(promise, ListPart)
            for chosen, indexes in self._by_partition(known, topic, partition, entry.entries).items():
                self._append_run(known, topic, chosen, entry, promise.part(indexes), now_ms)
            return True
        if partition is None:
            partition = self._partition_of(known, topic, entry[1])
        queue = known.queues.get(partition) or known.add_queue(topic, partition)
        batch = queue.open
        limit = self._limits.batch_bytes
        if batch is not None and batch.size + size <= limit:
            # `ProducerBatch.append`, inlined: nearly every record takes this path.
            batch.entries.append(entry)
            batch.promises.append(promise)
            batch.size += size
            return False
        if batch is not None:
            self._close(known, queue)
        batch = self._open(queue, now_ms)
        batch.append(entry, size, promise)
        if batch.size >= limit:
            self._close(known, queue)
        return True

    def _partition_of(self, known: _TopicQueues, topic: str, key: bytes | None) -> int:
        if key is None:
            if known.sticky is None:
                known.sticky = self._random.choice(self._cluster.led_partitions(topic))
            return known.sticky
        partition = self._partitioner(key, known.partition_count)
        if partition.__class__ is not int or partition < 0:
            return check_int("the result of partitioner", partition, 0)
        return partition

    def _by_partition(
        self, known: _TopicQueues, topic: str, partition: int | None, entries: list[Entry]
    ) -> Mapping[int | None, Sequence[int]]:
        """Return the indexes of a list's records for each partition. None: any partition, as no record has a key."""
        keys = [entry[1] for entry in entries] if partition is None else []
        if keys.count(None) == len(keys):
            return {partition: range(len(entries))}
        indexes: dict[int | None, list[int]] = defaultdict(list)
        for index, key in enumerate(keys):
            indexes[self._partition_of(known, topic, key)].append(index)
        return indexes

    def _append_run(
        self,
        known: _TopicQueues,
        topic: str,
        partition: int | None,
        listed: EntryList,
        promise: ListPart,
        now_ms: int,
    ) -> None:
        """Fill batches with the records of a list that `promise` stands for."""
        indexes, limit, first = promise.indexes, self._limits.batch_bytes, 0
        ends = list(accumulate([listed.sizes[index] for index in indexes], initial=0))
        while first < len(indexes):
            chosen = self._partition_of(known, topic, None) if partition is None else partition
            queue = known.queues.get(chosen) or known.add_queue(topic, chosen)
            batch = queue.open or self._open(queue, now_ms)
            fitting = bisect_right(ends, ends[first] + limit - batch.size) - 1
            until = max(fitting, first if batch.entries else first + 1)
            if taken := indexes[first:until]:
                batch.entries += [listed.entries[index] for index in taken]
                batch.promises.append(promise.part(taken))
                batch.size += ends[until] - ends[first]
            if until < len(indexes) or batch.size >= limit:
                self._close(known, queue)
            first = until

    def _open(self, queue: PartitionQueue, now_ms: int) -> ProducerBatch:
        queue.open = ProducerBatch(queue, now_ms, now_ms + self._limits.delivery_timeout_ms)
        self._active[queue] = None
        return queue.open

    @staticmethod
    def _close(known: _TopicQueues, queue: PartitionQueue) -> None:
        queue.close_open()
        if known.sticky == queue.partition:
            known.sticky = None

    def on_topics(self, known: dict[str, int], refused: dict[str, OdradekError], now_ms: int) -> None:
        """Apply a Metadata response: `known` has the partition counts of topics, `refused` the errors of the others."""
        for topic, partition_count in known.items():
            if partition_count == 0:
                continue
            found = self._topics.setdefault(topic, _TopicQueues(partition_count))
            if found.partition_count != partition_count:
                found.partition_count, found.sticky = partition_count, None
            self._fail_missing_partitions(found, now_ms)
            for waiting in self._waiting.pop(topic, ()):
                self._append_waiting(topic, waiting)
        for topic, error in refused.items():
            if isinstance(error, UnknownTopicError) and topic in self._topics:
                # New records wait, because a deleted topic may return with fewer partitions. The queues keep their
                # sequence numbers, because the response may come from a node with old metadata.
                self._topics[topic].partition_count = 0
            waiting_here = self._waiting.get(topic)
            if not waiting_here:
                continue
            self._cluster.mark_stale(topic)
            if isinstance(error, UnknownTopicError):
                if topic in self._topics:
                    continue  # the records wait until their delivery timeout, like the topic's batches
                # The topic may be in the middle of its creation.
                late = now_ms - UNKNOWN_TOPIC_PATIENCE_MS
                count = sum(1 for waiting in waiting_here if waiting.since_ms <= late)
                self._fail_waiting(topic, count, error)
            elif not error.is_retriable:
                self._fail_waiting(topic, len(waiting_here), error)

    def _append_waiting(self, topic: str, waiting: WaitingRecord) -> None:
        try:
            self.append(topic, *waiting)
        except Exception as error:  # the program's partitioner may raise anything
            self.freed_bytes += waiting.size
            self.note_failure(error)
            if not waiting.promise.done():
                waiting.promise.set_exception(error)

    def _fail_missing_partitions(self, known: _TopicQueues, now_ms: int) -> None:
        patience_ms = min(UNKNOWN_PARTITION_PATIENCE_MS, self._limits.delivery_timeout_ms // 2)
        for queue in known.queues.values():
            if queue.partition < known.partition_count or queue.in_flight is not None:
                continue
            text = f"topic {queue.topic!r} has no partition {queue.partition}, only 0 to {known.partition_count - 1}"
            for batch in queue.batches():
                if batch.created_ms + patience_ms <= now_ms:
                    self._give_up(batch, UnknownTopicError("UNKNOWN_TOPIC_OR_PARTITION", text, 3))

    def on_moved(self, partitions: Iterable[tuple[str, int]]) -> None:
        """End the retry backoff of partitions that have a new leader."""
        for topic, partition in partitions:
            known = self._topics.get(topic)
            queue = None if known is None else known.queues.get(partition)
            if queue is not None:
                queue.retry_at_ms = 0

    def on_identity(self, identity: BatchIdentity) -> None:
        """Set the producer id and epoch for partitions that have none."""
        self._identity = identity
        self.wants_identity = False

    def on_cluster_replaced(self, cluster_id: str) -> None:
        """Send the pending records with a producer id of the new cluster, or fail those of a transaction."""
        for known in self._topics.values():
            known.partition_count = 0
            for queue in known.queues.values():
                queue.is_of_old_cluster = True
        self._identity = None
        text = f"the cluster of the transaction was replaced by cluster {cluster_id}"
        self.note_failure(TransactionAbortedError("INCONSISTENT_CLUSTER_ID", text, is_retriable=True))

    def begin_transaction(self, identity: BatchIdentity) -> None:
        """Restart all partitions at sequence 0 with the transaction's identity. No record may be pending."""
        assert not self._active and not self._waiting
        for known in self._topics.values():
            known.queues = {}
        self._identity, self.failure, self.has_written = identity, None, False

    def note_failure(self, error: BaseException) -> None:
        if self._limits.is_transactional and self.failure is None:
            self.failure = error

    # -- batches out

    def flush(self) -> int:
        """Close all open batches, so that none lingers. Returns the newest batch id, to pass to `is_flushed`."""
        for queue in self._active:
            self._close(self._topics[queue.topic], queue)
        return max((batch.id for queue in self._active for batch in queue.batches()), default=-1)

    def is_flushed(self, mark: int) -> bool:
        """Whether all batches that existed when `flush` returned `mark` are acknowledged or have failed."""
        return not any(batch.id <= mark for queue in self._active for batch in queue.batches())

    def has_waiting(self, sent_by_ms: int) -> bool:
        """Whether a record that was sent by this time still waits for the metadata of its topic."""
        return any(waiting[0].since_ms <= sent_by_ms for waiting in self._waiting.values())

    def drain(self, now_ms: int) -> list[ProduceCall]:
        """Return the Produce calls to send now. The sender must report each batch's outcome and each call's end."""
        self._expire(now_ms)
        if self.failure is not None:
            self.fail_all(
                TransactionAbortedError("TRANSACTION_ABORTABLE", f"an earlier record failed: {self.failure}")
            )
        by_node: dict[int, list[ProducerBatch]] = {}
        for queue in list(self._active):
            if queue.in_flight is not None or queue.retry_at_ms > now_ms or not self._is_ready(queue, now_ms):
                continue
            leader = self._cluster.leader_of(queue.topic, queue.partition)
            if leader is None or self._calls.get(leader, 0) >= MAX_CALLS_PER_NODE:
                continue
            if queue.is_of_old_cluster:
                queue.leave_old_cluster()
            if not self._has_identity(queue):
                continue
            if not queue.closed:
                self._close(self._topics[queue.topic], queue)
            batch = queue.take()
            if self._limits.is_idempotent:
                queue.number(batch, self._identity)
            by_node.setdefault(leader, []).append(batch)
        return [
            call for node_id, batches in by_node.items() for call in self._calls_of(node_id, batches, now_ms)
        ]

    def _calls_of(self, node_id: int, batches: Sequence[ProducerBatch], now_ms: int) -> list[ProduceCall]:
        groups: list[list[ProducerBatch]] = []
        room = 0
        for batch in batches:
            if batch.size > room or not groups:
                groups.append([])
                room = MAX_CALL_BYTES
            groups[-1].append(batch)
            room -= batch.size
        self._calls[node_id] = self._calls.get(node_id, 0) + len(groups)
        return [
            ProduceCall(node_id, group, max(1, min(batch.deadline_ms for batch in group) - now_ms))
            for group in groups
        ]

    def _is_ready(self, queue: PartitionQueue, now_ms: int) -> bool:
        if queue.closed or queue.open is None:
            return bool(queue.closed)
        has_lingered = queue.open.created_ms + self._limits.linger_ms <= now_ms
        return has_lingered or self.is_buffer_exhausted or queue.open.created_ms <= self.awaited_ms

    def _has_identity(self, queue: PartitionQueue) -> bool:
        if not self._limits.is_idempotent or queue.identity is not None or self._identity is not None:
            return True
        self.wants_identity = True
        return False

    def next_deadline(self, now_ms: int) -> int | None:
        """Return the time in ms of the next linger, retry or delivery deadline; None if there is none."""
        deadlines: list[int] = []
        for queue in self._active:
            if queue.in_flight is not None:
                continue
            oldest = queue.closed[0] if queue.closed else queue.open
            assert oldest is not None, "an active queue holds a batch"
            deadlines.append(oldest.deadline_ms)
            if queue.retry_at_ms > now_ms:
                deadlines.append(queue.retry_at_ms)
            elif not queue.closed and oldest.created_ms + self._limits.linger_ms > now_ms:
                deadlines.append(oldest.created_ms + self._limits.linger_ms)
        timeout = self._limits.delivery_timeout_ms
        deadlines.extend(waiting[0].since_ms + timeout for waiting in self._waiting.values())
        return min(deadlines, default=None)

    # -- outcomes

    def on_call_ended(self, node_id: int) -> None:
        """Free the slot of a call to this node, whether the call succeeded or failed."""
        self._calls[node_id] -= 1

    def on_success(self, batch: ProducerBatch, base_offset: int, log_append_time_ms: int) -> None:
        """Complete a batch that was written. `base_offset` is -1 if the leader no longer has a duplicate's offset."""
        if batch.queue not in self._active:  # after `fail_all`
            return
        self.has_written = True
        batch.queue.finish(batch)
        batch.succeed(base_offset, log_append_time_ms)
        self._free(batch)

    def on_failure(self, batch: ProducerBatch, error: OdradekError, now_ms: int) -> None:
        """Retry, split or fail a batch, depending on its Produce error."""
        queue = batch.queue
        if queue not in self._active:
            return
        outcome = batch_outcome(error)
        if outcome.action is BatchAction.SUCCEED:
            self.on_success(batch, -1, -1)
            return
        batch.last_error = error
        batch.is_unknown = batch.is_unknown or outcome.is_unknown
        if outcome.is_misdirected:
            self._cluster.mark_stale(queue.topic)
        queue.put_back(batch)
        is_certain = not batch.is_unknown
        if outcome.action is BatchAction.RETRY:
            self._delay(queue, batch, error, now_ms)
        elif (
            outcome.action is BatchAction.RENUMBER
            and is_certain
            and self._limits.is_idempotent
            and not self._limits.is_transactional
        ):
            self._renumber(queue, batch)
            self._delay(queue, batch, error, now_ms)
        elif outcome.action is BatchAction.SPLIT and is_certain and is_worth_splitting(batch.entries, error):
            queue.split(batch, len(batch.entries) // 2)
        elif is_certain and is_too_large(error) and batch.drop_trace_headers():
            pass  # it waits at the front of its queue, and may fit now
        else:
            if outcome.action is BatchAction.RENUMBER:
                self._forget_identity(queue)
            self._give_up(batch, error)

    def on_partly_refused(self, batch: ProducerBatch, fitting: int, error: OdradekError) -> None:
        """Send the first records of a batch again, for which a queue has room, and fail the others."""
        queue = batch.queue
        if queue not in self._active:
            return
        queue.put_back(batch)
        rest = queue.split(batch, fitting)
        queue.closed.remove(rest)
        self.note_failure(error)
        rest.fail(error)
        self._free(rest)

    def on_invalid_records(self, batch: ProducerBatch, errors: dict[int, OdradekError]) -> None:
        """Fail the records of a batch that the node has named by their places, and send the others again."""
        queue = batch.queue
        if queue not in self._active:
            return
        first_error = errors[min(errors)]
        queue.put_back(batch)
        queue.forget_numbers(batch)
        batch.encoded = None
        self.note_failure(first_error)
        batch.fail_records(errors)
        if not batch.entries:
            queue.give_up(batch)
            self._free(batch)

    def _delay(self, queue: PartitionQueue, batch: ProducerBatch, error: OdradekError, now_ms: int) -> None:
        wait = float(min(_BACKOFF_MAX_MS, _BACKOFF_MS << min(batch.attempts - 1, 10)))
        if error.retry_after_ms is not None:
            wait = max(wait, min(error.retry_after_ms, _BACKOFF_MAX_MS))
        queue.retry_at_ms = now_ms + round(wait * (0.75 + self._random.random() / 2))

    def _renumber(self, queue: PartitionQueue, batch: ProducerBatch) -> None:
        """Restart a partition with a new producer id, because its leader has lost the state of the old one."""
        queue.forget_numbers(batch)
        self._forget_identity(queue)

    def _forget_identity(self, queue: PartitionQueue) -> None:
        if queue.identity is not None and queue.identity == self._identity:
            self._identity = None
        queue.identity = None

    def _give_up(self, batch: ProducerBatch, error: OdradekError) -> None:
        """Fail the oldest batch of a queue. The batch must not be in flight."""
        queue = batch.queue
        if batch.base_sequence >= 0 and batch.is_unknown:
            self._forget_identity(queue)
        self.note_failure(error)
        queue.give_up(batch)
        batch.fail(error)
        self._free(batch)

    def _free(self, batch: ProducerBatch) -> None:
        self.freed_bytes += batch.size - BATCH_OVERHEAD
        if batch.queue.is_empty:
            self._active.pop(batch.queue, None)

    def _expire(self, now_ms: int) -> None:
        for queue in list(self._active):
            while queue.in_flight is None and not queue.is_empty:
                batch = queue.closed[0] if queue.closed else queue.open
                if batch is None or batch.deadline_ms > now_ms:
                    break
                self._give_up(batch, self._timeout_of(batch))
        for topic in list(self._waiting):
            late = now_ms - self._limits.delivery_timeout_ms
            count = sum(1 for waiting in self._waiting[topic] if waiting.since_ms <= late)
            if count:
                why = (
                    self._because(self._cluster.last_error)
                    or ", and the cluster did not create it: read the log of the nodes"
                )
                text = f"topic {topic!r} was not found within {self._limits.delivery_timeout_ms} ms{why}"
                self._fail_waiting(topic, count, DeliveryTimeoutError(text, is_unknown=False))

    def _timeout_of(self, batch: ProducerBatch) -> DeliveryTimeoutError:
        topic, partition = batch.queue.topic, batch.queue.partition
        partition_count = self._cluster.partition_count(topic)
        if partition >= partition_count:
            why = f"; the topic has {partition_count} partitions, counted from 0"
        else:
            why = self._because(batch.last_error or self._cluster.last_error)
        text = f"{topic}-{partition}: not acknowledged within {self._limits.delivery_timeout_ms} ms{why}"
        error = DeliveryTimeoutError(text, is_unknown=batch.is_unknown)
        error.__cause__ = batch.last_error
        return error

    def _because(self, error: OdradekError | None) -> str:
        if error is None:
            return self.unreachable
        # The last attempt may have had only a millisecond left.
        more = self.unreachable if error.reason == "DEADLINE_EXCEEDED" else ""
        return f"; the last attempt failed with {error}{more}"

    def _fail_waiting(self, topic: str, count: int, error: OdradekError) -> None:
        """Fail the oldest `count` records that wait for this topic."""
        waiting = self._waiting[topic]
        for record in waiting[:count]:
            self.note_failure(error)
            if not record.promise.done():
                record.promise.set_exception(error)
            self.freed_bytes += record.size
        del waiting[:count]
        if not waiting:
            del self._waiting[topic]

    def on_denied(self, error: OdradekError) -> None:
        """Fail all pending records after a refusal of the client, except in partitions that have a batch in flight."""
        for topic in list(self._waiting):
            self._fail_waiting(topic, len(self._waiting[topic]), error)
        for queue in list(self._active):
            for batch in list(queue.batches()) if queue.in_flight is None else ():
                self._give_up(batch, error)

    def fail_all(self, error: OdradekError) -> None:
        """Fail all records, also those in flight."""
        for topic in list(self._waiting):
            self._fail_waiting(topic, len(self._waiting[topic]), error)
        for queue in list(self._active):
            for batch in queue.batches():
                batch.fail(error)
                self.freed_bytes += batch.size - BATCH_OVERHEAD
        self._active.clear()
        for known in self._topics.values():
            known.queues = {}
