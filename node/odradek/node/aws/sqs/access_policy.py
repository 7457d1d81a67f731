"""Validates and edits the attribute `Policy`. It is only stored: ACLs decide access. Pure; it raises AwsError."""

from __future__ import annotations

import re
from typing import Any, Final

from odradek.node.aws.errors import OVER_LIMIT, AwsError, invalid_value, missing_parameter
from odradek.node.aws.json_attributes import compact, json_object
from odradek.node.aws.policies import allowing_statement, without_label
from odradek.node.aws.sqs.shapes import AddPermissionRequest
from odradek.proto.aws.names import is_account
from odradek.proto.aws.restrictions import statements_of

_POLICY_BYTES_MAX: Final = 20 * 1024
_ACTIONS_MAX: Final = 7
_LABEL: Final = re.compile(r"[a-zA-Z0-9_-]{1,80}")
_SHARED_ACTIONS: Final = frozenset(
    {
        "*",
        "CancelMessageMoveTask",
        "ChangeMessageVisibility",
        "DeleteMessage",
        "GetQueueAttributes",
        "GetQueueUrl",
        "ListDeadLetterSourceQueues",
        "ListMessageMoveTasks",
        "PurgeQueue",
        "ReceiveMessage",
        "SendMessage",
        "StartMessageMoveTask",
    }
)
"""The actions that a queue's owner may allow to other accounts."""


def normal_policy(text: str) -> str | None:
    """Return None for a text that is no policy."""
    policy = json_object(text)
    if policy is None or not all(isinstance(one, dict) for one in statements_of(policy)):
        return None
    return _bounded(policy)


def with_permission(text: str, queue_arn: str, request: AddPermissionRequest) -> str:
    """Return a policy with one more statement. `text` is empty for a queue without a policy."""
    _check_permission(request)
    policy = json_object(text) or {"Version": "2008-10-17", "Id": f"{queue_arn}/SQSDefaultPolicy"}
    statements = statements_of(policy)
    if without_label(statements, request.label) != statements:
        raise invalid_value("Label", request.label, "Already exists.")
    actions = [f"SQS:{action}" for action in request.actions]
    added = allowing_statement(request.label, request.aws_account_ids, actions, queue_arn)
    policy["Statement"] = [*statements, added]
    return _bounded(policy)


def without_permission(text: str, label: str) -> str:
    """Return a policy without one statement, or an empty text if that was its last."""
    policy = json_object(text) or {}
    statements = statements_of(policy)
    kept = without_label(statements, label)
    if len(kept) == len(statements):
        raise invalid_value("Label", label, "can't find label.")
    policy["Statement"] = kept
    return compact(policy) if kept else ""


def _check_permission(request: AddPermissionRequest) -> None:
    if not _LABEL.fullmatch(request.label):
        reason = "Can only include alphanumeric characters, hyphens, or underscores. 1 to 80 in length."
        raise invalid_value("Label", request.label, reason)
    if not request.actions:
        raise missing_parameter("Actions")
    if len(request.actions) > _ACTIONS_MAX:
        message = f"{len(request.actions)} Actions were found, maximum allowed is {_ACTIONS_MAX}."
        raise AwsError(OVER_LIMIT, message)
    for action in request.actions:
        if action not in _SHARED_ACTIONS:
            reason = "Only the queue owner is allowed to invoke this action."
            raise invalid_value("ActionName", f"SQS:{action}", reason)
    if not request.aws_account_ids:
        raise invalid_value("PrincipalId", "[]", "Unable to verify.")
    for account in request.aws_account_ids:
        if not is_account(account):
            raise invalid_value("PrincipalId", f"[{account}]", "Unable to verify.")


def _bounded(policy: dict[str, Any]) -> str:
    text = compact(policy)
    if len(text) > _POLICY_BYTES_MAX:
        raise AwsError(OVER_LIMIT, f"Submitted policy is over max allowed size of {_POLICY_BYTES_MAX} bytes.")
    return text
