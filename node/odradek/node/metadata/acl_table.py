"""Stores the ACLs of a metadata image by resource pattern and principal, and applies the records that change them.

A change copies only the ACLs of its principals on its pattern, and an authorization reads only those.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from odradek.common.slices import Steps, collect, in_order
from odradek.node.metadata.persistent_map import PersistentMap
from odradek.node.metadata.tables import AclAction, AclPattern, AclsRecord

Rule = tuple[str, int, int]
"""The host, operation and permission type of one ACL."""
ByPrincipal = PersistentMap[str, Mapping[Rule, None]]
"""The ACLs of one resource pattern, by principal. The inner mapping is an ordered set, and never empty."""
AclTable = PersistentMap[AclPattern, ByPrincipal]

NO_ACLS: Final[ByPrincipal] = PersistentMap()


class AclEdits:
    """Collects ACL records and builds the table that results from applying them to the table `before`."""

    def __init__(self, before: AclTable) -> None:
        self._before = before
        self._edits: dict[AclPattern, tuple[ByPrincipal, dict[str, dict[Rule, None]]]] = {}
        """By resource pattern: its ACLs before the edit, and the new rules of each changed principal."""

    def replay(self, record: AclsRecord) -> Steps[None]:
        pattern = record.key
        if record.action == AclAction.REPLACE:
            self._edits[pattern] = NO_ACLS, {}
        start, changed = self._edits.setdefault(pattern, (self._before.get(pattern, NO_ACLS), {}))
        for entry in record.entries:
            if entry.principal not in changed:
                changed[entry.principal] = dict(start.get(entry.principal, {}))
            rule = entry.host, entry.operation, entry.permission_type
            if record.action == AclAction.REMOVE:
                changed[entry.principal].pop(rule, None)
            else:
                changed[entry.principal][rule] = None
            yield

    def build(self) -> Steps[AclTable]:
        rows: dict[AclPattern, ByPrincipal | None] = {}
        for pattern, (start, changed) in self._edits.items():
            row = yield from start.updated_in_steps({who: rules or None for who, rules in changed.items()})
            rows[pattern] = row or None
        return (yield from self._before.updated_in_steps(rows))


def record_of(pattern: AclPattern, action: AclAction, acls: Iterable[tuple[str, Rule]]) -> Steps[AclsRecord]:
    """Build the metadata record that adds, removes or replaces the given ACLs of one resource pattern."""
    entries = yield from collect(
        AclsRecord.Entry(principal=principal, host=host, operation=operation, permission_type=permission_type)
        for principal, (host, operation, permission_type) in acls
    )
    return AclsRecord(
        resource_type=pattern[0], pattern_type=pattern[1], name=pattern[2], entries=entries, action=action
    )


def whole_record(table: AclTable, pattern: AclPattern) -> Steps[AclsRecord]:
    """Build a record with all ACLs of a resource pattern, sorted so that snapshots are deterministic."""
    row = table.get(pattern, NO_ACLS)
    acls = yield from in_order((principal, rule) for principal in row for rule in row[principal])
    return (yield from record_of(pattern, AclAction.REPLACE, acls))
