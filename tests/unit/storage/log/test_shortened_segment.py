"""Another program cuts a segment file while the log is open: reads give records or an error code."""

from contextlib import suppress
from dataclasses import replace

import pytest
from tests.support.in_process.storage_kit import NOW_MS, SMALL, Storage, append, read_all

from odradek.common.slices import finish
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.disk.os_disk import OsDisk
from odradek.storage.log.region import Region, RegionGoneError
from odradek.storage.partition.timestamps import search_timestamp


@pytest.mark.ci
@pytest.mark.parametrize("kept", [0, 10, 340, 370, 500, 900])
@pytest.mark.parametrize("state", ["active", "closed", "read after a restart", "unread after a restart"])
def test_a_read_gives_the_records_before_the_cut_and_then_an_error(tmp_path, kept, state):
    storage = Storage(OsDisk(), [str(tmp_path)])
    config = replace(SMALL, segment_bytes=5000 if state == "active" else 1500)
    log = storage.open(config)
    for _ in range(12):
        size = append(log, value=bytes(100)).size
    if "restart" in state:
        storage.restart()
        log = storage.open(config)
        read_all(log) if state.startswith("read") else log.load()
    with open(f"{log.path}/{0:020}.log", "r+b") as file:
        file.truncate(kept)
    for offset in reversed(range(8)):
        for max_bytes, copied_max in (10**6, 0), (10**6, None), (1, None), (400, 0):
            for on_ready in (lambda: None), None, None:  # a cold read and a broken region are tried again
                found = log.read(offset, max_bytes, 12, on_ready=on_ready, copied_max=copied_max)
                if isinstance(found, Region):
                    with suppress(RegionGoneError):
                        found = found.take(len(found))
            if offset < kept // size - 1:
                assert len(found) >= size and len(found) % size == 0
            elif offset >= kept // size:
                assert found is ErrorCode.CORRUPT_MESSAGE
    finish(search_timestamp(log, NOW_MS))
    assert 0 <= log.damaged_offset <= kept // size and not storage.failures
    storage.dirs.close()
