"""The state machine of one replica of a partition: leader or follower, ISR and high watermark.

The replica does no I/O: `Replicas` and `CatchUp` append, truncate and sync, and report it here. It reads the log's
offsets from the `PartitionOffsets` that both share, and is the only writer of the high watermark there.

Records below the high watermark are committed, and consumers may read them. It is the smallest durable end offset of

* the leader itself. Only fsynced records count, so that a consumer never reads what a power cut can take back. In
  topics with `flush.messages` above 1 a record counts when it is appended, as in Kafka.
* the followers in the ISR, in an ISR that is proposed, and those about to join. A follower fetches from an offset only
  when it has everything before it on disk.

The high watermark stands still while the controller could elect a replica that lacks the newest records: while the ISR
is smaller than `min.insync.replicas`, while there are eligible leader replicas (KIP-966), and after a replica left the
ISR until the metadata shows whether it became eligible. The first condition alone is not enough: the controller's
`min.insync.replicas` may differ from this node's, and metadata arrives late.

For example, a leader has synced its log up to offset 10. Its followers B and C are in the ISR, and last fetched from 9
and 6. `min.insync.replicas` is 2.

| What happens                                    | High watermark | Why                                          |
|-------------------------------------------------|----------------|----------------------------------------------|
| (the start)                                     | 6              | C has the least                              |
| C lags too long; the leader proposes to drop it | 6              | The controller may still have C in the ISR   |
| The controller responds that C has left         | 6              | C may have become an eligible leader replica |
| The metadata shows that it has not              | 9              | Only B and the leader count                  |
| B leaves the ISR too                            | 9              | One replica is too few, although it has 10   |

Invariants: the high watermark never advances beyond the log end, and goes back only if the log gets shorter. Leader
epoch and partition epoch never go back. Only a leader proposes an ISR, and one at a time.

Source: Kafka's Partition; KIP-101, KIP-497, KIP-903, KIP-966."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from odradek.node.metadata.image import PartitionImage
from odradek.node.partition.isr import (
    ANY_BROKER_EPOCH,
    FollowerProgress,
    IsrAnswer,
    IsrMember,
    IsrOutcome,
    IsrProposal,
    lag_deadline_ms,
    outcome_of,
)
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.directory.partition_offsets import PartitionOffsets

LED_ELSEWHERE: Final = (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.FENCED_LEADER_EPOCH)
"""The errors with which a response names the present leader."""


class Replica:
    """The role, ISR and high watermark of this broker's replica of one partition. Times are monotonic ms."""

    __slots__ = (
        "_awaits_image",
        "_counted",
        "_has_eligible_others",
        "_led",
        "adding",
        "announced",
        "directories",
        "elected_ms",
        "epoch_start_ms",
        "epoch_start_offset",
        "followers",
        "has_enough_replicas",
        "host_of",
        "is_electable",
        "is_leader",
        "isr",
        "leader",
        "leader_epoch",
        "min_insync_replicas",
        "node_id",
        "offsets",
        "partition_epoch",
        "predecessor",
        "proposal",
    )

    def __init__(
        self,
        node_id: int,
        offsets: PartitionOffsets,
        high_watermark: int = 0,
        min_insync_replicas: int = 1,
        host_of: Callable[[int], int] = lambda broker_id: broker_id,
    ) -> None:
        """Create a replica that is neither leader nor follower yet, at the checkpointed `high_watermark`. `host_of`
        maps a broker to its host; by default each has its own."""
        self.host_of = host_of
        self.node_id = node_id
        self.min_insync_replicas = min_insync_replicas
        self.is_leader = False
        self.leader = -1
        self.leader_epoch = -1
        self.partition_epoch = -1
        self.isr: tuple[int, ...] = ()
        self.adding: tuple[int, ...] = ()
        """The replicas that an ongoing reassignment adds."""
        self.is_electable = True
        """On a follower: whether the replica is in the ISR or among the eligible leader replicas."""
        self.use_offsets(offsets, high_watermark)
        self.announced = offsets.high_watermark
        """The high watermark that the waiting requests have been told. `Replicas.advance` raises it."""
        # The state of a leader:
        self.predecessor = -1
        """The broker that this replica followed until `elected_ms`, or -1."""
        self.elected_ms = 0
        self.epoch_start_ms = 0
        """When this replica began to lead in its present epoch. A reassignment begins one without an election."""
        self.epoch_start_offset = 0
        """Where the log ended when this replica became leader. A follower with less cannot be in sync."""
        self.followers: dict[int, FollowerProgress] = {}
        self.directories: dict[int, bytes] = {}
        """The ids of the log directories that the replicas are in, by node, as far as the metadata has them."""
        self.proposal: IsrProposal | None = None
        self.has_enough_replicas = True
        """Whether the ISR meets `min.insync.replicas` (capped at the replica count), also in the controller's view."""
        self._led: PartitionImage | None = None  # the latest metadata that names this broker the leader
        self._counted: list[FollowerProgress] = []  # the followers that the high watermark waits for
        self._has_eligible_others = False  # the controller may elect replicas that are not in sync
        self._awaits_image = False  # the ISR shrank: the next image says which replicas became eligible

    def use_offsets(self, offsets: PartitionOffsets, high_watermark: int) -> None:
        """Switch to the offsets of a log that was loaded, or moved to another directory."""
        self.offsets = offsets
        offsets.high_watermark = min(max(high_watermark, offsets.log_start), offsets.log_end)

    @property
    def high_watermark(self) -> int:
        return self.offsets.high_watermark

    @property
    def is_catching_up(self) -> bool:
        """Whether this leader's high watermark may still be lower than that of an earlier leader."""
        return self.offsets.high_watermark < self.epoch_start_offset

    @property
    def log_end_offset(self) -> int:
        return self.offsets.log_end

    def advance(self) -> bool:
        """On a leader, raise the high watermark to the offset that all in-sync replicas have. True if it moved."""
        offsets = self.offsets

        # Find the offset that this replica and each counted follower have reached.
        end = offsets.acknowledgeable_end
        for follower in self._counted:
            if follower.log_end_offset < end:
                end = follower.log_end_offset
        if end <= offsets.high_watermark or not self.is_leader:
            return False

        # Commit nothing while the controller could elect a replica that lacks these records.
        if not self.has_enough_replicas or self._awaits_image:
            return False
        assert end <= offsets.log_end, f"the high watermark would move to {end}, beyond the log: {offsets}"
        offsets.high_watermark = end
        return True

    # -- leadership

    def is_outdated(self, image: PartitionImage) -> bool:
        """Whether this metadata is older than the replica's state, which AlterPartition responses update too."""
        return image.leader_epoch < self.leader_epoch or image.partition_epoch < self.partition_epoch

    def become_leader(self, image: PartitionImage, now_ms: int) -> bool:
        """Apply metadata that names this broker the leader. True if the leadership or its epoch is new."""
        assert image.leader == self.node_id, f"{image} does not name {self.node_id} leader"
        assert not self.is_outdated(image), (
            f"epochs {self.leader_epoch}, {self.partition_epoch} back to {image}"
        )
        is_new = not self.is_leader or image.leader_epoch > self.leader_epoch
        if not self.is_leader:
            self.predecessor = self.leader
            self.elected_ms = now_ms
        if is_new:
            self.followers = {}
            self.proposal = None
            self.epoch_start_ms = now_ms
            self.epoch_start_offset = self.offsets.log_end
        elif image.partition_epoch > self.partition_epoch:
            self.proposal = None
        followers = {}
        for broker_id in image.replicas:
            if broker_id != self.node_id:
                follower = self.followers.get(broker_id)
                if follower is None:
                    follower = FollowerProgress(broker_id)
                    if broker_id in image.isr:
                        follower.caught_up_ms = now_ms
                followers[broker_id] = follower
        self.followers = followers
        self.directories = dict(zip(image.replicas, image.directories))
        self.is_leader = True
        self.leader = self.node_id
        self.leader_epoch = image.leader_epoch
        self.adding = image.adding_replicas
        self._led = image
        self._has_eligible_others = bool(image.eligible_leader_replicas)
        self._awaits_image = False
        self._set_isr(image.isr, image.partition_epoch)
        self.advance()
        return is_new

    def become_follower(self, image: PartitionImage) -> bool:
        """Apply metadata under which this broker does not lead. True if the leader or its epoch has changed.

        The replica follows nobody if there is no leader, or if this broker is named leader but has lost records."""
        assert not self.is_outdated(image), (
            f"epochs {self.leader_epoch}, {self.partition_epoch} back to {image}"
        )
        leader = -1 if image.leader == self.node_id else image.leader
        is_new = image.leader_epoch > self.leader_epoch or leader != self.leader
        self.is_leader = False
        self.leader = leader
        self.leader_epoch = image.leader_epoch
        self.partition_epoch = image.partition_epoch
        self.isr = image.isr
        self.adding = image.adding_replicas
        self.is_electable = self.node_id in (*image.isr, *image.eligible_leader_replicas)
        self.followers = {}
        self._counted = []
        self.proposal = None
        self._led = None
        self.has_enough_replicas = True
        self._has_eligible_others = False
        self._awaits_image = False
        return is_new

    def check_epoch(self, current_leader_epoch: int) -> ErrorCode:
        """Fence a request by the leader epoch that its sender knows (KIP-320). -1 skips the check."""
        if current_leader_epoch == -1 or current_leader_epoch == self.leader_epoch:
            return ErrorCode.NONE
        if current_leader_epoch < self.leader_epoch:
            return ErrorCode.FENCED_LEADER_EPOCH
        return ErrorCode.UNKNOWN_LEADER_EPOCH

    def check_leader_epoch(self, current_leader_epoch: int) -> ErrorCode:
        """Return the error for a leader-only request if its leader epoch is wrong or this replica is not the leader."""
        if self.is_leader or (current_leader_epoch != -1 and current_leader_epoch != self.leader_epoch):
            return self.check_epoch(current_leader_epoch)
        return ErrorCode.NOT_LEADER_OR_FOLLOWER

    # -- the log of this node

    def on_local_append(self, base_offset: int, now_ms: int) -> None:
        """After the leader appends at `base_offset`, mark the followers that were at the log end as caught up now."""
        for follower in self.followers.values():
            if follower.log_end_offset == base_offset:
                follower.caught_up_ms = now_ms

    def on_replicated(self, leader_high_watermark: int) -> bool:
        """Adopt the leader's high watermark on a follower, capped at its log end. True if that advanced it."""
        assert not self.is_leader, f"a leader of epoch {self.leader_epoch} replicates"
        committed = min(leader_high_watermark, self.offsets.log_end)
        if committed <= self.offsets.high_watermark:
            return False
        self.offsets.high_watermark = committed
        return True

    def on_truncated(self, log_end_offset: int) -> bool:
        """Record that the log was truncated or emptied. True if records below the high watermark are gone."""
        assert not self.is_leader, f"a leader of epoch {self.leader_epoch} truncates"
        is_loss = log_end_offset < self.offsets.high_watermark
        self.offsets.high_watermark = min(self.offsets.high_watermark, log_end_offset)
        self.announced = min(self.announced, log_end_offset)
        return is_loss

    def on_log_start_moved(self) -> None:
        """Raise the high watermark to the log start offset: only committed records are ever deleted."""
        self.offsets.high_watermark = max(self.offsets.high_watermark, self.offsets.log_start)

    # -- followers

    def check_follower(self, broker_id: int, broker_epoch: int, current_leader_epoch: int) -> ErrorCode:
        """Check that a Fetch comes from a current follower of this leader. The caller checks the leader epoch first."""
        follower = self.followers.get(broker_id)
        if follower is None:
            # A follower that knows the leader epoch has a newer image than this node, and should retry.
            knows_epoch = current_leader_epoch != -1
            return ErrorCode.UNKNOWN_LEADER_EPOCH if knows_epoch else ErrorCode.NOT_LEADER_OR_FOLLOWER
        if ANY_BROKER_EPOCH < broker_epoch < follower.broker_epoch:
            return ErrorCode.NOT_LEADER_OR_FOLLOWER  # a delayed fetch from before the follower's restart
        return ErrorCode.NONE

    def on_follower_fetch(
        self, broker_id: int, fetch_offset: int, log_start_offset: int, now_ms: int, broker_epoch: int
    ) -> bool:
        """Record that a follower has all records below `fetch_offset` on disk. True if the high watermark advanced."""
        follower = self.followers[broker_id]
        follower.on_fetch(fetch_offset, log_start_offset, self.offsets.log_end, now_ms, broker_epoch)
        return self.advance()

    def is_maximal_member(self, broker_id: int) -> bool:
        """Whether a replica is in the committed ISR or in the proposed one."""
        return broker_id in self.isr or (self.proposal is not None and broker_id in self.proposal.isr)

    def propose_join(
        self,
        broker_id: int,
        own_broker_epoch: int,
        now_ms: int,
        lag_ms_max: int,
        *,
        eligible: bool,
        is_asking: bool = True,
    ) -> IsrProposal | None:
        """Propose an ISR that includes this follower, if it has caught up.

        `eligible`: its broker is unfenced, and it fetched with its registered broker epoch (KIP-841, KIP-903).
        `is_asking`: its Fetch triggered this call. Otherwise it must have been caught up within `lag_ms_max`."""
        follower = self.followers.get(broker_id)
        if follower is None or not self.is_leader or self.is_maximal_member(broker_id):
            return None
        caught_up = follower.is_caught_up(self.offsets.log_end, now_ms, lag_ms_max)
        joining = eligible and caught_up and follower.keeps_up
        if joining != follower.is_joining:
            follower.is_joining = joining
            self._recompute_in_sync()
        end = follower.log_end_offset
        if not eligible or self.proposal is not None or not (is_asking or caught_up):
            return None
        if end < self.offsets.high_watermark or end < self.epoch_start_offset:
            return None
        return self._propose((*self.isr, broker_id), own_broker_epoch)

    def lag_deadline_ms(self, lag_ms_max: int) -> int | None:
        """Return when a follower that holds back the high watermark will have lagged too long; None if none lags."""
        return lag_deadline_ms(self._counted, self.offsets.log_end, lag_ms_max)

    def propose_shrink(self, own_broker_epoch: int, now_ms: int, lag_ms_max: int) -> IsrProposal | None:
        """Propose an ISR without the followers that lag too long, and stop waiting for those not yet in the ISR."""
        late = {
            follower.broker_id
            for follower in self._counted
            if not follower.is_caught_up(self.offsets.log_end, now_ms, lag_ms_max)
        }
        for broker_id in late:
            self.followers[broker_id].is_joining = False
        self._recompute_in_sync()
        kept = tuple(broker_id for broker_id in self.isr if broker_id not in late)
        if not self.is_leader or self.proposal is not None or kept == self.isr:
            return None
        return self._propose(kept, own_broker_epoch)

    def on_proposal_answered(self, proposal: IsrProposal, answer: IsrAnswer) -> IsrOutcome:
        """Apply the AlterPartition response to an ISR proposal. The caller then tries to advance the high watermark."""
        if self.proposal is not proposal:
            return IsrOutcome.OUTDATED
        outcome = outcome_of(answer.error)
        if outcome is IsrOutcome.REFUSED:
            self.proposal = None
            self._recompute_in_sync()
        elif outcome is IsrOutcome.APPLIED:
            if answer.leader_epoch != self.leader_epoch or answer.partition_epoch < self.partition_epoch:
                return IsrOutcome.OUTDATED
            self.proposal = None
            has_shrunk = not set(self.isr) <= set(answer.isr)
            self._awaits_image = self._awaits_image or has_shrunk
            self._set_isr(answer.isr, answer.partition_epoch)
        return outcome

    def low_watermark(self, live: Iterable[int], log_start_offset: int) -> int:
        """The smallest log start offset of this leader and of the followers among `live`; -1 while one is unknown."""
        followers = self.followers
        starts = [followers[broker_id].log_start_offset for broker_id in live if broker_id in followers]
        return min([log_start_offset, *starts])

    # -- settings

    def set_min_insync_replicas(self, number: int) -> bool:
        """Apply a new `min.insync.replicas` of the topic. True if the high watermark advanced."""
        self.min_insync_replicas = number
        if not self.is_leader:
            return False
        self._recompute_in_sync()
        return self.advance()

    # -- the ISR

    def _propose(self, isr: tuple[int, ...], own_broker_epoch: int) -> IsrProposal:
        assert self.is_leader, (
            f"{isr} is proposed by a follower of {self.leader} in epoch {self.leader_epoch}"
        )
        assert self.proposal is None, f"{isr} is proposed while {self.proposal} has no response"
        members = []
        for broker_id in isr:
            follower = self.followers.get(broker_id)
            epoch = ANY_BROKER_EPOCH if follower is None else follower.broker_epoch
            members.append(IsrMember(broker_id, own_broker_epoch if broker_id == self.node_id else epoch))
        self.proposal = IsrProposal(self.leader_epoch, self.partition_epoch, tuple(members))
        self._recompute_in_sync()
        return self.proposal

    def _set_isr(self, isr: tuple[int, ...], partition_epoch: int) -> None:
        assert partition_epoch >= self.partition_epoch, (
            f"the partition epoch would go back from {self.partition_epoch} to {partition_epoch}"
        )
        self.isr = isr
        self.partition_epoch = partition_epoch
        self._recompute_in_sync()

    def _recompute_in_sync(self) -> None:
        """Recompute which followers the high watermark waits for, and whether `min.insync.replicas` is met."""
        for broker_id, follower in self.followers.items():
            if self.is_maximal_member(broker_id):
                follower.is_joining = False
        self._counted = [
            follower
            for broker_id, follower in self.followers.items()
            if follower.is_joining or self.is_maximal_member(broker_id)
        ]
        wanted = 1 if self._led is None else self._led.needed_in_sync(self.min_insync_replicas)
        # Count hosts too, because a replica that moves between two processes of a host is in the ISR twice for a while.
        hosts = {self.host_of(broker_id) for broker_id in (self.node_id, *self.followers)}
        hosts_in_sync = {self.host_of(broker_id) for broker_id in self.isr}
        self.has_enough_replicas = (
            len(self.isr) >= wanted
            and len(hosts_in_sync) >= min(wanted, len(hosts))
            and not self._has_eligible_others
        )
