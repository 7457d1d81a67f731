"""Chooses the one binding of an `x-consistent-hash` exchange that a message follows. Pure.

Each binding draws a number from the message's key and the name of its own destination, and the best draw wins. So the
choice depends on neither the node nor the order of the bindings, and a destination that comes or goes takes or gives up
only keys of its own. Changing this function would move users' keys during an upgrade. Its price is that a
message costs a draw for each destination.

Source: weighted rendezvous hashing (Schindelhauer and Schomaker, 2005).
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Sequence
from hashlib import blake2b
from math import inf, log
from typing import Final, NamedTuple

from odradek.node.amqp.arguments import hash_options, weight_of
from odradek.node.amqp.matchers import BindingTarget, target_of
from odradek.node.metadata.amqp_tables import AmqpBindingRecord
from odradek.proto.amqp.properties import Properties
from odradek.proto.amqp.tables import Table, value_of

_PRIME: Final = 2**61 - 1
"""A draw is the product of two hashes modulo this. That is much faster than a hash for each binding."""


class _Share(NamedTuple):
    """The hash of a destination, and the weight and the target of its heaviest binding."""

    seed: int
    weight: float
    target: BindingTarget


class _RankedBinding(NamedTuple):
    """A binding that sorts before the lighter ones. At equal weight, a queue's comes first, and then an owner's."""

    negated_weight: float
    target: BindingTarget


class HashedBindings:
    """The bindings of one exchange with these arguments. Of several to one destination, the heaviest counts.

    It has the methods of the matchers in `amqp/matchers`."""

    def __init__(self, arguments: bytes) -> None:
        self._options = hash_options(arguments)
        self.reads_content = self._options.header is not None or self._options.property is not None
        self._ranked: dict[str, list[_RankedBinding]] = {}
        self._shares: dict[str, _Share] = {}
        """Both are by destination."""

    def add(self, binding: AmqpBindingRecord) -> None:
        # A restore may add a binding that was made for an earlier exchange of this name.
        if weight_of(binding.routing_key):
            insort(self._ranked.setdefault(binding.destination, []), _ranked(binding))
            self._update_share(binding.destination)

    def remove(self, binding: AmqpBindingRecord) -> None:
        if weight_of(binding.routing_key):
            ranked = self._ranked[binding.destination]
            del ranked[bisect_left(ranked, _ranked(binding))]
            self._update_share(binding.destination)

    def _update_share(self, destination: str) -> None:
        if ranked := self._ranked[destination]:
            best = ranked[0]
            self._shares[destination] = _Share(_hash(destination.encode()), -best.negated_weight, best.target)
        else:
            del self._ranked[destination], self._shares[destination]

    def matching(
        self, routing_keys: Sequence[str], headers: Table, properties: Properties
    ) -> list[BindingTarget]:
        """Return the target that a message goes to, if there are any. The keys of `CC` and `BCC` do not count."""
        point = _hash(self._key_of(routing_keys[0], headers, properties))
        best_draw, chosen = -inf, []
        for seed, weight, target in self._shares.values():
            if (draw := log(seed * point % _PRIME / _PRIME) / weight) > best_draw:
                best_draw, chosen = draw, [target]
        return chosen

    def _key_of(self, routing_key: str, headers: Table, properties: Properties) -> bytes:
        """Return what is hashed. All messages that lack the header or the property have the same key."""
        if self._options.header is not None:
            return _header_key(headers.get(self._options.header, b""))
        if self._options.property is not None:
            return properties.get(self._options.property, b"")
        return routing_key.encode(errors="surrogateescape")


def _ranked(binding: AmqpBindingRecord) -> _RankedBinding:
    return _RankedBinding(-float(binding.routing_key), target_of(binding))


def _header_key(field: bytes) -> bytes:
    """Give equal values one key, because clients differ in the types in which they send numbers and texts."""
    value = value_of(field) if field else None
    if isinstance(value, str | int | float):
        return str(value).encode(errors="surrogateescape")
    return value if isinstance(value, bytes) else field


def _hash(data: bytes) -> int:
    """Return a number from 1 to `_PRIME - 1`, so that no product of two is a multiple of the prime."""
    return int.from_bytes(blake2b(data, digest_size=16).digest()) % (_PRIME - 1) + 1
