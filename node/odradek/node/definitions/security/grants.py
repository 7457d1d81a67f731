"""Chooses the ACLs for one user's permissions in one virtual host. Pure.

Write becomes Write, and read becomes Read on topics and groups. Configure becomes Create and Delete, and
DescribeConfigs on groups, which shows a queue's arguments as RabbitMQ does to whoever redeclares it. In four cases
those ACLs would allow more than RabbitMQ does. They are then narrowed, mostly to the names that are known today:

* Write on a queue lets a client publish to it through the default exchange. RabbitMQ asks for write on `amq.default`.
  A user who may bind the queue to an exchange and publish there gains nothing by that.
* Create lets a client give a queue a dead-letter exchange, and so get its messages. RabbitMQ asks for read too.
* Create on the names that the broker generates lets a client bind such a queue. RabbitMQ asks for write too.
* `proto/amqp/names` turns special characters into `_`, so the prefix `a_` would cover the queue `a:b`.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final, NamedTuple

from odradek.node.amqp.replies.addresses import REPLY_TO
from odradek.node.definitions.security.patterns import ALL_NAMES, NameSet, common, covered
from odradek.node.requests.api import Operation, Resource
from odradek.node.security.authorization.acls import ALLOW, LITERAL, PREFIXED, WILDCARD, AclBinding
from odradek.proto.amqp.names import resource_name

DEFAULT_EXCHANGE: Final = NameSet("amq.default", is_prefix=False)
REPLY_ADDRESSES: Final = NameSet(f"{REPLY_TO}.", is_prefix=True)
"""RabbitMQ lets a user who may write to the default exchange send direct replies."""
_GENERATED: Final = NameSet("amq.gen-", is_prefix=True)
_SAFE_PREFIX: Final = re.compile(r"(?!.*--)[a-zA-Z0-9.-]{0,150}")
"""Exactly the names with such a prefix have keys with it. `--` begins the hash of a key."""
_NAMES_MAX: Final = 500
"""The most names of queues, or of exchanges, that stand in for the prefixes of one operation."""


class Rights(NamedTuple):
    """The names that RabbitMQ's three permissions allow."""

    configure: list[NameSet]
    write: list[NameSet]
    read: list[NameSet]


class KnownNames(NamedTuple):
    """The sorted names of a virtual host's queues, and of its exchanges that take messages from clients."""

    queues: list[str]
    exchanges: list[str]

    def is_only_queue(self, name: str) -> bool:
        wanted = NameSet(name, is_prefix=False)
        return any(_matching(wanted, self.queues)) and not any(_matching(wanted, self.exchanges))


class Grants(NamedTuple):
    """ACLs, with a note for each way in which they allow less than RabbitMQ."""

    acls: list[AclBinding]
    notes: list[str]


def grants_of(user: str, vhost: str, rights: Rights, known: KnownNames) -> Grants:
    notes: list[str] = []
    creatable = _creatable(rights, known, notes)
    writable = _writable(rights, known, notes)
    wanted = [
        (Resource.TOPIC, Operation.CREATE, creatable),
        (Resource.TOPIC, Operation.DELETE, rights.configure),
        (Resource.GROUP, Operation.DESCRIBE_CONFIGS, rights.configure),
        (Resource.TOPIC, Operation.WRITE, writable),
        (Resource.TOPIC, Operation.READ, rights.read),
        (Resource.GROUP, Operation.READ, rights.read),
    ]
    acls = [
        _acl(user, vhost, resource, operation, one)
        for resource, operation, names in wanted
        for one in _with_safe_prefixes(names, known, notes)
    ]
    return Grants(list(dict.fromkeys(acls)), list(dict.fromkeys(notes)))


def _creatable(rights: Rights, known: KnownNames, notes: list[str]) -> list[NameSet]:
    names = rights.configure
    if not rights.read:
        return names  # such a user gets no message, whatever it declares
    if rights.write and not all(covered(one, rights.read) for one in names):
        names = common(names, rights.read)
        notes.append("the user may declare only what it may read too")
    if not covered(_GENERATED, rights.write) and (too_wide := [one for one in names if _has_generated(one)]):
        names = [one for one in names if one not in too_wide] + _known_among(too_wide, known)
        notes.append("the user may declare only the queues and exchanges of today, and no server-named queue")
    return names


def _has_generated(names: NameSet) -> bool:
    return names.covers(_GENERATED) or _GENERATED.covers(names)


def _writable(rights: Rights, known: KnownNames, notes: list[str]) -> list[NameSet]:
    if not rights.write or ALL_NAMES in rights.write:
        return rights.write
    if covered(DEFAULT_EXCHANGE, rights.write):
        notes.append("through the default exchange, the user reaches only the queues that 'write' matches")
        return rights.write if covered(REPLY_ADDRESSES, rights.write) else [*rights.write, REPLY_ADDRESSES]
    if _may_route_to_own_queues(rights, known):
        return rights.write
    notes.append(
        "the user may write only to the exchanges of today, because Write on a queue would let it publish there"
    )
    exchanges = _among(rights.write, known.exchanges)
    return [one for one in exchanges if not any(_matching(one, known.queues))]


def _may_route_to_own_queues(rights: Rights, known: KnownNames) -> bool:
    """Whether the user has, or may declare, an exchange that it may both bind and publish to."""
    usable = common(rights.write, rights.read)
    declarable = common(usable, rights.configure)
    return bool(_among(usable, known.exchanges)) or any(not one.text.startswith("amq.") for one in declarable)


def _with_safe_prefixes(names: list[NameSet], known: KnownNames, notes: list[str]) -> list[NameSet]:
    unsafe = [one for one in names if one.is_prefix and not _SAFE_PREFIX.fullmatch(one.text)]
    notes.extend(
        f"'{one.text}' counts only for the queues and exchanges of today, because as a prefix it would cover"
        " names with other special characters too"
        for one in unsafe
    )
    return [one for one in names if one not in unsafe] + _known_among(unsafe, known)


def _known_among(sets: list[NameSet], known: KnownNames) -> list[NameSet]:
    return _among(sets, known.queues) + _among(sets, known.exchanges)


def _among(sets: Iterable[NameSet], sorted_names: list[str]) -> list[NameSet]:
    found = (name for one in sets for name in _matching(one, sorted_names))
    return list(islice(found, _NAMES_MAX))


def _matching(wanted: NameSet, sorted_names: list[str]) -> Iterator[NameSet]:
    for index in range(bisect_left(sorted_names, wanted.text), len(sorted_names)):
        name = NameSet(sorted_names[index], is_prefix=False)
        if not wanted.covers(name):
            return
        yield name


def _acl(user: str, vhost: str, resource: Resource, operation: Operation, names: NameSet) -> AclBinding:
    return AclBinding(
        resource_type=resource.value,
        pattern_type=PREFIXED if names.is_prefix else LITERAL,
        name=resource_name(vhost, names.text),
        principal=f"User:{user}",
        host=WILDCARD,
        operation=operation.value,
        permission_type=ALLOW,
    )
