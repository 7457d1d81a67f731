"""The retry rules for Publish requests under a producer name, without clock or I/O.

The records of a name are numbered 0, 1, 2, ... (record_service.proto). A retry repeats the number and the records, and
is written once. An abandoned request may or may not have been written. The next one takes the next number anyway,
because the API allows gaps.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from odradek.jepsen.history import Type
from odradek.jepsen.outcomes import outcome


class Sent(NamedTuple):
    """A record of a Publish request, with the number of its send operation."""

    op: int
    key: str
    value: int


class NamedRequest:
    """The state of one request across its attempts. All its records are in one topic."""

    def __init__(self, sequence: int, records: Sequence[Sent]) -> None:
        self.sequence = sequence
        self.records = records
        self.attempts = 0
        self._is_unknown = False

    @property
    def next_sequence(self) -> int:
        return self.sequence + len(self.records)

    def failed(self, error: str) -> Type | None:
        """Note a failed attempt. Return None to retry, or else the final outcome: fail or info."""
        self.attempts += 1
        kind = outcome("grpc", "publish", error, unknown_before=self._is_unknown)
        if error not in FINAL:
            self._is_unknown = self._is_unknown or kind == "info"
            return None
        return kind

    def given_up(self, error: str) -> Type:
        """Return the outcome when no time is left for a retry. `error` is that of the last attempt."""
        return outcome("grpc", "publish", error, unknown_before=self._is_unknown)


#: The errors that are not retried. All others are, including unknown ones.
FINAL = frozenset(
    {
        "INVALID_ARGUMENT",
        "INVALID_RECORD",
        "INVALID_TIMESTAMP",
        "MESSAGE_TOO_LARGE",
        "OUT_OF_ORDER_SEQUENCE_NUMBER",
        "TOPIC_AUTHORIZATION_FAILED",
        "UNIMPLEMENTED",
    }
)
