"""Appends the batches of Produce requests, and keeps the requests that wait until their batches can be acknowledged.

`acks=all` waits for the high watermark, which counts only records that are fsynced on every in-sync replica. `acks=1`
waits for the local fsync and a valid lease from the controller (`partition/acknowledgements`). `acks=0` gets no
response but waits like `acks=1`, so that the connection's next request sees the records if the topic has no followers.

A request with many partitions or a large batch yields to the event loop; its connection's later requests wait."""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Hashable
from copy import copy
from functools import partial
from typing import Any, Final, Protocol, TypeVar

from odradek.common.slices import Steps
from odradek.node.partition.partition import LocalPartition, OffsetWaiter
from odradek.node.partition.replicas import ACKS_ALL, Replicas
from odradek.node.runtime.deadline_timer import NewTimer
from odradek.node.runtime.serial_queue import SerialQueue
from odradek.node.transactions.verification import RETRY, Verified, admit
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import CODEC_MASK, HEADER_SIZE, TRANSACTIONAL, parse_header
from odradek.storage.partition.append_result import AppendResult
from odradek.storage.partition.large_batches import write_then
from odradek.storage.validation.batch_validator import Rejected, Validated, takes_long, validate_steps

Records = bytearray | memoryview
"""One batch in a writable buffer: the log sets its offsets in place."""

VALID_ACKS: Final = (ACKS_ALL, 0, 1)
SMALL_BYTES: Final = 16 * 1024
"""An uncompressed batch up to this size is always appended without yielding to the event loop."""
_WITHOUT_ID: Final = AppendResult.failed(
    ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    "the batch is transactional, and the request has no transactional id",
)
_NOT_ADMITTED: Final = {
    # As in Kafka: all producers retry after this error, and none looks for another leader.
    RETRY: (
        ErrorCode.NOT_ENOUGH_REPLICAS,
        "the transaction coordinator has not confirmed this partition yet",
    ),
    ErrorCode.TRANSACTION_ABORTABLE: (
        ErrorCode.TRANSACTION_ABORTABLE,
        "the partition is not in the transaction",
    ),
}
SWEEP_MS_MIN: Final = 20
"""The minimum Produce timeout, and the minimum interval between scans of all waiting requests for timeouts."""
_ATTRIBUTES_AT: Final = 22  # the low byte of a batch's attributes

log = logging.getLogger(__name__)


class WaitingProduce(OffsetWaiter, Protocol):
    """A Produce request that waits until its batches may be acknowledged."""

    def expire(self) -> None:
        """Called when the request's `timeout_ms` has passed."""


class PartitionWrite:
    """Batches for one partition, of which all or none are appended. A constructor would double its cost."""

    __slots__ = ("batches", "checked", "partition", "result", "terms", "version")

    partition: LocalPartition
    batches: list[Records]
    terms: tuple[int, int]
    """The acks and the timeout in ms."""
    version: int
    """The version of the Produce request. It matters only for a compressed or transactional batch, which is alone."""
    checked: Validated | Rejected | None
    """For one batch: the result of its validation, if that was done in advance."""
    result: AppendResult


W = TypeVar("W", bound=PartitionWrite)


class ProduceService:
    """Appends the batches of all Produce requests on a broker, and times out those that wait to be acknowledged.

    Record timestamps are checked against `clock`, in wall-clock ms."""

    def __init__(
        self,
        replicas: Replicas,
        clock: Callable[[], int],
        new_timer: NewTimer,
    ) -> None:
        self._replicas = replicas
        self.clock = clock
        self._timer = new_timer(self._sweep)
        self.deadlines_ms: dict[WaitingProduce, int] = {}
        """The requests that wait for their acknowledgement."""
        self.drained: asyncio.Event | None = None
        """While the node stops: to be set whenever a request ends."""
        self.appending: dict[str, SerialQueue] = {}
        """The requests that are not appended completely, by connection id."""
        self.limiting_queues: dict[str, list[str]] = {}
        """By topic, the queues whose length limits its batches must pass first (`queues/limits`)."""

    def in_order(
        self, connection_id: str, appends: Steps[None], gate: asyncio.Future[None] | None = None
    ) -> None:
        """Queue a request's appends behind those of its connection's earlier requests, and behind a `gate` future."""
        if connection_id not in self.appending:
            self.appending[connection_id] = SerialQueue(0, partial(self._on_appended, connection_id))
        self.appending[connection_id].add(appends, gate)

    def _on_appended(self, connection_id: str) -> None:
        del self.appending[connection_id]
        if self.drained is not None:
            self.drained.set()

    def find(self, topic: str, index: int) -> Steps[LocalPartition | ErrorCode]:
        """Return the partition if this broker leads it, or else the error. Waits until it can take an append."""
        yield from self._replicas.prepare(topic, index)
        while isinstance(found := self._replicas.find(topic, index), LocalPartition):
            if found.long_append:
                # Drive that append, as waiting would only compete for time slices.
                yield next(found.long_append, None)
            elif (log := found.log).is_ready or log.is_offline:
                break
            elif (yield from log.prepare_append()) and not log.is_offline:
                return self._replicas.find(topic, index)  # the append meets the error too, and reports it
        return found

    def check(
        self, found: LocalPartition | ErrorCode, topic_id: bytes | None, acks: int
    ) -> LocalPartition | AppendResult:
        """Validate `acks` and the topic id (None in old versions). Return the partition, or the error result."""
        if acks not in VALID_ACKS:
            message = f"acks={acks} is invalid: use -1 (all), 0 or 1"
            return AppendResult.failed(ErrorCode.INVALID_REQUIRED_ACKS, message)
        if not isinstance(found, LocalPartition):
            return AppendResult.failed(found)
        if topic_id is not None and topic_id != found.topic_id:  # the topic was created again
            return AppendResult.failed(ErrorCode.UNKNOWN_TOPIC_ID)
        return found

    def takes_long(self, partition: LocalPartition, records: Records) -> bool:
        """Whether appending this batch at once would block the event loop too long, so that it needs `append_long`."""
        if _ATTRIBUTES_AT < len(records) <= SMALL_BYTES and not records[_ATTRIBUTES_AT] & CODEC_MASK:
            return False  # saves parsing the header
        return takes_long(records, partition.log.config)

    def append_long(
        self,
        partition: LocalPartition,
        records: Records,
        version: int,
        append: Callable[[Validated | Rejected], None],
    ) -> Steps[None]:
        """Validate and write a large batch, yielding to the event loop. Then pass the validation result to `append`."""

        def end(checked: Validated | Rejected) -> None:
            partition.long_append = None
            append(checked)

        def steps() -> Steps[None]:
            now_ms = self.clock()
            checked = yield from validate_steps(records, partition.log.config, 0, 0, now_ms, version)
            if isinstance(checked, Validated) and partition.replica.is_leader:
                yield from write_then(partition.log, checked.records, now_ms, partial(end, checked))
            else:
                end(checked)

        own = steps()
        partition.long_append = own
        try:
            yield from own
        finally:
            if partition.long_append is own:
                partition.long_append = None

    def append(
        self,
        writes: deque[W],
        has_lease: bool,
        waiter: WaitingProduce | None = None,
        bulk: Hashable = None,
        verified: Verified | None = None,
    ) -> W | None:
        """Take writes from the queue and append them. Stop at the first whose `result` is final, and return it.

        The others wait for their acknowledgement: `waiter` is called back later, or else the write itself. `verified`
        is the transaction coordinator's verdict, None for a request without a transactional id."""
        now_ms = self.clock()
        may_skip_checks = self._trusts_roles(has_lease)
        timer_timeout_ms = None  # the timeout for which `deadline_ms` is computed and the timer is set
        while writes:
            write = writes.popleft()
            batches = write.batches
            if not batches:
                continue
            partition = write.partition
            replica = partition.replica
            try:
                # Check that this node may append. For most writes, a few flags show that `_refusal` would find nothing.
                first = batches[0]
                is_transactional = len(first) >= HEADER_SIZE and first[_ATTRIBUTES_AT] & TRANSACTIONAL
                is_writable = replica.is_leader and replica.has_enough_replicas and not partition.is_closed
                if is_transactional or not (may_skip_checks and is_writable):
                    refusal = self._refusal(write, has_lease, verified)
                    if refusal is not None:
                        write.result = refusal
                        return write

                # Append.
                gaps = partition.sequence_gaps
                result = partition.log.append_as_leader(
                    batches, replica.leader_epoch, now_ms, write.version, gaps, bulk, write.checked
                )
                if result.error:
                    write.result = self._failed(write, result)
                    return write
                if partition.log.config.remote_storage_enable:
                    result.log_start_offset = self._replicas.first_offset(partition)
                write.result = result
                end = result.last_offset + 1

                # Count the write, and tell those who read above the high watermark.
                traffic = partition.traffic
                traffic.produces += len(batches)
                write.checked = None
                batches.clear()
                offsets = replica.offsets
                if result.size:  # otherwise it is a retry of a batch that the log has
                    assert end == offsets.log_end, f"{partition} ends at {offsets.log_end} after {result}"
                    partition.appended_bytes += result.size
                    traffic.bytes_in += result.size
                    traffic.messages_in += end - result.base_offset
                    if replica.followers or partition.log.appends_need_upkeep:
                        self._replicas.after_append(partition, result.base_offset)
            except Exception:  # the other writes have nothing to do with it
                log.exception("bug: an append to %s failed", partition)
                write.result = AppendResult.failed(ErrorCode.UNKNOWN_SERVER_ERROR)
                batches.clear()  # the log may have them, so they are not tried again
                return write

            # Wait until the records are as safe as `acks` demands.
            acks, timeout_ms = write.terms
            if acks == ACKS_ALL:
                safe_end = offsets.high_watermark
                waiters = partition.produce_waiters
            else:
                safe_end = offsets.acknowledgeable_end
                waiters = partition.durable_waiters
            if end <= safe_end:
                return write
            if timeout_ms != timer_timeout_ms:
                timer_timeout_ms = timeout_ms
                deadline_ms = self._timer.monotonic_ms() + max(timeout_ms, SWEEP_MS_MIN)
                self._timer.schedule(deadline_ms)
            waiting: Any = write if waiter is None else waiter
            waiters.append((end, waiting))
            self.deadlines_ms[waiting] = deadline_ms
        return None

    def _trusts_roles(self, has_lease: bool) -> bool:
        """Whether a replica that says it leads surely does: the lease holds, and no new metadata waits for it."""
        return has_lease and not self._replicas.updates and not self._replicas.deletions.pending

    def _refusal(
        self, write: PartitionWrite, has_lease: bool, verified: Verified | None
    ) -> AppendResult | None:
        """Check the leadership, the transaction, the lease and the ISR. Return None if the log may have the write."""
        partition = write.partition
        first = write.batches[0]
        acks, _timeout_ms = write.terms
        found = self._replicas.find(partition.topic, partition.index)
        if found is not partition:
            return AppendResult.failed(
                found if isinstance(found, ErrorCode) else ErrorCode.NOT_LEADER_OR_FOLLOWER
            )
        is_transactional = len(first) >= HEADER_SIZE and first[_ATTRIBUTES_AT] & TRANSACTIONAL
        if is_transactional and (refusal := _transaction_refusal(partition, first, verified)):
            return refusal
        if not has_lease:
            partition.sequence_gaps.on_refused(first)
            return AppendResult.failed(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        if acks == ACKS_ALL and not partition.replica.has_enough_replicas:
            return self._failed(write, AppendResult.failed(ErrorCode.NOT_ENOUGH_REPLICAS))
        return None

    def _failed(self, write: PartitionWrite, result: AppendResult) -> AppendResult:
        """Count a write that failed, and add the log start offset to its result."""
        partition = write.partition
        error = result.error
        # Several batches are tried again one by one.
        if len(write.batches) == 1 and error is not ErrorCode.NOT_LEADER_OR_FOLLOWER:
            partition.traffic.produces += 1
            partition.traffic.failed_produces += 1
            if error.retriable:  # e.g. a full disk, where a later, smaller batch might still fit
                partition.sequence_gaps.on_refused(write.batches[0])
        if not partition.log.is_offline:
            result = copy(result)
            result.log_start_offset = self._replicas.first_offset(partition)
        return result

    def await_commit(
        self, partition: LocalPartition, end: int, waiter: WaitingProduce, timeout_ms: int
    ) -> None:
        """Let a request wait, as with acks=all, for the records below `end`, which others have appended."""
        assert partition.log.offsets.high_watermark < end, (partition, end)
        deadline_ms = self._timer.monotonic_ms() + max(timeout_ms, SWEEP_MS_MIN)
        self._timer.schedule(deadline_ms)
        partition.produce_waiters.append((end, waiter))
        self.deadlines_ms[waiter] = deadline_ms

    def finish(self, waiter: WaitingProduce) -> None:
        """Remove a Produce request from those that wait for acknowledgement."""
        self.deadlines_ms.pop(waiter, None)
        if self.drained is not None:
            self.drained.set()

    async def drain(self) -> None:
        """Wait until no Produce request is being appended or waits for its acknowledgement."""
        while self.deadlines_ms or self.appending:
            self.drained = asyncio.Event()
            await self.drained.wait()

    def stop(self) -> None:
        """Cancel all queued and unfinished appends."""
        while self.appending:
            self.appending.popitem()[1].stop()

    def _sweep(self, now_ms: int) -> int | None:
        for waiter in [waiter for waiter, due_ms in self.deadlines_ms.items() if due_ms <= now_ms]:
            waiter.expire()
        return max(min(self.deadlines_ms.values()), now_ms + SWEEP_MS_MIN) if self.deadlines_ms else None


def run_alone(partition: LocalPartition, steps: Steps[None]) -> Steps[None]:
    """Run long work on a batch, right after `find`. The partition's other writes wait, and may run its steps."""

    def then_release() -> Steps[None]:
        try:
            yield from steps
        finally:
            if partition.long_append is own:
                partition.long_append = None

    own = then_release()
    partition.long_append = own
    yield from own


def _transaction_refusal(
    partition: LocalPartition, records: Records, verified: Verified | None
) -> AppendResult | None:
    if verified is None:
        return _WITHOUT_ID
    header = parse_header(records)
    error = admit(
        partition.log.producer(header.producer_id), header, partition.topic, partition.index, verified
    )
    if not error:
        return None
    if error is RETRY:
        partition.sequence_gaps.on_refused(records)
    error, message = _NOT_ADMITTED.get(error, (error, None))
    return AppendResult.failed(error, message)
