"""Holds what all share groups of a broker have in common: their loaded partitions, sessions and parked fetches."""

from __future__ import annotations

import logging
from collections.abc import Callable
from itertools import chain
from typing import Final

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.common.slices import UNPAUSED_STEPS, Steps, begin
from odradek.node.coordinator.runtime import Shard
from odradek.node.metadata import guards
from odradek.node.metadata.delta import MetadataDelta
from odradek.node.metadata.image import ResourceType
from odradek.node.metadata.node_bound import has_ended_with_node
from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.leader import locks
from odradek.node.queues.leader.handover import Handovers
from odradek.node.queues.leader.ownership import PartitionId
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.leader.ports import SharePorts
from odradek.node.queues.leader.sessions import ShareSession, ShareSessions
from odradek.node.queues.leader.shard_writer import ShardWriter
from odradek.node.queues.leader.store import GroupStore
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.runtime.deadlines import Deadlines
from odradek.node.runtime.deferred import Deferred
from odradek.node.runtime.memory_limit import MemoryLimit
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import HandedPartition

_RESPONSE_BYTES_MAX: Final = 4 * 1024 * 1024
"""The most bytes of records in a response, because they are copied into memory without a pause."""

log = logging.getLogger(__name__)


class ShareService:
    """Finds and loads the share partitions that this broker leads, like Kafka's `SharePartitionManager`."""

    def __init__(self, ports: SharePorts, memory: MemoryLimit) -> None:
        self.ports = ports
        self.access = ports.access
        self.memory = memory
        self.response_bytes_max = min(ports.config().fetch_max_bytes, _RESPONSE_BYTES_MAX)
        self.refusals = RateLimitedLog(log)
        self.groups: dict[str, GroupStore] = {}
        self.acls = ports.image().acls
        sessions_max = int(str(ports.config().value("group.share.max.share.sessions")))
        self.sessions = ShareSessions(sessions_max, self.close_session, ports.image)
        self.deadlines: Deadlines[Callable[[], None]] = Deadlines()
        """The parked fetches, each as the callback that tries to acquire once more, and answers at its deadline."""
        self.unsent: dict[Callable[[], None], int] = {}
        """Callbacks that put back the records of a fetch whose acknowledgements are slow to store, with deadlines."""
        self.timer = ports.new_timer(self._on_due)
        self._writers: dict[Shard, ShardWriter] = {}
        self._handovers = Handovers(ports)
        self._is_stopped = False

    def loaded(self, group_id: str, key: PartitionId) -> SharePartition | None:
        """Return a share partition if it is in memory, and belongs to the present leader epoch."""
        group = self.groups.get(group_id)
        found = None if group is None else group.partitions.get(key)
        if found is None or found.is_led:
            return found
        found.close(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        return None

    def find(self, group_id: str, key: PartitionId) -> Steps[SharePartition]:
        """Return a share partition, and begin to load it if necessary. Raises ShareError."""
        if (found := self.loaded(group_id, key)) is not None:
            found.is_found_again = True
            return found
        topic_id, index = key
        topic = self.ports.image().topics_by_id.get(topic_id)
        if topic is None:
            raise ShareError(ErrorCode.UNKNOWN_TOPIC_ID)
        yield from self.ports.replicas.prepare(topic.name, index)
        partition = self.ports.replicas.find(topic.name, index)
        if not isinstance(partition, LocalPartition):
            raise ShareError(partition)
        if partition.topic_id != topic_id:
            raise ShareError(ErrorCode.UNKNOWN_TOPIC_ID)
        if refusal := guards.share_reading(self.ports.image(), topic.name):
            raise ShareError(*refusal)
        if self._is_stopped:
            raise ShareError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        if partition.log.is_offline:
            raise ShareError(ErrorCode.KAFKA_STORAGE_ERROR)
        # Another request may have opened it during a pause. That load began after this request, and needs no repeat.
        if (found := self.loaded(group_id, key)) is not None:
            return found
        if group_id not in self.groups:
            self.groups[group_id] = self._new_group(group_id)
        return self.groups[group_id].open(partition)

    def _new_group(self, group_id: str) -> GroupStore:
        shard = self.ports.coordinators.shard(group_id)
        if shard not in self._writers:
            self._writers[shard] = ShardWriter(self.ports, shard)
        return GroupStore(self.ports, group_id, self._writers[shard], self._handovers, self.groups.pop)

    def close_session(self, session: ShareSession) -> list[Deferred[ErrorCode]]:
        """Remove a session, and release its member's records. The results resolve when that is stored."""
        self.sessions.remove(session)
        partitions = self._partitions_of(session)
        member_id = session.member_id
        held = sum(span.end - span.first for one in partitions for span in one.held_by(member_id))
        return [locks.release_all(one, member_id, is_alone=held == 1) for one in partitions]

    def follow_stream(self, session: ShareSession, stream_number: int) -> None:
        """Hand a session to a later Receive stream of its worker. Raises ShareError for an earlier one."""
        if stream_number < session.stream_number:
            raise ShareError(ErrorCode.FENCED_INSTANCE_ID, "The worker has opened a later stream.")
        is_first = not session.stream_number
        session.stream_number = stream_number
        if is_first:
            return
        session.end_waits()
        for partition in self._partitions_of(session):
            locks.on_new_stream(partition, session.member_id)

    def _partitions_of(self, session: ShareSession) -> list[SharePartition]:
        group = self.groups.get(session.group_id)
        return list(group.partitions.values()) if group else []

    def on_image(self, delta: MetadataDelta) -> None:
        """Follow a change of the metadata. That walks all groups only if brokers, their settings or features change."""
        image = self.ports.image()
        if image.acls is not self.acls:
            self.acls = image.acls
            if self.access.is_enabled:
                begin(self._retry_parked(list(self.deadlines)), UNPAUSED_STEPS)
        if self.groups and (group_ids := self._reconfigured(delta)):
            begin(self._configure(group_ids), UNPAUSED_STEPS)
        if delta.changed_brokers and delta.before.declared_queues:
            begin(self._release_gone(), UNPAUSED_STEPS)
        # A consumer's node closes the session of a deleted queue only once, and may be cut off.
        for topic in delta.deleted_topics.values():
            for session in list(self.sessions.node_bound.get(topic.name, ())):
                self.sessions.remove(session)

    def _retry_parked(self, parked: list[Callable[[], None]]) -> Steps[None]:
        """Have parked fetches notice that the ACLs have changed."""
        for retry in parked:
            if retry in self.deadlines:
                self.deadlines.discard(retry)
                retry()
            yield

    def _release_gone(self) -> Steps[None]:
        """End the locks and the sessions of the members that have ended with their node."""
        image = self.ports.image()
        node_bound = chain.from_iterable(self.sessions.node_bound.values())
        gone = [one for one in node_bound if has_ended_with_node(image, one.member_id)]
        for session in gone:
            self.sessions.remove(session)  # first, or its parked fetch would get the released records
        for partition in [one for group in self.groups.values() for one in group.partitions.values()]:
            locks.release_gone(partition)
            yield
        for session in gone:
            self.close_session(session)
            yield

    def _reconfigured(self, delta: MetadataDelta) -> list[str]:
        """Return the groups whose settings may have changed. A topic's settings arrive through its log."""
        if self.ports.image().features != delta.before.features:
            return list(self.groups)
        group_ids = list(delta.reconfigured_queues)
        for kind, name in delta.changed_configs:
            if kind == ResourceType.GROUP:
                group_ids.append(name)
            elif kind == ResourceType.BROKER:
                return list(self.groups)
        return group_ids

    def _configure(self, group_ids: list[str]) -> Steps[None]:
        for group_id in group_ids:
            group = self.groups.get(group_id)
            if group is not None:
                group.configure()
            yield

    def _on_due(self, now_ms: int) -> int | None:
        due = [put_back for put_back, due_ms in self.unsent.items() if due_ms <= now_ms]
        due += self.deadlines.pop_due(now_ms)
        begin((expire() for expire in due), UNPAUSED_STEPS)
        next_ms = [self.deadlines.next_deadline_ms(), *self.unsent.values()]
        return min(filter(None, next_ms), default=None)

    async def hand_over(self, asked: list[HandedPartition]) -> None:
        """Serve a new leader: return when this broker has stored its last changes of these share partitions."""
        if self._loaded_among(asked):  # this broker has yet to learn of the election
            await self.ports.router.catch_up()
        for partition in self._loaded_among(asked):
            partition.close(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        await self._handovers.written((one.group_id, one.topic_id, one.partition) for one in asked)

    def _loaded_among(self, asked: list[HandedPartition]) -> list[SharePartition]:
        found = (self.loaded(one.group_id, (one.topic_id, one.partition)) for one in asked)
        return [partition for partition in found if partition is not None]

    async def hand_over_all(self) -> None:
        """Serve no more, and store the last changes of all share partitions."""
        self._close_all()
        await self._handovers.all_written()

    def stop(self) -> None:
        self._handovers.stop()
        self._close_all()
        for writer in self._writers.values():
            writer.stop()
        self.ports.wakeups.stop()

    def _close_all(self) -> None:
        self._is_stopped = True
        for group in list(self.groups.values()):
            for partition in list(group.partitions.values()):
                partition.close(ErrorCode.NOT_LEADER_OR_FOLLOWER)
