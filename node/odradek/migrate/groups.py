"""Copies the offsets that the source's groups have in the moving topics, and finds the groups that still read them.

Leader epochs are left out: the target has its own, and a client would take it for a stale broker.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from odradek.client.errors import OdradekError
from odradek.client.filling.calls import Calls, for_each, is_transient
from odradek.client.filling.settings import GROUP
from odradek.migrate.source import LATEST, KafkaSource, Key, SourceRefusalError, check
from odradek.migrate.topics import MovingTopics, describe_configs, matches
from odradek.node.groups.consumer.conversion import read_subscription
from odradek.proto.kafka.codec import decode_exactly, encode_to_bytes
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import RestoreShareGroupRequest, SharePartitionUpdate
from odradek.proto.kafka.messages.classic_group import DescribeGroupsRequest, ListGroupsRequest
from odradek.proto.kafka.messages.consumer_group import ConsumerGroupDescribeRequest
from odradek.proto.kafka.messages.coordinator import FindCoordinatorRequest
from odradek.proto.kafka.messages.offsets import OffsetFetchRequest
from odradek.proto.kafka.messages.share import DescribeShareGroupOffsetsRequest, ShareGroupDescribeRequest
from odradek.v1 import backup_service_pb2 as pb
from odradek.v1.group_service_pb2 import DeleteGroupOffsetsRequest, DeleteGroupRequest

Offsets = dict[Key, tuple[int, str]]
"""Each offset with its metadata."""
_SET_FOR_GROUP: Final = 8


@dataclass(slots=True)
class SourceGroup:
    """What a group of the source has to do with the moving topics."""

    name: str
    kind: str = ""
    offsets: Offsets = field(default_factory=dict)
    activity: str = ""
    """Why its offsets may still change, if they may."""


class MovingGroups:
    """The groups of the moving topics, as of the last `read`."""

    def __init__(
        self, source: KafkaSource, target: Calls, topics: MovingTopics, skipped: Sequence[str]
    ) -> None:
        self._source, self._target, self._topics = source, target, topics
        self._skipped = skipped
        self.groups: dict[str, SourceGroup] = {}

    async def read(self, *, with_activity: bool) -> None:
        source, listed = self._source, {}
        if stored := source.topics.get("__consumer_offsets"):
            # No broker lists the groups of an offline partition.
            is_whole = all(one.leader_id in source.brokers for one in stored.partitions)
            check(0 if is_whole else ErrorCode.COORDINATOR_NOT_AVAILABLE, "some of its groups")
        for broker in source.brokers:
            response = await source.ask(ListGroupsRequest(), broker)
            check(response.error_code, "the list of groups")
            listed.update({one.group_id: (broker, one) for one in response.groups})
        copied = [name for name, offsets in self._copied().items() if offsets]
        groups = [
            SourceGroup(name) for name in sorted({*listed, *copied}) if not matches(name, self._skipped)
        ]

        async def read_one(group: SourceGroup) -> None:
            broker, entry = listed.get(group.name, (None, None))
            if broker is None:  # it is deleted, or its coordinator has just moved
                found = await source.ask(FindCoordinatorRequest(key=group.name))
                check(found.error_code, f"group {group.name!r}")
                broker = found.node_id
            group.kind = entry.group_type.lower() if entry else ""
            await self._read_offsets(group, broker, with_activity)
            if with_activity and entry and entry.group_state not in ("Empty", "Dead"):
                topics = await self._subscribed(group, broker) or {topic for topic, _ in group.offsets}
                # A registry must run until its schemas are copied, and always reads its topic from the start.
                if not (topics - {"_schemas"}).isdisjoint(self._topics.moving):
                    group.activity = "has members"

        await for_each(groups, read_one)
        self.groups = {one.name: one for one in groups if one.offsets or one.activity}

    async def _read_offsets(self, group: SourceGroup, broker: int, is_stable: bool) -> None:
        if group.kind == "share":
            request = DescribeShareGroupOffsetsRequest()
            request.groups = [request.DescribeShareGroupOffsetsRequestGroup(group_id=group.name, topics=None)]
            (found,) = (await self._source.ask(request, broker)).groups
            # Kafka's stored start offset trails the last acknowledgements. Without lag, the group is at the end.
            read = self._topics.moving.keys() & {its.topic_name for its in found.topics}
            ends = await self._source.all_offsets(self._topics.keys(read), LATEST)
            (found,) = (await self._source.ask(request, broker)).groups
            rows = []
            for topic, one in ((its.topic_name, one) for its in found.topics for one in its.partitions):
                end = ends.get((topic, one.partition_index), -1) if one.lag == 0 else -1
                rows.append((topic, one, max(one.start_offset, end), ""))
        else:
            asked = OffsetFetchRequest(group_id=group.name, topics=None, require_stable=is_stable)
            found = await self._source.ask(asked, broker)
            rows = [
                (its.name, one, one.committed_offset, one.metadata)
                for its in found.topics
                for one in its.partitions
            ]
        what = f"the offsets of group {group.name!r} (--skip-group leaves a group out)"
        check(found.error_code, what)
        for topic, one, offset, metadata in rows:
            if topic not in self._topics.moving or one.partition_index >= len(
                self._source.topics[topic].partitions
            ):
                continue
            if one.error_code == ErrorCode.UNSTABLE_OFFSET_COMMIT:
                group.activity = "has offsets in an open transaction"
                continue
            check(one.error_code, what)
            if offset >= 0:
                group.offsets[topic, one.partition_index] = offset, metadata or ""

    async def _subscribed(self, group: SourceGroup, broker: int) -> set[str]:
        """Return the topics that a group's members read, or none if the source does not tell."""
        if modern := {"consumer": ConsumerGroupDescribeRequest, "share": ShareGroupDescribeRequest}.get(
            group.kind
        ):
            members = (await self._source.ask(modern(group_ids=[group.name]), broker)).groups[0].members
            assigned = {its.topic_name for one in members for its in one.assignment.topic_partitions}
            return assigned.union(*(one.subscribed_topic_names for one in members))
        (found,) = (await self._source.ask(DescribeGroupsRequest(groups=[group.name]), broker)).groups
        try:
            members = found.members if found.protocol_type == "consumer" else ()
            return {
                topic for one in members for topic in read_subscription(bytes(one.member_metadata)).topics
            }
        except ValueError:  # during a rebalance
            return set()

    def _copied(self) -> dict[str, Offsets]:
        """Return the offsets that the target has in the moving topics."""

        def offset(one: pb.GroupPartitionSnapshot) -> int:
            if not one.share_state:
                return one.offset
            return decode_exactly(RestoreShareGroupRequest, 0, one.share_state).states[0].start_offset

        return {
            group.group_id: {
                (one.topic, one.partition): (offset(one), one.metadata)
                for one in group.partitions
                if one.topic in self._topics.moving
            }
            for group in self._topics.snapshot.groups
        }

    def differing(self, *, or_equal: bool = False) -> list[pb.GroupSnapshot]:
        """Return the groups whose offsets the target lacks. It takes none beyond the end of a copy."""
        copied, present, found = self._copied(), self._topics.present, []
        for name, group in self.groups.items():
            wanted, differs = pb.GroupSnapshot(group_id=name, is_share_group=group.kind == "share"), or_equal
            for (topic, index), (offset, metadata) in group.offsets.items():
                if topic in present and index < len(partitions := present[topic].partitions):
                    reachable = min(offset, partitions[index].high_watermark)
                    differs |= copied.get(name, {}).get((topic, index)) != (reachable, metadata)
                    added = wanted.partitions.add(
                        topic=topic, partition=index, offset=offset, metadata=metadata
                    )
                    if wanted.is_share_group:
                        state = SharePartitionUpdate(
                            partition=index, partition_count=len(partitions), start_offset=offset
                        )
                        added.share_state = encode_to_bytes(RestoreShareGroupRequest(states=[state]), 0)
            if differs:
                found.append(wanted)
        return found

    async def write(self, *, renews: bool = False) -> list[str]:
        """Give the target the offsets, and return why it has refused groups. `renews` begins their retention anew."""
        refusals = []

        async def write_one(group: pb.GroupSnapshot) -> None:
            try:
                await self._target.send(pb.RestoreGroupRequest(group=group, only_while_restoring=True))
            except OdradekError as error:
                if is_transient(error) or error.reason == "POLICY_VIOLATION":
                    raise
                refusals.append(
                    f"the target refuses group {group.group_id!r}: {error.message} (see --skip-group)"
                )

        await for_each(self.differing(or_equal=renews), write_one)
        return refusals

    async def delete_stale(self) -> None:
        """Delete the copied offsets that the source no longer has, and those of skipped groups."""
        for name, offsets in self._copied().items():
            if not (keys := offsets.keys() - self.groups.get(name, SourceGroup(name)).offsets.keys()):
                continue
            (group,) = (one for one in self._topics.snapshot.groups if one.group_id == name)
            request = DeleteGroupOffsetsRequest(group_id=name)
            for topic, index in keys:
                request.partitions.add(topic=topic, partition=index)
            is_all = len(keys) == len(group.partitions) and not group.has_members
            await self._target.send(DeleteGroupRequest(group_id=name) if is_all else request)

    async def write_settings(self) -> list[str]:
        """Give the groups of Kafka 4's types the settings that they lack, and return notes on those that cannot be."""
        notes = []

        async def write_one(name: str) -> None:
            try:
                entries = (await describe_configs(self._source, GROUP, [name]))[name]
                if values := {one.name: one.value for one in entries if one.config_source == _SET_FOR_GROUP}:
                    settings = pb.ResourceSettings(resource_type=GROUP, name=name, values=values)
                    await self._target.send(pb.RestoreSettingsRequest(resources=[settings]))
            except (SourceRefusalError, OdradekError) as error:
                notes.append(f"the settings of group {name!r} are not copied: {error}")

        await for_each(
            (name for name, one in self.groups.items() if one.kind not in ("", "classic")), write_one
        )
        return notes
