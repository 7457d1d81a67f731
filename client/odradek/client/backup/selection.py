"""Narrows a backup to what `restore --topic` needs: some topics, their groups and queues, and their dead letters."""

from __future__ import annotations

from collections.abc import Collection, Mapping, MutableSequence
from typing import Any

from odradek.client.backup.amqp import queue_topics
from odradek.client.backup.archive import Archive, BackupError
from odradek.client.backup.calls import Calls
from odradek.client.backup.settings import (
    RESTORE_ID,
    bindings_of,
    group_settings,
    limited_topics_of,
    takes_dead_letters,
)
from odradek.client.errors import OdradekError
from odradek.proto.kafka.record_batch import HEADER_SIZE, iter_headers, parse_header
from odradek.proto.queue_configs import BINDINGS, DEAD_LETTER_TOPIC, LIMITED_TOPICS
from odradek.proto.schemas import SCHEMAS_TOPIC
from odradek.v1 import backup_service_pb2 as pb
from odradek.v1.log_service_pb2 import FetchRequest


class TopicSelection:
    """Chooses from a backup for the cluster whose snapshot is `target`. It changes `manifest`, which is a copy."""

    def __init__(
        self, calls: Calls, archive: Archive, manifest: pb.BackupManifest, target: pb.ClusterSnapshot
    ) -> None:
        self._calls = calls
        self._archive = archive
        self._present = {one.name: one for one in (*target.topics, *target.offline_topics)}
        self._saved = {one.name: one for one in manifest.snapshot.topics}
        self.manifest = pb.BackupManifest()
        self.manifest.CopyFrom(manifest)
        self.present_letters: list[pb.BackupChunk] = []
        """The files of the dead-letter topics that the cluster has already."""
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
        snapshot, chosen = self.manifest.snapshot, dict(names)
        for old, new in names.items():
            if new in queue_topics(snapshot) and old != new:
                continue  # its group has the new name too
            if old != new and (queues := self._queues_of([old])) and await self._has_records(old):
                self.leave_out({one.group_id for one in queues})
                self.notes.append(
                    f"{old} still exists, so its queues do not get its messages again from {new}"
                )
            elif (
                old == new and takes_dead_letters(snapshot, self._saved[old]) and await self._is_restored(old)
            ):
                del chosen[old]
                self.notes.append(f"{old} is restored already")
        for name in sorted(self._letter_topics(chosen) - {*chosen, *chosen.values()}):
            if name not in self._present or RESTORE_ID in self._present[name].configs:
                chosen[name] = name
                self.notes.append(f"the dead-letter topic {name} is missing, and is restored too")
            elif await self._has_records(name):
                self.present_letters += (one for one in self.manifest.chunks if one.topic == name)
            else:
                self._forget_letters(name)
        if SCHEMAS_TOPIC not in chosen and await self.needs_schemas(is_whole=False):
            chosen[SCHEMAS_TOPIC] = SCHEMAS_TOPIC
            self.notes.append("the cluster has no schemas, so those of the backup are restored too")
        self._rename(chosen)

    async def needs_schemas(self, *, is_whole: bool) -> bool:
        """Whether the schema registry's topic is to be restored. If not, leave it out. Raises BackupError."""
        if SCHEMAS_TOPIC not in self._saved:
            return False
        if SCHEMAS_TOPIC not in self._present or RESTORE_ID in self._present[SCHEMAS_TOPIC].configs:
            return True
        if not await self._has_records(SCHEMAS_TOPIC):
            problem = (
                "the cluster's schema registry differs from the backup's, so records may name wrong schemas"
            )
            if is_whole:
                raise BackupError(f"{problem}: restore into a new cluster, or choose topics with --topic")
            self.notes.append(problem)
        topics = self.manifest.snapshot.topics
        del topics[[one.name for one in topics].index(SCHEMAS_TOPIC)]
        return False

    def _queues_of(self, topics: Collection[str]) -> list[pb.GroupSnapshot]:
        queues = (one for one in self.manifest.snapshot.groups if one.is_share_group)
        return [queue for queue in queues if any(one.topic in topics for one in queue.partitions)]

    def _letter_topics(self, topics: Collection[str]) -> set[str]:
        settings, names = group_settings(self.manifest.snapshot), set()
        for queue in self._queues_of(topics):
            names.add(settings.get(queue.group_id, {}).get(DEAD_LETTER_TOPIC, "").strip())
            names.update(*(one.dead_letter_topics for one in queue.partitions if one.topic in topics))
        return names & self._saved.keys()

    async def _has_records(self, name: str) -> bool:
        """Whether the cluster's topic of this name has the saved records."""
        return self._is_original(name) or await self._is_restored(name)

    def _is_original(self, name: str) -> bool:
        return name in self._present and self._present[name].topic_id == self._saved[name].topic_id

    async def _is_restored(self, name: str) -> bool:
        """Whether a topic of another id has the last saved batch of each partition, as after an earlier restore."""
        if name not in self._present or RESTORE_ID in self._present[name].configs or self._is_original(name):
            return False
        for chunk in {one.partition: one for one in self.manifest.chunks if one.topic == name}.values():
            saved = await self._archive.read_chunk(chunk)
            *_, (position, header) = iter_headers(saved)
            request = FetchRequest()
            request.partitions.add(topic=name, partition=chunk.partition, offset=header.last_offset)
            try:
                (found,) = (await self._calls.send_to_leader(name, chunk.partition, request)).partitions
            except OdradekError as error:
                if error.reason in ("OFFSET_OUT_OF_RANGE", "UNKNOWN_TOPIC_OR_PARTITION"):
                    return False
                raise
            batch = found.record_batches[: header.size]
            if batch[HEADER_SIZE:] != saved[position + HEADER_SIZE :] or not batch:
                return False
            if (
                parse_header(batch).max_timestamp != header.max_timestamp
            ):  # a producer has sent the same again
                return False
        return True

    def _forget_letters(self, name: str) -> None:
        """Keep the queues from looking for their letters in a topic that has other records at these offsets."""
        for one in (one for group in self.manifest.snapshot.groups for one in group.partitions):
            one.dead_letter_topics[:] = ["" if its == name else its for its in one.dead_letter_topics]
        self.notes.append(
            f"{name} lacks the backup's dead letters, so they cannot be redriven: delete it first, or read them"
            f" with --topic {name} --as NAME"
        )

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
