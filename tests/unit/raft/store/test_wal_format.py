"""Frames: what is written is read, and what was damaged is noticed."""

import pytest

from odradek.raft.core.types import NOOP, NORMAL, Entry, HardState
from odradek.raft.store.wal_format import (
    ALIGNMENT,
    END,
    ENTRIES,
    HARD_STATE,
    HEADER_SIZE,
    NO_MARKER,
    WalFormatError,
    check_segment,
    decode_entries,
    decode_frame,
    decode_hard_state,
    encode_batch,
    entries_parts,
    find_frame,
    hard_state_part,
    new_marker,
    segment_part,
)

MARKER = new_marker()
LOG = [Entry(1, NOOP, b""), Entry(1, NORMAL, b"a"), Entry(1, NORMAL, b"bc"), Entry(2, NORMAL, b"d" * 100)]


def test_entries_are_cut_into_runs_of_one_term_and_kind():
    parts = entries_parts(7, 10, 1, LOG, 12)
    records = [decode_entries(part.payload) for part in parts]
    assert [(record.first_index, record.prev_term, record.term) for record in records] == [
        (10, 1, 1),
        (11, 1, 1),
        (13, 1, 2),
    ]
    assert [part.last_index for part in parts] == [10, 12, 13]
    # A crash between two frames must not leave a commit index beyond the entries.
    assert [record.commit for record in records] == [10, 12, 12]
    assert [entry for record in records for entry in record.entries] == LOG


@pytest.mark.parametrize(
    "state", [HardState(5, 0, 9, True), HardState(5, 0, 9, False, True), HardState(1 << 60, -1, 0, False)]
)
def test_hard_state(state):
    record = decode_hard_state(hard_state_part(3, state, 17).payload)
    assert (record.state, record.last_index) == (state, 17)


def test_each_frame_of_a_batch_has_the_marker_but_the_one_that_ends_it():
    parts = [hard_state_part(-3, HardState(1), 0), *entries_parts(4, 1, 0, LOG, 0)]
    data = encode_batch(parts, 8, 6, MARKER)
    position, frames = 0, []
    while position < len(data):
        frame = decode_frame(data, position)
        assert frame is not None and frame.end % ALIGNMENT == 0
        frames.append(frame)
        position = frame.end
    assert [(f.batch, f.durable, f.group_id, f.kind, f.marker) for f in frames] == [
        (8, 6, -3, HARD_STATE, MARKER),
        *[(8, 6, 4, ENTRIES, MARKER)] * 3,
        (8, 6, 0, END, NO_MARKER),
    ]


def test_every_flipped_bit_of_a_frame_is_noticed():
    payload_size = len(entries_parts(4, 1, 0, LOG[1:3], 0)[0].payload)
    data = encode_batch(entries_parts(4, 1, 0, LOG[1:3], 0), 8, 6, MARKER)
    for position in range(HEADER_SIZE + payload_size):
        for bit in range(8):
            damaged = bytearray(data)
            damaged[position] ^= 1 << bit
            frame = decode_frame(bytes(damaged), position=0)
            assert frame is None or frame.payload is None, (position, bit)


def test_the_next_frame_is_found_after_garbage():
    frame = encode_batch(entries_parts(4, 1, 0, LOG[1:3], 0), 8, 6, MARKER)
    data = b"DOWL" * 10 + frame
    assert find_frame(data, 0, MARKER) == find_frame(data, 0, NO_MARKER) == 40
    assert find_frame(data, 0, new_marker()) is None
    assert find_frame(frame, 0, MARKER) is None


@pytest.mark.parametrize(("node_id", "number"), [(2, 5), (1, 6)])
def test_the_file_of_another_node_or_place_is_refused(node_id, number):
    payload = segment_part(1, 5).payload
    check_segment(payload, 1, 5)
    with pytest.raises(WalFormatError):
        check_segment(payload, node_id, number)
