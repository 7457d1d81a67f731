"""Reads the offsets that the source's groups have in some topics, and which of those topics their members read."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from odradek.client.filling.calls import for_each
from odradek.client.filling.settings import GROUP
from odradek.migrate.kafka.source import KafkaSource, Key, SourceRefusalError, TryAgainError, check
from odradek.migrate.metadata import unmovable
from odradek.migrate.metadata.topics import matches
from odradek.migrate.problems import Problem
from odradek.node.groups.consumer.conversion import read_subscription
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.classic_group import DescribeGroupsRequest, ListGroupsRequest
from odradek.proto.kafka.messages.consumer_group import (
    ConsumerGroupDescribeRequest,
    ConsumerGroupDescribeResponse,
)
from odradek.proto.kafka.messages.coordinator import FindCoordinatorRequest
from odradek.proto.kafka.messages.offsets import OffsetFetchRequest
from odradek.proto.kafka.messages.share import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
    ShareGroupDescribeRequest,
    ShareGroupDescribeResponse,
)
from odradek.proto.kafka.timestamps import LATEST

SHARE: Final = "share"
_SET_FOR_GROUP: Final = 8
_OFFSETS: Final = "its offsets (--skip-group leaves a group out)"
_SharePartition = DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponsePartition


class GroupPosition(NamedTuple):
    """Where a group goes on in a partition."""

    offset: int
    metadata: str = ""


@dataclass(slots=True)
class SourceGroup:
    """What a group of the source has to do with the chosen topics."""

    name: str
    kind: str = ""
    offsets: dict[Key, GroupPosition] = field(default_factory=dict)
    activity: str = ""
    """Why its offsets may still change, if they may."""
    active_topics: set[str] = field(default_factory=set)
    may_repeat: bool = field(default=False, compare=False)
    """Whether a share group may have finished records beyond its offsets. The source does not tell which."""


class _GroupEntry(NamedTuple):
    """What ListGroups says of a group."""

    broker: int
    kind: str
    has_members: bool


class GroupReading:
    """One look at the groups of some topics. A group that cannot be read has a problem or a failure instead."""

    def __init__(self, source: KafkaSource, topics: Collection[str], *, with_activity: bool) -> None:
        self._source = source
        self._topics = topics
        self._with_activity = with_activity
        self.groups: dict[str, SourceGroup] = {}
        self.problems: dict[str, Problem] = {}
        self.failures: list[TryAgainError] = []
        self.shared_topics: dict[str, set[str]] = {}
        """The topics in which each share group has offsets or members. Kafka stores the first offset only later."""

    async def read(self, skipped: Sequence[str], expected: Iterable[str] = ()) -> None:
        """Read the listed groups and the `expected` ones. Raises CommandError if the source cannot list them."""
        listed = await self._list()
        names = [name for name in sorted({*listed, *expected}) if not matches(name, skipped)]
        found = {}

        async def read_one(name: str) -> None:
            try:
                found[name] = await self._read_group(name, listed.get(name) or await self._find(name))
            except SourceRefusalError as error:
                self.problems[name] = Problem.of(error)
            except TryAgainError as error:
                self.failures.append(TryAgainError(f"group {name!r}: {error}"))

        await for_each(names, read_one)
        for name, group in sorted(found.items()):
            if (group.offsets or group.activity) and name not in self.problems:
                self.groups[name] = group

    async def _list(self) -> dict[str, _GroupEntry]:
        source = self._source
        if stored := source.topics.get("__consumer_offsets"):
            # No broker lists the groups of an offline partition.
            is_whole = all(one.leader_id in source.brokers for one in stored.partitions)
            check(0 if is_whole else ErrorCode.COORDINATOR_NOT_AVAILABLE, "some of its groups")
        listed = {}
        for broker in source.brokers:
            response = await source.ask(ListGroupsRequest(), broker)
            check(response.error_code, "the list of groups")
            for one in response.groups:
                has_members = one.group_state not in ("Empty", "Dead")
                listed[one.group_id] = _GroupEntry(broker, one.group_type.lower(), has_members)
        return listed

    async def _find(self, name: str) -> _GroupEntry:
        """Look for a group that is deleted or hidden, or whose coordinator has just moved."""
        found = await self._source.ask(FindCoordinatorRequest(key=name))
        check(found.error_code, _OFFSETS)
        return _GroupEntry(found.node_id, kind="", has_members=False)

    async def _read_group(self, name: str, listing: _GroupEntry) -> SourceGroup:
        group = SourceGroup(name, listing.kind)
        if group.kind == SHARE:
            await self._read_start_offsets(group, listing.broker)
            subscribed = await self._subscribed(group, listing.broker) if listing.has_members else set()
            with_offsets = {topic for topic, _ in group.offsets}
            self.shared_topics[name] = subscribed.intersection(self._topics) | with_offsets
        else:
            await self._read_offsets(group, listing.broker)
        if self._with_activity and listing.has_members:
            topics = await self._subscribed(group, listing.broker) or {topic for topic, _ in group.offsets}
            # A registry must run until its schemas are copied, and always reads its topic from the start.
            if read := {one for one in topics if one in self._topics and one != "_schemas"}:
                group.activity = "has members"
                group.active_topics |= read
        return group

    def _is_chosen(self, key: Key) -> bool:
        name, index = key
        return name in self._topics and index < len(self._source.topics[name].partitions)

    async def _read_offsets(self, group: SourceGroup, broker: int) -> None:
        request = OffsetFetchRequest(group_id=group.name, topics=None, require_stable=self._with_activity)
        found = await self._source.ask(request, broker)
        check(found.error_code, _OFFSETS)
        for topic in found.topics:
            for one in topic.partitions:
                key = (topic.name, one.partition_index)
                if not self._is_chosen(key):
                    continue
                if one.error_code == ErrorCode.UNSTABLE_OFFSET_COMMIT:
                    group.activity = "has offsets in an open transaction"
                    group.active_topics.add(topic.name)
                    continue
                check(one.error_code, _OFFSETS)
                if one.committed_offset >= 0:
                    group.offsets[key] = GroupPosition(one.committed_offset, one.metadata or "")

    async def _read_start_offsets(self, group: SourceGroup, broker: int) -> None:
        keys = await self._share_partitions(group, broker)
        if not keys:
            return
        if self._source.is_odradek:
            await self._refuse_queue(group.name)
        # Kafka's stored start offset trails the last acknowledgements. Without lag, the group is at the end.
        ends = await self._source.all_offsets(keys, LATEST)
        for key, one in (await self._share_partitions(group, broker)).items():
            end = ends.get(key, -1)
            offset = max(one.start_offset, end) if one.lag == 0 else one.start_offset
            if offset >= 0:
                group.offsets[key] = GroupPosition(offset)
                group.may_repeat |= end - offset > max(one.lag, 0)

    async def _share_partitions(self, group: SourceGroup, broker: int) -> dict[Key, _SharePartition]:
        request = DescribeShareGroupOffsetsRequest()
        request.groups = [request.DescribeShareGroupOffsetsRequestGroup(group_id=group.name, topics=None)]
        (found,) = (await self._source.ask(request, broker)).groups
        check(found.error_code, _OFFSETS)
        partitions = {}
        for topic in found.topics:
            for one in topic.partitions:
                if self._is_chosen(key := (topic.topic_name, one.partition_index)):
                    check(one.error_code, _OFFSETS)
                    partitions[key] = one
        return partitions

    async def _refuse_queue(self, name: str) -> None:
        with suppress(SourceRefusalError):  # `finish` says that it lacks the settings
            if problem := unmovable.of_share_group(await own_settings(self._source, name)):
                self.problems[name] = problem

    async def _subscribed(self, group: SourceGroup, broker: int) -> set[str]:
        """Return the topics that a group's members read, or none if the source does not tell."""
        if group.kind == "consumer":
            consumers = await self._source.ask(ConsumerGroupDescribeRequest(group_ids=[group.name]), broker)
            return _topics_of(consumers.groups[0].members)
        if group.kind == SHARE:
            sharers = await self._source.ask(ShareGroupDescribeRequest(group_ids=[group.name]), broker)
            return _topics_of(sharers.groups[0].members)
        (found,) = (await self._source.ask(DescribeGroupsRequest(groups=[group.name]), broker)).groups
        try:
            members = found.members if found.protocol_type == "consumer" else ()
            return {
                topic for one in members for topic in read_subscription(bytes(one.member_metadata)).topics
            }
        except ValueError:  # during a rebalance
            return set()


def _topics_of(
    members: Sequence[ConsumerGroupDescribeResponse.Member | ShareGroupDescribeResponse.Member],
) -> set[str]:
    """Return the topics that the members are assigned or have subscribed to."""
    assigned = {its.topic_name for one in members for its in one.assignment.topic_partitions}
    return assigned.union(*(one.subscribed_topic_names for one in members))


async def own_settings(source: KafkaSource, group: str) -> dict[str, str]:
    """Return the settings that were set on a group of one of Kafka 4's types."""
    (result,) = await source.configs(GROUP, [group])
    check(result.error_code, f"the settings of {group} (DescribeConfigs)")
    entries = [one for one in result.configs if one.config_source == _SET_FOR_GROUP]
    return {one.name: one.value for one in entries if one.value is not None}
