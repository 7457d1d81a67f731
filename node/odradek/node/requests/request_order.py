"""Refuses a delayed request that its client has given up, so that it cannot undo the client's later one.

A client that waits too long closes its connection and goes on with another one, and a node that passes requests on does
the same. The first request may still lie in a socket or a queue, and reach its owner after the second.

So a change has a `Stamp`: a time at which its client was still waiting for it. The owner keeps the last change of each
subject, such as a group member or a transactional id, and refuses a request with an earlier stamp. The node that has
the client sends a refused request again with a new stamp, if the client is still there.

The clocks of nodes are never compared. The response to an Envelope has the owner's clock, and stamps go back from it.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Hashable
from typing import Any, Final

from odradek.node.net.liveness import loop_us
from odradek.node.requests.api import Api, Owner
from odradek.node.requests.context import RequestContext, Stamp
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.controller import EnvelopeResponse

MAY_BE_LATE: Final = ErrorCode.OPERATION_NOT_ATTEMPTED
"""The error of an Envelope whose stamp is older than the last change of its subject."""
SUBJECTS_MAX: Final = 20_000
"""A subject that was forgotten counts as changed when the last one was forgotten. They take about 5 MB."""
_REFUSALS_BEFORE_PRECEDENCE: Final = 2
_PRECEDENCE_S_MAX: Final = 1.0
_FIRST_TXN_OFFSET_COMMIT_OF_V2: Final = 5
_NOBODY: Final = -1
_OF_GROUPS: Final = frozenset(
    (ApiKey.OFFSET_COMMIT, ApiKey.OFFSET_DELETE, ApiKey.JOIN_GROUP, ApiKey.LEAVE_GROUP, ApiKey.DELETE_GROUPS)
)
_OF_TRANSACTIONS: Final = frozenset(
    (ApiKey.INIT_PRODUCER_ID, ApiKey.ADD_OFFSETS_TO_TXN, ApiKey.TXN_OFFSET_COMMIT, ApiKey.END_TXN)
)


def subjects_of(api: Api, context: RequestContext, request: Any, version: int) -> tuple[Hashable, ...]:
    """What the request has in common with later ones of its client. Empty if it may be late without harm."""
    key = api.key
    if key in _OF_GROUPS:
        group_id = next(iter(request.groups_names), "") if key == ApiKey.DELETE_GROUPS else request.group_id
        member = next(iter(getattr(request, "members", ())), request)
        name = getattr(member, "group_instance_id", None) or getattr(member, "member_id", "")
        return ((group_id, name),) if name or key != ApiKey.JOIN_GROUP else ()
    if key == ApiKey.TXN_OFFSET_COMMIT and version < _FIRST_TXN_OFFSET_COMMIT_OF_V2:
        return request.transactional_id, request.producer_id  # see `RequestOrder.on_marker`
    if key in _OF_TRANSACTIONS or key == ApiKey.ADD_PARTITIONS_TO_TXN:
        # The AddPartitionsToTxn of a partition leader has no such field. The transaction's number guards that one.
        name = request.transactional_id if key in _OF_TRANSACTIONS else request.v3_and_below_transactional_id
        return (name,) if name else ()
    if api.owner is Owner.CONTROLLER and api.is_change:
        return ((Owner.CONTROLLER.value, context.principal, context.client_host),)
    return ()


class RequestOrder:
    """Stamps the requests that this node passes on, and refuses the late ones among those that it owns."""

    def __init__(self, node_id: int) -> None:
        self._node_id = node_id
        self._now_us = 0
        self._changes: OrderedDict[int, Stamp] = OrderedDict()
        """By the hash of the subject, the oldest first. `owner_us` is when the change was admitted."""
        self._forgotten = Stamp(_NOBODY, 0, self.now_us())
        self._clocks: dict[int, tuple[int, int]] = {}
        """By node: its clock in its last response, and this node's when that arrived."""
        self._precedence: dict[tuple[Hashable, ...], set[asyncio.Future[None]]] = {}

    def now_us(self) -> int:
        """The event loop's time, but never the same twice: its clock stands still for a turn."""
        self._now_us = max(self._now_us + 1, loop_us())
        return self._now_us

    # -- the node that passes requests on

    async def pass_on(
        self,
        context: RequestContext,
        subjects: tuple[Hashable, ...],
        owner_id: int,
        deadline: float,
        ask: Callable[[Stamp], Awaitable[EnvelopeResponse]],
    ) -> EnvelopeResponse:
        """Ask until the owner admits the request, or its client has left.

        Small requests of other clients with the same subject could overtake a large one for ever. So they wait for one
        that is refused again and again.
        """
        loop, refusals, is_last = asyncio.get_running_loop(), 0, False
        if subjects in self._precedence:
            await asyncio.wait(self._precedence[subjects], timeout=_PRECEDENCE_S_MAX)
        ended = loop.create_future()
        try:
            while True:
                response = await ask(self.stamp(context, owner_id))
                self.on_response(owner_id, response.clock_us)
                if response.error_code != MAY_BE_LATE or is_last or loop.time() >= deadline:
                    return response
                # Without its client the time of the stamp stays, but the owner's clock is known better now.
                is_last = not context.is_waiting()
                if (refusals := refusals + 1) == _REFUSALS_BEFORE_PRECEDENCE:
                    self._precedence.setdefault(subjects, set()).add(ended)
        finally:
            if refusals >= _REFUSALS_BEFORE_PRECEDENCE:
                ended.set_result(None)
                self._precedence[subjects].remove(ended)
                if not self._precedence[subjects]:
                    del self._precedence[subjects]

    def stamp(self, context: RequestContext, owner_id: int) -> Stamp:
        seen_us = self._own_stamp(context).owner_us
        owner_us, heard_us = self._clocks.get(owner_id, (0, 0))
        return Stamp(self._node_id, seen_us, max(owner_us - max(heard_us - seen_us, 0), 0))

    def on_response(self, owner_id: int, clock_us: int) -> None:
        self._clocks[owner_id] = clock_us, self.now_us()

    # -- the owner

    def admit(self, context: RequestContext, subjects: tuple[Hashable, ...]) -> bool:
        """Whether the request may be carried out now. It then counts as the last change of its subjects."""
        if not subjects:
            return True
        stamp = self._own_stamp(context)
        if self.may_be_late(stamp, subjects):
            return False
        for subject in subjects:
            self._note(subject, Stamp(stamp.node_id, stamp.node_us, self.now_us()))
        return True

    def may_be_late(self, stamp: Stamp, subjects: tuple[Hashable, ...]) -> bool:
        now_us = self.now_us()
        for subject in subjects:
            last = self._changes.get(hash(subject), self._forgotten)
            # Many requests of one node are under way at once. That node knows their order.
            is_next = stamp.node_id == last.node_id and stamp.node_us >= last.node_us
            # A stamp from the future is by the clock before a restart of the machine.
            if not is_next and not last.owner_us < stamp.owner_us < now_us:
                return True
        return False

    def on_marker(self, producer_id: int) -> None:
        """Makes the offsets late that were sent before this marker. In protocol V1 they would join the next one."""
        self._note(producer_id, Stamp(_NOBODY, 0, self.now_us()))

    def on_leadership_change(self) -> None:
        """Counts all subjects as changed now, because the previous leader may have changed any."""
        self._changes.clear()
        self._forgotten = Stamp(_NOBODY, 0, self.now_us())

    def _note(self, subject: Hashable, change: Stamp) -> None:
        self._changes.pop(hash(subject), None)
        self._changes[hash(subject)] = change
        if len(self._changes) > SUBJECTS_MAX:
            self._forgotten = Stamp(_NOBODY, 0, self._changes.popitem(last=False)[1].owner_us)

    def _own_stamp(self, context: RequestContext) -> Stamp:
        """The stamp by this node's clock. A gRPC call needs no liveness: it is cancelled when its client leaves."""
        if context.stamp is not None:
            return context.stamp
        now_us = self.now_us()
        seen_us = now_us if context.liveness is None else context.liveness.last_seen_us(now_us)
        return Stamp(self._node_id, seen_us, seen_us)
