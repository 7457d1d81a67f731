"""A check that cannot fail proves nothing: cores with a planted fault, each caught within a stated number of
seeds."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

import pytest
from tests.property.raft_world import World

from odradek.raft.core import (
    election,
    following,
    leadership,
    quorum,
    raft,
    read_index,
    replication,
    snapshot_transfer,
)
from odradek.raft.core.log_view import LogView
from odradek.raft.core.membership import MembershipHistory, left
from odradek.raft.core.messages import (
    AppendAccepted,
    AppendRejected,
    AppendRequest,
    SnapshotChunk,
    VoteRequest,
)
from odradek.raft.core.ready import Ready
from odradek.raft.core.types import CONFIGURATION, NO_NODE, Entry, HardState
from odradek.raft.store import wal, wal_format, wal_recovery
from odradek.raft.store.wal_format import CONTINUED, Frame, Part

# The rarest fault takes a minute to find on a quiet machine.
pytestmark = pytest.mark.timeout(600)

Plant = Callable[[pytest.MonkeyPatch], None]


def even_quorum(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(quorum, "quorum_size", lambda voters: (voters + 1) // 2)


def commit_by_count_of_an_older_term(patch: pytest.MonkeyPatch) -> None:
    def committable(self: replication.RaftReplicator) -> int:
        own, progress = self._log.durable_index, self.progress
        index = self._membership.configuration.quorum_value(
            lambda v: progress[v].match_index if v in progress else own
        )
        return max(index, self._log.commit)

    patch.setattr(replication.RaftReplicator, "committable_index", committable)


def vote_not_persisted(patch: pytest.MonkeyPatch) -> None:
    original = wal_format.hard_state_part

    def forgetful(group_id: int, state: HardState, last_index: int) -> Part:
        return original(group_id, state._replace(vote=NO_NODE), last_index)

    patch.setattr(wal, "hard_state_part", forgetful)


def acknowledged_before_durable(patch: pytest.MonkeyPatch) -> None:
    original = raft.Raft.ready

    def hasty(self: raft.Raft) -> Ready | None:
        ready = original(self)
        if ready is None:
            return None
        now = [*ready.messages_now, *ready.messages_after_durable]
        return ready._replace(messages_now=now, messages_after_durable=())

    patch.setattr(raft.Raft, "ready", hasty)


def leader_counts_itself_before_durable(patch: pytest.MonkeyPatch) -> None:
    original = LogView.take_unwritten

    def optimistic(self: LogView, number: int) -> tuple[int, list[Entry]]:
        taken = original(self, number)
        self.durable_index = self.last_index
        return taken

    patch.setattr(LogView, "take_unwritten", optimistic)


def stale_append_truncates(patch: pytest.MonkeyPatch) -> None:
    def merge(self: LogView, prev_index: int, entries: tuple[Entry, ...]) -> int:
        self._truncate(prev_index + 1)
        self.append(entries)
        return prev_index + 1

    patch.setattr(LogView, "merge", merge)


def previous_entry_not_compared(patch: pytest.MonkeyPatch) -> None:
    def trusting(
        log: LogView, membership: MembershipHistory, message: AppendRequest, lost: bool
    ) -> AppendAccepted | AppendRejected:
        index = min(message.prev_index, log.last_index)
        changed = replace(message, prev_index=index, prev_term=log.term_at(index) or 0)
        return original(log, membership, changed, lost)

    original = following.answer_append
    patch.setattr(following, "answer_append", trusting)


def vote_for_a_shorter_log(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(election, "is_up_to_date", lambda log, last_index, last_term: True)


def chunks_of_different_snapshots_mixed(patch: pytest.MonkeyPatch) -> None:
    original = snapshot_transfer.IncomingSnapshot.add

    def add(self: snapshot_transfer.IncomingSnapshot, chunk: SnapshotChunk) -> bool:
        if self._key is not None:
            self._key = (
                chunk.sender,
                chunk.term,
                chunk.index,
                chunk.index_term,
                chunk.configuration,
                chunk.total,
            )
        return original(self, chunk)

    patch.setattr(snapshot_transfer.IncomingSnapshot, "add", add)


def second_vote_in_a_term(patch: pytest.MonkeyPatch) -> None:
    original = raft.Raft._on_vote_request

    def forgetful(self: raft.Raft, message: VoteRequest, now_ms: int) -> None:
        vote, self._vote = (
            self._vote,
            NO_NODE,
        )  # or the core's own assertion would find it before the checks do
        original(self, message, now_ms)
        if self._vote == NO_NODE:
            self._vote = vote

    patch.setitem(raft._HANDLERS, VoteRequest, forgetful)


def damaged_node_heals_at_the_first_append(patch: pytest.MonkeyPatch) -> None:
    original = following.FollowerState._answer_append

    def hasty(self: following.FollowerState, message: AppendRequest) -> following.FollowerResponse | None:
        answer = original(self, message)
        self.incomplete = False
        return answer

    patch.setattr(following.FollowerState, "_answer_append", hasty)
    patch.setattr(following, "is_refilled", lambda log, told_commit, term: True)


def lost_file_is_taken_for_one_that_never_was(patch: pytest.MonkeyPatch) -> None:
    original = wal_format.decode_frame

    def blind(data: bytes, position: int) -> Frame | None:
        frame = original(data, position)
        is_note = frame is not None and frame.kind == CONTINUED
        return frame._replace(durable=0) if frame is not None and is_note else frame

    patch.setattr(wal_recovery, "decode_frame", blind)


def only_the_new_voters_count_while_joint(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(
        quorum.Configuration,
        "quorum_value",
        lambda self, value_of: quorum.quorum_value(map(value_of, self.incoming)),
    )
    patch.setattr(
        quorum.Configuration,
        "vote_result",
        lambda self, votes, incomplete=(): quorum.vote_result(self.incoming, votes, incomplete),
    )


def learners_count(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(
        quorum.Configuration,
        "quorum_value",
        lambda self, value_of: quorum.quorum_value(map(value_of, self.incoming | self.learners)),
    )


def removed_leader_counts_itself(patch: pytest.MonkeyPatch) -> None:
    def committable(self: replication.RaftReplicator) -> int:
        own, progress = self._log.durable_index, self.progress
        voters = self._membership.configuration.incoming | {self._node_id}
        index = quorum.quorum_value(progress[v].match_index if v in progress else own for v in voters)
        is_own = self._log.term_at(index) == self._term
        return index if index > self._log.commit and is_own else self._log.commit

    patch.setattr(replication.RaftReplicator, "committable_index", committable)


def voters_change_in_one_step(patch: pytest.MonkeyPatch) -> None:
    def at_once(
        current: quorum.Configuration, voters: Iterable[int], learners: Iterable[int]
    ) -> quorum.Configuration:
        return quorum.Configuration(frozenset(voters), frozenset(), frozenset(learners))

    patch.setattr(leadership, "changed", at_once)


def second_change_before_the_first_is_committed(patch: pytest.MonkeyPatch) -> None:
    original = leadership.LeaderState.change_membership

    def eager(
        self: leadership.LeaderState, voters: Iterable[int], learners: Iterable[int], now_ms: int
    ) -> bool:
        if self._membership.configuration.is_joint:
            self._membership.index = 0
            self._append_configuration(left(self._membership.configuration), now_ms)
        index, self._membership.index = self._membership.index, 0
        begun = original(self, voters, learners, now_ms)
        self._membership.index = max(index, self._membership.index)
        return begun

    patch.setattr(leadership.LeaderState, "change_membership", eager)


def truncated_configuration_stays_in_force(patch: pytest.MonkeyPatch) -> None:
    original = MembershipHistory.replace_from

    def clinging(self: MembershipHistory, first_index: int, entries: Sequence[Entry]) -> None:
        kept = [change for change in self._changes if change[0] >= first_index]
        original(self, first_index, entries)
        if not any(entry.kind == CONFIGURATION for entry in entries):
            self._changes += kept
            self._settle()

    patch.setattr(MembershipHistory, "replace_from", clinging)


def snapshot_without_its_configuration(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(MembershipHistory, "reset", lambda self, configuration: None)


def read_without_asking(patch: pytest.MonkeyPatch) -> None:
    original = read_index.ReadRounds.begin

    def trusting(self: read_index.ReadRounds, commit: int) -> bool:
        begun = original(self, commit)
        self._acknowledged = dict.fromkeys(range(9), self.number)
        return begun

    patch.setattr(read_index.ReadRounds, "begin", trusting)


def read_before_the_first_entry_of_the_term(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(leadership.LeaderState, "is_settled", property(lambda self: True))


def incomplete_logs_count(patch: pytest.MonkeyPatch) -> None:
    original = quorum.vote_result
    patch.setattr(quorum, "vote_result", lambda voters, votes, incomplete=(): original(voters, votes))


#: The seeds to try first, which saves time. For most faults those are 4 and 3.
PROMISING_SEEDS = {vote_for_a_shorter_log: (13,)}


def survives(plant: Plant, seeds: int, faults: Sequence[str] | None) -> bool:
    first = PROMISING_SEEDS.get(plant, (4, 3))
    for seed in (*first, *(one for one in range(seeds) if one not in first)):
        try:
            World(seed, faults).play()
        except AssertionError:
            return False
    return True


@pytest.mark.parametrize(
    ("plant", "seeds"),
    [
        pytest.param(even_quorum, 10, marks=pytest.mark.long),
        pytest.param(commit_by_count_of_an_older_term, 40, marks=pytest.mark.ci),
        pytest.param(vote_not_persisted, 10, marks=pytest.mark.ci),
        pytest.param(acknowledged_before_durable, 10, marks=pytest.mark.ci),
        pytest.param(leader_counts_itself_before_durable, 20, marks=pytest.mark.ci),
        pytest.param(previous_entry_not_compared, 40, marks=pytest.mark.ci),
        pytest.param(vote_for_a_shorter_log, 40, marks=pytest.mark.ci),
    ],
)
def test_a_planted_fault_is_found(plant: Plant, seeds: int, monkeypatch: pytest.MonkeyPatch) -> None:
    plant(monkeypatch)
    assert not survives(plant, seeds, None), f"{plant.__name__} survived {seeds} seeds"


MOVING = ("change", "cut", "crash", "transfer")
CUTTING = ("cut", "hint")
ROTTING = ("rot", "cut", "crash", "hint")
DAMAGING = ("damage", "cut", "crash", "hint")
REPLACING = ("new disk", "cut", "crash", "hint")


@pytest.mark.parametrize(
    ("plant", "seeds", "faults"),
    [
        (only_the_new_voters_count_while_joint, 40, MOVING),
        (learners_count, 20, MOVING),
        (removed_leader_counts_itself, 20, MOVING),
        (voters_change_in_one_step, 10, MOVING),
        (second_change_before_the_first_is_committed, 40, MOVING),
        (truncated_configuration_stays_in_force, 40, ("change", "cut", "crash")),
        (snapshot_without_its_configuration, 40, ("change", "cut", "crash")),
        (damaged_node_heals_at_the_first_append, 120, ROTTING),
        (lost_file_is_taken_for_one_that_never_was, 40, DAMAGING),
        (stale_append_truncates, 40, ("crash", "cut")),
        (second_vote_in_a_term, 40, ("crash", "hint", "transfer")),
        (chunks_of_different_snapshots_mixed, 40, ("new disk", "change", "crash", "cut")),
        (incomplete_logs_count, 20, REPLACING),
        (read_without_asking, 40, CUTTING),
        (read_before_the_first_entry_of_the_term, 40, CUTTING),
    ],
)
@pytest.mark.long
def test_a_fault_in_what_is_rare_is_found_where_it_is_not(
    plant: Plant, seeds: int, faults: Sequence[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    plant(monkeypatch)
    assert not survives(plant, seeds, faults), f"{plant.__name__} survived {seeds} seeds of {faults}"
