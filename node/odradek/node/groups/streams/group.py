"""Models what is particular to a streams group: its topology, and the roles in which members have tasks.

Invariant: the members of one process, which share a state directory, never have a task twice.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping

from odradek.common.slices import Steps
from odradek.node.groups.assignors.sticky import Task
from odradek.node.groups.commands import EndpointPartitions, OffsetToCommit, Unit
from odradek.node.groups.group import STREAMS, GroupError
from odradek.node.groups.modern.group import ModernGroup, ModernMember, by_scope, topic_hash
from odradek.node.groups.ports import GroupPorts
from odradek.node.groups.records import ACTIVE, STANDBY, Record, Topology, TopologyRecord
from odradek.node.groups.streams.topology import (
    ConfiguredTopology,
    InvalidTopologyError,
    configure,
    topics_of,
)
from odradek.node.metadata.image import MetadataImage
from odradek.proto.kafka.errors import ErrorCode


def as_unit(role: bytes, task: Task) -> Unit:
    return role + task[0].encode(), task[1]


def tasks_in(role: bytes, units: Iterable[Unit]) -> list[Task]:
    return [(scope[1:].decode(), number) for scope, number in units if scope.startswith(role)]


def _as(role: bytes, unit: Unit) -> Unit:
    return role + unit[0][1:], unit[1]


class StreamsGroup(ModernGroup):
    """One streams group. It keeps the topology of its first member until it is deleted."""

    TYPE = STREAMS
    REVOCATION_STEP = 1

    def __init__(self, group_id: str, now_wall_ms: int, topology: Topology) -> None:
        super().__init__(group_id, now_wall_ms)
        self.topology = topology
        self.is_ready = False
        self.configured = ConfiguredTopology({}, {}, [], None)
        self.topics_hash = 0
        self.inputs = {
            part.subtopology_id: [*part.source_topics, *(one.name for one in part.repartition_source_topics)]
            for part in topology.subtopologies
        }
        self._readers = {topic: name for name, topics in self.inputs.items() for topic in topics}
        # As in Kafka, the rest is not stored.
        self.delayed_until_ms = 0  # the end of the initial rebalance delay
        self.shutdown_by: str | None = None  # the member that has asked all to stop
        self.task_offsets: dict[ModernMember, Mapping[Task, int]] = {}
        self.task_end_offsets: dict[ModernMember, Mapping[Task, int]] = {}
        self.endpoints_epoch = 0
        self._endpoints: dict[ModernMember, EndpointPartitions] = {}

    def resolve(self, image: MetadataImage, ports: GroupPorts) -> Steps[None]:
        try:
            configured = yield from configure(self.topology, image)
        except InvalidTopologyError as error:
            raise GroupError(ErrorCode.STREAMS_INVALID_TOPOLOGY, str(error)) from None
        digest = 0
        for topic in map(image.assignable_topic, topics_of(self.topology)):
            digest += topic_hash(topic) if topic and self._is_needed(topic.name, configured) else 0
            yield
        if image.applied_index >= self.resolved_index:
            self.configured, self.topics_hash, self.resolved_index = configured, digest, image.applied_index

    def _is_needed(self, topic: str, configured: ConfiguredTopology) -> bool:
        return topic in self._readers or topic in configured.partitions

    def records(self) -> Iterator[Record]:
        yield from super().records()
        yield TopologyRecord(group_id=self.group_id, topology=self.topology)

    def remove(self, member: ModernMember) -> None:
        super().remove(member)
        self.task_offsets.pop(member, None)
        self.task_end_offsets.pop(member, None)
        if member.profile.endpoint_host is not None:
            self.note_endpoint_change(member)
        if not self.members:
            self.shutdown_by = None

    # Roles. A task that stays with its member changes its role in place, and so keeps its open state stores.

    def keeps(self, unit: Unit, wanted: Collection[Unit]) -> bool:
        return unit in wanted or _as(ACTIVE, unit) in wanted

    def is_free(self, member: ModernMember, unit: Unit) -> bool:
        active, standbys = (self.holders.get(_as(role, unit), ()) for role in (ACTIVE, STANDBY))
        if unit[0].startswith(ACTIVE) and any(one is not member for one in active):
            return False
        process_id = member.profile.process_id
        return not any(
            one is not member and one.profile.process_id == process_id for one in active + standbys
        )

    def change_roles(self, member: ModernMember, assigned: dict[Unit, int], revoking: Iterable[Unit]) -> None:
        for standby in (_as(STANDBY, unit) for unit in revoking):
            if standby in member.target and self.is_free(member, standby):
                assigned[standby] = self.assignment_epoch
        for unit in [unit for unit in assigned if unit[0].startswith(ACTIVE)]:
            assigned.pop(_as(STANDBY, unit), None)

    # Offsets

    def unit_of(self, offset: OffsetToCommit) -> Unit | None:
        name = self._readers.get(offset.topic)
        return None if name is None else as_unit(ACTIVE, (name, offset.partition))

    def read_subscriptions(self) -> Steps[None]:
        self.subscribed_topics = frozenset(self._readers if self.members else ())
        yield from ()

    # Interactive queries

    def note_endpoint_change(self, member: ModernMember) -> None:
        self.endpoints_epoch += 1
        self._endpoints.pop(member, None)

    def endpoints(self, image: MetadataImage) -> list[EndpointPartitions]:
        """Return the partitions behind the tasks of each member that has an endpoint."""
        for member in self.members.values():
            host, port = member.profile.endpoint_host, member.profile.endpoint_port
            if host is not None and member not in self._endpoints:
                active, standby = (self._partitions(member, role, image) for role in (ACTIVE, STANDBY))
                self._endpoints[member] = EndpointPartitions(host, port, active, standby)
        return list(self._endpoints.values())

    def _partitions(self, member: ModernMember, role: bytes, image: MetadataImage) -> dict[str, list[int]]:
        found = {}
        for scope, numbers in by_scope(member.current.assigned).items():
            for topic in map(image.topic, self.inputs[scope[1:].decode()] if scope.startswith(role) else ()):
                if topic and (partitions := [one for one in numbers if one < len(topic.partitions)]):
                    found[topic.name] = partitions
        return found
