"""A history of share groups, sorted by record.

The values of its events, by `f`. A record is known by an `id` that is sent once in a run.

    share-setup      told {"groups": {name: the fields of `GroupRules`}, "retention_ms": {topic: ms},
                     "keeps_unfinished": whether retention waits for queues}
    share-send       {"key", "records": [{"id", its fields of `QueueHeaders`, and maybe "record_key"}], "timestamp" of
                     the publisher, "transaction" or null}; told {"key", "offset" of the first, "arrival" or null}
    share-commit     the name of a transaction. One without this operation is aborted
    share-fetch      {"group", "member", "session", "keys", "is_alone"}; told also "lock_ms", "failed": [key, ...] and
                     "records": {key: [[offset, id, delivery count, arrival or null], ...]}
    share-ack        {"group", "member", "session", "key", "acks": [[offset, type], ...], "delay_ms" or null,
                     "is_strict": it never succeeds silently}
    share-redrive    {"group", "key"}; told also "count"
    share-change     {"group", "key", "offset", "change": cancel, redrive or drop}
    share-counts     {"group", "key"}, while no other client works; told also the counts, "start_offset" and "lag"
    share-log-start  told {key: log start offset}
    share-letters    told at the end: {"group", "letters": [[key, offset, reason, count, id or null], ...]}

A session's name is used once. A fetch `is_alone` if no other client works and the leader knows of all records.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from odradek.jepsen.checkers.share.surroundings import Surroundings
from odradek.jepsen.history import NEVER, Event, Operation, pair

ACCEPT, RELEASE, REJECT, RENEW = "accept", "release", "reject", "renew"
REJECTED, EXHAUSTED, EXPIRED = "rejected", "exhausted", "expired"
CANCEL, REDRIVE, DROP = "cancel", "redrive", "drop"
PREFIX: Final = "share-"


class GroupRules(NamedTuple):
    """The settings of a group. `bindings` has patterns by topic."""

    limit: int
    read_committed: bool = False
    has_dead_letters: bool = False
    backoff_ms: int = 0
    backoff_max_ms: int = 0
    bindings: Mapping[str, Sequence[str]] = {}
    is_queue: bool = False
    is_ordered: bool = False


class Delivery(NamedTuple):
    """A record in the answer to a fetch."""

    fetch: Operation
    number: int
    """The delivery count."""
    is_gap: bool
    """Its offset was acquired, but the record was no longer in its batch."""


class Letter(NamedTuple):
    """A dead letter's reason and delivery count. The count of an expired record is taken as 0."""

    reason: str
    deliveries: int


@dataclass
class Fate:
    """The deliveries, acknowledgements and dead letters of one record in one group, in invocation order."""

    deliveries: list[Delivery] = field(default_factory=list)
    acks: list[tuple[Operation, str]] = field(default_factory=list)
    changes: list[tuple[Operation, str]] = field(default_factory=list)
    """What an operator did to it by its id."""
    letters: list[Letter] = field(default_factory=list)
    has_empty_letter: bool = False
    """One of its letters lacks the value and the headers."""


@dataclass
class SharedRecord:
    """A record at its offset. `arrival_ms` is None if no client was told."""

    key: str
    offset: int
    send: Operation
    headers: Mapping[str, Any]
    arrival_ms: int | None = None
    fates: dict[str, Fate] = field(default_factory=lambda: defaultdict(Fate))
    """The record's fate in each group."""

    def __str__(self) -> str:
        return f"offset {self.offset} of {self.key}"

    @property
    def topic(self) -> str:
        return self.key.rpartition("/")[0]

    def possible_arrivals(self, around: Surroundings) -> tuple[int, int]:
        """Return the lowest and highest wall time from its sending until a client knew that it had arrived."""
        answers = [self.send, *(one.fetch for fate in self.fates.values() for one in fate.deliveries)]
        window = (
            self.send.invoke.time,
            min(one.completion.time if one.type == "ok" else NEVER for one in answers),
        )
        return around.lowest_ms(*window), around.highest_ms(*window)

    def arrivals(self, around: Surroundings) -> tuple[int, int]:
        """Return the bounds of the wall time of its arrival."""
        return (
            self.possible_arrivals(around) if self.arrival_ms is None else (self.arrival_ms, self.arrival_ms)
        )

    def due_ms(self, arrival_ms: int) -> int:
        """Return the wall time at which the record is due, or 0 if it is not delayed."""
        delay_ms: int = self.headers.get("delay_ms", 0)
        return arrival_ms + delay_ms if delay_ms else int(self.headers.get("deliver_at", 0))

    def expiry_ms(self, arrival_ms: int) -> int:
        """Return the wall time at which the record expires, or 0 if it never does."""
        ttl_ms: int = self.headers.get("ttl_ms", 0)
        return (
            max(self.due_ms(arrival_ms), arrival_ms) + ttl_ms if ttl_ms else self.headers.get("expires_at", 0)
        )


class ShareHistory:
    """The operations of share groups by kind, and every record whose offset some client was told.

    `strangers` are events that show a record at an offset where it was not sent.
    """

    def __init__(self, events: Iterable[Event]) -> None:
        own = [event for event in events if event.f.startswith(PREFIX)]
        self.groups: dict[str, GroupRules] = {}
        self.retention_ms: dict[str, int] = {}
        self._keeps_unfinished = False
        self.records: dict[str, dict[int, SharedRecord]] = defaultdict(dict)
        """The records by key and offset."""
        self.strangers: list[tuple[Event, str]] = []
        self.has_letters: set[str] = set()
        """The groups whose dead letters were read."""
        self._by_f: dict[str, list[Operation]] = defaultdict(list)
        self._sent: dict[int, tuple[Operation, Mapping[str, Any]]] = {}
        for operation in pair(own):
            self._by_f[operation.invoke.f.removeprefix(PREFIX)].append(operation)
        self._commits = {commit.invoke.value: commit for commit in self.all("commit")}
        self._answered: dict[str, int] = {}
        for asked, _ in (*self.confirmed("fetch"), *self.confirmed("ack")):
            session = asked.value["session"]
            self._answered[session] = max(asked.time, self._answered.get(session, 0))
        for _, told in self.confirmed("setup"):
            self.groups |= {name: GroupRules(**rules) for name, rules in told.value["groups"].items()}
            self.retention_ms |= told.value["retention_ms"]
            self._keeps_unfinished = told.value["keeps_unfinished"]
        self.log_starts: dict[str, int] = defaultdict(int)
        """The highest log start offset seen for each key."""
        for _, told in self.confirmed("log-start"):
            for key, offset in told.value.items():
                self.log_starts[key] = max(offset, self.log_starts[key])
        self._add_sends()
        self._add_deliveries_and_acks()
        for event in own:
            if event.type == "ok" and event.f == "share-letters":
                self._add_letters(event)
        for change in self.all("change"):
            value = change.invoke.value
            if change.type != "fail" and (record := self.records[value["key"]].get(value["offset"])):
                record.fates[value["group"]].changes.append((change, value["change"]))

    def all(self, f: str, group: str | None = None) -> list[Operation]:
        """Return the operations of kind `f`, which is given without the prefix "share-"."""
        return [one for one in self._by_f[f] if group is None or one.invoke.value["group"] == group]

    def confirmed(self, f: str, group: str | None = None) -> list[Operation]:
        return [operation for operation in self.all(f, group) if operation.type == "ok"]

    def may_lose(self, group: str, key: str, offset: int) -> bool:
        """Return whether retention has removed an offset, and did not have to wait for the group."""
        return offset < self.log_starts[key] and not (self._keeps_unfinished and self.groups[group].is_queue)

    def may_lose_to_compaction(self, group: str, key: str) -> bool:
        """Return whether the group may miss old records that the queues have finished, above the log start."""
        return key.rpartition("/")[0] in self.retention_ms and not self.groups[group].is_queue

    def session_lasts_until(self, session: str) -> int:
        """Return the last time at which the session was certainly open."""
        return self._answered[session]

    def visible_from(self, record: SharedRecord, group: str) -> int:
        """Return the first time at which the group may get the record, if it is due. NEVER if it was aborted."""
        transaction = record.send.invoke.value["transaction"]
        if transaction is None or not self.groups[group].read_committed:
            return record.send.invoke.time
        commit = self._commits.get(transaction)
        return NEVER if commit is None else commit.invoke.time

    def is_owed(self, record: SharedRecord, group: str) -> bool:
        """Return whether the group must get the record, as it matches and was certainly not aborted."""
        fate, transaction = record.fates[group], record.send.invoke.value["transaction"]
        if not self.may_get(record, group):
            return False
        if fate.deliveries or transaction is None or not self.groups[group].read_committed:
            return True
        return self._commits[transaction].type == "ok"

    def may_get(self, record: SharedRecord, group: str) -> bool:
        return self.is_bound(record, group) and self.visible_from(record, group) < NEVER

    def is_bound(self, record: SharedRecord, group: str) -> bool:
        patterns = self.groups[group].bindings.get(record.topic)
        route = record.headers.get("route")
        words = route.split(".") if route else []
        return patterns is None or any(_matches(pattern.split("."), words) for pattern in patterns)

    def _add_sends(self) -> None:
        for send in self.all("send"):
            for at, headers in enumerate(send.invoke.value["records"]):
                self._sent[headers["id"]] = send, headers
                if send.type == "ok":
                    told = send.completion
                    key, offset = told.value["key"], told.value["offset"] + at
                    self._place(told, key, offset, headers["id"], told.value["arrival"])

    def _add_deliveries_and_acks(self) -> None:
        for fetch in self.confirmed("fetch"):
            told = fetch.completion
            group = told.value["group"]
            for key, delivered in told.value["records"].items():
                for offset, id_, count, arrival_ms in delivered:
                    # Retention may take a record out of its batch. The consumer then acquires a gap, as in Kafka.
                    if id_ is None and self._may_be_gap(group, key, offset):
                        record = self.records[key].get(offset)
                    else:
                        record = self._place(told, key, offset, id_, arrival_ms)
                    if record:
                        record.fates[group].deliveries.append(Delivery(fetch, count, is_gap=id_ is None))
        for ack in self.all("ack"):
            value = ack.invoke.value
            for offset, type_ in value["acks"] if ack.type != "fail" else ():
                if record := self.records[value["key"]].get(offset):
                    record.fates[value["group"]].acks.append((ack, type_))

    def _may_be_gap(self, group: str, key: str, offset: int) -> bool:
        if self.may_lose(group, key, offset):
            return True
        was_written = offset <= max(self.records[key], default=-1)
        return was_written and self.may_lose_to_compaction(group, key)

    def _add_letters(self, event: Event) -> None:
        group = event.value["group"]
        self.has_letters.add(group)
        for key, offset, reason, count, id_ in event.value["letters"]:
            told = event._replace(value=[key, offset, reason, count, id_])
            record = (
                self.records[key].get(offset) if id_ is None else self._place(told, key, offset, id_, None)
            )
            if record:
                record.fates[group].letters.append(Letter(reason, 0 if reason == EXPIRED else count))
                record.fates[group].has_empty_letter |= id_ is None

    def _place(
        self, told: Event, key: str, offset: int, id_: int | None, arrival_ms: int | None
    ) -> SharedRecord | None:
        record = self.records[key].get(offset)
        send, headers = self._sent.get(-1 if id_ is None else id_, (None, {}))
        if send is None or send.invoke.value["key"] != key or (record and record.headers is not headers):
            self.strangers.append(
                (told, f"offset {offset} of {key} has record {id_}, which was not sent there")
            )
            return None
        if record is None:
            record = SharedRecord(key, offset, send, headers)
            self.records[key][offset] = record
        if arrival_ms is not None:
            record.arrival_ms = arrival_ms
        return record


def _matches(pattern: Sequence[str], words: Sequence[str]) -> bool:
    """Return whether a route matches a binding. The broker's matcher is not reused, so that its bugs show."""
    if not pattern:
        return not words
    if pattern[0] == "#":
        return any(_matches(pattern[1:], words[at:]) for at in range(len(words) + 1))
    return bool(words) and pattern[0] in ("*", words[0]) and _matches(pattern[1:], words[1:])
