"""Remembers whose user entry and whose permissions a start has loaded, so that no later start undoes their removal.

The notes are in the cluster's metadata, where a node with a new disk finds them too.
"""

from __future__ import annotations

from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.controller.features import SCHEMAS_LEVEL
from odradek.node.definitions.plan import UNCHANGED, EntryOutcome, Report
from odradek.node.definitions.sections import Section
from odradek.node.gateway.call import ClientCall, check
from odradek.node.metadata.image import MIGRATION_NOTES, MetadataImage
from odradek.node.node import Node
from odradek.proto.kafka.messages.between_nodes import RestoreMetadataRequest

_KINDS: Final = (Section.USERS.value, Section.PERMISSIONS.value)
_NOTES_AT_ONCE: Final = 500


def was_loaded(image: MetadataImage, section: Section, user: str) -> bool:
    return _note_name(section.value, user) in image.config(*MIGRATION_NOTES)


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
            names.add(_note_name(item.kind, item.name))
        yield
    return sorted(names.difference(image.config(*MIGRATION_NOTES)))


def _note_name(kind: str, user: str) -> str:
    return f"definitions {kind} {user}"
