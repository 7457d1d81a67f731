"""Replication throttles: how fast replicas that are not in sync may be brought up to date.

The topic configs `leader.replication.throttled.replicas` (sending) and `follower.replication.throttled.replicas`
(receiving) list the throttled replicas, as partition:broker or *. The broker configs
`leader.replication.throttled.rate` and `follower.replication.throttled.rate` limit their total bytes per second.
In-sync replicas are never throttled, because writes wait for them. Source: KIP-73. Kafka measures over windows; here
one response may overdraw a token bucket."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from odradek.node.partition.partition import LocalPartition
from odradek.node.runtime.token_bucket import TokenBucket

UNLIMITED: Final = 2**63 - 1


class ReplicationThrottle:
    """The token buckets that limit a broker's throttled replication, one as leader and one as follower."""

    def __init__(self, node_id: int, monotonic: Callable[[], int]) -> None:
        self._node_id = node_id
        self._monotonic = monotonic
        self._leader: TokenBucket | None = None
        self._follower: TokenBucket | None = None

    def set_rates(self, leader_bytes_per_second: int, follower_bytes_per_second: int) -> None:
        self._leader = self._bucket(self._leader, leader_bytes_per_second)
        self._follower = self._bucket(self._follower, follower_bytes_per_second)

    def _bucket(self, bucket: TokenBucket | None, rate: int) -> TokenBucket | None:
        if rate >= UNLIMITED:
            return None
        if bucket is None or bucket.rate != rate:
            return TokenBucket(rate, self._monotonic())
        return bucket

    def may_send(self, partition: LocalPartition, follower_id: int) -> bool:
        """Whether the leader's replication throttle allows sending this partition's records to the follower now."""
        bucket = self._leader
        if bucket is None or not self._is_leader_throttled(partition, follower_id):
            return True
        now_ms = self._monotonic()
        return bucket.free_at_ms(now_ms) <= now_ms

    def on_sent(self, partition: LocalPartition, follower_id: int, size: int) -> None:
        if self._leader is not None and self._is_leader_throttled(partition, follower_id):
            self._leader.take(size, self._monotonic())

    def on_received(self, partition: LocalPartition, size: int) -> None:
        if self._follower is not None and self._is_follower_throttled(partition):
            self._follower.take(size, self._monotonic())

    def ask_at_ms(self, partition: LocalPartition) -> int:
        """When the follower throttle allows the next fetch of the partition, in monotonic ms; 0 if unthrottled."""
        if self._follower is None or not self._is_follower_throttled(partition):
            return 0
        return self._follower.free_at_ms(self._monotonic())

    def _is_follower_throttled(self, partition: LocalPartition) -> bool:
        names = partition.log.config.follower_replication_throttled_replicas
        return self._node_id not in partition.replica.isr and self._is_named(partition, names)

    def _is_leader_throttled(self, partition: LocalPartition, follower_id: int) -> bool:
        names = partition.log.config.leader_replication_throttled_replicas
        return follower_id not in partition.replica.isr and self._is_named(partition, names)

    def _is_named(self, partition: LocalPartition, names: tuple[str, ...]) -> bool:
        return bool(names) and ("*" in names or f"{partition.index}:{self._node_id}" in names)
