"""Keeps the share sessions of a broker (KIP-932): the partitions that a member fetches, and the order of its requests.

A Kafka client's session ends with its connection, and the member's records are released then. The consumers that a
node runs for gRPC clients share connections, and must acknowledge while a fetch is parked. So their requests are
*unordered*: they have no epoch to check, and open a session if there is none.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from odradek.node.metadata.amqp_clients import is_amqp
from odradek.node.metadata.image import MetadataImage
from odradek.node.net.liveness import ClientLiveness
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.suspects import TRIAL
from odradek.proto.kafka.errors import ErrorCode

OPENING: Final = 0
CLOSING: Final = -1
_EPOCH_MAX: Final = 2**31 - 1
_UNUSED_MS: Final = 60_000
"""A session without a connection gives way to new ones after so long without a request."""
_PARTITIONS_MAX: Final = 1_000_000
"""The most partitions in all sessions together."""

PartitionKey = tuple[bytes, int]
"""A topic id and a partition."""


class ShareSession:
    """One member's session on this broker. `on_closed` releases the member's records."""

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
        """That of the worker's latest Receive stream. 0 for a Kafka client."""
        self.trial_in: SharePartition | None = None
        """Where a Kafka client got its last trial: see `suspects`."""
        self.partitions: dict[PartitionKey, SharePartition | None] = {}
        self.fetch_count = 0
        self.used_ms = 0
        self.end_fetch: Callable[[], None] | None = None
        """Answers the parked fetch without records."""
        self._on_closed = on_closed

    def has_trial(self) -> bool:
        queue = None if self.trial_in is None else self.trial_in.queue
        if queue is None or all(queue.risk(span) < TRIAL for span in queue.held_by(self.member_id)):
            self.trial_in = None
        return self.trial_in is not None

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
        self._sessions: dict[tuple[str, str], ShareSession] = {}
        self._sessions_max = sessions_max
        self.of_amqp: dict[ShareSession, None] = {}
        """These do not count: each node has one for each AMQP queue that it consumes, and the queues have a limit."""
        self._on_closed = on_closed
        self._partition_count = 0
        self._last_streams: dict[tuple[str, str], int] = {}
        """The stream numbers of the latest removed sessions. An earlier stream may still be half-open."""

    def use(self, request: Any, connection: ClientLiveness | None, now_ms: int) -> ShareSession:
        """Return the session of a ShareFetch or ShareAcknowledge, and advance its epoch. Raises ShareError."""
        group_id, member_id, epoch = request.group_id, request.member_id, request.share_session_epoch
        session = self._sessions.get((group_id, member_id))
        if request.is_unordered:
            last_stream = self._last_streams.get((group_id, member_id), 0)
            if session is None and 0 < request.stream_number < last_stream:
                raise ShareError(ErrorCode.FENCED_INSTANCE_ID, "The worker has opened a later stream.")
            session = session or self._open(group_id, member_id, None, now_ms, bool(request.stream_number))
        elif session is not None and session.stream_number:
            raise ShareError(ErrorCode.INVALID_REQUEST, "The member id is that of a Receive stream.")
        elif epoch == OPENING:
            if session is not None:
                self.remove(session)  # as in Kafka, the member keeps its records
            session = self._open(group_id, member_id, connection, now_ms, False)
        elif session is None:
            raise ShareError(ErrorCode.SHARE_SESSION_NOT_FOUND)
        elif epoch == session.next_epoch:
            session.next_epoch = epoch % _EPOCH_MAX + 1
        elif epoch != CLOSING:
            raise ShareError(ErrorCode.INVALID_SHARE_SESSION_EPOCH)
        session.used_ms = now_ms
        return session

    def _open(
        self, group_id: str, member_id: str, connection: ClientLiveness | None, now_ms: int, is_stream: bool
    ) -> ShareSession:
        if connection is not None and connection.on_closed is None:
            raise ShareError(ErrorCode.SHARE_SESSION_NOT_FOUND)
        is_free = is_stream and is_amqp(member_id) and self._image().amqp_queue_of(group_id) is not None
        if not is_free and self._is_full:
            for old in list(self._sessions.values()):
                if old.connection is None and old.end_fetch is None and old.used_ms + _UNUSED_MS < now_ms:
                    self.remove(old)
        if not is_free and self._is_full:
            message = f"The broker has group.share.max.share.sessions={self._sessions_max} sessions."
            raise ShareError(ErrorCode.SHARE_SESSION_LIMIT_REACHED, message)
        session = ShareSession(group_id, member_id, connection, self._on_closed)
        self._sessions[group_id, member_id] = session
        if is_free:
            self.of_amqp[session] = None
        if connection is not None and connection.on_closed is not None:
            connection.on_closed.append(session.on_disconnect)
            connection.holders.append(session.holds_locks)
        return session

    @property
    def _is_full(self) -> bool:
        return len(self._sessions) - len(self.of_amqp) >= self._sessions_max

    def add_partition(self, session: ShareSession, key: PartitionKey) -> None:
        """Add a new partition. If the sessions have too many, remove the largest: ShareError if that is this one."""
        if session.is_open:
            if self._partition_count >= _PARTITIONS_MAX:
                self.remove(max(self._sessions.values(), key=lambda one: len(one.partitions)))
            if not session.is_open:
                raise ShareError(
                    ErrorCode.SHARE_SESSION_LIMIT_REACHED, "The sessions have too many partitions."
                )
            session.partitions[key] = None
            self._partition_count += 1

    def forget_partition(self, session: ShareSession, key: PartitionKey) -> None:
        if key in session.partitions:
            del session.partitions[key]
            self._partition_count -= 1

    def remove(self, session: ShareSession) -> None:
        if not session.is_open:
            return
        session.is_open = False
        del self._sessions[session.group_id, session.member_id]
        self.of_amqp.pop(session, None)
        if session.stream_number > 1:
            self._last_streams[session.group_id, session.member_id] = session.stream_number
            if len(self._last_streams) > self._sessions_max:
                del self._last_streams[next(iter(self._last_streams))]
        if session.connection is not None and session.connection.on_closed is not None:
            session.connection.on_closed.remove(session.on_disconnect)
        if session.connection is not None:
            session.connection.holders.remove(session.holds_locks)
        self._partition_count -= len(session.partitions)
        session.partitions = {}
        if session.end_fetch is not None:
            session.end_fetch()
