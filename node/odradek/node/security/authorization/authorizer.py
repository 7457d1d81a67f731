"""Matches a principal and its host against the ACLs, with the semantics of Kafka 4.4's StandardAuthorizer.

A set of operations is an integer with the bit of each `Operation`, as in the authorized operations of a response.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import lru_cache
from ipaddress import ip_address, ip_network
from itertools import chain
from typing import Any, Final, NamedTuple

from odradek.common.slices import Steps
from odradek.node.config import ConfigError, NodeConfig
from odradek.node.metadata.acl_table import NO_ACLS, ByPrincipal
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.tables import AclPattern
from odradek.node.requests.api import Operation as Op
from odradek.node.requests.api import Resource
from odradek.node.security.authorization.acls import (
    ALL_OPERATIONS,
    CLUSTER_NAME,
    DENY,
    LITERAL,
    PREFIX_LENGTH_MAX,
    PREFIXED,
    WILDCARD,
)
from odradek.proto.kafka.config_types import trim
from odradek.proto.schemas import SCHEMAS_TOPIC

EVERYTHING: Final = sum(1 << operation for operation in Op)
BY_DEFAULT: Final = 1
"""An extra bit in a set of operations: no ACL matched, and `allow.everyone.if.no.acl.found` granted them."""
CACHED_MAX: Final = 100_000
_EVERYONE: Final = "User:*"
_UNNAMED: Final = "\0"
"""Behind a prefix, it stands for the topics with that prefix that no longer pattern and no literal name matches."""
_IMPLIED: Final[Mapping[int, int]] = {
    **dict.fromkeys((Op.READ, Op.WRITE, Op.DELETE, Op.ALTER), 1 << Op.DESCRIBE),
    Op.ALTER_CONFIGS: 1 << Op.DESCRIBE_CONFIGS,
}
"""The operations that allowing an operation also allows, as Read does Describe. A denial implies nothing."""
GRANTS_MAX: Final = 100


class WriteGrants(NamedTuple):
    """The topics that the ACLs let a client write at one moment, as names, or prefixes followed by `*`."""

    allowed: list[str]
    denied: list[str]

    def covers(self, topic: str) -> bool:
        def matches(pattern: str) -> bool:
            return topic.startswith(pattern[:-1]) if pattern.endswith(WILDCARD) else topic == pattern

        return any(map(matches, self.allowed)) and not any(map(matches, self.denied))


class Authorizer:
    """Computes and caches the operations that the ACLs permit. A bad `super.users` raises ConfigError."""

    def __init__(self, config: NodeConfig, image: Callable[[], MetadataImage]) -> None:
        self.super_users = _super_users(str(config.value("super.users") or ""))
        self.is_current = False
        """Until the image has all ACLs that were committed before the start, only super users may do anything."""
        self._default = EVERYTHING | BY_DEFAULT if config.value("allow.everyone.if.no.acl.found") else 0
        self._image = image
        self._acls: Mapping[AclPattern, ByPrincipal] = {}
        self._cache: dict[tuple[Any, ...], Any] = {}
        """Results of matching the current ACLs for a principal and host: per resource, per pattern, for any topic."""

    def operations(self, principal: str, host: str, resource: Resource, name: str) -> int:
        if principal in self.super_users:
            return EVERYTHING
        if not self.is_current:
            return 0
        if (acls := self._image().acls) is not self._acls:
            self._acls, self._cache = acls, {}
        key = principal, host, resource, name
        permitted: int | None = self._cache.get(key)
        if permitted is None:
            permitted = self._decide(principal, host, resource.value, name)
            if len(name) <= PREFIX_LENGTH_MAX:
                self._remember(key, permitted)
        return permitted

    def permitted_clients(self, operation: Op, resource: Resource, name: str) -> list[tuple[str, str]]:
        """Return the principals and hosts that a resource's ACLs name and permit an operation. `User:*` is everyone."""
        is_for_all = (
            self.operations(_EVERYONE, WILDCARD, resource, name) >> operation & 1
        )  # it renews `_acls`
        key = operation, resource, name
        clients: list[tuple[str, str]] | None = self._cache.get(key)
        if clients is None:
            named: set[tuple[str, str]] = set()
            for pattern in _patterns(resource.value, name):
                for principal, rules in self._acls.get(pattern, NO_ACLS).items():
                    named.update((principal, hosts.partition("/")[0]) for hosts, _, _ in rules)
            clients = [
                (principal, host)
                for principal, host in sorted(named)
                if self.operations(principal, host, resource, name) >> operation & 1
            ]
            if is_for_all:  # perhaps only because there are no ACLs
                clients.append((_EVERYONE, WILDCARD))
            if self.is_current:
                self._remember(key, clients)
        return clients

    def may_write_any_topic(self, principal: str, host: str) -> Steps[bool]:
        """Whether an ACL allows WRITE on topics that no denial covers. An idempotent producer needs no more."""
        return self._permits_any(principal, host, "", 1 << Op.WRITE)

    def write_grants(self, principal: str, host: str) -> Steps[WriteGrants]:
        """Copy what the ACLs allow a client to write. Beyond `GRANTS_MAX` patterns, the copy allows less."""
        if principal in self.super_users:
            return WriteGrants([WILDCARD], [])
        grants = WriteGrants([], [])
        acls = self._image().acls
        for (resource_type, pattern_type, name), row in zip(acls, acls.values(), strict=True):
            yield
            # Elsewhere in a name, `*` is an ordinary character, which no topic has.
            is_wildcard = (pattern_type, name) == (LITERAL, WILDCARD)
            if resource_type != Resource.TOPIC or (WILDCARD in name and not is_wildcard):
                continue
            allowed, denied = _scan(principal, host, row)
            pattern = name + WILDCARD if pattern_type == PREFIXED else name
            if denied >> Op.WRITE & 1:
                grants.denied.append(pattern)
            elif allowed >> Op.WRITE & 1:
                grants.allowed.append(pattern)
        if len(grants.denied) > GRANTS_MAX:
            return WriteGrants([], [])
        widest_first = sorted(grants.allowed, key=lambda one: (not one.endswith(WILDCARD), len(one), one))
        return WriteGrants(widest_first[:GRANTS_MAX], sorted(grants.denied))

    def may_use_any_topic(self, principal: str, host: str, prefix: str) -> Steps[bool]:
        """Whether the principal may do anything to some topic, existing or not, whose name begins with `prefix`."""
        return self._permits_any(principal, host, prefix, EVERYTHING)

    def refused_name(
        self, principal: str, host: str, operation: Op, resource: Resource, prefix: str
    ) -> Steps[str | None]:
        """Return a name or a prefix that begins with `prefix`, and on which the operation is not permitted."""

        def is_refused(name: str) -> bool:
            return not self.operations(principal, host, resource, name) >> operation & 1

        if is_refused(prefix + _UNNAMED):
            return prefix
        # Names that the same patterns match have the same permissions, so one name for each pattern is enough.
        for resource_type, pattern_type, name in self._image().acls:
            is_within = resource_type == resource and name.startswith(prefix)
            if is_within and is_refused(name + _UNNAMED if pattern_type == PREFIXED else name):
                return name
            yield
        return None

    def _permits_any(self, principal: str, host: str, prefix: str, wanted: int) -> Steps[bool]:
        """Whether one of the operations `wanted` is permitted on some topic whose name begins with `prefix`."""

        def is_permitted(topic: str) -> bool:
            return bool(self.operations(principal, host, Resource.TOPIC, topic) & wanted)

        if is_permitted(prefix + _UNNAMED):  # by a wildcard, a shorter prefix or the default
            return True
        acls = self._acls
        key = principal, host, prefix, wanted
        if key in self._cache:
            return bool(self._cache[key])
        is_found = False
        for (resource_type, pattern_type, name), row in zip(acls, acls.values(), strict=True):
            is_within = resource_type == Resource.TOPIC and name.startswith(prefix)
            if is_within and _scan(principal, host, row)[0] & wanted:
                is_found = is_permitted(name + _UNNAMED if pattern_type == PREFIXED else name)
                if is_found:
                    break
            yield
        if acls is self._acls:
            self._remember(key, is_found)
        return is_found

    def _decide(self, principal: str, host: str, resource_type: int, name: str) -> int:
        if name == SCHEMAS_TOPIC and resource_type == Resource.TOPIC:
            # It has all subjects. So it is only for those who could grant themselves any permission, as for a backup.
            may_alter = self.operations(principal, host, Resource.CLUSTER, CLUSTER_NAME) >> Op.ALTER & 1
            return EVERYTHING if may_alter else 0
        patterns = [pattern for pattern in _patterns(resource_type, name) if pattern in self._acls]
        allowed = denied = 0
        for pattern in patterns:
            key = principal, host, pattern
            if (found := self._cache.get(key)) is None:
                self._remember(key, found := _scan(principal, host, self._acls[pattern]))
            allowed, denied = allowed | found[0], denied | found[1]
        return allowed & ~denied if patterns else self._default

    def _remember(self, key: tuple[Any, ...], value: object) -> None:
        if len(self._cache) >= CACHED_MAX:
            self._cache = {}
        self._cache[key] = value


def _patterns(resource_type: int, name: str) -> Iterator[AclPattern]:
    """All ACL patterns that could apply to a resource."""
    yield resource_type, LITERAL, name
    yield resource_type, LITERAL, WILDCARD
    for length in range(1, min(len(name), PREFIX_LENGTH_MAX) + 1):
        yield resource_type, PREFIXED, name[:length]


def _scan(principal: str, host: str, row: ByPrincipal) -> tuple[int, int]:
    """The operations that the ACLs of one pattern allow, and those that they deny."""
    allowed = denied = 0
    for hosts, operation, permission_type in chain(row.get(principal, ()), row.get(_EVERYONE, ())):
        if hosts in (WILDCARD, host) or _covers(hosts, host):
            named = EVERYTHING if operation == ALL_OPERATIONS else 1 << operation
            if permission_type == DENY:
                denied |= named
            else:
                allowed |= named | _IMPLIED.get(operation, 0)
    return allowed, denied


@lru_cache(maxsize=4096)
def _covers(pattern: str, host: str) -> bool:
    """Whether a host matches. It compares addresses, since IPv6 has many spellings, and resolves no names."""
    try:
        network = ip_network(pattern, strict=False)
        address = ip_address(host.partition("%")[0])
    except ValueError:
        return False
    return (getattr(address, "ipv4_mapped", None) or address) in network


def _super_users(text: str) -> frozenset[str]:
    names = frozenset(filter(None, map(trim, text.split(";"))))
    for name in sorted(names):
        if ":" not in name:
            raise ConfigError(f"super.users has '{name}': write principals like User:admin;User:node")
    return names
