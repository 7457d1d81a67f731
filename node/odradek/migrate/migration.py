"""The parts of one run of the command, and the steps that `plan`, `copy` and `finish` share.

`copy` and `finish` work in passes: each looks at both sides, and then makes up some of the difference. The target has
all state, and takes no step twice. So a pass may fail anywhere, and `finish` may run beside `copy`.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Final

from odradek.client.cli import exits
from odradek.client.cli.exits import CommandError
from odradek.client.cli.output.printing import complain
from odradek.client.errors import OdradekError
from odradek.client.filling.calls import Calls, is_transient
from odradek.client.filling.settings import notes_on_tiers
from odradek.client.text.quantities import format_size
from odradek.client.text.wording import few, printable
from odradek.migrate.kafka.source import KafkaSource, Key, SourceRefusalError, TryAgainError
from odradek.migrate.metadata import unmovable
from odradek.migrate.metadata.access import MovingAccess
from odradek.migrate.metadata.commits import MovingCommits
from odradek.migrate.metadata.groups import MovingGroups
from odradek.migrate.metadata.notes import SourceNotes, Subject
from odradek.migrate.metadata.schemas import MovingSchemas
from odradek.migrate.metadata.topics import MigrationScope, MovingTopics, matches
from odradek.migrate.problems import Problem, ProblemKind
from odradek.migrate.records.copying import RecordCopier
from odradek.proto.schemas import SCHEMAS_TOPIC

PASS_S = 4.0
"""For how long a pass copies records, at least."""
REST_S = 1.0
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
_RACES_MAX: Final = 2


class Migration:
    """One run of the command. Its methods raise CommandError and OdradekError."""

    def __init__(
        self, source: KafkaSource, target: Calls, scope: MigrationScope, schemas: MovingSchemas
    ) -> None:
        self.source = source
        self.target = target
        self.scope = scope
        self.schemas = schemas
        self.topics = MovingTopics(source, target, scope)
        self.groups = MovingGroups(source, target, self.topics, scope.skipped_groups)
        self.access = MovingAccess(source, target, self.topics)
        self.commits = MovingCommits(source, target, self.topics)
        self.records = RecordCopier(source, target, self.topics)
        self.first_ends: dict[Key, int] = {}
        """The source's ends when this run first saw them."""
        self._told: set[str] = set()
        self._worked_s = time.monotonic()
        self._reported_s = time.monotonic()
        self._reported_bytes = 0

    @property
    def notes(self) -> SourceNotes:
        return SourceNotes(self.topics, self.source.cluster_id)

    # -- problems

    def tell(self, notes: Iterable[str]) -> None:
        """Print the notes that are new."""
        for note in notes:
            if note not in self._told:
                self._told.add(note)
                complain(printable(note))

    def stopped_topics(self) -> dict[str, Problem]:
        return self.records.problems | self.topics.problems

    def working_topics(self) -> set[str]:
        return self.topics.moving.keys() - self.stopped_topics().keys()

    def problems(self) -> list[Problem]:
        """Return why topics and groups are not copied."""
        problems = [one.about(f"topic {name}") for name, one in self.stopped_topics().items()]
        return problems + [one.about(f"group {name!r}") for name, one in self.groups.problems.items()]

    def cluster_problems(self) -> list[Problem]:
        """Return what else of another Odradek would stay behind. It does not hold up `copy`."""
        problems = []
        is_chosen = SCHEMAS_TOPIC in self.source.topics and self.scope.has_topic(SCHEMAS_TOPIC)
        if is_chosen and not self.schemas.has_source:
            problems.append(unmovable.of_schemas())
        if self.topics.brokers.amqp_definition_count and self.scope.has_topic(unmovable.ALL_OF_AMQP):
            problems.append(unmovable.of_amqp_definitions())
        if self.topics.brokers.sns_topic_count and self.scope.has_topic(unmovable.ALL_OF_SNS):
            problems.append(unmovable.of_sns_topics())
        return problems

    @property
    def may_hide_topics(self) -> bool:
        return self.scope.skips_acls or bool(self.access.acls)

    async def notes_on_hidden_topics(self) -> list[str]:
        """Name the chosen topics that stay behind because ACLs hide them, as far as the source tells."""
        try:
            hidden = await self.source.hidden_topics() if self.may_hide_topics else set()
        except SourceRefusalError:
            return []
        if names := sorted(filter(self.scope.has_topic, hidden - self.topics.present.keys())):
            return [f"these topics are not copied, because this user may not describe them: {few(names)}"]
        return []

    def refuse(self, problems: Sequence[Problem]) -> None:
        """End `finish` if there are problems."""
        if problems:
            self.tell(one.text for one in problems)
            is_denied = all(one.kind is ProblemKind.DENIED for one in problems)
            text = "no topic was opened: remove the cause, and repeat the command"
            raise CommandError(text, exits.DENIED if is_denied else exits.FAILED)

    def raise_failure(self) -> None:
        """End a pass in which a topic or a partition was unavailable."""
        if failures := [*self.topics.unavailable.values(), *self.records.failures]:
            raise failures[0]

    # -- steps

    async def connect(self) -> None:
        """Refuse a source or a choice of topics that must be a mistake."""
        await self.source.refresh()
        await self.source.recognize()
        for pattern in (*(self.scope.topics or ["*"]), *self.scope.excluded):
            if not any(matches(name, [pattern]) for name in self.source.topics):
                text = f"the source shows this user no topic like {pattern!r} (patterns are a shell's, as 'orders-*')"
                if pattern not in self.scope.excluded:
                    raise CommandError(text, exits.NOT_FOUND)
                complain(text)

    async def read(self) -> list[str]:
        """Read topics and ACLs, and return notes on what is not copied."""
        await self.topics.read()
        notes = await self.access.read_acls(self.scope.skips_acls)
        notes += self.topics.brokers.notes(self.topics.snapshot)
        notes += self.schemas.recall(self.notes.read(Subject.REGISTRY).get("url"))
        if self.source.is_odradek and self.topics.brokers.amqp_definition_count is None:
            notes.append(unmovable.UNSEEN)
        return notes + self._notes_on_topics()

    def _notes_on_topics(self) -> list[str]:
        moving = self.topics.moving
        dropped = defaultdict(list)
        for topic in moving.values():
            for setting in topic.dropped:
                dropped[setting].append(topic.name)
        notes = [
            f"Odradek does not take {setting}: it is left out for {few(names)}"
            for setting, names in dropped.items()
        ]
        tiered_names = [one.name for one in moving.values() if one.is_tiered_at_source]
        notes += notes_on_tiers(tiered_names, self.topics.snapshot)
        validating = [one.name for one in moving.values() if one.validates_schema_ids]
        if validating and not self.schemas.has_source:
            notes.append(f"these topics validate schema ids, so give --source-registry: {few(validating)}")
        if any(map(self.topics.lacks_id, moving)):
            notes.append(
                "some topics have no id at the source, or had none when their copy began: `finish` reads them once"
                " more to see that they were not made again, and in full if their producers are not idempotent"
            )
        return notes

    async def prepare(self) -> None:
        """Begin a pass: give the target the ACLs, topics and settings that it lacks."""
        self.tell(await self.read())
        if self.topics.moving and not self.scope.skips_acls:
            await self.access.write_acls()  # first, so that no record is ever there without its ACLs
        await self.topics.apply()
        if self.topics.moving and (url := self.schemas.given_url):
            await self.notes.replace(Subject.REGISTRY, {"url": url}, owns=lambda _: True)
        await self.target.learn_leaders(self.topics.moving)

    async def look(self) -> None:
        await self.records.look()
        ends = {key: one.end for key, one in self.records.partitions.items() if one.end >= 0}
        self.first_ends = ends | self.first_ends

    async def advance(self, seconds: float, *, is_final: bool) -> bool:
        """Copy records. Returns whether the copy has what the source had at the start of the run."""
        records = self.records
        await records.advance(seconds, is_final=is_final)
        self.tell(
            f"topic {name}: the source has deleted records before they were copied"
            for name in records.overtaken
        )
        stopped = records.problems
        return all(
            key[0] in stopped or records.has_reached(one, self.first_ends.get(key, -1))
            for key, one in records.partitions.items()
        )

    def report(self) -> None:
        """Print the lag, unless that was just done."""
        records = self.records
        lags: Counter[str] = Counter()
        for (name, _), one in records.partitions.items():
            lags[name] += one.lag
        elapsed_s = time.monotonic() - self._reported_s
        has_begun = records.copied_bytes and not self._reported_bytes
        if not lags or (elapsed_s < PASS_S and not has_begun):
            return
        rate = format_size((records.copied_bytes - self._reported_bytes) / elapsed_s)
        self._reported_s += elapsed_s
        self._reported_bytes = records.copied_bytes
        lag = f"{lags.total():,}"
        if lags.total():
            lag += f", most in {lags.most_common(1)[0][0]}"
        if unknown := sorted({name for (name, _), one in records.partitions.items() if one.end < 0}):
            lag = f"unknown in {few(unknown)}, elsewhere {lag}"
        if stopped := sorted(self.stopped_topics()):
            lag += f"; stopped: {few(stopped)}"
        complain(f"copied {format_size(records.copied_bytes)}, {rate}/s; lag {lag}")

    def count_as_progress(self) -> None:
        """Begin the patience of `repeat` anew."""
        self._worked_s = time.monotonic()

    async def repeat(self, one_pass: Callable[[], Awaitable[bool]], patience_s: float) -> None:
        """Repeat a pass until it returns True, or has failed for `patience_s` without progress."""
        self.count_as_progress()
        races = 0
        told = ""
        while True:
            copied_bytes = self.records.copied_bytes
            try:
                if await one_pass():
                    return
                self.count_as_progress()
                races = 0
                told = ""
            except (TryAgainError, OdradekError) as error:
                if isinstance(error, OdradekError) and not is_transient(error):
                    races += 1
                    if error.reason not in _OF_RACES or races > _RACES_MAX:
                        raise
                elif told != str(error):
                    told = str(error)
                    complain(f"{printable(told)}; trying again")
                if self.records.copied_bytes > copied_bytes:
                    self.count_as_progress()
                elif time.monotonic() > self._worked_s + patience_s:
                    raise
                await asyncio.sleep(REST_S)
