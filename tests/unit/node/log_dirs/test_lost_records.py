from tests.support.in_process.replication_world import NOW_MS, Place, Topic, batch

from odradek.node.log_dirs.lost_records import logs_that_may_lack_records
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.disk.flusher import SteppedFlusher
from odradek.storage.disk.memory_disk import MemoryDisk
from odradek.storage.log_config import LogConfig
from odradek.storage.manager.log_dirs import LogDirs

RELAXED = LogConfig(flush_messages=10_000)


def started(disk):
    dirs = LogDirs(disk, ["data"], lambda step: None, flusher=SteppedFlusher)
    dirs.start(0)
    return dirs


def test_after_a_power_cut_topics_of_this_node_that_do_not_flush_each_record():
    topics = [
        Topic("relaxed", b"r" * 16, (Place((1, 2), (1, 2), 1), Place((2, 3), (2, 3), 2))),
        Topic("elsewhere", b"e" * 16, (Place((1, 2), (1, 2), 1),)),
        Topic("strict", b"s" * 16, (Place((2, 3), (2, 3), 2),)),
    ]
    configs = {"relaxed": RELAXED, "elsewhere": RELAXED, "strict": LogConfig()}
    disk = MemoryDisk()
    dirs = started(disk)
    dirs.on_losses_known()
    dirs.release_locks()
    assert logs_that_may_lack_records(started(disk), topics, 3, configs.__getitem__) == []
    disk.crash()
    assert logs_that_may_lack_records(started(disk), topics, 3, configs.__getitem__) == [(b"r" * 16, -1)]


def test_partitions_that_lost_their_directory():
    disk = MemoryDisk()
    dirs = started(disk)
    for name in ("lost", "whole", "deleted"):
        for index in 0, 1:
            log = dirs.open(name, index, name.encode().ljust(16), LogConfig())
            assert log.append_as_leader(batch(1), 0, NOW_MS).error is ErrorCode.NONE
    dirs.close()
    for name in ("lost", "deleted"):
        disk.remove_tree(f"data/{name}-0")
    topics = [
        Topic(name, name.encode().ljust(16), (Place((1, 2), (1, 2), 1),) * 3) for name in ("lost", "whole")
    ]
    found = logs_that_may_lack_records(started(disk), topics, 1, lambda name: LogConfig())
    assert found == [(b"lost".ljust(16), 0), (b"lost".ljust(16), 2)], (
        "2 may have been too young for a checkpoint"
    )
