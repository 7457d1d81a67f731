"""`migrate copy`: follows the source while it is in use."""

from __future__ import annotations

import asyncio
import math
import time

from odradek.client.backup.watch import CopyWatch, end_watch
from odradek.client.cli.output.printing import complain
from odradek.client.errors import OdradekError
from odradek.client.filling.calls import PATIENCE_S
from odradek.client.text.wording import printable
from odradek.migrate.kafka.source import TryAgainError
from odradek.migrate.metadata.notes import Subject
from odradek.migrate.metadata.topics import matches
from odradek.migrate.migration import PASS_S, REST_S, Migration
from odradek.migrate.verbs.saving import OffsetSaver
from odradek.proto.progress_notes import Task


class Following:
    """Copies until the topics have moved, or `once` up to the source's present ends."""

    def __init__(self, migration: Migration, *, once: bool) -> None:
        self._migration = migration
        self._once = once
        self._saver = OffsetSaver(migration)
        chosen = migration.source.cluster_id, migration.scope.topics, migration.scope.excluded
        self._watch = CopyWatch(migration.target, repr(chosen))
        self._followed: set[str] = set()
        """The topics that have worked in some pass."""
        self._stopped: set[str] = set()
        self._problem_texts: set[str] = set()

    async def run(self) -> bool:
        """Returns False if a topic or a group is not copied. Raises CommandError and OdradekError."""
        async with self._watch:
            await self._migration.repeat(self._watched_pass, PATIENCE_S if self._once else math.inf)
        await end_watch(self._migration.target, Task.COPY)
        return not self._migration.problems()

    async def _watched_pass(self) -> bool:
        try:
            return await self._pass()
        except (TryAgainError, OdradekError):
            self._watch.failed()
            raise

    async def _pass(self) -> bool:
        migration = self._migration
        began_s = time.monotonic()
        await migration.prepare()
        self._watch.follows(len(migration.working_topics()))
        # The groups are read before the ends, so the records up to those include the results of their offsets.
        group_failure = None
        try:
            await migration.groups.read(with_activity=False)
        except TryAgainError as error:
            group_failure = error
        await migration.look()
        overhead_s = time.monotonic() - began_s
        is_there = await migration.advance(max(PASS_S, 10 * overhead_s), is_final=self._once)
        working = migration.working_topics()
        self._followed |= working
        if not migration.records.failures:
            self._watch.passed()
        try:
            if working:
                await self._saver.save()
        finally:
            self._tell_problems()
        await self._note_problems()
        migration.report()
        if not (working or migration.topics.unavailable or self._awaits_permission()):
            return True
        migration.tell(await migration.schemas.copy())
        migration.raise_failure()
        if group_failure:
            raise group_failure
        if not self._once and time.monotonic() < began_s + overhead_s + PASS_S:
            await asyncio.sleep(max(REST_S, 2 * overhead_s))
        return self._once and is_there

    def _awaits_permission(self) -> bool:
        """Whether a topic that has worked may do so again, and `finish` has not run yet."""
        passing = {name for name, one in self._migration.stopped_topics().items() if one.may_pass}
        return bool(passing & self._followed) and self._followed.isdisjoint(self._migration.topics.moved)

    def _tell_problems(self) -> None:
        """Print each problem when it begins, and each topic that goes on."""
        migration = self._migration
        texts = [one.text for one in (*migration.problems(), *migration.cluster_problems())]
        for text in texts:
            if text not in self._problem_texts:
                complain(printable(text))
        for name in sorted(self._stopped & migration.working_topics()):
            complain(f"topic {name} goes on")
        self._problem_texts = set(texts)
        self._stopped = set(migration.stopped_topics())

    async def _note_problems(self) -> None:
        """Leave the problems for `finish --force`, which cannot ask the source."""
        migration = self._migration
        if not any(map(migration.topics.is_of_source, migration.topics.present)):
            return
        await migration.notes.note_stopped_topics(migration.stopped_topics(), owns=migration.scope.has_topic)
        groups = {name: one.text for name, one in migration.groups.problems.items()}
        skipped = migration.scope.skipped_groups
        await migration.notes.replace(
            Subject.STOPPED_GROUP, groups, owns=lambda name: not matches(name, skipped)
        )
