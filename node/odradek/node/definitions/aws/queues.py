"""Checks the section `sqs_queues`.

A queue that exists gets the attributes and tags that its entry names, and keeps the others. The queues are created in
any order, because the cluster does not mind a dead-letter queue that is missing for a moment.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cached_property, partial
from typing import Final, NamedTuple

from odradek.node.amqp.json_forms import FormError, text_of
from odradek.node.aws import permissions
from odradek.node.aws.errors import INVALID_ATTRIBUTE_VALUE, INVALID_PARAMETER_VALUE, AwsError
from odradek.node.aws.policies import check_unrestricting
from odradek.node.aws.sqs import lifecycle
from odradek.node.aws.sqs.attribute_rules import merged
from odradek.node.aws.sqs.attributes import attribute_texts
from odradek.node.aws.sqs.lookup import check_not_standby, find_queue
from odradek.node.aws.sqs.redrive_policies import check_dead_letter_queue, dead_letter_name
from odradek.node.aws.sqs.tags import check_tags
from odradek.node.definitions.aws.calls import as_refusals, call_of
from odradek.node.definitions.aws.fields import attributes_of, differing, tags_of
from odradek.node.definitions.native_fields import check_known
from odradek.node.definitions.once import left_so, may_replace
from odradek.node.definitions.plan import (
    UNCHANGED,
    ClusterConflictError,
    EntryVerdict,
    FileEntry,
    ImportScope,
    repeated,
    to_create,
    to_update,
)
from odradek.node.definitions.sections import Section
from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.metadata.image import ResourceType
from odradek.node.metadata.sqs_queues import (
    encode_pairs,
    new_sqs_queue,
    stored_attributes,
    stored_tags,
    with_attributes,
    with_tags,
)
from odradek.proto.aws.names import is_fifo_name, queue_key

_FIELDS: Final = frozenset({"name", "attributes", "tags"})
_REDRIVE_POLICY: Final = "RedrivePolicy"
_RETENTION: Final = "MessageRetentionPeriod"


class _SqsEntry(NamedTuple):
    """A valid entry, with its attributes in their normal forms."""

    name: str
    attributes: dict[str, str]
    tags: dict[str, str]


class SqsChecker:
    """Compares a file's SQS queues, which are `entries`, with the cluster's."""

    def __init__(self, scope: ImportScope, entries: Sequence[FileEntry]) -> None:
        self._scope = scope
        self._call = call_of(scope)
        self._entries = entries
        self._first: dict[str, FileEntry] = {}
        self._new: set[str] = set()

    def has_queue(self, name: str) -> bool:
        """Whether a queue will exist after the import, once all entries are checked."""
        return name in self._new or find_queue(self._scope.image, name) is not None

    async def check(self, entry: FileEntry) -> EntryVerdict:
        with as_refusals():
            asked = self._read(entry)
            first = self._first.setdefault(asked.name, entry)
            if first is not entry:
                return repeated(first.place, is_same=first.fields == entry.fields)
            if (current := find_queue(self._scope.image, asked.name)) is not None:
                return self._compare(entry, asked, current)
            merged({}, asked.attributes)  # refuses attributes that contradict each other
            self._check_new(asked)
        self._new.add(asked.name)
        return to_create(partial(lifecycle.store_new_queue, self._call, *asked))

    def _read(self, entry: FileEntry) -> _SqsEntry:
        check_known(entry.fields, _FIELDS)
        name = text_of(entry.fields, "name")
        attributes = attributes_of(self._call, entry.fields)
        if is_fifo_name(name):
            attributes.setdefault("FifoQueue", "true")
        elif attributes.get("FifoQueue") == "false":
            del attributes["FifoQueue"]
        tags = tags_of(entry.fields)
        check_tags(name, tags)
        checked = lifecycle.checked_attributes(name, attributes)
        check_unrestricting(self._call, checked, INVALID_ATTRIBUTE_VALUE)
        return _SqsEntry(name, checked, tags)

    def _check_new(self, asked: _SqsEntry) -> None:
        image = self._scope.image
        key = queue_key(asked.name)
        permissions.require_to_create_queue(self._call, asked.name)
        if policy := asked.attributes.get(_REDRIVE_POLICY):
            permissions.require_to_name_dead_letter_queue(self._call, dead_letter_name(policy))
            self._check_dead_letter_queue(asked.name, policy)
        with as_refusals(is_of_cluster=True):
            check_not_standby(image, INVALID_PARAMETER_VALUE)
            lifecycle.check_room(self._call, len(image.declared_queues) + len(self._new))
        if image.topic(key) or image.config(ResourceType.GROUP, key):
            raise ClusterConflictError(f"a topic or a group that is no SQS queue has the name '{key}'")

    def _check_dead_letter_queue(self, source: str, policy: str) -> None:
        name = dead_letter_name(policy)
        target = self._after_import(name)
        if target is None:
            raise ClusterConflictError(
                f"its dead-letter queue '{name}' is neither a valid entry of the file nor in the cluster"
            )
        with as_refusals(is_of_cluster=is_fifo_name(name) == is_fifo_name(source)):
            check_dead_letter_queue(source, policy, target)

    def _after_import(self, name: str) -> DeclaredQueueRecord | None:
        """Return a queue as the file would leave it, wherever its entry is."""
        current = find_queue(self._scope.image, name)
        if name in self._by_name:
            with suppress(AwsError, FormError):  # the verdict on its own entry says so
                stored = stored_attributes(current) if current else {}
                return new_sqs_queue(name, merged(stored, self._read(self._by_name[name]).attributes), {}, 0)
        return current

    @cached_property
    def _by_name(self) -> Mapping[str, FileEntry]:
        return {str(entry.fields.get("name")): entry for entry in reversed(self._entries)}

    def _compare(self, entry: FileEntry, asked: _SqsEntry, current: DeclaredQueueRecord) -> EntryVerdict:
        permissions.require_to_describe_queue(self._call, asked.name)
        texts = attribute_texts(current)
        changes = differing(asked.attributes, lambda name: texts.get(name, ""))
        has_tags = asked.tags.items() <= stored_tags(current).items()
        if has_tags and not changes:
            return UNCHANGED
        difference = f"it differs in {', '.join([*changes] if has_tags else [*changes, 'tags'])}"
        if not may_replace(self._scope, Section.SQS_QUEUES, entry):
            return left_so(difference)
        if _RETENTION in changes and int(changes[_RETENTION]) < int(texts[_RETENTION]):
            return self._scope.conflict(
                f"it exists with a longer {_RETENTION}, and a shorter one may delete messages:"
                " change it with SetQueueAttributes"
            )
        permissions.require_to_configure_queue(self._call, asked.name)
        if policy := changes.get(_REDRIVE_POLICY):
            permissions.require_to_redirect_dead_letters(self._call, asked.name, dead_letter_name(policy))
            self._check_dead_letter_queue(asked.name, policy)
        change = partial(self._changed, changes, asked.tags)
        with as_refusals(is_of_cluster=True):
            change(current)

        async def update() -> None:
            with as_refusals():
                await self._call.queues.catalog.update(current, change)

        return to_update(update, difference)

    def _changed(
        self, changes: Mapping[str, str], tags: Mapping[str, str], current: DeclaredQueueRecord
    ) -> DeclaredQueueRecord:
        """Return the next revision of a row."""
        all_tags = {**stored_tags(current), **tags}
        check_tags(current.name, all_tags)
        if not changes:
            return with_tags(current, all_tags)
        attributes = merged(stored_attributes(current), changes)
        changed = with_attributes(current, attributes, self._call.ports.wall_ms())
        assert changed.sqs is not None
        changed.sqs.tags = encode_pairs(all_tags)
        return changed
