"""Handles SCRAM credentials and CloseConnections, and rejects SASL requests outside of a login (`api/kafka/login`).

Source: KIP-554; the errors of Kafka 4.4.0's ScramControlManager and ScramImage.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from contextlib import suppress
from typing import Final

from odradek.common.slices import Steps
from odradek.node.api.kafka.handlers.access_keys import keys_of
from odradek.node.controller.operations import ControllerError
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.records import ControllerResult
from odradek.node.metadata.tables import NO_SCRAM_USER, AccessKeyRecord, ScramRecord, TokenRecord
from odradek.node.node import Node
from odradek.node.requests.context import RequestContext
from odradek.node.security.authentication import scram
from odradek.node.security.authentication.scram_users import stored
from odradek.proto.kafka.error_responses import error_response
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import CloseConnectionsRequest, CloseConnectionsResponse
from odradek.proto.kafka.messages.scram import (
    AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse,
    DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
)
from odradek.proto.kafka.schema import Request, ResponseT

_Deletion = AlterUserScramCredentialsRequest.ScramCredentialDeletion
_Upsertion = AlterUserScramCredentialsRequest.ScramCredentialUpsertion
_BY_NUMBER: Final = {mechanism.number: mechanism for mechanism in scram.MECHANISMS.values()}


async def close_connections(
    node: Node, context: RequestContext, request: CloseConnectionsRequest, version: int
) -> CloseConnectionsResponse:
    """Close a principal's connections to this node, once it has the passwords that were set before the request.

    A node that cannot get them closes the connections anyway, and again when a repeated request finds it current."""
    is_current = await node.router.catch_up()
    closed = node.authenticator.open_logins.close_once((request.order_id, is_current), request.principal)
    return CloseConnectionsResponse(closed=closed, is_current=is_current)


def reject_sasl(node: Node, context: RequestContext, request: Request[ResponseT], version: int) -> ResponseT:
    reason = "the connection has logged in already, or its listener does not use SASL"
    return error_response(request, ErrorCode.ILLEGAL_SASL_STATE, reason)


def describe(
    node: Node, context: RequestContext, request: DescribeUserScramCredentialsRequest, version: int
) -> Steps[DescribeUserScramCredentialsResponse]:
    response, users = DescribeUserScramCredentialsResponse(error_message=None), node.authenticator.users.all
    asked: Counter[str] = Counter()
    for name in (user.name for user in request.users) if request.users else users:
        asked[name] += 1
        yield
    for name, count in asked.items():
        result = response.DescribeUserScramCredentialsResult(user=name, error_message=None)
        if count > 1:
            result.error_code = ErrorCode.DUPLICATE_RESOURCE
            result.error_message = "the request names the user twice"
        elif name not in users:
            result.error_code = ErrorCode.RESOURCE_NOT_FOUND
            result.error_message = "the user credential does not exist"
        else:
            result.credential_infos = [
                response.CredentialInfo(mechanism=one.mechanism, iterations=one.iterations)
                for one in users[name].credentials
            ]
        response.results.append(result)
        yield
    return response


async def alter(
    node: Node, context: RequestContext, request: AlterUserScramCredentialsRequest, version: int
) -> AlterUserScramCredentialsResponse:
    await node.authenticator.users.write_initial_users()
    response = await node.controller.run(lambda image: _alter(image, request))
    if not all(one.error_code for one in response.results):
        # Write one more entry, because a voter stores that an entry is committed only with the next one. Otherwise
        # it would accept the old password after a restart, until it has a quorum.
        with suppress(ControllerError):
            await node.controller.run(lambda _: ControllerResult([NO_SCRAM_USER], None))
    return response


def _alter(
    image: MetadataImage, request: AlterUserScramCredentialsRequest
) -> Steps[ControllerResult[AlterUserScramCredentialsResponse]]:
    changes: defaultdict[str, list[_Deletion | _Upsertion]] = defaultdict(list)
    asked: list[_Deletion | _Upsertion] = [*request.deletions, *request.upsertions]
    for change in asked:
        changes[change.name].append(change)
        yield
    response, rows = AlterUserScramCredentialsResponse(), []
    for name, of_user in changes.items():
        row = image.scram.get(name)
        credentials = {one.mechanism: one for one in row.credentials} if row else {}
        error, message = _apply(of_user, credentials)
        if not error:
            rows.append(ScramRecord(user=name, credentials=[credentials[key] for key in sorted(credentials)]))
        response.results.append(
            response.AlterUserScramCredentialsResult(user=name, error_code=error, error_message=message)
        )
        yield
    deleted = {row.user for row in rows if not row.credentials}
    tokens = yield from _token_removals(image, {f"User:{user}" for user in deleted})
    keys = yield from keys_of(image, deleted)
    key_removals = [AccessKeyRecord(key_id=key.key_id, is_removed=True) for key in keys]
    return ControllerResult([*rows, *tokens, *key_removals], response)


def _token_removals(image: MetadataImage, owners: set[str]) -> Steps[list[TokenRecord]]:
    """Remove the delegation tokens of deleted users. Kafka keeps them, which lets a deleted user log in for days."""
    removals = []
    for token in image.tokens.values():
        if token.owner in owners:
            removals.append(TokenRecord(token_id=token.token_id, is_removed=True))
        yield
    return removals


def _apply(
    changes: list[_Deletion | _Upsertion], credentials: dict[int, ScramRecord.Credential]
) -> tuple[ErrorCode, str | None]:
    """Apply one user's upsertion or deletion to `credentials`. After an error, the caller must not store them."""
    if len(changes) > 1:
        return ErrorCode.DUPLICATE_RESOURCE, "a user credential cannot be altered twice in the same request"
    (change,) = changes
    mechanism = _BY_NUMBER.get(change.mechanism)
    if not change.name:
        return ErrorCode.UNACCEPTABLE_CREDENTIAL, "the user name must not be empty"
    if mechanism is None:
        return ErrorCode.UNSUPPORTED_SASL_MECHANISM, f"unknown SCRAM mechanism {change.mechanism}"
    if isinstance(change, _Deletion):
        if credentials.pop(change.mechanism, None) is None:
            return ErrorCode.RESOURCE_NOT_FOUND, "the user credential does not exist"
        return ErrorCode.NONE, None
    try:
        credential = mechanism.credential(
            bytes(change.salted_password), bytes(change.salt), change.iterations
        )
    except ValueError as error:
        return ErrorCode.UNACCEPTABLE_CREDENTIAL, str(error)
    credentials[change.mechanism] = stored(mechanism, credential)
    return ErrorCode.NONE, None
