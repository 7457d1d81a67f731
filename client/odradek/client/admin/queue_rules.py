"""Checks the order and the length limits that a caller asks of a queue."""

from __future__ import annotations

from odradek.client.records import check_int
from odradek.proto.kafka.config_types import INT64_MAX
from odradek.proto.queue_configs import RuleConfigs, rule_configs


def checked_rules(*, ordered: bool | None, max_length: int | None, max_bytes: int | None) -> RuleConfigs:
    """Return the group configs of the rules. Raises a TypeError or ValueError that names the argument."""
    if ordered is not None and not isinstance(ordered, bool):
        raise TypeError(f"ordered must be a bool, not {type(ordered).__name__}")
    if max_length is not None:
        max_length = check_int("max_length", max_length, 0, INT64_MAX)
    if max_bytes is not None:
        max_bytes = check_int("max_bytes", max_bytes, 0, INT64_MAX)
    return rule_configs(ordered=ordered, max_length=max_length, max_bytes=max_bytes)
