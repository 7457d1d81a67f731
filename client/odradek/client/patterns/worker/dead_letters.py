"""The names of retry and dead letter topics, and the headers that record the origin and error of a failed record.

Names and values follow those of Kafka Connect (`__connect.errors.topic`): decimal digits or UTF-8 text.

    __odradek.errors.topic, .partition, .offset, .timestamp   the record that failed, as it was first read
    __odradek.errors.group                                    the consumer group that failed
    __odradek.errors.exception.class.name, .exception.message
    __odradek.errors.attempts                                 how often it was tried
    __odradek.errors.due                                      in a retry topic: not to be tried before, ms since 1970
    __odradek.errors.redrives                                 how often it was sent back from the dead letters
"""

from __future__ import annotations

from typing import Final

from odradek.client.patterns.header_fields import field, number_of, text_of, without
from odradek.client.patterns.worker.handlers import message_of
from odradek.client.records import ConsumerRecord, Header
from odradek.proto.queue_configs import DEAD_LETTER_SUFFIX

_PREFIX: Final = "__odradek.errors."
TOPIC: Final = _PREFIX + "topic"
PARTITION: Final = _PREFIX + "partition"
OFFSET: Final = _PREFIX + "offset"
TIMESTAMP: Final = _PREFIX + "timestamp"
GROUP: Final = _PREFIX + "group"
EXCEPTION_CLASS: Final = _PREFIX + "exception.class.name"
EXCEPTION_MESSAGE: Final = _PREFIX + "exception.message"
ATTEMPTS: Final = _PREFIX + "attempts"
DUE: Final = _PREFIX + "due"
REDRIVES: Final = _PREFIX + "redrives"

_OF_FAILURE: Final = (
    *(TOPIC, PARTITION, OFFSET, TIMESTAMP, GROUP),
    *(EXCEPTION_CLASS, EXCEPTION_MESSAGE, ATTEMPTS, DUE),
)
_MESSAGE_CHARACTERS_MAX: Final = 2_000


def dead_letter_topic(topic: str) -> str:
    return topic + DEAD_LETTER_SUFFIX


def retry_topic(topic: str, group_id: str) -> str:
    """Return the name of a group's retry topic. Each group has its own, so that it gets only its own failures."""
    return f"{topic}.{group_id}.retry"


def attempts_of(record: ConsumerRecord) -> int:
    """Return how many attempts at a record have failed, from its headers; 0 if none has."""
    return number_of(record.headers, ATTEMPTS) or 0


def failed_headers(
    record: ConsumerRecord, group_id: str, attempts: int, error: BaseException, due_ms: int | None = None
) -> tuple[Header, ...]:
    """Return the original headers of `record`, plus those that describe its origin and failure."""
    kind = type(error)
    headers = [
        *without(record.headers, _OF_FAILURE),
        field(TOPIC, record.topic),
        field(PARTITION, record.partition),
        field(OFFSET, record.offset),
        field(TIMESTAMP, record.timestamp_ms),
        field(GROUP, group_id),
        field(EXCEPTION_CLASS, kind.__qualname__ if kind.__module__ == "builtins" else _full_name(kind)),
        field(EXCEPTION_MESSAGE, message_of(error)[:_MESSAGE_CHARACTERS_MAX]),
        field(ATTEMPTS, attempts),
    ]
    if due_ms is not None:
        headers.append(field(DUE, due_ms))
    return tuple(headers)


def as_first_read(record: ConsumerRecord) -> ConsumerRecord:
    """Restore the original topic, partition, offset and timestamp of a record from a retry topic; keep its attempts.

    A record that another producer wrote to that topic lacks these headers, and is returned unchanged.
    """
    headers = record.headers
    topic, partition = text_of(headers, TOPIC), number_of(headers, PARTITION)
    offset, timestamp_ms = number_of(headers, OFFSET), number_of(headers, TIMESTAMP)
    if topic is None or partition is None or offset is None or timestamp_ms is None:
        return record
    kept = (*without(headers, _OF_FAILURE), field(ATTEMPTS, attempts_of(record)))
    return ConsumerRecord(topic, partition, offset, timestamp_ms, record.key, record.value, kept)


def redriven_headers(record: ConsumerRecord) -> tuple[Header, ...]:
    """Return the headers for resending a dead letter: the failure headers removed, the redrive count raised by one."""
    redrives = (number_of(record.headers, REDRIVES) or 0) + 1
    return (*without(record.headers, (*_OF_FAILURE, REDRIVES)), field(REDRIVES, redrives))


def _full_name(kind: type) -> str:
    return f"{kind.__module__}.{kind.__qualname__}"
