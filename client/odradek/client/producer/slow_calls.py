"""Watches the Produce calls that take long, and tells when one waits for a leader that has been replaced.

Such a call may get no answer before its timeout: the old leader is cut off from the cluster, or another node has
forwarded the call to it. Times are ms of one monotonic clock.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from odradek.client.producer.accumulator import ProduceCall
from odradek.client.producer.metadata import ProducerMetadata

SLOW_MS: Final = 500
"""Each time that a call has waited so long, the producer refreshes the metadata of its topics."""


@dataclass(slots=True, eq=False)
class CallInFlight:
    """A Produce call without an answer. `abandon` ends the wait for it, and is None while its batches are encoded."""

    call: ProduceCall
    address: str
    sent_ms: int
    abandon: Callable[[], None] | None = None
    refreshes: int = 0

    @property
    def refresh_at_ms(self) -> int:
        return self.sent_ms + (self.refreshes + 1) * SLOW_MS


class SlowCalls:
    """Holds the calls in flight. `avoid` gets the address of a slow call, whose node must not give the metadata."""

    def __init__(self, cluster: ProducerMetadata, avoid: Callable[[str], None]) -> None:
        self._cluster = cluster
        self._avoid = avoid
        self._calls: set[CallInFlight] = set()

    def add(self, one: CallInFlight) -> None:
        self._calls.add(one)

    def discard(self, one: CallInFlight) -> None:
        self._calls.discard(one)

    def next_deadline(self) -> int | None:
        return min([one.refresh_at_ms for one in self._calls], default=None)

    def check(self, now_ms: int) -> None:
        """Abandon the slow calls whose leader is replaced, and request the refreshes that are due."""
        for one in list(self._calls):
            if one.refreshes and one.abandon is not None and self._is_replaced(one.call):
                self._calls.remove(one)
                one.abandon()
            elif now_ms >= one.refresh_at_ms:
                one.refreshes = (now_ms - one.sent_ms) // SLOW_MS
                self._avoid(one.address)
                for batch in one.call.batches:
                    self._cluster.mark_stale(batch.queue.topic)

    def _is_replaced(self, call: ProduceCall) -> bool:
        # A live node knows that it has lost a partition, and its answer may still acknowledge the batch.
        if call.node_id in self._cluster.addresses:
            return False
        queues = (batch.queue for batch in call.batches)
        return any(self._cluster.has_live_leader(queue.topic, queue.partition) for queue in queues)
