"""The time index: the first batch that may have a time, its file, and damaged files."""

import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.storage.segment.time_index import TimeIndex


def _index():
    index = TimeIndex(100)
    for timestamp, offset in ((1000, 109), (2000, 129), (3000, 149)):
        index.maybe_append(timestamp, offset)
    return index


def test_lookup_begins_before_the_time():
    index = _index()
    assert index.entry_before(500) is None
    assert index.entry_before(1000) is None, (
        "the entry's own batch may hold the first such record, or one before it"
    )
    assert index.entry_before(1001) == (1000, 109)
    assert index.entry_before(2001) == (2000, 129)
    assert index.entry_before(9999) == (3000, 149)


def test_only_newer_times_make_entries():
    index = _index()
    for timestamp in (3000, 2999, -1):
        index.maybe_append(timestamp, 170)
    assert index.last_entry == (3000, 149)
    assert TimeIndex(0).last_entry is None


def test_truncate():
    index = _index()
    index.written = 3
    index.truncate_offsets(129)
    assert index.last_entry == (1000, 109)
    assert index.written == 1


def test_the_file_is_kafkas():
    index = _index()
    assert index.encode(2).hex() == "0000000000000bb800000031"
    decoded = TimeIndex.decode(100, index.encode())
    assert decoded is not None and decoded.encode() == index.encode() and decoded.written == 3


def test_damage_is_noticed():
    data = _index().encode()
    assert TimeIndex.decode(100, data[:-1]) is None
    assert TimeIndex.decode(100, data + bytes(12)) is None
    assert TimeIndex.decode(100, data + data[-12:]) is None


@given(st.binary(max_size=60))
def test_any_bytes_are_an_index_or_nothing(data):
    index = TimeIndex.decode(0, data)
    if index is not None:
        assert index.encode() == data


@pytest.mark.parametrize("at", [1, 1023, 1024, 1025, 2048])
def test_one_wrong_entry_among_many_is_found(at):
    entries = [struct.pack(">qi", number << 31, number) for number in range(2049)]
    for timestamp, offset, is_valid in (
        (at, at - 1, True),
        (at - 1, at, False),
        (at, at - 2, False),
        (-1, at, False),
    ):
        entries[at] = struct.pack(">qi", timestamp << 31, offset)
        index = TimeIndex.decode(0, b"".join(entries))
        assert index.encode() == b"".join(entries) if is_valid else index is None
