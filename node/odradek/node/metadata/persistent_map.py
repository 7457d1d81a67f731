"""Implements an immutable mapping whose updated copies share all unchanged parts.

It is a trie over a stable hash of the key, with small dicts as leaves. A change copies one leaf and the few branches
above it. Iteration order depends only on the keys, so that simulations are repeatable, but it is not sorted. It is not
for keys that an attacker can make collide without limit: a full collision degrades to one dict.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, ValuesView
from itertools import chain
from typing import Any, Final, Generic, TypeAlias, TypeVar, overload
from zlib import crc32

from odradek.common.slices import Steps, finish

K = TypeVar("K")  # str, bytes, int or tuple[int, str]
V = TypeVar("V")
D = TypeVar("D")

_BITS: Final = 4
_FAN_OUT: Final = 1 << _BITS
_MASK: Final = _FAN_OUT - 1
_SUBTREES: Final = _FAN_OUT * _FAN_OUT
_KEYS_PER_STEP: Final = 256
_LEAF_ENTRIES_MAX: Final = 128
_DEPTH_MAX: Final = 32 // _BITS

Node: TypeAlias = Any
"""A branch (a tuple of _FAN_OUT nodes) or a leaf (a dict, never changed once it is reachable)."""


def _stable_hash(key: object) -> int:
    """Return a 32-bit hash that is the same in every process, unlike `hash` of a string.

    Equal keys must have equal hashes, so an IntEnum counts as its number."""
    if type(key) is str:
        return crc32(key.encode())
    if type(key) is bytes:
        return crc32(key)
    if isinstance(key, int):
        return crc32(key.to_bytes(8, "big", signed=True))
    assert isinstance(key, tuple), f"not a key of this map: {key!r}"
    if len(key) == 2 and isinstance(key[0], int):
        return crc32(key[1].encode(), key[0])
    return crc32(repr(tuple([int(part) if isinstance(part, int) else part for part in key])).encode())


class PersistentMap(Mapping[K, V], Generic[K, V]):
    """An immutable mapping. `updated` returns a changed copy that shares structure with the original."""

    __slots__ = ("__weakref__", "_root", "_size")

    def __init__(self, entries: Mapping[K, V] | Iterable[tuple[K, V]] = ()) -> None:
        self._root: Node = {}
        self._size = 0
        changes: dict[K, V | None] = dict(entries)
        if changes:
            filled = self.updated(changes)
            self._root, self._size = filled._root, filled._size

    def __getitem__(self, key: K) -> V:
        value = self.get(key)
        if value is None:
            raise KeyError(key)
        return value

    @overload
    def get(self, key: K, /) -> V | None: ...
    @overload
    def get(self, key: K, default: V | D, /) -> V | D: ...
    def get(self, key: K, default: Any = None) -> Any:
        node = self._root
        if type(node) is tuple:
            bits = _stable_hash(key)
            while type(node) is tuple:
                node = node[bits & _MASK]
                bits >>= _BITS
        return node.get(key, default)

    def __contains__(self, key: Any) -> bool:
        return self.get(key) is not None

    def __len__(self) -> int:
        return self._size

    def __iter__(self) -> Iterator[K]:
        return chain.from_iterable(_leaves(self._root))

    def values(self) -> ValuesView[V]:
        return _Values(self)

    def __repr__(self) -> str:
        return f"PersistentMap({dict(self.items())!r})"

    def updated(self, changes: Mapping[K, V | None]) -> PersistentMap[K, V]:
        """A map with `changes` applied; a value of None removes its key. Values are therefore never None."""
        return finish(self.updated_in_steps(changes))

    def updated_in_steps(self, changes: Mapping[K, V | None]) -> Steps[PersistentMap[K, V]]:
        """Return a copy with `changes` applied (None removes a key), yielding to the event loop after each subtree."""
        if not changes:
            return self
        edited: PersistentMap[K, V] = PersistentMap.__new__(PersistentMap)
        if not self._size and len(changes) > _FAN_OUT * _LEAF_ENTRIES_MAX:
            edited._root, edited._size = yield from _filled(changes)
            return edited
        subtrees: dict[int, list[tuple[int, K, V | None]]] = {}
        for count, (key, value) in enumerate(changes.items(), 1):
            bits = _stable_hash(key)
            subtrees.setdefault(bits % _SUBTREES, []).append((bits, key, value))
            if count % _KEYS_PER_STEP == 0:
                yield
        edited._root, edited._size = self._root, self._size
        for subtree in list(subtrees):
            edited._root, grown = _edit(edited._root, subtrees.pop(subtree), 0)
            edited._size += grown
            yield
        return edited

    def difference_from(self, other: PersistentMap[K, V]) -> tuple[dict[K, V], dict[K, V]]:
        """Return the entries to remove from `other`, and those to add then, to get this map.

        It skips the parts that the two share, and compares values by identity."""
        removed: dict[K, V] = {}
        added: dict[K, V] = {}
        _compare(other._root, self._root, removed, added)
        return removed, added


class _Values(ValuesView[V]):
    """A view of a map's values that walks the leaves, where the inherited view would look up each key."""

    _mapping: PersistentMap[Any, V]

    def __iter__(self) -> Iterator[V]:
        return chain.from_iterable(map(dict.values, _leaves(self._mapping._root)))


def _filled(entries: Mapping[K, V | None]) -> Steps[tuple[Node, int]]:
    """Build a two-level trie in one pass, and return it with its size. An oversized leaf splits at its first change."""
    leaves: list[dict[K, V]] = [{} for _ in range(_SUBTREES)]
    for count, (key, value) in enumerate(entries.items(), 1):
        if value is not None:
            leaves[_stable_hash(key) % _SUBTREES][key] = value
        if count % _KEYS_PER_STEP == 0:
            yield
    return tuple(tuple(leaves[child::_FAN_OUT]) for child in range(_FAN_OUT)), sum(map(len, leaves))


def _edit(node: Node, changes: list[tuple[int, K, V | None]], depth: int) -> tuple[Node, int]:
    """Return a copy of the trie node with `changes` applied, and the number of entries by which it grew."""
    if type(node) is tuple:
        by_child: dict[int, list[tuple[int, K, V | None]]] = {}
        shift = depth * _BITS
        for change in changes:
            by_child.setdefault((change[0] >> shift) & _MASK, []).append(change)
        children = list(node)
        grown = 0
        for index, some in by_child.items():
            children[index], more = _edit(children[index], some, depth + 1)
            grown += more
        return tuple(children), grown
    leaf: dict[K, V] = node.copy()
    before = len(leaf)
    for _, key, value in changes:
        if value is None:
            leaf.pop(key, None)
        else:
            leaf[key] = value
    grown = len(leaf) - before
    if len(leaf) > _LEAF_ENTRIES_MAX and depth < _DEPTH_MAX:
        return _split(leaf, depth), grown
    return leaf, grown


def _split(leaf: dict[K, V], depth: int) -> Node:
    if len(leaf) <= _LEAF_ENTRIES_MAX or depth >= _DEPTH_MAX:
        return leaf
    shift = depth * _BITS
    children: list[dict[K, V]] = [{} for _ in range(_FAN_OUT)]
    for key, value in leaf.items():
        children[(_stable_hash(key) >> shift) & _MASK][key] = value
    return tuple(_split(child, depth + 1) for child in children)


def _compare(before: Node, after: Node, removed: dict[K, V], added: dict[K, V]) -> None:
    if before is after:
        return
    if type(before) is tuple and type(after) is tuple:
        for earlier, later in zip(before, after, strict=True):
            if earlier is not later:
                _compare(earlier, later, removed, added)
        return
    old, new = dict(_entries(before)), dict(_entries(after))
    removed.update({key: value for key, value in old.items() if new.get(key) is not value})
    added.update({key: value for key, value in new.items() if old.get(key) is not value})


def _entries(node: Node) -> Iterator[tuple[Any, Any]]:
    return chain.from_iterable(map(dict.items, _leaves(node)))


def _leaves(node: Node) -> Iterator[dict[Any, Any]]:
    if type(node) is tuple:
        for child in node:
            yield from _leaves(child)
    else:
        yield node
