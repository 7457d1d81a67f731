"""The record format of event sourcing, and the fold that computes the state of aggregates from these records.

All events of one command go into a single record, called a commit, because two records are not written atomically.

    key      the id of the aggregate (so: one partition, one order)
    value    JSON: [{"type": "deposited", "data": {"amount": 5}}, ...]
    headers  commit_id: unique; expected_version: how many events the aggregate had when the command was decided

The log's order resolves conflicts: a commit is accepted if its `expected_version` equals the number of the aggregate's
accepted events before it. Otherwise another writer came first, and every reader skips the commit.
"""

from __future__ import annotations

import copy
import json
from collections import OrderedDict
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final, Generic, NamedTuple, TypeVar

from odradek.client.errors import InvalidRequestError
from odradek.client.patterns import header_fields
from odradek.client.patterns.argument_checks import check_plain_function
from odradek.client.patterns.plain_json import plain_json
from odradek.client.records import ConsumerRecord, Header

COMMIT_ID: Final = "commit_id"
EXPECTED_VERSION: Final = "expected_version"
_TRIALS_MAX: Final = 100
"""For how many aggregates a fold keeps a second copy of the state."""

S = TypeVar("S")


@dataclass(frozen=True, slots=True)
class Event:
    """Something that happened, such as `Event("deposited", {"amount": 5})`. `data` must be JSON-serializable."""

    type: str
    data: Mapping[str, Any] = field(default_factory=dict)


class StoredEvent(NamedTuple):
    """An event with its position in the topic. `version` numbers the events of each aggregate (an entity, such as one
    account), starting at 1."""

    aggregate_id: str
    version: int
    event: Event
    partition: int
    offset: int
    timestamp_ms: int


class ConflictError(Exception):
    """Another writer changed the aggregate (the entity, such as an account) after you read its state. Read the new
    state, and try your change again.

    The attributes `aggregate_id`, `expected_version` and `version` describe the conflict."""

    def __init__(self, aggregate_id: str, expected_version: int, version: int) -> None:
        super().__init__(
            f"{aggregate_id} is at version {version}, and not at the expected version {expected_version}"
        )
        self.aggregate_id = aggregate_id
        self.expected_version = expected_version
        self.version = version


def _same(value: Any) -> Any:
    return value


@dataclass(frozen=True)
class Aggregate(Generic[S]):
    """Defines a type of aggregate: an entity, such as an account, whose state is computed from its events.

    `evolve` runs before an event is written and again whenever the event is read, so it must have no side effects."""

    #: The state before the first event.
    initial: S
    #: A function that takes a state and an event, and returns a new state without changing the old one.
    evolve: Callable[[S, Event], S]
    #: Converts a state to JSON data, so that `EventStore.snapshot` can save the state. Optional if the state is already
    #: JSON-serializable.
    to_json: Callable[[S], Any] = _same
    #: Converts the result of `to_json` back to a state.
    from_json: Callable[[Any], S] = _same

    def __post_init__(self) -> None:
        check_plain_function("evolve", self.evolve, "the state", "the event")
        check_plain_function("to_json", self.to_json, "the state")
        check_plain_function("from_json", self.from_json, "the JSON data")

    def fold(self, events: Sequence[Event], state: S | None = None) -> S:
        """Apply events to a state in order, and return the resulting state."""
        state = self.initial if state is None else state
        for event in events:
            state = self.evolve(state, event)
        return state


@dataclass(frozen=True, slots=True)
class Versioned(Generic[S]):
    """The current state of an aggregate (an entity, such as one account). `version` counts its events, and `offset`
    locates its latest event."""

    state: S
    version: int = 0
    partition: int = -1
    offset: int = -1


@dataclass(frozen=True, slots=True)
class Commit:
    """The events of one command, which are stored as one record with the version that the command expected."""

    aggregate_id: str
    commit_id: str
    expected_version: int
    events: tuple[Event, ...]

    @property
    def key(self) -> bytes:
        return self.aggregate_id.encode()

    @property
    def value(self) -> bytes:
        events = [{"type": event.type, "data": event.data} for event in self.events]
        return plain_json(events, "an event")

    @property
    def headers(self) -> tuple[Header, ...]:
        return (
            header_fields.field(COMMIT_ID, self.commit_id),
            header_fields.field(EXPECTED_VERSION, self.expected_version),
        )

    @classmethod
    def of(cls, record: ConsumerRecord) -> Commit | None:
        """Parse a record as a commit; None if it is not one."""
        commit_id = header_fields.text_of(record.headers, COMMIT_ID)
        expected_version = header_fields.number_of(record.headers, EXPECTED_VERSION)
        if commit_id is None or expected_version is None or record.key is None or record.value is None:
            return None
        try:
            return cls(record.key.decode(), commit_id, expected_version, _events_of(record.value))
        except (ValueError, KeyError, TypeError):
            return None


class _Trial(NamedTuple):
    """What a commit has made of a copy of its aggregate's state, and the version that it leads to."""

    commit_id: str
    version: int
    state: Any


class EventFold(Generic[S]):
    """Computes the state of all aggregates from the records of an event topic, applied in partition order."""

    def __init__(self, aggregate: Aggregate[S]) -> None:
        self._aggregate = aggregate
        self._nothing = Versioned(aggregate.initial)
        self._aggregates: dict[str, Versioned[S]] = {}
        self._changed: set[str] = set()
        self._trials: OrderedDict[str, _Trial] = OrderedDict()
        """The latest check of some aggregates. Once its commit is accepted, the next check continues with its state,
        so that a command does not cost more the larger the state is."""
        self.lost_count = 0
        """The number of commits that were skipped because of a version conflict."""

    def get(self, aggregate_id: str) -> Versioned[S]:
        """Return the state of an aggregate; the initial one at version 0 if it has no events."""
        return self._aggregates.get(aggregate_id, self._nothing)

    def restore(self, aggregate_id: str, versioned: Versioned[S]) -> None:
        """Start an aggregate from a snapshot. `apply` then skips the commits that the snapshot covers."""
        self._aggregates[aggregate_id] = versioned

    def check(self, commit: Commit) -> None:
        """Apply a commit's events to a copy of the state, so that `evolve` raises before they are written."""
        # Use the events as readers will see them: JSON turns tuples into lists, and dict keys into strings.
        events = _events_of(commit.value)
        state = self._aggregate.fold(events, self._take_copy(commit.aggregate_id))
        version = commit.expected_version + len(events)
        self._trials[commit.aggregate_id] = _Trial(commit.commit_id, version, state)
        if len(self._trials) > _TRIALS_MAX:
            self._trials.popitem(last=False)

    def _take_copy(self, aggregate_id: str) -> Any:
        """Return a copy of an aggregate's state. An `evolve` that changes its argument must not reach the real one."""
        now, trial = self.get(aggregate_id), self._trials.pop(aggregate_id, None)
        if trial is not None and trial.version == now.version:
            return trial.state
        with suppress(TypeError, copy.Error, RecursionError):
            return copy.deepcopy(now.state)
        return now.state

    def apply(self, record: ConsumerRecord) -> tuple[Commit, list[StoredEvent] | None] | None:
        """Apply a record of the event topic, and return its commit with the accepted events (None after a version
        conflict). Returns None for a record that is not a commit, or was already applied. Raises
        InvalidRequestError if earlier events of its aggregate are missing."""
        commit = Commit.of(record)
        if commit is None:
            return None
        before = self.get(commit.aggregate_id)
        if record.partition == before.partition and record.offset <= before.offset:
            return None
        if commit.expected_version > before.version:
            raise InvalidRequestError(
                "OFFSET_OUT_OF_RANGE",
                f"record {record.offset} of {record.topic}/{record.partition} follows event {commit.expected_version} "
                f"of {commit.aggregate_id}, but only {before.version} came before it: the topic has lost events or got "
                "more partitions. Bring it back with `odradek backup restore`, or copy the events to a new topic",
                1,
            )
        if commit.expected_version != before.version:
            self.lost_count += 1
            return commit, None
        try:
            state = self._aggregate.fold(commit.events, before.state)
        except Exception as error:
            where = f"record {record.offset} of {record.topic}-{record.partition}"
            error.add_note(
                f"evolve must accept these events of {commit.aggregate_id} in {where}: {commit.events!r:.500}"
            )
            raise
        version = before.version + len(commit.events)
        self._aggregates[commit.aggregate_id] = Versioned(state, version, record.partition, record.offset)
        trial = self._trials.get(commit.aggregate_id)
        if trial is not None and trial.commit_id != commit.commit_id:
            del self._trials[commit.aggregate_id]
        self._changed.add(commit.aggregate_id)
        stored = [
            StoredEvent(commit.aggregate_id, before.version + number, event, *_place(record))
            for number, event in enumerate(commit.events, 1)
        ]
        return commit, stored

    def take_changed(self) -> dict[str, Versioned[S]]:
        """Return the aggregates that changed since the previous call, for the next snapshot."""
        changed, self._changed = self._changed, set()
        return {aggregate_id: self._aggregates[aggregate_id] for aggregate_id in changed}

    def put_back_changed(self, aggregate_ids: Iterable[str]) -> None:
        """Mark aggregates as changed again, because their snapshots could not be saved."""
        self._changed.update(aggregate_ids)


def _events_of(value: bytes) -> tuple[Event, ...]:
    return tuple(Event(event["type"], event["data"]) for event in json.loads(value))


def _place(record: ConsumerRecord) -> tuple[int, int, int]:
    return record.partition, record.offset, record.timestamp_ms
