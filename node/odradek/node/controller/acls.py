"""CreateAcls, DeleteAcls and DescribeAcls on the table of ACLs. Pure. `app/authorizer` decides what ACLs permit.

Source: Kafka 4.4's AclControlManager, ResourcePatternFilter and AccessControlEntryFilter.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from ipaddress import IPv6Network, ip_network
from typing import Final, NamedTuple

from odradek.node.controller.image import MetadataImage
from odradek.node.controller.metadata_records import Result
from odradek.node.controller.tables import AclPattern, AclsRecord
from odradek.proto.slices import Steps, collect

ANY: Final = 1
"""In a filter: every resource type, pattern type, operation or permission."""
MATCH, LITERAL, PREFIXED = 2, 3, 4
DENY, ALLOW = 2, 3
ALL_OPERATIONS: Final = 2
WILDCARD: Final = "*"
CLUSTER_NAME: Final = "kafka-cluster"
PREFIX_LENGTH_MAX: Final = 255
"""A decision looks up each prefix of a name up to this length."""
CHANGES_MAX: Final = 10_000
"""ACLs that one request creates or deletes, as in Kafka."""
_CLUSTER: Final = 4
_RESOURCE_TYPES: Final = range(2, 8)
_OPERATIONS: Final = range(2, 16)
_ENTRIES_PER_STEP: Final = 256


class Acl(NamedTuple):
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

    def fault(self) -> str | None:
        """Why it cannot be created."""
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


class Filter(NamedTuple):
    """None and ANY match everything."""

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

    def has_pattern(self, row: AclsRecord) -> bool:
        """MATCH finds the patterns that apply to a resource of this name."""
        if self.resource_type not in (ANY, row.resource_type):
            return False
        if self.pattern_type != MATCH or self.name is None:
            return self.pattern_type in (ANY, MATCH, row.pattern_type) and self.name in (None, row.name)
        if row.pattern_type == PREFIXED:
            return self.name.startswith(row.name)
        return row.name in (self.name, WILDCARD)

    def has_entry(self, entry: AclsRecord.Entry) -> bool:
        return (
            self.principal in (None, entry.principal)
            and self.host in (None, entry.host)
            and self.operation in (ANY, entry.operation)
            and self.permission_type in (ANY, entry.permission_type)
        )


def find(image: MetadataImage, wanted: Filter) -> Steps[list[Acl]]:
    """The ACLs of one pattern are neighbours in the result."""
    found = []
    rows: Iterable[AclsRecord] = image.acls.values()
    if wanted.resource_type != ANY and wanted.pattern_type in (LITERAL, PREFIXED) and wanted.name is not None:
        only = image.acls.get((wanted.resource_type, wanted.pattern_type, wanted.name))
        rows = [] if only is None else [only]
    for row in rows:
        for count, entry in enumerate(row.entries if wanted.has_pattern(row) else (), 1):
            if wanted.has_entry(entry):
                found.append(_acl(row, entry))
            if count % _ENTRIES_PER_STEP == 0:
                yield
        yield
    return found


def create(image: MetadataImage, acls: Sequence[Acl]) -> Steps[Result[None]]:
    """An ACL that exists is no error."""
    return Result((yield from _changed_rows(image, acls, is_removal=False)), None)


def delete(image: MetadataImage, filters: Sequence[Filter]) -> Steps[Result[list[list[Acl]] | None]]:
    """The ACLs that each filter matches. None, and no change, if they are too many."""
    matches, doomed = [], []
    for wanted in filters:
        matches.append((yield from find(image, wanted)))
        doomed += matches[-1]
        if len(doomed) > CHANGES_MAX:
            return Result([], None)
        yield
    return Result((yield from _changed_rows(image, doomed, is_removal=True)), matches)


def _changed_rows(image: MetadataImage, acls: Sequence[Acl], *, is_removal: bool) -> Steps[list[AclsRecord]]:
    by_pattern: dict[AclPattern, dict[Acl, None]] = {}
    for acl in acls:
        by_pattern.setdefault(acl.pattern, {})[acl] = None
        yield
    rows = []
    for pattern, named in by_pattern.items():
        row = AclsRecord(resource_type=pattern[0], pattern_type=pattern[1], name=pattern[2])
        before = image.acls.get(pattern, row).entries
        row.entries = []
        for entry in before:
            acl = _acl(row, entry)
            if not (is_removal and acl in named):
                row.entries.append(entry)
            named.pop(acl, None)
            yield
        row.entries += yield from collect(map(_entry, named))
        if len(row.entries) != len(before):
            rows.append(row)
    return rows


def _acl(row: AclsRecord, entry: AclsRecord.Entry) -> Acl:
    return Acl(*row.key, entry.principal, entry.host, entry.operation, entry.permission_type)


def _entry(acl: Acl) -> AclsRecord.Entry:
    return AclsRecord.Entry(
        principal=acl.principal, host=acl.host, operation=acl.operation, permission_type=acl.permission_type
    )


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
