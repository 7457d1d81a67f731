"""Lists the reasons for which a queue discards a message: no consumer has accepted it, and it has no dead letter.

Each reason is a consumer's answer, or something that somebody has set or asked for. A message that meets any other
obstacle is refused before its publisher gets a confirmation, or waits.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import IntEnum


class DiscardReason(IntEnum):
    """Why a message has left its queue unfinished. The numbers are stored, and index a list of counts."""

    REJECTED = 0
    """A consumer has rejected it, and the queue has no destination for dead letters."""
    DELIVERY_LIMIT = 1
    """It has used up its deliveries in such a queue."""
    EXPIRED = 2
    """Its TTL has ended in such a queue, or it has outlived the retention period of an SQS queue."""
    LENGTH_LIMIT = 3
    """Such a queue has dropped it to stay within its length limit."""
    UNROUTABLE = 4
    """It has died for one of those reasons, and the dead-letter exchange leads to no queue."""
    PURGED = 5
    """An operator has purged, cancelled or dropped it, or has skipped it with a reset of the offsets."""
    UNBOUND = 6
    """It was waiting when the queue got bindings that it does not match."""
    TRIMMED = 7
    """It or its dead letter has left the log: by DeleteRecords, its topic's retention or an unclean election."""
    REFUSED = 8
    """It has reached the queue by a subscription, and the queue's own settings or permissions have refused the copy."""

    @property
    def label(self) -> str:
        """The name in metrics, in the gRPC API and in the output of commands."""
        return self.name.lower()


def totals_by_label(counts_of_partitions: Iterable[Sequence[int]]) -> dict[str, int]:
    """Add up lists of counts by reason. The result lacks the totals of 0, and reasons that only a later release has."""
    given = list(filter(None, counts_of_partitions))
    if not given:  # as for most queues of a listing
        return {}
    totals = dict.fromkeys(DiscardReason, 0)
    for counts in given:
        for reason, count in zip(DiscardReason, counts, strict=False):
            totals[reason] += count
    return {reason.label: total for reason, total in totals.items() if total}
