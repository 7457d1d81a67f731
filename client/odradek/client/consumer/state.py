"""The consumer's state machine: assignment, positions, acknowledgements, commits and flow control.

It does no I/O, and `now_ms` comes from one monotonic clock. Inputs are the program's calls and the node's responses.
Outputs are requests (`take_requests`), rebalance events (`take_events`), and the futures of commits and seeks.

Positions survive a reconnect. A member that is still in the same generation continues after the last record that it
handed out to the program. After a rebalance it continues there or at the group's committed offset, whichever is later.
In the consumer protocol, a seek back holds unless the group has committed more than this member had read. If the new
stream would begin elsewhere, the consumer sends a seek, so no record is skipped. A topic that was deleted and created
again meanwhile has another id, and its partitions start anew.

Flow control: the node may send only as many records and bytes as the consumer has granted (its credit). The consumer
grants more whenever half of that limit has been handed out or dropped. `credit` adapts the limit on records.

Rebalance: between `Revoking` and `Assigned` no record of a revoked partition is handed out. In the classic protocol all
are revoked. The consumer sends `Release` when the program has finished the records that it already has of them. So the
group waits for the work in progress, and not for the buffer.

Loans: a loop over the consumer takes most records from a `loan`. Every call and response that commits, or that can
change which records come next, begins with `end_loan`.
"""

from __future__ import annotations

import logging
from asyncio import Future
from collections.abc import Iterable, Mapping, Sequence, Set
from typing import Any, Final, Literal, NamedTuple, TypeAlias

from odradek.client.consumer.config import ConsumerConfig
from odradek.client.consumer.credit import CreditWindow
from odradek.client.consumer.loan import LOAN_MAX, Loan
from odradek.client.consumer.partition import UNKNOWN, FetchBuffer, TopicPartitionState
from odradek.client.errors import CommitFailedError, InvalidRequestError, OdradekError
from odradek.client.records import INT64_MAX, ConsumerRecord, Position, TopicPartition, check_int
from odradek.v1 import record_service_pb2 as pb

ACKNOWLEDGE_DELAY_MS: Final = 100
"""How long acknowledgements are collected before they are sent in one request."""
_NO_GENERATION: Final = -1
_DELETED: Final = "UNKNOWN_TOPIC_OR_PARTITION"

EventKind: TypeAlias = Literal["assigned", "revoked"]

log = logging.getLogger(__name__)


class RebalanceEvent(NamedTuple):
    """Tells `on_assigned` or `on_revoked` that partitions were assigned or revoked."""

    kind: EventKind
    partitions: tuple[TopicPartition, ...]


class _PendingCommit(NamedTuple):
    """A commit that no node has confirmed yet."""

    offsets: dict[TopicPartition, int]
    promise: Future[Any]
    is_named: bool
    """Whether the caller gave the offsets. It may mean to move the group back."""


class ConsumerState:
    """Tracks a consumer's partitions, commits and seeks across reconnects, and queues the requests for its node."""

    def __init__(self, config: ConsumerConfig) -> None:
        self._config = config
        self._partitions: dict[TopicPartition, TopicPartitionState] = {}
        self._named = {
            TopicPartition(*tp): TopicPartitionState(TopicPartition(*tp), UNKNOWN)
            for tp in config.partitions or ()
        }
        """The partitions of the setting `partitions` until the first assignment, so that they can be paused early."""
        self.has_been_assigned = False
        self._topic_ids: dict[str, bytes] = {}
        self._recreated: set[str] = set()
        """Topics whose id has changed. The program may still hold records of their predecessors."""
        self._buffer = FetchBuffer()
        self.loan: Loan[ConsumerRecord] = Loan()
        self._lent_ms = 0
        self._generation = _NO_GENERATION
        self._is_assigned = False
        """The current stream has received its assignment, so requests about partitions can be sent."""
        self._is_revoking = False
        self._leaving: set[TopicPartitionState] = set()
        """In the consumer protocol, the partitions that the rebalance in progress takes away."""
        self.owes_release = False
        self._told_revoked: set[TopicPartition] | None = None
        """The partitions of the "revoked" event since the last assignment."""
        self._outbox: list[pb.ConsumeRequest] = []
        self._events: list[RebalanceEvent] = []
        self._credit_due = 0
        self._window = CreditWindow(config.min_credit, config.credit)
        self._used_bytes = 0
        """Bytes that were received, and for which no new credit was granted yet."""
        self._bytes_step = max(1, config.max_buffered_bytes // 2)
        self._handed: dict[TopicPartitionState, int] = {}
        self._unsent: dict[TopicPartitionState, None] = {}
        self._unsent_since_ms: int | None = None
        self._has_acknowledged = False
        self._commits_handed = False
        """The program calls `commit()` by hand for all it has read, so it cannot have work in the background."""
        self._commits: dict[int, _PendingCommit] = {}
        self._seeks: dict[int, tuple[TopicPartition, Future[Any] | None]] = {}
        self._last_id = 0

    # -- methods for `Consumer`

    @property
    def assignment(self) -> frozenset[TopicPartition]:
        return frozenset(self._partitions)

    @property
    def may_owe_commit(self) -> bool:
        """Whether the group may lack an acknowledged offset. Only a stream's normal end confirms acknowledgements."""
        return any(one.acknowledged for one in self._partitions.values())

    def progress(self, tp: TopicPartition) -> TopicPartitionState:
        """Return the state of a partition. Raises InvalidRequestError if it is not assigned to this consumer."""
        self._count_loan()
        found = (self._partitions or self._named).get(TopicPartition(*tp))
        if found is None:
            is_early = not self.has_been_assigned and not self._named
            raise _not_assigned(tp, ", which has no assignment yet: wait for on_assigned" if is_early else "")
        return found

    @property
    def _holds_back(self) -> bool:
        """Whether no record may be handed out now, because all partitions are revoked."""
        return self._is_revoking and not self._leaving

    def peek(self, most: int) -> list[ConsumerRecord]:
        """Return the records that `take` would, without removing them."""
        self.end_loan()
        return [] if self._holds_back else self._buffer.peek(most)

    def take(self, most: int = 1) -> list[ConsumerRecord]:
        """Remove and return up to `most` records; none if none is buffered, or all partitions are revoked."""
        self.end_loan()
        return [] if self._holds_back else self._hand_out(most)

    def _hand_out(self, most: int) -> list[ConsumerRecord]:
        records: list[ConsumerRecord] = []
        while len(records) < most and (taken := self._buffer.take(most - len(records))):
            progress, run = taken
            self._note_handed(progress, run)
            records += run
        return records

    def _note_handed(self, progress: TopicPartitionState, records: list[ConsumerRecord]) -> None:
        self._handed[progress] = records[-1].offset + 1
        self._credit_due += len(records)

    def lend(self, now_ms: int) -> None:
        """Offer the next records in `loan`. Taking one of them is like a read that returns one record."""
        if not self.owes_release:  # each read may be the one that lets the rebalance continue
            self.loan.begin(self.peek(LOAN_MAX))
            self._lent_ms = now_ms

    def end_loan(self) -> None:
        if self.loan.uncounted:
            self._hand_out_lent(self.loan.end())

    def _count_loan(self) -> None:
        """Bring the positions up to date, for a call that does not change which records come next."""
        if self.loan.uncounted:
            self._hand_out_lent(self.loan.count())

    def _hand_out_lent(self, count: int) -> None:
        """Account for the records that the program has taken from the loan. It may still be working on the last."""
        if count and self._config.auto_commit:
            self._hand_out(count - 1)
            self._acknowledge_handed(self._lent_ms)
            count = 1
        handed = self._hand_out(count)
        assert len(handed) == count, f"{count} lent records were taken, and the buffer has {len(handed)}"

    def put_back(
        self, records: Sequence[ConsumerRecord[Any, Any]], raw: Sequence[ConsumerRecord] = ()
    ) -> None:
        """Rewind to the first of `records`, which were taken last but did not reach the program.

        `raw` has all records of that poll, as `take` returned them. If possible they return to the buffer, because a
        seek fetches them again, and makes the node refuse a transaction with the records before them."""
        self.end_loan()
        for progress, offset in reversed(self._first_unfinished(records).items()):
            again = [one for one in raw if one.offset >= offset and one.topic_partition == progress.tp]
            if again and again[-1].offset + 1 == self._handed[progress] and self._is_flowing(progress):
                self._buffer.put_back(progress, again)
                self._credit_due -= len(again)  # they are counted when they are taken again
            else:
                progress.position = offset
                self._seek(progress, Position.at(offset))
            self._handed[progress] = offset

    def _is_flowing(self, progress: TopicPartitionState) -> bool:
        """Whether the buffer may hand out records of a partition now."""
        return self._is_assigned and not (self._is_revoking or progress.is_paused or progress.seek)

    def _first_unfinished(
        self, records: Sequence[ConsumerRecord[Any, Any]]
    ) -> dict[TopicPartitionState, int]:
        """Return the lowest offset of `records` in each partition, unless a seek, a rebalance or an acknowledgement
        has outdated them."""
        firsts: dict[TopicPartitionState, int] = {}
        for record in records:
            progress = self._partitions.get(record.topic_partition)
            if progress is None:
                continue
            end = firsts.get(progress, self._handed.get(progress, 0))
            if (progress.acknowledged or 0) <= record.offset < end:
                firsts[progress] = record.offset
        return firsts

    def is_finished(self, *, wants_more: bool) -> bool:
        """Return whether the program has finished its records of the revoked partitions. `wants_more`: it polls."""
        if wants_more and self._commits_handed and not self._has_acknowledged:
            return True
        return all((one.acknowledged or 0) >= self._handed[one] for one in self._handed_of_revoked())

    def _handed_of_revoked(self) -> Set[TopicPartitionState]:
        return self._handed.keys() & self._leaving if self._leaving else self._handed.keys()

    def release(self) -> None:
        """If a rebalance waits for this consumer, queue its last acknowledgements and then the Release request."""
        if self.owes_release:
            self.owes_release = False
            if self._unsent:
                self._outbox.append(self._acknowledge_request())
            self._outbox.append(pb.ConsumeRequest(release=pb.Release(generation=self._generation)))

    def acknowledge_handed(self, now_ms: int) -> None:
        """Acknowledge all records that were handed out."""
        self.end_loan()
        self._acknowledge_handed(now_ms)

    def _acknowledge_handed(self, now_ms: int) -> None:
        if self._handed:
            if self._config.can_commit:
                for progress, offset in self._handed.items():
                    self._acknowledge(progress, offset, now_ms)
            self._handed.clear()

    def acknowledge(self, record: ConsumerRecord[Any, Any], now_ms: int) -> None:
        """Acknowledge a record and all before it in its partition, if that partition is still assigned."""
        self._count_loan()
        progress = self._partitions.get((record.topic, record.partition))  # type: ignore[call-overload]
        if progress is not None and self._config.can_commit:
            self._has_acknowledged = True
            if not self._is_of_deleted_topic(progress.tp, record.offset + 1):
                self._acknowledge(progress, record.offset + 1, now_ms)

    def _is_of_deleted_topic(self, tp: TopicPartition, offset: int) -> bool:
        """Whether the topic was created again, and the program has not read the new one as far as `offset`."""
        if tp.topic not in self._recreated:
            return False
        progress = self._partitions.get(tp)
        return progress is None or offset > max(progress.position, progress.reached)

    def _acknowledge(self, progress: TopicPartitionState, offset: int, now_ms: int) -> None:
        offset = progress.past_gap(progress.past_reset(offset))
        if progress.acknowledged is not None and offset <= progress.acknowledged:
            return
        progress.acknowledged = offset
        self._unsent[progress] = None
        if self._unsent_since_ms is None:
            self._unsent_since_ms = now_ms

    def commit(
        self,
        offsets: Mapping[TopicPartition, int] | None,
        promise: Future[Any],
        unreached: Sequence[ConsumerRecord[Any, Any]] = (),
    ) -> dict[TopicPartition, int]:
        """Queue a commit of `offsets`; by default of the acknowledged records, or of all that were handed out if the
        program never acknowledges, up to the `unreached` ones. Returns the offsets. The future `promise` gets None or
        CommitFailedError."""
        self.end_loan()
        if offsets is None:
            self._commits_handed = not self._config.auto_commit
            wanted = {
                tp: at for tp, one in self._partitions.items() if (at := self._commit_offset(one)) is not None
            }
            for one, first in self._first_unfinished(unreached).items():
                if wanted.get(one.tp, 0) > first:
                    wanted[one.tp] = first
        else:
            wanted = {
                TopicPartition(*tp): check_int("offset", offset, -INT64_MAX, INT64_MAX)
                for tp, offset in offsets.items()
            }
        if not wanted:
            promise.set_result(None)
            return wanted
        if offsets and any(self._is_of_deleted_topic(*one) for one in wanted.items()):
            promise.set_exception(CommitFailedError(dict.fromkeys(wanted, _DELETED)))
            return wanted
        for tp, offset in wanted.items():
            progress = self._partitions.get(tp)
            if progress is not None:
                wanted[tp] = progress.acknowledged = progress.past_gap(progress.past_reset(offset))
                self._unsent.pop(progress, None)
        request_id = self._next_id()
        self._commits[request_id] = _PendingCommit(wanted, promise, is_named=offsets is not None)
        if self._is_assigned:
            self._outbox.append(_commit_request(request_id, wanted))
        return wanted

    def commit_again(self, offsets: Mapping[TopicPartition, int], promise: Future[Any]) -> None:
        """Repeat a commit that failed, without undoing what the program has acknowledged or committed since."""
        self.end_loan()
        newest = dict(offsets)
        for tp in offsets:
            progress = self._partitions.get(tp)
            if progress is not None and progress.acknowledged is not None:
                newest[tp] = progress.acknowledged
        self.commit(newest, promise)

    def _commit_offset(self, progress: TopicPartitionState) -> int | None:
        if progress in self._leaving and not self.owes_release:
            return None  # released: another member may have it already
        by_hand = self._has_acknowledged or self._config.auto_commit
        offset = progress.acknowledged if by_hand else self._handed.get(progress)
        if offset is None and progress.gap and progress not in self._handed and progress.seek is None:
            return progress.gap.stop
        return None if offset is None else progress.past_gap(offset)

    def seek(self, tp: TopicPartition, position: Position, promise: Future[Any]) -> None:
        """Queue a seek, whose future gets the resulting offset. Raises InvalidRequestError if `tp` is not assigned."""
        self.end_loan()
        progress = self.progress(tp)
        progress.reached = max(progress.reached, progress.position, progress.acknowledged or UNKNOWN)
        progress.acknowledged, progress.gap = None, range(0)
        progress.reset = None
        self._unsent.pop(progress, None)
        self._handed.pop(progress, None)
        if position.kind == "offset":
            progress.position = position.value
        self._seek(progress, position, promise)

    def _seek(
        self, progress: TopicPartitionState, position: Position, promise: Future[Any] | None = None
    ) -> None:
        assert not self.loan.uncounted, "a seek would drop records that are lent"
        self._credit_due += self._buffer.drop(progress)
        request_id = self._next_id()
        progress.seek = (request_id, position)
        progress.has_dropped = False
        self._seeks[request_id] = (progress.tp, promise)
        if self._is_assigned:
            self._outbox.append(_seek_request(request_id, progress.tp, position))

    def pause(self, tps: Iterable[TopicPartition]) -> None:
        """Stop handing out records of these partitions. Raises InvalidRequestError if one is not assigned."""
        self.end_loan()
        paused = [one for one in [self.progress(tp) for tp in tps] if not one.is_paused]
        for progress in paused:
            progress.is_paused = True
            dropped = self._buffer.drop(progress)
            progress.has_dropped = dropped > 0
            self._credit_due += dropped
        if paused and self._is_assigned:
            self._outbox.append(_pause_request(paused))

    def resume(self, tps: Iterable[TopicPartition]) -> None:
        """Continue paused partitions. Raises InvalidRequestError if one is not assigned."""
        self.end_loan()
        resumed = [one for one in [self.progress(tp) for tp in tps] if one.is_paused]
        request = pb.ConsumeRequest()
        for progress in resumed:
            progress.is_paused = False
            if progress.has_dropped and progress.seek is None:
                self._seek(progress, Position.at(progress.position))
            request.resume.partitions.add(topic=progress.tp.topic, partition=progress.tp.partition)
        if resumed and self._is_assigned:
            self._outbox.append(request)

    # -- the stream

    def first_request(self) -> pb.ConsumeRequest:
        """Build the request that opens a stream and grants a whole window of credit."""
        positions = {tp: one.resume_position for tp, one in self._partitions.items()}
        known = {tp: at for tp, at in positions.items() if at is not None or tp.topic in self._recreated}
        request = self._config.first_request(known, self._topic_ids)
        request.credit = self._window.size
        return request

    def on_disconnected(self, error: OdradekError | None = None) -> bool:
        """Drop the buffer and unsent requests of an ended stream. Returns whether only a transaction failed."""
        self.end_loan()
        self._buffer.clear()
        self._outbox.clear()
        self._credit_due = self._used_bytes = 0
        self._is_assigned = False
        self._is_revoking = self.owes_release = False
        self._leaving = set()
        for progress in self._partitions.values():
            progress.has_dropped = False
            progress.position = progress.fetched = progress.past_reset(progress.position)
        return False

    def on_response(self, response: pb.ConsumeResponse) -> None:
        """Apply one response of the Consume stream."""
        kind = response.WhichOneof("event")
        if kind == "records":
            for arrived in response.records.partitions:
                progress = self._partitions.get(TopicPartition(arrived.topic, arrived.partition))
                dropped = len(arrived.records) if progress is None else self._buffer.add(progress, arrived)
                self._credit_due += dropped
                self._used_bytes += arrived.size_bytes
            for skipped in response.records.skipped:
                self._on_skipped(skipped)
            return
        self.end_loan()
        if kind == "assigned":
            self._on_assigned(response.assigned)
        elif kind == "revoking":
            self._on_revoking(response.revoking)
        elif kind == "committed":
            self._on_committed(response.committed)
        elif kind == "seeked":
            self._on_seeked(response.seeked)
        elif kind == "reset":
            self._on_reset(response.reset)

    def _on_reset(self, reset: pb.Reset) -> None:
        """Move to the offset that the node has chosen, because the position was unknown or out of range."""
        progress = self._partitions.get(TopicPartition(reset.topic, reset.partition))
        if progress is None or progress.seek is not None:
            return
        before = progress.fetched
        if before != UNKNOWN:
            log.warning(
                "partition %d of topic %s has no offset %d: the consumer %s to offset %d",
                reset.partition,
                reset.topic,
                before,
                "skips" if reset.offset > before else "goes back",
                reset.offset,
            )
        if reset.offset < before:
            self._rewind(progress, reset.offset)
        self._buffer.move(progress, reset.offset)
        progress.reset = before, reset.offset

    def _rewind(self, progress: TopicPartitionState, offset: int) -> None:
        """Forget what was read from `offset` on, because other records will get those offsets."""
        self._credit_due += self._buffer.truncate(progress, offset)
        if progress.acknowledged is not None:
            progress.acknowledged = min(progress.acknowledged, offset)
        if progress in self._handed:
            self._handed[progress] = min(self._handed[progress], offset)

    def _on_skipped(self, skipped: pb.Skipped) -> None:
        """Advance over offsets without records, and acknowledge them if all before is done, so that the lag is 0."""
        progress = self._partitions.get(TopicPartition(skipped.topic, skipped.partition))
        if progress is not None:
            self._buffer.skip(progress, skipped)
            if progress.acknowledged is not None:
                self._acknowledge(progress, progress.acknowledged, 0)
            elif (
                self._config.auto_commit
                and self._config.can_commit
                and progress.gap
                and progress not in self._handed
            ):
                self._acknowledge(progress, progress.gap.stop, 0)

    def _on_revoking(self, revoking: pb.Revoking) -> None:
        named = [TopicPartition(one.topic, one.partition) for one in revoking.partitions]
        self._is_revoking = self.owes_release = True
        self._leaving = {self._partitions[tp] for tp in named}
        for progress in self._leaving:
            self._credit_due += self._buffer.drop(progress)
        self._told_revoked = set(named or self._partitions)
        self._events.append(RebalanceEvent("revoked", tuple(named or self._partitions)))

    def _on_assigned(self, assigned: pb.Assigned) -> None:
        """Take an assignment: the first of a stream, or the one that ends a rebalance."""
        starts = {TopicPartition(one.topic, one.partition): one.offset for one in assigned.partitions}
        is_first = not self._is_assigned
        was_revoking = self._told_revoked is not None
        self._is_assigned = True
        self.has_been_assigned = True
        recreated = self._find_recreated(assigned.topic_ids, {tp.topic for tp in starts})
        lost = self._end_rebalance(starts.keys(), recreated)
        has_gained = False
        for tp, offset in starts.items():
            if tp not in self._partitions:
                has_gained = True
                self._gain(tp, offset)
            elif is_first:
                progress = self._partitions[tp]
                self._resume_reading(progress, offset, self._has_kept(progress, offset, assigned))
        assert self._partitions.keys() == starts.keys(), (self._partitions.keys(), starts)
        self._generation = assigned.generation
        self._named = {}
        paused = [one for one in self._partitions.values() if one.is_paused]
        if paused:
            self._outbox.append(_pause_request(paused))
        if is_first:
            self._repeat_requests(recreated)
        if lost or has_gained or was_revoking or not self._partitions:
            self._events.append(RebalanceEvent("assigned", tuple(starts)))

    def _end_rebalance(self, assigned: Set[TopicPartition], recreated: Set[str]) -> list[TopicPartition]:
        """Forget and return the partitions that are gone or begin anew, and tell the program if it does not know."""
        lost = [
            tp
            for tp, progress in self._partitions.items()
            if tp not in assigned or progress in self._leaving or tp.topic in recreated
        ]
        told = self._told_revoked or set()
        unannounced = tuple(tp for tp in lost if tp not in told)
        if unannounced:
            self._events.append(RebalanceEvent("revoked", unannounced))
        self._is_revoking = False
        self.owes_release = False
        self._told_revoked = None
        self._leaving = set()
        for tp in lost:
            self._lose(self._partitions.pop(tp))
        return lost

    def _gain(self, tp: TopicPartition, offset: int) -> None:
        progress = TopicPartitionState(tp, offset)
        progress.is_paused = tp in self._named and self._named[tp].is_paused
        self._partitions[tp] = progress
        if tp.topic in self._recreated and not self._config.can_commit:
            # "latest" would skip records that were written after this consumer began.
            self._seek(progress, Position.earliest())

    def _has_kept(self, progress: TopicPartitionState, offset: int, assigned: pb.Assigned) -> bool:
        """Whether no other member has read the partition since this consumer's last stream."""
        if assigned.generation == self._generation:
            return True
        # A member epoch also rises while the member keeps its partitions, so it shows no other reader.
        return assigned.group_protocol == pb.GROUP_PROTOCOL_CONSUMER and offset <= progress.reached

    def _find_recreated(self, topic_ids: Mapping[str, bytes], topics: Set[str]) -> set[str]:
        """Remember the ids of the assigned `topics`, and return those that had another one."""
        for name in topics - topic_ids.keys():  # this node may serve a successor without saying so
            self._topic_ids.pop(name, None)
        recreated = {name for name, one in topic_ids.items() if self._topic_ids.get(name, one) != one}
        self._topic_ids.update(topic_ids)
        self._recreated |= recreated
        return recreated

    def _lose(self, progress: TopicPartitionState) -> None:
        self._credit_due += self._buffer.drop(progress)
        self._handed.pop(progress, None)
        self._unsent.pop(progress, None)
        if progress.seek is not None:
            _, promise = self._seeks.pop(progress.seek[0])
            if promise is not None and not promise.done():
                promise.set_exception(_not_assigned(progress.tp))

    def _resume_reading(self, progress: TopicPartitionState, offset: int, is_kept: bool) -> None:
        """Continue a partition that an earlier stream read. `offset` is where the new stream would begin."""
        if self._config.can_commit and progress.acknowledged is not None and progress.acknowledged > offset:
            self._unsent[progress] = None
            self._unsent_since_ms = self._unsent_since_ms or 0
        else:
            self._unsent.pop(progress, None)
        if progress.seek is not None:
            return
        is_behind = progress.position < offset and self._config.is_member and not is_kept
        if is_behind:
            self._catch_up(progress, offset)
        # With manual assignment the Assign request carried the position, so the node's offset is the right one.
        if progress.position in (offset, UNKNOWN) or is_behind or self._config.partitions is not None:
            progress.move_to(offset)
        else:
            self._seek(progress, Position.at(progress.position))

    def _catch_up(self, progress: TopicPartitionState, offset: int) -> None:
        """Keep commits from going back after another member has committed `offset`, unless they name their offsets."""
        progress.acknowledged = max(progress.acknowledged or 0, offset)
        if progress in self._handed:
            self._handed[progress] = offset
        for commit in self._commits.values():
            if progress.tp in commit.offsets and not commit.is_named:
                commit.offsets[progress.tp] = max(commit.offsets[progress.tp], offset)

    def _repeat_requests(self, recreated: Set[str]) -> None:
        """After a reconnect, resend the seeks and commits that the previous stream did not confirm."""
        asked = {request.seek.request_id for request in self._outbox if request.HasField("seek")}
        for progress in self._partitions.values():
            if progress.seek is not None and progress.seek[0] not in asked:
                request_id, position = progress.seek
                self._outbox.append(_seek_request(request_id, progress.tp, position))
        for request_id, (wanted, promise, _) in list(self._commits.items()):
            if any(tp.topic in recreated for tp in wanted):
                reason = _DELETED
            elif self._config.is_member and any(tp not in self._partitions for tp in wanted):
                # Another member owns a partition now, and this commit would move its offset back.
                reason = "ILLEGAL_GENERATION"
            else:
                self._outbox.append(_commit_request(request_id, wanted))
                continue
            del self._commits[request_id]
            if not promise.done():
                promise.set_exception(CommitFailedError(dict.fromkeys(wanted, reason)))

    def _on_committed(self, committed: pb.Committed) -> None:
        found = self._commits.pop(committed.request_id, None)
        if found is None or found.promise.done():
            return
        failed = {
            TopicPartition(one.topic, one.partition): one.reason for one in committed.partitions if one.reason
        }
        if failed:
            found.promise.set_exception(CommitFailedError(failed))
        else:
            found.promise.set_result(None)

    def _on_seeked(self, seeked: pb.Seeked) -> None:
        found = self._seeks.pop(seeked.request_id, None)
        if found is None:
            return
        tp, promise = found
        progress = self._partitions.get(tp)
        if progress is not None and progress.seek is not None and progress.seek[0] == seeked.request_id:
            progress.seek = None
            if seeked.offset != UNKNOWN:
                progress.move_to(seeked.offset)
        if promise is None or promise.done():
            return
        if seeked.offset == UNKNOWN:
            promise.set_exception(_not_assigned(tp))
        else:
            promise.set_result(seeked.offset)

    # -- outputs

    def take_events(self) -> list[RebalanceEvent]:
        events, self._events = self._events, []
        return events

    @property
    def has_requests_due(self) -> bool:
        """Whether a request should be sent now, without waiting for `next_deadline`."""
        return (
            bool(self._outbox)
            or self._credit_due >= self._window.step
            or self._used_bytes - self._buffer.size_bytes >= self._bytes_step
            or (self._is_revoking and bool(self._unsent))
        )

    def next_deadline(self) -> int | None:
        """Return when the collected acknowledgements are due, in ms; None if there are none, or no assigned stream."""
        if not self._unsent or not self._is_assigned:
            return None
        return (self._unsent_since_ms or 0) + ACKNOWLEDGE_DELAY_MS

    def take_requests(self, now_ms: int, *, is_last: bool = False) -> list[pb.ConsumeRequest]:
        """Return the requests that are due, in order. `is_last`: the stream closes, so send all acknowledgements."""
        requests, self._outbox = self._outbox, []
        deadline = self.next_deadline()
        if deadline is not None and (is_last or self._is_revoking or requests or deadline <= now_ms):
            requests.append(self._acknowledge_request())
        bytes_due = self._used_bytes - self._buffer.size_bytes
        if self._credit_due >= self._window.step:
            self._credit_due += self._window.adapt(now_ms)
        if (self._credit_due >= self._window.step or bytes_due >= self._bytes_step) and not is_last:
            if not requests:
                requests.append(pb.ConsumeRequest())
            credit = self._credit_due if self._credit_due > 0 else 0  # `put_back` can leave a debt
            requests[-1].credit, requests[-1].credit_bytes = credit, bytes_due
            self._used_bytes -= bytes_due
            self._credit_due -= credit
        return requests

    def _acknowledge_request(self) -> pb.ConsumeRequest:
        request = pb.ConsumeRequest()
        for progress in self._unsent:
            assert progress.acknowledged is not None, f"{progress.tp} has nothing acknowledged"
            if progress.acknowledged > 0:  # after a reset to offset 0, there is no record to name
                request.acknowledge.records.add(
                    topic=progress.tp.topic, partition=progress.tp.partition, offset=progress.acknowledged - 1
                )
        self._unsent.clear()
        self._unsent_since_ms = None
        return request

    def fail(self, error: OdradekError) -> None:
        """Fail all pending commits and seeks, because the consumer opens no further stream."""
        of_commits = [commit.promise for commit in self._commits.values()]
        of_seeks = [promise for _, promise in self._seeks.values()]
        for promise in [*of_commits, *of_seeks]:
            if promise is not None and not promise.done():
                promise.set_exception(error)
        self._commits.clear()
        self._seeks.clear()

    def _next_id(self) -> int:
        self._last_id += 1
        return self._last_id


def _not_assigned(tp: TopicPartition, more: str = "") -> InvalidRequestError:
    return InvalidRequestError(
        "INVALID_REQUEST", f"{tp[0]}-{tp[1]} is not assigned to this consumer{more}", 42
    )


def _commit_request(request_id: int, offsets: Mapping[TopicPartition, int]) -> pb.ConsumeRequest:
    commit = pb.Commit(request_id=request_id)
    for tp, offset in offsets.items():
        commit.offsets.add(topic=tp.topic, partition=tp.partition, offset=offset)
    return pb.ConsumeRequest(commit=commit)


def _seek_request(request_id: int, tp: TopicPartition, position: Position) -> pb.ConsumeRequest:
    return pb.ConsumeRequest(
        seek=pb.Seek(
            topic=tp.topic, partition=tp.partition, position=position.to_proto(), request_id=request_id
        )
    )


def _pause_request(paused: Iterable[TopicPartitionState]) -> pb.ConsumeRequest:
    request = pb.ConsumeRequest()
    for progress in paused:
        request.pause.partitions.add(topic=progress.tp.topic, partition=progress.tp.partition)
    return request
