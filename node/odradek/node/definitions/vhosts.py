"""Checks the section `vhosts`. Every virtual host exists, so an entry only sets its metadata."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Any, Final

from odradek.node.amqp.errors import AmqpError
from odradek.node.amqp.json_forms import FormError, described, text_of
from odradek.node.amqp.vhosts import (
    DEFAULT_TYPE,
    ClientVhosts,
    default_queue_type,
    metadata_to_json,
    vhost_from_json,
    vhost_row,
)
from odradek.node.definitions.once import left_so, may_replace, was_removed
from odradek.node.definitions.plan import (
    UNCHANGED,
    ClusterConflictError,
    EntryVerdict,
    FileEntry,
    ImportScope,
    reason_of,
    repeated,
    skipped,
    to_create,
    to_update,
)
from odradek.node.definitions.sections import Section
from odradek.node.definitions.unserved import NO_LIMITS
from odradek.node.metadata.amqp_vhosts import VHOSTS_MAX, AmqpVhostRecord

_FIELDS: Final = ("description", "tags", DEFAULT_TYPE)
_LEFT_OUT: Final = "its metadata, which changes no queue's type, is left out"


class VhostChecker:
    """Compares the metadata of a file's virtual hosts with the cluster's."""

    def __init__(self, scope: ImportScope) -> None:
        self._scope = scope
        self._client = ClientVhosts(scope.node.amqp, scope.context)
        self._first: dict[str, tuple[AmqpVhostRecord, str]] = {}
        """Each row with its place, by its name."""
        self._count = len(scope.image.amqp_vhosts)

    def other_default_type(self, name: str) -> str | None:
        """Return the default queue type that the file gives a virtual host, if the cluster has another today."""
        if name not in self._first:
            return None
        asked, _ = self._first[name]
        if asked.default_queue_type in ("", default_queue_type(self._scope.node.amqp, name)):
            return None
        return asked.default_queue_type

    async def check(self, entry: FileEntry) -> EntryVerdict:
        current = vhost_row(self._scope.image, text_of(entry.fields, "name"))
        fields = metadata_to_json(current) | _metadata_of(entry)  # an import deletes nothing
        asked = vhost_from_json(current.name, fields)
        first, first_place = self._first.setdefault(asked.name, (asked, entry.place))
        if first is not asked:
            return repeated(first_place, is_same=first == asked)
        verdict = await self._compare(entry, asked, current)
        if entry.fields.get("limits"):
            return verdict.with_note(NO_LIMITS)
        return verdict

    async def _compare(
        self, entry: FileEntry, asked: AmqpVhostRecord, current: AmqpVhostRecord
    ) -> EntryVerdict:
        if asked == current:
            return UNCHANGED
        if self.other_default_type(asked.name):
            return await self._plan_change(entry, asked, current)
        # Each export of RabbitMQ describes `/`. No queue depends on that, so it does not block an import.
        try:
            return await self._plan_change(entry, asked, current)
        except (AmqpError, ClusterConflictError) as refusal:
            return skipped(f"{_LEFT_OUT}: {reason_of(refusal)}")

    async def _plan_change(
        self, entry: FileEntry, asked: AmqpVhostRecord, current: AmqpVhostRecord
    ) -> EntryVerdict:
        await self._client.check_permission(asked.name)
        change = partial(self._client.put, asked)
        if not current.is_blank:
            difference = "it has another default queue type, description or tags"
            if not may_replace(self._scope, Section.VHOSTS, entry):
                return left_so(difference)
            return to_update(change, difference)
        if was_removed(self._scope, Section.VHOSTS, entry):
            return left_so("its metadata was removed after an earlier start")
        if self._count >= VHOSTS_MAX:
            raise ClusterConflictError(f"a cluster may have metadata for {VHOSTS_MAX} virtual hosts")
        self._count += 1
        return to_create(change)


def _metadata_of(entry: FileEntry) -> dict[str, Any]:
    """Return the fields that an entry has. RabbitMQ's releases write them into `metadata`, beside it, or both."""
    metadata = entry.fields.get("metadata") or {}
    if not isinstance(metadata, Mapping):
        raise FormError(f"'metadata' must be an object, not {described(metadata)}")
    found: dict[str, Any] = {}
    for place in entry.fields, metadata:
        found |= {name: place[name] for name in _FIELDS if place.get(name) not in (None, "undefined")}
    return found
