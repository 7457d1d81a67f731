"""Keeps the watches on the partitions that this broker leads: those of its own subscriptions, and of other nodes.

A watch wakes a hosted member once, when there may be a record for it. `queues/consuming/watches` says more, and is the
other end of WatchQueues.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from functools import partial
from itertools import islice
from typing import Final

from odradek.common.slices import UNPAUSED_STEPS, Steps, begin
from odradek.node.metadata.delta import MetadataDelta
from odradek.node.metadata.node_bound import is_node_bound
from odradek.node.queues.leader import acquiring, portions, priorities
from odradek.node.queues.leader.ownership import PartitionId
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.leader.service import ShareService
from odradek.node.queues.leader.sessions import ShareSession
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.poison import RISK_MAX
from odradek.node.runtime.deferred import Deferred
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import WatchQueuesRequest, WatchQueuesResponse

POLL_MS: Final = 10_000
"""How long a poll waits for a watch to wake."""
_EXPIRY_S: Final = 30.0
"""A watch session ends after so long without a poll."""
_WOKEN_MAX: Final = 500
"""The most watches in one response."""


class PartitionsWatch:
    """Calls `on_wake` once, when one of some share partitions may have a record for a member, or has failed.

    A subscription's watch stands in line with the fetches and keeps its member's turn. Otherwise this node's own
    subscription, which never leaves that line, would get every record. A worker's watch joins the line only after a
    subscription or a Kafka client has acquired."""

    __slots__ = ("_member_id", "_on_wake", "_risk_max", "_session", "_shares", "_watched")

    def __init__(
        self, shares: ShareService, member_id: str, risk_filter: int, on_wake: Callable[[ErrorCode], None]
    ) -> None:
        self._shares = shares
        self._member_id = member_id
        self._risk_max = RISK_MAX[risk_filter]
        self._on_wake: Callable[[ErrorCode], None] | None = on_wake
        self._session: ShareSession | None = None
        self._watched: list[SharePartition] = []

    def start(self, group_id: str, keys: Iterable[PartitionId]) -> Steps[None]:
        """Wait at these partitions, or wake at once if one has a record.

        One that is not loaded wakes the watch too: only an acquisition loads it, after a check of permissions."""
        self._session = self._shares.sessions.find(group_id, self._member_id)
        if self._session is not None:
            self._session.watches.append(self.wake)
        takes_turns = is_node_bound(self._member_id)
        for key in keys:
            if self._on_wake is None:
                return
            partition = self._shares.loaded(group_id, key)
            if partition is None:
                self.wake()
                return
            line = partition.fetches if takes_turns else partition.watchers
            line[self] = None
            self._watched.append(partition)
            self.attempt(partition)
            yield

    def attempt(self, woken_by: SharePartition) -> bool:
        """Wake if this partition has a record for the member. True if the watch is over."""
        if self._on_wake is None:
            return True
        now_ms = self._shares.timer.monotonic_ms()
        if woken_by.has_priorities and self._is_outranked(woken_by, now_ms):
            return False
        try:
            if self._is_held_back(woken_by, now_ms):
                return False
            if acquiring.has_records(woken_by, self._member_id, now_ms, self._risk_max):
                if self._session is not None:
                    self._session.asked_ms = now_ms
                if self in woken_by.fetches:
                    acquiring.keep_turn(woken_by, self._member_id, now_ms)
                self.wake()
        except ShareError as failure:
            self.wake(failure.error)
        return self._on_wake is None

    def _is_outranked(self, partition: SharePartition, now_ms: int) -> bool:
        session = self._session
        return session is not None and priorities.is_outranked(
            partition, session, self._shares.sessions, now_ms
        )

    def _is_held_back(self, partition: SharePartition, now_ms: int) -> bool:
        """Whether the records are the portions of other subscriptions. Raises ShareError."""
        session = self._session
        if session is None or not session.consumers:
            return False
        if portions.portion_of(partition, session, self._shares.sessions, now_ms) != 0:
            return False
        portions.hold_back(partition, session, now_ms)
        return True

    def wake(self, error: ErrorCode = ErrorCode.NONE) -> None:
        on_wake = self._on_wake
        self.cancel()
        if on_wake is not None:
            on_wake(error)

    def cancel(self) -> None:
        self._on_wake = None
        for partition in self._watched:
            partition.leave(self)
            if partition.has_priorities:
                priorities.on_wait_over(partition, self._session, self._shares.timer.monotonic_ms())
        if self._session is not None:
            self._session.watches.remove(self.wake)
            self._session = None
        self._watched.clear()


class WatchSession:
    """The watches that one other node has set here. Once it has ended, that node has to set them all again."""

    def __init__(self, shares: ShareService, session_id: int) -> None:
        self.session_id = session_id
        self.is_open = True
        self._shares = shares
        self._loop = asyncio.get_running_loop()
        self._watches: dict[int, PartitionsWatch] = {}
        self._woken: dict[int, ErrorCode] = {}
        """The watches that no response has reported yet."""
        self._poll: Deferred[WatchQueuesResponse] | None = None
        self._timer: asyncio.Handle = self._loop.call_later(_EXPIRY_S, self.end)
        """Answers the poll. Without one, it ends the session."""

    def change(self, request: WatchQueuesRequest) -> Steps[WatchQueuesResponse]:
        """Set and cancel watches."""
        for watch_id in request.cancelled:
            self._cancel(watch_id)
            yield
        for added in request.added:
            if not self.is_open:
                break
            self._cancel(added.watch_id)
            on_wake = partial(self._on_wake, added.watch_id)
            watch = PartitionsWatch(self._shares, added.member_id, added.risk_filter, on_wake)
            self._watches[added.watch_id] = watch
            yield from watch.start(added.group_id, ((one.topic_id, one.index) for one in added.partitions))
            yield
        return WatchQueuesResponse() if self.is_open else _no_session()

    def _cancel(self, watch_id: int) -> None:
        watch = self._watches.pop(watch_id, None)
        if watch is not None:
            watch.cancel()

    def poll(self) -> Deferred[WatchQueuesResponse]:
        """Return the watches that have woken, as soon as there are any."""
        self._answer()
        poll: Deferred[WatchQueuesResponse] = Deferred(self.end)
        self._poll = poll
        if self._woken:
            self._answer()
        else:
            self._set_timer(self._loop.call_later(POLL_MS / 1000, self._answer))
        return poll

    def _on_wake(self, watch_id: int, error: ErrorCode) -> None:
        if not self.is_open:
            return
        if self._poll is not None and not self._woken:
            # The watches that wake in this turn of the event loop share the response.
            self._set_timer(self._loop.call_soon(self._answer))
        del self._watches[watch_id]
        self._woken[watch_id] = error

    def _answer(self) -> None:
        poll = self._poll
        if poll is None:
            return
        self._poll = None
        self._set_timer(self._loop.call_later(_EXPIRY_S, self.end))
        response = WatchQueuesResponse()
        for watch_id in list(islice(self._woken, _WOKEN_MAX)):
            error = self._woken.pop(watch_id)
            response.woken.append(WatchQueuesResponse.WokenWatch(watch_id=watch_id, error_code=error))
        poll.resolve(response)

    def _set_timer(self, timer: asyncio.Handle) -> None:
        self._timer.cancel()
        self._timer = timer

    def end(self) -> None:
        if not self.is_open:
            return
        self.is_open = False
        self._timer.cancel()
        self._woken.clear()
        if self._poll is not None:
            self._poll.resolve(_no_session())
            self._poll = None
        begin(self._cancel_all(), UNPAUSED_STEPS)

    def _cancel_all(self) -> Steps[None]:
        while self._watches:
            _, watch = self._watches.popitem()
            watch.cancel()
            yield


class WatchSessions:
    """Serves WatchQueues. It keeps the latest session of each other node."""

    def __init__(self, shares: ShareService) -> None:
        self._shares = shares
        self._sessions: dict[int, WatchSession] = {}

    def serve(
        self, request: WatchQueuesRequest
    ) -> WatchQueuesResponse | Deferred[WatchQueuesResponse] | Steps[WatchQueuesResponse]:
        if any(added.risk_filter not in RISK_MAX for added in request.added):
            return WatchQueuesResponse(error_code=ErrorCode.INVALID_REQUEST)
        if request.opens_session and request.node_id in self._shares.ports.image().brokers:
            self._end_session_of(request.node_id)
            self._sessions[request.node_id] = WatchSession(self._shares, request.session_id)
        session = self._sessions.get(request.node_id)
        if session is None or session.session_id != request.session_id or not session.is_open:
            return _no_session()
        return session.poll() if request.is_poll else session.change(request)

    def on_image(self, delta: MetadataDelta) -> None:
        """Drop the watches of a node that was fenced, restarted or removed. If it still runs, it sets them again."""
        for node_id in delta.changed_brokers:
            self._end_session_of(node_id)

    def _end_session_of(self, node_id: int) -> None:
        session = self._sessions.pop(node_id, None)
        if session is not None:
            session.end()

    def stop(self) -> None:
        for node_id in list(self._sessions):
            self._end_session_of(node_id)


def _no_session() -> WatchQueuesResponse:
    return WatchQueuesResponse(error_code=ErrorCode.SHARE_SESSION_NOT_FOUND)
