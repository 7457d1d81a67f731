"""The small files beside the logs: Kafka's text, and what is made of a damaged one."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support.in_process.storage_kit import read_offsets

from odradek.storage.directory.checkpoints import (
    OffsetFile,
    decode_partition_metadata,
    encode_partition_metadata,
)
from odradek.storage.disk.flusher import SteppedFlusher
from odradek.storage.disk.maintenance_steps import do_now
from odradek.storage.disk.memory_disk import MemoryDisk
from odradek.storage.disk.sync_queue import SyncQueue


def decode_offsets(data):
    disk = MemoryDisk()
    disk.makedirs("d")
    disk.open("d/f", create=True).append([data])
    return read_offsets(disk, "d/f")


def write_offsets(disk, offsets):
    disk.makedirs("d")
    file = OffsetFile(disk, SyncQueue("d", SteppedFlusher("d", None, pytest.fail)), "f")
    file.update(offsets)
    do_now(file.write())
    return disk.read("d/f")


def test_offsets_are_kafkas_text():
    data = write_offsets(MemoryDisk(), {"a-b-0": 7, "t-12": 3})
    assert data == b"0\n2\na-b 0 7\nt 12 3\n"
    assert decode_offsets(data) == {"a-b-0": 7, "t-12": 3}
    assert write_offsets(MemoryDisk(), {}) == b"0\n0\n"


@pytest.mark.parametrize(
    "data",
    [b"", b"0\n", b"1\n0\n", b"0\n2\nt 0 1\n", b"0\n1\nt 0\n", b"0\n1\nt 0 x\n", b"\0\0\0\0", b"0\nx\n"],
)
def test_a_damaged_checkpoint_is_none(data):
    assert decode_offsets(data) is None


@given(st.binary(max_size=80))
def test_any_bytes_are_offsets_or_none(data):
    decode_offsets(data)
    decode_partition_metadata(data)


def test_files_survive_a_power_cut():
    disk = MemoryDisk()
    disk.makedirs("d")
    disk.sync_dir("")
    assert read_offsets(disk, "d/f") is None
    write_offsets(disk, {"t-0": 1})
    write_offsets(disk, {"t-0": 2})
    disk.crash()
    assert read_offsets(disk, "d/f") == {"t-0": 2}
    disk.open("d/f").truncate(1)
    assert read_offsets(disk, "d/f") is None


def test_partition_metadata():
    topic_id = bytes.fromhex("f04d20197e634c3bba91f02344b8c175")
    data = encode_partition_metadata(topic_id)
    assert data == b"version: 0\ntopic_id: 8E0gGX5jTDu6kfAjRLjBdQ\n"
    assert decode_partition_metadata(data) == topic_id
    for damaged in (b"", b"version: 0\n", b"version: 1\ntopic_id: 8E0gGX5jTDu6kfAjRLjBdQ\n", data[:-9]):
        assert decode_partition_metadata(damaged) is None
