"""Applies metadata changes to this broker's replicas: it starts to lead, follow or delete partitions.

Only the partitions that changed are visited. Metadata deltas are applied in order, yielding to the event loop, and
always with the newest image. New followers are opened in the background, leaders at their first use. A replica that is
not in the log directory that the metadata names does not fetch until that is corrected (`log_dirs/directories`).

The log of a reassigned replica or a deleted topic is deleted, also at the first image after a start. The log of a topic
that the metadata merely lacks stays on disk and causes a warning; it is renamed when a new topic needs its name."""

from __future__ import annotations

import asyncio
import logging
from collections import OrderedDict, deque
from collections.abc import Sequence
from itertools import compress, count
from operator import is_not
from pathlib import Path
from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.log_dirs.directories import DirectoryAssignments
from odradek.node.metadata.delta import MetadataDelta
from odradek.node.metadata.image import PartitionImage, TopicImage
from odradek.node.metadata.queue_kinds import SHORT_LIVED_PREFIXES
from odradek.node.partition.partition import LocalPartition
from odradek.node.partition.ports import ReplicationPorts
from odradek.node.partition.replicas import Replicas
from odradek.node.replication.follower.fetchers import ReplicaFetchers
from odradek.node.replication.isr_tracker import IsrTracker
from odradek.node.replication.parked_followers import ParkedFollowers
from odradek.proto.amqp.names import is_generated
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.manager.log_dirs import LogDirs

log = logging.getLogger(__name__)

TOPIC: Final = 2
BROKER: Final = 4
"""The resource types of configs, with the numbers of Kafka's protocol."""

_WAIT_WHILE_OPENING_MS: Final = 5
_RETRY_MS: Final = 1_000
_NAMED_MAX: Final = 20
"""The warning about unknown logs names at most this many."""


class ReplicaAssignments:
    """Makes each local replica a leader or a follower, or removes it, as the metadata says."""

    def __init__(
        self,
        replicas: Replicas,
        isr_tracker: IsrTracker,
        fetchers: ReplicaFetchers,
        logs: LogDirs,
        directories: DirectoryAssignments,
        parked_followers: ParkedFollowers,
        ports: ReplicationPorts,
    ) -> None:
        self._replicas = replicas
        self._node_id = replicas.node_id
        self._isr_tracker = isr_tracker
        self._fetchers = fetchers
        self._logs = logs
        self._parked_followers = parked_followers
        self._directories = directories
        self._image, self._clock = ports.image, ports.clock
        self._timer = ports.new_timer(self._on_retry)
        self._to_open: OrderedDict[tuple[str, int], None] = OrderedDict()
        self._failed_to_open: dict[tuple[str, int], None] = {}
        self._misplaced: set[LocalPartition] = set()
        """The followers that do not fetch until the metadata has their actual log directory."""
        self._opening: asyncio.Future[None] | None = None
        self._is_first = True
        self._is_stopped = False
        self._deltas: deque[MetadataDelta] = deque()  # not applied yet
        self._expected: set[int] = set()  # nodes that are about to follow more partitions of this one
        replicas.on_outdated, replicas.on_closed = self._on_outdated, self._forget

    def applied_index(self) -> int:
        """Return the metadata offset for BrokerHeartbeat. On a fenced broker it omits the changes that have not reached
        all partitions, so that the controller does not unfence the broker before they have."""
        return (self._deltas[0].before if self._is_rejoining() else self._image()).applied_index

    def _is_rejoining(self) -> bool:
        broker = self._image().brokers.get(self._node_id)
        return bool(self._deltas) and (broker is None or broker.fenced)

    def stop(self) -> None:
        self._is_stopped = True
        self._timer.cancel()
        self._replicas.stop()
        if self._opening is not None:
            self._opening.cancel()

    def on_image(self, delta: MetadataDelta, image: object) -> None:
        """Apply a metadata change to the replicas. Called for each in order; the first has the whole state at start."""
        is_first, self._is_first = self._is_first, False
        deleted = list(delta.deleted_topics.values())
        if is_first:
            self._replicas.deletions.resume(delta.deleted_earlier)
        else:
            self._replicas.on_topics_created(delta.created_ids)
        reconfigured = self._reconfigured(delta)
        if deleted or reconfigured:
            self._replicas.on_topics_changed(deleted, reconfigured)
        if self._is_stopped:
            self._replicas.stop()
        else:
            self._deltas.append(delta)
            self._replicas.updates.add(self._apply(delta, is_first=is_first))

    def _apply(self, delta: MetadataDelta, *, is_first: bool) -> Steps[None]:
        try:
            for topic_id, topic in delta.changed_topics.items():
                before = delta.before.topics_by_id.get(topic_id)
                yield from self._apply_topic(topic, () if before is None else before.partitions)
            if is_first:
                yield from self._sweep(delta)
            if delta.changed_brokers:
                self._isr_tracker.on_brokers_changed(delta.changed_brokers.keys())
            expected, self._expected = self._expected - {self._node_id}, set()
            self._parked_followers.expect(expected, self._timer.monotonic_ms())
        finally:
            self._deltas.popleft()
        self._begin_opening()

    def on_damaged(self, topic: TopicImage, index: int) -> None:
        """Reapply the metadata to a replica after a read found corrupt or missing records, so that it may resign."""
        self._apply_partition(topic.topic_id, index)

    def apply_again(self, topic_id: bytes, index: int) -> None:
        """Reapply the metadata to a replica whose log has not allowed it to lead."""
        self._apply_partition(topic_id, index)

    def _on_outdated(self, partition: LocalPartition) -> None:
        topic = self._image().topic(partition.topic)
        if topic is not None and topic.partitions[partition.index] is not partition.image:
            self._apply_partition(topic.topic_id, partition.index)

    def _reconfigured(self, delta: MetadataDelta) -> list[str]:
        kinds = {kind for kind, _ in delta.changed_configs}
        # The default of any topic config may have changed, or the format that logs may write.
        if BROKER in kinds or delta.before.features != self._image().features:
            return [topic.name for topic in delta.before.topics_by_id.values()]
        return [name for kind, name in delta.changed_configs if kind == TOPIC]

    def _apply_topic(self, topic: TopicImage, before: Sequence[PartitionImage]) -> Steps[None]:
        partition_images = topic.partitions
        # Compares identities without a Python loop: one of thousands of partitions may have changed.
        for index in compress(count(), map(is_not, before, partition_images)):
            if before[index] != partition_images[index]:
                self._apply_partition(topic.topic_id, index, was_here=self._node_id in before[index].replicas)
            yield
        for index in range(len(before), len(partition_images)):
            self._apply_partition(topic.topic_id, index)
            yield

    def _apply_partition(self, topic_id: bytes, index: int, *, was_here: bool = False) -> None:
        topic = self._image().topics_by_id.get(topic_id)
        if topic is None:
            return
        self._replicas.deletions.purge(topic.name, index)
        partition_image, partition = topic.partitions[index], self._replicas.get(topic.name, index)
        if self._node_id not in partition_image.replicas:
            if partition is not None or was_here:
                log.info("%s-%d: the replica is removed from this node", topic.name, index)
                self._replicas.remove(topic.name, index)
        elif partition is not None:
            is_new = self._replicas.apply(partition, partition_image)
            may_be_followed = self._directories.may_be_followed(topic, index, partition_image)
            if partition_image.leader != self._node_id:
                self._follow(partition, is_new=is_new, may_be_followed=may_be_followed)
            elif is_new:
                self._misplaced.discard(partition)
                self._fetchers.unfollow(partition)
                self._expected.update(partition_image.replicas)
            else:
                self._isr_tracker.maybe_expand_isr(partition)
        elif partition_image.leader == self._node_id:
            self._to_open.pop((topic.name, index), None)
            self._expected.update(partition_image.replicas)
            self._directories.may_be_followed(topic, index, partition_image)
        elif partition_image.leader >= 0:
            self._open_soon((topic.name, index))
        else:  # no leader: this replica may be electable once the controller knows its directory
            self._directories.may_be_followed(topic, index, partition_image)

    def _follow(self, partition: LocalPartition, *, is_new: bool, may_be_followed: bool) -> None:
        """Start or stop fetching for a follower. `is_new`: its leader or leader epoch has changed."""
        if may_be_followed:
            if is_new or partition in self._misplaced:
                self._fetchers.follow(partition)
            elif self._node_id in partition.replica.isr:  # writes wait for it, so its throttle is over
                self._fetchers.end_delay(partition)
            self._misplaced.discard(partition)
        elif is_new or partition.log.damaged_offset >= 0:
            self._fetchers.unfollow(partition)
            self._misplaced.add(partition)

    def on_opened(self, partition: LocalPartition, topic: TopicImage) -> None:
        partition_image = topic.partitions[partition.index]
        if not self._directories.may_be_followed(topic, partition.index, partition_image):
            self._misplaced.add(partition)
        if self._deltas:
            # The partition was opened with the newest image, so the pending deltas will see no change in it.
            if partition_image.leader == self._node_id:
                self._expected.update(partition_image.replicas)
            else:
                self._open_soon((partition.topic, partition.index))

    def _forget(self, partition: LocalPartition) -> None:
        self._fetchers.unfollow(partition)
        self._misplaced.discard(partition)

    def _sweep(self, delta: MetadataDelta) -> Steps[None]:
        """Delete the logs of replicas that were reassigned while this broker was down, and of temporary AMQP queues.

        Any other unknown log is left to the operator, because the metadata may be from an older copy."""
        topics = {topic.name: topic for topic in delta.changed_topics.values()}
        unknown = []
        for name, index in self._logs.on_disk():
            topic = self._image().topic(name) or topics.get(name)
            if topic is None and self._is_of_temporary_queue(name, index):
                self._logs.delete(name, index, self._clock())
            elif topic is None or index >= len(topic.partitions):
                if name not in self._logs.deleted_topics.inherited and self._logs.where(name, index):
                    unknown.append(f"{name}-{index}")
            elif self._node_id not in topic.partitions[index].replicas:
                self._apply_partition(topic.topic_id, index, was_here=True)
            yield
        # Release 0.6.0 allowed the store of tiered storage in a log directory, where it may look like a log.
        unknown = [one for one in unknown if one not in Path(delta.remote_storage_url).parts]
        if unknown:
            log.warning(
                "%d logs on disk belong to no partition of the cluster, for example because their topic was deleted"
                " while this node was down. Remove their folders to free the space: %s",
                len(unknown),
                ", ".join(sorted(unknown)[:_NAMED_MAX]) + (", ..." if len(unknown) > _NAMED_MAX else ""),
            )

    def _is_of_temporary_queue(self, topic: str, index: int) -> bool:
        # The ids that release 0.4.0 gave to temporary topics have no mark.
        if is_generated(topic):
            return True
        return topic.startswith(SHORT_LIVED_PREFIXES) and self._logs.is_disposable(topic, index)

    # -- opening what is followed

    def _open_soon(self, key: tuple[str, int]) -> None:
        self._to_open[key] = None
        self._begin_opening()

    def _begin_opening(self) -> None:
        """Open new followers in the background. A fenced broker first applies all pending metadata changes."""
        is_idle = self._opening is None or self._opening.done()
        if self._to_open and is_idle and not self._is_rejoining():
            self._fetchers.limit_max_wait(_WAIT_WHILE_OPENING_MS)
            self._opening = slices.later(self._open_all())

    def _open_all(self) -> Steps[None]:
        while self._to_open:
            key = next(iter(self._to_open))
            yield from self._replicas.prepare(*key)
            partition = self._replicas.find_local(*key)
            self._to_open.pop(key, None)
            if isinstance(partition, LocalPartition):
                if not partition.replica.is_leader and partition not in self._misplaced:
                    self._fetchers.follow(partition)
            elif partition is ErrorCode.KAFKA_STORAGE_ERROR:
                found = self._replicas.find_log(*key)
                if found is not None and not found.is_offline:  # logs in a failed directory stay closed
                    self._failed_to_open[key] = None
                    self._timer.schedule(self._timer.monotonic_ms() + _RETRY_MS)
            yield
        self._fetchers.limit_max_wait(None)

    def _on_retry(self, now_ms: int) -> int | None:
        """Try again to open the logs that could not be loaded, for example on a full disk."""
        failed, self._failed_to_open = self._failed_to_open, {}
        for key in failed:
            self._open_soon(key)
        return None
