"""Finds what the attribute `Policy` of a queue or a topic would forbid at AWS, and no node enforces. Pure.

A statement that only allows does no harm, because it grants nothing here. That includes the usual conditions on the
source, with which a queue admits a topic: Subscribe needs Write on the queue.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any, Final

_OF_POLICY: Final = frozenset({"Version", "Id", "Statement"})
_OF_STATEMENT: Final = frozenset({"Sid", "Effect", "Principal", "Action", "Resource", "Condition"})
_SOURCE_KEYS: Final = frozenset({"aws:sourcearn", "aws:sourceaccount", "aws:sourceowner"})
_MATCHING: Final = re.compile(r"(ForAllValues:|ForAnyValue:)?(Arn|String)(Equals|Like)(IfExists)?")
_SHOWN_LENGTH_MAX: Final = 100


def restriction_in(policy: str) -> str:
    """Name the first restriction of a policy, which is a JSON object or empty. Returns "" if it has none."""
    return next(_of_policy(json.loads(policy or "{}")), "")[:_SHOWN_LENGTH_MAX]


def statements_of(policy: dict[str, Any]) -> list[Any]:
    found = policy.get("Statement", [])
    return found if isinstance(found, list) else [found]


def _of_policy(policy: dict[str, Any]) -> Iterator[str]:
    yield from (f"the element {name}" for name in policy if name not in _OF_POLICY)
    for statement in statements_of(policy):
        effect = statement.get("Effect") if isinstance(statement, dict) else None
        if effect != "Allow":
            yield f"a statement with the Effect {effect}" if effect else "a statement without an Effect"
            continue
        yield from (f"the element {name}" for name in statement if name not in _OF_STATEMENT)
        yield from _of_condition(statement.get("Condition", {}))


def _of_condition(condition: object) -> Iterator[str]:
    if not isinstance(condition, dict) or not all(isinstance(one, dict) for one in condition.values()):
        yield "a malformed Condition"
        return
    for operator, values in condition.items():
        for key in values:
            if key.lower() not in _SOURCE_KEYS or not _MATCHING.fullmatch(operator):
                yield f"the condition {operator} on {key}"
