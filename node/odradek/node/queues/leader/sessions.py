"""Keeps the share sessions of a broker (KIP-932): the partitions that a member fetches, and the order of its requests.

A Kafka client's session ends with its connection, and the member's records are released then. Hosted members share the
connections between nodes, and must acknowledge while a fetch is parked. So their requests are unordered: they have no
epoch to check, and open a session if there is none.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.node_bound import is_node_bound
from odradek.node.net.liveness import ClientLiveness
from odradek.node.queues.leader.ownership import PartitionId
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.poison import LAST_ATTEMPT
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.share import ShareAcknowledgeRequest, ShareFetchRequest

OPENING: Final = 0
CLOSING: Final = -1
_EPOCH_MAX: Final = 2**31 - 1
_UNUSED_MS: Final = 60_000
"""A session without a connection gives way to new ones after so long without a request."""
_PARTITIONS_MAX: Final = 1_000_000
"""The most partitions in all sessions together."""


class ShareSession:
    """One member's session on this broker. `on_closed` releases the member's records."""

    __slots__ = (
        "_on_closed",
        "asked_ms",
        "capacity",
        "connection",
        "consumers",
        "end_fetch",
        "expected_until_ms",
        "fetch_count",
        "group_id",
        "has_credit",
        "has_portion",
        "is_open",
        "last_attempt_in",
        "member_id",
        "next_epoch",
        "partitions",
        "portion",
        "priority",
        "stream_number",
        "used_ms",
        "watches",
    )

    def __init__(
        self,
        group_id: str,
        member_id: str,
        connection: ClientLiveness | None,
        on_closed: Callable[[ShareSession], object],
    ) -> None:
        self.group_id = group_id
        self.member_id = member_id
        self.connection = connection
        self.is_open = True
        self.next_epoch = 1
        self.stream_number = 0
        """The number of a worker's latest Receive stream. 1 for a subscription, and 0 for a Kafka client."""
        self.last_attempt_in: SharePartition | None = None
        """Where a Kafka client last got a suspect for its last attempt: see `state/poison`."""
        self.partitions: dict[PartitionId, SharePartition | None] = {}
        """Each is None until the session first fetches from it."""
        self.fetch_count = 0
        self.used_ms = 0
        self.capacity = 0
        """What a subscription to a limited queue holds and has credit for: see `limits/credit`."""
        self.asked_ms = 0
        """When a subscription has last fetched or was woken."""
        self.end_fetch: Callable[[], None] | None = None
        """Answers the parked fetch without records."""
        self.watches: list[Callable[[], None]] = []
        """A callback for each watch of the member. It wakes the watch, which then removes it from this list."""
        self.priority = 0
        self.has_credit = True
        self.expected_until_ms = 0
        """These three are kept by `priorities`."""
        self.consumers = 0
        """How many of a subscription's consumers have credit, as far as the leader knows."""
        self.has_portion = False
        self.portion = 0.0
        """These two are kept by `portions`."""
        self._on_closed = on_closed

    @property
    def is_waiting(self) -> bool:
        return self.end_fetch is not None or bool(self.watches)

    def end_waits(self) -> None:
        """Answer the parked fetch and wake the watches, so that the member learns what has become of its session."""
        if self.end_fetch is not None:
            self.end_fetch()
        while self.watches:
            self.watches[-1]()

    def begin_last_attempt(self, partition: SharePartition) -> None:
        """Note a suspect's last attempt at a Kafka client. A hosted member's node tracks its own, across leaders."""
        self.last_attempt_in = None if self.stream_number else partition

    def has_last_attempt(self) -> bool:
        """Whether the member still holds the suspect that it got for a last attempt."""
        queue = None if self.last_attempt_in is None else self.last_attempt_in.queue
        if queue is None or all(queue.risk(span) < LAST_ATTEMPT for span in queue.held_by(self.member_id)):
            self.last_attempt_in = None
        return self.last_attempt_in is not None

    def holds_locks(self) -> bool:
        queues = (one.queue for one in self.partitions.values() if one is not None and one.queue is not None)
        return any(queue.held_by(self.member_id) for queue in queues)

    def on_disconnect(self) -> None:
        self._on_closed(self)


class ShareSessions:
    """The sessions of a broker, by group id and member id."""

    def __init__(
        self,
        sessions_max: int,
        on_closed: Callable[[ShareSession], object],
        image: Callable[[], MetadataImage],
    ) -> None:
        self._image = image
        self._on_closed = on_closed
        self._sessions_max = sessions_max
        self._sessions: dict[tuple[str, str], ShareSession] = {}
        self._counted: dict[ShareSession, None] = {}
        """The sessions that count against `sessions_max`."""
        self.node_bound: dict[str, list[ShareSession]] = {}
        """The sessions of subscriptions to declared queues, by group id. The limit on those queues bounds them."""
        self._partition_count = 0
        self._last_streams: dict[tuple[str, str], int] = {}
        """The stream numbers of the latest removed sessions. An earlier stream may still be half-open."""

    def find(self, group_id: str, member_id: str) -> ShareSession | None:
        return self._sessions.get((group_id, member_id))

    def use(
        self,
        request: ShareFetchRequest | ShareAcknowledgeRequest,
        connection: ClientLiveness | None,
        now_ms: int,
    ) -> ShareSession:
        """Return the session of a ShareFetch or ShareAcknowledge, and advance its epoch. Raises ShareError."""
        epoch = request.share_session_epoch
        group_id = request.group_id or ""
        member_id = request.member_id or ""
        session = self._sessions.get((group_id, member_id))
        if request.is_unordered:
            if session is None:
                session = self._open_unordered(group_id, member_id, request.stream_number, now_ms)
        elif session is not None and session.stream_number:
            raise ShareError(ErrorCode.INVALID_REQUEST, "The member id is that of a Receive stream.")
        elif epoch == OPENING:
            if session is not None:
                self.remove(session)  # as in Kafka, the member keeps its records
            session = self._open_counted(group_id, member_id, connection, now_ms)
        elif session is None:
            raise ShareError(ErrorCode.SHARE_SESSION_NOT_FOUND)
        elif epoch == session.next_epoch:
            session.next_epoch = epoch % _EPOCH_MAX + 1
        elif epoch != CLOSING:
            raise ShareError(ErrorCode.INVALID_SHARE_SESSION_EPOCH)
        session.used_ms = now_ms
        return session

    def _open_unordered(self, group_id: str, member_id: str, stream_number: int, now_ms: int) -> ShareSession:
        if 0 < stream_number < self._last_streams.get((group_id, member_id), 0):
            raise ShareError(ErrorCode.FENCED_INSTANCE_ID, "The worker has opened a later stream.")
        is_declared = self._image().declared_queue_of(group_id) is not None
        if not (stream_number and is_declared and is_node_bound(member_id)):
            return self._open_counted(group_id, member_id, None, now_ms)
        session = ShareSession(group_id, member_id, None, self._on_closed)
        self._sessions[group_id, member_id] = session
        self.node_bound.setdefault(group_id, []).append(session)
        return session

    def _open_counted(
        self, group_id: str, member_id: str, connection: ClientLiveness | None, now_ms: int
    ) -> ShareSession:
        if connection is not None and connection.on_closed is None:  # it has closed already
            raise ShareError(ErrorCode.SHARE_SESSION_NOT_FOUND)
        if len(self._counted) >= self._sessions_max:
            self._make_room(now_ms)
        session = ShareSession(group_id, member_id, connection, self._on_closed)
        self._sessions[group_id, member_id] = session
        self._counted[session] = None
        if connection is not None and connection.on_closed is not None:
            connection.on_closed.append(session.on_disconnect)
            connection.holders.append(session.holds_locks)
        return session

    def _make_room(self, now_ms: int) -> None:
        """Remove the sessions that are unused. Raises ShareError if there are none."""
        for old in list(self._counted):
            if old.connection is None and not old.is_waiting and old.used_ms + _UNUSED_MS < now_ms:
                self.remove(old)
        if len(self._counted) >= self._sessions_max:
            message = f"The broker has group.share.max.share.sessions={self._sessions_max} sessions."
            raise ShareError(ErrorCode.SHARE_SESSION_LIMIT_REACHED, message)

    def add_partition(self, session: ShareSession, key: PartitionId) -> None:
        """Add a new partition. If the sessions have too many, remove the largest: ShareError if that is this one."""
        if not session.is_open:
            return
        if self._partition_count >= _PARTITIONS_MAX:
            self.remove(max(self._sessions.values(), key=lambda one: len(one.partitions)))
        if not session.is_open:
            raise ShareError(ErrorCode.SHARE_SESSION_LIMIT_REACHED, "The sessions have too many partitions.")
        session.partitions[key] = None
        self._partition_count += 1

    def forget_partition(self, session: ShareSession, key: PartitionId) -> None:
        if key in session.partitions:
            del session.partitions[key]
            self._partition_count -= 1

    def remove(self, session: ShareSession) -> None:
        """End a session and its fetch. The member keeps its records."""
        if not session.is_open:
            return
        session.is_open = False
        self._unlist(session)
        if session.stream_number > 1:
            self._remember_stream(session)
        connection = session.connection
        if connection is not None:
            if connection.on_closed is not None:
                connection.on_closed.remove(session.on_disconnect)
            connection.holders.remove(session.holds_locks)
        self._partition_count -= len(session.partitions)
        session.partitions = {}
        session.end_waits()

    def _unlist(self, session: ShareSession) -> None:
        del self._sessions[session.group_id, session.member_id]
        if session in self._counted:
            del self._counted[session]
            return
        of_group = self.node_bound[session.group_id]
        of_group.remove(session)
        if not of_group:
            del self.node_bound[session.group_id]

    def _remember_stream(self, session: ShareSession) -> None:
        self._last_streams[session.group_id, session.member_id] = session.stream_number
        if len(self._last_streams) > self._sessions_max:
            oldest = next(iter(self._last_streams))
            del self._last_streams[oldest]
