"""Expands and shrinks the ISR of the partitions that this broker leads, as followers catch up or lag."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection
from typing import Final

from odradek.common.slices import Steps, begin
from odradek.node.partition.isr import FollowerProgress, IsrAnswer, IsrOutcome, IsrProposal
from odradek.node.partition.partition import LocalPartition
from odradek.node.partition.ports import ReplicationPorts
from odradek.node.partition.replica import Replica
from odradek.node.partition.replicas import Replicas
from odradek.node.replication.isr_publisher import IsrPublisher
from odradek.node.runtime.deadlines import Deadlines
from odradek.node.runtime.running_timer import RunningTimer

log = logging.getLogger(__name__)

_REFUSED_AGAIN_MS: Final = 500
"""How long to wait before an ISR change that the controller refused is considered again."""


class IsrTracker:
    """Checks followers for joining or leaving the ISR, sends the changes to the controller, and applies its responses.

    All partitions share one timer, in monotonic ms. A partition is checked only when a follower may have lagged for
    `replica.lag.time.max.ms`, so never while all followers are at the log end."""

    def __init__(self, replicas: Replicas, lag_ms_max: int, ports: ReplicationPorts) -> None:
        self._replicas = replicas
        self._image = ports.image
        self._broker_epoch = ports.broker_epoch
        self._lag_ms_max = lag_ms_max
        self._deadlines: Deadlines[LocalPartition] = Deadlines()
        self._timer = RunningTimer(ports.new_timer, self._on_due)
        self.monotonic_ms = self._timer.monotonic_ms
        """The clock of all times of followers. It leaves out the pauses of this node."""
        self._is_stopped = False
        self.publisher = IsrPublisher(
            replicas.node_id, ports.broker_epoch, ports.alter_partition, self.on_answer
        )

    def stop(self) -> None:
        self._is_stopped = True
        self.publisher.stop()

    def on_follower_fetch(
        self,
        partition: LocalPartition,
        broker_id: int,
        broker_epoch: int,
        fetch_offset: int,
        log_start_offset: int,
    ) -> None:
        """Record a valid follower's fetch offset, which may advance the high watermark or expand the ISR."""
        replica = partition.replica
        now_ms = self._timer.monotonic_ms()
        if replica.on_follower_fetch(broker_id, fetch_offset, log_start_offset, now_ms, broker_epoch):
            self._replicas.advance(partition)
        if broker_id not in replica.isr and not replica.is_maximal_member(broker_id):
            self._maybe_add(partition, broker_id, now_ms)
        if len(partition.start_waiters):
            self._replicas.check_starts(partition)

    def maybe_expand_isr(self, partition: LocalPartition) -> None:
        """Check whether a follower may join the ISR, after a change of the metadata or of the ISR."""
        replica = partition.replica
        if replica.is_leader and len(replica.isr) <= len(replica.followers):
            now_ms = self._timer.monotonic_ms()
            for broker_id in replica.followers:
                if broker_id not in replica.isr:
                    self._maybe_add(partition, broker_id, now_ms, is_asking=False)

    def on_brokers_changed(self, broker_ids: Collection[int]) -> None:
        """After a broker's registration or fencing has changed, recheck ISR expansion and waiting DeleteRecords."""
        own = self._image().brokers.get(self._replicas.node_id)
        admits_full_followers = own is not None and bool(own.unwritable)
        if admits_full_followers or any(broker_id != self._replicas.node_id for broker_id in broker_ids):
            self._visit(list(self._replicas.opened().values()), self._check_followers)

    def _check_followers(self, partition: LocalPartition) -> None:
        self.maybe_expand_isr(partition)
        if len(partition.start_waiters):
            self._replicas.check_starts(partition)

    def _visit(self, partitions: list[LocalPartition], check: Callable[[LocalPartition], None]) -> None:
        """Call `check` for those of the partitions that this broker still leads, yielding to the event loop."""

        def steps() -> Steps[None]:
            for partition in partitions:
                if self._is_stopped:
                    return
                if partition.replica.is_leader and not partition.is_closed:
                    check(partition)
                yield

        begin(steps(), unpaused=4)

    def on_answer(self, partition: LocalPartition, proposal: IsrProposal, answer: IsrAnswer) -> bool:
        """Apply the controller's response to an ISR proposal. True if the proposal has to be sent again."""
        replica = partition.replica
        before = len(replica.isr)
        outcome = replica.on_proposal_answered(proposal, answer)
        if outcome is IsrOutcome.APPLIED:
            self._replicas.isr_expands += len(replica.isr) > before
            self._replicas.isr_shrinks += len(replica.isr) < before
            log.info("%s: the ISR is %s", partition, list(answer.isr))
            self._replicas.after_isr_change(partition, advanced=replica.advance())
            self.maybe_expand_isr(partition)
            self._rewatch(partition)
        elif outcome is IsrOutcome.REFUSED:
            log.info(
                "%s: the controller rejected the ISR %s: %s", partition, list(proposal.isr), answer.error.name
            )
            if replica.advance():
                self._replicas.advance(partition)
            self._look_again(partition, self._timer.monotonic_ms() + _REFUSED_AGAIN_MS)
        elif outcome is IsrOutcome.WAIT_FOR_IMAGE:
            log.debug(
                "%s: the controller rejected the ISR %s: %s", partition, list(proposal.isr), answer.error.name
            )
        return outcome is IsrOutcome.RETRY

    def watch(self, partition: LocalPartition) -> None:
        """Schedule a check of the partition for the time when a follower could exceed `replica.lag.time.max.ms`."""
        if not partition.is_lag_watched:
            now_ms = self._timer.monotonic_ms()
            due_ms = partition.replica.lag_deadline_ms(self._lag_ms_max)
            self._look_again(partition, now_ms + self._lag_ms_max if due_ms is None else max(due_ms, now_ms))

    def _rewatch(self, partition: LocalPartition) -> None:
        due_ms = partition.replica.lag_deadline_ms(self._lag_ms_max)
        if due_ms is not None:
            self._look_again(partition, due_ms)

    def _look_again(self, partition: LocalPartition, due_ms: int) -> None:
        self._deadlines.discard(partition)
        partition.is_lag_watched = True
        self._deadlines.add(partition, due_ms)
        self._timer.schedule(due_ms)

    def _maybe_add(
        self, partition: LocalPartition, broker_id: int, now_ms: int, *, is_asking: bool = True
    ) -> None:
        replica = partition.replica
        follower = replica.followers[broker_id]
        proposal = replica.propose_join(
            broker_id,
            self._broker_epoch(),
            now_ms,
            self._lag_ms_max,
            eligible=self._is_eligible(partition, follower),
            is_asking=is_asking,
        )
        if proposal is not None:
            self.publisher.propose(partition, proposal)
        if follower.is_joining:
            self.watch(partition)
        elif replica.advance():
            self._replicas.advance(partition)

    def _is_eligible(self, partition: LocalPartition, follower: FollowerProgress) -> bool:
        """Whether the controller would admit the follower to the ISR. A refused proposal delays the high watermark."""
        broker = self._image().brokers.get(follower.broker_id)
        if broker is None or broker.fenced or broker.in_controlled_shutdown:
            return False
        replica = partition.replica
        may_join = (
            self._can_write(replica, follower.broker_id)
            or not self._can_write(replica, replica.node_id)
            or (not replica.has_enough_replicas and partition.log.config.is_trimmed_by_queue)
        )
        return may_join and follower.broker_epoch in (-1, broker.epoch)

    def _can_write(self, replica: Replica, broker_id: int) -> bool:
        broker = self._image().brokers.get(broker_id)
        return broker is None or replica.directories.get(broker_id) not in broker.unwritable

    def _on_due(self, now_ms: int) -> int | None:
        due = self._deadlines.pop_due(now_ms)
        for partition in due:
            partition.is_lag_watched = False
        self._visit(due, lambda partition: self._check_lag(partition, now_ms))
        return self._deadlines.next_deadline_ms()

    def _check_lag(self, partition: LocalPartition, now_ms: int) -> None:
        replica = partition.replica
        proposal = replica.propose_shrink(self._broker_epoch(), now_ms, self._lag_ms_max)
        if replica.advance():
            self._replicas.advance(partition)
        if proposal is not None:
            log.info(
                "%s: replicas have fallen behind, and the ISR shrinks to %s", partition, list(proposal.isr)
            )
            self.publisher.propose(partition, proposal)
        elif replica.proposal is None:
            self.maybe_expand_isr(partition)
            self._rewatch(partition)
