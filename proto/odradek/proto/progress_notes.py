"""The notes in which `backup create`, `standby follow` and `migrate copy` tell a cluster how far they are.

The commands write them (`client/backup/watch`), and nodes turn them into metrics and into the report that
`odradek doctor` reads. Their times are of the cluster's clock, so that of a command's machine does not matter.

Those who may describe the cluster see the notes. So they have no error text, which may quote a signed request, and
no name of a topic.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, fields
from enum import StrEnum
from itertools import combinations, pairwise
from typing import Any, Final

REPORT: Final = "odradek.progress"
"""The setting of the cluster as which a node describes its `ProgressReport`, if it is asked for alone."""
NOTES_MAX: Final = 16
"""How many notes of each task a cluster keeps."""
STARTS_MAX: Final = 8
HEARTBEAT_MS: Final = 10_000
SILENT_MS: Final = 3 * HEARTBEAT_MS
"""After this time without a note, a command with a heartbeat counts as dead."""
_GRACE_MIN_MS: Final = 60_000
_GRACE_MAX_MS: Final = 2 * 3_600_000
_DAY_MS: Final = 24 * 3_600_000
_SCHEDULE_MIN_MS: Final = 55_000
"""Shorter gaps between runs are a script's or a person's, as cron's shortest is a minute."""
_SCHEDULE_JITTER: Final = 0.05


class Task(StrEnum):
    """The command that a note is about."""

    BACKUP = "backup"
    STANDBY = "standby"
    COPY = "copy"


@dataclass(slots=True)
class ProgressNote:
    """How far one command is. A time of 0 means never."""

    task: Task
    subject: str
    """The location of the backups, or what tells one copy from another."""
    since_ms: int = 0
    """When the first note was written."""
    noted_ms: int = 0
    reached_ms: int = 0
    """The moment of the last complete backup, the moment that a standby has reached, or the end of a copy's pass."""
    is_failing: bool = False
    """Whether the last attempt has failed, or has made a partial backup."""
    has_ended: bool = False
    """Whether `follow` or `copy` has said that it exits."""
    is_between_runs: bool = False
    """Whether `follow --once` has done its work, so that a timer may start it again."""
    interval_ms: int = 0
    """The time between two backups, or 0 if the command was not told."""
    duration_ms: int = 0
    """How long the last complete backup took."""
    starts_ms: list[int] = field(default_factory=list)
    """When the last few backups without an interval began."""
    newest_ms: int = 0
    """The moment of the newest backup that a standby has seen."""
    topic_count: int = 0
    """How many topics a copy follows."""
    damaged_file_count: int = 0
    """How many files of the location the backup service has found damaged, and could not mend."""

    @property
    def key(self) -> str:
        return key_of(self.task, self.subject)

    @property
    def expected_interval_ms(self) -> int:
        """The interval, or else the longest gap between backups that look scheduled. 0 if no backup is expected."""
        if self.interval_ms:
            return self.interval_ms
        gaps = sorted(later - earlier for earlier, later in pairwise(self.starts_ms))
        for shorter, longer in combinations(gaps, 2):
            if shorter >= _SCHEDULE_MIN_MS and longer - shorter <= _SCHEDULE_JITTER * shorter:
                return gaps[-1]
        return 0

    @property
    def age_limit_ms(self) -> int:
        """The age from which the last complete backup is overdue, or 0 if no backup is expected."""
        interval_ms = self.expected_interval_ms
        if self.task == Task.STANDBY:
            # The first site may not know its schedule. `follow` also needs some time to find a backup and to note it.
            interval_ms = (interval_ms or _DAY_MS) + SILENT_MS
        if not interval_ms:
            return 0
        grace_ms = min(max(2 * interval_ms, _GRACE_MIN_MS), _GRACE_MAX_MS)
        # A backup is as of its start, so it is two durations and an interval old when the next one is complete.
        return interval_ms + 2 * self.duration_ms + grace_ms

    def age_ms(self, now_ms: int) -> int:
        """Return the time since the moment that was reached, or since the first attempt if there is none."""
        return max(0, now_ms - (self.reached_ms or self.since_ms))

    def is_overdue(self, now_ms: int) -> bool:
        """Whether a complete backup should have been made or reached by now."""
        if not self.age_limit_ms:
            return False
        return self.age_ms(now_ms) > self.age_limit_ms or (self.is_failing and not self.reached_ms)

    def is_running(self, now_ms: int) -> bool:
        """Whether `follow` or `copy` still writes its notes."""
        return not self.has_ended and now_ms - self.noted_ms <= SILENT_MS

    def is_following(self, now_ms: int) -> bool:
        """Whether `follow` runs, or is run with `--once` often enough to keep up with the backups."""
        return self.is_running(now_ms) or (self.is_between_runs and not self.is_overdue(now_ms))

    def is_copying(self, now_ms: int) -> bool:
        """Whether `copy` runs, and has not failed for more than a moment."""
        return self.is_running(now_ms) and not (self.is_failing and self.age_ms(now_ms) > SILENT_MS)

    def encode(self) -> str:
        return json.dumps(asdict(self), separators=(",", ":"), ensure_ascii=False)


@dataclass(frozen=True, slots=True)
class ProgressReport:
    """A cluster's notes, and what else is needed to judge them."""

    now_ms: int
    takes_notes: bool
    """False from a node of release 0.6.0 whose cluster has too low a data level for notes."""
    notes: list[ProgressNote]
    standby_topic_count: int = 0
    """How many hidden topics of a standby the cluster has, or 0 if `follow` has no note."""
    copy_topic_count: int = 0
    """How many hidden topics of a migration it has, or 0 if `copy` has no note."""

    @property
    def backups(self) -> list[ProgressNote]:
        return self.of(Task.BACKUP)

    @property
    def standby(self) -> ProgressNote | None:
        """The latest note of `follow`, as long as the cluster is a standby."""
        if not self.standby_topic_count:
            return None
        return max(self.of(Task.STANDBY), key=lambda note: note.noted_ms, default=None)

    @property
    def stopped_topic_count(self) -> int:
        """How many topics of a migration no running copy follows."""
        copying = (note for note in self.of(Task.COPY) if note.is_copying(self.now_ms))
        return max(0, self.copy_topic_count - sum(note.topic_count for note in copying))

    def of(self, task: Task) -> list[ProgressNote]:
        return [note for note in self.notes if note.task == task]

    def encode(self) -> str:
        return json.dumps(asdict(self))

    @classmethod
    def decode(cls, text: str) -> ProgressReport:
        found = json.loads(text)
        known = {one.name: found[one.name] for one in fields(cls)}
        known["notes"] = list(filter(None, map(_note_of, found["notes"])))
        return cls(**known)


def key_of(task: Task, subject: str) -> str:
    """Return the name under which a note is stored among those of SetMigrationNotes."""
    return f"progress {task} {subject}"


def notes_in(stored: Mapping[str, str]) -> list[ProgressNote]:
    """Return the notes of progress among a cluster's migration notes, without those that this release cannot read."""
    notes = []
    for key in sorted(key for key in stored if key.startswith("progress ")):
        try:
            note = _note_of(json.loads(stored[key]))
        except (ValueError, RecursionError):
            continue
        if note is not None and note.key == key:
            notes.append(note)
    return notes


def _note_of(found: Any) -> ProgressNote | None:
    """Return the note in a JSON value, or None. Fields of a later release are ignored."""
    if not isinstance(found, dict) or found.get("task") not in list(Task):
        return None
    note = ProgressNote(Task(found["task"]), "")
    for name in (one.name for one in fields(note) if one.name != "task" and one.name in found):
        if type(found[name]) is not type(getattr(note, name)):
            return None
        setattr(note, name, found[name])
    if len(note.starts_ms) > STARTS_MAX or not all(isinstance(one, int) for one in note.starts_ms):
        return None
    return note
