"""Files that lose a part of what was durable: a write, an end that replaced another, the newest file, a snapshot.

Only such losses as can be noticed: something that stays calls durable whatever is damaged. A write of which nothing
else tells looks like one that was cut short.
"""

from collections.abc import Sequence
from random import Random
from typing import NamedTuple

from odradek.raft.store.wal_format import CONTINUED, ENTRIES, HEADER_SIZE, Frame, decode_entries, decode_frame
from odradek.storage.disk.memory_disk import MemoryDisk

PARTS = ("write", "header", "replaced end", "newest file", "snapshot")


class _Place(NamedTuple):
    path: str
    position: int
    frame: Frame


def damage_part(files: MemoryDisk, random: Random, wal: str, snapshots: str) -> str:
    """Damage one part of a node that is down; its name, or nothing where there is no such part."""
    part = random.choice(PARTS)
    if part == "snapshot":
        for name in sorted(files.listdir(snapshots))[-1:]:
            files.flip_bit(f"{snapshots}/{name}", 40)
            return part
        return ""
    places = _places(files, wal)
    if part == "newest file":
        older = [place for place in places if place.path != places[-1].path]
        if older and older[-1].frame.kind == CONTINUED:
            files.remove(places[-1].path)
            files.sync_dir(wal)
            return part
        return ""
    durable = max((place.frame.durable for place in places), default=0)
    known = [place for place in places if place.frame.batch <= durable and place.frame.kind != CONTINUED]
    if part == "replaced end":
        known = _replaced_end(known)
    elif known:
        known = [random.choice(known)]
    for place in known:
        files.flip_bit(place.path, place.position + (8 if part == "header" else HEADER_SIZE))
    return part if known else ""


def damage_all(files: MemoryDisk, wal: str) -> None:
    """No write can be read, nor to whom it belonged."""
    for place in _places(files, wal):
        files.flip_bit(place.path, place.position + 8)


def _replaced_end(places: Sequence[_Place]) -> list[_Place]:
    """The last write that replaced entries, with all entries that follow it."""
    entries = [place for place in places if place.frame.kind == ENTRIES and place.frame.last_index]
    begin, last = len(entries), 0
    for number, place in enumerate(entries):
        payload = place.frame.payload
        if payload is not None and decode_entries(payload).first_index <= last:
            begin = number
        last = place.frame.last_index
    return entries[begin:]


def _places(files: MemoryDisk, wal: str) -> list[_Place]:
    """All writes, in their order."""
    places = []
    for name in sorted(files.listdir(wal)):
        data, position = files.read(f"{wal}/{name}"), 0
        while (frame := decode_frame(data, position)) is not None:
            places.append(_Place(f"{wal}/{name}", position, frame))
            position = frame.end
    return places
