"""Uploads reuse their buffers, but never one from which a write may still be reading."""

import asyncio
from functools import partial

import pytest
from tests.support.in_process.virtual_loop import VirtualLoop

from odradek.node.runtime.deadline_timer import DeadlineTimer
from odradek.node.runtime.memory_limit import MemoryLimit
from odradek.node.tiers.object_format import ObjectWriter
from odradek.node.tiers.spare_buffers import KEPT_MS, SpareBuffers


@pytest.fixture
def runner():
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        yield runner


def new_buffers(runner, memory):
    return SpareBuffers(memory, partial(DeadlineTimer, runner.get_loop()))


def test_a_spare_buffer_counts_as_memory_until_it_is_taken_or_has_waited_too_long(runner):
    memory = MemoryLimit(1 << 20)
    buffers = new_buffers(runner, memory)
    earlier, later = bytearray(1000), bytearray(2000)
    buffers.give(earlier)
    runner.run(asyncio.sleep(0.6 * KEPT_MS / 1000))
    buffers.give(later)
    assert memory.used_bytes == len(earlier) + len(later)
    runner.run(asyncio.sleep(0.6 * KEPT_MS / 1000))
    assert memory.used_bytes == len(later)
    assert buffers.take() is later
    assert memory.used_bytes == 0
    assert buffers.take() == b""


def test_a_buffer_that_is_still_being_sent_is_not_reused(runner):
    buffers = new_buffers(runner, MemoryLimit(1 << 20))
    buffer = bytearray(b"object")
    with memoryview(buffer) as sent:
        buffers.give(buffer)
        assert buffers.take() is not buffer
        assert sent == b"object"


@pytest.mark.parametrize("old_size", [1, 100, 110, 200, 10_000])
def test_an_object_has_nothing_of_what_its_buffer_held(old_size):
    def written(buffer):
        writer = ObjectWriter(buffer)
        writer.add_block(b"a" * 100, [(7, 0, 9)], end_offset=5, max_timestamp=1)
        writer.add_block(b"b" * 50, [], end_offset=10, max_timestamp=2)
        return writer.finish(), writer.size, writer.data

    assert written(bytearray(b"x" * old_size)) == written(bytearray())
