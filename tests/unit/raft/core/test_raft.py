"""One core against hand-written messages: the traps that Raft implementations are known to fall into."""

from random import Random

import pytest
from tests.unit.raft.core.core_kit import CONFIG, after, entries, leader, node, now, role, take

from odradek.raft.core.config import RaftConfig
from odradek.raft.core.log_view import LogView
from odradek.raft.core.messages import (
    AppendAccepted,
    AppendRejected,
    AppendRequest,
    Heartbeat,
    HeartbeatResponse,
    PreVoteRequest,
    PreVoteResponse,
    ReadIndexRejected,
    ReadIndexRequest,
    SnapshotChunk,
    SnapshotProgress,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
)
from odradek.raft.core.quorum import Configuration
from odradek.raft.core.raft import Raft
from odradek.raft.core.types import (
    CONFIGURATION,
    NO_NODE,
    WAITING_ENTRY_BYTES,
    HardState,
    Role,
    SnapshotMeta,
)

THREE = Configuration(frozenset({1, 2, 3}))


def test_term_and_vote_are_persisted_together_and_before_the_answer():
    raft = node([1], term=1)
    raft.step(VoteRequest(2, 1, 5, 1, 1), 0)
    ready = raft.ready()
    assert ready is not None and ready.hard_state == HardState(5, 2, 0)
    assert ready.messages_now == [] and ready.messages_after_durable == [VoteResponse(1, 2, 5, True)]


def test_one_vote_per_term_also_after_a_restart():
    raft = node([1], term=5, vote=2)
    raft.step(VoteRequest(3, 1, 5, 9, 9), 0)
    raft.step(VoteRequest(2, 1, 5, 9, 9), 0)
    assert after(take(raft)) == [VoteResponse(1, 3, 5, False), VoteResponse(1, 2, 5, True)]


def test_no_vote_for_a_shorter_or_older_log():
    for last_index, last_term, granted in [(2, 2, False), (9, 1, False), (3, 2, True), (1, 3, True)]:
        raft = node([1, 2, 2], term=2)
        raft.step(VoteRequest(2, 1, 3, last_index, last_term), 0)
        assert after(take(raft)) == [VoteResponse(1, 2, 3, granted)]


def test_own_vote_counts_only_when_durable():
    raft = node(voters=2)
    raft.on_timer(5000)
    raft.step(PreVoteResponse(2, 1, 2, True), 5000)
    readies = take(raft, durable=False)
    raft.step(VoteResponse(2, 1, 2, True), 5000)
    assert role(raft) == Role.CANDIDATE
    raft.on_durable(readies[-1].number, 5000)
    assert role(raft) == Role.LEADER


def test_votes_of_another_term_and_repeated_votes_do_not_count():
    raft = node([1], voters=5)
    raft.on_timer(5000)
    for voter in (2, 3):
        raft.step(PreVoteResponse(voter, 1, 2, True), 5000)
    take(raft, 5000)
    raft.step(VoteResponse(2, 1, 1, True), 5000)
    raft.step(VoteResponse(3, 1, 2, True), 5000)
    raft.step(VoteResponse(3, 1, 2, True), 5000)
    assert role(raft) == Role.CANDIDATE
    raft.step(VoteResponse(9, 1, 2, True), 5000)
    assert role(raft) == Role.CANDIDATE
    raft.step(VoteResponse(4, 1, 2, True), 5000)
    assert role(raft) == Role.LEADER


def test_pre_vote_changes_nothing_at_the_voter():
    raft = node([1], term=4)
    deadline = raft.next_deadline
    raft.step(PreVoteRequest(2, 1, 5, 1, 1), 700)
    readies = take(raft)
    assert now(readies) == [PreVoteResponse(1, 2, 5, True)]
    assert all(ready.hard_state is None for ready in readies)
    assert (raft.term, raft.next_deadline) == (4, deadline)


def test_a_node_that_hears_the_leader_votes_for_nobody_else():
    """A removed or isolated server that comes back with a high term does not disturb the group."""
    raft = node([1], term=2)
    raft.step(Heartbeat(3, 1, 2, 0), 0)
    take(raft)
    raft.step(PreVoteRequest(2, 1, 9, 9, 9), 900)
    raft.step(VoteRequest(2, 1, 9, 9, 9), 900)
    readies = take(raft)
    assert now(readies) == [PreVoteResponse(1, 2, 2, False)] and after(readies) == []
    assert raft.term == 2
    raft.step(PreVoteRequest(2, 1, 9, 9, 9), 1000)
    assert now(take(raft)) == [PreVoteResponse(1, 2, 9, True)]


def test_a_refused_candidate_does_not_reset_the_election_deadline():
    raft = node([1, 1], term=1)
    deadline = raft.next_deadline
    raft.step(VoteRequest(2, 1, 7, 0, 0), 900)
    assert raft.term == 7 and raft.next_deadline == deadline
    raft.step(VoteRequest(3, 1, 7, 2, 1), 900)
    assert raft.next_deadline != deadline


def test_an_old_leader_does_not_reset_the_election_deadline():
    raft = node(term=5)
    deadline = raft.next_deadline
    raft.step(Heartbeat(2, 1, 4, 0), 900)
    assert raft.next_deadline == deadline
    assert now(take(raft)) == [HeartbeatResponse(1, 2, 5)]


def test_entries_are_acknowledged_only_when_durable():
    raft = node(term=2)
    raft.step(AppendRequest(2, 1, 2, 0, 0, 0, tuple(entries(1, 2))), 0)
    ready = raft.ready()
    assert ready is not None and (ready.first_index, ready.prev_term, len(ready.entries)) == (1, 0, 2)
    assert ready.messages_now == [] and ready.messages_after_durable == [AppendAccepted(1, 2, 2, 2)]


def test_a_gap_and_a_conflict_are_rejected_with_a_hint():
    raft = node([1, 1, 3, 3], term=5)
    raft.step(AppendRequest(2, 1, 5, 9, 4, 0, ()), 0)
    raft.step(AppendRequest(2, 1, 5, 4, 2, 0, ()), 0)
    hints = [(m.hint_index, m.hint_term) for m in now(take(raft)) if isinstance(m, AppendRejected)]
    assert hints == [(4, 3), (2, 1)]


def test_a_leader_skips_a_whole_term_at_a_rejection():
    raft = leader([1, 1, 1, 2, 2], term=3)
    raft.step(AppendRejected(2, 1, 3, 5, 4, 1, False), 5000)
    appends = [m for m in now(take(raft)) if isinstance(m, AppendRequest) and m.to == 2]
    assert [(m.prev_index, m.prev_term, len(m.entries)) for m in appends] == [(3, 1, 3)]


def test_answers_of_an_older_term_are_ignored():
    raft = leader()
    raft.step(AppendAccepted(2, 1, 1, 9), 5000)
    raft.step(AppendRejected(2, 1, 1, 0, 0, 0, True), 5000)
    assert raft.replication is not None and raft.replication.progress[2].match_index == 0
    assert raft.log.commit == 0


def test_a_deposed_leader_ignores_answers_to_its_office():
    raft = leader()
    raft.step(Heartbeat(2, 1, 3, 0), 5000)
    raft.step(AppendAccepted(2, 1, 3, 1), 5000)
    assert role(raft) == Role.FOLLOWER and raft.log.commit == 0
    assert raft.propose([b"a"], 5000) is None


def test_a_leader_that_slept_steps_down_before_it_takes_anything():
    raft = leader()
    assert raft.propose([b"a"], 5999) is not None
    assert raft.propose([b"b"], 6000) is None
    assert role(raft) == Role.FOLLOWER
    raft = leader()
    raft.step(AppendAccepted(2, 1, 2, 1), 9000)
    assert role(raft) == Role.FOLLOWER and raft.log.commit == 0


def test_the_uncommitted_tail_is_bounded():
    config = RaftConfig(proposal_bytes_max=10, uncommitted_bytes_max=25 + 2 * WAITING_ENTRY_BYTES)
    raft = Raft(1, [1], config, Random(1), LogView(0, 0, []), HardState(), None, 0)
    take(raft)
    assert [raft.propose([b"0123456789"], 0) for _ in range(3)] == [2, 3, None]
    take(raft)
    assert raft.propose([b"0123456789"], 0) == 4


def test_one_voter_leads_without_waiting_and_has_no_deadline():
    raft = Raft(1, [1], CONFIG, Random(1), LogView(0, 0, []), HardState(), None, 0)
    first = raft.ready()
    assert first is not None and first.hard_state == HardState(1, 1, incomplete=True)
    assert role(raft) == Role.CANDIDATE
    raft.on_durable(first.number, 0)
    second = raft.ready()
    assert second is not None and [(entry.term, entry.kind) for entry in second.entries] == [
        (1, CONFIGURATION)
    ]
    assert raft.log.commit == 0
    raft.on_durable(second.number, 0)
    assert raft.log.commit == 1 and raft.next_deadline is None


def chunk(sender, offset, data, index=9, term=3):
    return SnapshotChunk(sender, 1, term, index, 2, THREE, 6, offset, data)


def test_a_snapshot_is_put_together_in_order():
    raft = node([1], term=3)
    for message in (chunk(2, 3, b"def"), chunk(2, 0, b"abc"), chunk(2, 0, b"abc")):
        raft.step(message, 0)
    offsets = [m.next_offset for m in now(take(raft)) if isinstance(m, SnapshotProgress)]
    assert offsets == [0, 3, 3]
    raft.step(chunk(2, 3, b"def"), 0)
    ready = raft.ready()
    assert ready is not None and ready.snapshot is not None
    assert (ready.snapshot.index, ready.snapshot.term, ready.snapshot.data) == (9, 2, b"abcdef")
    assert ready.messages_after_durable == [AppendAccepted(1, 2, 3, 9)]
    assert (raft.log.base_index, raft.log.last_index, raft.log.commit) == (9, 9, 9)


def test_a_snapshot_of_what_is_there_only_commits():
    raft = node([1, 1, 2, 2], term=3)
    raft.step(SnapshotChunk(2, 1, 3, 3, 2, THREE, 1, 0, b"s"), 0)
    ready = raft.ready()
    assert ready is not None and ready.snapshot is None
    assert (raft.log.last_index, raft.log.commit) == (4, 3)


def test_an_old_snapshot_is_answered_with_the_commit_index():
    raft = node([1, 1, 1], term=3)
    raft.step(Heartbeat(2, 1, 3, 3), 0)
    raft.step(SnapshotChunk(2, 1, 3, 2, 1, THREE, 100, 0, b"s"), 0)
    assert AppendAccepted(1, 2, 3, 3) in after(take(raft))
    assert raft.log.base_index == 0


def test_a_follower_behind_the_base_gets_the_snapshot():
    raft = leader([1, 1, 1])
    for voter in (2, 3):
        raft.step(AppendAccepted(voter, 1, 2, 4), 5000)
    take(raft)
    raft.on_snapshot_stored(SnapshotMeta(4, 2, 1_000_000, THREE), keep_from=5)
    raft.step(AppendRejected(3, 1, 2, 4, 0, 0, True), 5000)
    chunks = [piece for ready in take(raft) for piece in ready.chunks]
    assert [(piece.to, piece.index, piece.offset, piece.length) for piece in chunks] == [(3, 4, 0, 524_288)]
    raft.step(SnapshotProgress(3, 1, 2, 4, 524_288), 5000)
    chunks = [piece for ready in take(raft) for piece in ready.chunks]
    assert [(piece.offset, piece.length) for piece in chunks] == [(524_288, 475_712)]
    raft.on_snapshot_unreadable(3)
    chunks = [piece for ready in take(raft) for piece in ready.chunks]
    assert chunks == [] or chunks[0].offset == 0


def test_a_damaged_node_neither_votes_nor_campaigns_until_refilled():
    raft = node([], term=2, damaged=True)
    assert raft.next_deadline is None
    raft.on_timer(99_999)
    raft.step(VoteRequest(2, 1, 3, 9, 9), 99_999)
    raft.step(PreVoteRequest(2, 1, 4, 9, 9), 99_999)
    readies = take(raft)
    assert after(readies) == [VoteResponse(1, 2, 3, False, True)]
    assert now(readies) == [PreVoteResponse(1, 2, 3, False, True)]
    raft.step(AppendRequest(2, 1, 3, 4, 1, 2, ()), 0)
    assert now(take(raft)) == [AppendRejected(1, 2, 3, 4, 0, 0, True)]
    raft.step(Heartbeat(2, 1, 3, 4), 0)
    assert now(take(raft)) == [AppendRejected(1, 2, 3, 4, 0, 0, True)]
    raft.step(AppendRequest(2, 1, 3, 0, 0, 2, tuple(entries(1, 1, 3))), 0)
    assert now(take(raft)) == [AppendRejected(1, 2, 3, 0, 3, 3, True)] and raft.hard_state.damaged
    raft.step(AppendRequest(2, 1, 3, 3, 3, 3, ()), 0)
    assert after(take(raft)) == [AppendAccepted(1, 2, 3, 3)]
    assert raft.hard_state == HardState(3, 2, 3, False)


def test_a_disk_that_was_emptied_shows_at_the_first_heartbeat():
    raft = node([], term=3)
    raft.step(Heartbeat(2, 1, 3, 7), 0)
    readies = take(raft)
    assert now(readies) == [AppendRejected(1, 2, 3, 7, 0, 0, True)]
    assert readies[0].hard_state == HardState(3, NO_NODE, 0, True, True)
    raft.step(VoteRequest(3, 1, 4, 9, 9), 5000)
    assert after(take(raft, 5000)) == [VoteResponse(1, 3, 4, False, True)]


def test_messages_for_others_are_ignored():
    raft = node(term=1)
    raft.step(Heartbeat(2, 3, 9, 0), 0)
    raft.step(Heartbeat(1, 1, 9, 0), 0)
    assert raft.term == 1 and take(raft) == []


def test_a_leader_that_is_not_known_here_yet_is_followed_and_no_stranger_ends_an_office():
    """The sender of a request may know a newer configuration; an answer of a removed node means nothing."""
    raft = node(term=1)
    raft.step(Heartbeat(7, 1, 9, 0), 0)
    assert (raft.term, raft.leader_id) == (9, 7)
    raft = leader()
    for stranger in (
        HeartbeatResponse(7, 1, 9),
        AppendAccepted(7, 1, 9, 1),
        ReadIndexRequest(7, 1, 9, 1),
        VoteResponse(7, 1, 9, False),
        PreVoteRequest(7, 1, 9, 9, 9),
        VoteRequest(7, 1, 9, 9, 9),
    ):
        raft.step(stranger, 5000)
    assert (role(raft), raft.term) == (Role.LEADER, 2)


def test_two_leaders_in_one_term_stop_the_node():
    raft = leader()
    with pytest.raises(AssertionError, match="two leaders"):
        raft.step(Heartbeat(2, 1, 2, 0), 5000)


def test_a_torn_commit_index_does_not_point_beyond_the_log():
    raft = Raft(1, [1, 2, 3], CONFIG, Random(1), LogView(0, 0, entries(1, 1)), HardState(1, 2, 9), None, 0)
    assert raft.log.commit == 2


def test_a_voter_that_is_found_brings_the_first_election_near_and_disturbs_no_leader():
    raft = node()
    raft.on_voter_found(0)
    deadline = raft.next_deadline
    assert deadline is not None and deadline < 100
    raft.step(Heartbeat(2, 1, 1, 0), 50)
    raft.on_voter_found(60)
    assert raft.next_deadline is not None and raft.next_deadline >= 1050


def test_a_request_of_an_older_term_gets_the_current_term_and_a_response_gets_nothing():
    raft = node([1], term=5)
    for message, answers in (
        (Heartbeat(2, 1, 3, 0), [HeartbeatResponse(1, 2, 5)]),
        (TimeoutNow(2, 1, 3), [HeartbeatResponse(1, 2, 5)]),
        (PreVoteRequest(2, 1, 3, 0, 0), [PreVoteResponse(1, 2, 5, False)]),
        (VoteRequest(2, 1, 3, 0, 0), [VoteResponse(1, 2, 5, False)]),
        (ReadIndexRequest(2, 1, 3, 7), [ReadIndexRejected(1, 2, 5, 7)]),
        (AppendAccepted(2, 1, 3, 9), []),
    ):
        raft.step(message, 0)
        assert now(take(raft)) == answers
