"""Passes a queue's rejects and requeues on to its leader in their order, which is that of the dead letters they make.

The settler keeps the order of the answers that it has for one leader. But while it repeats some of them after a change
of leader, it would send later ones straight to the new leader. So later answers wait here until the earlier ones have
their results. That costs no time, because the settler has only one request in flight to a leader.
"""

from __future__ import annotations

import asyncio

from odradek.common.slices import finish
from odradek.node.queues.consuming.settlements import Verdict
from odradek.node.queues.consuming.settler import Settler


class OrderedAnswers:
    """The answers of one subscription that can make dead letters. Messages are named by the settler's ids."""

    def __init__(self, settler: Settler) -> None:
        self._settler = settler
        self._waiting: list[tuple[Verdict, list[int]]] = []
        """The ids of each entry ascend, because the settler sorts those of one call."""
        self._in_flight: set[int] = set()
        self._sending: asyncio.Handle | None = None

    def add(self, ids: list[int], verdict: Verdict) -> None:
        waiting = self._waiting
        for one in ids:
            if waiting and waiting[-1][0] == verdict and waiting[-1][1][-1] < one:
                waiting[-1][1].append(one)
            else:
                waiting.append((verdict, [one]))
        self._send_soon()

    def on_ended(self, ids: list[int]) -> None:
        """Note that the settler has results for these messages."""
        self._in_flight.difference_update(ids)
        self._send_soon()

    def cancel(self) -> None:
        if self._sending is not None:
            self._sending.cancel()

    def _send_soon(self) -> None:
        if self._waiting and not self._in_flight and self._sending is None:
            self._sending = asyncio.get_running_loop().call_soon(self._send)

    def _send(self) -> None:
        answers = self._waiting
        self._waiting = []
        self._sending = None
        self._in_flight = {one for _, ids in answers for one in ids}
        for verdict, ids in answers:
            finish(self._settler.settle(ids, verdict))
