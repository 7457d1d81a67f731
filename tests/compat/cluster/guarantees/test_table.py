"""Runs each row of docs/use/guarantees.md against the Python client and generated gRPC stubs, on three nodes."""

import asyncio
import itertools
import re
from contextlib import AsyncExitStack

import pytest
from tests.compat.cluster.guarantees.drivers import DRIVERS, PythonReader
from tests.support.places import ROOT
from tests.support.processes.grpc_cluster import NODES, GrpcCluster
from tests.support.processes.presets import OF_THREE, QUICK_GROUPS
from tests.support.waiting import until

from odradek.client import Admin, Position, Producer, TopicPartition

SCENARIOS = {}
SHARDS = int(OF_THREE["offsets.topic.num.partitions"])
_numbers = itertools.count(1)


def row(situation):
    def register(scenario):
        SCENARIOS[situation] = scenario
        return scenario

    return register


class Stage:
    """One scenario's topic, and the clients of one driver. The group has the topic's name."""

    def __init__(self, cluster, stack, driver, protocol, how_to_stop, caplog):
        self.cluster, self.caplog = cluster, caplog
        self._stack, self._protocol, self._how_to_stop = stack, protocol, how_to_stop
        self._reader, self._writer = DRIVERS[driver]
        self.admin, self._producer = Admin(cluster.addresses()), Producer(cluster.addresses())
        self._producer.start()
        stack.push_async_callback(self.admin.close)
        stack.push_async_callback(self._producer.close)

    async def create(self, *replicas):
        """Create the stage's next topic, with a partition on each list of nodes."""
        self.topic = f"guarantee-{next(_numbers)}"
        self.first = TopicPartition(self.topic, 0)
        replicas = replicas or [NODES]
        await self.admin.create_topic(self.topic, assignments=replicas, configs={"min.insync.replicas": 1})
        await asyncio.to_thread(self.cluster.await_in_sync, {self.topic: len(replicas)}, len(replicas[0]))

    async def create_with_group(self):
        """Create a topic and its group, and return the group's coordinator."""
        await self.create()
        await self.admin.set_group_offsets(self.topic, {self.first: 0})
        return (await self.admin.get_group(self.topic)).coordinator_id

    async def write(self, *values, partition=0):
        await (await self._producer.send_many(self.topic, values, partition=partition))

    async def reader(self, name="one", reset="earliest", node=1):
        """Return a member that has partitions. It takes the place of an earlier one with its name."""
        reader = self._reader(
            self.cluster.addresses(node).split(","), self.topic, name, reset, self._protocol
        )
        self._stack.push_async_callback(reader.crash)
        await reader.until(lambda: reader.partitions)
        return reader

    def writer(self, name=""):
        writer = self._writer(self.cluster.addresses().split(","), self.topic, name)
        self._stack.push_async_callback(writer.close)
        return writer

    async def committed(self, group=None):
        offsets = self.admin.list_group_offsets(group or self.topic)
        return {one.partition: one.offset async for one in offsets}

    async def end(self, partition=0):
        tp = TopicPartition(self.topic, partition)
        return (await self.admin.list_offsets({tp: Position.latest()}))[tp]

    async def move_leader(self):
        """Make node 2 the leader of the first partition, in place of node 1."""
        await self.admin.alter_reassignments({self.first: [2, 3, 1]})
        await self.admin.elect_leaders([self.first])
        await asyncio.to_thread(self.cluster.leader_of, self.topic, besides=[1])

    async def stop(self, node):
        await asyncio.to_thread(getattr(self.cluster, self._how_to_stop), node)


@row("Start")
async def start(stage):
    await stage.create()
    await stage.write(b"a", b"b")
    first = await stage.reader()
    assert await first.until_read(b"b") == [b"a", b"b"]
    assert await first.commit(1) == ""
    await first.crash()
    assert await (await stage.reader()).until_read(b"b") == [b"b"]


@row("Start at the end")
async def start_at_the_end(stage):
    await stage.create()
    await stage.write(b"old")
    first = await stage.reader(reset="latest")
    assert await stage.committed() == {0: 1}
    await stage.write(b"a")
    await first.until_read(b"a")
    await first.crash()
    await stage.write(b"b")
    assert await (await stage.reader(reset="latest")).until_read(b"b") == [b"a", b"b"]


@row("New partition")
async def new_partition(stage):
    """Two members, because a classic group then waits for their release, and the record precedes the assignment."""
    await stage.create(NODES, NODES)
    await stage.write(b"old")
    first = await stage.reader(reset="latest")
    second = await stage.reader("two", reset="latest")
    await first.until(lambda: len(first.partitions) == 1)
    first.may_release.clear()
    await stage.admin.create_partitions(stage.topic, 3)
    await stage.write(b"a", partition=2)
    first.may_release.set()
    await first.until(lambda: first.values or second.values)
    assert first.values + second.values == [b"a"]
    assert await stage.committed() == {0: 1, 1: 0, 2: 0}


@row("Reset")
async def reset(stage):
    await stage.create()
    await stage.write(*[b"old"] * 10)
    await stage.admin.set_group_offsets(stage.topic, {stage.first: 3})
    await stage.admin.delete_records({stage.first: 5})
    first = await stage.reader(reset="latest")
    warning = f"partition 0 of topic {stage.topic} has no offset 3: %s skips to offset 5"
    await until(lambda: warning % f"group {stage.topic}" in stage.cluster.log_tails(100_000))
    await stage.write(b"a")
    await first.until_read(b"a")
    assert (warning % "the consumer" in stage.caplog.messages) == isinstance(first, PythonReader)
    await first.crash()
    await stage.write(b"b")
    assert await (await stage.reader(reset="latest")).until_read(b"b") == [*[b"old"] * 5, b"a", b"b"]


@row("Rebalance")
async def rebalance(stage):
    await stage.create(NODES, NODES)
    first = await stage.reader()
    for partition in (0, 1):
        await stage.write(b"done", b"open %d" % partition, partition=partition)
        await first.until_read(b"open %d" % partition)
        assert await first.commit(1, partition) == ""
    second = await stage.reader("two", node=2)
    (moved,) = second.partitions
    assert await second.until_read(b"open %d" % moved) == [b"open %d" % moved]
    assert await second.commit(2, moved) == ""
    await first.until(lambda: first.partitions == {1 - moved})
    assert await first.commit(1, moved) == "ILLEGAL_GENERATION"
    assert await stage.committed() == {moved: 2, 1 - moved: 1}


@row("Broken stream")
async def broken_stream(stage):
    await stage.create()
    reader = await stage.reader(reset="latest")
    await stage.write(b"done", b"open")
    await reader.until_read(b"open")
    assert await reader.commit(1) == ""
    reader.break_stream()
    await stage.write(b"new")
    assert await reader.until_read(b"new") in (
        [b"done", b"open", b"new"],
        [b"done", b"open", b"open", b"new"],
    )


@row("Moved leader")
async def moved_leader(stage):
    await stage.create()
    reader = await stage.reader()
    await stage.write(b"a")
    await reader.until_read(b"a")
    await stage.move_leader()
    await stage.write(b"b")
    assert await reader.until_read(b"b") == [b"a", b"b"]


@row("Moved coordinator")
async def moved_coordinator(stage):
    """The node that stops has the coordinator of one group, the stream of another, and both of a third."""
    offsets = range(100)

    async def reader_at(node):
        # A commit beyond the log's end would cause a reset on the next stream, which then replaces the offset.
        await stage.write(*[b"a" for _ in offsets])
        return await stage.reader(node=node)

    victim = await stage.create_with_group()
    readers = [await reader_at(victim)]
    while await stage.create_with_group() != victim:
        pass
    readers.append(await reader_at(victim % len(NODES) + 1))
    for _ in range(2 * SHARDS):  # one node may lead all shards
        if await stage.create_with_group() != victim:
            break
    readers.append(await reader_at(victim))
    stopping = asyncio.create_task(stage.stop(victim))

    async def keep_committing(reader):
        for offset in itertools.cycle(offsets):
            is_last = stopping.done()
            assert await reader.commit(offset) == ""
            if is_last:
                assert await stage.committed(reader.topic) == {0: offset}
                return

    await asyncio.gather(stopping, *map(keep_committing, readers))


@row("Retry")
async def retry(stage):
    await stage.create()
    await stage.writer("retrying").publish_twice(b"a", lambda: asyncio.sleep(0))
    assert await stage.end() == 1


@row("Retry at a new leader")
async def retry_at_a_new_leader(stage):
    await stage.create()
    await stage.writer("retrying").publish_twice(b"a", stage.move_leader)
    assert await stage.end() == 1


@row("Restarted producer")
async def restarted_producer(stage):
    await stage.create()
    assert await stage.writer("fixed").publish(b"a")
    is_confirmed = await stage.writer("fixed").publish(b"b")
    assert await stage.end() == (2 if is_confirmed else 1)


@row("Partition without a leader")
async def partition_without_a_leader(stage):
    await stage.create([1], [2], [3])
    await stage.stop(3)
    for node in (1, 2):
        await until(lambda node=node: _has_no_leader(stage.cluster.view([stage.topic], node), stage.topic))
    for _ in range(4):
        writer = stage.writer()
        for _ in range(5):
            assert await writer.publish(b"a")
    assert await stage.end(0) + await stage.end(1) == 20


def _has_no_leader(view, topic):
    return any(one.leader < 0 for one in view.topics[topic])


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    with GrpcCluster(tmp_path_factory.mktemp("guarantees"), OF_THREE | QUICK_GROUPS) as cluster:
        yield cluster


def test_each_row_of_the_manual_has_a_scenario():
    page = (ROOT / "docs/use/guarantees.md").read_text("utf-8")
    assert re.findall(r"^\| (?!Situation)(.+?) \|", page, re.MULTILINE) == list(SCENARIOS)


@pytest.mark.parametrize(
    ("protocol", "how_to_stop"),
    [
        pytest.param("classic", "kill", marks=pytest.mark.ci),
        pytest.param("classic", "stop", marks=pytest.mark.long),
        pytest.param("consumer", "kill", marks=pytest.mark.long),
        pytest.param("consumer", "stop", marks=pytest.mark.long),
    ],
)
@pytest.mark.parametrize("driver", DRIVERS)
@pytest.mark.parametrize("situation", SCENARIOS)
async def test_the_guarantee_holds(nodes, situation, driver, protocol, how_to_stop, caplog):
    await asyncio.to_thread(nodes.heal)
    async with AsyncExitStack() as stack:
        await SCENARIOS[situation](Stage(nodes, stack, driver, protocol, how_to_stop, caplog))
