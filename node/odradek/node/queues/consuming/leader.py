"""Defines what a member asks of the leader of its partitions: acquire messages, and acknowledge them.

`local_leader` calls the share partitions of this process, and `remote_leader` sends requests to another node. Both end
in the same rules (`queues/leader`). `leaders` picks between them.

Most calls return a Deferred that always resolves, also to an error, and perhaps at once. Its `abandon` gives up the
response. The leader may have acted all the same.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple, Protocol

from odradek.node.queues.leader.ownership import PartitionId
from odradek.node.queues.state.acknowledgements import Acknowledgement
from odradek.node.queues.state.poison import ANY_RISK
from odradek.node.runtime.deferred import Deferred
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.schema import Buffer


class LeaderResult(NamedTuple):
    """How a call has ended."""

    error: ErrorCode
    message: str | None = None


DONE: Final = LeaderResult(ErrorCode.NONE)


class Demand(NamedTuple):
    """What an acquisition asks for. With `most` 0 it only ends the member's wait, and gives up its turn."""

    partitions: Sequence[PartitionId]
    most: int
    max_bytes: int
    wait_ms: int = 0
    """How long to wait for messages. The leader of this node also takes `FOREVER_MS`."""
    risk_filter: int = ANY_RISK
    priority: int = 0
    """The priority of the consumers whose credit it uses: see `queues/leader/priorities`."""
    has_more_credit: bool = False
    """Whether these consumers may have credit beyond `most`."""
    consumers: int = 0
    """How many consumers have the credit: see `queues/leader/portions`. With 0, it claims no portion."""
    is_undivided: bool = False
    """Whether these consumers are so quick that they need not share a burst with those of other nodes."""
    capacity: int = -1
    """For a limited queue, what the consumers hold plus their credit (`limits/credit`). -1 changes nothing."""


class AcquiredRange(NamedTuple):
    """Consecutive offsets that are locked for the member. Compaction may have left no record at some."""

    first: int
    end: int
    delivery_count: int


class AcquiredPart(NamedTuple):
    """What an acquisition has locked in one partition.

    No field has a default, so that mypy finds one that `local_leader` or `remote_leader` does not pass on."""

    partition: PartitionId
    records: Buffer
    """Record batches, which may also have records outside of `ranges`."""
    ranges: list[AcquiredRange]
    lock_epoch: int
    """The leader epoch of the locks."""
    risk: int
    maybe_delivered_end: int
    """A consumer may have had the messages below this offset, whatever their delivery count."""


@dataclass(slots=True)
class Acquired:
    """The response to an acquisition. It can have messages of some partitions, and the error of another."""

    parts: list[AcquiredPart] = field(default_factory=list)
    lock_ms: int = 0
    ready_count: int = -1
    """How many messages are still ready after `acquire_and_count`. -1 if the leader cannot say."""
    keeps_place: bool = False
    """Whether the fetch stays parked at the leader. An acquisition that follows at once only renews its demand."""
    result: LeaderResult = DONE

    def fail(self, error: ErrorCode, message: str | None = None) -> None:
        """Note an error. One that a retry cannot mend takes precedence."""
        if not self.result.error or (self.result.error.retriable and not error.retriable):
            self.result = LeaderResult(error, message)


class AckResults(NamedTuple):
    """The response to acknowledgements. A leader applies all of a partition's or none."""

    results: dict[PartitionId, LeaderResult]
    lock_ms: int = 0
    """The duration of renewed locks."""


class Leader(Protocol):
    """One node, as the leader of some partitions of one member."""

    def acquire(self, demand: Demand) -> Deferred[Acquired]:
        """Lock messages. A member has one acquisition at a leader: the next one ends the wait of the one before."""

    async def acquire_and_count(self, demand: Demand) -> Acquired:
        """Acquire what is ready, and count the rest. No messages and a count of 0 mean that none is ready.

        It waits while a partition loads or reads, but not for new messages. It counts as a use of the queue."""

    def acknowledge(self, acknowledgements: dict[PartitionId, list[Acknowledgement]]) -> Deferred[AckResults]:
        """Apply acknowledgements, and respond for each partition when they are stored.

        Their offsets ascend. Either all of them keep locks (RENEW and HOLD), or none does."""

    def open(self) -> Deferred[LeaderResult]:
        """Open the member's session, which ends the worker's earlier streams. The other calls do that too."""

    def close(self) -> Deferred[LeaderResult]:
        """End the session and its acquisition. What the member still holds counts as not delivered."""
