"""Reads that do not wait for the disk, and the warming that follows a miss."""

import ctypes
import errno
import logging
import mmap
import os
import subprocess
import sys
from queue import SimpleQueue
from unittest.mock import Mock

import pytest

from odradek.storage.disk import page_cache
from odradek.storage.disk.memory_disk import MemoryDisk
from odradek.storage.disk.os_disk import OsDisk
from odradek.storage.disk.port import NotCachedError
from odradek.storage.manager.log_dirs import LogDirs

DATA = bytes(range(256)) * 160_000  # far more than the kernel reads ahead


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
    if sys.platform != "linux":
        pytest.skip("only Linux tells what is in its page cache")
    if subprocess.check_output(["stat", "-f", "-c", "%T", path]).strip() in (b"tmpfs", b"zfs"):
        pytest.skip("this file system does not evict files from the page cache")
    with open(path, "rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@pytest.mark.parametrize("kind", [MemoryDisk, pytest.param(OsDisk, marks=pytest.mark.ci)])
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


@pytest.fixture
def libc(monkeypatch):
    """The C library, in which a test may replace functions."""
    if sys.platform != "linux":
        pytest.skip("only Linux tells what is in its page cache")
    library = ctypes.CDLL(None, use_errno=True)
    monkeypatch.setattr(page_cache, "_libc", library)
    return library


def failing(number):
    def call(*arguments):
        ctypes.set_errno(number)
        return -1

    return Mock(side_effect=call)


@pytest.mark.parametrize("refuses_flag", [False, pytest.param(True, marks=pytest.mark.ci)])
def test_an_evicted_part_is_a_miss_whatever_python_and_the_file_system_offer(
    refuses_flag, libc, tmp_path, monkeypatch
):
    """conda-forge's Python has no RWF_NOWAIT, and overlayfs refuses it."""
    file = written(OsDisk(), tmp_path)
    evict(None, file.path)
    monkeypatch.delattr(os, "RWF_NOWAIT", raising=False)
    monkeypatch.setattr(os, "preadv", Mock(side_effect=NotImplementedError))
    if refuses_flag:
        libc.preadv2 = failing(errno.EOPNOTSUPP)
    page_cache.fill(file.path, 0, 5000)
    assert file.is_cached(7, 4993)
    assert not file.is_cached(7, len(DATA) - 7)
    page_cache.fill(file.path, 0, len(DATA))
    assert file.is_cached(7, len(DATA) - 7)
    file.close()


def test_a_short_read_is_a_miss_and_an_error_is_left_to_the_read(libc, tmp_path):
    file = written(OsDisk(), tmp_path, bytes(mmap.PAGESIZE) + b"data")
    libc.preadv2 = Mock(return_value=1)
    assert file.is_cached(mmap.PAGESIZE - 2, 4)
    for preadv2 in Mock(side_effect=[0]), Mock(side_effect=[1, 0]), failing(errno.EAGAIN):
        libc.preadv2 = preadv2
        assert not file.is_cached(mmap.PAGESIZE - 2, 4)
    libc.preadv2 = failing(errno.EIO)
    assert file.pread_cached(mmap.PAGESIZE, 4) == b"data"
    file.close()


def test_a_file_system_without_page_cache_is_read_at_once_and_logged_once(libc, tmp_path, caplog):
    caplog.set_level(logging.INFO)
    libc.preadv2 = failing(errno.EOPNOTSUPP)
    libc.mincore = Mock(return_value=0)  # no page is resident, even after a read
    disk = OsDisk()
    for folder in "a", "b":
        file = written(disk, tmp_path / folder, b"data")
        assert file.pread_cached(0, 4) == b"data"
        file.close()
    assert caplog.text.count("does not tell what is in its page cache") == 1
