"""The follower's side of Raft replication: applies the leader's messages to the log, and builds the responses.

A committed entry is never dropped, and a follower acknowledges only entries that the request showed to match the
leader's. `raft` decides whom to follow, and `damage` when a lost log is complete again. Source: Raft thesis 3.5, 5.1.
"""

from dataclasses import replace

from odradek.raft.core.config import RaftConfig
from odradek.raft.core.damage import is_refilled
from odradek.raft.core.log_view import LogView
from odradek.raft.core.membership import MembershipHistory
from odradek.raft.core.messages import (
    AppendAccepted,
    AppendRejected,
    AppendRequest,
    Heartbeat,
    HeartbeatResponse,
    SnapshotChunk,
    SnapshotProgress,
)
from odradek.raft.core.ready import InstalledSnapshot
from odradek.raft.core.snapshot_transfer import IncomingSnapshot
from odradek.raft.core.types import WAITING_ENTRY_BYTES, SnapshotMeta

LeaderMessage = AppendRequest | Heartbeat | SnapshotChunk
FollowerResponse = AppendAccepted | AppendRejected | HeartbeatResponse | SnapshotProgress


class FollowerState:
    """Handles the appends, heartbeats and snapshot chunks that a Raft follower gets from its leader.

    `snapshot` is the newest one on disk, and `installed` a received one that is not stored yet. `damaged`: this node
    lost synced data. `incomplete`: its log began empty and has not caught up with a leader yet.
    """

    __slots__ = (
        "_config",
        "_incoming",
        "_log",
        "_membership",
        "_unwritten_bytes",
        "damaged",
        "incomplete",
        "installed",
        "is_writable",
        "snapshot",
    )

    def __init__(
        self,
        config: RaftConfig,
        log: LogView,
        membership: MembershipHistory,
        snapshot: SnapshotMeta | None,
        damaged: bool,
        incomplete: bool,
    ) -> None:
        self._config = config
        self._log = log
        self._membership = membership
        self._incoming = IncomingSnapshot()
        self.snapshot = snapshot
        self.installed: InstalledSnapshot | None = None
        self.damaged = damaged
        self.incomplete = incomplete
        # Whether the disk accepts writes, and the bytes that have arrived since it stopped.
        self.is_writable = True
        self._unwritten_bytes = 0

    def on_writable(self, is_writable: bool) -> None:
        self.is_writable = is_writable
        self._unwritten_bytes = 0

    @property
    def can_vote(self) -> bool:
        """Whether this node may vote: its disk accepts writes, and it has not lost data that may include a vote."""
        return self.is_writable and not self.damaged

    def drop_incoming(self) -> None:
        """Discard a partly received snapshot, because its sender is no longer the leader."""
        self._incoming.drop()

    def answer(self, message: LeaderMessage) -> FollowerResponse | None:
        """Handle a message of the current leader, and return the response.

        An `AppendAccepted` promises that the entries are on disk, so the caller sends it after the next sync. Other
        responses are sent at once, even if the term is not synced yet. A `HeartbeatResponse` only states that this node
        has voted for no newer leader. A crash cannot make that false, because votes are synced before they are sent.
        """
        if isinstance(message, Heartbeat):
            return self._answer_heartbeat(message)
        if isinstance(message, AppendRequest):
            return self._answer_append(message)
        return self._answer_chunk(message)

    def has_caught_up(self, message: LeaderMessage, has_elected_sender: bool) -> bool:
        """Whether a log that began empty has all that this node may have acknowledged with an earlier disk.

        An entry of the leader's term brings all that was committed before that term. That is enough if this disk has
        voted for the leader, and so was here all the term. Otherwise the leader may still be refilling the log, and
        withholds its commit index until that is done.
        """
        log = self._log
        if has_elected_sender:
            return log.last_term == message.term
        if isinstance(message, SnapshotChunk):
            return False
        return is_refilled(log, min(message.commit, log.commit), message.term)

    def _answer_append(self, message: AppendRequest) -> FollowerResponse | None:
        if not self.is_writable:
            # What is committed is applied also while the disk is full, as long as memory can hold it.
            new = message.entries[max(self._log.last_index - message.prev_index, 0) :]
            if new and self._unwritten_bytes > self._config.uncommitted_bytes_max:
                return None
            self._unwritten_bytes += sum(len(entry.data) + WAITING_ENTRY_BYTES for entry in new)
        answer = answer_append(self._log, self._membership, message, self.damaged)
        if isinstance(answer, AppendRejected) or (self.is_writable and not self.damaged):
            return answer
        if self.damaged and is_refilled(self._log, min(message.commit, answer.index), message.term):
            self.damaged = False
        return self._accepted(message, message.prev_index, answer.index)

    def _accepted(self, message: LeaderMessage, prev_index: int, index: int) -> FollowerResponse | None:
        sender, to, term = message.to, message.sender, message.term
        if not self.damaged:
            # Responses that wait for an unwritable disk would fill the memory. The leader asks again.
            return AppendAccepted(sender, to, term, index) if self.is_writable else None
        index_term = self._log.term_at(index)
        assert index_term is not None, (index, self._log.base_index)
        return AppendRejected(sender, to, term, prev_index, index, index_term, log_lost=True)

    def _answer_heartbeat(self, message: Heartbeat) -> FollowerResponse:
        log = self._log
        if message.commit > log.last_index:
            # The leader believes that this node has the lost entries, and would not send them again. This is also how a
            # node finds out that its disk was emptied.
            self.damaged = True
        if self.damaged:
            # A damaged node must not confirm the leader: it may have forgotten a vote for a newer one. And the commit
            # index refers to what this node had before, perhaps not to what it was refilled with.
            hint = (log.last_index, log.last_term)
            return AppendRejected(
                message.to, message.sender, message.term, message.commit, *hint, log_lost=True
            )
        log.commit_to(message.commit)
        in_memory = 0 if self.is_writable else log.commit
        return HeartbeatResponse(message.to, message.sender, message.term, message.read_round, in_memory)

    def _answer_chunk(self, chunk: SnapshotChunk) -> FollowerResponse | None:
        log, incoming = self._log, self._incoming
        sender, to, term = chunk.to, chunk.sender, chunk.term
        if chunk.index <= log.commit:
            return self._accepted(chunk, chunk.index, log.commit)
        if not incoming.add(chunk):
            return SnapshotProgress(sender, to, term, chunk.index, incoming.next_offset)
        data = incoming.take()
        assert len(data) == chunk.total, (
            f"the snapshot at {chunk.index} has {len(data)} of {chunk.total} bytes"
        )
        if log.term_at(chunk.index) == chunk.index_term:
            # The entries are all here; only the news that they are committed was missing.
            log.commit_to(chunk.index)
        else:
            log.reset(chunk.index, chunk.index_term)
            self._membership.reset(chunk.configuration)
            self.snapshot = SnapshotMeta(chunk.index, chunk.index_term, chunk.total, chunk.configuration)
            self.installed = InstalledSnapshot(chunk.index, chunk.index_term, data, chunk.configuration)
        return self._accepted(chunk, chunk.index, chunk.index)

    def on_snapshot_stored(self, snapshot: SnapshotMeta, keep_from: int) -> None:
        if self.snapshot is None or snapshot.index > self.snapshot.index:
            self.snapshot = snapshot
            self._log.compact(min(keep_from - 1, snapshot.index))
            self._membership.compact(self._log.base_index)

    def take_installed(self) -> InstalledSnapshot | None:
        """Remove and return the snapshot received from the leader, if any, for the caller to store and restore."""
        installed, self.installed = self.installed, None
        return installed


def answer_append(
    log: LogView, membership: MembershipHistory, message: AppendRequest, log_lost: bool
) -> AppendAccepted | AppendRejected:
    """Merge a leader's append into the log, or reject it with a hint where the two logs may agree.

    It acknowledges only up to the request's last entry or the commit index: later entries may be an older leader's.
    """
    sender, to, term = message.to, message.sender, message.term
    known = log.commit - message.prev_index
    if known > 0:
        # The committed prefix equals the leader's; what comes behind it may be new all the same.
        assert _agrees_with_committed(log, message), (
            f"the committed entries of this node up to index {log.commit} differ from the log of the leader, node {to}:"
            " the group continued without this node, which must start with an empty log"
        )
        if known >= len(message.entries):
            return AppendAccepted(sender, to, term, log.commit)
        rest, commit_term = message.entries[known:], message.entries[known - 1].term
        message = replace(message, prev_index=log.commit, prev_term=commit_term, entries=rest)
    if log.term_at(message.prev_index) != message.prev_term:
        hint_index, hint_term = log.last_possible_match(message.prev_index, message.prev_term)
        return AppendRejected(sender, to, term, message.prev_index, hint_index, hint_term, log_lost)
    first_new = log.merge(message.prev_index, message.entries)
    if first_new is not None:
        membership.replace_from(first_new, message.entries[first_new - message.prev_index - 1 :])
    last_index = message.prev_index + len(message.entries)
    log.commit_to(min(message.commit, last_index))
    return AppendAccepted(sender, to, term, last_index)


def _agrees_with_committed(log: LogView, message: AppendRequest) -> bool:
    """Whether a leader's append matches the entries that this node has committed. It can differ only if a minority
    continued alone (`--force-voters`) and a member of the former majority returns."""
    terms = [message.prev_term, *(entry.term for entry in message.entries)]
    committed = terms[: log.commit - message.prev_index + 1]
    return all(log.term_at(index) in (None, term) for index, term in enumerate(committed, message.prev_index))
