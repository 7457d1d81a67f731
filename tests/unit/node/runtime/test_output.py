"""Output whose reader stopped, and output that is gone."""

import os

from odradek.node.runtime.output import NonBlockingOutput


def test_a_pipe_that_is_full_loses_lines_and_says_so():
    reader, writer = os.pipe()
    output = NonBlockingOutput(writer)
    for _ in range(100):
        output.write("x" * 4095 + "\n")
    taken = len(os.read(reader, 1 << 20)) // 4096
    output.write("after\n")
    output.write("last\n")
    text = os.read(reader, 1 << 20).decode()
    assert text == f"({100 - taken} lines are missing here: they could not be written)\nafter\nlast\n"
    os.close(reader)
    output.write("nobody reads this\n")
    os.close(writer)


def test_a_full_disk_is_no_error():
    descriptor = os.open("/dev/full", os.O_WRONLY)
    NonBlockingOutput(descriptor).write("line\n")
    os.close(descriptor)


def test_a_line_that_was_cut_is_ended_before_the_note():
    reader, writer = os.pipe()
    output = NonBlockingOutput(writer)
    output.write("x" * (2 << 20) + "\n")
    os.read(reader, 4 << 20)
    output.write("after\n")
    assert os.read(reader, 1 << 20) == b"\n(1 lines are missing here: they could not be written)\nafter\n"
    os.close(reader)
    os.close(writer)
