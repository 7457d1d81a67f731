"""The loop that follows: durability before questions, lost sources, ranges, and what fails alone."""

import asyncio
import itertools
from dataclasses import replace
from unittest.mock import Mock

import pytest
from tests.support.garbage import left_in_cycles
from tests.support.in_process.replication_world import NOW_MS, ClusterWorld, Delta, batch
from tests.support.in_process.truncating import start_over
from tests.unit.node.replication.follower.fetches import asked_by, following

from odradek.node.partition.waiters import START_MOVED
from odradek.node.replication.assignments import BROKER
from odradek.node.replication.follower.catch_up import PIECE_BATCHES_MAX
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.disk.port import DiskError, DiskFullError
from odradek.storage.log.leader_epoch_cache import EpochEndOffset
from odradek.storage.log_config import LogConfig
from odradek.storage.partition import saving


async def test_an_offset_is_asked_for_only_when_everything_before_it_is_on_disk(cluster):
    cluster.create()
    await following(cluster)
    node = cluster.nodes[3]
    flusher = node.dirs.dirs[0].flusher
    held = []
    submit = flusher.submit
    flusher.submit = lambda *entry: held.append(entry)
    waiting = cluster.nodes[1].produce(batch(2))
    before = len(asked_by(cluster, 3))
    await cluster.until(lambda: node.partition().log.log_end_offset == 2)
    await cluster.settle(300)
    assert len(asked_by(cluster, 3)) == before and not waiting.done
    flusher.submit = submit
    for entry in held:
        submit(*entry)
    assert (await cluster.result(waiting)).error is ErrorCode.NONE
    offsets = [one.fetch_offset for t in asked_by(cluster, 3)[-1].topics for one in t.partitions]
    assert offsets == [2]


async def test_a_log_that_cannot_be_loaded_confirms_nothing(cluster, monkeypatch):
    cluster.create(replicas=(1, 2))
    one, two = cluster.nodes[1], cluster.nodes[2]
    await cluster.result(one.produce(batch()))
    cluster.part(1, 2)
    await cluster.result(one.produce(batch(value=b"old"), acks=1))
    one.partition().log.unload()  # as a truncation does on a full disk
    full = Mock(side_effect=DiskFullError("d", "full"))
    monkeypatch.setattr("odradek.storage.partition.partition_log.load_log", full)
    cluster.elect(2, (1, 2))
    await cluster.settle()
    written = two.produce(batch(value=b"new"))
    cluster.heal()
    start_ms = cluster.now_ms
    await cluster.until(lambda: cluster.now_ms > start_ms + 200, ms_per_turn=1)
    assert asked_by(cluster, 1) and not written.done
    monkeypatch.undo()
    await cluster.until(lambda: written.done, ms_per_turn=1)
    assert one.content() == two.content()


async def test_a_leader_that_breaks_is_reported_and_asked_again(cluster, caplog):
    cluster.create()
    await following(cluster)
    cluster.part(1, 2)
    await cluster.until(lambda: len(cluster.nodes[2].lost_sources) > 1)
    assert set(cluster.nodes[2].lost_sources) == {1}
    assert (
        len([line for line in caplog.messages if line.startswith("replication from node 1 is interrupted: ")])
        == 1
    )
    cluster.heal()
    before = len(asked_by(cluster, 2))
    await following(cluster)
    assert asked_by(cluster, 2)[before].session_epoch == 0, "the session begins anew"
    assert (await cluster.result(cluster.nodes[1].produce(batch()))).error is ErrorCode.NONE


async def test_a_new_registration_is_told_for_every_partition(cluster):
    cluster.create(partitions=4, replicas=(1, 2))
    await cluster.until(lambda: len(asked_by(cluster, 2)) > 1, ms_per_turn=1)
    broker = cluster.image.brokers[2]
    cluster.agree(brokers={**cluster.image.brokers, 2: type(broker)(99)})
    await cluster.until(lambda: asked_by(cluster, 2)[-1].replica_state.replica_epoch == 99, ms_per_turn=1)
    assert asked_by(cluster, 2)[-1].session_epoch == 0
    assert sum(len(topic.partitions) for topic in asked_by(cluster, 2)[-1].topics) == 2


async def test_a_follower_whose_log_ends_before_its_leaders_begins_starts_over(cluster):
    cluster.create()
    await following(cluster)
    cluster.part(1, 3)
    cluster.fence(3)
    cluster.change(isr=(1, 2))
    for _ in range(3):
        await cluster.result(cluster.nodes[1].produce(batch(2)))
    leader = cluster.nodes[1].partition()
    assert start_over(leader.log, 6) is ErrorCode.NONE  # as retention does it, and faster
    await cluster.settle()
    cluster.heal()
    cluster.fence(3, fenced=False)
    await cluster.until(lambda: cluster.nodes[3].partition().log.log_start_offset == 6)
    assert cluster.nodes[3].partition().log.log_end_offset == 6
    await cluster.until(lambda: 3 in cluster.partition_image().isr, ms_per_turn=1)


async def test_a_follower_with_more_than_a_leader_that_has_lost_its_disk_is_cut(cluster):
    cluster.create()
    await following(cluster)
    await cluster.result(cluster.nodes[1].produce(batch(2)))
    cluster.crash(1)
    cluster.disks[1].__init__()
    cluster.restart(1)
    cluster.elect(1, (1,))  # as an unclean election does it
    await cluster.until(lambda: cluster.nodes[2].partition().log.log_end_offset == 0, ms_per_turn=1)
    await cluster.until(lambda: len(cluster.partition_image().isr) == 3, ms_per_turn=1)
    assert (await cluster.result(cluster.nodes[1].produce(batch()))).base_offset == 0


async def test_a_disk_that_fails_stops_its_own_partitions_only():
    cluster = ClusterWorld(log_dirs=("d", "e"), log_config=LogConfig(min_insync_replicas=1))
    cluster.create(partitions=6)
    for node in cluster.nodes.values():
        await cluster.until(lambda node=node: len(node.replicas.opened()) == 6, ms_per_turn=1)
    node = cluster.nodes[3]
    failed = [one for one in node.replicas.opened().values() if one.log.log_dir is node.dirs.dirs[0]]
    assert 0 < len(failed) < 6
    node.dirs.dirs[0].fail(DiskError("d", "broken"))
    followed = [one for one in node.replicas.opened().values() if not one.replica.is_leader]
    sources = node.replication.fetchers._source_of
    assert {one for one in followed if one not in sources} == {one for one in failed if one in followed}
    good = next(one for one in followed if one not in failed)
    leader = cluster.nodes[good.replica.leader]
    await cluster.result(leader.produce(batch(), index=good.index))
    await cluster.until(lambda: good.log.log_end_offset == 1, ms_per_turn=1)
    cluster.stop()


async def test_a_disk_that_hangs_holds_up_its_own_partitions_only():
    cluster = ClusterWorld(log_dirs=("d", "e"), log_config=LogConfig(min_insync_replicas=1))
    cluster.create(partitions=4, replicas=(1, 3))
    follower = cluster.nodes[3]
    await cluster.until(lambda: len(follower.replicas.opened()) >= 2, ms_per_turn=1)
    hanging, healthy = follower.dirs.dirs
    led = [one for one in follower.replicas.opened().values() if one.replica.leader == 1]
    slow = next(one for one in led if one.log.log_dir is hanging)
    good = next(one for one in led if one.log.log_dir is healthy)
    hanging.flusher.submit = lambda *entry: None
    leader = cluster.nodes[1]
    waiting = leader.produce(batch(), index=slow.index)
    await cluster.until(lambda: slow.log.log_end_offset == 1)
    for _ in range(3):
        assert (await cluster.result(leader.produce(batch(), index=good.index))).error is ErrorCode.NONE
    assert not waiting.done
    await cluster.until(lambda: cluster.partition_image(index=slow.index).isr == (1,), ms_per_turn=100)
    assert cluster.partition_image(index=good.index).isr == (1, 3)
    cluster.stop()


async def test_a_bug_does_not_end_replication(cluster, monkeypatch):
    cluster.create()
    await following(cluster)
    catch_up = cluster.nodes[3].replication.fetchers._ports.catch_up
    broken = [True]
    apply = type(catch_up).apply

    def fail_once(self, *arguments):
        if self is catch_up and broken:
            broken.clear()
            raise RuntimeError("a bug")
        return apply(self, *arguments)

    monkeypatch.setattr(type(catch_up), "apply", fail_once)
    assert (await cluster.result(cluster.nodes[1].produce(batch()))).error is ErrorCode.NONE
    assert not broken


async def test_a_throttled_follower_is_brought_up_slowly(cluster):
    cluster.configure("t", LogConfig(min_insync_replicas=1, follower_replication_throttled_replicas=("*",)))
    cluster.create(replicas=(1, 2))
    leader = cluster.nodes[1]
    await following(cluster, followers=1)
    for _ in range(4):
        await cluster.result(leader.produce(batch(1, b"x" * 10_000)))
    cluster.nodes[3].replication.throttle.set_rates(2**63 - 1, 10_000)
    cluster.change(replicas=(1, 2, 3))
    await cluster.until(lambda: cluster.nodes[3].replicas.get("t", 0) is not None, ms_per_turn=1)
    await cluster.until(lambda: cluster.nodes[3].partition().log.log_end_offset == 4)
    followed = next(iter(cluster.nodes[3].replication.fetchers._sources.values())).by_kind[0].session
    await cluster.until(lambda: followed.next_deadline_ms() is not None)
    due_ms = followed.next_deadline_ms()
    assert due_ms is not None and 2_000 < due_ms - cluster.now_ms < 4_000
    assert cluster.partition_image().isr == (1, 2)
    cluster.pass_time(4_000)
    await cluster.until(lambda: 3 in cluster.partition_image().isr, ms_per_turn=1)


@pytest.mark.parametrize("is_rate", [True, False])
async def test_a_throttle_that_is_removed_holds_nothing_back(cluster, is_rate):
    free = LogConfig(min_insync_replicas=1)
    cluster.configure("t", replace(free, follower_replication_throttled_replicas=("*",)))
    cluster.create(replicas=(1, 2))
    await following(cluster, followers=1)
    for _ in range(2):
        await cluster.result(cluster.nodes[1].produce(batch(1, b"x" * 10_000)))
    replication = cluster.nodes[3].replication
    replication.throttle.set_rates(2**63 - 1, 1)
    cluster.change(replicas=(1, 2, 3))
    await cluster.until(lambda: len(replication.fetchers) == 1, ms_per_turn=1)
    schedule = next(iter(replication.fetchers._sources.values())).by_kind[0].session
    await cluster.until(lambda: (schedule.next_deadline_ms() or 0) > cluster.now_ms + 10**7)
    if is_rate:
        delta = Delta(cluster.image, {}, {}, {(BROKER, "3"): None}, {}, set())
        replication.on_image(delta, cluster.image)
    else:
        cluster.configure("t", free)
    await cluster.until(lambda: 3 in cluster.partition_image().isr, ms_per_turn=1)


async def test_a_throttle_ends_when_the_follower_joins_the_isr(cluster):
    cluster.configure("t", LogConfig(min_insync_replicas=1, follower_replication_throttled_replicas=("*",)))
    cluster.create(replicas=(1, 2))
    await following(cluster, followers=1)
    for _ in range(2):
        await cluster.result(cluster.nodes[1].produce(batch(1, b"x" * 10_000)))
    replication = cluster.nodes[3].replication
    replication.throttle.set_rates(2**63 - 1, 1)
    cluster.change(replicas=(1, 2, 3))
    await cluster.until(lambda: len(replication.fetchers) == 1, ms_per_turn=1)
    schedule = next(iter(replication.fetchers._sources.values())).by_kind[0].session
    await cluster.until(lambda: (schedule.next_deadline_ms() or 0) > cluster.now_ms + 10**7)
    cluster.change(isr=(1, 2, 3))
    await cluster.result(cluster.nodes[1].produce(batch()))
    assert cluster.nodes[3].partition().log.log_end_offset == 3


async def test_deleted_records_are_deleted_on_all_live_replicas(cluster):
    cluster.create()
    await following(cluster)
    for _ in range(3):
        await cluster.result(cluster.nodes[1].produce(batch()))
    await following(cluster)
    deletion = cluster.nodes[1].delete_records(2)
    assert not deletion.done()
    await cluster.until(deletion.done, ms_per_turn=1)
    assert deletion.result() == (ErrorCode.NONE, 2)
    assert {disk.durable("d/log-start-offset-checkpoint") for disk in cluster.disks.values()} == {
        b"0\n1\nt 0 2\n"
    }
    cluster.part(1, 3)
    deletion = cluster.nodes[1].delete_records(3)
    await cluster.settle(200)
    assert not deletion.done()
    cluster.fence(3)
    await cluster.until(deletion.done, ms_per_turn=1)
    assert deletion.result() == (ErrorCode.NONE, 3)


@pytest.mark.ci
async def test_a_leader_that_has_the_same_records_cut_again_and_again_is_asked_less_and_less(
    cluster, monkeypatch
):
    cluster.create()
    await following(cluster)
    await cluster.result(cluster.nodes[1].produce(batch(4)))
    leader = cluster.nodes[1].partition()
    monkeypatch.setattr(type(leader.log), "end_offset_for_epoch", lambda log, epoch: EpochEndOffset(0, 1))
    cluster.elect(1, (1, 2, 3))
    before, start_ms = len(asked_by(cluster, 3)), cluster.now_ms
    await cluster.until(lambda: cluster.now_ms - start_ms >= 3_000, ms_per_turn=1)
    assert 1 < len(asked_by(cluster, 3)) - before < 30
    monkeypatch.undo()
    await cluster.until(lambda: cluster.nodes[3].partition().log.log_end_offset == 4, ms_per_turn=1)
    await following(cluster)


async def test_a_follower_joins_a_leader_whose_log_starts_inside_a_batch(cluster):
    cluster.configure("t", LogConfig(min_insync_replicas=1))
    cluster.create(replicas=(1, 2))
    await following(cluster, followers=1)
    leader = cluster.nodes[1]
    for start in (5, 15):  # before the follower has anything, and beyond all that it has
        cluster.crash(2)
        cluster.fence(2)
        cluster.change(isr=(1,))
        await cluster.result(leader.produce(batch(10)))
        deletion = leader.delete_records(start)
        await cluster.until(deletion.done, ms_per_turn=1)
        cluster.restart(2)
        await cluster.until(lambda: cluster.partition_image().isr == (1, 2), ms_per_turn=1)
        log = cluster.nodes[2].partition().log
        assert (log.log_start_offset, log.log_end_offset) == (start, start + 5)
        assert cluster.nodes[2].content() == leader.content()
        assert log.end_offset_for_epoch(0) == leader.partition().log.end_offset_for_epoch(0)


@pytest.mark.ci
async def test_replicated_records_do_not_wait_for_the_garbage_collector(cluster):
    cluster.create()
    await following(cluster)
    with left_in_cycles() as left:
        for _ in range(10):
            await cluster.result(cluster.nodes[1].produce(batch(2)))
            await following(cluster)
    assert left[0] < len(batch(2))


async def test_damaged_records_are_refused_and_other_partitions_go_on(cluster):
    for name in ("t", "u"):
        cluster.create(name, replicas=(1, 2))
    await following(cluster, followers=1)
    leader, follower = cluster.nodes[1], cluster.nodes[3]
    for name in ("t", "u"):
        await cluster.result(leader.produce(batch(3), name))
    leader.disk.flip_bit("d/t-0/00000000000000000000.log", 70)
    for name in ("t", "u"):
        cluster.change(name, replicas=(1, 2, 3))
    await cluster.until(lambda: 3 in cluster.partition_image("u").isr, ms_per_turn=1)
    await cluster.result(leader.produce(batch(), "u"))
    assert follower.partition("u").log.log_end_offset == 4
    assert follower.partition("t").log.log_end_offset == 0 and cluster.partition_image("t").isr == (1, 2)


async def test_a_follower_with_a_damaged_leader_epoch_fetches_again(cluster):
    cluster.create(replicas=(1, 2))
    await following(cluster, followers=1)
    leader = cluster.nodes[1]
    for _ in range(3):
        await cluster.result(leader.produce(batch(2)))
    disk = cluster.nodes[2].disk
    cluster.crash(2)
    cluster.fence(2)
    cluster.change(isr=(1,))
    disk.flip_bit("d/t-0/00000000000000000000.log", 13)  # no checksum covers it
    await cluster.result(leader.produce(batch(2)))
    cluster.restart(2)
    await cluster.until(lambda: cluster.partition_image().isr == (1, 2), ms_per_turn=1)
    assert cluster.nodes[2].content() == leader.content()


@pytest.mark.parametrize("is_elected", [False, True])
async def test_many_batches_are_appended_in_steps_while_the_replica_follows(cluster, is_elected):
    cluster.create()
    cluster.create("u")  # keeps the loop alive
    await following(cluster)
    vars(asyncio.get_running_loop())["slice_clock"] = itertools.count().__next__  # each step ends a slice
    count = 6 * PIECE_BATCHES_MAX
    led = cluster.nodes[1].partition()
    for _ in range(count):
        led.appended_bytes += led.log.append_as_leader(batch(), led.replica.leader_epoch, NOW_MS).size
    cluster.nodes[1].replicas.after_append(led, 0)
    partition = cluster.nodes[3].partition()
    await cluster.until(lambda: partition.log.log_end_offset)
    if is_elected:
        cluster.elect(3, (2, 3))
        await cluster.settle()
        assert partition.log.log_end_offset == partition.replica.epoch_start_offset < count
    else:
        await cluster.until(lambda: partition.log.log_end_offset == count)
        assert cluster.nodes[3].content() == cluster.nodes[1].content()


@pytest.mark.parametrize("then", ["synced", "elected"])
async def test_other_partitions_are_replicated_while_a_truncation_waits_for_the_disk(cluster, then):
    cluster.create(replicas=(1, 2))
    cluster.create("u", replicas=(2, 1))
    one, two = cluster.nodes[1], cluster.nodes[2]
    await cluster.result(one.produce(batch()))
    cluster.part(1, 2)
    await cluster.result(one.produce(batch(), acks=1))
    log, waits = one.partition().log, []
    saving.record_offsets(log, 2)
    log.log_dir.syncs.add = waits.append
    cluster.elect(2, (1, 2))
    cluster.heal()
    await cluster.until(lambda: waits, ms_per_turn=1)
    for _ in range(3):
        written = two.produce(batch(), "u")
        await cluster.until(lambda written=written: written.done, ms_per_turn=1)
        assert written.value[0].error is ErrorCode.NONE and log.is_truncating
    if then == "elected":
        cluster.elect(1, (1, 2))
    del log.log_dir.syncs.add
    log.log_dir.syncs.add(*waits)
    written = (one if then == "elected" else two).produce(batch(value=b"new"))
    await cluster.until(lambda: written.done, ms_per_turn=1)
    assert one.content() == two.content() and log.log_end_offset == (3 if then == "elected" else 2)


async def test_a_follower_whose_retention_came_first_reports_its_log_start(cluster):
    cluster.create(replicas=(1, 2))
    await following(cluster, followers=1)
    await cluster.result(cluster.nodes[1].produce(batch(3)))
    leader, follower = (cluster.nodes[node].replicas.find_local("t", 0) for node in (1, 2))
    await cluster.until(lambda: follower.log.high_watermark == 3, ms_per_turn=10)
    for partition in follower, leader:
        partition.log.advance_log_start_offset(3)
        partition.replica.on_log_start_moved()
    cluster.nodes[1].replicas.note_change(leader, START_MOVED)
    await cluster.until(lambda: leader.replica.followers[2].log_start_offset == 3, ms_per_turn=10)
