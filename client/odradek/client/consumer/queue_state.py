"""The state of a queue consumer: its messages, credit and settlements, and the requests that follow from them.

Invariants: a message uses one credit from its delivery until its settlement has a result, even if its stream ends
meanwhile. So a new stream brings no more messages than the program has room for. Every settlement gets a result.
Only an accept frees its credit sooner, if `join` asks the node for that.
A new stream takes over the messages of the last one, and is sent their settlements again.
"""

from __future__ import annotations

import asyncio
import logging
import secrets
from collections import deque
from dataclasses import dataclass
from itertools import islice
from typing import Any, NamedTuple, TypeAlias

from odradek.client.consumer.decoding import decode_consumed
from odradek.client.consumer.loan import LOAN_MAX, Loan
from odradek.client.errors import OdradekError, from_proto
from odradek.client.records import QueueMessage
from odradek.client.runtime.event_loop import steady_ms
from odradek.proto.message_ids import format_message_id
from odradek.v1 import queue_service_pb2 as pb

SettlementResult: TypeAlias = asyncio.Future[OdradekError | str | None]
_LOST = "its lock has ended while the consumer had no node"

log = logging.getLogger(__name__)


class Disposition(NamedTuple):
    """What a settlement says of its messages."""

    outcome: pb.Outcome
    delay_ms: int | None = None
    reason: str = ""


@dataclass(slots=True, eq=False)
class MessageLock:
    """A message from its delivery until its settlement has a result."""

    id: int
    """The id that the program knows."""
    number: int
    """Its id in the current stream."""
    receipt: bytes
    topic: str
    partition: int
    offset: int
    size: int
    delivered_ms: int
    is_taken: bool = False
    is_lost: bool = False
    is_accept_sent: bool = False
    verdict: Disposition | None = None
    result: SettlementResult | None = None

    @property
    def is_in_progress(self) -> bool:
        return self.is_taken and self.verdict is None

    def end(self, cause: OdradekError | str | None) -> None:
        if self.result is not None and not self.result.done():
            self.result.set_result(cause)
            if cause is not None:
                message_id = format_message_id(self.topic, self.partition, self.offset)
                log.warning("message %s may be delivered again: %s", message_id, cause)


class QueueConsumerState:
    """Builds the requests of Receive streams, one stream after another, and applies their responses."""

    def __init__(self, join: pb.Join, credit: int) -> None:
        self.join = join
        self._credit = credit
        self.is_wanted = False
        """Whether the program has asked for a message. None is kept from other consumers before."""
        self.is_stopped = False
        self.joined: pb.Joined | None = None
        """What the current stream has last said of the queue."""
        self.is_cluster_new = False
        """The cluster was replaced, and no stream has joined the queue in the new one."""
        self._sent_credit = 0
        self._confirmed_credit = 0
        self._worker_key = secrets.token_bytes(16)
        self._stream_number = 0
        self._last_id = secrets.randbits(62)
        """The program's ids go on from here, and so differ from those of other consumers."""
        self._locks: dict[int, MessageLock] = {}
        """By their numbers, in the order of their deliveries. Lost ones are left out."""
        self._arrived: deque[tuple[QueueMessage, MessageLock]] = deque()
        self.loan: Loan[QueueMessage] = Loan()
        self._unsettled: dict[int, MessageLock] = {}
        """The messages that the program can still settle, by its ids."""
        self._lost_count = 0
        """The lost messages that the program has taken and not settled."""
        self._unsent: list[MessageLock] = []

    def set_credit(self, credit: int) -> None:
        self._credit = credit

    def take(self) -> QueueMessage | None:
        if self.loan.uncounted:
            self.end_loan()
        if not self._arrived or self.joined is None:  # without a node, another worker may have it by now
            return None
        return self._hand_out()

    def _hand_out(self) -> QueueMessage:
        message, lock = self._arrived.popleft()
        lock.is_taken = True
        return message

    def lend(self) -> None:
        """Offer the next messages in `loan`, after `take` has returned one."""
        assert self.joined is not None, "messages are lent without a node"
        self.loan.begin([message for message, _ in islice(self._arrived, LOAN_MAX)])

    def end_loan(self) -> None:
        for _ in range(self.loan.end()):
            self._hand_out()

    def lock_to_settle(self, message: QueueMessage[Any, Any]) -> MessageLock:
        """Return a message's lock, and raise ValueError the second time. Any thread may call this."""
        if not isinstance(message, QueueMessage):
            raise TypeError(f"expected a QueueMessage of this consumer, not {type(message).__name__}")
        if (lock := self._unsettled.pop(message.id, None)) is None:
            raise ValueError("this message is settled already, or is from another consumer")
        return lock

    def settle(self, lock: MessageLock, verdict: Disposition, result: SettlementResult) -> None:
        """Queue a settlement. `result` gets None when it is stored, else the cause."""
        lock.verdict, lock.result = verdict, result
        if lock.is_lost:
            self._lost_count -= 1
            lock.end(_LOST)
        else:
            self._unsent.append(lock)

    def end_waits(self, cause: OdradekError | str) -> None:
        """Give all settlements a result. They are still sent if another stream is opened."""
        for lock in self._locks.values():
            lock.end(cause)

    @property
    def results(self) -> list[SettlementResult]:
        """The futures of the settlements that no node has answered."""
        return [lock.result for lock in self._locks.values() if lock.result is not None]

    @property
    def has_locks(self) -> bool:
        return bool(self._locks)

    @property
    def is_drained(self) -> bool:
        """Whether the consumer is stopped, and no message is on its way to the program."""
        is_quiet = self._sent_credit == self._confirmed_credit == 0 and not self._arrived
        return self.is_stopped and (is_quiet or self.joined is None)

    @property
    def _free_credit(self) -> int:
        return max(0, self._credit - self._lost_count) if self.is_wanted and not self.is_stopped else 0

    # -- for the stream

    @property
    def has_requests_due(self) -> bool:
        return bool(self._unsent) or self._free_credit != self._sent_credit

    def next_deadline(self) -> None:
        return None

    def first_request(self) -> pb.ReceiveRequest:
        self._sent_credit = self._confirmed_credit = self._free_credit
        request, now_ms = pb.ReceiveRequest(join=self.join, credit=self._sent_credit), steady_ms()
        self._stream_number += 1
        resume = request.join.resume
        resume.worker_key, resume.stream_number = self._worker_key, self._stream_number
        self._locks = dict(enumerate(self._locks.values(), 1))
        for number, lock in self._locks.items():
            lock.number, held_ms = number, now_ms - lock.delivered_ms
            resume.held.add(
                receipt=lock.receipt,
                offset=lock.offset,
                held_ms=held_ms,
                size=lock.size,
                accepted=lock.is_accept_sent,
            )
        if self._locks:  # the credit follows, when it is known which of them the stream counts
            request.credit = self._sent_credit = self._confirmed_credit = 0
        return request

    def take_requests(self, now_ms: int, *, is_last: bool = False) -> list[pb.ReceiveRequest]:
        if not (self.has_requests_due or is_last):
            return []
        request = pb.ReceiveRequest()
        if self._free_credit != self._sent_credit:
            request.credit = self._sent_credit = self._free_credit
            self._confirmed_credit = max(self._confirmed_credit, self._sent_credit)
        by_verdict: dict[Disposition, list[int]] = {}
        for lock in self._unsent:
            assert lock.verdict is not None
            lock.is_accept_sent = lock.verdict.outcome == pb.OUTCOME_ACCEPT
            by_verdict.setdefault(lock.verdict, []).append(lock.number)
        for (outcome, delay_ms, reason), ids in by_verdict.items():
            request.settlements.add(ids=ids, outcome=outcome, delay_ms=delay_ms, reason=reason)
        self._unsent.clear()
        if is_last:
            self.end_loan()
            in_progress = (one.number for one in self._locks.values() if one.is_in_progress)
            request.last_seen_id = max(in_progress, default=0)
        return [request]

    def on_response(self, response: pb.ReceiveResponse) -> None:
        if response.HasField("joined"):
            if self.joined is None:
                self._lose(list(response.resumed.lost_ids))
            self.joined = response.joined
            self.is_cluster_new = False
        for settled in response.settled:
            if settled.outcome != pb.OUTCOME_RENEW:  # a lost lock shows again when the message is settled
                cause = from_proto(settled.error) if settled.HasField("error") else None
                for one in settled.ids:
                    if (lock := self._locks.pop(one, None)) is not None:
                        lock.end(cause)
        for delivery in response.deliveries:
            records = decode_consumed(delivery, delivery.topic, delivery.partition)
            receipt, count, now_ms = delivery.receipt, delivery.delivery_count, steady_ms()
            for number, record in enumerate(records, delivery.first_id):
                size = len(record.value or b"")
                self._last_id += 1
                lock = MessageLock(self._last_id, number, receipt, *record[:3], size, now_ms)
                self._locks[number] = self._unsettled[lock.id] = lock
                self._arrived.append((QueueMessage._make((*record, count, lock.id)), lock))
        if response.HasField("credit"):
            self._confirmed_credit = max(response.credit, self._sent_credit)

    def on_disconnected(self, error: OdradekError | None = None) -> bool:
        """Forget the stream. The next one resumes its messages."""
        self.end_loan()
        self.joined = None
        return False

    def _lose(self, numbers: list[int]) -> None:
        """Give up these messages between two streams, and queue the settlements that the next one does not repeat."""
        for lock in map(self._locks.pop, numbers):
            lock.is_lost = True
            lock.end("the stream has ended before the result came")
            if lock.is_in_progress:
                self._lost_count += 1
            elif not lock.is_taken:
                self._unsettled.pop(lock.id, None)
        self._arrived = deque(one for one in self._arrived if not one[1].is_lost)
        self._unsent = [lock for lock in self._locks.values() if lock.verdict and not lock.is_accept_sent]
