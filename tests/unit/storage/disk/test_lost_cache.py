"""What may be missing after a power cut, and what is there after every other end."""

import sys

import pytest
from tests.support.in_process.storage_kit import Storage, append

from odradek.storage.disk.lost_cache import BOOT, boot_of_system
from odradek.storage.disk.os_disk import OsDisk
from odradek.storage.disk.port import DiskSyncError


def written():
    """t-0 is on disk; t-1 has records that nothing was told to sync."""
    storage = Storage()
    storage.dirs.on_losses_known()
    append(storage.open())
    storage.flush()
    append(storage.open(partition=1))
    return storage


def lacking(storage):
    return [partition for partition in range(3) if storage.dirs.may_lack_records("t", partition)]


def test_a_killed_process_leaves_everything():
    storage = written()
    storage.kill()
    assert not storage.dirs.have_lost_writes and lacking(storage) == []


def test_a_power_cut_may_take_the_end_of_every_log_or_all_of_it_until_that_is_known():
    storage = written()
    storage.crash()
    assert storage.dirs.have_lost_writes and lacking(storage) == [0, 1, 2]
    storage.kill()
    assert lacking(storage) == [0, 1, 2], "the first process may not have told it"
    storage.dirs.on_losses_known()
    storage.kill()
    assert lacking(storage) == []


def test_a_clean_end_leaves_everything_to_the_next_boot():
    storage = written()
    storage.dirs.close()
    storage.crash()
    assert lacking(storage) == []
    storage.kill()
    assert lacking(storage) == [], "it is written in the new boot"


def test_a_log_without_a_clean_end_may_lack_records_though_the_others_have_one():
    storage = written()
    storage.kill()
    storage.open()
    storage.open(partition=1).load()
    storage.dirs.close()
    storage.crash()
    assert lacking(storage) == [0]


def test_data_of_a_release_that_named_no_boot_may_lack_records():
    storage = written()
    storage.disk.remove(f"data/{BOOT}")
    storage.kill()
    assert lacking(storage) == [0, 1, 2]


def test_after_a_failed_sync_the_page_cache_proves_nothing():
    storage = written()
    storage.dirs.dirs[0].fail(DiskSyncError("data/x", "broken"))
    storage.kill()
    assert lacking(storage) == [0, 1, 2]


@pytest.mark.skipif(sys.platform not in ("linux", "darwin"), reason="other systems do not name their boots")
def test_the_system_names_its_boot():
    assert len(boot_of_system()) == 36
    assert OsDisk().boot_id() == boot_of_system()
