"""Checks the order and the length limits that a caller asks of a queue."""

from __future__ import annotations

from odradek.client.records import check_int
from odradek.proto.kafka.config_types import INT64_MAX


def check_rules(*, ordered: bool | None, max_length: int | None, max_bytes: int | None) -> None:
    """Raise a TypeError or ValueError that names the argument."""
    if ordered is not None and not isinstance(ordered, bool):
        raise TypeError(f"ordered must be a bool, not {type(ordered).__name__}")
    if max_length is not None:
        check_int("max_length", max_length, 0, INT64_MAX)
    if max_bytes is not None:
        check_int("max_bytes", max_bytes, 0, INT64_MAX)
