"""The work of a Raft leader during its term: proposals, commits, reads, membership changes and leadership transfer.

* A leader begins with an entry of its own term. `raft` decides when the term begins and ends.
* There is one membership change at a time, and none before that first entry is committed.
* During a leadership transfer no proposals are accepted, so that the successor can catch up.

Source: Raft thesis 3.4, 3.10, 4.2.2, 4.3, 6.4.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Sequence

from odradek.raft.core.config import RaftConfig
from odradek.raft.core.following import FollowerResponse
from odradek.raft.core.log_view import LogView
from odradek.raft.core.membership import MembershipHistory, changed, encode_configuration, left
from odradek.raft.core.messages import (
    AppendAccepted,
    AppendRejected,
    Heartbeat,
    HeartbeatResponse,
    Message,
    ReadIndexAccepted,
    ReadIndexRequest,
    TimeoutNow,
)
from odradek.raft.core.quorum import Configuration
from odradek.raft.core.read_index import PendingReads, ReadRounds
from odradek.raft.core.replication import RaftReplicator
from odradek.raft.core.types import CONFIGURATION, NO_NODE, NOOP, NORMAL, WAITING_ENTRY_BYTES, Entry


class LeaderState:
    """The state of a Raft leader, which exists as long as this node leads in `term`."""

    __slots__ = (
        "_config",
        "_log",
        "_membership",
        "_node_id",
        "_passed_over",
        "_term",
        "_transfer_asked",
        "_transfer_deadline_ms",
        "_unsettled",
        "_unsettled_bytes",
        "reads",
        "replication",
        "transfer_to",
    )

    def __init__(
        self,
        node_id: int,
        term: int,
        config: RaftConfig,
        log: LogView,
        membership: MembershipHistory,
        now_ms: int,
    ) -> None:
        self._node_id = node_id
        self._term = term
        self._config = config
        self._log = log
        self._membership = membership
        # (last index, bytes) of the proposals that stay in memory until they are committed and on this node's disk.
        self._unsettled: deque[tuple[int, int]] = deque()
        self._unsettled_bytes = 0
        self.replication = RaftReplicator(node_id, term, membership, config, log, now_ms)
        self.reads = ReadRounds(node_id, config.reads_waiting_max)
        # The successor during a leadership transfer.
        self.transfer_to = NO_NODE
        self._transfer_deadline_ms = 0
        self._transfer_asked = False
        # Voters that did not take over the leadership in time.
        self._passed_over: set[int] = set()
        if membership.needs_record:
            # From now on the log has the members, whatever voters the next start is given.
            self._append_configuration(membership.configuration, now_ms)
        else:
            log.append([Entry(term, NOOP, b"")])

    # -- queries

    @property
    def is_settled(self) -> bool:
        """Whether an entry of this term is committed, and with it all earlier entries."""
        return self._log.commit >= self.replication.term_start_index

    @property
    def is_over(self) -> bool:
        """Whether this leader's removal from the voters is committed, so that it has to step down."""
        membership = self._membership
        return self._node_id not in membership.configuration.voters and self._log.commit >= membership.index

    @property
    def next_deadline(self) -> int | None:
        """The time of the next heartbeat or quorum check, which need followers, or of a transfer's end."""
        replication = self.replication
        deadline = (
            min(replication.heartbeat_deadline_ms, replication.quorum_deadline_ms)
            if replication.progress
            else None
        )
        if self.transfer_to == NO_NODE:
            return deadline
        transfer_ms = self._transfer_deadline_ms
        return transfer_ms if deadline is None else min(deadline, transfer_ms)

    # -- what enters the log

    def propose(self, proposals: Sequence[bytes]) -> bool:
        """Append proposals. Return False during a leadership transfer, or if too many bytes are not durable yet."""
        size = sum(map(len, proposals)) + WAITING_ENTRY_BYTES * len(proposals)
        if self.transfer_to != NO_NODE or (
            self._unsettled_bytes and self._unsettled_bytes + size > self._config.uncommitted_bytes_max
        ):
            return False
        for data in proposals:
            self._log.append([Entry(self._term, NORMAL, data)])
        self._unsettled.append((self._log.last_index, size))
        self._unsettled_bytes += size
        return True

    def change_membership(self, voters: Iterable[int], learners: Iterable[int], now_ms: int) -> bool:
        """Begin to change the voters and learners. Return False if a change or a leadership transfer is under way."""
        membership = self._membership
        configuration = membership.configuration
        if (
            configuration.is_joint
            or self._log.commit < membership.index
            or not self.is_settled
            or self.transfer_to != NO_NODE
        ):
            return False
        target = changed(configuration, voters, learners)
        if target != configuration:
            self._append_configuration(target, now_ms)
        return True

    def _append_configuration(self, configuration: Configuration, now_ms: int) -> None:
        assert self._membership.index <= self._log.commit, (
            f"a change of members while that at {self._membership.index} is beyond the commit {self._log.commit}"
        )
        entry = Entry(self._term, CONFIGURATION, encode_configuration(configuration))
        self._log.append([entry])
        self._membership.replace_from(self._log.last_index, [entry])
        self.replication.on_configuration(now_ms)

    # -- commitment

    def maybe_commit(self, now_ms: int) -> None:
        """Commit what a quorum has, and leave a joint configuration once it is committed."""
        log = self._log
        self.replication.readmit_recovered()
        index = self.replication.committable_index()
        is_news = log.commit_to(index)
        settled = min(log.commit, log.durable_index)
        while self._unsettled and self._unsettled[0][0] <= settled:
            self._unsettled_bytes -= self._unsettled.popleft()[1]
        if not is_news:
            return
        membership = self._membership
        if membership.configuration.outgoing and index >= membership.index:
            self._append_configuration(left(membership.configuration), now_ms)

    # -- transfer

    def begin_transfer(self, to: int, now_ms: int) -> bool:
        """Begin to transfer the leadership. Return False if `to` is not a voter, or another transfer is under way."""
        if self.transfer_to != NO_NODE:
            return self.transfer_to == to
        if to not in self._membership.configuration.incoming or to not in self.replication.progress:
            return False
        self.transfer_to = to
        self._transfer_deadline_ms = now_ms + self._config.election_timeout_ms
        self._transfer_asked = False
        return True

    def maybe_transfer_leadership(self, now_ms: int) -> None:
        """Transfer the leadership to the most up-to-date voter, because this node's disk accepts no writes.

        This waits until a quorum has committed an entry without this node, which proves that others can write and elect
        a leader. A voter that did not take over, perhaps with a full disk too, is asked again after all others.
        """
        log, progress = self._log, self.replication.progress
        if log.commit > log.durable_index:
            successors = sorted(
                (self._membership.configuration.incoming & progress.keys()) - self._passed_over
            )
            if successors:
                self.begin_transfer(max(successors, key=lambda voter: progress[voter].match_index), now_ms)
            else:
                self._passed_over.clear()

    def handover(self) -> Iterator[TimeoutNow]:
        """Yield the TimeoutNow message that makes a successor start an election. It goes to the target of a leadership
        transfer once that has caught up, or to the most up-to-date voter if this leader has removed itself."""
        progress, to = self.replication.progress, self.transfer_to
        if self.is_over:
            successors = sorted(self._membership.configuration.incoming)
            successor = max(successors, key=lambda voter: progress[voter].match_index)
            yield TimeoutNow(self._node_id, successor, self._term)
        elif to in progress and not self._transfer_asked and progress[to].match_index >= self._log.last_index:
            self._transfer_asked = True
            yield TimeoutNow(self._node_id, to, self._term)

    # -- time

    def on_timer(self, now_ms: int) -> Iterator[Heartbeat]:
        """Yield the heartbeats that are due, and give up a leadership transfer that has timed out."""
        if self.transfer_to != NO_NODE and now_ms >= self._transfer_deadline_ms:
            self._passed_over.add(self.transfer_to)
            self.transfer_to = NO_NODE
        replication = self.replication
        if replication.progress and now_ms >= replication.heartbeat_deadline_ms:
            # The TimeoutNow for the successor may have been lost.
            self._transfer_asked = False
            yield from replication.heartbeats(now_ms, self.reads.number)

    # -- answers

    def on_answer(self, message: FollowerResponse, now_ms: int) -> None:
        """Handle a follower's response of this term. A late response of a removed member is ignored."""
        progress = self.replication.progress.get(message.sender)
        if progress is None:
            return
        news = False
        if isinstance(message, AppendAccepted):
            if message.index >= progress.recovery_index:
                if progress.recovery_index:
                    # The follower accepted an entry from after the loss: its report was stale, and it counts already.
                    progress.on_recovered()
                news = progress.on_accepted(message.index)
            else:
                progress.on_uncounted(message.index)
        elif isinstance(message, AppendRejected):
            if message.log_lost and not progress.recovery_index:
                self._log.append([Entry(self._term, NOOP, b"")])
                progress.on_log_lost(message.prev_index, self._log.last_index)
            self.replication.on_rejected(message)
        elif isinstance(message, HeartbeatResponse):
            self.reads.on_acknowledged(message.sender, message.read_round)
            self.replication.on_heartbeat_response(message.sender, message.in_memory_index)
        else:
            progress.on_snapshot_progress(message.index, message.next_offset)
        progress.on_contact(now_ms, self._log.last_index)
        if news and progress.match_index > self._log.commit:
            self.maybe_commit(now_ms)
        else:
            self.replication.readmit_recovered()

    def on_read_request(self, message: ReadIndexRequest) -> bool:
        """Queue a read of another node. Return False if too many reads wait."""
        return self.reads.gather(message.sender, message.read_id)

    def serve_reads(self, own_read_id: int | None, pending: PendingReads) -> Iterator[Message]:
        """Start a heartbeat round for the queued reads, this node's included, and answer the confirmed reads."""
        if own_read_id is not None and not self.reads.gather(self._node_id, own_read_id):
            pending.finish(own_read_id, None)
        if self.is_settled and self.reads.begin(self._log.commit):
            yield from self.replication.read_heartbeats(self.reads.number)
        for reader, read_id, index in self.reads.take_confirmed(self._membership.configuration):
            if reader == self._node_id:
                pending.finish(read_id, index)
            else:
                yield ReadIndexAccepted(self._node_id, reader, self._term, read_id, index)
