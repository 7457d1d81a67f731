"""Defines the state transitions of one transactional id: `TABLE` says what each request does in each state.

In protocol V1 (before KIP-890) a producer keeps its epoch over many transactions. In V2 each EndTxn bumps it, so the
epoch identifies the transaction. Both fence a producer by an abort with a bumped epoch.

Each transaction of a producer id has a *number*, counting up, which its markers carry in the place of Kafka's
coordinator epoch. A partition ignores a marker whose number it has seen, and accepts the first batch of a transaction
only while it has not seen its marker (`transactions/verification`). So late markers and late batches are harmless in
both protocols, whichever coordinator has sent or verified them. The files keep Kafka's format, at the cost that Kafka's
tools show the number as `coordinatorEpoch`.

Source: KIP-98, KIP-360, KIP-890; Kafka 4.4's TransactionCoordinator for the error codes.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from enum import Enum, IntEnum, auto
from types import MappingProxyType
from typing import Final, NamedTuple

from odradek.proto.kafka.errors import ErrorCode

Partitions = Mapping[str, frozenset[int]]
"""A transaction's partitions by topic. A group's offsets count as its shard's partition of `__consumer_offsets`."""

NO_PARTITIONS: Final[Partitions] = MappingProxyType({})
EPOCH_MAX: Final = 32_766
"""The last epoch that a producer gets. The one after it is needed to fence the producer."""
NUMBER_MAX: Final = 2**31 - 1


class TxnState(IntEnum):
    """The state of a transactional id, numbered as in Kafka's transaction log."""

    EMPTY = 0
    ONGOING = 1
    PREPARE_COMMIT = 2
    PREPARE_ABORT = 3
    COMPLETE_COMMIT = 4
    COMPLETE_ABORT = 5

    @property
    def title(self) -> str:
        """The state's name as DescribeTransactions shows it, such as PrepareCommit."""
        return self.name.title().replace("_", "")


class ProducerIdAndEpoch(NamedTuple):
    """Identifies one instance of a producer by its producer id and epoch."""

    producer_id: int
    epoch: int


NO_PRODUCER: Final = ProducerIdAndEpoch(-1, -1)


class TxnMetadata(NamedTuple):
    """The coordinator's state for one transactional id and its latest transaction. Times are wall clock ms."""

    producer: ProducerIdAndEpoch
    previous: ProducerIdAndEpoch = NO_PRODUCER
    """The id and epoch before the last bump, which a retry may still carry. A fenced producer's are not kept."""
    state: TxnState = TxnState.EMPTY
    number: int = 0
    partitions: Partitions = NO_PARTITIONS
    timeout_ms: int = 0
    start_ms: int = -1
    update_ms: int = -1
    has_timed_out: bool = False
    next_partitions: Partitions = NO_PARTITIONS
    """Partitions reserved for the next transaction. They are logged while the markers are written, to save latency."""
    is_first_of_epoch: bool = False
    """Whether the latest transaction is the first since InitProducerId."""

    @property
    def is_prepared(self) -> bool:
        """Whether the transaction's outcome is decided and its markers are still to be written."""
        return self.state is TxnState.PREPARE_COMMIT or self.state is TxnState.PREPARE_ABORT

    def has_markers_of(self, other: TxnMetadata) -> bool:
        return (
            self.is_prepared
            and other.is_prepared
            and (self.producer, self.number) == (other.producer, other.number)
        )


class TxnEvent(Enum):
    """The kind of a transactional request. An AGAIN event is a retry that carries the epoch from before its bump."""

    INIT = auto()
    INIT_AGAIN = auto()
    ADD = auto()
    VERIFY = auto()
    COMMIT_V1 = auto()
    ABORT_V1 = auto()
    COMMIT = auto()
    COMMIT_AGAIN = auto()
    ABORT = auto()
    ABORT_AGAIN = auto()


class TxnRequest(NamedTuple):
    """An InitProducerId, AddPartitionsToTxn, AddOffsetsToTxn or EndTxn request, as the state table takes it."""

    event: TxnEvent
    transactional_id: str
    producer: ProducerIdAndEpoch
    """The id and epoch in the request. They are NO_PRODUCER in the InitProducerId of a new producer instance."""
    partitions: Partitions = NO_PARTITIONS
    timeout_ms: int = 0
    spare_producer_id: int = -1
    """An unused producer id, which the caller supplies after the outcome NEEDS_PRODUCER_ID."""
    connection_id: str = ""
    connected_ms: int | None = None
    """When the client's connection was opened, in monotonic ms. None unless it comes straight from a Kafka client."""
    chosen_start_ms: int = -1
    """In the InitProducerId of an administrator's abort, the start of the only transaction that it may end."""


class Delay(Enum):
    """The reason why a transactional request cannot be decided yet."""

    WAIT = auto()
    """The request must wait until the markers of the prepared transaction are written."""
    NEEDS_PRODUCER_ID = auto()


Decision = tuple[TxnMetadata, ErrorCode | Delay]
_Action = Callable[[TxnMetadata, TxnRequest, int], Decision]

OK: Final = ErrorCode.NONE
WAIT: Final = Delay.WAIT
FENCED: Final = ErrorCode.PRODUCER_FENCED
INVALID: Final = ErrorCode.INVALID_TXN_STATE
ABSENT: Final = ErrorCode.TRANSACTION_ABORTABLE
BUSY: Final = ErrorCode.CONCURRENT_TRANSACTIONS


def _renew(before: TxnMetadata, request: TxnRequest, now_ms: int) -> Decision:
    bumped = before._replace(producer=_bumped(before.producer), previous=request.producer)
    after, outcome = _resume(bumped, request, now_ms)
    return (after if outcome is OK else before), outcome


def _resume(before: TxnMetadata, request: TxnRequest, now_ms: int) -> Decision:
    empty = before._replace(
        state=TxnState.EMPTY, timeout_ms=request.timeout_ms, start_ms=-1, update_ms=now_ms
    )
    after, outcome = _usable(empty, request, now_ms)
    return (after if outcome is OK else before), outcome


def _usable(before: TxnMetadata, request: TxnRequest, now_ms: int) -> Decision:
    """Accept the request. A producer whose epoch or transaction counter is exhausted first gets a new id."""
    if before.producer.producer_id >= 0 and before.producer.epoch <= EPOCH_MAX and before.number < NUMBER_MAX:
        return before, OK
    if before.is_prepared:
        return before, WAIT  # the markers need the old id
    if request.spare_producer_id < 0:
        return before, Delay.NEEDS_PRODUCER_ID
    return before._replace(
        producer=ProducerIdAndEpoch(request.spare_producer_id, 0), number=0, update_ms=now_ms
    ), OK


def _fence(before: TxnMetadata, request: TxnRequest, now_ms: int) -> Decision:
    return _prepared(before, TxnState.PREPARE_ABORT, now_ms, previous=request.producer), WAIT


def _begin(before: TxnMetadata, request: TxnRequest, now_ms: int) -> Decision:
    if before.number == NUMBER_MAX:
        return before, ErrorCode.INVALID_PRODUCER_ID_MAPPING  # clients then send InitProducerId
    return _begun(before, request.partitions, now_ms), OK


def _reserve(before: TxnMetadata, request: TxnRequest, now_ms: int) -> Decision:
    if before.number == NUMBER_MAX or _contains(before.next_partitions, request.partitions):
        return before, WAIT
    return before._replace(next_partitions=_joined(before.next_partitions, request.partitions)), WAIT


def _extend(before: TxnMetadata, request: TxnRequest, now_ms: int) -> Decision:
    if _contains(before.partitions, request.partitions):
        return before, OK
    return before._replace(partitions=_joined(before.partitions, request.partitions), update_ms=now_ms), OK


def _verify(before: TxnMetadata, request: TxnRequest, now_ms: int) -> Decision:
    return before, OK if _contains(before.partitions, request.partitions) else ABSENT


def _end_v1(before: TxnMetadata, request: TxnRequest, now_ms: int) -> Decision:
    state = TxnState.PREPARE_COMMIT if request.event is TxnEvent.COMMIT_V1 else TxnState.PREPARE_ABORT
    return before._replace(state=state, update_ms=now_ms), OK


def _end(before: TxnMetadata, request: TxnRequest, now_ms: int) -> Decision:
    state = TxnState.PREPARE_COMMIT if request.event is TxnEvent.COMMIT else TxnState.PREPARE_ABORT
    after = _prepared(before, state, now_ms, previous=before.producer)
    return _usable(after if after.partitions else completed(after, now_ms), request, now_ms)


# fmt: off
TABLE: Final[Mapping[TxnEvent, tuple[_Action | ErrorCode | Delay, ...]]] = {
    #                   Empty    Ongoing  PrepareCommit  PrepareAbort  CompleteCommit  CompleteAbort
    TxnEvent.INIT:         (_renew,  _fence,  WAIT,          WAIT,         _renew,         _renew),
    TxnEvent.INIT_AGAIN:   (_resume, FENCED,  WAIT,          WAIT,         _resume,        _resume),
    TxnEvent.ADD:          (_begin,  _extend, _reserve,      _reserve,     _begin,         _begin),
    TxnEvent.VERIFY:       (ABSENT,  _verify, BUSY,          BUSY,         ABSENT,         ABSENT),
    TxnEvent.COMMIT_V1:    (INVALID, _end_v1, OK,            INVALID,      OK,             INVALID),
    TxnEvent.ABORT_V1:     (INVALID, _end_v1, INVALID,       OK,           INVALID,        OK),
    TxnEvent.COMMIT:       (INVALID, _end,    WAIT,          WAIT,         INVALID,        INVALID),
    TxnEvent.COMMIT_AGAIN: (FENCED,  FENCED,  _usable,       INVALID,      _usable,        INVALID),
    TxnEvent.ABORT:        (_end,    _end,    WAIT,          WAIT,         _end,           _end),
    TxnEvent.ABORT_AGAIN:  (FENCED,  FENCED,  INVALID,       _usable,      INVALID,        _usable),
}
# fmt: on
_AGAIN: Final = {
    TxnEvent.INIT: TxnEvent.INIT_AGAIN,
    TxnEvent.COMMIT: TxnEvent.COMMIT_AGAIN,
    TxnEvent.ABORT: TxnEvent.ABORT_AGAIN,
}

UNKNOWN: Final = TxnMetadata(NO_PRODUCER)
"""The metadata of a transactional id that the coordinator does not know."""


def decide(before: TxnMetadata, request: TxnRequest, now_ms: int) -> Decision:
    """Return an id's new state after a request (the same object if unchanged), and an error code or reason to wait."""
    event = request.event
    if event is TxnEvent.INIT and (request.producer == NO_PRODUCER or before is UNKNOWN):
        if _misses_its_choice(before, request):
            return before, INVALID
    elif before is UNKNOWN:
        return before, ErrorCode.INVALID_PRODUCER_ID_MAPPING
    elif request.producer == before.previous != NO_PRODUCER and event in _AGAIN:
        if event is TxnEvent.COMMIT and before.has_timed_out:
            return before, FENCED  # Kafka Streams recovers from this, not from INVALID (KAFKA-20785)
        event = _AGAIN[event]
    elif request.producer.producer_id != before.producer.producer_id and event is not TxnEvent.INIT:
        return before, ErrorCode.INVALID_PRODUCER_ID_MAPPING
    elif request.producer != before.producer or request.producer.epoch > EPOCH_MAX:
        return before, FENCED
    if before.next_partitions and event not in (TxnEvent.ADD, TxnEvent.VERIFY):
        # An earlier leader may have begun the next transaction, and the request may belong to that one.
        return before, WAIT
    cell = TABLE[event][before.state]
    return (before, cell) if isinstance(cell, ErrorCode | Delay) else cell(before, request, now_ms)


def _misses_its_choice(before: TxnMetadata, request: TxnRequest) -> bool:
    """Whether the transaction that an administrator has chosen to abort is committed, or is not the latest.

    An aborted one still counts, because the request is decided again after it has waited for its own markers."""
    if request.chosen_start_ms < 0:
        return False
    is_committed = before.state in (TxnState.PREPARE_COMMIT, TxnState.COMPLETE_COMMIT)
    return is_committed or before.start_ms != request.chosen_start_ms


def timed_out(before: TxnMetadata, now_ms: int) -> TxnMetadata:
    """Abort a timed-out transaction. Its producer is not fenced: it may still abort, or send InitProducerId."""
    return _prepared(before, TxnState.PREPARE_ABORT, now_ms, previous=before.producer)._replace(
        has_timed_out=True
    )


def completed(before: TxnMetadata, now_ms: int) -> TxnMetadata:
    """Return the state after all markers are written. It begins the next transaction if partitions are reserved."""
    if before.next_partitions:
        return _begun(before, before.next_partitions, now_ms)
    state = TxnState.COMPLETE_COMMIT if before.state is TxnState.PREPARE_COMMIT else TxnState.COMPLETE_ABORT
    return before._replace(state=state, partitions=NO_PARTITIONS, update_ms=now_ms)


def _begun(before: TxnMetadata, partitions: Partitions, now_ms: int) -> TxnMetadata:
    return TxnMetadata(
        before.producer,
        state=TxnState.ONGOING,
        number=before.number + 1,
        partitions=partitions,
        timeout_ms=before.timeout_ms,
        start_ms=now_ms,
        update_ms=now_ms,
        is_first_of_epoch=before.state is TxnState.EMPTY,
    )


def _prepared(before: TxnMetadata, state: TxnState, now_ms: int, previous: ProducerIdAndEpoch) -> TxnMetadata:
    return before._replace(
        producer=_bumped(before.producer), previous=previous, state=state, update_ms=now_ms
    )


def _bumped(producer: ProducerIdAndEpoch) -> ProducerIdAndEpoch:
    return ProducerIdAndEpoch(producer.producer_id, producer.epoch + 1)


def _contains(all_: Partitions, some: Partitions) -> bool:
    return all(indexes <= all_.get(topic, frozenset()) for topic, indexes in some.items())


def _joined(first: Partitions, second: Partitions) -> Partitions:
    return {**first, **{topic: indexes.union(first.get(topic, ())) for topic, indexes in second.items()}}
