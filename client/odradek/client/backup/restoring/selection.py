"""Narrows a backup to what `restore --topic` needs: some topics, their groups and queues, and their dead letters."""

from __future__ import annotations

from collections.abc import Collection, Mapping, MutableSequence
from typing import Any, Final

from odradek.client.backup.location.archive import BackupError
from odradek.client.backup.restoring.chunk_reader import ChunkReader
from odradek.client.backup.restoring.contents import PresentRecords
from odradek.client.backup.restoring.schema_ids import refuse_other_schemas
from odradek.client.backup.restoring.schemas import RestoredSchemas
from odradek.client.backup.snapshots import (
    bindings_of,
    group_settings,
    limited_topics_of,
    position_of,
    queue_topics,
    takes_dead_letters,
)
from odradek.client.filling.calls import Calls
from odradek.client.filling.restore_id import RESTORE_ID
from odradek.client.filling.settings import QUEUE_ENABLE, effective, is_true
from odradek.proto.queue_configs import BINDINGS, DEAD_LETTER_TOPIC, LIMITED_TOPICS
from odradek.proto.schemas import SCHEMAS_TOPIC
from odradek.v1 import backup_service_pb2 as pb

_SKIPPED_MAX: Final = 1_000_000
"""A queue can skip so many messages of a copy. Its state has a bit for each."""


class TopicSelection:
    """Chooses from a backup for the cluster whose snapshot is `target`. It changes `manifest`, which is a copy."""

    def __init__(
        self, calls: Calls, reader: ChunkReader, manifest: pb.BackupManifest, target: pb.ClusterSnapshot
    ) -> None:
        self._calls = calls
        self._reader = reader
        self._present = {one.name: one for one in (*target.topics, *target.offline_topics)}
        self._saved = {one.name: one for one in manifest.snapshot.topics}
        self._read = {(group.group_id, one.topic) for group in target.groups for one in group.partitions}
        self._records = PresentRecords(calls, reader, manifest, target)
        self.manifest = pb.BackupManifest()
        self.manifest.CopyFrom(manifest)
        self.present_letters: list[pb.BackupChunk] = []
        """The files of the dead-letter topics that the cluster has already."""
        self.schemas: RestoredSchemas | None = None
        """Set if the cluster has the backup's schema registry."""
        self.repeating_queues: list[str] = []
        """The queues in use that get messages from a copy, which they may have finished since the backup."""
        self.notes: list[str] = []
        """What an operator would not expect."""

    def leave_out(self, group_ids: Collection[str]) -> None:
        snapshot = self.manifest.snapshot
        _replace(snapshot.groups, [one for one in snapshot.groups if one.group_id not in group_ids])
        for group_id, values in group_settings(snapshot).items():
            if group_id in group_ids:
                values.clear()

    async def narrow(self, names: Mapping[str, str]) -> None:
        """Keep the topics in `names`, each under the name that it maps to. Raises BackupError and OdradekError."""
        snapshot = self.manifest.snapshot
        chosen = dict(names)
        for old, new in names.items():
            if old != new:
                if new not in queue_topics(snapshot):  # else its group has the new name too
                    await self._fit_queues_to_copy(old, new)
            elif await self._are_restored_letters(old):
                del chosen[old]
                self.notes.append(f"{old} is restored already")
        for name in sorted(self._letter_topics(chosen) - {*chosen, *chosen.values()}):
            if self._is_missing(name):
                chosen[name] = name
                self.notes.append(f"the dead-letter topic {name} is missing, and is restored too")
            else:
                await self._use_present_letters(name)
        if SCHEMAS_TOPIC not in chosen and await self.needs_schemas(chosen):
            chosen[SCHEMAS_TOPIC] = SCHEMAS_TOPIC
            self.notes.append("the cluster has no schemas, so those of the backup are restored too")
        self._rename(chosen)

    async def needs_schemas(self, topics: Collection[str] | None) -> bool:
        """Whether the schema registry's topic is to be restored. If not, leave it out. Raises BackupError.

        `topics` is None for a whole cluster."""
        if SCHEMAS_TOPIC not in self._saved:
            return False
        if self._is_missing(SCHEMAS_TOPIC):
            return True
        problem = (
            "the cluster's schema registry differs from the backup's, so it may lack the records' schemas"
        )
        if await self._records.has_all(SCHEMAS_TOPIC):
            await self._choose_deleted_schemas(topics)
        elif topics is None:
            raise BackupError(f"{problem}: restore into a new cluster, or choose topics with --topic")
        else:
            await refuse_other_schemas(
                self._calls, self._reader, self.manifest, self._present[SCHEMAS_TOPIC], topics
            )
            self.notes.append(problem)
        saved = self.manifest.snapshot.topics
        del saved[[one.name for one in saved].index(SCHEMAS_TOPIC)]
        return False

    async def _choose_deleted_schemas(self, topics: Collection[str] | None) -> None:
        self.schemas = RestoredSchemas(self._calls, self._saved[SCHEMAS_TOPIC].partitions[0].high_watermark)
        if topics is None:
            self.notes += await self.schemas.choose_all()
        else:
            chunks = [one for one in self.manifest.chunks if one.topic in topics]
            self.notes += await self.schemas.choose(topics, self._reader, chunks)

    def _is_missing(self, name: str) -> bool:
        return name not in self._present or RESTORE_ID in self._present[name].configs

    async def _fit_queues_to_copy(self, old: str, new: str) -> None:
        """Let the queues get only those messages from the copy that they cannot get from the original."""
        queues = [one for one in self._queues_of([old]) if (one.group_id, old) in self._read]
        firsts = await self._records.first_offsets(old) if queues else None
        if firsts is None:
            return
        saved = self._saved[old]
        remaining = sum(one.high_watermark - first for one, first in zip(saved.partitions, firsts))
        has_index = is_true(effective(self.manifest.snapshot, saved), QUEUE_ENABLE)
        for queue in queues:
            name = queue.group_id
            note = f"{old} has lost records, so {name} gets the unfinished ones among them from {new}"
            states = [one for one in queue.partitions if one.topic == old]
            starts = [saved.partitions[one.partition].log_start_offset for one in states]
            if all(
                max(start, position_of(one)) >= firsts[one.partition] for one, start in zip(states, starts)
            ):
                self.leave_out({name})
                self.notes.append(f"{old} still exists, so {name} does not get its messages again from {new}")
                continue
            self.repeating_queues.append(name)
            if remaining > _SKIPPED_MAX or (remaining and not has_index):
                self.notes.append(f"{note}, and also the later ones that {old} still has")
            else:
                for state in states:
                    state.finished_from = firsts[state.partition]
                    state.ClearField("dead_letter_topics")
                self.notes.append(note)

    async def _are_restored_letters(self, name: str) -> bool:
        """Whether it is a dead-letter topic that the restore of its queue's topic has brought back."""
        if not takes_dead_letters(self.manifest.snapshot, self._saved[name]) or self._records.is_original(
            name
        ):
            return False
        return await self._records.has_all(name)

    async def _use_present_letters(self, name: str) -> None:
        """Let the restored queues find their dead letters in a topic that the cluster has, as far as they are there."""
        advice = f"delete it first, or read them with --topic {name} --as NAME"
        firsts = await self._records.first_offsets(name)
        if firsts is None:
            self._forget_letters(name)
            self.notes.append(f"{name} lacks the backup's dead letters, so they cannot be redriven: {advice}")
            return
        self.present_letters += (one for one in self.manifest.chunks if one.topic == name)
        if firsts != [one.log_start_offset for one in self._saved[name].partitions]:
            self.notes.append(
                f"{name} has lost dead letters of the backup, which cannot be redriven: {advice}"
            )

    def _queues_of(self, topics: Collection[str]) -> list[pb.GroupSnapshot]:
        queues = (one for one in self.manifest.snapshot.groups if one.is_share_group)
        return [queue for queue in queues if any(one.topic in topics for one in queue.partitions)]

    def _letter_topics(self, topics: Collection[str]) -> set[str]:
        settings, names = group_settings(self.manifest.snapshot), set()
        for queue in self._queues_of(topics):
            names.add(settings.get(queue.group_id, {}).get(DEAD_LETTER_TOPIC, "").strip())
            names.update(*(one.dead_letter_topics for one in queue.partitions if one.topic in topics))
        return names & self._saved.keys()

    def _forget_letters(self, name: str) -> None:
        """Keep the queues from looking for their letters in a topic that has other records at these offsets."""
        for one in (one for group in self.manifest.snapshot.groups for one in group.partitions):
            one.dead_letter_topics[:] = ["" if its == name else its for its in one.dead_letter_topics]

    def _rename(self, names: Mapping[str, str]) -> None:
        def rename(items: MutableSequence[Any], field: str) -> None:
            _replace(items, [one for one in items if getattr(one, field) in names])
            for one in items:
                setattr(one, field, names[getattr(one, field)])

        snapshot, notes = self.manifest.snapshot, self.manifest.snapshot.queue_notes
        rename(self.manifest.chunks, "topic")
        rename(snapshot.topics, "name")
        rename(notes.inherited_limits, "name")
        notes.ClearField("awaited_topics")
        for group in (*snapshot.groups, *notes.deleted_queues):
            rename(group.partitions, "topic")
        self.leave_out({one.group_id for one in snapshot.groups if not one.partitions})
        for values in group_settings(snapshot).values():
            if bindings := bindings_of(values):
                values[BINDINGS] = ",".join(
                    f"{names[topic]}:{its}" for topic, its in bindings if topic in names
                )
            if limited := limited_topics_of(values):
                values[LIMITED_TOPICS] = ",".join(names[topic] for topic in limited if topic in names)


def _replace(items: MutableSequence[Any], kept: list[Any]) -> None:
    del items[:]
    items.extend(kept)
