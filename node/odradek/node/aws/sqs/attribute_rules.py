"""Validates the attributes that a client sets, and merges them into the stored ones. Pure; it raises AwsError.

A value is stored in the form in which AWS reads it back, so that equal values compare equal.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import Final

from odradek.node.aws.errors import INVALID_ATTRIBUTE_NAME, INVALID_ATTRIBUTE_VALUE, AwsError
from odradek.node.aws.sqs.access_policy import normal_policy
from odradek.node.aws.sqs.attributes import DEFAULT_KEY_REUSE_S, OPTION_ATTRIBUTES
from odradek.node.aws.sqs.redrive_policies import normal_allow_policy, normal_redrive_policy
from odradek.proto.queue_options import SqsQueueAttribute

_DIGITS_MAX: Final = 10
_KEY_ID_LENGTH_MAX: Final = 2048
_SHOWN_LENGTH_MAX: Final = 100

_Rule = Callable[[str], str | None]
"""Returns the value to store, or None for an invalid one."""


def _integer(allowed: range, text: str) -> str | None:
    is_number = text.isascii() and text.isdigit() and len(text) <= _DIGITS_MAX
    return str(int(text)) if is_number and int(text) in allowed else None


def _boolean(text: str) -> str | None:
    return _one_of(("true", "false"), text.lower())


def _one_of(allowed: Collection[str], text: str) -> str | None:
    return text if text in allowed else None


def _key_id(text: str) -> str | None:
    return text if len(text) <= _KEY_ID_LENGTH_MAX and text.isprintable() else None


def _rule_of(attribute: SqsQueueAttribute) -> _Rule:
    allowed = attribute.allowed
    if isinstance(allowed, range):
        return partial(_integer, allowed)
    return _boolean if isinstance(allowed, type) else partial(_one_of, allowed)


_RULES: Final[Mapping[str, _Rule]] = {
    **{one.name: _rule_of(one) for one in OPTION_ATTRIBUTES if not one.is_only_for_fifo},
    "KmsDataKeyReusePeriodSeconds": partial(_integer, range(60, 86_400 + 1)),
    "KmsMasterKeyId": _key_id,
    "Policy": normal_policy,
    "RedriveAllowPolicy": normal_allow_policy,
    "RedrivePolicy": normal_redrive_policy,
    "SqsManagedSseEnabled": _boolean,
}
_FIFO_RULES: Final[Mapping[str, _Rule]] = {
    **_RULES,
    **{one.name: _rule_of(one) for one in OPTION_ATTRIBUTES if one.is_only_for_fifo},
    "FifoQueue": _boolean,
    "FifoThroughputLimit": partial(_one_of, ("perQueue", "perMessageGroupId")),
}
_REMOVABLE: Final = frozenset({"KmsMasterKeyId", "Policy", "RedriveAllowPolicy", "RedrivePolicy"})
"""An empty value removes these."""


def is_settable(name: str, *, is_fifo: bool) -> bool:
    return name in (_FIFO_RULES if is_fifo else _RULES)


def unknown_attribute(name: str) -> AwsError:
    return AwsError(INVALID_ATTRIBUTE_NAME, f"Unknown Attribute {name[:_SHOWN_LENGTH_MAX]}.")


def checked_changes(asked: Mapping[str, str], *, is_fifo: bool) -> dict[str, str]:
    """Return the attributes of a request in their normal forms."""
    changes = {name: _checked(name, text, is_fifo) for name, text in asked.items()}
    if changes.get("FifoQueue") == "false":
        raise _invalid("FifoQueue", "Modifying queue type is not supported.")
    if changes.get("KmsMasterKeyId") and changes.get("SqsManagedSseEnabled") == "true":
        raise AwsError(
            INVALID_ATTRIBUTE_NAME,
            "You can use one type of server-side encryption (SSE) at one time."
            " You can either enable KMS SSE or SQS SSE.",
        )
    return changes


def _checked(name: str, text: str, is_fifo: bool) -> str:
    if not is_settable(name, is_fifo=is_fifo):
        if name in ("DeduplicationScope", "FifoThroughputLimit"):
            message = f"You can specify the {name} only when FifoQueue is set to true."
            raise AwsError(INVALID_ATTRIBUTE_NAME, message)
        raise unknown_attribute(name)
    if not text and name in _REMOVABLE:
        return ""
    normal = _FIFO_RULES[name](text)
    if normal is None:
        raise _invalid(name)
    return normal


def merged(stored: Mapping[str, str], changes: Mapping[str, str]) -> dict[str, str]:
    """Return the attributes to store after `checked_changes`."""
    result = {**stored, **changes}
    if changes.get("KmsMasterKeyId"):
        result["SqsManagedSseEnabled"] = "false"
    elif changes.get("SqsManagedSseEnabled") == "true":
        result["KmsMasterKeyId"] = ""
    if result.get("KmsDataKeyReusePeriodSeconds") == DEFAULT_KEY_REUSE_S:
        del result["KmsDataKeyReusePeriodSeconds"]
    is_by_group = result.get("DeduplicationScope") == "messageGroup"
    if result.get("FifoThroughputLimit") == "perMessageGroupId" and not is_by_group:
        raise _invalid(
            "FifoThroughputLimit",
            "To set FifoThroughputLimit to perMessageGroupId, the DeduplicationScope must be messageGroup.",
        )
    return {name: text for name, text in result.items() if text}


def _invalid(name: str, reason: str = "") -> AwsError:
    ending = f" Reason: {reason}" if reason else ""
    return AwsError(INVALID_ATTRIBUTE_VALUE, f"Invalid value for the parameter {name}.{ending}")
