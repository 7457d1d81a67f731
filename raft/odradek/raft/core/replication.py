"""The leader's side of Raft replication: chooses what each follower is sent, and computes the commit index.

* The leader counts towards a quorum only for entries on its own disk. Learners and removed nodes never count.
* A quorum commits only entries of the leader's own term, and with them all older ones (Figure 8 of the Raft paper).

Source: Raft thesis 3.5, 3.6.2, 6.2 (check quorum), 10.2.1.
"""

from collections.abc import Iterator
from functools import partial

from odradek.raft.core.config import RaftConfig
from odradek.raft.core.damage import may_count_again
from odradek.raft.core.log_view import LogView
from odradek.raft.core.membership import MembershipHistory
from odradek.raft.core.messages import AppendRejected, AppendRequest, Heartbeat, same_heartbeat
from odradek.raft.core.progress import PeerProgress, ProgressState
from odradek.raft.core.ready import ChunkToSend
from odradek.raft.core.types import SnapshotMeta


class RaftReplicator:
    """Sends a Raft leader's appends, heartbeats and snapshot chunks, and tracks the progress of each follower."""

    __slots__ = (
        "_config",
        "_departing",
        "_log",
        "_membership",
        "_node_id",
        "_term",
        "heartbeat_deadline_ms",
        "progress",
        "quorum_deadline_ms",
        "term_start_index",
    )

    def __init__(
        self,
        node_id: int,
        term: int,
        membership: MembershipHistory,
        config: RaftConfig,
        log: LogView,
        now_ms: int,
    ) -> None:
        self._node_id = node_id
        self._term = term
        self._membership = membership
        self._config = config
        self._log = log
        # The entry that opens the term comes next.
        self.term_start_index = log.last_index + 1
        self.progress = {
            member: PeerProgress(self.term_start_index, now_ms)
            for member in sorted(membership.configuration.members)
            if member != node_id
        }
        # Removed members, and how many more heartbeats they get to learn of the removal once it is committed.
        self._departing: dict[int, int] = {}
        self.heartbeat_deadline_ms = _next_beat(now_ms, config)
        self.quorum_deadline_ms = now_ms + config.election_timeout_ms

    def on_configuration(self, now_ms: int) -> None:
        """Start to replicate to new members, and mark removed ones as departing."""
        members = self._membership.configuration.members
        for member in sorted(members):
            self._departing.pop(member, None)
            if member != self._node_id and member not in self.progress:
                self.progress[member] = PeerProgress(self._log.last_index, now_ms)
        beats = self._config.election_timeout_ms // self._config.heartbeat_interval_ms
        for member in self.progress:
            if member not in members:
                self._departing.setdefault(member, beats)

    def _forget_departed(self) -> None:
        """Stop replicating to removed members that know of their removal, or have had time to learn of it."""
        index = self._membership.index
        if self._log.commit < index:
            return
        for member, beats in list(self._departing.items()):
            progress = self.progress[member]
            if beats <= 0 or (progress.match_index >= index and progress.sent_commit >= index):
                del self.progress[member], self._departing[member]
            else:
                self._departing[member] = beats - 1

    def committable_index(self) -> int:
        """Return the index up to which the log may be committed, which is at least the current commit index."""
        progress, own = self.progress, self._log.durable_index
        if not progress:
            index = own
        else:
            index = self._membership.configuration.quorum_value(
                lambda voter: progress[voter].match_index if voter in progress else own
            )
        if index > self._log.commit and self._log.term_at(index) == self._term:
            assert index >= self.term_start_index, (
                f"commit of {index} in term {self._term}, which begins at {self.term_start_index}"
            )
            return index
        return self._log.commit

    def quorum_contact_ms(self, now_ms: int) -> int:
        """Return the latest time at or after which a majority of the voters has responded to this leader."""
        progress = self.progress
        return self._membership.configuration.quorum_value(
            lambda voter: progress[voter].contact_ms if voter in progress else now_ms
        )

    def has_quorum(self, now_ms: int, timeout_ms: int) -> bool:
        """Whether a quorum responded within `timeout_ms`. Also sets the deadline of the next check."""
        lapse_ms = self.quorum_contact_ms(now_ms) + timeout_ms
        # A timeout that has grown may return to the configured one meanwhile.
        self.quorum_deadline_ms = min(lapse_ms, now_ms + self._config.election_timeout_ms)
        return now_ms < lapse_ms

    def heartbeats(self, now_ms: int, read_round: int) -> Iterator[Heartbeat]:
        """Yield the periodic heartbeat for every follower."""
        self.heartbeat_deadline_ms = _next_beat(now_ms, self._config)
        if self._departing:
            self._forget_departed()
        for member, progress in self.progress.items():
            if progress.recovery_index:
                # A follower that lost its log sends no HeartbeatResponse, so allow the resend of an append here.
                progress.probe_sent = False
            yield self._heartbeat(member, read_round)

    def idle_heartbeats(self, now_ms: int) -> list[Heartbeat] | None:
        """Return the periodic heartbeats for no round of reads, or None if some member needs more than that."""
        heartbeats, commit = [], self._log.commit
        for member, progress in self.progress.items():
            if progress.recovery_index or self._departing:
                return None
            heartbeats.append(
                same_heartbeat(self._node_id, member, self._term, min(progress.match_index, commit))
            )
        self.heartbeat_deadline_ms = _next_beat(now_ms, self._config)
        return heartbeats

    def read_heartbeats(self, read_round: int) -> Iterator[Heartbeat]:
        """Yield extra heartbeats for the voters, whose responses confirm the leader for a round of reads."""
        for voter in sorted(self._membership.configuration.voters):
            if voter in self.progress:
                yield self._heartbeat(voter, read_round)

    def _heartbeat(self, member: int, read_round: int) -> Heartbeat:
        commit = min(self.progress[member].match_index, self._log.commit)
        return Heartbeat(self._node_id, member, self._term, commit, read_round)

    def appends(self, snapshot: SnapshotMeta | None) -> list[AppendRequest | ChunkToSend]:
        """Return all appends and snapshot chunks that flow control allows now. `snapshot` is the newest stored one."""
        config, log, messages = self._config, self._log, []
        announced = log.commit
        if not config.announces_commits:  # a new leader and new members are announced all the same
            announced = min(announced, max(self.term_start_index, self._membership.index))
        for voter, progress in self.progress.items():
            while (
                progress.next_index <= log.last_index
                or progress.sent_commit < announced
                or progress.state != ProgressState.REPLICATE
            ) and not progress.is_paused(config.inflight_appends_max, config.inflight_bytes_max):
                messages.append(self._next_for(voter, progress, snapshot))
        return messages

    def _next_for(
        self, voter: int, progress: PeerProgress, snapshot: SnapshotMeta | None
    ) -> AppendRequest | ChunkToSend:
        if progress.state == ProgressState.SNAPSHOT:
            return self._next_chunk(voter, progress)
        log, prev_index = self._log, progress.next_index - 1
        prev_term = log.term_at(prev_index)
        if prev_term is None:
            # The entries it needs were compacted.
            assert snapshot is not None and snapshot.index >= log.base_index, (snapshot, log.base_index)
            progress.begin_snapshot(snapshot)
            return self._next_chunk(voter, progress)
        entries, size = log.entries(prev_index + 1, log.last_index, self._config.append_bytes_max), 0
        for entry in entries:
            size += len(entry.data)
        # A committed entry of this term would tell a follower that lost its log that it counts again.
        commit = min(log.commit, self.term_start_index - 1) if progress.recovery_index else log.commit
        progress.on_sent(prev_index + len(entries), size, commit)
        return AppendRequest(self._node_id, voter, self._term, prev_index, prev_term, commit, tuple(entries))

    def _next_chunk(self, voter: int, progress: PeerProgress) -> ChunkToSend:
        snapshot, offset = progress.snapshot, progress.snapshot_offset
        assert snapshot is not None, f"node {voter} is sent a chunk in state {progress.state!r}"
        progress.probe_sent = True
        length = min(self._config.snapshot_chunk_bytes, snapshot.size - offset)
        return ChunkToSend(
            voter,
            self._term,
            snapshot.index,
            snapshot.term,
            snapshot.configuration,
            snapshot.size,
            offset,
            length,
        )

    def readmit_recovered(self) -> None:
        """Count followers that lost their logs towards a quorum again, once they have caught up and that is safe."""
        if self._log.commit < self.term_start_index:
            return  # they learn it from a committed entry of this term, and there is none yet
        for member, progress in self.progress.items():
            if progress.recovery_index and progress.held_index >= progress.recovery_index:
                is_holder = partial(self._holds, progress.recovery_index)
                if may_count_again(self._membership.configuration, member, is_holder):
                    progress.on_recovered()
                else:
                    self._readmit_if_unanimous()

    def _readmit_if_unanimous(self) -> None:
        """Count all refilled followers again if every voter has an entry from after the last loss. Then no voter knows
        of a newer leader, and this log is the most complete one that is left, as after a unanimous election."""
        index = max(progress.recovery_index for progress in self.progress.values())
        refilled = {member for member, progress in self.progress.items() if progress.held_index >= index}
        if all(self._holds(index, voter) for voter in self._membership.configuration.voters - refilled):
            for member in refilled:
                self.progress[member].on_recovered()

    def _holds(self, index: int, voter: int) -> bool:
        if voter == self._node_id:
            return self._log.durable_index >= index
        progress = self.progress[voter]
        return not progress.recovery_index and progress.match_index >= index

    def on_rejected(self, message: AppendRejected) -> None:
        """Handle a rejected append: resume sending after the last entry at which the follower's log may match."""
        progress = self.progress[message.sender]
        index, _ = self._log.last_possible_match(message.hint_index, message.hint_term)
        # The terms of compacted entries are unknown. A hint that points there is used as is, and leads to a snapshot.
        next_index = min(index, message.hint_index) + 1
        if message.log_lost:
            is_held = self._log.term_at(message.hint_index) == message.hint_term
            last_index = self._log.last_index
            progress.on_refilled(message.prev_index, message.hint_index, is_held, next_index, last_index)
        else:
            progress.on_rejected(message.prev_index, next_index)

    def on_heartbeat_response(self, sender: int, in_memory_index: int) -> None:
        """Handle a heartbeat response: if the follower is behind, send it an append, even an empty one. A follower that
        cannot write acknowledges nothing, but reports `in_memory_index` and gets the entries after that."""
        progress = self.progress[sender]
        progress.on_heartbeat_response()
        if in_memory_index:
            progress.on_uncounted(in_memory_index)
        if progress.match_index < self._log.last_index and progress.state == ProgressState.REPLICATE:
            progress.sent_commit = -1


def _next_beat(now_ms: int, config: RaftConfig) -> int:
    """Return the next multiple of the heartbeat interval, so that all groups of a node share one message per peer."""
    interval_ms = config.heartbeat_interval_ms
    return now_ms - now_ms % interval_ms + interval_ms
