"""Defines the keys of a policy's definition, and which of a key and a queue's own argument wins. Pure."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import Any, Final, NamedTuple

from odradek.node.amqp.arguments import TIME_MS_MAX
from odradek.node.queues.options import Overflow
from odradek.node.queues.state.settings import COUNTED_DELIVERIES_MAX
from odradek.proto.amqp.tables import Table, field_of, value_of

ALTERNATE_EXCHANGE: Final = "alternate-exchange"
_NAME_BYTES_MAX: Final = 255
_NO_LIMIT: Final = -1


class _Contest(NamedTuple):
    """The two values of an option that both a policy and a queue's argument set."""

    of_policy: Any
    of_argument: Any
    is_quorum: bool


def _if_lower(contest: _Contest) -> bool:
    return bool(contest.of_policy < contest.of_argument)


def _if_stricter(contest: _Contest) -> bool:
    """A negative limit is none."""
    return contest.of_policy >= 0 and (contest.of_argument < 0 or _if_lower(contest))


def _in_quorum_queues(contest: _Contest) -> bool:
    return contest.is_quorum


def _always(contest: _Contest) -> bool:
    return True


def _never(contest: _Contest) -> bool:
    return False


class _Key(NamedTuple):
    """A key that stands for the argument of the same name. That of a queue begins with `x-`."""

    allowed: range | Collection[str] | None
    """Its numbers or texts. None stands for any name."""
    policy_wins: Callable[[_Contest], bool]


_SERVED: Final = {
    "message-ttl": _Key(range(2**63), _if_lower),
    "expires": _Key(range(1, 2**63), _if_lower),
    "dead-letter-exchange": _Key(None, _never),
    "dead-letter-routing-key": _Key(None, _never),
    "dead-letter-strategy": _Key(("at-most-once", "at-least-once"), _never),
    "max-length": _Key(range(2**63), _if_lower),
    "max-length-bytes": _Key(range(2**63), _if_lower),
    "overflow": _Key([one.value for one in Overflow], _in_quorum_queues),
    "delivery-limit": _Key(range(-(2**63), 2**63), _if_stricter),
    "consumer-timeout": _Key(range(2**63), _if_lower),
    "queue-leader-locator": _Key(("client-local", "balanced", "random", "least-leaders"), _always),
    ALTERNATE_EXCHANGE: _Key(None, _never),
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
    return key in _SERVED or key in WITHOUT_EFFECT


def unmet_expectation(key: str, value: object) -> str | None:
    """Say what the value of a known key should be, or return None if it is valid."""
    if key in WITHOUT_EFFECT:
        return None
    allowed = _SERVED[key].allowed
    if isinstance(allowed, range):
        is_valid = type(value) is int and value in allowed
        return None if is_valid else f"a whole number from {allowed[0]} to {allowed[-1]}"
    if allowed is None:
        return None if is_name(value) else f"a text of at most {_NAME_BYTES_MAX} bytes"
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
    for key, rule in _SERVED.items():
        if key not in definition or key == ALTERNATE_EXCHANGE:
            continue
        of_policy = _as_argument(key, definition[key])
        of_argument = value_of(declared.get(f"x-{key}"))
        is_unset = of_argument is None or of_argument is False
        if is_unset or rule.policy_wins(_Contest(of_policy, of_argument, is_quorum)):
            winners[f"x-{key}"] = field_of(of_policy)
    return winners


def _as_argument(key: str, value: Any) -> Any:
    """Bring a value into the range of its argument. Programs write huge numbers for "never"."""
    if key == "delivery-limit" and value >= COUNTED_DELIVERIES_MAX - 1:
        return _NO_LIMIT
    if key in ("message-ttl", "expires"):
        return min(value, TIME_MS_MAX)
    if key == "consumer-timeout":
        return max(value, 1)
    return value
