"""The steps of `plan`, `copy` and `finish`.

`copy` and `finish` work in passes: each looks at both sides, and then makes up some of the difference. The target has
all state, and takes no step twice. So a pass may fail anywhere, and `finish` may run beside `copy`.
"""

from __future__ import annotations

import asyncio
import json
import math
import time
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, Final

from odradek.client.cli import exits
from odradek.client.cli.exits import CommandError
from odradek.client.cli.main import complain
from odradek.client.errors import OdradekError
from odradek.client.filling.calls import PATIENCE_S, Calls, for_each, is_transient
from odradek.client.filling.partition import FillingPartition, stable_offsets
from odradek.client.filling.topics import host_count
from odradek.client.quantities import format_size
from odradek.client.wording import few, printable
from odradek.migrate.access import MovingAccess
from odradek.migrate.batches import CopyError
from odradek.migrate.commits import MovingCommits
from odradek.migrate.comparing import batch_at
from odradek.migrate.groups import MovingGroups
from odradek.migrate.records import RecordCopier
from odradek.migrate.schemas import MovingSchemas
from odradek.migrate.source import (
    EARLIEST,
    LATEST,
    KafkaSource,
    Key,
    SourceRefusalError,
    TryAgainError,
)
from odradek.migrate.topics import MOVED, MigrationScope, MovingTopics, copy_again, matches, moved_note

PASS_S = 4.0
"""For how long a pass copies records, at least."""
REST_S = 1.0
QUIET_S = 3.0
"""For how long `finish` wants to see nothing change at the source."""
_OF_RACES: Final = (
    "POLICY_VIOLATION",
    "INVALID_CONFIG",
    "INVALID_RECORD",
    "TOPIC_ALREADY_EXISTS",
    "INVALID_PARTITIONS",
    "OFFSET_OUT_OF_RANGE",
    "UNKNOWN_TOPIC_OR_PARTITION",
)
"""The target's errors if another run or a failure has changed a topic during a pass."""


class Migration:
    """One run of the command. Its methods raise CommandError and OdradekError."""

    def __init__(
        self, source: KafkaSource, target: Calls, scope: MigrationScope, schemas: MovingSchemas
    ) -> None:
        self._source, self._target, self._scope, self._schemas = source, target, scope, schemas
        self.topics = topics = MovingTopics(source, target, scope)
        self.groups = MovingGroups(source, target, topics, scope.skipped_groups)
        self._access = MovingAccess(source, target, topics)
        self._commits = MovingCommits(source, target, topics)
        self._records = RecordCopier(source, target, topics)
        self._first_ends: dict[Key, int] = {}
        self._told: set[str] = set()
        self._reported = time.monotonic(), 0
        self._quiet_from_s = math.inf

    def _tell(self, notes: Iterable[str]) -> None:
        for note in notes:
            if note not in self._told:
                self._told.add(note)
                complain(printable(note))

    def _problems(self) -> list[str]:
        return [
            f"topic {name}: {why}" for name, why in (self._records.problems | self.topics.problems).items()
        ]

    async def connect(self) -> None:
        """Refuse a source or a choice of topics that must be a mistake."""
        await self._source.refresh()
        for pattern in (*(self._scope.topics or ["*"]), *self._scope.excluded):
            if not any(matches(name, [pattern]) for name in self._source.topics):
                text = f"the source shows this user no topic like {pattern!r} (patterns are a shell's, as 'orders-*')"
                if pattern not in self._scope.excluded:
                    raise CommandError(text, exits.NOT_FOUND)
                complain(text)

    async def _read(self) -> list[str]:
        """Read topics and ACLs, and return notes on what is not copied."""
        await self.topics.read()
        notes = await self._access.read_acls(self._scope.skips_acls)
        notes += self.topics.brokers.notes(self.topics.snapshot)
        dropped = defaultdict(list)
        for topic in self.topics.moving.values():
            for setting in topic.dropped:
                dropped[setting].append(topic.name)
        notes += (
            f"Odradek does not take {setting}: it is left out for {few(names)}"
            for setting, names in dropped.items()
        )
        validating = [one.name for one in self.topics.moving.values() if one.validates_schema_ids]
        if validating and not self._schemas.has_source:
            notes.append(f"these topics validate schema ids, so give --source-registry: {few(validating)}")
        return notes

    async def plan(self) -> dict[str, Any]:
        """Return what would be copied and what not."""
        source, topics, notes = self._source, self.topics, await self._read()
        await topics.validate()
        await self.groups.read(with_activity=False)
        notes += [*await self._access.read_quotas(), *await self._access.missing_users()]
        keys, hosts = topics.keys(topics.moving), await host_count(self._target)
        starts, ends = [await source.all_offsets(keys, edge) for edge in (EARLIEST, LATEST)]
        sizes, rows = await source.sizes(), []

        async def probe(key: Key) -> None:
            try:
                await batch_at(source, key, starts[key])
            except (CopyError, SourceRefusalError) as error:
                topics.problems[key[0]] = f"partition {key[1]}: {error}"

        await for_each((key for key in keys if starts[key] < ends[key]), probe)
        for name, topic in topics.moving.items():
            its, replicas = topics.keys([name]), topics.creation(name, hosts).replication_factor
            row = {"name": name, "partitions": len(its), "replicas": replicas, "settings": topic.settings}
            row["offsets"] = sum(ends[key] - starts[key] for key in its)
            rows.append(
                row
                | {"size_bytes": sizes.get(name), "size": format_size(sizes[name]) if name in sizes else None}
            )
        if shared := [name for name, one in self.groups.groups.items() if one.kind == "share"]:
            notes.append(
                f"let share groups finish all records, or some finished ones come again: {few(shared)}"
            )
        if self._access.acls:
            notes.append("the source has ACLs, and shows only the topics that this user may describe")
        if topics.moved:
            notes.append(f"the target has these topics already: {few(sorted(topics.moved))}")
        notes += await self._schemas.copy(dry_run=True)
        if rows:
            notes.append("not copied: passwords, tokens, topic ids, Kafka's own topics, settings of brokers")
        counts = {"acls": len(self._access.acls), "quotas": len(self._access.quotas)}
        return {
            "topics": rows,
            "groups": list(self.groups.groups),
            **counts,
            "notes": notes,
            "problems": self._problems(),
        }

    async def copy(self, *, once: bool) -> bool:
        """Follow the source until its topics have moved, or `once` up to its present ends. False if a topic failed."""

        async def step() -> bool:
            began_s = time.monotonic()
            await self._prepare()
            # Groups are read first, and written last. So no offset is copied without the results of its records.
            failures = []
            try:
                await self.groups.read(with_activity=False)
            except TryAgainError as error:
                failures.append(error)
            await self._look()
            self._records.failures += failures
            overhead_s = time.monotonic() - began_s
            is_there = await self._advance(max(PASS_S, 10 * overhead_s), is_final=once)
            self._tell(self._problems())
            stopped = self._records.problems
            if not self.topics.moving.keys() - stopped.keys():
                return True
            is_behind = any(one.lag for key, one in self._records.partitions.items() if key[0] not in stopped)
            if not (is_behind or self._records.failures):
                await self.topics.read_target()
                if not self.topics.is_finishing():  # `finish` has later offsets
                    self._tell(await self.groups.write())
            self._tell(await self._schemas.copy())
            self._raise_failure()
            if not once and time.monotonic() < began_s + overhead_s + PASS_S:
                await asyncio.sleep(max(REST_S, 2 * overhead_s))
            return once and is_there

        await self._repeat(step, PATIENCE_S if once else math.inf)
        return not self._problems()

    async def _repeat(self, step: Callable[[], Awaitable[bool]], patience_s: float) -> None:
        """Repeat a pass until it returns True, or has failed for `patience_s` without copying anything."""
        worked_s, races, told = time.monotonic(), 0, ""
        while True:
            copied_bytes = self._records.copied_bytes
            try:
                if await step():
                    return
                worked_s, races, told = time.monotonic(), 0, ""
            except (TryAgainError, OdradekError) as error:
                if isinstance(error, OdradekError) and not is_transient(error):
                    if error.reason not in _OF_RACES or (races := races + 1) > 2:
                        raise
                elif told != str(error):
                    told = str(error)
                    complain(f"{printable(told)}; trying again")
                if self._records.copied_bytes > copied_bytes:
                    worked_s = time.monotonic()
                elif time.monotonic() > worked_s + patience_s:
                    raise
                await asyncio.sleep(REST_S)

    def _raise_failure(self) -> None:
        if self._records.failures:
            raise self._records.failures[0]

    async def _prepare(self) -> None:
        self._tell(await self._read())
        if self.topics.moving and not self._scope.skips_acls:
            await self._access.write_acls()  # first, so that no record is ever there without its ACLs
        await self.topics.apply()
        await self._target.learn_leaders(self.topics.moving)

    async def _look(self) -> None:
        await self._records.look()
        ends = {key: one.end for key, one in self._records.partitions.items() if one.end >= 0}
        self._first_ends = ends | self._first_ends

    async def _advance(self, seconds: float, *, is_final: bool) -> bool:
        """Copy records and report the lag. Returns whether the copy has what the source had at the start of the run."""
        records = self._records
        await records.advance(seconds, is_final=is_final)
        self._tell(
            f"topic {name}: the source has deleted records before they were copied"
            for name in records.overtaken
        )
        lags: Counter[str] = Counter()
        for (name, _), one in records.partitions.items():
            lags[name] += one.lag
        (then_s, then_bytes), now_s = self._reported, time.monotonic()
        if (
            lags
            and not records.failures
            and (now_s >= then_s + PASS_S or (not then_bytes and records.copied_bytes))
        ):
            self._reported = now_s, records.copied_bytes
            rate = format_size((records.copied_bytes - then_bytes) / (now_s - then_s))
            most = f", most in {lags.most_common(1)[0][0]}" if lags.total() else ""
            if failed := sorted(records.problems | self.topics.problems):
                most += f"; stopped: {few(failed)}"
            complain(f"copied {format_size(records.copied_bytes)}, {rate}/s; lag {lags.total():,}{most}")
        stopped = records.problems
        return all(
            key[0] in stopped or records.has_reached(one, self._first_ends.get(key, -1))
            for key, one in records.partitions.items()
        )

    async def finish(self) -> None:
        """Copy the rest, compare both sides, and open the topics."""

        async def step() -> bool:
            await self._prepare()
            await self._look()
            self._raise_failure()
            self._quiet_from_s = min(self._quiet_from_s, time.monotonic())
            await self._require_quiet()
            if not self.topics.moving:
                self._tell(await self._schemas.copy(is_final=True))
                await self._read_commits()
                await self._commits.write()
                return True
            if not await self._advance(5 * PASS_S, is_final=True):
                self._raise_failure()
                return False
            self._refuse(self._problems())
            await self._copy_state()
            await self._read_commits()
            await asyncio.sleep(self._quiet_from_s + QUIET_S - time.monotonic())
            earlier = self.groups.groups
            await self.topics.read()
            if self.topics.keys(self.topics.moving) != list(self._records.partitions):
                return False
            await self._require_quiet()
            if changed := [name for name, one in self.groups.groups.items() if one != earlier.get(name)]:
                self._refuse(
                    [f"the offsets of {few(changed)} still change at the source: stop the consumers"]
                )
            await self.topics.note_moved(self._first_ends)
            await self.groups.delete_stale()
            self._refuse(await self.groups.write(renews=True))
            await self._compare()
            await self._access.write_quotas()
            await self._access.release_acls()
            await self._commits.write()
            await self.topics.open()
            return True

        await self._repeat(step, PATIENCE_S / 2)

    def _refuse(self, reasons: list[str]) -> None:
        if reasons:
            self._tell(reasons)
            raise CommandError("no topic was opened: remove the cause, and repeat the command")

    async def _require_quiet(self) -> None:
        """Refuse while the applications still use the source."""
        keys, reasons = self.topics.keys(self.topics.moving), self._problems()
        await self.groups.read(with_activity=True)
        stable = await self._source.all_offsets(keys, LATEST, committed=True)
        ends = await self._source.all_offsets(keys, LATEST)
        if growing := [key for key in keys if ends[key] != self._first_ends.get(key)]:
            reasons.append(f"producers still write to {_named(growing)} at the source: stop them")
        elif unstable := [key for key in keys if stable[key] < ends[key]]:
            reasons.append(
                f"a transaction is open in {_named(unstable)} at the source: stop its producer and wait for its"
                " timeout, or see `kafka-transactions.sh find-hanging`"
            )
        reasons += (
            f"group {name!r} {one.activity} at the source: stop its consumers, and wait until they have left"
            for name, one in self.groups.groups.items()
            if one.activity
        )
        self._refuse(reasons)

    async def _copy_state(self) -> None:
        self._tell([*await self.groups.write_settings(), *await self._access.missing_users()])
        self._tell([*await self._access.read_quotas(), *await self._schemas.copy(is_final=True)])

    async def _read_commits(self) -> None:
        may_hide_topics = self._scope.skips_acls or bool(self._access.acls)
        self._tell(await self._commits.read(may_hide_topics=may_hide_topics))

    async def _compare(self) -> None:
        """Refuse unless the target has the source's offsets. `RecordCopier` has compared the last batches."""
        await self.topics.read_target()
        stable = await stable_offsets(self._target, self._records.partitions)
        if differing := self.groups.differing():
            raise TryAgainError(f"group {differing[0].group_id!r} has other offsets at the target")
        reasons = []
        for (name, index), one in self._records.partitions.items():
            copies = self.topics.present[name].partitions
            if not copies or not self._records.has_reached(one, one.end):
                raise TryAgainError(f"the leader of {name}/{index} has changed")
            start, end = copies[index].log_start_offset, copies[index].high_watermark
            if start < one.start or end != one.end:
                raise TryAgainError(
                    f"{name}/{index} has the offsets {start} to {end}, not {one.start} to {one.end}"
                )
            if stable[name, index] < end:
                reasons.append(
                    f"the copy of {name}/{index} lacks the end of a transaction: {copy_again(name)}"
                )
        self._refuse(reasons)

    async def force(self) -> list[str]:
        """Open the copies as they are, without the source, and return their names."""
        topics = self.topics
        await topics.read_target()
        chosen = filter(self._scope.has_topic, topics.present)
        origins = {name: origin for name in chosen if (origin := topics.copied_origin(name))}
        names = list(origins)
        if len(sources := {one.cluster_id for one in origins.values()}) != 1:
            raise CommandError(
                f"topics of {len(sources)} sources are being copied: choose those of one with --topic"
            )
        brokers = json.loads(topics.snapshot.migration_notes.get(f"brokers {sources.pop()}", "[]"))
        await self._source.require_gone(map(tuple, brokers))
        copies = [topics.present[name] for name in names]
        self._refuse([f"topic {one.name} is offline at the target" for one in copies if not one.partitions])
        keys = [(one.name, index) for one in copies for index in range(len(one.partitions))]
        ends = {one.name: [its.high_watermark for its in one.partitions] for one in copies}
        await topics.write_notes(MOVED, {name: moved_note(origins[name], ends[name]) for name in names})
        await for_each(map(topics.partition, keys), FillingPartition.abort_transactions)
        await self._commits.write()  # none was read, so all count as lost
        await topics.open_as_they_are(names)
        return names


def _named(keys: list[Key]) -> str:
    return few([f"{name}/{index}" for name, index in keys])
