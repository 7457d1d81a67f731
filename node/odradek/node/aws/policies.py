"""Checks and makes the statements of the attribute `Policy` of a queue or a topic.

It is stored so that tools read back what they set, but only ACLs decide access. So a cluster with logins refuses a
policy that restricts something. An open cluster promises no protection, and takes any.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from odradek.node.aws.call import AwsCall
from odradek.node.aws.errors import AwsError, AwsErrorType
from odradek.node.config.listeners import AWS_LISTENER
from odradek.proto.aws.restrictions import restriction_in


def check_unrestricting(call: AwsCall, attributes: Mapping[str, str], error_type: AwsErrorType) -> None:
    """Refuse valid attributes whose `Policy` would seem to protect something."""
    restriction = restriction_in(attributes.get("Policy", ""))
    if restriction and (
        call.ports.access.is_enabled or call.ports.config().security_of(AWS_LISTENER).uses_sasl
    ):
        raise AwsError(
            error_type,
            f"Invalid value for the parameter Policy. Reason: Odradek would not enforce {restriction}."
            " Remove it, and restrict access with `odradek acl add`.",
        )


def without_label(statements: list[Any], label: str) -> list[Any]:
    return [one for one in statements if not isinstance(one, dict) or one.get("Sid") != label]


def allowing_statement(label: str, accounts: list[str], actions: list[str], arn: str) -> dict[str, Any]:
    """Return the statement that AddPermission adds. Each action begins with its service, as `SQS:SendMessage` does."""
    return {
        "Sid": label,
        "Effect": "Allow",
        "Principal": {"AWS": _one_or_all([f"arn:aws:iam::{account}:root" for account in accounts])},
        "Action": _one_or_all(actions),
        "Resource": arn,
    }


def _one_or_all(values: list[str]) -> str | list[str]:
    return values[0] if len(values) == 1 else values
