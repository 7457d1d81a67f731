"""Implements gRPC's SecurityService: SCRAM users, access keys, delegation tokens, ACLs and client quotas."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterator
from typing import Final, cast

from odradek.common.slices import run
from odradek.node.api.grpc.admin import access_keys, disconnecting, user_deletion
from odradek.node.api.grpc.arguments import non_empty, one_of, required, short_id
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.paging import Paging
from odradek.node.api.grpc.refusal import check, invalid
from odradek.node.gateway.admin.users import set_password
from odradek.node.metadata.image import MetadataImage
from odradek.node.security.authentication.scram import MECHANISMS
from odradek.proto.kafka.messages.acls import (
    CreateAclsRequest,
    DeleteAclsRequest,
    DeleteAclsResponse,
    DescribeAclsRequest,
    DescribeAclsResponse,
)
from odradek.proto.kafka.messages.delegation_tokens import (
    CreateDelegationTokenRequest,
    CreateDelegationTokenResponse,
    DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse,
    ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
)
from odradek.proto.kafka.messages.quotas import (
    AlterClientQuotasRequest,
    DescribeClientQuotasRequest,
    DescribeClientQuotasResponse,
)
from odradek.proto.kafka.messages.scram import (
    DescribeUserScramCredentialsRequest,
)
from odradek.v1 import security_service_pb2 as pb

_ANY, _LITERAL, _PREFIXED = 1, 3, 4
_DENY, _ALLOW = 2, 3
_RESOURCE_TYPES: Final = {name: number for name, number in pb.AclResourceType.items() if number}
_OPERATIONS: Final = {name: number for name, number in pb.AclOperation.items() if number}


async def list_users(call: GrpcCall, request: pb.ListUsersRequest) -> pb.ListUsersResponse:
    paging = Paging("users", [], request.page_size, request.page_token)
    response = await call.handle_locally(DescribeUserScramCredentialsRequest(users=None))
    check(response.error_code, response.error_message)
    page, token = await run(paging.take(response.results, lambda one: (one.user,)))
    names = {mechanism.number: name for name, mechanism in MECHANISMS.items()}
    users = [
        pb.User(name=one.user, mechanisms=sorted(names[info.mechanism] for info in one.credential_infos))
        for one in page
    ]
    return pb.ListUsersResponse(users=users, next_page_token=token)


async def set_user(call: GrpcCall, request: pb.SetUserRequest) -> pb.SetUserResponse:
    name = short_id(required(request.name, "name"), "name")
    if not request.password:
        raise invalid("password is empty")
    await set_password(call, name, request.password)
    return pb.SetUserResponse()


async def delete_user(call: GrpcCall, request: pb.DeleteUserRequest) -> pb.DeleteUserResponse:
    name = short_id(required(request.name, "name"), "name")
    await user_deletion.delete_user(call, name)
    return pb.DeleteUserResponse()


disconnect_user = disconnecting.disconnect_user
create_access_key = access_keys.create_access_key
list_access_keys = access_keys.list_access_keys
delete_access_key = access_keys.delete_access_key


async def create_token(call: GrpcCall, request: pb.CreateTokenRequest) -> pb.CreateTokenResponse:
    kind, name = _principal(request.owner, "owner") if request.owner else (None, None)
    asked = CreateDelegationTokenRequest(
        owner_principal_type=kind, owner_principal_name=name, max_lifetime_ms=request.max_lifetime_ms
    )
    for kind, name in (_principal(one, "renewer") for one in request.renewers):
        asked.renewers.append(asked.CreatableRenewers(principal_type=kind, principal_name=name))
    response = await call.send(asked)
    check(response.error_code)
    token = pb.DelegationToken(
        token_id=response.token_id,
        owner=_principal_of(response),
        renewers=request.renewers,
        expiry_time_ms=response.expiry_timestamp_ms,
        max_time_ms=response.max_timestamp_ms,
    )
    return pb.CreateTokenResponse(token=token, password=b64encode(response.hmac).decode())


async def list_tokens(call: GrpcCall, request: pb.ListTokensRequest) -> pb.ListTokensResponse:
    paging = Paging("tokens", [], request.page_size, request.page_token)
    response = await call.handle_locally(DescribeDelegationTokenRequest(owners=None))
    check(response.error_code)
    page, next_page = await run(paging.take(response.tokens, lambda one: (one.token_id,)))
    tokens = [
        pb.DelegationToken(
            token_id=one.token_id,
            owner=_principal_of(one),
            renewers=map(_principal_of, one.renewers),
            expiry_time_ms=one.expiry_timestamp,
            max_time_ms=one.max_timestamp,
        )
        for one in page
    ]
    return pb.ListTokensResponse(tokens=tokens, next_page_token=next_page)


async def renew_token(call: GrpcCall, request: pb.RenewTokenRequest) -> pb.RenewTokenResponse:
    asked = RenewDelegationTokenRequest(hmac=_hmac(call, request.token_id), renew_period_ms=request.period_ms)
    response = await call.send(asked)
    check(response.error_code)
    return pb.RenewTokenResponse(expiry_time_ms=response.expiry_timestamp_ms)


async def delete_token(call: GrpcCall, request: pb.DeleteTokenRequest) -> pb.DeleteTokenResponse:
    asked = ExpireDelegationTokenRequest(hmac=_hmac(call, request.token_id), expiry_time_period_ms=-1)
    check((await call.send(asked)).error_code)
    return pb.DeleteTokenResponse()


def _hmac(call: GrpcCall, token_id: str) -> bytes:
    """Return the HMAC by which Kafka's requests name a token. Those who may change a token could look it up anyway."""
    return call.node.authenticator.tokens.hmac_of(short_id(required(token_id, "token_id"), "token_id"))


def _principal(text: str, field: str) -> tuple[str, str]:
    kind, _, name = short_id(text, field).partition(":")
    if kind != "User" or not name:
        raise invalid(f"the {field} '{text}' is not a principal: write User:NAME")
    return kind, name


def _principal_of(
    message: CreateDelegationTokenResponse
    | DescribeDelegationTokenResponse.DescribedDelegationToken
    | DescribeDelegationTokenResponse.DescribedDelegationTokenRenewer,
) -> str:
    return f"{message.principal_type}:{message.principal_name}"


async def list_acls(call: GrpcCall, request: pb.ListAclsRequest) -> pb.ListAclsResponse:
    paging = Paging("acls", [request.principal], request.page_size, request.page_token)
    asked = DescribeAclsRequest(
        resource_type_filter=_ANY,
        resource_name_filter=None,
        pattern_type_filter=_ANY,
        principal_filter=short_id(request.principal, "principal") or None,
        host_filter=None,
        operation=_ANY,
        permission_type=_ANY,
    )
    response = await call.handle_locally(asked)
    check(response.error_code, response.error_message)
    acls = (_acl(resource, entry) for resource in response.resources for entry in resource.acls)
    page, token = await run(paging.take(acls, _key))
    return pb.ListAclsResponse(acls=page, next_page_token=token)


def all_acls(image: MetadataImage) -> Iterator[pb.Acl]:
    """Yield the ACLs of the metadata, also of a cluster that has no authorizer at the moment."""
    for (resource_type, pattern_type, name), by_principal in image.acls.items():
        resource = DescribeAclsResponse.DescribeAclsResource(
            resource_type=resource_type, pattern_type=pattern_type, resource_name=name
        )
        for principal, rules in by_principal.items():
            for host, operation, permission in rules:
                entry = DescribeAclsResponse.AclDescription(
                    principal=principal, host=host, operation=operation, permission_type=permission
                )
                yield _acl(resource, entry)


async def create_acls(call: GrpcCall, request: pb.CreateAclsRequest) -> pb.CreateAclsResponse:
    non_empty(request.acls, "acls")
    creations = [
        CreateAclsRequest.AclCreation(
            resource_type=acl.resource_type,
            resource_name=acl.resource_name,
            resource_pattern_type=_PREFIXED if acl.prefixed else _LITERAL,
            principal=acl.principal,
            host=acl.host or "*",
            operation=acl.operation,
            permission_type=_DENY if acl.deny else _ALLOW,
        )
        for acl in map(_checked, request.acls)
    ]
    for result in (await call.send(CreateAclsRequest(creations=creations))).results:
        check(result.error_code, result.error_message)
    return pb.CreateAclsResponse()


async def delete_acls(call: GrpcCall, request: pb.DeleteAclsRequest) -> pb.DeleteAclsResponse:
    non_empty(request.acls, "acls")
    filters = [
        DeleteAclsRequest.DeleteAclsFilter(
            resource_type_filter=acl.resource_type,
            resource_name_filter=acl.resource_name,
            pattern_type_filter=_PREFIXED if acl.prefixed else _LITERAL,
            principal_filter=acl.principal,
            host_filter=acl.host or "*",
            operation=acl.operation,
            permission_type=_DENY if acl.deny else _ALLOW,
        )
        for acl in map(_checked, request.acls)
    ]
    answer = pb.DeleteAclsResponse()
    for result in (await call.send(DeleteAclsRequest(filters=filters))).filter_results:
        check(result.error_code, result.error_message)
        answer.deleted.extend(_acl(one, one) for one in result.matching_acls)
    return answer


def _checked(acl: pb.Acl) -> pb.Acl:
    one_of(acl.resource_type, _RESOURCE_TYPES, "resource_type")
    one_of(acl.operation, _OPERATIONS, "operation")
    for field in "principal", "resource_name":
        short_id(required(getattr(acl, field), field), field)
    short_id(acl.host, "host")
    return acl


def _acl(
    resource: DescribeAclsResponse.DescribeAclsResource | DeleteAclsResponse.DeleteAclsMatchingAcl,
    entry: DescribeAclsResponse.AclDescription | DeleteAclsResponse.DeleteAclsMatchingAcl,
) -> pb.Acl:
    return pb.Acl(
        principal=entry.principal,
        operation=cast(pb.AclOperation, entry.operation),
        resource_type=cast(pb.AclResourceType, resource.resource_type),
        resource_name=resource.resource_name,
        prefixed=resource.pattern_type == _PREFIXED,
        deny=entry.permission_type == _DENY,
        host=entry.host,
    )


def _key(acl: pb.Acl) -> tuple[str | int, ...]:
    return (
        acl.principal,
        acl.resource_type,
        acl.resource_name,
        acl.prefixed,
        acl.operation,
        acl.deny,
        acl.host,
    )


async def list_quotas(call: GrpcCall, request: pb.ListQuotasRequest) -> pb.ListQuotasResponse:
    paging = Paging("quotas", [], request.page_size, request.page_token)
    response = await call.handle_locally(DescribeClientQuotasRequest())
    check(response.error_code, response.error_message)
    page, token = await run(
        paging.take(response.entries or (), lambda one: (str(sorted(_names(one).items())),))
    )
    quotas = [
        pb.Quota(
            entity=pb.QuotaEntity(**_names(one)), values={value.key: value.value for value in one.values}
        )
        for one in page
    ]
    return pb.ListQuotasResponse(quotas=quotas, next_page_token=token)


def all_quotas(image: MetadataImage) -> Iterator[pb.Quota]:
    for entity, row in image.quotas.items():
        names = {kind.replace("-", "_"): name or "" for kind, name in entity}
        yield pb.Quota(entity=pb.QuotaEntity(**names), values={one.name: one.value for one in row.limits})


def _names(entry: DescribeClientQuotasResponse.EntryData) -> dict[str, str]:
    return {part.entity_type.replace("-", "_"): part.entity_name or "" for part in entry.entity}


async def update_quotas(call: GrpcCall, request: pb.UpdateQuotasRequest) -> pb.UpdateQuotasResponse:
    asked = AlterClientQuotasRequest()
    entity = [
        asked.EntityData(
            entity_type=field.name.replace("_", "-"), entity_name=short_id(name, field.name) or None
        )
        for field, name in request.entity.ListFields()
    ]
    changes = [
        asked.OpData(key=short_id(key, "values"), value=value) for key, value in request.values.items()
    ]
    changes += [asked.OpData(key=short_id(key, "delete_names"), remove=True) for key in request.delete_names]
    non_empty(entity, "entity")
    non_empty(changes, "values")
    asked.entries = [asked.EntryData(entity=entity, ops=changes)]
    (result,) = (await call.send(asked)).entries
    check(result.error_code, result.error_message)
    return pb.UpdateQuotasResponse()
