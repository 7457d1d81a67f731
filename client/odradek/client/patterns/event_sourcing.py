"""Event sourcing: the log stores events, and the state of an aggregate is computed from them.

When: the history matters (accounts, orders, bookings), or several views need the same facts (`ReadModel`). Not for data
that is only overwritten. A store holds the states of all aggregates of its partitions in memory; `partitions` divides
them among processes.

How: an aggregate has an id, which is the key of its records. `Aggregate(initial, evolve)` defines how events change it.
A command is a function from the state to new events. `execute` runs it on the newest state that the store has read,
writes the events as one record with the version of that state, and waits until the store has read that record. Format:
`event_fold`.

Guaranteed: the events of a command count together or not at all. If two commands were decided on the same version of an
aggregate, in any process, the first in the log counts. The other one gets a ConflictError, or `execute` decides again,
and all readers skip its record. So versions have no gaps, and a rule for one aggregate (no overdraft) always holds,
with any number of writers. Events that `evolve` cannot apply are not written: the command raises its error.

Not guaranteed: rules across aggregates (use `saga`). `get` may return an older state than other processes have (call
`catch_up` first); a command that was decided on an older state is never accepted. One writer for a partition has no
conflicts, and is fastest, but the store does not stop a second one. After an error that leaves the outcome open
(DeliveryTimeoutError.is_unknown), look at the state before you decide again. The store needs every commit, or a
snapshot that covers it, so it refuses a topic that drops records or has lost some. Keep the number of partitions.

    def evolve(balance: int, event: Event) -> int:
        return balance + event.data["amount"]

    def withdraw(amount: int) -> Callable[[int], list[Event]]:
        return lambda balance: [Event("withdrawn", {"amount": -amount})] if balance >= amount else []

    async with EventStore("localhost:50051", "accounts", Aggregate(0, evolve)) as accounts:
        await accounts.execute("alice", lambda _: [Event("deposited", {"amount": 100})])
        committed = await accounts.execute("alice", withdraw(30))
        balance = accounts.get("alice").state
"""

from __future__ import annotations

import asyncio
import json
import uuid
from collections.abc import Callable, Collection, Sequence
from contextlib import AsyncExitStack
from typing import Any, Final, Generic, NamedTuple, Self, TypeVar
from weakref import WeakValueDictionary

from odradek.client.errors import ClosedError
from odradek.client.patterns.argument_checks import check_like, check_number, check_topic
from odradek.client.patterns.event_fold import Aggregate, Commit, ConflictError, Event, EventFold, Versioned
from odradek.client.patterns.kept_topics import KEEP_ALL, open_kept_topic
from odradek.client.patterns.log_access import Log, Writer, log_of, wait_for_first_node_in_worker
from odradek.client.patterns.plain_json import changes_in_json, warn_once
from odradek.client.patterns.snapshots import Snapshots, SnapshotStore, SnapshotTopic, StateSnapshot
from odradek.client.patterns.topic_follower import TopicFollower
from odradek.client.patterns.worker.handlers import is_async
from odradek.client.records import ConsumerRecord, Position, TopicPartition
from odradek.proto.kafka.partitioner import partition_for

S = TypeVar("S")
_ATTEMPTS: Final = 10
_NOT_OPEN: Final = "the store is not open: use `async with EventStore(...) as store`"


class Committed(NamedTuple):
    """Says where an `EventStore` wrote new events, and how many events the changed entity now has (`version`)."""

    topic: str
    partition: int
    offset: int
    version: int


class EventStore(Generic[S]):
    """Stores events in a topic, and keeps the current state of each aggregate in memory. An aggregate is an entity,
    such as one account, whose state is computed from its events.

    * `servers`: gRPC addresses or a `Cluster`.
    * `topic`: the topic for events, which the store creates if it is missing. The store needs every event, so opening
      it raises InvalidRequestError if the topic has a retention limit, is compacted, or has lost events that no
      snapshot covers. Never change the topic's partition count.
    * `aggregate`: the `Aggregate` that defines how events change the state.
    * `snapshots`: where the method `snapshot` saves copies of the states, such as a `SnapshotTopic`. With these copies,
      a restarted store needs to read only the newer events.
    * `partitions`: the partition numbers to load; the default is all. An aggregate's partition is the one that
      `Producer` chooses when the aggregate's id is the key. The store raises ValueError for other aggregates.

    Open the store with `async with`, which loads the snapshots and replays the later events. Several processes may
    write to the same aggregate, because the store detects conflicting writes.
    """

    def __init__(
        self,
        servers: str | Log,
        topic: str,
        aggregate: Aggregate[S],
        *,
        snapshots: SnapshotStore | None = None,
        partitions: Collection[int] | None = None,
    ) -> None:
        self._log = log_of(servers)
        self._topic = check_topic("topic", topic)
        self._aggregate = check_like(
            "aggregate", aggregate, "Aggregate(initial, evolve)", "initial", "evolve"
        )
        if snapshots is not None:
            check_like("snapshots", snapshots, "SnapshotTopic(servers, topic)", "load", "save")
        if partitions is not None:
            for partition in check_like("partitions", partitions, "[0, 1]", "__iter__", "__len__"):
                check_number("each of partitions", partition, 0)
            if not len(partitions):
                raise ValueError("partitions is empty: leave it out for all partitions")
        self._snapshots = snapshots
        self._partitions = partitions
        self._partition_count = 0
        self._fold = EventFold(aggregate)
        self._verdicts: dict[str, bool | None] = {}
        self._turns: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._follower: TopicFollower | None = None
        self._writer: Writer | None = None
        self._open = AsyncExitStack()

    async def __aenter__(self) -> Self:
        await wait_for_first_node_in_worker(self._log)
        await open_kept_topic(self._log, self._topic, KEEP_ALL)
        self._partition_count = len(await self._log.bounds(self._topic))
        self._fold = EventFold(self._aggregate)  # the cluster may be another one than at the last opening
        starts = await self._restore()
        async with AsyncExitStack() as stack:
            self._follower = TopicFollower(
                self._log, self._topic, self._on_record, start=starts, partitions=self._partitions
            )
            await stack.enter_async_context(self._follower)
            self._writer = await stack.enter_async_context(self._log.writer())
            self._open = stack.pop_all()
        return self

    async def __aexit__(self, *exc: object) -> None:
        await self._open.aclose()

    @property
    def lost_count(self) -> int:
        """How many writes in the topic the store has ignored, because another writer had changed the same aggregate
        first."""
        return self._fold.lost_count

    def get(self, aggregate_id: str) -> Versioned[S]:
        """Return the state of an aggregate (an entity, such as one account) and its version, the number of its events.
        Call `catch_up` first to see the latest writes of other processes.

        Raises ValueError if you limited the store to some `partitions`, and the aggregate's events belong to another
        partition."""
        self._partition_of(aggregate_id)
        return self._fold.get(aggregate_id)

    async def catch_up(self) -> None:
        """Wait until the store has read all events that were written before this call."""
        if self._follower is None:
            raise ClosedError(_NOT_OPEN)
        await self._follower.catch_up()

    async def append(self, aggregate_id: str, events: Sequence[Event], expected_version: int) -> Committed:
        """Add events to an aggregate (an entity, such as one account): either all are stored, or none.

        As `expected_version`, pass the version that `get` returned, which is the number of the aggregate's events. The
        call raises ConflictError if that number has changed."""
        if self._writer is None or self._follower is None:
            raise ClosedError(_NOT_OPEN)
        if not events:
            raise ValueError("there are no events to append")
        events = [
            check_like("each of events", one, "Event(type, data)", "type", "data")
            for one in check_like("events", events, "[Event(type, data)]", "__iter__")
        ]
        partition = self._partition_of(aggregate_id)
        version = self._fold.get(aggregate_id).version
        if version != expected_version:
            raise ConflictError(aggregate_id, expected_version, version)
        commit = Commit(aggregate_id, uuid.uuid4().hex, expected_version, tuple(events))
        self._fold.check(commit)
        self._verdicts[commit.commit_id] = None
        try:
            written = await self._writer.publish(
                self._topic, commit.value, commit.key, headers=commit.headers, partition=partition
            )
            if written.offset >= 0:
                await self._follower.wait_for(TopicPartition(self._topic, partition), written.offset + 1)
            else:  # written, but the offset is unknown
                await self._follower.catch_up()
        finally:
            counts = self._verdicts.pop(commit.commit_id)
        assert counts is not None, f"commit {commit.commit_id} was written and is not in the log"
        if not counts:
            raise ConflictError(aggregate_id, expected_version, self._fold.get(aggregate_id).version)
        return Committed(self._topic, partition, written.offset, expected_version + len(events))

    async def execute(
        self, aggregate_id: str, decide: Callable[[S], Sequence[Event]], *, attempts: int = _ATTEMPTS
    ) -> Committed | None:
        """Call `decide` with an aggregate's state, and append the events that it returns. If another writer changes the
        aggregate first, call `decide` again with the new state, up to `attempts` times in all.

        Returns None if `decide` returns no events. Raises ConflictError if another writer came first at every attempt,
        and OdradekError if the write fails. An exception in `decide` or `Aggregate.evolve` reaches the caller.

        After DeliveryTimeoutError, the events may have been written. Check the state before you call `execute` again,
        or the change may be applied twice."""
        if is_async(decide):
            raise TypeError("decide must be a plain function: an `async def` would never be awaited")
        turn = self._turns.setdefault(aggregate_id, asyncio.Lock())
        for attempt in range(1, attempts + 1):
            # The lock keeps this store's commands on one aggregate from conflicting with each other.
            async with turn:
                now = self.get(aggregate_id)
                events = decide(now.state)
                if not events:
                    return None
                try:
                    return await self.append(aggregate_id, events, now.version)
                except ConflictError:
                    if attempt == attempts:
                        raise
        raise ValueError("attempts must be at least 1")

    async def snapshot(self) -> int:
        """Save the states that changed since the last snapshot, and return how many were saved.

        If a `SnapshotTopic` would return a key such as a number as a string, this logs a warning and saves nothing, so
        that a restart computes the right states from the events. `Aggregate.from_json` can restore such keys."""
        if self._snapshots is None or self._follower is None:
            raise ValueError("snapshot() needs an open store that was created with snapshots=...")
        # Capture positions and states without an await between them: a position must never be ahead of the states.
        positions = {tp.partition: max(0, self._follower.position(tp)) for tp in self._follower.partitions}
        changed = self._fold.take_changed()
        try:
            states = {
                name: StateSnapshot(
                    self._aggregate.to_json(one.state), one.version, one.partition, one.offset
                )
                for name, one in changed.items()
            }
            is_json = isinstance(self._snapshots, SnapshotTopic)  # another store may keep any object
            if is_json and not all(self._keeps_its_keys(one.state) for one in states.values()):
                self._fold.put_back_changed(changed)
                return 0
            await self._snapshots.save(Snapshots(states, positions))
        except BaseException:
            self._fold.put_back_changed(changed)
            raise
        return len(states)

    def _keeps_its_keys(self, data: Any) -> bool:
        """Return whether a state, as `to_json` gave it, has the same keys after a restart. Warn of any other type."""
        changes = changes_in_json(data)
        if changes:
            restored = self._aggregate.from_json(json.loads(json.dumps(data)))
            changes -= changes_in_json(self._aggregate.to_json(restored))
        of_keys = {one for one in changes if one.is_key and not issubclass(one.written, str)}
        for change in changes:
            warn_once("no snapshot is saved, because the state" if of_keys else "a snapshot", change)
        return not of_keys

    async def _restore(self) -> dict[int, Position]:
        """Load the snapshots, and return the position from which to read each partition."""
        if self._snapshots is None:
            return {}
        found = await self._snapshots.load()
        for name, (state, version, partition, offset) in found.states.items():
            if self._partitions is None or partition in self._partitions:
                restored = Versioned(self._aggregate.from_json(state), version, partition, offset)
                self._fold.restore(name, restored)
        return {partition: Position.at(offset) for partition, offset in found.positions.items()}

    def _partition_of(self, aggregate_id: str) -> int:
        if not self._partition_count:
            raise ClosedError(_NOT_OPEN)
        if not isinstance(aggregate_id, str):
            raise TypeError(f"aggregate_id must be a str, not {aggregate_id!r:.80}")
        partition = partition_for(aggregate_id.encode(), self._partition_count)
        if self._partitions is not None and partition not in self._partitions:
            raise ValueError(f"{aggregate_id} is in partition {partition}, which this store does not read")
        return partition

    def _on_record(self, record: ConsumerRecord) -> None:
        found = self._fold.apply(record)
        if found is not None and found[0].commit_id in self._verdicts:
            self._verdicts[found[0].commit_id] = found[1] is not None
