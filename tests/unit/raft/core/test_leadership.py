"""A leader's office without an election around it: membership, transfer, reads."""

from random import Random

import pytest

from odradek.raft.core.config import RaftConfig
from odradek.raft.core.leadership import LeaderState
from odradek.raft.core.log_view import LogView
from odradek.raft.core.membership import MembershipHistory
from odradek.raft.core.messages import (
    AppendAccepted,
    AppendRejected,
    AppendRequest,
    HeartbeatResponse,
    ReadIndexAccepted,
    ReadIndexRequest,
    SnapshotProgress,
    TimeoutNow,
)
from odradek.raft.core.quorum import Configuration
from odradek.raft.core.read_index import PendingReads
from odradek.raft.core.types import NO_NODE

CONFIG = RaftConfig(election_timeout_ms=1000, heartbeat_interval_ms=100)
TERM = 3


class Office:
    """Node 1 leads; its own disk is always in time."""

    def __init__(self, *voters, is_recorded=True):
        self.log = LogView(0, 0, [])
        self.membership = MembershipHistory(Configuration(frozenset(voters)), is_recorded)
        self.leadership = LeaderState(1, TERM, CONFIG, self.log, self.membership, 0)
        self.writes = 0
        self.sync()

    def sync(self):
        self.writes += 1
        self.log.take_unwritten(self.writes)
        self.log.on_durable(self.writes)
        self.leadership.maybe_commit(0)

    def accept(self, *members, index=None, now_ms=0):
        """These members hold everything (or everything up to `index`)."""
        self.sync()
        list(self.leadership.replication.appends(None))
        for member in members:
            self.leadership.on_answer(AppendAccepted(member, 1, TERM, index or self.log.last_index), now_ms)
        self.sync()

    def receivers(self):
        appends = self.leadership.replication.appends(None)
        return sorted({item.to for item in appends if isinstance(item, AppendRequest)})

    @property
    def configuration(self):
        return self.membership.configuration


@pytest.fixture
def subject():
    return Office(1, 2, 3)


def test_a_change_waits_for_an_entry_of_the_own_term_and_for_the_one_before(subject):
    assert not subject.leadership.change_membership([1, 2], [], 0)
    subject.accept(2)
    assert subject.leadership.change_membership([1, 2, 3], [4], 0)
    assert not subject.leadership.change_membership([1, 2, 3], [5], 0)
    subject.accept(2)
    assert subject.leadership.change_membership([1, 2, 3], [5], 0)


def test_a_change_to_what_is_there_writes_nothing(subject):
    subject.accept(2)
    assert subject.leadership.change_membership([3, 2, 1], [], 0) and subject.log.last_index == 1


def test_removed_members_are_told_and_then_forgotten(subject):
    subject.accept(2, 3)
    subject.leadership.change_membership([1, 2], [], 0)
    subject.accept(2, 3)
    subject.accept(2)
    assert subject.log.commit == 3 and sorted(subject.leadership.replication.progress) == [2, 3]
    subject.accept(3)
    list(subject.leadership.replication.appends(None))
    beats = list(subject.leadership.on_timer(100))
    assert [beat.to for beat in beats] == [2]


def test_a_removed_member_that_does_not_answer_is_forgotten_after_an_election_timeout(subject):
    subject.accept(2)
    subject.leadership.change_membership([1, 2], [], 0)
    subject.accept(2)
    subject.accept(2)
    for now_ms in range(100, 1001, 100):
        assert [beat.to for beat in subject.leadership.on_timer(now_ms)] == [2, 3], now_ms
        subject.leadership.on_answer(HeartbeatResponse(2, 1, TERM), now_ms)
    assert [beat.to for beat in subject.leadership.on_timer(1100)] == [2]


def test_who_is_removed_and_comes_back_begins_anew_only_when_it_was_forgotten(subject):
    subject.accept(2, 3)
    subject.leadership.change_membership([1, 2], [], 0)
    subject.accept(2)
    subject.accept(2)
    known = subject.leadership.replication.progress[3]
    assert subject.leadership.change_membership([1, 2], [3], 0)
    subject.accept(2)
    assert subject.leadership.replication.progress[3] is known
    for now_ms in range(100, 3000, 100):
        assert 3 in [beat.to for beat in subject.leadership.on_timer(now_ms)]


def test_a_successor_is_asked_once_it_holds_everything_and_proposals_wait(subject):
    subject.accept(2, 3)
    assert subject.leadership.propose([b"a"])
    assert subject.leadership.begin_transfer(3, 50)
    assert not subject.leadership.propose([b"b"]) and not subject.leadership.change_membership([1], [], 50)
    assert list(subject.leadership.handover()) == []
    subject.accept(3)
    assert list(subject.leadership.handover()) == [TimeoutNow(1, 3, TERM)]
    assert list(subject.leadership.handover()) == []
    # The word may have been lost: it is repeated with the next heartbeat.
    list(subject.leadership.on_timer(100))
    assert list(subject.leadership.handover()) == [TimeoutNow(1, 3, TERM)]
    assert subject.leadership.begin_transfer(3, 60) and not subject.leadership.begin_transfer(2, 60)


def test_a_transfer_is_given_up_after_an_election_timeout(subject):
    subject.accept(2)
    subject.leadership.begin_transfer(3, 50)
    list(subject.leadership.on_timer(1049))
    assert subject.leadership.transfer_to == 3 and subject.leadership.next_deadline == 1000
    list(subject.leadership.on_timer(1050))
    assert subject.leadership.transfer_to == NO_NODE and subject.leadership.propose([b"b"])


@pytest.mark.parametrize("to", [1, 4, 9])
def test_no_transfer_to_oneself_a_learner_or_a_stranger(to, subject):
    subject.accept(2)
    subject.leadership.change_membership([1, 2, 3], [4], 0)
    subject.accept(2)
    assert not subject.leadership.begin_transfer(to, 0)


def serve(subject, own, pending):
    return list(subject.leadership.serve_reads(own, pending))


def test_reads_wait_for_the_first_entry_of_the_term():
    """Before that the leader does not know how much its predecessors had committed."""
    subject, pending = Office(1, 2, 3), PendingReads(Random(1))
    subject.leadership.on_read_request(ReadIndexRequest(3, 1, TERM, 77))
    assert serve(subject, None, pending) == []
    subject.accept(2)
    own = pending.open(500)
    read_heartbeats = serve(subject, pending.take_open(), pending)
    assert [(message.to, message.read_round) for message in read_heartbeats] == [(2, 1), (3, 1)]
    subject.leadership.on_answer(HeartbeatResponse(2, 1, TERM, 1), 0)
    assert serve(subject, None, pending) == [ReadIndexAccepted(1, 3, TERM, 77, 1)]
    assert [(result.read_id, result.index) for result in pending.take_results()] == [(own, 1)]


def test_too_many_reads_are_refused():
    subject, pending = Office(1, 2, 3), PendingReads(Random(1))
    subject.leadership.reads._waiting_max = 1
    assert subject.leadership.on_read_request(ReadIndexRequest(3, 1, TERM, 77))
    assert not subject.leadership.on_read_request(ReadIndexRequest(3, 1, TERM, 78))
    own = pending.open(500)
    serve(subject, pending.take_open(), pending)
    assert [(result.read_id, result.index) for result in pending.take_results()] == [(own, None)]


def test_answers_of_those_who_left_mean_nothing(subject):
    for answer in (
        AppendAccepted(9, 1, TERM, 1),
        AppendRejected(9, 1, TERM, 1, 0, 0, False),
        HeartbeatResponse(9, 1, TERM, 1),
        SnapshotProgress(9, 1, TERM, 1, 1),
    ):
        subject.leadership.on_answer(answer, 0)
    assert subject.log.commit == 0 and 9 not in subject.leadership.replication.progress


def lose(subject, member, held=0):
    """`member` says that it lost its log, and that it holds the leader's entries up to `held` again."""
    held_term = subject.log.term_at(held)
    assert held_term is not None
    subject.leadership.on_answer(AppendRejected(member, 1, TERM, held, held, held_term, True), 0)


@pytest.mark.parametrize(("voters", "enough"), [(2, 0), (3, 1), (4, 1), (5, 2), (6, 2), (7, 3)])
def test_who_lost_its_log_counts_again_once_the_others_rule_out_that_it_promised_anything(voters, enough):
    """It may have voted for a newer leader: any majority with that vote has to meet the others that were asked."""
    subject = Office(*range(1, voters + 1))
    others = list(range(3, voters + 1))
    subject.accept(*others, 2)
    lose(subject, 2)
    # An entry younger than the loss settles it; older ones prove nothing.
    assert subject.log.last_index == 2
    subject.sync()
    lose(subject, 2, held=2)
    for count, other in enumerate(others):
        progress = subject.leadership.replication.progress[2]
        assert bool(progress.recovery_index) == (count < enough), count
        subject.leadership.on_answer(AppendAccepted(other, 1, TERM, 2), 0)
    assert not subject.leadership.replication.progress[2].recovery_index


@pytest.mark.parametrize(("voters", "lost"), [(3, [2, 3]), (5, [2, 3, 4]), (5, [2, 3, 4, 5])])
def test_a_majority_that_lost_its_logs_counts_again_once_every_voter_has_answered(voters, lost):
    """The last voter may be the only one that knows of a newer leader."""
    subject = Office(*range(1, voters + 1))
    subject.accept(*range(2, voters + 1))
    progress = subject.leadership.replication.progress
    for member in lost:
        lose(subject, member)
    subject.sync()
    for member in range(2, voters + 1):
        assert all(progress[one].recovery_index for one in lost), member
        if member in lost:
            lose(subject, member, held=subject.log.last_index)
        else:
            subject.accept(member)
    assert not any(progress[one].recovery_index for one in lost)


def test_who_lost_its_log_neither_counts_nor_hears_of_commitment_until_then(subject):
    subject.accept(2, 3)
    subject.leadership.propose([b"a"])
    lose(subject, 2)
    subject.sync()
    # Late, from before the loss.
    subject.leadership.on_answer(AppendAccepted(2, 1, TERM, 2), 0)
    assert subject.log.commit == 1
    told = [item for item in subject.leadership.replication.appends(None) if isinstance(item, AppendRequest)]
    assert [(item.to, item.commit) for item in told if item.to == 2] == [(2, 0)]
    lose(subject, 2, held=3)
    assert [item.to for item in subject.leadership.replication.appends(None)] == []
    subject.leadership.on_answer(AppendAccepted(3, 1, TERM, 3), 0)
    assert subject.log.commit == 3
    told = [item for item in subject.leadership.replication.appends(None) if isinstance(item, AppendRequest)]
    assert [(item.to, item.commit) for item in told if item.to == 2] == [(2, 3)]
    subject.leadership.propose([b"b"])
    subject.sync()
    subject.leadership.on_answer(AppendAccepted(2, 1, TERM, 4), 0)
    assert subject.log.commit == 4


def test_word_of_a_loss_that_comes_late_does_not_shut_out_who_counts_again(subject):
    subject.accept(2, 3)
    lose(subject, 2)
    subject.sync()
    lose(subject, 2, held=2)
    subject.accept(3, index=2)
    # It was told, and counts; what it had said before, in answer to a heartbeat, arrives only now.
    lose(subject, 2, held=2)
    assert subject.leadership.replication.progress[2].recovery_index == 3
    subject.sync()
    subject.leadership.on_answer(AppendAccepted(2, 1, TERM, 2), 0)
    assert subject.log.commit == 2
    # It goes on from there, though it counts only from the entry that is younger than the word.
    appends = [
        item for item in subject.leadership.replication.appends(None) if isinstance(item, AppendRequest)
    ]
    assert [(item.prev_index, len(item.entries)) for item in appends if item.to == 2] == [(2, 1)]
    subject.leadership.on_answer(AppendAccepted(2, 1, TERM, 3), 0)
    assert subject.log.commit == 3 and not subject.leadership.replication.progress[2].recovery_index


def test_a_leader_whose_disk_takes_nothing_hands_over_once_the_others_go_on_without_it(subject):
    subject.accept(2, 3)
    leadership, log = subject.leadership, subject.log
    assert leadership.propose([b"a"])
    log.take_unwritten(99)
    list(leadership.replication.appends(None))
    leadership.on_answer(AppendAccepted(2, 1, TERM, log.last_index), 0)
    leadership.maybe_transfer_leadership(0)
    assert leadership.transfer_to == NO_NODE  # perhaps no disk has room
    leadership.on_answer(AppendAccepted(3, 1, TERM, log.last_index), 0)
    leadership.maybe_transfer_leadership(0)
    assert leadership.transfer_to == 2 and not leadership.propose([b"b"])
    assert [message.to for message in leadership.handover()] == [2]


def test_proposals_that_the_own_disk_does_not_take_count_until_it_does(subject):
    subject.accept(2, 3)
    leadership, log = subject.leadership, subject.log
    part = b"x" * (CONFIG.uncommitted_bytes_max // 4 + 1)
    for number in range(3):
        assert leadership.propose([part])
        log.take_unwritten(100 + number)
        for member in (2, 3):
            list(leadership.replication.appends(None))
            leadership.on_answer(AppendAccepted(member, 1, TERM, log.last_index), 0)
    assert log.commit == log.last_index and not leadership.propose([part])
    log.on_durable(100)
    leadership.maybe_commit(0)
    assert leadership.propose([part]) and not leadership.propose([part])


def full_disk(*voters):
    """Node 1 leads with a full disk; the others have committed an entry without it."""
    subject = Office(1, *voters)
    subject.accept(*voters)
    assert subject.leadership.propose([b"a"])
    subject.log.take_unwritten(99)
    list(subject.leadership.replication.appends(None))
    for voter in voters:
        subject.leadership.on_answer(AppendAccepted(voter, 1, TERM, subject.log.last_index), 0)
    return subject


def test_a_leader_whose_disk_takes_nothing_asks_the_next_voter_when_one_does_not_take_over():
    leadership = full_disk(2, 3, 4, 5).leadership
    asked = []
    for number in range(1, 6):
        for _ in range(2):
            leadership.maybe_transfer_leadership((number - 1) * CONFIG.election_timeout_ms)
        asked.append(leadership.transfer_to)
        list(leadership.on_timer(number * CONFIG.election_timeout_ms))
    assert asked == [2, 3, 4, 5, 2]


def test_a_leader_whose_disk_takes_nothing_may_remove_all_others():
    subject = full_disk(2, 3)
    assert subject.leadership.change_membership([1], [], 0)
    subject.leadership.maybe_transfer_leadership(0)
    assert subject.leadership.transfer_to == NO_NODE
