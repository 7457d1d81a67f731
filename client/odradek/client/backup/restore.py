"""Restores a backup into a running cluster, by a `RestorePlan`.

Each topic has the setting `internal.restore.id` from its creation to the last step, which takes it from all topics at
once. Meanwhile producers wait. Every step may be repeated, so the same restore continues after an interruption.
"""

from __future__ import annotations

import zlib
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Final, NamedTuple

from odradek.client.backup.archive import CUT_OFF, Archive, Backup, BackupError
from odradek.client.backup.calls import Calls, Progress, for_each
from odradek.client.backup.create import is_continued
from odradek.client.backup.plan import PartitionPlan, RestorePlan
from odradek.client.backup.settings import (
    RESTORE_ID,
    effective,
    filling_settings,
    has_policy,
    restored_settings,
)
from odradek.client.errors import OdradekError, TopicExistsError
from odradek.v1 import backup_service_pb2 as pb
from odradek.v1 import security_service_pb2 as security_pb
from odradek.v1 import topic_service_pb2 as topic_pb

_REQUEST_BYTES: Final = 1024 * 1024
_ACLS_AT_ONCE: Final = 200
_USERS_AT_ONCE: Final = 1_000
_PARTITIONS_AT_ONCE: Final = 10_000
_TOPIC: Final = 2


class RestoreOptions(NamedTuple):
    """What the operator has asked for. `only_topics` leaves out groups, users, ACLs and the cluster's settings."""

    backup_id: str
    until_ms: int | None = None
    only_topics: bool = False
    replicas: int | None = None
    settings: Mapping[str, str] = {}
    """For every topic, in place of the backup's."""


async def choose_backup(
    archive: Archive, ids: list[str], wanted: str | None, until_ms: int | None
) -> tuple[Backup, Backup | None]:
    """Return the backup to restore, and with `until_ms` the last whole one from before that time. Raises BackupError.

    Without `wanted` it is the first one that has everything up to `until_ms`, else the newest. Another one never takes
    the place of one that cannot be read."""
    is_named, earlier, damaged = wanted is not None, None, None
    for backup_id in ids if until_ms is not None else ():
        backup = await archive.read(backup_id)
        if until_ms is not None and backup.manifest.snapshot.time_ms > until_ms:
            wanted = wanted or damaged or backup_id
            break
        if not backup.problem:
            earlier, damaged = backup, None
        elif backup.problem != CUT_OFF:
            damaged = damaged or backup_id
        if backup_id == wanted:
            break
    backup = await archive.read(wanted or ids[-1])
    if backup.problem:
        other = await archive.newest_whole(ids)
        advice = f"; the newest complete one is --backup {other.backup_id}" if other else ""
        raise BackupError(f"backup {backup.backup_id}: {backup.problem}{advice}")
    snapshot = backup.manifest.snapshot
    if not is_named and earlier and not is_continued(earlier.manifest.snapshot, snapshot):
        raise BackupError(
            f"backup {backup.backup_id} after that time has none of the topics of {earlier.backup_id} before it:"
            " choose one with --backup"
        )
    if not is_named and not snapshot.topics and len(ids) > 1:
        raise BackupError(f"backup {backup.backup_id} has no topics: choose one with --backup")
    return backup, earlier


class Restore:
    """One restore into the cluster whose snapshot is `target`. Its methods raise BackupError and OdradekError."""

    def __init__(
        self, calls: Calls, plan: RestorePlan, target: pb.ClusterSnapshot, options: RestoreOptions
    ) -> None:
        self._calls = calls
        self._plan = plan
        self._source = plan.snapshot
        self._target = target
        self._options = options
        self._names = {topic.name for topic in plan.topics}
        self.groups = [] if options.only_topics else list(filter(None, map(self._group, self._source.groups)))
        content = zlib.crc32(b"".join(topic.topic_id for topic in plan.topics))
        self._identity = (
            f"{options.backup_id} {'all' if options.until_ms is None else options.until_ms} {content:x}"
        )
        self._sent_bytes = 0

    def _group(self, group: pb.GroupSnapshot) -> pb.GroupSnapshot | None:
        known = [one for one in group.partitions if (one.topic, one.partition) in self._plan.partitions]
        kept = pb.GroupSnapshot(
            group_id=group.group_id, is_share_group=group.is_share_group, partitions=known
        )
        return kept if known or group.is_share_group else None

    async def check(self) -> None:
        """Refuse a restore that would meet topics or groups in use, or whose settings are invalid."""
        self._restore_id(self._target)
        wanted = {group.group_id: group for group in self.groups}
        for group in self._target.groups:
            if group.group_id in wanted and group.has_members:
                raise BackupError(f"group {group.group_id} has members: stop them first")
            if group.group_id in wanted and group.is_share_group != wanted[group.group_id].is_share_group:
                raise BackupError(f"group {group.group_id} exists, and is of another type: delete it first")
        present = {topic.name for topic in self._target.topics}

        async def validate(topic: pb.TopicSnapshot) -> None:
            request = self._creation(topic, self._settings(topic))
            request.validate_only = True
            await self._calls.send(request)

        await for_each((topic for topic in self._plan.topics if topic.name not in present), validate)

    def _restore_id(self, snapshot: pb.ClusterSnapshot) -> str:
        """Return the id that an interrupted run has given to its topics, or "". Refuses topics that are not its own."""
        found = {
            one.name: one.configs.get(RESTORE_ID, "") for one in snapshot.topics if one.name in self._names
        }
        for name, restore_id in found.items():
            if not restore_id:
                others = f", and {len(found) - 1} more of the backup" if len(found) > 1 else ""
                raise BackupError(
                    f"topic {name} exists{others}. A restore overwrites nothing: stop the clients and delete"
                    " such topics, or choose others with --topic"
                )
            if restore_id.rpartition(" ")[0] != self._identity or restore_id != next(iter(found.values())):
                backup_id, until, *_ = *restore_id.split(), "all"
                options = f"--backup {backup_id}" + ("" if until == "all" else f" --until {until}")
                raise BackupError(
                    f"topic {name} is left from another restore: repeat that one with {options} and the same"
                    " topics, or delete them"
                )
        return next(iter(found.values()), "")

    def notes(self, earlier: Backup | None) -> list[str]:
        """Return what the restored cluster will have less of than the backup, for an operator. Needs a read plan."""
        source, target, notes = self._source, self._target, []
        fewer = [one.name for one in self._plan.topics if one.replication_factor > target.host_count]
        if fewer and not self._options.replicas:
            notes.append(
                f"the cluster has room for only {target.host_count} of the replicas of {_some(fewer)}"
            )
        if expired := [one.name for one in self._plan.topics if self._is_expired(one, target.time_ms)]:
            advice = "restore with -c retention.ms=-1 to keep them"
            held = ", unless a queue holds them" if any(one.is_share_group for one in self.groups) else ""
            notes.append(
                f"retention will delete all records of {_some(expired)} within minutes{held}: {advice}"
            )
        if earlier and earlier.backup_id != self._options.backup_id:
            notes += self._notes_on_removals(earlier)
        if self._options.only_topics:
            return notes
        if source.acls and not target.has_authorizer:
            notes.append(f"{len(source.acls)} ACLs are left out, because the cluster has no authorizer")
        if kept := sorted({one.name for one in source.users} & {one.name for one in target.users}):
            notes.append(f"users that the cluster has keep their passwords: {_some(kept)}")
        return notes

    def _notes_on_removals(self, earlier: Backup) -> Iterator[str]:
        """Name the topics that may have lost records between the restore's time and its backup."""
        later = {topic.topic_id: topic for topic in self._source.topics}
        removed = defaultdict(list)
        for topic in earlier.manifest.snapshot.topics:
            if self._options.only_topics and topic.name not in self._names:
                continue
            if (now := later.get(topic.topic_id)) is None:
                is_offline = any(one.topic_id == topic.topic_id for one in self._source.offline_topics)
                removed["topics went offline" if is_offline else "topics were deleted"].append(topic.name)
            elif topic.topic_id in self._plan.rolled_back:
                removed["records were rolled back"].append(topic.name)
            elif has_policy(self._source, now, "compact"):
                removed["compaction may have removed values"].append(topic.name)
            elif any(
                a.log_start_offset < b.log_start_offset for a, b in zip(topic.partitions, now.partitions)
            ):
                removed["the oldest records were deleted"].append(topic.name)
        for what, names in removed.items():
            advice = f"restore them with --backup {earlier.backup_id} --topic NAME"
            yield f"{what} before this backup was made ({_some(names)}): {advice}"

    def _is_expired(self, topic: pb.TopicSnapshot, now_ms: int) -> bool:
        settings = effective(self._source, topic) | dict(self._options.settings)
        newest_ms = max(
            self._plan.partitions[topic.name, one].newest_ms for one in range(len(topic.partitions))
        )
        is_deleted = "delete" in settings["cleanup.policy"] and newest_ms >= 0
        return is_deleted and 0 <= int(settings["retention.ms"]) < now_ms - newest_ms

    async def run(self, progress: Progress) -> None:
        calls, topics = self._calls, self._plan.topics
        if not self._options.only_topics:
            await self._restore_access()  # first, so that no record is ever there without its ACLs
            await calls.send(pb.RestoreSettingsRequest(resources=self._source.settings))
        self._target = await calls.snapshot(self._names)
        if not (restore_id := self._restore_id(self._target)):
            reserved = await calls.send(pb.ReserveProducerIdsRequest(count=self._source.next_producer_id))
            restore_id = f"{self._identity} {reserved.first_producer_id}"
        counts = {topic.name: len(topic.partitions) for topic in self._target.topics}
        await for_each(topics, lambda topic: self._create(topic, counts.get(topic.name, 0), restore_id))
        self._target = await calls.snapshot(self._names)
        self._restore_id(self._target)
        present = {topic.name: topic.partitions for topic in self._target.topics}

        async def fill(partition: PartitionPlan) -> None:
            await self._fill(partition, restore_id, progress)
            if partition.start_offset > present[partition.topic][partition.index].log_start_offset:
                trim = topic_pb.DeleteRecordsRequest()
                trim.before.add(
                    topic=partition.topic, partition=partition.index, offset=partition.start_offset
                )
                await calls.send(trim)

        await for_each((one for one in self._plan.partitions.values() if one.end_offset), fill)
        await self._set_topics({RESTORE_ID: restore_id})  # a queue's state needs the index of its topics
        await for_each(self.groups, self._restore_group)
        await self._set_topics({})

    async def _restore_access(self) -> None:
        calls, source = self._calls, self._source
        acls = sorted(source.acls if self._target.has_authorizer else (), key=lambda one: not one.deny)
        for first in range(0, len(acls), _ACLS_AT_ONCE):
            await calls.send(security_pb.CreateAclsRequest(acls=acls[first : first + _ACLS_AT_ONCE]))
        limited = {one.entity.SerializeToString() for one in self._target.quotas}
        for quota in source.quotas:
            if quota.entity.SerializeToString() not in limited:
                await calls.send(security_pb.UpdateQuotasRequest(entity=quota.entity, values=quota.values))
        for first in range(0, len(source.users), _USERS_AT_ONCE):
            await calls.send(pb.RestoreUsersRequest(users=source.users[first : first + _USERS_AT_ONCE]))

    def _settings(self, topic: pb.TopicSnapshot) -> dict[str, str]:
        return restored_settings(self._source, topic, self._target.topic_defaults) | dict(
            self._options.settings
        )

    def _creation(self, topic: pb.TopicSnapshot, settings: Mapping[str, str]) -> topic_pb.CreateTopicRequest:
        return topic_pb.CreateTopicRequest(
            name=topic.name,
            partition_count=min(len(topic.partitions), _PARTITIONS_AT_ONCE),
            replication_factor=self._options.replicas
            or min(topic.replication_factor, self._target.host_count),
            configs=settings,
        )

    async def _create(self, topic: pb.TopicSnapshot, count: int, restore_id: str) -> None:
        """Create a topic that has `count` of its partitions so far."""
        if not count:
            request = self._creation(topic, filling_settings(self._settings(topic), restore_id))
            count = request.partition_count
            with suppress(TopicExistsError):  # by an attempt without an answer; else `_restore_id` refuses it
                await self._calls.send(request)
        while count < len(topic.partitions):
            count = min(count + _PARTITIONS_AT_ONCE, len(topic.partitions))
            await self._calls.send(topic_pb.CreatePartitionsRequest(topic=topic.name, partition_count=count))

    async def _fill(self, partition: PartitionPlan, restore_id: str, progress: Progress) -> None:
        data = bytearray()

        async def send() -> int:
            request = pb.RestoreRecordsRequest(
                topic=partition.topic,
                partition=partition.index,
                restore_id=restore_id,
                record_batches=bytes(data),
            )
            response = await self._calls.send_to_leader(partition.topic, partition.index, request)
            self._sent_bytes += len(data)
            progress(self._sent_bytes, self._plan.size_bytes)
            data.clear()
            return int(response.log_end_offset)

        offset = await send()
        self._sent_bytes += sum(one.size_bytes for one in partition.chunks if one.end_offset <= offset)
        first_producer_id = int(restore_id.rpartition(" ")[2])
        forgotten_ms = self._target.time_ms - self._source.producer_expiration_ms
        async for batch in self._plan.batches(partition, offset, first_producer_id, forgotten_ms):
            if len(data) >= _REQUEST_BYTES:
                await send()
            data += batch
        if (end := await send()) != partition.end_offset + len(partition.open_epochs):
            raise BackupError(
                f"{partition.topic}/{partition.index} ends at {end}: delete the topic, and restore again"
            )

    async def _restore_group(self, group: pb.GroupSnapshot) -> None:
        omitted = self._plan.omitted_letters.get(group.group_id, ())
        try:
            await self._calls.send(pb.RestoreGroupRequest(group=group, omitted_letters=omitted))
        except OdradekError as error:
            error.message = f"group {group.group_id[:200]!r}: {error.message}"
            raise

    async def _set_topics(self, more: dict[str, str]) -> None:
        request = pb.RestoreSettingsRequest()
        for topic in self._plan.topics:
            request.resources.add(resource_type=_TOPIC, name=topic.name, values=self._settings(topic) | more)
        await self._calls.send(request)


def _some(names: list[str]) -> str:
    return ", ".join(names[:5]) + (f" and {len(names) - 5} more" if len(names) > 5 else "")
