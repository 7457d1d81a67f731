"""The client's value types for records, partitions and positions. Times are in ms since 1970-01-01 UTC."""

from __future__ import annotations

import operator
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, Generic, NamedTuple, TypeAlias

from typing_extensions import TypeVar

from odradek.proto.message_ids import format_message_id

if TYPE_CHECKING:
    from odradek.v1 import record_pb2

INT64_MAX: Final = (1 << 63) - 1
ISOLATION_LEVELS: Final = ("read_uncommitted", "read_committed")

Header: TypeAlias = tuple[str, bytes | None]
Headers: TypeAlias = Sequence[Header]
HeadersLike: TypeAlias = Mapping[str, str | bytes | None] | Sequence[tuple[str, str | bytes | None]]
"""The headers that a program gives to a record: a mapping, or pairs. Text is stored as UTF-8."""

V = TypeVar("V", default=bytes)
"""The type of values: bytes, unless the client has a serializer or deserializer."""
K = TypeVar("K", default=bytes)
"""The type of keys: bytes, unless the client has a serializer or deserializer."""


def check_settings(owner: str, given: Iterable[str], known: Iterable[str]) -> None:
    """Raise TypeError for a keyword argument that `owner` does not have. The message lists the valid ones."""
    for name in given:
        if name not in known:
            raise TypeError(f"{owner} has no setting {name!r}, only {', '.join(sorted(known))}")


def check_int(name: str, value: Any, least: int, most: int = (1 << 31) - 1) -> int:
    """Return `value` as an int within the limits, or raise a TypeError or ValueError that names the argument."""
    try:
        number = operator.index(value)
    except TypeError:
        raise TypeError(f"{name} must be an int, not {type(value).__name__}") from None
    if not least <= number <= most:
        raise ValueError(f"{name} must be at least {least} and at most {most}, not {number}")
    return number


def headers_as_text(headers: Headers) -> dict[str, str]:
    """Return headers as a dict of text, by the rules of `ConsumerRecord.text_headers`."""
    last = dict(headers)
    return {name: value.decode(errors="replace") for name, value in last.items() if value is not None}


class TopicPartition(NamedTuple):
    """Identifies one partition of a topic, as in `TopicPartition("orders", 0)`. Partitions are numbered from 0."""

    topic: str
    partition: int


class RecordMetadata(NamedTuple):
    """Says where the cluster stored a record."""

    topic: str
    partition: int
    #: The record's position in the partition. The value is -1 if the node confirmed that an earlier attempt had stored
    #: the record, but did not say at which offset.
    offset: int
    #: The timestamp that the producer gave the record. A topic with `message.timestamp.type=LogAppendTime` uses the
    #: time at which the node stored the record instead.
    timestamp_ms: int

    @property
    def message_id(self) -> str:
        """The id that `Admin.cancel_message` and similar methods take, such as "mails/0@17" (topic mails, partition 0,
        offset 17)."""
        return format_message_id(self.topic, self.partition, self.offset)


class ConsumerRecord(NamedTuple, Generic[V, K]):
    """A record that was read from a topic."""

    topic: str
    partition: int
    #: The record's position in its partition.
    offset: int
    #: The record's timestamp, normally the time at which it was sent, or -1 if it has none.
    timestamp_ms: int
    key: K | None
    #: The record's content, or None if it has none. In a compacted topic, such a record deletes its key.
    value: V | None
    #: Pairs of a name and a value in bytes. `text_headers` has them as a dict.
    headers: tuple[Header, ...] = ()

    @property
    def text_headers(self) -> dict[str, str]:
        """The headers as a new dict of text. If a name repeats, its last value counts. A header whose value is None is
        left out, and bytes that are not UTF-8 become U+FFFD. For the exact bytes, use `dict(record.headers)`."""
        return headers_as_text(self.headers)

    @property
    def topic_partition(self) -> TopicPartition:
        """The record's topic and partition, for methods such as `Consumer.seek`."""
        return TopicPartition(self.topic, self.partition)

    @property
    def message_id(self) -> str:
        """The record's id in a queue, as `odradek queue peek` shows it, such as "mails/0@17" (topic mails, partition 0,
        offset 17)."""
        return format_message_id(self.topic, self.partition, self.offset)


class QueueMessage(NamedTuple, Generic[V, K]):
    """A record that a queue has delivered to a `QueueConsumer`."""

    topic: str
    partition: int
    offset: int
    timestamp_ms: int
    key: K | None
    value: V | None
    headers: tuple[Header, ...]
    #: How many times the queue has delivered the message, including this delivery.
    delivery_count: int
    #: A number by which the client tells the node which delivery it is settling. To identify the message in your own
    #: code, use `message_id`.
    id: int

    @property
    def text_headers(self) -> dict[str, str]:
        """The headers as a new dict of text, like `ConsumerRecord.text_headers`."""
        return headers_as_text(self.headers)

    @property
    def message_id(self) -> str:
        """The message's id, as `odradek queue peek` shows it, such as "mails/0@17" (topic mails, partition 0, offset
        17)."""
        return format_message_id(self.topic, self.partition, self.offset)


class OutputRecord(NamedTuple):
    """A record for `Consumer.transact`. The fields are the arguments of `Producer.send`."""

    topic: str
    value: bytes | None
    key: bytes | None = None
    headers: HeadersLike = ()
    partition: int | None = None
    timestamp_ms: int | None = None


def isolation_of(level: str) -> record_pb2.IsolationLevel:
    """Convert the name of an isolation level to the API's enum. Raises ValueError."""
    from odradek.v1 import record_pb2

    if level not in ISOLATION_LEVELS:
        raise ValueError(f"isolation_level {level!r}: allowed are {', '.join(ISOLATION_LEVELS)}")
    if level == "read_committed":
        return record_pb2.ISOLATION_LEVEL_READ_COMMITTED
    return record_pb2.ISOLATION_LEVEL_READ_UNCOMMITTED


@dataclass(frozen=True, slots=True)
class Position:
    """A place in a partition. Create a position with `earliest`, `latest`, `at` or `at_time`."""

    kind: str
    value: int = 0

    @classmethod
    def earliest(cls) -> Position:
        """The oldest record in the partition."""
        return _EARLIEST

    @classmethod
    def latest(cls) -> Position:
        """The end of the partition: the consumer reads only records that are written later."""
        return _LATEST

    @classmethod
    def at(cls, offset: int) -> Position:
        """The record at this offset."""
        offset = check_int("offset", offset, -INT64_MAX, INT64_MAX)
        if offset < 0:
            raise ValueError(f"offset {offset} is negative")
        return cls("offset", offset)

    @classmethod
    def at_time(cls, timestamp_ms: int) -> Position:
        """The first record with this timestamp or a later one; the end of the partition if there is none."""
        return cls("time", check_int("timestamp_ms", timestamp_ms, -INT64_MAX, INT64_MAX))

    @classmethod
    def of(cls, place: Position | int) -> Position:
        """Return a Position unchanged, and convert an int to the position at that offset."""
        return place if isinstance(place, Position) else cls.at(place)

    def to_proto(self) -> record_pb2.Position:
        from odradek.v1 import record_pb2

        if self.kind == "offset":
            return record_pb2.Position(offset=self.value)
        if self.kind == "time":
            return record_pb2.Position(timestamp_ms=self.value)
        is_latest = self.kind == "latest"
        return record_pb2.Position(edge=record_pb2.EDGE_LATEST if is_latest else record_pb2.EDGE_EARLIEST)


_EARLIEST: Final = Position("earliest")
_LATEST: Final = Position("latest")
