"""Answers the writes that wait in a partition, when they are safe.

Below the high watermark a record is on every replica that the controller may elect, whatever it has decided meanwhile
(`replica`). So `acks=all` needs no lease. An unclean election loses such a record whenever it was acknowledged.

A record on this node's disk alone is safe only while no other node leads. So `acks=1` waits for the lease. An error
instead would make the producer send again what this leader keeps. A node that was fenced gets no lease before its
partitions know of the fence, and that fails what waits in them.
"""

from __future__ import annotations

from typing import Final

from odradek.common.slices import Steps, begin
from odradek.node.partition.partition import LocalPartition, OffsetWaiter
from odradek.node.partition.ports import ReplicationPorts
from odradek.node.runtime.serial_queue import SerialQueue
from odradek.proto.kafka.errors import ErrorCode

_UNPAUSED_STEPS: Final = 24


class Acknowledgements:
    """Decides when a waiting write is answered. `updates`: changes of the image that some partitions still lack."""

    def __init__(self, node_id: int, ports: ReplicationPorts, updates: SerialQueue) -> None:
        self._node_id = node_id
        self._ports = ports
        self._updates = updates
        self._awaiting_lease: dict[LocalPartition, None] = {}

    def on_committed(self, partition: LocalPartition) -> None:
        """Answers the writes that the high watermark has passed."""
        self._confirm(partition, partition.produce_waiters.advance(partition.replica.offsets.high_watermark))

    def on_durable(self, partition: LocalPartition) -> None:
        """Answers the writes that waited for this node's disk."""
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
        """Whether an image that has not reached the partition yet has ended its leadership."""
        topic = self._ports.image().topic(partition.topic)
        if topic is None or topic.topic_id != partition.topic_id:
            return True
        return topic.partitions[partition.index].leader != self._node_id
