"""Describes the objects in which tiered storage keeps a partition's records, and lists them compactly.

Ten terabytes are 160,000 objects. So a list keeps them packed, in pages that snapshots write and read as they are.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from dataclasses import dataclass
from struct import Struct
from typing import Final, NamedTuple

_PACKED: Final = Struct(">8sqqiiIqqi")
_PAGE_BYTES: Final = 512 * _PACKED.size


class RemoteObject(NamedTuple):
    """One object in the store: consecutive batches of a partition, and a trailer (`tiers/object_format`)."""

    token: bytes
    """The random part of its name, which the controller chooses. No two uploads of different bytes share one."""
    base_offset: int
    end_offset: int
    size: int
    """The bytes of the whole object."""
    trailer_size: int
    trailer_crc: int
    max_timestamp: int
    newest_ms: int
    """What retention counts from: `max_timestamp`, or the time of the segment's file if no record has a timestamp."""
    last_epoch: int
    """The leader epoch of the last batch, or -1 if that is in doubt."""

    def pack(self) -> bytes:
        return _PACKED.pack(*self)

    @classmethod
    def unpack(cls, data: bytes, position: int = 0) -> RemoteObject:
        return cls._make(_PACKED.unpack_from(data, position))

    def name(self, topic_id: bytes, partition: int) -> str:
        """Return the object's name in the store. Names sort by offset."""
        return f"{topic_id.hex()}/{partition}/{self.base_offset:020d}-{self.token.hex()}"


@dataclass(frozen=True, slots=True)
class ObjectList:
    """An immutable list of objects. A changed copy shares all pages but one with the original."""

    pages: tuple[bytes, ...] = ()
    """None of them is empty."""
    size: int = 0
    """The bytes of all objects."""

    def __len__(self) -> int:
        return sum(map(len, self.pages)) // _PACKED.size

    def __bool__(self) -> bool:
        return bool(self.pages)

    def __iter__(self) -> Iterator[RemoteObject]:
        for page in self.pages:
            yield from map(RemoteObject._make, _PACKED.iter_unpack(page))

    @property
    def first(self) -> RemoteObject:
        return RemoteObject.unpack(self.pages[0])

    @property
    def last(self) -> RemoteObject:
        return _last_of(self.pages[-1])

    def following(self, offset: int) -> Iterator[RemoteObject]:
        """Yield the objects that end after `offset`. The first one holds it, unless the list has a gap there."""
        number, position = self._locate(offset)
        for page in self.pages[number:]:
            yield from map(RemoteObject._make, _PACKED.iter_unpack(memoryview(page)[position:]))
            position = 0

    def appended(self, new: RemoteObject) -> ObjectList:
        size = self.size + new.size
        if self.pages and len(self.pages[-1]) < _PAGE_BYTES:
            return ObjectList((*self.pages[:-1], self.pages[-1] + new.pack()), size)
        return ObjectList((*self.pages, new.pack()), size)

    def split(self, offset: int) -> tuple[ObjectList, ObjectList]:
        """Return the objects that end at or before `offset`, and the others."""
        number, position = self._locate(offset)
        if number == len(self.pages):
            return self, NO_OBJECTS
        page = self.pages[number]
        before = self.pages[:number]
        if position:
            before += (page[:position],)
        after = (page[position:], *self.pages[number + 1 :])
        size = sum(one.size for one in ObjectList(before))
        return ObjectList(before, size), ObjectList(after, self.size - size)

    def _locate(self, offset: int) -> tuple[int, int]:
        """Return the page of the first object that ends after `offset`, and its position in the page."""
        number = bisect_right(self.pages, offset, key=lambda page: _last_of(page).end_offset)
        if number == len(self.pages):
            return number, 0
        page = self.pages[number]
        positions = range(0, len(page), _PACKED.size)
        index = bisect_right(positions, offset, key=lambda at: RemoteObject.unpack(page, at).end_offset)
        return number, positions[index]


NO_OBJECTS: Final = ObjectList()


def _last_of(page: bytes) -> RemoteObject:
    return RemoteObject.unpack(page, len(page) - _PACKED.size)
