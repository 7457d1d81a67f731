"""Defines what share partitions take from the rest of their node."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from random import Random
from typing import NamedTuple

from odradek.node.cluster.lease import Lease
from odradek.node.config import NodeConfig
from odradek.node.coordinator.runtime import CoordinatorRuntime
from odradek.node.metadata.amqp_tables import AmqpQueueRecord
from odradek.node.metadata.image import MetadataImage
from odradek.node.partition.replicas import Replicas
from odradek.node.queues.leader.wakeups import Wakeups
from odradek.node.requests.router import Router
from odradek.node.runtime.deadline_timer import NewTimer
from odradek.proto.kafka.record_batch import Record
from odradek.storage.log_config import LogConfig


@dataclass(slots=True)
class LetterState:
    """How far the dead letter of a record of an AMQP queue has come. Queues are named by their keys."""

    reason: str
    written_to: set[str] = field(default_factory=set)
    """The queues that have the letter, and get none if the attempt is repeated."""
    problem: str = ""
    """Why the attempt must be repeated, or ""."""
    waits_for: set[str] = field(default_factory=set)
    """The queues that have not taken the letter. With none, only a change of the metadata can solve the problem."""


class DeadMessage(NamedTuple):
    """A record of an AMQP queue on its way to the dead-letter exchange."""

    record: Record
    state: LetterState


class LetterRound(NamedTuple):
    """One walk through the dead messages of an AMQP queue. Its fields keep a letter from overtaking an earlier one."""

    image: MetadataImage
    """Routes all letters, so that a new binding serves the oldest first."""
    failed: dict[str, str]
    """The queues that have not taken a letter, and why. They get no later one."""
    writes: dict[asyncio.Task[None], dict[str, str]]
    """The writes in flight, each with the entries of `failed` for its queues. A slow one outlasts its round."""


class SharePorts(NamedTuple):
    """The parts of a node that its share partitions use."""

    router: Router
    coordinators: CoordinatorRuntime
    replicas: Replicas
    lease: Lease
    image: Callable[[], MetadataImage]
    config: Callable[[], NodeConfig]
    log_config: Callable[[str], LogConfig]
    wall_ms: Callable[[], int]
    random: Random
    new_timer: NewTimer
    wakeups: Wakeups
    dead_letter_exchange: Callable[[AmqpQueueRecord, list[DeadMessage], LetterRound], Awaitable[None]]
    on_state_written: Callable[[str], None]
    """Takes the id of a group when a change of its state is on its way to the coordinator."""
    on_use: Callable[[str], Awaitable[None]]
    """Takes the id of a group when a client that is no member has asked for a record."""
