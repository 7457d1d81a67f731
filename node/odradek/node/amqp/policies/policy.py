"""Defines a policy as clients write and read it, and checks it. Pure."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final

from odradek.node.amqp.errors import AmqpError, named, precondition_failed
from odradek.node.amqp.policies import keys
from odradek.node.amqp.policies.patterns import name_pattern
from odradek.node.metadata.amqp_policies import AmqpPolicyRecord

_DEFINITION_BYTES_MAX: Final = 4096
_PRIORITIES: Final = range(-(2**31), 2**31)
_SHOWN_LENGTH_MAX: Final = 255


class ApplyTo(StrEnum):
    """The kinds of object for which a policy is meant."""

    ALL = "all"
    QUEUES = "queues"
    CLASSIC_QUEUES = "classic_queues"
    QUORUM_QUEUES = "quorum_queues"
    EXCHANGES = "exchanges"
    STREAMS = "streams"


@dataclass(frozen=True, slots=True)
class Policy:
    """A policy. Its fields may have any JSON value until `check_policy` has passed it."""

    vhost: str
    name: str
    pattern: str
    definition: Mapping[str, Any]
    apply_to: str = ApplyTo.ALL.value
    priority: int = 0

    @classmethod
    def from_json(cls, vhost: str, name: str, fields: Mapping[str, Any]) -> Policy:
        """Read the object of RabbitMQ's management API and definitions files, without checking it."""
        pattern: Any = fields.get("pattern")
        definition: Any = fields.get("definition")
        apply_to = fields.get("apply-to")
        priority = fields.get("priority")
        return cls(
            vhost=vhost,
            name=name,
            pattern=pattern,
            definition=definition,
            apply_to=ApplyTo.ALL.value if apply_to is None else apply_to,
            priority=0 if priority is None else priority,
        )

    def to_json(self) -> dict[str, Any]:
        return {
            "vhost": self.vhost,
            "name": self.name,
            "pattern": self.pattern,
            "apply-to": self.apply_to,
            "definition": dict(self.definition),
            "priority": self.priority,
        }

    @classmethod
    def from_record(cls, row: AmqpPolicyRecord) -> Policy:
        return cls(row.vhost, row.name, row.pattern, json.loads(row.definition), row.apply_to, row.priority)

    def to_record(self) -> AmqpPolicyRecord:
        """Return the row of a checked policy, without an author."""
        return AmqpPolicyRecord(
            vhost=self.vhost,
            name=self.name,
            pattern=self.pattern,
            apply_to=self.apply_to,
            priority=self.priority,
            definition=_encoded(self.definition),
        )


def check_policy(policy: Policy) -> list[str]:
    """Return a note for each part of a policy that is kept without effect. Raises AmqpError if it is not served."""
    if not (policy.name and keys.is_name(policy.name) and keys.is_name(policy.vhost)):
        raise _invalid(policy, "its name and its virtual host must be texts of 1 to 255 bytes")
    if policy.apply_to not in tuple(ApplyTo):
        raise _invalid(policy, f"apply-to must be one of {', '.join(ApplyTo)}, not {_shown(policy.apply_to)}")
    if type(policy.priority) is not int or policy.priority not in _PRIORITIES:
        raise _invalid(policy, f"priority must be a whole number of 32 bits, not {_shown(policy.priority)}")
    _check_pattern(policy)
    _check_definition(policy)
    return _notes_on(policy)


def _check_pattern(policy: Policy) -> None:
    if not isinstance(policy.pattern, str):
        raise _invalid(policy, f"pattern must be a regular expression, not {_shown(policy.pattern)}")
    try:
        name_pattern(policy.pattern)
    except ValueError as error:
        raise _invalid(policy, f"the pattern {_shown(policy.pattern)} cannot be used: {error}") from None


def _check_definition(policy: Policy) -> None:
    definition = policy.definition
    if not isinstance(definition, Mapping) or not definition:
        raise _invalid(policy, "definition must be an object with at least one key")
    if unknown := [key for key in definition if not keys.is_known(key)]:
        raise _invalid(policy, f"Odradek does not serve the keys {_shown(unknown)}")
    for key, value in definition.items():
        if expected := keys.unmet_expectation(key, value):
            raise _invalid(policy, f"{key} must be {expected}, not {_shown(value)}")
    try:
        size = len(_encoded(definition))
    except (TypeError, ValueError, RecursionError):
        raise _invalid(policy, "definition must have only JSON values") from None
    if size > _DEFINITION_BYTES_MAX:
        raise _invalid(policy, f"definition may have {_DEFINITION_BYTES_MAX} bytes")


def _notes_on(policy: Policy) -> list[str]:
    what = named("policy", policy.name, policy.vhost)
    notes = [
        f"{what}: '{key}' has no effect, because Odradek stores and replicates all queues alike"
        for key in policy.definition
        if key in keys.WITHOUT_EFFECT
    ]
    if policy.apply_to == ApplyTo.STREAMS:
        notes.append(f"{what} has no effect, because Odradek has no streams")
    return notes


def _encoded(definition: Mapping[str, Any]) -> str:
    return json.dumps(dict(definition), sort_keys=True, separators=(",", ":"), allow_nan=False)


def _shown(value: object) -> str:
    return "none" if value is None else ascii(value)[:_SHOWN_LENGTH_MAX]


def _invalid(policy: Policy, reason: str) -> AmqpError:
    return precondition_failed(
        f"invalid policy {_shown(policy.name)} in vhost {_shown(policy.vhost)}: {reason}"
    )
