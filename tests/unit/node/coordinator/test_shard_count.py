"""The number of coordinator shards stays that of the cluster."""

import pytest

from odradek.node.coordinator.shard_count import check_shard_count, note_shard_count
from odradek.proto.kafka.config_types import ConfigError
from odradek.storage.disk.memory_disk import MemoryDisk


def test_another_number_is_refused_once_the_node_has_joined():
    disk = MemoryDisk()
    disk.makedirs("raft")
    check_shard_count(disk, "raft", 4)
    note_shard_count(disk, "raft", 8)
    check_shard_count(disk, "raft", 8)
    for count in (4, 9):
        with pytest.raises(ConfigError, match=f"is {count}, but .* over 8 shards: set it to 8"):
            check_shard_count(disk, "raft", count)


def test_a_full_disk_does_not_stop_the_node():
    disk = MemoryDisk()
    disk.makedirs("raft")
    disk.capacity = 0
    note_shard_count(disk, "raft", 8)
    disk.capacity = None
    check_shard_count(disk, "raft", 4)
    note_shard_count(disk, "raft", 8)
    with pytest.raises(ConfigError):
        check_shard_count(disk, "raft", 4)
