"""What the helpers of the disk port promise over a power cut."""

import pytest

from odradek.storage.disk.memory_disk import MemoryDisk
from odradek.storage.disk.port import DiskError, make_directory

PATH = "some/deep/place"


def test_a_directory_is_durable_also_when_the_process_that_made_it_failed():
    trial = MemoryDisk()
    make_directory(trial, PATH)
    for call in range(1, trial.calls + 1):
        disk = MemoryDisk()
        disk.fail_call(call)
        with pytest.raises(DiskError):
            make_directory(disk, PATH)
        disk.heal()
        make_directory(disk, PATH)
        disk.crash()
        assert disk.exists(PATH), f"call {call} had failed"


def test_a_directory_whose_parent_cannot_be_opened_can_be_used():
    disk = MemoryDisk()
    disk.makedirs(PATH)
    disk.fail_call(3)
    disk.log = []
    make_directory(disk, PATH)
    assert disk.log[-1] == "sync_dir some/deep"


def test_the_parent_of_a_directory_in_use_is_left_alone():
    disk = MemoryDisk()
    disk.makedirs(f"{PATH}/orders-0")
    disk.log = []
    make_directory(disk, PATH)
    assert not any(call.startswith("sync") for call in disk.log)
