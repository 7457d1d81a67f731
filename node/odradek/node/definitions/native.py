"""Checks the sections `topics` and `native_queues`, whose fields are the options of the commands that create them."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Any, Final

from odradek.node.amqp.json_forms import FormError, flag_of, text_of
from odradek.node.calls.call import CallError
from odradek.node.calls.topic_creation import TopicSpec, create_topic
from odradek.node.controller.features import SHARE_VERSION
from odradek.node.definitions import native_fields
from odradek.node.definitions.once import left_so, may_replace
from odradek.node.definitions.plan import (
    UNCHANGED,
    ClusterConflictError,
    EntryVerdict,
    FileEntry,
    ImportScope,
    repeated,
    skipped,
    to_create,
    to_update,
)
from odradek.node.definitions.sections import Section
from odradek.node.metadata.image import ResourceType, TopicImage
from odradek.node.metadata.inherited_retention import chosen_configs
from odradek.node.queues.catalog import bindings, creation, lookup
from odradek.node.queues.catalog.spec import QueueSpec, StartEdge
from odradek.node.requests.api import Operation, Resource
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.queue_configs import BACKOFF, BACKOFF_MAX, DEAD_LETTER_TOPIC, ORDERED
from odradek.proto.queue_options import QUEUE_OPTIONS

_TOPIC_FIELDS: Final = frozenset({"name", "partitions", "replicas", "assign", "config"})
QUEUE_FIELDS: Final = frozenset(
    {"name", "topic", "bind", "from_start", "from_end", "partitions", "replicas", "config", "topic_config"}
    | {"dead_letter_topic", "no_dead_letters", "ordered"}
    | {option.flag.name for option in QUEUE_OPTIONS if option.flag}
)
_METHOD: Final = "ImportDefinitions"


class NativeChecker:
    """Compares a file's topics and then its native queues with the cluster's."""

    def __init__(self, scope: ImportScope) -> None:
        self._scope = scope
        self._first_topics: dict[str, FileEntry] = {}
        self._first_queues: dict[tuple[str, str], FileEntry] = {}
        """By name and topic, because a queue has an entry for each topic that it reads."""
        self._new_topics: set[str] = set()
        self.queue_topics: dict[str, list[str]] = {}
        """The topics that the file adds to each queue."""

    def has_topic(self, name: str) -> bool:
        """Whether a topic will exist after the import."""
        return name in self._new_topics or self._scope.image.topic(name) is not None

    # -- topics

    async def check_topic(self, entry: FileEntry) -> EntryVerdict:
        spec = _topic_spec(entry)
        first = self._first_topics.setdefault(spec.name, entry)
        if first is not entry:
            return repeated(first.place, is_same=first.fields == entry.fields)
        if (current := self._scope.image.topic(spec.name)) is not None:
            return self._compare_topic(spec, current)
        await self._create_topic(spec, validate_only=True)
        self._new_topics.add(spec.name)
        return to_create(partial(self._create_topic, spec, validate_only=False))

    async def _create_topic(self, spec: TopicSpec, *, validate_only: bool) -> None:
        try:
            await create_topic(self._scope.new_call(), spec, validate_only=validate_only)
        except CallError as refusal:
            if refusal.error is not ErrorCode.TOPIC_ALREADY_EXISTS:  # another node loads the same file
                raise

    def _compare_topic(self, spec: TopicSpec, current: TopicImage) -> EntryVerdict:
        """A topic is never changed: a shorter retention deletes records, and more partitions move keys."""
        self._require(Operation.DESCRIBE, Resource.TOPIC, spec.name)
        if spec.configs:
            self._require(Operation.DESCRIBE_CONFIGS, Resource.TOPIC, spec.name)
        differing = _differing(spec.configs, chosen_configs(self._scope.image, spec.name))
        if spec.partition_count not in (None, len(current.partitions)):
            differing.append("partitions")
        if spec.replication_factor not in (None, len(current.partitions[0].replicas)):
            differing.append("replicas")
        if not differing:
            return UNCHANGED
        return skipped(
            f"it exists, differs in {', '.join(differing)}, and stays so: change it with `odradek topic`"
            " or `odradek config set`"
        )

    # -- queues

    async def check_queue(self, entry: FileEntry) -> EntryVerdict:
        spec = _queue_spec(entry)
        first = self._first_queues.setdefault((spec.name, spec.topic or spec.name), entry)
        if first is not entry:
            return repeated(first.place, is_same=first.fields == entry.fields)
        self._require(Operation.READ, Resource.GROUP, spec.name)
        if not self._scope.image.features.get(SHARE_VERSION):
            raise ClusterConflictError(
                f"queues need the feature {SHARE_VERSION}: run `odradek cluster features upgrade`"
            )
        call = self._scope.new_call()
        if await lookup.queue_exists(call, spec.name):
            topics = [one.topic_name for one in await lookup.offsets_by_topic(call, spec.name, as_node=True)]
            return await self._compare_queue(entry, spec, topics)
        await self._validate_queue(spec)
        return to_create(partial(self._create_queue, spec))

    async def _compare_queue(self, entry: FileEntry, spec: QueueSpec, topics: list[str]) -> EntryVerdict:
        topic = spec.topic or (topics[0] if len(topics) == 1 else spec.name)
        differing = self._differing_settings(spec)
        if topic not in topics:
            differing.append("topic")
        elif spec.bindings:
            settings = lookup.settings_of(self._scope.new_call(), spec.name)
            if lookup.patterns_of(settings).get(topic) != bindings.patterns_in(spec.bindings):
                differing.append("bind")
        if not differing:
            return UNCHANGED
        difference = f"it differs in {', '.join(differing)}"
        if not may_replace(self._scope, Section.NATIVE_QUEUES, entry):
            return left_so(difference)
        await self._validate_queue(spec)
        return to_update(partial(self._create_queue, spec), difference)

    def _differing_settings(self, spec: QueueSpec) -> list[str]:
        own = self._scope.node.image.config(ResourceType.GROUP, spec.name)
        asked = {**spec.configs_of_options, **spec.configs}
        return _differing(asked, own) + [name for name in spec.removed_configs if name in own]

    async def _validate_queue(self, spec: QueueSpec) -> None:
        planned = await creation.create_queue(self._scope.new_call(), spec, validate_only=True)
        self.queue_topics.setdefault(spec.name, []).append(planned.topic)
        self._new_topics.update(filter(None, (planned.topic, planned.dead_letter_topic)))

    async def _create_queue(self, spec: QueueSpec) -> None:
        await creation.create_queue(self._scope.new_call(), spec)

    def _require(self, operation: Operation, resource: Resource, name: str) -> None:
        if denial := self._scope.node.access.refusal(self._scope.context, _METHOD, operation, resource, name):
            raise CallError(*denial)


def _differing(asked: Mapping[str, str], own: Mapping[str, str]) -> list[str]:
    return [name for name, value in asked.items() if own.get(name) != value]


def _topic_spec(entry: FileEntry) -> TopicSpec:
    fields = entry.fields
    native_fields.check_known(fields, _TOPIC_FIELDS)
    return TopicSpec(
        name=text_of(fields, "name"),
        partition_count=native_fields.count_of(fields, "partitions"),
        replication_factor=native_fields.count_of(fields, "replicas"),
        configs=native_fields.configs_of(fields, "config"),
        assignments=native_fields.assignments_of(fields, "assign"),
    )


def _queue_spec(entry: FileEntry) -> QueueSpec:
    fields = entry.fields
    native_fields.check_known(fields, QUEUE_FIELDS)
    native_fields.check_not_both(fields, "from_start", "from_end")
    native_fields.check_not_both(fields, "dead_letter_topic", "no_dead_letters")
    if not text_of(fields, "name"):
        raise FormError("'name' is empty")
    return QueueSpec(
        name=text_of(fields, "name"),
        topic=text_of(fields, "topic", ""),
        partition_count=native_fields.count_of(fields, "partitions"),
        replication_factor=native_fields.count_of(fields, "replicas"),
        bindings=native_fields.texts_of(fields, "bind"),
        options=_queue_options(entry),
        start=_start_edge(entry),
        start_offsets={},
        configs=native_fields.configs_of(fields, "config"),
        topic_configs=native_fields.configs_of(fields, "topic_config"),
    )


def _queue_options(entry: FileEntry) -> dict[str, Any]:
    """Return the options that an entry has as fields, by the name of their config."""
    fields = entry.fields
    options: dict[str, Any] = {}
    for option in QUEUE_OPTIONS:
        if option.config and (flag := option.flag) and fields.get(flag.name) is not None:
            options[option.config.name] = native_fields.parsed_of(fields, flag.name, flag.parse)
    if BACKOFF_MAX in options and options.get(BACKOFF, 0) > options[BACKOFF_MAX]:
        raise FormError("'backoff' is longer than 'backoff_max'")
    if flag_of(fields, "no_dead_letters", False):
        options[DEAD_LETTER_TOPIC] = ""
    elif dead_letter_topic := text_of(fields, "dead_letter_topic", ""):
        options[DEAD_LETTER_TOPIC] = dead_letter_topic
    if fields.get("ordered") is not None:
        options[ORDERED] = flag_of(fields, "ordered", False)
    return options


def _start_edge(entry: FileEntry) -> StartEdge | None:
    if flag_of(entry.fields, "from_start", False):
        return StartEdge.EARLIEST
    return StartEdge.LATEST if flag_of(entry.fields, "from_end", False) else None
