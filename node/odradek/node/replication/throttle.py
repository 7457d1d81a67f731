"""Replication throttles: how fast replicas that are not in sync may be brought up to date.

The topic configs `leader.replication.throttled.replicas` (sending) and `follower.replication.throttled.replicas`
(receiving) list the throttled replicas, as partition:broker or *. The broker configs
`leader.replication.throttled.rate` and `follower.replication.throttled.rate` limit their total bytes per second.
`odradek.reassignment.throttled.rate` needs no list: it limits the replicas that reassignments add, in both directions.
In-sync replicas are never throttled, because writes wait for them. Source: KIP-73. Kafka measures over windows; here
one response may overdraw a token bucket."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from odradek.node.partition.partition import LocalPartition
from odradek.node.runtime.token_bucket import TokenBucket

UNLIMITED: Final = 2**63 - 1


class ReplicationThrottle:
    """The token buckets that limit what a broker sends as leader and fetches as follower: for each direction, one for
    the listed replicas and one for those that reassignments add."""

    def __init__(self, node_id: int, monotonic: Callable[[], int]) -> None:
        self._node_id = node_id
        self._monotonic = monotonic
        self.is_set = False
        """Whether any rate is limited. If not, callers need not ask or tell the throttle anything."""
        self._leader: TokenBucket | None = None
        self._follower: TokenBucket | None = None
        self._moves_out: TokenBucket | None = None
        self._moves_in: TokenBucket | None = None

    def set_rates(self, leader_rate: int, follower_rate: int, reassignment_rate: int = UNLIMITED) -> None:
        """Set the limits, in bytes per second."""
        self._leader = self._bucket(self._leader, leader_rate)
        self._follower = self._bucket(self._follower, follower_rate)
        self._moves_out = self._bucket(self._moves_out, reassignment_rate)
        self._moves_in = self._bucket(self._moves_in, reassignment_rate)
        self.is_set = min(leader_rate, follower_rate, reassignment_rate) < UNLIMITED

    def _bucket(self, bucket: TokenBucket | None, rate: int) -> TokenBucket | None:
        if rate >= UNLIMITED:
            return None
        if bucket is None or bucket.rate != rate:
            return TokenBucket(rate, self._monotonic())
        return bucket

    def may_send(self, partition: LocalPartition, follower_id: int) -> bool:
        """Whether the leader's replication throttles allow sending this partition's records to the follower now."""
        for bucket in self._sending(partition, follower_id):
            now_ms = self._monotonic()
            if bucket.free_at_ms(now_ms) > now_ms:
                return False
        return True

    def on_sent(self, partition: LocalPartition, follower_id: int, size: int) -> None:
        for bucket in self._sending(partition, follower_id):
            bucket.take(size, self._monotonic())

    def on_received(self, partition: LocalPartition, size: int) -> None:
        for bucket in self._fetching(partition):
            bucket.take(size, self._monotonic())

    def ask_at_ms(self, partition: LocalPartition) -> int:
        """When the follower throttles allow the next fetch of the partition, in monotonic ms; 0 if unthrottled."""
        at_ms = 0
        for bucket in self._fetching(partition):
            at_ms = max(at_ms, bucket.free_at_ms(self._monotonic()))
        return at_ms

    def _sending(self, partition: LocalPartition, follower_id: int) -> tuple[TokenBucket, ...]:
        if not (self._leader or self._moves_out) or follower_id in partition.replica.isr:
            return ()
        names = partition.log.config.leader_replication_throttled_replicas
        return self._applying(partition, follower_id, names, self._leader, self._moves_out)

    def _fetching(self, partition: LocalPartition) -> tuple[TokenBucket, ...]:
        if not (self._follower or self._moves_in) or self._node_id in partition.replica.isr:
            return ()
        names = partition.log.config.follower_replication_throttled_replicas
        return self._applying(partition, self._node_id, names, self._follower, self._moves_in)

    def _applying(
        self,
        partition: LocalPartition,
        follower_id: int,
        names: tuple[str, ...],
        of_named: TokenBucket | None,
        of_added: TokenBucket | None,
    ) -> tuple[TokenBucket, ...]:
        """Return those of the two buckets that limit a follower which is not in sync."""
        is_named = bool(names) and ("*" in names or f"{partition.index}:{self._node_id}" in names)
        is_added = follower_id in partition.replica.adding
        return tuple(filter(None, (of_named if is_named else None, of_added if is_added else None)))
