"""Two of three voters, whose messages or syncs may take longer than the election timeout, in virtual time."""

import heapq
from itertools import count
from random import Random

import pytest

from odradek.raft.core.config import RaftConfig
from odradek.raft.core.election import BACK_OFF_MAX, HOLD_TIMEOUTS, ElectionState
from odradek.raft.core.log_view import LogView
from odradek.raft.core.quorum import Configuration, VoteResult
from odradek.raft.core.raft import Raft
from odradek.raft.core.types import NOOP, Entry, HardState, Role

CONFIG = RaftConfig()
TIMEOUT_MS = CONFIG.election_timeout_ms
HOLD_MS = (BACK_OFF_MAX + HOLD_TIMEOUTS + 1) * TIMEOUT_MS
SEEDS = range(5)


class Voters:
    """What is sent to or by a voter in `away` is lost."""

    def __init__(self, seed, away, message_ms=1, sync_ms=1):
        self.now_ms, self.away, self.message_ms, self.sync_ms = 0, away, message_ms, sync_ms
        self._events, self._order = [], count()
        self.nodes, self.reads = {}, {}
        for one in (1, 2, 3):
            log, random = LogView(0, 0, [Entry(1, NOOP, b"")]), Random(f"{seed}/{one}")
            self.nodes[one] = Raft(one, [1, 2, 3], CONFIG, random, log, HardState(1), None, 0)

    def _later(self, ms, *event):
        heapq.heappush(self._events, (self.now_ms + ms, next(self._order), *event))

    def _send(self, messages):
        for message in messages:
            if not self.away & {message.sender, message.to}:
                self._later(self.message_ms, self.nodes[message.to], Raft.step, message)

    def _synced(self, raft, ready, now_ms):
        raft.on_durable(ready.number, now_ms)
        self._send(ready.messages_after_durable)

    def run(self, ms, until=lambda: False):
        """How long it took."""
        start_ms = self.now_ms
        while self.now_ms < start_ms + ms and not until():
            raft = min(self.nodes.values(), key=lambda one: one.next_deadline)
            if self._events and self._events[0][0] <= raft.next_deadline:
                self.now_ms, _, raft, action, value = heapq.heappop(self._events)
                action(raft, value, self.now_ms)
            else:
                self.now_ms = max(self.now_ms, raft.next_deadline)
                raft.on_timer(self.now_ms)
            while ready := raft.ready():
                self._send(ready.messages_now)
                self.reads |= {one.read_id: one.index for one in ready.reads}
                self._later(self.sync_ms, raft, self._synced, ready)
        return self.now_ms - start_ms

    def leader(self):
        """Id and term of one that is not away, and has committed an entry."""
        for one, raft in self.nodes.items():
            if one not in self.away and raft.role == Role.LEADER and raft.log.commit >= raft.term_start_index:
                return one, raft.term
        return None

    def time_to_campaign(self):
        """The leader falls silent: how long until another voter begins a term."""
        leader, term = self.leader()
        self.away = {leader}
        return self.run(60_000, lambda: any(raft.term > term for raft in self.nodes.values()))


@pytest.mark.parametrize(
    ("message_ms", "sync_ms"),
    [
        (600, 1),
        pytest.param(1, 700, marks=pytest.mark.ci),
        pytest.param(1, 2_500, marks=pytest.mark.ci),
        pytest.param(1_200, 1_200, marks=pytest.mark.ci),
        pytest.param(1_500, 1, marks=pytest.mark.ci),
    ],
)
def test_slow_voters_elect_a_leader_that_stays(message_ms, sync_ms):
    for seed in SEEDS:
        voters = Voters(seed, {3}, message_ms, sync_ms)
        voters.run(60_000, voters.leader)
        leader = voters.leader()
        voters.run(2 * HOLD_MS)
        assert leader is not None and voters.leader() == leader, seed


def test_a_read_may_take_as_long_as_the_timeout_in_force():
    voters = Voters(0, {3}, message_ms=600)
    voters.run(60_000, voters.leader)
    leader = voters.nodes[voters.leader()[0]]
    read_id = leader.read(voters.now_ms)
    voters.run(5_000)
    assert voters.reads[read_id] is not None


def test_the_timeout_returns_when_a_leader_holds():
    for seed in SEEDS:
        voters = Voters(seed, {3}, sync_ms=2_500)
        voters.run(60_000, voters.leader)
        voters.sync_ms, voters.away = 1, set()
        voters.run(HOLD_MS)
        old = voters.nodes[voters.leader()[0]]
        took_ms = voters.time_to_campaign()
        assert took_ms < 2 * TIMEOUT_MS + 10, seed
        voters.run(2 * TIMEOUT_MS - took_ms)
        assert old.role != Role.LEADER, seed


@pytest.mark.ci
def test_a_leader_is_found_soon_after_many_failed_elections():
    for seed in range(20):
        voters = Voters(seed, {3}, sync_ms=1_000_000)
        voters.run(120_000)
        voters.sync_ms = 1
        assert voters.run(60_000, voters.leader) < 8_100, seed


def test_a_long_time_without_a_majority_slows_nothing():
    for seed in SEEDS:
        voters = Voters(seed, {2, 3})
        voters.run(120_000)
        voters.away = set()
        assert voters.run(60_000, voters.leader) < 2 * TIMEOUT_MS + 10, seed
        voters.run(10)
        assert voters.time_to_campaign() < 2 * TIMEOUT_MS + 10, seed


def test_the_timeout_doubles_once_for_each_timeout_that_was_too_short():
    election = ElectionState(CONFIG, Random(1), 0)
    for now_ms, is_transfer, factor in ((0, False, 1), (100, False, 1), (600, True, 1), (1_100, False, 2)):
        election.on_new_term(now_ms, is_transfer=is_transfer)
        assert election.timeout_ms == factor * TIMEOUT_MS, now_ms
    for now_ms in range(10_000, 100_000, 10_000):
        election.on_new_term(now_ms, is_transfer=False)
    assert election.timeout_ms == BACK_OFF_MAX * TIMEOUT_MS
    election.begin(100_000, is_pre_vote=True)
    assert election.deadline_ms < 100_000 + 2 * TIMEOUT_MS


def test_a_leader_that_pauses_again_and_again_keeps_the_longer_timeout():
    election = ElectionState(CONFIG, Random(1), 0)
    for now_ms in (0, 1_000):
        election.on_new_term(now_ms, is_transfer=False)
    for now_ms in range(1_000, 20_000, 100):
        if now_ms % 2_000 < 1_400:
            election.on_leader_contact(2, now_ms)
            assert election.deadline_ms >= now_ms + 2 * TIMEOUT_MS


def test_a_voter_gives_way_once_in_a_term_and_only_after_failed_elections():
    election = ElectionState(CONFIG, Random(1), 0)
    for now_ms, results in ((0, [VoteResult.WON]), (1_000, [VoteResult.PENDING, VoteResult.WON])):
        election.on_new_term(now_ms, is_transfer=False)
        for result in results:
            election.begin(now_ms, is_pre_vote=True)
            election.record(2, True, False)
            election.give_way(now_ms)
            election.record(1, True, False)
            assert election.result(Configuration(frozenset({1, 2, 3}))) == result
