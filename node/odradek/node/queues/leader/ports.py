"""Defines what share partitions need from the rest of their node."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from random import Random

from odradek.node.calls.call import CallPorts
from odradek.node.cluster.lease import Lease
from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.partition.replicas import Replicas
from odradek.node.queues.dead_letters.conversion import MessageConverter
from odradek.node.queues.dead_letters.dead_messages import DeadLetterRound, DeadMessage
from odradek.node.queues.leader.wakeups import Wakeups
from odradek.node.queues.publishing.batch import RecordCopy
from odradek.node.queues.publishing.outcomes import CopyOutcome
from odradek.node.runtime.deadline_timer import NewTimer

DeadLetterExchange = Callable[[DeclaredQueueRecord, list[DeadMessage], DeadLetterRound], Awaitable[None]]
"""Routes and writes the dead letters of a declared queue, and notes the outcome in each message's state."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SharePorts(CallPorts):
    """The parts of a node that its share partitions use: those of any call, and those of a leader."""

    replicas: Replicas
    lease: Lease
    random: Random
    new_timer: NewTimer
    wakeups: Wakeups
    dead_letter_exchange: DeadLetterExchange
    message_converter: Callable[[], MessageConverter]
    send_copies: Callable[[list[RecordCopy], bool], Awaitable[list[CopyOutcome]]]
    """`MessageSender.send`. It takes the copies, and whether they are dead letters."""
    on_state_written: Callable[[str], None]
    """Takes the id of a group when a change of its state is on its way to the coordinator."""
    on_use: Callable[[str], Awaitable[None]]
    """Takes the id of a group when a client that is no member has asked for a record."""
    add_length: Callable[[str, tuple[bytes, int], bool], None]
    """Gives a share partition its `length`. It takes the group, the partition, and whether the consumers of a
    previous leader may return."""
