"""Moving replicas between directories: what is refused, and a move under load with everything that hangs on it."""

import asyncio
import os

import pytest
from tests.support.in_process.data_path import Place, Topic, World, batch

from odradek.common.slices import finish
from odradek.node.log_dirs.moves import STEP_BYTES, LogDirsService
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.disk.flusher import SteppedFlusher
from odradek.storage.disk.port import DiskError

UNIQUE = "c" * 32
NO_LIMIT = 1 << 62
D, E = os.path.abspath("d"), os.path.abspath("e")


def elsewhere(path):
    return E if path == D else D


class TwoDirectories(World):
    """A world with the log directories `d` and `e`, named by absolute paths; `flush` steps both flushers."""

    def __init__(self, rate=NO_LIMIT):
        self.steps, self.moved = [], []
        super().__init__(paths=("d", "e"))
        self.service = LogDirsService(
            self.replicas,
            self.dirs,
            lambda: self.topics.known.values(),
            lambda: 0,
            lambda: UNIQUE,
            lambda: rate,
            self.moved.append,
        )

    def _flusher(self, name, post, on_failure):
        self.steps.append(SteppedFlusher(name, None, on_failure))
        return self.steps[-1]

    def flush(self):
        for flusher in self.steps:
            flusher.step()
        self.turn()

    def log_dir(self, topic="t", index=0):
        return os.path.abspath(self.partition(topic, index).log.log_dir.path)

    def other(self):
        return elsewhere(self.log_dir())

    async def settle(self):
        """Until no move is under way."""
        while self.service._moves:
            self.flush()
            await asyncio.sleep(0)


def directory(world, path):
    (found,) = [log_dir for log_dir in world.dirs.dirs if os.path.abspath(log_dir.path) == path]
    return found


def filled(batches=5):
    world = TwoDirectories()
    for number in range(batches):
        world.produce(("t", 0, batch(3, producer_id=7, sequence=3 * number)))
    world.flush()
    return world


async def test_a_replica_moves_and_goes_on():
    world = filled()
    before, target = world.log_dir(), world.other()
    assert world.service.move(target, "t", 0) is ErrorCode.NONE
    assert world.log_dir() == before
    await world.settle()
    assert [(log.topic, log.partition, log.log_dir.path) for log in world.moved] == [
        ("t", 0, os.path.basename(target))
    ]
    partition = world.partition()
    assert world.log_dir() == target
    assert partition.replica.high_watermark == partition.log.high_watermark == 15
    produced = world.produce(("t", 0, batch(3, producer_id=7, sequence=15)))
    assert not produced.done
    world.flush()
    assert (produced.errors, produced.base_offsets) == (["NONE"], [15])
    again = world.produce(("t", 0, batch(3, producer_id=7, sequence=9)))
    assert again.base_offsets == [9], "a duplicate is known"


async def test_what_waits_for_a_sync_is_answered_by_the_move():
    world = filled()
    assert world.service.move(world.other(), "t", 0) is ErrorCode.NONE
    waiting = []
    for _ in range(4):
        waiting.append(world.produce(("t", 0, batch(1))))
        world.flush()
        await asyncio.sleep(0)
    last = world.produce(("t", 0, batch(1)))
    await world.settle()
    world.flush()
    assert [one.base_offsets for one in [*waiting, last]] == [[15], [16], [17], [18], [19]]
    assert world.partition().replica.high_watermark == 20


async def test_a_log_that_was_never_written_is_placed_at_once():
    world = TwoDirectories()
    target = world.other()
    assert world.service.move(target, "t", 0) is ErrorCode.NONE
    assert not world.service._moves
    produced = world.produce(("t", 0, batch(1)))
    world.flush()
    assert (produced.errors, world.log_dir()) == (["NONE"], target)


async def test_a_replica_that_is_there_or_on_its_way_stays_so():
    world = filled()
    here, there = world.log_dir(), world.other()
    assert world.service.move(here, "t", 0) is ErrorCode.NONE
    assert not world.service._moves
    assert world.service.move(there, "t", 0) is ErrorCode.NONE
    under_way = world.dirs.future("t", 0)
    assert world.service.move(there, "t", 0) is ErrorCode.NONE
    assert world.dirs.future("t", 0) is under_way
    assert world.service.move(here, "t", 0) is ErrorCode.NONE, "that gives the move up"
    assert world.dirs.future("t", 0) is None
    await world.settle()
    assert world.log_dir() == here


async def test_moves_that_are_refused():
    world = filled()
    world.topics.known["placed"] = Topic("placed", b"p" * 16, [Place(leader=2, isr=(2,), replicas=(2,))])
    move = world.service.move
    assert move("nowhere", "t", 0) is ErrorCode.LOG_DIR_NOT_FOUND
    assert move(E, "no", 0) is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert move(E, "t", 9) is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert move(E, "placed", 0) is ErrorCode.REPLICA_NOT_AVAILABLE
    assert move("nowhere", "x" * 240, 0) is ErrorCode.INVALID_TOPIC_EXCEPTION


async def test_a_lost_log_does_not_move_because_only_its_directory_knows_of_the_loss():
    world = filled()
    directory(world, world.log_dir()).lost_names.add("t-0")
    assert world.service.move(world.other(), "t", 0) is ErrorCode.KAFKA_STORAGE_ERROR


async def test_a_log_that_returns_to_a_directory_that_missed_it_can_move_again():
    """A kill soon after a move leaves the log's name in the checkpoints of its old directory."""
    world = filled()
    directory(world, world.other()).lost_names.add("t-0")
    for _ in range(2):
        assert world.service.move(world.other(), "t", 0) is ErrorCode.NONE
        await world.settle()


async def test_nothing_moves_while_a_directory_is_offline():
    world = filled()
    here, other = world.log_dir(), directory(world, world.other())
    other.fail(DiskError(other.path, "broken"))
    assert world.service.move(world.other(), "t", 0) is ErrorCode.KAFKA_STORAGE_ERROR
    assert world.log_dir() == here


async def test_a_target_that_fails_ends_the_move_and_nothing_else():
    world = filled()
    here, target = world.log_dir(), directory(world, world.other())
    assert world.service.move(world.other(), "t", 0) is ErrorCode.NONE
    await asyncio.sleep(0)
    target.fail(DiskError(target.path, "broken"))
    await world.settle()
    produced = world.produce(("t", 0, batch(1)))
    world.flush()
    assert (produced.errors, world.log_dir()) == (["NONE"], here)


async def test_a_deleted_topic_ends_its_move():
    world = filled()
    assert world.service.move(world.other(), "t", 0) is ErrorCode.NONE
    await asyncio.sleep(0)
    gone = world.topics.known.pop("t")
    world.replicas.on_topics_changed([gone], [])
    await world.settle()
    assert world.dirs.get("t", 0) is None


async def test_two_moves_at_once_and_the_others_wait():
    world = TwoDirectories()
    partitions = [("t", 0), ("t", 1), ("u", 0), ("u", 1)]
    for topic, index in partitions:
        world.produce((topic, index, batch(1)))
    world.flush()
    for topic, index in partitions:
        target = elsewhere(world.log_dir(topic, index))
        assert world.service.move(target, topic, index) is ErrorCode.NONE
    for _ in range(5):
        await asyncio.sleep(0)
    assert len([1 for one in partitions if (found := world.dirs.future(*one)) and found.size_bytes]) == 2
    await world.settle()
    assert not any(world.dirs.future(*one) for one in partitions)


async def test_a_stop_ends_moves_under_way():
    world = filled()
    assert world.service.move(world.other(), "t", 0) is ErrorCode.NONE
    await world.service.stop()
    assert not world.service._moves


@pytest.mark.parametrize("rate", [1, NO_LIMIT])
async def test_the_pace_is_that_of_the_configuration(rate):
    world = TwoDirectories(rate)
    for _ in range(3):
        world.produce(("t", 0, batch(1, value=b"v" * 300_000)))
    world.flush()
    assert world.service.move(world.other(), "t", 0) is ErrorCode.NONE
    for _ in range(20):
        world.flush()
        await asyncio.sleep(0)
    future = world.dirs.future("t", 0)
    if rate == 1:
        assert future is not None and future.size_bytes <= STEP_BYTES
        await world.service.stop()
    else:
        assert future is None


def test_replicas_that_were_never_written_are_listed_empty_where_they_will_be():
    world = filled()
    world.topics.known["u"].partitions = [
        Place(directories=(b"d" * 16,)),
        Place(directories=(b"?" * 16,)),  # of a disk that is away
        Place(leader=2, replicas=(2,)),
        Place(leader=2, replicas=(2, 1)),
    ]
    world.replicas.wanted_path = lambda partition_image: (
        "d" if b"d" * 16 in partition_image.directories else None
    )
    found = {
        (topic, index): (log_dir.path, size)
        for log_dir in finish(world.service.directories(None))
        for topic, index, size in log_dir.partitions
    }
    assert found.keys() == {("t", 0), ("t", 1), ("u", 0), ("u", 3), ("led", 0)}
    assert found["t", 0][0] == world.log_dir() and found["t", 0][1] > 0
    assert found["u", 0] == (D, 0)
    assert {size for key, (_, size) in found.items() if key != ("t", 0)} == {0}
    world.produce(("t", 1, batch()))
    assert world.log_dir("t", 1) == found["t", 1][0]
    (only,) = [
        one
        for log_dir in finish(world.service.directories([("u", 0), ("u", 2)]))
        for one in log_dir.partitions
    ]
    assert only == ("u", 0, 0)
