"""Notes in the cluster how far `backup create`, `standby follow` and `migrate copy` are, for metrics and `doctor`.

A note that cannot be written is left out: it must never fail or hold up the work that it is about.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import Final, Self

from odradek.client.errors import OdradekError
from odradek.client.filling.calls import Calls
from odradek.client.runtime.timeouts import TimeLimit
from odradek.proto.progress_notes import (
    HEARTBEAT_MS,
    NOTES_MAX,
    REPORT,
    STARTS_MAX,
    ProgressNote,
    ProgressReport,
    Task,
    notes_in,
)
from odradek.v1 import config_service_pb2 as config_pb
from odradek.v1.backup_service_pb2 import ClusterSnapshot, SetMigrationNotesRequest

_PATIENCE_S: Final = 4.0
_SUBJECT_CHARS_MAX: Final = 150
"""With it, a note fits the 1,000 bytes of SetMigrationNotes."""

_Change = Callable[[ProgressNote], None]


def subject_of(location: str) -> str:
    """Return one short name for all spellings of a location that `open_store` has accepted."""
    if bucket := re.fullmatch(r"(?is)s3://([^/]*)(.*)", location):
        name = f"s3://{bucket[1]}/{bucket[2].strip('/')}".rstrip("/")
    else:
        name = str(Path(location).expanduser().absolute())
    name = "".join(one if one.isprintable() else "?" for one in name)
    if len(name) <= _SUBJECT_CHARS_MAX:
        return name
    return f"{name[: _SUBJECT_CHARS_MAX - 11]}...{sha256(name.encode()).hexdigest()[:8]}"


async def read_report(calls: Calls) -> ProgressReport:
    """Return the cluster's notes. Raises OdradekError."""
    cluster = config_pb.ConfigResource(type=config_pb.CONFIG_RESOURCE_TYPE_NODE)
    answer = await calls.send(config_pb.ListConfigsRequest(resource=cluster, names=[REPORT]))
    return ProgressReport.decode(answer.configs[0].value)


async def delete_notes(calls: Calls, notes: list[ProgressNote]) -> None:
    """Delete these notes from the cluster. Raises OdradekError."""
    if notes:
        await calls.send(SetMigrationNotesRequest(notes={note.key: "" for note in notes}))


async def end_watch(calls: Calls, task: Task) -> None:
    """Delete a task's notes, as after a promotion. Those of copies stay for as long as a migration hides a topic."""
    with suppress(OdradekError, TimeoutError):
        async with TimeLimit(_PATIENCE_S):
            report = await read_report(calls)
            if not (task == Task.COPY and report.copy_topic_count):
                await delete_notes(calls, report.of(task))


async def _write(calls: Calls, last: ProgressNote, change: _Change) -> ProgressNote:
    """Store a change of a note, whose `noted_ms` is the present time. `last` is what this command knows of the note.

    Returns the new note, or `last` if it cannot be written."""
    with suppress(OdradekError, TimeoutError):
        async with TimeLimit(_PATIENCE_S):
            report = await read_report(calls)
            stored = next((one for one in report.notes if one.key == last.key), None)
            note = _continued(last, stored)
            note.noted_ms = report.now_ms
            note.since_ms = note.since_ms or report.now_ms
            change(note)
            changes = {one.key: "" for one in _surplus(report, note)}
            changes[note.key] = note.encode()
            await calls.send(SetMigrationNotesRequest(notes=changes))
            return note
    return last


def _continued(last: ProgressNote, stored: ProgressNote | None) -> ProgressNote:
    """Return the note to change: the command's last one, or the cluster's.

    Another cluster with the same id may have replaced the command's. It must not get that one's `since_ms`, by which
    a location and a standby know their cluster."""
    if stored is None:
        return ProgressNote(last.task, last.subject)
    # The node that answers may not have this command's last note yet.
    is_behind = stored.since_ms == last.since_ms and stored.noted_ms <= last.noted_ms
    return last if is_behind else stored


def _surplus(report: ProgressReport, note: ProgressNote) -> list[ProgressNote]:
    """Return the notes that make room for one: the oldest, and first those of locations that expect no backup."""
    others = [one for one in report.of(note.task) if one.key != note.key]
    others.sort(key=lambda one: (one.age_limit_ms > 0, one.noted_ms), reverse=True)
    return others[NOTES_MAX - 1 :]


@dataclass(slots=True)
class BackupAttempt:
    """One backup of `watched_backup`, which counts as failed unless `made` is told of a complete one."""

    complete_ms: int = 0
    damaged_file_count: int | None = None
    """What the service has found. A single backup verifies nothing."""

    def made(self, snapshot: ClusterSnapshot) -> None:
        self.complete_ms = 0 if snapshot.offline_topics else snapshot.time_ms


@asynccontextmanager
async def watched_backup(calls: Calls, location: str, interval_ms: int = 0) -> AsyncIterator[BackupAttempt]:
    """Note the start and the outcome of one backup. `interval_ms` is that of `--every`.

    The block should begin after `open_store`, which refuses a location with a password, and before the lock is taken,
    so that a location that cannot be reached is noticed."""

    def begin(note: ProgressNote) -> None:
        note.interval_ms = interval_ms or note.interval_ms
        note.starts_ms = [] if note.interval_ms else [*note.starts_ms, note.noted_ms][-STARTS_MAX:]

    def end(note: ProgressNote) -> None:
        note.interval_ms = interval_ms or note.interval_ms
        note.is_failing = not attempt.complete_ms
        if attempt.damaged_file_count is not None:
            note.damaged_file_count = attempt.damaged_file_count
        if attempt.complete_ms:
            note.reached_ms = attempt.complete_ms
            note.duration_ms = round((now_s() - began_s) * 1000)

    now_s = asyncio.get_running_loop().time
    began_s = now_s()
    attempt = BackupAttempt()
    begun = await _write(calls, ProgressNote(Task.BACKUP, subject_of(location)), begin)
    try:
        yield attempt
    except Exception:
        await _write(calls, begun, end)
        raise
    await _write(calls, begun, end)


class _Heartbeat:
    """Writes a note every `HEARTBEAT_MS` while its block runs, soon after news, and when the block ends."""

    def __init__(self, calls: Calls, task: Task, subject: str) -> None:
        self._calls = calls
        self._note = ProgressNote(task, subject)
        self._news = asyncio.Event()
        self._has_ended = False
        self._beating: asyncio.Task[None] | None = None

    async def __aenter__(self) -> Self:
        self._beating = asyncio.create_task(self._beat())
        return self

    async def __aexit__(self, *_: object) -> None:
        assert self._beating is not None
        self._has_ended = True
        self._news.set()
        await self._beating

    async def _beat(self) -> None:
        while not self._has_ended:
            self._news.clear()
            await self._write()
            with suppress(TimeoutError):
                async with TimeLimit(HEARTBEAT_MS / 1000):
                    await self._news.wait()
        await self._write()

    async def _write(self) -> None:
        def change(note: ProgressNote) -> None:
            note.has_ended = self._has_ended
            self._fill(note)

        self._note = await _write(self._calls, self._note, change)

    def _fill(self, note: ProgressNote) -> None:
        raise NotImplementedError


class StandbyWatch(_Heartbeat):
    """The note of `standby follow`: `async with StandbyWatch(calls, location) as watch` around its loop.

    `promote` ends it with `end_watch(calls, Task.STANDBY)`."""

    def __init__(self, calls: Calls, location: str) -> None:
        super().__init__(calls, Task.STANDBY, subject_of(location))
        self._newest_ms = 0
        self._reached_ms = 0
        self._is_failing = False
        self._is_between_runs = False
        self._of_source: ProgressNote | None = None

    def saw(self, snapshot: ClusterSnapshot) -> None:
        """Tell of the newest complete backup, before its records are copied."""
        self._newest_ms = snapshot.time_ms
        notes = [one for one in notes_in(snapshot.migration_notes) if one.task == Task.BACKUP]
        # The sites may have different names for a folder. A backup's start is noted just before its snapshot.
        self._of_source = max(
            notes, key=lambda one: (one.subject == self._note.subject, one.noted_ms), default=None
        )

    def reached(self, snapshot: ClusterSnapshot) -> None:
        """Tell that the standby has a backup's records. It may be told of the same backup again."""
        self.saw(snapshot)
        if self._is_failing or self._reached_ms != snapshot.time_ms:
            self._news.set()
        self._reached_ms = snapshot.time_ms
        self._is_failing = False

    def failed(self) -> None:
        """Tell of an attempt that has failed, and will be repeated."""
        self._is_failing = True

    def expect_next_run(self) -> None:
        """Tell that the command is about to exit as planned."""
        self._is_between_runs = True

    def _fill(self, note: ProgressNote) -> None:
        note.is_between_runs = self._is_between_runs
        note.newest_ms = self._newest_ms or note.newest_ms
        note.reached_ms = self._reached_ms or note.reached_ms
        note.is_failing = self._is_failing
        if self._of_source is not None:
            note.interval_ms = self._of_source.expected_interval_ms
            note.duration_ms = self._of_source.duration_ms


class CopyWatch(_Heartbeat):
    """The note of `migrate copy`: `async with CopyWatch(calls, scope) as watch` around its passes.

    `scope` is any text that differs between copies that run beside each other. `finish` ends the notes with
    `end_watch(calls, Task.COPY)`."""

    def __init__(self, calls: Calls, scope: str) -> None:
        super().__init__(calls, Task.COPY, sha256(scope.encode(errors="replace")).hexdigest()[:16])
        self._topic_count = 0
        self._has_worked = False
        self._is_failing = False

    def follows(self, topic_count: int) -> None:
        """Tell for how many topics the copy works, without those for which it has stopped."""
        if topic_count != self._topic_count:
            self._news.set()
        self._topic_count = topic_count

    def passed(self) -> None:
        """Tell of a pass that has worked."""
        self._has_worked = True
        self._is_failing = False

    def failed(self) -> None:
        """Tell of a pass that has failed, and will be repeated."""
        self._is_failing = True

    def _fill(self, note: ProgressNote) -> None:
        note.topic_count = self._topic_count
        note.is_failing = self._is_failing
        if self._has_worked:
            note.reached_ms = note.noted_ms
        self._has_worked = False
