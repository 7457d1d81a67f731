"""Elections: when to campaign, whom to vote for, and who has won.

Computes the random deadline after which a member campaigns, judges requests for votes and pre-votes, and counts the
answers. Roles and terms are changed in `raft`.

* A member votes once per term. The caller makes `vote` durable before the answer leaves.
* A member that heard a leader within the election timeout votes for no other. So a node that was cut off, or removed,
  cannot disturb a working group.
* A log that began empty, and that no leader has filled since, may be that of a new disk in place of one with
  acknowledged entries. The vote of such a voter would help to elect a leader without these entries, so it counts only
  if every voter grants its vote. That is why all voters found a group together, and why after the loss of a disk the
  most complete log that is left wins.
* The timeout doubles when a term ends before its leader has held, because the voters may be too slow for it. Pre-votes
  do not count and keep their pace: a late answer to one is good for the next, and no timeout helps without a majority.

Source: Raft thesis 3.4, 3.6, 4.2.3, 9.6.
"""

from collections.abc import Iterator
from typing import Final

from odradek.raft.core.config import RaftConfig
from odradek.raft.core.log_view import LogView
from odradek.raft.core.messages import PreVoteRequest, VoteRequest
from odradek.raft.core.quorum import Configuration, VoteResult
from odradek.raft.core.types import NO_NODE, HardState, Random

BACK_OFF_MAX: Final = 16
"""The longest timeout, as a multiple of the configured one."""
HOLD_TIMEOUTS: Final = 4
"""A leader holds when it is heard without a gap of a configured timeout for so many of them, beyond the timeout in
force. For that long even a leader lasts that no quorum answers."""


class ElectionState:
    """Deadline, contact with the leader, and the ballots of the campaign under way.

    `timeout_ms` is the election timeout in force: the configured one, or a multiple after failed elections."""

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
        "_steady_ms",
        "_trial_ms",
        "_votes",
        "deadline_ms",
        "timeout_ms",
    )

    def __init__(self, config: RaftConfig, random: Random, now_ms: int) -> None:
        self.timeout_ms = self._base_ms = config.election_timeout_ms
        # Since when elections run with this timeout; None while a leader holds.
        self._trial_ms: int | None = None
        # When leader and quorum last heard of each other, and since when they do so without a gap.
        self._heard_ms = self._steady_ms = now_ms
        self._lost_delay_ms_max = config.leader_lost_delay_ms_max
        # The leader of whose loss there was a hint, and when; NO_NODE once any leader was heard.
        self._lost_leader_id = NO_NODE
        self._lost_ms = 0
        self._may_give_way = False
        self._random = random
        self._contact_ms: int | None = None
        self._votes: dict[int, bool] = {}
        # Those who granted their votes with incomplete logs.
        self._incomplete: set[int] = set()
        self.deadline_ms = 0
        self.reset_deadline(now_ms)

    def reset_deadline(self, now_ms: int) -> None:
        """Called for word from the leader, a vote granted, an office left, and a new term after failed elections.

        Why not for every message: a candidate that cannot win would otherwise keep everyone from campaigning.
        """
        self.deadline_ms = now_ms + self._random.randrange(self.timeout_ms, 2 * self.timeout_ms)

    def on_new_term(self, now_ms: int, *, is_transfer: bool) -> None:
        """Notes an election by any node, and backs off if the last one has failed. A transfer is no sign of that."""
        self._contact_ms = None
        self._steady_ms = now_ms
        if self._trial_ms is None or is_transfer:
            self._trial_ms = now_ms
        elif now_ms >= self._trial_ms + self.timeout_ms:  # after a hint, terms may follow each other sooner
            self._trial_ms = now_ms
            self.timeout_ms = min(2 * self.timeout_ms, BACK_OFF_MAX * self._base_ms)
        self._may_give_way = self.timeout_ms > self._base_ms
        if self._may_give_way:
            self.reset_deadline(now_ms)  # the candidate's request may come long after the news of its term

    @property
    def is_leader_unproven(self) -> bool:
        """Whether no leader has held since the last election."""
        return self._trial_ms is not None

    def on_heard(self, heard_ms: int) -> None:
        """Notes when this node last heard its leader or, as the leader, a quorum. Ends the back-off once it holds."""
        if heard_ms >= self._heard_ms + self._base_ms:
            self._steady_ms = heard_ms
        self._heard_ms = heard_ms
        if heard_ms >= self._steady_ms + self.timeout_ms + HOLD_TIMEOUTS * self._base_ms:
            self.timeout_ms, self._trial_ms, self._may_give_way = self._base_ms, None, False

    def on_leader_contact(self, leader_id: int, now_ms: int) -> None:
        if leader_id == self._lost_leader_id and now_ms < self._lost_ms + self._lost_delay_ms_max:
            # Its last words, which were under way when the connection broke. One who lives will speak again.
            return
        self._contact_ms = now_ms
        self._lost_leader_id = NO_NODE
        self.on_heard(now_ms)
        self.reset_deadline(now_ms)

    def on_leader_lost(self, leader_id: int, now_ms: int) -> None:
        """A hint that the leader is gone. Its promise is void here; the others keep theirs until they know."""
        self._contact_ms = None
        self._lost_leader_id, self._lost_ms = leader_id, now_ms
        self.deadline_ms = min(self.deadline_ms, now_ms + self._random.randrange(0, self._lost_delay_ms_max))

    def on_voter_found(self, now_ms: int) -> None:
        """There is another voter to be asked, and nobody leads: do not wait out a silence that means nothing."""
        self.deadline_ms = min(
            self.deadline_ms, now_ms + self._random.randrange(0, 2 * self._lost_delay_ms_max)
        )

    def has_lease(self, now_ms: int) -> bool:
        """A leader was heard so recently that it still has its quorum's promise."""
        return self._contact_ms is not None and now_ms < self._contact_ms + self._base_ms

    def begin(self, now_ms: int, *, is_pre_vote: bool = False) -> None:
        self._votes.clear()
        self._incomplete.clear()
        timeout_ms = self._base_ms if is_pre_vote else self.timeout_ms
        self.deadline_ms = now_ms + self._random.randrange(timeout_ms, 2 * timeout_ms)
        if self._lost_leader_id != NO_NODE and now_ms < self._lost_ms + self._base_ms:
            # Why again so soon: the others may hear of the loss a little later, or have asked at the same time.
            delay_ms = self._lost_delay_ms_max
            self.deadline_ms = min(self.deadline_ms, now_ms + self._random.randrange(delay_ms, 2 * delay_ms))

    def give_way(self, now_ms: int) -> None:
        """Takes back this node's pre-vote after failed elections, for a voter with a lower id that asks too. Both
        would win theirs and then split the votes. Only once in a term: the other may hear no answers."""
        if self._may_give_way:
            self._may_give_way = False
            self._votes.clear()
            self._incomplete.clear()
            self.reset_deadline(now_ms)

    def record(self, voter: int, granted: bool, incomplete: bool) -> None:
        """The first answer of a voter counts, a repeated one does not."""
        if voter not in self._votes:
            self._votes[voter] = granted
            if granted and incomplete:
                self._incomplete.add(voter)

    def result(self, configuration: Configuration) -> VoteResult:
        return configuration.vote_result(self._votes, self._incomplete)

    def needed_incomplete(self, configuration: Configuration) -> frozenset[int]:
        """After a victory: the voters with incomplete logs, if it could not have been won without them."""
        votes = {voter: granted for voter, granted in self._votes.items() if voter not in self._incomplete}
        is_needed = configuration.vote_result(votes) != VoteResult.WON
        return frozenset(self._incomplete) if is_needed else frozenset()


def is_up_to_date(log: LogView, last_index: int, last_term: int) -> bool:
    """A log that ends with (last_index, last_term) holds at least what `log` holds."""
    return (last_term, last_index) >= (log.last_term, log.last_index)


def accepts_log(config: RaftConfig, log: LogView, request: PreVoteRequest | VoteRequest) -> bool:
    """The candidate may lead `log`, as far as its own log goes; one without a log founds a group."""
    is_allowed = request.last_index > 0 or config.may_found
    return is_allowed and is_up_to_date(log, request.last_index, request.last_term)


def may_found(config: RaftConfig, node_id: int, configuration: Configuration) -> bool:
    """This node may campaign without a log. It can only win where no voter has one, and then all are there: one
    candidate is enough, and several would take each other's votes."""
    return config.may_found and node_id == min(configuration.voters)


def may_vote(hard_state: HardState, leader_id: int, candidate: int) -> bool:
    """No other vote was given in this term, and the term has no leader yet."""
    if hard_state.damaged:
        return False
    return hard_state.vote == candidate or (hard_state.vote == NO_NODE and leader_id == NO_NODE)


def pre_vote_requests(
    node_id: int, configuration: Configuration, term: int, log: LogView
) -> Iterator[PreVoteRequest]:
    """To every other voter, before `term` begins."""
    for voter in sorted(configuration.voters - {node_id}):
        yield PreVoteRequest(node_id, voter, term, log.last_index, log.last_term)


def vote_requests(
    node_id: int, configuration: Configuration, term: int, log: LogView, is_transfer: bool
) -> Iterator[VoteRequest]:
    """To every other voter."""
    for voter in sorted(configuration.voters - {node_id}):
        yield VoteRequest(node_id, voter, term, log.last_index, log.last_term, is_transfer)
