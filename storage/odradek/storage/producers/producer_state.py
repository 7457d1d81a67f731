"""Tracks the idempotent and transactional producers of one partition, like Kafka's ProducerStateManager.

It decides whether a client's batch is new, a duplicate, out of order or fenced, and it knows the open transactions and
so the first unstable offset. It does no I/O, and does not ask a transaction's coordinator.

Invariants: the last 5 batches of each producer id are known, all of one epoch. Open transactions are in the order of
their first offsets. `check` never changes anything. `update` never refuses anything, so it also serves replication and
replay. At most `max_producers` ids are kept: beyond that, the one idle longest is forgotten as if it had expired.

Sparse producers: ids from `FIRST_SPARSE_PRODUCER_ID` on belong to senders that number their records themselves and
spread them over partitions. A partition sees only some of the numbers, so a batch is in sequence if it has a higher
number or a later epoch. An older batch that is not among the last five is refused, never reported as written.

Expiry: Kafka counts from the newest timestamp in the batches, so a producer of old timestamps would expire while it
writes. Here expiry counts from that timestamp or from the time of the append, whichever is later.

Source: KIP-98, KIP-360, KIP-890; ProducerStateManager, ProducerAppendInfo, ProducerStateEntry of Kafka 4.3. Without
tiered storage a snapshot has each producer's last batch only; `refill` brings back the other four from the log.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import OrderedDict
from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import Final, NamedTuple, Protocol

from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import (
    ARRIVAL_TIME,
    CONTROL,
    FIELD_ATTRIBUTES,
    FIELD_BASE_OFFSET,
    FIELD_BASE_SEQUENCE,
    FIELD_BASE_TIMESTAMP,
    FIELD_LAST_OFFSET_DELTA,
    FIELD_MAX_TIMESTAMP,
    FIELD_PRODUCER_EPOCH,
    FIELD_PRODUCER_ID,
    FIELD_RECORD_COUNT,
    MAX_SEQUENCE,
    TRANSACTIONAL,
    BatchHeader,
    EndTxnMarker,
    HeaderFields,
)
from odradek.storage.producers.producer_entry import (
    BATCHES_RETAINED,
    FIRST_SPARSE_PRODUCER_ID,
    NO_OFFSET,
    CorruptSnapshot,
    ProducerEntry,
    RetainedBatch,
    SnapshotTrailer,
    decode_snapshot,
    decode_trailer,
    encode_snapshot,
)

DEFAULT_MAX_PRODUCERS: Final = 20_000
"""The most producer ids that a partition keeps, at about 600 bytes each."""

_MAX_EPOCH: Final = 32767
_EVICTION_TRIES: Final = 16


class Duplicate(NamedTuple):
    """The offsets of a retried batch that is in the log already. The Produce succeeds with them, without an append."""

    base_offset: int
    last_offset: int
    timestamp: int
    """Maximum timestamp of the batch as it was appended, in ms."""


class CompletedTxn(NamedTuple):
    """A transaction with records in this partition that a commit or abort marker has ended."""

    producer_id: int
    first_offset: int
    last_offset: int
    """The offset of the marker."""
    is_aborted: bool
    last_stable_offset: int
    """The last stable offset once this transaction is complete, for the transaction index entry of an abort."""


class ActiveProducer(NamedTuple):
    """The state of one producer as a DescribeProducers response shows it."""

    producer_id: int
    producer_epoch: int
    last_sequence: int
    last_timestamp: int
    coordinator_epoch: int
    current_txn_start_offset: int


class SequenceGapPolicy(Protocol):
    """Decides whether a batch that skips sequence numbers gets a retriable error, not OUT_OF_ORDER_SEQUENCE_NUMBER."""

    def may_skip(self, header: BatchHeader, producer: ProducerEntry) -> bool:
        """Whether the batch is accepted, because its producer has given up the numbers that it skips."""

    def ask_again(self, header: BatchHeader, last_offset: int) -> bool:
        """Whether the producer should retry the batch. `last_offset` is that of its last batch here, or -1."""


class ProducerState:
    """The sequence numbers, epochs and open transactions of all producers of one partition."""

    __slots__ = (
        "_entries",
        "_last_marker_offset",
        "_log_start_offset",
        "_max_producers",
        "_oldest_seen_ms",
        "_open",
        "_unreplicated",
    )

    def __init__(self, max_producers: int = DEFAULT_MAX_PRODUCERS) -> None:
        self._max_producers = max_producers
        self._entries: dict[int, ProducerEntry] = {}  # least recently changed first
        self._open: OrderedDict[int, int] = OrderedDict()  # first offset -> producer id, ascending
        self._unreplicated: list[tuple[int, int]] = []
        """First offset and marker offset of ended transactions that may lie above the high watermark, both ascending. A
        transaction inside a longer one is left out.
        """
        self._last_marker_offset = NO_OFFSET
        self._log_start_offset = 0
        self._oldest_seen_ms: int | None = None  # lower bound of `seen_ms` among entries that may expire

    def __len__(self) -> int:
        return len(self._entries)

    def entry(self, producer_id: int) -> ProducerEntry | None:
        """Return the state of one producer, which the caller must not change."""
        return self._entries.get(producer_id)

    # ---- checking a client's batch

    def check(
        self,
        header: BatchHeader,
        *,
        first_sequence_is_zero: bool = False,
        gaps: SequenceGapPolicy | None = None,
    ) -> Duplicate | ErrorCode | None:
        """Check epoch and sequence of a client's data batch. Returns None if it may be appended. Changes nothing.

        `first_sequence_is_zero`: the producer follows transactions V2, which start every epoch at sequence 0, so an
        unknown producer may not start elsewhere.

        For a batch that skips sequence numbers, such as an unknown producer's that does not begin at 0, the policy
        `gaps` may choose a retriable NOT_LEADER_OR_FOLLOWER. Else it is out of order, or accepted if the producer is
        unknown.
        """
        if header.producer_id < 0:
            return None
        entry = self._entries.get(header.producer_id)
        first = header.base_sequence
        if entry is None:
            if first > 0 and header.producer_id < FIRST_SPARSE_PRODUCER_ID and _asks(gaps, header, NO_OFFSET):
                return ErrorCode.NOT_LEADER_OR_FOLLOWER
            return ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER if first_sequence_is_zero and first != 0 else None
        if entry.epoch == header.producer_epoch:
            is_plain = entry.batches and entry.txn_first_offset == NO_OFFSET
            if is_plain and first == entry.batches[-1].last_sequence + 1:
                return None  # nearly every batch
            # At an abort, librdkafka gives the sequence numbers of batches that wait for a retry to the next
            # records, even if the batches were written. Taken for a duplicate, those records would be lost. This
            # error makes it abort and raise its epoch, whereas OUT_OF_ORDER_SEQUENCE_NUMBER is fatal.
            if header.is_transactional and entry.is_of_ended_txn(first):
                return ErrorCode.UNKNOWN_PRODUCER_ID
            batch = entry.find(first, header.last_sequence)
            if batch is not None:
                return Duplicate(batch.base_offset, batch.last_offset, batch.timestamp)
        elif header.producer_epoch < entry.epoch:
            return ErrorCode.INVALID_PRODUCER_EPOCH
        if not entry.is_next(header, first_sequence_is_zero):
            return _out_of_sequence(gaps, header, entry)
        if entry.txn_first_offset != NO_OFFSET and not header.is_transactional:
            return ErrorCode.INVALID_TXN_STATE
        return None

    def are_next(self, headers: Sequence[HeaderFields]) -> bool:
        """Whether each batch continues its producer's sequence outside a transaction.

        That is nearly every batch, and `check` accepts them one after the other. It decides on all others.
        """
        expected: dict[int, int] = {}
        for header in headers:
            producer_id = header[FIELD_PRODUCER_ID]
            sequence = header[FIELD_BASE_SEQUENCE]
            entry = self._entries.get(producer_id)
            if entry is None or entry.epoch != header[FIELD_PRODUCER_EPOCH] or not entry.batches:
                return False
            last = entry.batches[-1]
            first = expected.get(producer_id) or last.last_sequence + 1
            if sequence != first:
                # A sparse producer skips numbers. After a batch that wraps around, a higher one may be a retry.
                has_wrapped = last.last_sequence < last.offset_delta
                if producer_id < FIRST_SPARSE_PRODUCER_ID or sequence < first or has_wrapped:
                    return False
            if entry.txn_first_offset != NO_OFFSET:
                return False
            expected[producer_id] = sequence + header[FIELD_RECORD_COUNT]
        return True

    def check_marker(
        self, header: BatchHeader, marker: EndTxnMarker, *, transaction_version: int = 1
    ) -> ErrorCode | None:
        """Check the epochs of a transaction marker. Under transactions V2 a marker has a bumped producer epoch."""
        entry = self._entries.get(header.producer_id)
        if entry is None:
            return None
        epoch = header.producer_epoch
        if epoch < entry.epoch:
            return ErrorCode.INVALID_PRODUCER_EPOCH
        # A repeated marker is fine, unless a transaction is open: it would end one that is not its own.
        is_stale = transaction_version >= 2 and epoch == entry.epoch and epoch != _MAX_EPOCH
        if is_stale and entry.txn_first_offset != NO_OFFSET:
            return ErrorCode.INVALID_PRODUCER_EPOCH
        if entry.coordinator_epoch > marker.coordinator_epoch:
            return ErrorCode.TRANSACTION_COORDINATOR_FENCED
        return None

    # ---- what has been appended

    def update(
        self, header: HeaderFields, marker: EndTxnMarker | None = None, now_ms: int = -1
    ) -> CompletedTxn | None:
        """Apply a batch that is in the log, with its final offsets in `header`, whoever wrote it.

        `marker` is the parsed record of a transaction marker, else None. `now_ms` is the time of the append, if known.
        Returns the transaction that a marker has ended, if it has records here. An aborted one belongs in the
        transaction index.
        """
        producer_id = header[FIELD_PRODUCER_ID]
        attributes = header[FIELD_ATTRIBUTES]
        if producer_id < 0 or (attributes & CONTROL and marker is None):
            return None
        epoch = header[FIELD_PRODUCER_EPOCH]
        sequence = header[FIELD_BASE_SEQUENCE]
        offset = header[FIELD_BASE_OFFSET]
        delta = header[FIELD_LAST_OFFSET_DELTA]
        last_offset = offset + delta
        newest = header[FIELD_BASE_TIMESTAMP if attributes & ARRIVAL_TIME else FIELD_MAX_TIMESTAMP]
        seen_ms = newest if newest > now_ms else now_ms

        entry = self._entries.pop(producer_id, None)
        if entry is None:
            entry = ProducerEntry(producer_id)
            if len(self._entries) >= self._max_producers:
                self._evict()
        self._entries[producer_id] = entry  # the last in the dictionary, which `_evict` reaches last
        if entry.epoch != epoch:
            entry.set_epoch(epoch)
        entry.last_timestamp = newest
        entry.last_offset = last_offset
        entry.seen_ms = seen_ms
        if self._oldest_seen_ms is None or seen_ms < self._oldest_seen_ms:
            self._oldest_seen_ms = seen_ms
        if marker is not None:
            return self._end_txn(entry, last_offset, marker)
        batches = entry.batches
        if len(batches) >= BATCHES_RETAINED:
            del batches[0]
        last_sequence = (sequence + delta) & MAX_SEQUENCE if sequence >= 0 else sequence
        # The constructor would be one more Python call in each small Produce request.
        batches.append(tuple.__new__(RetainedBatch, (last_sequence, last_offset, delta, newest)))
        if attributes & TRANSACTIONAL and entry.txn_first_offset == NO_OFFSET:
            entry.txn_first_offset = offset
            self._open[offset] = producer_id
        return None

    def _end_txn(self, entry: ProducerEntry, offset: int, marker: EndTxnMarker) -> CompletedTxn | None:
        entry.coordinator_epoch = marker.coordinator_epoch
        entry.marker_offset = offset
        self._last_marker_offset = offset
        first_offset = entry.txn_first_offset
        if first_offset == NO_OFFSET:
            return None
        entry.txn_first_offset = NO_OFFSET
        self._open.pop(first_offset, None)
        self._unreplicated[bisect_left(self._unreplicated, (first_offset,)) :] = [(first_offset, offset)]
        last_stable = next(iter(self._open), offset + 1)
        return CompletedTxn(entry.producer_id, first_offset, offset, not marker.is_commit, last_stable)

    def _evict(self) -> None:
        entries = self._entries
        for _ in range(min(_EVICTION_TRIES, len(entries))):
            entry = entries.pop(next(iter(entries)))
            if entry.txn_first_offset != NO_OFFSET:
                entries[entry.producer_id] = (
                    entry  # at the end, or open transactions would block all eviction
                )
            elif len(entries) < self._max_producers:
                return

    # ---- transactions

    @property
    def first_undecided_offset(self) -> int | None:
        """First offset of the oldest transaction without a marker."""
        return next(iter(self._open), None)

    def open_transactions(self, end: int) -> list[tuple[int, int]]:
        """Producer id and first offset of each transaction without a marker that begins before `end`."""
        return [(producer_id, first) for first, producer_id in self._open.items() if first < end]

    def first_unstable_offset(self, high_watermark: int) -> int | None:
        """First offset of the oldest transaction whose marker is missing or not yet below the high watermark.

        It is never below the log start offset, so deleted records do not hold consumers back.
        """
        self._forget_replicated(high_watermark)
        first = self.first_undecided_offset
        if self._unreplicated:
            settled = self._unreplicated[0][0]
            first = settled if first is None else min(first, settled)
        return None if first is None else max(first, self._log_start_offset)

    def _forget_replicated(self, high_watermark: int) -> None:
        if self._unreplicated:
            del self._unreplicated[: bisect_left(self._unreplicated, high_watermark, key=itemgetter(1))]

    def advance_log_start_offset(self, offset: int) -> None:
        """Note a new log start offset. Producers stay known, and continue their sequences."""
        self._log_start_offset = offset  # a truncation may lower it
        self._forget_replicated(offset)

    # ---- truncation

    def ends_before(self, offset: int) -> bool:
        """Whether the state has nothing at or past `offset`, and so stays valid if the log is truncated there.

        It cannot be rolled back. So otherwise the caller loads the newest snapshot at or below `offset`, and replays
        the log from there.
        """
        return self._last_marker_offset < offset and all(
            e.last_offset < offset for e in self._entries.values()
        )

    def clear(self) -> None:
        self._entries.clear()
        self._open.clear()
        self._unreplicated.clear()
        self._last_marker_offset = NO_OFFSET
        self._oldest_seen_ms = None

    # ---- expiry

    def next_deadline(self, producer_id_expiration_ms: int) -> int | None:
        """Return the earliest time at which a producer may expire, or None."""
        oldest = self._oldest_seen_ms
        return None if oldest is None else oldest + producer_id_expiration_ms

    def expire(self, now_ms: int, producer_id_expiration_ms: int) -> int:
        """Forget the producers without an open transaction that were idle for the expiration time. Returns how many."""
        deadline = self.next_deadline(producer_id_expiration_ms)
        if deadline is None or deadline > now_ms:
            return 0
        latest = now_ms - producer_id_expiration_ms
        expired: list[int] = []
        oldest: int | None = None
        for producer_id, entry in self._entries.items():
            if entry.txn_first_offset != NO_OFFSET:
                continue
            if entry.seen_ms <= latest:
                expired.append(producer_id)
            elif oldest is None or entry.seen_ms < oldest:
                oldest = entry.seen_ms
        for producer_id in expired:
            del self._entries[producer_id]
        self._oldest_seen_ms = oldest
        return len(expired)

    # ---- views and snapshots

    def active_producers(self) -> Iterator[ActiveProducer]:
        """Every known producer, for DescribeProducers, by producer id."""
        return (
            ActiveProducer(
                entry.producer_id,
                entry.epoch,
                entry.last_sequence,
                entry.last_timestamp,
                entry.coordinator_epoch,
                entry.txn_first_offset,
            )
            for entry in filter(None, map(self._entries.get, sorted(self._entries)))
        )

    def snapshot(self, index_summary: bytes = b"", *, all_batches: bool = False) -> bytes:
        """The state as a Kafka `.snapshot` file. `all_batches` is for a log whose batches may be gone at its load."""
        trailer = SnapshotTrailer(self._last_marker_offset, self._unreplicated, index_summary)
        has_marker = self._last_marker_offset >= 0
        return encode_snapshot(
            self._entries.values(), trailer if has_marker else None, all_batches=all_batches
        )

    def load_snapshot(self, data: bytes) -> CorruptSnapshot | None:
        """Replace everything by a snapshot file's content. After CorruptSnapshot the state is empty."""
        self.clear()
        entries = decode_snapshot(data)
        if isinstance(entries, CorruptSnapshot):
            return entries
        self._last_marker_offset, self._unreplicated[:], _ = decode_trailer(data)
        # The order of least recent change is not in the file; timestamps come closest to it.
        entries.sort(key=lambda entry: entry.last_timestamp)
        excess = len(entries) - self._max_producers
        for entry in entries:
            if excess > 0 and entry.txn_first_offset == NO_OFFSET:
                excess -= 1
                continue
            entry.marker_offset = self._last_marker_offset
            self._entries[entry.producer_id] = entry
            if entry.txn_first_offset == NO_OFFSET and self._oldest_seen_ms is None:
                self._oldest_seen_ms = entry.seen_ms
        in_txn = [entry for entry in self._entries.values() if entry.txn_first_offset != NO_OFFSET]
        for entry in sorted(in_txn, key=lambda entry: entry.txn_first_offset):
            self._open[entry.txn_first_offset] = entry.producer_id
        return None

    def ids_to_refill(self) -> set[int]:
        """Return the ids of the producers to which `refill` may add batches."""
        return {one.producer_id for one in self._entries.values() if 0 < len(one.batches) < BATCHES_RETAINED}

    def refill(self, headers: Sequence[BatchHeader]) -> None:
        """Restore each producer's last five batches from the log's newest `headers`, since a snapshot stores only one.

        The headers come oldest first. The snapshot's data stays, and a gap in a producer's sequence ends its search.
        """
        for header in reversed(headers):
            entry = self._entries.get(header.producer_id)
            if entry is None or not entry.batches or len(entry.batches) >= BATCHES_RETAINED:
                continue
            oldest = entry.batches[0]
            is_next = header.producer_id >= FIRST_SPARSE_PRODUCER_ID or (
                header.last_sequence == (oldest.first_sequence - 1) & MAX_SEQUENCE
            )
            is_older = header.last_offset < oldest.base_offset and header.producer_epoch == entry.epoch
            if is_next and is_older and not header.is_control:
                entry.batches.insert(0, RetainedBatch.of(header))


def _out_of_sequence(
    gaps: SequenceGapPolicy | None, header: BatchHeader, entry: ProducerEntry
) -> ErrorCode | None:
    if gaps is not None and entry.is_ahead(header):
        if gaps.may_skip(header, entry):
            return None
        if gaps.ask_again(header, entry.last_offset):
            return ErrorCode.NOT_LEADER_OR_FOLLOWER
    return ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER


def _asks(gaps: SequenceGapPolicy | None, header: BatchHeader, last_offset: int) -> bool:
    return gaps is not None and gaps.ask_again(header, last_offset)
