"""Deadlines, leases and ballots."""

from dataclasses import replace
from random import Random

import pytest
from tests.unit.raft.core.core_kit import entries, leader, node, now, role, take

from odradek.raft.core.config import RaftConfig
from odradek.raft.core.election import ElectionState, may_vote
from odradek.raft.core.log_view import LogView
from odradek.raft.core.messages import (
    AppendRequest,
    Heartbeat,
    PreVoteRequest,
    PreVoteResponse,
    SnapshotChunk,
    VoteRequest,
    VoteResponse,
)
from odradek.raft.core.quorum import Configuration, VoteResult
from odradek.raft.core.raft import Raft
from odradek.raft.core.types import NO_NODE, HardState, Role

CONFIG = RaftConfig(election_timeout_ms=1000)
THREE = Configuration(frozenset({1, 2, 3}))


def election():
    return ElectionState(CONFIG, Random(1), 0)


def test_deadlines_are_drawn_anew_between_one_and_two_timeouts():
    subject = election()
    drawn = set()
    for now_ms in range(0, 100_000, 1000):
        subject.reset_deadline(now_ms)
        drawn.add(subject.deadline_ms - now_ms)
    assert min(drawn) >= 1000 and max(drawn) < 2000 and len(drawn) > 50


def test_the_first_answer_of_a_voter_counts():
    subject = election()
    subject.begin(0)
    subject.record(2, False, False)
    subject.record(2, True, False)
    subject.record(1, True, False)
    assert subject.result(THREE) == VoteResult.PENDING
    subject.record(3, True, False)
    assert subject.result(THREE) == VoteResult.WON
    subject.begin(0)
    assert subject.result(THREE) == VoteResult.PENDING


def test_votes_of_incomplete_logs_count_when_every_voter_grants_its_own():
    subject = election()
    subject.begin(0)
    subject.record(1, True, False)
    subject.record(2, True, True)
    assert subject.result(THREE) == VoteResult.PENDING
    subject.record(3, True, True)
    assert subject.result(THREE) == VoteResult.WON
    assert subject.needed_incomplete(THREE) == {2, 3}
    subject.begin(0)
    subject.record(1, True, False)
    subject.record(2, True, False)
    subject.record(3, True, True)
    assert subject.result(THREE) == VoteResult.WON and subject.needed_incomplete(THREE) == frozenset()


@pytest.mark.parametrize(
    ("vote", "leader", "candidate", "expected"),
    [
        (NO_NODE, NO_NODE, 2, True),
        (2, NO_NODE, 2, True),
        (3, NO_NODE, 2, False),
        (NO_NODE, 3, 2, False),
        (2, 3, 2, True),
        (0, NO_NODE, 2, False),
    ],
)
def test_one_vote_per_term(vote, leader, candidate, expected):
    assert may_vote(HardState(5, vote), leader, candidate) is expected
    assert not may_vote(HardState(5, vote, 0, damaged=True), leader, candidate)


def test_a_hint_that_the_leader_is_gone_ends_the_lease_and_brings_the_deadline_near():
    subject = election()
    subject.on_leader_contact(2, 500)
    subject.on_leader_lost(2, 600)
    assert not subject.has_lease(600) and 600 <= subject.deadline_ms < 650
    # Asked too early, or at the same time as another: soon again, until an election timeout has passed.
    for now_ms in (640, 1599):
        subject.begin(now_ms)
        assert now_ms + 50 <= subject.deadline_ms < now_ms + 100
    subject.begin(1600)
    assert subject.deadline_ms >= 2600


def test_last_words_that_arrive_after_the_hint_do_not_undo_it_and_signs_of_life_do():
    subject = election()
    subject.on_leader_lost(2, 600)
    deadline = subject.deadline_ms
    subject.on_leader_contact(2, 649)
    assert (subject.deadline_ms, subject.has_lease(649)) == (deadline, False)
    subject.on_leader_contact(2, 650)
    assert subject.has_lease(650) and subject.deadline_ms >= 1650
    subject.on_leader_lost(2, 700)
    subject.on_leader_contact(3, 701)
    assert subject.has_lease(701) and subject.deadline_ms >= 1701
    subject.begin(800)
    assert subject.deadline_ms >= 1800


def test_a_voter_that_is_found_brings_the_deadline_near_and_never_puts_it_off():
    subject = election()
    subject.on_voter_found(200)
    assert 200 <= subject.deadline_ms < 300
    near = subject.deadline_ms
    subject.on_voter_found(290)
    assert subject.deadline_ms == near


def test_a_log_that_began_empty_is_complete_with_an_entry_of_the_leader_that_it_elected():
    """What a leader has filled in before that need not be all that was acknowledged by this disk's predecessor."""
    raft = node([], term=3)
    assert raft.hard_state.incomplete
    raft.step(AppendRequest(2, 1, 5, 0, 0, 0, tuple(entries(1, 2))), 0)
    (written,) = (ready for ready in take(raft) if ready.entries)
    assert written.hard_state is not None and written.hard_state.incomplete
    log = LogView(0, 0, entries(1, 2))
    raft = Raft(1, [1, 2, 3], CONFIG, Random(1), log, written.hard_state, None, 0)
    raft.step(PreVoteRequest(2, 1, 6, 2, 2), 5000)
    assert now(take(raft)) == [PreVoteResponse(1, 2, 6, True, True)]
    raft.step(VoteRequest(2, 1, 6, 2, 2, False), 5000)
    raft.step(AppendRequest(2, 1, 6, 2, 2, 0, tuple(entries(6))), 5000)
    assert not raft.hard_state.incomplete


@pytest.mark.parametrize("commit", [AppendRequest(2, 1, 6, 2, 6, 2, ()), Heartbeat(2, 1, 6, 2)])
def test_a_log_that_began_empty_within_a_term_is_complete_with_a_commit_index_of_that_term(commit):
    """A second empty disk shows no loss while the leader refills the first: the log is still partial."""
    raft = node([])
    raft.step(AppendRequest(2, 1, 6, 0, 0, 0, tuple(entries(6, 6))), 0)
    raft.step(Heartbeat(2, 1, 6, 0), 0)
    assert raft.hard_state.incomplete
    raft.step(commit, 0)
    assert not raft.hard_state.incomplete


def test_a_snapshot_does_not_complete_a_log_that_began_empty():
    raft = node([])
    raft.step(SnapshotChunk(2, 1, 6, 9, 6, THREE, 1, 0, b"s"), 0)
    assert raft.log.commit == 9 and raft.hard_state.incomplete
    raft.step(Heartbeat(2, 1, 6, 0), 0)
    assert raft.hard_state.incomplete
    raft.step(Heartbeat(2, 1, 6, 9), 0)
    assert not raft.hard_state.incomplete


def test_without_a_log_only_the_first_voter_asks_and_only_one_that_may_found_takes_part():
    def opened(node_id, may_found):
        config = replace(CONFIG, may_found=may_found)
        return Raft(node_id, [1, 2, 3], config, Random(1), LogView(0, 0, []), HardState(), None, 0)

    assert opened(1, True).next_deadline is not None
    assert opened(2, True).next_deadline is None and opened(1, False).next_deadline is None
    for may_found in (True, False):
        voter = opened(2, may_found)
        voter.step(PreVoteRequest(1, 2, 1, 0, 0), 0)
        voter.step(PreVoteRequest(3, 2, 1, 1, 1), 0)
        answers = [message.granted for message in now(take(voter)) if isinstance(message, PreVoteResponse)]
        assert answers == [may_found, True], "a candidate with a log leads a group that exists"


def test_a_leader_names_the_voters_whose_disks_were_emptied_when_it_needed_them():
    for incomplete, needed in ((True, {2, 3}), (False, frozenset())):
        raft = node([1])
        raft.on_timer(5000)
        for voter in (2, 3):
            raft.step(PreVoteResponse(voter, 1, 2, True, incomplete), 5000)
        take(raft, 5000)
        for voter in (2, 3):
            raft.step(VoteResponse(voter, 1, 2, True, incomplete), 5000)
        assert role(raft) == Role.LEADER and raft.emptied_voters == needed
    assert leader().emptied_voters == frozenset(), "the founder of a group has lost nothing"
