"""The state machine of a consumer with `exactly_once`, whose offsets are committed only by transactions.

Every new assignment resets the positions to the committed offsets, because another member may have processed records
meanwhile. Records that the program got under an earlier assignment can no longer be committed. In the consumer
protocol that holds only for a new stream and after a loss: the partitions that a member keeps were never revoked.
"""

from __future__ import annotations

from asyncio import Future
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

from odradek.client.consumer.config import ConsumerConfig
from odradek.client.consumer.partition import TopicPartitionState
from odradek.client.consumer.state import ConsumerState
from odradek.client.errors import OdradekError
from odradek.client.outgoing.record_checks import RecordChecker
from odradek.client.records import INT64_MAX, ConsumerRecord, OutputRecord, TopicPartition
from odradek.v1 import record_service_pb2 as pb

_REJECTING: Final = frozenset({"INVALID_ARGUMENT", "NOT_FOUND", "RESOURCE_EXHAUSTED"})
_PASSING: Final = frozenset({"UNAVAILABLE", "CANCELLED", "DEADLINE_EXCEEDED", "UNKNOWN"})


class OffsetClaim(NamedTuple):
    """The consumed offsets that a transaction commits, with the group generation in which they were read."""

    group_id: str
    member_id: str
    generation: int
    inputs: list[pb.Input]
    """The records that were handed out since the last transaction."""
    offsets: dict[TopicPartition, int]
    """The offsets to commit: after those records, or after trailing transaction markers if there were no records."""


class ExactlyOnceState(ConsumerState):
    """The state of an exactly-once consumer. While a transaction commits, it holds back records and rebalances."""

    def __init__(self, config: ConsumerConfig) -> None:
        super().__init__(config)
        self._member_id = ""
        self._firsts: dict[TopicPartition, int] = {}
        self._claimed: dict[TopicPartition, int] = {}
        self._is_claiming = False
        self._is_outdated = False
        """The program holds records of an earlier assignment, which can no longer be committed."""
        self._transacted: Future[bool] | None = None

    @property
    def _holds_back(self) -> bool:
        return self._is_claiming or super()._holds_back

    def _note_handed(self, progress: TopicPartitionState, records: list[ConsumerRecord]) -> None:
        super()._note_handed(progress, records)
        self._firsts.setdefault(progress.tp, records[0].offset)

    def is_finished(self, *, wants_more: bool) -> bool:
        return not self._is_claiming and not self._handed_of_revoked()

    def release(self) -> None:
        if self.owes_release and self._leaving:
            # Their output would be committed without their offsets.
            self._is_outdated |= bool(self._handed_of_revoked())
        super().release()

    def claim(self) -> OffsetClaim | None:
        """Return the consumed offsets for a transaction to commit, or None if another member may own them now. The
        consumer then holds back records until the caller calls `settle`."""
        if self._is_claiming:
            raise RuntimeError("the records of this consumer are being committed by another transaction")
        self.end_loan()
        self._is_claiming = True
        if self._is_outdated:
            return None
        inputs = [
            pb.Input(topic=one.tp.topic, partition=one.tp.partition, first_offset=first, last_offset=end - 1)
            for one, end in self._handed.items()
            if (first := self._firsts.get(one.tp, end)) < end
        ]
        places = ((tp, self._commit_offset(one)) for tp, one in self._partitions.items() if self._is_assigned)
        offsets = {tp: at for tp, at in places if at is not None and at > self._claimed.get(tp, -1)}
        self._claimed |= offsets
        return OffsetClaim(self._config.group_id or "", self._member_id, self._generation, inputs, offsets)

    def settle(self, *, is_committed: bool) -> bool:
        """Resume after a transaction ends. Returns True if the stream must be reopened at the committed offsets."""
        self.end_loan()
        must_rewind = self._is_outdated or (not is_committed and (self._is_claiming or bool(self._handed)))
        self._is_claiming = self._is_outdated = False
        self._handed.clear()
        self._firsts.clear()
        return must_rewind

    def transact(
        self, claim: OffsetClaim | None, records: Iterable[OutputRecord], promise: Future[bool]
    ) -> None:
        """Queue a Transact request. The future gets whether it committed, or an error if a retry would not help."""
        outputs = _outputs_of(records)
        if claim is not None and claim.inputs:
            self._transacted = promise
            self._outbox.append(pb.ConsumeRequest(transact=pb.Transact(inputs=claim.inputs, outputs=outputs)))
        elif claim is not None and outputs:
            raise ValueError("transact has records to write, but none was read since the last transaction")
        else:
            promise.set_result(claim is not None)

    def seek(self, tp: TopicPartition, *arguments: Any) -> None:
        self.end_loan()
        if self._handed or self._is_claiming:
            raise RuntimeError("a consumer with exactly_once cannot seek before its records are committed")
        self._claimed.pop(tp, None)
        super().seek(tp, *arguments)

    def on_response(self, response: pb.ConsumeResponse) -> None:
        if response.HasField("transacted") and self._transacted is not None and not self._transacted.done():
            self._transacted.set_result(True)
        super().on_response(response)

    def on_disconnected(self, error: OdradekError | None = None) -> bool:
        super().on_disconnected()
        self._is_outdated |= self._is_claiming or bool(self._handed)
        promise, self._transacted = self._transacted, None
        if promise is None or promise.done():
            return False
        if error is None or self._is_passing(error):
            promise.set_result(False)
            return True
        promise.set_exception(error)
        return error.status in _REJECTING

    def _is_passing(self, error: OdradekError) -> bool:
        """Whether the next stream can go on after an error that has ended a transaction."""
        must_rejoin = error.reason == "ILLEGAL_GENERATION" or self._config.is_fenced_by_itself(error.reason)
        return must_rejoin or error.status in _PASSING

    def fail(self, error: OdradekError) -> None:
        super().fail(error)
        self.on_disconnected(error)

    def _on_assigned(self, assigned: pb.Assigned) -> None:
        self._member_id = assigned.member_id
        starts = {(one.topic, one.partition) for one in assigned.partitions}
        released = () if self.owes_release else self._leaving
        is_incremental = self._is_assigned and assigned.group_protocol == pb.GROUP_PROTOCOL_CONSUMER
        if is_incremental and all(tp in starts or one in released for tp, one in self._partitions.items()):
            for progress in released:
                self._claimed.pop(progress.tp, None)
        else:
            self._start_over(assigned)
        super()._on_assigned(assigned)

    def _start_over(self, assigned: pb.Assigned) -> None:
        self._is_outdated |= self._is_claiming or bool(self._handed)
        # A seek that was sent for the previous assignment, to resume a partition, may still take effect.
        self._is_outdated |= self._is_assigned and bool(self._seeks)
        for request_id, (tp, promise) in list(self._seeks.items()):
            if promise is None:
                del self._seeks[request_id]
                if (moved := self._partitions.get(tp)) and moved.seek and moved.seek[0] == request_id:
                    moved.seek = None
        self._handed.clear()
        self._claimed.clear()
        self._credit_due += len(self._buffer)
        self._buffer.clear()
        for one in assigned.partitions:
            if (progress := self._partitions.get(TopicPartition(one.topic, one.partition))) is not None:
                progress.move_to(one.offset)


def _outputs_of(records: Iterable[OutputRecord]) -> list[pb.Output]:
    """Validate the output records and group them by topic. Raises TypeError or ValueError, as `Producer.send`."""
    check, outputs = RecordChecker({}, INT64_MAX).check, {}
    for record in records:
        if not isinstance(record, OutputRecord):
            raise TypeError(f"transact takes OutputRecord, not {type(record).__name__}")
        topic, partition, (timestamp_ms, key, value, headers), _ = check(*record)
        if topic not in outputs:
            outputs[topic] = pb.Output(topic=topic)
        message = outputs[topic].records.add(
            key=key, value=value, partition=partition, timestamp_ms=timestamp_ms
        )
        for name, content in headers:
            message.headers.add(key=name, value=content)
    return list(outputs.values())
