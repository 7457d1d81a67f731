"""The rules of Raft elections: when to campaign, whom to vote for, and who has won. `raft` changes roles and terms.

* A member votes once per term. The caller makes the vote durable before the response is sent.
* A member that had contact with a leader within the election timeout votes for no other. So a node that was cut off, or
  removed, cannot disturb a working Raft group.
* A voter whose log began empty, and has not caught up since, may have a replaced disk and lack entries that it
  acknowledged. Its vote counts only if the election is unanimous. So a group's first election needs all voters, and
  after the loss of a disk the most complete log wins.
* The timeout doubles when a term ends before its leader was stable, because the voters may be too slow for it.
  Pre-votes do not back off: a late response also counts for the next pre-vote, and without a majority waiting is
  futile.

If a majority were enough among empty logs, two voters with replaced disks could elect one of them, and discard all that
the third has. The cost of unanimity is that while a replaced disk catches up, the failure of another voter blocks
elections.

Source: Raft thesis 3.4, 3.6, 4.2.3, 9.6.
"""

from collections.abc import Iterator
from typing import Final

from odradek.raft.core.config import RaftConfig
from odradek.raft.core.log_view import LogView
from odradek.raft.core.messages import PreVoteRequest, VoteRequest
from odradek.raft.core.quorum import Configuration, VoteResult
from odradek.raft.core.types import NO_NODE, HardState, Random

BACK_OFF_MAX: Final = 8
"""The longest election timeout, as a multiple of the configured one. When a fault ends, a group may still wait twice
that for its next election: 8 s with the defaults."""
HOLD_TIMEOUTS: Final = 4
"""A leader counts as stable after unbroken contact for the current election timeout plus this many configured ones. A
shorter time would not do: even a leader that no quorum answers stays in office that long."""


class ElectionState:
    """Tracks a member's election deadline, its contact with the leader, and the votes of its current campaign.

    `timeout_ms` is the current election timeout: the configured one, or a multiple after failed elections.
    """

    __slots__ = (
        "_base_ms",
        "_contact_ms",
        "_heard_ms",
        "_incomplete",
        "_lost_delay_ms_max",
        "_lost_leader_id",
        "_lost_ms",
        "_may_give_way",
        "_random",
        "_silence_ms",
        "_steady_ms",
        "_trial_ms",
        "_votes",
        "_wait_ms",
        "deadline_ms",
        "timeout_ms",
    )

    def __init__(self, config: RaftConfig, random: Random, now_ms: int) -> None:
        self.timeout_ms = self._base_ms = config.election_timeout_ms
        self._silence_ms = config.silence_ms
        # Since when elections run with this timeout; None while there is a stable leader.
        self._trial_ms: int | None = None
        # The last contact between the leader and its quorum, and the start of the current period of unbroken contact.
        self._heard_ms = self._steady_ms = now_ms
        self._lost_delay_ms_max = config.leader_lost_delay_ms_max
        # The leader whose connection broke, and when; NO_NODE once any leader was heard.
        self._lost_leader_id = NO_NODE
        self._lost_ms = 0
        self._may_give_way = False
        self._random = random
        self._contact_ms: int | None = None
        self._votes: dict[int, bool] = {}
        # The voters that granted their votes with incomplete logs.
        self._incomplete: set[int] = set()
        self.deadline_ms = 0
        self.reset_deadline(now_ms)

    def reset_deadline(self, now_ms: int) -> None:
        """Draw a new election deadline: after contact with the leader, a granted vote, stepping down, or failed
        elections. Other messages do not reset it, or a candidate that cannot win would keep everyone from
        campaigning."""
        self._wait_ms = self._random.randrange(self.timeout_ms, 2 * self.timeout_ms)
        if self._contact_ms is not None:
            self._wait_ms = max(self._wait_ms, self._silence_ms + self._wait_ms % self._base_ms)
        self.deadline_ms = now_ms + self._wait_ms

    @property
    def patience_ms(self) -> int:
        """How long a leader waits for its quorum, and a read for its confirmation."""
        return max(self.timeout_ms, self._silence_ms)

    def on_new_term(self, now_ms: int, *, is_transfer: bool) -> None:
        """Note that a new term began, and double the election timeout if the last term had no stable leader. A
        leadership transfer does not count as a failed election."""
        self._contact_ms = None
        self._steady_ms = now_ms
        if self.deadline_ms > now_ms + 2 * self.timeout_ms:  # it waited for the leader of the last term
            self.reset_deadline(now_ms)
        if self._trial_ms is None or is_transfer:
            self._trial_ms = now_ms
        elif now_ms >= self._trial_ms + self.timeout_ms:  # a broken connection can end a term sooner
            self._trial_ms = now_ms
            self.timeout_ms = min(2 * self.timeout_ms, BACK_OFF_MAX * self._base_ms)
        self._may_give_way = self.timeout_ms > self._base_ms
        if self._may_give_way:
            self.reset_deadline(now_ms)  # the VoteRequest may arrive long after this node saw its term

    @property
    def is_leader_unproven(self) -> bool:
        """Whether no leader has been stable since the last election."""
        return self._trial_ms is not None

    def on_heard(self, heard_ms: int) -> None:
        """Note contact with the leader or, on the leader, with a quorum. Lasting contact resets the grown timeout."""
        if heard_ms >= self._heard_ms + self._base_ms:
            self._steady_ms = heard_ms
        self._heard_ms = heard_ms
        if heard_ms >= self._steady_ms + self.timeout_ms + HOLD_TIMEOUTS * self._base_ms:
            self.timeout_ms, self._trial_ms, self._may_give_way = self._base_ms, None, False

    def on_leader_contact(self, leader_id: int, now_ms: int) -> None:
        if leader_id == self._lost_leader_id and now_ms < self._lost_ms + self._lost_delay_ms_max:
            # This message was in flight when the connection broke. A leader that is alive will send another.
            return
        self._contact_ms = now_ms
        self._lost_leader_id = NO_NODE
        self.on_heard(now_ms)
        self.reset_deadline(now_ms)

    def extend_contact(self, now_ms: int) -> bool:
        """Note more contact with a stable leader, or return False if there is none. The deadline keeps its random
        distance, so it never moves nearer."""
        if self._trial_ms is not None or self._contact_ms is None:
            return False
        self._contact_ms = self._heard_ms = now_ms
        self.deadline_ms = now_ms + self._wait_ms
        return True

    def on_leader_lost(self, leader_id: int, now_ms: int) -> None:
        """Start an election soon, because the connection to the leader broke. This node may now vote for another
        candidate, while other voters may still refuse to."""
        self._contact_ms = None
        self._lost_leader_id, self._lost_ms = leader_id, now_ms
        self.deadline_ms = min(self.deadline_ms, now_ms + self._random.randrange(0, self._lost_delay_ms_max))

    def on_voter_found(self, now_ms: int) -> None:
        """Campaign soon, because another voter has become reachable and no leader is known."""
        self.deadline_ms = min(
            self.deadline_ms, now_ms + self._random.randrange(0, 2 * self._lost_delay_ms_max)
        )

    def has_lease(self, now_ms: int) -> bool:
        """Whether a leader was heard within the election timeout, so that this node must not vote for another."""
        return self._contact_ms is not None and now_ms < self._contact_ms + self._base_ms

    def begin(self, now_ms: int, *, is_pre_vote: bool = False) -> None:
        self._votes.clear()
        self._incomplete.clear()
        timeout_ms = self._base_ms if is_pre_vote else self.timeout_ms
        self.deadline_ms = now_ms + self._random.randrange(timeout_ms, 2 * timeout_ms)
        if self._lost_leader_id != NO_NODE and now_ms < self._lost_ms + self._base_ms:
            # Retry soon: the other voters may notice the lost leader a little later, or have campaigned at once too.
            delay_ms = self._lost_delay_ms_max
            self.deadline_ms = min(self.deadline_ms, now_ms + self._random.randrange(delay_ms, 2 * delay_ms))

    def give_way(self, now_ms: int) -> None:
        """Abandon this node's pre-vote in favour of a rival with a lower id, if earlier elections failed. Otherwise
        both would win their pre-votes and split the real vote. Done once per term: the rival may get no responses."""
        if self._may_give_way:
            self._may_give_way = False
            self._votes.clear()
            self._incomplete.clear()
            self.reset_deadline(now_ms)

    def record(self, voter: int, granted: bool, incomplete: bool) -> None:
        """Count a vote. Only the first response of each voter counts."""
        if voter not in self._votes:
            self._votes[voter] = granted
            if granted and incomplete:
                self._incomplete.add(voter)

    def result(self, configuration: Configuration) -> VoteResult:
        return configuration.vote_result(self._votes, self._incomplete)

    def needed_incomplete(self, configuration: Configuration) -> frozenset[int]:
        """After a won election, return the voters that may have lost entries, if their votes were needed to win."""
        votes = {voter: granted for voter, granted in self._votes.items() if voter not in self._incomplete}
        is_needed = configuration.vote_result(votes) != VoteResult.WON
        return frozenset(self._incomplete) if is_needed else frozenset()


def is_up_to_date(log: LogView, last_index: int, last_term: int) -> bool:
    """Whether a log that ends with (last_index, last_term) is at least as up to date as `log`."""
    return (last_term, last_index) >= (log.last_term, log.last_index)


def accepts_log(config: RaftConfig, log: LogView, request: PreVoteRequest | VoteRequest) -> bool:
    """Whether the candidate's log is recent enough for this node's vote. An empty log needs `config.may_found`."""
    is_allowed = request.last_index > 0 or config.may_found
    return is_allowed and is_up_to_date(log, request.last_index, request.last_term)


def may_found(config: RaftConfig, node_id: int, configuration: Configuration) -> bool:
    """Whether this node may start a new Raft group's first election, with an empty log. Only the lowest id may: that
    election needs all voters anyway, and several candidates would split the votes."""
    return config.may_found and node_id == min(configuration.voters)


def may_vote(hard_state: HardState, leader_id: int, candidate: int) -> bool:
    """Whether this node may vote for `candidate`: it lost no data, and knows no other vote or leader in this term."""
    if hard_state.damaged:
        return False
    return hard_state.vote == candidate or (hard_state.vote == NO_NODE and leader_id == NO_NODE)


def pre_vote_requests(
    node_id: int, configuration: Configuration, term: int, log: LogView
) -> Iterator[PreVoteRequest]:
    for voter in sorted(configuration.voters - {node_id}):
        yield PreVoteRequest(node_id, voter, term, log.last_index, log.last_term)


def vote_requests(
    node_id: int, configuration: Configuration, term: int, log: LogView, is_transfer: bool
) -> Iterator[VoteRequest]:
    for voter in sorted(configuration.voters - {node_id}):
        yield VoteRequest(node_id, voter, term, log.last_index, log.last_term, is_transfer)
