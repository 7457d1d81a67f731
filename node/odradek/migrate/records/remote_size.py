"""Estimates the bytes that a topic has in the source's tiered storage.

No request of Kafka's protocol tells them: DescribeLogDirs counts only the disks. But ListOffsets tells which offsets
have left the disks, and a few batches among them show the bytes of an offset. The local records would be a worse guide,
as there may be none, and years of history have had other producers.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from statistics import fmean
from typing import Final

from odradek.client.filling.calls import for_each
from odradek.migrate.kafka.source import KafkaSource, Key
from odradek.migrate.records.comparing import batch_at

_SAMPLES: Final = 16


async def estimate_remote_bytes(source: KafkaSource, offsets: Mapping[Key, range]) -> int:
    """Estimate the size of these offsets of one topic's partitions. Raises CommandError and CopyError."""
    offset_sizes = []

    async def sample(place: tuple[Key, int]) -> None:
        key, offset = place
        if batch := await batch_at(source, key, offset):
            header = batch[0]
            # A topic that was compacted once has holes.
            offset_count = header.last_offset + 1 - min(header.base_offset, offset)
            offset_sizes.append(header.size / offset_count)

    await for_each(_spread(offsets), sample)
    return round(fmean(offset_sizes or [0]) * sum(map(len, offsets.values())))


def _spread(offsets: Mapping[Key, range]) -> Iterator[tuple[Key, int]]:
    """Yield offsets at equal distances, as if the partitions followed each other."""
    total = sum(map(len, offsets.values()))
    places = sorted({(2 * number + 1) * total // (2 * _SAMPLES) for number in range(_SAMPLES)})
    passed = 0
    for key, its in offsets.items():
        for place in places:
            if passed <= place < passed + len(its):
                yield key, its[place - passed]
        passed += len(its)
