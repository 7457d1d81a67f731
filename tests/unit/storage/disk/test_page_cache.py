"""Reads that do not wait for the disk, and the warming that follows a miss."""

import errno
import os
from queue import SimpleQueue
from unittest.mock import Mock

import pytest

from odradek.storage.disk import page_cache
from odradek.storage.disk.memory_disk import MemoryDisk
from odradek.storage.disk.os_disk import OsDisk
from odradek.storage.disk.port import NotCachedError
from odradek.storage.manager.log_dirs import LogDirs

DATA = bytes(range(256)) * 40_000


def written(disk, folder, data=DATA):
    disk.makedirs(str(folder))
    file = disk.open(f"{folder}/file", create=True)
    file.append([data])
    file.sync()
    return file


def evict(disk, path):
    if isinstance(disk, MemoryDisk):
        disk.evict()
        return
    with open(path, "rb") as file:
        try:
            page_cache.is_cached(file.fileno(), 0, 1)
        except (OSError, NotImplementedError) as refusal:
            pytest.skip(f"this file system has no RWF_NOWAIT: {refusal}")
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@pytest.mark.parametrize("kind", [MemoryDisk, OsDisk])
def test_an_evicted_range_is_a_miss_until_it_is_warmed(kind, tmp_path):
    disk, posted, done = kind(), SimpleQueue(), Mock()
    file = written(disk, tmp_path)
    evict(disk, file.path)
    dirs = LogDirs(disk, [str(tmp_path)], posted.put)
    with pytest.raises(NotCachedError) as miss:
        file.pread_cached(7, len(DATA))

    def warm():
        done.reset_mock()
        dirs.dirs[0].warm(miss.value, done)
        while not done.called:
            posted.get(timeout=10)()

    warm()
    assert file.pread_cached(7, len(DATA)) == DATA[7:]
    file.close()
    disk.remove(file.path)
    warm()
    assert dirs.dirs[0].error is None, "a file that was deleted meanwhile is no failure"
    dirs.close()


def test_a_short_read_is_a_miss_and_a_refusal_is_remembered(tmp_path, monkeypatch):
    file = written(OsDisk(), tmp_path, bytes(4096) + b"data")
    answers = [0, 1, 0, BlockingIOError(), OSError(errno.EOPNOTSUPP, "not supported")]
    monkeypatch.setattr(page_cache, "_NOWAIT", 8)
    monkeypatch.setattr(os, "preadv", Mock(side_effect=answers))
    for _ in range(3):
        with pytest.raises(NotCachedError):
            file.pread_cached(4094, 4)
    assert file.pread_cached(4096, 4) == file.pread_cached(4096, 4) == b"data"
    file.close()
