"""`__consumer_offsets` on a node in memory. `tests/apis/test_offsets_topic.py` has it in clusters."""

import asyncio
import random
import struct

import pytest
from tests.support.clients.offsets_topic import NO_DELAY, TOPIC, Monitor, commit, decoded, join
from tests.support.clients.raw_producer import V2, RawProducer
from tests.support.in_process.group_members import join_classic
from tests.unit.node.api.kafka.handlers.responses import error, pick

from odradek.node.offsets_view import log, replay, shard_view
from odradek.node.offsets_view.log import SLOT


@pytest.fixture(autouse=True)
async def topic(kafka):
    await kafka.create("t", *[[1]] * 250)


def view_of(kafka):
    return kafka.node.offsets_view.partition(0)


async def compact_raft_log(kafka):
    raft = kafka.node.quorum.shards[0]
    raft.take_snapshot()
    await kafka.until(lambda: raft.snapshot_index == raft.applied_index)


async def delete_offset(kafka, group, partition):
    topics = [{"name": "t", "partitions": [{"partition_index": partition}]}]
    await kafka.ask("OFFSET_DELETE", group_id=group, topics=topics)


async def test_commits_and_deletions_appear_in_order_whenever_the_reader_comes(kafka):
    early = Monitor(kafka.ask)
    assert pick(await early.fetch(wait_ms=0), "error_code high_watermark") == (0, 0)
    await commit(kafka.ask, "g", {1: 5, 0: 6})
    await commit(kafka.ask, "g", {1: 7, 2: 8})
    await delete_offset(kafka, "g", 2)
    await kafka.ask("DELETE_GROUPS", groups_names=["g"])
    offsets = [(1, 5), (0, 6), (1, 7), (2, 8), (2, None), (0, None), (1, None)]
    assert await early.read_on() == [*((("g", "t", at), one) for at, one in offsets), ((2, "g"), None)]
    assert early.records[-1].offset == (await early.look_up()).offset - 1
    first = early.records[0]
    assert first.value == struct.pack(">hqihq", 3, 5, -1, 0, first.timestamp)
    view_of(kafka).close()
    await (late := Monitor(kafka.ask)).read_on()
    assert [(one.offset, one.key, one.value) for one in late.records] == [
        (one.offset, one.key, one.value) for one in early.records
    ]


async def test_a_classic_group_has_its_members_and_their_assignments(kafka):
    join = {"protocol_type": "consumer", "protocols": [{"name": "range", "metadata": b"wants"}]}
    joined = await kafka.ask(
        "JOIN_GROUP", 3, group_id="g", session_timeout_ms=9000, rebalance_timeout_ms=7, **join
    )
    member = {"member_id": joined.member_id}
    await kafka.ask(
        "SYNC_GROUP",
        3,
        group_id="g",
        generation_id=1,
        assignments=[member | {"assignment": b"gets"}],
        **member,
    )
    key, value = (await Monitor(kafka.ask).read_on())[-1]
    name = len(joined.member_id).to_bytes(2) + joined.member_id.encode()
    assert key == (2, "g")
    assert value.startswith(b"\0\3\0\x08consumer\0\0\0\1\0\5range" + name)
    assert value.endswith(b"10.0.0.7" + struct.pack(">iii5si4s", 7, 9000, 5, b"wants", 4, b"gets"))


async def test_offsets_of_a_transaction_appear_when_it_commits_and_never_after_an_abort(kafka):
    monitor, producer = Monitor(kafka.ask), RawProducer(kafka.ask, V2)
    await producer.init()
    await producer.send_offsets("g", 1)
    await compact_raft_log(kafka)
    assert await monitor.read_on() == []
    await producer.commit()
    await producer.reach("CompleteCommit")
    assert await monitor.read_on() == [(("g", "t", 0), 1)]
    assert monitor.records[-1].offset == (await monitor.look_up()).offset - 1
    await producer.send_offsets("g", 2)
    await producer.abort()
    await producer.reach("CompleteAbort")
    assert await monitor.read_on() == []
    found = await monitor.fetch(wait_ms=0, isolation_level=1)
    assert pick(found, "high_watermark last_stable_offset") == (monitor.offset,) * 2


async def test_the_end_offset_opens_nothing_and_a_reader_from_there_gets_only_later_commits(
    kafka, monkeypatch
):
    await commit(kafka.ask, "g", {0: 1})
    await compact_raft_log(kafka)
    monitor = Monitor(kafka.ask)
    with monkeypatch.context() as patch:
        patch.delattr(replay.Replay, "__init__")
        monitor.offset = (await monitor.look_up()).offset
        await commit(kafka.ask, "g", {1: 2})
    assert await monitor.read_on() == [(("g", "t", 1), 2)]


async def test_offsets_by_time(kafka):
    monitor = Monitor(kafka.ask)
    for offset in range(3):
        await commit(kafka.ask, "g", {0: offset})
        await asyncio.sleep(0.003)
    assert (await monitor.look_up(0)).offset > 0
    await monitor.read_on()
    _, second, last = monitor.records
    for timestamp, expected in (second.timestamp, second[:2]), (-3, last[:2]), (last.timestamp + 1, (-1, -1)):
        assert pick(await monitor.look_up(timestamp), "offset timestamp") == expected
    assert (await monitor.look_up(-2)).offset == 0


@pytest.mark.ci
@pytest.mark.parametrize("is_closed", [False, True])
async def test_a_reader_that_pauses_in_the_state_ends_with_the_latest_values(kafka, is_closed):
    await commit(kafka.ask, "g", dict.fromkeys(reversed(range(250)), 1))
    await compact_raft_log(kafka)
    monitor = Monitor(kafka.ask)
    await monitor.fetch(max_bytes=1)
    assert len(monitor.records) == 100
    if is_closed:
        view_of(kafka).close()
    await commit(kafka.ask, "g", {0: 2, 249: 2})
    await delete_offset(kafka, "g", 200 if is_closed else 1)
    await compact_raft_log(kafka)
    await monitor.read_on()
    expected = dict.fromkeys(range(250), 1) | {0: 2, 249: 2}
    del expected[200 if is_closed else 1]
    assert monitor.state == {("g", "t", at): one for at, one in expected.items()}


async def test_a_reader_gets_the_rest_of_a_state_that_it_began_at_another_node(kafka):
    await commit(kafka.ask, "g", dict.fromkeys(range(250), 1))
    await commit(kafka.ask, "g", {0: 2})
    other = Monitor(kafka.ask)
    await other.read_on()
    monitor = Monitor(kafka.ask, offset=other.offset - SLOT + SLOT // 4 + 100)
    await commit(kafka.ask, "g", {1: 3})
    assert await monitor.read_on() == [*((("g", "t", at), 1) for at in range(100, 250)), (("g", "t", 1), 3)]
    assert await other.read_on() == [(("g", "t", 1), 3)]


@pytest.mark.ci
async def test_the_view_is_compacted_and_a_slow_reader_still_learns_of_deletions(kafka, monkeypatch):
    monkeypatch.setattr(log, "DIRTY_BYTES_MAX", 2000)
    slow, quick, expected, draw = Monitor(kafka.ask), Monitor(kafka.ask), {}, random.Random(1)
    await commit(kafka.ask, "gone", {0: 1})
    await slow.read_on()
    await kafka.ask("DELETE_GROUPS", groups_names=["gone"])
    await quick.read_on()
    for offset in range(150):
        await commit(kafka.ask, "g", {(at := draw.randrange(5)): offset})
        expected["g", "t", at] = offset
        assert await quick.read_on() == [(("g", "t", at), offset)]
    assert len(await slow.read_on()) < 40
    assert slow.state == expected


async def test_offsets_survive_a_restart_and_a_snapshot_with_later_entries(start, tmp_path):
    kafka = await start(data=tmp_path)
    await kafka.create("t")
    await commit(kafka.ask, "g", {0: 1})
    await (monitor := Monitor(kafka.ask)).read_on()
    await RawProducer(kafka.ask, V2).init()
    await compact_raft_log(kafka)
    await kafka.broker.stop()
    kafka = await start(data=tmp_path)
    await (again := Monitor(kafka.ask)).read_on()
    assert (again.records, again.offset) == (monitor.records, monitor.offset)
    monitor.ask = kafka.ask
    await commit(kafka.ask, "g", {0: 2})
    assert await monitor.read_on() == [(("g", "t", 0), 2)]


async def test_a_snapshot_of_an_earlier_release_is_shown(start, tmp_path, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(shard_view.ShardView, "snapshot", lambda view: view.shard.snapshot())
        kafka = await start(data=tmp_path)
        await kafka.create("t")
        await commit(kafka.ask, "g", {0: 1})
        await compact_raft_log(kafka)
        await kafka.broker.stop()
    monitor = Monitor((await start(data=tmp_path)).ask)
    assert await monitor.read_on() == [(("g", "t", 0), 1)]
    assert monitor.records[-1].offset == (await monitor.look_up()).offset - 1


async def test_a_parked_fetch_of_a_session_is_woken_by_a_commit(start):
    kafka = await start({"max.incremental.fetch.session.cache.slots": 10})
    await kafka.create("t")
    monitor, waiters = Monitor(kafka.ask), kafka.node.offsets_view.waiters
    await monitor.fetch(wait_ms=0, session_epoch=0)
    session = {"session_id": monitor.response.session_id, "topics": []}
    assert await monitor.fetch(wait_ms=0, session_epoch=1, **session) is None
    fetching = asyncio.create_task(monitor.fetch(wait_ms=600_000, min_bytes=50, session_epoch=2, **session))
    await kafka.until(lambda: len(kafka.node.fetch.deadlines) and len(waiters))
    await commit(kafka.ask, "g", {0: 1})
    await asyncio.wait_for(fetching, 10)
    assert (list(map(decoded, monitor.records)), len(waiters)) == ([(("g", "t", 0), 1)], 0)


async def test_an_idle_view_closes(kafka, monkeypatch):
    monkeypatch.setattr(shard_view, "IDLE_MS", 20)
    await commit(kafka.ask, "g", {0: 1})
    await Monitor(kafka.ask).read_on()
    await kafka.until(lambda: view_of(kafka)._replay is None)


async def test_wrong_offsets_and_partitions_and_a_view_that_fails(kafka, monkeypatch, caplog):
    await commit(kafka.ask, "g", {0: 1})
    for offset in -1, 1 << 60:
        assert error(await Monitor(kafka.ask, offset=offset).fetch()) == "OFFSET_OUT_OF_RANGE"
    assert error(await Monitor(kafka.ask, partition=1).fetch()) == "UNKNOWN_TOPIC_OR_PARTITION"
    monkeypatch.delattr(replay, "add_change")
    assert error(await Monitor(kafka.ask).fetch()) == "KAFKA_STORAGE_ERROR"
    assert caplog.text.count(f"partition 0 of {TOPIC} cannot be read") == 1
    await commit(kafka.ask, "g", {0: 2})


async def test_the_test_broker_lists_it_once_create_topics_says_that_it_exists(kafka):
    assert error((await kafka.ask("CREATE_TOPICS", topics=[{"name": TOPIC}])).topics) == [
        "TOPIC_ALREADY_EXISTS"
    ]
    assert pick((await kafka.ask("METADATA", topics=None)).topics, "name") == [TOPIC, "t"]


@pytest.mark.parametrize(
    ("api", "types"),
    [
        ("CONSUMER_GROUP_HEARTBEAT", [3, 5, 6, 7, 8]),
        ("STREAMS_GROUP_HEARTBEAT", [17, 19, 20, 21, 22]),
        ("SHARE_GROUP_HEARTBEAT", [11, 10, 12, 13, 14]),
    ],
)
async def test_members_of_the_new_protocols_come_and_go(start, api, types):
    kafka = await start(NO_DELAY)
    member = await join(kafka, api)
    await (monitor := Monitor(kafka.ask)).read_on()
    assert sorted(key[0] for key in monitor.state) == sorted(types)
    await compact_raft_log(kafka)
    view_of(kafka).close()
    await (late := Monitor(kafka.ask)).read_on()
    assert late.state == monitor.state
    await kafka.ask(api, **member, member_epoch=-1)
    await monitor.read_on()
    assert sorted(monitor.state) == [(types[0], "g"), (types[2], "g")]
    await kafka.ask("DELETE_GROUPS", groups_names=["g"])
    await monitor.read_on()
    assert not monitor.state


@pytest.mark.ci
async def test_a_group_that_changes_its_type_leaves_no_record_of_the_former(start):
    kafka = await start(NO_DELAY | {"group.initial.rebalance.delay.ms": 0})
    await kafka.create("g")
    await commit(kafka.ask, "g", {0: 1}, topic="g")
    monitor = Monitor(kafka.ask)

    async def types():
        """Those of the group's records, on which a steady reader and a new one agree."""
        await monitor.read_on()
        await compact_raft_log(kafka)
        view_of(kafka).close()
        await (late := Monitor(kafka.ask)).read_on()
        assert late.state == monitor.state
        assert late.state["g", "g", 0] == 1
        return sorted(key[0] for key in late.state if key[0] != "g")

    classic = await join_classic(kafka.node, "g")
    assert await types() == [2]
    member = await join(kafka, "CONSUMER_GROUP_HEARTBEAT")
    assert await types() == [3, 5, 5, 6, 7, 7, 8, 8]
    await kafka.ask("CONSUMER_GROUP_HEARTBEAT", **member, member_epoch=-1)
    assert await types() == [2]
    await kafka.ask("LEAVE_GROUP", 3, group_id="g", members=[{"member_id": classic}])
    await join(kafka, "STREAMS_GROUP_HEARTBEAT")
    assert await types() == [17, 19, 20, 21, 22]
    await kafka.ask("STREAMS_GROUP_HEARTBEAT", **member, member_epoch=-1)
    assert await types() == [17, 20]
    await join_classic(kafka.node, "g")
    assert await types() == [2]
