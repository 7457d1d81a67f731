import asyncio
import io
import os

import pytest

from odradek.client.cli.records import pipe_tracking
from odradek.client.cli.records.pipe_tracking import TrackedOutput


class Pipe:
    def __init__(self):
        self.reader, writer = os.pipe()
        self.out = os.fdopen(writer, "wb")
        self.output = TrackedOutput(self.out)

    async def collect(self):
        return [record async for records in self.output.rest() for record in records]

    def rest(self):
        return asyncio.run(self.collect())

    def read(self, count):
        assert len(os.read(self.reader, count)) == count

    def close(self):
        os.close(self.reader)
        self.reader = -1


@pytest.fixture
def pipe(monkeypatch):
    monkeypatch.setattr(pipe_tracking, "SETTLE_S", 0)
    pipe = Pipe()
    yield pipe
    if pipe.reader >= 0:
        pipe.close()
    pipe.out.close()


def test_a_file_takes_records_at_once():
    out = io.BytesIO()
    output = TrackedOutput(out)
    output.write(["a", "b"], [b"a\n", b"b\n"])
    assert (output.taken(), output.taken(), out.getvalue()) == (["a", "b"], [], b"a\nb\n")


def test_records_in_the_pipe_are_not_taken(pipe):
    pipe.output.write(["a", "b", "c"], [b"a\n", b"b\n", b"c\n"])
    assert pipe.output.taken() == pipe.output.taken() == []
    pipe.read(5)
    assert pipe.output.taken() == []  # the reader may close the pipe still
    assert pipe.output.taken() == ["a", "b"]
    pipe.read(1)
    assert pipe.rest() == ["c"]


@pytest.mark.parametrize(("read", "begun"), [(0, []), (1, []), (2, ["a"]), (6, ["a"])])
def test_a_closed_pipe_leaves_the_first_record_that_was_read(pipe, read, begun):
    pipe.output.write(["a", "b", "c"], [b"a\n", b"b\n", b"c\n"])
    if read:
        pipe.read(read)
    pipe.close()
    with pytest.raises(BrokenPipeError):
        pipe.output.taken()
    with pytest.raises(BrokenPipeError):
        pipe.rest()
    assert pipe.output.begun() == begun


def test_a_reader_may_wait_for_the_end_of_the_command(pipe, monkeypatch):
    monkeypatch.setattr(pipe_tracking, "_BEGIN_S", 0)
    pipe.output.write(["a"], [b"a\n"])
    assert pipe.rest() == ["a"]


def test_where_reads_cannot_be_seen_only_a_reader_that_stays_takes_the_last_records(pipe, monkeypatch):
    monkeypatch.setattr("fcntl.ioctl", lambda *_: 0)
    monkeypatch.setattr(pipe_tracking, "_BEGIN_S", 0)
    pipe.output = TrackedOutput(pipe.out)
    pipe.output.write(["a"], [b"a\n"])
    assert pipe.output.taken() == pipe.output.taken() == []
    with pytest.raises(TimeoutError):
        asyncio.run(asyncio.wait_for(pipe.collect(), 0.05))
    monkeypatch.setattr(pipe_tracking, "_UNSEEN_S", 0)
    assert pipe.rest() == ["a"]
    pipe.output.write(["b"], [b"b\n"])
    pipe.close()
    with pytest.raises(BrokenPipeError):
        pipe.rest()
    assert pipe.output.begun() == []


def test_a_reader_that_stops_in_the_middle_leaves_the_rest(pipe, monkeypatch):
    monkeypatch.setattr(pipe_tracking, "_STALL_S", 0)
    pipe.output.write(["a", "b"], [b"a\n", b"b\n"])
    pipe.read(2)
    with pytest.raises(BrokenPipeError):
        pipe.rest()
