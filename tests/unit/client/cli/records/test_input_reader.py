import asyncio
import os
import threading

import pytest
from tests.unit.client.cli.records.splitters import rows_of

from odradek.client.cli.records.columns import InputColumns, InputRecord
from odradek.client.cli.records.input_format import InputFormat, lines_with_keys
from odradek.client.cli.records.input_reader import feed, whole


async def _values(files, cut):
    read = []
    values = [value async for batch in feed(files, cut, read.append) for value in batch.records.values]
    return values, sum(read)


async def test_files_one_after_another(tmp_path):
    (tmp_path / "a").write_bytes(b"1\n2")
    (tmp_path / "b").write_bytes(b"3\n")
    names = [str(tmp_path / "a"), str(tmp_path / "b")]
    assert await _values(names, lambda read: lines_with_keys(read, None)) == ([b"1", b"2", b"3"], 5)
    assert await _values(names, whole) == ([b"1\n2", b"3\n"], 5)


@pytest.mark.ci
async def test_more_than_fits_at_once(tmp_path):
    lines = [b"%d" % number * 50 for number in range(20_000)]
    (tmp_path / "a").write_bytes(b"\n".join(lines))
    values, _ = await _values([str(tmp_path / "a")], lambda read: lines_with_keys(read, None))
    assert values == lines


@pytest.mark.skipif(not os.path.exists("/proc/self/fd"), reason="no /proc here")
async def test_what_is_there_is_handed_over_before_more_comes():
    readable, writable = os.pipe()
    batches = feed([f"/proc/self/fd/{readable}"], lambda read: lines_with_keys(read, None), lambda _: None)
    os.write(writable, b"first\n")
    async with asyncio.timeout(30):
        assert rows_of((await anext(batches)).records) == [InputRecord(b"first", number=1)]
        os.write(writable, b"second\n")
        assert rows_of((await anext(batches)).records) == [InputRecord(b"second", number=2)]
        os.close(writable)
        with pytest.raises(StopAsyncIteration):
            await anext(batches)
    os.close(readable)


@pytest.mark.filterwarnings("error")
def test_input_that_comes_after_the_command_has_ended_is_dropped_quietly(tmp_path):
    has_ended, threads = threading.Event(), []

    def late(read):
        threads.append(threading.current_thread())
        yield InputColumns.of_records([InputRecord(b"first")])
        has_ended.wait()
        yield InputColumns.of_records([InputRecord(b"second")])

    async def take_one():
        await anext(feed([str(tmp_path / "a")], late, lambda _: None))

    (tmp_path / "a").touch()
    asyncio.run(take_one())
    has_ended.set()
    threads[0].join(30)
    assert not threads[0].is_alive()


async def test_errors_come_where_the_records_were_wanted(tmp_path):
    with pytest.raises(FileNotFoundError):
        await _values([str(tmp_path / "none")], whole)
    (tmp_path / "a").write_bytes(b"x a\n")
    # Nothing is read of the file before it: a second attempt would write its records twice.
    batches = feed([str(tmp_path / "a"), str(tmp_path)], whole, lambda _: None)
    with pytest.raises(IsADirectoryError, match=str(tmp_path)):
        await anext(batches)
    with pytest.raises(ValueError, match="line 1"):
        await _values([str(tmp_path / "a")], InputFormat("%p %s\\n").records)


@pytest.mark.parametrize("kind", [MemoryError, RecursionError])
async def test_any_error_of_the_reading_thread_ends_the_input(tmp_path, kind):
    def failing(read):
        raise kind

    (tmp_path / "a").touch()
    with pytest.raises(kind):
        await asyncio.wait_for(_values([str(tmp_path / "a")], failing), 5)
