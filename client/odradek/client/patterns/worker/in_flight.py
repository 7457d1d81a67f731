"""Tracks records that are processed concurrently, to find the offset that each partition may commit.

A group commits one offset for each partition: everything before it is done. Records that are handled side by side
finish in any order, so what may be acknowledged is the last record of the finished prefix.

Invariant: `finish` never returns a record while an earlier record of the same partition is still in progress.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection

from odradek.client.records import ConsumerRecord, TopicPartition


class Ticket:
    """Marks one record as in progress or finished."""

    __slots__ = ("is_finished", "record")

    def __init__(self, record: ConsumerRecord) -> None:
        self.record = record
        self.is_finished = False


class InFlight:
    """Keeps the unacknowledged records of each partition in offset order."""

    def __init__(self) -> None:
        self._tickets: dict[TopicPartition, deque[Ticket]] = {}

    def __len__(self) -> int:
        """Count the unacknowledged records, including finished ones that wait for an earlier record."""
        return sum(map(len, self._tickets.values()))

    def begin(self, record: ConsumerRecord) -> Ticket:
        """Register a record as in progress. Call this in the order in which records are read."""
        ticket = Ticket(record)
        tickets = self._tickets.setdefault(record.topic_partition, deque())
        while tickets and tickets[-1].record.offset >= record.offset:  # as in a topic that was created again
            tickets.pop()
        tickets.append(ticket)
        return ticket

    def finish(self, ticket: Ticket) -> ConsumerRecord | None:
        """Mark a record as finished, and return the last record that can be acknowledged now. Returns None if an
        earlier one is unfinished, or the partition was revoked."""
        ticket.is_finished = True
        # Any number of tickets can wait behind one slow record.
        ticket.record = ticket.record._replace(key=None, value=None, headers=())
        tickets = self._tickets.get(ticket.record.topic_partition)
        last: ConsumerRecord | None = None
        while tickets and tickets[0].is_finished:
            last = tickets.popleft().record
        return last

    def keep_only(self, partitions: Collection[TopicPartition]) -> None:
        """Forget the records of revoked partitions, those not in `partitions`. Their new owners read them again."""
        for tp in [tp for tp in self._tickets if tp not in partitions]:
            del self._tickets[tp]
