"""Decides when a batch with a gap in its sequence numbers gets a retriable error, not OUT_OF_ORDER_SEQUENCE_NUMBER.

A producer has several batches in flight. If the first is refused, or lost in a leader change, the later ones must not
be appended: the client would treat the first as written too. OUT_OF_ORDER_SEQUENCE_NUMBER is harmful as well:
librdkafka then bumps its epoch and rewrites all unacknowledged batches, in every partition.

So they get a retriable error, until REPEATED_WITHIN_MS after both the first gap and the last refused batch. Then a
known producer gets the real error, because it must learn of a real loss.

For example, a producer has the batches with sequences 5, 6 and 7 in flight, and its last one in the log has 4. Batch 5
gets NOT_ENOUGH_REPLICAS. The ISR then grows, and 6 and 7 arrive with a gap, so they get a retriable error too. The
producer sends 5, 6 and 7 again, and all are appended. If it has given 5 up and repeats only 6, it gets the real error
after two seconds.

A producer that the log has no state for may only have been quiet until its id expired. Clients retry their oldest batch
first, so the leader accepts the earliest batch that it has refused as soon as it comes again. After `_SETTLED_MS` no
batch can still wait at a former leader, and such a producer is accepted at once, unless this leader has refused it.

A broker that has always led, without followers, does this only for producers whose batch it refused. Entries are never
evicted early; while the table is full, further producers are treated as in Kafka.

One gap is accepted: that of the batches which a full queue or the validation of schema ids has refused, once their
transaction has ended. librdkafka keeps its epoch after such an abort, and its next commit would hang at
OUT_OF_ORDER_SEQUENCE_NUMBER."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from odradek.proto.kafka.record_batch import MAX_SEQUENCE, BatchHeader, InvalidBatchError, parse_header
from odradek.proto.kafka.schema import Buffer
from odradek.storage.producers.producer_entry import FIRST_SPARSE_PRODUCER_ID, NO_OFFSET, ProducerEntry

REPEATED_WITHIN_MS: Final = 2_000
"""The time within which a producer is expected to resend a refused batch."""

_SETTLED_MS: Final = 300_000
"""By default, clients have given up a batch and have fetched new metadata after this time."""
_FORGOTTEN_AFTER_MS: Final = 60_000
_MOST: Final = 4_096
_SWEEP_MS: Final = 100
"""A full table is searched for expired entries at most once in this time."""
_NOBODY: Final = -1
_NEVER: Final = -(1 << 62)


class _GivenUp(NamedTuple):
    """Where a producer goes on after a batch that was refused for good, and the end of the log at that refusal."""

    epoch: int
    next_sequence: int
    log_end: int


class _ProducerGap:
    """One producer's sequence gap, with the times when it was first seen and when a batch was last refused."""

    __slots__ = ("asked_ms", "earliest", "gap", "given_up", "refused_ms", "since_ms")

    def __init__(self) -> None:
        self.refused_ms = _NEVER
        self.gap: tuple[int, int] | None = None  # the producer's epoch and last offset in this log
        self.earliest = (-1, -1)  # epoch and sequence of the first of the batches that it has to retry
        self.since_ms = _NEVER
        self.asked_ms = _NEVER
        self.given_up: _GivenUp | None = None

    def note_retry(self, header: BatchHeader, now: int) -> None:
        """Note that the producer has to send this batch again."""
        epoch, sequence = self.earliest
        if self.is_over(now) or header.producer_epoch != epoch or header.base_sequence < sequence:
            self.earliest = (header.producer_epoch, header.base_sequence)
            self.since_ms = now

    def is_over(self, now: int) -> bool:
        return now - max(self.refused_ms, self.since_ms) >= 2 * REPEATED_WITHIN_MS


class SequenceGaps:
    """Tracks the producers of one partition whose out-of-sequence batches get a retriable error for a short time."""

    __slots__ = ("_asked", "_clock", "_leads_since_ms", "_new_below", "_swept_ms", "_was_led_elsewhere")

    def __init__(self, clock: Callable[[], int]) -> None:
        self._clock = clock
        self._new_below = _NOBODY
        self._swept_ms = _NEVER
        self._leads_since_ms = _NEVER
        self._was_led_elsewhere = False
        self._asked: dict[int, _ProducerGap] = {}  # by producer id

    def become_follower(self) -> None:
        self._was_led_elsewhere = True

    def become_leader(self, epoch_start_offset: int, *, is_new: bool, is_followed: bool) -> None:
        """Record where this leader's epoch begins: producers that last wrote before it may have lost a batch."""
        if is_new:
            self._asked.clear()
            self._leads_since_ms = self._clock()
        self._new_below = epoch_start_offset if is_followed or self._was_led_elsewhere else _NOBODY

    def on_refused(self, records: Buffer) -> None:
        """Record that a producer's batch got a retriable error, so that its next batches will have a sequence gap."""
        try:
            header = parse_header(records)
        except InvalidBatchError:
            return
        now = self._clock()
        may_be_asked = 0 <= header.producer_id < FIRST_SPARSE_PRODUCER_ID
        if may_be_asked and (asked := self._entry(header.producer_id, now)) is not None:
            asked.note_retry(header, now)
            asked.refused_ms = now
            if asked.given_up is not None and header.base_sequence < asked.given_up.next_sequence:
                asked.given_up = None  # the producer uses these numbers again

    def on_given_up(self, header: BatchHeader, log_end: int) -> None:
        """Record that a batch got an error after which its producer aborts the transaction, if it has one."""
        if header.is_transactional and (asked := self._entry(header.producer_id, self._clock())) is not None:
            asked.given_up = _GivenUp(
                header.producer_epoch, (header.last_sequence + 1) & MAX_SEQUENCE, log_end
            )

    def may_skip(self, header: BatchHeader, producer: ProducerEntry) -> bool:
        """Whether a batch with a sequence gap begins a transaction, and follows a refused batch of an ended one."""
        given_up = self._given_up_before(header)
        has_ended = given_up is not None and producer.last_offset >= given_up.log_end
        return has_ended and producer.txn_first_offset == NO_OFFSET

    def is_of_failed_txn(self, header: BatchHeader, producer: ProducerEntry | None) -> bool:
        """Whether a batch follows a refused one, whose transaction has no marker yet."""
        given_up = self._given_up_before(header)
        return given_up is not None and (producer is None or producer.last_offset < given_up.log_end)

    def _given_up_before(self, header: BatchHeader) -> _GivenUp | None:
        asked = self._asked.get(header.producer_id)
        if asked is None or asked.given_up is None or not header.is_transactional:
            return None
        given_up = asked.given_up
        follows = header.producer_epoch == given_up.epoch and header.base_sequence == given_up.next_sequence
        return given_up if follows else None

    def ask_again(self, header: BatchHeader, last_offset: int) -> bool:
        """Whether a batch with a sequence gap gets a retriable error. `last_offset` is its producer's last, or -1."""
        now = self._clock()
        if last_offset < 0:
            return self._ask_unknown(header, now)
        asked = self._asked.get(header.producer_id)
        is_refused = asked is not None and now - asked.refused_ms < REPEATED_WITHIN_MS
        if not is_refused and last_offset >= self._new_below:
            return False
        asked = asked or self._entry(header.producer_id, now)
        if asked is None:
            return False
        gap = header.producer_epoch, last_offset
        if asked.gap != gap or now - asked.asked_ms >= _FORGOTTEN_AFTER_MS:
            asked.gap = gap
            asked.since_ms = now
        asked.asked_ms = now
        return is_refused or now - asked.since_ms < REPEATED_WITHIN_MS

    def _ask_unknown(self, header: BatchHeader, now: int) -> bool:
        asked = self._asked.get(header.producer_id)
        if asked is not None and asked.earliest == (header.producer_epoch, header.base_sequence):
            del self._asked[header.producer_id]
            return False
        is_settled = self._new_below == _NOBODY or now - self._leads_since_ms >= _SETTLED_MS
        if is_settled and (asked is None or asked.is_over(now)):
            return False
        if (asked := self._entry(header.producer_id, now)) is not None:
            asked.note_retry(header, now)
        return asked is not None

    def _entry(self, producer_id: int, now: int) -> _ProducerGap | None:
        asked = self._asked.get(producer_id)
        if asked is None:
            if len(self._asked) >= _MOST and now - self._swept_ms >= _SWEEP_MS:
                self._swept_ms = now
                self._asked = {one: kept for one, kept in self._asked.items() if not kept.is_over(now)}
            if len(self._asked) >= _MOST:
                return None
            asked = _ProducerGap()
            self._asked[producer_id] = asked
        return asked
