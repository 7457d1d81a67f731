"""Reads the options of a declared queue from its stored arguments. Pure."""

from __future__ import annotations

from functools import lru_cache
from typing import Any, Final, NamedTuple

from odradek.proto.amqp.tables import read_table, value_of

_BALANCED_LOCATORS: Final = ("balanced", "least-leaders", "min-masters", "random")
"""RabbitMQ takes the others as old names of the first."""


class QueueArguments(NamedTuple):
    """What the arguments of a queue ask for. None stands for an argument that it does not have."""

    ttl_ms: int | None
    expires_ms: int | None
    max_priority: int | None
    delivery_limit: int | None
    dead_letter_exchange: str | None
    dead_letter_routing_key: str | None
    target_topic: str | None
    target_group: str | None
    is_quorum: bool
    keeps_unrouted: bool
    """Whether a dead letter that reaches no queue waits for one."""
    is_balanced: bool
    """Whether the least loaded broker should lead it, in place of the one at which it is declared."""


@lru_cache(1024)
def queue_options(arguments: bytes) -> QueueArguments:
    table = read_table(arguments)

    def value(name: str) -> Any:
        return value_of(table.get(name))

    is_at_least_once = value("x-dead-letter-strategy") == "at-least-once"
    return QueueArguments(
        ttl_ms=value("x-message-ttl"),
        expires_ms=value("x-expires"),
        max_priority=value("x-max-priority"),
        delivery_limit=value("x-delivery-limit"),
        dead_letter_exchange=value("x-dead-letter-exchange"),
        dead_letter_routing_key=value("x-dead-letter-routing-key"),
        target_topic=value("x-odradek-topic"),
        target_group=value("x-odradek-queue"),
        is_quorum=value("x-queue-type") == "quorum",
        keeps_unrouted=is_at_least_once and value("x-overflow") == "reject-publish",  # RabbitMQ needs both
        is_balanced=value("x-queue-leader-locator") in _BALANCED_LOCATORS,
    )
