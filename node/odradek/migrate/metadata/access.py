"""Copies ACLs and quotas.

A note in the target marks each copied ACL until `finish`. Only such an ACL is deleted when the source revokes it. So
the target keeps its own, and those of applications that have moved.
"""

from __future__ import annotations

import json
from collections.abc import Collection
from contextlib import suppress
from operator import attrgetter
from typing import Final, NamedTuple

from odradek.client.cli.exits import CommandError
from odradek.client.filling.calls import Calls
from odradek.client.filling.cluster import create_acls, delete_acls, lacking_quotas, set_quotas
from odradek.client.filling.node_settings import ALLOW_EVERYONE
from odradek.client.filling.settings import is_true
from odradek.migrate.kafka.source import KafkaSource, SourceRefusalError, TryAgainError, check
from odradek.migrate.metadata.topics import MOVED, MovingTopics
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.acls import DescribeAclsRequest
from odradek.proto.kafka.messages.quotas import DescribeClientQuotasRequest
from odradek.proto.kafka.messages.scram import DescribeUserScramCredentialsRequest
from odradek.v1 import security_service_pb2 as pb

_ANY: Final = 1
_DENY: Final = 2
_PREFIXED: Final = 4
_ANY_NAME: Final = 2
_HIDDEN: Final = (
    "without Describe on the cluster, groups that this user may not describe are left behind unnoticed"
)


class _CopiedAcl(NamedTuple):
    """The fields of gRPC's `Acl`, for use in sets."""

    principal: str
    operation: int
    resource_type: int
    resource_name: str
    prefixed: bool
    deny: bool
    host: str

    def message(self) -> pb.Acl:
        return pb.Acl(**self._asdict())

    def overlaps(self, other: _CopiedAcl) -> bool:
        operations = {self.operation, other.operation} - {pb.ACL_OPERATION_ALL}
        if self.operation in (pb.ACL_OPERATION_DESCRIBE, pb.ACL_OPERATION_DESCRIBE_CONFIGS):
            operations.clear()  # other grants imply these
        return len({self.principal, other.principal} - {"User:*"}) <= 1 and len(operations) <= 1

    def is_for(self, topics: Collection[str]) -> bool:
        if self.resource_type != pb.ACL_RESOURCE_TYPE_TOPIC:
            return False
        if self.prefixed:
            return any(one.startswith(self.resource_name) for one in topics)
        return bool(topics) if self.resource_name == "*" else self.resource_name in topics


def _narrowing(acls: Collection[_CopiedAcl], grants: Collection[_CopiedAcl]) -> set[_CopiedAcl]:
    """Return the denials among `acls` that limit new grants, for only the principals of those.

    A denial on a moved topic locks its clients out of the source, so it is copied for no other purpose."""
    return {
        one._replace(principal=grant.principal) if one.principal == "User:*" else one
        for one in acls
        for grant in grants
        if one.deny and one.overlaps(grant)
    }


class MovingAccess:
    """The ACLs and quotas of the source, as they were last read."""

    def __init__(self, source: KafkaSource, target: Calls, topics: MovingTopics) -> None:
        self._source = source
        self._target = target
        self._topics = topics
        self._has_read_acls = False
        self.acls: set[_CopiedAcl] = set()
        self.quotas: list[pb.Quota] = []

    async def read_acls(self, is_skipped: bool) -> list[str]:
        """Read the ACLs, and return notes for the operator."""
        request = DescribeAclsRequest(
            resource_type_filter=_ANY, pattern_type_filter=_ANY, operation=_ANY, permission_type=_ANY,
            resource_name_filter=None, principal_filter=None, host_filter=None,
        )  # fmt: skip
        if is_skipped:
            with suppress(SourceRefusalError):
                if (await self._source.ask(request)).error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
                    return [_HIDDEN]
            return []
        response = await self._source.ask(request)
        if self._has_read_acls and response.error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            # No record is copied without its ACLs, so all topics wait until the permission is back.
            raise TryAgainError(
                "this user may no longer read the source's ACLs: give it Describe on the cluster"
            )
        if response.error_code != ErrorCode.SECURITY_DISABLED:
            check(response.error_code, f"its ACLs. --skip-acls goes on, but {_HIDDEN}")
        self.acls = {
            _CopiedAcl(
                one.principal, one.operation, its.resource_type, its.resource_name, its.pattern_type == _PREFIXED,
                one.permission_type == _DENY, one.host,
            )
            for its in response.resources
            for one in its.acls
        }  # fmt: skip
        if response.error_code != ErrorCode.SECURITY_DISABLED and (why := self._why_exposed()):
            text = f"{why}. To copy the records without their ACLs, add --skip-acls"
            # A run that has begun waits for the operator.
            raise TryAgainError(text) if self._has_read_acls else CommandError(text)
        self._has_read_acls = True
        return []

    def _why_exposed(self) -> str:
        """Say why the target's clients could read what the source's authorizer refuses them, if they could."""
        target = self._topics.snapshot
        denies_by_default = self._topics.brokers.denies_by_default
        if (self.acls or denies_by_default) and not target.has_authorizer:
            return (
                "the source guards its records with ACLs, and the target has no authorizer, so every client could read"
                " the copy: turn on authorization with authorizer.class.name and super.users on all its nodes"
            )
        if denies_by_default and is_true(target.node_settings, ALLOW_EVERYONE):
            return (
                "the source guards its records, and at the target every client could read the topics that have no ACL:"
                f" run all its nodes without {ALLOW_EVERYONE}"
            )
        return ""

    def _note(self, acl: _CopiedAcl) -> str:
        return f"acl {self._source.cluster_id} {json.dumps(acl)}"

    def _marked(self) -> set[_CopiedAcl]:
        prefix, notes = f"acl {self._source.cluster_id} ", self._topics.snapshot.migration_notes
        return {_CopiedAcl(*json.loads(one[len(prefix) :])) for one in notes if one.startswith(prefix)}

    async def write_acls(self) -> None:
        """Follow the source's ACLs. A topic that has moved keeps its ACLs, and the target's own get only denials."""
        topics = self._topics
        if not topics.snapshot.has_authorizer:
            return
        present = {_CopiedAcl(*attrgetter(*_CopiedAcl._fields)(one)) for one in topics.snapshot.acls}
        in_use = {name for name in topics.present if topics.is_open(name)}
        moved = {name for name in in_use if topics.note(MOVED, name)}
        lacking = self.acls - present
        added = {
            one
            for one in lacking
            if one.is_for(topics.moving) or not one.is_for(moved if one.deny else in_use)
        }
        widening = [one for one in added if not one.deny and one.is_for(moved)]
        narrowing = _narrowing(lacking - added, widening)
        await create_acls(self._target, map(_CopiedAcl.message, narrowing))
        await topics.set_notes(dict.fromkeys(map(self._note, added), "copied"))
        await create_acls(self._target, map(_CopiedAcl.message, added))
        revoked = self._marked() - self.acls
        await delete_acls(self._target, map(_CopiedAcl.message, revoked))
        await topics.set_notes(dict.fromkeys(map(self._note, revoked), ""))

    async def release_acls(self) -> None:
        """Leave the copied ACLs to the target, except for grants that are only for the topics of later rounds."""
        due = (
            one
            for one in self._marked()
            if one.deny or one.is_for(self._topics.moving) or not one.is_for(self._source.topics)
        )
        await self._topics.set_notes(dict.fromkeys(map(self._note, due), ""))

    async def read_quotas(self) -> list[str]:
        """Read the quotas of the entities that have none at the target, and return notes for the operator."""
        of_ips = DescribeClientQuotasRequest.ComponentData(entity_type="ip", match_type=_ANY_NAME, match=None)
        found = {}
        try:
            for components in ([], [of_ips]):
                response = await self._source.ask(DescribeClientQuotasRequest(components=components))
                check(response.error_code, "them")
                for one in response.entries or ():
                    names = {
                        part.entity_type.replace("-", "_"): part.entity_name or "" for part in one.entity
                    }
                    quota = pb.Quota(
                        entity=pb.QuotaEntity(**names), values={its.key: its.value for its in one.values}
                    )
                    found[str(quota.entity)] = quota
        except SourceRefusalError as error:
            return [f"quotas are not copied: {error}"]
        self.quotas = lacking_quotas(found.values(), self._topics.snapshot)
        return []

    async def write_quotas(self) -> None:
        await set_quotas(self._target, self.quotas)

    async def missing_users(self) -> list[str]:
        """Return a note on the SCRAM users that the target lacks."""
        with suppress(SourceRefusalError):
            results = (await self._source.ask(DescribeUserScramCredentialsRequest(users=[]))).results
            if names := sorted(
                {one.user for one in results} - {one.name for one in self._topics.snapshot.users}
            ):
                return [
                    f"Kafka does not give out passwords: create these users with `odradek user set`: {', '.join(names)}"
                ]
        return []
