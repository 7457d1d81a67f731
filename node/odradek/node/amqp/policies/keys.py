"""Checks the keys of a policy's definition, and finds those that win over a queue's own arguments. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from odradek.proto.amqp.tables import Table, field_of, value_of
from odradek.proto.queue_options import QUEUE_OPTIONS, AllowedValues, Winner

ALTERNATE_EXCHANGE: Final = "alternate-exchange"
_NAME_BYTES_MAX: Final = 255
_OF_QUEUES: Final = [(one.policy, one.argument) for one in QUEUE_OPTIONS if one.policy and one.argument]
_ALLOWED: Final[dict[str, AllowedValues]] = {
    **{key.name: key.allowed or argument.allowed for key, argument in _OF_QUEUES},
    ALTERNATE_EXCHANGE: str,
}
_OF_CLASSIC_STORAGE: Final = frozenset(
    {
        "ha-mode",
        "ha-params",
        "ha-sync-mode",
        "ha-promote-on-shutdown",
        "ha-promote-on-failure",
        "queue-mode",
        "queue-master-locator",
    }
)
_OF_QUORUM_STORAGE: Final = frozenset({"max-in-memory-length", "max-in-memory-bytes", "target-group-size"})
WITHOUT_EFFECT: Final = _OF_CLASSIC_STORAGE | _OF_QUORUM_STORAGE | {"ha-sync-batch-size", "queue-version"}
"""These only choose how RabbitMQ stores or mirrors a queue."""
KEEPING_MESSAGES: Final = frozenset(
    {
        "dead-letter-exchange",
        "dead-letter-routing-key",
        "dead-letter-strategy",
        "overflow",
        ALTERNATE_EXCHANGE,
    }
)
"""Without one of these, a message may be dropped that would have been kept or refused."""
DROPPING_DEFAULTS: Final = {"overflow": "drop-head", "dead-letter-strategy": "at-most-once"}
"""With these values, they keep nothing."""
ONLY_FOR_QUORUM: Final = _OF_QUORUM_STORAGE | {"delivery-limit", "dead-letter-strategy"}
ONLY_FOR_CLASSIC: Final = _OF_CLASSIC_STORAGE
"""RabbitMQ does not apply any part of a policy to a queue whose type lacks one of its keys."""


def is_known(key: str) -> bool:
    return key in _ALLOWED or key in WITHOUT_EFFECT


def unmet_expectation(key: str, value: object) -> str | None:
    """Say what the value of a known key should be, or return None if it is valid."""
    if key in WITHOUT_EFFECT:
        return None
    allowed = _ALLOWED[key]
    if isinstance(allowed, range):
        is_valid = type(value) is int and value in allowed
        return None if is_valid else f"a whole number from {allowed[0]} to {allowed[-1]}"
    if allowed is str:
        return None if is_name(value) else f"a text of at most {_NAME_BYTES_MAX} bytes"
    if isinstance(allowed, type):
        return None if isinstance(value, allowed) else "true or false"
    return None if type(value) is str and value in allowed else f"one of {', '.join(allowed)}"


def is_name(value: object) -> bool:
    """Whether a value fits the short strings by which AMQP names things."""
    try:
        return isinstance(value, str) and len(value.encode()) <= _NAME_BYTES_MAX
    except UnicodeError:
        return False


def winning_arguments(definition: Mapping[str, Any], declared: Table) -> Table:
    """Return the arguments that a valid definition adds to those of a queue, or replaces."""
    is_quorum = value_of(declared.get("x-queue-type")) == "quorum"
    winners = {}
    for key, argument in _OF_QUEUES:
        if key.name not in definition:
            continue
        of_policy = key.to_argument(definition[key.name])
        of_argument = value_of(declared.get(argument.name))
        is_unset = of_argument is None or of_argument is False
        if is_unset or _policy_wins(key.winner, of_policy, of_argument, is_quorum=is_quorum):
            winners[argument.name] = field_of(of_policy)
    return winners


def _policy_wins(winner: Winner, of_policy: Any, of_argument: Any, *, is_quorum: bool) -> bool:
    if winner is Winner.STRICTER:
        return bool(of_policy >= 0 and (of_argument < 0 or of_policy < of_argument))
    if winner is Winner.POLICY_IN_QUORUM_QUEUES:
        return is_quorum
    return winner is Winner.POLICY
