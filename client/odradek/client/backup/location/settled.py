"""Lets the service handle the settled history of each partition as one entry, however many chunks that has.

A chunk is *settled* once it is in a chunk list. After each backup that has listed and checked all files, the service
*folds* the settled chunks at the start of each partition into a *span*: an entry with their offsets and their size, and
without a checksum. The following backups inherit the span like one large chunk, until the next listing.

Spans exist only in memory. They are listed entries, so no stored manifest has one.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby, takewhile

from odradek.client.backup.location.archive import is_span, name_of
from odradek.v1.backup_service_pb2 import BackupChunk

SpanStart = tuple[str, int, int]
"""The topic, the partition and the first offset of a span."""


@dataclass(frozen=True, slots=True)
class _Folded:
    """The settled chunks of one partition."""

    indexes: range
    """Where they are in the manifest."""
    list_ends: dict[str, int]
    """The end offset of the last chunk that each chunk list has."""


class SettledChunks:
    """The settled chunks of one backup, whose files are all stored. It never changes."""

    def __init__(self, chunks: Sequence[BackupChunk] = ()) -> None:
        self._chunks = chunks
        self._partitions: dict[tuple[str, int], _Folded] = {}
        self.entries: list[BackupChunk] = []
        """The backup's entries, with spans in place of the settled chunks."""
        at = 0
        for key, of_partition in groupby(chunks, key=lambda one: (one.topic, one.partition)):
            assert key not in self._partitions, f"the chunks of {key} do not follow each other"
            entries = list(of_partition)
            if settled := list(takewhile(lambda one: one.chunk_list, entries)):
                indexes = range(at, at + len(settled))
                self._partitions[key] = _Folded(indexes, {one.chunk_list: one.end_offset for one in settled})
                self.entries.append(self._span(indexes, sum(one.size_bytes for one in settled)))
            self.entries += entries[len(settled) :]
            at += len(entries)

    @property
    def has_spans(self) -> bool:
        return bool(self._partitions)

    def above(self, chunks: Iterable[BackupChunk], start_offset: int) -> list[BackupChunk]:
        """Return the entries of a partition without the chunks that end at or before its start."""
        kept = [one for one in chunks if one.end_offset > start_offset]
        if kept and is_span(span := kept[0]):
            indexes = self._indexes(span.topic, span.partition, span.first_offset)
            rest = self._indexes(span.topic, span.partition, max(start_offset, span.first_offset))
            dropped = self._chunks[indexes.start : rest.start]
            kept[0] = self._span(rest, span.size_bytes - sum(one.size_bytes for one in dropped))
        return kept

    def unfolded(self, chunks: Iterable[BackupChunk]) -> list[BackupChunk]:
        """Return the entries with the chunks in place of their spans."""
        found: list[BackupChunk] = []
        for one in chunks:
            if is_span(one):
                indexes = self._indexes(one.topic, one.partition, one.first_offset)
                found += self._chunks[indexes.start : indexes.stop]
            else:
                found.append(one)
        return found

    def lists_of(self, chunks: Iterable[BackupChunk]) -> set[str]:
        """Return the chunk lists that have these entries."""
        digests: set[str] = set()
        for one in chunks:
            if is_span(one):
                list_ends = self._partitions[one.topic, one.partition].list_ends
                digests.update(digest for digest, end in list_ends.items() if end > one.first_offset)
            elif one.chunk_list:
                digests.add(one.chunk_list)
        return digests

    def files(self) -> Iterator[str]:
        for folded in self._partitions.values():
            yield from map(name_of, self._chunks[folded.indexes.start : folded.indexes.stop])

    def users_of_files(self, span_users: Mapping[SpanStart, int]) -> Iterator[tuple[str, int]]:
        """Given bits for the backups that have each span, yield each file with the bits of those that need it."""
        for (topic, partition), folded in self._partitions.items():
            bits = 0
            for chunk in self._chunks[folded.indexes.start : folded.indexes.stop]:
                bits |= span_users.get((topic, partition, chunk.first_offset), 0)
                if bits:
                    yield name_of(chunk), bits

    def _indexes(self, topic: str, partition: int, offset: int) -> range:
        """Return where a partition's settled chunks are that end above an offset."""
        indexes = self._partitions[topic, partition].indexes
        first = bisect_right(
            self._chunks, offset, indexes.start, indexes.stop, key=lambda one: one.end_offset
        )
        return range(first, indexes.stop)

    def _span(self, indexes: range, size_bytes: int) -> BackupChunk:
        first = self._chunks[indexes[0]]
        return BackupChunk(
            topic=first.topic,
            partition=first.partition,
            first_offset=first.first_offset,
            end_offset=self._chunks[indexes[-1]].end_offset,
            size_bytes=size_bytes,
            copy_time_ms=first.copy_time_ms,
            chunk_list=first.chunk_list,
        )


def span_starts(chunks: Iterable[BackupChunk]) -> list[SpanStart]:
    return [(one.topic, one.partition, one.first_offset) for one in chunks if is_span(one)]
