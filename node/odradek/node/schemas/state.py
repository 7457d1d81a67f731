"""The subjects, schemas and settings of the registry, as the result of its changes. Nothing here parses a schema.

A change is a JSON object. `seen` says how many valid changes its writer knew, and it is valid only if exactly so many
precede it. So of two nodes that decide on the same state, only the first takes effect.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from itertools import count
from typing import Any, Final, NamedTuple

from odradek.node.schemas import metadata
from odradek.node.schemas.errors import RegistryCode as Code
from odradek.node.schemas.errors import RegistryError
from odradek.proto.schemas.schema import MAX_REFERENCES, MAX_TOTAL_SIZE, Schema, SchemaError

FORMAT: Final = 1
"""The version of the stored changes."""
GLOBAL: Final = ""
"""In place of a subject, it names the settings of the whole registry."""
LATEST: Final = -1
TEXT_LENGTH_MAX: Final = 256 * 1024 * 1024
"""For all schemas together, which each node keeps in memory."""
ID_GAP: Final = 100_000
"""So many ids are left to another registry that has gone on counting: the source of an import or of a backup."""
_HIGH_ID: Final = 2_000_000_000
"""New ids do not follow an imported one from here on, because too few would be left."""
_DEFAULTS: Final = {"config": {"compatibilityLevel": "BACKWARD"}, "mode": {"mode": "READWRITE"}}

Change = dict[str, Any]


class SchemaReference(NamedTuple):
    """The version of a subject that a schema imports under `name`."""

    name: str
    subject: str
    version: int


class SchemaContent(NamedTuple):
    """What an id stands for. `metadata` is JSON or empty. `digest` is empty unless the text has been parsed."""

    format: str
    text: str
    references: tuple[SchemaReference, ...]
    metadata: str
    digest: str = ""

    def identities(self) -> list[object]:
        """Return the keys under which equal schemas meet: that of the exact text, then that of the parsed schema."""
        rest = self.format, frozenset(self.references)
        return [("text", self.text, rest), *([("digest", self.digest, rest)] if self.digest else [])]


class SubjectVersion(NamedTuple):
    """One version of a subject. A softly deleted one keeps its schema readable by id."""

    subject: str
    version: int
    id: int
    is_deleted: bool = False
    other_ids: tuple[int, ...] = ()
    """The ids that this version has in registries that were imported later."""


class RegistryState:
    """The registry after some changes. Its queries raise RegistryError for what does not exist."""

    def __init__(self) -> None:
        self.tokens: set[str] = set()
        """One for each valid change, by which its writer recognizes it."""
        self.invalid_changes = self.last_id = self.text_length = 0
        self.subjects: dict[str, dict[int, SubjectVersion]] = {}
        self.schemas: dict[int, SchemaContent] = {}
        self.settings: dict[tuple[str, str], dict[str, Any]] = {}
        """By "config" or "mode", and subject."""
        self.guids: dict[int, list[str]] = {}
        """By id. An import may add one, and clients are told the last."""
        self.topic_id = ""
        self._uses: dict[int, set[tuple[str, int]]] = {}
        self._ids: dict[object, set[int]] = {}  # by identity, by GUID, and by each version that they refer to

    def apply(self, change: Change) -> None:
        if change["format"] != FORMAT:
            raise RegistryError(Code.STORE_FAILED, "a later release has stored schemas: upgrade this node")
        if change["seen"] != len(self.tokens):
            self.invalid_changes += 1
            return
        self.tokens.add(change["token"])
        self.continue_in(change.get("topic_id", ""))
        subject = change["subject"]
        if stored := change.get("schema"):
            references = tuple(SchemaReference(*one) for one in stored["references"])
            self._add_schema(change["id"], SchemaContent(**stored | {"references": references}))
        if version := change.get("version"):
            versions = self.subjects.setdefault(subject, {})
            one = versions.setdefault(version, SubjectVersion(subject, version, change["id"]))
            if change["id"] not in (one.id, *one.other_ids):
                versions[version] = one._replace(other_ids=(*one.other_ids, change["id"]))
            self._uses[change["id"]].add((subject, version))
            if change["id"] < _HIGH_ID:
                self.last_id = max(self.last_id, change["id"], change.get("last_id", 0))
        if guid := change.get("guid"):
            self.guids.setdefault(change["id"], []).append(guid)
            self._ids.setdefault(guid, set()).add(change["id"])
        for version in change.get("deleted", ()):
            self.subjects[subject][version] = self.subjects[subject][version]._replace(is_deleted=True)
        for version in change.get("undeleted", ()):
            self.subjects[subject][version] = self.subjects[subject][version]._replace(is_deleted=False)
        for version in change.get("removed", ()):
            self._remove(self.subjects[subject].pop(version))
        for kind in _DEFAULTS.keys() & change.keys():
            self.settings[kind, subject] = change[kind]

    def continue_in(self, topic_id: str) -> None:
        """Skip ids if the topic is a restored one: clients still use those that were given after the backup."""
        if self.topic_id not in ("", topic_id):
            self.last_id += ID_GAP + int(topic_id[-5:], 16)  # two restores of one backup must differ too
        self.topic_id = topic_id

    def next_id(self) -> int:
        return next(one for one in count(self.last_id + 1) if one not in self._uses)

    def _add_schema(self, schema_id: int, content: SchemaContent) -> None:
        self.schemas[schema_id], self._uses[schema_id] = content, set()
        self.text_length += len(content.text)
        for key in _index_keys(content):
            self._ids.setdefault(key, set()).add(schema_id)

    def _remove(self, gone: SubjectVersion) -> None:
        for schema_id in gone.id, *gone.other_ids:
            self._uses[schema_id].remove(gone[:2])
            if not self._uses[schema_id]:
                content = self.schemas.pop(schema_id)
                self.text_length -= len(content.text)
                for key in _index_keys(content).union(self.guids.pop(schema_id, ())):
                    if others := self._ids.pop(key) - {schema_id}:
                        self._ids[key] = others

    def effective(self, kind: str, subject: str) -> dict[str, Any]:
        return (
            _DEFAULTS[kind] | self.settings.get((kind, GLOBAL), {}) | self.settings.get((kind, subject), {})
        )

    def mode(self, subject: str) -> str:
        return str(self.effective("mode", subject)["mode"])

    def check_writable(self, subject: str) -> None:
        if self.mode(subject) == "READONLY":
            what = f"Subject '{subject}'" if subject else "The registry"
            raise RegistryError(Code.NOT_PERMITTED, f"{what} is in read-only mode")

    def is_live(self, subject: str) -> bool:
        """Whether the subject has a version that is not deleted."""
        return any(not one.is_deleted for one in reversed(self.subjects.get(subject, {}).values()))

    def versions(self, subject: str, deleted: bool = False) -> list[SubjectVersion]:
        """Return the live versions in order, and with `deleted` also the others. There may be none."""
        return sorted(one for one in self.subjects.get(subject, {}).values() if deleted or not one.is_deleted)

    def version(self, subject: str, number: int, deleted: bool = False) -> SubjectVersion:
        if (found := self.subjects.get(subject, {}).get(number)) and (deleted or not found.is_deleted):
            return found
        if not (versions := self.versions(subject) or self.versions(subject, deleted)):
            raise RegistryError(Code.NO_SUBJECT, f"Subject '{subject}' not found.")
        if number != LATEST:
            raise RegistryError(Code.NO_VERSION, f"Version {number} not found.")
        return versions[-1]

    def content(self, schema_id: int) -> SchemaContent:
        if schema_id not in self.schemas:
            raise RegistryError(Code.NO_SCHEMA, f"Schema {schema_id} not found")
        return self.schemas[schema_id]

    def id_of_guid(self, guid: str) -> int:
        return min(self._ids.get(guid, [0]))

    def ids_of_guid(self, guid: str) -> Collection[int]:
        return self._ids.get(guid, ())

    def subjects_of(self, schema_id: int) -> Iterator[str]:
        """Yield the subject of each version with this id, also of the soft-deleted ones."""
        return (subject for subject, _ in self._uses[schema_id])

    def with_digest(self, digest: str) -> list[SchemaContent]:
        return [self.schemas[one] for one in sorted(self._ids.get(digest, ()))]

    def uses(self, schema_id: int, deleted: bool = False) -> list[SubjectVersion]:
        found = (self.subjects[subject][version] for subject, version in self._uses.get(schema_id, ()))
        return sorted(one for one in found if deleted or not one.is_deleted)

    def referring_ids(self, target: SubjectVersion) -> list[int]:
        return sorted(self._ids.get((target.subject, target.version), ()))

    def referrers(self, target: SubjectVersion, deleted: bool = False) -> list[SubjectVersion]:
        return [use for one in self.referring_ids(target) for use in self.uses(one, deleted)]

    def ids_of(self, content: SchemaContent) -> list[int]:
        """Return the ids of a schema. An import may have brought several, and those of the exact text come first."""
        ids = (one for key in content.identities() for one in sorted(self._ids.get(key, ())))
        return [one for one in ids if self.schemas[one].metadata == content.metadata]

    def find(
        self,
        subject: str,
        content: SchemaContent,
        deleted: bool = False,
        among: Collection[int] | None = None,
    ) -> SubjectVersion | None:
        """Return the subject's version with this schema. Serializers do not know its metadata, and need not send it.

        With `among`, only the versions with these numbers count."""
        versions = [one for one in self.versions(subject, deleted) if among is None or one.version in among]
        # Except in JSON Schema, the digest alone finds it whether types are inlined or referenced.
        is_loose = content.format == "PROTOBUF" or (content.format == "AVRO" and not content.references)
        inlined = [content.digest] if content.digest and is_loose else []
        matches: list[SubjectVersion] = []
        for key in *content.identities(), *inlined:
            ids = {
                one
                for one in self._ids.get(key, ())
                if metadata.matches(content.metadata, self.schemas[one].metadata)
            }
            for one in reversed(versions):
                matches += [one._replace(id=its) for its in (one.id, *one.other_ids) if its in ids]
        return min(matches, key=self.is_shadowed, default=None)

    def is_shadowed(self, found: SubjectVersion) -> bool:
        """Whether a reference to this version means a different schema than `found.id`, which an import has added."""
        first = self.content(self.version(found.subject, found.version, deleted=True).id)
        return set(first.identities()).isdisjoint(self.content(found.id).identities())

    def pinned(self, content: SchemaContent, deleted: bool) -> SchemaContent:
        """Check that the references exist, and give those to the latest version its number. Raises SchemaError."""
        references = []
        for one in content.references:
            try:
                references.append(one._replace(version=self.version(*one[1:], deleted).version))
            except RegistryError:
                missing = f"version {one.version} of subject '{one.subject}'"
                raise SchemaError(
                    f"the reference '{one.name}' names {missing}, which does not exist"
                ) from None
        return content._replace(references=tuple(references))

    def resolved(self, content: SchemaContent) -> Schema:
        """Return a schema with the texts of all that it imports, each after its own imports. Raises SchemaError."""
        texts: dict[str, str] = {}
        # Where two versions are imported under one name, the schema's own choice holds.
        chosen, begun = {one.name: one for one in content.references}, set()
        stack = [(one, False) for one in reversed(content.references)]
        while stack:
            one, has_imports = stack.pop()
            if has_imports or one.name not in begun:
                imported = self.schemas[self.version(*chosen.get(one.name, one)[1:], deleted=True).id]
                if has_imports:
                    texts[one.name] = imported.text
                else:
                    begun.add(one.name)
                    stack += [(one, True), *((its, False) for its in reversed(imported.references))]
            if len(begun) > MAX_REFERENCES:
                raise SchemaError(
                    f"a schema may have at most {MAX_REFERENCES} references, with indirect ones"
                )
        if sum(map(len, texts.values())) > MAX_TOTAL_SIZE:  # sending them to the child would stall the loop
            raise SchemaError(f"the schema and its references have more than {MAX_TOTAL_SIZE} bytes")
        return Schema(content.format, content.text, tuple(texts.items()))

    def deletion(
        self, subject: str, number: int, permanent: bool, is_import: bool
    ) -> tuple[Change, list[int]]:
        """Return the change that deletes one version, or with 0 all, and their numbers."""
        named = self.version(subject, number or LATEST, deleted=True)
        chosen = [named] if number else self.versions(subject, deleted=True)
        live = [one for one in chosen if not one.is_deleted]
        if not is_import:
            self.check_writable(subject)
        what = f"Version {named.version} of subject '{subject}'" if number else f"Subject '{subject}'"
        if permanent and live:
            code = Code.VERSION_NOT_DELETED if number else Code.SUBJECT_NOT_DELETED
            raise RegistryError(code, f"{what} must first be deleted without permanent=true")
        if not permanent and not live:
            code = Code.VERSION_DELETED if number else Code.SUBJECT_DELETED
            raise RegistryError(code, f"{what} was soft deleted: add permanent=true to remove it")
        if permanent or not is_import:
            self._check_unreferenced(set(live or chosen), permanent)
        numbers = [one.version for one in live or chosen]
        change: Change = {"removed" if permanent else "deleted": numbers}
        if permanent and not is_import and self._ends_settings(subject, numbers):
            change |= {"config": {}, "mode": {}}
        return change, numbers

    def _ends_settings(self, subject: str, removed: list[int]) -> bool:
        """Whether a subject's level and mode go with these versions: the last ones, unless an import is under way."""
        return len(removed) == len(self.subjects[subject]) and self.mode(subject) != "IMPORT"

    def _check_unreferenced(self, going: Collection[SubjectVersion], permanent: bool) -> None:
        for one in going:
            if ids := [its.id for its in self.referrers(one, deleted=permanent) if its not in going]:
                message = (
                    f"The schema with id {ids[0]} references version {one.version} of subject '{one.subject}'"
                )
                raise RegistryError(
                    Code.REFERENCED, f"{message}: delete it {'permanently ' * permanent}first"
                )


def _index_keys(content: SchemaContent) -> set[object]:
    return {*content.identities(), content.digest, *(one[1:] for one in content.references)}
