"""Brings back the schemas that were deleted after a backup, with their ids.

The registry's topic keeps all changes, so its first records tell what the backup had. The lost versions of a subject
first come back as softly deleted ones, which is enough to decode records. A subject without a live version then gets
back its live ones in one change. So the work can be repeated, and no subject in use gets another latest version.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from uuid import UUID

from odradek.common.slices import Steps
from odradek.node.schemas.errors import RegistryCode, RegistryError
from odradek.node.schemas.state import Change, RegistryState, SchemaReference, SubjectVersion
from odradek.node.schemas.topic import SchemaTopic


class DeletedSchemas:
    """The difference between the `saved` state of the registry and a later one. Its methods raise RegistryError."""

    def __init__(self, saved: RegistryState) -> None:
        self._saved = saved

    def unreadable(self, now: RegistryState) -> Iterator[tuple[bytes, int]]:
        """Yield the bytes with which a record names a permanently deleted schema, each with the schema's id."""
        for schema_id in self._saved.schemas.keys() - now.schemas.keys():
            yield b"\0" + schema_id.to_bytes(4), schema_id
            for guid in self._saved.guids.get(schema_id, ())[-1:]:
                yield b"\1" + UUID(guid).bytes, schema_id

    def subjects_to_restore(
        self, now: RegistryState, subjects: Iterable[str], ids: Iterable[int]
    ) -> Steps[set[str]]:
        """Return which subjects have lost something: of `subjects`, one for each id, and all that these refer to."""
        saved = self._saved
        needed = set(subjects)
        for schema_id in ids:
            if needed.isdisjoint(saved.subjects_of(schema_id)):
                needed.add(min(saved.subjects_of(schema_id)))
            yield
        waiting = list(needed)
        changed = set()
        while waiting:
            subject = waiting.pop()
            if saved.is_live(subject) and not now.is_live(subject):
                changed.add(subject)
            for version in saved.versions(subject, deleted=True):
                if self._counterpart(now, version) is None:
                    changed.add(subject)
                imported = {one.subject for one in saved.content(version.id).references}
                waiting += imported - needed
                needed |= imported
                yield
        return changed

    async def restore(self, topic: SchemaTopic, subjects: set[str]) -> None:
        # A schema was stored after those that it refers to.
        for schema_id in self._saved.schemas:
            for version in self._saved.uses(schema_id, deleted=True):
                if version.subject in subjects:
                    await topic.change(version.subject, partial(self._add, version._replace(id=schema_id)))
        for subject in sorted(subjects):
            await topic.change(subject, partial(self._undelete, subject))

    async def _add(self, version: SubjectVersion, now: RegistryState) -> tuple[Change, None]:
        if self._counterpart(now, version) is not None:
            return {}, None
        number = version.version
        taken = now.subjects.get(version.subject, {})
        if number in taken:
            number = max(*taken, *self._saved.subjects[version.subject]) + 1
        change: Change = {"version": number, "id": version.id, "deleted": [number]}
        content = self._saved.content(version.id)
        if version.id not in now.schemas:
            references = [self._renumbered(now, one) for one in content.references]
            change["schema"] = content._asdict() | {"references": references}
            change["guid"] = self._saved.guids.get(version.id, [""])[-1]
        elif now.content(version.id).text != content.text:
            raise RegistryError(RegistryCode.NOT_PERMITTED, f"The id {version.id} now has another schema")
        return change, None

    def _renumbered(self, now: RegistryState, reference: SchemaReference) -> SchemaReference:
        saved = self._saved.version(reference.subject, reference.version, deleted=True)
        found = self._counterpart(now, saved)
        if found is None:
            raise RegistryError(RegistryCode.NO_VERSION, f"Subject '{reference.subject}' was just deleted")
        return reference._replace(version=found.version)

    async def _undelete(self, subject: str, now: RegistryState) -> tuple[Change, None]:
        found = [self._counterpart(now, one) for one in self._saved.versions(subject)]
        numbers = [one.version for one in found if one is not None]
        if now.is_live(subject) or not numbers:
            return {}, None
        change: Change = {"undeleted": numbers}
        if not now.settings.get(("config", subject)):
            change["config"] = self._saved.settings.get(("config", subject), {})
        return change, None

    def _counterpart(self, now: RegistryState, saved: SubjectVersion) -> SubjectVersion | None:
        """Return the version that stands for a saved one. It has another number if a new schema has taken its own."""
        versions = now.subjects.get(saved.subject, {})
        if saved.version not in versions:
            return None
        for one in versions[saved.version], *reversed(versions.values()):
            if saved.id in (one.id, *one.other_ids):
                return one
        return None
