"""Implements the transaction coordinator of one shard: it decides requests by the table in `states`, and logs the
result.

A transactional id has at most one record in flight. Requests that arrive meanwhile are parked, and then share one
record. A request that must wait for markers is parked too, where Kafka answers CONCURRENT_TRANSACTIONS.

EndTxn is answered as soon as the decision is durable, because waiting for the markers would add an fsync to every
commit. So committed records become readable slightly after the commit returns.

CompleteCommit or CompleteAbort is not written at once, because the producer's next request would wait for that record.
A new leader that finds the transaction prepared sends its markers again, and the partitions ignore them.

A parked AddPartitionsToTxn reserves its partitions for the next transaction, which then begins without another record.
If the request is refused, the response waits for the record that removes the reservation. A new leader keeps the
reservations that it finds, because the earlier leader may have completed the markers and answered.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import chain, starmap
from typing import Any, Final, NamedTuple

from odradek.common.slices import Steps
from odradek.node.coordinator.config import CoordinatorConfig
from odradek.node.coordinator.machine import Machine
from odradek.node.coordinator.records import encode_pieces
from odradek.node.coordinator.result import MachineContext, Result, Token
from odradek.node.coordinator.timers import Timers
from odradek.node.transactions import states
from odradek.node.transactions.copied_commits import NEVER, CopiedCommits, CopiedCommitsRecord
from odradek.node.transactions.records import (
    TransactionRecord,
    TransactionTombstone,
    record_of,
    transaction_of,
)
from odradek.node.transactions.states import (
    BUSY,
    NO_PARTITIONS,
    UNKNOWN,
    WAIT,
    Delay,
    Partitions,
    TxnEvent,
    TxnMetadata,
    TxnRequest,
    TxnState,
)
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.schema import Message

PARKED_MS_MAX: Final = 1_000
"""A request that has waited this long for markers gets CONCURRENT_TRANSACTIONS. It blocks its connection meanwhile."""
COMPLETE_MS: Final = 100
"""CompleteCommit or CompleteAbort is written after this delay, unless the id's next record has included it by then."""
_REFUSED_MS: Final = 100
_FIRST_EXPIRY_MS: Final = 30_000
"""A new leader expires no id for so long: its node may not have read the expiry time that the brokers registered."""

# The kinds of timers. Separate kinds keep each deadline moving only forward, which is the cheap case in `Timers`.
_MARKERS, _PARKED, _TIMEOUT, _COMPLETE, _EXPIRY, _COPIED_EXPIRY = range(6)


class TxnResponse(NamedTuple):
    """The coordinator's response to a transactional request, with the id's state after it."""

    outcome: ErrorCode | Delay
    """An error code or NEEDS_PRODUCER_ID. It is never WAIT, because such a request stays parked."""
    transaction: TxnMetadata = UNKNOWN
    is_written: bool = False
    """Whether a record was committed with this response. If not, it may come from a leader that has been replaced."""


class _Parked(NamedTuple):
    """A transactional request that waits for a record in flight, or until `until_ms` for markers."""

    request: TxnRequest
    token: Token
    until_ms: int


@dataclass(slots=True)
class _Open:
    """What the shard leader keeps in memory about an ongoing transaction: its timeout and client connections."""

    number: int
    since_ms: int
    deadline_ms: int
    connection_id: str = ""
    """The connection of the last request that added partitions to the transaction."""
    refused_id: str = ""
    """The connection of the last EndTxn that was refused because it may have been late."""


class TransactionShard(Machine):
    """The pure state machine that holds the transactional ids of one shard, their parked requests and timeouts.

    It calls `send_markers` for each prepared transaction, again after a failover. The sender then calls `complete`."""

    RECORD_TYPES = (TransactionRecord, TransactionTombstone, CopiedCommitsRecord)

    def __init__(self, config: CoordinatorConfig, send_markers: Callable[[str, TxnMetadata], None]) -> None:
        self._config = config
        self._send_markers = send_markers
        self.stored: dict[str, TxnMetadata] = {}
        self.copied = CopiedCommits()
        self._reset_leader_state()

    def _reset_leader_state(self) -> None:
        self._timers: Timers[tuple[int, str]] = Timers()
        self._writing: set[str] = set()
        self._parked: dict[str, list[_Parked]] = {}
        self._open: dict[str, _Open] = {}
        self._marked: dict[str, tuple[TxnMetadata, int]] = {}  # markers written (and when), not yet logged
        self._inherited: dict[str, Partitions] = {}  # partitions reserved under earlier leaders

    # The replicated state

    def apply(self, record: Message) -> None:
        if isinstance(record, TransactionRecord):
            self.stored[record.transactional_id] = transaction_of(record)
        elif isinstance(record, CopiedCommitsRecord):
            self.copied.apply(record)
        else:
            assert isinstance(record, TransactionTombstone), record
            self.stored.pop(record.transactional_id, None)

    def snapshot(self) -> Iterator[bytes]:
        return encode_pieces(chain(starmap(record_of, self.stored.copy().items()), self.copied.records()))

    def discard(self) -> Steps[None]:
        return _emptied(self.stored)

    # Leadership and time

    def lead(self, clock: Callable[[], MachineContext]) -> Steps[Result[None]]:
        now = clock()
        expiry_ms = now.monotonic_ms + min(_FIRST_EXPIRY_MS, self._config.transactional_id_expiration_ms)
        for transactional_id in list(self.stored):
            transaction = self.stored[transactional_id]
            self._schedule(transactional_id, now, 0 if transaction.state is TxnState.ONGOING else expiry_ms)
            if transaction.is_prepared:
                self._inherited[transactional_id] = transaction.next_partitions
                self._timers.set((_MARKERS, transactional_id), now.monotonic_ms)
            yield
        if self.copied.time_ms != NEVER:
            left_ms = self._config.transactional_id_expiration_ms - max(0, now.wall_ms - self.copied.time_ms)
            self._timers.set((_COPIED_EXPIRY, ""), max(now.monotonic_ms + left_ms, expiry_ms))
        return Result()

    def resign(self) -> Iterator[None]:
        freeing = chain(self._timers.release(), _emptied(self._open))
        self._reset_leader_state()
        return freeing

    @property
    def next_deadline_ms(self) -> int | None:
        return self._timers.next_deadline_ms

    def on_deadline(self, now: MachineContext) -> Result[None]:
        out: Result[None] = Result()
        key = self._timers.pop_due(now.monotonic_ms)
        if key is None:
            return out
        kind, transactional_id = key
        if kind == _COPIED_EXPIRY:
            out.records.append(CopiedCommitsRecord(time_ms=NEVER, replaces=True))
            return out
        transaction = self.describe(transactional_id)
        if kind == _MARKERS and transaction.is_prepared:
            self._send_markers(transactional_id, transaction)
        elif transactional_id in self._writing:
            pass  # the timers are set again when the write ends
        elif kind == _PARKED:
            self._advance(transactional_id, now, out)
        elif kind == _TIMEOUT and transaction.state is TxnState.ONGOING:
            self._write(transactional_id, states.timed_out(transaction, now.wall_ms), out)
        elif kind == _COMPLETE and transactional_id in self._marked:
            self._write(transactional_id, transaction, out)
        elif kind == _EXPIRY and transaction is not UNKNOWN and not transaction.partitions:
            self._write(transactional_id, UNKNOWN, out)
        return out

    def _schedule(self, transactional_id: str, now: MachineContext, not_before_ms: int = 0) -> None:
        """Set the id's timeout, completion or expiry timer. A wall clock that was set back cannot extend a timeout."""
        transaction, now_ms = self.describe(transactional_id), now.monotonic_ms
        self._timers.cancel((_EXPIRY, transactional_id))
        if transactional_id in self._marked:
            self._timers.set((_COMPLETE, transactional_id), now_ms + COMPLETE_MS)
        if transaction.state is TxnState.ONGOING:
            known = self._opened(transactional_id, transaction, now)
            self._timers.set((_TIMEOUT, transactional_id), max(known.deadline_ms, not_before_ms))
            return
        self._open.pop(transactional_id, None)
        self._timers.cancel((_TIMEOUT, transactional_id))
        if transaction is not UNKNOWN and not transaction.is_prepared:
            left_ms = self._config.transactional_id_expiration_ms - max(
                0, now.wall_ms - transaction.update_ms
            )
            self._timers.set((_EXPIRY, transactional_id), max(now_ms + left_ms, not_before_ms))

    # Commands

    def ask(self, request: TxnRequest, token: Token, now: MachineContext) -> Result[TxnResponse]:
        out: Result[TxnResponse] = Result()
        parked = _Parked(request, token, now.monotonic_ms + PARKED_MS_MAX)
        self._parked.setdefault(request.transactional_id, []).append(parked)
        self._advance(request.transactional_id, now, out)
        return out

    def complete(self, marked: tuple[str, TxnMetadata], token: Token, now: MachineContext) -> Result[None]:
        """Complete a prepared transaction, after every partition has stored its marker."""
        out: Result[None] = Result()
        transactional_id, transaction = marked
        if self.describe(transactional_id).has_markers_of(transaction):
            self._marked[transactional_id] = transaction, now.wall_ms
            self._schedule(transactional_id, now)
            self._advance(transactional_id, now, out)
        out.reply(token, None)
        return out

    def restore_commits(
        self, record: CopiedCommitsRecord, token: Token, now: MachineContext
    ) -> Result[ErrorCode]:
        out: Result[ErrorCode] = Result()
        record.time_ms = now.wall_ms
        out.records.append(record)
        out.reply(token, ErrorCode.NONE)
        self._timers.set((_COPIED_EXPIRY, ""), now.monotonic_ms + self._config.transactional_id_expiration_ms)
        return out

    def describe(self, transactional_id: str) -> TxnMetadata:
        stored, marked = self.stored.get(transactional_id, UNKNOWN), self._marked.get(transactional_id)
        if marked is not None and stored.has_markers_of(marked[0]):
            return states.completed(stored, marked[1])
        return stored

    def _advance(self, transactional_id: str, now: MachineContext, out: Result[object]) -> None:
        """Process the parked requests of a transactional id in their order, unless one of its records is in flight."""
        if transactional_id in self._writing or transactional_id not in self._parked:
            return
        before = transaction = self.describe(transactional_id)
        if before.next_partitions:  # requests that still wait will reserve their partitions again
            transaction = before._replace(
                next_partitions=self._inherited.get(transactional_id, NO_PARTITIONS)
            )
        waiting, answers = [], []
        for parked in self._parked.pop(transactional_id):
            after, outcome = states.decide(transaction, parked.request, now.wall_ms)
            if outcome is states.OK and self._may_be_late(transaction, parked.request, now):
                after, outcome = transaction, BUSY
            elif outcome is states.OK and parked.request.event is TxnEvent.ADD:
                self._opened(transactional_id, after, now).connection_id = parked.request.connection_id
            if outcome is WAIT and now.monotonic_ms < parked.until_ms:
                transaction = after
                waiting.append(parked)
                continue
            if outcome is not WAIT or parked.request.event is not TxnEvent.ADD:
                transaction = after
            answers.append((parked.token, BUSY if outcome is WAIT else outcome, transaction))
        if is_written := transaction != before:
            self._write(transactional_id, transaction, out)
        for token, outcome, seen in answers:
            out.reply(token, TxnResponse(outcome, seen, is_written))
        if waiting:
            self._parked[transactional_id] = waiting
            self._timers.set((_PARKED, transactional_id), waiting[0].until_ms)

    def _may_be_late(self, before: TxnMetadata, request: TxnRequest, now: MachineContext) -> bool:
        """Whether an EndTxn without KIP-890's epoch bump may be a delayed one for an earlier transaction (KAFKA-17754).

        A client closes a connection whose request has timed out, and retries on a new one. So an EndTxn is suspect if
        its connection is older than the open transaction and did not add its latest partitions. It is refused once: a
        client that still uses that connection retries, and is then served."""
        if (
            request.event not in (TxnEvent.COMMIT_V1, TxnEvent.ABORT_V1)
            or before.state is not TxnState.ONGOING
        ):
            return False
        known = self._opened(request.transactional_id, before, now)
        if request.connected_ms is None or request.connected_ms >= known.since_ms:
            return False
        if request.connection_id in (known.connection_id, known.refused_id):
            return False
        known.refused_id = request.connection_id
        return True

    def _opened(self, transactional_id: str, transaction: TxnMetadata, now: MachineContext) -> _Open:
        known = self._open.get(transactional_id)
        if known is None or known.number != transaction.number:
            left_ms = transaction.timeout_ms - max(0, now.wall_ms - transaction.start_ms)
            known = _Open(transaction.number, now.monotonic_ms + now.paused_ms, now.monotonic_ms + left_ms)
            self._open[transactional_id] = known
        return known

    # Records

    def _write(self, transactional_id: str, transaction: TxnMetadata, out: Result[object]) -> None:
        self._writing.add(transactional_id)
        if transaction is UNKNOWN:
            out.records.append(TransactionTombstone(transactional_id=transactional_id))
        else:
            out.records.append(record_of(transactional_id, transaction))
        out.then.append((transactional_id, self.stored.get(transactional_id, UNKNOWN)))

    def on_committed(self, stored: Any, now: MachineContext) -> Result[None]:
        transactional_id, before = stored
        transaction = self.stored.get(transactional_id, UNKNOWN)
        if not transaction.has_markers_of(before):
            self._marked.pop(transactional_id, None)
            self._inherited.pop(transactional_id, None)
            if transaction.is_prepared:
                self._send_markers(transactional_id, transaction)
        out: Result[None] = Result()
        self._writing.remove(transactional_id)
        self._schedule(transactional_id, now)
        self._advance(transactional_id, now, out)
        return out

    def on_refused(self, result: Result[object], error: ErrorCode, now: MachineContext) -> Result[None]:
        """Handle a record that the log rejected. Parked requests are retried after a pause, to avoid a busy loop."""
        if not result.then:
            return Result()  # copied commits: their sender repeats them, and the next leader their expiry
        stored: Any = result.then[0]
        transactional_id, again_ms = stored[0], now.monotonic_ms + _REFUSED_MS
        self._writing.remove(transactional_id)
        self._schedule(transactional_id, now, again_ms)
        if transactional_id in self._parked:
            self._timers.set((_PARKED, transactional_id), again_ms)
        return Result()


def _emptied(by_id: dict[str, TxnMetadata] | dict[str, _Open]) -> Steps[None]:
    while by_id:
        by_id.popitem()
        yield
