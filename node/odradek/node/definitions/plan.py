"""Defines the entries of a file, the verdicts on them, and the report of an import."""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, field
from difflib import get_close_matches
from enum import Enum, StrEnum
from typing import Any, Final, NamedTuple

from odradek.node.amqp.errors import AmqpError
from odradek.node.amqp.json_forms import FormError, text_of
from odradek.node.calls.call import ClientCall
from odradek.node.metadata.image import MetadataImage
from odradek.node.node import Node
from odradek.node.requests.context import RequestContext
from odradek.proto.amqp.names import DEFAULT_VHOST
from odradek.proto.kafka.request_error import RequestError

_COMPARED_LENGTH_MAX: Final = 40

Change = Callable[[], Awaitable[object]]


class EntryOutcome(StrEnum):
    """What an import does with an entry, or would do."""

    CREATE = "create"
    UPDATE = "update"
    UNCHANGED = "unchanged"
    SKIPPED = "skipped"
    BLOCKING = "blocking"
    FAILED = "failed"
    """It has passed the check, and then the cluster has not made its change."""


class ObstacleCause(Enum):
    """Why an entry blocks or has failed."""

    CONTENT = "content"
    PERMISSION = "permission"
    UNAVAILABLE = "unavailable"


class ClusterConflictError(FormError):
    """An entry is valid, but the cluster as it is today cannot take it."""


class ImportOptions(NamedTuple):
    """How to import."""

    vhost: str | None = None
    """The virtual host of all entries, whichever they name."""
    is_dry_run: bool = False
    is_partial: bool = False
    """Whether to load the rest if some entries block."""
    is_at_start: bool = False
    """Whether this is a start, which must not undo an operator's changes: see `once`."""
    skips_conflicts: bool = False
    """Whether to skip the valid entries that the cluster cannot take, so that they do not stop a restart."""


class FileEntry(NamedTuple):
    """One object of a section. `place` says where it is, as in "queues[2]"."""

    fields: Mapping[str, Any]
    place: str


class EntryVerdict(NamedTuple):
    """What the check of an entry has found."""

    outcome: EntryOutcome
    note: str = ""
    change: Change | None = None
    cause: ObstacleCause | None = None
    is_settled: bool = False
    """Whether later starts have nothing to do for this version of the entry: see `once`."""
    is_unmet: bool = False
    """Whether a start goes on although the entry would block an import. The node logs that as an error."""

    def with_note(self, further: str) -> EntryVerdict:
        return self._replace(note=f"{self.note}; {further}" if self.note else further)


UNCHANGED: Final = EntryVerdict(EntryOutcome.UNCHANGED, is_settled=True)


def to_create(change: Change, note: str = "") -> EntryVerdict:
    return EntryVerdict(EntryOutcome.CREATE, note, change, is_settled=True)


def to_update(change: Change, difference: str) -> EntryVerdict:
    return EntryVerdict(EntryOutcome.UPDATE, difference, change, is_settled=True)


def skipped(note: str) -> EntryVerdict:
    return EntryVerdict(EntryOutcome.SKIPPED, note)


def blocking(note: str, cause: ObstacleCause = ObstacleCause.CONTENT) -> EntryVerdict:
    return EntryVerdict(EntryOutcome.BLOCKING, note, cause=cause)


def repeated(first_place: str, *, is_same: bool) -> EntryVerdict:
    """Return the verdict on a further entry with the name of an earlier one."""
    if is_same:
        return EntryVerdict(EntryOutcome.UNCHANGED, f"it repeats {first_place}")
    return blocking(f"it differs from {first_place}, which has the same name: remove one of them")


def reason_of(refusal: Exception) -> str:
    if isinstance(refusal, AmqpError):
        return str(refusal).partition(" - ")[2]
    if isinstance(refusal, RequestError):
        return refusal.message or refusal.error.name
    return str(refusal)


def closest(name: str, known: Iterable[str], cutoff: float = 0.75) -> str | None:
    """Return the known name that `name` is probably a misspelling of."""
    matches = get_close_matches(name[:_COMPARED_LENGTH_MAX].lower(), list(known), n=1, cutoff=cutoff)
    return matches[0] if matches else None


class ImportScope(NamedTuple):
    """What all checkers of one import share. `image` is the metadata that they compare the file with."""

    node: Node
    context: RequestContext
    options: ImportOptions
    image: MetadataImage

    def vhost_of(self, entry: FileEntry) -> str:
        """RabbitMQ's export of one virtual host names none. Raises FormError."""
        return self.options.vhost or text_of(entry.fields, "vhost", "") or DEFAULT_VHOST

    def new_call(self) -> ClientCall:
        """Each request has a deadline of its own, because a large import takes longer than one may."""
        return ClientCall(self.node.call_ports, self.context, None)

    def conflict(self, note: str) -> EntryVerdict:
        """Return the verdict on an entry that differs from what exists. That must not keep a node from restarting."""
        return skipped(note) if self.options.is_at_start else blocking(note)

    def keeps_access(self, note: str) -> EntryVerdict:
        """Return the verdict on an entry that takes away an access which the import cannot take away."""
        return self.conflict(note)._replace(is_unmet=self.options.is_at_start)


@dataclass(slots=True)
class ReportItem:
    """An entry as the report lists it."""

    kind: str
    name: str
    vhost: str
    place: str
    verdict: EntryVerdict
    entry: FileEntry | None = None

    @property
    def is_obstacle(self) -> bool:
        return self.verdict.outcome in (EntryOutcome.BLOCKING, EntryOutcome.FAILED)

    def to_json(self) -> dict[str, str]:
        """Return the fields of gRPC's DefinitionItem."""
        return {
            "kind": self.kind,
            "name": self.name,
            "virtual_host": self.vhost,
            "place": self.place,
            "outcome": self.verdict.outcome.value,
            "note": self.verdict.note.encode(errors="backslashreplace").decode(),
            "cause": self.verdict.cause.value if self.verdict.cause else "",
        }

    def __str__(self) -> str:
        within = f" in vhost '{self.vhost}'" if self.vhost else ""
        note = f": {self.verdict.note}" if self.verdict.note else ""
        return f"{self.verdict.outcome}: {self.kind} '{self.name}'{within} ({self.place}){note}"


@dataclass(slots=True)
class Report:
    """The result of an import. `is_applied` is False after a dry run, and if blocking entries have stopped it."""

    items: list[ReportItem] = field(default_factory=list)
    obstacles: list[ReportItem] = field(default_factory=list)
    """The items that block or have failed."""
    counts: Counter[EntryOutcome] = field(default_factory=Counter)
    is_applied: bool = False

    def add(self, item: ReportItem) -> None:
        self.items.append(item)
        self._count(item)

    def fail(self, item: ReportItem, note: str, cause: ObstacleCause) -> None:
        self.counts[item.verdict.outcome] -= 1
        item.verdict = EntryVerdict(EntryOutcome.FAILED, note, cause=cause)
        self._count(item)

    def _count(self, item: ReportItem) -> None:
        self.counts[item.verdict.outcome] += 1
        if item.is_obstacle:
            self.obstacles.append(item)

    def summary(self) -> str:
        counted = [f"{outcome} {self.counts[outcome]}" for outcome in EntryOutcome if self.counts[outcome]]
        return ", ".join(counted) or "no entries"
