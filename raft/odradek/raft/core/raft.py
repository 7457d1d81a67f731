"""One member of a Raft group as a pure state machine: its role, its term, and the dispatch of every input.

The caller supplies time and randomness, and does the I/O that each `Ready` (a batch of output) lists. Invariants: the
term never decreases; a term has one vote and at most one leader; no vote or acknowledgement is sent before the state
that it reports is synced. Source: Ongaro's thesis, and etcd/raft for `Ready`.
"""

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

from odradek.raft.core.config import RaftConfig
from odradek.raft.core.election import (
    ElectionState,
    accepts_log,
    may_found,
    may_vote,
    pre_vote_requests,
    vote_requests,
)
from odradek.raft.core.following import FollowerResponse, FollowerState
from odradek.raft.core.leadership import LeaderState
from odradek.raft.core.log_view import LogView
from odradek.raft.core.membership import MembershipHistory
from odradek.raft.core.messages import (
    AppendAccepted,
    AppendRejected,
    AppendRequest,
    FromLeader,
    Heartbeat,
    HeartbeatResponse,
    Message,
    PreVoteRequest,
    PreVoteResponse,
    ReadIndexAccepted,
    ReadIndexRejected,
    ReadIndexRequest,
    SnapshotChunk,
    SnapshotProgress,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
    same_response,
)
from odradek.raft.core.progress import ProgressState
from odradek.raft.core.quorum import Configuration, VoteResult
from odradek.raft.core.read_index import PendingReads, ReadResult
from odradek.raft.core.ready import ChunkToSend, Ready
from odradek.raft.core.replication import RaftReplicator
from odradek.raft.core.types import NO_NODE, HardState, Random, Role, SnapshotMeta


class Raft:
    """Runs the Raft algorithm for one group on this node.

    After each input, the caller does the I/O that `ready()` returns, and calls `on_timer` at
    `next_deadline`. The initial `voters` apply only if the log and snapshot name none, and need not include this node.
    """

    def __init__(
        self,
        node_id: int,
        voters: Iterable[int],
        config: RaftConfig,
        random: Random,
        log: LogView,
        hard_state: HardState,
        snapshot: SnapshotMeta | None,
        now_ms: int,
    ) -> None:
        self.node_id = node_id
        base = snapshot.configuration if snapshot is not None else Configuration(frozenset(voters))
        self._membership = MembershipHistory(base, snapshot is not None)
        self._membership.replace_from(log.base_index + 1, log.all_entries())
        self.config = config
        self.log = log
        self.role = Role.FOLLOWER
        self.leader_id = NO_NODE
        self.term = max(hard_state.term, log.last_term)
        self._vote = hard_state.vote if self.term == hard_state.term else NO_NODE
        incomplete = hard_state.incomplete or log.last_index == 0
        self._following = FollowerState(
            config, log, self._membership, snapshot, hard_state.damaged, incomplete
        )
        # Why the minimum: the commit index is noted beside entries, and the last of those writes may be torn.
        self.log.commit_to(min(hard_state.commit, log.last_index))
        self._election = ElectionState(config, random, now_ms)
        self._leadership: LeaderState | None = None
        self._reads = PendingReads(random)
        self._number = 0
        self._durable = self._handed_out = hard_state._replace(commit=0, incomplete=incomplete)
        # On a leader: the voters with emptied disks whose votes it needed. Entries that only they had are lost.
        self.emptied_voters: frozenset[int] = frozenset()
        self._hard_state_writes: deque[tuple[int, HardState]] = deque()
        self._now: list[Message] = []
        self._after: list[Message] = []
        if self.is_only_voter:
            self._campaign(now_ms)

    # -- queries

    @property
    def hard_state(self) -> HardState:
        following = self._following
        return HardState(self.term, self._vote, self.log.commit, following.damaged, following.incomplete)

    @property
    def term_start_index(self) -> int | None:
        """On a leader, the index of its term's first entry. Once that is applied, so are all earlier commits."""
        return self._leadership.replication.term_start_index if self._leadership is not None else None

    @property
    def snapshot(self) -> SnapshotMeta | None:
        return self._following.snapshot

    @property
    def replication(self) -> RaftReplicator | None:
        """On a leader, the progress of its followers."""
        return self._leadership.replication if self._leadership is not None else None

    @property
    def configuration(self) -> Configuration:
        """The voters and learners by the newest configuration in the log, committed or not."""
        return self._membership.configuration

    @property
    def is_membership_committed(self) -> bool:
        """Whether the newest configuration is committed."""
        return self.log.commit >= self._membership.index

    def configuration_at(self, index: int) -> Configuration:
        return self._membership.at(index)

    @property
    def transfer_to(self) -> int:
        """On a leader, the target of the leadership transfer in progress, or NO_NODE."""
        return self._leadership.transfer_to if self._leadership is not None else NO_NODE

    @property
    def next_deadline(self) -> int | None:
        """When `on_timer` wants to be called (ms, same clock as `now_ms`)."""
        deadline = self._leadership.next_deadline if self._leadership is not None else self._election_deadline
        read_ms = self._reads.next_deadline if self._reads.deadlines else None
        if deadline is None or read_ms is None:
            return read_ms if deadline is None else deadline
        return min(deadline, read_ms)

    @property
    def _election_deadline(self) -> int | None:
        # A single voter that waits for the sync of its own vote gains nothing by campaigning again.
        is_waiting = self.role == Role.CANDIDATE and self.is_only_voter
        return self._election.deadline_ms if self._may_campaign and not is_waiting else None

    @property
    def is_only_voter(self) -> bool:
        return self.configuration.voters == {self.node_id}

    @property
    def _may_campaign(self) -> bool:
        is_able = self.log.last_index > 0 or may_found(self.config, self.node_id, self.configuration)
        # Without a writable disk a candidate cannot store its own vote. A single voter has to wait for the disk.
        has_disk = self._following.is_writable or self.is_only_voter
        is_voter = self._membership.may_lead(self.node_id, self.log.commit)
        return is_able and has_disk and is_voter and not self._following.damaged

    # -- inputs

    def propose(self, proposals: Sequence[bytes], now_ms: int) -> int | None:
        """Append proposals to the log, and return the last index. None if this node does not lead or refuses them."""
        self._check_quorum(now_ms)
        if self._leadership is None or not proposals or not self._leadership.propose(proposals):
            return None
        return self.log.last_index

    def change_membership(self, voters: Iterable[int], learners: Iterable[int], now_ms: int) -> bool:
        """Begin to change the voters and learners, by joint consensus. Return False if this node is not the leader, or
        another change or a leadership transfer is under way. Raises ValueError for an invalid set of members."""
        self._check_quorum(now_ms)
        return self._leadership is not None and self._leadership.change_membership(voters, learners, now_ms)

    def transfer_leadership(self, to: int, now_ms: int) -> bool:
        """Begin a leadership transfer, or return False. Proposals are refused for up to an election timeout."""
        self._check_quorum(now_ms)
        return self._leadership is not None and self._leadership.begin_transfer(to, now_ms)

    def read(self, now_ms: int) -> int:
        """Begin a linearizable read, and return the id under which a later `ready()` reports its result. All reads
        between two calls of `ready()` share an id."""
        self._check_quorum(now_ms)
        return self._reads.open(now_ms + self._election.patience_ms)

    def on_timer(self, now_ms: int) -> None:
        """Run the election, heartbeats and timeouts that are due at `now_ms`. An early call does nothing."""
        self._reads.on_timer(now_ms)
        if self._leadership is not None:
            self._check_quorum(now_ms)
            if self._leadership is not None:
                self._now.extend(self._leadership.on_timer(now_ms))
        elif (deadline := self._election_deadline) is not None and now_ms >= deadline:
            self._campaign(now_ms)

    def on_writable(self, is_writable: bool, now_ms: int) -> None:
        """Note whether this node's disk accepts writes. While it does not, this node leads only if no other can."""
        self._following.on_writable(is_writable)
        self._election.reset_deadline(now_ms)

    def on_leader_lost(self, now_ms: int) -> None:
        """Start an election soon, because the leader seems gone. Voters still in contact with it refuse their votes."""
        if self._leadership is None and self.leader_id != NO_NODE:
            self._reads.fail_all()
            self._election.on_leader_lost(self.leader_id, now_ms)

    def on_voter_found(self, now_ms: int) -> None:
        """Campaign soon if no leader is known, because another voter has become reachable."""
        if self._leadership is None and self.leader_id == NO_NODE and self.role != Role.CANDIDATE:
            self._election.on_voter_found(now_ms)

    def on_durable(self, number: int, now_ms: int) -> None:
        """Note that the caller has synced the writes of all output batches (`Ready`) up to `number`."""
        self.log.on_durable(number)
        while self._hard_state_writes and self._hard_state_writes[0][0] <= number:
            self._durable = self._hard_state_writes.popleft()[1]
        if self.role == Role.CANDIDATE and self._durable[:2] == (self.term, self.node_id):
            # A candidate's own vote counts like any other: only once it is durable.
            self._election.record(self.node_id, True, self._following.incomplete)
            self._count_votes(now_ms)
        if self._leadership is not None:
            self._leadership.maybe_commit(now_ms)

    def step(self, message: Message, now_ms: int) -> None:
        """Handle one message of another node. Messages may be late, repeated, lost or reordered."""
        if not self._concerns(message):
            return
        self._check_quorum(now_ms)
        if message.term > self.term:
            if not self._accept_newer_term(message, now_ms):
                return
        elif message.term < self.term and not isinstance(message, PreVoteResponse):
            self._reject_older_term(message)
            return
        if isinstance(message, FromLeader):
            self._follow(message.sender, now_ms)
        _HANDLERS[type(message)](self, message, now_ms)

    def on_snapshot_stored(self, snapshot: SnapshotMeta, keep_from: int) -> None:
        """Compact the log before `keep_from`, because a snapshot of the local state machine is durable. Later entries
        stay for followers that are a little behind, even if the snapshot covers them."""
        self._following.on_snapshot_stored(snapshot, keep_from)

    def on_snapshot_unreadable(self, to: int) -> None:
        """Restart the snapshot transfer to follower `to`, because a newer snapshot replaced the one being sent."""
        if (replication := self.replication) is not None and to in replication.progress:
            replication.progress[to].abort_snapshot()

    # -- shortcuts for heartbeats
    # Each stands for an input and the `ready()` after it, where these would change nothing but times of contact. None
    # brings `next_deadline` nearer. If one returns None or False, the caller gives the input in the usual way.

    def idle_heartbeats(self, now_ms: int) -> list[Heartbeat] | None:
        """Stand in for `on_timer` on a leader that has only heartbeats due, and return them."""
        leadership = self._leadership
        if leadership is None or leadership.transfer_to != NO_NODE or leadership.reads.waiting:
            return None
        replication = leadership.replication
        if now_ms < replication.heartbeat_deadline_ms or self._reads.deadlines:
            return None
        # The quorum is checked early if that saves a wake-up before the next heartbeat.
        is_check_near = replication.quorum_deadline_ms <= now_ms + self.config.heartbeat_interval_ms
        if is_check_near and not replication.has_quorum(now_ms, self._election.patience_ms):
            return None
        return replication.idle_heartbeats(now_ms)

    def answer_idle(self, message: Heartbeat, now_ms: int) -> HeartbeatResponse | None:
        """Stand in for `step` with a heartbeat of the known leader that commits nothing, and return the response."""
        following = self._following
        if (
            message.term != self.term
            or message.sender != self.leader_id
            or message.commit > self.log.commit
            or following.damaged
            or following.incomplete
            or not following.is_writable
            or not self._election.extend_contact(now_ms)
        ):
            return None
        return same_response(self.node_id, message.sender, self.term, message.read_round)

    def take_idle_response(self, message: HeartbeatResponse, now_ms: int) -> bool:
        """Stand in for `step` with the response of a follower that has the whole log, if no read waits for it."""
        leadership, last_index = self._leadership, self.log.last_index
        if leadership is None or message.term != self.term or message.in_memory_index:
            return False
        progress = leadership.replication.progress.get(message.sender)
        if (
            progress is None
            or progress.match_index != last_index
            or progress.state is not ProgressState.REPLICATE
            or now_ms >= leadership.replication.quorum_deadline_ms
            or (message.read_round and leadership.reads.waiting)
            or self._election.is_leader_unproven
            or not self._following.is_writable
        ):
            return False
        progress.on_contact(now_ms, last_index)
        return True

    # -- output

    def ready(self) -> Ready | None:
        """Return what the caller has to write, send and apply now, or None. Nothing is returned twice, and nothing is
        left for the next call but committed entries beyond `apply_bytes_max`."""
        log, following, leadership = self.log, self._following, self._leadership
        chunks = self._lead(leadership) if leadership is not None and leadership.replication.progress else ()
        reads: Sequence[ReadResult] = ()
        if self._reads.has_news or (leadership is not None and leadership.reads.waiting):
            self._forward_reads()
            reads = self._reads.take_results()
        state = self.term, self._vote, 0, following.damaged, following.incomplete
        changed = state != self._handed_out
        must_write, must_apply = changed or log.written_index < log.last_index, log.applied < log.commit
        if not (
            must_write or must_apply or self._now or self._after or chunks or reads or following.installed
        ):
            return None
        self._number += 1
        if changed:
            self._handed_out = HardState(*state)
            self._hard_state_writes.append((self._number, self._handed_out))
        first_index, entries = log.take_unwritten(self._number) if must_write else (0, [])
        prev_term = log.term_at(first_index - 1) if must_write else 0
        assert prev_term is not None, (first_index, log.base_index)
        committed_first, committed = (
            log.take_committed(self.config.apply_bytes_max) if must_apply else (0, [])
        )
        ready = Ready(
            self._number,
            following.installed and following.take_installed(),
            self.hard_state if changed else None,
            log.commit,
            first_index,
            prev_term,
            entries,
            self._now,
            self._after,
            chunks,
            committed_first,
            committed,
            reads,
        )
        self._now, self._after = [], []
        return ready

    def _lead(self, leadership: LeaderState) -> list[ChunkToSend]:
        """Queue a leader's appends and its handover, and return the snapshot chunks that it has to send."""
        chunks = []
        for item in leadership.replication.appends(self._following.snapshot):
            if isinstance(item, ChunkToSend):
                chunks.append(item)
            else:
                self._now.append(item)
        if leadership.transfer_to != NO_NODE or self.node_id not in self._membership.configuration.voters:
            self._now.extend(leadership.handover())
            if leadership.is_over:
                # The last messages of the removed leader still leave with this `Ready`.
                self._become_follower(self.term, None)
        return chunks

    def _forward_reads(self) -> None:
        """Ask the leader for the read index of new reads. On the leader, answer those that a quorum has confirmed."""
        read_id = self._reads.take_open()
        if self._leadership is not None:
            self._now.extend(self._leadership.serve_reads(read_id, self._reads))
        elif read_id is not None and self.leader_id != NO_NODE:
            self._now.append(ReadIndexRequest(self.node_id, self.leader_id, self.term, read_id))
        elif read_id is not None:
            self._reads.finish(read_id, None)

    # -- terms and roles

    def _concerns(self, message: Message) -> bool:
        """Whether to handle a message. Requests are accepted from any node, which may know a newer configuration.
        Responses are accepted only from members, so that a removed node with a higher term deposes no leader."""
        sender = message.sender
        if message.to != self.node_id or sender == self.node_id:
            return False
        is_request = isinstance(message, _REQUESTS)
        return is_request or sender in self._membership.configuration.members or sender == self.leader_id

    def _accept_newer_term(self, message: Message, now_ms: int) -> bool:
        """Adopt the newer term of `message`, except for pre-votes. Return False if the message is to be ignored."""
        if isinstance(message, PreVoteRequest) or (isinstance(message, PreVoteResponse) and message.granted):
            return True
        is_transfer = isinstance(message, VoteRequest) and message.is_transfer
        if isinstance(message, VoteRequest) and not is_transfer and self._has_lease(now_ms):
            return False
        self._election.on_new_term(now_ms, is_transfer=is_transfer)
        self._become_follower(message.term, now_ms)
        return True

    def _reject_older_term(self, message: Message) -> None:
        """Answer a request of an older term with the current term. A stale leader is answered too, so that it steps
        down: voters ignore a node whose term ran ahead while they have a leader, so it could never rejoin otherwise."""
        header = self.node_id, message.sender, self.term
        if isinstance(message, FromLeader):
            self._now.append(HeartbeatResponse(*header))
        elif isinstance(message, PreVoteRequest):
            self._now.append(PreVoteResponse(*header, False))
        elif isinstance(message, VoteRequest):
            self._now.append(VoteResponse(*header, False))
        elif isinstance(message, ReadIndexRequest):
            self._now.append(ReadIndexRejected(*header, message.read_id))

    def _has_lease(self, now_ms: int) -> bool:
        return self.role == Role.LEADER or (self.leader_id != NO_NODE and self._election.has_lease(now_ms))

    def _become_follower(self, term: int, now_ms: int | None) -> None:
        assert term >= self.term, f"the term would go back from {self.term} to {term}"
        if term > self.term:
            self.term, self._vote = term, NO_NODE
        if self._leadership is not None:
            self._leadership = None
            if now_ms is not None:  # a node that was removed has no deadline to set
                self._election.reset_deadline(now_ms)
        self.role = Role.FOLLOWER
        self.leader_id = NO_NODE
        self._following.drop_incoming()
        self._reads.fail_all()

    def _follow(self, leader_id: int, now_ms: int) -> None:
        assert self.role != Role.LEADER, f"two leaders in term {self.term}: {self.node_id} and {leader_id}"
        if self.role != Role.FOLLOWER:
            self._become_follower(self.term, now_ms)
        assert self.leader_id in (NO_NODE, leader_id), (self.term, self.leader_id, leader_id)
        self.leader_id = leader_id
        if not self._election.extend_contact(now_ms):
            self._election.on_leader_contact(leader_id, now_ms)

    def _campaign(self, now_ms: int) -> None:
        """Start a pre-vote. The term is raised only if that shows that an election can be won."""
        if not self._may_campaign:
            return
        if self.is_only_voter:
            self._become_candidate(now_ms, is_transfer=False)
            return
        self._become_follower(self.term, now_ms)
        self._election.begin(now_ms, is_pre_vote=True)
        self.role = Role.PRE_CANDIDATE
        self._election.record(self.node_id, True, self._following.incomplete)
        self._now.extend(pre_vote_requests(self.node_id, self.configuration, self.term + 1, self.log))

    def _become_candidate(self, now_ms: int, *, is_transfer: bool) -> None:
        assert not self._following.damaged, f"node {self.node_id} campaigns after a loss: {self.hard_state}"
        self._become_follower(self.term, now_ms)
        self.role = Role.CANDIDATE
        self.term += 1
        self._vote = self.node_id
        self._election.on_new_term(now_ms, is_transfer=is_transfer)
        self._election.begin(now_ms)
        self._after.extend(vote_requests(self.node_id, self.configuration, self.term, self.log, is_transfer))

    def _count_votes(self, now_ms: int) -> None:
        result = self._election.result(self.configuration)
        if result == VoteResult.LOST:
            self.role = Role.FOLLOWER
        elif result == VoteResult.WON and self.role == Role.PRE_CANDIDATE:
            self._become_candidate(now_ms, is_transfer=False)
        elif result == VoteResult.WON:
            self._become_leader(now_ms)

    def _become_leader(self, now_ms: int) -> None:
        assert self._vote == self.node_id and self.leader_id == NO_NODE, (
            f"node {self.node_id} wins term {self.term}, with a vote for {self._vote} and the leader {self.leader_id}"
        )
        self.role = Role.LEADER
        self.leader_id = self.node_id
        lacking = self._election.needed_incomplete(self.configuration)
        self.emptied_voters = lacking if self.log.last_index else frozenset()
        self._following.incomplete = False
        self._leadership = LeaderState(
            self.node_id, self.term, self.config, self.log, self._membership, now_ms
        )

    def _check_quorum(self, now_ms: int) -> None:
        """Step down if no quorum was heard for as long as followers wait for a silent leader."""
        if self._leadership is None:
            return
        replication = self._leadership.replication
        if not replication.progress or now_ms < replication.quorum_deadline_ms:
            return
        if not replication.has_quorum(now_ms, self._election.patience_ms):
            self._become_follower(self.term, now_ms)

    # -- one method per message

    def _on_pre_vote_request(self, message: PreVoteRequest, now_ms: int) -> None:
        granted = (
            message.term > self.term
            and self._following.can_vote
            and not self._has_lease(now_ms)
            and accepts_log(self.config, self.log, message)
        )
        if granted and self.role == Role.PRE_CANDIDATE and message.sender < self.node_id:
            self._election.give_way(now_ms)
        term = message.term if granted else self.term
        self._now.append(
            PreVoteResponse(self.node_id, message.sender, term, granted, self._following.incomplete)
        )

    def _on_pre_vote_response(self, message: PreVoteResponse, now_ms: int) -> None:
        if self.role == Role.PRE_CANDIDATE and (not message.granted or message.term == self.term + 1):
            self._election.record(message.sender, message.granted, message.incomplete)
            self._count_votes(now_ms)

    def _on_vote_request(self, message: VoteRequest, now_ms: int) -> None:
        is_free = may_vote(self.hard_state, self.leader_id, message.sender)
        granted = is_free and accepts_log(self.config, self.log, message)
        if granted:
            assert self._vote in (NO_NODE, message.sender), (
                f"two votes in term {self.term}: for {self._vote} and for {message.sender}"
            )
            self._vote = message.sender
            self._election.reset_deadline(now_ms)
        incomplete = self._following.incomplete
        self._after.append(VoteResponse(self.node_id, message.sender, self.term, granted, incomplete))

    def _on_vote_response(self, message: VoteResponse, now_ms: int) -> None:
        if self.role == Role.CANDIDATE:
            self._election.record(message.sender, message.granted, message.incomplete)
            self._count_votes(now_ms)

    def _on_leader_message(self, message: AppendRequest | Heartbeat | SnapshotChunk, now_ms: int) -> None:
        was_damaged = self._following.damaged
        answer = self._following.answer(message)
        if isinstance(answer, AppendAccepted):
            self._after.append(answer)
        elif answer is not None:
            self._now.append(answer)
        has_elected = self._vote == message.sender
        if self._following.incomplete and self._following.has_caught_up(message, has_elected):
            self._following.incomplete = False
        if was_damaged and not self._following.damaged:
            # The node may have forgotten a vote in this term. Recording one for the leader prevents a second.
            self._vote = self.leader_id

    def _on_answer(self, message: FollowerResponse, now_ms: int) -> None:
        if self._leadership is not None:
            self._leadership.on_answer(message, now_ms)
            if self._election.is_leader_unproven:
                self._election.on_heard(self._leadership.replication.quorum_contact_ms(now_ms))
            if not self._following.is_writable:
                self._leadership.maybe_transfer_leadership(now_ms)

    def _on_timeout_now(self, message: TimeoutNow, now_ms: int) -> None:
        if self._may_campaign:
            self._become_candidate(now_ms, is_transfer=True)

    def _on_read_index_request(self, message: ReadIndexRequest, now_ms: int) -> None:
        if self._leadership is None or not self._leadership.on_read_request(message):
            self._now.append(ReadIndexRejected(self.node_id, message.sender, self.term, message.read_id))

    def _on_read_index(self, message: ReadIndexAccepted | ReadIndexRejected, now_ms: int) -> None:
        index = message.index if isinstance(message, ReadIndexAccepted) else None
        self._reads.finish(message.read_id, index)


_REQUESTS: Final = PreVoteRequest | VoteRequest | FromLeader
_HANDLERS: dict[type, Callable[[Raft, Any, int], None]] = {
    PreVoteRequest: Raft._on_pre_vote_request,
    PreVoteResponse: Raft._on_pre_vote_response,
    VoteRequest: Raft._on_vote_request,
    VoteResponse: Raft._on_vote_response,
    AppendRequest: Raft._on_leader_message,
    AppendAccepted: Raft._on_answer,
    AppendRejected: Raft._on_answer,
    Heartbeat: Raft._on_leader_message,
    HeartbeatResponse: Raft._on_answer,
    SnapshotChunk: Raft._on_leader_message,
    SnapshotProgress: Raft._on_answer,
    TimeoutNow: Raft._on_timeout_now,
    ReadIndexRequest: Raft._on_read_index_request,
    ReadIndexAccepted: Raft._on_read_index,
    ReadIndexRejected: Raft._on_read_index,
}
