"""`migrate finish`: copies the rest, compares both sides, and opens the topics."""

from __future__ import annotations

import asyncio
import math
import time

from odradek.client.cli.exits import CommandError
from odradek.client.filling.calls import PATIENCE_S, for_each
from odradek.client.filling.partition import stable_offsets
from odradek.client.text.wording import few
from odradek.migrate.kafka.source import Key, SourceRefusalError, TryAgainError
from odradek.migrate.metadata.notes import SourceNotes, Subject
from odradek.migrate.metadata.topics import MovingTopics
from odradek.migrate.migration import PASS_S, Migration
from odradek.migrate.problems import Problem, copy_again
from odradek.migrate.records.batches import CopyError
from odradek.migrate.records.identity import require_same_records
from odradek.migrate.verbs.expiry import expiry_problems, first_unread
from odradek.migrate.verbs.left_behind import left_groups, note_offsets
from odradek.migrate.verbs.saving import split_note_name
from odradek.proto.kafka.timestamps import LATEST
from odradek.proto.schemas import SCHEMAS_TOPIC

QUIET_S = 3.0
"""For how long `finish` wants to see nothing change at the source."""


class Finishing:
    """Ends a migration whose applications have stopped."""

    def __init__(self, migration: Migration, *, drops_expired: bool) -> None:
        self._migration = migration
        self._drops_expired = drops_expired
        self._quiet_from_s = math.inf
        self._compared: set[Key] = set()
        """The partitions without a topic id that were read in full."""
        self._differences: list[str] = []

    async def run(self) -> bool:
        """Returns whether both sides agree; if not, it has printed in what. Raises CommandError and OdradekError."""
        migration = self._migration
        await migration.repeat(self._pass, PATIENCE_S / 2)
        try:
            migration.tell(await left_groups(migration, migration.topics.moved_earlier()))
        except CommandError as error:
            migration.tell([f"cannot look for consumers of the topics that moved earlier: {error}"])
        return not self._differences and not migration.schemas.has_failed

    async def _pass(self) -> bool:
        migration = self._migration
        topics = migration.topics
        await migration.prepare()
        await migration.look()
        migration.raise_failure()
        self._quiet_from_s = min(self._quiet_from_s, time.monotonic())
        await self._require_quiet()
        if not topics.moving:
            migration.tell(await migration.schemas.copy(is_final=True))
            await self._read_commits()
            await migration.commits.write()
            return True
        is_there = await migration.advance(5 * PASS_S, is_final=True)
        migration.report()
        migration.raise_failure()
        if not is_there:
            return False
        migration.refuse(migration.problems())
        await self._compare_records()
        if not self._drops_expired:
            await self._refuse_expiry()
        await self._copy_state()
        await self._read_commits()
        await asyncio.sleep(self._quiet_from_s + QUIET_S - time.monotonic())
        if not await self._is_unchanged():
            return False
        await topics.note_moved(migration.first_ends)
        await self._copy_groups()
        await self._compare_offsets()
        await migration.access.write_quotas()
        await migration.access.release_acls()
        await migration.commits.write()
        await forget_problems(migration.notes, topics, set(topics.moving))
        await topics.open()
        return True

    async def _require_quiet(self) -> None:
        """Refuse while the applications still use the source, or something is not copied."""
        migration = self._migration
        keys = migration.topics.keys(migration.working_topics())
        await migration.groups.read(with_activity=True)
        stable = await migration.source.all_offsets(keys, LATEST, committed=True)
        ends = await migration.source.all_offsets(keys, LATEST)
        reasons = []
        if growing := [key for key in keys if ends[key] != migration.first_ends.get(key)]:
            reasons.append(f"producers still write to {_named(growing)} at the source: stop them")
        elif unstable := [key for key in keys if stable[key] < ends[key]]:
            reasons.append(
                f"a transaction is open in {_named(unstable)} at the source: stop its producer and wait for its"
                " timeout, or see `kafka-transactions.sh find-hanging`. A Flink job would lose records by the timeout:"
                " run it at the source, and stop it with a savepoint"
            )
        reasons += (
            f"group {name!r} {one.activity} at the source: stop its consumers, and wait until they have left"
            for name, one in migration.groups.groups.items()
            if one.activity
        )
        migration.refuse([*migration.problems(), *migration.cluster_problems(), *map(Problem, reasons)])

    async def _compare_records(self) -> None:
        """Refuse if a topic without an id is another one than was copied."""
        migration = self._migration
        topics = migration.topics
        keys = [
            key for key in topics.keys(filter(topics.lacks_id, topics.moving)) if key not in self._compared
        ]
        if not keys:
            return
        await topics.read_target()
        problems = []

        async def compare(key: Key) -> None:
            try:
                await require_same_records(migration.source, migration.target, topics, key)
            except (CopyError, SourceRefusalError) as error:
                problems.append(Problem.of(error).about(f"topic {key[0]}: partition {key[1]}"))
            else:
                self._compared.add(key)
                migration.count_as_progress()

        await for_each(keys, compare)
        migration.refuse(problems)

    async def _refuse_expiry(self) -> None:
        migration = self._migration
        topics = migration.topics
        await topics.read_target()
        unread = first_unread(
            (key, position.offset)
            for group in migration.groups.groups.values()
            for key, position in group.offsets.items()
            if key[0] in topics.moving
        )
        migration.refuse(await expiry_problems(topics, unread, "raise its retention.ms at the source"))

    async def _copy_state(self) -> None:
        migration = self._migration
        self._differences = [*await migration.groups.write_settings(), *await migration.access.read_quotas()]
        self._differences += await migration.notes_on_hidden_topics()
        migration.tell([*self._differences, *await migration.access.missing_users()])
        migration.tell(await migration.schemas.copy(is_final=True))
        if SCHEMAS_TOPIC in migration.topics.present and not migration.schemas.has_source:
            migration.tell(
                ["the target has schemas, and newer ones are copied only with --source-registry URL"]
            )

    async def _read_commits(self) -> None:
        migration = self._migration
        migration.tell(await migration.commits.read(may_hide_topics=migration.may_hide_topics))

    async def _is_unchanged(self) -> bool:
        """Look at the source again. Refuses if it is in use, and returns False if it has other partitions."""
        migration = self._migration
        earlier = migration.groups.groups
        await migration.topics.read()
        migration.raise_failure()
        if migration.topics.keys(migration.topics.moving) != list(migration.records.partitions):
            return False
        await self._require_quiet()
        if changed := [name for name, one in migration.groups.groups.items() if one != earlier.get(name)]:
            text = f"the offsets of {few(changed)} still change at the source: stop the consumers"
            migration.refuse([Problem(text)])
        return True

    async def _copy_groups(self) -> None:
        migration = self._migration
        groups = migration.groups
        await groups.delete_stale()
        await groups.write(groups.groups.values())
        migration.refuse(migration.problems())
        await note_offsets(migration)
        repeating = [
            f"share group {name!r} may get finished records again: the source tells only its first unfinished one"
            for name, one in groups.groups.items()
            if one.may_repeat
        ]
        migration.tell(repeating)
        self._differences += repeating

    async def _compare_offsets(self) -> None:
        """Refuse unless the target has the source's offsets. `RecordCopier` has compared the last batches."""
        migration = self._migration
        records = migration.records
        await migration.topics.read_target()
        stable = await stable_offsets(migration.target, records.partitions)
        if differing := migration.groups.differing(migration.groups.groups.values()):
            raise TryAgainError(f"group {differing[0].name!r} has other offsets at the target")
        problems = []
        for (name, index), one in records.partitions.items():
            copy = migration.topics.copy_of(one.key)
            if copy is None or not records.has_reached(one, one.end):
                raise TryAgainError(f"the leader of {name}/{index} has changed")
            if copy.log_start_offset < one.start or copy.high_watermark != one.end:
                raise TryAgainError(
                    f"{name}/{index} has the offsets {copy.log_start_offset} to {copy.high_watermark},"
                    f" not {one.start} to {one.end}"
                )
            if stable[one.key] < one.end:
                text = f"the copy of {name}/{index} lacks the end of a transaction: {copy_again(name)}"
                problems.append(Problem(text))
        migration.refuse(problems)


async def forget_problems(notes: SourceNotes, topics: MovingTopics, opened: set[str]) -> None:
    """Delete the notes that `copy` has left for `finish --force`, except on the copies that stay hidden."""
    staying = {name for name in topics.present if topics.copied_origin(name)} - opened
    for subject in (Subject.STOPPED_TOPIC, Subject.BEHIND):
        await notes.replace(subject, {}, owns=lambda name: name not in staying)
    await notes.replace(Subject.EARLY_OFFSETS, {}, owns=lambda name: split_note_name(name)[0] not in staying)
    await notes.replace(Subject.STOPPED_GROUP, {}, owns=lambda _: not staying)


def _named(keys: list[Key]) -> str:
    return few([f"{name}/{index}" for name, index in sorted(keys)])
