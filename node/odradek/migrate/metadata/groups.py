"""Gives the target the offsets and the settings that the source's groups have in the moving topics.

Leader epochs are left out: the target has its own, and a client would take it for a stale broker.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from odradek.client.errors import OdradekError
from odradek.client.filling.calls import Calls, for_each, is_transient
from odradek.client.filling.settings import GROUP, is_tiered
from odradek.client.text.wording import few
from odradek.migrate.kafka.source import KafkaSource, Key, SourceRefusalError
from odradek.migrate.metadata.source_groups import (
    SHARE,
    GroupPosition,
    GroupReading,
    SourceGroup,
    own_settings,
)
from odradek.migrate.metadata.topics import MovingTopics
from odradek.migrate.problems import Problem
from odradek.proto.kafka.codec import decode_exactly, encode_to_bytes
from odradek.proto.kafka.messages.between_nodes import RestoreShareGroupRequest, SharePartitionUpdate
from odradek.v1 import backup_service_pb2 as pb
from odradek.v1.group_service_pb2 import DeleteGroupOffsetsRequest, DeleteGroupRequest


class MovingGroups:
    """The groups of the moving topics, as of the last `read`."""

    def __init__(
        self, source: KafkaSource, target: Calls, topics: MovingTopics, skipped: Sequence[str]
    ) -> None:
        self._source = source
        self._target = target
        self._topics = topics
        self._skipped = skipped
        self.groups: dict[str, SourceGroup] = {}
        self.problems: dict[str, Problem] = {}

    async def read(self, *, with_activity: bool) -> None:
        """Read the source's groups. Raises TryAgainError if some are unavailable, after reading the others."""
        self.groups = {}
        reading = GroupReading(self._source, self._topics.moving, with_activity=with_activity)
        await reading.read(self._skipped, expected=[name for name, its in self.copied().items() if its])
        self.groups = reading.groups
        self.problems = reading.problems
        self._refuse_other_kinds()
        self._refuse_tiered(reading.shared_topics)
        if reading.failures:
            raise reading.failures[0]

    def _refuse_other_kinds(self) -> None:
        for theirs in self._topics.snapshot.groups:
            ours = self.groups.get(theirs.group_id)
            is_in_use = theirs.has_members or any(
                one.topic not in self._topics.moving for one in theirs.partitions
            )
            if ours and is_in_use and theirs.is_share_group != (ours.kind == SHARE):
                del self.groups[ours.name]
                self.problems[ours.name] = Problem(
                    "the target has a group of that name and another type: delete that one, or see --skip-group"
                )

    def _refuse_tiered(self, shared_topics: Mapping[str, set[str]]) -> None:
        for group, names in sorted(shared_topics.items()):
            if tiered := sorted(name for name in names if is_tiered(self._topics.moving[name].settings)):
                self.groups.pop(group, None)
                self.problems[group] = Problem(
                    f"it is a share group, and those cannot read topics with tiered storage ({few(tiered)}): leave it"
                    " out with --skip-group, or move these topics to a cluster without odradek.remote.storage.url"
                )

    def copied(self) -> dict[str, dict[Key, GroupPosition]]:
        """Return the offsets that the target has in the moving topics."""
        return {
            group.group_id: {
                key: one for key, one in offsets_of(group).items() if key[0] in self._topics.moving
            }
            for group in self._topics.snapshot.groups
        }

    def differing(self, groups: Iterable[SourceGroup]) -> list[SourceGroup]:
        """Return those whose offsets the target lacks. It takes none beyond the end of a copy."""
        copied = self.copied()

        def differs(group: SourceGroup) -> bool:
            for key, (offset, metadata) in group.offsets.items():
                if (partition := self._topics.copy_of(key)) is not None:
                    reachable = GroupPosition(min(offset, partition.high_watermark), metadata)
                    if copied.get(group.name, {}).get(key) != reachable:
                        return True
            return False

        return list(filter(differs, groups))

    async def write(self, groups: Iterable[SourceGroup]) -> None:
        """Give the target the offsets, which begins their retention anew. A group that it refuses gets a problem."""

        async def write_one(group: SourceGroup) -> None:
            try:
                await self._target.send(
                    pb.RestoreGroupRequest(group=self._message(group), only_while_restoring=True)
                )
            except OdradekError as error:
                if is_transient(error) or error.reason == "POLICY_VIOLATION":
                    raise
                self.problems[group.name] = Problem(
                    f"the target refuses it: {error.message} (see --skip-group)"
                )

        await for_each(groups, write_one)

    def _message(self, group: SourceGroup) -> pb.GroupSnapshot:
        message = pb.GroupSnapshot(group_id=group.name, is_share_group=group.kind == SHARE)
        for (topic, index), (offset, metadata) in group.offsets.items():
            if self._topics.copy_of((topic, index)) is None:
                continue
            added = message.partitions.add(topic=topic, partition=index, offset=offset, metadata=metadata)
            if message.is_share_group:
                count = len(self._topics.present[topic].partitions)
                state = SharePartitionUpdate(partition=index, partition_count=count, start_offset=offset)
                added.share_state = encode_to_bytes(RestoreShareGroupRequest(states=[state]), 0)
        return message

    async def delete_stale(self) -> None:
        """Delete the copied offsets that the source no longer has, and those of skipped groups."""
        for name, offsets in self.copied().items():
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
                if values := await own_settings(self._source, name):
                    settings = pb.ResourceSettings(resource_type=GROUP, name=name, values=values)
                    await self._target.send(pb.RestoreSettingsRequest(resources=[settings]))
            except (SourceRefusalError, OdradekError) as error:
                notes.append(f"the settings of group {name!r} are not copied: {error}")

        await for_each(
            (name for name, one in self.groups.items() if one.kind not in ("", "classic")), write_one
        )
        return notes


def offsets_of(group: pb.GroupSnapshot) -> dict[Key, GroupPosition]:
    """Return where a group of the target goes on."""
    offsets = {}
    for one in group.partitions:
        offset = one.offset
        if one.share_state:
            offset = decode_exactly(RestoreShareGroupRequest, 0, one.share_state).states[0].start_offset
        offsets[one.topic, one.partition] = GroupPosition(offset, one.metadata)
    return offsets
