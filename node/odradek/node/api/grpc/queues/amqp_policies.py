"""Lists, sets and deletes AMQP's policies for gRPC's QueueService."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from odradek.common.slices import run
from odradek.node.amqp.errors import AmqpError, ReplyCode, named, translated
from odradek.node.amqp.policies.client import ClientPolicies
from odradek.node.amqp.policies.policy import ApplyTo, Policy, check_policy
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.paging import Paging
from odradek.node.api.grpc.refusal import StatusError, invalid, refused
from odradek.node.queues.errors import QueueError
from odradek.proto.amqp.names import DEFAULT_VHOST
from odradek.proto.kafka.errors import ErrorCode
from odradek.v1 import queue_service_pb2 as pb

_DEFINITION_LENGTH_MAX: Final = 64 * 1024
"""Of the text, which may have spaces that the stored definition lacks."""
_ERRORS: Final = {
    ReplyCode.ACCESS_REFUSED: ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ReplyCode.CONNECTION_FORCED: ErrorCode.NOT_CONTROLLER,
}


async def list_policies(call: GrpcCall, request: pb.ListPoliciesRequest) -> pb.ListPoliciesResponse:
    paging = Paging("policies", [request.virtual_host], request.page_size, request.page_token)
    with policy_statuses():
        policies = await _policies_of(call).list(request.virtual_host or None)
    page, token = await run(paging.take(policies, lambda policy: (policy.vhost, policy.name)))
    return pb.ListPoliciesResponse(policies=map(_message_of, page), next_page_token=token)


async def set_policy(call: GrpcCall, request: pb.SetPolicyRequest) -> pb.SetPolicyResponse:
    policy = _policy_of(request.policy)
    if not policy.pattern:  # RabbitMQ's tools may send one, but here it is rather a field that was left out
        raise invalid("the pattern is empty: write '.*' for a policy that matches every name")
    try:
        check_policy(policy)
    except AmqpError as mistake:
        raise invalid(_reason_of(mistake)) from None
    with policy_statuses():
        if not request.replace:
            await _refuse_other(call, policy)
        outcome = await _policies_of(call).put(policy)
    return pb.SetPolicyResponse(notes=outcome.notes)


async def _refuse_other(call: GrpcCall, policy: Policy) -> None:
    """Refuse to overwrite a different policy of the same name. The same one may be set again, as a retry does."""
    policies = _policies_of(call)
    await policies.check_permission(policy.vhost)
    await call.node.router.catch_up()  # it may just have been set through another node
    current = await policies.get(policy.vhost, policy.name)
    if current not in (None, policy):
        raise refused(
            ErrorCode.POLICY_VIOLATION,
            f"{named('policy', policy.name, policy.vhost)} exists, and is not changed: "
            "choose another name, or replace it with --replace (in the API, `replace`)",
        )


async def delete_policy(call: GrpcCall, request: pb.DeletePolicyRequest) -> pb.DeletePolicyResponse:
    vhost = request.virtual_host or DEFAULT_VHOST
    with policy_statuses():
        has_existed = await _policies_of(call).delete(vhost, request.name)
    if not has_existed:
        raise refused(ErrorCode.RESOURCE_NOT_FOUND, f"no {named('policy', request.name, vhost)}")
    return pb.DeletePolicyResponse()


@contextmanager
def policy_statuses() -> Iterator[None]:
    """Turn the failure of a call on policies into a StatusError."""
    try:
        yield
    except QueueError as failure:
        raise _status_of(translated(failure)) from None
    except AmqpError as refusal:
        raise _status_of(refusal) from None


def _status_of(refusal: AmqpError) -> StatusError:
    return refused(_ERRORS.get(refusal.code, ErrorCode.POLICY_VIOLATION), _reason_of(refusal))


def _reason_of(refusal: AmqpError) -> str:
    return str(refusal).removeprefix(f"{refusal.code.name} - ")


def _policies_of(call: GrpcCall) -> ClientPolicies:
    return ClientPolicies(call.node.amqp, call.context)


def _policy_of(message: pb.AmqpPolicy) -> Policy:
    if len(message.definition) > _DEFINITION_LENGTH_MAX:
        raise invalid(f"definition has more than {_DEFINITION_LENGTH_MAX} characters")
    try:
        definition = json.loads(message.definition)
    except (ValueError, RecursionError) as error:
        raise invalid(f"definition is not JSON: {error}") from None
    return Policy(
        vhost=message.virtual_host or DEFAULT_VHOST,
        name=message.name,
        pattern=message.pattern,
        definition=definition,
        apply_to=message.apply_to or ApplyTo.ALL.value,
        priority=message.priority,
    )


def _message_of(policy: Policy) -> pb.AmqpPolicy:
    return pb.AmqpPolicy(
        virtual_host=policy.vhost,
        name=policy.name,
        pattern=policy.pattern,
        definition=json.dumps(policy.definition),
        apply_to=policy.apply_to,
        priority=policy.priority,
    )
