import tempfile
from contextlib import closing

import pytest

from odradek.client.cli import exits
from odradek.client.cli.records import batch_spool
from odradek.client.cli.records.batch_spool import BatchSpool
from odradek.client.cli.records.columns import InputColumns
from odradek.client.cli.records.input_reader import InputBatch

BATCHES = [InputBatch(name, InputColumns.of_values([name.encode() * 600], [1])) for name in "abc"]


@pytest.fixture
def spool(monkeypatch):
    monkeypatch.setattr(batch_spool, "_MEMORY_BYTES", 1000)
    with closing(BatchSpool()) as opened:
        yield opened


async def test_batches_return_with_their_progress(spool):
    for batch in BATCHES:
        spool.on_read(7)
        spool.add(batch)
    progress = []
    assert [batch async for batch in spool.batches(progress.append)] == BATCHES
    assert progress == [7, 7, 7]


def test_only_a_large_input_needs_a_folder(spool, monkeypatch, tmp_path):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "none"))
    spool.add(BATCHES[0])
    with pytest.raises(exits.CommandError, match="set TMPDIR"):
        spool.add(BATCHES[1])
