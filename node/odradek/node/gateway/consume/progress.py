"""Tracks the delivered, acknowledged and committed offsets of each partition of a Consume stream. Pure."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import count
from typing import Final

from odradek.node.gateway.consume.subscription import UNKNOWN_POSITION, TopicPartition
from odradek.node.metadata.image import MetadataImage

_NOTHING: Final = -1

tick: Final = count(1).__next__
"""Returns the next value of a counter that orders seeks and commits."""


@dataclass(slots=True)
class ConsumeProgress:
    """The offsets of a Consume stream in one partition. Each names the *next* record, as a committed offset does.

    Only a seek moves `acknowledged` or `committed` back. A client may acknowledge records of its earlier streams.
    """

    topic: str
    index: int
    position: int = UNKNOWN_POSITION
    start: int = UNKNOWN_POSITION
    """The offset from which the stream has read without a seek."""
    delivered: int = _NOTHING
    acknowledged: int = _NOTHING
    committed: int = _NOTHING
    is_paused: bool = False
    is_withheld: bool = False
    """Nothing is fetched, because a rebalance takes the partition away or has not announced it yet."""
    retry_at_s: float = 0.0
    """After an error, the leader is not asked before this time."""
    moved_at: int = 0
    """The logical time (`tick`) of the last seek. The result of a commit from before it is ignored."""
    topic_id: bytes | None = None
    """None if this node did not know the topic yet."""
    out_of_range: int = UNKNOWN_POSITION
    """The offset that the partition did not have, if that caused a reset since the last seek."""
    chosen: int = UNKNOWN_POSITION
    """The offset that the reset policy chose since the last seek. It becomes the position once the group has it."""

    def is_of_deleted_topic(self, image: MetadataImage) -> bool:
        """Whether these offsets must not be used, because a new topic may have the name by now."""
        return self.topic_id is not None and self.topic_id not in image.topics_by_id

    @property
    def key(self) -> TopicPartition:
        return self.topic, self.index

    @property
    def is_settled(self) -> bool:
        """Whether all delivered records are acknowledged or committed."""
        return self.delivered <= max(self.acknowledged, self.committed)

    def past_gap(self, offset: int) -> int:
        """Advance `offset` to the fetch position if only markers, aborted records or gaps lie between them."""
        return self.position if 0 <= max(self.start, self.delivered) <= offset < self.position else offset

    def past_reset(self, offset: int) -> int:
        """Replace an offset that a reset has left behind. Committing it would cause a second reset, and a loss."""
        if self.chosen == UNKNOWN_POSITION:
            return offset
        is_deleted = 0 <= offset <= self.out_of_range < self.chosen
        is_truncated = max(self.chosen, self.position) < offset <= self.out_of_range
        return self.chosen if is_deleted or is_truncated else offset

    def choose(self, offset: int) -> None:
        self.chosen = offset
        self.acknowledged = self.past_reset(self.acknowledged)

    def seek(self, offset: int) -> None:
        self.position = self.start = offset
        if (
            not self.committed < self.acknowledged <= offset
        ):  # records before the new position stay acknowledged
            self.acknowledged = _NOTHING
        self.delivered = self.committed = _NOTHING
        self.out_of_range = self.chosen = UNKNOWN_POSITION
        self.retry_at_s = 0.0
        self.moved_at = tick()


Progress = dict[TopicPartition, ConsumeProgress]
"""All partitions of one consumer, those that were served longest ago first."""
