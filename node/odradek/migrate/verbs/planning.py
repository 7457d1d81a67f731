"""`migrate plan`: says what would be copied, and what would stop `finish`. It changes nothing."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from odradek.client.filling.calls import for_each
from odradek.client.filling.topics import host_count
from odradek.client.text.quantities import format_size
from odradek.client.text.wording import few
from odradek.migrate.kafka.source import Key, SourceRefusalError, check
from odradek.migrate.metadata.source_groups import SHARE
from odradek.migrate.migration import Migration
from odradek.migrate.problems import Problem, ProblemKind
from odradek.migrate.records.batches import CopyError
from odradek.migrate.records.comparing import batch_at, require_same_last_batch, truncated
from odradek.migrate.records.identity import require_same_records
from odradek.migrate.records.remote_size import estimate_remote_bytes
from odradek.migrate.records.tombstones import is_late, require_tombstones
from odradek.migrate.verbs.left_behind import left_groups
from odradek.proto.kafka.timestamps import EARLIEST, LATEST


async def make_plan(migration: Migration) -> dict[str, Any]:
    """Return the plan as `-o json` shows it. Raises CommandError and OdradekError."""
    topics = migration.topics
    notes = await migration.read()
    migration.raise_failure()
    await topics.validate()
    await migration.groups.read(with_activity=False)
    notes += await migration.access.read_quotas()
    notes += await migration.access.missing_users()
    keys = topics.keys(topics.moving)
    starts = await migration.source.all_offsets(keys, EARLIEST)
    ends = await migration.source.all_offsets(keys, LATEST)

    async def probe(key: Key) -> None:
        try:
            await _probe(migration, key, range(starts[key], ends[key]))
        except (CopyError, SourceRefusalError) as error:
            topics.problems[key[0]] = Problem.of(error).about(f"partition {key[1]}")

    await for_each(keys, probe)
    for name, problem in migration.notes.stopped_topics().items():
        # Only copying shows these, such as a damaged batch.
        if name in topics.moving and name in topics.present and problem.kind is ProblemKind.LASTING:
            topics.problems.setdefault(name, problem)
    remote_bytes = await _remote_bytes(migration, starts)
    rows = await _rows(migration, {key: ends[key] - starts[key] for key in keys}, remote_bytes)
    if remote_bytes:
        notes.append(
            f"about {format_size(sum(remote_bytes.values()))} of {few(list(remote_bytes))} are in the source's tiered"
            " storage: sizes with ~ are estimated from a sample of those records"
        )
    notes += await _notes(migration)
    earlier = topics.moved_earlier()
    chosen = set(filter(migration.scope.has_topic, earlier))
    notes += await left_groups(migration, earlier - chosen)
    return {
        "topics": rows,
        "groups": list(migration.groups.groups),
        "acls": len(migration.access.acls),
        "quotas": len(migration.access.quotas),
        "notes": notes,
        "problems": [one.text for one in (*migration.problems(), *migration.cluster_problems())],
        "left_behind": await left_groups(migration, chosen),
    }


async def _probe(migration: Migration, key: Key, offsets: range) -> None:
    """Raise the error with which the copy of a partition would stop, as far as it shows before it is copied."""
    source = migration.source
    if offsets:
        await batch_at(source, key, offsets.start)
    elif offsets.stop:
        found = (await source.fetch({key: offsets.stop}, 1, waits=False))[key]
        check(found.error_code, "its records")
    copy = migration.topics.copy_of(key)
    if copy is None:
        return
    position = copy.high_watermark
    if position > offsets.stop:
        raise truncated(key, offsets.stop)
    if position > offsets.start and (original := await batch_at(source, key, position - 1)):
        await require_same_last_batch(migration.target, key, original, position)
    if migration.topics.lacks_id(key[0]):
        await require_same_records(source, migration.target, migration.topics, key)
    start = max(offsets.start, copy.log_start_offset)
    may_miss_tombstones = start < position < offsets.stop and is_late(migration.topics, key[0])
    # An open transaction would hide the copy's later tombstones from the comparison.
    if may_miss_tombstones and await migration.topics.partition(key).stable_offset() >= position:
        await require_tombstones(source, migration.target, key, start)


async def _remote_bytes(migration: Migration, starts: Mapping[Key, int]) -> dict[str, int]:
    """Estimate the bytes of each topic that has records only in the source's tiered storage."""
    topics = migration.topics
    names = [name for name, one in topics.moving.items() if one.is_tiered_at_source]
    local_starts = await migration.source.local_starts(topics.keys(names))
    sizes = {}
    for name in names:
        remote = {key: range(starts[key], local_starts[key]) for key in topics.keys([name])}
        if any(remote.values()) and name not in topics.problems:
            try:
                sizes[name] = await estimate_remote_bytes(migration.source, remote)
            except (CopyError, SourceRefusalError) as error:
                topics.problems[name] = Problem.of(error)
    return sizes


async def _rows(
    migration: Migration, lengths: Mapping[Key, int], remote_bytes: Mapping[str, int]
) -> list[dict[str, Any]]:
    topics = migration.topics
    hosts = await host_count(migration.target)
    sizes = await migration.source.sizes()
    rows = []
    for name, topic in topics.moving.items():
        keys = topics.keys([name])
        row = {
            "name": name,
            "partitions": len(keys),
            "replicas": topics.creation(name, hosts).replication_factor,
            "settings": topic.settings,
            "offsets": sum(lengths[key] for key in keys),
            "size_bytes": None,
            "size": None,
            "estimated_remote_bytes": remote_bytes.get(name, 0),
        }
        if local_sizes := [sizes[key] for key in keys if key in sizes]:
            size_bytes = sum(local_sizes) + remote_bytes.get(name, 0)
            row["size_bytes"] = size_bytes
            row["size"] = ("~" if name in remote_bytes else "") + format_size(size_bytes)
        rows.append(row)
    return rows


async def _notes(migration: Migration) -> list[str]:
    notes = []
    if shared := [name for name, one in migration.groups.groups.items() if one.kind == SHARE]:
        notes.append(f"let share groups finish all records, or some finished ones come again: {few(shared)}")
    if migration.access.acls:
        notes.append("the source has ACLs, and shows only the topics that this user may describe")
    notes += await migration.notes_on_hidden_topics()
    if migration.topics.moved:
        notes.append(f"the target has these topics already: {few(sorted(migration.topics.moved))}")
    notes += await migration.schemas.copy(dry_run=True)
    if migration.topics.moving:
        notes.append("not copied: passwords, tokens, topic ids, Kafka's own topics, settings of brokers")
    return notes
