"""A process whose open files are all taken: the disk still gets one."""

import errno
import os
import resource

import pytest
from tests.support.descriptors import no_descriptors

from odradek.storage.disk import descriptors
from odradek.storage.disk.os_disk import OsDisk
from odradek.storage.disk.port import DiskFullError, replace_file


def test_the_limit_is_raised_and_a_reserve_is_kept():
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (200, before[1]))
    try:
        assert descriptors.raise_limit() == descriptors.limit() == before[1] - descriptors.RESERVED
        assert resource.getrlimit(resource.RLIMIT_NOFILE)[1] == before[1]
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, before)


def test_only_the_disk_gets_one_from_the_reserve(tmp_path):
    with no_descriptors():
        limit = descriptors.limit()
        os.close(descriptors.open_file(str(tmp_path), os.O_RDONLY))
        assert descriptors.limit() == limit
        with pytest.raises(OSError, match="Too many open files"):
            os.open(tmp_path, os.O_RDONLY)


def test_files_are_written_synced_and_replaced(tmp_path):
    disk = OsDisk()
    files = [disk.open(f"{tmp_path}/{number}", create=True) for number in range(40)]
    with no_descriptors():
        for file in files:
            file.append([b"x"])
        new = disk.open(f"{tmp_path}/new", create=True)
        new.append([b"y"])
        for file in [*files, new]:
            file.sync()
        replace_file(disk, f"{tmp_path}/small", b"z")
        assert disk.read(f"{tmp_path}/small") == b"z"
        assert disk.open_files < len(files)
    assert [file.pread(0, 9) for file in [*files, new]] == [b"x"] * 40 + [b"y"]
    for file in [*files, new]:
        file.close()


def test_without_a_reserve_a_file_is_refused_and_a_sync_waits(tmp_path, monkeypatch):
    disk = OsDisk()
    file = disk.open(f"{tmp_path}/f", create=True)
    file.append([b"x"])
    file.close()
    real_open, warnings = os.open, [errno.ENFILE, errno.ENFILE, errno.ENFILE]

    def full_system(path, flags, mode=0o777):
        if warnings:
            raise OSError(warnings.pop(), "Too many open files in system")
        return real_open(path, flags, mode)

    monkeypatch.setattr(os, "open", full_system)
    with pytest.raises(DiskFullError):
        disk.open(f"{tmp_path}/f")
    file.sync()
    assert not warnings
