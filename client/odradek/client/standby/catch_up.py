"""Brings a standby's copies of the topics up to one backup. Each step may be repeated, also with a later backup.

A copy has the final settings of its topic, so that it compacts its log and builds a queue's index by itself. Retention
is suspended in a hidden topic, which follows the source's log start offset instead.

Each request names the copy's restore id, so the nodes refuse those of a follower that `promote` has fenced.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Container
from contextlib import suppress
from dataclasses import replace
from typing import Final

from odradek.client.backup.location.archive import CHUNKS_AT_ONCE, Archive, Backup, BackupError
from odradek.client.backup.restoring.chunk_reader import chunks_by_partition
from odradek.client.backup.restoring.damage import BackupDamage
from odradek.client.backup.restoring.plan import PartitionPlan, RestorePlan
from odradek.client.errors import UnknownTopicError
from odradek.client.filling.batches import PRODUCER_IDS, Renumbering
from odradek.client.filling.calls import Calls, for_each
from odradek.client.filling.epochs import highest_epoch, raise_lagging_epochs
from odradek.client.filling.partition import FillingPartition, LogEnd
from odradek.client.filling.restore_id import RESTORE_ID, Follower, RestoreId, TopicOrigin, restore_id_of
from odradek.client.filling.settings import filling_settings, restored_settings
from odradek.client.filling.topics import create_topic, host_count, reserve_producer_ids, set_topics, trim
from odradek.client.standby.comparison import CopyComparison
from odradek.client.standby.history import Mismatch
from odradek.client.standby.staging import StagedArchive
from odradek.client.standby.staging_log import create_staging, delete_staging
from odradek.client.standby.state import (
    FollowingNote,
    StandbyError,
    StandbyFencedError,
    StandbyState,
    backup_note,
    origin_of,
)
from odradek.client.text.wording import few
from odradek.proto.kafka.schema import Buffer
from odradek.proto.standby import FENCED, FOLLOWED, STAGING_KEY, StandbyNote
from odradek.v1.backup_service_pb2 import BackupManifest, TopicSnapshot
from odradek.v1.topic_service_pb2 import CreateTopicRequest, DeleteTopicRequest

_EMPTY: Final = LogEnd(0, ())


class StandbyCatchUp:
    """One backup's way into a standby. Its methods raise BackupError, OdradekError and OSError.

    The step of `state` decides how far it goes. Before `OPENING`, a partition stops at the first marker that the backup
    does not count: a restore turns that into an abort, which the log could not take back for the next backup. For the
    same reason it stops at a damaged chunk. Once `OPENING` has bound the standby to this backup, it gets the rest, and
    its open transactions are aborted.

    `reached` is the backup that the standby has noted, if that still exists."""

    def __init__(
        self,
        calls: Calls,
        archive: StagedArchive,
        backup: Backup,
        state: StandbyState,
        reached: Backup | None,
        tell: Callable[[str], object],
    ) -> None:
        assert state.following is not None and state.step is not StandbyNote.PROMOTED
        backup = _with_unlisted(backup)
        self._calls = calls
        self._archive = archive
        self._backup = backup
        self._source = backup.manifest.snapshot
        self._state = state
        self._following: FollowingNote = state.following
        self._reached = reached
        self._tell = tell
        self._plan = RestorePlan(archive, backup.manifest, {})
        self._topics = {one.name: one for one in self._source.topics}
        self._copies = {one.name: one for one in state.copies}
        self._mismatches: dict[str, Mismatch] = {}
        self._ends: dict[tuple[str, int], LogEnd] = {}
        """Of the partitions that have a beginning of the backup's records."""
        self._stalled: dict[str, BackupError] = {}
        """By topic, the damage at which its copy has stopped."""
        self._is_final = state.step is StandbyNote.OPENING

    def restore_id(self, topic: TopicSnapshot) -> RestoreId:
        is_fenced = self._state.step is not StandbyNote.FOLLOWING
        follower = Follower.PROMOTION if is_fenced else Follower.STANDBY
        origin = TopicOrigin(follower, self._source.cluster_id, topic.topic_id)
        return RestoreId(origin, self._following.first_producer_id)

    async def follow(self, replicas: int | None) -> None:
        """Catch up for the follower. `replicas` is for new topics, and is remembered.

        At damage it raises BackupError, after it has brought all else."""
        assert self._state.step is StandbyNote.FOLLOWING
        await self._prepare(replicas)
        if self._state.staging is None or STAGING_KEY not in self._state.snapshot.migration_notes:
            await create_staging(self._calls, replace(self._state, following=self._following))
            await self._look()
        await self._compare()
        for name in self._mismatches:
            await self._verify(name)
        await self.apply()
        if self._stalled:
            raise BackupError(
                f"{self._stalled[min(self._stalled)]}. The standby is behind in {few(sorted(self._stalled))} until the"
                " backups have these records intact, and goes on with all other topics"
            )

    async def promote(self, replicas: int | None, consent: Callable[[BackupDamage], None]) -> None:
        """Catch up in the step `PROMOTING`. `consent` is told of the losses before any takes effect, and may raise."""
        await self._take_over(replicas)
        if self._mismatches:  # a copy may have the only intact records
            consent(await self._find_losses())
        await self.apply()
        consent(await self._find_losses())

    async def find_last_losses(self, replicas: int | None) -> BackupDamage:
        """Begin the last step, and return the losses that `apply` will then leave out."""
        await self._take_over(replicas)
        return await self._find_losses()

    async def expected_losses(self) -> BackupDamage:
        """Find what a promotion would lack. It changes nothing."""
        await self._await_copies()
        await self._compare()
        return await self._find_losses()

    async def _note(self, following: FollowingNote) -> None:
        if following != self._following:
            await following.write(self._calls, StandbyNote.FOLLOWING)
            self._following = following

    async def _look(self) -> None:
        self._use(await _same_step(self._calls, self._state, self._topics))

    def _use(self, state: StandbyState) -> None:
        self._state = state
        self._copies = {one.name: one for one in state.copies}

    async def _await_copies(self) -> None:
        if any(one.name in self._topics for one in self._state.snapshot.offline_topics):
            await self._look()  # which waits for them

    async def _take_over(self, replicas: int | None) -> None:
        assert self._state.step is not StandbyNote.FOLLOWING
        self._use(await fence_follower(self._calls, self._state))
        assert self._state.following is not None
        self._following = self._state.following
        await self._prepare(replicas)
        if self._state.is_staging_offline and not self._archive.is_away:
            await delete_staging(self._calls, self._state)  # as it would be outdated
            await self._look()
        await self._compare()

    async def _prepare(self, replicas: int | None) -> None:
        await self._await_copies()
        following = replace(
            self._following,
            replicas=replicas or self._following.replicas,
            begun_id=max(self._following.begun_id, self._backup.backup_id),
            source_since_ms=backup_note(self._source).since_ms,
            is_filled=self._following.is_filled or bool(self._following.backup_id),  # by release 0.5.0
        )
        if self._source.time_ms < following.time_ms:
            following = replace(following, backup_id="", time_ms=self._source.time_ms)
        await self._note(following)
        # The source may have set aside a large range itself.
        lacking = following.first_producer_id + self._source.next_producer_id
        lacking -= self._state.snapshot.next_producer_id
        if lacking > 0:
            await reserve_producer_ids(self._calls, lacking + PRODUCER_IDS)

    async def _compare(self) -> None:
        await self._archive.load(self._calls, self._state)
        comparison = CopyComparison(self._calls, self._archive, self._backup, self._state, self._reached)
        await comparison.run(self._tell)
        self._mismatches = comparison.mismatches
        self._ends = comparison.ends

    async def _verify(self, name: str) -> None:
        """Keep a copy whose replacement is damaged, as it may have the only intact records."""
        try:
            await self._archive.verify(self._backup, name)
        except BackupError as error:
            await self._archive.check_not_deleted(self._backup)
            self._stalled[name] = error

    async def _find_losses(self) -> BackupDamage:
        """Read the chunks that the copies lack. In the last step, the plan goes around the losses from then on."""
        damage = BackupDamage(self._archive, self._backup)
        self._plan = RestorePlan(self._archive, self._backup.manifest, {}, damage if self._is_final else None)

        async def find(partition: PartitionPlan) -> None:
            end = self._ends.get((partition.topic, partition.index), _EMPTY)
            if not end.offset:
                await damage.find(partition)
            elif end.offset < partition.cut_offset:
                restore_id = restore_id_of(self._copies[partition.topic].configs)
                assert restore_id is not None
                log = FillingPartition(self._calls, partition.topic, partition.index, restore_id)
                await damage.find_after(partition, log, self._renumbering())

        await for_each(self._plan.partitions.values(), find, CHUNKS_AT_ONCE)
        return damage

    async def apply(self) -> None:
        """Stage the backup, and change the copies as their comparison with it demands."""
        await self._stage(with_chunks=self._following.is_filled)
        await self._delete_outdated()
        topics = [one for one in self._source.topics if one.name not in self._stalled]
        await self._create_missing(topics)
        epochs = {one.name: highest_epoch(one.partitions) for one in topics}
        await raise_lagging_epochs(self._calls, self._copies.values(), epochs)
        await self._calls.learn_leaders(one.name for one in topics)
        partitions = ((topic, index) for topic in topics for index in range(len(topic.partitions)))
        await for_each(partitions, lambda one: self._fill(*one), CHUNKS_AT_ONCE)
        await self._set_settings()
        # The copies may still lack what lies behind an uncounted marker, and now there is room for it.
        await self._stage(with_chunks=True)
        if self._stalled:
            await self._archive.check_not_deleted(self._backup)
        following = replace(self._following, is_filled=True)
        if not self._stalled:
            following = replace(following, backup_id=self._backup.backup_id, time_ms=self._source.time_ms)
        await self._note(following)

    async def _stage(self, *, with_chunks: bool) -> None:
        """A promotion creates no staging topic, which might need a node that is down."""
        if self._archive.log is None or self._archive.is_away or self._is_final:
            return
        if staged := self._archive.staged:
            self._check_not_overtaken(staged.backup.backup_id)
        ends = {key: end.offset for key, end in self._ends.items()}
        outdated = {self._copies[name].topic_id: why for name, why in self._mismatches.items()}
        await self._archive.stage(self._backup, ends, outdated, with_chunks=with_chunks)

    def _check_not_overtaken(self, other_id: str) -> None:
        if self._state.step is StandbyNote.FOLLOWING and other_id > self._backup.backup_id:
            raise BackupError(f"another `odradek standby follow` is ahead, with backup {other_id}")

    async def _delete_outdated(self) -> None:
        """Delete the copies that cannot be continued, and those of topics that the backup lacks."""
        names = (self._copies.keys() - self._topics.keys()) | (self._mismatches.keys() - self._stalled.keys())
        outdated = [self._copies[name] for name in sorted(names)]
        if not outdated:
            return
        await self._look()
        assert self._state.following is not None
        self._check_not_overtaken(self._state.following.begun_id)
        await self._note(replace(self._following, backup_id=""))
        await for_each(outdated, self._delete)
        self._mismatches = {name: why for name, why in self._mismatches.items() if name not in names}
        await self._look()

    async def _delete(self, copy: TopicSnapshot) -> None:
        assert origin_of(copy) is not None
        if mismatch := self._mismatches.get(copy.name):
            self._tell(f"topic {copy.name} is filled again: {mismatch}")
        else:
            self._tell(f"topic {copy.name} is deleted: backup {self._backup.backup_id} lacks it")
        with suppress(UnknownTopicError):  # by an attempt without an answer
            await self._calls.send(DeleteTopicRequest(name=copy.name, restore_id=copy.configs[RESTORE_ID]))

    async def _create_missing(self, topics: list[TopicSnapshot]) -> None:
        if not (short := self._short_topics(topics)):
            return
        hosts = await host_count(self._calls)

        async def create(topic: TopicSnapshot) -> None:
            request = CreateTopicRequest(
                name=topic.name,
                partition_count=len(topic.partitions),
                replication_factor=self._following.replicas or min(topic.replication_factor, hosts),
                configs=filling_settings(self._settings(topic), self.restore_id(topic)),
            )
            await create_topic(self._calls, request, self._partition_count(topic.name))

        await for_each(short, create)
        await self._look()
        if short := self._short_topics(topics):
            raise BackupError(f"the cluster has a topic {short[0].name} that is not the standby's: delete it")

    def _short_topics(self, topics: list[TopicSnapshot]) -> list[TopicSnapshot]:
        return [one for one in topics if self._partition_count(one.name) < len(one.partitions)]

    def _partition_count(self, name: str) -> int:
        return len(self._copies[name].partitions) if name in self._copies else 0

    def _settings(self, topic: TopicSnapshot) -> dict[str, str]:
        return restored_settings(self._source, topic, self._state.snapshot)

    async def _set_settings(self) -> None:
        """Give the copies their settings. Before the records, a queue's index would span the gap at the start."""
        changed = {}
        for topic in (one for one in self._source.topics if one.name not in self._stalled):
            settings = self._settings(topic) | {RESTORE_ID: str(self.restore_id(topic))}
            if settings != dict(self._copies[topic.name].configs):
                changed[topic.name] = settings
        await set_topics(self._calls, changed)

    async def _fill(self, topic: TopicSnapshot, index: int) -> None:
        saved = topic.partitions[index]
        log = FillingPartition(self._calls, topic.name, index, self.restore_id(topic))
        found = self._ends.get((topic.name, index)) or await log.end_once_known()
        if found.open_transactions and found.offset < saved.log_start_offset:
            # Retention has taken their records, and maybe their markers.
            await log.abort(found, self._source.time_ms, before=saved.log_start_offset)
            found = await log.end()
        end = found.offset
        if end < saved.high_watermark:
            end = await log.append_all(self._batches(topic, index, end), lambda _: None)
        self._ends[topic.name, index] = LogEnd(end, ())
        if self._is_final:
            await log.abort(await log.end() if end > found.offset else found, self._source.time_ms)
        start = min(saved.log_start_offset, end)
        if start > self._copies[topic.name].partitions[index].log_start_offset:
            await trim(self._calls, {(topic.name, index): start}, log.restore_id)

    async def _batches(self, topic: TopicSnapshot, index: int, offset: int) -> AsyncIterator[Buffer]:
        partition = self._plan.partitions[topic.name, index]
        try:
            async for batch in self._plan.batches(
                partition, offset, self._renumbering(), is_final=self._is_final
            ):
                yield batch
        except BackupError as error:
            if self._is_final:
                raise
            self._stalled[topic.name] = error

    def _renumbering(self) -> Renumbering:
        return Renumbering(
            first_producer_id=self._following.first_producer_id,
            count=self._source.next_producer_id,
            forgotten_ms=self._state.snapshot.time_ms - self._source.producer_expiration_ms,
        )


def _with_unlisted(backup: Backup) -> Backup:
    """Return a backup whose lost chunk lists show as chunks that cannot be read."""
    if not backup.problem:
        return backup
    manifest = BackupManifest(snapshot=backup.manifest.snapshot)
    for chunks in chunks_by_partition(backup.manifest).values():
        manifest.chunks.extend(chunks)
    return Backup(backup.backup_id, manifest)


async def _same_step(calls: Calls, state: StandbyState, needed: Container[str] = ()) -> StandbyState:
    """Return the present state. Raises StandbyFencedError if a promotion has gone on since `state`."""
    now = StandbyState.of(await calls.snapshot(needed))
    if (now.step, now.promotion) != (state.step, state.promotion):
        raise StandbyFencedError(now)
    return now


async def fence_follower(calls: Calls, state: StandbyState) -> StandbyState:
    """Take all hidden topics from the follower, and return the state in which it has left them.

    The other settings stay as the follower left them, because they show whether a copy may be compacted."""
    fences = {}
    for topic in state.hidden_topics:
        restore_id = topic.configs[RESTORE_ID]
        if restore_id.startswith(FOLLOWED):
            fences[topic.name] = {RESTORE_ID: FENCED + restore_id.removeprefix(FOLLOWED)}
    if not fences:
        return state
    # The follower may have deleted a copy meanwhile. The controller fences the others all the same.
    with suppress(UnknownTopicError):
        await set_topics(calls, fences, keep_others=True)
    state = await _same_step(calls, state)
    if any(one.configs[RESTORE_ID].startswith(FOLLOWED) for one in state.hidden_topics):
        raise StandbyError("not all topics were taken from the follower: run the command again")
    return state


async def reached_backup(archive: Archive, state: StandbyState, known: list[Backup]) -> Backup | None:
    """Return the backup that a standby has noted, unless that was pruned. It is read only if it is not `known`."""
    following = state.following
    if following is None or not following.backup_id:
        return None
    backup = next((one for one in known if one.backup_id == following.backup_id), None)
    try:
        backup = backup or await archive.read(following.backup_id)
    except FileNotFoundError:
        return None
    # Another location may have a backup of the same id.
    return backup if backup.manifest.snapshot.time_ms == following.time_ms else None
