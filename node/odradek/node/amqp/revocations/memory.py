"""Keeps the latest revocations that a node has heard of. Pure.

When it is full, the client with the most revocations loses its oldest, so one team cannot displace another's.
"""

from __future__ import annotations

from array import array
from collections import deque
from collections.abc import Iterator, Sequence, Set
from itertools import takewhile
from typing import Final, NamedTuple

SIZE_MAX: Final = 200_000
"""In names of about 100 bytes. A worker of Celery remembers 50,000."""
REVOKERS_MAX: Final = 1_000
NAMES_AT_ONCE_MAX: Final = 1_000
_REVOCATION_SIZE: Final = 2
"""What a revocation takes besides its names."""


class Revoker(NamedTuple):
    """A client that has revoked tasks. Its permissions decide in which queues that counts."""

    vhost: str
    principal: str
    client_host: str
    is_local: bool
    """Whether it was connected to this node."""


class Revocation(NamedTuple):
    """Some names of tasks. `number` counts the revocations in the order in which this node has heard of them."""

    number: int
    revoker: Revoker
    names: Sequence[int]


class _OfRevoker:
    """The revocations of one client."""

    def __init__(self) -> None:
        self.revocations: deque[Revocation] = deque()
        self.numbers: dict[int, int] = {}
        """For each name, the number of its latest revocation."""
        self.size = 0


class RevocationMemory:
    """One for each node."""

    def __init__(self) -> None:
        self.last_number = 0
        self._size = 0
        self._by_revoker: dict[Revoker, _OfRevoker] = {}
        """In the order of their latest revocations."""
        self._by_vhost: dict[str, dict[Revoker, _OfRevoker]] = {}

    def add(self, revoker: Revoker, names: Sequence[int]) -> None:
        assert len(names) <= NAMES_AT_ONCE_MAX, len(names)
        self.last_number += 1
        its = self._by_revoker.pop(revoker, None) or _OfRevoker()
        self._by_revoker[revoker] = its
        self._by_vhost.setdefault(revoker.vhost, {})[revoker] = its
        its.revocations.append(Revocation(self.last_number, revoker, array("q", names)))
        its.numbers.update(dict.fromkeys(names, self.last_number))
        its.size += len(names) + _REVOCATION_SIZE
        self._size += len(names) + _REVOCATION_SIZE
        if len(self._by_revoker) > REVOKERS_MAX:
            self._forget_revoker(next(iter(self._by_revoker)))
        while self._size > SIZE_MAX:
            self._forget_oldest_of(max(self._by_revoker, key=lambda one: self._by_revoker[one].size))

    def has_any(self, vhost: str) -> bool:
        return vhost in self._by_vhost

    def since(self, number: int) -> list[Revocation]:
        """Return the revocations after the one with this number. Those of one client are in order."""
        found: list[Revocation] = []
        for its in reversed(self._by_revoker.values()):
            newer = list(takewhile(lambda one: one.number > number, reversed(its.revocations)))
            if not newer:
                break
            found += reversed(newer)
        return found

    def revoked_among(self, vhost: str, names: Set[int]) -> Iterator[tuple[Revoker, set[int]]]:
        """Yield each client of a virtual host that has revoked some of these names, with those."""
        for revoker, its in self._by_vhost.get(vhost, {}).items():
            if revoked := its.numbers.keys() & names:
                yield revoker, revoked

    def _forget_oldest_of(self, revoker: Revoker) -> None:
        its = self._by_revoker[revoker]
        oldest = its.revocations.popleft()
        for name in oldest.names:
            if its.numbers.get(name) == oldest.number:
                del its.numbers[name]
        its.size -= len(oldest.names) + _REVOCATION_SIZE
        self._size -= len(oldest.names) + _REVOCATION_SIZE
        if not its.revocations:
            self._forget_revoker(revoker)

    def _forget_revoker(self, revoker: Revoker) -> None:
        self._size -= self._by_revoker.pop(revoker).size
        del self._by_vhost[revoker.vhost][revoker]
        if not self._by_vhost[revoker.vhost]:
            del self._by_vhost[revoker.vhost]
