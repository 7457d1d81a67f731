"""The leader's cache of incremental fetch sessions (KIP-227; Kafka's FetchSession and FetchManager).

A session has each partition's last fetch position and the offsets last sent. An incremental request lists only what
changed, and so does its response. Other partitions cost nothing, because only the `dirty` ones are read.

Answering with session id 0 is always legal: the client falls back to full fetches. A full cache evicts a session that
was not used for `min.incremental.fetch.session.eviction.ms`, or one that is smaller than the new one. A consumer's
session never displaces a follower's. The partitions of all consumers' sessions have a limit too.

Invariant: a partition that is not dirty has nothing new for the client from its fetch position on.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from odradek.node.partition.partition import LocalPartition
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.fetch import FetchRequest

SESSIONLESS_EPOCH = -1
INITIAL_EPOCH = 0
PARTITION_BYTES = 400
"""The estimated memory that one partition takes in a fetch session."""
_EPOCH_MAX = 2**31 - 1

Key = tuple[str | bytes, int]
"""A topic id or name, whichever the request uses, and a partition index."""
ReadOffsets = tuple[int, int, int]
"""The high watermark, the last stable offset and the log start offset in a response."""


@dataclass(slots=True, eq=False)
class FetchPartition:
    """One partition of a Fetch request: its position and limit and, in a session, the offsets last sent for it."""

    topic: str
    topic_id: bytes
    wanted: FetchRequest.FetchPartition
    sent: ReadOffsets | None = None
    """None at first and after an error, so that the next response lists the partition."""
    is_reported: bool = False
    """Whether this fetch offset of a follower has already been recorded as its replication progress."""
    partition: LocalPartition | None = None
    seen_bytes: int = 0
    """The partition's running total of readable bytes at the last read, to estimate how many have arrived since."""
    has_changed: bool = False
    """Whether the partition has changed since the last read."""


@dataclass(slots=True, eq=False)
class FetchSession:
    """One fetch session: the partitions that a consumer or follower reads, and the epoch of its next request."""

    session_id: int
    uses_topic_ids: bool
    is_replica: bool
    last_used_ms: int
    size: int
    """The number of its partitions, including those that the first request has yet to add."""
    owner: object
    """The principal and listener that created the session. Nobody else can use or close it."""
    checked_with: object = None
    """The ACLs under which the partitions were last authorized. If they change, all partitions are checked again."""
    epoch: int = 1  # the epoch that the next request must have
    partitions: dict[Key, FetchPartition] = field(default_factory=dict)
    dirty: dict[FetchPartition, None] = field(default_factory=dict)
    """The partitions that may have changed and must be read, oldest first, so that those just served come last."""

    def move(self, key: Key, wanted: FetchRequest.FetchPartition) -> bool:
        """Set a partition's position, and have it read after all others. False if it is not in the session."""
        known = self.partitions.get(key)
        if known is None:
            return False
        known.wanted, known.is_reported = wanted, False
        self.dirty.pop(known, None)
        self.dirty[known] = None
        return True

    def add(self, key: Key, asked: FetchPartition) -> None:
        self.partitions[key] = asked
        self.dirty[asked] = None

    def forget(self, key: Key) -> FetchPartition | None:
        gone = self.partitions.pop(key, None)
        if gone is not None:
            self.dirty.pop(gone, None)
        return gone


class FetchSessions:
    """The cache of a broker's fetch sessions. `new_id` returns random positive int32 session ids."""

    def __init__(
        self,
        slots_max: int,
        bytes_max: int,
        eviction_ms_min: int,
        new_id: Callable[[], int],
        on_end: Callable[[FetchSession], None],
    ) -> None:
        self._slots_max = slots_max
        self._free_partitions = bytes_max // PARTITION_BYTES  # only consumers' sessions count
        self._eviction_ms_min = eviction_ms_min
        self._new_id = new_id
        self._sessions: dict[int, FetchSession] = {}  # least recently used first
        self._on_end = on_end

    def __len__(self) -> int:
        return len(self._sessions)

    def resolve(
        self,
        session_id: int,
        session_epoch: int,
        size: int,
        uses_topic_ids: bool,
        now_ms: int,
        is_replica: bool = False,
        owner: object = None,
    ) -> FetchSession | ErrorCode | None:
        """Find, create or close the fetch session of a request with `size` partitions, which the caller then adds."""
        session = self._sessions.get(session_id)
        if session is not None and session.owner != owner:
            session = None
        if session_epoch in (SESSIONLESS_EPOCH, INITIAL_EPOCH):
            if session is not None:
                self.remove(session_id)
            if session_epoch == INITIAL_EPOCH and size:
                return self._maybe_create(size, uses_topic_ids, is_replica, now_ms, owner)
            return None
        if session is None:
            return ErrorCode.FETCH_SESSION_ID_NOT_FOUND
        if session_epoch != session.epoch:
            return ErrorCode.INVALID_FETCH_SESSION_EPOCH
        if session.uses_topic_ids != uses_topic_ids:
            return ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR
        session.epoch = session.epoch + 1 if session.epoch < _EPOCH_MAX else 1
        session.last_used_ms = now_ms
        self._sessions[session_id] = self._sessions.pop(session_id)
        return session

    def _maybe_create(
        self, size: int, uses_topic_ids: bool, is_replica: bool, now_ms: int, owner: object
    ) -> FetchSession | None:
        if len(self._sessions) >= self._slots_max and not self._evict(size, is_replica, now_ms):
            return None
        session_id = self._new_id()
        while session_id == 0 or session_id in self._sessions:
            session_id = self._new_id()
        session = self._sessions[session_id] = FetchSession(
            session_id, uses_topic_ids, is_replica, now_ms, 0, owner
        )
        self.resize(session, size)
        return self._sessions.get(session_id)

    def resize(self, session: FetchSession, size: int) -> None:
        """Set a fetch session's partition count. While consumers' sessions have too many partitions in total, evict
        them: idle ones first, then the largest, which may be this one."""
        if not session.is_replica and self._sessions.get(session.session_id) is session:
            self._free_partitions -= size - session.size
        session.size = size
        if self._free_partitions < 0:
            unused_ms = session.last_used_ms - self._eviction_ms_min
            consumers = [one for one in self._sessions.values() if not one.is_replica]
            consumers.sort(key=lambda one: (one.last_used_ms < unused_ms, one.size))
            while self._free_partitions < 0:
                self.remove(consumers.pop().session_id)

    def _evict(self, newcomer_size: int, is_replica: bool, now_ms: int) -> bool:
        if not self._sessions:
            return False
        oldest = next(iter(self._sessions.values()))
        if now_ms - oldest.last_used_ms > self._eviction_ms_min:
            self.remove(oldest.session_id)
            return True
        # Evict consumers' sessions before followers', and small ones before large ones.
        smallest = min(self._sessions.values(), key=lambda one: (one.is_replica, one.size))
        if (smallest.is_replica, smallest.size) < (is_replica, newcomer_size):
            self.remove(smallest.session_id)
            return True
        return False

    def remove(self, session_id: int) -> None:
        session = self._sessions.pop(session_id, None)
        if session is not None:
            if not session.is_replica:
                self._free_partitions += session.size
            self._on_end(session)
