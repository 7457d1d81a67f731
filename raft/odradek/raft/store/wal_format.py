"""The file format of Raft's write-ahead log: a sequence of frames, each a header and a payload padded to 8 bytes.

A *batch* is the frames of one write to the file; batches are numbered without gaps. A header has: magic, payload
length, its batch, the newest batch that was synced at the time, last index, Raft group, kind, the marker, the payload's
CRC-32C, and its own CRC-32C, so that the group of a corrupt payload is still known.

A bad frame is corruption if a later frame says that its batch was synced. Otherwise it is a write torn by a crash,
or the zeros that the writer keeps ahead.

Clients choose some bytes of the entries, and could put a whole frame there. So after a destroyed header, recovery
resumes only at a frame with the log's *marker*, a random number that never leaves the node's disk.

Before format 16, the marker's field held the bytes left in the batch, and readers of those formats only test it for 0.
They can read this format, because each batch ends with a frame of the kind END, which has 0 there. A file that they
wrote has no marker, and so no protection.
"""

import secrets
import struct
from collections.abc import Sequence
from typing import Final, NamedTuple

from google_crc32c import value as crc32c

from odradek.raft.core.types import Entry, HardState

MAGIC: Final = 0x4C574F44
SEGMENT: Final = 1
HARD_STATE: Final = 2
ENTRIES: Final = 3
CONTINUED: Final = 4
"""The kind of the frame that ends a full log file. It says that the next file exists and its first write is synced."""
END: Final = 5
"""The kind of the frame that ends a batch. Its payload is the marker."""

NO_MARKER: Final = 0
MARKER_MIN: Final = 1 << 63
"""A smaller number in a marker's place is a byte count of an earlier format."""
_MARKER: Final = struct.Struct("<Q")
_MARKER_POSITION: Final = struct.calcsize("<IIQQQiI")
_MAGIC_BYTES: Final = MAGIC.to_bytes(4, "little")

ALIGNMENT: Final = 8
HEADER: Final = struct.Struct("<IIQQQiIQI")
_HEADER_CRC: Final = struct.Struct("<I")
HEADER_SIZE: Final = HEADER.size + _HEADER_CRC.size
_HEADER_WITH_CRC: Final = struct.Struct(f"{HEADER.format}I")
_new: Final = tuple.__new__
"""Builds a NamedTuple twice as fast as its constructor. A start decodes about 100,000 frames."""
PAYLOAD_BYTES_MAX: Final = 1 << 30

_SEGMENT: Final = struct.Struct("<8sqQ")
_SEGMENT_MAGIC: Final = b"ODRAWAL1"
_HARD_STATE: Final = struct.Struct("<QqQQB")
_DAMAGED: Final = 1
_INCOMPLETE: Final = 2
_ENTRIES: Final = struct.Struct("<QQQQHHI")
_PADDING: Final = tuple(bytes(count) for count in range(ALIGNMENT))
SEGMENT_BATCH_SIZE: Final = HEADER_SIZE + _SEGMENT.size + HEADER_SIZE + _MARKER.size
"""The size of a file to which no group has written yet."""
assert HEADER_SIZE % ALIGNMENT == _SEGMENT.size % ALIGNMENT == 0


class WalFormatError(Exception):
    """A write-ahead log file has an unknown format, or belongs to another node or position in the sequence."""


class Frame(NamedTuple):
    """A decoded record of the write-ahead log, with an intact header. `payload` is None if its CRC is wrong."""

    batch: int
    durable: int
    last_index: int
    group_id: int
    kind: int
    marker: int
    """It is 0 in the last frame of a batch, and only there."""
    payload: bytes | None
    end: int


class HardStateRecord(NamedTuple):
    """The payload of a hard state frame: a group's term, vote and commit index, and the end of its log at that time."""

    state: HardState
    last_index: int


class EntriesRecord(NamedTuple):
    """A stored write of Raft entries. It replaces a group's log from `first_index` on, or truncates it if empty."""

    first_index: int
    prev_term: int
    term: int
    commit: int
    entries: list[Entry]


class Part(NamedTuple):
    """A record that waits to be written to the write-ahead log. `encode_batch` adds its header."""

    group_id: int
    kind: int
    last_index: int
    payload: bytes


def segment_part(node_id: int, number: int) -> Part:
    return Part(0, SEGMENT, 0, _SEGMENT.pack(_SEGMENT_MAGIC, node_id, number))


def check_segment(payload: bytes, node_id: int, number: int) -> None:
    """Check a log file's first record. Raises WalFormatError if it names another format, node or file number."""
    magic, owner, found = _SEGMENT.unpack(payload)
    if magic != _SEGMENT_MAGIC:
        raise WalFormatError(f"the write-ahead log has an unknown format {magic!r}")
    if owner != node_id:
        raise WalFormatError(f"the write-ahead log belongs to node {owner}, this is node {node_id}")
    if found != number:
        raise WalFormatError(f"segment {number} of the write-ahead log says that it is segment {found}")


def hard_state_part(group_id: int, state: HardState, last_index: int) -> Part:
    flags = _DAMAGED * state.damaged | _INCOMPLETE * state.incomplete
    payload = _HARD_STATE.pack(state.term, state.vote, state.commit, last_index, flags)
    return Part(group_id, HARD_STATE, last_index, payload)


def decode_hard_state(payload: bytes) -> HardStateRecord:
    term, vote, commit, last_index, flags = _HARD_STATE.unpack(payload)
    state = HardState(term, vote, commit, bool(flags & _DAMAGED), bool(flags & _INCOMPLETE))
    return HardStateRecord(state, last_index)


def entries_parts(
    group_id: int, first_index: int, prev_term: int, entries: Sequence[Entry], commit: int
) -> list[Part]:
    """Encode Raft entries as write-ahead log records: one per run of the same term and kind, so nearly always one."""
    parts: list[Part] = []
    run: list[bytes] = []
    for end, (term, kind, data) in enumerate(entries, 1):
        run.append(data)
        if end < len(entries) and entries[end].term == term and entries[end].kind == kind:
            continue
        last_index = first_index + len(run) - 1
        # Why the minimum: a crash between two parts must not leave a commit index beyond the entries.
        head = _ENTRIES.pack(first_index, prev_term, term, min(commit, last_index), kind, 0, len(run))
        lengths = struct.pack(f"<{len(run)}I", *map(len, run))
        parts.append(_new(Part, (group_id, ENTRIES, last_index, b"".join([head, lengths, *run]))))
        first_index, prev_term, run = last_index + 1, term, []
    return parts


def end_part(group_id: int, last_index: int, last_term: int) -> Part:
    """Encode where a group's log ends. The term is included, because lost entries may have replaced older ones that end
    at the same index."""
    # The last index is 0, because the frame has no entry: it keeps no file alive, and its loss is harmless.
    return Part(group_id, ENTRIES, 0, _ENTRIES.pack(last_index + 1, last_term, last_term, 0, 0, 0, 0))


def decode_entries(payload: bytes) -> EntriesRecord:
    first_index, prev_term, term, commit, kind, _, count = _ENTRIES.unpack_from(payload)
    position = _ENTRIES.size + 4 * count
    if count == 1:
        entries = [_new(Entry, (term, kind, payload[position:]))]
    else:
        entries = []
        for length in struct.unpack_from(f"<{count}I", payload, _ENTRIES.size):
            end = position + length
            entries.append(_new(Entry, (term, kind, payload[position:end])))
            position = end
    return _new(EntriesRecord, (first_index, prev_term, term, commit, entries))


def new_marker() -> int:
    return MARKER_MIN | secrets.randbits(63)


def encode_batch(parts: Sequence[Part], batch: int, durable: int, marker: int) -> bytes:
    """Encode records, with their headers, as write number `batch`. `durable` is the last synced one."""
    assert marker >= MARKER_MIN, marker
    pieces: list[bytes] = []
    for group_id, kind, last_index, payload in (*parts, (0, END, 0, _MARKER.pack(marker))):
        size = len(payload)
        in_header = NO_MARKER if kind == END else marker
        header = HEADER.pack(
            MAGIC, size, batch, durable, last_index, group_id, kind, in_header, crc32c(payload)
        )
        pieces += header, _HEADER_CRC.pack(crc32c(header)), payload, _PADDING[-size % ALIGNMENT]
    return b"".join(pieces)


def continued(batch: int, marker: int) -> bytes:
    """Encode the record that ends a full log file. It says that write number `batch`, the first of the next file, is
    synced and follows, so that recovery notices if that file is lost."""
    without_end = slice(HEADER_SIZE)  # the batch goes on in the next file
    return encode_batch([Part(0, CONTINUED, 0, b"")], batch, batch, marker)[without_end]


def decode_frame(data: bytes, position: int) -> Frame | None:
    """The frame at `position`, or None where there is none (end of file, garbage, or a payload cut off)."""
    body = position + HEADER_SIZE
    if body > len(data):
        return None
    magic, size, batch, durable, last_index, group_id, kind, marker, payload_crc, header_crc = (
        _HEADER_WITH_CRC.unpack_from(data, position)
    )
    if magic != MAGIC or crc32c(data[position : body - 4]) != header_crc:
        return None
    end = body + size + -size % ALIGNMENT
    if size > PAYLOAD_BYTES_MAX or end > len(data):
        return None
    payload: bytes | None = data[body : body + size]
    if crc32c(payload) != payload_crc:
        payload = None
    return _new(Frame, (batch, durable, last_index, group_id, kind, marker, payload, end))


def find_frame(data: bytes, position: int, marker: int) -> int | None:
    """Return the position of the first intact frame with `marker` after `position`, to resume reading after garbage."""
    if marker == NO_MARKER:
        return _find_unmarked_frame(data, position)
    wanted = _MARKER.pack(marker)
    found = position + _MARKER_POSITION
    while (found := data.find(wanted, found + 1)) >= 0:
        if decode_frame(data, found - _MARKER_POSITION) is not None:
            return found - _MARKER_POSITION
    return None


def _find_unmarked_frame(data: bytes, position: int) -> int | None:
    checksum = _HEADER_CRC.pack(crc32c(data[position : position + HEADER.size]))
    if data.startswith(checksum, position + HEADER.size):
        return None  # the rest is a payload that is cut off, and a client's bytes in it may look like a frame
    while (position := data.find(_MAGIC_BYTES, position + 1)) >= 0:
        if position % ALIGNMENT == 0 and decode_frame(data, position) is not None:
            return position
    return None


def last_marker(data: bytes) -> int:
    """Return the marker of a file whose start is destroyed, from its last END frame. No entry follows that frame."""
    start_of_end = _MAGIC_BYTES + _MARKER.size.to_bytes(4, "little")
    position = len(data)
    while (position := data.rfind(start_of_end, 0, position)) >= 0:
        frame = decode_frame(data, position)
        if frame is not None and frame.kind == END and frame.payload is not None:
            return int.from_bytes(frame.payload, "little")
    return NO_MARKER


def is_blank(data: bytes) -> bool:
    """Whether a file is intact and has no entry of any group. Reading stops at the first entry."""
    position = 0
    while position < len(data):
        frame = decode_frame(data, position)
        if frame is None or frame.last_index:
            return False
        position = frame.end
    return True
