"""Deletes a SCRAM user with its ACLs and quotas, so that a later user of that name inherits nothing.

The controller removes the user's keys and tokens with the last credential. The password goes first, so an interrupted
deletion opens nothing. Its repetition only points to the ACLs that are left, because they may be a certificate's.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from odradek.common.slices import Steps, run
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.refusal import check, refused
from odradek.node.metadata.image import MetadataImage
from odradek.node.node import Node
from odradek.node.requests.api import Operation, Resource
from odradek.node.security.authentication.scram import MECHANISMS
from odradek.node.security.authorization import acls
from odradek.node.security.authorization.acls import ALLOW, ANY, AclBinding, AclBindingFilter
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.acls import DeleteAclsRequest
from odradek.proto.kafka.messages.quotas import AlterClientQuotasRequest
from odradek.proto.kafka.messages.scram import AlterUserScramCredentialsRequest

_SHARED_NAMES: Final = ("*", "ANONYMOUS")
"""ACLs and quotas with these names are for other clients too."""


async def delete_user(call: GrpcCall, name: str) -> None:
    """Delete a user's passwords, ACLs and quotas. Raises StatusError."""
    node, principal = call.node, f"User:{name}"
    if denial := node.access.refusal(
        call.context, "AlterUserScramCredentials", Operation.ALTER, Resource.CLUSTER
    ):
        raise refused(*denial, name=name)
    try:
        async with asyncio.timeout_at(call.give_up_s):
            await node.current()
    except TimeoutError:
        message = "no active controller answers: nothing was deleted"
        raise refused(ErrorCode.REQUEST_TIMED_OUT, message, name=name) from None
    image = node.image
    wanted = AclBindingFilter(ANY, ANY, None, principal, None, ANY, ANY)
    # Without an authorizer, the cluster refuses every change of ACLs.
    held = await run(acls.find(image, wanted)) if node.access.is_enabled else []
    if name not in node.authenticator.users.all:
        advice = ", but this name has ACLs: delete them with `odradek acl delete`" if held else ""
        raise refused(ErrorCode.RESOURCE_NOT_FOUND, f"there is no user {name}{advice}", name=name)
    if name in _SHARED_NAMES:
        await _delete_credentials(call, name)
        return

    keeps_restrictions = await run(_stays_in_use(node, name))
    doomed = [acl for acl in held if acl.permission_type == ALLOW or not keeps_restrictions]
    if node.config.value("allow.everyone.if.no.acl.found"):
        await run(_refuse_opening(image, name, doomed))
    await _delete_credentials(call, name)
    await _delete_acls(call, doomed)
    if not keeps_restrictions:
        await _delete_quotas(call, name)


def _stays_in_use(node: Node, name: str) -> Steps[bool]:
    """Whether somebody may act under this name without its SCRAM password, and so must keep its denials and quotas."""
    if any(one.bearer or name in one.passwords for one in node.authenticator.listeners.values()):
        return True
    # Without rules, the name of a certificate is its subject, such as CN=alice.
    if "=" in name or any(one.endswith("ssl.principal.mapping.rules") for one in node.config.set_names()):
        return True
    for subscription in node.image.sns_subscriptions.values():
        if f"User:{name}" in (subscription.principal, subscription.subscriber):
            return True
        yield
    return False


def _refuse_opening(image: MetadataImage, name: str, doomed: Sequence[AclBinding]) -> Steps[None]:
    """Refuse to delete the last ACLs of a resource, in a cluster where that opens it to everybody."""
    lost = {(acl.pattern, acl.host, acl.operation, acl.permission_type) for acl in doomed}
    for acl in {one.pattern: one for one in doomed}.values():
        row = image.acls[acl.pattern]
        if len(row) == 1 and all((acl.pattern, *rule) in lost for rule in row[acl.principal]):
            raise refused(
                ErrorCode.POLICY_VIOLATION,
                f"only {name} has ACLs on '{acl.name}', and without any, allow.everyone.if.no.acl.found opens it to all"
                " users. First give another user an ACL on it with `odradek acl add`, or open it with"
                " `odradek acl delete`. Nothing was deleted",
                name=name,
            )
        yield


async def _delete_acls(call: GrpcCall, doomed: Sequence[AclBinding]) -> None:
    filters = [
        DeleteAclsRequest.DeleteAclsFilter(
            resource_type_filter=ANY,
            resource_name_filter=None,
            pattern_type_filter=ANY,
            principal_filter=principal,
            host_filter=None,
            operation=ANY,
            permission_type=permission_type,
        )
        for principal, permission_type in sorted({(acl.principal, acl.permission_type) for acl in doomed})
    ]
    if filters:
        for result in (await call.send(DeleteAclsRequest(filters=filters))).filter_results:
            check(result.error_code, result.error_message)


async def _delete_credentials(call: GrpcCall, name: str) -> None:
    for mechanism in MECHANISMS.values():  # a request may change a user only once
        asked = AlterUserScramCredentialsRequest()
        asked.deletions = [asked.ScramCredentialDeletion(name=name, mechanism=mechanism.number)]
        (result,) = (await call.send(asked)).results
        if result.error_code != ErrorCode.RESOURCE_NOT_FOUND:
            check(result.error_code, result.error_message, name=name)


async def _delete_quotas(call: GrpcCall, name: str) -> None:
    """The node asks in its own name, because who may delete users need not be allowed to change quotas."""
    asked = await run(_quota_removal(call.node.image, name))
    if asked.entries:
        for result in (await call.send_as_node(asked)).entries:
            check(result.error_code, result.error_message, name=name)


def _quota_removal(image: MetadataImage, name: str) -> Steps[AlterClientQuotasRequest]:
    asked = AlterClientQuotasRequest()
    for entity, row in image.quotas.items():
        if ("user", name) in entity:
            parts = [asked.EntityData(entity_type=kind, entity_name=value) for kind, value in entity]
            removals = [asked.OpData(key=limit.name, remove=True) for limit in row.limits]
            asked.entries.append(asked.EntryData(entity=parts, ops=removals))
        yield
    return asked
