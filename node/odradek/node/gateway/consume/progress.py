"""How far a reader is in each of its partitions: delivered, acknowledged, committed. Pure.

Offsets here are of the *next* record, as Kafka's committed offsets are. Invariant: acknowledging and committing never
go back, except by a seek. A reader may acknowledge what was delivered on an earlier stream of its.
"""

from __future__ import annotations

from dataclasses import dataclass
from itertools import count
from typing import Final

from odradek.node.gateway.consume.subscription import UNKNOWN_POSITION, TopicPartition

_NOTHING: Final = -1

tick: Final = count(1).__next__
"""Orders seeks and commits."""


@dataclass(slots=True)
class ConsumeProgress:
    topic: str
    index: int
    position: int = UNKNOWN_POSITION
    start: int = UNKNOWN_POSITION
    """The position from which on the stream has read without a seek."""
    delivered: int = _NOTHING
    acknowledged: int = _NOTHING
    committed: int = _NOTHING
    is_paused: bool = False
    retry_at_s: float = 0.0
    """After an error, the leader is not asked before this time."""
    moved_at: int = 0
    """The `tick` of the last seek: what was committed before says nothing afterwards."""

    @property
    def key(self) -> TopicPartition:
        return self.topic, self.index

    @property
    def is_settled(self) -> bool:
        """All that was delivered is acknowledged or committed."""
        return self.delivered <= max(self.acknowledged, self.committed)

    def past_gap(self, offset: int) -> int:
        """The position, if there is no record for the reader from `offset` up to it. Otherwise `offset`."""
        return self.position if 0 <= max(self.start, self.delivered) <= offset < self.position else offset

    def seek(self, offset: int) -> None:
        self.position = self.start = offset
        if not self.committed < self.acknowledged <= offset:  # records before the new position stay done
            self.acknowledged = _NOTHING
        self.delivered = self.committed = _NOTHING
        self.retry_at_s = 0.0
        self.moved_at = tick()


Progress = dict[TopicPartition, ConsumeProgress]
"""All partitions of one consumer, those that were served longest ago first."""
