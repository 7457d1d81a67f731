"""Chooses the one binding of an `x-consistent-hash` exchange that a message follows. Pure.

Each binding draws a number from the message's key and the name of its own destination, and the best draw wins. So the
choice depends on neither the node nor the order of the bindings, and a destination that comes or goes takes or gives up
only keys of its own. Changing this function would move users' keys during an upgrade.

Source: weighted rendezvous hashing (Schindelhauer and Schomaker, 2005).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from hashlib import blake2b
from math import log
from typing import Final, NamedTuple

from odradek.node.amqp.arguments import hash_options, weight_of
from odradek.node.metadata.amqp_tables import AmqpBindingRecord
from odradek.proto.amqp.properties import Properties
from odradek.proto.amqp.tables import Table, value_of

_PRIME: Final = 2**61 - 1
"""A draw is the product of two hashes modulo this. That is much faster than a hash for each binding."""


class _Share(NamedTuple):
    """The hash of a binding's destination, and the binding's weight."""

    seed: int
    weight: float


class HashedBindings:
    """The bindings of one exchange with these arguments. Of several to one destination, the heaviest counts."""

    def __init__(self, arguments: bytes, bindings: Iterable[AmqpBindingRecord]) -> None:
        self._options = hash_options(arguments)
        self.reads_content = self._options.header is not None or self._options.property is not None
        # A restore may add a binding that was made for an earlier exchange of this name.
        self._bindings = [one for one in bindings if weight_of(one.routing_key)]
        self._shares = [
            _Share(seed=_hash(one.destination.encode()), weight=float(one.routing_key))
            for one in self._bindings
        ]

    def matching(
        self, routing_keys: Sequence[str], headers: Table, properties: Properties
    ) -> list[AmqpBindingRecord]:
        """Return the binding that a message follows, if there are any. The keys of `CC` and `BCC` do not count."""
        if not self._bindings:
            return []
        point = _hash(self._key_of(routing_keys[0], headers, properties))
        draws = [log(seed * point % _PRIME / _PRIME) / weight for seed, weight in self._shares]
        return [self._bindings[draws.index(max(draws))]]

    def _key_of(self, routing_key: str, headers: Table, properties: Properties) -> bytes:
        """Return what is hashed. All messages that lack the header or the property have the same key."""
        if self._options.header is not None:
            return _header_key(headers.get(self._options.header, b""))
        if self._options.property is not None:
            return properties.get(self._options.property, b"")
        return routing_key.encode(errors="surrogateescape")


def _header_key(field: bytes) -> bytes:
    """Give equal values one key, because clients differ in the types in which they send numbers and texts."""
    value = value_of(field) if field else None
    if isinstance(value, str | int | float):
        return str(value).encode(errors="surrogateescape")
    return value if isinstance(value, bytes) else field


def _hash(data: bytes) -> int:
    """Return a number from 1 to `_PRIME - 1`, so that no product of two is a multiple of the prime."""
    return int.from_bytes(blake2b(data, digest_size=16).digest()) % (_PRIME - 1) + 1
