"""Holds the bindings of an exchange in the form in which its type searches them. Pure.

Each type files its bindings in a trie, so that adding one, removing one and routing a message cost the same however
many other bindings there are. The order in which bindings are added has no effect on where a message goes.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from dataclasses import dataclass, field
from math import isnan
from typing import Any, Final, NamedTuple

from odradek.node.metadata.amqp_tables import AmqpBindingRecord
from odradek.proto.amqp.properties import Properties
from odradek.proto.amqp.tables import Table, read_table, value_of

_Path = Sequence[Hashable]

_NAN_OF_BINDING: Final = object()
_NAN_OF_MESSAGE: Final = object()
"""These stand for NaN in a key of the trie. They differ, because NaN matches nothing."""


class BindingTarget(NamedTuple):
    """What a binding does with a message that matches it. Many bindings may have the same target.

    The maker of a binding is an *owner* if it may create the exchange and publish to it, and else a *subscriber*."""

    destination: str
    is_to_exchange: bool
    is_of_subscriber: bool


def target_of(binding: AmqpBindingRecord) -> BindingTarget:
    return BindingTarget(binding.destination, binding.is_to_exchange, binding.is_of_subscriber)


@dataclass(slots=True, eq=False)
class _TrieNode:
    """A node of the trie, with the bindings whose path ends at it."""

    is_many: bool = False
    """Whether its word is `#`, which in a topic exchange can take further words."""
    next: dict[Hashable, _TrieNode] = field(default_factory=dict)
    targets: dict[BindingTarget, int] = field(default_factory=dict)
    """How many of its bindings have each target."""


class TrieMatcher:
    """The bindings of one exchange. A subclass says where a binding is filed, and which nodes a message reaches."""

    reads_content = False

    def __init__(self) -> None:
        self._root = _TrieNode()

    def add(self, binding: AmqpBindingRecord) -> None:
        target = target_of(binding)
        for path in self._paths(binding):
            node = self._root
            for step in path:
                node = node.next.get(step) or node.next.setdefault(step, _TrieNode(is_many=step == "#"))
            node.targets[target] = node.targets.get(target, 0) + 1

    def remove(self, binding: AmqpBindingRecord) -> None:
        target = target_of(binding)
        for path in self._paths(binding):
            nodes = [self._root]
            for step in path:
                nodes.append(nodes[-1].next[step])
            node = nodes.pop()
            node.targets[target] -= 1
            if not node.targets[target]:
                del node.targets[target]
            while nodes and not node.targets and not node.next:
                node = nodes.pop()
                del node.next[path[len(nodes)]]

    def matching(
        self, routing_keys: Sequence[str], headers: Table, properties: Properties
    ) -> list[BindingTarget]:
        found: list[BindingTarget] = []
        for node in self._ends(routing_keys, headers):
            found += node.targets
        return found

    def _paths(self, binding: AmqpBindingRecord) -> Sequence[_Path]:
        raise NotImplementedError

    def _ends(self, routing_keys: Sequence[str], headers: Table) -> list[_TrieNode]:
        raise NotImplementedError


class FanoutMatcher(TrieMatcher):
    """Has all bindings at the root."""

    def _paths(self, binding: AmqpBindingRecord) -> Sequence[_Path]:
        return [()]

    def _ends(self, routing_keys: Sequence[str], headers: Table) -> list[_TrieNode]:
        return [self._root]


class DirectMatcher(TrieMatcher):
    """Files a binding under its whole key."""

    def _paths(self, binding: AmqpBindingRecord) -> Sequence[_Path]:
        return [(binding.routing_key,)]

    def _ends(self, routing_keys: Sequence[str], headers: Table) -> list[_TrieNode]:
        return [self._root.next[key] for key in routing_keys if key in self._root.next]


class TopicMatcher(TrieMatcher):
    """Files a binding under the words of its pattern."""

    def _paths(self, binding: AmqpBindingRecord) -> Sequence[_Path]:
        return [_words(binding.routing_key)]

    def _ends(self, routing_keys: Sequence[str], headers: Table) -> list[_TrieNode]:
        """Follow all patterns at once, so that many `#` cost no backtracking."""
        ends: list[_TrieNode] = []
        for key in routing_keys:
            nodes = _with_empty_matches([self._root])
            for word in _words(key):
                following = [node.next[one] for node in nodes for one in (word, "*") if one in node.next]
                nodes = _with_empty_matches(following + [node for node in nodes if node.is_many])
            ends += nodes
        return ends


def _words(routing_key: str) -> list[str]:
    return routing_key.split(".") if routing_key else []


def _with_empty_matches(nodes: list[_TrieNode]) -> dict[_TrieNode, None]:
    found: dict[_TrieNode, None] = {}
    for first in nodes:
        node: _TrieNode | None = first
        while node is not None and node not in found:
            found[node], node = None, node.next.get("#")
    return found


class HeadersMatcher(TrieMatcher):
    """Files a binding under its conditions: in one path if it needs all of them, and else in a path for each.

    A condition is a header with its value. For an argument without a value, it is only the header's name."""

    reads_content = True

    def matching(
        self, routing_keys: Sequence[str], headers: Table, properties: Properties
    ) -> list[BindingTarget]:
        # The search follows the order of a set, which differs between processes. A simulation must be repeatable.
        return sorted(super().matching(routing_keys, headers, properties))

    def _paths(self, binding: AmqpBindingRecord) -> Sequence[_Path]:
        wanted = read_table(binding.arguments)
        mode = str(value_of(_as_text(wanted.pop("x-match", b"V"))) or "all")
        conditions = [
            name if value_of(one) is None else _condition(name, one, _NAN_OF_BINDING)
            for name, one in wanted.items()
            if mode.endswith("-with-x") or not name.startswith("x-")
        ]
        return [conditions] if mode.startswith("all") else [(one,) for one in conditions]

    def _ends(self, routing_keys: Sequence[str], headers: Table) -> list[_TrieNode]:
        met: set[Hashable] = {_condition(name, one, _NAN_OF_MESSAGE) for name, one in headers.items()}
        met.update(headers)
        ends, left = [], [self._root]
        while left:
            node = left.pop()
            if node.targets:
                ends.append(node)
            if node.next:
                left += [node.next[condition] for condition in node.next.keys() & met]
        return ends


def _as_text(encoded: bytes) -> bytes:
    return b"S" + encoded[1:] if encoded[:1] == b"x" else encoded


def _condition(name: str, encoded: bytes, nan: object) -> tuple[Any, ...]:
    """Return a key that is equal for headers that match. As in RabbitMQ, a byte array equals the text of its bytes."""
    if encoded[0] in b"Sx":
        return name, encoded[1:]
    value = value_of(encoded)
    return name, type(value), value if type(value) is int else _hashable(value, nan)


def _hashable(value: Any, nan: object) -> Hashable:
    if type(value) is list:
        return tuple(_hashable(one, nan) for one in value)
    if type(value) is dict:
        return frozenset((name, _hashable(one, nan)) for name, one in value.items())
    return nan if type(value) is float and isnan(value) else value
