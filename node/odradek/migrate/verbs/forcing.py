"""`migrate finish --force`: opens the copies as they are, without the source, and says what is known to be amiss."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Collection, Mapping
from typing import Final

from odradek.client.backup.snapshots import position_of
from odradek.client.cli.exits import CommandError
from odradek.client.filling.calls import for_each
from odradek.client.filling.partition import FillingPartition
from odradek.client.text.wording import few
from odradek.migrate.kafka.source import Key
from odradek.migrate.metadata import unmovable
from odradek.migrate.metadata.notes import SourceNotes, Subject
from odradek.migrate.metadata.topics import MOVED, MovingTopics, moved_note
from odradek.migrate.migration import Migration
from odradek.migrate.problems import Problem, ProblemKind
from odradek.migrate.verbs.expiry import expiry_problems, first_unread
from odradek.migrate.verbs.finishing import forget_problems
from odradek.migrate.verbs.liveness import require_gone
from odradek.migrate.verbs.saving import Early, split_note_name

_MISSING: Final = (
    "what `copy` had not reached is missing, and so are quotas and the settings of groups. Open transactions are"
    " aborted, so one may be committed in only some of its partitions"
)
_WAY_TO_KEEP: Final = "run `odradek config set topic:{name} retention.ms=-1`"
_OF_EARLY: Final = {
    Early.PRESENT: "these groups resume at offsets that are ahead of the copy of {}, so results that they wrote there"
    " may be missing",
    Early.START: "these groups begin again at the oldest record, because their results may be in transactions that"
    " the copy of {} lacks",
}


async def force(migration: Migration, *, drops_expired: bool) -> list[str]:
    """Open the chosen copies, and return their names. Raises CommandError and OdradekError."""
    topics = migration.topics
    await topics.read_target()
    chosen = filter(migration.scope.has_topic, topics.present)
    origins = {name: origin for name in chosen if (origin := topics.copied_origin(name))}
    if len(sources := {one.cluster_id for one in origins.values()}) != 1:
        raise CommandError(
            f"topics of {len(sources)} sources are being copied: choose those of one with --topic"
        )
    cluster_id = sources.pop()
    brokers = json.loads(topics.snapshot.migration_notes.get(f"brokers {cluster_id}", "[]"))
    migration.tell(await require_gone([*migration.source.bootstrap, *map(tuple, brokers)]))
    await topics.read_target()  # a `copy` may have gone on during that wait
    notes = SourceNotes(topics, cluster_id)
    stopped = {name: one for name, one in notes.stopped_topics().items() if migration.scope.has_topic(name)}
    migration.refuse(_obstacles(migration, origins, stopped))
    if not drops_expired:
        migration.refuse(await expiry_problems(topics, _unread(topics, origins), _WAY_TO_KEEP))
    migration.tell([_MISSING, *_on_stopped(stopped, notes), *_on_groups(migration, origins, notes)])
    copies = [topics.present[name] for name in origins]
    ends = {one.name: [its.high_watermark for its in one.partitions] for one in copies}
    await topics.write_notes(MOVED, {name: moved_note(origins[name], ends[name]) for name in origins})
    keys = [(one.name, index) for one in copies for index in range(len(one.partitions))]
    await for_each(map(topics.partition, keys), FillingPartition.abort_transactions)
    await migration.commits.write()  # none was read, so all count as lost
    await topics.open_as_they_are(origins)
    await forget_problems(notes, topics, set(origins))
    return list(origins)


def _unread(topics: MovingTopics, names: Collection[str]) -> dict[Key, int]:
    """Return the first unread offset of each partition. Where no group has an offset, all records are unread."""
    keys = [(name, index) for name in names for index in range(len(topics.present[name].partitions))]
    positions = first_unread(
        ((one.topic, one.partition), position_of(one))
        for group in topics.snapshot.groups
        for one in group.partitions
    )
    return {key: positions.get(key, 0) for key in keys}


def _obstacles(migration: Migration, names: Collection[str], stopped: Mapping[str, Problem]) -> list[Problem]:
    """Return why copies must stay hidden. A queue without its state would deliver all finished messages again."""
    found = {}
    for name in names:
        copy = migration.topics.present.get(name)
        if copy is None or not copy.partitions:
            found[name] = Problem("it is offline at the target")
        elif problem := unmovable.of_topic(name, copy.configs, is_of_odradek=False):
            found[name] = problem
        elif name in stopped and stopped[name].kind is ProblemKind.UNMOVABLE:
            found[name] = stopped[name]
    return [one.about(f"topic {name}") for name, one in found.items()]


def _on_stopped(stopped: Mapping[str, Problem], notes: SourceNotes) -> list[str]:
    lines = [f"`copy` had stopped for topic {name} ({one.text})" for name, one in sorted(stopped.items())]
    if stopped:
        lines.append(
            f"the offsets of groups may be ahead of results that they wrote to {few(sorted(stopped))}"
        )
    for name, text in sorted(notes.read(Subject.STOPPED_GROUP).items()):
        lines.append(f"group {name!r} has old offsets or none ({text})")
    if url := notes.read(Subject.REGISTRY).get("url"):
        lines.append(
            f"the newest schemas may be missing: if {url} still answers, run `odradek schema import`"
        )
    return lines


def _on_groups(migration: Migration, names: Collection[str], notes: SourceNotes) -> list[str]:
    """Say where each group resumes."""
    early = defaultdict(set)
    for name, how in notes.read(Subject.EARLY_OFFSETS).items():
        topic, group = split_note_name(name)
        if topic in names:
            early[Early(how)].add(group)
    behind = notes.read(Subject.BEHIND)
    lines = []
    for how, its in sorted(early.items()):
        causes = [
            name for name, has_transactions in behind.items() if has_transactions or how is Early.PRESENT
        ]
        text = _OF_EARLY[how].format(few(sorted(causes)) or "a topic")
        lines.append(f"{text}: {', '.join(sorted(its))}")
    groups = migration.topics.snapshot.groups
    saved = {one.group_id for one in groups if any(its.topic in names for its in one.partitions)}
    if safe := sorted(saved.difference(*early.values())):
        lines.append(
            f"these groups resume at the offsets that `copy` saved last, and may get records again: {', '.join(safe)}"
        )
    lines.append(
        "a group that is not named has no offsets, and skips its unread records if auto.offset.reset=latest"
    )
    return lines
