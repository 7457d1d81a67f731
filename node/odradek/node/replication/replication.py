"""Constructs and connects the parts of replication on a broker: replicas, ISR changes, fetchers and throttles."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from odradek.node.log_dirs.directories import DirectoryAssignments
from odradek.node.metadata.delta import MetadataDelta
from odradek.node.metadata.image import TopicImage
from odradek.node.partition.partition import LocalPartition
from odradek.node.partition.ports import ReplicationPorts
from odradek.node.partition.replicas import Replicas
from odradek.node.replication.assignments import ReplicaAssignments
from odradek.node.replication.config import ReplicationConfig
from odradek.node.replication.follower.catch_up import CatchUp
from odradek.node.replication.follower.fetchers import ReplicaFetchers
from odradek.node.replication.follower.follower import FollowerPorts
from odradek.node.replication.isr_tracker import IsrTracker
from odradek.node.replication.parked_followers import ParkedFollowers
from odradek.node.replication.replica_selector import ReplicaView, select
from odradek.node.replication.throttle import ReplicationThrottle
from odradek.storage.manager.log_dirs import LogDirs
from odradek.storage.partition.partition_log import PartitionLog


class Replication:
    """The entry point to a broker's replication, which passes metadata changes and disk failures to its parts."""

    def __init__(
        self, node_id: int, logs: LogDirs, config: ReplicationConfig, ports: ReplicationPorts
    ) -> None:
        self._node_id = node_id
        self._ports = ports
        self._is_first = True
        self.is_rack_aware = config.is_rack_aware
        # The replicas note when followers were caught up, and the tracker judges that.
        of_replicas = replace(ports, monotonic=lambda: self.isr_tracker.monotonic_ms())
        self.replicas = Replicas(node_id, logs, of_replicas, self._on_opened, self._on_behind)
        self.isr_tracker: IsrTracker = IsrTracker(self.replicas, config.lag_ms_max, ports)
        self.throttle = ReplicationThrottle(node_id, ports.monotonic)
        self.parked_followers = ParkedFollowers()
        self.fetchers = ReplicaFetchers(
            FollowerPorts(
                node_id,
                ports.broker_epoch,
                ports.peers,
                ports.memory,
                config,
                CatchUp(self.replicas, ports.clock),
                self.throttle,
                ports.monotonic,
                ports.on_leader_unreachable,
            )
        )
        self.directories = DirectoryAssignments(self.replicas, logs, ports)
        self.assignments = ReplicaAssignments(
            self.replicas,
            self.isr_tracker,
            self.fetchers,
            logs,
            self.directories,
            self.parked_followers,
            ports,
        )

    def _on_opened(self, partition: LocalPartition, topic: TopicImage) -> None:
        self.assignments.on_opened(partition, topic)

    def _on_behind(self, partition: LocalPartition) -> None:
        self.isr_tracker.watch(partition)

    def on_image(self, delta: MetadataDelta, image: object) -> None:
        """Apply a metadata change to throttles and replicas. Called for every image, in order."""
        is_first, self._is_first = self._is_first, False
        if is_first or delta.changes_broker_configs:
            self.throttle.set_rates(*self._ports.throttle_rates())
        self.assignments.on_image(delta, image)
        if delta.changes_broker_configs or delta.reconfigures_topics:
            self.fetchers.on_throttle_changed()

    def on_damage(self, name: str) -> None:
        """Reconsider whether the replica `topic-partition` may lead, after a read found corrupt or missing records."""

        def apply_again() -> None:
            topic_name, _, index = name.rpartition("-")
            topic = self._ports.image().topic(topic_name)
            if topic is not None and int(index) < len(topic.partitions):
                self.assignments.on_damaged(topic, int(index))

        self._ports.call_soon(apply_again)  # not in the middle of the read

    def on_log_dir_failure(self, logs: Sequence[PartitionLog]) -> None:
        """Stop serving and fetching these logs, whose directory went offline."""
        self.fetchers.on_log_dir_failure(self.replicas.on_log_dir_failure(logs))

    def preferred_replica(self, partition: LocalPartition, rack_id: str, offset: int) -> int:
        """The broker from which a consumer in this rack should read (KIP-392); -1 for this one, the leader."""
        own = self._ports.image().brokers.get(self._node_id)
        replica = partition.replica
        start, end = partition.log.log_start_offset, replica.log_end_offset
        leader = ReplicaView(self._node_id, None if own is None else own.rack, start, end, 0)
        followers = []
        for broker_id, progress in replica.followers.items():
            broker = self._ports.image().brokers.get(broker_id)
            # A replica out of sync may hold the offset, and then have nothing more for a long time.
            is_in_sync = broker_id in replica.isr
            if is_in_sync and broker is not None and not broker.fenced and not broker.in_controlled_shutdown:
                followers.append(
                    ReplicaView(
                        broker_id,
                        broker.rack,
                        progress.log_start_offset,
                        progress.log_end_offset,
                        progress.caught_up_ms,
                    )
                )
        chosen = select(rack_id, leader, followers, offset)
        return -1 if chosen == self._node_id else chosen

    def stop(self) -> None:
        """Stop fetching from leaders and proposing ISR changes."""
        self.fetchers.stop()
        self.isr_tracker.stop()
