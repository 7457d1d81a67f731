"""Finds the copies in which retention would delete unread records right after `finish` has opened them.

The source deletes whole segments, so it may hold records far beyond their retention time. A copy's segments end
elsewhere, and after the loss of the source its records go on aging.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from odradek.client.backup.restoring.expiry import has_aged
from odradek.client.filling.calls import for_each
from odradek.client.filling.partition import FillingPartition
from odradek.client.filling.settings import effective
from odradek.migrate.kafka.source import Key
from odradek.migrate.metadata.topics import MovingTopics
from odradek.migrate.problems import Problem
from odradek.proto.kafka.record_batch import BatchHeader, iter_headers

_SAMPLE_BYTES: Final = 4096


def first_unread(positions: Iterable[tuple[Key, int]]) -> dict[Key, int]:
    """Return the lowest of the groups' offsets in each partition."""
    return dict(sorted(positions, reverse=True))


async def expiry_problems(topics: MovingTopics, unread: Mapping[Key, int], way_to_keep: str) -> list[Problem]:
    """Look at the first unread record of these partitions, which are copied. Raises OdradekError."""
    limits_ms = {}

    async def look(key: Key) -> None:
        name, index = key
        copy = topics.present[name]
        settings = effective(topics.snapshot, copy)
        life_ms = int(settings["retention.ms"])
        if life_ms < 0 or "delete" not in settings["cleanup.policy"] or index >= len(copy.partitions):
            return
        log = copy.partitions[index]
        first = await _first_batch(
            topics.partition(key), max(unread[key], log.log_start_offset), log.high_watermark
        )
        if first and has_aged(first, life_ms, topics.snapshot.time_ms):
            limits_ms[name] = life_ms

    await for_each(unread, look)
    return [
        Problem(
            f"topic {name}: retention will delete unread records soon after it is opened (retention.ms={life_ms}):"
            f" {way_to_keep.format(name=name)}, or add --drop-expired"
        )
        for name, life_ms in sorted(limits_ms.items())
    ]


async def _first_batch(log: FillingPartition, offset: int, end: int) -> BatchHeader | None:
    while offset < end and (data := await log.read(offset, _SAMPLE_BYTES)):
        for _, header in iter_headers(data):
            if header.record_count and not header.is_control:
                return header
            offset = header.last_offset + 1
    return None
