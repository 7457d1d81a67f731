"""Restores a backup into a running cluster, by a `RestorePlan`.

Each topic has the setting `internal.restore.id` from its creation to the last step, which takes it from all topics at
once. Meanwhile producers wait. Every step may be repeated, so the same restore continues after an interruption.
A topic's id also stands for its losses. If a file was mended or damaged meanwhile, that topic is filled again.
"""

from __future__ import annotations

import zlib
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from copy import deepcopy
from dataclasses import replace
from typing import Final, NamedTuple, TypeVar

from odradek.client.backup.location.archive import CHUNKS_AT_ONCE, Archive, Backup, BackupError
from odradek.client.backup.restoring.access import check_access, check_topic_access
from odradek.client.backup.restoring.amqp import RestoredAmqp
from odradek.client.backup.restoring.aws import RestoredAws, add_unsaved_queues
from odradek.client.backup.restoring.chunk_reader import ChunkReader
from odradek.client.backup.restoring.commits import drop_partial_commits, moves_producers, whole_commits
from odradek.client.backup.restoring.damage import BackupDamage
from odradek.client.backup.restoring.expiry import TopicExpiry, expiries_of
from odradek.client.backup.restoring.groups import RestoredGroups
from odradek.client.backup.restoring.later_work import groups_with_later_work
from odradek.client.backup.restoring.lifted_limits import undoing_commands
from odradek.client.backup.restoring.plan import PartitionPlan, RestorePlan
from odradek.client.backup.restoring.schemas import RestoredSchemas
from odradek.client.backup.restoring.selection import TopicSelection
from odradek.client.backup.snapshots import has_policy, queue_topics, tiered_topics
from odradek.client.errors import OdradekError, UnknownTopicError
from odradek.client.filling.batches import RANGE_MAX, Renumbering
from odradek.client.filling.calls import Calls, Progress, for_each
from odradek.client.filling.cluster import (
    add_users,
    create_acls,
    lacking_quotas,
    notes_on_keys,
    set_notes,
    set_quotas,
)
from odradek.client.filling.commits import replace_commits
from odradek.client.filling.epochs import highest_epoch, raise_lagging_epochs
from odradek.client.filling.node_settings import differences, differences_after_restore
from odradek.client.filling.opening import FilledTopic, open_topics
from odradek.client.filling.partition import FillingPartition
from odradek.client.filling.restore_id import (
    RESTORE_ID,
    BackupOrigin,
    RestoreId,
    is_migrating,
    restore_id_of,
)
from odradek.client.filling.settings import (
    QUEUE_ENABLE,
    filling_settings,
    is_tiered,
    lifting_settings,
    notes_on_tiers,
    restored_settings,
    without_retention,
)
from odradek.client.filling.topics import (
    create_topic,
    host_count,
    reserve_producer_ids,
    set_topics,
    trim,
    validate_topic,
)
from odradek.client.text.wording import few
from odradek.proto.definitions import LOADED_NOTE
from odradek.proto.schemas import SCHEMAS_TOPIC
from odradek.proto.standby import FENCED, FOLLOWED
from odradek.v1 import backup_service_pb2 as pb
from odradek.v1 import topic_service_pb2 as topic_pb

_Id = TypeVar("_Id", RestoreId, RestoreId | None)

_FIXED_FOR_QUEUES: Final = ("cleanup.policy", "retention.bytes", "retention.ms")
"""In the topic of an AMQP or SQS queue, other values would delete unfinished messages."""
_CRC_BITS: Final = 32
"""In a restore id, the checksum of a topic's losses stands above that of all topics' ids."""


class RestoreOptions(NamedTuple):
    """What the operator has asked for."""

    backup_id: str
    until_ms: int | None = None
    topics: Mapping[str, str] = {}
    """The only topics to restore, each with its new name. Users, ACLs and cluster settings are then left out."""
    skipped_groups: Collection[str] = ()
    replicas: int | None = None
    settings: Mapping[str, str] = {}
    """For every topic, in place of the backup's."""
    insists_on_groups: bool = False
    """Whether groups and queues are restored even if they may then skip work, or repeat it beside the original."""
    is_promotion: bool = False
    """Whether the cluster is a standby, whose topics `client/standby` creates and fills."""


async def prepare_restore(
    calls: Calls,
    archive: Archive,
    backup: Backup,
    earlier: Backup | None,
    options: RestoreOptions,
    progress: Progress,
) -> Restore:
    """Check the cluster and the whole backup, and change nothing. Raises BackupError and OdradekError."""
    target = await calls.snapshot()
    notes_on_unsaved = add_unsaved_queues(backup.manifest.snapshot)
    reader = ChunkReader(archive, backup)
    selection = TopicSelection(calls, reader, backup.manifest, target)
    amqp = RestoredAmqp(selection.manifest.snapshot, target, options.topics)
    aws = RestoredAws(selection.manifest.snapshot, target, options.topics)
    renamed = queue_topics(backup.manifest.snapshot) & options.topics.keys()
    selection.leave_out({options.topics[one] if one in renamed else one for one in options.skipped_groups})
    if options.topics:
        await selection.narrow(options.topics)
        why = "would deliver the lost messages from the copy, even those that were finished after the backup"
        _refuse_groups(selection.repeating_queues, why, options)
    else:
        await selection.needs_schemas(None)
    damage = BackupDamage(archive, backup._replace(manifest=selection.manifest))
    plan = RestorePlan(archive, selection.manifest, options.topics, damage)
    job = Restore(calls, plan, amqp, aws, target, options)
    if options.topics:
        job.brings_commits = moves_producers(backup.manifest.snapshot, target, options.topics)
        drop_partial_commits(backup.manifest.snapshot, job.plan.snapshot)
    await job.check()
    await job.read(earlier, progress)
    if options.until_ms is not None:
        await job.plan.omit_cut_letters(reader, selection.present_letters)
        before = earlier.manifest.snapshot if earlier else pb.ClusterSnapshot()
        why = "may have processed records after that time, and would not write the dropped results again"
        _refuse_groups(groups_with_later_work(job.plan, before), why, options)
    job.notes += selection.notes + notes_on_unsaved
    job.schemas = selection.schemas
    return job


def _refuse_groups(names: list[str], why: str, options: RestoreOptions) -> None:
    if names and not options.insists_on_groups:
        raise BackupError(
            f"these groups or queues {why}: {few(names)}. Leave them out with --no-groups or --skip-group, or add"
            " --with-groups to restore them all the same"
        )


async def prepare_promotion(
    calls: Calls,
    archive: Archive,
    backup: Backup,
    target: pb.ClusterSnapshot,
    options: RestoreOptions,
    damage: BackupDamage | None = None,
) -> Restore:
    """Check a standby for its promotion. It reads no records, so its time does not grow with them.

    If `damage` has losses by the end, the commits that they may have split are not answered as done."""
    assert options.is_promotion
    manifest = deepcopy(backup.manifest)
    notes_on_unsaved = add_unsaved_queues(manifest.snapshot)
    amqp = RestoredAmqp(manifest.snapshot, target, {})
    aws = RestoredAws(manifest.snapshot, target, {})
    job = Restore(calls, RestorePlan(archive, manifest, {}, damage), amqp, aws, target, options)
    await job.check()
    job.notes += job.notes_on_result(None) + notes_on_unsaved
    return job


class Restore:
    """One restore into the cluster whose snapshot is `target`. Its methods raise BackupError and OdradekError."""

    def __init__(
        self,
        calls: Calls,
        plan: RestorePlan,
        amqp: RestoredAmqp,
        aws: RestoredAws,
        target: pb.ClusterSnapshot,
        options: RestoreOptions,
    ) -> None:
        self._calls = calls
        self.plan = plan
        self.amqp = amqp
        self.aws = aws
        self._source = plan.snapshot
        self._target = target
        self._options = options
        self._names = {topic.name for topic in plan.topics}
        self._queue_topics = queue_topics(plan.snapshot)
        self._groups = RestoredGroups(calls, plan, target, is_promotion=options.is_promotion)
        awaited = target.queue_notes.awaited_topics
        self._awaited = [one for one in awaited if one.topic in self._names and QUEUE_ENABLE in one.configs]
        self._host_count = 0
        self._expiries: Mapping[str, TopicExpiry] = {}
        self._lifted: dict[str, dict[str, str]] = {}  # by topic, the limits that `keep_expired` has removed
        self.brings_commits = True
        self.schemas: RestoredSchemas | None = None
        self.notes: list[str] = []
        """What the restored cluster will have otherwise than the backup, for an operator."""
        asked = set(options.topics.values()) or self._names
        content = zlib.crc32(b"".join(topic.topic_id for topic in plan.topics if topic.name in asked))
        self._origin = BackupOrigin(options.backup_id, options.until_ms, content)
        self._sent_bytes = 0

    async def check(self) -> None:
        """Refuse a restore that would meet topics or groups in use, or whose settings are invalid."""
        if not self._options.is_promotion:
            check_access(self._source, self._target)
            self._restore_id(self._target)
        if self._options.topics:
            old_names = {new: old for old, new in self._options.topics.items()}
            restored = {name: old_names.get(name, name) for name in self._names - {SCHEMAS_TOPIC}}
            check_topic_access(self._source, self._target, restored)
        self.notes += self.amqp.check()
        self.notes += self.aws.notes
        if self._options.topics:
            self.notes += self._groups.notes_on_rules()
        is_in_use = bool(self._options.topics) or self._options.is_promotion
        await self._groups.check(allows_members=is_in_use)
        if self._options.topics:
            await self._groups.restore_settings(validate_only=True)
        self._host_count = await host_count(self._calls)
        present = {topic.name for topic in (*self._target.topics, *self._target.offline_topics)}
        await for_each((topic for topic in self.plan.topics if topic.name not in present), self._validate)

    async def _validate(self, topic: pb.TopicSnapshot) -> None:
        request = self._creation(topic, self._settings(topic) | {RESTORE_ID: str(self._origin)})
        try:
            await validate_topic(self._calls, request)
        except OdradekError as error:
            if error.reason == "INVALID_REPLICATION_FACTOR" and not self._options.replicas:
                error.message += " (uncordon the nodes, or choose fewer with --replicas)"
            raise

    async def read(self, earlier: Backup | None, progress: Progress) -> None:
        """Read the whole backup, and find what the operator should know beforehand."""
        expiries = self.new_expiries()
        await self.plan.read(
            self._options.until_ms,
            earlier.manifest if earlier else None,
            progress,
            lambda partition, *batch: expiries[partition.topic].add_batch(partition, *batch),
        )
        self.note_expiries(expiries)
        self.notes += self.notes_on_result(earlier)

    def new_expiries(self) -> dict[str, TopicExpiry]:
        """Return one for each topic, which knows no records yet."""
        settings = {one.name: self._settings(one) for one in self.plan.topics}
        return expiries_of(self.plan, settings, self._target.topic_defaults, self._target.time_ms)

    def note_expiries(self, expiries: Mapping[str, TopicExpiry]) -> None:
        self._expiries = expiries
        self.aws.note_ages({name: one.oldest_waiting_ms for name, one in expiries.items()})

    def settle_expiry(self, tell: Callable[[str], object], *, keeps: bool, drops: bool) -> None:
        """Keep the unread records that would expire at once, or let them go. Raises BackupError without that choice.

        With both choices, only those go that cannot be kept."""
        warnings = self._unkeepable_warnings() if keeps else self.expiry_warnings()
        for line in warnings:
            tell(line)
        if warnings and not drops:
            raise BackupError(f"unread records would expire at once: {self._ways_on(keeps=keeps)}")
        for line in self.keep_expired() if keeps else ():
            tell(line)

    def _ways_on(self, *, keeps: bool) -> str:
        if not keeps:
            return "add --keep-expired to keep them, or --drop-expired to lose them"
        text = "--keep-expired cannot keep these, so also add --drop-expired to lose them"
        if self._options.is_promotion and self._ttl_warnings():
            text += ". To lift a ttl, run `odradek backup restore --keep-expired` in an empty cluster instead"
        return text

    def expiry_warnings(self) -> list[str]:
        of_topics = [line for one in self._expiries.values() for line in one.retention_warnings()]
        return of_topics + self._ttl_warnings() + self.aws.expiry_warnings()

    def _unkeepable_warnings(self) -> list[str]:
        """Name what expires in spite of `keep_expired`."""
        of_ttls = self._ttl_warnings() if self._options.is_promotion else []
        return of_ttls + self.aws.unkeepable_warnings()

    def _ttl_warnings(self) -> list[str]:
        return [line for one in self._expiries.values() for line in one.ttl_warnings()]

    def keep_expired(self) -> list[str]:
        """Lift the limits and the ttls by which records would go, and return what that changes.

        A promotion lifts no ttls, as its records are written already."""
        self.plan.keeps_overdue = lifts_ttls = not self._options.is_promotion
        for topic in self.plan.topics:
            if (expiry := self._expiries.get(topic.name)) and expiry.exceeded:
                self._lifted[topic.name] = lifting_settings(self._settings(topic), expiry.exceeded)
        notes = [
            line for one in self._expiries.values() for line in one.notes_on_keeping(lifts_ttls=lifts_ttls)
        ]
        return notes + self.aws.keep_expired()

    def commands_to_expire(self) -> list[str]:
        """Return the commands that undo `keep_expired`.

        Call it after `run`: a topic's own settings depend on the defaults that the restore gives the cluster."""
        settings = {one.name: self._settings(one) for one in self.plan.topics}
        lifted = {topic: changes.keys() for topic, changes in self._lifted.items()}
        return list(undoing_commands(settings, lifted))

    def _restore_id(self, snapshot: pb.ClusterSnapshot) -> RestoreId | None:
        """Return the id that an interrupted run has given to its topics, without their losses.

        Refuses topics that are not its own."""
        found = [one for one in (*snapshot.topics, *snapshot.offline_topics) if one.name in self._names]
        first = _with_losses(restore_id_of(found[0].configs), 0) if found else None
        for topic in found:
            if not topic.configs.get(RESTORE_ID) or is_migrating(topic.configs):
                others = f", and {len(found) - 1} more of the backup" if len(found) > 1 else ""
                raise BackupError(
                    f"topic {topic.name} exists{others}. A restore overwrites nothing: stop the clients and delete"
                    " such topics, choose others with --topic, or restore beside one with --topic NAME --as NEW"
                    + self._advice_on_definitions()
                )
            if topic.configs[RESTORE_ID].startswith((FOLLOWED, FENCED)):
                raise BackupError("the cluster is a standby: end its restore with `odradek standby promote`")
            restore_id = _with_losses(restore_id_of(topic.configs), 0)
            if restore_id is None or restore_id.origin != self._origin or restore_id != first:
                raise BackupError(
                    f"topic {topic.name} is left from another restore: repeat that one with"
                    f" {_options_of(restore_id)} and the same topics, or delete them"
                )
        return first

    def _advice_on_definitions(self) -> str:
        if self._options.topics:
            return ""
        return ". Start a new cluster without odradek.definitions, and set that after the restore"

    def notes_on_result(self, earlier: Backup | None) -> list[str]:
        """Say what the cluster will have otherwise than the backup."""
        source, target, notes = self._source, self._target, []
        fewer = [one.name for one in self.plan.topics if one.replication_factor > self._host_count]
        if fewer and not self._options.replicas:
            notes.append(f"the cluster has room for only {self._host_count} of the replicas of {few(fewer)}")
        notes += notes_on_tiers(tiered_topics(source), target)
        restored = {(group.group_id, one.topic) for group in self.plan.groups for one in group.partitions}
        notes += (
            f"queue {one.queue} gets no state for {one.topic}, and delivers all its messages"
            for one in self._awaited
            if (one.queue, one.topic) not in restored
        )
        if earlier and earlier.backup_id != self._options.backup_id:
            notes += self._notes_on_removals(earlier)
        if self._options.topics:
            return notes + differences([source.node_settings], target)
        notes += differences_after_restore(source, target)
        if source.acls and not target.has_authorizer:
            notes.append(f"{len(source.acls)} ACLs are left out, because neither cluster has an authorizer")
        if kept := sorted({one.name for one in source.users} & {one.name for one in target.users}):
            notes.append(f"users that the cluster has keep their passwords: {few(kept)}")
        return notes + notes_on_keys(source.users, kept)

    def _notes_on_removals(self, earlier: Backup) -> Iterator[str]:
        """Name the topics that may have lost records between the restore's time and its backup."""
        later = {topic.topic_id: topic for topic in self._source.topics}
        removed = defaultdict(list)
        for topic in earlier.manifest.snapshot.topics:
            if self._options.topics and topic.name not in self._options.topics:
                continue
            if (now := later.get(topic.topic_id)) is None:
                is_offline = any(one.topic_id == topic.topic_id for one in self._source.offline_topics)
                removed["topics were left out" if is_offline else "topics were deleted"].append(topic.name)
            elif topic.topic_id in self.plan.rolled_back:
                removed["records were rolled back"].append(topic.name)
            elif has_policy(self._source, now, "compact"):
                removed["compaction may have removed values"].append(topic.name)
            elif any(
                a.log_start_offset < b.log_start_offset for a, b in zip(topic.partitions, now.partitions)
            ):
                removed["the oldest records were deleted"].append(topic.name)
        for what, names in removed.items():
            advice = f"restore them with --backup {earlier.backup_id} --topic NAME"
            yield f"{what} before this backup was made ({few(names)}): {advice}"

    async def run(self, progress: Progress) -> None:
        calls, topics = self._calls, self.plan.topics
        if not self._options.topics:
            await self._restore_cluster()  # first, so that no record is ever there without its ACLs
        else:
            await self._groups.restore_settings()
        self._target = await calls.snapshot(self._names)
        if not (restore_id := self._restore_id(self._target)):
            count = min(self._source.next_producer_id, RANGE_MAX)
            first_producer_id = await reserve_producer_ids(calls, count)
            restore_id = RestoreId(self._origin, first_producer_id)
        checksums = self.plan.damage.checksums() if self.plan.damage else {}
        restore_ids = {name: _with_losses(restore_id, checksums.get(name, 0)) for name in self._names}
        await self._delete_outdated(restore_ids)
        counts = {topic.name: len(topic.partitions) for topic in self._target.topics}
        await for_each(topics, lambda one: self._create(one, counts.get(one.name, 0), restore_ids[one.name]))
        self._target = await calls.snapshot(self._names)
        self._restore_id(self._target)
        source_epochs = {one.name: highest_epoch(one.partitions) for one in topics}
        await raise_lagging_epochs(calls, self._target.topics, source_epochs)
        await self.aws.restore(calls)
        await self.amqp.restore(calls)
        if self.schemas is not None:
            await self.schemas.restore()
        present = {topic.name: topic.partitions for topic in self._target.topics}

        async def fill(partition: PartitionPlan) -> None:
            await self._fill(partition, restore_ids[partition.topic], progress)
            if partition.start_offset > present[partition.topic][partition.index].log_start_offset:
                await trim(calls, {(partition.topic, partition.index): partition.start_offset})

        await for_each((one for one in self.plan.partitions.values() if one.end_offset), fill, CHUNKS_AT_ONCE)
        await self._open(restore_ids)

    async def _delete_outdated(self, restore_ids: Mapping[str, RestoreId]) -> None:
        """Delete the topics that an interrupted run has begun to fill around other losses."""
        outdated = [
            topic_pb.DeleteTopicRequest(name=one.name, restore_id=one.configs[RESTORE_ID])
            for one in self._target.topics
            if one.name in restore_ids and restore_id_of(one.configs) != restore_ids[one.name]
        ]
        for request in outdated:
            self._calls.tell_once(
                f"topic {request.name} is filled again: the damage to its files has changed"
            )
            with suppress(UnknownTopicError):  # by an attempt without an answer
                await self._calls.send(request)
        if outdated:
            self._target = await self._calls.snapshot(self._names)

    async def finish_promotion(self, restore_ids: Mapping[str, RestoreId]) -> None:
        """End the restore of a standby, whose topics have all their records, and these ids."""
        await self._restore_cluster()
        self._target = await self._calls.snapshot(self._names)
        await self.aws.restore(self._calls)
        await self.amqp.restore(self._calls)
        await self._open(restore_ids)

    async def _open(self, restore_ids: Mapping[str, RestoreId]) -> None:
        """Restore what refers to the records, and open the topics."""
        calls = self._calls
        topics = [self._filled(one, restore_ids[one.name]) for one in self.plan.topics]
        # A queue's state needs the topic's index.
        hidden = {
            one.name: without_retention(one.settings) | {RESTORE_ID: str(one.restore_id)} for one in topics
        }
        await set_topics(calls, hidden)
        await self._groups.restore_states()
        if (notes := self._groups.queue_notes()).ByteSize():
            await calls.send(pb.RestoreQueueNotesRequest(notes=notes))
        if self.brings_commits:
            await replace_commits(calls, whole_commits(self.plan, self._options.until_ms))
        await open_topics(calls, topics)

    def _filled(self, topic: pb.TopicSnapshot, restore_id: RestoreId) -> FilledTopic:
        return FilledTopic(
            name=topic.name,
            restore_id=restore_id,
            settings=self._settings(topic) | self._lifted.get(topic.name, {}),
            source_epoch=highest_epoch(topic.partitions),
        )

    async def _restore_cluster(self) -> None:
        if self._target.has_authorizer:
            await create_acls(self._calls, self._source.acls)
        await set_quotas(self._calls, lacking_quotas(self._source.quotas, self._target))
        await add_users(self._calls, self._source.users)
        await self._restore_loaded_notes()
        settings = [one for one in self._source.settings if one.values]
        await self._calls.send(pb.RestoreSettingsRequest(resources=settings))

    async def _restore_loaded_notes(self) -> None:
        """Without them, a start with definitions would bring back deleted users, permissions and policies."""
        saved = self._source.migration_notes
        missing = saved.keys() - self._target.migration_notes.keys()
        names = sorted(name for name in missing if name.startswith(LOADED_NOTE))
        await set_notes(self._calls, {name: saved[name] for name in names})

    def _settings(self, topic: pb.TopicSnapshot) -> dict[str, str]:
        settings = restored_settings(self._source, topic, self._target)
        if topic.name == SCHEMAS_TOPIC:
            return settings
        fixed = _FIXED_FOR_QUEUES if topic.name in self._queue_topics else ()
        settings |= {name: value for name, value in self._options.settings.items() if name not in fixed}
        policy = settings.get("cleanup.policy", self._target.topic_defaults["cleanup.policy"])
        may_have_queue = "compact" not in policy and not is_tiered(settings)
        if may_have_queue and any(one.topic == topic.name for one in self._awaited):
            settings[QUEUE_ENABLE] = "true"  # it may have got its first queue after the backup
        return settings

    def _creation(self, topic: pb.TopicSnapshot, settings: Mapping[str, str]) -> topic_pb.CreateTopicRequest:
        return topic_pb.CreateTopicRequest(
            name=topic.name,
            partition_count=len(topic.partitions),
            replication_factor=self._options.replicas or min(topic.replication_factor, self._host_count),
            configs=settings,
        )

    async def _create(self, topic: pb.TopicSnapshot, count: int, restore_id: RestoreId) -> None:
        request = self._creation(topic, filling_settings(self._settings(topic), restore_id))
        await create_topic(self._calls, request, count)

    async def _fill(self, partition: PartitionPlan, restore_id: RestoreId, progress: Progress) -> None:
        def on_sent(size: int) -> None:
            self._sent_bytes += size
            progress(self._sent_bytes, self.plan.size_bytes)

        log = FillingPartition(self._calls, partition.topic, partition.index, restore_id)
        offset = await log.end_offset()
        on_sent(sum(one.size_bytes for one in partition.chunks if one.end_offset <= offset))
        renumbering = Renumbering(
            first_producer_id=restore_id.first_producer_id,
            count=self._source.next_producer_id,
            forgotten_ms=self._target.time_ms - self._source.producer_expiration_ms,
        )
        end = await log.append_all(self.plan.batches(partition, offset, renumbering), on_sent)
        if end != partition.end_offset + len(partition.unfinished):
            raise BackupError(
                f"{partition.topic}/{partition.index} ends at {end}: delete the topic, and restore again"
            )


def _with_losses(restore_id: _Id, checksum: int) -> _Id:
    """Return the id for a topic whose losses have this checksum, which is 0 without any."""
    if restore_id is None or not isinstance(restore_id.origin, BackupOrigin):
        return restore_id
    topics_crc = restore_id.origin.topics_crc % 2**_CRC_BITS | checksum << _CRC_BITS
    return replace(restore_id, origin=replace(restore_id.origin, topics_crc=topics_crc))


def _options_of(restore_id: RestoreId | None) -> str:
    """Return the options of the restore that has given its topics this id."""
    if restore_id is None or not isinstance(restore_id.origin, BackupOrigin):
        return "its own command"
    origin = restore_id.origin
    until = "" if origin.until_ms is None else f" --until {origin.until_ms}"
    return f"--backup {origin.backup_id}{until}"
