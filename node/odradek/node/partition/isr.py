"""The leader's view of each follower's progress, and the ISR changes that it proposes to the controller.

A follower's log end offset is its fetch offset: it fetches from an offset only when it has all earlier records, fsynced
if the topic requires that. It is caught up if that offset was the leader's log end at some time in the last
`replica.lag.time.max.ms`. Reaching the log end as of its previous fetch counts as caught up at that fetch.

Invariants: a partition has one proposal at a time. Until the response or a newer metadata image arrives, the members of
both the old and the proposed ISR count as in sync (the maximal ISR), because the controller may have either.

Source: KIP-497 (AlterPartition), KIP-903 (broker epochs), Kafka's Replica and Partition."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Final, NamedTuple

from odradek.proto.kafka.errors import ErrorCode

UNKNOWN_OFFSET: Final = -1
ANY_BROKER_EPOCH: Final = -1
_LONG_AGO_MS: Final = -(2**62)


class FollowerProgress:
    """The leader's record of how far one follower has replicated. Times are monotonic ms; -1 means unknown."""

    __slots__ = (
        "broker_epoch",
        "broker_id",
        "caught_up_ms",
        "fetched_ms",
        "is_joining",
        "keeps_up",
        "leader_end_at_fetch",
        "log_end_offset",
        "log_start_offset",
    )

    def __init__(self, broker_id: int, caught_up_ms: int = _LONG_AGO_MS) -> None:
        self.broker_id = broker_id
        self.broker_epoch = ANY_BROKER_EPOCH
        self.log_end_offset = UNKNOWN_OFFSET
        self.log_start_offset = UNKNOWN_OFFSET
        self.caught_up_ms = caught_up_ms
        self.fetched_ms = _LONG_AGO_MS
        self.leader_end_at_fetch = UNKNOWN_OFFSET
        self.keeps_up = False
        """Whether its last fetch got all that the leader had then. Having been caught up recently does not imply it."""
        self.is_joining = False
        """Whether it is outside the ISR but so close that the high watermark waits for it, to let it catch up."""

    def on_fetch(
        self, fetch_offset: int, log_start_offset: int, leader_end: int, now_ms: int, broker_epoch: int
    ) -> None:
        """Record a fetch of the follower from `fetch_offset`, while the leader's log ends at `leader_end`."""
        is_next_round = broker_epoch == self.broker_epoch and fetch_offset > self.log_end_offset >= 0
        self.keeps_up = fetch_offset >= (self.leader_end_at_fetch if is_next_round else leader_end)
        if fetch_offset >= leader_end:
            self.caught_up_ms = now_ms
        elif 0 <= self.leader_end_at_fetch <= fetch_offset:
            self.caught_up_ms = max(self.caught_up_ms, self.fetched_ms)
        self.log_end_offset = fetch_offset
        self.log_start_offset = log_start_offset
        self.fetched_ms = now_ms
        self.leader_end_at_fetch = leader_end
        self.broker_epoch = broker_epoch

    def is_caught_up(self, leader_end: int, now_ms: int, lag_ms_max: int) -> bool:
        """Whether the follower had all of the leader's records at most `lag_ms_max` ago."""
        return self.log_end_offset == leader_end or now_ms - self.caught_up_ms <= lag_ms_max


class IsrMember(NamedTuple):
    """A replica in a proposed ISR, with the broker epoch of its last fetch (-1 before its first)."""

    broker_id: int
    broker_epoch: int


@dataclass(frozen=True, slots=True, eq=False)
class IsrProposal:
    """An ISR that the leader asks the controller to record, with the epochs that the change is based on."""

    leader_epoch: int
    partition_epoch: int
    members: tuple[IsrMember, ...]

    @property
    def isr(self) -> tuple[int, ...]:
        return tuple(member.broker_id for member in self.members)


class IsrAnswer(NamedTuple):
    """The controller's AlterPartition result for one partition: an error, or the ISR and epochs that it recorded."""

    error: ErrorCode
    isr: tuple[int, ...] = ()
    leader_epoch: int = -1
    partition_epoch: int = -1


class IsrOutcome(Enum):
    """What the leader has to do with its ISR proposal after the AlterPartition response."""

    APPLIED = "applied"
    REFUSED = "refused"
    """The controller recorded nothing, so the committed ISR is unchanged."""
    WAIT_FOR_IMAGE = "wait for the image"
    """The leader's metadata is stale, or the change was applied before. The next metadata image shows which."""
    RETRY = "retry"
    OUTDATED = "outdated"
    """The proposal is no longer the replica's current one, so the response is ignored."""


_REFUSALS: Final = frozenset((ErrorCode.OPERATION_NOT_ATTEMPTED, ErrorCode.INELIGIBLE_REPLICA))
_VIEW_IS_OLD: Final = frozenset(
    (
        ErrorCode.FENCED_LEADER_EPOCH,
        ErrorCode.INVALID_UPDATE_VERSION,
        ErrorCode.INVALID_REQUEST,
        ErrorCode.NEW_LEADER_ELECTED,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.UNKNOWN_TOPIC_ID,
    )
)


def outcome_of(error: ErrorCode) -> IsrOutcome:
    """Map an AlterPartition error code to what the leader has to do with its ISR proposal."""
    if error is ErrorCode.NONE:
        return IsrOutcome.APPLIED
    if error in _REFUSALS:
        return IsrOutcome.REFUSED
    return IsrOutcome.WAIT_FOR_IMAGE if error in _VIEW_IS_OLD else IsrOutcome.RETRY


def lag_deadline_ms(followers: Sequence[FollowerProgress], leader_end: int, lag_ms_max: int) -> int | None:
    """Return when the first follower will exceed `lag_ms_max`; None while all are at the leader's log end."""
    behind = [follower.caught_up_ms for follower in followers if follower.log_end_offset != leader_end]
    return min(behind) + lag_ms_max + 1 if behind else None
