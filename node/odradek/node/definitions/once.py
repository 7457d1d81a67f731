"""Lets starts apply each version of an entry only once, so that a restart does not undo an operator's change.

That would give access back, or let a limit delete stored messages. A start leaves a note for each entry that it has
loaded, or has left as the cluster has it. The notes are in the cluster's metadata, where a node with a new disk finds
them too.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from hashlib import sha256
from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.calls.call import ClientCall, check
from odradek.node.definitions.plan import (
    EntryOutcome,
    EntryVerdict,
    FileEntry,
    ImportScope,
    Report,
    ReportItem,
)
from odradek.node.definitions.sections import AWS_SECTIONS, Section
from odradek.node.metadata.image import MIGRATION_NOTES
from odradek.node.node import Node
from odradek.proto.amqp.names import DEFAULT_VHOST, resource_name
from odradek.proto.definitions import LOADED_NOTE
from odradek.proto.kafka.messages.between_nodes import RestoreMetadataRequest

_UNVERSIONED: Final = (Section.USERS, Section.PERMISSIONS)
"""No edit of these gives anything back, and a digest of a user would tell of its password."""
_NOTED_KINDS: Final = {
    one.value
    for one in (*_UNVERSIONED, Section.VHOSTS, Section.POLICIES, Section.NATIVE_QUEUES, *AWS_SECTIONS)
}
_NOTES_AT_ONCE: Final = 500


def left_so(difference: str) -> EntryVerdict:
    """Return the verdict of a start on an entry that would undo an operator's change."""
    note = f"{difference}: a start leaves that so, unlike `odradek definitions import`"
    return EntryVerdict(EntryOutcome.SKIPPED, note, is_settled=True)


def was_removed(scope: ImportScope, section: Section, entry: FileEntry) -> bool:
    """Whether a start must leave out an entry that the cluster lacks. An import on request brings it back."""
    return scope.options.is_at_start and _noted_version(scope, section, entry) == _version(section, entry)


def may_replace(scope: ImportScope, section: Section, entry: FileEntry) -> bool:
    """Whether an entry replaces what exists. At a start, it must have been edited since an earlier one noted it."""
    if not scope.options.is_at_start:
        return True
    return _noted_version(scope, section, entry) not in (None, _version(section, entry))


def may_narrow(scope: ImportScope, entry: FileEntry) -> bool:
    """Whether a permission takes ACLs away. At a start, it must have been edited since an earlier one saw it."""
    if not scope.options.is_at_start:
        return True
    name, version = _patterns_note(entry)
    return scope.image.config(*MIGRATION_NOTES).get(name) not in (None, version)


async def note_loaded(node: Node, report: Report) -> None:
    """Store the notes for the entries of a start's report. Raises RequestError."""
    await store_notes(node, await slices.run(_changed_notes(node, report)))


async def store_notes(node: Node, notes: Mapping[str, str]) -> None:
    """Store notes in the cluster's metadata, some at a time. Raises RequestError."""
    names = list(notes)
    for first in range(0, len(names), _NOTES_AT_ONCE):
        some = names[first : first + _NOTES_AT_ONCE]
        note = RestoreMetadataRequest.Note(names=some, values=[notes[name] for name in some])
        call = ClientCall(node.call_ports, node.router.own, None)
        response = await call.send(RestoreMetadataRequest(migration_notes=[note]))
        check(response.error_code, response.error_message)


def _changed_notes(node: Node, report: Report) -> Steps[dict[str, str]]:
    stored = node.image.config(*MIGRATION_NOTES)
    changed: dict[str, str] = {}
    for item in report.items:
        notes = _notes_of(item, has_acls=node.access.is_enabled)
        changed |= {name: version for name, version in notes if stored.get(name) != version}
        yield
    return changed


def _notes_of(item: ReportItem, *, has_acls: bool) -> Iterator[tuple[str, str]]:
    if item.entry is None or item.is_obstacle or item.kind not in _NOTED_KINDS:
        return
    section = Section(item.kind)
    if item.verdict.is_settled:
        yield _note_name(section, item.entry), _version(section, item.entry)
    if section is Section.PERMISSIONS and has_acls:
        yield _patterns_note(item.entry)


def _patterns_note(entry: FileEntry) -> tuple[str, str]:
    """Return the name of the note on a user's patterns in one virtual host, and their version."""
    fields = entry.fields
    prefix = resource_name(fields.get("vhost") or DEFAULT_VHOST, "")
    return f"{LOADED_NOTE}patterns {prefix} {fields['user']}", _digest(entry)


def _noted_version(scope: ImportScope, section: Section, entry: FileEntry) -> str | None:
    return scope.image.config(*MIGRATION_NOTES).get(_note_name(section, entry))


def _note_name(section: Section, entry: FileEntry) -> str:
    fields = entry.fields
    if section is Section.PERMISSIONS:
        key = fields["user"]  # one note stands for all virtual hosts
    elif section is Section.POLICIES:
        key = resource_name(fields.get("vhost") or DEFAULT_VHOST, fields["name"])
    elif section is Section.NATIVE_QUEUES:
        key = f"{fields['name']} {fields.get('topic') or fields['name']}"
    else:
        key = fields["name"]
    return f"{LOADED_NOTE}{section.value} {key}"


def _version(section: Section, entry: FileEntry) -> str:
    return "loaded" if section in _UNVERSIONED else _digest(entry)


def _digest(entry: FileEntry) -> str:
    return sha256(ascii(sorted(entry.fields.items())).encode()).hexdigest()[:16]
