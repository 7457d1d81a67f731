"""Chooses the topics to copy, and gives the target their partitions and settings.

A copy has the setting `internal.restore.id` until `finish`, so it takes no other records and Kafka's clients do not see
it. That id names the source's cluster and topic, and the first producer id that was set aside.

Retention is suspended in a copy, which follows Kafka's log start offset instead. Segments end at different offsets on
each side, so the same retention limit would delete different records.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from typing import Any, Final, NamedTuple

from odradek.client.cli.exits import CommandError
from odradek.client.errors import OdradekError
from odradek.client.filling.batches import PRODUCER_IDS
from odradek.client.filling.calls import Calls, for_each
from odradek.client.filling.cluster import set_notes
from odradek.client.filling.epochs import highest_epoch, raise_lagging_epochs
from odradek.client.filling.opening import FilledTopic, open_topics
from odradek.client.filling.partition import FillingPartition
from odradek.client.filling.restore_id import (
    RESTORE_ID,
    Follower,
    RestoreId,
    TopicOrigin,
    followed_topic,
    restore_id_of,
)
from odradek.client.filling.settings import (
    SAFER,
    TOPIC,
    is_tiered,
    is_true,
    restored_settings,
    unkept_settings,
)
from odradek.client.filling.topics import (
    create_topic,
    host_count,
    reserve_producer_ids,
    set_topics,
    validate_topic,
)
from odradek.common.clock import wall_ms
from odradek.migrate.kafka.brokers import SourceBrokers
from odradek.migrate.kafka.source import ConfigEntry, KafkaSource, Key, TryAgainError, error_of
from odradek.migrate.metadata import unmovable
from odradek.migrate.problems import Problem, ProblemKind, copy_again
from odradek.node.config import ConfigError
from odradek.proto.kafka.messages.configs import DescribeConfigsResponse
from odradek.proto.kafka.schema import ZERO_UUID
from odradek.proto.kafka.timestamps import LATEST
from odradek.storage.log_config import BY_TOPIC_NAME, SUBJECT_STRATEGIES, parse_topic_configs
from odradek.v1 import backup_service_pb2 as pb
from odradek.v1.topic_service_pb2 import CreateTopicRequest

MOVED: Final = "moved"
COMPLETE: Final = "complete"
"""The kinds of notes on a topic. `tombstones` writes the second."""
_INTERNAL: Final = (
    "__consumer_offsets",
    "__transaction_state",
    "__share_group_state",
    "__remote_log_metadata",
)
_TIME_LIMIT: Final = "message.timestamp.difference.max.ms"
_SET_FOR_TOPIC: Final = 1
_BUILT_IN: Final = 5
_AT_ONCE: Final = 200
_SETTINGS_MS: Final = 30_000


class MigrationScope(NamedTuple):
    """What the operator has chosen. Topics and groups are given by shell patterns."""

    topics: Sequence[str]
    excluded: Sequence[str]
    skipped_groups: Sequence[str]
    skips_acls: bool
    replicas: int | None

    def has_topic(self, name: str) -> bool:
        return matches(name, self.topics or ["*"]) and not matches(name, self.excluded)


def matches(name: str, patterns: Iterable[str]) -> bool:
    return any(fnmatchcase(name, one) for one in patterns)


def moved_note(origin: TopicOrigin, ends: Iterable[int]) -> str:
    return f"{origin} {sum(ends)}"


@dataclass(slots=True)
class MovingTopic:
    """A topic of the source that is being copied, or would be."""

    name: str
    settings: dict[str, str]
    dropped: list[str]
    """The settings that the copy does not get."""
    tombstone_ms: int | None
    """For how long the source keeps tombstones and markers, if it compacts the topic."""
    is_tiered_at_source: bool
    read_ms: int = field(default_factory=wall_ms)

    @property
    def validates_schema_ids(self) -> bool:
        return any(is_true(self.settings, f"confluent.{part}.schema.validation") for part in ("key", "value"))


class MovingTopics:
    """Sorts the chosen topics into those that are `moving`, have `moved`, have `problems` or are `unavailable`."""

    def __init__(self, source: KafkaSource, target: Calls, scope: MigrationScope) -> None:
        self._source = source
        self._target = target
        self._scope = scope
        self.brokers = SourceBrokers(source)
        self.snapshot = pb.ClusterSnapshot()
        self.present: dict[str, pb.TopicSnapshot] = {}
        """All topics of the target. One that is offline has no partitions."""
        self.moving: dict[str, MovingTopic] = {}
        self.moved: set[str] = set()
        self.problems: dict[str, Problem] = {}
        self.unavailable: dict[str, TryAgainError] = {}
        self._refused: dict[str, Problem] = {}

    def keys(self, names: Iterable[str]) -> list[Key]:
        return [(name, one.partition_index) for name in names for one in self._source.topics[name].partitions]

    def is_open(self, name: str) -> bool:
        return not self.present[name].configs.get(RESTORE_ID)

    def copied_origin(self, name: str) -> TopicOrigin | None:
        """Return the topic of which a topic of the target is a copy, if a migration fills it."""
        return followed_topic(self.present[name].configs, Follower.MIGRATION)

    def copy_of(self, key: Key) -> pb.PartitionSnapshot | None:
        """Return a partition of the target, unless that lacks it or has no leader for it."""
        name, index = key
        partitions = self.present[name].partitions if name in self.present else ()
        return partitions[index] if index < len(partitions) else None

    def lacks_id(self, name: str) -> bool:
        """Whether topic ids cannot tell that a moving topic is the one that was copied."""
        copied = self.copied_origin(name) if name in self.present else None
        return any(one.topic_id == ZERO_UUID for one in (self._origin(name), copied) if one)

    def moved_earlier(self) -> set[str]:
        """Return the source's topics that earlier runs have opened, whether this run has chosen them or not."""
        prefix = f"{Follower.MIGRATION} {self._source.cluster_id} "
        opened = filter(self.is_open, self.present.keys() & self._source.topics.keys())
        return {name for name in opened if (self.note(MOVED, name) or "").startswith(prefix)}

    def restore_id(self, name: str) -> RestoreId:
        """Return the id of a copy."""
        found = restore_id_of(self.present[name].configs)
        if found is None:
            raise TryAgainError(f"topic {name} was opened at the target meanwhile")
        return found

    def partition(self, key: Key) -> FillingPartition:
        name, index = key
        return FillingPartition(self._target, name, index, self.restore_id(name))

    async def read_target(self) -> None:
        self.snapshot = await self._target.snapshot()
        self.present = {one.name: one for one in (*self.snapshot.topics, *self.snapshot.offline_topics)}

    def note(self, kind: str, name: str) -> Any:
        """Return a note on a topic of the target, or None."""
        return json.loads(self.snapshot.migration_notes.get(self._note_key(kind, name), "null"))

    def _note_key(self, kind: str, name: str) -> str:
        return f"{kind} {self.present[name].topic_id.hex()}"

    async def write_notes(self, kind: str, notes: Mapping[str, Any]) -> None:
        """Store notes by the names of topics, and drop those of deleted topics."""
        if notes:
            alive = {self._note_key(kind, name) for name in self.present}
            changes = {
                key: "" for key in self.snapshot.migration_notes if key.startswith(kind) and key not in alive
            }
            await self.set_notes(
                changes | {self._note_key(kind, name): json.dumps(notes[name]) for name in notes}
            )

    async def set_notes(self, notes: Mapping[str, str]) -> None:
        await set_notes(self._target, notes)
        for key, value in notes.items():
            if value:
                self.snapshot.migration_notes[key] = value
            else:
                self.snapshot.migration_notes.pop(key, None)

    async def read(self) -> None:
        """Look at both sides, and change nothing."""
        source = self._source
        await source.refresh()
        await self.brokers.read()
        await self.read_target()
        self.problems = dict(self._refused)
        self.unavailable = {}
        self.moved &= self.present.keys()
        wanted = []
        opened = []
        for name in filter(self._is_chosen, sorted({*source.topics, *self.present} - self.moved)):
            if name in source.topics and (code := source.topics[name].error_code):
                self._set_aside(name, error_of(code, f"topic {name}"))
            elif problem := self._conflict(name):
                self.problems[name] = problem
            elif name in self.present and self.is_open(name):
                opened.append(name)
            else:
                wanted.append(name)
        await self._check_moved(opened)
        await self._describe(wanted)

    def _is_chosen(self, name: str) -> bool:
        if not self._scope.has_topic(name) or name in self._refused:
            return False
        if name not in self._source.topics:
            return self.is_of_source(name)
        return not self._source.topics[name].is_internal and name not in _INTERNAL

    def _set_aside(self, name: str, error: CommandError) -> None:
        if isinstance(error, TryAgainError):
            self.unavailable[name] = error
        else:
            self.problems[name] = Problem.of(error)

    def _conflict(self, name: str) -> Problem | None:
        """Return why the target's topic of a name is no copy of the source's, if so."""
        if name not in self._source.topics:
            return Problem(
                "the source no longer has it, or hides it: delete the copy, or --exclude it",
                ProblemKind.ABSENT,
            )
        if name not in self.present:
            return None
        if self.is_open(name):
            if self.note(MOVED, name):
                return None
            return Problem(
                "the target has another topic of that name: --exclude it, or delete that one if no client uses it"
            )
        is_same = self.copied_origin(name) == self._origin(name) or (
            self.is_of_source(name) and self.lacks_id(name)
        )
        if not is_same or len(self.present[name].partitions) > len(self._source.topics[name].partitions):
            return Problem(f"it was made again, or is of another cluster: {copy_again(name)}")
        return None

    async def _check_moved(self, names: list[str]) -> None:
        """Count opened topics as moved, unless the source has other records than it had then."""
        ends, errors = await self._source.offsets(self.keys(names), LATEST)
        failed = {name: error for (name, _), error in errors.items()}
        for name in names:
            if name in failed:
                self._set_aside(name, failed[name])
            elif self._is_as_noted(name, ends):
                self.moved.add(name)
            else:
                self.problems[name] = Problem(
                    "it has moved, and the source has later records: is a producer left?"
                )

    def _is_as_noted(self, name: str, ends: Mapping[Key, int]) -> bool:
        its_ends = [ends[key] for key in self.keys([name])]
        origin = self._origin(name)
        before_upgrade = replace(origin, topic_id=ZERO_UUID)
        return self.note(MOVED, name) in (moved_note(origin, its_ends), moved_note(before_upgrade, its_ends))

    async def _describe(self, names: list[str]) -> None:
        """Make these the moving topics, except where their settings cannot be read or stand against it."""
        fresh = {
            name: one
            for name, one in self.moving.items()
            if name in self.present and wall_ms() < one.read_ms + _SETTINGS_MS
        }
        stale = [name for name in names if name not in fresh]
        for first in range(0, len(stale), _AT_ONCE):
            for result in await self._source.configs(TOPIC, stale[first : first + _AT_ONCE]):
                if topic := self._with_settings(result):
                    fresh[topic.name] = topic
        self.moving = {name: fresh[name] for name in names if name in fresh}

    def _with_settings(self, result: DescribeConfigsResponse.DescribeConfigsResult) -> MovingTopic | None:
        name = result.resource_name
        if result.error_code:
            self._set_aside(name, error_of(result.error_code, f"the settings of {name} (DescribeConfigs)"))
            return None
        topic = with_settings(name, result.configs, self.snapshot, self.brokers.widest_limits())
        settings = _values(result.configs)
        if problem := unmovable.of_topic(name, settings, is_of_odradek=self._source.is_odradek):
            self.problems[name] = problem
        elif topic.tombstone_ms is None and name in self.present and self.note(COMPLETE, name):
            self.problems[name] = Problem(
                f"the copy is compacted, and the source no longer is: {copy_again(name)}"
            )
        elif name in self.present and is_tiered(self.present[name].configs) and not topic.is_tiered_at_source:
            # Switching it off would delete what the copy has uploaded, which may be more than the source has deleted.
            self.problems[name] = Problem(
                f"the copy has tiered storage, and the source no longer has: {copy_again(name)}"
            )
        return None if name in self.problems else topic

    def _origin(self, name: str) -> TopicOrigin:
        return TopicOrigin(
            Follower.MIGRATION, self._source.cluster_id, bytes(self._source.topics[name].topic_id)
        )

    def is_of_source(self, name: str) -> bool:
        origin = self.copied_origin(name)
        return origin is not None and origin.cluster_id == self._source.cluster_id

    async def _first_producer_id(self) -> int:
        """Return where the target's ids for the source's producers begin. All copies share them."""
        for name in filter(self.is_of_source, self.present):
            return self.restore_id(name).first_producer_id
        return await reserve_producer_ids(self._target, PRODUCER_IDS)

    async def has_moved(self, name: str) -> bool:
        """Whether `finish` has opened a topic of the source at the target, and the source has no later records."""
        if name not in self.present or not self.is_open(name) or not self.note(MOVED, name):
            return False
        return self._is_as_noted(name, await self._source.all_offsets(self.keys([name]), LATEST))

    def creation(self, name: str, hosts: int) -> CreateTopicRequest:
        partitions = self._source.topics[name].partitions
        replicas = self._scope.replicas or min(hosts, *(len(one.replica_nodes) for one in partitions))
        return CreateTopicRequest(
            name=name,
            partition_count=len(partitions),
            replication_factor=replicas,
            configs=self.moving[name].settings,
        )

    async def validate(self) -> None:
        """Give up the topics that the target would not create."""
        names = sorted(self.moving.keys() - self.present.keys())
        hosts = await host_count(self._target) if names else 0

        async def ask(name: str) -> None:
            request = self.creation(name, hosts)
            request.partition_count = 1
            try:
                await validate_topic(self._target, request)
            except OdradekError as error:
                if error.status != "INVALID_ARGUMENT":
                    raise
                self._refused[name] = Problem(f"the target refuses it: {error.message}")
                self.problems[name] = self._refused[name]
                del self.moving[name]

        await for_each(names, ask)

    async def apply(self) -> None:
        """Give the target the topics, partitions and settings that it lacks."""
        await self.validate()
        counts = {name: len(one.partitions) for name, one in self.present.items()}
        online = self.moving.keys() - {one.name for one in self.snapshot.offline_topics}
        if short := sorted(one for one in online if counts.get(one, 0) < len(self.keys([one]))):
            # For `finish --force`.
            await self.set_notes(
                {f"brokers {self._source.cluster_id}": json.dumps([*self._source.brokers.values()])}
            )
            hosts = await host_count(self._target)
            first_producer_id = await self._first_producer_id()

            async def create(name: str) -> None:
                request = self.creation(name, hosts)
                request.configs[RESTORE_ID] = str(RestoreId(self._origin(name), first_producer_id))
                await create_topic(self._target, request, counts.get(name, 0))

            await for_each(short, create)
            await self.read()
        changed = {}
        for name in self.moving.keys() & self.present.keys():
            wanted = self.moving[name].settings | {RESTORE_ID: str(self.restore_id(name))}
            if wanted != dict(self.present[name].configs):
                changed[name] = wanted
        await set_topics(self._target, changed)
        epochs = {name: self._source_epoch(name) for name in self.moving}
        await raise_lagging_epochs(self._target, self.snapshot.topics, epochs)

    def _source_epoch(self, name: str) -> int:
        """Return a topic's highest leader epoch at the source, or 0 if the source was not asked."""
        topic = self._source.topics.get(name)
        return 0 if topic is None else highest_epoch(topic.partitions)

    async def note_moved(self, ends: Mapping[Key, int]) -> None:
        notes = {
            name: moved_note(self._origin(name), (ends[key] for key in self.keys([name])))
            for name in self.moving
        }
        await self.write_notes(MOVED, notes)

    def is_finishing(self) -> bool:
        """Whether a `finish` has noted copies as moved. If one has grown since, that run was given up."""
        copies = (self.present[name] for name in self.moving.keys() & self.present.keys())
        unchanged = [
            note == moved_note(self._origin(one.name), (its.high_watermark for its in one.partitions))
            for one in copies
            if (note := self.note(MOVED, one.name))
        ]
        return bool(unchanged) and all(unchanged)

    async def open(self) -> None:
        """Take the restore id from the moving topics, in one change."""
        await open_topics(
            self._target, [self._filled(name, one.settings) for name, one in self.moving.items()]
        )

    async def open_as_they_are(self, names: Iterable[str]) -> None:
        """Open copies without asking the source."""
        filled = []
        for name in names:
            settings = dict(self.present[name].configs)
            del settings[RESTORE_ID]
            filled.append(self._filled(name, settings))
        await open_topics(self._target, filled)

    def _filled(self, name: str, settings: Mapping[str, str]) -> FilledTopic:
        return FilledTopic(
            name=name,
            restore_id=self.restore_id(name),
            settings=settings,
            source_epoch=self._source_epoch(name),
        )


def with_settings(
    name: str,
    entries: Sequence[ConfigEntry],
    target: pb.ClusterSnapshot,
    widest_limits: Mapping[str, str],
) -> MovingTopic:
    """Return a topic with its own settings, and with those that it has from the source's brokers."""
    target_defaults = target.topic_defaults
    own = _values(one for one in entries if one.config_source == _SET_FOR_TOPIC)
    had = _values(entries) | dict(widest_limits) | own
    if limit := had.get(_TIME_LIMIT):  # Kafka 3.6 has split it in two
        for side in ("message.timestamp.before.max.ms", "message.timestamp.after.max.ms"):
            had[side] = min(had.get(side, limit), limit, key=int)
    had = {**target_defaults, **had}
    own.pop(_TIME_LIMIT, None)
    tombstone_ms = int(had["delete.retention.ms"]) if "compact" in had["cleanup.policy"] else None
    cluster = pb.ClusterSnapshot(topic_defaults=had)
    original = pb.TopicSnapshot(configs=own)
    unkept = unkept_settings(cluster, original, target) | _unknown_defaults(entries, target_defaults)
    topic = MovingTopic(name, {}, [], tombstone_ms, is_tiered_at_source=is_tiered(had))
    for setting, value in sorted(unkept.items()):
        reason = ", which is less durable than its own default" if setting in SAFER else ""
        topic.dropped.append(f"{setting}={value}{reason}")
    wanted = restored_settings(cluster, original, target)
    for setting, value in sorted(wanted.items()):
        try:
            parse_topic_configs({setting: value})
            topic.settings[setting] = value
        except ConfigError:
            topic.dropped.append(f"{setting}={value}")
            if setting == "segment.bytes":  # Kafka 3 takes less, and the default would delay compaction
                topic.settings[setting] = str(2**20)
    for part in ("key", "value"):
        # Without its custom strategy, the topic would refuse the records of its own producers.
        switch = f"confluent.{part}.schema.validation"
        strategy = had.get(f"confluent.{part}.subject.name.strategy") or BY_TOPIC_NAME
        if strategy not in SUBJECT_STRATEGIES and is_true(topic.settings, switch):
            topic.dropped.append(f"{switch}={topic.settings.pop(switch)} with {strategy.rpartition('.')[2]}")
    return topic


def _unknown_defaults(entries: Sequence[ConfigEntry], target_defaults: Mapping[str, str]) -> dict[str, str]:
    """Return what the brokers were told to give a topic, and the target has no setting for."""
    return _values(
        one
        for one in entries
        if one.config_source not in (_SET_FOR_TOPIC, _BUILT_IN)
        and one.name not in target_defaults
        and one.name != _TIME_LIMIT
    )


def _values(entries: Iterable[ConfigEntry]) -> dict[str, str]:
    """Return the values by name. A setting that is unset or secret has none."""
    return {one.name: one.value for one in entries if one.value is not None}
