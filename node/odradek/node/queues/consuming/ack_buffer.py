"""Buffers the acknowledgements of a subscription's consumers, and tracks which have no result yet.

No consumer waits for the result of an accept, so accepts linger for up to `_LINGER_S`, and share one write. A few that
follow a write wait until `_SPACING_S` after it, because each process that has consumers makes writes of its own. Any
other acknowledgement goes to the acknowledger in the next turn of the event loop, and takes the accepts along. In an
ordered queue no accept lingers, because the next message of its key waits for it.

Acknowledgements that can make dead letters keep their order. The acknowledger ensures that for one leader. But while it
repeats some of them after a change of leader, it would send later ones straight to the new leader. So later ones wait
here until the earlier ones have their results. That costs no time, because only one call is in flight to a leader.
"""

from __future__ import annotations

import asyncio
from functools import partial
from math import inf
from typing import Final, NamedTuple

from odradek.common.slices import finish
from odradek.node.queues.consuming.acknowledger import Acknowledger
from odradek.node.queues.consuming.acks import MAY_DEAD_LETTER, ConsumerAck
from odradek.node.queues.consuming.pace import AcceptPace
from odradek.node.queues.state.acknowledgements import KEEPING, AcknowledgeType
from odradek.node.runtime.deferred import Deferred

_LINGER_S: Final = 0.02
"""A longer time saves syncs, but more accepted messages come again after a crash of this node."""
_SPACING_S: Final = 0.1
_FEW_ACCEPTS: Final = 64
"""Fewer accepts than this are sent at most once in `_SPACING_S`."""


class _Ordered(NamedTuple):
    """One acknowledgement of several messages. Their ids ascend, because the acknowledger sorts the ids of a call."""

    ack: ConsumerAck
    ids: list[int]


class _Wait(NamedTuple):
    """A wait for the results of some messages."""

    ids: set[int]
    timeout: asyncio.TimerHandle


class AckBuffer:
    """The acknowledgements of one subscription that have no result. Messages are named by their ids in `held`."""

    __slots__ = (
        "_acknowledger",
        "_is_urgent",
        "_ordered",
        "_ordered_sent",
        "_sending",
        "_sent_s",
        "_unordered",
        "_waits",
        "are_accepts_awaited",
        "keeps_order",
        "may_linger",
        "pace",
        "pending",
        "returning",
    )

    def __init__(self, acknowledger: Acknowledger, *, keeps_order: bool) -> None:
        self._acknowledger = acknowledger
        self.keeps_order = keeps_order
        self.are_accepts_awaited = False
        self.may_linger = True
        """False for a limited queue, whose leader must know the consumers' credit."""
        self._unordered: dict[ConsumerAck, list[int]] = {}
        self._ordered: list[_Ordered] = []
        self._ordered_sent: set[int] = set()
        self._sending: asyncio.Handle | None = None
        self._sent_s = -inf
        self._is_urgent = False
        """Whether `_sending` is due in the next turn."""
        self._waits: dict[Deferred[None], _Wait] = {}
        self.pace = AcceptPace(asyncio.get_running_loop().time())
        self.pending: set[int] = set()
        self.returning: set[int] = set()
        """Those of `pending` that are not accepted."""

    def add(self, ids: list[int], ack: ConsumerAck) -> None:
        if self.keeps_order and ack.kind in MAY_DEAD_LETTER:
            self._add_in_order(ids, ack)
        else:
            self._unordered.setdefault(ack, []).extend(ids)
        self.pending.update(ids)
        if ack.kind is not AcknowledgeType.ACCEPT:
            self.returning.update(ids)
            self._send_soon()
        elif self.are_accepts_awaited or not self.may_linger:
            self._send_soon()
        elif self._sending is None:
            self._sending = asyncio.get_running_loop().call_later(_LINGER_S, self._end_linger)

    def _end_linger(self) -> None:
        loop = asyncio.get_running_loop()
        spaced_s = self._sent_s + _SPACING_S
        if loop.time() < spaced_s and sum(map(len, self._unordered.values())) < _FEW_ACCEPTS:
            self._sending = loop.call_at(spaced_s, self._send)
        else:
            self._send()

    def _send_soon(self) -> None:
        if self._is_urgent:
            return
        if self._sending is not None:
            self._sending.cancel()
        self._sending = asyncio.get_running_loop().call_soon(self._send)
        self._is_urgent = True

    def _add_in_order(self, ids: list[int], ack: ConsumerAck) -> None:
        for one in ids:
            last = self._ordered[-1] if self._ordered else None
            if last is not None and last.ack == ack and last.ids[-1] < one:
                last.ids.append(one)
            else:
                self._ordered.append(_Ordered(ack, [one]))

    def _send(self) -> None:
        self._sending = None
        self._sent_s = asyncio.get_running_loop().time()
        self._is_urgent = False
        due = [*self._unordered.items()]
        self._unordered.clear()
        if self._ordered and not self._ordered_sent:
            self._ordered_sent = {one for ordered in self._ordered for one in ordered.ids}
            due += self._ordered
            self._ordered = []
        for ack, ids in due:
            if ack.kind is AcknowledgeType.ACCEPT:
                self.pace.add(len(ids), self._sent_s)
            finish(self._acknowledger.acknowledge(ids, ack))

    def take_results(self) -> None:
        """Note the acknowledger's results. A failed acknowledgement is not repeated: its message is redelivered."""
        for (kind, _), ids in self._acknowledger.take_results().items():
            if kind in KEEPING:
                continue
            self.pending.difference_update(ids)
            self.returning.difference_update(ids)
            self._ordered_sent.difference_update(ids)
            for done, wait in [*self._waits.items()]:
                wait.ids.difference_update(ids)
                if not wait.ids:
                    self._end_wait(done)
        if self._ordered and not self._ordered_sent:
            self._send_soon()

    def acknowledged(self, timeout_s: float, *, with_accepts: bool) -> Deferred[None]:
        """Resolves when the acknowledgements so far have their results, or after the timeout."""
        ids = self.pending if with_accepts else self.returning
        if not ids:
            return Deferred.resolved(None)
        self._send_soon()
        done: Deferred[None] = Deferred()
        timeout = asyncio.get_running_loop().call_later(timeout_s, partial(self._end_wait, done))
        self._waits[done] = _Wait(ids.copy(), timeout)
        return done

    def _end_wait(self, done: Deferred[None]) -> None:
        self._waits.pop(done).timeout.cancel()
        done.resolve(None)

    def cancel(self) -> None:
        """Send no more, and end all waits."""
        if self._sending is not None:
            self._sending.cancel()
            self._sending = None
        self.pending.clear()
        self.returning.clear()
        for done in [*self._waits]:
            self._end_wait(done)
