"""Finds the ACLs that allow a user more than its permissions in one virtual host do. Pure.

ACLs may allow more than `grants` would choose, as long as RabbitMQ would allow it too: an operator adds by hand what
no pattern could be translated into. A permission says nothing about other operations, such as Describe, or about names
outside its virtual host.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from odradek.node.amqp.policies.patterns import name_pattern
from odradek.node.definitions.security.grants import DEFAULT_EXCHANGE, REPLY_ADDRESSES, KnownNames
from odradek.node.definitions.security.patterns import (
    ALL_NAMES,
    NameSet,
    UntranslatableError,
    covered,
    matched_by,
)
from odradek.node.requests.api import Operation, Resource
from odradek.node.security.authorization.acls import ALL_OPERATIONS, ALLOW, PREFIXED, WILDCARD, AclBinding
from odradek.proto.amqp.names import resource_name

_FIELDS: Final[Mapping[int, Sequence[str]]] = {
    Operation.CREATE: ["configure"],
    Operation.DELETE: ["configure"],
    Operation.WRITE: ["write"],
    Operation.READ: ["read"],
    ALL_OPERATIONS: ["configure", "write", "read"],
}
"""The patterns that must match the names of an ACL on topics, by its operation."""
_ON_GROUPS: Final[Mapping[int, int]] = {
    Operation.DELETE: Operation.DESCRIBE_CONFIGS,
    Operation.READ: Operation.READ,
}
"""What `grants` allows on groups, beside an operation on topics."""
_ANY_REST: Final = re.compile(r"(?<!\\)\.[*+]\$?\Z")
_LOOKS_AT_REST: Final = re.compile(r"\$|\(\?<?[=!]|\\[bBzZQ]")
SHOWN_MAX: Final = 12


class VhostPermission:
    """The three patterns of one user in one virtual host, by the names of their fields.

    `names_by_key` has the names of all queues and exchanges."""

    def __init__(
        self, vhost: str, patterns: Mapping[str, str], known: KnownNames, names_by_key: Mapping[str, str]
    ) -> None:
        self._names_by_key = names_by_key
        self._prefix = resource_name(vhost, "")
        self._patterns = patterns
        self._known = known

    def is_exceeded_by(self, acl: AclBinding) -> bool:
        names = self._names_of(acl)
        if names is None:
            return False
        return not all(self._allows(field, names) for field in _FIELDS[acl.operation])

    def is_only_for_default_exchange(self, acl: AclBinding) -> bool:
        """Whether an ACL is Write on a queue that `write` reaches through `amq.default`, and does not match.

        It cannot be deleted, because the user may publish there. But it also lets the user bind that queue."""
        names = self._names_of(acl)
        if names is None or acl.operation != Operation.WRITE or _matches(self._patterns["write"], names):
            return False
        return self._is_one_queue(names) and self._allows("write", names)

    def may_read_an_exchange(self) -> bool:
        exchanges = (NameSet(name, is_prefix=False) for name in self._known.exchanges)
        return any(_matches(self._patterns["read"], one) for one in exchanges)

    def could_have_made(self, acl: AclBinding) -> bool:
        """Whether an import makes ACLs like this one. Any other is an operator's, who must delete it."""
        is_plain = acl.host == WILDCARD and acl.operation != ALL_OPERATIONS
        return is_plain and acl.name.startswith(self._prefix) and self._names_of(acl) is not None

    def outdated(self, held: Iterable[AclBinding], granted: Sequence[AclBinding]) -> list[AclBinding]:
        """Return the ACLs on topics that must go when the permission replaces a wider one.

        `grants` chooses Create and Write by all three patterns, so these go even where their own pattern matches."""
        return [
            acl
            for acl in held
            if self.could_have_made(acl)
            and (acl.operation in (Operation.CREATE, Operation.WRITE) or self.is_exceeded_by(acl))
            and not is_within(acl, granted)
        ]

    def _names_of(self, acl: AclBinding) -> NameSet | None:
        """Return the names of the virtual host on which an ACL gives one of the three rights, if there are any."""
        if (
            acl.resource_type != Resource.TOPIC
            or acl.permission_type != ALLOW
            or acl.operation not in _FIELDS
        ):
            return None
        if applies_to(acl, self._prefix) and (acl.pattern_type == PREFIXED or acl.name == WILDCARD):
            return ALL_NAMES
        if not acl.name.startswith(self._prefix):
            return None
        text = acl.name.removeprefix(self._prefix)
        if acl.pattern_type == PREFIXED:
            return NameSet(text, is_prefix=True)
        return NameSet(self._names_by_key.get(acl.name, text), is_prefix=False)

    def _allows(self, field: str, names: NameSet) -> bool:
        pattern = self._patterns[field]
        if _matches(pattern, names):
            return True
        if field != "write" or not _matches(pattern, DEFAULT_EXCHANGE):
            return False
        return REPLY_ADDRESSES.covers(names) or self._is_one_queue(names)

    def _is_one_queue(self, names: NameSet) -> bool:
        return not names.is_prefix and self._known.is_only_queue(names.text)


def _matches(pattern: str, names: NameSet) -> bool:
    """Whether a pattern is certain to match each of the names."""
    with suppress(UntranslatableError):
        if covered(names, matched_by(pattern).names):
            return True
    if not pattern:
        return False
    if names.is_prefix:
        # What is found in a prefix is found in each name with it, unless the search depends on what follows.
        pattern = _ANY_REST.sub("", pattern)
        if _LOOKS_AT_REST.search(pattern):
            return False
    try:
        return name_pattern(pattern).is_in(names.text)
    except ValueError:
        return False


def applies_to(acl: AclBinding, name: str) -> bool:
    return name.startswith(acl.name) if acl.pattern_type == PREFIXED else acl.name in (name, WILDCARD)


def is_within(acl: AclBinding, others: Iterable[AclBinding]) -> bool:
    """Whether one of the others has the same operation on all names of an ACL."""
    return any(
        (other.resource_type, other.operation) == (acl.resource_type, acl.operation)
        and applies_to(other, acl.name)
        and other.pattern_type in (PREFIXED, acl.pattern_type)
        for other in others
    )


def on_groups(on_topics: Iterable[AclBinding]) -> list[AclBinding]:
    """Return the ACLs on groups that an import makes together with these."""
    return [
        acl._replace(resource_type=Resource.GROUP.value, operation=int(_ON_GROUPS[acl.operation]))
        for acl in on_topics
        if acl.operation in _ON_GROUPS
    ]


def in_words(acls: Sequence[AclBinding]) -> str:
    texts = [_in_words(acl) for acl in acls[:SHOWN_MAX]]
    if len(acls) > SHOWN_MAX:
        texts.append(f"and {len(acls) - SHOWN_MAX} more")
    return ", ".join(texts)


def _in_words(acl: AclBinding) -> str:
    operation = "ALL" if acl.operation == ALL_OPERATIONS else Operation(acl.operation).name
    star = "*" if acl.pattern_type == PREFIXED else ""
    return f"{operation} on {Resource(acl.resource_type).name.lower()} '{acl.name}{star}'"
