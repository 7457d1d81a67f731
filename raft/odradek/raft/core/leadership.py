"""What a leader does from its election to the end of its term: proposals, replication, reads, transfer, membership.

Decides what enters the log, when a membership change continues, when the leadership may be transferred, and when a
leader has removed itself. When a term of leadership begins and ends is decided in `raft`.

* A leader begins with an entry of its own term.
* There is one membership change at a time, and none before that first entry is committed.
* While the leadership is transferred, no proposals are accepted, so that the successor can have everything.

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
    """Lives as long as this node leads in `term`."""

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
        # Proposals that wait for commitment or for this node's disk, as (last index, bytes): memory holds them.
        self._unsettled: deque[tuple[int, int]] = deque()
        self._unsettled_bytes = 0
        self.replication = RaftReplicator(node_id, term, membership, config, log, now_ms)
        self.reads = ReadRounds(node_id, config.reads_waiting_max)
        # The successor while the leadership is being handed over.
        self.transfer_to = NO_NODE
        self._transfer_deadline_ms = 0
        self._transfer_asked = False
        # Voters that did not take the leadership in time.
        self._passed_over: set[int] = set()
        if membership.needs_record:
            # From now on the log says who takes part, whatever the next start is told.
            self._append_configuration(membership.configuration, now_ms)
        else:
            log.append([Entry(term, NOOP, b"")])

    # -- queries

    @property
    def is_settled(self) -> bool:
        """An entry of this term is committed, and with it everything before."""
        return self._log.commit >= self.replication.term_start_index

    @property
    def is_over(self) -> bool:
        """This node is no voter any more, and that is committed: it has no say in what comes next."""
        membership = self._membership
        return self._node_id not in membership.configuration.voters and self._log.commit >= membership.index

    @property
    def next_deadline(self) -> int | None:
        deadline = self.replication.next_deadline
        if self.transfer_to == NO_NODE:
            return deadline
        transfer_ms = self._transfer_deadline_ms
        return transfer_ms if deadline is None else min(deadline, transfer_ms)

    # -- what enters the log

    def propose(self, proposals: Sequence[bytes]) -> bool:
        """Append proposals, unless too many bytes wait for commitment or for this node's disk, or the leadership is
        being handed over."""
        size = sum(map(len, proposals)) + WAITING_ENTRY_BYTES * len(proposals)
        if self.transfer_to != NO_NODE or (
            self._unsettled_bytes and self._unsettled_bytes + size > self._config.uncommitted_bytes_max
        ):
            return False
        self._log.append([Entry(self._term, NORMAL, data) for data in proposals])
        self._unsettled.append((self._log.last_index, size))
        self._unsettled_bytes += size
        return True

    def change_membership(self, voters: Iterable[int], learners: Iterable[int], now_ms: int) -> bool:
        """Begin a change; False while another one, or a transfer, is under way. Raises ValueError for a target
        that cannot be."""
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
        entry = Entry(self._term, CONFIGURATION, encode_configuration(configuration))
        self._log.append([entry])
        self._membership.replace_from(self._log.last_index, [entry])
        self.replication.on_configuration(now_ms)

    # -- commitment

    def maybe_commit(self, now_ms: int) -> None:
        """Commit what a quorum holds, and end a change of membership whose joint configuration is committed."""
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
        if membership.configuration.is_joint and index >= membership.index:
            self._append_configuration(left(membership.configuration), now_ms)

    # -- transfer

    def begin_transfer(self, to: int, now_ms: int) -> bool:
        """Hand over to `to`; False when it is no voter of what comes next, or a transfer is under way."""
        if self.transfer_to != NO_NODE:
            return self.transfer_to == to
        if to not in self._membership.configuration.incoming or to not in self.replication.progress:
            return False
        self.transfer_to = to
        self._transfer_deadline_ms = now_ms + self._config.election_timeout_ms
        self._transfer_asked = False
        return True

    def maybe_transfer_leadership(self, now_ms: int) -> None:
        """This node's disk takes no entries: hand over to the voter that holds most. Not before a quorum has committed
        something without this node: only then it is sure that others can write, and elect a leader. A voter that did
        not take over, perhaps because its disk is full as well, is asked again after all others."""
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
        """The word that makes a successor campaign: the chosen one, once it holds everything, or, when this node
        has removed itself, the voter that holds most."""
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
        """Heartbeats that are due."""
        if self.transfer_to != NO_NODE and now_ms >= self._transfer_deadline_ms:
            self._passed_over.add(self.transfer_to)
            self.transfer_to = NO_NODE
        replication = self.replication
        if replication.progress and now_ms >= replication.heartbeat_deadline_ms:
            # The word to the successor may have been lost.
            self._transfer_asked = False
            yield from replication.heartbeats(now_ms, self.reads.number)

    # -- answers

    def on_answer(self, message: FollowerResponse, now_ms: int) -> None:
        """Take an answer of this term. That of a node which gets nothing any more is late, and means nothing."""
        progress = self.replication.progress.get(message.sender)
        if progress is None:
            return
        news = False
        if isinstance(message, AppendAccepted):
            if message.index >= progress.recovery_index:
                if progress.recovery_index:
                    # Accepted after the loss: the word of it was a late one, and this node counts already.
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
        self.replication.readmit_recovered()
        if news:
            self.maybe_commit(now_ms)

    def on_read_request(self, message: ReadIndexRequest) -> bool:
        """Take a read of another node; False when too many wait."""
        return self.reads.gather(message.sender, message.read_id)

    def serve_reads(self, own_read_id: int | None, pending: PendingReads) -> Iterator[Message]:
        """Ask for a new round of reads, this node's own included, and answer those that are confirmed."""
        if own_read_id is not None and not self.reads.gather(self._node_id, own_read_id):
            pending.finish(own_read_id, None)
        if self.is_settled and self.reads.begin(self._log.commit):
            yield from self.replication.read_heartbeats(self.reads.number)
        for reader, read_id, index in self.reads.take_confirmed(self._membership.configuration):
            if reader == self._node_id:
                pending.finish(read_id, index)
            else:
                yield ReadIndexAccepted(self._node_id, reader, self._term, read_id, index)
