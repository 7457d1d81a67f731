"""A read model: a view of the events of an `EventStore`, kept up to date (CQRS: commands there, queries here).

When: a question about many aggregates (who owes us money?), in any number of processes.

How: `project` is a plain function that is called with each accepted event, and updates the view. The view is anything
in memory. It is built from the first event whenever the model is opened.

Guaranteed: each event once, in the order of its aggregate. After `wait_for(committed)` the view contains the events of
that command, so that you read your own writes. After `catch_up` it contains all events that were written before.

Not guaranteed: an order between aggregates in different partitions. A view that survives its process (a table) must
store the version of the aggregate in the same transaction, and skip events that are not newer.

    owing: dict[str, int] = {}

    def project(stored: StoredEvent) -> None:
        owing[stored.aggregate_id] = owing.get(stored.aggregate_id, 0) - stored.event.data["amount"]

    async with ReadModel("localhost:50051", "accounts", project) as model:
        committed = await accounts.execute("alice", withdraw(30))
        await model.wait_for(committed)
        print(owing["alice"], "events behind:", await model.lag())
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple, Protocol, Self

from odradek.client.patterns.argument_checks import check_plain_function, check_topic
from odradek.client.patterns.event_fold import Aggregate, Event, EventFold, StoredEvent
from odradek.client.patterns.kept_topics import KEEP_ALL, open_kept_topic
from odradek.client.patterns.log_access import Log, log_of, wait_for_first_node_in_worker
from odradek.client.patterns.topic_follower import TopicFollower
from odradek.client.patterns.worker.handlers import HandlerRunner
from odradek.client.records import ConsumerRecord, TopicPartition


class RecordLocation(Protocol):
    """The partition and offset of a record, as in a `Committed` or a `RecordMetadata`."""

    @property
    def partition(self) -> int: ...
    @property
    def offset(self) -> int: ...


class _History(NamedTuple):
    """The first record of a partition, and the versions of its aggregates."""

    first: ConsumerRecord
    fold: EventFold[Any]


class ReadModel:
    """Keeps a view up to date: data that you derive from the events of an `EventStore`, such as a dict of totals.

    `servers` is gRPC addresses or a `Cluster`, and `topic` is the store's topic. The model calls the plain function
    `project` with each `StoredEvent`. An exception in `project` stops the model.

    Opening the model with `async with` replays all events from the start. If you keep the view in a database, `project`
    therefore sees old events again after a restart. Save the latest `version` for each `aggregate_id` in the database,
    and skip events up to that version.
    """

    def __init__(self, servers: str | Log, topic: str, project: Callable[[StoredEvent], None]) -> None:
        check_plain_function("project", project, "the event")
        self._log = log_of(servers)
        self._topic = check_topic("topic", topic)
        self._project = project
        self._runner = HandlerRunner(1)
        self._histories: dict[int, _History] = {}
        self._follower = TopicFollower(self._log, topic, self._on_record)

    async def __aenter__(self) -> Self:
        await wait_for_first_node_in_worker(self._log)
        await open_kept_topic(self._log, self._topic, KEEP_ALL)
        await self._follower.__aenter__()
        return self

    async def __aexit__(self, *exc: object) -> None:
        await self._follower.__aexit__(*exc)

    async def wait_for(self, place: RecordLocation) -> None:
        """Wait until your `project` function has processed the events of one write. As `place`, pass the result of
        `EventStore.execute` or `EventStore.append`."""
        await self._follower.wait_for(TopicPartition(self._topic, place.partition), place.offset + 1)

    async def catch_up(self) -> None:
        """Wait until your `project` function has processed all events that were written before this call."""
        await self._follower.catch_up()

    def position(self, partition: int) -> int:
        """Return the offset of the next record that this `ReadModel` will process in a partition."""
        return max(0, self._follower.position(TopicPartition(self._topic, partition)))

    async def lag(self) -> int:
        """Return how many records of the topic this `ReadModel` has not processed yet."""
        bounds = await self._log.bounds(self._topic)
        return sum(max(0, bounds[tp].end - self.position(tp.partition)) for tp in self._follower.partitions)

    def _on_record(self, record: ConsumerRecord) -> None:
        found = self._fold_of(record).apply(record)
        for stored in (found and found[1]) or ():
            self._runner.call_inline(self._project, stored)

    def _fold_of(self, record: ConsumerRecord) -> EventFold[Any]:
        """Return what was projected of a record's partition. A model that is opened again skips those events, unless
        the partition begins with another record, as in the broker of the next test."""
        known = self._histories.get(record.partition)
        if known is None or (record.offset <= known.first.offset and record != known.first):
            known = _History(record, EventFold(Aggregate(None, _no_state)))
            self._histories[record.partition] = known
        return known.fold


def _no_state(state: None, _: Event) -> None:
    return state
