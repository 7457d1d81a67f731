"""Reads the batches that Odradek's tiered storage has put into a folder.

An object is `TOPIC_ID/PARTITION/FIRST-TOKEN`. It has blocks that begin with whole batches, then one byte for its
format, then an entry for each block. All objects count, even those that the metadata has dropped: a leader uploads only
committed records, so they must agree too.
"""

from __future__ import annotations

from base64 import urlsafe_b64decode
from collections.abc import Iterator
from pathlib import Path
from struct import Struct
from typing import Final

from odradek.proto.kafka.record_batch import iter_headers

#: A block's position, its size, and the size of its batches. A checksum, an offset and a timestamp follow.
_ENTRY: Final = Struct(">iii20x")
_FORMAT_BYTES: Final = 1


def stored_before(store: Path, log_folder: Path, end: int) -> bytes:
    """Return the stored batches of a replica's partition that begin below `end`, in the order of their offsets.

    Objects may overlap. Equal batches are returned once, and different ones at the same offset one after the other.
    """
    batches: set[tuple[int, bytes]] = set()
    for path in _folder_in(store, log_folder).glob("*"):
        if path.suffix != ".tmp":  # an upload that was cut off
            batches.update(_batches(path.read_bytes()))
    return b"".join(batch for base_offset, batch in sorted(batches) if base_offset < end)


def _folder_in(store: Path, log_folder: Path) -> Path:
    topic_id = (log_folder / "partition.metadata").read_text().split("topic_id:")[1].strip()
    partition = log_folder.name.rpartition("-")[2]
    return store / urlsafe_b64decode(f"{topic_id}==").hex() / partition


def _batches(content: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the base offset and the bytes of each batch of an object."""
    last_position, last_size, _ = _ENTRY.unpack(content[-_ENTRY.size :])
    entries = content[last_position + last_size + _FORMAT_BYTES :]
    for position, _, batches_size in _ENTRY.iter_unpack(entries):
        block = content[position : position + batches_size]
        for start, header in iter_headers(block):
            yield header.base_offset, block[start : start + header.size]
