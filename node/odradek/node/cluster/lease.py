"""A broker's lease: how long it may accept writes after the controller has confirmed a heartbeat.

A paused or partitioned broker may be fenced without knowing it, while others lead its partitions. So it appends
nothing, and acknowledges nothing that only its own disk has, unless a heartbeat that it *sent* less than a lease
ago was confirmed. Each heartbeat carries the length of the lease, and the controller waits at least so long from its
arrival before it elects other leaders. So nodes may have different settings and releases. DECISIONS.md has the whole
argument.

Limit: KVM's clock stops while a virtual machine is paused, so the broker may acknowledge for the rest of its lease when
it resumes. That affects only acks=1, because the other in-sync replicas follow another leader by then. Source: leases
(Gray and Cheriton, 1989). Clocks need not agree; only their drift during one lease matters.
"""

from __future__ import annotations

from collections.abc import Callable

_MARGIN_MS = 2
"""A lease ends this much early: the controller's clock rounds down to a millisecond and its timer may be one early."""


class Lease:
    """Tracks until when this broker may accept writes, which is `length_ms` after its last confirmed heartbeat.
    The clock `now_ms` must be monotonic, and keep running while the process is paused or suspended."""

    __slots__ = ("_held_until_ms", "_now_ms", "is_alone", "length_ms", "on_renewed")

    def __init__(self, length_ms: int, now_ms: Callable[[], int], *, is_alone: bool) -> None:
        """With `is_alone` the lease is always held, because the only node of a cluster cannot be replaced."""
        self.length_ms = length_ms
        self._now_ms = now_ms
        self.is_alone = is_alone
        self.on_renewed: Callable[[], None] = lambda: None
        """Called when the controller has decided: the lease is held, or it was dropped."""
        self._held_until_ms = 0

    def renew(self, sent_ms: int) -> None:
        """Extend the lease, because the controller has confirmed a heartbeat that was sent at `sent_ms`."""
        self._held_until_ms = max(self._held_until_ms, sent_ms + self.length_ms - _MARGIN_MS)
        if self.is_held():  # not if the response has waited through a pause
            self.on_renewed()

    def drop(self) -> None:
        """End the lease at once, because this broker is fenced."""
        self._held_until_ms = 0
        self.on_renewed()

    def is_held(self) -> bool:
        return self.is_alone or self._now_ms() < self._held_until_ms
