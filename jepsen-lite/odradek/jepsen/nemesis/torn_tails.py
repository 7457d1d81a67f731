"""Simulates torn writes: it draws which part of the unsynced data survives a power cut.

Synced bytes are never touched. A 4 KiB page that was overwritten in place is either old or new. A file that was
replaced by a rename stays the old one, because renames are atomic. New file names survive all together or not at all.

    what happened to the file      what may be found
    it grew                        what was on disk, and of the rest: nothing; its first bytes; some of its pages, the
                                   others zero; all zero; all of it with one to three bits flipped
    overwritten, of the same size  every page the old one or the new one
    it is new                      nothing; or as one that grew from nothing
    anything else                  what was synced

Source: "All File Systems Are Not Created Equal" (Pillai and others, OSDI 2014).
"""

from __future__ import annotations

import fcntl
import os
import shutil
import struct
from collections.abc import Callable, Hashable, Iterator
from pathlib import Path
from random import Random
from typing import NamedTuple

PAGE = 4096
_GENERATION = 0x80087601  # FS_IOC_GETVERSION
HOWS = ("nothing", "prefix", "pages", "zeros", "bits")

#: A function that identifies a file across the live file system and its copy.
Identity = Callable[[Path, Path], Hashable]


class TornFile(NamedTuple):
    """A power cut's effect on one file: `lost` bytes were unsynced, and `restored` of them survive, perhaps damaged."""

    path: str
    how: str
    lost: int
    restored: int


def inode(root: Path, path: Path) -> Hashable:
    """Return a file's inode number and generation. The number alone may be reused."""
    descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW)
    try:
        number = os.fstat(descriptor).st_ino
        return number, struct.unpack("=q", fcntl.ioctl(descriptor, _GENERATION, bytes(8)))[0]
    finally:
        os.close(descriptor)


def tear(random: Random, live: Path, kept: Path, identity: Identity = inode) -> list[TornFile]:
    """Copy a random part of the unsynced data from the folder `live` (the page cache) to `kept` (the disk).

    Return the files that differed. Raises OSError.
    """
    disk = {identity(kept, path): path for path in _files(kept)}
    names_survive = random.random() < 0.5
    torn = []
    for path in _files(live):
        old = disk.get(identity(live, path))
        name = path.relative_to(live)
        if old is None:
            torn.append(_appear(random, path, kept / name, str(name)) if names_survive else _gone(path, name))
            continue
        found, there = old.read_bytes(), path.read_bytes()
        if found == there:
            continue
        how, content, lost, restored = torn_content(random, found, there)
        if content != found:
            _overwrite(old, found, content)
        torn.append(TornFile(str(old.relative_to(kept)), how, lost, restored))
    return torn


def torn_content(random: Random, kept: bytes, live: bytes) -> tuple[str, bytes, int, int]:
    """Draw what survives of a file with unsynced changes, as (how, content, bytes lost, bytes restored)."""
    whole = _common(kept, live)
    if len(live) > len(kept) and not any(kept[whole:]):
        # A file's size can reach the disk before the end of its last block, which then reads as zeros.
        how, content = torn_growth(random, kept[:whole], live)
        content = content.ljust(len(kept), b"\0")
        return how, content, len(live) - whole, len(content) - whole
    if len(live) == len(kept):
        pages = [place for place in range(0, len(live), PAGE) if _page(live, place) != _page(kept, place)]
        mixed = bytearray(kept)
        new = [place for place in pages if random.random() < 0.5]
        for place in new:
            mixed[place : place + PAGE] = _page(live, place)
        return "in place", bytes(mixed), len(pages) * PAGE, len(new) * PAGE
    return "left", kept, max(0, len(live) - len(kept)), 0


def torn_growth(random: Random, kept: bytes, live: bytes) -> tuple[str, bytes]:
    """Draw (how, content) for a file that grew from `kept` to `live`. The content begins with `kept`."""
    start, end = len(kept), len(live)
    how = random.choice(HOWS)
    if how == "nothing":
        return how, kept
    if how == "prefix":
        return how, live[: random.randint(start, end)]
    if how == "zeros":
        return how, kept + bytes(random.randint(1, end - start))
    content = bytearray(live)
    if how == "bits":
        for _ in range(random.randint(1, 3)):
            content[random.randrange(start, end)] ^= 1 << random.randrange(8)
        return how, bytes(content)
    for place in range(start - start % PAGE, end, PAGE):
        if random.random() < 0.5:
            hole = slice(max(start, place), min(end, place + PAGE))
            content[hole] = bytes(hole.stop - hole.start)
    return how, bytes(content)


def _common(one: bytes, other: bytes) -> int:
    """Return the length of the common prefix."""
    low, high = 0, min(len(one), len(other))
    while low < high:
        middle = (low + high + 1) // 2
        low, high = (middle, high) if one[low:middle] == other[low:middle] else (low, middle - 1)
    return low


def _page(content: bytes, place: int) -> bytes:
    return content[place : place + PAGE]


def _files(root: Path) -> Iterator[Path]:
    """Yield the regular files below `root`, in an order that does not depend on the file system."""
    for folder, folders, names in os.walk(root):
        folders.sort()
        for name in sorted(names):
            path = Path(folder, name)
            if path.is_file() and not path.is_symlink():
                yield path


def _gone(path: Path, name: Path) -> TornFile:
    return TornFile(str(name), "no name", path.stat().st_size, 0)


def _appear(random: Random, live: Path, target: Path, name: str) -> TornFile:
    """Create an unsynced new file with a part of its content, unless another file has its name."""
    content = live.read_bytes()
    if target.exists() or not _has_room(target):
        return TornFile(name, "left", len(content), 0)
    how, part = torn_growth(random, b"", content) if content else ("nothing", b"")
    target.parent.mkdir(parents=True, exist_ok=True)
    target.write_bytes(part)
    shutil.copymode(live, target)
    return TornFile(name, f"new: {how}", len(content), len(part))


def _has_room(target: Path) -> bool:
    """Return whether every existing ancestor of the path is a folder."""
    return all(parent.is_dir() or not parent.exists() for parent in target.parents)


def _overwrite(path: Path, found: bytes, content: bytes) -> None:
    """Write the changed pages in place, so that the file keeps its blocks and its inode."""
    with path.open("r+b", buffering=0) as file:
        for place in range(0, len(content), PAGE):
            page = content[place : place + PAGE]
            if page != found[place : place + PAGE]:
                file.seek(place)
                file.write(page)
