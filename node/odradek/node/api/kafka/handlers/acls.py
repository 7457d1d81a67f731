"""Handles DescribeAcls, CreateAcls and DeleteAcls. Their rules are in `security/authorization/acls`."""

from __future__ import annotations

from itertools import groupby
from typing import Any, Final

from odradek.common.slices import Steps, collect, run
from odradek.node.controller.operations import ControllerError
from odradek.node.node import Node
from odradek.node.requests.context import RequestContext
from odradek.node.security.authorization import acls
from odradek.node.security.authorization.acls import CHANGES_MAX, AclBinding, AclBindingFilter
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.acls import (
    CreateAclsRequest,
    CreateAclsResponse,
    DeleteAclsRequest,
    DeleteAclsResponse,
    DescribeAclsRequest,
    DescribeAclsResponse,
)

_DISABLED: Final = "No Authorizer is configured: set authorizer.class.name on all nodes"
_TOO_MANY: Final = f"one request can change at most {CHANGES_MAX} ACLs"


def describe_acls(
    node: Node, context: RequestContext, request: DescribeAclsRequest, version: int
) -> Steps[DescribeAclsResponse]:
    if not node.access.is_enabled:
        return DescribeAclsResponse(error_code=ErrorCode.SECURITY_DISABLED, error_message=_DISABLED)
    wanted = _filter(request)
    response = DescribeAclsResponse(**_outcome(wanted.fault()))
    found = [] if response.error_code else (yield from acls.find(node.image, wanted))
    for (resource_type, pattern_type, name), same in groupby(found, lambda acl: acl.pattern):
        entries = yield from collect(response.AclDescription(**_entry(acl)) for acl in same)
        response.resources.append(
            response.DescribeAclsResource(
                resource_type=resource_type, resource_name=name, pattern_type=pattern_type, acls=entries
            )
        )
    return response


async def create_acls(
    node: Node, context: RequestContext, request: CreateAclsRequest, version: int
) -> CreateAclsResponse:
    _require(node, len(request.creations))
    asked = await run(collect(map(_acl, request.creations)))
    faults = await run(collect(map(AclBinding.fault, asked)))
    if valid := [acl for acl, fault in zip(asked, faults, strict=True) if fault is None]:
        await _approve_subscriptions(node)
        await node.controller.run(lambda image: acls.create(image, valid))
    results = collect(CreateAclsResponse.AclCreationResult(**_outcome(fault)) for fault in faults)
    return CreateAclsResponse(results=await run(results))


async def delete_acls(
    node: Node, context: RequestContext, request: DeleteAclsRequest, version: int
) -> DeleteAclsResponse:
    _require(node, len(request.filters))
    filters = await run(collect(map(_filter, request.filters)))
    faults = await run(collect(map(AclBindingFilter.fault, filters)))
    valid = [one for one, fault in zip(filters, faults, strict=True) if fault is None]
    await _approve_subscriptions(node)
    matches = await node.controller.run(lambda image: acls.delete(image, valid))
    if matches is None:
        raise ControllerError(ErrorCode.INVALID_REQUEST, f"{_TOO_MANY}: use narrower filters")
    return await run(_deleted(faults, matches))


def _deleted(faults: list[str | None], matches: list[list[AclBinding]]) -> Steps[DeleteAclsResponse]:
    response, remaining = DeleteAclsResponse(), iter(matches)
    for fault in faults:
        matching = yield from collect(
            response.DeleteAclsMatchingAcl(
                resource_type=acl.resource_type,
                resource_name=acl.name,
                pattern_type=acl.pattern_type,
                error_message=None,
                **_entry(acl),
            )
            for acl in (() if fault else next(remaining))
        )
        response.filter_results.append(
            response.DeleteAclsFilterResult(matching_acls=matching, **_outcome(fault))
        )
        yield
    return response


async def _approve_subscriptions(node: Node) -> None:
    """Keep SNS's subscriptions that the ACLs permit before they change. Raises ControllerError."""
    if node.image.sns_subscriptions:
        from odradek.node.aws.sns.approval import approve_subscriptions  # many nodes never load SNS

        await approve_subscriptions(node.controller, node.access)


def _require(node: Node, count: int) -> None:
    if not node.access.is_enabled:
        raise ControllerError(ErrorCode.SECURITY_DISABLED, _DISABLED)
    if count > CHANGES_MAX:
        raise ControllerError(ErrorCode.INVALID_REQUEST, _TOO_MANY)


def _acl(one: CreateAclsRequest.AclCreation) -> AclBinding:
    pattern = one.resource_type, one.resource_pattern_type, one.resource_name
    return AclBinding(*pattern, one.principal, one.host, one.operation, one.permission_type)


def _filter(one: DescribeAclsRequest | DeleteAclsRequest.DeleteAclsFilter) -> AclBindingFilter:
    pattern = one.resource_type_filter, one.pattern_type_filter, one.resource_name_filter
    return AclBindingFilter(
        *pattern, one.principal_filter, one.host_filter, one.operation, one.permission_type
    )


def _entry(acl: AclBinding) -> dict[str, Any]:
    return {name: getattr(acl, name) for name in ("principal", "host", "operation", "permission_type")}


def _outcome(fault: str | None) -> dict[str, Any]:
    return {"error_code": ErrorCode.INVALID_REQUEST if fault else ErrorCode.NONE, "error_message": fault}
