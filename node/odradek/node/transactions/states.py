"""The life of one transactional id: `TABLE` says what each request does in each state. Pure.

In protocol V1 a producer keeps its epoch over many transactions. In V2 each EndTxn bumps it, so a request names its
transaction. Both fence a producer by an abort with a bumped epoch.

Each transaction of a producer id has a *number*, which its markers carry in the place of Kafka's coordinator epoch.
A partition ignores a marker whose number it has seen, and takes the first batch of a transaction only while it has not
seen the number (`transactions/verification`). So late markers and late batches are harmless in both protocols,
whichever coordinator has sent or verified them.

Source: KIP-98, KIP-360, KIP-890; Kafka 4.4's TransactionCoordinator for the error codes.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from enum import Enum, IntEnum, auto
from types import MappingProxyType
from typing import Final, NamedTuple

from odradek.proto.kafka.errors import ErrorCode

Partitions = Mapping[str, frozenset[int]]
"""By topic. The offsets of a group count as a partition of `__consumer_offsets`: that of the group's shard."""

NO_PARTITIONS: Final[Partitions] = MappingProxyType({})
EPOCH_MAX: Final = 32_766
"""The last epoch that a producer gets. The one after it is needed to fence the producer."""
NUMBER_MAX: Final = 2**31 - 1


class State(IntEnum):
    """With Kafka's numbers."""

    EMPTY = 0
    ONGOING = 1
    PREPARE_COMMIT = 2
    PREPARE_ABORT = 3
    COMPLETE_COMMIT = 4
    COMPLETE_ABORT = 5

    @property
    def title(self) -> str:
        """As in DescribeTransactions."""
        return self.name.title().replace("_", "")


class Producer(NamedTuple):
    producer_id: int
    epoch: int


NO_PRODUCER: Final = Producer(-1, -1)


class Transaction(NamedTuple):
    """A transactional id with its latest transaction. Times are wall clock ms."""

    producer: Producer
    previous: Producer = NO_PRODUCER
    """What the producer had before, while it may not have heard of the bump. A fenced producer is not kept."""
    state: State = State.EMPTY
    number: int = 0
    partitions: Partitions = NO_PARTITIONS
    timeout_ms: int = 0
    start_ms: int = -1
    update_ms: int = -1
    has_timed_out: bool = False
    next_partitions: Partitions = NO_PARTITIONS
    """Of the next transaction, which begins when this one's markers are written. So both syncs run at the same time."""

    @property
    def is_prepared(self) -> bool:
        """The outcome is decided, and markers are due."""
        return self.state is State.PREPARE_COMMIT or self.state is State.PREPARE_ABORT

    def has_markers_of(self, other: Transaction) -> bool:
        return (
            self.is_prepared
            and other.is_prepared
            and (self.producer, self.number) == (other.producer, other.number)
        )


class Event(Enum):
    """An event that ends with AGAIN is the same request from `Transaction.previous`."""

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


class Request(NamedTuple):
    event: Event
    transactional_id: str
    producer: Producer
    """NO_PRODUCER in the InitProducerId of a new instance."""
    partitions: Partitions = NO_PARTITIONS
    timeout_ms: int = 0
    spare_producer_id: int = -1
    """An unused id, after the outcome NEEDS_PRODUCER_ID."""
    connection_id: str = ""
    connected_ms: int | None = None
    """Monotonic. None for a request that does not come straight from a Kafka client."""


class Delay(Enum):
    WAIT = auto()
    """Decide again when the markers are written."""
    NEEDS_PRODUCER_ID = auto()


Decision = tuple[Transaction, ErrorCode | Delay]
_Action = Callable[[Transaction, Request, int], Decision]

OK: Final = ErrorCode.NONE
WAIT: Final = Delay.WAIT
FENCED: Final = ErrorCode.PRODUCER_FENCED
INVALID: Final = ErrorCode.INVALID_TXN_STATE
ABSENT: Final = ErrorCode.TRANSACTION_ABORTABLE
BUSY: Final = ErrorCode.CONCURRENT_TRANSACTIONS


def _renew(before: Transaction, request: Request, now_ms: int) -> Decision:
    bumped = before._replace(producer=_bumped(before.producer), previous=request.producer)
    after, outcome = _resume(bumped, request, now_ms)
    return (after if outcome is OK else before), outcome


def _resume(before: Transaction, request: Request, now_ms: int) -> Decision:
    empty = before._replace(state=State.EMPTY, timeout_ms=request.timeout_ms, start_ms=-1, update_ms=now_ms)
    after, outcome = _usable(empty, request, now_ms)
    return (after if outcome is OK else before), outcome


def _usable(before: Transaction, request: Request, now_ms: int) -> Decision:
    """The response gives the producer its epoch. If epochs or numbers are used up, it gets a new id."""
    if before.producer.producer_id >= 0 and before.producer.epoch <= EPOCH_MAX and before.number < NUMBER_MAX:
        return before, OK
    if before.is_prepared:
        return before, WAIT  # the markers need the old id
    if request.spare_producer_id < 0:
        return before, Delay.NEEDS_PRODUCER_ID
    return before._replace(producer=Producer(request.spare_producer_id, 0), number=0, update_ms=now_ms), OK


def _fence(before: Transaction, request: Request, now_ms: int) -> Decision:
    return _prepared(before, State.PREPARE_ABORT, now_ms, previous=request.producer), WAIT


def _begin(before: Transaction, request: Request, now_ms: int) -> Decision:
    if before.number == NUMBER_MAX:
        return before, ErrorCode.INVALID_PRODUCER_ID_MAPPING  # clients go on with InitProducerId
    return _begun(before, request.partitions, now_ms), OK


def _reserve(before: Transaction, request: Request, now_ms: int) -> Decision:
    if before.number == NUMBER_MAX or _contains(before.next_partitions, request.partitions):
        return before, WAIT
    return before._replace(next_partitions=_joined(before.next_partitions, request.partitions)), WAIT


def _extend(before: Transaction, request: Request, now_ms: int) -> Decision:
    if _contains(before.partitions, request.partitions):
        return before, OK
    return before._replace(partitions=_joined(before.partitions, request.partitions), update_ms=now_ms), OK


def _verify(before: Transaction, request: Request, now_ms: int) -> Decision:
    return before, OK if _contains(before.partitions, request.partitions) else ABSENT


def _end_v1(before: Transaction, request: Request, now_ms: int) -> Decision:
    state = State.PREPARE_COMMIT if request.event is Event.COMMIT_V1 else State.PREPARE_ABORT
    return before._replace(state=state, update_ms=now_ms), OK


def _end(before: Transaction, request: Request, now_ms: int) -> Decision:
    state = State.PREPARE_COMMIT if request.event is Event.COMMIT else State.PREPARE_ABORT
    after = _prepared(before, state, now_ms, previous=before.producer)
    return _usable(after if after.partitions else completed(after, now_ms), request, now_ms)


# fmt: off
TABLE: Final[Mapping[Event, tuple[_Action | ErrorCode | Delay, ...]]] = {
    #                   Empty    Ongoing  PrepareCommit  PrepareAbort  CompleteCommit  CompleteAbort
    Event.INIT:         (_renew,  _fence,  WAIT,          WAIT,         _renew,         _renew),
    Event.INIT_AGAIN:   (_resume, FENCED,  WAIT,          WAIT,         _resume,        _resume),
    Event.ADD:          (_begin,  _extend, _reserve,      _reserve,     _begin,         _begin),
    Event.VERIFY:       (ABSENT,  _verify, BUSY,          BUSY,         ABSENT,         ABSENT),
    Event.COMMIT_V1:    (INVALID, _end_v1, OK,            INVALID,      OK,             INVALID),
    Event.ABORT_V1:     (INVALID, _end_v1, INVALID,       OK,           INVALID,        OK),
    Event.COMMIT:       (INVALID, _end,    WAIT,          WAIT,         INVALID,        INVALID),
    Event.COMMIT_AGAIN: (FENCED,  FENCED,  _usable,       INVALID,      _usable,        INVALID),
    Event.ABORT:        (_end,    _end,    WAIT,          WAIT,         _end,           _end),
    Event.ABORT_AGAIN:  (FENCED,  FENCED,  INVALID,       _usable,      INVALID,        _usable),
}
# fmt: on
_AGAIN: Final = {
    Event.INIT: Event.INIT_AGAIN,
    Event.COMMIT: Event.COMMIT_AGAIN,
    Event.ABORT: Event.ABORT_AGAIN,
}

UNKNOWN: Final = Transaction(NO_PRODUCER)
"""Of a transactional id that has no state."""


def decide(before: Transaction, request: Request, now_ms: int) -> Decision:
    """The state after the request, and its outcome. The state is the same object if nothing has changed."""
    event = request.event
    if event is Event.INIT and (request.producer == NO_PRODUCER or before is UNKNOWN):
        pass
    elif before is UNKNOWN:
        return before, ErrorCode.INVALID_PRODUCER_ID_MAPPING
    elif request.producer == before.previous != NO_PRODUCER and event in _AGAIN:
        if event is Event.COMMIT and before.has_timed_out:
            return before, FENCED  # Kafka Streams recovers from this error, but ends at INVALID (KAFKA-20785)
        event = _AGAIN[event]
    elif request.producer.producer_id != before.producer.producer_id and event is not Event.INIT:
        return before, ErrorCode.INVALID_PRODUCER_ID_MAPPING
    elif request.producer != before.producer or request.producer.epoch > EPOCH_MAX:
        return before, FENCED
    if before.next_partitions and event not in (Event.ADD, Event.VERIFY):
        return (
            before,
            WAIT,
        )  # an earlier leader may have begun the next transaction, and the request may mean that
    cell = TABLE[event][before.state]
    return (before, cell) if isinstance(cell, ErrorCode | Delay) else cell(before, request, now_ms)


def timed_out(before: Transaction, now_ms: int) -> Transaction:
    """The producer can write and commit no more. It may abort or initialize again, because it has no successor."""
    return _prepared(before, State.PREPARE_ABORT, now_ms, previous=before.producer)._replace(
        has_timed_out=True
    )


def completed(before: Transaction, now_ms: int) -> Transaction:
    """Every partition has its marker."""
    if before.next_partitions:
        return _begun(before, before.next_partitions, now_ms)
    state = State.COMPLETE_COMMIT if before.state is State.PREPARE_COMMIT else State.COMPLETE_ABORT
    return before._replace(state=state, partitions=NO_PARTITIONS, update_ms=now_ms)


def _begun(before: Transaction, partitions: Partitions, now_ms: int) -> Transaction:
    number, timeout_ms = before.number + 1, before.timeout_ms
    return Transaction(
        before.producer, NO_PRODUCER, State.ONGOING, number, partitions, timeout_ms, now_ms, now_ms
    )


def _prepared(before: Transaction, state: State, now_ms: int, previous: Producer) -> Transaction:
    return before._replace(
        producer=_bumped(before.producer), previous=previous, state=state, update_ms=now_ms
    )


def _bumped(producer: Producer) -> Producer:
    return Producer(producer.producer_id, producer.epoch + 1)


def _contains(all_: Partitions, some: Partitions) -> bool:
    return all(indexes <= all_.get(topic, frozenset()) for topic, indexes in some.items())


def _joined(first: Partitions, second: Partitions) -> Partitions:
    return {**first, **{topic: indexes.union(first.get(topic, ())) for topic, indexes in second.items()}}
