"""Serves CreateAccessKey, ListAccessKeys and DeleteAccessKey.

A user needs no permission for its own keys. Those of others need what their passwords need: Describe on the cluster to
see them, and Alter to change them.
"""

from __future__ import annotations

from typing import Final

from odradek.common.slices import run
from odradek.node.api.grpc.arguments import required, short_id
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.paging import Paging
from odradek.node.api.grpc.refusal import check, invalid, refused
from odradek.node.metadata.tables import AccessKeyRecord
from odradek.node.requests.api import Operation, Resource
from odradek.node.security.authentication import access_keys
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.access_keys import ChangeAccessKeyRequest
from odradek.v1 import security_service_pb2 as pb

_ANONYMOUS: Final = "User:ANONYMOUS"


async def create_access_key(call: GrpcCall, request: pb.CreateAccessKeyRequest) -> pb.CreateAccessKeyResponse:
    method = "CreateAccessKey"
    user = short_id(request.user, "user") or _own_name(call)
    _require(call, method, Operation.ALTER, user)
    if call.context.is_token_login:
        message = (
            "a delegation token cannot create an access key, which would outlast it: log in with a password"
        )
        raise refused(ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED, message)
    if not access_keys.are_enabled(call.node.config):
        raise refused(ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED, access_keys.NOT_ENABLED)
    await call.node.router.catch_up()
    if not call.node.authenticator.users.exists(user):
        message = f"there is no user {user}: a key belongs to a user that `odradek user set` has created"
        raise refused(ErrorCode.RESOURCE_NOT_FOUND, message, name=user)
    key = AccessKeyRecord(key_id=access_keys.new_key_id(), user=user, create_ms=call.node.wall_ms())
    await _change(call, method, key, is_removed=False)
    return pb.CreateAccessKeyResponse(
        key=message_of(key), secret=access_keys.secret_of(call.node.config, key)
    )


async def list_access_keys(call: GrpcCall, request: pb.ListAccessKeysRequest) -> pb.ListAccessKeysResponse:
    user = short_id(request.user, "user")
    if not user and not call.node.access.allows(call.context, Operation.DESCRIBE, Resource.CLUSTER):
        user = call.context.principal.removeprefix("User:")
    _require(call, "ListAccessKeys", Operation.DESCRIBE, user)
    paging = Paging("access keys", [request.user], request.page_size, request.page_token)
    await call.node.router.catch_up()
    keys = call.node.image.access_keys.values()
    page, token = await run(paging.take(keys, _order, lambda key: user in ("", key.user)))
    return pb.ListAccessKeysResponse(keys=map(message_of, page), next_page_token=token)


async def delete_access_key(call: GrpcCall, request: pb.DeleteAccessKeyRequest) -> pb.DeleteAccessKeyResponse:
    method = "DeleteAccessKey"
    key_id = short_id(required(request.key_id, "key_id"), "key_id")
    is_current = await call.node.router.catch_up()
    key = call.node.image.access_keys.get(key_id)
    if key is None and not is_current:
        raise refused(ErrorCode.NOT_CONTROLLER, "no active controller says whether the key exists")
    _require(call, method, Operation.ALTER, key.user if key else "")
    if key is None:
        raise refused(ErrorCode.RESOURCE_NOT_FOUND, f"there is no access key {key_id}", key_id=key_id)
    await _change(call, method, key, is_removed=True)
    return pb.DeleteAccessKeyResponse()


def message_of(key: AccessKeyRecord) -> pb.AccessKey:
    return pb.AccessKey(key_id=key.key_id, user=key.user, create_time_ms=key.create_ms)


def _order(key: AccessKeyRecord) -> tuple[str, int, str]:
    return key.user, key.create_ms, key.key_id


def _own_name(call: GrpcCall) -> str:
    if call.context.principal == _ANONYMOUS:
        raise invalid("name the user that the key is for, because this client has not logged in")
    return call.context.principal.removeprefix("User:")


def _require(call: GrpcCall, method: str, operation: Operation, user: str) -> None:
    """Require a permission on the cluster, unless the caller is that user."""
    principal = call.context.principal
    if user and principal == f"User:{user}" and principal != _ANONYMOUS:
        return
    if refusal := call.node.access.refusal(call.context, method, operation, Resource.CLUSTER):
        raise refused(*refusal)


async def _change(call: GrpcCall, method: str, key: AccessKeyRecord, *, is_removed: bool) -> None:
    asked = ChangeAccessKeyRequest(
        key_id=key.key_id, user=key.user, create_ms=key.create_ms, is_removed=is_removed
    )
    errors = [ErrorCode.REQUEST_TIMED_OUT.name]  # if the caller leaves first, the change may have been made
    try:
        response = await call.send_as_node(asked)
        errors = [ErrorCode(response.error_code).name] if response.error_code else []
    finally:
        call.node.access.audit.change(call.context, method, {"user": key.user, "key_id": key.key_id}, errors)
    check(response.error_code, response.error_message)
    await call.node.router.catch_up()
    await call.node.router.share_metadata()
