"""Remembers the users, permissions and policies that a start has loaded, so that no later start undoes their removal.

That would give access back, or let a limit delete stored messages. The notes are in the cluster's metadata, where a
node with a new disk finds them too.
"""

from __future__ import annotations

from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.controller.features import SCHEMAS_LEVEL
from odradek.node.definitions.plan import UNCHANGED, EntryOutcome, ImportScope, Report
from odradek.node.definitions.sections import Section
from odradek.node.gateway.call import ClientCall, check
from odradek.node.metadata.image import MIGRATION_NOTES, MetadataImage
from odradek.node.node import Node
from odradek.proto.amqp.names import resource_name
from odradek.proto.kafka.messages.between_nodes import RestoreMetadataRequest

STAYS_SO: Final = "a start leaves that so, unlike `odradek definitions import`"
_KINDS: Final = (Section.USERS.value, Section.PERMISSIONS.value, Section.POLICIES.value)
_NOTES_AT_ONCE: Final = 500


def was_removed(scope: ImportScope, section: Section, name: str, vhost: str = "") -> bool:
    """Whether a start must leave out an entry that the cluster lacks. An import on request brings it back."""
    is_noted = _note_name(section.value, name, vhost) in scope.image.config(*MIGRATION_NOTES)
    return is_noted and scope.options.is_at_start


async def note_loaded(node: Node, report: Report) -> None:
    """Raises RequestError."""
    names = await slices.run(_missing_notes(node.image, report))
    for first in range(0, len(names), _NOTES_AT_ONCE):
        await node.data_format.require_level(SCHEMAS_LEVEL)
        some = names[first : first + _NOTES_AT_ONCE]
        note = RestoreMetadataRequest.Note(names=some, values=["loaded"] * len(some))
        call = ClientCall(node.call_ports, node.router.own, None)
        response = await call.send(RestoreMetadataRequest(migration_notes=[note]))
        check(response.error_code, response.error_message)


def _missing_notes(image: MetadataImage, report: Report) -> Steps[list[str]]:
    names = set()
    for item in report.items:
        is_loaded = item.verdict.outcome is EntryOutcome.CREATE or item.verdict is UNCHANGED
        if is_loaded and item.kind in _KINDS:
            names.add(_note_name(item.kind, item.name, item.vhost))
        yield
    return sorted(names.difference(image.config(*MIGRATION_NOTES)))


def _note_name(kind: str, name: str, vhost: str) -> str:
    """One note stands for a user's permissions in all virtual hosts."""
    key = resource_name(vhost, name) if kind == Section.POLICIES.value else name
    return f"definitions {kind} {key}"
