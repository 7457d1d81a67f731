"""Acknowledges the writes that wait in a partition, as soon as they cannot be lost.

`acks=1` waits until the broker holds its lease, the period in which the controller cannot have fenced it: a record on
this disk alone is safe only while no other broker leads. An error instead would make the producer send a duplicate. A
fenced broker regains its lease only after its partitions have applied the fencing, which fails their waiting writes.

`acks=all` needs no lease: a record below the high watermark is on every replica that the controller may elect, even if
it has already replaced this leader. An unclean election would lose the record however late it was acknowledged."""

from __future__ import annotations

from typing import Final

from odradek.common.slices import Steps, begin
from odradek.node.partition.partition import LocalPartition, OffsetWaiter
from odradek.node.partition.ports import ReplicationPorts
from odradek.node.runtime.serial_queue import SerialQueue
from odradek.proto.kafka.errors import ErrorCode

_UNPAUSED_STEPS: Final = 24


class Acknowledgements:
    """Acknowledges waiting Produce requests, or fails them if new metadata has ended this broker's leadership."""

    def __init__(self, node_id: int, ports: ReplicationPorts, updates: SerialQueue) -> None:
        self._node_id = node_id
        self._ports = ports
        self._updates = updates
        self._awaiting_lease: dict[LocalPartition, None] = {}

    def on_committed(self, partition: LocalPartition) -> None:
        """Acknowledges the acks=all writes that are now below the high watermark."""
        self._confirm(partition, partition.produce_waiters.advance(partition.replica.offsets.high_watermark))

    def on_durable(self, partition: LocalPartition) -> None:
        """Acknowledges the acks=0 and acks=1 writes that are on disk now, as soon as the broker holds its lease."""
        if self._ports.is_lease_held():
            end = partition.replica.offsets.acknowledgeable_end
            self._confirm(partition, partition.durable_waiters.advance(end))
        else:
            self._awaiting_lease[partition] = None

    def on_lease_renewed(self) -> None:
        if self._awaiting_lease:
            partitions, self._awaiting_lease = list(self._awaiting_lease), {}
            begin(self._resume(partitions), _UNPAUSED_STEPS)

    def _resume(self, partitions: list[LocalPartition]) -> Steps[None]:
        for partition in partitions:
            self.on_durable(partition)
            yield

    def _confirm(self, partition: LocalPartition, passed: list[OffsetWaiter]) -> None:
        if passed and self._updates and self._is_deposed(partition):
            for waiter in passed:
                waiter.on_failed(partition, ErrorCode.NOT_LEADER_OR_FOLLOWER)
        else:
            for waiter in passed:
                waiter.on_passed(partition)

    def _is_deposed(self, partition: LocalPartition) -> bool:
        """Whether the newest metadata, not yet applied to the partition, has deleted it or ended this leadership."""
        topic = self._ports.image().topic(partition.topic)
        if topic is None or topic.topic_id != partition.topic_id:
            return True
        return topic.partitions[partition.index].leader != self._node_id
