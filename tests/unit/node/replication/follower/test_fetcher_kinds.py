"""Writes to partitions in sync do not wait for those that lag or need new files."""

import pytest
from tests.support.in_process.replication_config import replication_config
from tests.support.in_process.replication_world import ClusterWorld, batch
from tests.unit.node.replication.follower.fetches import asked_by, following

from odradek.node.replication.follower.fetcher_kinds import (
    HAND_OVER_MS,
    LAGGING_BYTES_MIN,
    NEW_LOGS_MAX,
    LaggingPace,
)
from odradek.proto.kafka.errors import ErrorCode


@pytest.fixture
async def cluster():
    world = ClusterWorld(config=replication_config(fetch_bytes_max=len(batch())))
    world.create()
    await following(world)
    await world.result(world.nodes[1].produce(batch()))
    yield world
    world.stop()


def hold_syncs(log):
    """The follower does not hear that the log is durable, until the result is called."""
    listener, log.flush_listener = log.flush_listener, None

    def release():
        log.flush_listener = listener
        listener()

    return release


def by_kind(cluster):
    (source,) = cluster.nodes[3].replication.fetchers._sources.values()
    return [len(fetcher) for fetcher in source.by_kind]


@pytest.mark.parametrize("is_restarted", [True, False])
async def test_a_lagging_partition_is_fetched_apart_until_it_has_caught_up(cluster, is_restarted):
    leader = cluster.nodes[1]
    cluster.create("lags")
    await cluster.until(lambda: by_kind(cluster) == [2, 0, 0])
    cluster.part(1, 3)
    cluster.fence(3)
    cluster.change("lags", isr=(1, 2))
    written = [leader.produce(batch(), "lags") for _ in range(9)]
    await cluster.until(lambda: written[-1].done, ms_per_turn=1)
    if is_restarted:
        cluster.crash(3)
        cluster.restart(3)
        await cluster.until(lambda: cluster.nodes[3].replicas.get("lags", 0))
    cluster.fence(3, fenced=False)
    cluster.heal()
    log = cluster.nodes[3].partition("lags").log
    if not is_restarted:  # the main fetcher finds out that it lags
        await cluster.until(lambda: log.log_end_offset == 2, ms_per_turn=1)
    release = hold_syncs(log)
    await cluster.until(lambda: log.log_end_offset, ms_per_turn=1)
    for _ in range(3):
        assert (await cluster.result(leader.produce(batch()))).error is ErrorCode.NONE
    assert log.log_end_offset < 9 and asked_by(cluster, 3)[-1].max_wait_ms == HAND_OVER_MS
    release()
    await cluster.until(lambda: 3 in cluster.partition_image("lags").isr, ms_per_turn=1)
    assert by_kind(cluster) == [2, 0, 0]
    await cluster.until(lambda: len(leader.fetches.sessions) <= 2 + is_restarted, ms_per_turn=1)


async def test_many_new_logs_are_made_apart(cluster):
    leader, names = cluster.nodes[1], [f"new{number}" for number in range(NEW_LOGS_MAX + 1)]
    cluster.part(1, 3)
    for name in names:
        cluster.create(name)
    await cluster.until(lambda: by_kind(cluster) == [len(names) + 1, 0, 0])
    written = [leader.produce(batch(), name) for name in names]
    await cluster.until(lambda: all(leader.replicas.find(name, 0).log.log_end_offset for name in names))
    log = cluster.nodes[3].partition(names[-1]).log
    release = hold_syncs(log)
    cluster.heal()
    await cluster.until(lambda: log.log_end_offset, ms_per_turn=1)
    assert (await cluster.result(leader.produce(batch()))).error is ErrorCode.NONE
    assert not written[-1].done
    release()
    await cluster.until(lambda: all(one.done for one in written), ms_per_turn=1)
    assert {one.value[0].error for one in written} == {ErrorCode.NONE}
    assert by_kind(cluster) == [len(names) + 1, 0, 0]


def test_the_lagging_fetcher_asks_for_more_only_while_it_gains_too_little():
    pace, sizes = LaggingPace(4 * LAGGING_BYTES_MIN), []
    for produced in (0, 50, 51, 51, 51, 0):
        pace.note(100, produced)
        sizes.append(pace.next_bytes() / LAGGING_BYTES_MIN)
    assert sizes == [1, 1, 2, 4, 4, 3]


async def test_a_leader_does_not_read_every_lagging_partition_for_each_response(cluster, monkeypatch):
    leader, names, reads = cluster.nodes[1], [f"lags{number}" for number in range(30)], []
    for name in names:
        cluster.create(name, replicas=(1,))
        await cluster.result(leader.produce(batch(), name))
    read = leader.fetches.reader.read
    monkeypatch.setattr(leader.fetches.reader, "read", lambda *asked: reads.append(1) or read(*asked))
    monkeypatch.setattr("odradek.node.replication.follower.fetcher_kinds.LAGGING_BYTES_MIN", len(batch()) + 1)
    for name in names:
        cluster.change(name, replicas=(1, 3))
    await cluster.until(lambda: all(3 in cluster.partition_image(name).isr for name in names), ms_per_turn=1)
    assert len(reads) < 6 * len(names)
