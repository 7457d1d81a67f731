"""Finds out whether the copy of a compacted topic has missed tombstones.

The source removes a tombstone `delete.retention.ms` after the values that it deletes. A copy that had such a value, and
comes later than that, would keep it for good. So if the copy is that late and meets a hole, both sides are compared key
by key. A note in the target says when the copy was last complete, with the retention and the sum of its offsets then.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from typing import Final

from odradek.client.filling.calls import Calls
from odradek.common.clock import wall_ms
from odradek.migrate.kafka.source import KafkaSource, Key, SourceRefusalError, TryAgainError
from odradek.migrate.metadata.topics import COMPLETE, MovingTopics
from odradek.migrate.problems import Problem, copy_again
from odradek.migrate.records.batches import CopyError
from odradek.migrate.records.comparing import PartitionCopy, deleted_key_count

_CHECK_MS: Final = 60_000


def missed(name: str, what: str) -> str:
    return (
        f"compaction has removed {what} before the copy came there: raise delete.retention.ms at the source,"
        f" {copy_again(name)}"
    )


def is_late(topics: MovingTopics, name: str) -> bool:
    """Whether a hole that a copy meets now may have had a tombstone or a marker that it needs."""
    retention_ms = topics.moving[name].tombstone_ms
    note = topics.note(COMPLETE, name)
    if retention_ms is None or note is None:
        return False
    complete_ms, earlier_retention_ms, _ = note
    return bool(wall_ms() >= complete_ms + min(retention_ms, earlier_retention_ms))


async def require_tombstones(source: KafkaSource, target: Calls, key: Key, start: int) -> None:
    """Raise CopyError if the copy of a partition has keys that no longer exist at the source."""
    if count := await deleted_key_count(source, target, key, start):
        raise CopyError(missed(key[0], f"the tombstones of {count} of its keys"))


class TombstoneWatch:
    """Watches the compacted ones of the moving topics."""

    def __init__(self, source: KafkaSource, target: Calls, topics: MovingTopics) -> None:
        self._source, self._target, self._topics = source, target, topics
        self._partitions: dict[str, list[PartitionCopy]] = {}
        self._goals: dict[str, tuple[int, list[int]]] = {}  # a time, and the source's ends after it
        self._due_ms: dict[str, int] = {}

    async def begin_pass(self, partitions: Mapping[Key, PartitionCopy], listed_ms: int) -> None:
        self._partitions, notes = defaultdict(list), {}
        for (name, _), one in partitions.items():
            if self._topics.moving[name].tombstone_ms is not None:
                self._partitions[name].append(one)
        for name, its in self._partitions.items():
            note, copied = self._topics.note(COMPLETE, name), sum(one.position for one in its)
            if not note:
                is_sure = not copied and self._source.has_delete_horizons
                note = notes[name] = [listed_ms if is_sure else 0, self._topics.moving[name].tombstone_ms, 0]
            for one in its if note[2] == copied else ():
                one.may_have_holes = False
            if all(one.end >= 0 for one in its):
                self._goals.setdefault(name, (listed_ms, [one.end for one in its]))
        await self._topics.write_notes(COMPLETE, notes)

    async def end_pass(self, is_final: bool) -> list[TryAgainError]:
        """Note the topics that have reached their goals as complete, or else give a partition its `problem`.

        Returns why topics could not be compared."""
        notes = {}
        failures = []
        for name, its in self._partitions.items():
            if name not in self._goals or any(
                one.position < end for one, end in zip(its, self._goals[name][1])
            ):
                continue
            listed_ms, _ = self._goals.pop(name)
            began_ms = wall_ms()
            if any(one.problem for one in its) or (began_ms < self._due_ms.get(name, 0) and not is_final):
                continue
            try:
                is_complete = await self._is_complete(name)
            except TryAgainError as error:
                failures.append(error)
                continue
            if is_complete:
                copied = sum(one.position for one in its)
                notes[name] = [listed_ms, self._topics.moving[name].tombstone_ms, copied]
            # With a short retention the copy is always late, and must not spend its time on comparing.
            self._due_ms[name] = began_ms + max(_CHECK_MS, 10 * (wall_ms() - began_ms))
        await self._topics.write_notes(COMPLETE, notes)
        return failures

    async def _is_complete(self, name: str) -> bool:
        # A first copy may read a value whose tombstone is about to expire, if the cleaner's key map was full.
        is_first = not self._topics.note(COMPLETE, name)[2]
        if not (is_first or is_late(self._topics, name)):
            return True
        for one in self._partitions[name]:
            try:
                if one.may_have_holes:
                    await require_tombstones(self._source, self._target, one.key, one.start)
            except (CopyError, SourceRefusalError) as error:
                one.problem = Problem.of(error)
            if one.problem:
                return False
        return True
