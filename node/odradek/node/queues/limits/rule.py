"""Defines a queue's length limit, and which messages it refuses. Pure.

Source: RabbitMQ's "Queue Length Limit", and RabbitMQ 4.2, observed.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum, auto
from typing import Final, NamedTuple

from odradek.node.metadata.image import MetadataImage
from odradek.node.queues.options import DeclaredOptions
from odradek.proto.queue_options import Overflow

NO_LIMIT: Final = 1 << 63
UNCOUNTED: Final = -1
"""Stands for the size of a message that would not be ready in the queue, and so is never refused."""
EXCEEDING_HEADER: Final = ("amqp.exceeding", b"")
"""Marks a dead letter that a full queue accepts beyond its limit. `amqp/dead_lettering` decides which ones have it."""
_NEARLY_EMPTY_DIVISOR: Final = 10
"""A queue is nearly empty below this fraction of its limit. One with steady traffic may never be quite empty."""


class Amount(NamedTuple):
    """A number of messages, and the size of their bodies in bytes."""

    messages: int = 0
    size: int = 0

    def plus(self, other: Amount) -> Amount:
        return Amount(self.messages + other.messages, self.size + other.size)

    def minus(self, other: Amount) -> Amount:
        return Amount(self.messages - other.messages, self.size - other.size)

    def without(self, count: int) -> Amount:
        """Return what is left without so many messages of the average size."""
        if count >= self.messages:
            return Amount()
        left = self.messages - count
        return Amount(left, self.size * left // self.messages)

    def exceeds(self, most: Amount) -> bool:
        return self.messages > most.messages or self.size > most.size

    def reaches(self, most: Amount) -> bool:
        return self.messages >= most.messages or self.size >= most.size


class Refusing(Enum):
    """When a queue that does not drop its oldest messages refuses a new one."""

    WOULD_EXCEED = auto()
    """If the message does not fit, as in RabbitMQ's classic queues."""
    IS_EXCEEDED = auto()
    """If the queue is over its limit already, as in RabbitMQ's quorum queues."""
    REST_OF_BATCH = auto()
    """If the message, or an earlier one of its batch, does not fit. That is the rule of native queues."""


class LengthLimit(NamedTuple):
    """How many ready messages a queue may have, and what becomes of further ones."""

    most: Amount
    overflow: Overflow
    refusing: Refusing
    topics: frozenset[str]
    """The topics that it applies to. All their partitions get equal parts of it."""

    @property
    def drops_head(self) -> bool:
        return self.overflow is Overflow.DROP_HEAD

    @property
    def counts_sizes(self) -> bool:
        return self.most.size < NO_LIMIT

    def part(self, partitions: int) -> Amount:
        """Return the limit of one of so many partitions, rounded up."""
        return Amount(*(one if one == NO_LIMIT else -(-one // partitions) for one in self.most))

    def part_in(self, image: MetadataImage) -> Amount:
        """Return the limit of one partition of its topics."""
        topics = filter(None, map(image.topic, self.topics))
        return self.part(sum(len(topic.partitions) for topic in topics) or 1)

    def refused(self, most: Amount, ready: Amount, credit: int, sizes: Sequence[int]) -> list[int]:
        """Return the positions of the messages that a partition refuses, of new ones with these sizes.

        `most` is its part of the limit, and `credit` how many messages its consumers would acquire at once."""
        assert self.refusing is not Refusing.REST_OF_BATCH, "see `refused_of_batch`"
        waiting = ready.without(credit)
        credit -= ready.messages
        refused = []
        for position, size in enumerate(sizes):
            if size == UNCOUNTED:
                continue
            with_it = waiting.plus(Amount(1, size))
            if (with_it if self.refusing is Refusing.WOULD_EXCEED else waiting).exceeds(most):
                refused.append(position)
            elif credit > 0:
                credit -= 1
            else:
                waiting = with_it
        return refused


def refused_of_batch(most: Amount, ready: Amount, sizes: Sequence[int], *, can_divide: bool) -> range:
    """Return the positions of the messages that a partition of a native queue refuses.

    A sender that cannot divide its batch would never get one through that is larger than the limit. So a nearly empty
    queue accepts any batch from such a sender."""
    fitting = _count_fitting(most.minus(ready), sizes)
    if can_divide or fitting == len(sizes):
        return range(fitting, len(sizes))
    scaled = Amount(ready.messages * _NEARLY_EMPTY_DIVISOR, ready.size * _NEARLY_EMPTY_DIVISOR)
    return range(len(sizes) if scaled.reaches(most) else 0)


def _count_fitting(room: Amount, sizes: Sequence[int]) -> int:
    messages_left = room.messages
    bytes_left = room.size
    for position, size in enumerate(sizes):
        if size == UNCOUNTED:
            continue
        messages_left -= 1
        bytes_left -= size
        if messages_left < 0 or bytes_left < 0:
            return position
    return len(sizes)


def amount_of(sizes: Sequence[int]) -> Amount:
    uncounted = sizes.count(UNCOUNTED)
    return Amount(len(sizes) - uncounted, sum(sizes) - uncounted * UNCOUNTED)


def declared_limit(topic: str, options: DeclaredOptions) -> LengthLimit | None:
    """Return the limit that the options of a declared queue ask for."""
    if not options.has_length_limit:
        return None
    most = Amount(
        NO_LIMIT if options.max_length is None else options.max_length,
        NO_LIMIT if options.max_length_bytes is None else options.max_length_bytes,
    )
    topics = frozenset([topic])
    if not options.is_quorum:
        return LengthLimit(most, options.overflow, Refusing.WOULD_EXCEED, topics)
    # RabbitMQ's quorum queues do not know reject-publish-dlx, and use their default.
    overflow = Overflow.REJECT if options.overflow is Overflow.REJECT else Overflow.DROP_HEAD
    return LengthLimit(most, overflow, Refusing.IS_EXCEEDED, topics)


def native_limit(max_messages: int, max_bytes: int, topics: Sequence[str]) -> LengthLimit | None:
    """Return the limit that the configs of a group ask for. There 0 stands for none."""
    if not (topics and (max_messages or max_bytes)):
        return None
    most = Amount(max_messages or NO_LIMIT, max_bytes or NO_LIMIT)
    return LengthLimit(most, Overflow.REJECT, Refusing.REST_OF_BATCH, frozenset(topics))
