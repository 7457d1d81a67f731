"""Refuses a delayed request that its client has given up, so that it cannot undo the client's later one.

A client that waits too long closes its connection and goes on with another one, and a node that passes requests on does
the same. The first request may still lie in a socket or a queue, and reach its *owner* (the coordinator or controller)
after the second.

So each such request has a *stamp*: a time at which its client was still connected. The owner keeps the time of the last
change of each *subject* (what is changed: a group member, a transactional id), and refuses requests with earlier
stamps. The client's node sends a refused request again with a new stamp, if the client is still there.

The clocks of nodes are never compared. Each Envelope response carries the owner's time, from which the forwarding node
derives its next stamps.

Dropping all requests of a closed connection would be simpler, but clients often send a last commit and close without
waiting. The cost of stamps is that a node must send its first request to a newly elected owner twice.

Limits: a stamp cannot help while the client's close has not reached its node. Consumers that commit to a group without
being members count as one subject, so their commits through different nodes can cause each other's refusal.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Hashable
from dataclasses import dataclass
from typing import Any, Final

from odradek.node.net.liveness import ClientLiveness
from odradek.node.requests.api import Api, Owner
from odradek.node.requests.context import RequestContext, Stamp
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.controller import EnvelopeResponse
from odradek.proto.kafka.messages.offsets import OffsetCommitRequest

MAY_BE_LATE: Final = ErrorCode.OPERATION_NOT_ATTEMPTED
"""The Envelope error for a forwarded request that a later request of its client may have overtaken."""
SUBJECTS_MAX: Final = 20_000
"""How many last-change times are kept (about 5 MB). A subject without one gets the time of the last evicted entry."""
_REFUSALS_BEFORE_PRECEDENCE: Final = 2
_PRECEDENCE_S_MAX: Final = 1.0
_FIRST_TXN_OFFSET_COMMIT_OF_V2: Final = 5
_NOBODY: Final = -1
_OF_GROUPS: Final = frozenset(
    (ApiKey.OFFSET_DELETE, ApiKey.JOIN_GROUP, ApiKey.LEAVE_GROUP, ApiKey.DELETE_GROUPS)
) | {ApiKey.ALTER_SHARE_GROUP_OFFSETS, ApiKey.DELETE_SHARE_GROUP_OFFSETS}
_OF_TRANSACTIONS: Final = frozenset(
    (ApiKey.INIT_PRODUCER_ID, ApiKey.ADD_OFFSETS_TO_TXN, ApiKey.TXN_OFFSET_COMMIT, ApiKey.END_TXN)
)


def subjects_of(api: Api, context: RequestContext, request: Any, version: int) -> tuple[Hashable, ...]:
    """Return keys for what the request changes, such as a group member. Empty if a late arrival does no harm."""
    if type(request) is OffsetCommitRequest:
        return subjects_of_commit(request)
    key = api.key
    if key in _OF_GROUPS:
        group_id = next(iter(request.groups_names), "") if key == ApiKey.DELETE_GROUPS else request.group_id
        member = next(iter(getattr(request, "members", ())), request)
        name = getattr(member, "group_instance_id", None) or getattr(member, "member_id", "")
        return ((group_id, name),) if name or key != ApiKey.JOIN_GROUP else ()
    if key in (ApiKey.CONSUMER_GROUP_HEARTBEAT, ApiKey.SHARE_GROUP_HEARTBEAT, ApiKey.STREAMS_GROUP_HEARTBEAT):
        # A late one would say that the member lacks partitions that it has, or take a response that nobody reads.
        return ((request.group_id, request.member_id, key),) if request.member_id else ()
    if key == ApiKey.TXN_OFFSET_COMMIT and version < _FIRST_TXN_OFFSET_COMMIT_OF_V2:
        return request.transactional_id, request.producer_id  # see `RequestOrder.on_marker`
    if key in _OF_TRANSACTIONS or key == ApiKey.ADD_PARTITIONS_TO_TXN:
        # A partition leader's AddPartitionsToTxn lacks this field. `transactions/verification` handles a late one.
        name = request.transactional_id if key in _OF_TRANSACTIONS else request.v3_and_below_transactional_id
        return (name,) if name else ()
    if api.owner is Owner.CONTROLLER and api.is_change:
        return ((Owner.CONTROLLER.value, context.principal, context.client_host),)
    return ()


def subjects_of_commit(request: OffsetCommitRequest) -> tuple[Hashable, ...]:
    return ((request.group_id, request.group_instance_id or request.member_id),)


@dataclass(slots=True)
class _LastChange:
    """The stamp of a subject's last admitted request, with the time of its admission as `owner_us`."""

    node_id: int
    node_us: int
    owner_us: int
    connection: object = None
    """The `identity` of the client's connection, if that is one to this node."""


class RequestOrder:
    """Timestamps the requests that this node forwards, and refuses those that a later one may have overtaken here."""

    def __init__(self, node_id: int) -> None:
        self._node_id = node_id
        self._loop = asyncio.get_running_loop()
        self._now_us = 0
        self._changes: OrderedDict[int, _LastChange] = OrderedDict()
        """Each subject's last change, by the subject's hash, the oldest first."""
        self._forgotten = _LastChange(_NOBODY, 0, self.now_us())
        self._clocks: dict[int, tuple[int, int]] = {}
        """For each other node: the time in its last Envelope response, and this node's time when that arrived."""
        self._precedence: dict[tuple[Hashable, ...], set[asyncio.Future[None]]] = {}

    def now_us(self) -> int:
        """Return the event loop's time in microseconds, adjusted so that no two calls get the same value."""
        now_us = int(self._loop.time() * 1_000_000)
        self._now_us = now_us if now_us > self._now_us else self._now_us + 1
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
        """Forward a request, and resend it with a new timestamp while it is refused as late and its client still waits.

        Small requests that change the same thing could overtake a large one for ever. So after a request was refused
        twice, new requests with the same `subjects` wait for it, for at most a second."""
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
                # If the client has left, try once more: the stamp can now be converted to the owner's clock better.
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
        """Return False if a later request may have overtaken this one. Otherwise record it as the latest change."""
        if not subjects:
            return True
        liveness = context.liveness if context.stamp is None else None
        if liveness is not None and len(subjects) == 1 and self._follows_own_change(liveness, subjects[0]):
            return True
        stamp = self._own_stamp(context)
        if self.may_be_late(stamp, subjects):
            return False
        connection = None if liveness is None else liveness.identity
        for subject in subjects:
            self._note(subject, _LastChange(stamp.node_id, stamp.node_us, self.now_us(), connection))
        return True

    def _follows_own_change(self, liveness: ClientLiveness, subject: Hashable) -> bool:
        """Record a change if the subject's last one came over the same connection, so that nothing has overtaken it.

        That saves asking the kernel whether the client is still there. To assume so only refuses more late requests."""
        key = hash(subject)
        last = self._changes.get(key)
        if last is None or last.connection is not liveness.identity:
            return False
        last.owner_us = self.now_us()
        if not liveness.is_over:
            last.node_us = last.owner_us
        self._changes.move_to_end(key)
        return True

    def may_be_late(self, stamp: Stamp, subjects: tuple[Hashable, ...]) -> bool:
        for subject in subjects:
            last = self._changes.get(hash(subject), self._forgotten)
            # Stamps from the same node are compared by that node's clock, which gives their exact order.
            is_next = stamp.node_id == last.node_id and stamp.node_us >= last.node_us
            # A stamp in the future was taken from this host's clock before a reboot.
            if not is_next and not last.owner_us < stamp.owner_us < self.now_us():
                return True
        return False

    def on_marker(self, producer_id: int) -> None:
        """Refuse TxnOffsetCommits sent before this marker: without KIP-890 they would join the next transaction."""
        self._note(producer_id, _LastChange(_NOBODY, 0, self.now_us()))

    def on_leadership_change(self) -> None:
        """Treat all requests sent before now as possibly late: the previous leader may have served later ones."""
        self._changes.clear()
        self._forgotten = _LastChange(_NOBODY, 0, self.now_us())

    def _note(self, subject: Hashable, change: _LastChange) -> None:
        self._changes.pop(hash(subject), None)
        self._changes[hash(subject)] = change
        if len(self._changes) > SUBJECTS_MAX:
            self._forgotten = _LastChange(_NOBODY, 0, self._changes.popitem(last=False)[1].owner_us)

    def _own_stamp(self, context: RequestContext) -> Stamp:
        """Return when the client was last known to be connected. For gRPC that is now: lost calls are cancelled."""
        if context.stamp is not None:
            return context.stamp
        now_us = self.now_us()
        seen_us = now_us if context.liveness is None else context.liveness.last_seen_us(now_us)
        return Stamp(self._node_id, seen_us, seen_us)
