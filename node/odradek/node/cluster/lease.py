"""Until when this node may take itself for a member of the cluster.

A node that was paused or cut off may have been fenced meanwhile without hearing of it, and others lead its
partitions. So it appends nothing, and acknowledges nothing that only its own disk has, unless a heartbeat that it
*sent* less than `broker.session.timeout.ms` ago was confirmed. Each heartbeat tells the length of the lease, and the
controller waits at least that long, from a later moment, before others lead: when that heartbeat arrived. So nodes may
have different settings (`controller.sessions`). Pure.

Time that the machine does not see is not counted: with KVM's clock, for example, a virtual machine that its host pauses
may acknowledge for the rest of its lease once it goes on. That concerns acks=1 alone: with acks=all the other in-sync
replicas would have to fetch the record, and they follow another leader by then.

Source: the argument of leases (Gray and Cheriton, 1989); only the drift of two clocks over one session matters.
"""

from __future__ import annotations

from collections.abc import Callable


class Lease:
    """`now_ms` is monotonic and goes on while the process is stopped or the machine suspended."""

    __slots__ = ("_held_until_ms", "_now_ms", "is_alone", "length_ms", "on_renewed")

    def __init__(self, length_ms: int, now_ms: Callable[[], int], *, is_alone: bool) -> None:
        """`is_alone`: the only voter, who cannot be replaced, holds it always."""
        self.length_ms = length_ms
        self._now_ms = now_ms
        self.is_alone = is_alone
        self.on_renewed: Callable[[], None] = lambda: None
        self._held_until_ms = 0

    def renew(self, sent_ms: int) -> None:
        """A heartbeat that left at `sent_ms` was confirmed."""
        self._held_until_ms = max(self._held_until_ms, sent_ms + self.length_ms)
        self.on_renewed()

    def drop(self) -> None:
        """The controller has said that this node is fenced."""
        self._held_until_ms = 0

    def is_held(self) -> bool:
        return self.is_alone or self._now_ms() < self._held_until_ms
