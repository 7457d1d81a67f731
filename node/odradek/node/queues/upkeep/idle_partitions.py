"""Remembers the partitions of queue topics in which another visit of `retention` would find what the last one found.

A visit asks all coordinators, and an unfinished message may stay past its retention for months. So the partition is
idle, and is skipped until its leader learns of one of these changes:

| Change                                                    | The leader learns of it from            |
|-----------------------------------------------------------|-----------------------------------------|
| records are appended, deleted or pass their retention     | the log, as other `LogFacts`            |
| a message is finished, dies, or is purged or redriven     | its own write of the queue's state      |
| a queue's offsets are reset or deleted                    | `admin/resets`                          |
| a queue is created, changed or deleted                    | the group's configs in the metadata     |

The notice of a reset can get lost, and nothing reports the deletion of a dead letter. So every partition is visited
again after a day at the latest.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final, NamedTuple

from odradek.storage.log_config import LogConfig

IDLE_MS_MAX: Final = 86_400_000

_PartitionKey = tuple[str, int]
"""A topic and a partition."""


class LogFacts(NamedTuple):
    """What the outcome of a visit depends on, besides the queues."""

    config: LogConfig
    log_start: int
    high_watermark: int
    overdue_end: int
    held_end: int


@dataclass(slots=True)
class _Idle:
    """What a visit has seen of a log, and when its outcome holds."""

    facts: LogFacts
    times_ms: range = range(0)
    """Empty until the visit is over. It has a start, because the wall clock may be set back."""


class IdlePartitions:
    """The idle partitions of one node.

    A visit calls `prepare`, `watch` and `begin` in this order, so that a change during the visit keeps the partition
    from becoming idle."""

    def __init__(self) -> None:
        self._idle: dict[_PartitionKey, _Idle] = {}
        self._keys: dict[str, set[_PartitionKey]] = {}
        """By the group id of a queue, the partitions that are no longer idle after its next change."""

    def is_idle(self, key: _PartitionKey, facts: LogFacts, now_ms: int) -> bool:
        idle = self._idle.get(key)
        return idle is not None and idle.facts == facts and now_ms in idle.times_ms

    def prepare(self, key: _PartitionKey, facts: LogFacts) -> None:
        """Note that a visit is about to ask for the partition's queues."""
        self._idle[key] = _Idle(facts)

    def watch(self, key: _PartitionKey, group_ids: Iterable[str]) -> None:
        """Note that the visit is about to count these queues."""
        for group_id in group_ids:
            self._keys.setdefault(group_id, set()).add(key)

    def begin(self, key: _PartitionKey, now_ms: int, until_ms: int) -> None:
        if (idle := self._idle.get(key)) is not None:
            idle.times_ms = range(now_ms, min(until_ms, now_ms + IDLE_MS_MAX))

    def end(self, key: _PartitionKey) -> None:
        self._idle.pop(key, None)

    def end_all(self) -> None:
        self._idle.clear()
        self._keys.clear()

    def on_queue_changed(self, group_id: str) -> None:
        if group_id in self._keys:
            for key in self._keys.pop(group_id):
                self.end(key)
