"""Defines what groups of all types have in common, which is all that offsets and the history of rebalances need."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import ClassVar, Final, NamedTuple, Protocol

from odradek.common.slices import Steps
from odradek.node.groups.commands import CommitOffsets, CommittedOffset, Unit
from odradek.node.groups.records import RebalanceRecord
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.request_error import RequestError

CLASSIC: Final = "classic"
CONSUMER: Final = "consumer"
STREAMS: Final = "streams"
SHARE: Final = "share"

Holdings = Mapping[str, bytes | Collection[Unit]]
"""The assignment of each member, by member id. Bytes are in the format of the classic consumer protocol."""


class GroupError(RequestError):
    """Refuses a request to a group, which is then unchanged."""


class MemberIdentity(Protocol):
    """Names a member to people. Classic members and the records of other members both have these fields."""

    member_id: str
    client_id: str
    client_host: str


class Rebalance(NamedTuple):
    """A rebalance in progress: what is known of it so far, and the assignments before it."""

    record: RebalanceRecord
    before: Holdings


@dataclass(slots=True)
class OffsetWrites:
    """Counts a group's offset commits. A group that changes its type keeps this object, as it keeps its offsets."""

    in_flight: int = 0  # proposed, not yet committed
    ended: int = 0  # committed or rejected
    is_deleted: bool = False  # the id may belong to a new group


class AnyGroup(ABC):
    """A group of any type in its coordinator's memory."""

    TYPE: ClassVar[str]
    """The type that ListGroups shows."""

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.protocol_type: str | None = None
        self.commits = OffsetWrites()
        self.is_dead = False  # deleted, or replaced by a group of another type
        self.subscribed_topics: frozenset[str] | None = None  # None: not known, or not read yet
        self.rebalance: Rebalance | None = None
        self.rebalances: tuple[RebalanceRecord, ...] = ()

    @property
    @abstractmethod
    def state_name(self) -> str:
        """The state that ListGroups shows."""

    @property
    @abstractmethod
    def size(self) -> int:
        """The number of members."""

    @property
    def is_empty(self) -> bool:
        return not self.size

    @property
    def is_awaited(self) -> bool:
        """Whether a client is about to join, so that the group must not expire."""
        return False

    @property
    def has_subscriptions(self) -> bool:
        """Whether the members subscribe to topics. Those of Kafka Connect, for example, do not."""
        return True

    @abstractmethod
    def read_subscriptions(self) -> Steps[None]:
        """Compute `subscribed_topics` on demand: rebalances do not need it, and it may have thousands of topics."""

    def is_subscribed_to(self, topic: str) -> bool:
        """Whether the group subscribes to a topic. Unknown subscriptions give True, to keep offsets."""
        return self.has_subscriptions if self.subscribed_topics is None else topic in self.subscribed_topics

    @abstractmethod
    def check_commit(self, command: CommitOffsets) -> ErrorCode:
        """Check that the sender of an offset commit is a current member."""

    def check_fetch(self, member_id: str | None, epoch: int) -> ErrorCode:
        """Check the member that an OffsetFetch names, if any."""
        return ErrorCode.NONE

    @abstractmethod
    def unused_since_ms(self, topic: str, committed: CommittedOffset) -> int | None:
        """Return the wall time from which an offset's retention counts, or None while the offset is in use."""

    @abstractmethod
    def holdings(self) -> Holdings:
        """Return the assignments that the members have or are to get. Later changes do not affect the result."""

    @abstractmethod
    def awaited(self) -> tuple[MemberIdentity, int] | None:
        """Return a member that the rebalance is waiting for, and since which wall time."""
