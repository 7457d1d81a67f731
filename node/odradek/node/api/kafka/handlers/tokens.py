"""Handles the APIs that create, renew, expire and describe delegation tokens. ACLs: `security/authorization/rules`.

Source: KIP-48, KIP-373; the order of the checks in Kafka 4.4.0's KafkaApis and DelegationTokenControlManager.
"""

from __future__ import annotations

import copy
import hmac
import os
from collections.abc import Callable
from typing import Any, Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.log_dirs.identity import format_uuid, random_uuid
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.records import ControllerResult
from odradek.node.metadata.tables import TokenRecord
from odradek.node.node import Node
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.delegation_tokens import (
    CreateDelegationTokenRequest,
    CreateDelegationTokenResponse,
    DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse,
    ExpireDelegationTokenRequest,
    ExpireDelegationTokenResponse,
    RenewDelegationTokenRequest,
    RenewDelegationTokenResponse,
)

_TIME_MS_MAX: Final = 2**63 - 1
_RENEWERS_MAX: Final = 1_000


async def create(
    node: Node, context: RequestContext, request: CreateDelegationTokenRequest, version: int
) -> CreateDelegationTokenResponse:
    owner = context.principal
    if request.owner_principal_name:
        owner = f"{request.owner_principal_type}:{request.owner_principal_name}"
    token = TokenRecord(owner=owner, requester=context.principal)
    if error := _refusal(node, context) or _refusal_to_create(request):
        return CreateDelegationTokenResponse(error_code=error, **_principals(token))
    token.token_id = format_uuid(random_uuid(os.urandom))
    token.renewers = [f"User:{renewer.principal_name}" for renewer in request.renewers]
    token.issue_ms = node.wall_ms()
    token.max_ms = _after(node, request.max_lifetime_ms, "delegation.token.max.lifetime.ms", token.issue_ms)
    token.expiry_ms = min(token.max_ms, _after(node, 0, "delegation.token.expiry.time.ms", token.issue_ms))
    response = CreateDelegationTokenResponse(
        issue_timestamp_ms=token.issue_ms,
        expiry_timestamp_ms=token.expiry_ms,
        max_timestamp_ms=token.max_ms,
        token_id=token.token_id,
        hmac=node.authenticator.tokens.hmac_of(token.token_id),
        **_principals(token),
    )
    return await node.controller.run(lambda image: ControllerResult([token], response))


async def renew(
    node: Node, context: RequestContext, request: RenewDelegationTokenRequest, version: int
) -> RenewDelegationTokenResponse:
    until_ms = _after(node, request.renew_period_ms, "delegation.token.expiry.time.ms", node.wall_ms())
    error, expiry_ms = await _set_expiry(node, context, bytes(request.hmac), until_ms)
    return RenewDelegationTokenResponse(error_code=error, expiry_timestamp_ms=expiry_ms)


async def expire(
    node: Node, context: RequestContext, request: ExpireDelegationTokenRequest, version: int
) -> ExpireDelegationTokenResponse:
    period_ms = request.expiry_time_period_ms
    until_ms = None if period_ms < 0 else node.wall_ms() + period_ms
    error, expiry_ms = await _set_expiry(node, context, bytes(request.hmac), until_ms)
    return ExpireDelegationTokenResponse(error_code=error, expiry_timestamp_ms=expiry_ms)


def describe(
    node: Node, context: RequestContext, request: DescribeDelegationTokenRequest, version: int
) -> Steps[DescribeDelegationTokenResponse]:
    response = DescribeDelegationTokenResponse(error_code=_refusal(node, context))
    if response.error_code:
        return response
    names = (f"{one.principal_type}:{one.principal_name}" for one in request.owners or ())
    owners = set((yield from slices.collect(names)))
    for token in node.image.tokens.values():
        yield
        if request.owners is None or not owners.isdisjoint((token.owner, token.requester, *token.renewers)):
            described = response.DescribedDelegationToken(
                issue_timestamp=token.issue_ms,
                expiry_timestamp=token.expiry_ms,
                max_timestamp=token.max_ms,
                token_id=token.token_id,
                hmac=node.authenticator.tokens.hmac_of(token.token_id),
                renewers=[response.DescribedDelegationTokenRenewer(**_split(one)) for one in token.renewers],
                **_principals(token),
            )
            response.tokens.append(described)
    return response


def _refusal(node: Node, context: RequestContext) -> ErrorCode:
    """Refuse anonymous clients, and those that logged in with a token, which could prolong their access for ever."""
    if context.is_token_login or context.principal == "User:ANONYMOUS":
        return ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED
    return (
        ErrorCode.NONE if node.authenticator.tokens.are_enabled else ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED
    )


def _refusal_to_create(request: CreateDelegationTokenRequest) -> ErrorCode:
    if len(request.renewers) > _RENEWERS_MAX:
        return ErrorCode.INVALID_REQUEST
    is_of_user = not request.owner_principal_name or request.owner_principal_type == "User"
    if not is_of_user or any(one.principal_type != "User" for one in request.renewers):
        return ErrorCode.INVALID_PRINCIPAL_TYPE
    return ErrorCode.NONE


async def _set_expiry(
    node: Node, context: RequestContext, secret: bytes, until_ms: int | None
) -> tuple[ErrorCode, int]:
    """Set a token's expiry time, or remove the token if `until_ms` is None. Returns the error and the new expiry."""

    def change(image: MetadataImage) -> Steps[ControllerResult[tuple[ErrorCode, int]]]:
        token = yield from _find(image, secret, node.authenticator.tokens.hmac_of)
        now_ms = node.wall_ms()
        if token is None:
            return ControllerResult([], (ErrorCode.DELEGATION_TOKEN_NOT_FOUND, 0))
        if context.principal not in (token.owner, *token.renewers):
            return ControllerResult([], (ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH, 0))
        if until_ms is None:
            return ControllerResult(
                [TokenRecord(token_id=token.token_id, is_removed=True)], (ErrorCode.NONE, now_ms)
            )
        if token.expiry_ms < now_ms:
            return ControllerResult([], (ErrorCode.DELEGATION_TOKEN_EXPIRED, 0))
        changed = copy.copy(token)
        changed.expiry_ms = min(until_ms, token.max_ms)
        return ControllerResult([changed], (ErrorCode.NONE, changed.expiry_ms))

    error = _refusal(node, context)
    return (error, -1) if error else await node.controller.run(change)


def _find(image: MetadataImage, secret: bytes, hmac_of: Callable[[str], bytes]) -> Steps[TokenRecord | None]:
    for token in image.tokens.values():
        if hmac.compare_digest(hmac_of(token.token_id), secret):
            return token
        yield
    return None


def _after(node: Node, asked_ms: int, limit: str, now_ms: int) -> int:
    """Return the end of the period that a client asks for. The setting `limit` is its maximum and its default."""
    limit_ms = int(str(node.config.value(limit)))
    return min(now_ms + (min(asked_ms, limit_ms) if asked_ms > 0 else limit_ms), _TIME_MS_MAX)


def _principals(token: TokenRecord) -> dict[str, Any]:
    return _split(token.owner) | _split(token.requester, "token_requester_")


def _split(principal: str, prefix: str = "") -> dict[str, Any]:
    kind, _, name = principal.partition(":")
    return {f"{prefix}principal_type": kind, f"{prefix}principal_name": name}
