"""What a follower does with the leader's words."""

from random import Random

import pytest
from tests.unit.raft.core.core_kit import after, leader, node, now, role, take

from odradek.raft.core.config import RaftConfig
from odradek.raft.core.following import FollowerState, answer_append
from odradek.raft.core.log_view import LogView
from odradek.raft.core.membership import MembershipHistory, encode_configuration
from odradek.raft.core.messages import (
    AppendAccepted,
    AppendRejected,
    AppendRequest,
    Heartbeat,
    HeartbeatResponse,
    PreVoteRequest,
    PreVoteResponse,
    SnapshotChunk,
    TimeoutNow,
    VoteResponse,
)
from odradek.raft.core.quorum import Configuration
from odradek.raft.core.raft import Raft
from odradek.raft.core.types import (
    CONFIGURATION,
    NORMAL,
    WAITING_ENTRY_BYTES,
    Entry,
    HardState,
    Role,
    SnapshotMeta,
)

CONFIG = RaftConfig()
MEMBERSHIP = MembershipHistory(Configuration(frozenset({1, 2})), True)


def entries(*terms):
    return [Entry(term, NORMAL, b"0123456789") for term in terms]


def request(prev_index, prev_term, commit, *terms):
    return AppendRequest(1, 2, 3, prev_index, prev_term, commit, tuple(entries(*terms)))


def test_the_commit_index_follows_only_what_the_request_proved():
    log = LogView(0, 0, entries(1, 1, 1))
    assert answer_append(log, MEMBERSHIP, request(1, 1, 3), log_lost=False) == AppendAccepted(2, 1, 3, 1)
    assert log.commit == 1
    assert answer_append(log, MEMBERSHIP, request(1, 1, 3, 3), log_lost=False) == AppendAccepted(2, 1, 3, 2)
    assert (log.commit, log.last_index) == (2, 2)


def following(log, damaged=False):
    return FollowerState(CONFIG, log, MEMBERSHIP, None, damaged, False)


def test_what_an_append_brings_is_in_force_and_what_it_replaces_is_not():
    log, membership = LogView(0, 0, []), MembershipHistory(Configuration(frozenset({1, 2})), True)
    three, four = (Configuration(frozenset(range(1, count + 1))) for count in (3, 4))
    change = Entry(1, CONFIGURATION, encode_configuration(three))
    answer_append(log, membership, AppendRequest(1, 2, 1, 0, 0, 0, (*entries(1), change)), log_lost=False)
    assert (membership.configuration, membership.index) == (three, 2)
    # The same again, late: it says nothing about what follows.
    other = Entry(1, CONFIGURATION, encode_configuration(four))
    answer_append(log, membership, AppendRequest(1, 2, 1, 2, 1, 0, (other,)), log_lost=False)
    answer_append(log, membership, AppendRequest(1, 2, 1, 0, 0, 0, (*entries(1), change)), log_lost=False)
    assert membership.configuration == four
    # Another leader's entries in their place.
    answer_append(log, membership, request(1, 1, 0, 3), log_lost=False)
    assert (membership.configuration, membership.index) == (Configuration(frozenset({1, 2})), 0)


def test_a_damaged_log_accepts_and_confirms_nothing_until_the_leader_says_that_it_counts():
    """It may have forgotten that it voted for a newer leader, and what it acknowledged to that one."""
    log = LogView(0, 0, entries(1))
    subject = following(log, damaged=True)
    # Not even the commit index of a heartbeat is taken: it speaks of what this node held before.
    assert subject.answer(Heartbeat(1, 2, 3, 1, 9)) == AppendRejected(2, 1, 3, 1, 1, 1, True)
    assert log.commit == 0
    assert subject.answer(request(1, 1, 1, 3)) == AppendRejected(2, 1, 3, 1, 2, 3, True)
    assert subject.damaged and log.commit == 1
    assert subject.answer(request(0, 0, 0)) == AppendRejected(2, 1, 3, 0, 1, 1, True)
    assert subject.answer(request(2, 3, 2)) == AppendAccepted(2, 1, 3, 2)
    assert not subject.damaged
    assert subject.answer(Heartbeat(1, 2, 3, 2, 9)) == HeartbeatResponse(2, 1, 3, 9)


def test_a_damaged_log_is_not_whole_with_a_snapshot_alone():
    log = LogView(0, 0, [])
    subject = FollowerState(CONFIG, log, MembershipHistory(MEMBERSHIP.configuration, False), None, True, True)
    chunk = SnapshotChunk(1, 2, 3, 9, 3, MEMBERSHIP.configuration, 3, 0, b"abc")
    assert subject.answer(chunk) == AppendRejected(2, 1, 3, 9, 9, 3, True) and subject.damaged
    assert subject.answer(chunk) == AppendRejected(2, 1, 3, 9, 9, 3, True)
    subject.answer(request(9, 3, 8))
    assert subject.damaged
    assert subject.answer(request(9, 3, 9)) == AppendAccepted(2, 1, 3, 9) and not subject.damaged


def test_a_snapshot_brings_its_configuration():
    log, membership = LogView(0, 0, entries(1)), MembershipHistory(Configuration(frozenset({1, 2})), False)
    subject = FollowerState(CONFIG, log, membership, None, False, True)
    joint = Configuration(frozenset({1, 2}), frozenset({1, 3}), frozenset({3}))
    answer = subject.answer(SnapshotChunk(1, 2, 3, 9, 2, joint, 3, 0, b"abc"))
    assert answer == AppendAccepted(2, 1, 3, 9) and membership.configuration == joint
    assert subject.snapshot == SnapshotMeta(9, 2, 3, joint)
    installed = subject.take_installed()
    assert installed is not None and installed.configuration == joint and subject.take_installed() is None


def test_a_stored_snapshot_lets_go_of_the_log_before_it_but_not_of_its_configuration():
    three = Configuration(frozenset({1, 2, 3}))
    log, membership = LogView(0, 0, []), MembershipHistory(Configuration(frozenset({1, 2})), False)
    subject = FollowerState(CONFIG, log, membership, None, False, True)
    change = Entry(3, CONFIGURATION, encode_configuration(three))
    subject.answer(AppendRequest(1, 2, 3, 0, 0, 3, (*entries(3), change, *entries(3))))
    log.take_committed(1 << 20)
    subject.on_snapshot_stored(SnapshotMeta(3, 3, 5, three), keep_from=3)
    assert (log.base_index, membership.configuration, membership.at(2)) == (2, three, three)
    subject.on_snapshot_stored(SnapshotMeta(2, 3, 5, three), keep_from=3)
    assert subject.snapshot == SnapshotMeta(3, 3, 5, three)


def test_a_member_that_committed_something_else_stops_instead_of_agreeing():
    """A minority went on alone, and now it leads one of the former majority."""
    log = LogView(0, 0, entries(1, 1, 2, 2))
    log.commit_to(4)
    assert answer_append(log, MEMBERSHIP, request(1, 1, 4, 1, 2), log_lost=False) == AppendAccepted(
        2, 1, 3, 4
    )
    for prev_index, prev_term, terms in ((2, 1, (3,)), (3, 3, ()), (1, 1, (1, 2, 3))):
        with pytest.raises(AssertionError, match="continued without this node"):
            answer_append(log, MEMBERSHIP, request(prev_index, prev_term, 4, *terms), log_lost=False)


def test_a_node_whose_disk_takes_nothing_neither_campaigns_nor_promises_a_vote():
    raft = node([1])
    raft.on_writable(False, 0)
    assert raft.next_deadline is None
    raft.on_timer(99_999)
    raft.step(TimeoutNow(2, 1, 1), 99_999)
    raft.step(PreVoteRequest(2, 1, 2, 9, 9), 99_999)
    assert role(raft) == Role.FOLLOWER and now(take(raft)) == [PreVoteResponse(1, 2, 1, False)]
    raft.on_writable(True, 100_000)
    assert raft.next_deadline is not None and raft.next_deadline >= 101_000
    raft.on_timer(102_000)
    assert role(raft) == Role.PRE_CANDIDATE


def test_a_lone_voter_waits_for_its_disk_and_leads():
    raft = Raft(1, [1], CONFIG, Random(1), LogView(0, 0, []), HardState(), None, 0)
    raft.on_writable(False, 0)
    take(raft)
    assert role(raft) == Role.LEADER


def test_a_follower_whose_disk_takes_nothing_goes_on_as_far_as_memory_is_allowed():
    config = RaftConfig(proposal_bytes_max=10, uncommitted_bytes_max=2 * (WAITING_ENTRY_BYTES + 10) + 5)
    raft = Raft(1, [1, 2, 3], config, Random(1), LogView(0, 0, []), HardState(), None, 0)
    raft.on_writable(False, 0)
    ten = (Entry(1, NORMAL, bytes(10)),)
    for index in range(6):
        raft.step(AppendRequest(2, 1, 1, index, min(index, 1), index, ten), 0)
    assert (raft.log.last_index, raft.log.commit) == (3, 2)
    raft.step(Heartbeat(2, 1, 1, 3), 0)
    assert raft.log.commit == 3
    raft.on_writable(True, 0)
    raft.step(AppendRequest(2, 1, 1, 3, 1, 3, ten), 0)
    assert raft.log.last_index == 4


def test_a_leader_whose_disk_takes_nothing_asks_another_to_lead():
    raft = leader()
    raft.step(AppendAccepted(2, 1, 2, 1), 5000)
    take(raft, 5000)
    raft.on_writable(False, 5000)
    raft.propose([b"x"], 5000)
    take(raft, 5000, durable=False)
    raft.step(AppendAccepted(2, 1, 2, 2), 5000)
    raft.step(AppendAccepted(3, 1, 2, 2), 5000)
    assert raft.transfer_to == 2
    assert TimeoutNow(1, 2, 2) in now(take(raft, 5000, durable=False))


def test_a_candidate_whose_disk_fills_up_before_it_wins_asks_another_to_lead():
    raft = node([1])
    raft.on_timer(5000)
    raft.step(PreVoteResponse(2, 1, 2, True), 5000)
    take(raft, 5000)
    raft.on_writable(False, 5000)
    raft.step(VoteResponse(2, 1, 2, True), 5000)
    assert role(raft) == Role.LEADER
    take(raft, 5000, durable=False)
    for voter in (2, 3):
        raft.step(AppendAccepted(voter, 1, 2, 2), 5000)
    assert raft.transfer_to == 2


def test_a_follower_whose_disk_takes_nothing_keeps_no_answers():
    """It hears its leader for hours, and the leader asks again when there is room."""
    raft = node([1], term=1)
    raft.on_writable(False, 0)
    raft.step(AppendRequest(2, 1, 5, 1, 1, 1, ()), 0)
    assert after(take(raft, durable=False)) == []
    raft.on_writable(True, 0)
    raft.step(AppendRequest(2, 1, 5, 1, 1, 1, ()), 0)
    assert after(take(raft, durable=False)) == [AppendAccepted(1, 2, 5, 1)]


def test_a_follower_in_a_term_that_its_disk_does_not_take_hears_its_leader_and_accepts_nothing():
    raft = node([1], term=1)
    raft.on_writable(False, 0)
    raft.step(Heartbeat(2, 1, 5, 1, read_round=7), 0)
    assert now(take(raft, durable=False)) == [HeartbeatResponse(1, 2, 5, 7, in_memory_index=1)]
    raft.step(AppendRequest(2, 1, 5, 8, 5, 1, ()), 0)
    raft.step(AppendRequest(2, 1, 5, 1, 1, 2, (Entry(5, NORMAL, b"x"),)), 0)
    ready = take(raft, durable=False)[0]
    assert ready.messages_now == [AppendRejected(1, 2, 5, 8, 1, 1, False)]
    assert ready.messages_after_durable == [] and raft.log.commit == 2
