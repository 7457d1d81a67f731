"""Creates, deletes and finds ACLs in the metadata, as pure functions. `authorizer` decides what they permit.

Source: Kafka 4.4's AclControlManager, ResourcePatternFilter and AccessControlEntryFilter.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from ipaddress import IPv6Network, ip_network
from typing import Final, NamedTuple

from odradek.common.slices import Steps
from odradek.node.metadata.acl_table import NO_ACLS, Rule, record_of
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.records import ControllerResult
from odradek.node.metadata.tables import AclAction, AclPattern, AclsRecord

ANY: Final = 1
"""In a filter: every resource type, pattern type, operation or permission."""
MATCH, LITERAL, PREFIXED = 2, 3, 4
DENY, ALLOW = 2, 3
ALL_OPERATIONS: Final = 2
WILDCARD: Final = "*"
CLUSTER_NAME: Final = "kafka-cluster"
PREFIX_LENGTH_MAX: Final = 255
"""The longest name of a prefixed ACL. Authorizing a resource looks up each prefix of its name up to this length."""
CHANGES_MAX: Final = 10_000
"""The most ACLs that one request may create or delete, as in Kafka."""
_CLUSTER: Final = 4
_RESOURCE_TYPES: Final = range(2, 8)
_OPERATIONS: Final = range(2, 16)
_ENTRIES_PER_STEP: Final = 256


class AclBinding(NamedTuple):
    """One ACL: a resource pattern, and an operation that a principal is allowed or denied from a host."""

    resource_type: int
    pattern_type: int
    name: str
    principal: str
    host: str
    operation: int
    permission_type: int

    @property
    def pattern(self) -> AclPattern:
        return self[:3]

    @property
    def rule(self) -> Rule:
        return self[4:]

    def fault(self) -> str | None:
        """Why this ACL is invalid, or None."""
        if self.resource_type not in _RESOURCE_TYPES:
            return f"resource type {self.resource_type} is not valid in an ACL"
        if self.pattern_type not in (LITERAL, PREFIXED):
            return f"pattern type {self.pattern_type} is not valid in an ACL: use LITERAL or PREFIXED"
        if self.operation not in _OPERATIONS:
            return f"operation {self.operation} is not valid in an ACL"
        if self.permission_type not in (ALLOW, DENY):
            return f"permission type {self.permission_type} is not valid in an ACL: use ALLOW or DENY"
        if self.resource_type == _CLUSTER and self.name != CLUSTER_NAME:
            return f"the only name of the CLUSTER resource is {CLUSTER_NAME}"
        if not self.name:
            return "the resource name is empty"
        if self.pattern_type == PREFIXED and len(self.name) > PREFIX_LENGTH_MAX:
            return f"a prefix has at most {PREFIX_LENGTH_MAX} characters"
        if ":" not in self.principal:
            return "the principal has no type: write it like User:alice"
        return _host_fault(self.host)


class AclBindingFilter(NamedTuple):
    """The filter of DescribeAcls and DeleteAcls. None and ANY match everything."""

    resource_type: int
    pattern_type: int
    name: str | None
    principal: str | None
    host: str | None
    operation: int
    permission_type: int

    def fault(self) -> str | None:
        for what, value, last in (
            ("resource type", self.resource_type, _RESOURCE_TYPES[-1]),
            ("pattern type", self.pattern_type, PREFIXED),
            ("operation", self.operation, _OPERATIONS[-1]),
            ("permission type", self.permission_type, ALLOW),
        ):
            if not ANY <= value <= last:
                return f"{what} {value} is unknown"
        return None

    def has_pattern(self, resource_type: int, pattern_type: int, name: str) -> bool:
        """Whether the filter selects a resource pattern. The type MATCH selects all that apply to the filter's name."""
        if self.resource_type not in (ANY, resource_type):
            return False
        if self.pattern_type != MATCH or self.name is None:
            return self.pattern_type in (ANY, MATCH, pattern_type) and self.name in (None, name)
        if pattern_type == PREFIXED:
            return self.name.startswith(name)
        return name in (self.name, WILDCARD)

    def has_rule(self, host: str, operation: int, permission_type: int) -> bool:
        return (
            self.host in (None, host)
            and self.operation in (ANY, operation)
            and self.permission_type in (ANY, permission_type)
        )


def find(image: MetadataImage, wanted: AclBindingFilter) -> Steps[list[AclBinding]]:
    """Returns the ACLs that match a filter, grouped by resource pattern."""
    found = []
    patterns: Iterable[AclPattern] = image.acls
    if wanted.resource_type != ANY and wanted.pattern_type in (LITERAL, PREFIXED) and wanted.name is not None:
        patterns = [(wanted.resource_type, wanted.pattern_type, wanted.name)]
    for pattern in patterns:
        if wanted.has_pattern(*pattern):
            row = image.acls.get(pattern, NO_ACLS)
            principals = row if wanted.principal is None else [wanted.principal]
            entries = ((principal, rule) for principal in principals for rule in row.get(principal, ()))
            for count, (principal, rule) in enumerate(entries, 1):
                if wanted.has_rule(*rule):
                    found.append(AclBinding(*pattern, principal, *rule))
                if count % _ENTRIES_PER_STEP == 0:
                    yield
        yield
    return found


def create(image: MetadataImage, acls: Sequence[AclBinding]) -> Steps[ControllerResult[None]]:
    """Returns the metadata records that add the ACLs. An ACL that already exists is no error."""
    return ControllerResult((yield from _records(image, acls, AclAction.ADD)), None)


def delete(
    image: MetadataImage, filters: Sequence[AclBindingFilter]
) -> Steps[ControllerResult[list[list[AclBinding]] | None]]:
    """Returns the records that delete the matching ACLs, and each filter's matches. If too many ACLs match, it returns
    no records and None."""
    matches, doomed = [], []
    for wanted in filters:
        matches.append((yield from find(image, wanted)))
        doomed += matches[-1]
        if len(doomed) > CHANGES_MAX:
            return ControllerResult([], None)
        yield
    return ControllerResult((yield from _records(image, doomed, AclAction.REMOVE)), matches)


def _records(image: MetadataImage, acls: Sequence[AclBinding], action: AclAction) -> Steps[list[AclsRecord]]:
    """Builds one metadata record for each resource pattern whose ACLs change."""
    by_pattern: dict[AclPattern, dict[tuple[str, Rule], None]] = {}
    for acl in acls:
        exists = acl.rule in image.acls.get(acl.pattern, NO_ACLS).get(acl.principal, ())
        if exists == (action == AclAction.REMOVE):
            by_pattern.setdefault(acl.pattern, {})[acl.principal, acl.rule] = None
        yield
    records = []
    for pattern, changed in by_pattern.items():
        records.append((yield from record_of(pattern, action, changed)))
        yield
    return records


def _host_fault(host: str) -> str | None:
    if not host:
        return f"the host is empty: give an IP address, a CIDR range or {WILDCARD}"
    if "/" not in host:
        return None
    try:
        network = ip_network(host, strict=False)
    except ValueError:
        return "the host is not a CIDR range like 10.0.0.0/8"
    if isinstance(network, IPv6Network) and network.network_address.ipv4_mapped:
        return "the host is an IPv4 range in the notation of IPv6: write it like 10.0.0.0/8"
    return None
