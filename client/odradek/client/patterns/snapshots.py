"""Snapshots for an `EventStore`: the states of aggregates, and the offsets up to which they cover the events.

When: reading all events at the start takes too long. `SnapshotTopic` keeps snapshots in a compacted topic
(`<events>.snapshots`). Any object with `load` and `save` can replace it.

    states      for each aggregate its state, version, and the partition and offset of the last commit in it
    positions   for each partition the offset before which the states cover every commit

Guaranteed: positions are written after their states, so the result of `load` is always a safe start. A state may
already include commits after its partition's position; the replay skips those by the state's own offset.

Not guaranteed: that snapshots fit after `evolve` has changed. Use another topic then, and begin from the events.
"""

from __future__ import annotations

import asyncio
import json
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, Protocol

from odradek.client.patterns.argument_checks import check_topic
from odradek.client.patterns.kept_topics import KEEP_NEWEST, check_start, open_kept_topic
from odradek.client.patterns.log_access import Log, log_of, read_to
from odradek.client.records import ConsumerRecord

_AGGREGATE: Final = b"aggregate/"
_POSITION: Final = b"position/"


class StateSnapshot(NamedTuple):
    """The saved state of one entity of an `EventStore`, as JSON data. `version` counts the entity's events, and
    `partition` and `offset` locate its latest event."""

    state: Any
    version: int
    partition: int
    offset: int


@dataclass(slots=True)
class Snapshots:
    """What an `EventStore` saves in order to restart quickly. `states` maps each entity's id to its saved state.
    `positions` maps each partition to the offset from which a restarted store must read events."""

    states: dict[str, StateSnapshot] = field(default_factory=dict)
    positions: dict[int, int] = field(default_factory=dict)


class SnapshotStore(Protocol):
    """The interface for your own storage of snapshots, the saved states from which an `EventStore` restarts."""

    async def load(self) -> Snapshots:
        """Return all saved snapshots."""

    async def save(self, snapshots: Snapshots) -> None:
        """Save the states in `snapshots`. Entities that `snapshots` does not include keep their saved states."""


class MemorySnapshots:
    """Keeps the saved states of an `EventStore` in memory, for tests and as an example of a `SnapshotStore`."""

    def __init__(self) -> None:
        self._kept = Snapshots()

    async def load(self) -> Snapshots:
        """Return all saved snapshots."""
        return Snapshots(dict(self._kept.states), dict(self._kept.positions))

    async def save(self, snapshots: Snapshots) -> None:
        """Save the states in `snapshots`. Entities that `snapshots` does not include keep their saved states."""
        self._kept.states.update(snapshots.states)
        self._kept.positions.update(snapshots.positions)


class SnapshotTopic:
    """Keeps the snapshots (saved states) of an `EventStore` in the compacted topic `topic`, which it creates.

    `servers` is gRPC addresses or a `Cluster`. Switch to a new topic when you change your `Aggregate.evolve` function,
    because the old snapshots hold states that the old function computed."""

    def __init__(self, servers: str | Log, topic: str) -> None:
        self._log = log_of(servers)
        self._topic = check_topic("topic", topic)

    async def load(self) -> Snapshots:
        """Read all snapshots from the topic. An `EventStore` calls this when you open it."""
        await open_kept_topic(self._log, self._topic, KEEP_NEWEST)
        bounds = await self._log.bounds(self._topic)
        for tp, one in bounds.items():
            check_start(tp, one)
        ends = {tp: one.end for tp, one in bounds.items() if one.end > one.start}
        found = Snapshots()
        if ends:
            async with self._log.reader(partitions=dict.fromkeys(ends), offset_reset="earliest") as reader:
                async for records in read_to(reader, ends):
                    for record in records:
                        _apply(found, record)
        return found

    async def save(self, snapshots: Snapshots) -> None:
        """Write snapshots to the topic. `EventStore.snapshot` calls this."""
        async with self._log.writer() as writer:
            states = [
                await writer.send(self._topic, json.dumps(state).encode(), _AGGREGATE + name.encode())
                for name, state in snapshots.states.items()
            ]
            await asyncio.gather(*states)
            for partition, offset in snapshots.positions.items():
                await writer.publish(self._topic, str(offset).encode(), _POSITION + str(partition).encode())


def _apply(found: Snapshots, record: ConsumerRecord) -> None:
    key, value = record.key or b"", record.value
    if value is None:
        return
    if key.startswith(_AGGREGATE):
        found.states[key.removeprefix(_AGGREGATE).decode()] = StateSnapshot(*json.loads(value))
    elif key.startswith(_POSITION):
        found.positions[int(key.removeprefix(_POSITION))] = int(value)
