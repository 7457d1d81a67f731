from odradek.storage.disk.failed_sync import clear_failed_sync, has_failed_sync, mark_failed_sync
from odradek.storage.disk.memory_disk import MemoryDisk


def test_a_warning_lasts_until_it_is_lifted():
    disk = MemoryDisk()
    disk.makedirs("d")
    assert not has_failed_sync(disk, "d")
    mark_failed_sync(disk, "d")
    assert has_failed_sync(disk, "d")
    clear_failed_sync(disk, "d")
    assert not has_failed_sync(disk, "d")


def test_a_power_cut_takes_the_warning_with_what_it_warns_of():
    disk = MemoryDisk()
    disk.makedirs("d")
    disk.sync_dir(".")
    mark_failed_sync(disk, "d")
    disk.crash()
    assert not has_failed_sync(disk, "d")


def test_a_disk_that_takes_nothing_is_not_an_error_more():
    disk = MemoryDisk()
    disk.makedirs("d")
    disk.fail_call(1)
    mark_failed_sync(disk, "d")
    assert not has_failed_sync(disk, "d")
