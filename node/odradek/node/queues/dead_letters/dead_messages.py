"""Defines what `to_exchange` hands to the protocol that routes a declared queue's dead letters."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Final, NamedTuple

from odradek.node.metadata.image import MetadataImage
from odradek.proto.kafka.record_batch import Record

NO_EXCHANGE: Final = "the queue has lost the policy that named its dead-letter exchange"


@dataclass(slots=True)
class DeadLetterState:
    """How far the dead letter of a record of a declared queue has come. Queues are named by their keys."""

    reason: str
    written_to: set[str] = field(default_factory=set)
    """The queues that have the dead letter, and get none if the attempt is repeated."""
    problem: str = ""
    """Why the attempt must be repeated, or ""."""
    waits_for: set[str] = field(default_factory=set)
    """The queues that have not accepted it. With none, only a change of the metadata can solve the problem."""


class DeadMessage(NamedTuple):
    """A record of a declared queue on its way to the dead-letter exchange."""

    record: Record
    state: DeadLetterState


class IfFull(Enum):
    """What becomes of a dead letter for a full queue that refuses publishers."""

    MAY_WAIT = auto()
    """The full queue takes it, unless `amqp/dead_lettering` has a reason to let it wait for room."""
    EXCEED = auto()
    """The full queue takes it in any case. So many dead letters wait in the source that more would stop it."""
    REFUSE = auto()
    """It is refused like a message. That is for the dead letter of a message which was not confirmed."""


class DeadLetterRound(NamedTuple):
    """One pass over the dead messages of a queue. Its fields keep a dead letter from overtaking an earlier one."""

    image: MetadataImage
    """The metadata by which the whole round is routed, so that a new binding serves the oldest first."""
    failed: dict[str, str]
    """The queues that have not accepted a dead letter, and why. They get no later one."""
    writes: dict[asyncio.Task[None], dict[str, str]]
    """The writes in flight, each with the entries of `failed` for its queues. A slow one outlasts its round."""
    if_full: IfFull
