"""What images do to a node: lead, follow, let go."""

import asyncio
import itertools

import pytest
from tests.support.in_process.replication_world import ClusterWorld, Image, batch

from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.disk.port import DiskError
from odradek.storage.log_config import LogConfig


def led_by_others(cluster, node_id):
    return sum(len(source) for source in cluster.nodes[node_id].replication.fetchers._sources.values())


@pytest.mark.ci
async def test_hundreds_of_new_partitions_touch_no_disk_and_leave_the_loop_free(cluster):
    calls = {one: disk.calls for one, disk in cluster.disks.items()}
    cluster.create(partitions=600)
    opened = cluster.nodes[1].replicas.opened()
    assert len(opened) == 0, "nothing of it happens at once"
    await cluster.until(lambda: len(opened) == 600, ms_per_turn=1)
    await cluster.until(lambda: led_by_others(cluster, 1) == 400)
    assert {one: disk.calls for one, disk in cluster.disks.items()} == calls
    assert all(partition.log.is_blank for partition in opened.values())


async def test_a_partition_that_moves_away_is_deleted_here(cluster):
    cluster.create()
    leader = cluster.nodes[1]
    await cluster.until(lambda: len(leader.fetches.parked_followers._parked) == 2)
    await cluster.result(leader.produce(batch()))
    begun = leader.produce(batch())
    cluster.change(replicas=(2, 3), isr=(2, 3), leader=2)
    assert (await cluster.result(begun)).error is ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert leader.replicas.get("t", 0) is None and not list(leader.dirs.on_disk())
    assert leader.replicas.find("t", 0) is ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert await cluster.result(cluster.nodes[2].produce(batch()))


async def test_what_moved_away_while_a_node_was_down_is_deleted_when_it_comes_back(cluster):
    cluster.create("moved")
    cluster.create("kept")
    for name in ("moved", "kept"):
        await cluster.until(lambda: all(node.replicas.opened() for node in cluster.nodes.values()))
        await cluster.result(cluster.nodes[1].produce(batch(), name))
    cluster.crash(3)
    cluster.change("moved", replicas=(1, 2), isr=(1, 2))
    node = cluster.restart(3)
    assert list(node.dirs.on_disk()) == [("kept", 0)]


async def test_what_the_metadata_does_not_know_stays_on_disk_and_is_named(cluster, caplog):
    cluster.create()
    await cluster.until(lambda: len(cluster.nodes[1].fetches.parked_followers._parked) == 2)
    await cluster.result(cluster.nodes[1].produce(batch()))
    cluster.crash(3)
    cluster.delete()
    assert list(cluster.restart(3).dirs.on_disk()) == [("t", 0)]
    assert [line for line in caplog.messages if "on disk" in line and line.endswith(": t-0")]


async def test_a_deleted_topic_is_gone_and_one_of_its_name_begins_empty(cluster):
    cluster.create()
    await cluster.until(lambda: len(cluster.nodes[1].fetches.parked_followers._parked) == 2)
    await cluster.result(cluster.nodes[1].produce(batch(4)))
    begun = cluster.nodes[1].produce(batch())
    cluster.delete()
    assert (await cluster.result(begun)).error is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert all(not list(node.dirs.on_disk()) for node in cluster.nodes.values())
    assert all(len(node.replication.fetchers) == 0 for node in cluster.nodes.values())
    cluster.create()
    await cluster.until(lambda: all(node.replicas.get("t", 0) for node in list(cluster.nodes.values())[1:]))
    assert (await cluster.result(cluster.nodes[1].produce(batch()))).base_offset == 0


async def test_without_a_leader_nobody_is_followed(cluster):
    cluster.create()
    await cluster.until(lambda: led_by_others(cluster, 2) == 1)
    cluster.change(leader=-1)
    assert len(cluster.nodes[2].replication.fetchers) == 0
    assert cluster.nodes[1].replicas.find("t", 0) is ErrorCode.NOT_LEADER_OR_FOLLOWER
    cluster.elect(3, (3,))
    await cluster.until(lambda: led_by_others(cluster, 2) == 1)


async def test_settings_reach_open_replicas(cluster):
    cluster.create()
    await cluster.until(lambda: led_by_others(cluster, 2) == 1)
    cluster.nodes[1].replicas.find("t", 0)
    cluster.configure("t", LogConfig(min_insync_replicas=3))
    assert cluster.nodes[1].partition().replica.min_insync_replicas == 3
    assert cluster.nodes[2].partition().log.config.min_insync_replicas == 3


async def test_a_new_leader_lets_its_followers_go_that_wait_for_other_partitions(cluster):
    cluster.create(partitions=3)
    for node in cluster.nodes.values():
        await cluster.until(lambda node=node: len(node.fetches.parked_followers._parked) == 2)
    await cluster.settle()
    cluster.elect(2, (2, 3, 1), index=0)
    result = await cluster.result(cluster.nodes[2].produce(batch()))
    assert result.error is ErrorCode.NONE, "nobody had to wait for a long poll to end"


async def test_a_log_that_cannot_be_opened_is_tried_again():
    cluster = ClusterWorld(log_config=LogConfig(min_insync_replicas=1))
    cluster.create()
    leader = cluster.nodes[1]
    await cluster.until(lambda: len(leader.fetches.parked_followers._parked) == 2)
    await cluster.result(leader.produce(batch()))
    cluster.crash(3)
    cluster.disks[3].fail_call(12, full=True)
    cluster.restart(3)
    cluster.disks[3].heal()
    cluster.elect(1, (1, 2))
    for _ in range(3):
        cluster.pass_time(1_100)
        await cluster.settle()
    await cluster.until(lambda: led_by_others(cluster, 3) == 1, ms_per_turn=5)
    cluster.stop()


async def test_a_log_in_a_failed_directory_is_not_tried_again():
    cluster = ClusterWorld()
    node = cluster.nodes[3]
    node.dirs.dirs[0].fail(DiskError("d", "broken"))
    cluster.create()
    await cluster.settle()
    assignments = node.replication.assignments
    assert not assignments._failed_to_open and not assignments._to_open
    assert node.replicas.get("t", 0) is None
    cluster.stop()


async def test_a_request_sees_an_image_that_has_not_reached_its_partition():
    cluster = ClusterWorld(1)
    node = cluster.nodes[1]
    cluster.create(partitions=40, replicas=(1,))
    cluster.create("u", replicas=(1,))
    await cluster.result(node.produce(batch(), index=39))
    await cluster.result(node.produce(batch(), "u"))
    vars(asyncio.get_running_loop())["slice_clock"] = itertools.count().__next__  # each step ends a slice
    cluster.delete()
    cluster.create(partitions=40, replicas=(1,))
    cluster.configure("u", LogConfig(max_message_bytes=1))
    assert node.partition(index=39).log.log_end_offset == 1
    assert node.produce(batch(), "u").value[0].error is ErrorCode.MESSAGE_TOO_LARGE
    written = node.produce(batch(), index=39)
    cluster.elect(-1, (1,), "u")
    assert node.replicas.find("u", 0) is ErrorCode.NOT_LEADER_OR_FOLLOWER
    await cluster.until(lambda: not node.replicas.updates and not node.replicas._deleted)
    assert (await cluster.result(written)).base_offset == 0 and len(node.content(index=39)) == 1
    cluster.stop()


@pytest.mark.parametrize("fenced", [False, True])
async def test_a_fenced_node_reports_an_image_when_it_has_reached_every_partition(monkeypatch, fenced):
    monkeypatch.setattr(
        Image, "applied_index", property(lambda image: len(image.topics_by_id)), raising=False
    )
    vars(asyncio.get_running_loop())["slice_clock"] = itertools.count().__next__
    cluster = ClusterWorld(1)
    cluster.fence(1, fenced=fenced)
    cluster.create(partitions=40, replicas=(1,))
    applied_index = cluster.nodes[1].replication.assignments.applied_index
    assert applied_index() == (0 if fenced else 1)
    await cluster.until(lambda: applied_index() == 1)
    cluster.stop()


async def written_alone():
    """One node with a record in the last partitions of a topic, on a loop where each step ends a slice."""
    cluster = ClusterWorld(1)
    cluster.create(partitions=200, replicas=(1,))
    for index in 198, 199:
        await cluster.result(cluster.nodes[1].produce(batch(), index=index))
    await cluster.until(lambda: not cluster.nodes[1].replicas.updates)
    vars(asyncio.get_running_loop())["slice_clock"] = itertools.count().__next__
    return cluster, cluster.nodes[1]


async def test_a_deposed_leader_acknowledges_nothing_before_the_image_reaches_the_partition():
    cluster, node = await written_alone()
    written = node.produce(batch(), index=199, acks=1)
    cluster.create("long", partitions=200, replicas=(1,))
    cluster.elect(-1, (1,), index=199)
    assert (await cluster.result(written)).error is ErrorCode.NOT_LEADER_OR_FOLLOWER
    cluster.stop()


@pytest.mark.parametrize("is_full", [False, True])
async def test_the_next_start_completes_a_deletion_or_else_the_stop(caplog, is_full):
    cluster, node = await written_alone()
    cluster.create("short", replicas=(1,))
    node.disk.capacity = 0 if is_full else None
    cluster.delete()
    node.disk.capacity = None
    node.replication.assignments.stop()
    cluster.delete("short")
    node.dirs.close()
    assert node.disk.exists("d/t-199") != is_full
    cluster.crash(1)
    cluster.restart(1)
    await cluster.until(lambda: not {"t-198", "t-199", "odradek-deleted"} & set(node.disk.listdir("d")))
    assert "on disk" not in caplog.text
    cluster.stop()


async def test_a_topic_that_is_deleted_again_during_its_deletion_leaves_nothing():
    cluster, node = await written_alone()
    cluster.delete()
    cluster.create(replicas=(1,))
    await cluster.result(node.produce(batch()))
    assert node.replicas.traffic.of("t").messages_in == 1
    cluster.delete()
    await cluster.until(lambda: not node.replicas._deleted)
    assert not list(node.dirs.on_disk()) and not node.replicas.traffic.topics
    cluster.stop()
